//! A full backup and the pieces after it, read as one content.
//!
//! Leases and users have no revisions, so a restore takes those of the last piece that ends at or before the wanted
//! one, plus the leases that its keys need.

use std::collections::BTreeMap;
use std::io;
use std::vec::IntoIter;

use bytes::Bytes;
use prost::Message as _;

use super::decoder::{Decoder, EncodedUsers, Small, add_to_mark};
use super::names::PieceName;
use super::piece::differ;
use crate::env::files::File;
use crate::limit_items::limit_of_item;
use crate::mvcc::prefix_limits::Limit;
use crate::place::{Portion, Scratch};
use crate::proto::changes::Piece;
use crate::proto::content::item::Item as Kind;
use crate::proto::content::{Change, Head, Item, Lease};
use crate::{BackupError, Content, item_of_limit};

/// The sum of some pieces, without their changes of keys. Pure.
#[derive(Clone, Debug)]
pub(super) struct Sum {
    /// Revisions of the full backup, and of the result.
    from: i64,
    to: i64,
    /// Mark of the revision `from`, and the piece that has it.
    joint: Option<(u32, PieceName)>,
    /// Mark after the last piece.
    after: Option<u32>,
    /// Whether the leases of the full backup no longer count.
    is_whole: bool,
    /// Times to live by id; `None` for a lease that has ended.
    leases: BTreeMap<i64, Option<i64>>,
    /// Leases that exist, with the time to live to use if no other is known.
    named: BTreeMap<i64, i64>,
    users: Option<EncodedUsers>,
    /// The limits that replace those of the full backup.
    limits: Option<Vec<Limit>>,
    /// Id of the cluster that the store followed at the last piece; 0 for none.
    pub(super) follows: u64,
    /// Whether the last piece is the last one of its batch.
    pub(super) ends_batch: bool,
}

impl Sum {
    pub(super) fn new(from: i64, to: i64) -> Self {
        let (leases, named) = (BTreeMap::new(), BTreeMap::new());
        Self {
            from,
            to,
            joint: None,
            after: None,
            is_whole: false,
            leases,
            named,
            users: None,
            limits: None,
            follows: 0,
            ends_batch: false,
        }
    }

    /// Adds the next piece, of which the decoder has kept the revisions of this sum. The error continues a sentence about
    /// it.
    pub(super) fn add(&mut self, name: &PieceName, read: Decoder) -> Result<(), String> {
        let Piece { before, after, follows, .. } = read.verify(name)?;
        self.follows = follows;
        self.ends_batch = read.ends_batch;
        if differ(std::mem::replace(&mut self.after, after), before) {
            return Err("is foreign: it continues another history than the piece before it".into());
        }
        if name.from <= self.from {
            let mark = if name.from == self.from { before } else { read.mark };
            self.joint = mark.map(|mark| (mark, *name)).or(self.joint);
        }
        let Small { named, is_whole, granted, ended, users, limits } = read.small;
        self.named.extend(named);
        if name.to <= self.to {
            if is_whole {
                (self.is_whole, self.leases, self.named) = (true, BTreeMap::new(), BTreeMap::new());
            }
            self.leases.extend(granted.into_iter().map(|(id, ttl)| (id, Some(ttl))));
            for id in ended {
                self.named.remove(&id);
                self.leases.insert(id, None);
            }
            self.users = users.or(self.users.take());
            self.limits = limits.or(is_whole.then(Vec::new)).or(self.limits.take());
        }
        Ok(())
    }

    /// Returns the leases of the result, in the order of a content.
    fn leases(&self, of_backup: Vec<Lease>) -> impl Iterator<Item = Item> {
        let kept = of_backup.into_iter().filter(|_| !self.is_whole);
        let mut all: BTreeMap<u64, i64> = kept.map(|lease| (lease.id as u64, lease.ttl)).collect();
        for (id, ttl) in &self.leases {
            match ttl {
                Some(ttl) => all.insert(*id as u64, *ttl),
                None => all.remove(&(*id as u64)),
            };
        }
        for (id, ttl) in &self.named {
            all.entry(*id as u64).or_insert(*ttl);
        }
        all.into_iter().map(|(id, ttl)| Item::from(Kind::Lease(Lease { id: id as i64, ttl })))
    }
}

/// What has changed after a full backup.
#[derive(Clone, Debug)]
pub(super) struct Later {
    pub(super) sum: Sum,
    pub(super) file: Scratch,
    /// The parts of the file, in the order of their revisions. Each is a `Piece` with changes only. Those that a later
    /// one has replaced may be missing.
    pub(super) portions: Vec<Portion>,
}

