//! Restores: clients use the old content until the last step, and then exactly that of the backup.

use proptest::collection::vec;
use proptest::prelude::*;

use super::generators::command;
use super::*;
use crate::auth::{AuthCommand, Principal, ROOT, User};
use crate::cluster_state::cluster::{ClusterCommand, ClusterEvent};
use crate::lease::LeaseCommand;
use crate::limits::RECOVERY_REVISIONS;
use crate::records::record_reader;
use crate::restore::{Change, RestoreCommand, RestoreHead, RestoreItem, RestoreMode, digest};
use crate::{HashForm, KeyValue, KvHash, Revision};

const ID: u64 = 9;

/// What a backup of a store holds.
fn saved(store: &Store, mode: RestoreMode) -> (RestoreHead, Vec<RestoreItem>) {
    let (state, view) = (&store.state, store.state.area().of(&store.engine));
    let head = RestoreHead {
        revision: state.revision(),
        compacted: state.compacted().max(0),
        auth_enabled: state.auth().is_enabled(),
        auth_revision: state.auth().revision(),
    };
    let leases = state.leases().iter().map(|(id, lease)| RestoreItem::Lease { id, ttl: lease.ttl });
    let auth = state.auth();
    let roles = auth.roles().map(|name| RestoreItem::Role(name.into(), auth.role(name).unwrap().to_vec()));
    let users = auth.users().map(|name| RestoreItem::User(name.into(), auth.user(name).unwrap().clone()));
    let records =
        record_reader::next_records(&view, Revision::default(), state.revision(), usize::MAX).unwrap();
    let changes =
        records.iter().flat_map(|(base, value)| record_reader::entries(&view, *base, value).unwrap());
    let is_newest = |change: &Change| {
        let found = state.index.at(&change.key, i64::MAX);
        mode != RestoreMode::Rewrite || found.is_some_and(|found| found.modified == change.revision)
    };
    let changes = changes.filter(is_newest).map(RestoreItem::Change);
    let limits = state.limits().iter().map(|(limit, _)| RestoreItem::Limit(limit.clone()));
    (head, leases.chain(limits).chain(roles).chain(users).chain(changes).collect())
}

fn steps(mode: RestoreMode, head: RestoreHead, items: &[RestoreItem], size: usize) -> Vec<RestoreCommand> {
    let pieces = items.chunks(size).zip(0..);
    let mut steps = vec![RestoreCommand::Begin { id: ID, mode, head }];
    steps.extend(pieces.map(|(items, number)| RestoreCommand::Piece {
        id: ID,
        number,
        items: items.to_vec(),
    }));
    steps.push(end(items, size));
    steps
}

fn end(items: &[RestoreItem], size: usize) -> RestoreCommand {
    let (pieces, digest) = (items.len().div_ceil(size) as u64, items.iter().fold(0, digest));
    RestoreCommand::End { id: ID, pieces, digest, event: ClusterEvent::new(5, 6, "pod", "restored") }
}

/// The hash by which members compare their stores.
pub(super) fn hash(store: &Store, revision: i64) -> KvHash {
    let mut plan = store.state.plan_hash(revision, HashForm::Members).unwrap();
    while !store.state.hash_step(&store.engine, &mut plan, 64).unwrap() {}
    plan.finish()
}

fn everything(store: &Store) -> Vec<KeyValue> {
    store.range(&range("\0", "\0")).unwrap().kvs
}

/// What the keys of a backup look like after they were written once more.
fn rewritten(store: &Store, revision: i64) -> Vec<KeyValue> {
    let again = |kv: KeyValue| KeyValue { mod_revision: revision, version: kv.version + 1, ..kv };
    everything(store).into_iter().map(again).collect()
}

fn sweep(store: &mut Store) {
    while let Some(changes) = store.state.sweep_step(&store.engine, 3).unwrap() {
        store.engine.write(&changes);
    }
}

