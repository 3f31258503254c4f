//! Writes the content of a store as a file that `etcdutl snapshot restore` accepts. The digest at the end is
//! the caller's.

use prost::Message;
use prost::encoding::{self, WireType};

use super::keys::{self, RevisionKey, StoredLease};
use crate::BackupError;
use crate::bolt::{DatabaseFile, Layout, Pass};
use crate::env::files::File;
use crate::limit_items::limit_of_item;
use crate::mvcc::StoredValue;
use crate::mvcc::migrations::NOTES;
use crate::proto::content::{Change, Head, Item, Lease, item};
use crate::proto::mvccpb::KeyValue;

type Result<T> = std::result::Result<T, BackupError>;

/// Version of the form of etcd's data. etcd refuses data of a version above its own, and converts older data
/// when it starts. The data has not changed since 3.6, so this is the lowest version that records one.
const STORAGE_VERSION: &[u8] = b"3.6.0";

/// Numbers of the last two fields of `mvccpb.KeyValue`.
const VALUE_FIELD: u32 = 5;
const LEASE_FIELD: u32 = 6;

/// Where the content comes from. Nothing of this has an effect on a restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// Id of the cluster.
    pub cluster: u64,
    /// Term of the last entry that is applied in the content.
    pub term: u64,
    /// Index of that entry.
    pub index: u64,
    /// Revision up to which changes that are compacted were removed.
    pub physically_compacted: i64,
}

/// Writes items, in the order that `content.proto` states, to a database file.
#[derive(Debug)]
pub struct Writer {
    encoder: Encoder,
    file: DatabaseFile,
    /// Leases that are not written yet. If one may be a standby's note, all wait until the changes have shown that.
    leases: Vec<Lease>,
    /// Those of them that have the id of a note, and that no change has named. They are left out.
    notes: Vec<i64>,
    defers_leases: bool,
}

impl Writer {
    /// Starts a file, which must be empty.
    pub fn new(file: Box<dyn File>, head: &Head, origin: Origin) -> Result<Self> {
        Ok(Self {
            encoder: Encoder::new(Pass::Encode, head, origin)?,
            file: DatabaseFile::new(file),
            leases: Vec::new(),
            notes: Vec::new(),
            defers_leases: false,
        })
    }

    /// Adds an item.
    ///
    /// # Errors
    /// Returns an error if the item is out of order, or if the file cannot be written.
    pub fn add(&mut self, item: Item) -> Result<()> {
        let is_next = |id: i64| {
            self.encoder.bucket == keys::META
                && self.leases.last().is_none_or(|last| (last.id as u64) < id as u64)
        };
        match &item.item {
            Some(item::Item::Lease(lease)) if is_next(lease.id) => {
                self.notes.extend(NOTES.contains(&lease.id).then_some(lease.id));
                self.defers_leases |= !self.notes.is_empty();
                self.leases.push(*lease);
                return Ok(());
            }
            // The encoder refuses one that is out of order.
            Some(item::Item::Lease(_)) => self.write_leases()?,
            _ if !self.defers_leases => self.write_leases()?,
            Some(item::Item::Change(change)) => self.notes.retain(|id| *id != change.lease),
            _ => {}
        }
        self.write(item)
    }

    fn write(&mut self, item: Item) -> Result<()> {
        self.encoder.add(item)?;
        self.file.take_from(&mut self.encoder.layout)
    }

    fn write_leases(&mut self) -> Result<()> {
        let mut leases = std::mem::take(&mut self.leases);
        leases.retain(|lease| !self.notes.contains(&lease.id));
        leases.into_iter().try_for_each(|lease| self.write(Item::from(item::Item::Lease(lease))))
    }

    /// Completes the file. Returns it with its length in bytes.
    pub fn finish(mut self) -> Result<(Box<dyn File>, u64)> {
        self.write_leases()?;
        self.file.finish(self.encoder.finish()?)
    }
}

/// Puts items, in the order that `content.proto` states, into the layout of a database.
#[derive(Debug)]
pub struct Encoder {
    pub layout: Layout,
    /// Present bucket.
    bucket: &'static [u8],
    /// Buckets that have no item yet.
    empty: Vec<&'static [u8]>,
    /// Buffer for the fields around the value of a change.
    fields: Vec<u8>,
    /// The prefixes of limits that have a name, each with it. Their bucket comes last.
    limit_names: Vec<(Vec<u8>, String)>,
}

