//! Probes through which a member reports what happens inside it. They decide nothing, and without the feature
//! `simulation` they are empty functions.
//!
//! With the feature, each thread has its own observer, so several simulations can run side by side.
//!
//! * `attached`: the observer of a thread
//! * `contacts`, `withheld`: what an observer needs to know about reads and replies
//! * `stopping`: suspended processes

#[cfg(feature = "simulation")]
mod attached;
pub mod contacts;
#[cfg(feature = "simulation")]
pub mod stopping;
pub mod withheld;

#[cfg(feature = "simulation")]
pub use attached::{Observing, is_active, tell};
#[cfg(feature = "simulation")]
pub use stopping::stoppable;

/// Position of a log entry: term, then index.
pub type EntryId = (u64, u64);

/// A vote as a disk holds it: term, candidate, and whether a quorum granted it.
pub type VoteSeen = (u64, u64, bool);

/// An event inside a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// A member opened its log.
    Opened {
        /// The member.
        node: u64,
        /// The vote in the log.
        vote: VoteSeen,
        /// The last entry in the log.
        last: EntryId,
    },
    /// A member reports that a vote is on its disk.
    Voted {
        /// The member.
        node: u64,
        /// The vote.
        vote: VoteSeen,
    },
    /// A member received an entry for its log.
    Logged {
        /// The member.
        node: u64,
        /// The entry.
        id: EntryId,
        /// Digest of the entry's content.
        digest: u64,
    },
    /// A member reports that its log is on disk up to an entry.
    Durable {
        /// The member.
        node: u64,
        /// The entry.
        id: EntryId,
    },
    /// A member was instructed to remove the entries after one.
    Truncated {
        /// The member.
        node: u64,
        /// The last entry that remains.
        id: EntryId,
        /// Whether the removal is on disk.
        done: bool,
    },
    /// A member applied an entry.
    Applied {
        /// The member.
        node: u64,
        /// The entry.
        id: EntryId,
        /// Digest of the entry's content.
        digest: u64,
    },
    /// The state of a member after it applied an entry.
    State {
        /// The member.
        node: u64,
        /// Index of the entry.
        index: u64,
        /// Digest of the state.
        digest: u64,
    },
    /// A member applied the end of a lease.
    LeaseEnded {
        /// The lease.
        lease: i64,
        /// Index of the entry.
        index: u64,
        /// Revision of the store after it.
        revision: i64,
        /// Whether keys were deleted with the lease.
        moved: bool,
        /// Whether the lease expired; otherwise a client revoked it.
        expired: bool,
    },
    /// A member installed a snapshot up to an entry.
    Installed {
        /// The member.
        node: u64,
        /// The last entry that the snapshot holds.
        id: EntryId,
    },
    /// A member reports that a snapshot is on its disk.
    Kept {
        /// The member.
        node: u64,
        /// Index of the last entry that the snapshot holds.
        index: u64,
    },
    /// A member is about to remove the beginning of its log.
    Cut {
        /// The member.
        node: u64,
        /// Index of the last entry that is removed.
        index: u64,
    },
    /// A member recognises a leader for a term.
    Leads {
        /// The member that reports it.
        node: u64,
        /// The term.
        term: u64,
        /// The leader.
        leader: u64,
        /// The last entry in the log of the reporting member.
        last: EntryId,
    },
    /// A member reports that its disk is lost.
    Lost {
        /// The member.
        node: u64,
    },
    /// A leader begins to change the set of voters.
    Votes {
        /// The leader.
        node: u64,
        /// The new voters.
        voters: Vec<u64>,
    },
    /// The store of a member after it applied an entry.
    Stored {
        /// Index of the entry.
        index: u64,
        /// Revision of the store.
        revision: i64,
        /// Whether the NOSPACE alarm is raised.
        no_space: bool,
    },
    /// A leader starts an automatic compaction.
    Compacts {
        /// Revision up to which it compacts.
        revision: i64,
        /// Length of the history that must be kept, in milliseconds.
        kept: u64,
    },
    /// Usage of a bounded resource.
    Holds {
        /// The resource.
        what: &'static str,
        /// Current usage.
        held: u64,
        /// Maximum usage.
        limit: u64,
    },
}

/// Does nothing: this build has no observer.
#[cfg(not(feature = "simulation"))]
#[inline]
pub fn tell(_: impl FnOnce() -> Seen) {}

/// Returns the future unchanged: no process is suspended.
#[cfg(not(feature = "simulation"))]
#[inline]
pub const fn stoppable<F: Future>(future: F) -> F {
    future
}

/// Returns false: this build has no observer.
#[cfg(not(feature = "simulation"))]
#[inline]
pub const fn is_active() -> bool {
    false
}
