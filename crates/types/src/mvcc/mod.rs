//! Values of etcd's data model, which clients and the state machine of members share. Pure.
//!
//! * `refusal`: reasons why a request is refused
//! * `alarm`, `auth`: alarms and permissions
//! * `reply`, `command`: results and requests
//! * `check`: validation of a request, independently of the state
//! * `queue`: transactions of locks and elections

pub mod alarm;
pub mod auth;
pub mod check;
pub mod command;
pub mod queue;
mod refusal;
mod reply;

use bytes::Bytes;

use crate::limits;

/// Maximum number of pairs in one part. It limits how long a member encodes without a pause.
const RANGE_PART_PAIRS: i64 = 16_384;

/// One key at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// Revision of the write that created the key.
    pub create_revision: i64,
    /// Revision of the last write to the key.
    pub mod_revision: i64,
    /// Number of writes since the key was created; 0 for a tombstone.
    pub version: i64,
    /// The value.
    pub value: Bytes,
    /// Lease that the key is attached to, or 0.
    pub lease: i64,
}

/// What happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// The key was written.
    Put,
    /// The key was deleted.
    Delete,
}

/// Hash of the store, with the revisions that it covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KvHash {
    /// The hash.
    pub hash: u32,
    /// Compacted revision at the time of the hash.
    pub compact_revision: i64,
    /// Revision up to which the hash covers changes.
    pub hash_revision: i64,
}

/// Returns the maximum number of pairs in the next part of a range, if the previous part had `pairs` pairs
/// and `bytes` bytes. As in etcd, the number is doubled, halved or kept.
pub fn next_part_pairs(pairs: i64, bytes: usize) -> i64 {
    let next = if bytes < limits::REQUEST_BYTES / 2 {
        pairs.saturating_mul(2)
    } else if bytes > limits::REQUEST_BYTES * 2 {
        pairs / 2
    } else {
        pairs
    };
    next.clamp(1, RANGE_PART_PAIRS)
}

/// Returns the `range_end` of the range that holds all keys with a prefix. The range starts at `prefix`.
///
/// The result is the first key after them: the last byte that is not `0xff` is incremented, and the bytes
/// after it are removed. For an empty prefix, or one of `0xff` bytes only, no such key exists. The result is
/// then `"\0"`, which means "to the end".
///
/// ```
/// # mod setstone { pub mod client { pub use setstone_types::mvcc::prefix_end; } }
/// assert_eq!(setstone::client::prefix_end(b"jobs/"), "jobs0");
/// ```
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return end.into();
        }
    }
    Bytes::from_static(b"\0")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_grow_and_shrink_towards_the_size_of_a_request() {
        let mib = 1 << 20;
        for (limit, size, expected) in [
            (10, 100, 20),
            (10, mib, 10),
            (10, 4 * mib, 5),
            (1, 9 * mib, 1),
            (RANGE_PART_PAIRS, 1, RANGE_PART_PAIRS),
            (i64::MAX, 1, RANGE_PART_PAIRS),
        ] {
            assert_eq!(next_part_pairs(limit, size), expected, "{limit} {size}");
        }
    }
}
