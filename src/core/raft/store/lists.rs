//! [`Lists`]: the pairs that an answer still lacks.

use std::sync::Arc;

use crate::core::budget::{Share, Window};
use crate::core::error::Error;
use crate::core::mvcc::KeyValue;
use crate::core::mvcc::command::Outcome;
pub(crate) use crate::core::raft::machine::{List, again_if};
use crate::core::raft::machine::{Machine, PairSize, Reading};

/// The lists of an answer that are not read yet, with the state that has them.
pub struct Lists {
    machine: Arc<Machine>,
    reading: Box<Reading>,
}

impl Lists {
    pub(in crate::core::raft) fn new(machine: &Arc<Machine>, reading: Box<Reading>) -> Self {
        Self { machine: machine.clone(), reading }
    }

    /// See [`Reading::measure`].
    pub(crate) async fn measure(&mut self, share: &Share, size: PairSize) -> Result<(), Error> {
        self.reading.measure(&self.machine, share, size).await
    }

    /// See [`Reading::next`].
    pub(crate) async fn next(&mut self, share: &Share, index: usize) -> Result<Vec<KeyValue>, Error> {
        self.reading.next(&self.machine, share, index).await
    }

    /// See [`Reading::rewind`].
    pub(crate) fn rewind(&mut self) {
        self.reading.rewind();
    }

    /// See [`Reading::complete`].
    pub(crate) fn complete(&mut self, outcome: &mut Outcome, with_pairs: bool) {
        self.reading.complete(outcome, with_pairs);
    }

    /// Returns the lists, in the order of their places.
    pub(crate) fn each(&self) -> &[List] {
        self.reading.lists()
    }

    /// See [`Reading::is_kept`].
    pub(crate) fn is_kept(&self) -> bool {
        self.reading.is_kept()
    }

    /// See [`Reading::window`].
    pub(crate) fn window(&self) -> Window {
        self.reading.window()
    }
}

/// Returns the error of a write that was applied, and whose answer could not be read. It must not be repeated.
pub(crate) fn unanswered(error: &Error) -> Error {
    Error::OutcomeUnknown(format!("the request was applied, but its answer could not be read: {error}"))
}
