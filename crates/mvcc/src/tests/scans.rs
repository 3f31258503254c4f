//! Reads in steps, and by the key index, give what the plain reads give.

use std::cell::RefCell;
use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;

use super::generators::{command, range as any_range};
use super::*;
use crate::Fill as _;
use crate::command::{SortOrder, SortTarget, Txn, TxnOp};
use crate::limits::Threshold;
use crate::{KeyValue, RecentPairs, Revision, Scan, Treatment, WatchedKeys, read_events};

/// Keeps every pair that it is offered.
#[derive(Default)]
struct AllPairs(RefCell<BTreeMap<Revision, KeyValue>>);

impl RecentPairs for AllPairs {
    fn get(&self, revision: Revision) -> Option<KeyValue> {
        self.0.borrow().get(&revision).cloned()
    }

    fn keep(&self, revision: Revision, pair: KeyValue) -> KeyValue {
        self.0.borrow_mut().insert(revision, pair.clone());
        pair
    }
}

/// Runs a scan to its end, and `between` after each step.
fn scanned(store: &mut Store, scan: &mut Scan, between: impl FnMut(&mut Store)) -> RangeResult {
    let pairs = pass(store, scan, None, between);
    result_of(scan, pairs)
}

fn result_of(scan: &Scan, mut pairs: Vec<(usize, KeyValue)>) -> RangeResult {
    pairs.sort_by_key(|(position, _)| *position);
    RangeResult { kvs: pairs.into_iter().map(|(_, pair)| pair).collect(), ..scan.head().clone() }
}

/// Returns the pairs of one pass as they arrive, each with its position.
fn pass(
    store: &mut Store,
    scan: &mut Scan,
    recent: Option<&dyn RecentPairs>,
    mut between: impl FnMut(&mut Store),
) -> Vec<(usize, KeyValue)> {
    let (mut pairs, mut end) = (Vec::new(), 0);
    while !scan.is_done() {
        scan.pick(&store.state);
        let step = scan.read(&store.engine, recent).unwrap();
        // Keys without values come from the index, in its steps.
        let is_of_index =
            step.iter().all(|(_, pair)| pair.value.is_empty()) && step.len() <= Threshold::StepKeys.get();
        assert!(is_of_index || step.len() <= Threshold::StepPairs.get());
        end = step.iter().map(|(position, _)| position + 1).fold(end, usize::max);
        pairs.extend(step);
        assert!(scan.is_in_batch() || end == pairs.len(), "a batch has left a gap");
        between(store);
    }
    pairs
}

/// Checks a scan, and its repetition, while other writes arrive.
pub(super) fn check(store: &mut Store, range: &Range, mut between: impl FnMut(&mut Store)) {
    let expected = store.range(range);
    let Ok(mut scan) = store.state.scan(range.clone()) else {
        return assert!(expected.is_err(), "{range:?}");
    };
    let expected = expected.unwrap();
    let (mut measuring, mut lengths) = (scan.clone(), Vec::new());
    while !measuring.is_done() {
        measuring.pick(&store.state);
        lengths.extend(measuring.read_lengths(&store.engine).unwrap());
    }
    let sorted = |mut pairs: Vec<(usize, KeyValue)>| {
        pairs.sort_by(|one, other| one.1.key.cmp(&other.1.key));
        pairs
            .into_iter()
            .map(|(length, pair)| (length, KeyValue { value: Bytes::new(), ..pair }))
            .collect::<Vec<_>>()
    };
    let wanted = expected.kvs.iter().map(|pair| (pair.value.len(), pair.clone())).collect();
    assert!(sorted(lengths) == sorted(wanted), "lengths: {range:?}");
    let cache = AllPairs::default();
    let pairs = pass(store, &mut scan, Some(&cache), &mut between);
    assert!(result_of(&scan, pairs) == expected, "{range:?}");
    for (recent, batch) in [(None, 300), (Some(&cache as &dyn RecentPairs), 40)] {
        // No pair takes less.
        scan.rewind(batch * size_of::<KeyValue>());
        let pairs = pass(store, &mut scan, recent, &mut between);
        let is_near = |(at, (position, _)): (usize, &(usize, KeyValue))| at.abs_diff(*position) < batch;
        assert!(pairs.iter().enumerate().all(is_near), "too far out of order: {range:?}");
        assert!(result_of(&scan, pairs) == expected, "again: {range:?}");
    }
}

