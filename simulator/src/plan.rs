//! Plan of a seed: the cluster, its settings, the faults and their times. Pure.

use std::collections::BTreeSet;
use std::time::Duration;

use setstone::simulation::Bug;
use setstone::simulation::run;
use setstone_types::hash::mix;

use super::fault::{EngineBack, Fault, Part, Volume};
use super::later::{self, Backup, Basics, Resize, Restore};
use super::world::Dice;
use super::{damage, lasting};
use crate::config::{AutoCompaction, Maintenance, Tuning};
use crate::playground::controller::{PodManagement, Spec, WhenScaled};
use crate::playground::pod::{BackOff, Thresholds};

/// Maximum duration of the fault phase, in simulated milliseconds.
pub const FAULTS_MILLIS: u64 = 20_000;
/// Number of fault types that [`fault`] can choose from.
pub(super) const KINDS: u64 = 27;

/// How pods find each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// By the DNS names of a `StatefulSet`.
    StatefulSet,
    /// By a fixed list.
    Fixed,
}

/// Rollback of one volume to an older copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rollback {
    /// Pod whose volume is rolled back.
    pub pod: u16,
    /// Time of the copy. `None`: after healing, less than a second before the rollback.
    pub made: Option<u64>,
}

/// Everything that a seed decides in advance. Times are simulated milliseconds.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// Number of pods.
    pub size: u16,
    /// How the pods find each other.
    pub mode: Mode,
    /// Specification of the `StatefulSet`. In fixed mode it only restarts the processes.
    pub spec: Spec,
    /// Time between two readiness probes.
    pub probe: u64,
    /// Time for which the DNS server caches its answers.
    pub names_cached: u64,
    /// Number of clients that read and write.
    pub clients: u16,
    /// Number of clients that watch, one range after another.
    pub watchers: u16,
    /// Number of clients that take locks; 0 in many plans.
    pub lockers: u16,
    /// Number of keys that the clients write.
    pub keys: u64,
    /// Probability, in percent, that the archivist compacts the store after reading it.
    pub compactions: u64,
    /// Settings of the members.
    pub tuning: Tuning,
    /// Maximum latency of a message without faults.
    pub latency: u64,
    /// Maximum pause of a client between two calls.
    pub pause: u64,
    /// Start time of each fault.
    pub faults: Vec<(u64, Fault)>,
    /// Time at which all faults are healed.
    pub heal: u64,
    /// Rollback of one volume after healing.
    pub rollback: Option<Rollback>,
    /// Pods whose volumes are lost at the end: a majority, or none.
    pub lost: Vec<u16>,
    /// How the set is scaled while these volumes are lost.
    pub resized: Option<Resize>,
    /// Restore of all volumes from older copies, at the end.
    pub restored: Option<Restore>,
    /// Enables authentication and adds users with few rights.
    pub has_users: bool,
    /// Membership follows the size of the `StatefulSet`. A smaller set tolerates fewer lost disks, so these
    /// plans damage no disks.
    pub follows: bool,
    /// Members maintain their stores and volumes fill up. Both are tested after all other checks.
    pub upkeep: bool,
    /// Member whose store is corrupted at the end, in plans with upkeep.
    pub spoiled: Option<u16>,
    /// What the cluster does with a backup.
    pub backup: Option<Backup>,
}

impl Plan {
    /// Returns this plan without faults and special events, at the highest level from the start.
    pub(super) fn undisturbed(self) -> Self {
        let maintenance = Maintenance { disk_reserve_bytes: 0, ..Maintenance::default() };
        Self {
            faults: Vec::new(),
            lockers: 0,
            rollback: None,
            lost: Vec::new(),
            resized: None,
            restored: None,
            has_users: false,
            follows: false,
            upkeep: false,
            spoiled: None,
            tuning: Tuning { level_delay: Duration::ZERO, maintenance, ..self.tuning },
            ..self
        }
    }

    /// Returns whether the members keep a reserve file. Without one, a full volume makes them wait at once.
    pub(super) fn has_reserve_file(&self) -> bool {
        // A drawn reserve would reveal the full volume that this bug hides.
        self.seed % 4 != 3 && !run::planted(Bug::FillUnnoticed)
    }

    /// Returns whether the cluster begins below the floor, so that its first leader must raise it.
    pub fn migrates(&self) -> bool {
        setstone::simulation::founded_at(self.tuning.level_delay) < crate::identity::FLOOR_LEVEL
    }

