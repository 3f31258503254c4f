//! The one configuration that a member runs on.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use super::{
    AlsoListen, AuthConfig, Cluster, Config, Data, Keeping, PeerTls, PerAddress, Place, RequestLimits,
    Seeding, SizeFrom, SlowRequests, Tls, Traces, Tuning, UnixSockets, reachable, tls,
};
use crate::core::limits;
use crate::core::transport::server::Pings;

/// All settings of a member. Parts get it whole.
///
/// Programs may name every field of [`Config`], so new settings belong here. That type describes the fields that both have.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools)] // Each is a switch.
pub(crate) struct MemberConfig {
    pub(crate) name: String,
    pub(crate) data: Data,
    pub(crate) cluster: Cluster,
    pub(crate) serve_clients: bool,
    pub(crate) listen_client: SocketAddr,
    /// Whether only the root password has opened that port to other machines, which then wait for authentication.
    pub(crate) remote_needs_login: bool,
    pub(crate) listen_peer: SocketAddr,
    pub(crate) listen_admin: Option<SocketAddr>,
    pub(crate) client_tls: Option<Tls>,
    pub(crate) peer_tls: Option<PeerTls>,
    /// Whether the operator has said that only members reach the peer port.
    pub(crate) peer_network_protected: bool,
    pub(crate) also_listen: AlsoListen,
    pub(crate) unix_sockets: UnixSockets,
    pub(crate) advertise_client: Vec<String>,
    pub(crate) cors: Vec<String>,
    pub(crate) pages: bool,
    pub(crate) dns_server: Option<SocketAddr>,
    pub(crate) auth: AuthConfig,
    pub(crate) seed: Option<Place>,
    pub(crate) root_password_file: Option<PathBuf>,
    pub(crate) tuning: Tuning,
    pub(crate) requests: RequestLimits,
    pub(crate) slow_requests: SlowRequests,
    pub(crate) traces: Option<Traces>,
    pub(crate) per_address: PerAddress,
    pub(crate) size_from: SizeFrom,
    pub(crate) api_server: Option<String>,
    pub(crate) max_voters: usize,
    /// Silence after which a vote moves to a spare; zero if none does.
    pub(crate) move_vote_after: Duration,
    /// The member's zone, unless Kubernetes names one.
    pub(crate) zone: Option<String>,
    /// Zones that should lead; empty if any may.
    pub(crate) preferred_leader_zones: Vec<String>,
    /// Time before a hand-over to such a zone. Only tests change it.
    pub(crate) preferred_leader_delay: Duration,
    pub(crate) drain_delay: Duration,
    pub(crate) grace_period: Duration,
    /// Maximum number of file descriptors; `None` if there is no limit.
    pub(crate) max_open_files: Option<usize>,
    /// Size of the memory budget in bytes; `None` for that of a process without a memory limit.
    pub(crate) memory_budget: Option<usize>,
    /// Reads the memory limit of the process; `None` if the member does not look.
    pub(crate) memory_limit: Option<fn() -> std::io::Result<Option<u64>>>,
    /// Memory of the machine in bytes, if it is known.
    pub(crate) machine_memory: Option<u64>,
    pub(crate) serve_when_slow: bool,
    /// Whether a standby answers linearizable reads on the client port.
    pub(crate) allows_stale_reads: bool,
    pub(crate) compact_near_quota: bool,
    pub(crate) compresses: bool,
    pub(crate) client_pings: Pings,
    /// Whether this is `setstone etcd`, whose directory and admin port must suit etcd's scripts and probes.
    pub(crate) replaces_etcd: bool,
    /// The file of the audit log, or `stdout`.
    pub(crate) audit_log: Option<PathBuf>,
    /// The prefixes to which that log is narrowed.
    pub(crate) audit_prefixes: Vec<String>,
    pub(crate) keeping: Keeping,
    pub(crate) seeding: Seeding,
    pub(crate) backup_key_file: Option<PathBuf>,
    /// The keys of the seed, if they differ from those of the backups.
    pub(crate) seed_key_file: Option<PathBuf>,
    /// Access to the places of backups and of the seed, if a test replaces it.
    pub(crate) places: Option<crate::core::backups::place::Places>,
    /// The client addresses that have no TLS, although the others have.
    pub(crate) plain_clients: Vec<SocketAddr>,
    /// The same for Unix sockets.
    pub(crate) plain_sockets: Vec<PathBuf>,
    /// The admin addresses that have the TLS of the client port.
    pub(crate) secure_admins: Vec<SocketAddr>,
    /// The hosts that HTTP requests to a client port without TLS may name; `*` allows all. So does an empty list,
    /// except to the web pages of a store without users.
    pub(crate) hosts: Vec<String>,
    /// The addresses of this pod, one of each family. A port at one of them is opened at all.
    pub(crate) pod_ips: Vec<IpAddr>,
    /// Why the member has no peers although its settings ask for some, with the cure.
    pub(crate) alone_by_mistake: Option<String>,
}