/// The snapshot that a new member installs.
pub(super) fn copied(store: &Store) -> Store {
    let mut engine = Memory(store.state.small_state().into_iter().collect());
    for (from, to) in store.state.history_spans() {
        let span = store.engine.0.range(from..to);
        engine.0.extend(span.map(|(key, value)| (key.clone(), value.clone())));
    }
    assert_eq!(super::digests::read_as_snapshot(&engine, &store.state.digest()), Ok(()));
    Store { state: State::load(&engine).unwrap(), engine, ..*store }
}

/// Restores the content of `source` into `store`.
pub(super) fn restore_all(store: &mut Store, source: &Store, mode: RestoreMode) -> Result<(), Refusal> {
    let (head, items) = saved(source, mode);
    let number = store.entries + 100;
    steps(mode, head, &items, 3).into_iter().try_for_each(|mut step| {
        if let RestoreCommand::Begin { id, .. }
        | RestoreCommand::Piece { id, .. }
        | RestoreCommand::End { id, .. } = &mut step
        {
            *id = number;
        }
        run(store, &step).map(drop)
    })
}

fn run(store: &mut Store, step: &RestoreCommand) -> Result<i64, Refusal> {
    store.one(Command::Restore(step.clone())).map(|reply| reply.revision)
}

/// Members that get the same entries, and live through them differently.
struct Members {
    /// Is never restarted or cleaned.
    steady: Store,
    /// Is restarted and cleaned after each entry.
    restarted: Store,
    /// Gets a snapshot of `steady` before one of the steps.
    late: Option<Store>,
}

impl Members {
    fn apply(&mut self, commands: &[Command]) {
        let expected = self.steady.apply(commands.iter().cloned()).replies;
        let again = self.restarted.apply(commands.iter().cloned()).replies;
        assert_eq!(again, expected);
        self.restarted.reload();
        self.steady.state.verify_step(&self.steady.engine, 1).unwrap();
        self.restarted.step(2);
        let changes = self.restarted.state.sweep_step(&self.restarted.engine, 2).unwrap();
        self.restarted.engine.write(&changes.unwrap_or_default());
        if let Some(late) = &mut self.late {
            assert_eq!(late.apply(commands.iter().cloned()).replies, expected);
        }
    }

