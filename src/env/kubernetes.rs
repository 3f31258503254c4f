//! The Kubernetes API, as far as it is about the pod's own `StatefulSet`: the set, its pods and its volume claims.

use std::collections::BTreeMap;
use std::path::Path;

use futures::future::BoxFuture;

use super::owner::{ListedPod, Seen, Traces};
use crate::status::Location;

/// Reads the objects of one pod's `StatefulSet`. Each call reads one kind, once. The caller sets the deadlines.
pub trait Kubernetes: Send + Sync {
    fn stateful_set(&self) -> BoxFuture<'_, Result<StatefulSet, SetError>>;

    /// Lists the pods behind the headless service, ready or not. An error is for people.
    fn pods(&self) -> BoxFuture<'_, Result<PodList, String>>;

    /// Lists the volume claims, and judges them by `set`. An error is for people.
    fn volumes<'a>(&'a self, set: &'a StatefulSet) -> BoxFuture<'a, Result<Volumes, String>>;

    /// Returns the pod's data directory if it is on the mount of `/`, which ends with the container.
    fn data_in_container(&self) -> Option<&Path> {
        None
    }
}

/// What a member needs of its `StatefulSet`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatefulSet {
    /// Ordinal of the first pod.
    pub start: u16,
    /// Number of pods.
    pub size: u16,
    /// Number of changes to the specification, its creation included.
    pub generation: i64,
    pub management: PodManagement,
    /// Names of the `volumeClaimTemplates`.
    pub claim_templates: Vec<String>,
    /// Whether the pods have a volume claim, from a template or by name, that Kubernetes mounts.
    pub mounts_claim: bool,
    /// Whether the pods were never all ready since the pod template last changed.
    pub is_rollout_open: bool,
}

/// Why a read has returned no `StatefulSet` to follow. The texts are for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SetError {
    Forbidden(String),
    NotFound,
    BeingDeleted,
    /// No answer, or one that proves nothing.
    Failed(String),
}

/// Returns what a read says about the desired size.
pub fn seen(read: &Result<StatefulSet, SetError>) -> Seen {
    match read {
        Ok(set) => Seen::Wants { start: set.start, size: set.size, generation: set.generation },
        Err(SetError::NotFound) => Seen::Gone,
        Err(SetError::BeingDeleted) => Seen::BeingDeleted,
        Err(SetError::Forbidden(reason) | SetError::Failed(reason)) => Seen::Unknown(reason.clone()),
    }
}

/// The `podManagementPolicy` of a `StatefulSet`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Deserialize)]
pub enum PodManagement {
    /// Kubernetes creates or deletes a pod only while the requested pods before it are ready.
    OrderedReady,
    /// Readiness holds back only rollouts.
    Parallel,
    #[default]
    #[serde(other)]
    Unknown,
}

/// The volume claims of a `StatefulSet`: their names, each with the ordinal of its pod.
pub type Claims = BTreeMap<String, u32>;

/// What earlier pods of a `StatefulSet` have left (docs/design/start.md).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Volumes {
    pub traces: Traces,
    /// Empty if the pod may not list claims.
    pub claims: Claims,
}

impl Volumes {
    /// Returns the result of a source that knows no claims by name.
    pub fn unnamed(traces: Traces) -> Self {
        Self { traces, claims: Claims::new() }
    }
}

/// The pods behind the headless service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodList {
    pub addresses: Vec<ListedPod>,
    /// Where the pods of the set run, by ordinal.
    pub locations: BTreeMap<u16, Location>,
}
