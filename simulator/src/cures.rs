//! The cure that a simulated run reverts, to show that the simulator finds its fault.

/// The cure of a fault that earlier versions had. A patch in `tests/planted` takes it back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
#[value(rename_all = "verbatim")]
pub enum Cure {
    /// A member serves no client before it has caught up and knows the users.
    KnownUsers,
    /// A bad frame in the tree of pages is not the end of its file, and the digest shows that records are missing.
    WholeTree,
    /// A member watches its disk: a sick leader hands over, and a sick member does not campaign.
    SickDisks,
    /// A leader tells its followers that it has no quorum, and they stop serving.
    QuorumReport,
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
    /// The deletion of a range also works if the range begins below all blocks of the key index.
    RangeBelowBlocks,
}
