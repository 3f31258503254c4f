//! The format of a segment file. Pure functions that convert between bytes and values.
//!
//! ```text
//! segment  =  header (512 bytes), writes, zeros up to the end of the file
//! header   =  magic "SETSTLOG", version u32, crc u32, length u32, SegmentHeader (protobuf), zeros
//! write    =  starts on a 512-byte boundary; records; zeros up to the next boundary
//! record   =  crc u32, length u32, write u64, ordinal u32, kind u8, flags u8, empty u16, body, zeros up to 8 bytes
//! ```
//!
//! * Numbers are little-endian.
//! * A `crc` is the CRC32C of everything that follows it; in the segment header, of all 512 bytes except
//!   itself.
//! * The checksum of a record starts from the log's salt, a random number. So no client can choose a payload
//!   that looks like a record, which would make a torn write look like damage.
//! * `write` counts the writes of the whole log without a gap, `ordinal` the records of one write from 0.
//! * Flag 1 marks the last record of a write, so that the end of a write is known even if the next one is
//!   unreadable.
//! * The boundaries of sectors divide a body into parts. `empty` counts the parts that hold only zeros, up to 65535, so
//!   that they are not taken for unwritten sectors (`tail`). 0.1.0 and d0b9095 write 0 and ignore it.
//! * Magic, version and checksum have the same place in every later version, so that another version can be
//!   distinguished from damage. New fields go into the protobuf messages; new layouts get a new kind.

use bytes::Bytes;
use prost::Message;
use setstone_types::crc;

use super::{LogId, Vote};

/// Version of the format that this program writes, and the only one that it reads.
pub const VERSION: u32 = 1;
/// Alignment of writes in bytes: the smallest unit that a disk writes completely or not at all.
pub const SECTOR: u64 = 512;
/// Size of the header of a segment in bytes.
pub const HEADER_BYTES: u64 = SECTOR;
/// Size of the header of a record in bytes.
pub const RECORD_HEADER_BYTES: usize = 24;
/// Bytes of an entry's body before its payload: term and index.
pub const ENTRY_PREFIX_BYTES: usize = 16;
const MAGIC: &[u8; 8] = b"SETSTLOG";
const ALIGNMENT: usize = 8;
const LAST_OF_WRITE: u8 = 1;
/// Offset of the field `empty` in the header of a record.
const EMPTY_AT: usize = 22;

/// Kinds of records, as stored on disk.
mod kind {
    pub const ENTRY: u8 = 1;
    pub const VOTE: u8 = 2;
    pub const COMMITTED: u8 = 3;
    pub const TRUNCATED: u8 = 4;
    pub const PURGED: u8 = 5;
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct LogIdMessage {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct OptionalLogIdMessage {
    #[prost(message, optional, tag = "1")]
    id: Option<LogIdMessage>,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct VoteMessage {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, optional, tag = "2")]
    node: Option<u64>,
    #[prost(bool, tag = "3")]
    committed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct SegmentHeaderMessage {
    #[prost(uint64, tag = "1")]
    sequence: u64,
    #[prost(uint64, tag = "2")]
    first_write: u64,
    #[prost(message, optional, tag = "3")]
    vote: Option<VoteMessage>,
    #[prost(message, optional, tag = "4")]
    committed: Option<LogIdMessage>,
    #[prost(message, optional, tag = "5")]
    purged: Option<LogIdMessage>,
    #[prost(message, optional, tag = "6")]
    last: Option<LogIdMessage>,
    #[prost(fixed32, tag = "7")]
    salt: u32,
}

impl From<LogId> for LogIdMessage {
    fn from(id: LogId) -> Self {
        Self { term: id.term, index: id.index }
    }
}

impl From<LogIdMessage> for LogId {
    fn from(id: LogIdMessage) -> Self {
        Self { term: id.term, index: id.index }
    }
}

impl From<Vote> for VoteMessage {
    fn from(vote: Vote) -> Self {
        Self { term: vote.term, node: vote.node, committed: vote.committed }
    }
}

impl From<VoteMessage> for Vote {
    fn from(vote: VoteMessage) -> Self {
        Self { term: vote.term, node: vote.node, committed: vote.committed }
    }
}

/// Everything that the log holds besides its entries, at one position in the stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// Newest vote.
    pub vote: Option<Vote>,
    /// Newest committed id that was written to the log.
    pub committed: Option<LogId>,
    /// Id up to which the log is purged.
    pub purged: Option<LogId>,
    /// Id of the last entry, or of the last purged one if none is left.
    pub last: Option<LogId>,
}

/// The first sector of a segment. It holds the state before the segment, so that earlier segments can be
/// deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentHeader {
    /// Number of the segment. Numbers are consecutive.
    pub sequence: u64,
    /// Number of the first write in the segment.
    pub first_write: u64,
    /// Initial value of the checksums of records; the same in all segments of a log.
    pub salt: u32,
    /// State of the log before that write.
    pub state: State,
}

