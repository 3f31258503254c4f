//! The leader to which a member sends the requests of its clients (`docs/design/isolation.md`).
//!
//! openraft names a new leader only after it has saved that leader's vote, so never while the disk hangs. The leader's
//! messages name it at once. A wrong route is harmless: a member that does not lead proposes and renews nothing.

use openraft::async_runtime::watch::WatchReceiver;

use super::evidence::{Evidence, LeaderFacts};
use crate::identity::NodeId;
use crate::raft::types::Raft;
use crate::storage::Log;

/// A leader, if one is known, and the term.
type Target = (Option<NodeId>, u64);

/// Returns the later of the leader that openraft has `accepted` and the one in `facts`. Without an open stream, the latter
/// counts only while openraft may be waiting for the disk. So a message that openraft never takes misleads no request.
fn newest(accepted: Target, facts: &LeaderFacts, is_writing: impl FnOnce() -> bool) -> Target {
    let (leader, term) = accepted;
    let later = facts.leader().filter(|heard| heard.term > term || (heard.term == term && leader.is_none()));
    later
        .filter(|heard| facts.disconnected(heard.term).is_none() || is_writing())
        .map_or(accepted, |heard| (Some(heard.id), heard.term))
}

/// The newest leader that a member has heard of. Cheap to clone.
#[derive(Clone)]
pub(in crate::raft) struct Route {
    raft: Raft,
    log: Log,
    evidence: Evidence,
}

impl Route {
    pub(in crate::raft) fn new(raft: Raft, log: Log, evidence: Evidence) -> Self {
        Self { raft, log, evidence }
    }

    pub(in crate::raft) fn leader_and_term(&self) -> Target {
        let accepted = {
            let metrics = self.raft.server_metrics();
            let now = metrics.borrow_watched();
            (now.current_leader, now.vote.leader_id.term)
        };
        newest(accepted, &self.evidence.facts(), || !self.log.disk_times().pending.is_zero())
    }

    pub(in crate::raft) fn leader(&self) -> Option<NodeId> {
        self.leader_and_term().0
    }

    /// Waits until `holds` is true for the leader. Returns false if consensus has ended before.
    pub(in crate::raft) async fn wait_for(&self, holds: impl Fn(Option<NodeId>) -> bool) -> bool {
        let (mut accepted, mut heard) = (self.raft.leader_changes(), self.evidence.subscribe());
        while !holds(self.leader()) {
            let changed = tokio::select! {
                biased;
                changed = accepted.changed() => changed,
                changed = heard.changed() => changed,
            };
            if changed.is_err() {
                return false;
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::peer::{AppendRequest, Envelope, Vote};

    #[test]
    fn a_later_leader_counts_while_it_is_connected_or_the_disk_writes() {
        let (evidence, heard, old) = (Evidence::default(), (Some(NodeId(2)), 5), (Some(NodeId(1)), 4));
        let of = |accepted, is_writing| newest(accepted, &evidence.facts(), || is_writing);
        assert_eq!(of(old, true), old);
        let stream = evidence.open(&AppendRequest {
            envelope: Some(Envelope { from: 2, ..Envelope::default() }),
            vote: Some(Vote { term: 5, ..Vote::default() }),
            ..AppendRequest::default()
        });
        assert_eq!([of(old, false), of((None, 5), false)], [heard; 2]);
        for later in [(None, 6), (Some(NodeId(1)), 6)] {
            assert_eq!(of(later, true), later);
        }
        drop(stream);
        assert_eq!([of(old, true), of(old, false)], [heard, old]);
    }
}
