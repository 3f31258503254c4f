//! Setstone's snapshots as the content of a store: saved files, and the snapshots of a member.

use std::collections::VecDeque;
use std::path::Path;

use bytes::Bytes;

use super::{BackupError, Content, item_of_limit};
use crate::env::Files;
use crate::mvcc::auth::{Auth, Permission, User};
use crate::mvcc::layout::{HISTORY, SMALL};
use crate::mvcc::{Entry, HistoryReader, SavedState, SavedStateReader};
use crate::proto::authpb;
use crate::proto::content::{Change, Head, Item, Lease, item};
use crate::storage::snapshot::{SnapshotReader, open_backup, open_verified};

fn damaged(error: impl std::fmt::Display) -> BackupError {
    BackupError::Damaged(error.to_string())
}

/// Returns the head of the content of a store.
pub fn head(saved: &SavedState, revision: i64, bytes: u64) -> Head {
    let auth = &saved.auth;
    Head {
        revision,
        compacted: saved.compacted.max(0),
        auth_enabled: auth.is_enabled(),
        auth_revision: auth.revision(),
        bytes,
    }
}

/// The items before the changes: leases, limits, roles and users.
#[derive(Clone, Debug)]
pub struct SmallItems {
    leases: std::vec::IntoIter<(i64, i64)>,
    others: std::vec::IntoIter<Item>,
}

impl SmallItems {
    /// Returns the items of a saved state.
    pub fn new(saved: SavedState) -> Self {
        let auth = &saved.auth;
        let roles = auth.roles().map(|name| item::Item::Role(role(auth, name)));
        let users = auth.users().filter_map(|name| Some(item::Item::User(user(name, auth.user(name)?))));
        let limits = saved.limits.iter().map(item_of_limit);
        let others = limits.chain(roles.chain(users).map(Item::from)).collect::<Vec<_>>().into_iter();
        Self { leases: saved.leases.into_iter(), others }
    }
}

impl Iterator for SmallItems {
    type Item = Item;

    fn next(&mut self) -> Option<Item> {
        let lease = self.leases.next().map(|(id, ttl)| item::Item::Lease(Lease { id, ttl }));
        lease.map(Item::from).or_else(|| self.others.next())
    }
}

fn role(auth: &Auth, name: &str) -> authpb::Role {
    let permission = |permission: &Permission| authpb::Permission {
        perm_type: permission.access as i32,
        key: permission.key.clone(),
        range_end: permission.range_end.clone(),
    };
    let permissions = auth.role(name).unwrap_or_default();
    authpb::Role {
        name: Bytes::copy_from_slice(name.as_bytes()),
        key_permission: permissions.iter().map(permission).collect(),
    }
}

fn user(name: &str, user: &User) -> authpb::User {
    authpb::User {
        name: Bytes::copy_from_slice(name.as_bytes()),
        password: user.password.clone().unwrap_or_default(),
        roles: user.roles.iter().cloned().collect(),
        options: Some(authpb::UserAddOptions { no_password: user.password.is_none() }),
    }
}

/// Returns a change of the history as an item.
pub fn change(entry: Entry) -> Item {
    Item::from(item::Item::Change(bare_change(entry)))
}

/// Returns a change of the history as a message.
pub fn bare_change(entry: Entry) -> Change {
    Change {
        revision: entry.revision.main,
        sub: entry.revision.sub,
        deleted: entry.tombstone,
        create_revision: entry.create,
        version: entry.version,
        lease: entry.lease,
        key: entry.key,
        value: entry.value,
    }
}

/// Reads a saved snapshot.
///
/// In the file the history precedes the small state, so the file is read twice.
#[derive(Debug)]
pub struct Reader {
    head: Head,
    file: SnapshotReader,
    small: SmallItems,
    history: HistoryReader,
    /// Changes that were read, but not returned yet.
    ready: VecDeque<Item>,
}

impl Reader {
    /// Opens a file that `setstone snapshot save` has written, and verifies its digest.
    ///
    /// # Errors
    /// Returns [`BackupError::Damaged`] if the file is incomplete or was changed.
    pub fn open(files: &dyn Files, path: &Path) -> Result<Self, BackupError> {
        let (mut file, _) = open_backup(files, path)?;
        let mut saved = SavedStateReader::default();
        while let Some((key, value)) = file.next_pair()? {
            if key.first() == Some(&SMALL) {
                saved.read(&key, &value).map_err(damaged)?;
            }
        }
        let verified = file.into_verified()?;
        let saved = saved.finish().map_err(damaged)?;
        Ok(Self {
            head: head(&saved, verified.header.revision, verified.length),
            file: open_verified(files, path)?,
            small: SmallItems::new(saved),
            history: HistoryReader::default(),
            ready: VecDeque::new(),
        })
    }
}

impl Content for Reader {
    fn head(&self) -> &Head {
        &self.head
    }

    fn next(&mut self) -> Result<Option<Item>, BackupError> {
        loop {
            if let Some(item) = self.small.next().or_else(|| self.ready.pop_front()) {
                return Ok(Some(item));
            }
            let Some((key, value)) = self.file.next_pair()? else {
                self.history.finish().map_err(|(_, damage)| damaged(damage))?;
                return Ok(None);
            };
            if key.first() == Some(&HISTORY) {
                let ready = &mut self.ready;
                let read = self.history.read(&key, &value, &mut |entry| {
                    ready.push_back(change(entry));
                    Ok(())
                });
                read.map_err(damaged)?;
            }
        }
    }
}
