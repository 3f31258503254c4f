//! Names of buckets, and the form of keys and values.

use bytes::Bytes;

pub(crate) const KEY: &[u8] = b"key";
pub(super) const LEASE: &[u8] = b"lease";
pub(super) const ROLES: &[u8] = b"authRoles";
pub(super) const USERS: &[u8] = b"authUsers";
pub(super) const AUTH: &[u8] = b"auth";
pub(super) const META: &[u8] = b"meta";
/// The limits of prefixes, if there are any. The bucket is our own: etcd keeps it, and does not read it.
pub(super) const LIMITS: &[u8] = b"setstoneLimits";
/// The names of limits by prefix, if there are any. They have their own bucket, which Setstone 0.8.0 ignores.
pub(super) const LIMIT_NAMES: &[u8] = b"setstoneLimitNames";
/// Buckets that hold the content. Every etcd since 3.0 creates them at its first start (`mvcc.NewStore`,
/// `lease.NewLessor`, `auth.NewAuthStore`), also if they stay empty.
pub(super) const OF_CONTENT: [&[u8]; 6] = [KEY, META, LEASE, AUTH, USERS, ROLES];
/// Buckets that describe a cluster's members. etcd creates them when it restores a snapshot.
pub(super) const OF_MEMBERS: [&[u8]; 4] = [b"alarm", b"cluster", b"members", b"members_removed"];

pub(super) const AUTH_ENABLED: &[u8] = b"authEnabled";
pub(super) const AUTH_REVISION: &[u8] = b"authRevision";
pub(crate) const INDEX: &[u8] = b"consistent_index";
pub(super) const TERM: &[u8] = b"term";
/// Revision of the newest compaction.
pub(super) const SCHEDULED: &[u8] = b"scheduledCompactRev";
/// Revision of the newest compaction that has removed all that it should.
pub(super) const FINISHED: &[u8] = b"finishedCompactRev";
pub(super) const STORAGE_VERSION: &[u8] = b"storageVersion";
/// Id of the cluster. It is our own: etcd keeps the id elsewhere, and ignores this item.
pub(crate) const CLUSTER: &[u8] = b"setstoneCluster";

/// Keys in the bucket `meta` that are read.
pub(super) const OF_META: [&[u8]; 6] = [INDEX, TERM, SCHEDULED, FINISHED, STORAGE_VERSION, CLUSTER];

/// Length of a revision in bytes: two numbers with a separator.
const REVISION: usize = 17;
const SEPARATOR: u8 = b'_';
const TOMBSTONE: u8 = b't';

/// Key of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RevisionKey {
    pub(crate) main: i64,
    pub(crate) sub: i64,
    pub(super) deleted: bool,
}

impl RevisionKey {
    pub(super) fn decode(key: &[u8]) -> Option<Self> {
        let (main, rest) = key.split_first_chunk::<8>()?;
        let (separator, rest) = rest.split_first()?;
        let (sub, mark) = rest.split_first_chunk::<8>()?;
        let deleted = match mark {
            [] => false,
            [TOMBSTONE] => true,
            _ => return None,
        };
        let [main, sub] = [main, sub].map(|number| i64::from_be_bytes(*number));
        (*separator == SEPARATOR && main >= 0 && sub >= 0).then_some(Self { main, sub, deleted })
    }

    pub(super) fn encode(self) -> Vec<u8> {
        let mut key = Vec::with_capacity(REVISION + 1);
        key.extend_from_slice(&self.main.to_be_bytes());
        key.push(SEPARATOR);
        key.extend_from_slice(&self.sub.to_be_bytes());
        key.extend(self.deleted.then_some(TOMBSTONE));
        key
    }
}

/// Decodes a number.
pub(crate) fn number(value: &Bytes) -> Option<u64> {
    Some(u64::from_be_bytes(value[..].try_into().ok()?))
}

/// etcd's `leasepb.Lease`.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StoredLease {
    #[prost(int64, tag = "1")]
    pub(super) id: i64,
    /// Seconds.
    #[prost(int64, tag = "2")]
    pub(super) ttl: i64,
}
