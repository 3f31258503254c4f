//! Leases, and the keys attached to them. The remaining time of a lease is not part of the state, because the
//! state machine has no clock. The leader keeps it in memory: `raft::lease_timers::lease_book` decides when a lease
//! expires, and `raft::leases::lease_keeper` proposes that as a [`LeaseCommand`].
//!
//! Invariants:
//! * Every existing key is attached to the lease that its newest version names, and that lease exists. This
//!   holds because a lease and its keys are deleted in one entry. The engine therefore stores only a lease's
//!   own numbers. Loading derives the attached keys from the history, and treats a key whose lease is missing
//!   as damage.
//! * Only the leader of a term expires or checkpoints leases, and only through entries of that term. A
//!   command of another term changes nothing, even if another member forwards it late. So a deposed leader
//!   cannot end a lease that a later leader has promised to keep. A leader promises nothing before it has
//!   applied the first entry of its term, and all entries of earlier terms precede that entry.
//! * The leader's decisions name the grant that they are about, because an id that was revoked and granted
//!   again is another lease.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::dense_map::DenseMap;
use super::records::tally::Tally;
use super::refusal::Refusal;
use super::reply::Outcome;
use crate::limits;

/// Maximum time to live in seconds: etcd's `MaxLeaseTTL`.
pub const MAX_TTL: i64 = 9_000_000_000;

/// Change of leases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseCommand {
    /// Grants a lease.
    Grant {
        /// Id of the lease; not 0.
        id: i64,
        /// Time to live in seconds, at least 1.
        ttl: i64,
    },
    /// Revokes a lease at a client's request, and deletes its keys.
    Revoke {
        /// Id of the lease.
        id: i64,
    },
    /// Ends expired leases and deletes their keys, at one revision.
    Expire {
        /// Term of the leader that decided this.
        term: u64,
        /// Ids and grants of the leases.
        leases: Vec<(i64, Granted)>,
    },
    /// Records the remaining time of leases for the next leader.
    Checkpoint {
        /// Term of the leader that decided this.
        term: u64,
        /// Ids and grants of the leases, with the remaining seconds of each; 0 for the full time to live.
        remaining: Vec<(i64, Granted, i64)>,
    },
}

/// Identifies one grant of a lease id, by the position of the command in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Granted {
    /// Index of the log entry.
    pub index: u64,
    /// Position of the command in the entry.
    pub position: u32,
}

/// An attached key, shared by both maps.
type Name = Arc<[u8]>;

/// Memory of a lease in bytes: its entries in two maps here, and in two maps of the leader's timers. Every member counts
/// the timers, because it may become the leader.
const LEASE_BYTES: u64 = 176;
/// Memory of an attached key's entry in [`Leases::keys`].
const KEY_BYTES: u64 = 32;
/// The counters of a [`Name`], and the allocator's header.
const NAME_BYTES: u64 = 24;
/// Memory of a set of keys: its first node, and each entry in nodes that are half full.
const SET_BYTES: (u64, u64) = (176, 32);

fn memory_of_name(key: &[u8]) -> u64 {
    KEY_BYTES + (NAME_BYTES + key.len() as u64).next_multiple_of(16)
}

/// The keys of a lease. Most leases have one, for which a set would take 200 bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Keys {
    One(Name),
    /// No key, or at least two. The box keeps the type two words long.
    #[allow(clippy::box_collection)]
    Other(Option<Box<BTreeSet<Name>>>),
}

impl Default for Keys {
    fn default() -> Self {
        Self::Other(None)
    }
}

impl Keys {
    fn iter(&self) -> impl Iterator<Item = &Name> {
        let (one, set) = match self {
            Self::One(name) => (Some(name), None),
            Self::Other(set) => (None, set.as_deref()),
        };
        one.into_iter().chain(set.into_iter().flatten())
    }

    fn len(&self) -> usize {
        match self {
            Self::One(_) => 1,
            Self::Other(set) => set.as_ref().map_or(0, |set| set.len()),
        }
    }

    /// Returns the memory of the set in bytes, without the names.
    fn memory(&self) -> u64 {
        if self.len() < 2 { 0 } else { SET_BYTES.0 + SET_BYTES.1 * self.len() as u64 }
    }

    /// Adds a key that is not there.
    fn insert(&mut self, name: Name) {
        match self {
            Self::Other(None) => *self = Self::One(name),
            Self::One(first) => *self = Self::Other(Some(BTreeSet::from([first.clone(), name]).into())),
            Self::Other(Some(set)) => drop(set.insert(name)),
        }
    }

    /// Removes a key that is there.
    fn remove(&mut self, key: &[u8]) {
        let Self::Other(Some(set)) = self else {
            *self = Self::default();
            return;
        };
        set.remove(key);
        if set.len() == 1
            && let Some(last) = set.pop_first()
        {
            *self = Self::One(last);
        }
    }
}

/// A granted lease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lease {
    /// Grant that created the lease.
    pub granted: Granted,
    /// Time to live in seconds.
    pub ttl: i64,
    /// Remaining seconds, as recorded by a leader; 0 for the full time to live.
    pub remaining: i64,
    keys: Keys,
}

