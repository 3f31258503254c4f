//! Execution of a restore ([`crate::restore`]). The content that is being restored is a [`State`] of its own,
//! whose cluster state is unused.
//!
//! | File | Contents |
//! |---|---|
//! | `mod` | the items of the content |
//! | `run` | the commands |
//! | `sweep` | removal of replaced and abandoned contents from the engine, in bounded steps |

mod run;
mod sweep;

use std::collections::BTreeMap;

use bytes::Bytes;

pub(crate) use self::run::Restored;
use crate::auth::{AuthCommand, Permission, TouchedAuth, User};
use crate::identity::Level;
use crate::key_index::prefix_limits::Limit;
use crate::lease::{Granted, Lease, MAX_TTL};
use crate::limits;
use crate::persistence::small;
use crate::records::record;
use crate::records::tally::Tally;
use crate::refusal::Refusal;
use crate::restore::{Change, RestoreHead, RestoreItem, RestoreMode, Source, digest};
use crate::state::{NEVER, Progress, Restoring, Staged};
use crate::{Changes, Frames, Revision, State};

/// Highest revision of a backup. It leaves room for the revisions that follow.
const HIGHEST: i64 = i64::MAX / 2;

impl Staged {
    /// Opens a restore. `revision` is that of the store. Returns the changes to write with it.
    pub fn begin(mut restoring: Restoring, revision: i64) -> Result<(Self, Changes), Refusal> {
        let RestoreHead { revision: saved, compacted, auth_revision, .. } = restoring.head;
        let is_sound = (Revision::EMPTY_STORE..=HIGHEST).contains(&saved)
            && (0..=saved).contains(&compacted)
            && auth_revision <= HIGHEST as u64;
        if !is_sound {
            return Err(Refusal::RestoreDamaged);
        }
        let mut content = State { area: restoring.area, ..State::new() };
        let mut changes = Changes::default();
        match restoring.mode {
            RestoreMode::Rewrite => {
                restoring.target = revision.max(saved).saturating_add(i64::from(limits::RECOVERY_REVISIONS));
                content.compacted = restoring.target;
                // Nothing in the area is dead.
                let (done, target) = (restoring.target, restoring.target);
                content.progress = Progress { done, target, cursor: Revision::default() };
                changes.puts.push(small::progress(&content.progress));
            }
            RestoreMode::Exact | RestoreMode::Follow(_) => {
                restoring.target = saved;
                content.compacted = if compacted == 0 { NEVER } else { compacted };
            }
        }
        if let RestoreMode::Follow(cluster) = restoring.mode {
            let source = Source { cluster, auth_revision };
            content.following = Some(source);
            changes.puts.push(small::following(source));
        }
        if content.compacted != NEVER {
            changes.puts.push(small::compacted(content.compacted));
        }
        restoring.area.place(&mut changes);
        Ok((Self { restoring, content, last: Revision::default(), unleased: BTreeMap::new() }, changes))
    }

    /// Adds the items of a piece in the log entry `index`, at the cluster's `level`. Returns the changes to write.
    ///
    /// # Errors
    /// The reason why the content cannot be restored. The caller must abandon the restore.
    pub fn add(
        &mut self,
        index: u64,
        level: Level,
        items: &[RestoreItem],
        frames: &Frames,
    ) -> Result<Changes, Refusal> {
        let (mut small, mut changes) = (Vec::new(), Changes::default());
        let (mut auth, mut entries) = (TouchedAuth::default(), Vec::new());
        for item in items {
            self.restoring.digest = digest(self.restoring.digest, item);
            match item {
                RestoreItem::Lease { id, ttl } => small.push(self.add_lease(*id, *ttl, index)?),
                RestoreItem::Limit(limit) => small.push(self.add_limit(limit.at_level(level))?),
                RestoreItem::Role(name, permissions) => self.add_role(name, permissions, &mut auth)?,
                RestoreItem::User(name, user) => self.add_user(name, user, &mut auth)?,
                RestoreItem::Change(change) => entries.push(self.add_change(change)?),
            }
        }
        let saved = record::encode(&entries, frames, &mut changes.puts, &mut Vec::new());
        self.content.history_bytes += changes.size() + saved;
        self.content.saved_bytes += saved;
        self.content.history_tally += entries.iter().map(Tally::of_change).sum();
        self.content.auth_tally += self.content.auth.tally_change(&auth);
        changes.puts.append(&mut small);
        auth.forget_status();
        self.content.auth.write(&auth, &mut changes);
        self.restoring.area.place(&mut changes);
        self.restoring.pieces += 1;
        Ok(changes)
    }

