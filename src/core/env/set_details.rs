//! What the API server reports about a pod's `StatefulSet` beside the results of [`Owner`](super::Owner), whose types are
//! released and cannot grow. Values only.

use std::collections::BTreeMap;

use crate::core::status::Location;

/// The `podManagementPolicy` of a `StatefulSet`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Deserialize)]
pub(crate) enum PodManagement {
    /// Kubernetes creates or deletes a pod only while the requested pods before it are ready.
    OrderedReady,
    /// Readiness holds back only rollouts.
    Parallel,
    #[default]
    #[serde(other)]
    Unknown,
}

/// The volume claims of a `StatefulSet`: their names, each with the ordinal of its pod.
pub(crate) type Claims = BTreeMap<String, u32>;

/// Details of the last successful reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SetDetails {
    pub(crate) management: PodManagement,
    /// Valid only while the last call of `Owner::traces` has succeeded. Empty if the pod may not list claims.
    pub(crate) claims: Claims,
    /// Where the pods run, by ordinal. Valid only while the last call of `Owner::pods` has succeeded.
    pub(crate) locations: BTreeMap<u16, Location>,
}
