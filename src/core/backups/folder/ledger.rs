//! Finds the changes of leases and users, which the history does not have. Pure.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::backups::snapshot::SmallItems;
use crate::core::mvcc::lease::Granted;
use crate::core::mvcc::{SavedState, State};
use crate::core::proto::changes::{Rest, Users};
use crate::core::proto::content::Lease;

/// Time to live in seconds of a lease that has ended already. The deletion of its keys follows in the chain.
const ENDED_TTL: i64 = 1;

/// Leases and users at the last look.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// Times to live by id.
    leases: BTreeMap<i64, i64>,
    newest: Granted,
    /// Auth revision and whether authentication is enabled; `None` before the first look.
    users: Option<(u64, bool)>,
}

impl Ledger {
    /// Returns what has changed since the last call. The first call returns everything.
    pub(crate) fn look(&mut self, state: &State) -> Rest {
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
                self.leases.extract_if(.., |id, _| existing.next_if_eq(id).is_none()).map(|(id, _)| id),
            );
        }
        let now = (auth.revision(), auth.is_enabled());
        let users = (self.users.replace(now) != Some(now)).then(|| Users {
            enabled: auth.is_enabled(),
            revision: auth.revision(),
            items: SmallItems::new(SavedState { auth: auth.clone(), ..SavedState::default() }).collect(),
        });
        Rest { is_whole, granted, ended, users }
    }

    /// Returns the leases that changes up to the last look name. Adds those that have ended to `rest`.
    pub(crate) fn named(&self, ids: &BTreeSet<i64>, rest: &mut Rest) -> Vec<Lease> {
        rest.ended.extend(ids.iter().filter(|id| !self.leases.contains_key(id)));
        ids.iter()
            .map(|id| Lease { id: *id, ttl: self.leases.get(id).copied().unwrap_or(ENDED_TTL) })
            .collect()
    }
}