impl Later {
    /// Returns the content of the backup with these changes. Blocks.
    pub(super) fn after(&self, mut backup: Box<dyn Content>) -> Result<Box<dyn Content>, BackupError> {
        let (mut leases, mut users) = (Vec::new(), Vec::new());
        let first = loop {
            match backup.next()? {
                Some(Item { item: Some(Kind::Lease(lease)), .. }) => leases.push(lease),
                Some(Item { item: Some(Kind::Change(change)), .. }) => break Some(change),
                Some(item) => users.push(item),
                None => break None,
            }
        };
        let mut limits: Vec<_> = users.extract_if(.., |item| limit_of_item(item).is_some()).collect();
        if let Some(newer) = &self.sum.limits {
            limits = newer.iter().map(item_of_limit).collect();
        }
        let (file, mut head, mut newer_users) = (self.file.clone(), *backup.head(), Bytes::new());
        // Pieces of the backup's revision may be older than the backup. Only enabling keeps the auth revision.
        let is_newer =
            |users: &&EncodedUsers| (users.revision, users.enabled) > (head.auth_revision, head.auth_enabled);
        if let Some(newer) = self.sum.users.as_ref().filter(is_newer) {
            (head.auth_revision, head.auth_enabled) = (newer.revision, newer.enabled);
            (users, newer_users) = (Vec::new(), newer.items.clone().into());
        }
        let has_mark = head.compacted < head.revision;
        let bytes = self.portions.iter().map(|portion| u64::from(portion.raw)).sum();
        (head.revision, head.bytes) = (self.sum.to, head.bytes.saturating_add(bytes));
        Ok(Box::new(Replayed {
            head,
            small: self.sum.leases(leases).chain(limits).chain(users).collect::<Vec<_>>().into_iter(),
            newer_users,
            backup: Some(Backup { content: backup, first, revision: self.sum.from, mark: None }),
            joint: self.sum.joint.filter(|_| has_mark),
            file,
            portions: self.portions.clone().into_iter(),
            changes: Vec::new().into_iter(),
        }))
    }
}

/// The changes of the full backup.
#[derive(Debug)]
struct Backup {
    content: Box<dyn Content>,
    /// A change that was read already.
    first: Option<Change>,
    revision: i64,
    mark: Option<u32>,
}

impl Backup {
    fn next(&mut self) -> Result<Option<Item>, BackupError> {
        let item = match self.first.take() {
            Some(change) => Some(Item::from(Kind::Change(change))),
            None => self.content.next()?,
        };
        if let Some(Item { item: Some(Kind::Change(change)), .. }) = &item
            && change.revision == self.revision
        {
            self.mark = add_to_mark(self.mark, change);
        }
        Ok(item)
    }
}

#[derive(Debug)]
struct Replayed {
    head: Head,
    /// Leases, limits, roles and users.
    small: IntoIter<Item>,
    /// The roles and users that replace those of the backup, encoded.
    newer_users: Bytes,
    /// `None` after its last change.
    backup: Option<Backup>,
    joint: Option<(u32, PieceName)>,
    file: Scratch,
    portions: IntoIter<Portion>,
    changes: IntoIter<Change>,
}

/// Reads a part of a file. `File::read_at` returns fewer bytes only at its end.
pub fn read_exactly(file: &dyn File, offset: u64, length: usize) -> io::Result<Bytes> {
    let mut bytes = vec![0; length];
    if file.read_at(&mut bytes, offset)? < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes.into())
}

impl Content for Replayed {
    fn head(&self) -> &Head {
        &self.head
    }

    fn next(&mut self) -> Result<Option<Item>, BackupError> {
        if let Some(item) = self.small.next() {
            return Ok(Some(item));
        }
        if !self.newer_users.is_empty() {
            return Ok(Some(Item::decode_length_delimited(&mut self.newer_users).map_err(io::Error::other)?));
        }
        if let Some(backup) = &mut self.backup {
            if let Some(item) = backup.next()? {
                return Ok(Some(item));
            }
            if let Some((_, name)) = self.joint.filter(|(mark, _)| differ(Some(*mark), backup.mark)) {
                let revision = backup.revision;
                return Err(BackupError::Damaged(format!(
                    "{name} is foreign: it continues another history. The last reachable revision is {revision}, in \
                     the full backup alone"
                )));
            }
            self.backup = None;
        }
        loop {
            if let Some(change) = self.changes.next() {
                return Ok(Some(Item::from(Kind::Change(change))));
            }
            let Some(portion) = self.portions.next() else { return Ok(None) };
            let bytes = self.file.read(portion)?;
            self.changes = Piece::decode(bytes).map_err(io::Error::other)?.changes.into_iter();
        }
    }
}
