//! Configuration of a node.
//!
//! [`Node::start`](crate::Node::start) takes a [`Config`]. The [`Builder`](crate::Builder) and the command line
//! create one from their settings, environment variables and defaults.
//!
//! * `tuning`: storage, consensus and watchers; `maintenance`: disk space, compaction and consistency checks
//! * `auth`, `tls`: users and certificates
//! * `initial`: members without a `StatefulSet`
//! * `backups`: backups that the members make by themselves; `recovery`: their changes and retention, and seeds
//! * `slow`, `traces`: log lines about slow requests, and traces of calls
//! * `duration`: durations as text
//! * `internal`: the settings that are no fields of the public API

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use crate::limits;

pub use crate::backups::place::Place;
pub use crate::identity::PodFacts;
pub use crate::limits::PerAddress;
pub use crate::transport::tls::{Allowed, Identity, KeyPair, Protocol, Tls, Version};

mod auth;
mod backups;
#[doc(hidden)]
pub mod duration;
mod initial;
#[allow(missing_docs)]
mod internal;
mod maintenance;
#[allow(missing_docs)]
mod recovery;
mod slow;
mod tls;
mod traces;
mod tuning;

pub use auth::{AuthConfig, Jwt, Tokens};
pub use backups::Backups;
pub use initial::InitialCluster;
#[doc(hidden)]
pub use internal::{HistoryMemory, Internal};
pub use maintenance::{AutoCompaction, Maintenance};
#[doc(hidden)]
pub use recovery::{Keeping, Seeding};
pub use slow::SlowRequests;
pub use tls::PeerTls;
pub use traces::Traces;
pub use tuning::Tuning;

/// Configuration of a node.
///
/// [`Config::in_memory`] and [`Config::on_disk`] have a valid value for every field; change the ones that matter:
///
/// ```no_run
/// use setstone::{Config, Node};
///
/// # async fn example() -> Result<(), setstone::Error> {
/// let config = Config {
///     name: "example".into(),
///     listen_client: ([127, 0, 0, 1], 2379).into(),
///     ..Config::on_disk("/var/lib/example")
/// };
/// let node = Node::start(config).await?;
/// node.shutdown().await;
/// # Ok(())
/// # }
/// ```
///
/// The field [`cluster`](Config::cluster) makes the node a member of a larger cluster.
/// [`Node::start`](crate::Node::start) rejects a configuration that [`Config::validate`] rejects.
#[derive(Clone, Debug)]
pub struct Config {
    /// Name of the member. In a StatefulSet, the name of the pod.
    pub name: String,
    /// Storage of the data.
    pub data: Data,
    /// Members that the node forms a cluster with.
    pub cluster: Cluster,
    /// Whether the node opens its client port. If not, only the program itself uses the store, through
    /// [`Node::client`](crate::Node::client). A node of [`Cluster::Single`] then opens no port at all, unless
    /// `listen_admin` is set.
    pub serve_clients: bool,
    /// Address of the client port, which serves gRPC and HTTP.
    pub listen_client: SocketAddr,
    /// Address of the peer port. A node of [`Cluster::Single`] does not use it. With port 0, a node of
    /// [`Cluster::Fixed`] listens at its own entry of the list; if that has a host name, at its port of every address.
    pub listen_peer: SocketAddr,
    /// Address of the admin port, which serves probes, metrics and status over plain HTTP. `None` disables
    /// the port.
    pub listen_admin: Option<SocketAddr>,
    /// TLS settings of the client port. `None` disables TLS.
    pub client_tls: Option<Tls>,
    /// TLS settings of the peer port and of connections to other members. `None` disables TLS. All members
    /// need the same setting.
    pub peer_tls: Option<PeerTls>,
    /// Additional addresses to listen on.
    pub also_listen: AlsoListen,
    /// Unix sockets to listen on.
    pub unix_sockets: UnixSockets,
    /// URLs that the node advertises to clients. If the list is empty, the node advertises the name of its
    /// pod, or else the address of the client port.
    pub advertise_client: Vec<String>,
    /// Origins of web pages that may call the JSON gateway and read answers on the client port; `*` stands for
    /// every origin. The member's own page always may call.
    pub cors: Vec<String>,
    /// Whether browsers get a web page at `/` of the admin port and of the client port.
    pub pages: bool,
    /// Name server to use instead of the system's.
    pub dns_server: Option<SocketAddr>,
    /// How users authenticate.
    pub auth: AuthConfig,
    /// Backup that a new cluster starts from, the same on all members. It has no effect on an existing cluster.
    pub seed: Option<Place>,
    /// File with the password of the user `root`. A new cluster has this user, and authentication is enabled from the
    /// start. An existing cluster without that user gets it too, once all voters have this setting.
    ///
    /// With it, a cluster with peers is founded only with `peer_tls`, with peer ports on loopback, or with the
    /// [builder's](crate::Builder::set) setting `peer-network-protected`.
    pub root_password_file: Option<PathBuf>,
    /// Settings that rarely need a change.
    pub tuning: Tuning,
    /// Limits on the size and number of requests.
    pub requests: RequestLimits,
    /// Times from which on the log names a request as slow.
    pub slow_requests: SlowRequests,
    /// Traces of calls, for OpenTelemetry. `None` makes none.
    pub traces: Option<Traces>,
    /// Limits for each client address on the client port.
    pub per_address: PerAddress,
    /// Source of the desired size of the cluster.
    pub size_from: SizeFrom,
    /// URL of a Kubernetes API server that requires no credentials. `None` selects the API server that
    /// Kubernetes announces to every pod.
    pub api_server: Option<String>,
    /// Maximum number of voters. Further members are spares, which serve requests but do not vote.
    pub max_voters: usize,
    /// Time for which a stopping node continues to serve after it has reported that it is not ready. Load
    /// balancers stop sending requests in this time.
    pub drain_delay: Duration,
    /// Maximum time for a stop. In Kubernetes, set it below the `terminationGracePeriodSeconds` of the pod.
    pub grace_period: Duration,
    /// The other settings. The field is public only so that `..config` compiles.
    #[doc(hidden)]
    pub internal: Internal,
}

