//! The settings that programs reach only through [`Builder::set`](crate::Builder::set), or not at all.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use super::{Keeping, Maintenance, Seeding};
use crate::compression::Codec;
use crate::limits;
use crate::transport::server::Pings;

/// Time before a leader hands over to a preferred zone. It is long, because each election restarts all leases.
const PREFERRED_LEADER_DELAY: Duration = Duration::from_mins(10);

/// The part of [`Config`](super::Config) that is no public API. Its fields may change in any version.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools)] // Each is a switch.
pub struct Internal {
    /// Whether only the root password has opened the client port to other machines, which then wait for authentication.
    pub remote_needs_login: bool,
    /// Whether the operator has said that only members reach the peer port.
    pub peer_network_protected: bool,
    /// Silence after which a vote moves to a spare; zero if none does.
    pub move_vote_after: Duration,
    /// The member's zone, unless Kubernetes names one.
    pub zone: Option<String>,
    /// Zones that should lead; empty if any may.
    pub preferred_leader_zones: Vec<String>,
    /// Time before a hand-over to such a zone. Only tests change it.
    pub preferred_leader_delay: Duration,
    /// Maximum number of file descriptors; `None` if there is no limit.
    pub max_open_files: Option<usize>,
    /// Size of the memory budget in bytes; `None` for that of a process without a memory limit.
    pub memory_budget: Option<usize>,
    /// Reads the memory limit of the process; `None` if the member does not look.
    pub memory_limit: Option<fn() -> std::io::Result<Option<u64>>>,
    /// Memory of the machine in bytes, if it is known.
    pub machine_memory: Option<u64>,
    pub serve_when_slow: bool,
    /// Whether a standby answers linearizable reads on the client port.
    pub allows_stale_reads: bool,
    pub compact_near_quota: bool,
    /// Whether a member with a data directory keeps a reserve file.
    pub has_reserve_file: bool,
    pub history_memory: HistoryMemory,
    /// How the member compresses the values that it accepts.
    pub codec: Option<Codec>,
    pub client_pings: Pings,
    /// Whether this is `setstone etcd`, whose directory and admin port must suit etcd's scripts and probes.
    pub replaces_etcd: bool,
    /// The file of the audit log, or `stdout`.
    pub audit_log: Option<PathBuf>,
    /// The prefixes to which that log is narrowed.
    pub audit_prefixes: Vec<String>,
    pub keeping: Keeping,
    pub seeding: Seeding,
    pub backup_key_file: Option<PathBuf>,
    /// The keys of the seed, if they differ from those of the backups.
    pub seed_key_file: Option<PathBuf>,
    /// Access to the places of backups and of the seed, if a test replaces it.
    pub places: Option<crate::backups::place::Places>,
    /// The engine of the small state, if a test replaces sled.
    pub open_small: Option<crate::storage::engine::state::OpenSmall>,
    /// Whether the member compares its clock with those of its peers.
    pub compares_clocks: bool,
    /// The client addresses that have no TLS, although the others have.
    pub plain_clients: Vec<SocketAddr>,
    /// The same for Unix sockets.
    pub plain_sockets: Vec<PathBuf>,
    /// The admin addresses that have the TLS of the client port.
    pub secure_admins: Vec<SocketAddr>,
    /// The hosts that HTTP requests to a client port without TLS may name; `*` allows all. So does an empty list,
    /// except to the web pages of a store without users.
    pub hosts: Vec<String>,
    /// The addresses of this pod, one of each family. A port at one of them is opened at all.
    pub pod_ips: Vec<IpAddr>,
    /// Why the member has no peers although its settings ask for some, with the cure.
    pub alone_by_mistake: Option<String>,
}

/// The bound on the memory that history takes in the indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryMemory {
    /// The builder's default. A retention says how much history the program wants, so it ends this bound.
    UnlessRetention,
    /// A size in bytes; 0 for no bound.
    Bytes(u64),
}

impl HistoryMemory {
    /// Returns the bound in bytes, if there is one.
    pub(crate) fn bytes(self, maintenance: &Maintenance) -> Option<u64> {
        match self {
            Self::UnlessRetention => {
                maintenance.auto_compaction.is_none().then_some(limits::EMBEDDED_HISTORY_BYTES)
            }
            Self::Bytes(bytes) => Some(bytes).filter(|bytes| *bytes > 0),
        }
    }
}

impl Default for Internal {
    fn default() -> Self {
        Self {
            remote_needs_login: false,
            peer_network_protected: false,
            move_vote_after: limits::MOVE_VOTE_AFTER,
            zone: None,
            preferred_leader_zones: Vec::new(),
            preferred_leader_delay: PREFERRED_LEADER_DELAY,
            max_open_files: None,
            memory_budget: None,
            memory_limit: None,
            machine_memory: None,
            serve_when_slow: false,
            allows_stale_reads: false,
            compact_near_quota: false,
            has_reserve_file: true,
            history_memory: HistoryMemory::Bytes(0),
            codec: Some(Codec::Lz4),
            client_pings: Pings::default(),
            replaces_etcd: false,
            audit_log: None,
            audit_prefixes: Vec::new(),
            keeping: Keeping::default(),
            seeding: Seeding::default(),
            backup_key_file: None,
            seed_key_file: None,
            places: None,
            open_small: None,
            compares_clocks: true,
            plain_clients: Vec::new(),
            plain_sockets: Vec::new(),
            secure_admins: Vec::new(),
            hosts: Vec::new(),
            pod_ips: Vec::new(),
            alone_by_mistake: None,
        }
    }
}
