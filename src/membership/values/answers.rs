//! What other pods answer when this pod asks them about their disks. Values only.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::disk::Disk;
use crate::identity::{NodeId, Ordinal, OrdinalRange};

/// What consensus reports on a pod where it runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsensusView {
    /// The leader, if it has a quorum: this member itself, or the one that it heard from within an election time-out.
    pub leader: Option<NodeId>,
    /// Current term.
    pub term: u64,
    /// Index of the last entry applied.
    pub applied_index: u64,
    /// Removed members that the *applied* state knows: per ordinal, the newest admitted id.
    pub removed: BTreeSet<NodeId>,
    /// Desired range of pods, if this pod leads and knows it.
    pub desired: Option<OrdinalRange>,
}

/// A pod's description of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Described {
    /// The pod's disk.
    pub disk: Disk,
    /// What the pod's consensus reports, if it runs.
    pub consensus: Option<ConsensusView>,
    /// Name of the pod as a member.
    pub member_name: String,
    /// URLs at which clients reach the pod.
    pub client_urls: Vec<String>,
    /// Whether the pod's settings have a root password.
    pub has_root_password: bool,
    /// Whether they have a folder for backups.
    pub has_backup_folder: bool,
}

impl Described {
    /// Returns the leader that this pod knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.consensus.as_ref().and_then(|consensus| consensus.leader)
    }
}

/// Outcome of the newest attempt to ask a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Answer {
    /// This pod has not asked yet.
    #[default]
    NotAsked,
    /// The pod has an address but does not answer.
    Silent,
    /// DNS reports that the pod's name does not exist, and that answer can be trusted. It can be half a minute
    /// old.
    Absent,
    /// The API server lists this pod, but not that one: it does not run.
    Unlisted,
    /// The pod's address cannot be determined; the reason.
    Unknown(String),
    /// The pod answered.
    Described(Box<Described>),
}

impl Answer {
    /// Returns whether the pod does not exist, or did not exist a moment ago.
    pub(in crate::membership) fn is_absent(&self) -> bool {
        matches!(self, Self::Absent | Self::Unlisted)
    }
}

/// A pod that this pod asks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Asked {
    /// Ordinal of the pod, from its name.
    pub ordinal: Ordinal,
    /// Outcome of the newest attempt.
    pub answer: Answer,
    /// Time since this pod first asked it, or since it last stopped answering.
    pub asked_for: Duration,
}

impl Asked {
    /// Returns the pod's description of itself, if it answered.
    pub fn described(&self) -> Option<&Described> {
        match &self.answer {
            Answer::Described(described) => Some(described),
            _ => None,
        }
    }
}

/// Whether this pod has asked every address behind the headless service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Service {
    /// There is no headless service.
    #[default]
    NotUsed,
    /// This pod has not resolved the service yet. It does so last, when all known pods have answered.
    NotAsked,
    /// The service name could not be resolved, or not every address behind it answered; the reason.
    Unknown(String),
    /// This pod asked every address that the service lists.
    Listed,
}

/// The answers of all peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answers {
    /// The peers, by name.
    pub pods: BTreeMap<String, Asked>,
    /// The addresses behind the headless service.
    pub service: Service,
}

impl Answers {
    /// Iterates over the peers that answered.
    pub fn described(&self) -> impl Iterator<Item = (&str, &Asked, &Described)> {
        self.pods.iter().filter_map(|(name, asked)| Some((name.as_str(), asked, asked.described()?)))
    }

    /// Returns the peer with this ordinal.
    pub fn of(&self, ordinal: Ordinal) -> Option<&Asked> {
        self.pods.values().find(|asked| asked.ordinal == ordinal)
    }
}
