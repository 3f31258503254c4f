//! Parts of a plan that have dice of their own: stopped processes, the ends of a run, users and backups. Pure.

use std::time::Duration;

use setstone::simulation::DELAYS_OF_OLD_STORES;
use setstone_types::hash::mix;

use super::fault::Fault;
use super::plan::{KINDS, Mode, Plan, fault, majority};
use super::world::Dice;
use crate::config::{AuthConfig, Maintenance, Tokens, Tuning};
use crate::limits;

/// Maximum time for which a process is stopped, in milliseconds.
const STANDING_MILLIS: u64 = 6_000;

/// Restore of all volumes from older copies, at the end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Restore {
    /// All copies were made at this time, possibly during faults.
    AtOnce(u64),
    /// The copies were made after healing, those of these pods some seconds before the rest.
    Older(Vec<u16>),
}

/// Scaling of the set while a majority of the volumes is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resize {
    /// Number of pods to scale down to.
    pub replicas: u16,
    /// Time between scaling down and the loss, in milliseconds.
    pub before: u64,
    /// Time between the loss and scaling back up, in milliseconds.
    pub after: u64,
}

/// What a cluster does with a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Backup {
    /// It starts from the backup.
    Seed,
    /// Its clients restore the backup again and again, at the end.
    Restore(Exchange),
    /// It follows the store that the backup comes from.
    Follow {
        /// Time in milliseconds until which clients write to that store.
        until: u64,
    },
}

/// Restores of a backup while clients call and faults happen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exchange {
    /// The faults, with their times after the begin.
    pub faults: Vec<(u64, Fault)>,
    /// Time after which everything is healed, in milliseconds.
    pub millis: u64,
}

/// The part of the plan that the additions depend on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Basics {
    pub(super) seed: u64,
    pub(super) size: u16,
    pub(super) mode: Mode,
    /// Time when the faults begin.
    pub(super) begin: u64,
    pub(super) heal: u64,
    /// No disk is damaged or replaced before the end.
    pub(super) untouched: bool,
    pub(super) follows: bool,
}

impl Basics {
    fn dice(&self, salt: u64) -> Dice {
        Dice::new(mix(self.seed) ^ salt)
    }

    /// Returns whether all pods are voters with the DNS names of a `StatefulSet`.
    fn all_vote(&self) -> bool {
        self.mode == Mode::StatefulSet && matches!(self.size, 2 | 3 | 5)
    }
}

/// Returns the time after which the cluster gets the newest level. In some plans that is after their end.
pub(super) fn level_delay(seed: u64) -> Duration {
    let dice = Dice::new(mix(seed) ^ 0x6c65_7665);
    let (start, end) = (DELAYS_OF_OLD_STORES.start, DELAYS_OF_OLD_STORES.end);
    match dice.below(100) {
        0..10 => Duration::from_millis(start + dice.below(end - start)),
        10..35 => Tuning::default().level_delay,
        _ => Duration::from_millis(dice.below(start)),
    }
}

/// Returns the faults that stop processes.
pub(super) fn standing(of: &Basics) -> Vec<(u64, Fault)> {
    let dice = of.dice(0x7374_6f70);
    if !dice.chance(50) {
        return Vec::new();
    }
    let one = |_| {
        let pod = dice.below(u64::from(of.size)) as u16;
        let time = if dice.chance(50) { dice.within(10, 1_000) } else { dice.within(500, STANDING_MILLIS) };
        (dice.within(of.begin, of.heal), Fault::Stopped { pod, time })
    };
    (0..dice.within(1, 6)).map(one).collect()
}

/// Returns how the run ends: how the set is scaled, which volumes are lost, and how all are restored. `lost`
/// holds the volumes that are lost in a run without scaling.
pub(super) fn ends(of: &Basics, lost: Vec<u16>) -> (Option<Resize>, Vec<u16>, Option<Restore>) {
    let (resized, lost) = resized(of).map_or((None, lost), |(resize, lost)| (Some(resize), lost));
    let restored = restored(of, !lost.is_empty());
    (resized, lost, restored)
}

