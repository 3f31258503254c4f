//! [`Lists`]: the pairs that an answer still lacks.

use std::sync::Arc;

use crate::budget::{Share, Window};
use crate::error::Error;
use crate::mvcc::command::Reply;
use crate::mvcc::{Fill, KeyValue};
pub(crate) use crate::raft::machine::{List, again_if, is_replaced};
use crate::raft::machine::{LongRead, Machine, PairSize};

/// The lists of an answer that are not read yet, with the state that has them.
pub struct Lists {
    machine: Arc<Machine>,
    reading: Box<LongRead>,
}

impl Lists {
    pub(crate) fn new(machine: &Arc<Machine>, reading: Box<LongRead>) -> Self {
        Self { machine: machine.clone(), reading }
    }

    /// Reads all pairs into `result`, for a caller in this process.
    pub(crate) async fn collect(self, result: &mut dyn Fill) -> Result<(), Error> {
        // Boxed, because it would enlarge the future of every call.
        Box::pin(self.reading.collect(&self.machine, self.machine.own_share(), result)).await
    }

    /// See [`LongRead::measure`].
    pub(crate) async fn measure(&mut self, share: &Share, size: PairSize) -> Result<(), Error> {
        self.reading.measure(&self.machine, share, size).await
    }

    /// See [`LongRead::next`].
    pub(crate) async fn next(&mut self, share: &Share, index: usize) -> Result<Vec<KeyValue>, Error> {
        self.reading.next(&self.machine, share, index).await
    }

    /// See [`LongRead::rewind`].
    pub(crate) fn rewind(&mut self) {
        self.reading.rewind();
    }

    /// See [`LongRead::complete`].
    pub(crate) fn complete(&mut self, outcome: &mut dyn Fill, with_pairs: bool) {
        self.reading.complete(outcome, with_pairs);
    }

    /// Returns the lists, in the order of their places.
    pub(crate) fn each(&self) -> &[List] {
        self.reading.lists()
    }

    /// See [`LongRead::is_kept`].
    pub(crate) fn is_kept(&self) -> bool {
        self.reading.is_kept()
    }

    /// See [`LongRead::window`].
    pub(crate) fn window(&self) -> Window {
        self.reading.window()
    }
}

/// The result of a read. If there are lists, it lacks their pairs.
pub(crate) struct Partial<T> {
    pub(crate) result: T,
    pub(crate) lists: Option<Lists>,
}

/// Runs a read, and returns its result with all pairs. It runs again if the content is replaced meanwhile.
pub(crate) async fn whole<T: Fill, F>(read: impl Fn() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<Partial<T>, Error>>,
{
    again_if(is_replaced, || async {
        let Partial { mut result, lists } = read().await?;
        if let Some(lists) = lists {
            lists.collect(&mut result).await?;
        }
        Ok(result)
    })
    .await
}

/// An applied request. If there are lists, the reply lacks their pairs.
pub(crate) struct Written {
    pub(crate) reply: Reply,
    /// Term of the log entry.
    pub(crate) term: u64,
    pub(crate) lists: Option<Lists>,
}

impl Written {
    /// Returns the reply with all pairs, and the term.
    pub(crate) async fn whole(mut self) -> Result<(Reply, u64), Error> {
        if let Some(lists) = self.lists {
            lists.collect(&mut self.reply.outcome).await.map_err(|error| unanswered(&error))?;
        }
        Ok((self.reply, self.term))
    }
}

/// Returns the error of a write that was applied, and whose answer could not be read. It must not be repeated.
pub(crate) fn unanswered(error: &Error) -> Error {
    Error::OutcomeUnknown(format!("the request was applied, but its answer could not be read: {error}"))
}
