//! Sealed values. Every value in the engine is one. Format 1.
//!
//! A sealed value consists of the format version (1 byte), the kind (1), a CRC32C (4, little-endian) and the
//! body. The checksum covers key, version, kind and body, so a value under a wrong key is detected.
//!
//! | Kind | Body |
//! |---|---|
//! | record | entries, each preceded by its length as a varint ([`super::record`]) |
//! | large head | total length of one entry (4 bytes, little-endian), then its first bytes |
//! | large part | the next bytes of that entry |
//! | small | an item of the small state: numbers (8 bytes each, little-endian), then its own encoding |

use bytes::{BufMut, Bytes, BytesMut};
use setstone_types::crc;

/// Version of the format.
pub(crate) const FORMAT: u8 = 1;
/// Length of the header before the body, in bytes.
pub(super) const HEADER: usize = 6;
const CHECKSUM_AT: std::ops::Range<usize> = 2..HEADER;

/// Kind of a sealed value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Kind {
    Record = 0,
    LargeHead = 1,
    LargePart = 2,
    Small = 3,
}

/// Reason why stored bytes are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// The data is shorter than its length fields say.
    #[error("the data is truncated")]
    Truncated,
    /// The format version is unknown to this binary.
    #[error("format version {0} is unknown")]
    Format(u8),
    /// The kind of the value does not match its key.
    #[error("a value of kind {0} does not belong under this key")]
    Kind(u8),
    /// The stored checksum does not match the content.
    #[error("the stored checksum is {found:08x}, but that of the content is {expected:08x}")]
    Checksum {
        /// Checksum of the content.
        expected: u32,
        /// Stored checksum.
        found: u32,
    },
    /// A number is out of range.
    #[error("a number is out of range")]
    Number,
    /// A text field is not UTF-8.
    #[error("a text field is not UTF-8")]
    Text,
    /// The key is not part of the layout.
    #[error("the key is unknown")]
    Key,
    /// A large entry has missing or surplus parts.
    #[error("a large entry has a missing or surplus part")]
    Part,
}

/// Starts a sealed value: the header without its checksum.
pub(super) fn unsealed(kind: Kind, capacity: usize) -> BytesMut {
    let mut out = BytesMut::with_capacity(capacity);
    out.put_slice(&[FORMAT, kind as u8, 0, 0, 0, 0]);
    out
}

/// Completes a sealed value by inserting the checksum.
pub(crate) fn seal(key: &[u8], mut out: BytesMut) -> Bytes {
    let checksum = checksum(key, &out).to_le_bytes();
    if let Some(place) = out.get_mut(CHECKSUM_AT) {
        place.copy_from_slice(&checksum);
    }
    out.freeze()
}

fn checksum(key: &[u8], value: &[u8]) -> u32 {
    let crc = crc::crc32c_append(crc::crc32c(key), value.get(..2).unwrap_or_default());
    crc::crc32c_append(crc, value.get(HEADER..).unwrap_or_default())
}

/// Returns kind and body of a sealed value without verifying its checksum. Used for reads, because the value
/// was verified when it was loaded.
pub(crate) fn open_unchecked(value: &[u8]) -> Result<(Kind, &[u8]), Damage> {
    let (header, body) = value.split_at_checked(HEADER).ok_or(Damage::Truncated)?;
    match header {
        [FORMAT, 0, ..] => Ok((Kind::Record, body)),
        [FORMAT, 1, ..] => Ok((Kind::LargeHead, body)),
        [FORMAT, 2, ..] => Ok((Kind::LargePart, body)),
        [FORMAT, 3, ..] => Ok((Kind::Small, body)),
        [FORMAT, kind, ..] => Err(Damage::Kind(*kind)),
        [format, ..] => Err(Damage::Format(*format)),
        [] => Err(Damage::Truncated),
    }
}

/// Returns kind and body of a sealed value after verifying its checksum.
pub(crate) fn open<'a>(key: &[u8], value: &'a [u8]) -> Result<(Kind, &'a [u8]), Damage> {
    let opened = open_unchecked(value)?;
    let stored = value.get(CHECKSUM_AT).and_then(|bytes| bytes.try_into().ok()).ok_or(Damage::Truncated)?;
    let found = u32::from_le_bytes(stored);
    let expected = checksum(key, value);
    if found == expected || cfg!(fuzzing) { Ok(opened) } else { Err(Damage::Checksum { expected, found }) }
}

/// Returns an item of the small state: `key`, and the sealed value of `numbers` and `rest`.
pub(crate) fn item(key: &[u8], numbers: &[u64], rest: &[u8]) -> (Bytes, Bytes) {
    let mut out = unsealed(Kind::Small, HEADER + 8 * numbers.len() + rest.len());
    for number in numbers {
        out.put_u64_le(*number);
    }
    out.extend_from_slice(rest);
    (Bytes::copy_from_slice(key), seal(key, out))
}
