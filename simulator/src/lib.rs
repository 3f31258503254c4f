//! Deterministic simulation of whole clusters in one thread, on simulated time, network, names and disks. One
//! seed decides everything, so each finding can be replayed. `docs/simulation.md` is the manual.
//!
//! It runs the library's members over turmoil. These things differ from production: the implementations of `env`, the
//! engine of small state (a journal replaces sled, and a crash may leave it in any state), the thresholds, and that no
//! member compares clocks. `setstone::simulation` seeds openraft's randomness, wraps its storages, and chooses the level
//! at which a cluster is founded.
//!
//! * `plan`, `later`, `fault`: the cluster, the settings and the faults that a seed chooses in advance (pure)
//! * `scenarios`: scripts that take the place of a plan; `cures`, `planting`: the flaws that this build can have
//! * `setup`: what a seed or a scenario decides before a run (pure)
//! * `ground`: the round trips, flush times and bandwidths of a run, and the bounds that follow from them (pure)
//! * `world`, `network`, `links`: the implementations of `env`
//! * `driver`, `calamity`: advance time, inject faults and heal them
//! * `kubelet`, `process`: run pods as the playground's StatefulSet controller demands
//! * `volumes`: damages and replaces the disks of machines without power
//! * `damage`: flipped bits in the tree and the pages of the state engine
//! * `clients`: starts the clients, the audit and the final tests
//! * `workload`: clients that read and write, the tenants, which take leases, and the archivist, which keeps
//!   the state at every revision and compacts the store
//! * `rows`, `row_check`: a client that writes, lists and deletes ranges, and the check of its calls (pure)
//! * `watching`, `locking`: clients that watch, and clients that take locks
//! * `lasting`: a fault on a minority that lasts, and the check that the other members serve meanwhile
//! * `audit`: checks every member once the faults are healed
//! * `calm`: last phases of some runs, in which the cluster must keep the bounds of its ground
//! * `permissions`, `permission_check`: users with few rights, and the check that they can use these and no
//!   others
//! * `anonymous`: a client without a user, which must get nothing
//! * `upkeep`, `upkeep_check`: maintenance by the members (compaction, alarms), tested at the end, and its
//!   rules (pure)
//! * `disaster`: final test of some clusters: most volumes are lost, and an operator recovers the cluster
//! * `restoring`: final test of other clusters: all volumes are restored from older copies
//! * `exchange`, `exchange_check`: final test of some clusters: a client restores a backup under load, and its
//!   rules (pure)
//! * `total_loss`: the automatic backups of some clusters, which end with the loss of all volumes and a seed
//! * `seeded`: the backup that some clusters start from; `prefix_limit`: a limit in such a backup
//! * `moving`, `origin`: some clusters follow another store before clients move over to them; that store (pure)
//! * `history`, `check`, `watch_check`, `lock_check`: what clients saw, and whether that is possible (pure)
//! * `leases`: the promised lifetimes of leases, and whether they were kept (pure)
//! * `invariants`: what must hold inside the members at any time (pure)
//! * `trace`, `shared`: state that the parts of a run share
//! * `queue_jumper`: a client with a planted bug
//! * `panics`: collects panic messages in simulating threads
//!
//! For the same trace in any process, dependencies need three measures:
//!
//! * hyper and h2 read the system's clock, so `os_clock` replaces it.
//! * Crates cache values for each thread, so every seed gets its own thread.
//! * tokio drops tasks in a varying order, so `network` closes connections afterwards, oldest first.
//!
//! To keep existing plans, draw new random choices from a separate `Dice`.
//!
//! Known gaps:
//!
//! * Revisions that are compacted before a client reads them cannot be compared. Such seeds count `histories with a
//!   gap`.
//! * SIGSTOP does not stop the tasks of outgoing connections, but nothing reaches or leaves them.
//! * No known seed puts a write into an entry of a later term than its stamp. A unit test checks that rule.
//! * A cluster gets no foreign volume before it has loaded the store to follow.
//! * A tenth of the clusters is bootstrapped at the lowest level, so that its first leader raises it. These have no old
//!   writes in their logs; stories and fixtures have those.
//! * All clients share one address. They are near every member, and links have no MTU. `src/raft/tests/bad_links.rs`
//!   tests a wrong MTU.
//! * Snapshot blocks have their production size, so a simulated snapshot has few.
//! * Signed tokens, certificates, and serializable reads after a revocation are not simulated.
//! * A rollback of a leader's newest second is not simulated, because nothing could detect it.
//! * The simulator sends no malformed input. The fuzzers do, but run for only three minutes each.

