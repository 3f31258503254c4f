//! Encoding of history records, which are sealed values ([`super::sealed`]).
//!
//! An entry consists of:
//! * the main revision minus that of the record's key (varint);
//! * the sub revision (varint);
//! * flags (1 byte);
//! * if the value is compressed: by how many bytes it has shrunk (varint), and the CRC32C of key and raw value
//!   (4 bytes, little-endian);
//! * for a put: the main revision minus the create revision (varint), the version (varint) and, if flagged,
//!   the lease (8 bytes, little-endian);
//! * the key length (varint), the key, and the value up to the end of the entry.
//!
//! The length alone is enough to skip an entry. An entry with a compressed value has a record of its own, so
//! compaction never rewrites it.

use bytes::{BufMut, Bytes, BytesMut};
use prost::encoding::{decode_varint, encode_varint, encoded_len_varint};
use setstone_types::crc;

use super::frames::Frames;
use super::layout;
use super::sealed::{Damage, HEADER, Kind, open_unchecked, seal, unsealed};
use crate::limits::Threshold;
use crate::{Event, EventKind, KeyValue, Revision};
use crate::{compression, limits};

/// Length of the total-length field in the head of a large entry, in bytes.
const TOTAL: usize = 4;
/// Maximum length of the fields that only an entry with a compressed value has, in bytes.
const COMPRESSED_BYTES: usize = 8;

const TOMBSTONE: u8 = 1;
const LEASED: u8 = 2;
const COMPRESSED: u8 = 4;

/// One change, as stored in a record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// Revision of the change.
    pub revision: Revision,
    /// Whether the change deletes the key.
    pub tombstone: bool,
    /// Create revision; 0 for a tombstone, like `version` and `lease`.
    pub create: i64,
    /// Number of writes since the key was created.
    pub version: i64,
    /// Lease that the key is attached to, or 0.
    pub lease: i64,
    /// The key.
    pub key: Bytes,
    /// The value; empty for a tombstone.
    pub value: Bytes,
}

/// What an entry states about its compressed value. Sizes and digests need no more of it.
#[derive(Clone, Copy, Debug)]
struct Compressed {
    /// Length of the raw value minus that of its frame.
    saved: usize,
    /// See [`Entry::checksum`].
    checksum: u32,
}

/// An entry as its record holds it.
#[derive(Debug)]
pub struct Stored {
    /// The entry. Its value may be a frame.
    pub(crate) entry: Entry,
    compressed: Option<Compressed>,
}

/// The value of an entry as its record holds it.
#[derive(Debug, Default)]
pub struct StoredValue {
    bytes: Bytes,
    /// If the bytes are a frame: what the entry states about it, and the CRC32C of the key.
    compressed: Option<(Compressed, u32)>,
}

impl From<Bytes> for StoredValue {
    fn from(bytes: Bytes) -> Self {
        Self { bytes, compressed: None }
    }
}

impl StoredValue {
    /// Returns the length of the raw value in bytes.
    pub fn length(&self) -> usize {
        self.bytes.len() + self.compressed.map_or(0, |(compressed, _)| compressed.saved)
    }

    /// Appends the raw value to `out`.
    pub fn append_to(&self, out: &mut Vec<u8>) -> Result<(), Damage> {
        let Some((Compressed { checksum: found, .. }, of_key)) = self.compressed else {
            out.extend_from_slice(&self.bytes);
            return Ok(());
        };
        let raw = compression::decompress_to(&self.bytes, self.length(), out).ok_or(Damage::Truncated)?;
        let expected = crc::crc32c_append(of_key, raw);
        if found == expected { Ok(()) } else { Err(Damage::Checksum { expected, found }) }
    }
}

impl From<Entry> for Stored {
    fn from(entry: Entry) -> Self {
        Self { entry, compressed: None }
    }
}

impl Stored {
    /// Returns the length of the raw value in bytes.
    pub(crate) fn value_length(&self) -> usize {
        self.entry.value.len() + self.compressed.map_or(0, |compressed| compressed.saved)
    }

