//! Reads a directory of segments and reconstructs the state of the log. Writes nothing.
//!
//! The scan replays every record in order. Everything in a segment that is followed by another was durable,
//! so any bad record there is damage. In the last segment, a bad record is damage if a valid record of a
//! later write follows it, or if it lacks no sector (`tail`). Otherwise it belongs to the torn tail, which is cut from the start of its write.
//! `Log::open` then cuts the tail; `storage::check` does not.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use super::format::{self, BadHeader, HEADER_BYTES, Record, SECTOR, SegmentHeader, State};
use super::memory::Slot;
use super::tail::{self, BadRecord};
use super::{Damage, LogId, OpenError};
use crate::env::Files;
use crate::env::files::Open;

/// Maximum size of a segment. This program never writes a longer one.
const SEGMENT_MAX_BYTES: u64 = 1 << 30;
/// Bytes that are read at once.
const READ_BYTES: usize = 256 << 10;

/// Content of a log.
#[derive(Debug, Default)]
pub struct Scan {
    /// The segments, oldest first.
    pub segments: Vec<ScannedSegment>,
    /// Newest vote, committed id, purged id and last id.
    pub state: State,
    /// Index of the first entry; meaningless if there is none.
    pub first: u64,
    /// Positions of the entries, from `first` on.
    pub(super) slots: VecDeque<Slot>,
    /// Number of the next write.
    pub next_write: u64,
    /// Initial value of the checksums of records.
    pub(super) salt: u32,
    /// The torn tail.
    pub tail: Option<Tail>,
    /// A segment whose creation was interrupted before anything was written to it.
    pub unborn: Option<PathBuf>,
    /// Id of the entry before the first one in the segments.
    base: Option<LogId>,
}

impl Scan {
    /// Returns the number of entries.
    pub fn entries(&self) -> u64 {
        self.slots.len() as u64
    }
}

/// One segment file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScannedSegment {
    /// Number of the segment.
    pub sequence: u64,
    /// Path of the file.
    pub path: PathBuf,
    /// Length of the file, in bytes.
    pub length: u64,
    /// Bytes in use; a multiple of the sector size.
    pub used: u64,
    /// Offset of its last write, or 0 if there is none.
    pub last_write: u64,
    /// Highest index of an entry that was written to the segment.
    pub max_index: Option<u64>,
}

/// The torn end of the log: a write that was never acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tail {
    /// Path of the segment file.
    pub file: PathBuf,
    /// Offset at which the torn data starts.
    pub offset: u64,
    /// Number of bytes from there to the last one that is not zero.
    pub bytes: u64,
}

/// Returns the path of a segment file.
pub(super) fn segment_path(directory: &Path, sequence: u64) -> PathBuf {
    directory.join(format!("{sequence:016x}.log"))
}

/// Returns the segment files in a directory, ordered by number.
pub(crate) fn segment_files(files: &dyn Files, directory: &Path) -> Result<Vec<(u64, PathBuf)>, OpenError> {
    let names = match files.list(directory) {
        Ok(names) => names,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(OpenError::io(directory)(error)),
    };
    let mut found: Vec<_> = names
        .iter()
        .filter_map(|name| {
            let number = name.strip_suffix(".log").filter(|number| number.len() == 16)?;
            Some((u64::from_str_radix(number, 16).ok()?, directory.join(name)))
        })
        .collect();
    found.sort_unstable();
    Ok(found)
}

/// Reads a whole file. Returns it with the number of bytes up to the last one that is not zero.
///
/// Most of a segment is preallocated space. The memory for those zeros is never touched, so it costs nothing.
pub(super) fn read_file(files: &dyn Files, path: &Path) -> Result<(Vec<u8>, u64), OpenError> {
    let io = OpenError::io(path);
    let file = files.open(path, Open::Read).map_err(&io)?;
    let length = file.length().map_err(&io)?;
    if length > SEGMENT_MAX_BYTES {
        return Err(damage(
            path,
            SEGMENT_MAX_BYTES,
            format!("the file has {length} bytes, more than any segment"),
        ));
    }
    let (mut bytes, mut buffer) = (vec![0; length as usize], vec![0; READ_BYTES.min(length as usize)]);
    let (mut end, mut used) = (0, 0);
    for place in bytes.chunks_mut(READ_BYTES) {
        buffer.truncate(place.len());
        let count = file.read_at(&mut buffer, end as u64).map_err(&io)?;
        buffer.truncate(count);
        if let (filled @ 1.., Some(place)) = (used_bytes(&buffer), place.get_mut(..count)) {
            place.copy_from_slice(&buffer);
            used = end + filled;
        }
        end += count;
        if count < place.len() {
            break;
        }
    }
    bytes.truncate(end);
    Ok((bytes, used as u64))
}

/// Returns the number of bytes up to the last one that is not zero. Compares whole blocks first.
fn used_bytes(bytes: &[u8]) -> usize {
    const ZEROS: [u8; 4096] = [0; 4096];
    let room: usize =
        bytes.rchunks(ZEROS.len()).take_while(|block| ZEROS.starts_with(block)).map(<[u8]>::len).sum();
    let zeros = bytes.iter().rev().skip(room).take_while(|byte| **byte == 0).count();
    bytes.len() - room - zeros
}

