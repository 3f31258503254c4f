//! State that all parts of one running simulation share. It belongs to one thread, and clones refer to the
//! same state.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use setstone::simulation::Bug;
use setstone::simulation::run;
use setstone_fakes::simulated_files::Crash;
use tokio_util::sync::CancellationToken;

use super::damage::Damage;
use super::ground::Ground;
use super::history::{Action, Operation, Outcome, State};
use super::invariants::Invariants;
use super::later::{self, Backup};
use super::leases::Ledger;
use super::links::Links;
use super::lock_check::Holding;
use super::network::Zone;
use super::permission_check::Round;
use super::plan::{Mode, Plan};
use super::row_check::RowCall;
use super::scenarios::Scenario;
use super::setup::Spares;
use super::trace::Trace;
use super::upkeep::Treatment;
use super::upkeep_check::Book;
use super::watch_check::Watching;
use super::world::{Now, Pod, SimulatedOwner};
use super::{calm, seeded};
use crate::client::Credentials;
use crate::config::{AuthConfig, Cluster, Config, Data, SizeFrom, Tuning};
use crate::env::Lookup;
use crate::identity::{ClusterId, NodeId, PodFacts};
use crate::limits;
use crate::playground::pod::ContainerId;

/// Shared handle to the state of a simulation.
pub(super) type Shared = Rc<Simulation>;

/// Data directory of every pod, on its own volume.
pub(super) const DATA: &str = "/data";
/// Address of all clients. Each host of turmoil costs time at every step, and so does each pair of hosts.
pub(super) const CLIENTS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 1, 1));
/// Number of addresses in addition to one for each pod, so that new pods get new addresses.
const SPARE_ADDRESSES: u16 = 3;

/// What a process reports to the kubelet.
pub(super) enum Heard {
    /// The process ended, for this reason.
    Ended(ContainerId, String),
    /// The readiness probe ran, with this result.
    Probed(ContainerId, bool),
}

/// Process of a pod.
#[derive(Clone)]
pub(super) struct Process {
    pub(super) container: ContainerId,
    pub(super) address: IpAddr,
    /// Cancelled in place of SIGTERM.
    pub(super) stop: CancellationToken,
    pub(super) started: u64,
}

/// What a member reports about itself.
#[derive(Clone, Debug)]
pub(super) struct Report {
    pub(super) serving: bool,
    /// Cluster of its disk.
    pub(super) cluster: String,
    /// Node id of its disk.
    pub(super) node: Option<NodeId>,
    /// What the member decided at its start, or what it waits for.
    pub(super) decided: String,
    /// Size of its snapshots in bytes.
    pub(super) snapshot_bytes: u64,
    /// Size of its history in bytes, if its state is loaded.
    pub(super) history_bytes: Option<u64>,
    /// Size of its log in bytes.
    pub(super) log_bytes: u64,
    /// Full status, for messages.
    pub(super) status: String,
}

/// A moment at which authentication was certainly enabled.
#[derive(Clone, Copy, Debug)]
pub(super) struct Enabled {
    pub(super) millis: u64,
    /// Revision of the store then. Every later revision has authentication.
    pub(super) revision: i64,
}

