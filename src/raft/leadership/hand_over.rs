//! Hand-over of leadership to another voter.
//!
//! When openraft's leader asks a voter to take over, it stops its heartbeats and refuses writes until the
//! next election. So this member asks only a voter that answers and has nearly every entry. If that voter
//! refuses, it asks the next one at once.
//!
//! Before that, it records the remaining time of the leases. Its successor would otherwise continue from an older checkpoint.

use std::collections::BTreeSet;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::Leadership;
use crate::identity::NodeId;
use crate::limits;
use crate::raft::core::wait_for_leader;
use crate::raft::peers::liveness::caught_up;

impl Leadership {
    /// Hands leadership to the most caught-up voter that `may` accepts, if this member leads. Returns, at the
    /// deadline at the latest, whether this member no longer leads.
    ///
    /// After the first request to a voter, this member cannot continue to lead. So if all voters that `may`
    /// accepts refuse, it asks the rest as well.
    ///
    /// Only the judge and the stop call this. All other parts ask the judge, with `step_down`.
    pub async fn hand_over(&self, deadline: Instant, may: impl Fn(NodeId) -> bool) -> bool {
        if self.core.is_leader() && self.can_commit() {
            self.leases.checkpoint_leases(deadline.min(Instant::now() + limits::HANDOVER_CHECKPOINT)).await;
        }
        let (mut refused, mut has_asked) = (BTreeSet::new(), false);
        let mut refusals = self.peers.state().refusals.subscribe();
        while self.core.is_leader() {
            let asks = |id| !refused.contains(&id) && (may(id) || has_asked);
            let to = match tokio::time::timeout_at(deadline, self.successor(asks)).await {
                Ok(Some(to)) => to,
                Ok(None) if has_asked => {
                    // All voters have refused. Their reason may pass: an election, or a missing entry.
                    refused.clear();
                    tokio::time::sleep(limits::HEARTBEAT).await;
                    continue;
                }
                _ => return !self.core.is_leader(),
            };
            has_asked = true;
            refusals.mark_unchanged();
            if self.core.raft().trigger().transfer_leader(to).await.is_err() {
                return false;
            }
            let once = Instant::now() + self.peers.liveness().timeout(to);
            let mine = self.core.id();
            let moved =
                wait_for_leader(self.core.raft(), |leader| leader.is_some_and(|leader| leader != mine));
            tokio::select! {
                _ = tokio::time::timeout_at(once.min(deadline), moved) => {}
                _ = refusals.changed() => {}
            }
            refused.insert(to);
            if Instant::now() >= deadline {
                return !self.core.is_leader();
            }
        }
        true
    }

    /// Returns false if this leader is known to commit slowly or not at all. Its hand-over must not wait for a write.
    fn can_commit(&self) -> bool {
        let is_stalled = self.findings.borrow().is_stalled;
        !is_stalled
            && self.sick_disk().is_none()
            && !self.core.is_quarantined()
            && !self.core.machine().is_corrupt()
    }

    /// Returns the most caught-up voter among those that `may` accepts, that answer, and that lack few
    /// entries. Waits until there is one, because a new leader has no answers yet. `None` if `may` accepts no
    /// voter, or if this member does not lead.
    async fn successor(&self, may: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let mut metrics = self.core.raft().metrics();
        loop {
            {
                let metrics = metrics.borrow_watched();
                metrics.replication.as_ref()?;
                let voters = metrics.membership_config.voter_ids();
                let others = voters.filter(|id| *id != self.core.id() && may(*id));
                let others: BTreeSet<_> = others.filter(|id| !self.core.machine().quarantines(*id)).collect();
                if others.is_empty() {
                    return None;
                }
                let answering: BTreeSet<_> = self.peers.answering(&metrics).collect();
                let ready =
                    caught_up(&metrics).filter(|(id, _)| others.contains(id) && answering.contains(id));
                if let Some((best, _)) = ready.max_by_key(|(id, last)| (*last, *id)) {
                    return Some(best);
                }
            }
            metrics.changed().await.ok()?;
        }
    }
}
