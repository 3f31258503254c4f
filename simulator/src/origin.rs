//! The store that some clusters follow: its history and its leases. Pure.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::history::{Action, Answer, Operation, Outcome, State};
use super::world::Dice;
use crate::mvcc::KeyValue;
use crate::mvcc::checks::fingerprint;
use crate::proto::content::item::Item as Kind;
use crate::proto::content::{Change, Item, Lease, Repeat};

/// Caller of the followed store's own writes in the history.
pub const CALLER: &str = "the origin";
/// Id of the followed store's cluster.
pub const SOURCE: u64 = 0x6f72_6967;
/// Lease ids begin here, above those of the clients that take leases.
const FIRST_LEASE: i64 = 1_000_000;
/// Maximum time to live of a lease in seconds.
const LONGEST_LEASE: u64 = 3;

/// A store that another one follows.
#[derive(Debug)]
pub struct Origin {
    dice: Dice,
    /// Number of keys without a lease.
    keys: u64,
    revision: i64,
    state: State,
    changes: Vec<Change>,
    /// Times to live of all leases that were ever granted, in seconds.
    granted: BTreeMap<i64, i64>,
    /// Leases that exist. Each has one key.
    leases: BTreeSet<i64>,
}

impl Origin {
    /// Returns an empty store.
    pub fn new(dice: Dice, keys: u64) -> Self {
        let (granted, leases) = (BTreeMap::new(), BTreeSet::new());
        Self { dice, keys, revision: 1, state: State::new(), changes: Vec::new(), granted, leases }
    }

    /// Returns the newest revision.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns the fingerprint of the keys at the newest revision.
    pub(super) fn fingerprint(&self) -> u64 {
        fingerprint::of_pairs(self.state.values())
    }

    /// Returns the leases that exist, with their times to live in seconds.
    pub fn leases(&self) -> BTreeMap<i64, i64> {
        self.granted.iter().filter(|(id, _)| self.leases.contains(id)).map(|(id, ttl)| (*id, *ttl)).collect()
    }

    /// Makes a revision. Returns what a client did for it, and its answer.
    pub fn write(&mut self) -> (Action, Answer) {
        self.revision += 1;
        let (key, value) = (self.key(), Bytes::from(format!("origin.{}", self.revision)));
        let leases: Vec<i64> = self.leases.iter().copied().collect();
        match (self.dice.below(10), self.dice.pick(&leases)) {
            (0 | 1, _) if self.state.contains_key(&key) => self.delete(key),
            (2 | 3, _) => {
                let id = FIRST_LEASE + self.revision;
                self.granted.insert(id, self.dice.within(1, LONGEST_LEASE) as i64);
                self.leases.insert(id);
                let key = Bytes::from(format!("l{id}"));
                let previous = self.put(0, &key, &value, id);
                (Action::PutOn(key, value, id), Answer::Previous(previous))
            }
            // The lease ends, and takes its key along.
            (4, Some(id)) => {
                self.leases.remove(id);
                self.delete(format!("l{id}").into())
            }
            (5, _) if self.keys > 1 => {
                let mut pairs = vec![(key, value)];
                while let [(first, value)] = &pairs[..] {
                    let other = self.key();
                    if other != *first {
                        let value = [value, &b".too"[..]].concat().into();
                        pairs.push((other, value));
                    }
                }
                for (sub, (key, value)) in (0..).zip(&pairs) {
                    self.put(sub, key, value, 0);
                }
                (Action::PutAll(pairs), Answer::Written)
            }
            _ => {
                let previous = self.put(0, &key, &value, 0);
                (Action::Put(key, value), Answer::Previous(previous))
            }
        }
    }

    fn key(&self) -> Bytes {
        format!("k{}", self.dice.below(self.keys)).into()
    }

    fn put(&mut self, sub: i64, key: &Bytes, value: &Bytes, lease: i64) -> Option<KeyValue> {
        let previous = self.state.remove(key);
        let kv = KeyValue {
            key: key.clone(),
            value: value.clone(),
            create_revision: previous.as_ref().map_or(self.revision, |old| old.create_revision),
            mod_revision: self.revision,
            version: previous.as_ref().map_or(1, |old| old.version + 1),
            lease,
        };
        self.changes.push(Change {
            revision: self.revision,
            sub,
            deleted: false,
            create_revision: kv.create_revision,
            version: kv.version,
            lease,
            key: key.clone(),
            value: value.clone(),
        });
        self.state.insert(key.clone(), kv);
        previous
    }

    fn delete(&mut self, key: Bytes) -> (Action, Answer) {
        let previous = self.state.remove(&key);
        let change = Change { revision: self.revision, deleted: true, key: key.clone(), ..Change::default() };
        self.changes.push(change);
        (Action::Delete(key), Answer::Previous(previous))
    }

    /// Returns the whole content, as a restore takes it.
    pub fn content(&self) -> Vec<Item> {
        items(self.leases(), &self.changes)
    }

    /// Returns the changes of a number of revisions after one, with the leases that they name.
    pub fn after(&self, revision: i64, count: i64) -> Repeat {
        let of = |revision: i64| self.changes.partition_point(|change| change.revision <= revision);
        let changes = self.changes.get(of(revision)..of(revision + count)).unwrap_or_default();
        let ttl = |change: &Change| Some((change.lease, *self.granted.get(&change.lease)?));
        let leases = changes.iter().filter_map(ttl).collect();
        Repeat { source: SOURCE, items: items(leases, changes), ..Repeat::default() }
    }

    /// Returns what makes these leases of a follower equal to those that exist; `None` if they are.
    pub fn compare_leases(&self, known: &BTreeSet<i64>) -> Option<Repeat> {
        let ended_leases = known.difference(&self.leases).copied().collect();
        let items = items(self.leases(), &[]);
        (*known != self.leases).then(|| Repeat { source: SOURCE, items, ended_leases, ..Repeat::default() })
    }
}

fn items(leases: BTreeMap<i64, i64>, changes: &[Change]) -> Vec<Item> {
    let leases = leases.into_iter().map(|(id, ttl)| Kind::Lease(Lease { id, ttl }));
    leases.chain(changes.iter().cloned().map(Kind::Change)).map(Item::from).collect()
}

/// Returns a complaint about each change that clients were told they made, although the store followed another one.
/// `operations` are those until then.
pub fn accepted(operations: &[Operation]) -> Vec<String> {
    let changes = |operation: &&Operation| {
        operation.caller != CALLER
            && (operation.action.writes() || matches!(operation.action, Action::Compact(_)))
    };
    let is_done = |operation: &&Operation| matches!(operation.outcome, Outcome::Done { .. });
    let wrong = operations.iter().filter(changes).filter(is_done);
    wrong.map(|operation| format!("FOLLOW: {operation}, although the store follows another one")).collect()
}