/// State of one running simulation.
pub(super) struct Simulation {
    pub(super) plan: Plan,
    pub(super) ground: Ground,
    /// See [`Setup`](super::setup::Setup).
    pub(super) crash: Option<Crash>,
    pub(super) calm: &'static [calm::Phase],
    pub(super) spares: RefCell<Option<Spares>>,
    /// The scenario whose script takes the place of the plan's clients.
    pub(super) scenario: Option<&'static Scenario>,
    pub(super) links: Arc<Links>,
    pub(super) now: Now,
    pub(super) zone: Zone,
    pub(super) pods: Vec<Pod>,
    pub(super) trace: Rc<Trace>,
    pub(super) invariants: Rc<RefCell<Invariants>>,
    pub(super) operations: RefCell<Vec<Operation>>,
    pub(super) leases: Rc<RefCell<Ledger>>,
    /// Addresses of the existing pods, by ordinal.
    pub(super) places: RefCell<BTreeMap<u16, IpAddr>>,
    /// Running processes, by ordinal.
    pub(super) processes: RefCell<BTreeMap<u16, Process>>,
    /// Runtime of the latest process of each pod, by ordinal.
    pub(super) runtimes: RefCell<BTreeMap<u16, tokio::runtime::Id>>,
    /// Latest report of each member, by ordinal.
    pub(super) reports: RefCell<BTreeMap<u16, Report>>,
    pub(super) heard: RefCell<Vec<Heard>>,
    /// Whether clients may begin. If the cluster begins as a follower, it must have its content before.
    pub(super) may_call: Cell<bool>,
    /// State at every revision that a client has read.
    pub(super) states: RefCell<BTreeMap<i64, State>>,
    /// `StatefulSet` as its members read it.
    pub(super) owner: Arc<SimulatedOwner>,
    /// Pods that must not serve with their present disk.
    pub(super) must_wait: RefCell<BTreeSet<u16>>,
    /// Pods with a young copy of their volume. They may serve if they hold the same data as the rest, or
    /// report their disk as lost.
    pub(super) may_wait: RefCell<BTreeSet<u16>>,
    /// Ids of the foreign clusters to which volumes were assigned.
    pub(super) other_clusters: RefCell<BTreeSet<ClusterId>>,
    /// Newest revision that a client had seen when all volumes were copied.
    pub(super) copied_at: Cell<i64>,
    /// Set when a member has confirmed that authentication is enabled.
    pub(super) enabled: Cell<Option<Enabled>>,
    pub(super) damage: Damage,
    /// The automatic backups, in the runs that have some.
    pub(super) uploads: Option<super::total_loss::Uploads>,
    /// Rights and calls of the users.
    pub(super) rounds: RefCell<Vec<Round>>,
    /// Calls of the client that writes and deletes rows.
    pub(super) row_calls: RefCell<Vec<RowCall>>,
    /// Progress of the audit.
    pub(super) phase: Cell<Phase>,
    /// Finished watches.
    pub(super) watchings: RefCell<Vec<Watching>>,
    /// Number of clients that still watch.
    pub(super) watching: Cell<u16>,
    /// Periods in which clients held locks.
    pub(super) holdings: RefCell<Vec<Holding>>,
    /// Final revision of the store, once all writes are over. Watchers must reach it.
    pub(super) settled: Cell<Option<i64>>,
    /// Maintenance that members did on their own.
    pub(super) book: Rc<RefCell<Book>>,
    /// What the audit requested the driver to do to pods.
    pub(super) treatments: RefCell<Vec<Treatment>>,
    /// A revision was compacted before the archivist had read it, so that what clients saw of it cannot be
    /// checked.
    pub(super) missed: Cell<bool>,
    /// Number of occurrences of each fault and event.
    pub(super) counts: RefCell<BTreeMap<&'static str, u64>>,
    /// Failed checks, apart from those that the invariants, the leases and the book hold.
    pub(super) wrong: RefCell<Vec<String>>,
    /// What the audit is waiting for, for messages.
    pub(super) waiting_for: RefCell<String>,
}

/// Progress of the audit. The audit and the driver wait for each other's phases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// Members may still lack data.
    Running,
    /// Every member has all data, and marks prove it. From now on a pod can tell that its volume is an old
    /// copy.
    Settled,
    /// A copy of a volume was made. It replaces the volume after some more writes.
    Copied,
    /// These writes are done.
    Written,
    /// The copy replaced the volume, if the plan demands it.
    RolledBack,
    /// All checks are done. Next, a majority of the volumes is lost.
    Disaster,
    /// The set was scaled. The volumes are lost in a moment.
    Resized,
    /// The volumes are lost.
    Lost,
    /// The older copies are requested.
    CopyOlder,
    /// The older copies were made.
    CopiedOlder,
    /// Copies of the remaining volumes are requested.
    CopyOthers,
    /// Copies of the remaining volumes were made.
    CopiedOthers,
    /// The restore of all volumes is requested.
    Restore,
    /// All volumes were restored.
    Restored,
}

impl Simulation {
    /// Returns the pod facts of an ordinal.
    pub(super) fn facts(&self, ordinal: u16) -> PodFacts {
        PodFacts {
            pod_name: format!("stone-{ordinal}"),
            namespace: "sim".into(),
            ordinal,
            service: "stone".into(),
            cluster_domain: "cluster.local".into(),
            zone: None,
            pod_ip: self.places.borrow().get(&ordinal).copied(),
            peer_port: 2380,
            client_port: 2379,
        }
    }

    /// Returns the configuration of a pod.
    pub(super) fn config(&self, ordinal: u16) -> Config {
        let facts = self.facts(ordinal);
        let cluster = match self.plan.mode {
            Mode::StatefulSet => {
                let expected = if later::omits_expected(&self.plan) { 0 } else { self.plan.size };
                Cluster::StatefulSet { pod: facts.clone(), expected }
            }
            Mode::Fixed => Cluster::Fixed {
                ordinal,
                peers: (0..self.plan.size).map(|ordinal| facts.peer_address_of(ordinal)).collect(),
            },
        };
        Config {
            data: Data::Directory(DATA.into()),
            cluster,
            listen_client: ([0, 0, 0, 0], 2379).into(),
            listen_peer: ([0, 0, 0, 0], 2380).into(),
            advertise_client: vec![format!("http://{}:2379", facts.fqdn())],
            tuning: self.tuning(),
            auth: self.auth(),
            size_from: if self.plan.follows { SizeFrom::StatefulSet } else { SizeFrom::Fixed },
            // SIGKILL follows a little later.
            grace_period: self.plan.spec.grace.saturating_sub(Duration::from_millis(100)),
            seed: if self.plan.backup == Some(Backup::Seed) { seeded::FILE.parse().ok() } else { None },
            max_voters: usize::from(self.plan.size).max(limits::MAX_VOTERS),
            ..Config::in_memory(&facts.pod_name)
        }
    }