    /// Returns [`Entry::checksum`] of the raw entry.
    pub(super) fn checksum(&self) -> u32 {
        self.compressed.map_or_else(|| self.entry.checksum(), |compressed| compressed.checksum)
    }

    /// Continues a CRC32C with the raw value, and decompresses nothing.
    pub(crate) fn add_value_to(&self, crc: u32) -> u32 {
        let Some(Compressed { checksum, .. }) = self.compressed else {
            return crc::crc32c_append(crc, &self.entry.value);
        };
        // The stored checksum begins with the key. A CRC is linear, so adding the key's checksum once more cancels it.
        crc::crc32c_combine(crc ^ crc::crc32c(&self.entry.key), checksum, self.value_length())
    }

    /// Returns the entry with an empty value, and the value.
    pub fn into_parts(self) -> (Entry, StoredValue) {
        let Self { mut entry, compressed } = self;
        let compressed = compressed.map(|compressed| (compressed, crc::crc32c(&entry.key)));
        let bytes = std::mem::take(&mut entry.value);
        (entry, StoredValue { bytes, compressed })
    }

    /// Returns the entry with its raw value.
    pub(crate) fn into_entry(self) -> Result<Entry, Damage> {
        if self.compressed.is_none() {
            return Ok(self.entry);
        }
        let ((entry, value), mut raw) = (self.into_parts(), Vec::new());
        value.append_to(&mut raw)?;
        Ok(Entry { value: raw.into(), ..entry })
    }
}

impl Entry {
    /// Returns the CRC32C of key and value.
    pub(super) fn checksum(&self) -> u32 {
        crc::crc32c_append(crc::crc32c(&self.key), &self.value)
    }

    pub(crate) fn into_kv(self) -> KeyValue {
        KeyValue {
            key: self.key,
            create_revision: self.create,
            mod_revision: self.revision.main,
            version: self.version,
            value: self.value,
            lease: self.lease,
        }
    }

    /// Returns the length of the encoded entry in a record of `base`, in bytes.
    fn length(&self, base: i64) -> usize {
        let mut length = encoded_len_varint(unsigned(self.revision.main - base))
            + encoded_len_varint(unsigned(self.revision.sub))
            + 1
            + encoded_len_varint(self.key.len() as u64)
            + self.key.len()
            + self.value.len();
        if !self.tombstone {
            length += encoded_len_varint(unsigned(self.revision.main - self.create))
                + encoded_len_varint(unsigned(self.version))
                + if self.lease == 0 { 0 } else { 8 };
        }
        length
    }

    fn write(&self, base: i64, compressed: Option<Compressed>, out: &mut BytesMut) {
        encode_varint(unsigned(self.revision.main - base), out);
        encode_varint(unsigned(self.revision.sub), out);
        let lease = if self.lease == 0 { 0 } else { LEASED };
        if self.tombstone {
            out.put_u8(TOMBSTONE);
        } else {
            out.put_u8(lease | compressed.map_or(0, |_| COMPRESSED));
            if let Some(Compressed { saved, checksum }) = compressed {
                encode_varint(saved as u64, out);
                out.put_u32_le(checksum);
            }
            encode_varint(unsigned(self.revision.main - self.create), out);
            encode_varint(unsigned(self.version), out);
            if lease != 0 {
                out.put_i64_le(self.lease);
            }
        }
        encode_varint(self.key.len() as u64, out);
        out.put_slice(&self.key);
        out.put_slice(&self.value);
    }

    /// Returns the event for watchers. Key and value are slices of `written`, in which this entry ends at
    /// `end`.
    fn event(&self, written: &Bytes, end: usize) -> Event {
        let value_at = end - self.value.len();
        let key = written.slice(value_at - self.key.len()..value_at);
        if self.tombstone {
            let kv = KeyValue { key, mod_revision: self.revision.main, ..KeyValue::default() };
            return Event { kind: EventKind::Delete, kv };
        }
        let kv = KeyValue {
            key,
            create_revision: self.create,
            mod_revision: self.revision.main,
            version: self.version,
            value: written.slice(value_at..end),
            lease: self.lease,
        };
        Event { kind: EventKind::Put, kv }
    }
}