impl From<Config> for MemberConfig {
    fn from(config: Config) -> Self {
        Self {
            name: config.name,
            data: config.data,
            cluster: config.cluster,
            serve_clients: config.serve_clients,
            listen_client: config.listen_client,
            remote_needs_login: false,
            listen_peer: config.listen_peer,
            listen_admin: config.listen_admin,
            client_tls: config.client_tls,
            peer_tls: config.peer_tls,
            peer_network_protected: false,
            also_listen: config.also_listen,
            unix_sockets: config.unix_sockets,
            advertise_client: config.advertise_client,
            cors: config.cors,
            pages: config.pages,
            dns_server: config.dns_server,
            auth: config.auth,
            seed: config.seed,
            root_password_file: config.root_password_file,
            tuning: config.tuning,
            requests: config.requests,
            slow_requests: config.slow_requests,
            traces: config.traces,
            per_address: config.per_address,
            size_from: config.size_from,
            api_server: config.api_server,
            max_voters: config.max_voters,
            move_vote_after: limits::MOVE_VOTE_AFTER,
            zone: None,
            preferred_leader_zones: Vec::new(),
            preferred_leader_delay: limits::PREFERRED_LEADER_DELAY,
            drain_delay: config.drain_delay,
            grace_period: config.grace_period,
            max_open_files: None,
            memory_budget: None,
            memory_limit: None,
            machine_memory: None,
            serve_when_slow: false,
            allows_stale_reads: false,
            compact_near_quota: false,
            compresses: true,
            client_pings: Pings::default(),
            replaces_etcd: false,
            audit_log: None,
            audit_prefixes: Vec::new(),
            keeping: Keeping::default(),
            seeding: Seeding::default(),
            backup_key_file: None,
            seed_key_file: None,
            places: None,
            plain_clients: Vec::new(),
            plain_sockets: Vec::new(),
            secure_admins: Vec::new(),
            hosts: Vec::new(),
            pod_ips: Vec::new(),
            alone_by_mistake: None,
        }
    }
}

/// The settings of [`Config::on_disk`], without a directory.
impl Default for MemberConfig {
    fn default() -> Self {
        Config::on_disk("").into()
    }
}

impl MemberConfig {
    /// Returns the URLs that the node advertises to clients. `bound` is the address of its client port.
    pub(crate) fn client_urls(&self, bound: SocketAddr) -> Vec<String> {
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

    /// Checks that the settings are valid and consistent.
    ///
    /// # Errors
    /// A description of the first problem.
    pub(crate) fn validate(&self) -> Result<(), String> {
        if self.name.is_empty() {
            return Err("the name is empty".into());
        }
        self.cluster.validate()?;
        self.tuning.validate()?;
        if let Some(backups) = &self.tuning.maintenance.backups {
            backups.validate_encryption(self.backup_key_file.is_some())?;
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
