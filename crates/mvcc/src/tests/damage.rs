//! Damaged pages: compaction removes exactly those whose records are dead, and a salvage invents nothing.

use std::collections::BTreeSet;

use proptest::collection::vec;
use proptest::prelude::*;

use super::digests::verify;
use super::generators::command;
use super::*;
use crate::records::{layout, record_reader};
use crate::restore::RestoreMode;
use crate::{KeyValue, Revision, Salvage};

/// An engine in which the keys of some spans cannot be read.
struct Pages<'a> {
    engine: &'a Memory,
    damaged: &'a [(Bytes, Bytes)],
}

impl History for Pages<'_> {
    fn get(&self, _: &[u8]) -> Result<Option<Bytes>, HistoryError> {
        unreachable!("compaction only scans")
    }

    fn floor(&self, _: &[u8]) -> Result<Option<(Bytes, Bytes)>, HistoryError> {
        unreachable!("compaction only scans")
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<(), HistoryError> {
        let Some((first, _)) = self.first_damaged(from, to)? else {
            return self.engine.scan(from, to, visit);
        };
        let mut flow = ControlFlow::Continue(());
        self.engine.scan(from, from.max(&first[..]), &mut |key, value| {
            flow = visit(key, value);
            flow
        })?;
        if flow.is_break() { Ok(()) } else { Err(HistoryError("damaged".into())) }
    }

    fn first_damaged(&self, from: &[u8], to: &[u8]) -> Result<Option<(Bytes, Bytes)>, HistoryError> {
        Ok(self.damaged.iter().find(|(first, next)| &first[..] < to && &next[..] > from).cloned())
    }
}

fn history_keys(engine: &Memory) -> Vec<Bytes> {
    engine.0.keys().filter(|key| key[0] == layout::HISTORY).cloned().collect()
}

fn everything(store: &Store) -> Vec<KeyValue> {
    store.range(&range("\0", "\0")).unwrap().kvs
}

/// Runs one step of compaction as a member does. Returns whether there was one.
fn step(store: &mut Store, damaged: &mut Vec<(Bytes, Bytes)>) -> Result<bool, Refusal> {
    let changes = store.state.compaction_step(&Pages { engine: &store.engine, damaged }, 2)?;
    if let Some((from, to)) = store.state.take_dropped() {
        store.engine.0.retain(|key, _| *key < from || *key >= to);
        damaged.retain(|(first, next)| *first < from || *next > to);
    }
    Ok(changes.map(|changes| store.engine.write(&changes)).is_some())
}