/// Error from decoding the header of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadHeader {
    /// The bytes are not a complete header.
    Damaged,
    /// The header is complete but has another format version.
    Version(u32),
}

/// Header of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHeader {
    /// Number of the write that contains the record.
    pub write: u64,
    /// Position in that write, from 0.
    pub ordinal: u32,
    /// Whether it is the last record of that write.
    pub last: bool,
    /// Size of the record in bytes, including header and padding.
    pub bytes: usize,
}

/// Content of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record<'a> {
    /// An entry was appended.
    Entry(LogId, &'a [u8]),
    /// A vote was saved.
    Vote(Vote),
    /// Entries up to this one are committed.
    Committed(LogId),
    /// The entries after this one were removed; all of them if it is `None`.
    Truncated(Option<LogId>),
    /// The entries up to this one were purged.
    Purged(LogId),
}

/// Encodes the first sector of a segment.
pub fn encode_header(header: &SegmentHeader) -> Vec<u8> {
    let message = SegmentHeaderMessage {
        sequence: header.sequence,
        first_write: header.first_write,
        salt: header.salt,
        vote: header.state.vote.map(Into::into),
        committed: header.state.committed.map(Into::into),
        purged: header.state.purged.map(Into::into),
        last: header.state.last.map(Into::into),
    }
    .encode_to_vec();
    let mut rest = Vec::with_capacity(HEADER_BYTES as usize);
    rest.extend_from_slice(&(message.len() as u32).to_le_bytes());
    rest.extend_from_slice(&message);
    rest.resize(HEADER_BYTES as usize - 16, 0);
    let mut bytes = Vec::with_capacity(HEADER_BYTES as usize);
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&VERSION.to_le_bytes());
    let crc = crc::crc32c_append(crc::crc32c(&bytes), &rest);
    bytes.extend_from_slice(&crc.to_le_bytes());
    bytes.extend_from_slice(&rest);
    bytes
}

/// Decodes the first sector of a segment.
pub fn decode_header(bytes: &[u8]) -> Result<SegmentHeader, BadHeader> {
    let (sector, _) = bytes.split_at_checked(HEADER_BYTES as usize).ok_or(BadHeader::Damaged)?;
    let (start, rest) = sector.split_at_checked(16).ok_or(BadHeader::Damaged)?;
    let crc = read_u32(start, 12).ok_or(BadHeader::Damaged)?;
    let covered = start.get(..12).ok_or(BadHeader::Damaged)?;
    let sound = cfg!(fuzzing) || crc::crc32c_append(crc::crc32c(covered), rest) == crc;
    if !start.starts_with(MAGIC) || !sound {
        return Err(BadHeader::Damaged);
    }
    let version = read_u32(start, 8).ok_or(BadHeader::Damaged)?;
    if version != VERSION {
        return Err(BadHeader::Version(version));
    }
    let length = read_u32(rest, 0).ok_or(BadHeader::Damaged)? as usize;
    let message = rest.get(4..4 + length).ok_or(BadHeader::Damaged)?;
    let message = SegmentHeaderMessage::decode(message).map_err(|_| BadHeader::Damaged)?;
    Ok(SegmentHeader {
        sequence: message.sequence,
        first_write: message.first_write,
        salt: message.salt,
        state: State {
            vote: message.vote.map(Into::into),
            committed: message.committed.map(Into::into),
            purged: message.purged.map(Into::into),
            last: message.last.map(Into::into),
        },
    })
}

fn read_u32(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(bytes.get(at..at.checked_add(4)?)?.try_into().ok()?))
}

fn read_u64(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.get(at..at.checked_add(8)?)?.try_into().ok()?))
}

/// Returns the size of an entry's record in bytes, including header and padding.
pub fn entry_record_bytes(payload: usize) -> usize {
    (RECORD_HEADER_BYTES + ENTRY_PREFIX_BYTES + payload).next_multiple_of(ALIGNMENT)
}

/// Reusable buffer for the records of one write.
#[derive(Debug)]
pub struct WriteBuffer {
    salt: u32,
    bytes: Vec<u8>,
    last_record: usize,
    records: u32,
}

impl WriteBuffer {
    /// Creates an empty buffer for a log with this salt.
    pub fn new(salt: u32) -> Self {
        Self { salt, bytes: Vec::new(), last_record: 0, records: 0 }
    }

