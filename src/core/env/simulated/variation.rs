//! How one simulated run differs from production: smaller sizes, and a cure that is reverted to show that the
//! simulator finds its fault. Without the feature `simulation`, nothing differs.

/// Sizes of the state engine. Small ones let a small store reach the boundaries of pages, frames and files. `None`
/// keeps the size of production.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sizes {
    /// Size of a full page, in bytes.
    pub(crate) page_bytes: Option<usize>,
    /// Number of pages in a frame of the tree.
    pub(crate) frame_pages: Option<usize>,
    /// Length of the tree's changes from which on it is written anew, in bytes.
    pub(crate) changes_bytes: Option<u64>,
    /// Smallest size at which a new file of pages is begun, in bytes.
    pub(crate) file_bytes: Option<u64>,
    /// Size of the write buffer, in bytes.
    pub(crate) buffer_bytes: Option<usize>,
    /// Size of the smallest value that is compressed, in bytes.
    pub(crate) compressed_bytes: Option<usize>,
    /// Size of the largest store whose snapshots are verified as a whole, in bytes.
    pub(crate) verified_bytes: Option<u64>,
}

/// The cure of a fault that earlier versions had. A patch in `tests/planted` takes it back.
#[cfg(feature = "simulation")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
#[value(rename_all = "verbatim")]
pub(crate) enum Cure {
    /// A member serves no client before it has caught up and knows the users.
    KnownUsers,
    /// A bad frame in the tree of pages is not the end of its file, and the digest shows that records are missing.
    WholeTree,
    /// A member watches its disk: a sick leader hands over, and a sick member does not campaign.
    SickDisks,
    /// A member sends a write again to the next leader.
    SendAgain,
    /// A late answer of a peer confirms no later read. openraft has this cure, so no patch takes it back.
    LateAnswers,
    /// A heartbeat and a vote have time for slow links and disks, and not only 75 and 300 ms.
    FixedDeadlines,
    /// A transfer lasts as long as its connection makes progress, and not for a time that assumes a rate.
    AssumedRate,
    /// A stream of entries that is behind the cut of the log ends, so that openraft does not postpone the cut.
    PostponedPurge,
    /// A call of the lock service does not withdraw a key that a repeated call has adopted.
    Adoption,
    /// A founder stores its identity before it has a state.
    IdentityFirst,
    /// The snapshots of a founder get the cluster id of the last attempt at a first bootstrap.
    SecondAttempt,
    /// A vote moves only if a majority of the new voters answers. No version has lacked this.
    FitMajority,
}

/// The differences of one run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Variation {
    pub(crate) sizes: Sizes,
    #[cfg(feature = "simulation")]
    pub(crate) reverted: Option<Cure>,
}

#[cfg(feature = "simulation")]
thread_local! {
    static CURRENT: std::cell::Cell<Variation> = std::cell::Cell::default();
}

impl Variation {
    /// Makes this the variation of the simulation on this thread.
    #[cfg(feature = "simulation")]
    pub(crate) fn set(self) {
        CURRENT.set(self);
    }

    #[cfg(feature = "simulation")]
    fn current() -> Self {
        CURRENT.get()
    }

    #[cfg(not(feature = "simulation"))]
    #[inline]
    fn current() -> Self {
        Self::default()
    }
}

/// Returns the sizes of the simulation on this thread.
#[inline]
pub(crate) fn sizes() -> Sizes {
    Variation::current().sizes
}

/// Returns whether the simulation on this thread runs without this cure.
#[cfg(feature = "simulation")]
#[allow(dead_code)] // Only the patches call it.
pub(crate) fn reverted(cure: Cure) -> bool {
    Variation::current().reverted == Some(cure)
}