impl Config {
    /// Returns the configuration of a single member that keeps all data in memory and listens on free
    /// loopback ports. It is meant for tests and first steps.
    ///
    /// ```no_run
    /// use setstone::client::Kv;
    /// use setstone::{Config, Node};
    ///
    /// # async fn example() -> Result<(), setstone::Error> {
    /// let node = Node::start(Config::in_memory("example")).await?;
    /// node.client().put("greeting", "hello").await?;
    /// node.shutdown().await;
    /// # Ok(())
    /// # }
    /// ```
    pub fn in_memory(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            data: Data::Memory,
            cluster: Cluster::Single,
            serve_clients: true,
            listen_client: SocketAddr::from(([127, 0, 0, 1], 0)),
            listen_peer: SocketAddr::from(([127, 0, 0, 1], 0)),
            listen_admin: None,
            client_tls: None,
            peer_tls: None,
            also_listen: AlsoListen::default(),
            unix_sockets: UnixSockets::default(),
            advertise_client: Vec::new(),
            cors: Vec::new(),
            pages: true,
            dns_server: None,
            auth: AuthConfig::default(),
            seed: None,
            root_password_file: None,
            tuning: Tuning::default(),
            requests: RequestLimits::default(),
            slow_requests: SlowRequests::default(),
            traces: None,
            per_address: PerAddress::default(),
            size_from: SizeFrom::Fixed,
            api_server: None,
            max_voters: limits::MAX_VOTERS,
            drain_delay: Duration::ZERO,
            grace_period: Duration::from_secs(10),
            internal: Internal::default(),
        }
    }

    /// Returns the configuration of a single member that keeps its data in a directory, and otherwise is like that
    /// of [`Config::in_memory`]. The directory is created if it does not exist. The name of the member is
    /// `default`.
    ///
    /// ```no_run
    /// use setstone::{Config, Node};
    ///
    /// # async fn example() -> Result<(), setstone::Error> {
    /// // Only this program uses the store, so the node needs no port.
    /// let config = Config { serve_clients: false, ..Config::on_disk("/var/lib/example") };
    /// let node = Node::start(config).await?;
    /// # node.shutdown().await;
    /// # Ok(())
    /// # }
    /// ```
    pub fn on_disk(directory: impl Into<PathBuf>) -> Self {
        Self { data: Data::Directory(directory.into()), ..Self::in_memory("default") }
    }
}

/// Addresses to listen on in addition to the first one of each port.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlsoListen {
    /// Additional client addresses.
    pub client: Vec<SocketAddr>,
    /// Additional peer addresses.
    pub peer: Vec<SocketAddr>,
    /// Additional admin addresses.
    pub admin: Vec<SocketAddr>,
}