    /// Returns the number of bytes in the buffer.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns whether the buffer contains no record.
    pub fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// Clears the buffer, and frees memory beyond `keep` bytes.
    pub fn clear(&mut self, keep: usize) {
        self.bytes.clear();
        self.bytes.shrink_to(keep);
        self.last_record = 0;
        self.records = 0;
    }

    /// Adds a record. Returns its position in the buffer.
    pub fn push(&mut self, write: u64, record: &Record<'_>) -> usize {
        self.finish_record(0);
        let start = self.bytes.len();
        self.last_record = start;
        self.bytes.extend_from_slice(&[0; 8]); // crc and length, filled in once the body is complete
        self.bytes.extend_from_slice(&write.to_le_bytes());
        self.bytes.extend_from_slice(&self.records.to_le_bytes());
        let kind = match record {
            Record::Entry(..) => kind::ENTRY,
            Record::Vote(_) => kind::VOTE,
            Record::Committed(_) => kind::COMMITTED,
            Record::Truncated(_) => kind::TRUNCATED,
            Record::Purged(_) => kind::PURGED,
        };
        self.bytes.extend_from_slice(&[kind, 0, 0, 0]);
        match record {
            Record::Entry(id, payload) => {
                self.bytes.extend_from_slice(&id.term.to_le_bytes());
                self.bytes.extend_from_slice(&id.index.to_le_bytes());
                self.bytes.extend_from_slice(payload);
            }
            Record::Vote(vote) => self.push_message(&VoteMessage::from(*vote)),
            Record::Committed(id) | Record::Purged(id) => self.push_message(&LogIdMessage::from(*id)),
            Record::Truncated(id) => {
                self.push_message(&OptionalLogIdMessage { id: id.map(LogIdMessage::from) });
            }
        }
        let body = self.bytes.len() - start - RECORD_HEADER_BYTES;
        if let Some(place) = self.bytes.get_mut(start + 4..start + 8) {
            place.copy_from_slice(&(body as u32).to_le_bytes());
        }
        self.records += 1;
        start
    }

    fn push_message(&mut self, message: &impl Message) {
        // Encoding into a `Vec` cannot fail, because it grows.
        let _ = message.encode(&mut self.bytes);
    }

    /// Completes the last record with its flags and checksum.
    fn finish_record(&mut self, flags: u8) {
        if self.records == 0 {
            return;
        }
        if let Some(place) = self.bytes.get_mut(self.last_record + 21) {
            *place = flags;
        }
        let body = self.last_record + RECORD_HEADER_BYTES;
        let empty = empty_parts(self.bytes.get(body..).unwrap_or_default(), body);
        if let Some(place) = self.bytes.get_mut(self.last_record + EMPTY_AT..body) {
            place.copy_from_slice(&u16::try_from(empty).unwrap_or(u16::MAX).to_le_bytes());
        }
        let covered = self.bytes.get(self.last_record + 4..).unwrap_or_default();
        let crc = crc::crc32c_append(self.salt, covered);
        if let Some(place) = self.bytes.get_mut(self.last_record..self.last_record + 4) {
            place.copy_from_slice(&crc.to_le_bytes());
        }
        self.bytes.resize(self.bytes.len().next_multiple_of(ALIGNMENT), 0);
    }

    /// Completes the write: marks its last record and fills the sector with zeros. Returns the length,
    /// without the zeros that [`extend_with_zeros`](Self::extend_with_zeros) adds.
    pub fn finish(&mut self) -> u64 {
        self.finish_record(LAST_OF_WRITE);
        self.bytes.resize(self.bytes.len().next_multiple_of(SECTOR as usize), 0);
        self.bytes.len() as u64
    }

    /// Appends zeros to the write.
    pub fn extend_with_zeros(&mut self, count: usize) {
        self.bytes.resize(self.bytes.len() + count, 0);
    }