impl Lease {
    pub(super) fn new(granted: Granted, ttl: i64, remaining: i64) -> Self {
        Self { granted, ttl, remaining, keys: Keys::default() }
    }

    /// Returns the attached keys in order.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.iter().map(AsRef::as_ref)
    }

    /// Returns the number of attached keys.
    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// Returns the remaining seconds that a new leader assumes.
    pub fn seconds_left(&self) -> i64 {
        if self.remaining > 0 { self.remaining.min(self.ttl) } else { self.ttl }
    }
}

/// All granted leases.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leases {
    known: DenseMap<i64, Lease>,
    grants: DenseMap<Granted, i64>,
    /// Lease of each attached key.
    keys: DenseMap<Name, i64>,
    /// Memory of the attached keys and their sets, in bytes.
    key_memory: u64,
    tally: Tally,
}

impl Leases {
    /// Returns the lease with this id.
    pub fn get(&self, id: i64) -> Option<&Lease> {
        self.known.get(&id)
    }

    /// Returns all leases, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = (i64, &Lease)> {
        self.known.iter().map(|(id, lease)| (*id, lease))
    }

    /// Returns the leases that were granted after `granted`, in the order of their grants.
    pub fn granted_after(&self, granted: Granted) -> impl Iterator<Item = (i64, &Lease)> {
        self.grants.after(granted).filter_map(|(_, id)| Some((*id, self.known.get(id)?)))
    }

    /// Returns the newest grant whose lease still exists.
    pub fn newest(&self) -> Granted {
        self.grants.last_key().copied().unwrap_or_default()
    }

    /// Returns the number of leases.
    pub fn len(&self) -> usize {
        self.known.len()
    }

    /// Returns whether there is no lease.
    pub fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// Returns the number of attached keys of all leases.
    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// Returns an estimate of the memory of the leases, their timers and their copies of keys, in bytes.
    pub fn memory(&self) -> u64 {
        LEASE_BYTES * self.len() as u64 + self.key_memory
    }

    /// Returns the tally of all leases.
    pub(super) fn tally(&self) -> Tally {
        self.tally
    }

    /// Returns the lease to which `key` is attached, or 0.
    pub(super) fn of_key(&self, key: &[u8]) -> i64 {
        self.keys.get(key).copied().unwrap_or(0)
    }

    /// Attaches `key` to `lease` instead of its present lease; 0 detaches it.
    pub(super) fn attach(&mut self, key: &[u8], lease: i64) {
        let before = self.of_key(key);
        if before == lease {
            return;
        }
        if let Some(old) = self.known.get_mut(&before).filter(|_| before != 0) {
            self.key_memory -= old.keys.memory() + memory_of_name(key);
            old.keys.remove(key);
            self.key_memory += old.keys.memory();
            self.keys.remove(key);
        }
        if lease != 0 {
            self.add_key(key.into(), lease);
        }
    }

    /// Attaches a key that has no lease. Returns whether the lease exists.
    fn add_key(&mut self, name: Name, id: i64) -> bool {
        let Some(lease) = self.known.get_mut(&id) else { return false };
        self.key_memory -= lease.keys.memory();
        lease.keys.insert(name.clone());
        self.key_memory += lease.keys.memory() + memory_of_name(&name);
        self.keys.insert(name, id);
        true
    }

    /// Restores a lease that was read from the engine.
    pub(super) fn load(&mut self, id: i64, lease: Lease) {
        self.tally += Tally::of_lease(id, lease.ttl);
        self.grants.insert(lease.granted, id);
        self.known.insert(id, lease);
    }

    fn remove(&mut self, id: i64) -> Option<Lease> {
        let lease = self.known.remove(&id)?;
        self.grants.remove(&lease.granted);
        self.tally -= Tally::of_lease(id, lease.ttl);
        Some(lease)
    }
}

/// Leases that the running entry changes, and whether each existed before.
pub(super) type TouchedLeases = BTreeMap<i64, bool>;

/// Result of a lease command.
pub(super) struct Done {
    pub(super) outcome: Outcome,
    /// Keys that the caller must delete, in order.
    pub(super) keys: BTreeSet<Name>,
}

impl Leases {
    /// Applies a command of an entry of `term`, at the position `granted`. The returned keys belonged to
    /// ended leases. They are still in the index, and the caller must delete them.
    pub(super) fn apply(
        &mut self,
        command: &LeaseCommand,
        term: u64,
        granted: Granted,
        touched: &mut TouchedLeases,
    ) -> Result<Done, Refusal> {
        let mut done = Done { outcome: Outcome::Lease, keys: BTreeSet::new() };
        match command {
            LeaseCommand::Grant { id, ttl } => {
                self.grant(*id, *ttl, granted, touched)?;
                done.outcome = Outcome::Granted { id: *id, ttl: *ttl };
            }
            LeaseCommand::Revoke { id } => {
                if !self.known.contains_key(id) {
                    return Err(Refusal::LeaseNotFound);
                }
                self.end(*id, touched, &mut done.keys);
            }
            LeaseCommand::Expire { term: decided, leases } => {
                if *decided != term {
                    return Ok(done);
                }
                for (id, granted) in leases {
                    if self.known.get(id).is_some_and(|lease| lease.granted == *granted) {
                        self.end(*id, touched, &mut done.keys);
                    }
                }
            }
            LeaseCommand::Checkpoint { term: decided, remaining } => {
                if *decided != term {
                    return Ok(done);
                }
                for (id, granted, seconds) in remaining {
                    let found = self.known.get_mut(id).filter(|lease| lease.granted == *granted);
                    if let Some(lease) = found.filter(|lease| lease.remaining != *seconds) {
                        lease.remaining = (*seconds).max(0);
                        touched.entry(*id).or_insert(true);
                    }
                }
            }
        }
        Ok(done)
    }