/// Paths of Unix sockets to listen on, in addition to the addresses. If the first address of a kind has port
/// 0, its sockets replace it. A stop removes the sockets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnixSockets {
    /// Sockets for clients.
    pub client: Vec<PathBuf>,
    /// Sockets for members.
    pub peer: Vec<PathBuf>,
}

/// Storage of the data.
#[derive(Clone, Debug)]
pub enum Data {
    /// Memory. The data is lost when the process ends.
    Memory,
    /// A directory. Only one process can use it at a time.
    Directory(PathBuf),
}

/// Members that a node forms a cluster with.
#[derive(Clone, Debug)]
pub enum Cluster {
    /// No other members.
    Single,
    /// The pods of the same StatefulSet. They find each other through a headless service.
    StatefulSet {
        /// Name, ordinal and addresses of this pod.
        pod: PodFacts,
        /// Number of pods at the first install. It may be raised later, but never lowered. With 0, it is the number
        /// that the StatefulSet requests.
        expected: u16,
    },
    /// A fixed list of peers, for machines without DNS.
    Fixed {
        /// Position of this node in `peers`, counted from 0.
        ordinal: u16,
        /// Peer addresses of all members as `host:port`, by ordinal.
        peers: Vec<String>,
    },
    /// The members of an initial cluster, and those that an operator adds later, as in etcd (`setstone
    /// etcd`).
    Initial(InitialCluster),
}

/// Source of the desired size of the cluster. A member outside the desired size is removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SizeFrom {
    /// None. No member is removed because of the size.
    #[default]
    Fixed,
    /// The replicated setting that `setstone members resize` changes. No member is removed before it is set.
    Setting,
    /// The pod's own `StatefulSet`, read from the Kubernetes API server.
    StatefulSet,
}

/// Limits on the size and number of client requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestLimits {
    /// Maximum number of operations in a transaction, for the conditions and for each branch. At most
    /// [`limits::TXN_OPERATIONS_MAX`].
    pub txn_operations: usize,
    /// Maximum size of a write, in bytes. At most [`limits::REQUEST_BYTES_MAX`].
    pub request_bytes: usize,
    /// Maximum number of concurrent requests on an HTTP/2 connection. At most
    /// [`limits::STREAMS_PER_CONNECTION`].
    pub concurrent_streams: u32,
}

impl Default for RequestLimits {
    fn default() -> Self {
        Self {
            txn_operations: limits::TXN_OPERATIONS,
            request_bytes: limits::REQUEST_BYTES,
            concurrent_streams: limits::STREAMS_PER_CONNECTION,
        }
    }
}

impl RequestLimits {
    /// Returns a description of the first invalid value, if there is one.
    fn validate(self) -> Result<(), String> {
        let Self { txn_operations, request_bytes, concurrent_streams } = self;
        if !(1..=limits::TXN_OPERATIONS_MAX).contains(&txn_operations)
            || !(1..=limits::REQUEST_BYTES_MAX).contains(&request_bytes)
        {
            return Err(format!(
                "the limits of {txn_operations} operations in a transaction and {request_bytes} bytes in a request are invalid; use 1 to {} and 1 to {}",
                limits::TXN_OPERATIONS_MAX,
                limits::REQUEST_BYTES_MAX
            ));
        }
        if !(1..=limits::STREAMS_PER_CONNECTION).contains(&concurrent_streams) {
            return Err(format!(
                "the limit of {concurrent_streams} concurrent streams is invalid; use 1 to {}",
                limits::STREAMS_PER_CONNECTION
            ));
        }
        Ok(())
    }
}

impl Config {
    /// Returns the URLs that the node advertises to clients. `bound` is the address of its client port.
    pub fn client_urls(&self, bound: SocketAddr) -> Vec<String> {
        if !self.advertise_client.is_empty() {
            return self.advertise_client.clone();
        }
        if !self.serve_clients {
            return Vec::new();
        }
        let host = match &self.cluster {
            Cluster::StatefulSet { pod, .. } => Some(pod.fqdn()),
            // The other members find this one by its name, and so can clients.
            Cluster::Fixed { ordinal, peers } if bound.ip().is_unspecified() => {
                let own = peers.get(usize::from(*ordinal)).and_then(|own| own.rsplit_once(':'));
                own.map(|(host, _)| host.to_owned())
            }
            Cluster::Fixed { .. } | Cluster::Single | Cluster::Initial(_) => None,
        };
        let place = host.map_or_else(|| reachable(bound), |host| format!("{host}:{}", bound.port()));
        let scheme = if self.client_tls.is_some() { "https" } else { "http" };
        vec![format!("{scheme}://{place}")]
    }

