//! The `StatefulSet` that a pod belongs to, as the Kubernetes API reports it: the set itself, its pods, and the
//! traces of earlier ones.
//!
//! A rollout is complete when `status.currentRevision` equals `status.updateRevision`, which Kubernetes sets only when
//! all pods are updated and ready. With `OnDelete` or a partition, it always counts as complete.

use std::fmt;
use std::net::IpAddr;

/// Result of one request for the pod's own `StatefulSet`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// The `StatefulSet` could not be read: no access, an error, a timeout, or no API server. Holds the
    /// reason.
    Unknown(String),
    /// It does not exist (404).
    Gone,
    /// It is being deleted.
    BeingDeleted,
    /// It exists and requests `size` pods, from ordinal `start` on.
    Wants {
        /// Ordinal of the first pod.
        start: u16,
        /// Number of pods.
        size: u16,
        /// Number of changes to its specification, creation included (`metadata.generation`).
        generation: i64,
    },
}

impl fmt::Display for Seen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(reason) => f.write_str(reason),
            Self::Gone => f.write_str("the StatefulSet does not exist"),
            Self::BeingDeleted => f.write_str("the StatefulSet is being deleted"),
            Self::Wants { start, size, .. } => write!(f, "{size} pods are desired, from ordinal {start} on"),
        }
    }
}

/// An address behind the headless service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedPod {
    /// Name of the pod, as the service publishes it. Empty if it publishes none.
    pub name: String,
    /// Address of the pod.
    pub address: IpAddr,
}

/// Traces that earlier pods of the set left in Kubernetes (docs/design/start.md).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Traces {
    /// Whether another ordinal has a volume claim.
    pub other_volumes: bool,
    /// Whether the pods were never all ready since the pod template last changed.
    pub never_ready: bool,
}
