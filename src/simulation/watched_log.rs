//! Wrapper of openraft's log storage that reports what happens to the log, and plants the bugs that concern
//! it.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;

use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use parking_lot::Mutex;
use setstone_types::hash;

use crate::env::observer::{self, EntryId, Seen};
use crate::identity::NodeId;
use crate::raft::adapters::log_store::LogStore;
use crate::raft::codec;
use crate::raft::types::{self, Entry, LogId, TypeConfig, Vote};
use crate::simulation::Bug;
use crate::simulation::run;

/// Log storage that reports its operations.
#[derive(Clone, Debug)]
pub struct WatchedLog {
    /// Member that the log belongs to.
    node: u64,
    inner: LogStore,
    /// With [`Bug::ForgetVote`]: the vote, which is never written to disk.
    forgotten: Arc<Mutex<Option<Vote>>>,
}

impl WatchedLog {
    /// Wraps the log of a member.
    pub(super) fn new(node: NodeId, inner: LogStore) -> Self {
        Self { node: node.0, inner, forgotten: Arc::default() }
    }

    fn last(&self) -> EntryId {
        let log = &self.inner.log;
        log.last().or(log.purged()).map_or((0, 0), |id| (id.term, id.index))
    }
}

impl RaftLogReader<TypeConfig> for WatchedLog {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        self.inner.try_get_log_entries(range).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.inner.limited_get_log_entries(start, end).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        let forgotten = *self.forgotten.lock();
        if forgotten.is_some() { Ok(forgotten) } else { self.inner.read_vote().await }
    }
}

impl RaftLogStorage<TypeConfig> for WatchedLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        self.inner.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (node, stored) = (self.node, types::stored_vote(vote));
        if let (true, Some(leader)) = (stored.committed, stored.node) {
            observer::tell(|| Seen::Leads { node, term: stored.term, leader, last: self.last() });
        }
        if run::planted(Bug::ForgetVote) {
            *self.forgotten.lock() = Some(*vote);
        } else {
            self.inner.save_vote(vote).await?;
        }
        let seen = (stored.term, stored.node.unwrap_or_default(), stored.committed);
        observer::tell(|| Seen::Voted { node, vote: seen });
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.inner.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        self.inner.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let kept = self.inner.log.last().filter(|_| run::planted(Bug::ForgetTruncation));
        let is_new = |entry: &Entry| kept.is_none_or(|kept| kept.index < entry.log_id.index);
        let entries: Vec<Entry> = entries.into_iter().filter(is_new).collect();
        let node = self.node;
        let mut last = (0, 0);
        for entry in &entries {
            last = (entry.log_id.leader_id.term, entry.log_id.index);
            let digest = || hash::digest(&codec::encode_payload(&entry.payload));
            observer::tell(|| Seen::Logged { node, id: last, digest: digest() });
        }
        if run::planted(Bug::FlushedTooEarly) {
            observer::tell(|| Seen::Durable { node, id: last });
            callback.io_completed(Ok(()));
            self.inner.write(entries, Box::new(drop));
            return Ok(());
        }
        let done = move |result: io::Result<()>| {
            if result.is_ok() {
                observer::tell(|| Seen::Durable { node, id: last });
            }
            callback.io_completed(result);
        };
        self.inner.write(entries, Box::new(done));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        if run::planted(Bug::ForgetTruncation) {
            return Ok(());
        }
        let id = last.as_ref().map_or((0, 0), |id| (id.leader_id.term, id.index));
        if last.is_some() && self.inner.log.last().is_some_and(|end| id.1 > end.index) {
            // The log holds nothing that could be removed.
            return Ok(());
        }
        let node = self.node;
        observer::tell(|| Seen::Truncated { node, id, done: false });
        self.inner.truncate_after(last).await?;
        observer::tell(|| Seen::Truncated { node, id, done: true });
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let end = self.inner.log.last().filter(|_| run::planted(Bug::CutTooFar));
        let upto = end.map_or(upto, types::log_id);
        let (node, index) = (self.node, upto.index);
        observer::tell(|| Seen::Cut { node, index });
        self.inner.purge(upto).await
    }
}
