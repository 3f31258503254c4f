//! The state of an open log in memory, durable or not: the position of each entry, the newest entries
//! themselves, and the queue of the writer. Calls change it at once; the writer follows.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;
use setstone_types::invariant;
use tokio::sync::{Notify, watch};

use super::format::{self, HEADER_BYTES, RECORD_HEADER_BYTES, State};
use super::times::Stopwatch;
use super::{Done, Entry, LogId, Observer, Stats, Vote};
use crate::env::File;
use crate::env::observer::{self, Seen};
use crate::limits;

/// Maximum size of the data that waits for the writer of the log, in bytes. Callers limit themselves to far
/// less; this protects the memory if one of them fails to.
const LOG_QUEUE_BYTES: usize = 256 << 20;
/// Maximum number of calls that wait for the writer of the log. It has the same purpose as
/// [`LOG_QUEUE_BYTES`].
const LOG_QUEUE_OPERATIONS: usize = 65_536;

/// Term and position of one entry. Until the entry is written, the slot names the append call instead of a
/// position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Slot {
    term: u64,
    segment_or_call: u64,
    offset: u32,
    /// Length of the record without padding, in bytes; 0 until it is written.
    length: u32,
}

impl Slot {
    pub(super) fn placed(term: u64, segment: u64, offset: u32, length: u32) -> Self {
        Self { term, segment_or_call: segment, offset, length }
    }

    /// Returns the term of a written entry, and the segment, offset and length of its record.
    pub(super) fn place(&self) -> (u64, u64, u64, usize) {
        (self.term, self.segment_or_call, self.offset.into(), self.length as usize)
    }

    fn waiting(term: u64, call: u64) -> Self {
        Self { term, segment_or_call: call, offset: 0, length: 0 }
    }

    fn is_placed(&self) -> bool {
        self.length > 0
    }
}

/// An operation in the queue of the writer.
#[derive(Debug)]
pub(super) enum Operation {
    Append {
        call: u64,
        entries: Vec<Entry>,
    },
    Vote(Vote),
    Truncate(Option<LogId>),
    Purge(LogId),
    /// Writes nothing; completes when everything before it is durable.
    Barrier,
    /// Writes the committed id again.
    Probe,
}

/// A segment that is on disk.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) path: PathBuf,
    pub(super) file: Arc<dyn File>,
    /// Bytes in use.
    pub(super) used: u64,
    /// Highest index of an entry that was written to it.
    pub(super) max_index: Option<u64>,
}

/// The error that ended the log.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    kind: io::ErrorKind,
    pub(super) text: String,
}

impl Failure {
    pub(super) fn new(error: &io::Error, doing: &str) -> Self {
        Self { kind: error.kind(), text: format!("{doing}: {error}") }
    }

    pub(super) fn error(&self) -> io::Error {
        io::Error::new(self.kind, self.text.clone())
    }
}

pub(super) struct Memory {
    pub(super) state: State,
    /// State of the log on disk.
    pub(super) written: State,
    /// Index of the first slot. Without slots, the next index; 0 before the first entry.
    pub(super) first: u64,
    pub(super) slots: VecDeque<Slot>,
    /// Cache of the newest entries, up to the last one.
    cache: VecDeque<Entry>,
    cache_bytes: usize,
    pub(super) cache_limit: usize,
    pub(super) queue: Vec<(Operation, Done)>,
    pub(super) queue_bytes: usize,
    calls: u64,
    /// All entries before this index are durable.
    pub(super) durable_end: u64,
    pub(super) segments: BTreeMap<u64, Segment>,
    pub(super) failed: Option<Failure>,
    pub(super) closing: bool,
    pub(super) stats: Stats,
    pub(super) stopwatch: Stopwatch,
}

/// State shared by the log's handles and its writer.
pub(super) struct Core {
    pub(super) directory: PathBuf,
    pub(super) salt: u32,
    pub(super) memory: Mutex<Memory>,
    pub(super) wake: Notify,
    pub(super) durable: watch::Sender<u64>,
    pub(super) observer: OnceLock<Observer>,
}

