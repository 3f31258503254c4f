//! Reads etcd's data as the content of a store.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;

use bytes::Bytes;
use prost::Message;

use super::keys::{self, RevisionKey, StoredLease};
use super::permissions::with_same_effect;
use crate::bolt::{Cursor, Database};
use crate::env::Files;
use crate::env::files::{Lock, Open};
use crate::mvcc::prefix_limits::{Amount, Limit};
use crate::proto::content::{Change, Head, Item, Lease, item};
use crate::proto::mvccpb::KeyValue;
use crate::proto::{authpb, content};
use crate::storage::snapshot::{length_without_digest, verify_digest};
use crate::{BackupError, Content, item_of_limit, limits, wire};

type Result<T> = std::result::Result<T, BackupError>;

/// The length of a database is a multiple of this.
pub(crate) const SECTOR: u64 = 512;
/// Newest version of etcd, as major and minor number, whose data can be read.
const NEWEST_ETCD: (u32, u32) = (3, 7);
/// Revision of an empty store.
const EMPTY_STORE: i64 = 1;

fn damaged(text: impl std::fmt::Display) -> BackupError {
    BackupError::Damaged(text.to_string())
}

/// Kind of the items in a bucket.
#[derive(Clone, Copy, Debug)]
enum Kind {
    Lease,
    Limit,
    Role,
    User,
    Change,
}

/// Reads a file of etcd's.
#[derive(Debug)]
pub struct Reader {
    head: Head,
    /// The buckets that were not read to their end, in the order of the items.
    parts: VecDeque<(Kind, Cursor)>,
    /// Keeps a stopped member from starting while its file is read.
    /// The names of the limits that are not read yet, by prefix.
    limit_names: BTreeMap<Vec<u8>, String>,
    _lock: Option<Box<dyn Lock>>,
}

/// Opens the database in a file, after a check of the digest if the file has one. A file without one belongs
/// to a member, which may be running: it is locked.
pub(super) fn open_database(files: &dyn Files, path: &Path) -> Result<(Database, Option<Box<dyn Lock>>)> {
    let file = files.open(path, Open::Read)?;
    let length = file.length()?;
    if length_without_digest(length).is_some() {
        let (content, _) = verify_digest(files, path)?;
        return Ok((Database::open(file, content)?, None));
    }
    if !length.is_multiple_of(SECTOR) {
        return Err(damaged("it is incomplete: its digest is missing"));
    }
    let lock = match files.lock(path) {
        Ok(lock) => Some(lock),
        Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
            let text =
                "a running etcd uses the file; stop it, or save a snapshot with `etcdctl snapshot save`";
            return Err(std::io::Error::new(error.kind(), text).into());
        }
        // The volume may be read-only, and the file another user's. Neither keeps it from being read.
        Err(_) => None,
    };
    Ok((Database::open(file, length)?, lock))
}

/// Verifies the digest of a file, if it has one.
pub fn verify(files: &dyn Files, path: &Path) -> Result<()> {
    if length_without_digest(files.open(path, Open::Read)?.length()?).is_some() {
        verify_digest(files, path)?;
    }
    Ok(())
}

/// Opens the database in a file without a lock, and without a check of the digest.
pub(crate) fn open_unverified(files: &dyn Files, path: &Path) -> Result<Database> {
    let file = files.open(path, Open::Read)?;
    let length = file.length()?;
    Database::open(file, length - length % SECTOR)
}

/// Returns the id of the cluster that wrote a file; 0 if etcd did. It does not verify the file.
pub fn cluster(files: &dyn Files, path: &Path) -> Result<u64> {
    let database = open_unverified(files, path)?;
    Ok(Settings::read(&database)?.meta.get(keys::CLUSTER).and_then(keys::number).unwrap_or_default())
}

/// Which state a file holds.
pub struct Position {
    /// 0 if etcd wrote the file.
    pub cluster: u64,
    /// Index of the last applied entry.
    pub index: u64,
    pub revision: i64,
}

/// Returns which state a file holds. It does not verify the file.
pub fn position(files: &dyn Files, path: &Path) -> Result<Position> {
    let meta = Settings::read(&open_unverified(files, path)?)?.meta;
    let [cluster, index] =
        [keys::CLUSTER, keys::INDEX].map(|key| meta.get(key).and_then(keys::number).unwrap_or_default());
    Ok(Position { cluster, index, revision: Reader::reopen(files, path)?.head.revision })
}

/// Starts reading a bucket that every etcd has. Without it the file would look empty, or open to everybody.
pub(crate) fn required(database: &Database, bucket: &[u8]) -> Result<Cursor> {
    let missing =
        || damaged(format!("it lacks the bucket `{}`, which every etcd has", bucket.escape_ascii()));
    database.read(bucket)?.ok_or_else(missing)
}

