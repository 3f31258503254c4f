//! Following: this store repeats the changes of another one, revision for revision, until clients move over.
//!
//! It begins with a restore ([`crate::restore::RestoreMode::Follow`]). From then on the store takes no writes of
//! clients, because they would need revisions that belong to the changes of the followed store. For the same reason
//! it compacts only where that store is compacted, and ends no lease by itself.
//!
//! An older snapshot of the followed cluster is refused. So a reload from an etcd loads its snapshot twice,
//! first under the reserved id, which a new standby also follows until its first load.

use std::collections::{BTreeMap, BTreeSet};

use super::entry_run::EntryRun;
use crate::cluster_state::role::Role;
use crate::identity::Level;
use crate::key_index::prefix_limits::{Amount, Limit, LimitCommand, PrefixLimits};
use crate::lease::Granted;
use crate::limits;
use crate::refusal::Refusal;
use crate::restore::{Change, Portion, Repeat};
use crate::{Revision, State};

/// Checks that changes continue the history of `state`, whose leases and `granted` are there.
fn check(state: &State, granted: &BTreeMap<i64, i64>, changes: &[Change]) -> Result<(), Refusal> {
    let mut last = Revision::new(state.revision, 0);
    // Create revision and version of the keys that were changed; `None` for deleted ones.
    let mut keys: BTreeMap<&[u8], Option<(i64, i64)>> = BTreeMap::new();
    for change in changes {
        let Change { revision, tombstone, create, version, lease, ref key, .. } = *change;
        let follows = revision == Revision::new(last.main, last.sub + 1) && last.main > state.revision
            || revision == Revision::new(last.main.saturating_add(1), 0);
        let known = || state.index.at(key, i64::MAX).map(|found| (found.create, found.version));
        let before = keys.get(&key[..]).copied().unwrap_or_else(known);
        let now = before.map_or((revision.main, 1), |(create, version)| (create, version + 1));
        let is_sound = if tombstone { before.is_some() } else { now == (create, version) };
        let has_lease = lease == 0 || state.leases.get(lease).is_some() || granted.contains_key(&lease);
        if !follows || !is_sound || !has_lease || key.is_empty() {
            return Err(Refusal::NotContinued);
        }
        keys.insert(key, (!tombstone).then_some(now));
        last = revision;
    }
    Ok(())
}

/// Checks that one store can have all these limits.
fn check_limits(limits: &[Limit], level: Level) -> Result<(), Refusal> {
    let mut all = PrefixLimits::default();
    for limit in limits.iter().map(|limit| limit.at_level(level)) {
        if all.get(&limit.prefix).is_some() || all.check_new(&limit).is_err() {
            return Err(Refusal::RestoreDamaged);
        }
        all.insert(limit, Amount::default());
    }
    Ok(())
}