// Only its program and its tests use this library, so an item whose name says enough needs no comment.
#![allow(missing_docs)]

mod anonymous;
mod audit;
mod calamity;
mod calm;
pub mod check;
mod clients;
pub mod cures;
mod damage;
pub mod disaster;
mod driver;
mod exchange;
pub mod exchange_check;
pub mod fault;
mod ground;
pub mod history;
pub mod invariants;
mod kubelet;
mod lasting;
pub mod later;
pub mod leases;
mod links;
pub mod lock_check;
mod locking;
mod moving;
pub mod network;
pub mod origin;
mod panics;
pub mod permission_check;
mod permissions;
pub mod plan;
pub mod planting;
mod prefix_limit;
mod process;
mod queue_jumper;
mod restoring;
mod row_check;
mod rows;
pub mod scenarios;
mod seeded;
mod setup;
mod shared;
mod total_loss;
pub mod trace;
mod upkeep;
pub mod upkeep_check;
mod volumes;
pub mod watch_check;
mod watching;
mod workload;
pub mod world;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use setstone::internal::{error, identity, status};
use setstone::simulation::Bug;
use setstone::simulation::run::Simulating;
use setstone::{client, config};
use setstone_backups as backups;
use setstone_env as env;
use setstone_mvcc as mvcc;
use setstone_playground as playground;
use setstone_proto as proto;
use setstone_storage::{self as storage, sha256};
use setstone_types::hash::mix;
use setstone_types::limits;
pub use setstone_world::os_clock;

use crate::cures::Cure;
use crate::env::observer::Seen;
use crate::limits::Threshold;
use damage::Damage;
use driver::Driver;
use history::Outcome;
use invariants::Invariants;
use later::Backup;
use leases::{End, Ledger};
use links::Links;
use network::Zone;
use scenarios::Scenario;
use setup::Setup;
use shared::{CLIENTS, Phase, Shared, Simulation};
use trace::Trace;
use upkeep_check::Book;
use world::{Now, Pod, SimulatedOwner};

/// Timeout for one answer during the audit.
const AUDIT: Duration = Duration::from_secs(5);

/// Options for running a seed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Prints the trace while the seed runs.
    pub echo: bool,
    /// Bug to plant. A retired bug changes nothing (`docs/simulation.md`).
    pub bug: Option<Bug>,
}

/// Options of the command line that [`Options`] does not have.
#[derive(Clone, Copy, Debug, Default)]
pub struct Changes {
    /// Cure to revert.
    pub reverted: Option<Cure>,
    /// Runs on fast ground and without calm phases.
    pub fast_ground: bool,
    /// Scenario to run in place of the seed's plan.
    pub scenario: Option<&'static Scenario>,
}

/// Result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// Seed of the run.
    pub seed: u64,
    /// Failed checks; empty if there are none.
    pub wrong: Vec<String>,
    /// Digest of the trace.
    pub hash: u64,
    /// Lines of the trace.
    pub trace: Vec<String>,
    /// Simulated time, in milliseconds.
    pub millis: u64,
    /// Number of occurrences of each fault and of each event worth counting.
    pub counts: BTreeMap<&'static str, u64>,
    /// Number of calls that succeeded, were refused, and had an unknown outcome.
    pub calls: (usize, usize, usize),
}

/// Runs a seed to its end. Never panics: a panic in the simulation counts as a failed check.
///
/// Each seed has a thread of its own. Crates keep values for each thread, such as hyper's last `date` header,
/// and these would make a run depend on the seeds before it.
pub fn run(seed: u64, options: Options) -> Report {
    run_with(seed, options, Changes::default())
}