    fn grant(
        &mut self,
        id: i64,
        ttl: i64,
        granted: Granted,
        touched: &mut TouchedLeases,
    ) -> Result<(), Refusal> {
        check_grant(id, ttl)?;
        if self.known.contains_key(&id) {
            return Err(Refusal::LeaseExists);
        }
        if self.known.len() >= limits::LEASES {
            return Err(Refusal::TooManyLeases);
        }
        self.load(id, Lease::new(granted, ttl.max(1), 0));
        touched.entry(id).or_insert(false);
        Ok(())
    }

    /// Checks that [`Self::adopt`] can take leases of the followed store, which are given with their times to live, and
    /// that there are not more than `most` afterwards.
    pub(super) fn check_adoption(&self, leases: &BTreeMap<i64, i64>, most: usize) -> Result<(), Refusal> {
        leases.iter().try_for_each(|(id, ttl)| check_grant(*id, *ttl))?;
        let unknown = leases.keys().filter(|id| !self.known.contains_key(id)).count();
        if unknown > 0 && self.known.len() + unknown > most {
            return Err(Refusal::TooManyLeases);
        }
        Ok(())
    }

    /// Grants a lease of the followed store. If it is there, it gets the time to live.
    pub(super) fn adopt(&mut self, id: i64, ttl: i64, granted: Granted, touched: &mut TouchedLeases) {
        let ttl = ttl.max(1);
        match self.known.get_mut(&id) {
            Some(lease) if lease.ttl == ttl => {}
            Some(lease) => {
                self.tally -= Tally::of_lease(id, lease.ttl);
                self.tally += Tally::of_lease(id, ttl);
                (lease.ttl, lease.remaining) = (ttl, 0);
                touched.entry(id).or_insert(true);
            }
            None => {
                self.load(id, Lease::new(granted, ttl, 0));
                touched.entry(id).or_insert(false);
            }
        }
    }

    /// Gives every lease its full time when its timer next starts.
    pub(super) fn clear_checkpoints(&mut self, touched: &mut TouchedLeases) {
        for (id, lease) in self.known.iter_mut().filter(|(_, lease)| lease.remaining != 0) {
            lease.remaining = 0;
            touched.entry(*id).or_insert(true);
        }
    }

    /// Ends those of these leases that exist and have no keys.
    pub(super) fn end_keyless(&mut self, ids: impl Iterator<Item = i64>, touched: &mut TouchedLeases) {
        for id in ids {
            if self.get(id).is_some_and(|lease| lease.key_count() == 0) {
                self.end(id, touched, &mut BTreeSet::new());
            }
        }
    }

    fn end(&mut self, id: i64, touched: &mut TouchedLeases, keys: &mut BTreeSet<Name>) {
        let Some(lease) = self.remove(id) else { return };
        touched.entry(id).or_insert(true);
        self.key_memory -= lease.keys.memory();
        for key in lease.keys.iter() {
            self.keys.remove(key);
            self.key_memory -= memory_of_name(key);
            keys.insert(key.clone());
        }
    }
}

fn check_grant(id: i64, ttl: i64) -> Result<(), Refusal> {
    if id == 0 {
        return Err(Refusal::LeaseNotFound);
    }
    if ttl > MAX_TTL { Err(Refusal::LeaseTtlTooLarge) } else { Ok(()) }
}

/// Lease that the newest version of each key names. Used while loading.
#[derive(Default)]
pub(super) struct KeyLeases(DenseMap<Name, i64>);

impl KeyLeases {
    /// Records that the newest version of `key` names `lease`; 0 if it names none or the key is deleted.
    pub(super) fn set(&mut self, key: &Bytes, lease: i64) {
        if lease != 0 {
            self.0.insert(key[..].into(), lease);
        } else {
            self.0.remove(&key[..]);
        }
    }

    /// Attaches every key to the lease that it names. Returns the keys whose lease does not exist.
    pub(super) fn attach_all(self, leases: &mut Leases) -> BTreeMap<Bytes, i64> {
        let mut unknown = BTreeMap::new();
        for (key, lease) in self.0.into_entries() {
            if !leases.add_key(key.clone(), lease) {
                unknown.insert(Bytes::copy_from_slice(&key), lease);
            }
        }
        unknown
    }
}