/// An entry to read from disk: its position and its expected id.
struct OnDisk {
    id: LogId,
    file: Arc<dyn File>,
    path: PathBuf,
    offset: u64,
    length: usize,
}

fn invalid(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, text)
}

impl Memory {
    /// Notes that the writer begins an operation on the disk.
    pub(super) fn start_stopwatch(&mut self) {
        self.stopwatch.start(self.queue_bytes);
    }

    /// Creates the state of a log that holds `slots`, all durable, from index `first` on.
    pub(super) fn new(state: State, first: u64, slots: VecDeque<Slot>, cache_limit: usize) -> Self {
        let first = if slots.is_empty() { state.last.map_or(0, |last| last.index + 1) } else { first };
        Self {
            state,
            written: state,
            first,
            durable_end: first + slots.len() as u64,
            slots,
            cache: VecDeque::new(),
            cache_bytes: 0,
            cache_limit,
            queue: Vec::new(),
            queue_bytes: 0,
            calls: 0,
            segments: BTreeMap::new(),
            failed: None,
            closing: false,
            stats: Stats::default(),
            stopwatch: Stopwatch::default(),
        }
    }

    fn usable(&self) -> io::Result<()> {
        match &self.failed {
            Some(failure) => Err(failure.error()),
            None if self.closing => Err(io::Error::other("the log is closed")),
            None if self.queue.len() >= LOG_QUEUE_OPERATIONS => {
                let text = format!("{} operations already wait for the log", self.queue.len());
                Err(io::Error::new(io::ErrorKind::QuotaExceeded, text))
            }
            None => Ok(()),
        }
    }

