//! The callers of a member, and which of them wait for a sick disk or a broken link (`docs/design/isolation.md`).
//!
//! | Call at a sick disk | Before the client is dismissed | After |
//! |---|---|---|
//! | a lease renewal | the leader answers it | its stream ends |
//! | a write that another leader has committed | succeeds when applied here, or at the timeout | succeeds at once |
//! | such a lease grant | succeeds once the disk counts as sick, because the lease already ages | the same |
//! | a write proposed here, or whose answer is lost or large | waits; its outcome may be unknown | the same |
//! | a call that needs a read index | waits | fails with `Unavailable` |
//! | a read-only transaction | waits | goes through the leader's log, because etcd's Go client retries none |
//! | a call with a simple token newer than the hang | waits | fails, so the client authenticates elsewhere |
//! | a waiting lock or campaign | waits | fails, and its key is deleted |
//!
//! Reads and writes wait at most for the request timeout; a physical compaction or a defragmentation waits for the
//! disk.
//!
//! A dismissed client may return before the member has applied its write. Until it has, serializable reads on its
//! client port take a read index too. They can still miss a write that succeeded only at the timeout.

use crate::dismissal::{Dismissal, Faults};

/// The source of a call.
#[derive(Clone, Copy, Debug)]
pub(super) enum CallerKind<'a> {
    /// A task of the member. It decides by openraft's view, so its requests go only to the leader that openraft names.
    /// Otherwise a deposed leader whose disk hangs would go on directing the cluster, from an old state.
    Member,
    /// A client in this process. It has no other member, so it is never dismissed.
    Embedded,
    /// A client of the ports.
    Remote(&'a Dismissal),
}

impl CallerKind<'_> {
    /// Returns whether the caller must not send a request to the leader through this member.
    pub(super) fn is_cut_off(self) -> bool {
        matches!(self, Self::Remote(dismissal) if dismissal.is_cut_off())
    }

    /// Waits until the caller must use another member, because of a fault for which `counts` holds.
    pub(super) async fn dismissed(self, counts: fn(&Faults) -> bool) {
        match self {
            Self::Member | Self::Embedded => std::future::pending().await,
            Self::Remote(dismissal) => dismissal.wait_for(counts).await,
        }
    }
}
