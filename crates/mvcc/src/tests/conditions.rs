//! Conditions: their record, their old forms, and the step between them. Texts and ids here are those of 0.4.0.

use super::follows::{SOURCE, follower, leases, open, repeat};
use super::restores::restore_all;
use super::*;
use crate::auth::Accounts;
use crate::cluster_state::cluster::{ClusterCommand, ClusterEvent};
use crate::cluster_state::conditions::{
    ConditionChange, Conditions, Contact, Failing, HeldLevel, Standby, StandbyPosition, Uploads,
};
use crate::cluster_state::role::{Obstacle, PURPOSE_LEVEL, Purpose, Role, RoleChange, Succession};
use crate::identity::FLOOR_LEVEL;
use crate::key_index::prefix_limits::{Amount, Limit};
use crate::lease::LeaseCommand;
use crate::migrations::NOTES;
use crate::restore::{Portion, Repeat, RestoreCommand, RestoreMode};

const OUTDATED: i64 = 0x5e75_7000_0000_0001;
const SYNCED: i64 = 0x5e75_7000_0000_0002;
const SEEN: i64 = 0x5e75_7000_0000_0003;
const BEHIND: i64 = 0x5e75_7000_0000_0004;
const FOREIGN: i64 = 0x5e75_7000_0000_0005;
const HALTED: i64 = 0x5e75_7000_0000_0006;

fn tell(store: &mut Store, id: u64, text: &str) {
    store.apply([Command::Cluster(ClusterCommand::Note(ClusterEvent::new(1_000 + id, id, "s-1", text)))]);
}

fn change(store: &mut Store, change: ConditionChange) -> Result<(), Refusal> {
    store.one(Command::Cluster(ClusterCommand::Condition(change.into(), None))).map(drop)
}

fn raise(store: &mut Store) {
    let event = ClusterEvent::new(9_999, 0, "s-0", "all members read level 5");
    store.apply([Command::Cluster(ClusterCommand::RaiseLevel { level: FLOOR_LEVEL, event })]);
}

/// Returns the conditions, after a check that a restart and a snapshot keep them.
fn stored(store: &mut Store) -> Conditions {
    let (before, digest) = (store.state.conditions(), store.state.digest());
    store.reload();
    assert_eq!((&store.state.conditions(), store.state.digest()), (&before, digest));
    let item = store.state.small_state().into_iter().find(|(key, _)| key == "so");
    assert_eq!(item.map(|(_, value)| value), store.engine.get(b"so").unwrap());
    before
}

fn sample() -> Standby {
    Standby { synced: Some(100), contact: Some(Contact { at: 101, behind: 0 }), ..Standby::default() }
}

#[test]
fn the_record_takes_over_what_a_release_stored_and_then_no_event_counts() {
    let mut store = follower(&Store::default());
    let notes = [(SYNCED, 100), (SEEN, 101), (BEHIND, 1), (HALTED, 1), (7, 60)];
    repeat(&mut store, Repeat { source: SOURCE, leases: notes.into(), ..Repeat::default() }).unwrap();
    tell(&mut store, 1, "automatic backups fail: no bucket");
    tell(&mut store, 2, "uploads of changes fail: after revision 80: s3://b: no answer");
    tell(&mut store, 3, "automatic backups work again");
    tell(&mut store, 4, "the leader of term 1 holds the level back: first");
    tell(&mut store, 5, "the leader of term 1 holds the level back: second");
    let old = stored(&mut store);
    assert_eq!([1, 11].map(|term| old.level_held_back(term)), [Some("second"), None]);

    raise(&mut store);
    assert_eq!(leases(&store), notes.into(), "an older version may apply this entry too");
    change(&mut store, ConditionChange::Adopt).unwrap();
    assert_eq!(leases(&store), [(7, 60)].into());
    let failing = Failing {
        member: "s-1".into(),
        since: 2,
        reported: 2,
        after: Some(80),
        reason: "s3://b: no answer".into(),
    };
    let standby = Standby { is_halted: true, ..sample() };
    let expected =
        Conditions { failures: [(Uploads::Changes, failing)].into(), standby, ..Conditions::default() };
    assert_eq!(stored(&mut store), expected);

    (10..400).for_each(|id| tell(&mut store, id, "uploads of changes work again"));
    tell(&mut store, 400, "automatic backups fail: only an event");
    change(&mut store, ConditionChange::Adopt).unwrap();
    assert_eq!(stored(&mut store), expected);
}

