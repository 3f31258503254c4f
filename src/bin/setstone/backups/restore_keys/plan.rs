//! Decides what happens to a saved key, and how many keys go into one request. Pure.

use bytes::Bytes;
use setstone::client::{Put, Refusal};
use setstone::internal::error::Reason;
use setstone::{Error, ErrorKind};
use setstone_types::limits::TXN_OPERATIONS;

/// Maximum size of the keys and values in one transaction, in bytes; a larger key has a request of its own. It is
/// below etcd's default `--max-request-bytes`, and limits how long a transaction holds up other clients.
const RESTORE_KEYS_BYTES: usize = 1 << 20;
/// Upper estimate of what a transaction needs for one key beside the key and the value, in bytes: the tags and
/// lengths of a condition and a put, and the lease.
const FRAMING_BYTES: usize = 48;

/// A key as the backup, the history or an export has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::backups) struct Saved {
    pub key: Bytes,
    pub value: Bytes,
    pub lease: i64,
}

impl Saved {
    /// Copies the bytes, which may be slices of much larger buffers.
    pub(super) fn new(key: &[u8], value: &[u8], lease: i64) -> Self {
        Self { key: Bytes::copy_from_slice(key), value: Bytes::copy_from_slice(value), lease }
    }

    pub(super) fn put(&self) -> Put {
        Put { key: self.key.clone(), value: self.value.clone(), lease: self.lease, ..Put::default() }
    }

    /// Returns the size in a transaction, which names the key in a condition, too.
    fn bytes(&self) -> usize {
        2 * self.key.len() + self.value.len() + FRAMING_BYTES
    }
}

/// State of a saved key in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Present {
    Missing,
    /// It has the saved value and lease.
    Identical,
    Different,
}

/// What happens to a saved key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    /// It was missing, and is written.
    Created,
    /// It differed, and is written.
    Overwritten,
    /// It has the saved value and lease already.
    Identical,
    /// It differs, and stays.
    Kept,
    /// Its lease has ended. Without a lease the key would stay forever, as a lock that is never released.
    LeaseEnded,
    /// The members take no request of its size.
    TooLarge,
    /// The user may not write it with its lease.
    Denied,
}

impl Outcome {
    /// Returns the outcome of a key if its lease exists and the store takes the write.
    pub(super) fn of(present: Present, overwrite: bool) -> Self {
        match present {
            Present::Missing => Self::Created,
            Present::Identical => Self::Identical,
            Present::Different if overwrite => Self::Overwritten,
            Present::Different => Self::Kept,
        }
    }

    pub(super) fn is_write(self) -> bool {
        matches!(self, Self::Created | Self::Overwritten)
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
    fn a_full_store_is_no_fault_of_a_key_or_of_a_size() {
        let full = refused(tonic::Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded");
        assert_eq!(Outcome::of_refusal(&full, true), None);
        assert!(!BatchLimits::default().lower(&full, &[Saved::new(b"a", b"", 0), Saved::new(b"b", b"", 0)]));
    }
}