    fn end(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    /// Checks that the slots, the cache and the ids describe the same entries. It looks only at their ends.
    fn check(&self) {
        let end = self.end();
        let last_slot = self.slots.back().map(|slot| LogId { term: slot.term, index: end - 1 });
        invariant!(
            last_slot.is_none() || last_slot == self.state.last,
            "the last slot is not the last entry"
        );
        let is_after_purge = self.state.purged.is_none_or(|purged| purged.index < self.first);
        invariant!(last_slot.is_none() || is_after_purge, "the log has a slot of a purged entry");
        invariant!(
            self.durable_end <= end,
            "the log ends at {end}, but is durable up to {}",
            self.durable_end
        );
        let ends_alike = self.cache.back().is_none_or(|entry| Some(entry.id) == last_slot);
        invariant!(ends_alike && self.cache.len() <= self.slots.len(), "the log's cache is not its end");
        invariant!(
            self.cache_bytes == 0 || !self.cache.is_empty(),
            "the log's cache is empty, but counts bytes"
        );
    }

    pub(super) fn first_last(&self) -> Option<(u64, u64)> {
        if self.slots.is_empty() { None } else { Some((self.first, self.end() - 1)) }
    }

    fn slot(&self, index: u64) -> Option<&Slot> {
        self.slots.get(usize::try_from(index.checked_sub(self.first)?).ok()?)
    }

    pub(super) fn term_at(&self, index: u64) -> Option<u64> {
        match self.state.purged {
            Some(purged) if purged.index == index => Some(purged.term),
            _ => self.slot(index).map(|slot| slot.term),
        }
    }

    /// Returns the bytes on disk from the entry at `index` on, or from the first entry if that comes later.
    pub(super) fn bytes_from(&self, index: u64) -> u64 {
        let Some(slot) = self.slot(index.max(self.first)) else { return 0 };
        if !slot.is_placed() {
            return 0;
        }
        let used: u64 =
            self.segments.range(slot.segment_or_call..).map(|(_, segment)| segment.used - HEADER_BYTES).sum();
        used.saturating_sub(u64::from(slot.offset) - HEADER_BYTES)
    }

    /// Returns the last entry to purge so that the entries up to `upto` use at most `bytes` on disk.
    pub(super) fn excess(&self, upto: u64, bytes: u64) -> Option<u64> {
        let most = self.bytes_from(upto.saturating_add(1)).saturating_add(bytes);
        let (mut stay, mut goes) = (upto.saturating_add(1), self.first);
        // The bytes fall as the index rises, so a binary search finds the first entry to keep.
        while goes < stay {
            let middle = goes + (stay - goes) / 2;
            if self.bytes_from(middle) > most {
                goes = middle + 1;
            } else {
                stay = middle;
            }
        }
        (stay > self.first).then(|| stay - 1)
    }

    fn check_append(&self, entries: &[Entry]) -> io::Result<usize> {
        let mut last = self.state.last;
        let mut bytes = 0;
        for Entry { id, payload } in entries {
            if payload.len() > limits::LOG_ENTRY_BYTES {
                return Err(invalid(format!(
                    "entry {id} has {} bytes; the limit is {}",
                    payload.len(),
                    limits::LOG_ENTRY_BYTES
                )));
            }
            if let Some(last) = last
                && (last.index + 1 != id.index || id.term < last.term)
            {
                return Err(invalid(format!("entry {id} cannot follow {last}")));
            }
            last = Some(*id);
            bytes += format::entry_record_bytes(payload.len());
        }
        if self.queue_bytes + bytes > LOG_QUEUE_BYTES {
            let text = format!("{} bytes already wait for the log", self.queue_bytes);
            return Err(io::Error::new(io::ErrorKind::QuotaExceeded, text));
        }
        Ok(bytes)
    }

    fn append(&mut self, entries: &[Entry], bytes: usize) -> u64 {
        self.calls += 1;
        self.queue_bytes += bytes;
        if self.slots.is_empty()
            && let Some(entry) = entries.first()
        {
            self.first = entry.id.index;
            self.durable_end = entry.id.index;
        }
        for entry in entries {
            self.slots.push_back(Slot::waiting(entry.id.term, self.calls));
            self.cache_bytes += entry.payload.len();
            self.cache.push_back(entry.clone());
            self.state.last = Some(entry.id);
        }
        self.check();
        self.calls
    }

    pub(super) fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<Operation> {
        if let Some(id) = last
            && self.term_at(id.index) != Some(id.term)
        {
            return Err(invalid(format!("cannot truncate after {id}: there is no such entry")));
        }
        if last.is_none()
            && let Some(purged) = self.state.purged
        {
            return Err(invalid(format!("cannot remove all entries: those up to {purged} are purged")));
        }
        let keep = last.map_or(0, |id| id.index + 1);
        while self.end() > keep && self.slots.pop_back().is_some() {
            if let Some(entry) = self.cache.pop_back() {
                self.cache_bytes -= entry.payload.len();
            }
        }
        self.state.last = last;
        self.durable_end = self.durable_end.min(keep);
        self.check();
        Ok(Operation::Truncate(last))
    }

    pub(super) fn purge(&mut self, upto: LogId) -> Operation {
        if self.state.purged.is_none_or(|purged| purged.index < upto.index) {
            self.state.purged = Some(upto);
            while self.first <= upto.index && self.slots.pop_front().is_some() {
                self.first += 1;
            }
            while self.cache.front().is_some_and(|entry| entry.id.index <= upto.index) {
                if let Some(entry) = self.cache.pop_front() {
                    self.cache_bytes -= entry.payload.len();
                }
            }
            if self.slots.is_empty() {
                self.first = upto.index + 1;
                self.state.last = Some(upto);
            }
            self.durable_end = self.durable_end.max(upto.index + 1);
        }
        self.check();
        Operation::Purge(self.state.purged.unwrap_or(upto))
    }

    /// Records where an entry was written, unless it has been truncated or purged since.
    pub(super) fn place(&mut self, index: u64, call: u64, segment: u64, offset: u32, length: u32) {
        let Some(at) = index.checked_sub(self.first).and_then(|at| usize::try_from(at).ok()) else { return };
        if let Some(slot) = self.slots.get_mut(at)
            && !slot.is_placed()
            && slot.segment_or_call == call
        {
            *slot = Slot::placed(slot.term, segment, offset, length);
        }
    }

    /// Moves the end of the durable part past all written entries, and evicts the oldest entries from the
    /// cache.
    pub(super) fn advance(&mut self) {
        while self.slot(self.durable_end).is_some_and(Slot::is_placed) {
            self.durable_end += 1;
        }
        while self.cache_bytes > self.cache_limit
            && let Some(index) = self.cache.front().map(|entry| entry.id.index)
            && index < self.durable_end
            && let Some(entry) = self.cache.pop_front()
        {
            self.cache_bytes -= entry.payload.len();
        }
        self.check();
        observer::tell(|| {
            let durable = self.cache.iter().take_while(|entry| entry.id.index < self.durable_end);
            let held = durable.map(|entry| entry.payload.len() as u64).sum();
            Seen::Holds { what: "bytes of entries that are on disk", held, limit: self.cache_limit as u64 }
        });
    }

    /// Splits a read into entries on disk and entries in the cache.
    fn locate(&self, range: Range<u64>, max_bytes: usize) -> io::Result<(Vec<OnDisk>, Vec<Entry>)> {
        let cached_from = self.end() - self.cache.len() as u64;
        let (mut on_disk, mut cached) = (Vec::new(), Vec::new());
        let mut bytes = 0;
        for index in range.start..range.end.min(self.end()) {
            let Some(slot) = self.slot(index) else { break };
            let entry = index.checked_sub(cached_from).and_then(|at| self.cache.get(at as usize));
            let size = entry.map_or(
                (slot.length as usize).saturating_sub(RECORD_HEADER_BYTES + format::ENTRY_PREFIX_BYTES),
                |entry| entry.payload.len(),
            );
            bytes += size;
            if bytes > max_bytes && index > range.start {
                break;
            }
            if let Some(entry) = entry {
                cached.push(entry.clone());
                continue;
            }
            let segment = self
                .segments
                .get(&slot.segment_or_call)
                .ok_or_else(|| io::Error::other(format!("the segment of entry {index} is not open")))?;
            on_disk.push(OnDisk {
                id: LogId { term: slot.term, index },
                file: segment.file.clone(),
                path: segment.path.clone(),
                offset: u64::from(slot.offset),
                length: slot.length as usize,
            });
        }
        Ok((on_disk, cached))
    }
}

impl Core {
    pub(super) fn append(&self, entries: Vec<Entry>, done: Done) {
        let refused = {
            let mut memory = self.memory.lock();
            match memory.usable().and_then(|()| memory.check_append(&entries)) {
                Ok(bytes) => {
                    let call = memory.append(&entries, bytes);
                    memory.queue.push((Operation::Append { call, entries }, done));
                    None
                }
                Err(error) => Some((error, done)),
            }
        };
        match refused {
            None => self.wake.notify_one(),
            Some((error, done)) => done(Err(error)),
        }
    }