    fn check(&self) {
        for other in [Some(&self.restarted), self.late.as_ref()].into_iter().flatten() {
            assert_eq!(hash(other, 0), hash(&self.steady, 0));
            assert_eq!(everything(other), everything(&self.steady));
            assert_eq!(other.state.leases(), self.steady.state.leases());
            assert_eq!(other.state.auth(), self.steady.state.auth());
            assert_eq!(other.state.cluster(), self.steady.state.cluster());
            assert_eq!(other.state.restoring(), self.steady.state.restoring());
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn all_members_change_from_the_old_content_to_the_new_at_one_entry(
        thresholds in super::any_thresholds(),
        backed_up in vec(vec(command(), 1..6), 0..12),
        before in vec(vec(command(), 1..6), 0..6),
        meanwhile in vec(vec(command(), 0..4), 1..8),
        after in vec(vec(command(), 1..6), 0..4),
        (size, late_from) in (1..9_usize, 0..6_usize),
    ) {
        let _entered = thresholds.enter();
        let mut source = Store::default();
        for commands in backed_up {
            source.apply(commands);
            source.step(2);
        }
        let (head, items) = saved(&source, RestoreMode::Rewrite);
        let mut members = Members { steady: Store::default(), restarted: Store::default(), late: None };
        // Gets what clients write, and no restore.
        let mut alone = Store::default();
        for commands in &before {
            alone.apply(commands.iter().cloned());
            members.apply(commands);
        }
        let steps = steps(RestoreMode::Rewrite, head, &items, size);
        let (last, first) = steps.split_last().unwrap();
        for ((number, step), commands) in first.iter().enumerate().zip(meanwhile.iter().cycle()) {
            if number == late_from {
                members.late = Some(copied(&members.steady));
            }
            members.apply(&[Command::Restore(step.clone())]);
            // The members have more entries, which the grants of leases show.
            alone.entries = members.steady.entries;
            alone.apply(commands.iter().cloned());
            members.apply(commands);
            prop_assert_eq!(everything(&members.steady), everything(&alone));
            prop_assert_eq!(members.steady.state.leases(), alone.state.leases());
            members.check();
        }
        let revision = alone.state.revision().max(head.revision) + i64::from(RECOVERY_REVISIONS);
        members.apply(&[Command::Restore(last.clone())]);
        let state = &members.steady.state;
        let begun = state.revision();
        prop_assert!(begun <= revision && begun > alone.state.revision() && begun > head.revision);
        prop_assert_eq!(state.compacted(), begun);
        prop_assert_eq!(everything(&members.steady), rewritten(&source, begun));
        let leases = |store: &Store| -> Vec<_> {
            let keys = |lease: &crate::lease::Lease| lease.keys().map(<[u8]>::to_vec).collect::<Vec<_>>();
            store.state.leases().iter().map(|(id, lease)| (id, lease.ttl, keys(lease))).collect()
        };
        prop_assert_eq!(leases(&members.steady), leases(&source));
        prop_assert!(state.leases().iter().all(|(_, lease)| lease.seconds_left() == lease.ttl));
        members.check();
        for commands in &after {
            members.apply(commands);
            members.check();
        }
        // Nothing of the old content is left, and the rest is the whole state.
        sweep(&mut members.steady);
        members.steady.clean();
        prop_assert_eq!(&copied(&members.steady).engine, &members.steady.engine);
        members.steady.reload();
        members.check();
    }

    #[test]
    #[ignore = "slow"]
    fn a_new_cluster_goes_on_where_the_old_one_was(
        thresholds in super::any_thresholds(),
        backed_up in vec(vec(command(), 1..6), 0..12),
        after in vec(vec(command(), 1..6), 0..4),
        size in 1..9_usize,
    ) {
        let _entered = thresholds.enter();
        let mut source = Store::default();
        for commands in backed_up {
            source.apply(commands);
            source.step(2);
        }
        let (head, items) = saved(&source, RestoreMode::Exact);
        let mut members = Members { steady: Store::default(), restarted: Store::default(), late: None };
        for step in steps(RestoreMode::Exact, head, &items, size) {
            members.apply(&[Command::Restore(step)]);
            members.check();
        }
        prop_assert_eq!(members.steady.state.revision(), source.state.revision());
        for revision in source.state.compacted().max(1)..=source.state.revision() {
            prop_assert_eq!(hash(&members.steady, revision).hash, hash(&source, revision).hash);
        }
        for commands in after {
            members.apply(&commands);
            members.check();
        }
    }
}

/// A store with a leased key, a plain key, a role and users.
fn example() -> Store {
    let mut store = Store::default();
    store.one(Command::Lease(LeaseCommand::Grant { id: 7, ttl: 60 })).unwrap();
    let leased = Put { key: text("leased"), value: text("1"), lease: 7, ..Put::default() };
    store.one(Command::Put(leased)).unwrap();
    store.put("plain", "2");
    for command in [
        AuthCommand::RoleAdd { name: "reader".into() },
        AuthCommand::UserAdd { name: ROOT.into(), password: Some(text("hash")) },
        AuthCommand::UserGrantRole { name: ROOT.into(), role: ROOT.into() },
        AuthCommand::UserAdd { name: "alice".into(), password: None },
        AuthCommand::UserGrantRole { name: "alice".into(), role: "reader".into() },
    ] {
        store.one(Command::Auth(command)).unwrap();
    }
    store
}

#[test]
fn users_and_their_status_come_from_the_backup_and_old_tokens_end() {
    let mut source = example();
    source.one(Command::Auth(AuthCommand::Enable)).unwrap();
    let (head, items) = saved(&source, RestoreMode::Rewrite);
    let mut store = Store::default();
    store.one(Command::Auth(AuthCommand::RoleAdd { name: "gone".into() })).unwrap();
    let steps = steps(RestoreMode::Rewrite, head, &items, 2);
    for step in &steps {
        assert!(!store.state.auth().is_enabled());
        run(&mut store, step).unwrap();
    }
    let (restored, expected) = (store.state.auth(), source.state.auth());
    assert!(restored.is_enabled() && restored.revision() > expected.revision());
    assert!(restored.users().eq(expected.users()) && restored.roles().eq(expected.roles()));
    assert_eq!(restored.user("alice"), expected.user("alice"));
    assert_eq!(store.state.cluster().events.iter().last().unwrap().1.text, "restored");
    // A user without the role `root` cannot restore, and nor can a caller without a user.
    for (user, refusal) in [("alice", Refusal::PermissionDenied), ("", Refusal::UserEmpty)] {
        let by = Principal { user: user.into(), revision: restored.revision() };
        let request = Request::of(by, Command::Restore(steps[0].clone()));
        let applied = State::load(&store.engine).unwrap().apply_entry(
            &store.engine,
            AT,
            &[request],
            &[],
            &crate::Frames::default(),
        );
        assert_eq!(applied.replies, [Err(refusal.into())]);
    }
}

#[test]
fn a_repeated_step_changes_nothing_and_a_missing_one_is_noticed() {
    let (head, items) = saved(&example(), RestoreMode::Rewrite);
    let all = steps(RestoreMode::Rewrite, head, &items, 2);
    let (last, first) = all.split_last().unwrap();
    let mut store = Store::default();
    store.put("old", "1");
    assert_eq!(run(&mut store, &all[1]), Err(Refusal::RestoreUnknown), "nothing is open");
    run(&mut store, &all[0]).unwrap();
    assert_eq!(run(&mut store, &all[2]), Err(Refusal::RestoreIncomplete), "a piece is missing");
    assert_eq!(run(&mut store, last), Err(Refusal::RestoreIncomplete));
    for step in first.iter().chain(first) {
        assert_eq!(run(&mut store, step), Ok(2));
    }
    let RestoreCommand::End { id, pieces, digest, event } = last.clone() else { panic!() };
    let other = RestoreCommand::End { id, pieces, digest: digest ^ 1, event };
    assert_eq!(run(&mut store, &other), Err(Refusal::RestoreIncomplete));
    assert_eq!(everything(&store).len(), 1, "the old content stays");
    let revision = run(&mut store, last).unwrap();
    assert_eq!(run(&mut store, last), Ok(revision), "the answer may have been lost");
    store.reload();
    assert_eq!(run(&mut store, last), Ok(revision));
    assert_eq!(everything(&store).len(), 2);
}

#[test]
fn an_abandoned_restore_leaves_nothing() {
    let (head, items) = saved(&example(), RestoreMode::Rewrite);
    let all = steps(RestoreMode::Rewrite, head, &items, 2);
    let mut store = Store::default();
    store.put("old", "1");
    let alone = store.engine.clone();
    run(&mut store, &all[0]).unwrap();
    run(&mut store, &all[1]).unwrap();
    run(&mut store, &RestoreCommand::Abandon { id: ID, pieces: 0 }).unwrap();
    assert_eq!(store.state.restoring(), Some((ID, 1)), "a piece came after the decision");
    run(&mut store, &RestoreCommand::Abandon { id: ID + 1, pieces: 9 }).unwrap();
    assert!(store.state.restoring().is_some(), "another restore");
    // A newer restore replaces it.
    run(&mut store, &RestoreCommand::Begin { id: ID + 1, mode: RestoreMode::Rewrite, head }).unwrap();
    assert_eq!(run(&mut store, &all[2]), Err(Refusal::RestoreUnknown));
    run(&mut store, &RestoreCommand::Abandon { id: ID + 1, pieces: 9 }).unwrap();
    assert_eq!(store.state.restoring(), None);
    sweep(&mut store);
    assert_eq!(store.engine, alone);
}

#[test]
fn commands_around_the_end_see_the_content_of_their_time() {
    let (head, items) = saved(&example(), RestoreMode::Rewrite);
    let all = steps(RestoreMode::Rewrite, head, &items, 9);
    let mut store = Store::default();
    store.one(Command::Lease(LeaseCommand::Grant { id: 7, ttl: 5 })).unwrap();
    for step in &all[..2] {
        run(&mut store, step).unwrap();
    }
    let previous = Put { key: text("plain"), value: text("3"), prev_kv: true, ..Put::default() };
    let commands = [
        put("plain", "old"),
        Command::Lease(LeaseCommand::Revoke { id: 7 }),
        Command::Restore(all[2].clone()),
        Command::Put(previous),
        Command::Lease(LeaseCommand::Revoke { id: 7 }),
    ];
    let applied = store.apply(commands);
    let replies: Vec<_> = applied.replies.into_iter().map(Result::unwrap).collect();
    let Outcome::Put(Some(kv)) = &replies[3].outcome else { panic!("{replies:?}") };
    assert_eq!(kv.value, "2", "that of the backup");
    assert_eq!((replies[0].revision, replies[3].revision), (2, replies[2].revision + 1));
    for _ in 0..2 {
        let found = everything(&store);
        assert_eq!(found.len(), 1, "the lease of the backup took its key along");
        assert_eq!((&found[0].value[..], found[0].version), (&b"3"[..], 3));
        assert!(store.state.leases().is_empty());
        store.reload();
    }
}

#[test]
fn revisions_are_kept_in_an_unused_store_only() {
    let (head, items) = saved(&example(), RestoreMode::Exact);
    let all = steps(RestoreMode::Exact, head, &items, 9);
    let mut used = Store::default();
    used.put("k", "v");
    assert_eq!(run(&mut used, &all[0]), Err(Refusal::NotEmpty));
    let mut store = Store::default();
    run(&mut store, &all[0]).unwrap();
    run(&mut store, &all[1]).unwrap();
    store.put("k", "v");
    assert_eq!(run(&mut store, &all[2]), Err(Refusal::NotEmpty), "a client wrote in the meantime");
    assert_eq!(everything(&store).len(), 1);
}

#[test]
fn a_recovery_may_overtake_a_restore() {
    let (head, items) = saved(&example(), RestoreMode::Rewrite);
    let all = steps(RestoreMode::Rewrite, head, &items, 9);
    let mut store = Store::default();
    run(&mut store, &all[0]).unwrap();
    run(&mut store, &all[1]).unwrap();
    store.one(Command::Cluster(ClusterCommand::RaiseRevision(2 * RECOVERY_REVISIONS))).unwrap();
    assert_eq!(run(&mut store, &all[2]), Err(Refusal::RestoreUnknown));
}

#[test]
fn content_that_contradicts_itself_is_refused() {
    let change = |key: &str, create, version, lease| {
        let (revision, key) = (Revision::new(4, 0), text(key));
        RestoreItem::Change(Change { revision, create, version, lease, key, ..Change::default() })
    };
    let tombstone =
        Change { revision: Revision::new(4, 0), tombstone: true, key: text("k"), ..Change::default() };
    let lease = || RestoreItem::Lease { id: 5, ttl: 9 };
    let head = RestoreHead { revision: 4, auth_revision: 1, ..RestoreHead::default() };
    let sound = vec![lease(), change("k", 4, 1, 5)];
    let damaged = Err(Refusal::RestoreDamaged);
    for (items, expected) in [
        (sound.clone(), Ok(())),
        (vec![change("k", 4, 1, 5)], damaged),
        (vec![change("k", 4, 1, 0), change("k", 4, 2, 0)], damaged),
        (vec![change("", 4, 1, 0)], damaged),
        (vec![change("k", 0, 1, 0)], damaged),
        (vec![change("k", 5, 1, 0)], damaged),
        (vec![change("k", 4, 0, 0)], damaged),
        (vec![change("k", 4, i64::MAX, 0)], damaged),
        (vec![RestoreItem::Change(tombstone)], damaged),
        (vec![lease(), lease()], damaged),
        (vec![RestoreItem::Lease { id: 0, ttl: 9 }], damaged),
        (
            vec![RestoreItem::User("u".into(), User { roles: ["r".into()].into(), ..User::default() })],
            Err(Refusal::RoleNotFound),
        ),
    ] {
        let mut store = Store::default();
        store.put("old", "1");
        let outcomes: Result<Vec<_>, _> =
            steps(RestoreMode::Rewrite, head, &items, 9).iter().map(|step| run(&mut store, step)).collect();
        assert_eq!(outcomes.map(drop), expected, "{items:?}");
        assert_eq!(everything(&store).len(), 1);
        assert_eq!(everything(&store)[0].key == "old", expected.is_err());
        store.reload();
    }
    for head in [
        RestoreHead { revision: 0, ..head },
        RestoreHead { revision: i64::MAX, ..head },
        RestoreHead { compacted: 5, ..head },
        RestoreHead { auth_revision: u64::MAX, ..head },
    ] {
        let begin = RestoreCommand::Begin { id: ID, mode: RestoreMode::Rewrite, head };
        assert_eq!(run(&mut Store::default(), &begin), Err(Refusal::RestoreDamaged), "{head:?}");
    }
    let locked_out = RestoreHead { auth_enabled: true, ..head };
    let mut store = Store::default();
    let outcomes =
        steps(RestoreMode::Rewrite, locked_out, &sound, 9).into_iter().map(|step| run(&mut store, &step));
    assert_eq!(outcomes.last(), Some(Err(Refusal::RootUserMissing)));
}

#[test]
fn a_restore_waits_for_volumes_and_not_for_other_alarms() {
    use crate::cluster_state::alarm::{Alarm, AlarmCommand, AlarmKind, Cause};
    use crate::identity::NodeId;
    let (head, items) = saved(&example(), RestoreMode::Rewrite);
    let all = steps(RestoreMode::Rewrite, head, &items, 9);
    let mut store = Store::default();
    let raise = |kind, cause, raised| {
        let alarm = Alarm { kind, member: NodeId(1) };
        Command::Cluster(ClusterCommand::Alarm(AlarmCommand { alarm, cause, raised }))
    };
    store.one(raise(AlarmKind::NoSpace, Cause::Held, true)).unwrap();
    store.one(raise(AlarmKind::Corrupt, Cause::Held, true)).unwrap();
    run(&mut store, &all[0]).unwrap();
    store.one(raise(AlarmKind::NoSpace, Cause::Disk, true)).unwrap();
    assert_eq!(run(&mut store, &all[1]), Err(Refusal::NoSpace));
    store.one(raise(AlarmKind::NoSpace, Cause::Disk, false)).unwrap();
    run(&mut store, &all[1]).unwrap();
    run(&mut store, &all[2]).unwrap();
}

#[test]
fn a_restore_of_an_older_backup_raises_the_revision() {
    let mut store = Store::default();
    store.one(Command::Cluster(ClusterCommand::RaiseRevision(2 * RECOVERY_REVISIONS))).unwrap();
    let before = store.state.revision();
    restore_all(&mut store, &example(), RestoreMode::Rewrite).unwrap();
    assert!(store.state.revision() > before, "{} after {before}", store.state.revision());
}