    /// Returns the plan of a seed.
    pub fn of(seed: u64) -> Self {
        let dice = Dice::new(mix(seed) ^ 0x706c_616e);
        let size = *dice.pick(&[1, 2, 3, 3, 3, 3, 3, 3, 3, 4, 5, 5, 5, 6, 7]).unwrap_or(&3);
        let begin = if dice.chance(30) { dice.within(0, 3_000) } else { dice.within(4_000, 7_000) };
        let heal = begin + dice.within(FAULTS_MILLIS / 4, FAULTS_MILLIS);
        let mean = dice.within(300, 2_500);
        let kinds: Vec<u64> = (0..KINDS).filter(|_| dice.chance(40)).collect();
        let mut faults = Vec::new();
        let mut tampered = BTreeSet::new();
        let mut at = begin;
        while at < heal {
            if let Some(kind) = dice.pick(&kinds) {
                let fault = fault(&dice, *kind, size);
                // A majority of the disks must stay undamaged.
                let more: BTreeSet<u16> = tampered.iter().copied().chain(fault.tampers_with()).collect();
                if more.len() <= usize::from((size - 1) / 2) {
                    tampered = more;
                    faults.push((at, fault));
                }
            }
            at += dice.within(1, 2 * mean);
        }
        let mode = if dice.chance(75) { Mode::StatefulSet } else { Mode::Fixed };
        let rollback = (size >= 3 && tampered.is_empty() && dice.chance(25)).then(|| {
            let made = dice.within(begin, heal);
            Rollback { pod: dice.below(u64::from(size)) as u16, made: dice.chance(50).then_some(made) }
        });
        let untouched = tampered.is_empty() && rollback.is_none();
        // A single pod founds no cluster once its `StatefulSet` was changed.
        let may_follow = size > 1 && mode == Mode::StatefulSet && untouched;
        let scaling = Dice::new(mix(seed) ^ 0x7363_616c);
        let follows = may_follow && scaling.chance(60);
        if follows {
            faults.extend(scalings(&scaling, size, begin, heal));
        }
        let disaster = Dice::new(mix(seed) ^ 0x6c6f_7374);
        // With these sizes every pod votes, so a majority of the pods is also one of the voters.
        let may_lose = may_follow && !follows && matches!(size, 2 | 3 | 5);
        let lost = if may_lose && disaster.chance(50) { majority(&disaster, size) } else { Vec::new() };
        let basics = Basics { seed, size, mode, begin, heal, untouched, follows };
        faults.extend(later::standing(&basics).into_iter().chain(damage::restarts(&basics)));
        let (resized, lost, restored) = later::ends(&basics, lost);
        let may_spoil = untouched && !follows && matches!(size, 3 | 5);
        let ends = !lost.is_empty() || restored.is_some();
        let upkeep = if ends { None } else { upkeep(seed, size, may_spoil, (begin, heal)) };
        faults.extend(upkeep.iter().flat_map(|upkeep| upkeep.faults.iter().cloned()));
        faults.sort_by_key(|(at, _)| *at);
        let care = upkeep.as_ref().map_or_else(|| maintenance(seed), |upkeep| upkeep.maintenance.clone());
        let locking = Dice::new(mix(seed) ^ 0x6c6f_636b);
        let watching = Dice::new(mix(seed) ^ 0x7761_7463);
        let plan = Self {
            seed,
            size,
            mode,
            spec: spec(&dice, size, mode),
            probe: dice.within(100, 1_000),
            names_cached: *dice.pick(&[0, 0, 5_000, 30_000]).unwrap_or(&0),
            clients: dice.within(1, 4) as u16,
            watchers: watching.within(1, 5) as u16,
            lockers: if locking.chance(50) { locking.within(2, 4) as u16 } else { 0 },
            keys: dice.within(1, 6),
            compactions: *dice.pick(&[0, 1, 5, 20]).unwrap_or(&0),
            tuning: Tuning { level_delay: later::level_delay(seed), ..tuning(&dice, &watching, care) },
            latency: dice.within(2, 12),
            pause: *dice.pick(&[2, 20, 100]).unwrap_or(&20),
            faults,
            heal,
            rollback,
            lost,
            resized,
            restored,
            has_users: later::has_users(seed),
            follows,
            upkeep: upkeep.is_some(),
            spoiled: upkeep.and_then(|upkeep| upkeep.spoiled),
            backup: None,
        };
        let plan = if lasting::has(seed) { lasting::plan(plan) } else { plan };
        damage::with_room(later::with_backup(plan))
    }

