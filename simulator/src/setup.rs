//! Everything that is decided before a run begins. A seed draws it, or a scenario states it. Pure.
//!
//! | Seeds | Theme |
//! |---|---|
//! | 0, 4, … | the cluster starts from a backup |
//! | 1, 5, … | a client restores a backup repeatedly under load |
//! | 2, 6, … | the cluster follows another store, and then becomes writable |
//! | 3, 7, … | bits flip in one member's pages and linked snapshots |
//! | 3, 11, … | without automatic maintenance: backups to an unreliable object store, and a total loss |
//! | 7, 15, … | one fault lasts 25 seconds on a minority, mostly the leader |
//! | 31, 63, … | in its place, pods in drawn zones die until a bare majority of the voters is left |
//! | 55, 119, … | in its place, a follower gets a snapshot over connections that break |

use std::time::Duration;

use setstone_fakes::simulated_files::Crash;

use super::calm::{self, Phase};
use super::ground::Ground;
use super::plan::{Mode, Plan};
use super::scenarios::Scenario;
use crate::config::{Maintenance, Tuning};
use crate::limits::{Threshold, Thresholds};
use crate::playground::controller::{PodManagement, Spec, WhenScaled};
use crate::playground::pod::{self, BackOff};

pub(super) struct Setup {
    pub(super) plan: Plan,
    pub(super) ground: Ground,
    pub(super) thresholds: Thresholds,
    /// What every power loss does to unsynced data; `None` if the seed draws that each time.
    pub(super) crash: Option<Crash>,
    /// The phases that end the run.
    pub(super) calm: &'static [Phase],
    /// `None` if all pods may vote.
    pub(super) spares: Option<Spares>,
}

/// The settings of a cluster that has more pods than voters.
#[derive(Clone, Debug)]
pub(super) struct Spares {
    pub(super) voters: u16,
    pub(super) move_vote_after: Duration,
    /// The zone of each pod at its next start; `None` if it is unknown.
    pub(super) zones: Vec<Option<char>>,
}

impl Setup {
    /// Returns what a seed draws.
    pub(super) fn drawn(seed: u64, fast_ground: bool) -> Self {
        let plan = Plan::of(seed);
        let ground = if fast_ground { Ground::default() } else { Ground::of(seed, plan.size) };
        let calm = if fast_ground { &[] } else { calm::phases(seed) };
        let mut thresholds = Thresholds::drawn(seed);
        if !ground.is_fast() {
            // A tiny window would admit two writes a second, fewer than the clients send. No time limit holds then.
            thresholds.set(Threshold::WriteWindowBytes, Threshold::WriteWindowBytes.real());
        }
        Self { plan: ground.fit(plan), ground, thresholds, crash: None, calm, spares: None }
    }

    /// Returns what a scenario states. The seed decides only small differences in timing.
    pub(super) fn of(scenario: &Scenario, seed: u64) -> Self {
        let mut setup = Self {
            plan: quiet_plan(seed),
            ground: Ground::default(),
            thresholds: Thresholds::REAL,
            crash: Some(Crash::LoseAll),
            calm: &[],
            spares: None,
        };
        setup.thresholds.set(Threshold::RestorePieceItems, 4);
        setup.thresholds.set(Threshold::IndexCopyChanges, 8);
        (scenario.setup)(&mut setup);
        setup.plan.spec.replicas = setup.plan.size;
        Self { plan: setup.ground.fit(setup.plan), ..setup }
    }
}

/// Returns the plan of three pods with the default timeouts, and without clients or faults.
fn quiet_plan(seed: u64) -> Plan {
    let back_off = Duration::from_millis(100);
    Plan {
        seed,
        size: 3,
        mode: Mode::StatefulSet,
        spec: Spec {
            first: 0,
            replicas: 3,
            management: PodManagement::Parallel,
            when_scaled: WhenScaled::Retain,
            grace: Duration::from_secs(8),
            back_off: BackOff { initial: back_off, max: back_off, reset_after: Duration::from_secs(4) },
            thresholds: pod::Thresholds::default(),
        },
        probe: 200,
        names_cached: 0,
        clients: 0,
        watchers: 0,
        lockers: 0,
        keys: 3,
        compactions: 0,
        tuning: Tuning {
            log_segment_bytes: 16 << 10,
            log_cache_bytes: 4 << 10,
            level_delay: Duration::ZERO,
            maintenance: Maintenance { disk_reserve_bytes: 0, ..Maintenance::default() },
            ..Tuning::default()
        },
        latency: 2,
        pause: 100,
        faults: Vec::new(),
        heal: 0,
        rollback: None,
        lost: Vec::new(),
        resized: None,
        restored: None,
        has_users: false,
        follows: false,
        upkeep: false,
        spoiled: None,
        backup: None,
    }
}
