//! The floor: below [`FLOOR_LEVEL`] a member serves no client and proposes nothing (`docs/design/levels.md`). The leader
//! of an old store raises the level with its first entry.

use std::time::Duration;

use futures::future::join_all;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::handle::Consensus;
use super::migrations;
use super::peers::leader::wait_for_leader;
use super::types::Callback;
use crate::error::Error;
use crate::identity::{FLOOR_LEVEL, NodeId};
use crate::limits;

/// Time between two searches for what keeps the cluster below the floor.
const OBSTACLE_INTERVAL: Duration = Duration::from_secs(1);

/// Raises the level whenever this member leads, and keeps the obstacle current. Ends at the floor.
pub(super) async fn run(consensus: Consensus) {
    tokio::select! {
        biased;
        () = consensus.floor_reached() => {}
        () = raise_while_leading(&consensus) => {}
        () = watch_obstacle(&consensus) => {}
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

async fn watch_obstacle(consensus: &Consensus) {
    loop {
        // No event announces that a peer runs another version.
        sleep(OBSTACLE_INTERVAL).await;
        let found = find_obstacle(consensus).await;
        let before = std::mem::replace(&mut *consensus.inner.floor_obstacle.lock(), found.clone());
        if let Some(reason) = found.filter(|reason| Some(reason) != before.as_ref()) {
            tracing::warn!("{reason}; {}", crate::status::FLOOR_STEP);
        }
    }
}

/// Returns the running members that keep the cluster below the floor. A member that only lags finds none.
async fn find_obstacle(consensus: &Consensus) -> Option<String> {
    let (peers, members) = (&consensus.inner.peers, consensus.membership()?.members);
    let others = members.iter().filter(|member| member.node_id != consensus.id());
    let too_old = join_all(others.map(async |member| {
        let reads = peers.level(member.node_id).await.filter(|reads| *reads < FLOOR_LEVEL)?;
        Some(format!("{} reads only {reads}", member.name))
    }));
    let mut reasons: Vec<_> = too_old.await.into_iter().flatten().collect();
    if reasons.is_empty() {
        let leader = consensus.leader().filter(|leader| *leader != consensus.id())?;
        // A leader that reads more has this rule, and its entry is on its way.
        peers.level(leader).await.filter(|reads| *reads == FLOOR_LEVEL)?;
        let asked = peers.read_index(leader, consensus.witnessed_term());
        let committed = timeout(limits::PEER_ANSWER_TIMEOUT, asked).await.ok()?.ok()?;
        // The index may name an entry that is still on its way, in a busy cluster always.
        let mut applied = consensus.machine().watch_applied();
        let current = applied.wait_for(|last| last.is_some_and(|id| id.index >= committed.index));
        timeout(OBSTACLE_INTERVAL, current).await.ok()?.ok()?;
        reasons.push("its leader does not raise the level".into());
    }
    Some(format!("this version serves no clients below {FLOOR_LEVEL}, and {}", reasons.join(", and ")))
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

    /// Returns why the cluster stays below the floor until an operator acts, if that is known.
    pub(crate) fn floor_obstacle(&self) -> Option<String> {
        if self.is_at_floor() { None } else { self.inner.floor_obstacle.lock().clone() }
    }

    /// Fails with the obstacle and the step that ends it, if there is one.
    pub(crate) fn check_floor_obstacle(&self) -> Result<(), Error> {
        let refusal = |reason| Error::NotServing(format!("{reason}; {}", crate::status::FLOOR_STEP));
        self.floor_obstacle().map(refusal).map_or(Ok(()), Err)
    }

    /// Waits until [`Self::is_at_floor`], before a call.
    ///
    /// # Errors
    /// Those of [`Self::check_floor_obstacle`], and [`Error::NoLeader`] after the deadline.
    pub(super) async fn wait_for_floor(&self, deadline: Instant) -> Result<(), Error> {
        if self.is_at_floor() {
            return Ok(());
        }
        self.check_floor_obstacle()?;
        // Boxed, because it would enlarge the future of every call.
        match Box::pin(timeout_at(deadline, self.inner.cancel.run_until_cancelled(self.floor_reached())))
            .await
        {
            Ok(Some(())) => Ok(()),
            Ok(None) => Err(Error::Stopped),
            Err(_) => self.check_floor_obstacle().and(Err(Error::NoLeader)),
        }
    }

    /// Returns whether `voter` would take entries from this member. With the votes of older members, a leader could commit
    /// nothing, and its heartbeats would keep them from electing one of their own.
    pub(super) async fn can_be_led(&self, voter: NodeId) -> bool {
        self.is_at_floor() || self.inner.peers.level(voter).await >= Some(FLOOR_LEVEL)
    }
}