    /// Checks that the settings are valid and consistent. [`Node::start`](crate::Node::start) does this.
    ///
    /// # Errors
    /// A description of the first problem.
    pub fn validate(&self) -> Result<(), String> {
        if self.name.is_empty() {
            return Err("the name is empty".into());
        }
        self.cluster.validate()?;
        self.tuning.validate()?;
        if let Some(backups) = &self.tuning.maintenance.backups {
            backups.validate_encryption(self.internal.backup_key_file.is_some())?;
        }
        self.auth.validate()?;
        tls::validate(self.client_tls.as_ref(), self.peer_tls.as_ref(), &self.cluster, &self.auth)?;
        self.requests.validate()?;
        self.traces.as_ref().map(Traces::validate).transpose()?;
        if self.per_address.connections == 0 {
            return Err("the limit of 0 connections per address is invalid; use at least 1".into());
        }
        if self.max_voters == 0 {
            return Err("the maximum of 0 voters is invalid; use at least 1".into());
        }
        if !self.serve_clients && !self.also_listen.client.is_empty() {
            return Err("there are client addresses to listen on, but `serve_clients` is false".into());
        }
        let mut listeners = Vec::new();
        listeners.extend(self.serve_clients.then_some(("client", self.listen_client)));
        listeners.extend((!matches!(self.cluster, Cluster::Single)).then_some(("peer", self.listen_peer)));
        listeners.extend(self.listen_admin.map(|address| ("admin", address)));
        let also = &self.also_listen;
        for (name, addresses) in [("client", &also.client), ("peer", &also.peer), ("admin", &also.admin)] {
            listeners.extend(addresses.iter().map(|address| (name, *address)));
        }
        for (index, (one, address)) in listeners.iter().enumerate() {
            let taken =
                listeners.iter().take(index).find(|(_, other)| other == address && address.port() != 0);
            if let Some((other, _)) = taken {
                return Err(format!("the {one} and the {other} listener are both at {address}"));
            }
        }
        let least = self.longest_stop();
        if self.grace_period < least || self.grace_period <= self.drain_delay {
            return Err(format!(
                "the grace period of {:?} is too short for a stop; with the drain delay of {:?} it needs at least {least:?}",
                self.grace_period, self.drain_delay
            ));
        }
        Ok(())
    }

    /// Returns the longest duration of a regular stop, for the steps that have their own time limit. A pod
    /// that leaves the cluster waits for its removal between these steps, until the grace period ends.
    fn longest_stop(&self) -> Duration {
        match self.cluster {
            Cluster::StatefulSet { .. } => {
                self.drain_delay
                    + limits::OWNER_TIMEOUT
                    + limits::EVENT_AT_STOP
                    + limits::HANDOVER_TIMEOUT
                    + limits::STOP_CLOSING
            }
            Cluster::Single | Cluster::Fixed { .. } | Cluster::Initial(_) => self.drain_delay,
        }
    }
}

/// Returns a `host:port` at which clients can reach a listener at `address`. For the unspecified address,
/// that is `localhost`, as in etcd.
pub(crate) fn reachable(address: SocketAddr) -> String {
    if address.ip().is_unspecified() { format!("localhost:{}", address.port()) } else { address.to_string() }
}

impl Cluster {
    /// Returns where a member of a fixed list listens for the others: at its own entry. For an entry with a host name,
    /// that is the entry's port at `any`.
    pub(crate) fn own_peer_address(&self, any: IpAddr) -> Option<SocketAddr> {
        let Self::Fixed { ordinal, peers } = self else { return None };
        let own = peers.get(usize::from(*ordinal))?;
        own.parse().ok().or_else(|| Some(SocketAddr::new(any, own.rsplit_once(':')?.1.parse().ok()?)))
    }