#[test]
fn both_forms_agree_after_every_change() {
    let [mut old, mut new, mut with_old_follower] = [(); 3].map(|()| follower(&Store::default()));
    change(&mut with_old_follower, ConditionChange::Adopt).unwrap();
    let none = Standby::default();
    for (found, notes, is_halted) in [
        (Standby { is_foreign: true, ..none }, &[(FOREIGN, 1)][..], true),
        (sample(), &[(SYNCED, 100), (SEEN, 101), (BEHIND, 1)], false),
        (Standby { is_outdated: true, ..none }, &[(OUTDATED, 1)], false),
        (Standby { is_halted: true, ..none }, &[(HALTED, 1)], true),
        (Standby { synced: None, ..sample() }, &[(SEEN, 101), (BEHIND, 1)], true),
    ] {
        change(&mut new, ConditionChange::Standby { source: SOURCE, found }).unwrap();
        for store in [&mut old, &mut with_old_follower] {
            let (leases, ended_leases) =
                (notes.iter().copied().collect(), found.contact.map(|_| FOREIGN).into_iter().collect());
            repeat(store, Repeat { source: SOURCE, leases, ended_leases, ..Repeat::default() }).unwrap();
            assert_eq!(stored(store), stored(&mut new));
        }
        assert_eq!(
            (stored(&mut new).standby.lag(0).halted, leases(&with_old_follower).len()),
            (is_halted, 0)
        );
    }
    let failing =
        |at| Failing { member: "s-1".into(), since: at, reported: at, after: None, reason: "ü: x".into() };
    let fails = Uploads::ALL.map(|uploads| ConditionChange::Fails(uploads, failing(uploads as u64)));
    let held = ConditionChange::HoldLevel(HeldLevel { term: 3, reason: "b is away".into() });
    let rest = [ConditionChange::Works(Uploads::Restore), held, ConditionChange::BackupsOff];
    let events = [
        ("automatic backups fail: ü: x", 1),
        ("uploads of changes fail: ü: x", 2),
        ("a restore from the folder of backups would not give the newest state: ü: x", 3),
        ("backups are kept as if --backup-keep-for were not set: ü: x", 4),
        ("a restore from the folder of backups gives the newest state again", 3),
        ("the leader of term 3 holds the level back: b is away", 3),
        ("automatic backups are switched off", 0),
    ];
    for ((id, next), (event, count)) in (0..).zip(fails.into_iter().chain(rest)).zip(events) {
        tell(&mut old, id, event);
        change(&mut new, next).unwrap();
        assert_eq!(stored(&mut old), stored(&mut new));
        assert_eq!(stored(&mut new).failures.len(), count);
    }
    raise(&mut new);
    assert_eq!(stored(&mut new).held_level, None);
}

#[test]
fn a_promotion_ends_the_findings_but_no_failure() {
    let halt = |source| ConditionChange::Standby { source, found: Standby { is_halted: true, ..sample() } };
    let mut store = follower(&Store::default());
    change(&mut store, ConditionChange::Fails(Uploads::Backups, Failing::default())).unwrap();
    let before = stored(&mut store);
    assert_eq!(change(&mut store, halt(SOURCE + 1)), Err(Refusal::NotFollowing));
    change(&mut store, halt(SOURCE)).unwrap();
    assert_eq!(open(&mut store, 99), Err(Refusal::NotContinued));
    assert!(stored(&mut store).standby.is_halted);
    open(&mut store, 0).unwrap();
    assert_eq!(Conditions { succession: Succession::default(), ..stored(&mut store) }, before);
    assert_eq!(change(&mut store, halt(SOURCE)), Err(Refusal::NotFollowing));
}

