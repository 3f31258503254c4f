//! The callers of a member, and which of them wait for a sick disk or a broken link (`docs/design/isolation.md`).

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::watch;

/// The source of a call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum CallerKind {
    /// A task of the member. It decides by openraft's view, so its requests go only to the leader that openraft names.
    /// Otherwise a deposed leader whose disk hangs would go on directing the cluster, from an old state.
    Member,
    /// A client in this process. It has no other member, so it is never dismissed.
    #[default]
    Embedded,
    /// A client of the ports.
    Remote,
}

/// The faults because of which remote clients must use other members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Faults {
    pub(crate) has_sick_disk: bool,
    pub(crate) is_cut_off: bool,
}

/// What consensus knows about the remote clients of its member.
#[derive(Debug, Default)]
pub(super) struct RemoteClients {
    faults: watch::Sender<Faults>,
    /// Index of the last entry whose write was answered early because of a dismissal.
    answered_early: AtomicU64,
}

impl RemoteClients {
    pub(super) fn set_faults(&self, faults: Faults) {
        self.faults.send_if_modified(|current| std::mem::replace(current, faults) != faults);
    }

    /// Returns whether `caller` must not send a request to the leader through this member.
    pub(super) fn is_cut_off(&self, caller: CallerKind) -> bool {
        caller == CallerKind::Remote && self.faults.borrow().is_cut_off
    }

    /// Waits until `caller` must use another member, because of a fault for which `counts` holds.
    pub(super) async fn dismissed(&self, caller: CallerKind, counts: fn(&Faults) -> bool) {
        match caller {
            CallerKind::Member | CallerKind::Embedded => std::future::pending().await,
            // Fails only if the sender is gone, and `self` owns it.
            CallerKind::Remote => drop(self.faults.subscribe().wait_for(counts).await),
        }
    }

    /// Notes that a write in the entry `index` is answered, although this member has not applied it.
    pub(super) fn note_early_answer(&self, index: u64) {
        self.answered_early.fetch_max(index, Ordering::AcqRel);
    }

    pub(super) fn answered_early(&self) -> u64 {
        self.answered_early.load(Ordering::Acquire)
    }
}
