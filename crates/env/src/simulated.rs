//! Hooks through which a simulation observes a node and injects bugs. Without the feature `simulation`,
//! [`tell`], [`planted`], [`is_running`] and [`stoppable`] do nothing.
//!
//! All state is thread-local. A simulation runs on one thread, so several simulations can run side by side.

mod bugs;
pub mod contacts;
#[cfg(feature = "simulation")]
pub mod stopping;
#[cfg(feature = "simulation")]
pub mod variation;
pub mod withheld;

pub use bugs::Bug;
pub use setstone_types::hash::{digest, mix};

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

#[cfg(feature = "simulation")]
mod on {
    use std::cell::{Cell, RefCell};

    use super::{Bug, Seen};

    type Sink = Box<dyn Fn(Seen)>;

    thread_local! {
        static SINK: RefCell<Option<Sink>> = const { RefCell::new(None) };
        static BUG: Cell<Option<Bug>> = const { Cell::new(None) };
        static SEED: Cell<Option<u64>> = const { Cell::new(None) };
        static SPOILED: Cell<Option<u16>> = const { Cell::new(None) };
    }

    /// Reports an event to the simulation that observes this thread.
    pub fn tell(seen: impl FnOnce() -> Seen) {
        SINK.with_borrow(|sink| {
            if let Some(sink) = sink {
                sink(seen());
            }
        });
    }

    /// Returns whether this bug is injected in the simulation on this thread.
    pub fn planted(bug: Bug) -> bool {
        BUG.get() == Some(bug)
    }

    /// Makes the member of this ordinal apply altered commands from now on.
    pub fn spoil(ordinal: Option<u16>) {
        SPOILED.set(ordinal);
    }

    /// Returns whether the member of this ordinal applies altered commands.
    pub fn is_spoiled(ordinal: u16) -> bool {
        SPOILED.get() == Some(ordinal)
    }

    /// Returns whether a simulation runs on this thread.
    pub fn is_running() -> bool {
        SEED.get().is_some()
    }

    /// Returns a random number for consensus: from the simulation's seed, or from the operating system
    /// outside a simulation.
    #[allow(clippy::disallowed_methods)] // As in production, where no simulation runs.
    pub fn random() -> u64 {
        match SEED.get() {
            None => rand::random(),
            Some(seed) => {
                SEED.set(Some(seed.wrapping_add(0x9e37_79b9_7f4a_7c15)));
                super::mix(seed)
            }
        }
    }

    /// A running simulation on this thread. Dropping it ends the simulation.
    #[derive(Debug)]
    pub struct Simulating(());

    impl Simulating {
        /// Starts a simulation on this thread. Events go to `sink`, random numbers come from `seed`, and
        /// `bug` is injected.
        pub fn begin(seed: u64, bug: Option<Bug>, sink: Box<dyn Fn(Seen)>) -> Self {
            SINK.set(Some(sink));
            SEED.set(Some(seed));
            BUG.set(bug);
            Self(())
        }
    }

    impl Drop for Simulating {
        fn drop(&mut self) {
            SINK.set(None);
            SEED.set(None);
            BUG.set(None);
            SPOILED.set(None);
        }
    }
}

#[cfg(feature = "simulation")]
pub use on::{Simulating, is_running, is_spoiled, planted, random, spoil, tell};
#[cfg(feature = "simulation")]
pub use stopping::stoppable;

/// Does nothing: no simulation observes the node.
#[cfg(not(feature = "simulation"))]
#[inline]
pub fn tell(_: impl FnOnce() -> Seen) {}

/// Returns false: no bug is injected.
#[cfg(not(feature = "simulation"))]
#[inline]
pub const fn planted(_: Bug) -> bool {
    false
}

/// Returns the future unchanged: no process is suspended.
#[cfg(not(feature = "simulation"))]
#[inline]
pub const fn stoppable<F: Future>(future: F) -> F {
    future
}

/// Returns false: nothing is simulated.
#[cfg(not(feature = "simulation"))]
#[inline]
pub const fn is_running() -> bool {
    false
}

thread_local! {
    /// Whether a test runs on virtual time in this thread. Only the test sets it.
    pub static IN_STORY: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Returns whether the member runs on virtual time, in a simulation or a test. It then has no other thread and no real file.
#[inline]
pub fn is_virtual() -> bool {
    IN_STORY.get() || is_running()
}

/// Returns `length` bytes that do not compress. Different seeds give different bytes.
pub fn noise(seed: u64, length: usize) -> bytes::Bytes {
    let (seed, mut bytes) = (mix(seed), Vec::with_capacity(length + 8));
    while bytes.len() < length {
        bytes.extend_from_slice(&mix(seed ^ (bytes.len() / 8) as u64).to_le_bytes());
    }
    bytes.truncate(length);
    bytes.into()
}

/// Returns `length` bytes that shrink to about a third. Different seeds give different bytes.
pub fn text(seed: u64, length: usize) -> bytes::Bytes {
    let line = |number: u64| format!("name: team-{:06x}-ready\n", mix(mix(seed) ^ number) >> 40).into_bytes();
    (0..).flat_map(line).take(length).collect()
}
