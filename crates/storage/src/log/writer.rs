//! Makes the log durable, with one write and one fdatasync for all queued operations. Also creates the log
//! and prepares it at open.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use setstone_types::invariant;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::format::{self, HEADER_BYTES, Record, SECTOR, SegmentHeader, State, WriteBuffer};
use super::memory::{Core, Failure, Memory, Operation, Segment};
use super::remover::Remover;
use super::scan::{self, Scan, segment_path};
use super::{Done, LogId, OpenError, Options, Stats};
use crate::env::files::{File, Files, Open};
use crate::env::tasks::Work;
use crate::limits;
use crate::parent_of;

/// Size of the zeros that the log writes ahead of small writes, in bytes, so that fdatasync has no new blocks
/// to journal. Measured per flush: 80 µs with zeros, 91 µs with space that is only reserved, 138 µs when the
/// file grows. A larger size does not help.
const LOG_ZERO_AHEAD_BYTES: usize = 64 << 10;
/// Maximum size of a write that has zeros written ahead, in bytes. Several small writes share a block, so the
/// zeros add little work for the disk. They would double the work for larger writes.
const LOG_ZERO_AHEAD_WRITE_BYTES: u64 = 2 << 10;
/// Capacity in bytes that the write buffer keeps between writes.
const BUFFER_KEPT_BYTES: usize = limits::LOG_WRITE_BYTES;

/// An entry in the write buffer.
#[derive(Clone, Copy)]
struct Staged {
    index: u64,
    call: u64,
    offset: u32,
    length: u32,
}

pub(super) struct Writer {
    core: Arc<Core>,
    files: Arc<dyn Files>,
    segment_bytes: u64,
    /// Number of the current segment.
    sequence: u64,
    file: Arc<dyn File>,
    length: u64,
    position: u64,
    zeroed_to: u64,
    next_write: u64,
    /// State of the log after the buffered write. [`Memory::written`] is the state before it.
    staged: State,
    buffer: WriteBuffer,
    entries: Vec<Staged>,
    dones: Vec<Done>,
    operations: Vec<(Operation, Done)>,
    /// The last durable purge, for the [`Remover`]. It is sent again with each new segment.
    purged: watch::Sender<Option<LogId>>,
    finished: bool,
}

/// Creates a segment that contains only its header, and makes the file and its name durable.
fn create_segment(
    files: &dyn Files,
    directory: &Path,
    header: &SegmentHeader,
    length: u64,
) -> io::Result<(PathBuf, Arc<dyn File>)> {
    let path = segment_path(directory, header.sequence);
    let file: Arc<dyn File> = Arc::from(files.open(&path, Open::Create)?);
    file.allocate(length)?;
    file.write_at(&format::encode_header(header), 0)?;
    file.sync_data()?;
    files.sync_dir(directory)?;
    Ok((path, file))
}

fn segment_bytes(options: Options) -> u64 {
    options.segment_bytes.clamp(4 << 10, 1 << 30).next_multiple_of(SECTOR)
}

/// Implements [`super::Log::create`].
pub(super) fn create(
    files: &dyn Files,
    directory: &Path,
    options: Options,
    salt: u32,
) -> Result<(), OpenError> {
    let io = OpenError::io(directory);
    files.create_dir_all(directory).map_err(&io)?;
    for (_, path) in scan::segment_files(files, directory)? {
        let (bytes, used) = scan::read_file(files, &path)?;
        if format::decode_header(&bytes) != Err(format::BadHeader::Damaged) || used > HEADER_BYTES {
            return Err(OpenError::Exists(directory.to_owned()));
        }
        files.remove_file(&path).map_err(OpenError::io(&path))?;
    }
    let header = SegmentHeader { sequence: 1, first_write: 1, salt, state: State::default() };
    create_segment(files, directory, &header, segment_bytes(options)).map_err(&io)?;
    let parent = parent_of(directory);
    files.sync_dir(parent).map_err(OpenError::io(parent))
}

