//! Ports of this folder: traits for the pod's own disk and consensus. `node` implements them.

use futures::future::BoxFuture;

use crate::identity::{ClusterId, Level, Membership, NodeId, OrdinalRange, Request};
use crate::membership::change_rules::admission::{AdmitRefusal, Applicant};
use crate::membership::values::answers::ConsensusView;
use crate::membership::values::disk::Disk;
use crate::membership::values::leading::{Change, Leading};
use crate::mvcc::cluster::{Adding, ClusterEvent};

/// The identity that a disk receives in a first bootstrap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prepared {
    /// The new cluster.
    pub cluster: ClusterId,
    /// New node id of the disk.
    pub node_id: NodeId,
    /// The first members of the cluster.
    pub voters: Membership,
    /// The cluster that an earlier, incomplete bootstrap prepared the disk for; 0 for a blank disk.
    pub replaces: ClusterId,
}

/// The identity that an admitted disk receives.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Admitted {
    /// The cluster that the disk joins.
    pub cluster: ClusterId,
    /// Clusters that `cluster` replaced in recoveries.
    pub supersedes: Vec<ClusterId>,
    /// New node id of the disk.
    pub node_id: NodeId,
    /// The nonce with which the disk asked for admission.
    pub nonce: u64,
}

/// Why a disk refuses the identity of a first bootstrap. For people; the coordinator tries the bootstrap
/// again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PrepareRefusal {
    /// The disk is in use: it has a vote or an entry, or is joining or lost.
    #[error("the disk is {0}")]
    InUse(String),
    /// This process already votes or initialises under the disk's present identity.
    #[error("the disk already takes part in cluster {0}")]
    TakesPart(ClusterId),
    /// Another attempt has prepared the disk since the coordinator asked it.
    #[error("the disk has since been prepared for cluster {0}")]
    Late(ClusterId),
    /// The identity is for another pod, or is not one of a first bootstrap.
    #[error("{0}")]
    Wrong(String),
    /// The disk could not be written.
    #[error("the disk could not be written: {0}")]
    Disk(String),
}

/// The pod's own disk and consensus, as the starter needs them.
pub trait Local: Send + Sync {
    /// Returns whether log and state are still being opened. Until they are open, the other methods have no
    /// answer and the disk takes no identity.
    fn is_loading(&self) -> bool;
    /// Returns the disk's current state, with its vote, last log id, last membership, marks and the boots
    /// that it has seen. Called often.
    fn disk(&self) -> Disk;
    /// Returns what consensus reports now; `None` before it runs.
    fn consensus(&self) -> Option<ConsensusView>;
    /// Returns the desired pods that the applied state records.
    fn recorded(&self) -> Option<OrdinalRange> {
        None
    }
    /// Returns the absolute path of the data directory, for the commands that `setstone status` prints.
    fn directory(&self) -> Option<std::path::PathBuf> {
        None
    }
    /// Returns the request that an administrator left in the data directory.
    fn request(&self) -> Option<Request> {
        None
    }
    /// Deletes that request because it will not be carried out; `why` is the reason.
    fn drop_request(&self, _why: &str) {}
    /// Stores the identity of a first bootstrap. Creates an empty log, then the identity, and fsyncs both
    /// before it returns. Replaces the identity of an incomplete bootstrap.
    ///
    /// Refuses, and changes nothing, if the log has a vote or an entry, or if the disk is neither blank nor
    /// prepared. The caller makes one call at a time, and none after the [`PrepareLock`] is closed.
    fn prepare(&self, identity: Prepared) -> BoxFuture<'_, Result<(), PrepareRefusal>>;
    /// Notes the highest level that all founders read, before [`crate::membership::Step::Initialise`].
    fn set_founders_level(&self, _level: Level) {}
    /// Returns the nonce with which the disk asks `cluster` for admission. Draws it once at random, and
    /// fsyncs it before it returns. From then on the disk is not fresh any more. A lost disk stays lost.
    fn begin_joining(&self, cluster: ClusterId) -> BoxFuture<'_, Result<u64, String>>;
    /// Stores the identity of an admitted disk. Sets a lost disk's directory aside, creates an empty log,
    /// then the identity, and fsyncs all before it returns.
    fn join(&self, admitted: Admitted) -> BoxFuture<'_, Result<(), String>>;
}

/// Returns whether the pod's own consensus knows a leader.
pub(in crate::membership) fn is_led(local: &dyn Local) -> bool {
    local.consensus().is_some_and(|view| view.leader.is_some())
}

/// Consensus, as this folder needs it on the leader.
pub trait Lead: Send + Sync {
    /// Returns the leader's view; `None` if this member does not lead.
    fn leading(&self) -> Option<Leading>;
    /// Commits the admission of `applicant`, which [`crate::membership::may_join`] allowed, and makes it a learner. The
    /// same nonce gets the same id.
    fn admit(&self, applicant: Applicant) -> BoxFuture<'_, Result<NodeId, AdmitRefusal>>;
    /// Commits the desired range of pods.
    fn record(&self, range: OrdinalRange) -> BoxFuture<'_, Result<(), String>>;
    /// Commits an event to the event log, through the leader if this member does not lead. An event that is
    /// sent twice is stored once.
    fn note(&self, event: ClusterEvent) -> BoxFuture<'_, Result<(), String>>;
    /// Commits the addition of a member and returns its id. `None` if another member has taken one of its
    /// URLs.
    fn add(&self, _adding: Adding) -> BoxFuture<'_, Result<Option<NodeId>, String>> {
        Box::pin(async { Err("members cannot be added here".into()) })
    }
    /// Commits a change that was planned on the membership that [`Lead::leading`] returns now.
    fn change(&self, change: Change) -> BoxFuture<'_, Result<(), String>>;
}

/// Lock between taking an identity and taking part in consensus, which exclude each other. Every identity is
/// stored under this lock. Before this process votes or initialises a cluster, it closes the lock for the
/// rest of its life.
#[derive(Debug, Default)]
pub struct PrepareLock {
    closed: tokio::sync::Mutex<bool>,
}

/// The held lock. The disk takes no other identity until it is dropped.
pub(in crate::membership) struct PrepareGuard<'a> {
    closed: tokio::sync::MutexGuard<'a, bool>,
}

impl PrepareLock {
    /// Acquires the lock, after any identity that is being stored.
    pub(in crate::membership) async fn hold(&self) -> PrepareGuard<'_> {
        PrepareGuard { closed: self.closed.lock().await }
    }
}

impl PrepareGuard<'_> {
    /// Closes the lock: this process stores no identity from now on.
    pub(in crate::membership) fn close(&mut self) {
        *self.closed = true;
    }

    /// Returns whether the lock is closed.
    pub(in crate::membership) fn is_closed(&self) -> bool {
        *self.closed
    }

    /// Stores an identity on the disk, unless the lock is closed.
    pub(in crate::membership) async fn take(
        &self,
        local: &dyn Local,
        identity: Prepared,
    ) -> Result<(), PrepareRefusal> {
        let disk = local.disk();
        if !disk.is_fresh() || !disk.held.is_nothing() {
            return Err(PrepareRefusal::InUse(disk.what.to_string()));
        }
        if *self.closed {
            return Err(PrepareRefusal::TakesPart(disk.cluster));
        }
        // A delayed message of an earlier attempt must not undo a later one.
        if disk.cluster != identity.replaces {
            return Err(PrepareRefusal::Late(disk.cluster));
        }
        local.prepare(identity).await
    }
}
