//! What a member tells clients about the cluster.

use crate::identity::NodeId;
/// Hash of the store at a revision.
pub use crate::mvcc::KvHash as StoreHash;

/// One member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberInfo {
    /// Id of the member.
    pub id: NodeId,
    /// Name of its pod; empty if it was added and has not joined yet.
    pub name: String,
    /// URLs of its peer service.
    pub peer_urls: Vec<String>,
    /// URLs of its client port.
    pub client_urls: Vec<String>,
    /// Whether it is a learner.
    pub is_learner: bool,
}

/// An event in the history of the cluster: a decision or an observation of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventInfo {
    /// Number of the event. It rises by one.
    pub number: u64,
    /// Time by the clock of the reporting pod, in milliseconds since 1970-01-01 UTC.
    pub at_millis: u64,
    /// Name of the reporting pod.
    pub source: String,
    /// Description of the event.
    pub text: String,
}