    /// Returns the bytes to write.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

/// Returns header, kind and body of the record at the start of `bytes`, if it is complete and its checksum is
/// correct.
pub fn record_at(salt: u32, bytes: &[u8]) -> Option<(RecordHeader, u8, &[u8])> {
    let length = read_u32(bytes, 4)? as usize;
    let end = RECORD_HEADER_BYTES.checked_add(length)?;
    let covered = bytes.get(4..end)?;
    let write = read_u64(bytes, 8)?;
    let sound = crc::crc32c_append(salt, covered) == read_u32(bytes, 0)?;
    if write == 0 || !(sound || cfg!(fuzzing)) {
        return None;
    }
    let header = RecordHeader {
        write,
        ordinal: read_u32(bytes, 16)?,
        last: bytes.get(21)? & LAST_OF_WRITE != 0,
        bytes: end.next_multiple_of(ALIGNMENT),
    };
    Some((header, *bytes.get(20)?, bytes.get(RECORD_HEADER_BYTES..end)?))
}

/// Returns the number of parts of a body that hold only zeros. `offset` is its position in a write or in a segment.
fn empty_parts(body: &[u8], offset: usize) -> usize {
    let sector = SECTOR as usize;
    let (first, rest) = body.split_at(body.len().min(offset.next_multiple_of(sector) - offset));
    let parts = std::iter::once(first).chain(rest.chunks(sector));
    parts.filter(|part| !part.is_empty() && part.iter().all(|byte| *byte == 0)).count()
}

/// Returns the write number of the record at the start of `bytes`, without checking the record.
pub(super) fn write_number(bytes: &[u8]) -> Option<u64> {
    read_u64(bytes, 8)
}

/// Returns whether `bytes` start with the header of a record of this write, valid or not. It takes two fields, because
/// one flipped bit in free space can make a write number.
pub(super) fn has_header_of(bytes: &[u8], write: u64) -> bool {
    write_number(bytes) == Some(write) && read_u32(bytes, 0).is_some_and(|crc| crc != 0)
}

/// Returns whether `bytes`, which are at `offset` in a segment, reach to the end of the record at their start, and its
/// body has no more empty parts than it was written with.
pub(super) fn lacks_nothing(bytes: &[u8], offset: usize) -> bool {
    let check = || {
        let end = RECORD_HEADER_BYTES.checked_add(read_u32(bytes, 4)? as usize)?;
        let body = bytes.get(..end.checked_next_multiple_of(ALIGNMENT)?)?.get(RECORD_HEADER_BYTES..end)?;
        let written = u16::from_le_bytes(bytes.get(EMPTY_AT..RECORD_HEADER_BYTES)?.try_into().ok()?);
        Some(empty_parts(body, offset + RECORD_HEADER_BYTES) <= usize::from(written))
    };
    check() == Some(true)
}

/// Returns whether the checksum of the record at the start of `bytes` becomes correct with `write` as its write number,
/// or with one bit of its length or of `empty` flipped. Damage to these fields would make it look torn.
pub(super) fn is_valid_with_mended_header(salt: u32, bytes: &[u8], write: u64) -> bool {
    let Some((header, rest)) = bytes.split_first_chunk::<RECORD_HEADER_BYTES>() else { return false };
    let xor = |at: usize, mask: &[u8]| {
        let mut mended = *header;
        mended.iter_mut().skip(at).zip(mask).for_each(|(byte, mask)| *byte ^= mask);
        mended
    };
    let numbered = xor(8, &(write_number(header).unwrap_or(write) ^ write).to_le_bytes());
    let flipped =
        (4..8).chain(EMPTY_AT..RECORD_HEADER_BYTES).flat_map(|at| (0..8).map(move |bit| (at, 1 << bit)));
    let candidates = std::iter::once(numbered).chain(flipped.map(|(at, mask)| xor(at, &[mask])));
    candidates.filter(|mended| mended != header).any(|mended| {
        let [_, _, _, _, covered @ ..] = &mended;
        let body = read_u32(&mended, 4).and_then(|length| rest.get(..length as usize));
        let crc = body.map(|body| crc::crc32c_append(crc::crc32c_append(salt, covered), body));
        crc.is_some() && crc == read_u32(&mended, 0)
    })
}

/// Decodes the body of a record whose checksum is correct; returns `None` if this version does not know the
/// kind.
pub fn decode_record(kind: u8, body: &[u8]) -> Option<Record<'_>> {
    match kind {
        kind::ENTRY => {
            let id = LogId { term: read_u64(body, 0)?, index: read_u64(body, 8)? };
            Some(Record::Entry(id, body.get(ENTRY_PREFIX_BYTES..)?))
        }
        kind::VOTE => Some(Record::Vote(VoteMessage::decode(body).ok()?.into())),
        kind::COMMITTED => Some(Record::Committed(LogIdMessage::decode(body).ok()?.into())),
        kind::TRUNCATED => {
            Some(Record::Truncated(OptionalLogIdMessage::decode(body).ok()?.id.map(Into::into)))
        }
        kind::PURGED => Some(Record::Purged(LogIdMessage::decode(body).ok()?.into())),
        _ => None,
    }
}

/// Returns the payload of the entry record in `bytes`, if the record is complete and has this id.
pub fn decode_entry(salt: u32, bytes: &Bytes, id: LogId) -> Option<Bytes> {
    let (_, kind, body) = record_at(salt, bytes)?;
    match decode_record(kind, body)? {
        Record::Entry(found, payload) if found == id => Some(bytes.slice_ref(payload)),
        _ => None,
    }
}
