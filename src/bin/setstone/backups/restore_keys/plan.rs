//! Decides what happens to a saved key, and how many keys go into one request. Pure.
//!
//! A value within a few bytes of `--max-request-bytes` can only be restored with `--overwrite`.

use std::io;

use bytes::Bytes;
use setstone::client::{KeyValue, Put, Refusal};
use setstone::internal::error::Reason;
use setstone::{Error, ErrorKind};
use setstone_types::limits::TXN_OPERATIONS;

use super::options::Origin;

/// Maximum size of the keys and values in one transaction, in bytes; a larger key has a request of its own. It is
/// below etcd's default `--max-request-bytes`, and limits how long a transaction holds up other clients.
const RESTORE_KEYS_BYTES: usize = 1 << 20;
/// Number of existing keys, or of leases, that are read at the same time. So many values are in memory.
pub(super) const RESTORE_KEYS_READS: usize = 16;
/// Upper estimate of what a transaction needs for one key beside the key and the value, in bytes: the tags and
/// lengths of a condition and a put, and the lease.
const FRAMING_BYTES: usize = 48;

/// The library keeps queues and single tasks below this, in any keyspace.
const RESERVED: &[u8] = b".setstone/";

pub(crate) fn is_reserved(key: &[u8]) -> bool {
    key.windows(RESERVED.len()).any(|part| part == RESERVED)
}

/// A key as a source has it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Saved {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    #[prost(int64, tag = "3")]
    pub lease: i64,
    /// Its line in an export.
    #[prost(uint64, tag = "4")]
    pub line: u64,
    /// Whether the source leaves it out. It is then neither written nor deleted.
    #[prost(bool, tag = "5")]
    pub is_skipped: bool,
    /// Whether this is a deletion in the history of a backup.
    #[prost(bool, tag = "6")]
    pub is_deleted: bool,
}

impl Saved {
    /// Copies the bytes, which may be slices of much larger buffers.
    pub(crate) fn new(key: &[u8], value: &[u8], lease: i64) -> Self {
        Self {
            key: Bytes::copy_from_slice(key),
            value: Bytes::copy_from_slice(value),
            lease,
            ..Self::default()
        }
    }

    pub(crate) fn skipped(key: Bytes) -> Self {
        Self { key, is_skipped: true, ..Self::default() }
    }

    pub(super) fn put(&self) -> Put {
        Put { key: self.key.clone(), value: self.value.clone(), lease: self.lease, ..Put::default() }
    }

    /// Returns the size in a transaction, which names the key in a condition, too.
    fn bytes(&self) -> usize {
        2 * self.key.len() + self.value.len() + FRAMING_BYTES
    }
}

/// Returns the keys that exist after all changes, which are sorted by key and then by age.
pub(super) fn existing(
    changes: impl Iterator<Item = io::Result<Saved>>,
) -> impl Iterator<Item = io::Result<Saved>> {
    let mut changes = changes.peekable();
    std::iter::from_fn(move || {
        loop {
            let change = changes.next()?;
            let is_past = change.as_ref().is_ok_and(|change| {
                change.is_deleted || matches!(changes.peek(), Some(Ok(next)) if next.key == change.key)
            });
            if !is_past {
                return Some(change);
            }
        }
    })
}

/// A key, and its outcome if the store takes the write.
#[derive(Clone, prost::Message)]
pub(super) struct Change {
    #[prost(message, required, tag = "1")]
    pub saved: Saved,
    #[prost(enumeration = "Outcome", tag = "2")]
    pub outcome: i32,
    /// For a key that the source lacks, the revision of its last write.
    #[prost(int64, tag = "3")]
    pub revision: i64,
}

impl Change {
    /// Returns the revision that the key must still have for the change to happen; 0 if it must still be missing.
    pub(super) fn guard(&self, overwrite: bool) -> Option<i64> {
        (self.outcome() == Outcome::Deleted || !overwrite).then_some(self.revision)
    }
}

/// Decides about the keys that the source lacks.
pub(super) struct Pruning<'a> {
    pub prefix: &'a [u8],
    pub origin: Origin,
    /// With `--prune`, the revision at which the command began.
    pub began: Option<i64>,
}

impl Pruning<'_> {
    pub(super) fn of(&self, kv: &KeyValue) -> Outcome {
        let mut names = kv.key.get(self.prefix.len()..).unwrap_or_default().split(|byte| *byte == b'/');
        let is_hidden = self.origin == Origin::Directory && names.any(|name| name.starts_with(b"."));
        match self.began {
            _ if kv.lease != 0 || is_hidden || is_reserved(&kv.key) => Outcome::Spared,
            Some(began) if kv.mod_revision > began => Outcome::Spared,
            Some(_) => Outcome::Deleted,
            None => Outcome::Extra,
        }
    }
}

/// What happens to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub(super) enum Outcome {
    /// It was missing, and is written.
    Created = 0,
    /// It differed, and is written.
    Overwritten = 1,
    /// It has the saved value and lease already.
    Identical = 2,
    /// It differs, and stays.
    Kept = 3,
    /// Its lease has ended. Without a lease the key would stay forever, as a lock that is never released.
    LeaseEnded = 4,
    /// The members take no request of its size.
    TooLarge = 5,
    /// The user may not write it with its lease.
    Denied = 6,
    /// The source leaves it out.
    Skipped = 7,
    /// The source lacks it, and it is deleted.
    Deleted = 8,
    /// The source lacks it, and `--prune` would delete it.
    Extra = 9,
    /// The source lacks it, and even `--prune` leaves it.
    Spared = 10,
}