/// Runs a seed as [`run`] does, with some changes.
pub fn run_with(seed: u64, options: Options, changes: Changes) -> Report {
    if options.echo {
        // The caller holds the lock of the standard output and runs no other seed, so no thread of its own is
        // needed.
        return run_here(seed, options, changes);
    }
    let run = std::thread::scope(|threads| threads.spawn(|| run_here(seed, options, changes)).join());
    run.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn run_here(seed: u64, options: Options, changes: Changes) -> Report {
    let _clocks = os_clock::Simulated::begin();
    let now = Now::default();
    let trace = Rc::new(Trace::new(now.clone(), options.echo));
    let scenario = changes.scenario.or_else(|| scenarios::drawn(seed));
    let Setup { plan, ground, thresholds, crash, calm, spares } = scenario
        .map_or_else(|| Setup::drawn(seed, changes.fast_ground), |scenario| Setup::of(scenario, seed));
    let voters = if plan.follows { 1 } else { spares.as_ref().map_or(plan.size, |spares| spares.voters) };
    let invariants = Rc::new(RefCell::new(Invariants::of(voters).on(&ground)));
    let leases = Rc::new(RefCell::new(Ledger::default()));
    let book = Rc::new(RefCell::new(Book::default()));
    let sink = sink(trace.clone(), invariants.clone(), leases.clone(), book.clone(), now.clone());
    let _simulating = Simulating::begin(mix(seed), options.bug, sink);
    let _thresholds = thresholds.enter();
    let zone = Zone::new(now.clone(), plan.names_cached);
    let links = Arc::new(Links::new(ground.clone(), now.clone()));
    let pods = (0..plan.size).map(|ordinal| Pod::new(ordinal, seed).on(&ground, &links)).collect();
    let shared = Rc::new(Simulation {
        now: now.clone(),
        zone,
        pods,
        trace: trace.clone(),
        invariants: invariants.clone(),
        operations: RefCell::default(),
        leases,
        places: RefCell::default(),
        processes: RefCell::default(),
        runtimes: RefCell::default(),
        reports: RefCell::default(),
        heard: RefCell::default(),
        may_call: Cell::new(!plan.begins_as_follower()),
        states: RefCell::default(),
        owner: Arc::new(SimulatedOwner::new(plan.size, plan.seed)),
        must_wait: RefCell::default(),
        may_wait: RefCell::default(),
        other_clusters: RefCell::default(),
        copied_at: Cell::new(0),
        enabled: Cell::new(None),
        damage: Damage::of(&plan),
        uploads: total_loss::Uploads::of(&plan).filter(|_| scenario.is_none()),
        rounds: RefCell::default(),
        row_calls: RefCell::default(),
        phase: Cell::new(Phase::Running),
        watchings: RefCell::default(),
        watching: Cell::new(if scenario.is_some() { 0 } else { plan.watchers }),
        holdings: RefCell::default(),
        settled: Cell::new(None),
        book,
        treatments: RefCell::default(),
        missed: Cell::new(false),
        counts: RefCell::default(),
        wrong: RefCell::default(),
        waiting_for: RefCell::new("the end of the calls".into()),
        plan,
        ground,
        crash,
        calm,
        spares: RefCell::new(spares),
        scenario,
        links,
    });
    trace.add(&format!("plan {:?} {thresholds:?}", shared.plan));
    drive(&shared);
    report(seed, &shared)
}

/// Builds the world and runs it to its end.
fn drive(shared: &Shared) {
    if shared.ground.is_drawn {
        shared.trace.add(&format!("ground {:?}", shared.ground));
        shared.count(if shared.ground.is_fast() { "fast ground" } else { "slow ground" });
    }
    if shared.plan.backup == Some(Backup::Seed) {
        seeded::prepare(shared);
    }
    shared.publish_all();
    panics::listen();
    let mut driver = Driver::new(build(shared), shared.clone());
    let has_panicked = std::panic::catch_unwind(AssertUnwindSafe(|| driver.run())).is_err();
    let during_run = panics::take();
    if has_panicked {
        // A simulation that panicked cannot be dropped in order.
        std::mem::forget(driver);
    } else if std::panic::catch_unwind(AssertUnwindSafe(|| drop(driver))).is_err() {
        shared.trace.add("the world could not be taken down");
    }
    // A debug build of h2 may object when the tasks of an open connection are dropped (`Counts::drop`).
    let afterwards = panics::take().into_iter().filter(|text| !text.contains("!self.has_streams()"));
    // The first panic is the cause; the rest follow from it.
    if let Some(text) = during_run.into_iter().chain(afterwards).next() {
        shared.complain(format!("panic: {text}"));
    }
}

/// Returns the receiver of the events inside the members.
fn sink(
    trace: Rc<Trace>,
    invariants: Rc<RefCell<Invariants>>,
    leases: Rc<RefCell<Ledger>>,
    book: Rc<RefCell<Book>>,
    now: Now,
) -> Box<dyn Fn(Seen)> {
    Box::new(move |seen: Seen| {
        match seen {
            Seen::LeaseEnded { lease, index, revision, moved, expired } => {
                leases.borrow_mut().ended(lease, End { index, revision, moved, expired }, now.millis());
            }
            Seen::Stored { index, revision, no_space } => {
                book.borrow_mut().stored(index, revision, no_space, now.millis());
            }
            Seen::Compacts { revision, kept } => {
                let place = trace.add(&format!("{seen:?}"));
                book.borrow_mut().compacts(revision, kept, now.millis(), place);
            }
            _ => {}
        }
        if invariants.borrow_mut().take(seen.clone()) {
            trace.add(&format!("{seen:x?}"));
        }
    })
}

/// Builds the report of a finished run.
fn report(seed: u64, shared: &Shared) -> Report {
    let invariants = shared.invariants.borrow();
    let mut wrong: Vec<String> = invariants.wrong().to_vec();
    wrong.extend(shared.wrong.borrow().iter().cloned());
    wrong.extend(shared.leases.borrow().wrong().iter().cloned());
    wrong.extend(shared.book.borrow().check(&shared.operations.borrow()));
    if wrong.is_empty() && !shared.missed.get() {
        let (states, leases) = (shared.states.borrow(), shared.leases.borrow());
        let mut operations = shared.operations.borrow().clone();
        operations.extend(shared.book.borrow().compactions());
        wrong.extend(leases.check(&states));
        wrong.extend(check::check(&operations, &states, &leases.revisions()));
        wrong.extend(row_check::check(&shared.row_calls.borrow(), &states));
        wrong.extend(lock_check::check(&shared.holdings.borrow(), &states));
        wrong.extend(permission_check::check(&shared.rounds.borrow(), &states));
        wrong.extend(watch_check::check(&shared.watchings.borrow(), &operations, &states));
    }
    let mut counts = shared.counts.borrow().clone();
    counts.extend(invariants.counts());
    counts.extend(shared.leases.borrow().counts());
    counts.extend(shared.book.borrow().counts());
    counts.extend(Threshold::all().filter(|one| one.was_crossed()).map(|one| (one.name(), 1)));
    counts.insert("watches", shared.watchings.borrow().len() as u64);
    let count = |wanted: fn(&Outcome) -> bool| {
        shared.operations.borrow().iter().filter(|operation| wanted(&operation.outcome)).count()
    };
    Report {
        seed,
        wrong,
        hash: shared.trace.hash(),
        trace: shared.trace.lines(),
        millis: shared.now.millis(),
        counts,
        calls: (
            count(|outcome| matches!(outcome, Outcome::Done { .. })),
            count(|outcome| *outcome == Outcome::Refused),
            count(|outcome| *outcome == Outcome::Unknown),
        ),
    }
}

fn build<'a>(shared: &Shared) -> turmoil::Sim<'a> {
    let plan = &shared.plan;
    let mut sim = turmoil::Builder::new()
        .rng_seed(mix(plan.seed) ^ 0x6e65_7477)
        .simulation_duration(Duration::from_hours(2))
        .tick_duration(Duration::from_millis(shared.ground.tick()))
        .min_message_latency(Duration::from_millis(1))
        .max_message_latency(Duration::from_millis(plan.latency))
        .tcp_capacity(64 << 10)
        .ephemeral_ports(3_000..=u16::MAX)
        .build();
    for address in shared.addresses() {
        let shared = shared.clone();
        sim.host(address, move || {
            shared.pods.iter().for_each(|pod| pod.network.ended());
            process::run(shared.clone(), address)
        });
    }
    sim.client(CLIENTS, clients::run(shared.clone()));
    sim
}
