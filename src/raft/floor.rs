//! The floor: below [`FLOOR_LEVEL`] a member serves no client and proposes nothing (`docs/design/levels.md`). The leader
//! of an old store raises the level with its first entry.

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::handle::Consensus;
use super::migrations;
use super::peers::leader::wait_for_leader;
use super::types::Callback;
use crate::error::Error;
use crate::identity::FLOOR_LEVEL;
use crate::limits;

/// Raises the level whenever this member leads. Ends at the floor.
pub(super) async fn run(consensus: Consensus) {
    tokio::select! {
        biased;
        () = consensus.floor_reached() => {}
        () = raise_while_leading(&consensus) => {}
    }
}

async fn raise_while_leading(consensus: &Consensus) {
    while wait_for_leader(consensus.raft(), |leader| leader == Some(consensus.id())).await {
        // The log may have the level already, as that of a new cluster does. An entry of this term follows all of it.
        let (mut applied, (_, term)) = (consensus.machine().watch_applied(), consensus.leader_and_term());
        let current = applied.wait_for(|last| last.is_some_and(|id| id.leader_id.term >= term));
        let is_current = timeout(limits::REQUEST_TIMEOUT, current).await.is_ok();
        if is_current && !consensus.is_at_floor() {
            raise(consensus).await;
        }
        // A refusal comes at once. The pause prevents a busy loop.
        sleep(limits::HEARTBEAT).await;
    }
}

/// Proposes the entry that raises the level, and waits for its outcome. It bypasses the writes, which wait for it.
async fn raise(consensus: &Consensus) {
    let text = format!(
        "the leader has raised the cluster to {FLOOR_LEVEL}, and older versions cannot join any more"
    );
    tracing::info!(from = consensus.level().0, "raising the cluster to {FLOOR_LEVEL}");
    let entry = migrations::raise_to_floor(consensus.content_event(&text));
    let (done, ended) = oneshot::channel();
    let callback = Callback::new(move |outcome| drop(done.send(outcome)));
    if consensus.raft().client_write_ff(entry, Some(callback)).await.is_ok() {
        // The caller looks at the level.
        drop(ended.await);
    }
}

impl Consensus {
    /// Returns whether the applied state has reached the floor. A version before 0.8.0 starts the record of the
    /// conditions with a later entry than the level, and may have stopped between the two.
    pub(crate) fn is_at_floor(&self) -> bool {
        let figures = self.machine().figures();
        figures.level >= FLOOR_LEVEL && figures.records_conditions
    }

    /// Waits until [`Self::is_at_floor`], however long that takes.
    pub(crate) async fn floor_reached(&self) {
        let mut applied = self.machine().watch_applied();
        // The machine keeps the sender.
        while !self.is_at_floor() && applied.changed().await.is_ok() {}
    }

    /// Waits until [`Self::is_at_floor`], before a call.
    ///
    /// # Errors
    /// [`Error::NoLeader`] after the deadline.
    pub(super) async fn wait_for_floor(&self, deadline: Instant) -> Result<(), Error> {
        if self.is_at_floor() {
            return Ok(());
        }
        // Boxed, because it would enlarge the future of every call.
        match Box::pin(timeout_at(deadline, self.inner.cancel.run_until_cancelled(self.floor_reached())))
            .await
        {
            Ok(Some(())) => Ok(()),
            Ok(None) => Err(Error::Stopped),
            Err(_) => Err(Error::NoLeader),
        }
    }
}