/// Cuts the torn tail, makes the rest durable, and creates the shared state and the writer.
pub(super) fn start(
    files: &Arc<dyn Files>,
    directory: &Path,
    options: Options,
    scanned: Scan,
) -> Result<(Arc<Core>, Writer), OpenError> {
    if let Some(incomplete) = &scanned.unborn {
        files.remove_file(incomplete).map_err(OpenError::io(incomplete))?;
    }
    files.sync_dir(directory).map_err(OpenError::io(directory))?;
    let missing = || OpenError::Missing(directory.to_owned());
    let newest = scanned.segments.last().cloned().ok_or_else(missing)?;
    let mut memory = Memory::new(scanned.state, scanned.first, scanned.slots, options.cache_bytes);
    for segment in scanned.segments {
        let how = if segment.sequence == newest.sequence { Open::Write } else { Open::Read };
        let file = Arc::from(files.open(&segment.path, how).map_err(OpenError::io(&segment.path))?);
        let open = Segment { path: segment.path, file, used: segment.used, max_index: segment.max_index };
        memory.segments.insert(segment.sequence, open);
    }
    let file =
        memory.segments.get(&newest.sequence).map(|segment| segment.file.clone()).ok_or_else(missing)?;
    let tail = scanned.tail.map(|tail| (tail.offset, tail.bytes));
    rewrite_end(&*file, newest.last_write, newest.used, tail).map_err(OpenError::io(&newest.path))?;
    let (durable, _) = watch::channel(memory.durable_end.saturating_sub(1));
    let core = Arc::new(Core {
        directory: directory.to_owned(),
        salt: scanned.salt,
        memory: Mutex::new(memory),
        wake: Notify::new(),
        durable,
        observer: OnceLock::new(),
    });
    let writer = Writer {
        core: core.clone(),
        files: files.clone(),
        segment_bytes: segment_bytes(options),
        sequence: newest.sequence,
        file,
        length: newest.length,
        position: newest.used,
        zeroed_to: newest.used,
        next_write: scanned.next_write,
        staged: scanned.state,
        buffer: WriteBuffer::new(scanned.salt),
        entries: Vec::new(),
        dones: Vec::new(),
        operations: Vec::new(),
        purged: watch::Sender::new(None),
        finished: false,
    };
    Ok((core, writer))
}

/// Writes the last write again, and overwrites a torn tail with zeros.
///
/// The previous process may have died between a write and its fdatasync. The bytes were then read from the
/// kernel's page cache and may be on no disk. If the fdatasync failed, the kernel considers the pages clean,
/// and another fdatasync does nothing. Only the last write can be affected, because each write begins after
/// the fdatasync of the previous one.
fn rewrite_end(file: &dyn File, start: u64, used: u64, tail: Option<(u64, u64)>) -> io::Result<()> {
    let torn_end = tail.map_or(used, |(offset, bytes)| offset + bytes);
    let mut found = vec![0; used.max(torn_end).saturating_sub(start) as usize];
    let count = file.read_at(&mut found, start)?;
    let valid_end = tail.map_or(used, |(offset, _)| offset).saturating_sub(start) as usize;
    let mut bytes = found.clone();
    bytes.iter_mut().skip(valid_end).for_each(|byte| *byte = 0);
    file.write_at(&bytes, start).and_then(|()| file.sync_data()).inspect_err(|_| {
        // The zeros may be in the cache alone. The next process must see the tail and cut it again; otherwise its
        // first write would go to sectors that are not empty, and would look damaged if it were torn.
        let _ = file.write_at(found.get(..count).unwrap_or_default(), start);
    })
}

