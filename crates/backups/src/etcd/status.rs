//! Summary of a file of etcd's, with the meaning of `etcdutl snapshot status`.

use std::collections::BTreeSet;
use std::path::Path;

use prost::Message;
use setstone_types::crc;

use super::keys::{self, RevisionKey};
use super::reader::{Settings, compacted, open_database};
use crate::BackupError;
use crate::env::Files;
use crate::proto::mvccpb::KeyValue;

/// Compacted revision of a store that was never compacted, as in etcd.
const NEVER: i64 = -1;

/// Summary of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// CRC32C of all buckets.
    pub hash: u32,
    /// Revision of the last change.
    pub revision: i64,
    /// Number of existing keys.
    pub keys: u64,
    /// Size of the database in bytes.
    pub bytes: u64,
    /// Version of the form of the data; empty before etcd 3.6.
    pub version: String,
    /// Id of the cluster; 0 if etcd has written the file.
    pub cluster: u64,
    /// Term of the last applied entry.
    pub term: u64,
    /// Index of the last applied entry.
    pub index: u64,
    /// Compacted revision; -1 if the store was never compacted.
    pub compacted: i64,
    /// Number of leases.
    pub leases: u64,
    /// Number of pairs in all buckets.
    pub items: u64,
}

/// Reads a whole file, and checks it. Blocks. Memory grows with the number of keys.
///
/// # Errors
/// Returns [`BackupError::Damaged`] if the file is incomplete or was changed.
pub fn status(files: &dyn Files, path: &Path) -> Result<Status, BackupError> {
    let (database, _lock) = open_database(files, path)?;
    let meta = Settings::read(&database)?.meta;
    let number = |name: &[u8]| meta.get(name).and_then(keys::number).unwrap_or_default();
    let version =
        meta.get(keys::STORAGE_VERSION).map(|version| String::from_utf8_lossy(version).into_owned());
    let mut status = Status {
        bytes: database.bytes(),
        version: version.unwrap_or_default(),
        cluster: number(keys::CLUSTER),
        term: number(keys::TERM),
        index: number(keys::INDEX),
        compacted: Some(compacted(&meta)?).filter(|revision| *revision > 0).unwrap_or(NEVER),
        ..Status::default()
    };
    let mut live = BTreeSet::new();
    for name in database.buckets() {
        status.hash = crc::crc32c_append(status.hash, name);
        let Some(mut pairs) = database.read(name)? else { continue };
        while let Some((key, value)) = pairs.next_pair()? {
            status.hash = crc::crc32c_append(crc::crc32c_append(status.hash, &key), &value);
            status.items += 1;
            status.leases += u64::from(name == keys::LEASE);
            if name == keys::KEY {
                let damaged = |what: &str| BackupError::Damaged(format!("a change has no valid {what}"));
                let revision = RevisionKey::decode(&key).ok_or_else(|| damaged("revision"))?;
                let pair = KeyValue::decode(value).map_err(|_| damaged("key and value"))?;
                status.revision = revision.main;
                if revision.deleted {
                    live.remove(&pair.key[..]);
                } else {
                    // Copied, because the key is a slice of its page.
                    live.insert(pair.key.to_vec());
                }
            }
        }
    }
    status.keys = live.len() as u64;
    Ok(status)
}