    fn auth(&self) -> AuthConfig {
        if !self.plan.has_users {
            return AuthConfig::default();
        }
        let auth = later::auth(self.plan.seed);
        if self.scenario.is_some() {
            return AuthConfig { token_ttl: limits::TOKEN_TTL, ..auth };
        }
        // A token must outlast the call for which a client has asked for it.
        let call = if self.ground.is_fast() { 0 } else { self.ground.bounds(&self.plan).call };
        AuthConfig { token_ttl: auth.token_ttl + Duration::from_millis(call), ..auth }
    }

    /// Returns the plan's settings, unless a planted bug disables a duty of the members.
    fn tuning(&self) -> Tuning {
        let mut tuning = self.plan.tuning.clone();
        if run::planted(Bug::NeverCompact) {
            tuning.maintenance.auto_compaction = None;
        }
        if run::planted(Bug::CorruptUntold) {
            tuning.maintenance.corrupt_check_at_start = false;
            tuning.maintenance.corrupt_check_interval = None;
        }
        tuning
    }

    /// Returns the root user's credentials if authentication is enabled.
    pub(super) fn credentials(&self) -> Option<Credentials> {
        self.plan.has_users.then(|| Credentials::new("root", "root"))
    }

    /// Returns all addresses that pods may have.
    pub(super) fn addresses(&self) -> Vec<IpAddr> {
        (0..self.plan.size + SPARE_ADDRESSES)
            .map(|number| IpAddr::from([10, 0, 0, 10 + number as u8]))
            .collect()
    }

    /// Publishes the correct addresses of all names.
    pub(super) fn publish_all(&self) {
        let places = self.places.borrow().clone();
        for ordinal in 0..self.plan.size {
            let answer = places.get(&ordinal).map_or(Lookup::Absent, |place| Lookup::At(vec![*place]));
            self.zone.set(&self.facts(ordinal).fqdn(), answer);
        }
        let all: Vec<IpAddr> = places.values().copied().collect();
        let answer = if all.is_empty() { Lookup::Absent } else { Lookup::At(all) };
        self.zone.set(&self.facts(0).service_fqdn(), answer);
    }

    /// Returns the process that belongs at an address.
    pub(super) fn process_at(&self, address: IpAddr) -> Option<Process> {
        self.processes.borrow().values().find(|process| process.address == address).cloned()
    }

    /// Records the begin of a call. Returns its index in the history.
    pub(super) fn begin(&self, caller: String, action: Action) -> usize {
        let invoked = self.trace.add(&format!("{caller} calls {}", brief(&action)));
        let operation = Operation { caller, action, invoked, returned: None, outcome: Outcome::Unknown };
        let mut operations = self.operations.borrow_mut();
        operations.push(operation);
        operations.len() - 1
    }

    /// Records the end of a call.
    pub(super) fn end(&self, place: usize, outcome: Outcome, note: &str) {
        let mut operations = self.operations.borrow_mut();
        let Some(operation) = operations.get_mut(place) else { return };
        let text = match &outcome {
            Outcome::Done { revision, .. } => format!("done at {revision}"),
            Outcome::Refused => format!("refused: {note}"),
            Outcome::Unknown => format!("unknown: {note}"),
        };
        let returned = self.trace.add(&format!("{} #{place} {text}", operation.caller));
        operation.returned = Some(returned);
        operation.outcome = outcome;
    }

    /// Requests a treatment of a pod from the driver.
    pub(super) fn treat(&self, treatment: Treatment) {
        self.treatments.borrow_mut().push(treatment);
    }

    /// Counts an event.
    pub(super) fn count(&self, what: &'static str) {
        *self.counts.borrow_mut().entry(what).or_default() += 1;
    }

    /// Notes that members compacted a revision before the archivist had read it.
    pub(super) fn note_gap(&self) {
        if !self.missed.replace(true) {
            self.count("histories with a gap");
        }
    }

    /// Records a failed check.
    pub(super) fn complain(&self, text: String) {
        self.trace.add(&format!("WRONG {text}"));
        self.wrong.borrow_mut().push(text);
    }
}

fn brief(action: &Action) -> String {
    match action {
        Action::Put(key, value) => format!("put {key:?}={}", brief_value(value)),
        Action::PutOn(key, value, lease) => format!("put {key:?}={} on {lease}", brief_value(value)),
        Action::PutAll(pairs) => {
            let pairs = pairs.iter().map(|(key, value)| format!("{key:?}={}", brief_value(value)));
            format!("put {}", pairs.collect::<Vec<_>>().join(" "))
        }
        Action::Delete(key) => format!("delete {key:?}"),
        Action::Swap { key, expected, value } => format!("swap {key:?}@{expected}={}", brief_value(value)),
        Action::Read => "read".into(),
        Action::ReadLocal => "read local".into(),
        Action::ReadAt(revision) => format!("read at {revision}"),
        Action::Compact(revision) => format!("compact at {revision}"),
    }
}

/// Returns a value's name and the length of its padding.
fn brief_value(value: &Bytes) -> String {
    let name = value.trim_ascii_end();
    format!("{}+{}", String::from_utf8_lossy(name), value.len() - name.len())
}