    /// Returns whether the cluster follows another store before clients may write.
    pub(super) fn begins_as_follower(&self) -> bool {
        matches!(self.backup, Some(Backup::Follow { .. }))
    }
}

/// Returns faults that scale the set down and back up, in some plans with an unavailable API server.
fn scalings(dice: &Dice, size: u16, begin: u64, heal: u64) -> Vec<(u64, Fault)> {
    let mut faults = Vec::new();
    for _ in 0..dice.within(1, 3) {
        let replicas = dice.below(u64::from(size)) as u16;
        let fault = Fault::Scale { replicas, time: dice.within(1_000, 10_000) };
        faults.push((dice.within(begin, heal), fault));
    }
    if dice.chance(40) {
        let fault = Fault::NoOwner { time: dice.within(1_000, 12_000) };
        faults.push((dice.within(begin, heal), fault));
    }
    faults
}

/// Returns a random majority of the pods, but never all of them.
pub(super) fn majority(dice: &Dice, size: u16) -> Vec<u16> {
    let mut pods: Vec<u16> = (0..size).collect();
    for _ in 0..dice.within(1, u64::from(size / 2)) {
        pods.remove(dice.below(pods.len() as u64) as usize);
    }
    pods
}

fn spec(dice: &Dice, size: u16, mode: Mode) -> Spec {
    // Processes with a fixed list start without waiting for each other's readiness.
    let management = match mode {
        Mode::StatefulSet if dice.chance(50) => PodManagement::OrderedReady,
        _ => PodManagement::Parallel,
    };
    let initial = Duration::from_millis(dice.within(200, 2_000));
    Spec {
        first: 0,
        replicas: size,
        management,
        when_scaled: WhenScaled::Retain,
        grace: Duration::from_millis(dice.within(200, 8_000)),
        back_off: BackOff { initial, max: initial * 4, reset_after: Duration::from_secs(4) },
        thresholds: Thresholds::default(),
    }
}

/// Returns the maintenance settings of plans without upkeep. Some watch the free space of volumes and compare
/// stores; in the rest members run into full disks. Only the archivist compacts, so that each compacted
/// revision was read before.
fn maintenance(seed: u64) -> Maintenance {
    let dice = &Dice::new(mix(seed) ^ 0x7370_6163);
    if !dice.chance(25) {
        return Maintenance { disk_reserve_bytes: 0, ..Maintenance::default() };
    }
    let seconds = |dice: &Dice| Duration::from_millis(dice.within(1_000, 5_000));
    Maintenance {
        disk_reserve_bytes: dice.within(1, 64) << 10,
        corrupt_check_at_start: dice.chance(50),
        corrupt_check_interval: dice.chance(50).then(|| seconds(dice)),
        ..Maintenance::default()
    }
}

/// Maintenance settings of the members, and the faults that test them.
struct Upkeep {
    maintenance: Maintenance,
    faults: Vec<(u64, Fault)>,
    spoiled: Option<u16>,
}

/// Returns the upkeep of a seed, if it has any, from separate dice. `may_spoil`: when one store is corrupted,
/// the correct stores are certain to be a majority.
fn upkeep(seed: u64, size: u16, may_spoil: bool, (begin, heal): (u64, u64)) -> Option<Upkeep> {
    let dice = Dice::new(mix(seed) ^ 0x7570_6b65);
    if !dice.chance(60) {
        return None;
    }
    let pod = |dice: &Dice| dice.below(u64::from(size)) as u16;
    let faults = (0..dice.within(1, 2)).map(|_| {
        let fault = Fault::Filling { pod: pod(&dice), time: dice.within(1_000, 8_000) };
        (dice.within(begin, heal), fault)
    });
    let faults = faults.collect();
    let spoiled = (may_spoil && dice.chance(70)).then(|| pod(&dice));
    // Longer than clients wait, so that the archivist has read what the members compact.
    let period = Duration::from_millis(dice.within(8_000, 15_000));
    let mut maintenance = Maintenance {
        disk_reserve_bytes: dice.within(4, 64) << 10,
        auto_compaction: dice.chance(60).then_some(AutoCompaction::Periodic(period)),
        corrupt_check_at_start: dice.chance(50),
        corrupt_check_interval: spoiled.map(|_| Duration::from_millis(dice.within(1_000, 5_000))),
        ..Maintenance::default()
    };
    // Without etcd's checks, the digests put the spoiled member into quarantine.
    let is_left_to_digests = dice.chance(50);
    if spoiled.is_some() && is_left_to_digests {
        (maintenance.corrupt_check_at_start, maintenance.corrupt_check_interval) = (false, None);
    }
    Some(Upkeep { maintenance, faults, spoiled })
}