impl EntryRun<'_> {
    /// Repeats changes of the followed store. Those up to the revision of this store are there already.
    pub(crate) fn repeat(&mut self, repeat: &Repeat) -> Result<(), Refusal> {
        if self.state.following.is_none_or(|source| source.cluster != repeat.source) {
            return Err(Refusal::NotFollowing);
        }
        let before = self.state.revision;
        self.add_changes(repeat, limits::LEASES)?;
        // Only a successor that has opened has further changes.
        if self.state.revision > before && self.state.role() == Role::Demoted {
            self.begin_turn(Some(repeat.source), None);
        }
        Ok(())
    }

    /// Takes a portion that continues the last one.
    pub(super) fn take_portion(&mut self, portion: &Portion) -> Result<(), Refusal> {
        let (Some(followed), Some(now)) = (self.state.following, &self.state.conditions) else {
            return Err(Refusal::NotFollowing);
        };
        if now.succession.cursor == portion.next {
            return Ok(());
        }
        let source = portion.repeat.source;
        let is_of_source = source != 0 && [source, portion.predecessor].contains(&followed.cluster);
        if now.succession.cursor != portion.cursor || now.standby.is_halted || !is_of_source {
            return Err(Refusal::NotFollowing);
        }
        portion.accounts.iter().try_for_each(crate::auth::Accounts::check)?;
        portion.limits.as_deref().map_or(Ok(()), |all| check_limits(all, self.state.cluster.level))?;
        // The source limits its leases. Here, ended ones stay until the end of a backlog.
        self.state.leases.check_adoption(&portion.granted, usize::MAX)?;
        self.add_changes(&portion.repeat, usize::MAX)?;
        self.take_rest(portion);
        if followed.cluster != source || self.state.role() == Role::Demoted {
            self.begin_turn(Some(source), None);
        }
        self.edit_conditions(|conditions| {
            conditions.standby.add(portion.found);
            conditions.standby.is_outdated = false;
            let now = &mut conditions.succession;
            (now.cursor, now.handover, now.predecessor) =
                (portion.next, portion.handover, portion.predecessor);
            now.obstacle = None;
        });
        Ok(())
    }

    /// Takes the changes of a checked portion that have no revision.
    fn take_rest(&mut self, portion: &Portion) {
        self.adopt_leases(&portion.granted);
        if portion.has_all_leases {
            let all = self.state.leases.iter().map(|(id, _)| id);
            let ended: Vec<i64> = all.filter(|id| !portion.granted.contains_key(id)).collect();
            self.state.leases.end_keyless(ended.into_iter(), &mut self.leases);
        }
        if let Some(accounts) = &portion.accounts {
            let has_own_auth = self.state.succession().is_none_or(|now| !now.source_has_auth);
            self.auth_events.extend(self.state.auth.replace(accounts, has_own_auth, &mut self.auth));
            self.edit_succession(|now| now.source_has_auth = accounts.enabled);
            // It is part of the entry's result, so every version must set it.
            self.state.following.iter_mut().for_each(|source| source.auth_revision = accounts.revision);
        }
        if let Some(theirs) = &portion.limits {
            let (ours, kept) =
                (self.state.limits(), theirs.iter().map(|limit| &limit.prefix).collect::<BTreeSet<_>>());
            let removed = ours.iter().map(|(limit, _)| &limit.prefix).filter(|prefix| !kept.contains(prefix));
            let set = theirs.iter().map(|limit| limit.at_level(self.state.cluster.level));
            let set = set.filter(|limit| ours.get(&limit.prefix) != Some(limit));
            let commands: Vec<_> =
                removed.cloned().map(LimitCommand::Remove).chain(set.map(LimitCommand::Set)).collect();
            for command in commands {
                // `check_limits` has excluded every error.
                let _ = self.limit(&command);
            }
        }
    }

    fn adopt_leases(&mut self, leases: &BTreeMap<i64, i64>) {
        for (id, ttl) in leases {
            let granted = self.next_grant();
            self.state.leases.adopt(*id, *ttl, granted, &mut self.leases);
        }
    }

    fn add_changes(&mut self, repeat: &Repeat, most_leases: usize) -> Result<(), Refusal> {
        let known = repeat.changes.partition_point(|change| change.revision.main <= self.state.revision);
        let (known, changes) = repeat.changes.split_at(known);
        // A lease that only known changes name may have ended since.
        let mut old: BTreeSet<i64> = known.iter().map(|change| change.lease).collect();
        for change in changes {
            old.remove(&change.lease);
        }
        let leases = repeat.leases.iter().map(|(id, ttl)| (*id, *ttl));
        let mut leases: BTreeMap<i64, i64> = leases.filter(|(id, _)| !old.contains(id)).collect();
        // All checks come first, so that a refused command changes nothing.
        self.state.leases.check_adoption(&leases, most_leases)?;
        check(self.state, &leases, changes)?;
        // Notes never come with changes. A lease that does is one of the source, whatever its id.
        if repeat.changes.is_empty() {
            self.take_notes(&mut leases);
        }
        self.adopt_leases(&leases);
        for change in changes {
            self.repeat_change(change);
        }
        // One that still has keys ended after the changes that are known here.
        self.state.leases.end_keyless(repeat.ended_leases.iter().copied(), &mut self.leases);
        let Repeat { compacted: revision, .. } = *repeat;
        if (self.state.compacted.max(0) + 1..=self.state.revision).contains(&revision) {
            self.state.compact(revision)?;
        }
        Ok(())
    }

    /// Returns a grant that no other lease has: commands in an entry have lower positions.
    fn next_grant(&self) -> Granted {
        let (index, newest) = (self.at.index, self.state.leases.newest());
        let first = u32::try_from(limits::BATCH_REQUESTS).unwrap_or(u32::MAX);
        let position =
            if newest.index == index { newest.position.saturating_add(1).max(first) } else { first };
        Granted { index, position }
    }

    fn repeat_change(&mut self, change: &Change) {
        let Change { revision, ref key, .. } = *change;
        if change.tombstone {
            let has_existed = self.state.index.delete(key, revision);
            setstone_types::invariant!(has_existed, "a tombstone without its key");
        } else {
            self.state.index.put(key, revision, change.value.len());
        }
        self.state.leases.attach(key, change.lease);
        self.state.revision = revision.main;
        self.pending.push(change.clone());
    }
}