#[test]
fn a_restore_drops_the_notes_of_a_backup_but_no_lease_that_has_keys() {
    let mut saved = Store::default();
    saved.apply(NOTES.chain([7]).map(|id| Command::Lease(LeaseCommand::Grant { id, ttl: 60 })));
    saved.apply([Command::Put(Put { key: text("k"), lease: HALTED, ..Put::default() })]);
    for mode in [RestoreMode::Rewrite, RestoreMode::Exact, RestoreMode::Follow(SOURCE)] {
        let mut store = Store::default();
        change(&mut store, ConditionChange::Fails(Uploads::Backups, Failing::default())).unwrap();
        let before = stored(&mut store);
        restore_all(&mut store, &saved, mode).unwrap();
        assert_eq!(
            (Conditions { succession: Succession::default(), ..stored(&mut store) }, leases(&store)),
            (before, [(7, 60), (HALTED, 60)].into()),
            "{mode:?}"
        );
    }
}

#[test]
fn a_silent_source_is_no_lag_of_zero() {
    let lag = |standby: Standby, now| {
        let lag = standby.lag(now);
        (lag.seconds, lag.revisions, lag.halted)
    };
    assert_eq!(lag(sample(), 102), (Some(2), Some(0), false));
    assert_eq!(lag(sample(), 99), (Some(0), Some(0), false), "clocks differ");
    assert_eq!(lag(sample(), 3_700), (Some(3_600), None, false));
    assert_eq!(lag(Standby::default(), 102), (None, None, false));
    assert_eq!(lag(Standby { is_foreign: true, ..sample() }, 102), (Some(2), None, true));
}

/// Returns an empty standby at level 5.
fn with_role() -> Store {
    let mut store = follower(&Store::default());
    raise(&mut store);
    change(&mut store, ConditionChange::Adopt).unwrap();
    store
}

fn take(store: &mut Store, mut portion: Portion) -> Result<(), Refusal> {
    portion.repeat.source = SOURCE;
    store.one(Command::Restore(RestoreCommand::Portion(portion.into()))).map(drop)
}

#[test]
fn a_recovery_keeps_the_revision_of_a_standby() {
    let mut store = with_role();
    store.apply([Command::Cluster(ClusterCommand::RaiseRevision(1_000))]);
    assert_eq!(store.state.revision(), 1);
}

#[test]
fn every_role_outlives_a_restart() {
    let mut store = with_role();
    take(
        &mut store,
        Portion { next: 9, predecessor: 3, handover: Some(0), found: sample(), ..Portion::default() },
    )
    .unwrap();
    for (change, role) in [
        (
            RoleChange::Report(Some(Obstacle { at: 1, two_primaries: true, text: "both".into() })),
            Role::Standby,
        ),
        (RoleChange::Open(0), Role::Primary),
        (RoleChange::Demote { primary: 4, address: "west:2379".into(), halts: false }, Role::Demoted),
        (RoleChange::Seal(0), Role::Demoted),
        (RoleChange::Halt, Role::Demoted),
        (RoleChange::Reinstate(Some(0)), Role::Demoted),
        (RoleChange::Discard, Role::Demoted),
        (RoleChange::Force(i64::MAX), Role::Demoted),
        (RoleChange::Force(500), Role::Primary),
    ] {
        let command = RestoreCommand::Role { turn: store.state.turn(), change: change.into(), event: None };
        store.apply([Command::Restore(command)]);
        let following = store.state.following();
        stored(&mut store);
        assert_eq!((store.state.role(), store.state.following()), (role, following));
    }
    assert_eq!(store.state.revision(), 500);
}

fn change_role(store: &mut Store, change: RoleChange) {
    let command = RestoreCommand::Role { turn: store.state.turn(), change: change.into(), event: None };
    store.apply([Command::Restore(command)]);
}

