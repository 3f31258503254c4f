//! The hashes by which stores are compared. The expected numbers are those of etcd 3.7.3 after the same calls.

use super::{Store, delete, put};
use crate::command::Refusal;
use crate::compression::{Codec, compress};
use crate::limits::Threshold;
use crate::{HashForm, KvHash};

/// The store of `put k 1`, `put k 2`, `put k 3`, `del k`, `put k 9`.
fn store() -> Store {
    let mut store = Store::default();
    for command in [put("k", "1"), put("k", "2"), put("k", "3"), delete("k", ""), put("k", "9")] {
        store.one(command).unwrap();
    }
    store
}

fn hash(store: &Store, revision: i64) -> KvHash {
    store.state.hash(&store.engine, revision).unwrap()
}

#[test]
fn the_hash_is_etcds_and_outlives_its_compaction() {
    let mut store = store();
    let before = hash(&store, 5);
    assert_eq!(before, KvHash { hash: 3_479_415_555, compact_revision: -1, hash_revision: 5 });
    store.compact(5).unwrap();
    store.clean();
    assert_eq!(hash(&store, 5), before);
    assert_eq!(hash(&store, 0).compact_revision, 5);
    store.put("k", "10");
    let next = hash(&store, 7);
    store.compact(7).unwrap();
    store.clean();
    assert_eq!((hash(&store, 5), hash(&store, 7)), (before, next), "as etcd, it remembers some");
    store.reload();
    assert_eq!(store.state.hash(&store.engine, 5), Err(Refusal::Compacted), "only until it ends");
    assert_eq!(hash(&store, 7).compact_revision, 7);
}

#[test]
fn a_hash_that_no_single_pass_has_read_is_not_kept() {
    let mut store = store();
    store.compact(3).unwrap();
    assert!(store.step(1), "the pass at 3 has begun");
    store.compact(4).unwrap();
    store.clean();
    assert_eq!(hash(&store, 3).compact_revision, -1);
    assert_eq!(hash(&store, 4).compact_revision, 4, "the pass at 3 was not complete");

    let mut restarted = self::store();
    restarted.compact(5).unwrap();
    assert!(restarted.step(1));
    restarted.reload();
    restarted.clean();
    assert_eq!(hash(&restarted, 5).compact_revision, 5);
}

#[test]
fn the_form_that_members_compare_is_that_of_the_first_release() {
    let store = store();
    let mut plan = store.state.plan_hash(0, HashForm::Members).unwrap();
    while !store.state.hash_step(&store.engine, &mut plan, 1).unwrap() {}
    assert_eq!(plan.finish(), KvHash { hash: 2_998_983_177, compact_revision: -1, hash_revision: 6 });
}

#[test]
fn a_hash_of_compressed_values_is_that_of_the_raw_ones_and_decompresses_nothing() {
    let hashes = |store: &Store| {
        [HashForm::Etcd, HashForm::Members].map(|form| {
            let mut plan = store.state.plan_hash(0, form).unwrap();
            while !store.state.hash_step(&store.engine, &mut plan, 1).unwrap() {}
            plan.finish()
        })
    };
    // The store of the tests chooses the codec by the value's length.
    let (even, odd) = ("xy".repeat(2_000), "z".repeat(100_001));
    let [raw, mut compressed] = [false, true].map(|compresses| {
        let mut store = Store { compresses, ..Store::default() };
        store.apply([put("a", &even), put("b", "small"), put("c", &odd)]);
        store
    });
    for (codec, value) in [(Codec::Lz4, even), (Codec::Zstd, odd)] {
        let frame = compress(codec, value.as_bytes()).unwrap();
        let start = |record: &[u8]| record.windows(frame.len()).position(|bytes| bytes == &frame[..]);
        let record = compressed.engine.0.values_mut().find(|record| start(record).is_some()).unwrap();
        let mut bytes = record.to_vec();
        bytes[start(record).unwrap()] = 0;
        *record = bytes.into();
    }
    assert_eq!(hashes(&compressed), hashes(&raw));
}

#[test]
fn a_step_of_a_hash_ends_after_its_bytes() {
    let step_bytes = Threshold::StepBytes.get();
    for (compresses, value_bytes, steps) in
        [(false, 10, 1), (false, step_bytes / 4, 3), (false, 2 * step_bytes, 9), (true, 2 * step_bytes, 9)]
    {
        let mut store = Store { compresses, ..Store::default() };
        for number in 0..8 {
            store.put(&number.to_string(), &"v".repeat(value_bytes));
        }
        for form in [HashForm::Etcd, HashForm::Members] {
            let run = |records| {
                let mut plan = store.state.plan_hash(0, form).unwrap();
                let count =
                    (1..=9).find(|_| store.state.hash_step(&store.engine, &mut plan, records).unwrap());
                (count, plan.finish())
            };
            assert_eq!(run(512), (Some(steps), run(1).1), "{value_bytes} bytes, {form:?}");
        }
    }
}
