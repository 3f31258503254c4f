//! Tells a torn write from a damaged one, at the end of the log (docs/design/disk.md). Pure.
//!
//! A write goes to space that holds zeros durably, and a disk writes a sector completely or not at all. So a
//! record that a power failure has torn lacks a sector: it has zeros where it had none, or the file ends in it. A
//! bad record that lacks nothing was written completely and changed afterwards. It may have been acknowledged.
//!
//! Records of 0.1.0 and the first 0.2.0 do not count their sectors of zeros. If their value has one, a
//! flipped bit in the last write looks torn.

use super::format::{self, RECORD_HEADER_BYTES, SECTOR};

/// The first bad record in the newest segment.
#[derive(Clone, Copy)]
pub(super) struct BadRecord {
    /// Offset in the segment.
    pub(super) at: usize,
    /// Number of the write that it must belong to.
    pub(super) write: u64,
    /// Whether valid records of that write precede it.
    pub(super) continues_write: bool,
}

/// Returns whether `segment` contains a valid record, from `start` on, whose write number `matches`.
pub(super) fn has_record(salt: u32, segment: &[u8], start: usize, matches: impl Fn(u64) -> bool) -> bool {
    let mut rests = (start.next_multiple_of(8)..).step_by(8).map_while(|at| segment.get(at..));
    // Comparing the write number first avoids computing a checksum at every position.
    rests.any(|rest| {
        format::write_number(rest).is_some_and(|write| write != 0 && matches(write))
            && format::record_at(salt, rest).is_some()
    })
}

/// Returns whether a bad record was written completely, so that no power failure explains it.
pub(super) fn is_damaged(salt: u32, segment: &[u8], bad: BadRecord) -> bool {
    let BadRecord { at, write, continues_write } = bad;
    let Some(record) = segment.get(at..).filter(|record| record.len() >= RECORD_HEADER_BYTES) else {
        return false;
    };
    if is_in_empty_sector(segment, at) || is_in_empty_sector(segment, at + RECORD_HEADER_BYTES - 1) {
        return false;
    }
    // The header reached the disk. The steps below rely on it, so it is examined first.
    if format::is_valid_with_mended_header(salt, record, write) {
        return true;
    }
    // A file system that hands out blocks without clearing them may show a deleted segment in unwritten sectors.
    if has_record(salt, segment, at, |other| other < write) {
        return false;
    }
    if !format::has_header_of(record, write) {
        // Without a trace of the write, these are stray bytes in free space.
        return continues_write || has_record(salt, segment, at, |other| other == write);
    }
    format::lacks_nothing(record, at)
}

/// Returns whether the sector that contains the offset `at` holds only zeros.
fn is_in_empty_sector(segment: &[u8], at: usize) -> bool {
    let sector = segment.chunks(SECTOR as usize).nth(at / SECTOR as usize);
    sector.is_none_or(|sector| sector.iter().all(|byte| *byte == 0))
}