/// Returns whether nothing was ever written to the log in `directory`: it does not exist, its creation was
/// interrupted, or its only segment holds nothing but a header. Such a log has acknowledged nothing, so it
/// can be replaced.
pub fn is_unused(files: &dyn Files, directory: &Path) -> std::io::Result<bool> {
    let flat = |error: OpenError| match error {
        OpenError::Io { source, .. } => source,
        other => std::io::Error::other(other),
    };
    for (sequence, path) in segment_files(files, directory).map_err(flat)? {
        let (bytes, used) = match read_file(files, &path) {
            Ok(read) => read,
            Err(OpenError::Io { source, .. }) => return Err(source),
            Err(_) => return Ok(false),
        };
        if sequence != 1 || used > HEADER_BYTES {
            return Ok(false);
        }
        match format::decode_header(&bytes) {
            Ok(header) if header.state == State::default() => {}
            Err(BadHeader::Damaged) => {}
            Ok(_) | Err(BadHeader::Version(_)) => return Ok(false),
        }
    }
    Ok(true)
}

fn damage(file: &Path, offset: u64, reason: impl Into<String>) -> OpenError {
    Damage::new(file, offset, reason).into()
}

/// Scans the log in `directory`. See the module.
pub fn scan(files: &dyn Files, directory: &Path) -> Result<Scan, OpenError> {
    let found = segment_files(files, directory)?;
    let Some(newest) = found.last().map(|(sequence, _)| *sequence) else {
        return Err(OpenError::Missing(directory.to_owned()));
    };
    let mut scan = Scan::default();
    for (sequence, path) in found {
        if let Some(before) = scan.segments.last()
            && before.sequence + 1 != sequence
        {
            let missing = segment_path(directory, before.sequence + 1);
            return Err(damage(&missing, 0, "the segment is missing"));
        }
        let (bytes, used) = read_file(files, &path)?;
        scan.segment(sequence, path, (&bytes, used), sequence == newest)?;
    }
    scan.check_base(directory)?;
    Ok(scan)
}

/// The end of the valid writes in a segment.
struct End {
    /// End of the last valid write.
    cut: usize,
    /// Offset of the first bad record, or of the first data where there should be zeros.
    bad: usize,
    /// Number of the bad write.
    write: u64,
}

impl Scan {
    fn segment(
        &mut self,
        sequence: u64,
        path: PathBuf,
        (bytes, used): (&[u8], u64),
        newest: bool,
    ) -> Result<(), OpenError> {
        let header = match format::decode_header(bytes) {
            Ok(header) => header,
            Err(BadHeader::Version(found)) => {
                return Err(OpenError::Version { file: path, found, supported: format::VERSION });
            }
            Err(BadHeader::Damaged) => {
                let before = self.segments.last().is_some();
                // A header is durable before anything else is written to its segment.
                if newest && before && used <= HEADER_BYTES {
                    self.unborn = Some(path);
                    return Ok(());
                }
                return Err(damage(&path, 0, "the segment header is damaged"));
            }
        };
        self.check_header(&header, sequence, &path)?;
        let mut segment = ScannedSegment {
            sequence,
            path,
            length: bytes.len() as u64,
            used: HEADER_BYTES,
            last_write: 0,
            max_index: None,
        };
        let end = self.writes(&mut segment, bytes)?;
        segment.used = (end.cut as u64).next_multiple_of(SECTOR);
        let torn = used.saturating_sub(end.cut as u64);
        if torn > 0 {
            if !newest {
                return Err(damage(
                    &segment.path,
                    end.bad as u64,
                    "invalid record, although a later segment exists",
                ));
            }
            if tail::has_record(self.salt, bytes, end.bad, |write| write > end.write) {
                return Err(damage(
                    &segment.path,
                    end.bad as u64,
                    "invalid record, although a later write follows",
                ));
            }
            let bad = BadRecord { at: end.bad, write: end.write, continues_write: end.bad > end.cut };
            if tail::is_damaged(self.salt, bytes, bad) {
                let reason = "invalid record in the last write, although none of its sectors is missing";
                return Err(damage(&segment.path, end.bad as u64, reason));
            }
            let (file, offset) = (segment.path.clone(), end.cut as u64);
            self.tail = Some(Tail { file, offset, bytes: torn });
        }
        self.segments.push(segment);
        Ok(())
    }

    fn check_header(&mut self, header: &SegmentHeader, sequence: u64, path: &Path) -> Result<(), OpenError> {
        if header.sequence != sequence {
            return Err(damage(path, 0, format!("the header belongs to segment {:016x}", header.sequence)));
        }
        let Some(before) = self.segments.last() else {
            self.next_write = header.first_write;
            self.salt = header.salt;
            self.state = header.state;
            self.base = header.state.last;
            return Ok(());
        };
        if header.first_write != self.next_write {
            let reason = format!(
                "the next segment starts with write {}; expected write {}",
                header.first_write, self.next_write
            );
            return Err(damage(&before.path, before.used, reason));
        }
        if header.state != self.state || header.salt != self.salt {
            return Err(damage(path, 0, "the header does not match the end of the previous segment"));
        }
        Ok(())
    }