#[test]
fn the_purpose_of_a_promotion_outlives_a_restart_and_only_a_drill_becomes_a_failover() {
    let mut store = with_role();
    let demote = || RoleChange::Demote { primary: 4, address: String::new(), halts: true };
    let (drill, failover) = (Some(Purpose::Drill), Some(Purpose::Failover));
    for (change, purpose, is_drill) in [
        (RoleChange::ForceFor(Purpose::Drill, 100), drill, true),
        (RoleChange::ForceFor(Purpose::Failover, 200), drill, true),
        (RoleChange::DrillToFailover, failover, false),
        (demote(), failover, false),
        (RoleChange::Force(300), None, false),
        (RoleChange::DrillToFailover, None, false),
        (demote(), None, false),
        (RoleChange::ForceFor(Purpose::Drill, 400), drill, true),
        (demote(), drill, false),
        (RoleChange::DrillToFailover, drill, false),
    ] {
        change_role(&mut store, change.clone());
        let found = stored(&mut store).succession.promotion.unwrap().purpose;
        assert_eq!((found, store.state.is_drill()), (purpose, is_drill), "{change:?}");
    }
}

#[test]
fn from_level_6_on_only_the_target_of_a_move_serves_linearizable_reads() {
    let mut store = with_role();
    assert!(!store.state.refuses_linearizable_reads(), "below level 6");
    let event = ClusterEvent::new(10_000, 0, "s-0", "all members read level 6");
    store.apply([Command::Cluster(ClusterCommand::RaiseLevel { level: PURPOSE_LEVEL, event })]);
    assert!(store.state.refuses_linearizable_reads(), "nothing is known of its source");
    change(&mut store, ConditionChange::Standby { source: SOURCE, found: sample() }).unwrap();
    assert!(!store.state.refuses_linearizable_reads(), "it follows an etcd");
    take(&mut store, Portion { next: 9, found: sample(), ..Portion::default() }).unwrap();
    assert!(store.state.refuses_linearizable_reads(), "it follows a feed");
    change_role(&mut store, RoleChange::MoveTarget(true));
    assert!(stored(&mut store).succession.is_move_target && !store.state.refuses_linearizable_reads());
    change_role(&mut store, RoleChange::Force(500));
    assert!(!stored(&mut store).succession.is_move_target && !store.state.refuses_linearizable_reads());
}

#[test]
fn a_portion_that_is_late_or_unsound_changes_nothing() {
    let mut store = with_role();
    let grant = |cursor, id| Portion {
        cursor,
        next: cursor + 1,
        granted: [(id, 60)].into(),
        has_all_leases: true,
        ..Portion::default()
    };
    for portion in [grant(0, 1), grant(1, 2), grant(1, 2)] {
        take(&mut store, portion).unwrap();
    }
    let nested = ["a", "ab"].map(|prefix| Limit {
        prefix: prefix.into(),
        most: Amount { keys: 1, bytes: 0 },
        name: String::new(),
    });
    let rootless = Accounts { enabled: true, ..Accounts::default() };
    for (portion, refusal) in [
        (grant(0, 1), Refusal::NotFollowing),
        (grant(2, 0), Refusal::LeaseNotFound),
        (Portion { limits: Some(nested.into()), ..grant(2, 3) }, Refusal::RestoreDamaged),
        (Portion { accounts: Some(rootless), ..grant(2, 3) }, Refusal::RestoreDamaged),
    ] {
        assert_eq!(take(&mut store, portion), Err(refusal));
        assert_eq!((stored(&mut store).succession.cursor, leases(&store)), (2, [(2, 60)].into()));
    }
}

#[test]
fn the_positions_of_standbys_are_stored_and_the_one_furthest_behind_makes_room() {
    let (mut store, most) = (Store::default(), crate::limits::STANDBY_POSITIONS as u64);
    let at = |revision| StandbyPosition { revision, reported: 7 };
    for standby in 0..most {
        change(&mut store, ConditionChange::Position(standby, at(100 - standby as i64))).unwrap();
    }
    change(&mut store, ConditionChange::Position(0, at(200))).unwrap();
    assert_eq!(stored(&mut store).positions.len() as u64, most);
    change(&mut store, ConditionChange::Position(99, at(1))).unwrap();
    let positions = stored(&mut store).positions;
    assert_eq!((positions[&0], positions[&99], positions.get(&(most - 1))), (at(200), at(1), None));
}
