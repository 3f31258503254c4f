//! The changes that decide the state after some pieces: the last one of each key. Pure.
//!
//! The changes after a full backup can be many times as large as the store. The last ones are not.

use std::collections::BTreeMap;

use crate::proto::content::Change;

#[derive(Clone, Copy, Debug)]
struct Last {
    revision: i64,
    is_deleted: bool,
    /// Whether the key existed before its first change.
    has_existed: bool,
}

/// The last change of each key, except for the keys that exist neither before nor after all changes.
#[derive(Debug, Default)]
pub(super) struct LastChanges(BTreeMap<Box<[u8]>, Last>);

impl LastChanges {
    /// Adds the next change.
    pub(super) fn add(&mut self, change: &Change) {
        let has_existed = change.deleted || change.version != 1 || change.create_revision != change.revision;
        self.set(&change.key, Last { revision: change.revision, is_deleted: change.deleted, has_existed });
    }

    /// Adds the changes of the next piece.
    pub(super) fn append(&mut self, later: Self) {
        for (key, last) in later.0 {
            self.set(&key, last);
        }
    }

    fn set(&mut self, key: &[u8], last: Last) {
        match self.0.get_mut(key) {
            Some(known) if last.is_deleted && !known.has_existed => drop(self.0.remove(key)),
            Some(known) => *known = Last { has_existed: known.has_existed, ..last },
            None => drop(self.0.insert(key.into(), last)),
        }
    }

    pub(super) fn contains(&self, change: &Change) -> bool {
        self.0.get(&*change.key).is_some_and(|last| last.revision == change.revision)
    }

    /// Returns their revisions in order.
    pub(super) fn revisions(&self) -> Vec<i64> {
        let mut revisions: Vec<_> = self.0.values().map(|last| last.revision).collect();
        revisions.sort_unstable();
        revisions
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn apply(keys: &mut BTreeMap<u8, i64>, change: &Change) {
        keys.remove(&change.key[0]);
        keys.extend((!change.deleted).then_some((change.key[0], change.revision)));
    }

    proptest! {
        #[test]
        fn the_last_changes_give_the_same_keys_as_all(
            steps in prop::collection::vec((0..6_u8, any::<bool>()), 0..40),
            per_piece in 1..9_usize,
        ) {
            let mut replayed = BTreeMap::from([(0, 1), (1, 1)]);
            let (mut keys, mut changes, mut last) = (replayed.clone(), Vec::new(), LastChanges::default());
            for (revision, (key, deletes)) in (2..).zip(steps) {
                let (deleted, create_revision, version) =
                    if keys.contains_key(&key) { (deletes, 1, 2) } else { (false, revision, 1) };
                let key = vec![key].into();
                let change = Change { key, revision, deleted, create_revision, version, ..Change::default() };
                apply(&mut keys, &change);
                changes.push(change);
            }
            for piece in changes.chunks(per_piece) {
                let mut of_piece = LastChanges::default();
                for change in piece {
                    of_piece.add(change);
                }
                last.append(of_piece);
            }
            changes.iter().filter(|change| last.contains(change)).for_each(|change| apply(&mut replayed, change));
            prop_assert!(last.0.keys().all(|key| key[0] < 2 || keys.contains_key(&key[0])));
            prop_assert_eq!(replayed, keys);
        }
    }
}