/// What a file holds beside keys, leases, users and roles.
pub(crate) struct Settings {
    /// The known items of the bucket `meta`.
    pub(crate) meta: BTreeMap<Bytes, Bytes>,
    auth_enabled: bool,
    auth_revision: u64,
}

impl Settings {
    /// Checks that the file has all buckets of a content, and reads the small ones.
    pub(crate) fn read(database: &Database) -> Result<Self> {
        // An etcd that was never asked about users has neither item in the bucket `auth`.
        let mut settings = Self { meta: BTreeMap::new(), auth_enabled: false, auth_revision: 0 };
        let mut meta = required(database, keys::META)?;
        while let Some((key, value)) = meta.next_pair()? {
            if keys::OF_META.contains(&&key[..]) {
                settings.meta.insert(key, value);
            }
        }
        // First, because a newer etcd may have other buckets.
        check_version(&settings.meta)?;
        keys::OF_CONTENT.iter().try_for_each(|bucket| required(database, bucket).map(drop))?;
        let mut auth = required(database, keys::AUTH)?;
        while let Some((key, value)) = auth.next_pair()? {
            match (&key[..], &value[..], keys::number(&value)) {
                (keys::AUTH_ENABLED, [flag @ (0 | 1)], _) => settings.auth_enabled = *flag == 1,
                (keys::AUTH_REVISION, _, Some(revision)) => settings.auth_revision = revision,
                // The file of a stopped member has no checksum, and this may have been the item that enables
                // authentication.
                _ => return Err(damaged("the bucket `auth` has an item that no etcd writes")),
            }
        }
        Ok(settings)
    }
}

/// Returns the compacted revision; 0 if there is none. When etcd starts, it continues a compaction that was
/// scheduled, and refuses reads below it from then on.
pub(crate) fn compacted(meta: &BTreeMap<Bytes, Bytes>) -> Result<i64> {
    let mut newest = 0;
    for name in [keys::SCHEDULED, keys::FINISHED] {
        if let Some(value) = meta.get(name) {
            let revision =
                RevisionKey::decode(value).ok_or_else(|| damaged("a compacted revision is invalid"))?;
            newest = newest.max(revision.main);
        }
    }
    Ok(newest)
}

/// Refuses the data of a newer etcd, which may hold something that would be lost.
fn check_version(meta: &BTreeMap<Bytes, Bytes>) -> Result<()> {
    // Before 3.6, etcd recorded no version.
    let Some(version) = meta.get(keys::STORAGE_VERSION) else { return Ok(()) };
    let text = version.escape_ascii().to_string();
    let mut numbers = text.split('.').map_while(|number| number.parse().ok());
    let found = numbers.next().zip(numbers.next());
    if found.ok_or_else(|| damaged("the version of its format is no version"))? <= NEWEST_ETCD {
        return Ok(());
    }
    let (major, minor) = NEWEST_ETCD;
    Err(BackupError::Unknown(format!(
        "it has the format of etcd {text}, and the newest supported one is {major}.{minor}; upgrade Setstone"
    )))
}

impl Reader {
    /// Opens a file, and verifies the digest if it has one.
    ///
    /// # Errors
    /// Returns [`BackupError::Damaged`] if the file is incomplete or was changed, [`BackupError::Unknown`] if a
    /// newer version of etcd wrote it, and an error of the kind `WouldBlock` if a running etcd uses it.
    pub fn open(files: &dyn Files, path: &Path) -> Result<Self> {
        let (database, lock) = open_database(files, path)?;
        Self::of(&database, lock)
    }

    /// Opens a file that [`Self::open`] has opened before, and does not verify its digest again.
    pub fn reopen(files: &dyn Files, path: &Path) -> Result<Self> {
        let file = files.open(path, Open::Read)?;
        match length_without_digest(file.length()?) {
            Some(content) => Self::of(&Database::open(file, content)?, None),
            None => Self::open(files, path),
        }
    }

    fn of(database: &Database, lock: Option<Box<dyn Lock>>) -> Result<Self> {
        let Settings { meta, auth_enabled, auth_revision } = Settings::read(database)?;
        let compacted = compacted(&meta)?;
        let newest = required(database, keys::KEY)?.last()?;
        let newest = newest.map(|(key, _)| revision(&key)).transpose()?.map_or(0, |newest| newest.main);
        let head = Head {
            revision: newest.max(compacted).max(EMPTY_STORE),
            compacted,
            auth_enabled,
            auth_revision: auth_revision.max(1),
            bytes: database.bytes(),
        };
        let mut parts = VecDeque::new();
        for (kind, bucket) in [
            (Kind::Lease, keys::LEASE),
            (Kind::Role, keys::ROLES),
            (Kind::User, keys::USERS),
            (Kind::Change, keys::KEY),
        ] {
            parts.push_back((kind, required(database, bucket)?));
        }
        if let Some(limits) = database.read(keys::LIMITS)? {
            parts.insert(1, (Kind::Limit, limits));
        }
        Ok(Self { head, parts, limit_names: limit_names(database)?, _lock: lock })
    }
}

