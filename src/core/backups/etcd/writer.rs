//! Writes the content of a store as a file that `etcdutl snapshot restore` accepts. The digest at the end is
//! the caller's.

use prost::Message;

use super::keys::{self, RevisionKey, StoredLease};
use crate::core::backups::BackupError;
use crate::core::backups::bolt;
use crate::core::backups::limit_items::limit_of_item;
use crate::core::env::files::File;
use crate::core::proto::content::{Change, Head, Item, item};
use crate::core::proto::mvccpb::KeyValue;

type Result<T> = std::result::Result<T, BackupError>;

/// Version of the form of etcd's data. etcd refuses data of a version above its own, and converts older data
/// when it starts. The data has not changed since 3.6, so this is the lowest version that records one.
const STORAGE_VERSION: &[u8] = b"3.6.0";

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
    database: bolt::Writer,
    /// Present bucket.
    bucket: &'static [u8],
    /// Buckets that have no item yet.
    empty: Vec<&'static [u8]>,
    /// Buffer for the value of a change.
    value: Vec<u8>,
}

impl Writer {
    /// Starts a file, which must be empty.
    pub fn new(file: Box<dyn File>, head: &Head, origin: Origin) -> Result<Self> {
        let mut database = bolt::Writer::new(file)?;
        database.bucket(keys::AUTH)?;
        database.put(keys::AUTH_ENABLED, &[u8::from(head.auth_enabled)])?;
        database.put(keys::AUTH_REVISION, &head.auth_revision.to_be_bytes())?;
        database.bucket(keys::META)?;
        let compacted = |main: i64| RevisionKey { main, sub: 0, deleted: false }.encode();
        database.put(keys::INDEX, &origin.index.to_be_bytes())?;
        if origin.physically_compacted > 0 {
            database.put(keys::FINISHED, &compacted(origin.physically_compacted))?;
        }
        if head.compacted > 0 {
            database.put(keys::SCHEDULED, &compacted(head.compacted))?;
        }
        database.put(keys::CLUSTER, &origin.cluster.to_be_bytes())?;
        database.put(keys::STORAGE_VERSION, STORAGE_VERSION)?;
        database.put(keys::TERM, &origin.term.to_be_bytes())?;
        let empty = vec![keys::LEASE, keys::ROLES, keys::USERS, keys::KEY];
        Ok(Self { database, bucket: keys::META, empty, value: Vec::new() })
    }

    /// Returns the number of bytes written so far.
    pub fn bytes(&self) -> u64 {
        self.database.bytes()
    }

    /// Adds an item.
    ///
    /// # Errors
    /// Returns an error if the item is out of order, or if the file cannot be written.
    pub fn add(&mut self, item: Item) -> Result<()> {
        if let Some(limit) = limit_of_item(&item) {
            return self.put(keys::LIMITS, &limit.prefix, &limit.most.encode());
        }
        match item.item {
            Some(item::Item::Lease(lease)) => {
                let stored = StoredLease { id: lease.id, ttl: lease.ttl };
                self.put(keys::LEASE, &lease.id.to_be_bytes(), &stored.encode_to_vec())
            }
            Some(item::Item::Role(role)) => self.put(keys::ROLES, &role.name, &role.encode_to_vec()),
            Some(item::Item::User(user)) => self.put(keys::USERS, &user.name, &user.encode_to_vec()),
            Some(item::Item::Change(change)) => self.change(change),
            None => Err(BackupError::Unknown("an item has no known kind".into())),
        }
    }

    fn change(&mut self, change: Change) -> Result<()> {
        let key = RevisionKey { main: change.revision, sub: change.sub, deleted: change.deleted };
        let pair = if change.deleted {
            KeyValue { key: change.key, ..KeyValue::default() }
        } else {
            KeyValue {
                key: change.key,
                create_revision: change.create_revision,
                mod_revision: change.revision,
                version: change.version,
                value: change.value,
                lease: change.lease,
            }
        };
        let mut value = std::mem::take(&mut self.value);
        value.clear();
        pair.encode(&mut value).map_err(std::io::Error::other)?;
        let put = self.put(keys::KEY, &key.encode(), &value);
        self.value = value;
        put
    }

    fn put(&mut self, bucket: &'static [u8], key: &[u8], value: &[u8]) -> Result<()> {
        if self.bucket != bucket {
            self.database.bucket(bucket)?;
            self.bucket = bucket;
            self.empty.retain(|empty| *empty != bucket);
        }
        self.database.put(key, value)
    }

    /// Completes the file. Returns it with its length in bytes.
    pub fn finish(mut self) -> Result<(Box<dyn File>, u64)> {
        for bucket in self.empty.into_iter().chain(keys::OF_MEMBERS) {
            self.database.bucket(bucket)?;
        }
        self.database.finish()
    }
}