    fn validate(&self) -> Result<(), String> {
        match self {
            Self::Fixed { ordinal, peers } if usize::from(*ordinal) >= peers.len() => Err(format!(
                "ordinal {ordinal} is not in the list of {} peers, which counts from 0",
                peers.len()
            )),
            Self::Initial(initial) => initial.validate(),
            Self::Single | Self::StatefulSet { .. } | Self::Fixed { .. } => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    #[test]
    fn clients_are_told_of_a_place_that_they_can_reach() {
        let alone = Config::in_memory("alone");
        for (bound, url) in [
            ("10.1.2.3:2379", "http://10.1.2.3:2379"),
            ("0.0.0.0:2379", "http://localhost:2379"),
            ("[::]:2379", "http://localhost:2379"),
            ("[::1]:2379", "http://[::1]:2379"),
        ] {
            assert_eq!(alone.client_urls(address(bound)), [url]);
        }
        let peers = vec!["a:1".to_owned(), "[fd00::2]:1".to_owned()];
        let fixed = Config { cluster: Cluster::Fixed { ordinal: 1, peers }, ..alone.clone() };
        assert_eq!(fixed.client_urls(address("0.0.0.0:9")), ["http://[fd00::2]:9"]);
        assert_eq!(fixed.client_urls(address("10.0.0.1:9")), ["http://10.0.0.1:9"]);
        let told = Config { advertise_client: vec!["http://x:1".into()], ..alone };
        assert_eq!(told.client_urls(address("0.0.0.0:9")), ["http://x:1"]);
    }

    fn pod() -> crate::identity::PodFacts {
        crate::identity::PodFacts {
            pod_name: "s-0".into(),
            namespace: "default".into(),
            ordinal: 0,
            service: "s".into(),
            cluster_domain: "cluster.local".into(),
            zone: None,
            pod_ip: None,
            peer_port: 2380,
            client_port: 2379,
        }
    }

    #[test]
    fn what_does_not_go_together_is_said() {
        let good = || Config::in_memory("alone");
        assert_eq!(good().validate(), Ok(()));
        let tuned = |tuning| Config { tuning, ..good() };
        let default = Tuning::default;
        let kept = |maintenance| tuned(Tuning { maintenance, ..default() });
        let compacting = |auto_compaction| {
            kept(Maintenance { auto_compaction: Some(auto_compaction), ..Maintenance::default() })
        };
        let comparing =
            |interval| kept(Maintenance { corrupt_check_interval: Some(interval), ..Maintenance::default() });
        let at = Some(address("127.0.0.1:9"));
        let fixed = |ordinal| Cluster::Fixed { ordinal, peers: vec!["a:1".into()] };
        let (pod, seconds) = (Cluster::StatefulSet { pod: pod(), expected: 3 }, Duration::from_secs);
        for (config, words) in vec![
            (Config { name: String::new(), ..good() }, "the name is empty"),
            (Config { cluster: fixed(1), ..good() }, "ordinal 1 is not in the list of 1 peers"),
            (
                Config { listen_client: address("127.0.0.1:9"), listen_admin: at, ..good() },
                "the admin and the client listener are both at 127.0.0.1:9",
            ),
            (
                Config {
                    serve_clients: false,
                    also_listen: AlsoListen { client: vec![address("127.0.0.1:9")], ..AlsoListen::default() },
                    ..good()
                },
                "`serve_clients` is false",
            ),
            (Config { grace_period: Duration::ZERO, ..good() }, "is too short for a stop"),
            (
                Config { cluster: pod, drain_delay: seconds(3), grace_period: seconds(10), ..good() },
                "with the drain delay of 3s it needs at least 10.3s",
            ),
            (tuned(Tuning { heartbeat: Duration::ZERO, ..default() }), "heartbeat interval"),
            (tuned(Tuning { election_min: limits::HEARTBEAT, ..default() }), "at least three heartbeats"),
            (tuned(Tuning { election_max: limits::ELECTION_MIN, ..default() }), "use more than the minimum"),
            (
                tuned(Tuning { lease_checkpoint: Some(Duration::ZERO), ..default() }),
                "lease checkpoints is too short",
            ),
            (
                Config {
                    requests: RequestLimits { txn_operations: 0, ..RequestLimits::default() },
                    ..good()
                },
                "0 operations in a transaction",
            ),
            (
                Config {
                    requests: RequestLimits { concurrent_streams: 300_000, ..RequestLimits::default() },
                    ..good()
                },
                "300000 concurrent streams is invalid; use 1 to 262144",
            ),
            (tuned(Tuning { log_segment_bytes: 1, ..default() }), "is too small"),
            (compacting(AutoCompaction::Revision(0)), "cannot keep the newest 0 revisions"),
            (compacting(AutoCompaction::Periodic(Duration::ZERO)), "cannot keep the last 0ns"),
            (compacting(AutoCompaction::Periodic(Duration::MAX)), "cannot keep the last"),
            (comparing(Duration::from_millis(1)), "of 1ms for comparing stores is too short"),
        ] {
            let said = config.validate().unwrap_err();
            assert!(said.contains(words), "{said}");
        }
    }
}
