//! The barrier before a linearizable read: the reader takes a read index, and waits until it is applied.

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Reads;
use crate::error::Error;
use crate::limits;
use crate::metrics::running::{self, Stage};
use crate::raft::adapters::state_machine::wait_applied;
use crate::raft::core::full_or_closed;

impl Reads {
    /// Returns a read index: after this member has applied that entry, it has everything that was
    /// acknowledged before the call.
    pub async fn read_index(&self) -> Result<u64, Error> {
        let (waiter, index) = oneshot::channel();
        self.queue.try_send(waiter).map_err(|error| full_or_closed(&error))?;
        index.await.unwrap_or(Err(Error::Stopped))
    }

    /// Takes a read index, and tries again until the deadline: a read can be repeated safely.
    pub(in crate::raft) async fn read_index_until(&self, deadline: Instant) -> Result<u64, Error> {
        loop {
            let leader = self.core.leader();
            let index = tokio::time::timeout_at(deadline, self.read_index());
            let error = match index.await.unwrap_or(Err(Error::TimedOut)) {
                Err(error @ (Error::NoLeader | Error::NotServing(_) | Error::TimedOut)) => error,
                result => return result,
            };
            self.core.wait_for_another_leader(leader, deadline, error).await?;
        }
    }

    /// Waits until this member has applied everything that was acknowledged before the call, and is at the floor.
    pub(crate) async fn barrier(&self) -> Result<(), Error> {
        let deadline = Instant::now() + limits::REQUEST_TIMEOUT;
        let confirming = running::enter(Stage::ReadIndex);
        let index = self.read_index_until(deadline).await?;
        drop(confirming);
        let applied = self.core.machine().applied().is_some_and(|applied| applied.index >= index);
        if !applied {
            let _applying = running::enter(Stage::Apply);
            tokio::time::timeout_at(deadline, wait_applied(self.core.machine(), index))
                .await
                .map_err(|_| Error::TimedOut)??;
        }
        self.core.wait_for_floor(deadline).await
    }
}
