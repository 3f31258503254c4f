//! Adapter between openraft and the write-ahead log. `storage::log` is responsible for order, durability and
//! damage.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};

use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use tokio::sync::{oneshot, watch};

use crate::limits;
use crate::raft::codec;
use crate::raft::entry_times::EntryTimes;
use crate::raft::types::{self, Entry, LogId, TypeConfig, Vote};
use crate::storage::{self, Log};

/// The log, with the interfaces that openraft needs.
#[derive(Clone, Debug)]
pub struct LogStore {
    pub(crate) log: Log,
    /// Last entry that the log recorded as committed before this start.
    committed: Option<LogId>,
    times: EntryTimes,
    /// Index of the last entry that was appended.
    appended: watch::Sender<u64>,
}

impl LogStore {
    /// Wraps an opened log. `committed` is the last entry that it recorded as committed.
    pub fn new(log: Log, committed: Option<storage::LogId>) -> Self {
        Self {
            log,
            committed: committed.map(types::log_id),
            times: EntryTimes::default(),
            appended: watch::Sender::default(),
        }
    }

    /// Notes in `times` when entries are durable, and in `appended` the index of the last one.
    pub(crate) fn noting(mut self, times: EntryTimes, appended: watch::Sender<u64>) -> Self {
        (self.times, self.appended) = (times, appended);
        self
    }

    /// Appends entries. Calls `done` when they are durable.
    pub(crate) fn write(&self, entries: impl IntoIterator<Item = Entry>, done: storage::Done) {
        let entries = entries.into_iter().map(|entry| storage::Entry {
            id: types::stored_log_id(&entry.log_id),
            payload: codec::encode_payload(&entry.payload),
        });
        let entries: Vec<storage::Entry> = entries.collect();
        let Some(last) = entries.last().map(|entry| entry.id.index) else {
            return self.log.append(entries, done);
        };
        let times = self.times.clone();
        let done = move |result| {
            times.synced(last);
            done(result);
        };
        self.log.append(entries, Box::new(done));
        self.appended.send_replace(last);
    }
}

/// Starts a write to the log, and waits until it is durable.
pub(crate) async fn durable(write: impl FnOnce(storage::Done)) -> io::Result<()> {
    let (done, durable) = oneshot::channel();
    write(Box::new(move |result| {
        // The receiver is dropped only if openraft is shutting down.
        let _ = done.send(result);
    }));
    durable.await.unwrap_or_else(|_| Err(io::Error::other("the log was closed")))
}

fn entry_of(stored: storage::Entry) -> io::Result<Entry> {
    let id = stored.id;
    let payload = codec::decode_payload(stored.payload).map_err(|error| {
        io::Error::new(io::ErrorKind::InvalidData, format!("entry {}-{}: {error}", id.term, id.index))
    })?;
    Ok(Entry { log_id: types::log_id(id), payload })
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => self.log.last().map_or(0, |last| last.index.saturating_add(1)),
        };
        // openraft accepts a range whose first entries are missing. The log does not, so the range starts at
        // its first entry.
        let first = self.log.first_last().map_or(start, |(first, _)| first.max(start));
        self.log.read(first..end, usize::MAX)?.into_iter().map(entry_of).collect()
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.log.read(start..end, limits::APPEND_BYTES)?.into_iter().map(entry_of).collect()
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.log.vote().map(types::vote))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let purged = self.log.purged().map(types::log_id);
        Ok(LogState {
            last_purged_log_id: purged,
            last_log_id: self.log.last().map(types::log_id).or(purged),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = types::stored_vote(vote);
        durable(|done| self.log.save_vote(vote, done)).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        if let Some(id) = committed {
            self.log.save_committed(types::stored_log_id(&id));
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.write(entries, Box::new(move |result| callback.io_completed(result)));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let last = last.as_ref().map(types::stored_log_id);
        if let (Some(after), Some(end)) = (last, self.log.last())
            && after.index > end.index
        {
            // There is nothing to remove.
            return Ok(());
        }
        durable(|done| self.log.truncate_after(last, done)).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        durable(|done| self.log.purge(types::stored_log_id(&upto), done)).await
    }
}
