//! A state that was loaded with a copy of its key index is the one that reading everything finds.

use proptest::collection::vec;
use proptest::prelude::*;

use super::generators::command;
use super::{Memory, Store, delete, put};
use crate::command::Command;
use crate::persistence::load::LoadError;
use crate::{Area, IndexCopy, State, ToLoad};

pub(super) type Items = Vec<(bytes::Bytes, bytes::Bytes)>;

/// Copies the index, and applies one entry after each step of the copy. Returns the revision and the items.
pub(super) fn copy(store: &mut Store, meanwhile: Vec<Vec<Command>>) -> (i64, Items) {
    let revision = store.state.revision();
    let (mut meanwhile, mut items, mut next) =
        (meanwhile.into_iter(), Items::new(), Some(bytes::Bytes::new()));
    while let Some(from) = next {
        let copied = store.state.copy_index(&from, revision, 2);
        items.extend(copied.items);
        next = copied.next;
        if let Some(commands) = meanwhile.next() {
            store.apply(commands);
        }
    }
    (revision, items)
}

pub(super) fn load_after(store: &Store, revision: i64, items: &Items) -> Result<State, LoadError> {
    let history_bytes = store.state.history_bytes();
    State::load_after(&store.engine, IndexCopy { revision, history_bytes, items: &mut items.iter().cloned() })
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "slow"]
    fn a_copy_leads_to_the_same_state(
        thresholds in super::any_thresholds(),
        before in vec(vec(command(), 1..6), 1..12),
        meanwhile in vec(vec(command(), 1..4), 0..4),
        after in vec((vec(command(), 1..6), 0..6_usize), 0..8),
    ) {
        let _entered = thresholds.enter();
        let mut store = Store::default();
        for commands in before {
            store.apply(commands);
        }
        store.step(2);
        let (revision, items) = copy(&mut store, meanwhile);
        for (commands, steps) in after {
            store.apply(commands);
            for _ in 0..steps {
                store.step(2);
            }
        }
        let whole = State::load(&store.engine).unwrap();
        match load_after(&store, revision, &items) {
            Ok(found) => {
                prop_assert_eq!(&found.index, &whole.index);
                prop_assert_eq!(&found.leases, &whole.leases);
                prop_assert_eq!(found.revision(), whole.revision());
                prop_assert_eq!(found.history_bytes(), whole.history_bytes());
            }
            Err(LoadError::Copy) => {
                let copy = Some((store.state.area(), revision));
                prop_assert!(store.state.to_load(copy) == store.state.to_load(None));
            }
            Err(error) => prop_assert!(false, "{}", error),
        }
    }
}

#[test]
fn what_follows_a_copy_is_counted_by_changes_and_bytes_also_after_a_start() {
    let mut store = Store::default();
    store.apply([put("a", "1"), put("b", "1")]);
    let (uncopied, bytes) = (store.state.uncopied(), store.state.stored_bytes());
    let (revision, items) = copy(&mut store, vec![vec![put("c", &"v".repeat(20_000)), delete("a", "z")]]);
    store.state.note_copied(uncopied);
    let left = ToLoad { changes: 4, bytes: store.state.stored_bytes() - bytes };
    let all = ToLoad { changes: 6, bytes: store.state.stored_bytes() };
    for state in [&store.state, &load_after(&store, revision, &items).unwrap()] {
        assert_eq!(state.to_load(Some((state.area(), revision))), left);
    }
    assert_eq!((store.state.to_load(Some((Area(7), revision))), store.state.to_load(None)), (all, all));
}

#[test]
fn limits_are_counted_after_a_copy() {
    let mut store = Store::default();
    store.apply([put("a1", "12345"), put("a2", "1"), super::sharing::limit("a", 9, 0)]);
    let (revision, items) = copy(&mut store, Vec::new());
    store.apply([put("a3", "123"), delete("a2", "")]);
    let loaded = load_after(&store, revision, &items).unwrap();
    let used: Vec<_> = loaded.limits().iter().map(|(_, used)| (used.keys, used.bytes)).collect();
    assert_eq!(used, [(2, 12)]);
}

#[test]
fn a_copy_is_not_used_after_compaction_has_passed_it() {
    let mut store = Store::default();
    store.put("a", "1");
    store.put("b", "1");
    let (revision, items) = copy(&mut store, Vec::new());
    let gone = store.apply([delete("a", "")]);
    assert_eq!(gone.events.len(), 1);
    let last = store.put("b", "2");
    assert_eq!(load_after(&store, revision, &items).unwrap().index, store.state.index);
    store.compact(last).unwrap();
    assert_eq!(load_after(&store, revision, &items).unwrap().keys(), 1, "nothing was removed yet");
    store.clean();
    assert!(matches!(load_after(&store, revision, &items), Err(LoadError::Copy)), "`a` would exist again");
}

#[test]
fn a_copy_of_another_content_or_a_damaged_one_is_refused() {
    let mut store = Store::default();
    store.apply([put("a", "1")]);
    let (revision, items) = copy(&mut store, Vec::new());
    let refused = |items: Items| matches!(load_after(&store, revision, &items), Err(LoadError::Copy));
    assert!(!refused(items.clone()));
    assert!(refused(Vec::new()), "no head");
    assert!(refused(items[1..].to_vec()), "no head, but keys");
    let mut other = items.clone();
    other[0].1 = 7_u64.to_be_bytes().to_vec().into();
    assert!(refused(other), "another area");
    for end in 0..items[1].1.len() {
        let mut cut = items.clone();
        cut[1].1.truncate(end);
        assert!(refused(cut), "{end}");
    }
    assert!(State::load(&Memory::default()).is_ok());
}