/// Encodes `entries`, which are in ascending order, into records. A record with several entries has at most
/// [`limits::RECORD_GATHER_BYTES`] bytes, one with a single entry at most [`limits::RECORD_BYTES`]. Larger
/// entries are split into parts. A value that is in `frames` is stored compressed. Returns how many bytes that saves.
pub(crate) fn encode(
    entries: &[Entry],
    frames: &Frames,
    puts: &mut Vec<(Bytes, Bytes)>,
    events: &mut Vec<Event>,
) -> u64 {
    events.reserve(entries.len());
    let frame_of = |entry: &Entry| frames.of(&entry.value).filter(|_| !entry.tombstone);
    let (mut rest, mut saved) = (entries, 0);
    while let Some((first, others)) = rest.split_first() {
        if let Some(frame) = frame_of(first) {
            saved += encode_compressed(first, frame, puts, events) as u64;
            rest = others;
            continue;
        }
        let base = first.revision;
        let mut bytes = HEADER;
        let mut count = 0;
        for entry in rest.iter().take_while(|entry| frame_of(entry).is_none()) {
            let length = entry.length(base.main);
            let next = bytes + encoded_len_varint(length as u64) + length;
            if next > limits::RECORD_BYTES || count > 0 && Threshold::RecordGatherBytes.is_exceeded_by(next) {
                break;
            }
            bytes = next;
            count += 1;
        }
        let (now, later) = rest.split_at(count.max(1));
        rest = later;
        if count == 0 {
            encode_large(first, puts, events);
        } else {
            encode_record(base, now, bytes, puts, events);
        }
    }
    saved
}

/// Encodes an entry with `frame` in the place of its value. Returns how many bytes that saves.
fn encode_compressed(
    entry: &Entry,
    frame: &Bytes,
    puts: &mut Vec<(Bytes, Bytes)>,
    events: &mut Vec<Event>,
) -> usize {
    let compressed =
        Compressed { saved: entry.value.len().saturating_sub(frame.len()), checksum: entry.checksum() };
    let stored = Entry { value: frame.clone(), ..entry.clone() };
    let mut whole = BytesMut::with_capacity(stored.length(entry.revision.main) + COMPRESSED_BYTES);
    stored.write(entry.revision.main, Some(compressed), &mut whole);
    let bytes = HEADER + encoded_len_varint(whole.len() as u64) + whole.len();
    if bytes <= limits::RECORD_BYTES {
        let (key, mut out) = (layout::record_key(entry.revision), unsealed(Kind::Record, bytes));
        encode_varint(whole.len() as u64, &mut out);
        out.put_slice(&whole);
        puts.push((Bytes::copy_from_slice(&key), seal(&key, out)));
    } else {
        Threshold::CompressedRecordBytes.note_crossed();
        split(entry.revision, &whole, puts);
    }
    // A slice would keep all of the log entry in memory.
    let key = Bytes::copy_from_slice(&entry.key);
    events.push(Event { kind: EventKind::Put, kv: Entry { key, ..entry.clone() }.into_kv() });
    compressed.saved
}

fn encode_record(
    base: Revision,
    entries: &[Entry],
    bytes: usize,
    puts: &mut Vec<(Bytes, Bytes)>,
    events: &mut Vec<Event>,
) {
    let key = layout::record_key(base);
    let record = record(base, entries, bytes);
    let mut position = HEADER;
    for entry in entries {
        let length = entry.length(base.main);
        position += encoded_len_varint(length as u64) + length;
        events.push(entry.event(&record, position));
    }
    puts.push((Bytes::copy_from_slice(&key), record));
}

/// Returns a record of `entries` under the key of `base`. `bytes` is the expected length, used as the
/// capacity.
pub(crate) fn record(base: Revision, entries: &[Entry], bytes: usize) -> Bytes {
    let mut out = unsealed(Kind::Record, bytes);
    for entry in entries {
        encode_varint(entry.length(base.main) as u64, &mut out);
        entry.write(base.main, None, &mut out);
    }
    seal(&layout::record_key(base), out)
}

