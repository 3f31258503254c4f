//! Following: a store that repeats the changes of another one is equal to it, and takes nothing else.

use proptest::collection::vec;
use proptest::prelude::*;

use super::generators::command;
use super::model::{self, Model};
use super::restores::{hash, restore_all};
use super::*;
use crate::auth::{AuthCommand, ROOT};
use crate::cluster_state::cluster::{ClusterCommand, ClusterEvent};
use crate::cluster_state::conditions::ConditionChange;
use crate::cluster_state::role::{Role, RoleChange};
use crate::identity::Level;
use crate::lease::{LeaseCommand, MAX_TTL};
use crate::records::record_reader;
use crate::restore::{Change, Portion, Repeat, RestoreCommand, RestoreMode};
use crate::{KvHash, Revision};

pub(super) const SOURCE: u64 = 77;

/// Returns the changes of a store after a revision.
fn changes_after(store: &Store, revision: i64) -> Vec<Change> {
    let view = store.state.area().of(&store.engine);
    let records =
        record_reader::next_records(&view, Revision::default(), store.state.revision(), usize::MAX).unwrap();
    let changes =
        records.iter().flat_map(|(base, value)| record_reader::entries(&view, *base, value).unwrap());
    changes.filter(|change| change.revision.main > revision).collect()
}

pub(super) fn leases(store: &Store) -> BTreeMap<i64, i64> {
    store.state.leases().iter().map(|(id, lease)| (id, lease.ttl)).collect()
}

/// Returns everything that `store` lacks of `source`.
fn missing(source: &Store, store: &Store) -> Repeat {
    let known = leases(source);
    Repeat {
        source: SOURCE,
        // A lease that ended since is named by changes until its keys are deleted.
        changes: changes_after(source, store.state.revision()),
        ended_leases: leases(store).into_keys().filter(|id| !known.contains_key(id)).collect(),
        leases: known,
        compacted: source.state.compacted(),
    }
}

/// Returns both hashes of a store. A compaction at revision 0 removes nothing, and is not repeated.
fn hashes(store: &Store) -> [KvHash; 2] {
    [hash(store, 0), store.state.hash(&store.engine, 0).unwrap()]
        .map(|hash| KvHash { compact_revision: hash.compact_revision.max(0), ..hash })
}

pub(super) fn repeat(store: &mut Store, repeat: Repeat) -> Result<Reply, Refusal> {
    store.one(Command::Restore(RestoreCommand::Repeat(repeat)))
}

pub(super) fn open(store: &mut Store, revision: i64) -> Result<Reply, Refusal> {
    let event = ClusterEvent::new(1, 2, "pod", "opened");
    store.one(Command::Restore(RestoreCommand::Open { revision, event }))
}

/// Returns a store that follows `source` from its present content on.
pub(super) fn follower(source: &Store) -> Store {
    let mut store = Store::default();
    restore_all(&mut store, source, RestoreMode::Follow(SOURCE)).unwrap();
    store
}

/// Gives a store the record of its role, as level 5 does.
fn with_role(mut store: Store) -> Store {
    store.one(Command::Cluster(ClusterCommand::Condition(ConditionChange::Adopt.into(), None))).unwrap();
    store
}

/// Returns a store that takes portions of `source` from its present content on.
pub(super) fn standby(source: &Store) -> Store {
    with_role(Store { compresses: source.compresses, ..follower(source) })
}

/// Sends a standby the changes of its source up to a revision, twice. The first revision is one that it has.
pub(super) fn send_portion(standby: &mut Store, source: &Model, to: i64) {
    let change = |model::Change { sub, kv }| Change {
        revision: Revision::new(kv.mod_revision, sub as i64),
        tombstone: kv.version == 0,
        create: kv.create_revision,
        version: kv.version,
        lease: kv.lease,
        key: kv.key,
        value: kv.value,
    };
    let is_due = |change: &&model::Change| (standby.state.revision()..=to).contains(&change.kv.mod_revision);
    let changes: Vec<_> = source.changes.iter().filter(is_due).cloned().map(change).collect();
    let leases = changes.iter().filter(|change| change.lease != 0).map(|change| (change.lease, 1)).collect();
    let (cursor, compacted) = (standby.state.succession().unwrap().cursor, source.compacted.min(to));
    let repeat = Repeat { source: SOURCE, leases, changes, ended_leases: Vec::new(), compacted };
    let mut portion = Portion { cursor, next: cursor + 1, repeat, ..Portion::default() };
    if to == source.revision {
        portion.granted = source.leases.iter().map(|(id, (ttl, ..))| (*id, *ttl)).collect();
        portion.has_all_leases = true;
    }
    for _ in 0..2 {
        standby.one(Command::Restore(RestoreCommand::Portion(portion.clone().into()))).unwrap();
        assert_eq!((standby.state.revision(), standby.state.compacted().max(0)), (to, compacted.max(0)));
    }
}

