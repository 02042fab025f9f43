//! What any long-running process of Herald needs: its tasks, the signals that end it, and its memory.

pub(crate) mod free_memory;
pub(crate) mod stop_signal;
pub(crate) mod tasks;
pub(crate) mod thread_clock;