fn tuning(dice: &Dice, watching: &Dice, maintenance: Maintenance) -> Tuning {
    let heartbeat = dice.within(30, 100);
    let election = heartbeat * dice.within(4, 8);
    Tuning {
        log_segment_bytes: dice.within(4, 64) << 10,
        log_cache_bytes: dice.within(0, 64) as usize * 1_024,
        log_bytes_before_snapshot: dice.within(2, 40) << 10,
        log_entries_kept: *dice.pick(&[0, 1, 10, 100]).unwrap_or(&10),
        heartbeat: Duration::from_millis(heartbeat),
        election_min: Duration::from_millis(election),
        election_max: Duration::from_millis(election * 2),
        watch_progress_interval: Duration::from_millis(watching.within(100, 3_000)),
        // The smallest queue overflows with two small events from one entry.
        watch_queue_bytes: *watching.pick(&[2_300, 5_000, 2 << 20]).unwrap_or(&5_000),
        maintenance,
        ..Tuning::default()
    }
}

fn some_pods(dice: &Dice, size: u16) -> Vec<u16> {
    let all: Vec<u16> = (0..size).collect();
    match dice.below(10) {
        0 => all,
        1 | 2 => all.into_iter().filter(|_| dice.chance(50)).collect(),
        _ => dice.pick(&all).copied().into_iter().collect(),
    }
}

pub(super) fn fault(dice: &Dice, kind: u64, size: u16) -> Fault {
    let pod = dice.below(u64::from(size)) as u16;
    let other = (pod + 1 + dice.below(u64::from(size.saturating_sub(1)).max(1)) as u16) % size;
    let time = dice.within(100, 4_000);
    let down = if dice.chance(50) { dice.within(1, 200) } else { dice.within(200, 5_000) };
    match kind {
        0 | 1 => Fault::PowerLoss { pods: some_pods(dice, size), down },
        2 => Fault::PowerLossInWrite { pod, operations: dice.within(1, 30) },
        3 => Fault::Kill { pods: some_pods(dice, size) },
        4 => Fault::DeletePod { pod },
        5 => Fault::Scale { replicas: dice.below(u64::from(size) + 1) as u16, time: time * 2 },
        6 => Fault::Partition { pods: some_pods(dice, size), time },
        7 => Fault::Flapping { pods: some_pods(dice, size), period: dice.within(50, 900), time },
        8 => Fault::Cut { one: pod, other, time },
        9 => Fault::OneWay { from: pod, to: other, time },
        10 => Fault::Stall { one: pod, other, time },
        11 => Fault::Lossy { permille: dice.within(1, 60), time },
        12 => Fault::Resets { pod, permille: dice.within(1, 100), time },
        13 => Fault::SlowNetwork { latency: dice.within(20, 400), time },
        14 => Fault::SlowPod { pod, latency: dice.within(20, 400), time },
        15 => Fault::SlowDisk { pod, latency: dice.within(5, 600), time },
        16 => Fault::StuckDisk { pod, time: time * 2 },
        17 => Fault::FailedSync { pod, after: dice.within(0, 20) },
        18 => Fault::FullDisk { pod, bytes: dice.within(0, 20_000), time },
        19 => {
            let part = if dice.chance(60) { Part::Log } else { Part::Snapshot };
            Fault::BitFlip { pod, part }
        }
        20 => {
            let all = [EngineBack::Empty, EngineBack::Earlier, EngineBack::Damaged];
            Fault::Engine { pod, back: *dice.pick(&all).unwrap_or(&EngineBack::Empty) }
        }
        21 => {
            let all = [Volume::Nothing, Volume::OtherCluster, Volume::Of(other)];
            Fault::Replace { pod, volume: *dice.pick(&all).unwrap_or(&Volume::Nothing) }
        }
        22 => Fault::ClockJump { pod, seconds: dice.below(200_000) as i64 - 100_000 },
        23 => match dice.below(3) {
            0 => Fault::NoNames { time },
            1 => Fault::SilentNames { time },
            _ => Fault::Unpublished { pod, time },
        },
        24 => Fault::StaleName { pod, at: other, time },
        25 => Fault::Repeats { pod, permille: dice.within(1, 100), time },
        _ => Fault::Paused { pod, time: time * 2 },
    }
}
