//! Checks that leases keep their promises: none expires early, and each ends at one revision everywhere, with
//! all its keys. Pure.
//!
//! A promise is an answer that a lease lives for some seconds. It counts from the time of the request,
//! because the cluster cannot have started the lease before. All times are simulated milliseconds.

use std::collections::{BTreeMap, BTreeSet};

use super::history::State;

/// End of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    /// Index of the entry that ended the lease.
    pub index: u64,
    /// Revision of the store after the entry.
    pub revision: i64,
    /// Whether keys were deleted with the lease.
    pub moved: bool,
    /// Whether the lease expired; otherwise a client revoked it.
    pub expired: bool,
}

/// Promises and ends of all leases. No id is granted twice.
#[derive(Debug, Default)]
pub struct Ledger {
    /// Time until which each lease must live.
    promised: BTreeMap<i64, u64>,
    /// End of each lease, with the time when the first member applied it.
    ended: BTreeMap<i64, (End, u64)>,
    /// A new history has begun, and its leases are not checked.
    closed: bool,
    /// The store follows another one, which decides about leases.
    follows: bool,
    wrong: Vec<String>,
}

impl Ledger {
    /// Starts a new history after all disks were restored from older copies. Leases of the old time end again
    /// in it.
    pub fn begins_anew(&mut self) {
        self.closed = true;
    }

    /// Notes whether the store follows another one. Meanwhile, it must not grant, renew or expire any lease.
    pub fn follows(&mut self, follows: bool) {
        self.follows = follows;
    }

    /// Notes an answer that a lease lives for `ttl` seconds. The client sent the request at `asked`.
    pub fn promised(&mut self, lease: i64, asked: u64, ttl: i64) {
        if self.follows {
            self.wrong.push(format!("FOLLOW: a client got lease {lease}, and the store follows another one"));
        }
        let until = asked + 1_000 * u64::try_from(ttl).unwrap_or_default();
        let known = self.promised.entry(lease).or_default();
        *known = until.max(*known);
        self.compare(lease);
    }

    /// Notes an answer that a lease does not exist.
    pub fn said_to_be_gone(&mut self, lease: i64) {
        if !self.ended.contains_key(&lease) {
            self.wrong.push(format!("a member reports lease {lease} as gone, but it has not ended"));
        }
    }

    /// Notes that a member applied the end of a lease at `now`.
    pub fn ended(&mut self, lease: i64, end: End, now: u64) {
        if self.closed {
            return;
        }
        if self.follows && end.expired {
            self.wrong.push(format!("FOLLOW: lease {lease} expired, and the store follows another one"));
        }
        let (known, _) = *self.ended.entry(lease).or_insert((end, now));
        if known != end {
            self.wrong.push(format!(
                "lease {lease} ended with {known:?} on one member, and with {end:?} on another"
            ));
        }
        self.compare(lease);
    }

    fn compare(&mut self, lease: i64) {
        let (Some(until), Some((end, at))) = (self.promised.get(&lease), self.ended.get(&lease)) else {
            return;
        };
        if end.expired && at < until {
            self.wrong.push(format!("EARLY: lease {lease} was promised until {until}, but expired at {at}"));
        }
    }

    /// Returns the leases that took keys along, by revision.
    pub fn revisions(&self) -> BTreeMap<i64, BTreeSet<i64>> {
        let mut all: BTreeMap<i64, BTreeSet<i64>> = BTreeMap::new();
        for (lease, (end, _)) in self.ended.iter().filter(|(_, (end, _))| end.moved) {
            all.entry(end.revision).or_default().insert(*lease);
        }
        all
    }

    /// Returns the number of ended leases, and how many of them expired.
    pub fn counts(&self) -> [(&'static str, u64); 2] {
        let expired = self.ended.values().filter(|(end, _)| end.expired).count();
        [("leases ended", self.ended.len() as u64), ("leases expired", expired as u64)]
    }

    /// Returns all violations, including keys that are attached to a lease after its end.
    pub fn check(&self, states: &BTreeMap<i64, State>) -> Vec<String> {
        let mut wrong = self.wrong.clone();
        for (revision, state) in states {
            for (key, kv) in state.iter().filter(|(_, kv)| kv.lease != 0) {
                if self.ended.get(&kv.lease).is_some_and(|(end, _)| end.revision <= *revision) {
                    wrong.push(format!(
                        "at revision {revision} {key:?} is attached to lease {}, which has ended",
                        kv.lease
                    ));
                }
            }
        }
        wrong
    }

    /// Returns the violations that were noticed during the run.
    pub fn wrong(&self) -> &[String] {
        &self.wrong
    }
}
