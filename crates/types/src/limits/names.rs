//! Limits of names, addresses and connections of peers.

use std::time::Duration;

/// Time after the start of a pod in which it resolves no names. The pod's own name is published in this time.
/// A name that is resolved too early stays absent in the cache of the name server for 30 s.
pub const DNS_QUIET: Duration = Duration::from_secs(2);
/// Time for which a lost peer is redialed at its last address only. A container that restarts keeps the
/// address of its pod.
pub const DNS_LOST: Duration = Duration::from_secs(5);
/// Time for which a name server caches an answer in kubeadm's configuration. While a peer is unreachable at
/// its address, its name is resolved every [`DNS_LOST`] during this time, because a query does not extend the
/// life of a wrong answer. After that it is resolved at this interval.
pub const DNS_CACHE: Duration = Duration::from_secs(30);
/// Time for which a member waits for a resolver.
pub const DNS_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for one request to the API server, except at a stop. Kubernetes' objective for a list in one namespace is 5 s
/// at the 99th percentile. A longer time would delay the next request when a connection has died silently.
pub const OWNER_PATIENCE: Duration = Duration::from_secs(10);
/// Maximum number of addresses that are used for one name.
pub const ADDRESSES_PER_NAME: usize = 16;
/// Pause before the first new connection to an unreachable peer. It doubles up to [`PEER_REDIAL_MAX`].
pub const PEER_REDIAL: Duration = Duration::from_millis(50);
/// Maximum pause between connections to an unreachable peer. It limits how late a restarted peer is detected.
pub const PEER_REDIAL_MAX: Duration = Duration::from_millis(400);