    /// Replays the writes of a segment, each completely or not at all. Returns where the valid writes end.
    fn writes(&mut self, segment: &mut ScannedSegment, bytes: &[u8]) -> Result<End, OpenError> {
        let mut start = HEADER_BYTES as usize;
        loop {
            let end = match self.write_end(bytes, start) {
                Ok(end) => end,
                Err(bad) => return Ok(End { cut: start, bad, write: self.next_write }),
            };
            self.replay_write(segment, bytes, start, end)?;
            segment.last_write = start as u64;
            self.next_write += 1;
            start = end.next_multiple_of(SECTOR as usize);
            // The file may end within the sector. The write itself is complete.
            if !bytes.get(end..start).unwrap_or_default().iter().all(|byte| *byte == 0) {
                return Ok(End { cut: end, bad: end, write: self.next_write - 1 });
            }
        }
    }

    /// Returns the end of the write that starts here, or the offset of its first bad record.
    fn write_end(&self, bytes: &[u8], start: usize) -> Result<usize, usize> {
        let mut at = start;
        let mut ordinal = 0;
        loop {
            let (header, _, body) =
                bytes.get(at..).and_then(|rest| format::record_at(self.salt, rest)).ok_or(at)?;
            let padding = bytes.get(at + format::RECORD_HEADER_BYTES + body.len()..at + header.bytes);
            let whole = padding.is_some_and(|padding| padding.iter().all(|byte| *byte == 0));
            if header.write != self.next_write || header.ordinal != ordinal || !whole {
                return Err(at);
            }
            at += header.bytes;
            ordinal += 1;
            if header.last {
                return Ok(at);
            }
        }
    }

    fn replay_write(
        &mut self,
        segment: &mut ScannedSegment,
        bytes: &[u8],
        start: usize,
        end: usize,
    ) -> Result<(), OpenError> {
        let mut at = start;
        while at < end
            && let Some((header, kind, body)) =
                bytes.get(at..end).and_then(|rest| format::record_at(self.salt, rest))
        {
            let record = format::decode_record(kind, body)
                .ok_or_else(|| OpenError::UnknownRecord { file: segment.path.clone(), offset: at as u64 })?;
            if let Record::Entry(id, _) = record {
                segment.max_index = segment.max_index.max(Some(id.index));
            }
            self.replay(&record, segment.sequence, at as u64, body.len() + format::RECORD_HEADER_BYTES)
                .map_err(|reason| damage(&segment.path, at as u64, reason))?;
            at += header.bytes;
        }
        Ok(())
    }

    fn replay(
        &mut self,
        record: &Record<'_>,
        segment: u64,
        offset: u64,
        length: usize,
    ) -> Result<(), String> {
        match *record {
            Record::Vote(vote) => self.state.vote = Some(vote),
            Record::Committed(id) => self.state.committed = Some(id),
            Record::Entry(id, _) => {
                if let Some(last) = self.state.last
                    && (last.index + 1 != id.index || id.term < last.term)
                {
                    return Err(format!("entry {id} cannot follow entry {last}"));
                }
                if self.slots.is_empty() {
                    self.first = id.index;
                }
                self.slots.push_back(Slot::placed(id.term, segment, offset as u32, length as u32));
                self.state.last = Some(id);
            }
            Record::Truncated(after) => self.replay_truncation(after)?,
            Record::Purged(upto) => {
                self.state.purged = Some(upto);
                if self.state.last.is_none_or(|last| last.index <= upto.index) {
                    self.slots.clear();
                    self.state.last = Some(upto);
                }
                while self.first <= upto.index && self.slots.pop_front().is_some() {
                    self.first += 1;
                }
                if self.base.is_none_or(|base| base.index < upto.index) {
                    self.base = Some(upto);
                }
            }
        }
        Ok(())
    }

    fn replay_truncation(&mut self, after: Option<LogId>) -> Result<(), String> {
        let keep = after.map_or(0, |id| id.index + 1);
        if self.state.purged.is_some_and(|purged| keep <= purged.index) {
            return Err("a truncation reaches into the purged part of the log".to_owned());
        }
        let kept = keep.saturating_sub(self.first).min(self.slots.len() as u64);
        self.slots.truncate(kept as usize);
        self.state.last = after;
        if self.slots.is_empty() && self.base.is_some_and(|base| base.index >= keep) {
            self.base = after;
        }
        Ok(())
    }

    /// Checks that the entries begin directly after the purged part.
    fn check_base(&self, directory: &Path) -> Result<(), OpenError> {
        let purged = self.state.purged;
        match (self.base, self.segments.first()) {
            (Some(base), Some(first)) if purged.is_none_or(|purged| purged.index < base.index) => {
                let missing = segment_path(directory, first.sequence.saturating_sub(1));
                Err(damage(&missing, 0, format!("the segment is missing; it held entries up to {base}")))
            }
            _ => Ok(()),
        }
    }
}