impl Encoder {
    /// Starts a database.
    pub fn new(pass: Pass, head: &Head, origin: Origin) -> Result<Self> {
        let empty = vec![keys::LEASE, keys::ROLES, keys::USERS, keys::KEY];
        let layout = Layout::new(pass)?;
        let mut new = Self { layout, bucket: &[], empty, fields: Vec::new(), limit_names: Vec::new() };
        new.put(keys::AUTH, keys::AUTH_ENABLED, &[u8::from(head.auth_enabled)])?;
        new.put(keys::AUTH, keys::AUTH_REVISION, &head.auth_revision.to_be_bytes())?;
        let compacted = |main: i64| RevisionKey { main, sub: 0, deleted: false }.encode();
        new.put(keys::META, keys::INDEX, &origin.index.to_be_bytes())?;
        if origin.physically_compacted > 0 {
            new.put(keys::META, keys::FINISHED, &compacted(origin.physically_compacted))?;
        }
        if head.compacted > 0 {
            new.put(keys::META, keys::SCHEDULED, &compacted(head.compacted))?;
        }
        new.put(keys::META, keys::CLUSTER, &origin.cluster.to_be_bytes())?;
        new.put(keys::META, keys::STORAGE_VERSION, STORAGE_VERSION)?;
        new.put(keys::META, keys::TERM, &origin.term.to_be_bytes())?;
        Ok(new)
    }

    /// Adds an item.
    pub fn add(&mut self, item: Item) -> Result<()> {
        if let Some(limit) = limit_of_item(&item) {
            if !limit.name.is_empty() {
                self.limit_names.push((limit.prefix.to_vec(), limit.name));
            }
            return self.put(keys::LIMITS, &limit.prefix, &limit.most.encode());
        }
        match item.item {
            Some(item::Item::Lease(lease)) => {
                let stored = StoredLease { id: lease.id, ttl: lease.ttl };
                self.put(keys::LEASE, &lease.id.to_be_bytes(), &stored.encode_to_vec())
            }
            Some(item::Item::Role(role)) => self.put(keys::ROLES, &role.name, &role.encode_to_vec()),
            Some(item::Item::User(user)) => self.put(keys::USERS, &user.name, &user.encode_to_vec()),
            Some(item::Item::Change(mut change)) => {
                let value = std::mem::take(&mut change.value);
                self.change(change, value.into())
            }
            None => Err(BackupError::Unknown("an item has no known kind".into())),
        }
    }

    /// Adds a change with `value` in the place of its own.
    pub fn change(&mut self, change: Change, value: StoredValue) -> Result<()> {
        let key = RevisionKey { main: change.revision, sub: change.sub, deleted: change.deleted };
        let mut pair = KeyValue { key: change.key, ..KeyValue::default() };
        if change.deleted {
            return self.put(keys::KEY, &key.encode(), &pair.encode_to_vec());
        }
        (pair.create_revision, pair.mod_revision) = (change.create_revision, change.revision);
        pair.version = change.version;
        self.enter(keys::KEY)?;
        let fields = &mut self.fields;
        fields.clear();
        pair.encode(fields).map_err(std::io::Error::other)?;
        // etcd hashes these bytes, so they are those that protobuf gives: in order, and without default values.
        if value.length() > 0 {
            encoding::encode_key(VALUE_FIELD, WireType::LengthDelimited, fields);
            encoding::encode_varint(value.length() as u64, fields);
        }
        let middle = fields.len();
        if change.lease != 0 {
            encoding::int64::encode(LEASE_FIELD, &change.lease, fields);
        }
        let (before, after) = fields.split_at(middle);
        self.layout.put(&key.encode(), before, value, after)
    }

    fn put(&mut self, bucket: &'static [u8], key: &[u8], value: &[u8]) -> Result<()> {
        self.enter(bucket)?;
        self.layout.put(key, value, StoredValue::default(), &[])
    }

    fn enter(&mut self, bucket: &'static [u8]) -> Result<()> {
        if self.bucket != bucket {
            self.layout.bucket(bucket)?;
            self.bucket = bucket;
            self.empty.retain(|empty| *empty != bucket);
        }
        Ok(())
    }

    /// Adds the names of limits and the buckets without items, and returns the layout.
    pub fn finish(mut self) -> Result<Layout> {
        for (prefix, name) in std::mem::take(&mut self.limit_names) {
            self.put(keys::LIMIT_NAMES, &prefix, name.as_bytes())?;
        }
        for bucket in self.empty.into_iter().chain(keys::OF_MEMBERS) {
            self.layout.bucket(bucket)?;
        }
        Ok(self.layout)
    }
}
