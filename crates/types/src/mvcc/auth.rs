//! Permissions of roles.

use bytes::Bytes;

/// Kind of access to keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Access {
    /// Reading.
    Read = 0,
    /// Writing.
    Write = 1,
    /// Reading and writing.
    ReadWrite = 2,
}

impl Access {
    /// Returns the access with this number, which is etcd's.
    pub fn from_number(number: u64) -> Option<Self> {
        [Self::Read, Self::Write, Self::ReadWrite].into_iter().find(|access| *access as u64 == number)
    }
}

/// Permission for every key in `[key, range_end)`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permission {
    /// Kind of access.
    pub access: Access,
    /// First key; never empty.
    pub key: Bytes,
    /// End of the range. Empty: `key` alone. `"\0"`: every key from `key` on. Otherwise the first key after
    /// the range.
    pub range_end: Bytes,
}