fn encode_large(entry: &Entry, puts: &mut Vec<(Bytes, Bytes)>, events: &mut Vec<Event>) {
    let mut whole = BytesMut::with_capacity(entry.length(entry.revision.main));
    entry.write(entry.revision.main, None, &mut whole);
    let whole = whole.freeze();
    events.push(entry.event(&whole, whole.len()));
    split(entry.revision, &whole, puts);
}

/// Splits the encoded entry of `revision` into a head and parts.
fn split(revision: Revision, whole: &[u8], puts: &mut Vec<(Bytes, Bytes)>) {
    let (first, rest) = whole.split_at(whole.len().min(limits::RECORD_BYTES - HEADER - TOTAL));
    let key = layout::record_key(revision);
    let mut head = unsealed(Kind::LargeHead, limits::RECORD_BYTES);
    head.put_u32_le(u32::try_from(whole.len()).unwrap_or(u32::MAX));
    head.put_slice(first);
    puts.push((Bytes::copy_from_slice(&key), seal(&key, head)));
    for (part, body) in (1..).zip(rest.chunks(limits::RECORD_BYTES - HEADER)) {
        let key = layout::part_key(revision, part);
        let mut out = unsealed(Kind::LargePart, HEADER + body.len());
        out.put_slice(body);
        puts.push((Bytes::copy_from_slice(&key), seal(&key, out)));
    }
}

/// Returns the number of parts, beside the head, of a large entry of `total` bytes.
pub(crate) fn parts(total: usize) -> u32 {
    let rest = total.saturating_sub(limits::RECORD_BYTES - HEADER - TOTAL);
    u32::try_from(rest.div_ceil(limits::RECORD_BYTES - HEADER)).unwrap_or(u32::MAX)
}

/// Returns how many bytes compression has saved in a record, or in the large entry with this head.
pub(crate) fn saved_bytes(value: &[u8]) -> Result<usize, Damage> {
    let first = match open_unchecked(value)? {
        (Kind::Record, body) => Walk::new(Revision::default(), body).next()?,
        (Kind::LargeHead, body) => Some(Raw::new(0, large_head(body)?.1)?),
        (Kind::LargePart | Kind::Small, _) => None,
    };
    let Some(Raw { mut rest, .. }) = first else { return Ok(0) };
    Ok(take_flags(&mut rest)?.1.map_or(0, |compressed| compressed.saved))
}

/// Returns what a record or large entry counts in the size of the history, in bytes: all its keys and parts, with raw
/// values.
pub(crate) fn counted_bytes(value: &[u8]) -> Result<usize, Damage> {
    let mut bytes = layout::RECORD_KEY + value.len() + saved_bytes(value)?;
    if let (Kind::LargeHead, body) = open_unchecked(value)? {
        let (total, first) = large_head(body)?;
        bytes += total - first.len() + parts(total) as usize * (layout::PART_KEY + HEADER);
    }
    Ok(bytes)
}

/// Returns the total length, and the first bytes, from the body of the head of a large entry.
pub(crate) fn large_head(body: &[u8]) -> Result<(usize, &[u8]), Damage> {
    let (total, first) = body.split_first_chunk::<TOTAL>().ok_or(Damage::Truncated)?;
    let total = u32::from_le_bytes(*total) as usize;
    if total < first.len() { Err(Damage::Number) } else { Ok((total, first)) }
}

/// Iterator over the entries in the body of a record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Walk<'a> {
    base: i64,
    rest: &'a [u8],
}

/// An entry of which only the revision is decoded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Raw<'a> {
    pub revision: Revision,
    rest: &'a [u8],
}

impl<'a> Walk<'a> {
    /// Starts at the beginning of `body`, the body of the record under the key of `base`.
    pub(crate) fn new(base: Revision, body: &'a [u8]) -> Self {
        Self { base: base.main, rest: body }
    }