impl Content for Reader {
    fn head(&self) -> &Head {
        &self.head
    }

    fn next(&mut self) -> Result<Option<Item>> {
        while let Some((kind, cursor)) = self.parts.front_mut() {
            let Some((key, value)) = cursor.next_pair()? else {
                self.parts.pop_front();
                continue;
            };
            if let Some(item) = read(*kind, &key, value, self.head.revision)? {
                let name = matches!(kind, Kind::Limit).then(|| self.limit_names.remove(&key[..])).flatten();
                return Ok(Some(Item { limit_name: name.unwrap_or_default(), ..item.into() }));
            }
        }
        Ok(None)
    }
}

fn limit_names(database: &Database) -> Result<BTreeMap<Vec<u8>, String>> {
    let mut names = BTreeMap::new();
    let Some(mut cursor) = database.read(keys::LIMIT_NAMES)? else { return Ok(names) };
    while let Some((prefix, name)) = cursor.next_pair()? {
        if names.len() >= limits::LIMITED_PREFIXES || prefix.len() > limits::LIMITED_PREFIX_BYTES {
            return Err(damaged("the names of limits exceed what a store can have"));
        }
        let name = str::from_utf8(&name).map_err(damaged)?;
        limits::check_limit_name(name).map_err(damaged)?;
        names.insert(prefix.to_vec(), name.to_owned());
    }
    Ok(names)
}

pub(crate) fn revision(key: &[u8]) -> Result<RevisionKey> {
    RevisionKey::decode(key).ok_or_else(|| damaged("a key of the bucket `key` is no revision"))
}

/// Decodes a pair; `None` if it holds nothing.
fn read(kind: Kind, key: &Bytes, value: Bytes, newest: i64) -> Result<Option<item::Item>> {
    if matches!(kind, Kind::Role | Kind::User) {
        wire::check_grants(&value, 0).map_err(damaged)?;
    }
    Ok(Some(match kind {
        Kind::Lease => {
            let StoredLease { id, ttl } = StoredLease::decode(value).map_err(damaged)?;
            item::Item::Lease(Lease { id, ttl })
        }
        Kind::Limit => {
            let most = Amount::decode(&value).ok_or_else(|| damaged("a limit has the wrong length"))?;
            return Ok(item_of_limit(&Limit { prefix: key.to_vec().into(), most, name: String::new() }).item);
        }
        Kind::Role => {
            let authpb::Role { name, key_permission } = authpb::Role::decode(value).map_err(damaged)?;
            item::Item::Role(authpb::Role { name, key_permission: with_same_effect(key_permission) })
        }
        Kind::User => item::Item::User(authpb::User::decode(value).map_err(damaged)?),
        Kind::Change => return Ok(change(revision(key)?, value, newest)?.map(item::Item::Change)),
    }))
}

pub(crate) fn change(revision: RevisionKey, value: Bytes, newest: i64) -> Result<Option<content::Change>> {
    if value.is_empty() {
        // `etcdutl snapshot restore --bump-revision` writes a revision without a key.
        return Ok(None);
    }
    let RevisionKey { main, sub, deleted } = revision;
    let pair = KeyValue::decode(value).map_err(damaged)?;
    let is_possible = deleted || pair.mod_revision == main && (1..=main).contains(&pair.create_revision);
    if !is_possible || main > newest || pair.key.is_empty() {
        return Err(damaged(format!("the change at revision {main}.{sub} contradicts itself")));
    }
    Ok(Some(Change {
        revision: main,
        sub,
        deleted,
        create_revision: pair.create_revision,
        version: pair.version,
        lease: pair.lease,
        key: pair.key,
        value: pair.value,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::BACKUP_GRANTS;

    #[test]
    fn a_role_or_user_with_too_many_entries_is_not_decoded() {
        for (kind, empty_entry) in [(Kind::Role, [2 << 3 | 2, 0]), (Kind::User, [3 << 3 | 2, 0])] {
            let read = |count| read(kind, &Bytes::new(), empty_entry.repeat(count).into(), 1).map(drop);
            read(1_000).unwrap();
            assert!(read(BACKUP_GRANTS + 1).unwrap_err().to_string().contains("more than 1048576 entries"));
        }
    }
}