impl Outcome {
    /// Returns the outcome of a key of the source if its lease exists and the store takes the write.
    pub(super) fn of(saved: &Saved, present: Option<&KeyValue>, overwrite: bool) -> Self {
        match present {
            _ if saved.is_skipped => Self::Skipped,
            None => Self::Created,
            Some(kv) if kv.value == saved.value && kv.lease == saved.lease => Self::Identical,
            Some(_) if overwrite => Self::Overwritten,
            Some(_) => Self::Kept,
        }
    }

    pub(super) fn is_write(self) -> bool {
        matches!(self, Self::Created | Self::Overwritten | Self::Deleted)
    }

    /// Returns the outcome of a write whose key another client has written first.
    pub(super) fn when_overtaken(self) -> Self {
        if self == Self::Deleted { Self::Spared } else { Self::Kept }
    }

    /// Returns the outcome of a key whose write was refused, if the reason concerns only this key.
    pub(super) fn of_refusal(error: &Error, has_lease: bool) -> Option<Self> {
        match error.kind() {
            ErrorKind::Refused(Refusal::LeaseNotFound) => Some(Self::LeaseEnded),
            // A write with a lease needs permission for all keys of the lease.
            ErrorKind::Refused(Refusal::PermissionDenied) if has_lease => Some(Self::Denied),
            _ => is_too_large(error).then_some(Self::TooLarge),
        }
    }
}

fn is_too_large(error: &Error) -> bool {
    matches!(Reason::of(error), Reason::RequestTooLarge | Reason::MessageTooLarge)
}

/// Limits of one request. etcd's API does not tell those of the members, so refusals lower these.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BatchLimits {
    keys: usize,
    bytes: usize,
}

impl Default for BatchLimits {
    fn default() -> Self {
        Self { keys: TXN_OPERATIONS, bytes: RESTORE_KEYS_BYTES }
    }
}

impl BatchLimits {
    /// Returns how many of the first keys go into one request. The first one always does.
    pub(super) fn fitting<'a>(self, keys: impl IntoIterator<Item = &'a Saved>) -> usize {
        let mut bytes = 0;
        let fits = |(place, saved): &(usize, &Saved)| {
            bytes += saved.bytes();
            *place == 0 || bytes <= self.bytes
        };
        keys.into_iter().take(self.keys).enumerate().take_while(fits).count()
    }

    /// Lowers a limit if `error` says that a request with several keys exceeded it. Returns whether it did;
    /// the next request then has fewer keys.
    pub(super) fn lower<'a>(&mut self, error: &Error, batch: impl IntoIterator<Item = &'a Saved>) -> bool {
        let (keys, bytes) = batch.into_iter().fold((0, 0), |sum, saved| (sum.0 + 1, sum.1 + saved.bytes()));
        if keys > 1 && Reason::of(error) == Reason::TooManyOperations {
            self.keys = keys / 2;
        } else if keys > 1 && is_too_large(error) {
            self.bytes = bytes / 2;
        } else {
            return false;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(code: tonic::Code, text: &str) -> Error {
        Error::Remote { code: code as i32, text: text.into(), outcome_unknown: false }
    }

    #[test]
    fn each_refusal_of_a_size_leads_to_fewer_keys_until_one_is_left() {
        for error in [
            refused(tonic::Code::InvalidArgument, "etcdserver: too many operations in txn request"),
            refused(tonic::Code::InvalidArgument, "etcdserver: request is too large"),
            refused(tonic::Code::ResourceExhausted, "grpc: received message larger than max (9 vs. 8)"),
        ] {
            for sizes in [vec![0; 300], vec![1, 500_000, 1], vec![500_000, 1, 1], vec![2 << 20, 1]] {
                let keys: Vec<_> = sizes.iter().map(|size| Saved::new(b"k", &vec![0; *size], 0)).collect();
                let mut limits = BatchLimits::default();
                let mut count = limits.fitting(&keys);
                while limits.lower(&error, keys.iter().take(count)) {
                    assert!(limits.fitting(&keys) < count, "{error}");
                    count = limits.fitting(&keys);
                }
                assert_eq!(count, 1, "{error}");
            }
        }
    }

    #[test]
    fn pruning_spares_leases_reserved_and_hidden_names_and_new_writes() {
        use Outcome::{Deleted, Extra, Spared};
        for (key, lease, mod_revision, origin, began, expected) in [
            ("/.p/a", 0, 5, Origin::Directory, Some(5), Deleted),
            ("/.p/a", 0, 6, Origin::Directory, Some(5), Spared),
            ("/.p/a", 0, 6, Origin::Directory, None, Extra),
            ("/.p/a", 7, 5, Origin::File, Some(5), Spared),
            ("/.p/a/.b/c", 0, 5, Origin::Directory, Some(5), Spared),
            ("/.p/a/.b/c", 0, 5, Origin::File, Some(5), Deleted),
            ("/.p/a/shop:.setstone/tasks/t", 0, 5, Origin::Revision(2), Some(5), Spared),
        ] {
            let kv = KeyValue { key: key.into(), lease, mod_revision, ..KeyValue::default() };
            assert_eq!(Pruning { prefix: b"/.p/", origin, began }.of(&kv), expected, "{kv:?} {origin:?}");
        }
    }

    #[test]
    fn a_full_store_is_no_fault_of_a_key_or_of_a_size() {
        let full = refused(tonic::Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded");
        assert_eq!(Outcome::of_refusal(&full, true), None);
        assert!(!BatchLimits::default().lower(&full, &[Saved::new(b"a", b"", 0), Saved::new(b"b", b"", 0)]));
    }
}