    /// Applies a change in memory and queues the operation for the writer.
    pub(super) fn submit(&self, done: Done, change: impl FnOnce(&mut Memory) -> io::Result<Operation>) {
        let refused = {
            let mut memory = self.memory.lock();
            match memory.usable().and_then(|()| change(&mut memory)) {
                Ok(operation) => {
                    memory.queue.push((operation, done));
                    self.publish(&memory);
                    None
                }
                Err(error) => Some((error, done)),
            }
        };
        match refused {
            None => self.wake.notify_one(),
            Some((error, done)) => done(Err(error)),
        }
    }

    /// Notifies subscribers if the end of the durable part has changed.
    pub(super) fn publish(&self, memory: &Memory) {
        let durable = memory.durable_end.saturating_sub(1);
        self.durable.send_if_modified(|known| std::mem::replace(known, durable) != durable);
    }

    pub(super) fn close(&self) {
        self.memory.lock().closing = true;
        self.wake.notify_one();
    }

    pub(super) fn read_cached(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Option<Vec<Entry>>> {
        let memory = self.memory.lock();
        if let Some(failure) = &memory.failed {
            return Err(failure.error());
        }
        let (on_disk, cached) = memory.locate(range, max_bytes)?;
        Ok(on_disk.is_empty().then_some(cached))
    }

    pub(super) fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let (on_disk, cached) = {
            let memory = self.memory.lock();
            if let Some(failure) = &memory.failed {
                return Err(failure.error());
            }
            memory.locate(range, max_bytes)?
        };
        let mut entries = Vec::with_capacity(on_disk.len() + cached.len());
        for run in on_disk.chunk_by(|left, right| Arc::ptr_eq(&left.file, &right.file)) {
            read_run(self.salt, run, &mut entries)?;
        }
        entries.extend(cached);
        Ok(entries)
    }
}

/// Reads entries of one segment with a single call.
fn read_run(salt: u32, run: &[OnDisk], entries: &mut Vec<Entry>) -> io::Result<()> {
    let (Some(first), Some(last)) = (run.first(), run.last()) else { return Ok(()) };
    let end = last.offset + last.length as u64;
    let mut bytes = vec![0; end.saturating_sub(first.offset) as usize];
    let count = first.file.read_at(&mut bytes, first.offset)?;
    bytes.truncate(count);
    let bytes = Bytes::from(bytes);
    for place in run {
        let start = (place.offset - first.offset) as usize;
        let payload = bytes
            .get(start..start + place.length)
            .and_then(|record| format::decode_entry(salt, &bytes.slice_ref(record), place.id))
            .ok_or_else(|| {
                let text = format!(
                    "{} is damaged at offset {}: it does not contain entry {}",
                    place.path.display(),
                    place.offset,
                    place.id
                );
                io::Error::new(io::ErrorKind::InvalidData, text)
            })?;
        entries.push(Entry { id: place.id, payload });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_three_entries() -> Memory {
        let mut memory = Memory::new(State::default(), 0, VecDeque::new(), 100);
        let entries = [1, 2, 3].map(|index| Entry { id: LogId { term: 1, index }, payload: "entry".into() });
        memory.append(&entries, 0);
        memory
    }

    #[test]
    #[should_panic(expected = "broken invariant: the last slot")]
    fn a_gap_is_seen() {
        let mut memory = with_three_entries();
        memory.append(&[Entry { id: LogId { term: 1, index: 5 }, payload: Bytes::new() }], 0);
    }

    #[test]
    #[should_panic(expected = "broken invariant: the log has a slot of a purged")]
    fn a_purge_that_leaves_its_entries_is_seen() {
        let mut memory = with_three_entries();
        memory.state.purged = Some(LogId { term: 1, index: 2 });
        memory.advance();
    }

    #[test]
    #[should_panic(expected = "broken invariant: the log ends at 4")]
    fn a_durable_entry_that_does_not_exist_is_seen() {
        let mut memory = with_three_entries();
        memory.durable_end = 5;
        memory.advance();
    }

    #[test]
    #[should_panic(expected = "broken invariant: the log's cache is not")]
    fn a_cache_without_the_last_entry_is_seen() {
        let mut memory = with_three_entries();
        memory.cache.pop_back();
        memory.advance();
    }

    #[test]
    #[should_panic(expected = "broken invariant: the log's cache is empty")]
    fn bytes_that_the_cache_counts_twice_are_seen() {
        let mut memory = with_three_entries();
        memory.cache_bytes += 5;
        memory.purge(LogId { term: 1, index: 3 });
    }
}
