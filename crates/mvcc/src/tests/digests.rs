//! The digest that apply keeps up is the one that reading finds, and no loss leaves it as it is.

use proptest::collection::vec;
use proptest::prelude::*;

use super::generators::command;
use super::*;
use crate::auth::AuthCommand;
use crate::checks::digest::Mismatch;
use crate::lease::LeaseCommand;
use crate::{Digest, DigestReader};

/// Checks the items of an engine against a digest, as those of a snapshot.
pub(super) fn read_as_snapshot(engine: &Memory, expected: &Digest) -> Result<(), Mismatch> {
    let mut reader = DigestReader::default();
    for (key, value) in &engine.0 {
        reader.read(key, value);
    }
    reader.check(expected)
}

/// Runs the verification up to the end of a round.
pub(super) fn verify(store: &mut Store) -> Result<(), Mismatch> {
    while !store.state.verify_step(&store.engine, 1)?.is_complete {}
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "slow"]
    fn writes_and_compaction_never_fail_a_verification(
        thresholds in super::any_thresholds(),
        rounds in vec((vec(command(), 1..5), 0..4_usize, 0..4_usize), 1..25),
    ) {
        let _entered = thresholds.enter();
        let mut store = Store::default();
        for (commands, compactions, verifications) in rounds {
            store.apply(commands);
            for _ in 0..compactions {
                store.step(1);
            }
            for _ in 0..verifications {
                prop_assert_eq!(store.state.verify_step(&store.engine, 1).err(), None);
            }
            prop_assert_eq!(read_as_snapshot(&store.engine, &store.state.digest()), Ok(()));
        }
        prop_assert_eq!(verify(&mut store), Ok(()));
    }

    #[test]
    fn the_logical_digest_depends_on_the_commands_alone(
        thresholds in super::any_thresholds(),
        commands in vec((command(), 0..3_usize, any::<bool>()), 1..40),
    ) {
        let _entered = thresholds.enter();
        let (mut busy, mut lazy) = (Store::default(), Store::default());
        // A decision about a lease names the entry of its grant, which differs between the two.
        let is_decision = |command: &Command| matches!(command, Command::Lease(LeaseCommand::Expire { .. }));
        let commands: Vec<_> = commands.into_iter().filter(|(command, ..)| !is_decision(command)).collect();
        lazy.apply(commands.iter().map(|(command, ..)| command.clone()));
        for (command, steps, restarts) in commands {
            busy.apply([command]);
            for _ in 0..steps {
                busy.step(1);
            }
            if restarts {
                busy.reload();
            }
        }
        prop_assert_eq!(lazy.state.logical_digest().is_none(), lazy.state.compacted() > 0);
        busy.clean();
        lazy.clean();
        prop_assert!(lazy.state.logical_digest().is_some());
        prop_assert_eq!(busy.state.logical_digest(), lazy.state.logical_digest());
    }
}

/// A compacted store, in which no other check misses an item.
fn example() -> Store {
    let mut store = Store::default();
    store.one(Command::Lease(LeaseCommand::Grant { id: 7, ttl: 60 })).unwrap();
    store.one(Command::Auth(AuthCommand::RoleAdd { name: "reader".into() })).unwrap();
    store.one(Command::Auth(AuthCommand::UserAdd { name: "alice".into(), password: None })).unwrap();
    for key in ["a", "b", "a", "c"] {
        store.put(key, key);
    }
    store.put("large", &"x".repeat(20_000));
    store.delete("b", "");
    store.compact(store.state.revision()).unwrap();
    store.clean();
    store
}

#[test]
fn every_item_of_the_content_is_missed() {
    let whole = example().engine;
    let content: Vec<_> = whole.0.keys().filter(|key| crate::records::layout::is_content(key)).collect();
    assert_eq!(content.len(), 11);
    for key in content {
        let mut store = example();
        store.engine.0.remove(key);
        let expected = store.state.digest();
        assert!(verify(&mut store).is_err(), "{key:?}");
        assert!(read_as_snapshot(&store.engine, &expected).is_err(), "{key:?}");
        let loaded = State::load(&store.engine);
        assert!(!loaded.is_ok_and(|loaded| expected.check(&loaded.digest()).is_ok()), "{key:?}");
    }
}

#[test]
fn a_sound_record_with_another_value_is_noticed() {
    let written = |values: [&str; 2]| {
        let mut store = Store::default();
        store.put("a", values[0]);
        store.put("b", values[1]);
        store
    };
    let mut store = written(["1", "2"]);
    store.engine = written(["2", "1"]).engine;
    assert!(matches!(verify(&mut store), Err(Mismatch::Items { part: "the changes of keys", .. })));
}

#[test]
fn compaction_does_not_hide_a_loss() {
    let mut store = example();
    let first = store.engine.0.keys().next().unwrap().clone();
    store.engine.0.remove(&first);
    store.put("c", "again");
    store.compact(store.state.revision()).unwrap();
    store.clean();
    assert!(verify(&mut store).is_err());
}

#[test]
fn an_engine_that_cannot_be_read_is_not_verified() {
    assert_eq!(State::new().verify_step(&Broken, 1), Err(Mismatch::Unreadable));
}

/// Members of different versions compare these numbers, and each reads those that another has stored.
#[test]
fn the_numbers_of_a_content_never_change() {
    let digest = example().state.digest();
    let sums = [6_872_708_363_344_527_895, 15_560_442_691_981_124_616, 6_993_411_471_134_623_539];
    assert_eq!(digest.numbers(), [3, 7, 4, sums[0], 0, 0, 1, sums[1], 3, sums[2]]);
    assert_eq!(Digest::from_numbers(&digest.numbers()), Some(digest));
    assert_eq!(Digest::from_numbers(&digest.numbers()[1..]), None);
    assert_eq!(Digest::from_numbers(&[digest.numbers(), vec![0]].concat()), None);
}

#[test]
fn a_bounded_number_of_digests_is_kept_until_an_alarm_reports_a_difference() {
    use crate::cluster_state::alarm::{Alarm, AlarmCommand, AlarmKind, Cause};
    use crate::limits::{DIGEST_EVERY_ENTRIES, DIGESTS_KEPT};
    let mut store = Store::default();
    let mut write_at = |index: u64, command| {
        store.entries = index - 1;
        store.apply([command]);
        store.state.kept_digests().map(|(index, _)| index / DIGEST_EVERY_ENTRIES).collect::<Vec<_>>()
    };
    assert_eq!(write_at(DIGEST_EVERY_ENTRIES - 1, put("k", "v")), [0; 0]);
    let last = DIGESTS_KEPT as u64 + 1;
    let kept =
        (1..=last).map(|number| write_at(number * DIGEST_EVERY_ENTRIES, put("k", "v"))).collect::<Vec<_>>();
    assert_eq!(kept.last(), Some(&(2..=last).collect()));
    let compact = Command::Compact(Compact { revision: 3, physical: false });
    assert_eq!(
        write_at((last + 1) * DIGEST_EVERY_ENTRIES, compact).last(),
        Some(&last),
        "dead records are left"
    );
    let alarm = Alarm { kind: AlarmKind::Corrupt, member: crate::identity::NodeId(1) };
    let raise = AlarmCommand { alarm, cause: Cause::Held, raised: true };
    let raise = Command::Cluster(crate::cluster_state::cluster::ClusterCommand::Alarm(raise));
    assert_eq!(write_at((last + 2) * DIGEST_EVERY_ENTRIES, raise), [0; 0]);
}
