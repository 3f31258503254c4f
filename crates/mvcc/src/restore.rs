//! Restore: replaces the content of the store (keys, leases, users and roles) by that of a backup, while
//! clients use the present content.
//!
//! The commands carry the new content in pieces. Each piece goes to an [`super::records::area::Area`] of its own, which
//! no reader sees. The last command makes that area the present one, at one log entry. `docs/design/restore.md`
//! has the protocol. This module contains the commands and what they carry; `staged` executes them, and
//! `follow` those that repeat the changes of another store.

use std::collections::BTreeMap;

use bytes::Bytes;
use setstone_types::crc;

use super::auth::{Accounts, Permission, User};
use super::cluster_state::cluster::ClusterEvent;
use super::cluster_state::conditions::Standby;
use super::cluster_state::role::RoleChange;
use super::key_index::prefix_limits::Limit;
use super::key_index::sums;
/// One change of a key.
pub use super::records::record::Entry as Change;

/// Revisions of the restored content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestoreMode {
    /// Every key is written once more, at one revision above all that clients have seen. The content has each
    /// key once, and no deletions. Older revisions count as compacted.
    #[default]
    Rewrite,
    /// Every change keeps its revision. Only an empty store takes such a content.
    Exact,
    /// As `Exact`, and the store then follows that of this cluster (not 0). A store that follows another one takes
    /// such a content, too.
    Follow(u64),
}

impl RestoreMode {
    /// Returns the mode in which changes keep their revisions or not. `follow` is the cluster to follow; 0 for none.
    pub fn new(is_exact: bool, follow: u64) -> Self {
        match follow {
            0 if is_exact => Self::Exact,
            0 => Self::Rewrite,
            cluster => Self::Follow(cluster),
        }
    }
}

/// Properties of the whole content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RestoreHead {
    /// Revision of the store that was backed up.
    pub revision: i64,
    /// Its compacted revision; 0 if it was never compacted.
    pub compacted: i64,
    /// Whether authentication was enabled.
    pub auth_enabled: bool,
    /// Its auth revision.
    pub auth_revision: u64,
}

/// A part of the content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreItem {
    /// A lease.
    Lease {
        /// Id of the lease; not 0.
        id: i64,
        /// Time to live in seconds.
        ttl: i64,
    },
    /// The limit of a prefix.
    Limit(Limit),
    /// A role with its permissions.
    Role(String, Vec<Permission>),
    /// A user. Its roles come before it.
    User(String, User),
    /// A change of a key. The leases come before it, and changes come in the order of their revisions.
    Change(Change),
}

/// Step of a restore. A repeated step changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreCommand {
    /// Opens a restore. It replaces one that is open.
    Begin {
        /// Random number of the restore.
        id: u64,
        /// Revisions of the restored content.
        mode: RestoreMode,
        /// Properties of the content.
        head: RestoreHead,
    },
    /// Adds items to the content.
    Piece {
        /// Number of the restore.
        id: u64,
        /// Number of the piece, counted from 0.
        number: u64,
        /// The items.
        items: Vec<RestoreItem>,
    },
    /// Makes the restored content the present one.
    End {
        /// Number of the restore.
        id: u64,
        /// Number of pieces.
        pieces: u64,
        /// [`digest`] of all items.
        digest: u32,
        /// Event to log.
        event: ClusterEvent,
    },
    /// Ends a restore without an effect.
    Abandon {
        /// Number of the restore.
        id: u64,
        /// Number of pieces that the sender knows. If the restore has more, it goes on.
        pieces: u64,
    },
    /// Repeats changes of the followed store.
    Repeat(Repeat),
    /// Takes all kinds of changes from the feed of the followed store.
    Portion(Box<Portion>),
    /// Changes the role, if the cluster is in this turn. The event is logged if that has an effect.
    Role { turn: u64, change: Box<RoleChange>, event: Option<ClusterEvent> },
    /// Ends the following of another store: clients may write.
    Open {
        /// Revision that the store must have; 0 for any.
        revision: i64,
        /// Event to log.
        event: ClusterEvent,
    },
}

/// The store that this one follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Source {
    /// Id of its cluster; not 0.
    pub cluster: u64,
    /// Its auth revision when its users were loaded. Changes of users are not among the changes of keys.
    pub auth_revision: u64,
}

/// Changes of a followed store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Repeat {
    /// Id of its cluster.
    pub source: u64,
    /// Leases with their times to live in seconds.
    pub leases: BTreeMap<i64, i64>,
    /// Changes in the order of their revisions; those of a revision are complete.
    pub changes: Vec<Change>,
    /// Leases that have ended. Those that still have keys stay.
    pub ended_leases: Vec<i64>,
    /// Revision at which the store is compacted; 0 if it is not known.
    pub compacted: i64,
}

/// A part of the feed of a followed store (`docs/design/standby.md`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Portion {
    /// The cursor that the store must have, and the one that it gets.
    pub cursor: u64,
    pub next: u64,
    /// The cluster whose place the source has taken. A store that follows it changes to the source.
    pub predecessor: u64,
    /// Its leases are those that the changes name.
    pub repeat: Repeat,
    /// New leases, with their times to live in seconds.
    pub granted: BTreeMap<i64, i64>,
    /// Whether the source has no other leases.
    pub has_all_leases: bool,
    /// `None` if they are as before.
    pub accounts: Option<Accounts>,
    pub limits: Option<Vec<Limit>>,
    /// See [`super::cluster_state::role::Succession::handover`].
    pub handover: Option<u64>,
    pub found: Standby,
}

/// Returns the digest of a content after one more item. That of no items is 0.
pub fn digest(digest: u32, item: &RestoreItem) -> u32 {
    let number = |digest, number: i64| crc::crc32c_append(digest, &number.to_le_bytes());
    let bytes = |digest, bytes: &[u8]| crc::crc32c_append(number(digest, bytes.len() as i64), bytes);
    match item {
        RestoreItem::Lease { id, ttl } => number(number(digest, *id), *ttl),
        // Members of all versions must agree, and the released ones begin a limit with two zeros.
        RestoreItem::Limit(limit) => {
            bytes(bytes(number(number(digest, 0), 0), &limit.prefix), &limit.most.encode())
        }
        RestoreItem::Role(name, permissions) => {
            permissions.iter().fold(bytes(digest, name.as_bytes()), |digest, one| {
                bytes(bytes(number(digest, one.access as i64), &one.key), &one.range_end)
            })
        }
        RestoreItem::User(name, user) => {
            let password = user.password.as_ref().map_or(&[][..], Bytes::as_ref);
            let digest = bytes(bytes(digest, name.as_bytes()), password);
            user.roles.iter().fold(digest, |digest, role| bytes(digest, role.as_bytes()))
        }
        RestoreItem::Change(change) => sums::add_fields(digest, &change.clone().into()),
    }
}
