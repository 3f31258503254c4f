//! Finds the changes of leases, users and limits, which the history does not have. Pure.
//!
//! A lease that was granted and ended between two looks has an unknown TTL. If a restored key needs it, it gets one
//! second.

use std::collections::BTreeMap;

use crate::mvcc::lease::Granted;
use crate::mvcc::{SavedState, State, Tally};
use crate::proto::changes::{Limit, Limits, Rest, Users};
use crate::proto::content::Lease;
use crate::snapshot::SmallItems;

/// Leases and users at the last look.
#[derive(Debug, Default)]
pub struct Ledger {
    /// Times to live by id.
    leases: BTreeMap<i64, i64>,
    newest: Granted,
    /// Auth revision and whether authentication is enabled; `None` before the first look.
    users: Option<(u64, bool)>,
    /// The tallies of the limits, and of their names.
    limits: (Tally, Tally),
}

impl Ledger {
    /// Returns what has changed since the last call, and the leases that have ended. The first call returns everything.
    pub fn look(&mut self, state: &State) -> (Rest, Vec<Lease>) {
        let (leases, auth) = (state.leases(), state.auth());
        let is_whole = self.users.is_none();
        let granted: Vec<Lease> = if is_whole {
            leases.iter().map(|(id, lease)| Lease { id, ttl: lease.ttl }).collect()
        } else {
            leases.granted_after(self.newest).map(|(id, lease)| Lease { id, ttl: lease.ttl }).collect()
        };
        self.newest = self.newest.max(leases.newest());
        self.leases.extend(granted.iter().map(|lease| (lease.id, lease.ttl)));
        let mut ended = Vec::new();
        if self.leases.len() > leases.len() {
            // Both are ordered by id, and the ledger has every lease of the state.
            let mut existing = leases.iter().map(|(id, _)| id).peekable();
            ended.extend(
                self.leases
                    .extract_if(.., |id, _| existing.next_if_eq(id).is_none())
                    .map(|(id, ttl)| Lease { id, ttl }),
            );
        }
        let now = (auth.revision(), auth.is_enabled());
        let users = (self.users.replace(now) != Some(now)).then(|| Users {
            enabled: auth.is_enabled(),
            revision: auth.revision(),
            items: SmallItems::new(SavedState { auth: auth.clone(), ..SavedState::default() }).collect(),
        });
        let tallies = (state.limits().tally(), state.limits().tally_of_names());
        let known = std::mem::replace(&mut self.limits, tallies);
        let has_changed = if is_whole { !state.limits().is_empty() } else { known != self.limits };
        let limits = state.limits().iter().map(|(limit, _)| Limit {
            prefix: limit.prefix.clone(),
            keys: limit.most.keys,
            bytes: limit.most.bytes,
            name: limit.name.clone(),
        });
        let limits = has_changed.then(|| Limits { limits: limits.collect() });
        (
            Rest { is_whole, granted, ended: ended.iter().map(|lease| lease.id).collect(), users, limits },
            ended,
        )
    }

    /// Makes the next look return everything.
    pub(super) fn repeat(&mut self) {
        self.users = None;
    }

    pub fn ttl(&self, id: i64) -> Option<i64> {
        self.leases.get(&id).copied()
    }
}