impl Work for Writer {
    fn wait(&mut self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let core = self.core.clone();
            loop {
                let woken = core.wake.notified();
                {
                    let mut memory = core.memory.lock();
                    if !memory.queue.is_empty() {
                        memory.start_stopwatch();
                        return true;
                    }
                    memory.stopwatch.stop();
                    if memory.closing {
                        return !self.finished;
                    }
                }
                woken.await;
            }
        })
    }

    fn step(&mut self) {
        let (committed, closing, failed) = {
            let mut memory = self.core.memory.lock();
            std::mem::swap(&mut memory.queue, &mut self.operations);
            (memory.state.committed, memory.closing, memory.failed.is_some())
        };
        if !failed && let Err(failure) = self.write_all(committed, closing) {
            let directory = self.core.directory.display();
            tracing::error!(%directory, error = failure.text, "the log has failed; it accepts no writes");
            self.core.memory.lock().failed = Some(failure);
        }
        self.finished |= closing;
        self.fail_rest();
    }

    /// True: a client's write waits for this step on a majority of the members. Measured with three members
    /// on two shared cores: the latency of a single client's put falls by 5 to 8 per cent.
    fn is_brief(&self) -> bool {
        true
    }
}

impl Drop for Writer {
    /// Fails all waiting calls, because nothing will be written any more.
    fn drop(&mut self) {
        {
            let mut memory = self.core.memory.lock();
            std::mem::swap(&mut memory.queue, &mut self.operations);
            if !self.finished && memory.failed.is_none() {
                memory.failed =
                    Some(Failure::new(&io::Error::other("it has stopped"), "the writer of the log"));
            }
        }
        self.fail_rest();
    }
}

impl Writer {
    /// Returns the work that removes the segments which this writer purges.
    pub(super) fn remover(&self) -> Remover {
        Remover { core: self.core.clone(), files: self.files.clone(), purged: self.purged.subscribe() }
    }

    /// Completes all remaining operations with the log's error.
    fn fail_rest(&mut self) {
        if self.dones.is_empty() && self.operations.is_empty() {
            return;
        }
        let failure = self.core.memory.lock().failed.clone();
        let error = || failure.as_ref().map_or_else(|| io::Error::other("the log is closed"), Failure::error);
        for done in self.dones.drain(..) {
            done(Err(error()));
        }
        for (_, done) in self.operations.drain(..) {
            done(Err(error()));
        }
    }

    fn write_all(&mut self, committed: Option<LogId>, closing: bool) -> Result<(), Failure> {
        let mut operations = std::mem::take(&mut self.operations);
        let (mut written, segment) = (Ok(()), self.sequence);
        for (operation, done) in operations.drain(..) {
            if written.is_ok() {
                written = self.stage(operation);
            }
            self.dones.push(done);
        }
        self.operations = operations;
        written?;
        if committed != self.staged.committed
            && (closing || !self.buffer.is_empty())
            && let Some(id) = committed
        {
            self.buffer.push(self.next_write, &Record::Committed(id));
            self.staged.committed = committed;
        }
        self.flush()?;
        // Probes and votes fill segments too, and no purge follows them.
        let (durable, has_rolled) = (self.staged.purged, self.sequence != segment);
        self.purged.send_if_modified(|purged| std::mem::replace(purged, durable) != durable || has_rolled);
        Ok(())
    }

    fn stage(&mut self, operation: Operation) -> Result<(), Failure> {
        match operation {
            Operation::Barrier => {}
            Operation::Probe => {
                if let Some(id) = self.staged.committed {
                    self.buffer.push(self.next_write, &Record::Committed(id));
                }
            }
            Operation::Vote(vote) => {
                self.buffer.push(self.next_write, &Record::Vote(vote));
                self.staged.vote = Some(vote);
            }
            Operation::Truncate(after) => {
                self.buffer.push(self.next_write, &Record::Truncated(after));
                self.staged.last = after;
            }
            Operation::Purge(upto) => {
                self.buffer.push(self.next_write, &Record::Purged(upto));
                self.staged.purged = Some(upto);
                if self.staged.last.is_none_or(|last| last.index <= upto.index) {
                    self.staged.last = Some(upto);
                }
            }
            Operation::Append { call, entries } => {
                for entry in entries {
                    if self.buffer.len() + entry.payload.len() > limits::LOG_WRITE_BYTES
                        && !self.buffer.is_empty()
                    {
                        self.flush()?;
                    }
                    let offset =
                        self.buffer.push(self.next_write, &Record::Entry(entry.id, &entry.payload)) as u32;
                    let length = self.buffer.len() as u32 - offset;
                    self.entries.push(Staged { index: entry.id.index, call, offset, length });
                    self.staged.last = Some(entry.id);
                }
            }
        }
        Ok(())
    }