    /// Returns the part of the body that was not read yet.
    pub(crate) fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Returns the next entry, if there is one.
    pub(crate) fn next(&mut self) -> Result<Option<Raw<'a>>, Damage> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let length = take_varint(&mut self.rest)?;
        let entry = take(&mut self.rest, length)?;
        Raw::new(self.base, entry).map(Some)
    }
}

impl<'a> Raw<'a> {
    /// Decodes the revision of the entry in the bytes `entry`, in a record of `base`.
    pub(crate) fn new(base: i64, entry: &'a [u8]) -> Result<Self, Damage> {
        let mut rest = entry;
        let main = base.checked_add(signed(take_varint(&mut rest)?)?).ok_or(Damage::Number)?;
        let sub = u32::try_from(take_varint(&mut rest)?).map_err(|_| Damage::Number)?;
        Ok(Self { revision: Revision::new(main, i64::from(sub)), rest })
    }

    #[cfg(test)]
    pub(crate) fn entry(self, owner: &Bytes) -> Result<Entry, Damage> {
        self.stored(owner)?.into_entry()
    }

    /// Decodes the entry, but decompresses nothing. Key and value are slices of `owner`, from which this was read.
    pub(crate) fn stored(self, owner: &Bytes) -> Result<Stored, Damage> {
        let mut rest = self.rest;
        let Revision { main, .. } = self.revision;
        let (flags, compressed) = take_flags(&mut rest)?;
        let mut entry =
            Entry { revision: self.revision, tombstone: flags & TOMBSTONE != 0, ..Entry::default() };
        if !entry.tombstone {
            let age = signed(take_varint(&mut rest)?)?;
            entry.create = main.checked_sub(age).filter(|create| *create > 0).ok_or(Damage::Number)?;
            entry.version = signed(take_varint(&mut rest)?)?;
            if flags & LEASED != 0 {
                let (lease, after) = rest.split_first_chunk::<8>().ok_or(Damage::Truncated)?;
                (entry.lease, rest) = (i64::from_le_bytes(*lease), after);
            }
        }
        let length = take_varint(&mut rest)?;
        entry.key = owner.slice_ref(take(&mut rest, length)?);
        entry.value = owner.slice_ref(rest);
        Ok(Stored { entry, compressed })
    }
}

fn take_flags(rest: &mut &[u8]) -> Result<(u8, Option<Compressed>), Damage> {
    let flags = take_byte(rest)?;
    if flags != TOMBSTONE && flags & !(LEASED | COMPRESSED) != 0 {
        return Err(Damage::Number);
    }
    if flags & COMPRESSED == 0 {
        return Ok((flags, None));
    }
    let saved = usize::try_from(take_varint(rest)?).ok().filter(|saved| *saved <= limits::LARGE_ENTRY_BYTES);
    let (checksum, after) = rest.split_first_chunk().ok_or(Damage::Truncated)?;
    *rest = after;
    Ok((
        flags,
        Some(Compressed { saved: saved.ok_or(Damage::Number)?, checksum: u32::from_le_bytes(*checksum) }),
    ))
}

fn unsigned(number: i64) -> u64 {
    number.max(0) as u64
}

fn signed(number: u64) -> Result<i64, Damage> {
    i64::try_from(number).map_err(|_| Damage::Number)
}

fn take_byte(rest: &mut &[u8]) -> Result<u8, Damage> {
    let (byte, after) = rest.split_first().ok_or(Damage::Truncated)?;
    *rest = after;
    Ok(*byte)
}

pub(crate) fn take_varint(rest: &mut &[u8]) -> Result<u64, Damage> {
    // A number has at most ten bytes, and only the tenth can be wrong.
    let damage = if rest.len() < 10 { Damage::Truncated } else { Damage::Number };
    decode_varint(rest).map_err(|_| damage)
}

fn take<'a>(rest: &mut &'a [u8], length: u64) -> Result<&'a [u8], Damage> {
    let length = usize::try_from(length).map_err(|_| Damage::Truncated)?;
    let (taken, after) = rest.split_at_checked(length).ok_or(Damage::Truncated)?;
    *rest = after;
    Ok(taken)
}
