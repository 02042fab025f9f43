//! The time until which this node may announce its VIPs. The election sets it; it is written to the
//! kernel for the XDP program and to memory for the announcer, before any message that follows from
//! it leaves the machine.
//!
//! The deadline belongs to the session, but the VIPs in the kernel may belong to the session before:
//! a node whose network was cut gets a new session while the VIPs it lost are still in the kernel,
//! until the driver removes them. So the deadline of a new session takes effect only after the
//! driver has performed a decision of that session. Without this rule a returned holder answered
//! beside the new one in one of 45 takeovers.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use herald_ebpf::SessionFence;
use herald_leader_election::{BootTime, Fence, View};
use tokio::sync::watch;

/// The deadline in both places, shared by the election, which sets it, and the driver, which says to
/// which session the VIPs in both places belong.
#[derive(Clone)]
pub struct Fences(Arc<Mutex<Inner>>);

struct Inner {
    /// Boot-time nanoseconds until which the announcer may announce.
    userspace: Arc<AtomicU64>,
    /// The deadline in the kernel, where XDP is loaded.
    kernel: Option<SessionFence>,
    /// The election's view, which names the present session; none before the election has started.
    view: Option<watch::Receiver<Arc<View>>>,
    /// The session to which the VIPs in the kernel and in the announcer belong.
    performed: Option<u64>,
    /// The deadline in force, if this process has written one.
    written: Option<BootTime>,
    /// A later deadline that waits until the driver has performed a decision of the session.
    pending: Option<BootTime>,
}

impl Fences {
    /// Leaves the deadline that is in force as it is.
    pub fn new(userspace: Arc<AtomicU64>, kernel: Option<SessionFence>) -> Self {
        Self(Arc::new(Mutex::new(Inner {
            userspace,
            kernel,
            view: None,
            performed: None,
            written: None,
            pending: None,
        })))
    }

    /// Sets the election's view. Before this call the deadline is never moved to a later time.
    pub fn follow(&self, view: watch::Receiver<Arc<View>>) {
        self.inner().view = Some(view);
    }

    /// Says that the kernel and the announcer have only VIPs that are held in the session of this
    /// epoch.
    pub fn performed(&self, epoch: u64) {
        let mut inner = self.inner();
        inner.performed = Some(epoch);
        if inner.is_performed()
            && let Some(until) = inner.pending.take()
        {
            inner.write(until);
        }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        // A panic while it was held ends the process anyway (rule: every task is awaited).
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Fence for Fences {
    fn set_deadline(&mut self, until: BootTime) {
        let mut inner = self.inner();
        let lowers = until == BootTime::SILENT || inner.written.is_some_and(|now| until < now);
        if lowers || inner.is_performed() {
            inner.pending = None;
            inner.write(until);
        } else {
            inner.pending = Some(until);
        }
    }
}

impl Inner {
    /// Whether the VIPs in the kernel and in the announcer belong to the election's present session.
    fn is_performed(&self) -> bool {
        self.view.as_ref().is_some_and(|view| self.performed == Some(view.borrow().epoch))
    }

    fn write(&mut self, until: BootTime) {
        self.written = Some(until);
        self.userspace.store(until.as_nanos(), Ordering::Release);
        let Some(kernel) = &mut self.kernel else { return };
        if let Err(error) = kernel.set(until.0) {
            // An array update fails only if the map is lost. A deadline that should have moved to an
            // earlier time did not, so the process must not promise anything to other nodes.
            tracing::error!(%error, "cannot set the deadline in the kernel");
            std::process::abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::fixture::view;

    fn at(seconds: u64) -> BootTime {
        BootTime(Duration::from_secs(seconds))
    }

    struct Rig {
        deadline: Arc<AtomicU64>,
        fences: Fences,
        session: watch::Sender<Arc<View>>,
    }

    impl Rig {
        fn new() -> Self {
            let deadline = Arc::new(AtomicU64::new(0));
            let fences = Fences::new(Arc::clone(&deadline), None);
            let (session, view) = watch::channel(Arc::new(view(1)));
            fences.follow(view);
            Self { deadline, fences, session }
        }

        fn in_force(&self) -> BootTime {
            BootTime::from_nanos(self.deadline.load(Ordering::Acquire))
        }

        fn reopen(&self, epoch: u64) {
            self.session.send_replace(Arc::new(View { epoch, ..view(1) }));
        }
    }

    #[test]
    fn a_later_deadline_waits_until_the_driver_has_performed_a_decision() {
        let mut rig = Rig::new();
        rig.fences.set_deadline(at(10));
        assert_eq!(rig.in_force(), BootTime::SILENT);
        rig.fences.performed(1);
        assert_eq!(rig.in_force(), at(10), "the waiting deadline takes effect at once");
        rig.fences.set_deadline(at(20));
        assert_eq!(rig.in_force(), at(20));
    }

    #[test]
    fn a_new_session_does_not_extend_the_time_of_the_last_ones_vips() {
        let mut rig = Rig::new();
        rig.fences.performed(1);
        rig.fences.set_deadline(at(10));
        rig.reopen(2);
        rig.fences.set_deadline(at(20));
        assert_eq!(rig.in_force(), at(10), "the deadline of the last session stays in force");
        rig.fences.performed(1);
        assert_eq!(rig.in_force(), at(10), "a round of the last session changes nothing");
        rig.fences.performed(2);
        assert_eq!(rig.in_force(), at(20));
    }

    #[test]
    fn an_earlier_deadline_takes_effect_at_once_in_any_session() {
        let mut rig = Rig::new();
        rig.fences.performed(1);
        rig.fences.set_deadline(at(20));
        rig.reopen(2);
        rig.fences.set_deadline(at(15));
        assert_eq!(rig.in_force(), at(15));
        rig.fences.set_deadline(at(30));
        rig.fences.set_deadline(BootTime::SILENT);
        rig.fences.performed(2);
        assert_eq!(rig.in_force(), BootTime::SILENT, "the waiting deadline was taken back");
    }
}