    /// Writes and syncs the buffer, then completes the operations that it contains.
    fn flush(&mut self) -> Result<(), Failure> {
        let started = Instant::now();
        let mut bytes = 0;
        if !self.buffer.is_empty() {
            let used = self.buffer.finish();
            if self.position + used > self.length {
                self.roll(used)
                    .map_err(|error| Failure::new(&error, "cannot create a segment of the log"))?;
            }
            self.zero_ahead(used);
            self.file
                .write_at(self.buffer.bytes(), self.position)
                .map_err(|error| Failure::new(&error, "cannot write to the log"))?;
            self.file.sync_data().map_err(|error| Failure::new(&error, "cannot sync the log"))?;
            bytes = self.buffer.len() as u64;
            self.next_write += 1;
            self.publish(used, bytes, started);
            self.position += used;
            self.buffer.clear(BUFFER_KEPT_BYTES);
            self.entries.clear();
        }
        for done in self.dones.drain(..) {
            done(Ok(()));
        }
        if bytes > 0
            && let Some(observer) = self.core.observer.get()
        {
            let stats = self.core.memory.lock().stats;
            observer(stats);
        }
        Ok(())
    }

    /// Extends small writes with zeros, so that the next writes go to blocks that have been written before.
    /// Their fdatasync then has no metadata to journal.
    fn zero_ahead(&mut self, used: u64) {
        let end = self.position + used;
        if end > self.zeroed_to {
            self.zeroed_to = end;
            let ahead = LOG_ZERO_AHEAD_BYTES as u64;
            if used <= LOG_ZERO_AHEAD_WRITE_BYTES {
                self.zeroed_to = (end + ahead).min(self.length);
                self.buffer.extend_with_zeros((self.zeroed_to - end) as usize);
            }
        }
    }

    fn publish(&mut self, used: u64, bytes: u64, started: Instant) {
        let mut memory = self.core.memory.lock();
        let mut freed = 0;
        for staged in &self.entries {
            let offset = self.position as u32 + staged.offset;
            memory.place(staged.index, staged.call, self.sequence, offset, staged.length);
            freed += (staged.length as usize).next_multiple_of(8);
        }
        invariant!(freed <= memory.queue_bytes, "the log wrote {freed} bytes of {}", memory.queue_bytes);
        memory.queue_bytes = memory.queue_bytes.saturating_sub(freed);
        if let Some(segment) = memory.segments.get_mut(&self.sequence) {
            segment.used = self.position + used;
            segment.max_index = segment.max_index.max(self.entries.iter().map(|staged| staged.index).max());
        }
        memory.advance();
        memory.written = self.staged;
        memory.stopwatch.synced();
        memory.start_stopwatch();
        memory.stats = Stats {
            flushes: memory.stats.flushes + 1,
            bytes: memory.stats.bytes + bytes,
            last_flush: started.elapsed(),
        };
        self.core.publish(&memory);
    }

    /// Continues in a new segment that has space for a write of `used` bytes.
    fn roll(&mut self, used: u64) -> io::Result<()> {
        let header = SegmentHeader {
            sequence: self.sequence + 1,
            first_write: self.next_write,
            salt: self.core.salt,
            state: self.core.memory.lock().written,
        };
        let length = self.segment_bytes.max(HEADER_BYTES + used);
        let (path, file) = create_segment(&*self.files, &self.core.directory, &header, length)?;
        let segment = Segment { path, file: file.clone(), used: HEADER_BYTES, max_index: None };
        self.core.memory.lock().segments.insert(header.sequence, segment);
        self.sequence = header.sequence;
        self.file = file;
        self.length = length;
        self.position = HEADER_BYTES;
        self.zeroed_to = HEADER_BYTES;
        Ok(())
    }
}
