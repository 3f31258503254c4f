//! What a pod does at its start. Values only: `start` decides.

use crate::identity::{ClusterId, NodeId, Ordinal};

/// A pod that takes part in a first bootstrap.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Founder {
    /// Ordinal of the pod.
    pub ordinal: Ordinal,
    /// Name of the pod.
    pub name: String,
}

/// Result of the start table (docs/design/start.md).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Rows 1 and 5: do not start consensus, do not change the disk, and log an error.
    Refuse {
        /// Reason, for people.
        reason: String,
    },
    /// Rows 3 and 4: store durably that the disk is lost, before anything else, then decide again.
    BecomeLost {
        /// Reason, for people.
        reason: String,
    },
    /// End this process without changing the disk, because a newer process runs on it or a bootstrap was
    /// abandoned.
    Stop {
        /// Reason, for people.
        reason: String,
    },
    /// Row 6, first step: run consensus, but accept no entry, grant no vote and do not campaign.
    HoldResume {
        /// What the member waits for, for people.
        waiting_for: String,
    },
    /// Row 6, second step: take part in consensus.
    Release,
    /// Continue as the only member of a new cluster, because an administrator requested it. Takes precedence
    /// over rows 2 to 10.
    Recover {
        /// The cluster that the new one replaces.
        cluster: ClusterId,
    },
    /// Row 7: ask to be admitted as a new member. The old directory is set aside only after the leader has
    /// admitted the successor.
    Rejoin {
        /// The cluster to join.
        cluster: ClusterId,
        /// Its leader.
        leader: NodeId,
    },
    /// Row 8: ask to be admitted.
    Join {
        /// The cluster to join.
        cluster: ClusterId,
        /// Its leader.
        leader: NodeId,
    },
    /// Row 9: found a cluster.
    Bootstrap {
        /// Ordinal of the pod that coordinates the bootstrap: the lowest.
        coordinator: Ordinal,
        /// All founders by ordinal, this pod included.
        founders: Vec<Founder>,
    },
    /// Row 10: wait.
    Wait {
        /// What the pod waits for, for people.
        waiting_for: String,
        /// Command that would help.
        hint: Option<String>,
        /// Whether only the addresses behind the headless service are missing, so that this pod should ask
        /// for them now.
        ask_service: bool,
    },
}
