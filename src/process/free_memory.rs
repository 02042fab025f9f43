//! Returns free memory to the kernel (edge).
//!
//! Every round builds a new picture of everything and drops the one before. glibc keeps the freed
//! memory: in a speaker with ten thousand Services that was a third of all its memory. Returning it
//! takes as long as a round, so it is done once after a burst of rounds (`schedule`).

/// Returns the free memory of the heap. Other allocators than glibc's do it by themselves.
pub(crate) fn return_to_kernel() {
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "edge: the C library's own call")]
    // SAFETY: it takes a number and may be called by any thread at any time (malloc_trim(3)).
    unsafe {
        libc::malloc_trim(0);
    }
}
