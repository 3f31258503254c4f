//! Events read back from the history equal those that apply returned, in steps of any size, over records of
//! every kind.

use super::*;
use crate::cluster_state::cluster::ClusterCommand;
use crate::limits::Threshold;
use crate::{EventKind, WatchedKeys, read_events};

/// Reads revisions `from` to `to` in steps of `bytes` bytes.
fn read_all(store: &Store, from: i64, to: i64, bytes: usize) -> Vec<Event> {
    let (mut next, mut events) = (from, Vec::new());
    while next <= to {
        let read = read_events(&store.engine, next, to, bytes, &mut |_| true).unwrap();
        assert!(read.up_to >= next, "no progress at {next}");
        assert!(read.events.iter().all(|event| (next..=read.up_to).contains(&event.kv.mod_revision)));
        events.extend(read.events);
        next = read.up_to + 1;
    }
    events
}

/// Reads the events of some keys from a revision on, in the steps of a watcher that catches up.
pub(super) fn catch_up(store: &Store, mut from: i64, keys: &[WatchedKeys], uses_index: bool) -> Vec<Event> {
    let (to, bytes) = (store.state.revision(), Threshold::WatchStepBytes.get());
    let (keys, mut events): (Vec<_>, _) = (keys.iter().collect(), Vec::new());
    while from <= to {
        let read = match store.state.plan_events((from, to), &keys).filter(|_| uses_index) {
            Some(plan) => plan.read(&store.engine, bytes),
            None => read_events(&store.engine, from, to, bytes, &mut |key| {
                keys.iter().any(|keys| keys.contains(key))
            }),
        };
        let read = read.unwrap();
        assert!(read.up_to >= from, "no progress at {from}");
        events.extend(read.events);
        from = read.up_to + 1;
    }
    events
}

#[test]
fn a_step_from_a_jump_passes_the_large_value_before_it() {
    let (mut store, step) = (Store { compresses: true, ..Store::default() }, Threshold::WatchStepBytes.get());
    store.put("flags", &"x".repeat(2 * step));
    let jumped = store.one(Command::Cluster(ClusterCommand::RaiseRevision(1_000))).unwrap().revision;
    let later = store.apply([put("new", "v")]).events;
    assert_eq!(read_all(&store, jumped, jumped + 1, step), later);
}

#[test]
fn what_apply_told_is_read_again_in_steps_of_any_size() {
    let mut store = Store::default();
    let mut told = Vec::new();
    for round in 0..6_u32 {
        // Small entries that share a record, large ones that are split, many of one revision, and deletions.
        let mut commands: Vec<_> = (0..20).map(|n| put(&format!("k{n}"), &format!("v{round}"))).collect();
        commands.push(put("large", &"x".repeat(20_000 * round as usize)));
        commands.push(delete("k1", "k3"));
        told.extend(store.apply(commands).events);
    }
    let newest = store.state.revision();
    for bytes in [1, 100, 5_000, 1 << 30] {
        assert_eq!(read_all(&store, 1, newest, bytes), told, "in steps of {bytes}");
        for from in [2, 21, 22, 23, 60, newest] {
            let expected: Vec<_> =
                told.iter().filter(|event| event.kv.mod_revision >= from).cloned().collect();
            assert_eq!(read_all(&store, from, newest, bytes), expected, "from {from} in steps of {bytes}");
        }
    }
    let wanted = read_events(&store.engine, 1, newest, 1 << 30, &mut |key| key == b"large").unwrap();
    assert_eq!(wanted.events.len(), 6);
    assert!(wanted.events.iter().all(|event| event.kind == EventKind::Put));
    assert_eq!(wanted.up_to, newest);
}

#[test]
fn a_step_ends_after_a_large_value() {
    let mut store = Store::default();
    store.apply((0..9).map(|_| put("large", &"x".repeat(100_000))).collect::<Vec<_>>());
    let read = read_events(&store.engine, 3, store.state.revision(), 150_000, &mut |_| true).unwrap();
    assert_eq!((read.events.len(), read.up_to), (2, 4));
}

#[test]
fn a_damaged_record_is_an_error() {
    let mut store = Store::default();
    store.apply([put("a", "1")]);
    for value in store.engine.0.values_mut() {
        *value = Bytes::from_static(b"?");
    }
    let read = read_events(&store.engine, 1, 9, 1_000, &mut |_| true);
    assert_eq!(read, Err(Refusal::Unreadable));
}
