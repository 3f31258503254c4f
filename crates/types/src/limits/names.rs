//! Limits of names, addresses and connections of peers.

use std::time::Duration;

/// Time after the start of a pod in which it resolves no names. The pod's own name is published in this time.
/// A name that is resolved too early stays absent in the cache of the name server for 30 s.
pub const DNS_QUIET: Duration = Duration::from_secs(2);
/// Interval at which a pod resolves its own name until that returns the pod's address.
pub const DNS_OWN_INTERVAL: Duration = Duration::from_secs(2);
/// Time for which a correct answer for the pod's own name stays valid. Only then does the pod believe that a
/// peer's name is absent.
pub const DNS_OWN_FRESH: Duration = Duration::from_secs(5);
/// Time for which a lost peer is redialed at its last address only. A container that restarts keeps the
/// address of its pod.
pub const DNS_LOST: Duration = Duration::from_secs(5);
/// Interval at which an absent name is resolved again.
pub const DNS_ABSENT: Duration = Duration::from_secs(15);
/// Pause before a failed lookup is repeated for the first time. It doubles up to [`DNS_RETRY_MAX`].
pub const DNS_RETRY: Duration = Duration::from_millis(500);
/// Maximum pause before a failed lookup is repeated. Caches do not store such failures, so a pod that starts
/// in the meantime finds its peers as soon as DNS works again.
pub const DNS_RETRY_MAX: Duration = Duration::from_secs(1);
/// Time for which a name server caches an answer in kubeadm's configuration. While a peer is unreachable at
/// its address, its name is resolved every [`DNS_LOST`] during this time, because a query does not extend the
/// life of a wrong answer. After that it is resolved at this interval.
pub const DNS_CACHE: Duration = Duration::from_secs(30);
/// Time for which a member waits for a resolver.
pub const DNS_TIMEOUT: Duration = Duration::from_secs(3);
/// Time after which our resolvers let their caller go on, while the lookup continues. It is below [`DNS_TIMEOUT`].
pub const DNS_PATIENCE: Duration = Duration::from_secs(2);
/// Minimum time for a name server to answer: the default of resolv.conf(5), whose option `timeout` can raise it.
pub const DNS_SERVER_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for a whole lookup: slow answers for each domain of a search list.
pub const DNS_LOOKUP_TIMEOUT: Duration = Duration::from_mins(1);
/// Time for the addresses of the second family, once those of the first have come. Some firewalls drop queries for AAAA.
pub const DNS_OTHER_FAMILY: Duration = Duration::from_secs(1);
/// Time for which an answer stands in for a slow one. A caller that lacks an answer asks again within it.
pub const DNS_LATE_ANSWER: Duration = Duration::from_secs(5);
/// Maximum number of running lookups of one name. A caller starts one every few seconds, and each takes some sockets.
pub const DNS_LOOKUPS_PER_NAME: usize = 4;
/// Interval at which a member without data asks whether its peers run etcd. One may have been down at first.
pub const ETCD_PEERS_INTERVAL: Duration = Duration::from_secs(3);
/// Interval at which it repeats that they do, so that the end of its log says so.
pub const ETCD_PEERS_LOG_INTERVAL: Duration = Duration::from_secs(30);
/// Time after which the next name server is asked too. A server answers from its cache within milliseconds.
pub const DNS_NEXT_SERVER: Duration = Duration::from_millis(250);
/// Interval at which a young pod lists the pods of its set while it seeks a peer. It is one small request.
pub const PODS_INTERVAL: Duration = Duration::from_secs(1);
/// Time for one request to the API server, except at a stop. Kubernetes' objective for a list in one namespace is 5 s
/// at the 99th percentile. A longer time would delay the next request when a connection has died silently.
pub const OWNER_PATIENCE: Duration = Duration::from_secs(10);
/// Number of consecutive refusals to list the volume claims, after which the permission counts as withheld on purpose.
/// An API server that has just started may refuse a permitted request.
pub const CLAIMS_REFUSALS: u32 = 4;
/// Number of volume claims on one page of their list, as in `kubectl`. Their metadata may average 8 KiB within
/// [`OWNER_BYTES`](super::OWNER_BYTES).
pub const CLAIMS_PAGE: usize = 500;
/// Number of volume claims on one page, after a page of [`CLAIMS_PAGE`] was too large. Kubernetes allows 256 KiB of
/// annotations for each.
pub const CLAIMS_SMALL_PAGE: usize = 10;
/// Time for which a list of the pods replaces DNS. It covers a request that fails between two lists.
pub const PODS_FRESH: Duration = Duration::from_secs(10);
/// Maximum number of addresses that are used for one name.
pub const ADDRESSES_PER_NAME: usize = 16;
/// Maximum number of addresses behind the headless service that are contacted before a first bootstrap. With
/// more, the pod cannot be sure that it has reached all of them, so the bootstrap waits.
pub const ADDRESSES_PER_SERVICE: usize = 256;
/// Pause before the first new connection to an unreachable peer. It doubles up to [`PEER_REDIAL_MAX`].
pub const PEER_REDIAL: Duration = Duration::from_millis(50);
/// Maximum pause between connections to an unreachable peer. It limits how late a restarted peer is detected.
pub const PEER_REDIAL_MAX: Duration = Duration::from_millis(400);
/// Maximum size of `/etc/hosts`, in bytes. A list of blocked hosts has a few MB.
pub const HOSTS_FILE_BYTES: u64 = 16 << 20;
/// Maximum size of `/etc/resolv.conf`, in bytes. It has a few lines.
pub const RESOLV_CONF_BYTES: u64 = 1 << 20;