#[test]
fn lengths_are_read_without_decompressing() {
    let mut store = Store { compresses: true, ..Store::default() };
    store.put("k", &"v".repeat(9_000));
    // Only decompression notices this.
    let record = store.engine.0.values_mut().next().unwrap();
    *record = [&record[..record.len() - 1], b"w"].concat().into();
    let mut scan = store.state.scan(range("k", "l")).unwrap();
    scan.pick(&store.state);
    assert!(scan.clone().read(&store.engine, None).is_err());
    assert_eq!(scan.read_lengths(&store.engine).unwrap()[0].0, 9_000);
}

/// Returns a store with more keys than one step visits, which were written out of order, overwritten and deleted.
fn lived() -> Store {
    let (mut store, keys) = (Store::default(), Threshold::StepKeys.get() + 1_500);
    let key = |number: usize| format!("k{:05}", number * 7_919 % keys);
    store.apply((0..keys + 900).map(|number| put(&key(number), &(number % 97).to_string())));
    store.apply((0..300).map(|number| delete(&key(5 * number), "")));
    store
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_scan_is_a_range(
        thresholds in super::any_thresholds(),
        commands in vec(command(), 0..30), ranges in vec(any_range(), 8),
    ) {
        let _entered = thresholds.enter();
        let mut store = Store::default();
        store.apply(commands);
        for range in &ranges {
            check(&mut store, range, |store| drop(store.apply([put("a", "later"), delete("b", "")])));
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_long_scan_is_a_range_in_every_order() {
    let mut store = lived();
    let targets =
        [SortTarget::Key, SortTarget::Version, SortTarget::Create, SortTarget::Mod, SortTarget::Value];
    let mut written = 0;
    for sort_target in targets {
        for sort_order in [SortOrder::None, SortOrder::Ascend, SortOrder::Descend] {
            for (limit, revision, min_mod_revision) in
                [(0, 0, 0), (1, 0, 0), (700, 4_000, 0), (300, 0, 3_000)]
            {
                let range =
                    Range { limit, revision, sort_order, sort_target, min_mod_revision, ..range("k", "l") };
                check(&mut store, &range, |store| {
                    written += 1;
                    store.apply([put(&format!("k{:05}", written * 13 % 6_000), "later")]);
                });
            }
        }
    }
}

/// Reads the pairs that the replies of an entry lack.
pub(super) fn complete(store: &mut Store, applied: &mut EntryResult) {
    let mut deferred = applied.deferred.iter_mut().peekable();
    for (request, reply) in applied.replies.iter_mut().enumerate() {
        let (Ok(reply), mut places) = (reply, 0..) else { continue };
        reply.outcome.fill(&mut || {
            let at = (request, places.next()?);
            let next = deferred.next_if(|next| (next.request, next.place) == at)?;
            Some(scanned(store, &mut next.scan, |_| ()))
        });
    }
    assert!(deferred.next().is_none());
}

#[test]
fn what_apply_leaves_to_scans_is_what_it_would_have_read() {
    let all = || TxnOp::Range(range("k", "l"));
    let deletes = DeleteRange { key: text("k01"), range_end: text("k03"), prev_kv: true };
    let new = Put { key: text("k04000"), value: text("new"), prev_kv: true, ..Put::default() };
    let success = vec![all(), TxnOp::Put(new), all(), TxnOp::DeleteRange(deletes), all()];
    let txn = Command::Txn(Txn { success, ..Txn::default() });
    let expected = lived().one(txn.clone()).unwrap();
    for (treatment, scans) in [(Treatment::Silent, 0), (Treatment::Bounded, 4)] {
        let (mut store, requests) = (lived(), [Request::anonymous(txn.clone())]);
        let mut applied =
            store.state.apply_entry(&store.engine, AT, &requests, &[treatment], &crate::Frames::default());
        store.engine.write(&applied.changes);
        assert_eq!(applied.deferred.len(), scans);
        store.delete("k", "l");
        complete(&mut store, &mut applied);
        let reply = applied.replies.remove(0).unwrap();
        assert_eq!(reply.revision, expected.revision);
        assert_eq!(reply == expected, treatment == Treatment::Bounded);
    }
}

#[test]
fn the_index_finds_the_events_that_the_history_has() {
    let mut store = lived();
    store.apply((0..700).map(|_| put("k00010", "again")));
    store.delete("k00000", "k00100");
    let keys = [("k00010", ""), ("k00005", "k00060"), ("quiet", "")];
    let keys = keys.map(|(key, end)| WatchedKeys::new(&text(key), &text(end)).unwrap());
    let (mut from, to, mut events) = (2, store.state.revision(), Vec::new());
    let mut wanted = |key: &[u8]| keys.iter().any(|keys| keys.contains(key));
    let expected = read_events(&store.engine, from, to, usize::MAX, &mut wanted).unwrap().events;
    let mut plans = 0;
    while from <= to {
        let plan = store.state.plan_events((from, to), &keys.each_ref());
        plans += usize::from(plan.is_some());
        let read = match plan {
            Some(plan) => plan.read(&store.engine, 2_000),
            None => read_events(&store.engine, from, to, usize::MAX, &mut wanted),
        };
        let read = read.unwrap();
        events.extend(read.events);
        from = read.up_to + 1;
    }
    assert!(plans > 2 && events == expected, "{plans} plans, {} events", events.len());
}

#[test]
fn the_last_keys_of_a_range_are_found_from_its_end() {
    let (mut store, keys) = (Store::default(), 2 * Threshold::StepKeys.get() + 100);
    store.apply((0..keys).map(|number| put(&format!("log/{number:05}"), "v")));
    let last = Range {
        key: text("log/"),
        range_end: text("log0"),
        sort_order: SortOrder::Descend,
        limit: 10,
        ..Range::default()
    };
    let mut steps = 0;
    let mut scan = store.state.scan(last.clone()).unwrap();
    let found = scanned(&mut store, &mut scan, |_| steps += 1);
    assert_eq!((Ok(found), steps), (store.range(&last), 1));

    // The walk continues over several steps, past deleted keys and for the count at an earlier revision.
    let revision = store.state.revision();
    store.delete("log/00050", "log0");
    for range in [last.clone(), Range { revision, ..last.clone() }, Range { range_end: text("\0"), ..last }] {
        check(&mut store, &range, |_| ());
    }
}

/// Returns the number of steps of a scan, after a check of its result.
fn steps_of(store: &mut Store, range: &Range) -> usize {
    let (mut scan, mut steps) = (store.state.scan(range.clone()).unwrap(), 0);
    let found = scanned(store, &mut scan, |_| steps += 1);
    assert_eq!(Ok(found), store.range(range));
    steps
}

#[test]
fn a_page_at_an_earlier_revision_visits_only_the_keys_near_those_that_came_or_went() {
    let (mut store, keys) = (Store::default(), 2 * Threshold::StepKeys.get() + 100);
    let write_all = || (0..keys).map(|number| put(&format!("k{number:05}"), "v"));
    store.apply(write_all());
    let page = Range { limit: 10, revision: store.state.revision(), ..range("k", "l") };
    store.apply(write_all().chain([delete("k07000", "k07003"), put("k00500x", "new")]));
    assert_eq!(steps_of(&mut store, &page), 1);
    assert_eq!(store.range(&page).unwrap().count, keys as i64);

    store.delete("k", "l");
    assert_eq!(steps_of(&mut store, &page), 3, "each step is bounded");
    assert_eq!(store.range(&page).unwrap().count, keys as i64);
}

#[test]
fn descending_keys_come_from_the_index_alone() {
    let mut store = lived();
    let range = Range { sort_order: SortOrder::Descend, keys_only: true, ..range("k", "l") };
    let expected = store.range(&range).unwrap();
    let mut scan = store.state.scan(range).unwrap();
    store.engine = Store::default().engine;
    assert_eq!(scanned(&mut store, &mut scan, |_| ()), expected);
}

#[test]
fn a_part_ends_with_the_pair_that_fills_it() {
    let mut store = Store::default();
    store.apply(["d", "b", "a", "c"].map(|key| put(key, &"v".repeat(1_000))));
    let pair = size_of::<KeyValue>() + 1_001;
    for (bytes, limit, keys_only, expected) in [
        (1, 0, false, 1),
        (2 * pair + 1, 0, false, 3),
        (3 * pair, 2, false, 2),
        (4 * pair, 0, false, 4),
        (pair, 0, true, 4),
    ] {
        let mut scan =
            store.state.scan(Range { limit, keys_only, ..range("a", "z") }).unwrap().into_part(bytes);
        let part = scanned(&mut store, &mut scan, |_| ());
        let keys: Vec<_> = part.kvs.iter().map(|pair| pair.key[0]).collect();
        assert_eq!((&keys[..], part.more), (&b"abcd"[..expected], expected < 4), "{bytes}");
    }
}