/// Returns two equal stores that are compacted `behind` revisions before their end, and end with a write that stays.
fn twins(entries: &[Vec<Command>], behind: i64) -> [Store; 2] {
    [(); 2].map(|()| {
        let mut store = Store::default();
        for commands in entries {
            store.apply(commands.iter().cloned());
        }
        let _ = store.compact((store.state.revision() - behind).max(1));
        store.put("last", "value");
        store
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "slow"]
    fn compaction_removes_damaged_pages_if_and_only_if_they_are_dead(
        entries in vec(vec(command(), 1..3), 4..30),
        behind in 0..3_i64,
        places in vec(any::<prop::sample::Index>(), 1..4),
        only_dead in prop::bool::weighted(0.7),
    ) {
        let [mut store, mut sound] = twins(&entries, behind);
        let keys = history_keys(&store.engine);
        sound.clean();
        let is_dead = |key: &Bytes| !sound.engine.0.contains_key(key);
        let pages: Vec<_> = keys.windows(2).filter(|page| !only_dead || is_dead(&page[0])).collect();
        prop_assume!(!pages.is_empty());
        let chosen: BTreeSet<_> = places.iter().map(|place| *place.get(&pages)).collect();
        let mut damaged: Vec<_> = chosen.iter().map(|page| (page[0].clone(), page[1].clone())).collect();
        let all_dead = damaged.iter().all(|(first, _)| is_dead(first));
        let ended = loop {
            match step(&mut store, &mut damaged) {
                Ok(true) => prop_assert_eq!(store.put("meanwhile", "x"), sound.put("meanwhile", "x")),
                ended => break ended,
            }
        };
        if all_dead {
            prop_assert_eq!((ended, damaged.len()), (Ok(false), 0));
            prop_assert_eq!(history_keys(&store.engine), history_keys(&sound.engine));
            prop_assert_eq!(store.state.logical_digest(), sound.state.logical_digest());
            prop_assert_eq!(store.state.history_bytes(), sound.state.history_bytes());
        } else {
            // The pass does not read above its target, so it may not meet the damage.
            prop_assert!(ended == Err(Refusal::Unreadable) || !damaged.is_empty());
        }
        // Nothing else was removed, and the digest counts what is there.
        prop_assert_eq!(verify(&mut store), Ok(()));
        store.reload();
        prop_assert_eq!(everything(&store), everything(&sound));
    }

    #[test]
    #[ignore = "slow"]
    fn a_salvage_saves_each_key_as_it_is_or_names_it(
        entries in vec(vec(command(), 1..3), 2..25),
        places in vec(any::<prop::sample::Index>(), 1..4),
    ) {
        let [mut store, whole] = twins(&entries, 5);
        let mut salvage = Salvage::begin(&store.engine).unwrap();
        let records = record_reader::next_records(&whole.engine, Revision::default(), i64::MAX - 1, usize::MAX).unwrap();
        // A name that does not fit into one item cannot be read from it.
        let mut keys = history_keys(&store.engine);
        for (base, value) in &records {
            if record_reader::entries(&whole.engine, *base, value).unwrap().iter().any(|entry| entry.key.len() > 8_000) {
                keys.retain(|key| !key.starts_with(&layout::record_key(*base)));
            }
        }
        for key in places.iter().map(|place| place.get(&keys)).collect::<BTreeSet<_>>() {
            let value = store.engine.0.remove(key).unwrap();
            prop_assert!(salvage.sift(key, &value));
            let mut changed = value.to_vec();
            // A byte of the checksum, so that the names can be read.
            changed[2] ^= 1;
            prop_assert!(!salvage.sift(key, &changed.into()));
        }
        let changes = salvage.mend(&store.engine, whole.state.revision()).unwrap();
        store.engine.write(&changes);
        store.state = State::load(&store.engine).unwrap();
        let lost = salvage.lost_keys(&store.state);
        let mut expected = everything(&whole);
        expected.retain(|kv| !lost.contains(&kv.key));
        prop_assert_eq!(everything(&store), expected);
        prop_assert_eq!(store.state.revision(), whole.state.revision());
        // A key is given up only if its newest change is damaged.
        for key in lost {
            let has_key = |(base, value): &&(Revision, Bytes)| {
                record_reader::entries(&whole.engine, *base, value).unwrap().iter().any(|entry| entry.key == key)
            };
            let record = layout::record_key(records.iter().rfind(has_key).unwrap().0);
            prop_assert!(places.iter().any(|place| place.get(&keys).starts_with(&record)));
        }
    }
}

/// Returns a store in which the first record is dead and damaged, and the second one is `b`.
fn with_dead_page() -> (Store, Vec<(Bytes, Bytes)>) {
    let mut store = Store::default();
    for key in ["a", "b", "a", "c"] {
        store.put(key, "value");
    }
    store.compact(5).unwrap();
    let keys = history_keys(&store.engine);
    (store, vec![(keys[0].clone(), keys[1].clone())])
}

#[test]
fn counting_anew_does_not_hide_another_loss() {
    let (mut store, mut damaged) = with_dead_page();
    store.engine.0.remove(&damaged[0].1);
    let digest = store.state.digest();
    let ended = std::iter::repeat_with(|| step(&mut store, &mut damaged)).find(|step| *step != Ok(true));
    assert_eq!(ended, Some(Err(Refusal::Unreadable)));
    assert_eq!(store.state.digest(), digest);
}

#[test]
fn a_page_that_only_a_later_compaction_makes_dead_is_removed_too() {
    let (mut store, _) = with_dead_page();
    let keys = history_keys(&store.engine);
    let mut damaged = vec![(keys[3].clone(), layout::record_key(Revision::new(6, 0)).to_vec().into())];
    assert_eq!(step(&mut store, &mut damaged), Ok(true));
    store.put("c", "again");
    store.compact(6).unwrap();
    while step(&mut store, &mut damaged).unwrap() {}
    assert_eq!(damaged, []);
    store.reload();
    assert_eq!(everything(&store).len(), 3);
}

#[test]
fn a_damaged_page_of_a_replaced_content_is_removed_unless_it_reaches_into_the_new_one() {
    let ((mut store, dead), (source, _)) = (with_dead_page(), with_dead_page());
    let last = history_keys(&store.engine).pop().unwrap();
    super::restores::restore_all(&mut store, &source, RestoreMode::Rewrite).unwrap();
    let shared = [(last, Bytes::from_static(&[layout::RAFT]))];
    for (damaged, is_removed) in [(&shared[..], false), (&dead[..], true)] {
        let swept = store.state.sweep_step(&Pages { engine: &store.engine, damaged }, 100);
        assert_eq!(swept.is_ok(), is_removed);
        assert_eq!(store.state.take_dropped(), is_removed.then(|| damaged[0].clone()));
        assert!(store.state.has_leftovers());
    }
}

#[test]
fn a_key_whose_lease_has_ended_does_not_come_back() {
    let mut store = Store::default();
    store.one(Command::Lease(crate::lease::LeaseCommand::Grant { id: 7, ttl: 60 })).unwrap();
    store.one(Command::Put(Put { key: text("leased"), lease: 7, ..Put::default() })).unwrap();
    store.one(Command::Lease(crate::lease::LeaseCommand::Revoke { id: 7 })).unwrap();
    let deletion = history_keys(&store.engine).pop().unwrap();
    store.engine.0.remove(&deletion);
    let changes = Salvage::begin(&store.engine).unwrap().mend(&store.engine, 3).unwrap();
    store.engine.write(&changes);
    assert_eq!(State::load(&store.engine).unwrap().keys(), 0);
}
