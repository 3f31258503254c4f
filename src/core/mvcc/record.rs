//! Encoding of history records, which are sealed values ([`super::sealed`]).
//!
//! An entry consists of:
//! * the main revision minus that of the record's key (varint);
//! * the sub revision (varint);
//! * flags (1 byte);
//! * for a put: the main revision minus the create revision (varint), the version (varint) and, if flagged,
//!   the lease (8 bytes, little-endian);
//! * the key length (varint), the key, and the value up to the end of the entry.
//!
//! The length alone is enough to skip an entry.

use bytes::{BufMut, Bytes, BytesMut};
use prost::encoding::{decode_varint, encode_varint, encoded_len_varint};

use super::sealed::{Damage, HEADER, Kind, open_unchecked, seal, unsealed};
use super::{Event, EventKind, KeyValue, Revision, layout};
use crate::core::limits;

/// Length of the total-length field in the head of a large entry, in bytes.
const TOTAL: usize = 4;

const TOMBSTONE: u8 = 1;
const LEASED: u8 = 2;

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

impl Entry {
    pub(super) fn into_kv(self) -> KeyValue {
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

    fn write(&self, base: i64, out: &mut BytesMut) {
        encode_varint(unsigned(self.revision.main - base), out);
        encode_varint(unsigned(self.revision.sub), out);
        let lease = if self.lease == 0 { 0 } else { LEASED };
        if self.tombstone {
            out.put_u8(TOMBSTONE);
        } else {
            out.put_u8(lease);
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
/// entries are split into parts.
pub(super) fn encode(entries: &[Entry], puts: &mut Vec<(Bytes, Bytes)>, events: &mut Vec<Event>) {
    events.reserve(entries.len());
    let mut rest = entries;
    while let Some(first) = rest.first() {
        let base = first.revision;
        let mut bytes = HEADER;
        let mut count = 0;
        for entry in rest {
            let length = entry.length(base.main);
            let next = bytes + encoded_len_varint(length as u64) + length;
            let room = if count == 0 { limits::RECORD_BYTES } else { limits::RECORD_GATHER_BYTES };
            if next > room {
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
pub(super) fn record(base: Revision, entries: &[Entry], bytes: usize) -> Bytes {
    let mut out = unsealed(Kind::Record, bytes);
    for entry in entries {
        encode_varint(entry.length(base.main) as u64, &mut out);
        entry.write(base.main, &mut out);
    }
    seal(&layout::record_key(base), out)
}

fn encode_large(entry: &Entry, puts: &mut Vec<(Bytes, Bytes)>, events: &mut Vec<Event>) {
    let mut whole = BytesMut::with_capacity(entry.length(entry.revision.main));
    entry.write(entry.revision.main, &mut whole);
    let whole = whole.freeze();
    events.push(entry.event(&whole, whole.len()));

    let (first, rest) = whole.split_at(whole.len().min(limits::RECORD_BYTES - HEADER - TOTAL));
    let key = layout::record_key(entry.revision);
    let mut head = unsealed(Kind::LargeHead, limits::RECORD_BYTES);
    head.put_u32_le(u32::try_from(whole.len()).unwrap_or(u32::MAX));
    head.put_slice(first);
    puts.push((Bytes::copy_from_slice(&key), seal(&key, head)));
    for (part, body) in (1..).zip(rest.chunks(limits::RECORD_BYTES - HEADER)) {
        let key = layout::part_key(entry.revision, part);
        let mut out = unsealed(Kind::LargePart, HEADER + body.len());
        out.put_slice(body);
        puts.push((Bytes::copy_from_slice(&key), seal(&key, out)));
    }
}

/// Returns the number of parts, beside the head, of a large entry of `total` bytes.
pub(super) fn parts(total: usize) -> u32 {
    let rest = total.saturating_sub(limits::RECORD_BYTES - HEADER - TOTAL);
    u32::try_from(rest.div_ceil(limits::RECORD_BYTES - HEADER)).unwrap_or(u32::MAX)
}

/// Returns the size of a record or large entry in the engine, with all keys and parts, in bytes.
pub(super) fn stored_bytes(value: &[u8]) -> Result<usize, Damage> {
    let mut bytes = layout::RECORD_KEY + value.len();
    if let (Kind::LargeHead, body) = open_unchecked(value)? {
        let (total, first) = large_head(body)?;
        bytes += total - first.len() + parts(total) as usize * (layout::PART_KEY + HEADER);
    }
    Ok(bytes)
}

/// Returns the total length, and the first bytes, from the body of the head of a large entry.
pub(super) fn large_head(body: &[u8]) -> Result<(usize, &[u8]), Damage> {
    let (total, first) = body.split_first_chunk::<TOTAL>().ok_or(Damage::Truncated)?;
    let total = u32::from_le_bytes(*total) as usize;
    if total < first.len() { Err(Damage::Number) } else { Ok((total, first)) }
}

/// Iterator over the entries in the body of a record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Walk<'a> {
    base: i64,
    rest: &'a [u8],
}

/// An entry of which only the revision is decoded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Raw<'a> {
    pub revision: Revision,
    rest: &'a [u8],
}

impl<'a> Walk<'a> {
    /// Starts at the beginning of `body`, the body of the record under the key of `base`.
    pub(super) fn new(base: Revision, body: &'a [u8]) -> Self {
        Self { base: base.main, rest: body }
    }

    /// Returns the part of the body that was not read yet.
    pub(super) fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Returns the next entry, if there is one.
    pub(super) fn next(&mut self) -> Result<Option<Raw<'a>>, Damage> {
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
    pub(super) fn new(base: i64, entry: &'a [u8]) -> Result<Self, Damage> {
        let mut rest = entry;
        let main = base.checked_add(signed(take_varint(&mut rest)?)?).ok_or(Damage::Number)?;
        let sub = u32::try_from(take_varint(&mut rest)?).map_err(|_| Damage::Number)?;
        Ok(Self { revision: Revision::new(main, i64::from(sub)), rest })
    }

    /// Decodes the whole entry. Key and value are slices of `owner`, from which this was read.
    pub(super) fn entry(self, owner: &Bytes) -> Result<Entry, Damage> {
        let mut rest = self.rest;
        let Revision { main, .. } = self.revision;
        let flags = take_byte(&mut rest)?;
        let mut entry =
            Entry { revision: self.revision, tombstone: flags & TOMBSTONE != 0, ..Entry::default() };
        if flags & !(TOMBSTONE | LEASED) != 0 || flags == TOMBSTONE | LEASED {
            return Err(Damage::Number);
        }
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
        Ok(entry)
    }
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

pub(super) fn take_varint(rest: &mut &[u8]) -> Result<u64, Damage> {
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
