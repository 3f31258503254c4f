//! The version of etcd whose API this is.

/// Version of etcd whose API this is. Numeric, because Patroni parses each part as a number and
/// kube-apiserver the whole as semver.
pub const SERVER_VERSION: &str = "3.7.3";
/// etcd's cluster version.
pub const CLUSTER_VERSION: &str = "3.7.0";
/// etcd's storage version.
pub const STORAGE_VERSION: &str = "3.7.0";