    fn add_lease(&mut self, id: i64, ttl: i64, index: u64) -> Result<(Bytes, Bytes), Refusal> {
        let leases = &mut self.content.leases;
        if id == 0 || ttl > MAX_TTL || leases.get(id).is_some() {
            return Err(Refusal::RestoreDamaged);
        }
        if leases.len() >= limits::LEASES {
            return Err(Refusal::TooManyLeases);
        }
        // No other lease has this grant: commands in an entry have lower positions.
        let position = u32::try_from(limits::BATCH_REQUESTS + leases.len()).unwrap_or(u32::MAX);
        let lease = Lease::new(Granted { index, position }, ttl.max(1), 0);
        let item = small::lease(id, &lease);
        leases.load(id, lease);
        Ok(item)
    }

    fn add_limit(&mut self, limit: Limit) -> Result<(Bytes, Bytes), Refusal> {
        let index = &mut self.content.index;
        if index.limits().get(&limit.prefix).is_some() || index.limits().check_new(&limit).is_err() {
            return Err(Refusal::RestoreDamaged);
        }
        let item = small::limit(&limit);
        index.set_limit(limit);
        Ok(item)
    }

    fn add_role(
        &mut self,
        name: &str,
        permissions: &[Permission],
        touched: &mut TouchedAuth,
    ) -> Result<(), Refusal> {
        let auth = &mut self.content.auth;
        auth.apply(&AuthCommand::RoleAdd { name: name.into() }, 0, touched)?;
        for permission in permissions.iter().cloned() {
            auth.apply(&AuthCommand::RoleGrantPermission { name: name.into(), permission }, 0, touched)?;
        }
        Ok(())
    }

    fn add_user(&mut self, name: &str, user: &User, touched: &mut TouchedAuth) -> Result<(), Refusal> {
        let (auth, password) = (&mut self.content.auth, user.password.clone());
        auth.apply(&AuthCommand::UserAdd { name: name.into(), password }, 0, touched)?;
        for role in &user.roles {
            auth.apply(&AuthCommand::UserGrantRole { name: name.into(), role: role.clone() }, 0, touched)?;
        }
        Ok(())
    }

    /// Adds a change to the index and returns it as it is written.
    fn add_change(&mut self, change: &Change) -> Result<Change, Refusal> {
        let Restoring { mode, head, target, .. } = self.restoring;
        let mut entry = if change.tombstone {
            let (revision, key) = (change.revision, change.key.clone());
            Change { revision, key, tombstone: true, ..Change::default() }
        } else {
            change.clone()
        };
        let main = entry.revision.main;
        let is_written = (1..=main).contains(&entry.create) && (1..i64::MAX).contains(&entry.version);
        if entry.key.is_empty() || main > head.revision || !(entry.tombstone || is_written) {
            return Err(Refusal::RestoreDamaged);
        }
        if mode == RestoreMode::Rewrite {
            if entry.tombstone || self.content.index.last_at(&entry.key, i64::MAX).is_some() {
                return Err(Refusal::RestoreDamaged);
            }
            let sub = if self.last.main == target { self.last.sub + 1 } else { 0 };
            entry.revision = Revision::new(target, sub);
            entry.version += 1;
        }
        self.content.learn(self.last, &entry, entry.value.len()).map_err(|_| Refusal::RestoreDamaged)?;
        self.last = entry.revision;
        let leases = &mut self.content.leases;
        leases.attach(&entry.key, 0);
        self.unleased.remove(&entry.key);
        if leases.get(entry.lease).is_some() {
            leases.attach(&entry.key, entry.lease);
        } else if entry.lease != 0 {
            // Sound if a later change names another lease or none.
            self.unleased.insert(Bytes::copy_from_slice(&entry.key), entry.lease);
        }
        Ok(entry)
    }

    /// Checks that the content is complete and sound. `auth_revision` is that of the present content.
    pub fn complete(&mut self, pieces: u64, digest: u32, auth_revision: u64) -> Result<(), Refusal> {
        if (self.restoring.pieces, self.restoring.digest) != (pieces, digest) {
            return Err(Refusal::RestoreIncomplete);
        }
        let Restoring { head, target, .. } = self.restoring;
        let content = &mut self.content;
        content.revision = self.last.main.max(content.compacted).max(Revision::EMPTY_STORE);
        if content.revision != target || !self.unleased.is_empty() {
            return Err(Refusal::RestoreDamaged);
        }
        // Above both, so that no token of either content is valid.
        let auth_revision = auth_revision.max(head.auth_revision).saturating_add(1);
        content.auth.restored(head.auth_enabled, auth_revision)
    }
}