/// Returns how the set is scaled while a majority of the volumes is lost, and the pods that lose theirs.
fn resized(of: &Basics) -> Option<(Resize, Vec<u16>)> {
    let dice = of.dice(0x7265_7369);
    if !of.follows || !of.all_vote() || !dice.chance(90) {
        return None;
    }
    let replicas = dice.within(1, u64::from(of.size - 1)) as u16;
    let resize = Resize { replicas, before: dice.within(0, 5_000), after: dice.within(0, 20_000) };
    Some((resize, majority(&dice, of.size)))
}

/// Returns how all volumes are restored. `ends`: the run already ends in another way.
fn restored(of: &Basics, ends: bool) -> Option<Restore> {
    let dice = of.dice(0x7265_7374);
    if ends || !of.untouched || !dice.chance(60) {
        return None;
    }
    if of.all_vote() && !of.follows && dice.chance(70) {
        let mut older: Vec<u16> = (0..of.size).collect();
        for _ in 0..dice.within(1, u64::from(of.size - 1)) {
            older.remove(dice.below(older.len() as u64) as usize);
        }
        return Some(Restore::Older(older));
    }
    Some(Restore::AtOnce(dice.within(of.begin, of.heal)))
}

/// Adds a backup to some plans. In one of four, the cluster starts from it, and the rest stays. In another one,
/// clients restore it at the end, and there is nothing else. In a third one, the cluster follows another store at first.
/// So most seeds have the usual faults.
pub(super) fn with_backup(plan: Plan) -> Plan {
    match plan.seed % 4 {
        0 => Plan { backup: Some(Backup::Seed), ..plan },
        1 => with_restores(plan),
        2 => with_origin(plan),
        _ => plan,
    }
}

/// Removes what writes before the cluster follows, and what brings back the time when it did.
fn with_origin(plan: Plan) -> Plan {
    let dice = Dice::new(mix(plan.seed) ^ 0x666f_6c6c);
    let maintenance = Maintenance { disk_reserve_bytes: 0, ..Maintenance::default() };
    let is_usual = |(_, fault): &(u64, Fault)| !matches!(fault, Fault::Filling { .. });
    Plan {
        faults: plan.faults.into_iter().filter(is_usual).collect(),
        lockers: 0,
        restored: None,
        has_users: false,
        upkeep: false,
        spoiled: None,
        tuning: Tuning { maintenance, ..plan.tuning },
        backup: Some(Backup::Follow { until: dice.within(plan.heal / 3, plan.heal) }),
        ..plan
    }
}

fn with_restores(plan: Plan) -> Plan {
    let dice = Dice::new(mix(plan.seed) ^ 0x6578_6368);
    Plan { heal: 3_000, backup: Some(Backup::Restore(exchange(&dice, plan.size))), ..plan.undisturbed() }
}

fn exchange(dice: &Dice, size: u16) -> Exchange {
    let (millis, mean) = (dice.within(4_000, 15_000), dice.within(300, 2_500));
    let (mut faults, mut at) = (Vec::new(), dice.within(0, mean));
    while at < millis {
        let fault = fault(dice, dice.below(KINDS), size);
        if fault.tampers_with().is_empty() {
            faults.push((at, fault));
        }
        at += dice.within(1, 2 * mean);
    }
    Exchange { faults, millis }
}

/// Returns whether the plan enables authentication.
pub(super) fn has_users(seed: u64) -> bool {
    Dice::new(mix(seed) ^ 0x7573_6572).chance(30)
}

/// Returns whether the pods have no `--expected`, and take the number of founders from their `StatefulSet`.
pub(super) fn omits_expected(plan: &Plan) -> bool {
    plan.follows && Dice::new(mix(plan.seed) ^ 0x6578_7065).chance(50)
}

/// Returns the authentication settings. In some seeds tokens expire early; hashing is as cheap as possible.
pub(super) fn auth(seed: u64) -> AuthConfig {
    let dice = Dice::new(mix(seed) ^ 0x746f_6b65);
    let token_ttl =
        if dice.chance(50) { Duration::from_millis(dice.within(300, 3_000)) } else { limits::TOKEN_TTL };
    AuthConfig {
        tokens: Tokens::Simple,
        token_ttl,
        bcrypt_cost: limits::BCRYPT_COST_MIN,
        ..AuthConfig::default()
    }
}