#[test]
fn only_the_first_new_change_of_its_successor_ends_the_turn_of_a_demoted_store() {
    let (mut store, mut successor) = (with_role(Store::default()), Store::default());
    let change = RoleChange::Demote { primary: SOURCE, address: String::new(), halts: false }.into();
    store.one(Command::Restore(RestoreCommand::Role { turn: 0, change, event: None })).unwrap();
    for expected in [(Role::Demoted, 1), (Role::Standby, 2), (Role::Standby, 2)] {
        let next = missing(&successor, &store);
        repeat(&mut store, next).unwrap();
        assert_eq!((store.state.role(), store.state.turn()), expected);
        successor.put("k", "v");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_follower_equals_its_source_after_every_step(
        thresholds in super::any_thresholds(),
        before in vec(vec(command(), 1..6), 0..8),
        after in vec(vec(command(), 1..6), 1..12),
    ) {
        let _entered = thresholds.enter();
        let mut source = Store::default();
        for commands in before {
            source.apply(commands);
        }
        let mut store = follower(&source);
        for commands in after {
            source.apply(commands);
            let mut next = missing(&source, &store);
            // Those that were granted and ended within the step.
            for change in &next.changes {
                next.leases.entry(change.lease).or_insert(1);
            }
            next.leases.remove(&0);
            repeat(&mut store, next.clone()).unwrap();
            // Sent again by this process or another one.
            repeat(&mut store, next).unwrap();
            let ended = missing(&source, &store);
            repeat(&mut store, ended).unwrap();
            store.step(2);
            store.reload();
            prop_assert_eq!(hashes(&store), hashes(&source));
            prop_assert_eq!(leases(&store), leases(&source));
            for (id, lease) in source.state.leases().iter() {
                prop_assert!(lease.keys().eq(store.state.leases().get(id).unwrap().keys()));
            }
        }
        let newest = source.state.revision();
        prop_assert_eq!(open(&mut store, newest + 1), Err(Refusal::NotContinued));
        open(&mut store, newest).unwrap();
        store.reload();
        prop_assert_eq!(store.put("next", "x"), source.put("next", "x"));
        prop_assert_eq!(hashes(&store), hashes(&source));
    }
}

#[test]
fn a_store_that_follows_takes_nothing_else() {
    let mut source = Store::default();
    source.put("a", "1");
    let mut store = follower(&source);
    let add = AuthCommand::UserAdd { name: ROOT.into(), password: None };
    for command in [
        put("a", "2"),
        delete("a", ""),
        Command::Compact(Compact { revision: 2, physical: false }),
        Command::Lease(LeaseCommand::Grant { id: 1, ttl: 1 }),
        Command::Lease(LeaseCommand::Expire { term: AT.term, leases: Vec::new() }),
        Command::Auth(add),
    ] {
        assert_eq!(store.one(command.clone()), Err(Refusal::Following), "{command:?}");
    }
    let rewrite = restore_all(&mut store, &source, RestoreMode::Rewrite);
    assert_eq!(rewrite, Err(Refusal::Following));
    assert_eq!(store.state.revision(), source.state.revision());
    // Another snapshot of the same store, or of another one, replaces the content.
    source.put("b", "1");
    restore_all(&mut store, &source, RestoreMode::Follow(SOURCE + 1)).unwrap();
    assert_eq!(repeat(&mut store, missing(&source, &follower(&source))), Err(Refusal::NotFollowing));
    open(&mut store, 0).unwrap();
    store.reload();
    assert_eq!(store.put("c", "1"), 4);
    assert_eq!(restore_all(&mut store, &source, RestoreMode::Follow(SOURCE)), Err(Refusal::NotEmpty));
    assert_eq!(open(&mut store, 9).map(|reply| reply.revision), Ok(4), "it is open already");
}

#[test]
fn a_store_with_only_root_follows_once_all_members_agree() {
    let mut source = Store::default();
    source.put("a", "1");
    let user = |name: &str| Command::Auth(AuthCommand::UserAdd { name: name.into(), password: None });
    let role = |name: &str| Command::Auth(AuthCommand::RoleAdd { name: name.into() });
    let refused = Err(Refusal::NotEmpty);
    for (level, more, expected) in [
        (3, role(ROOT), Ok(())),
        (2, role(ROOT), refused),
        (3, user("ann"), refused),
        (3, role("reader"), refused),
        (3, put("b", "1"), refused),
        (3, Command::Lease(LeaseCommand::Grant { id: 1, ttl: 1 }), refused),
    ] {
        let mut store = Store::default();
        let event = ClusterEvent::new(1, 2, "pod", "raised");
        store.one(Command::Cluster(ClusterCommand::RaiseLevel { level: Level(level), event })).unwrap();
        store.one(user(ROOT)).unwrap();
        store.one(more.clone()).unwrap();
        assert_eq!(
            restore_all(&mut store, &source, RestoreMode::Follow(SOURCE)),
            expected,
            "{level} {more:?}"
        );
    }
}

#[test]
fn a_snapshot_that_is_older_than_the_follower_is_refused() {
    let (mut source, mut early) = (Store::default(), Store::default());
    for store in [&mut source, &mut early] {
        store.one(put("a", "1")).unwrap();
    }
    source.one(put("a", "2")).unwrap();
    let mut store = follower(&source);
    let before = hashes(&store);
    let loaded = restore_all(&mut store, &early, RestoreMode::Follow(SOURCE));
    assert_eq!(loaded, Err(Refusal::RestoreUnknown), "readers have seen later revisions");
    assert_eq!((store.state.revision(), hashes(&store)), (source.state.revision(), before));
    restore_all(&mut store, &early, RestoreMode::Follow(SOURCE + 1)).unwrap();
    assert_eq!(store.state.revision(), early.state.revision(), "another store has other revisions");
}

#[test]
fn changes_that_do_not_follow_are_refused_as_a_whole() {
    let mut source = Store::default();
    source.put("a", "1");
    let mut store = follower(&source);
    source.put("b", "1");
    source.put("a", "2");
    source.delete("b", "");
    let good = missing(&source, &store);
    let bad: [fn(&mut Vec<Change>); 6] = [
        |changes| drop(changes.remove(0)),
        |changes| drop(changes.remove(1)),
        |changes| changes[1].version += 1,
        |changes| changes[1].lease = 5,
        |changes| changes[2].revision.sub = 1,
        |changes| changes[2].key = text("none"),
    ];
    for (number, spoil) in bad.iter().enumerate() {
        let mut changes = good.changes.clone();
        spoil(&mut changes);
        let result = repeat(&mut store, Repeat { changes, ..good.clone() });
        assert_eq!(result, Err(Refusal::NotContinued), "{number}");
        assert_eq!(store.state.revision(), 2);
    }
    assert_eq!(repeat(&mut store, good).map(|reply| reply.revision), Ok(5));
    assert_eq!(hash(&store, 0), hash(&source, 0));
}

#[test]
fn leases_are_taken_over_together_or_not_at_all() {
    let source = Store::default();
    let mut store = follower(&source);
    for (id, ttl, refusal) in [(0, 1, Refusal::LeaseNotFound), (9, MAX_TTL + 1, Refusal::LeaseTtlTooLarge)] {
        let bad = Repeat { leases: [(-5, 60), (id, ttl)].into(), ..missing(&source, &store) };
        assert_eq!(repeat(&mut store, bad), Err(refusal));
        assert!(store.state.leases().is_empty(), "{refusal}");
    }
}

#[test]
fn a_message_that_comes_late_brings_no_lease_back() {
    let mut source = Store::default();
    let mut store = follower(&source);
    source.one(Command::Lease(LeaseCommand::Grant { id: 7, ttl: 60 })).unwrap();
    source.one(Command::Put(Put { key: text("a"), lease: 7, ..Put::default() })).unwrap();
    let late = missing(&source, &store);
    repeat(&mut store, late.clone()).unwrap();
    assert_eq!(leases(&store), [(7, 60)].into());
    source.one(Command::Lease(LeaseCommand::Revoke { id: 7 })).unwrap();
    let ended = missing(&source, &store);
    repeat(&mut store, ended).unwrap();
    assert_eq!(leases(&store), BTreeMap::new());
    repeat(&mut store, late).unwrap();
    assert_eq!(leases(&store), BTreeMap::new());
}

#[test]
fn leases_that_are_there_do_not_count_twice() {
    let mut source = Store::default();
    source.apply([1, 2].map(|id| Command::Lease(LeaseCommand::Grant { id, ttl: 60 })));
    let known = leases(&source);
    let one_more = known.clone().into_iter().chain([(3, 60)]).collect();
    let store = follower(&source);
    assert_eq!(store.state.leases().check_adoption(&known, 2), Ok(()));
    assert_eq!(store.state.leases().check_adoption(&one_more, 2), Err(Refusal::TooManyLeases));
    assert_eq!(store.state.leases().check_adoption(&one_more, 3), Ok(()));
}

#[test]
fn a_change_that_comes_again_is_not_applied_again() {
    let mut source = Store::default();
    let mut store = follower(&source);
    source.put("a", "1");
    let first = missing(&source, &store);
    repeat(&mut store, first.clone()).unwrap();
    source.put("a", "2");
    let second = missing(&source, &store);
    repeat(&mut store, second).unwrap();
    repeat(&mut store, first).unwrap();
    assert_eq!(store.state.revision(), source.state.revision());
    assert_eq!(hash(&store, 0), hash(&source, 0));
}
