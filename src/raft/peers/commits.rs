//! Commits that a follower learns from the leader's answers to its writes and reads. Its client then waits for no message of
//! the leader's pipeline, and the leader sends none.

use openraft::raft::AppendEntriesRequest;
use tokio::sync::watch;

use crate::identity::NodeId;
use crate::raft::types::{self, LogId, Raft, Vote};
use crate::storage::Log;

/// The newest entry that a leader says it has committed in the entry's term, and that leader.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct ToldCommits(watch::Sender<Option<(LogId, NodeId)>>);

impl ToldCommits {
    pub(in crate::raft) fn note(&self, leader: NodeId, committed: LogId) {
        self.0.send_if_modified(|told| {
            let is_newer = told.is_none_or(|(known, _)| committed > known);
            if is_newer {
                *told = Some((committed, leader));
            }
            is_newer
        });
    }

    /// Hands each new commit to openraft, as a heartbeat of its leader. If the entry has not arrived yet, openraft commits
    /// it when it does (`calculate_local_committed`).
    pub(in crate::raft) async fn pass_on(self, raft: Raft, log: Log) {
        let mut told = self.0.subscribe();
        while told.changed().await.is_ok() {
            let Some((committed, leader)) = *told.borrow_and_update() else { continue };
            let vote = Vote::new_committed(committed.leader_id.term, leader);
            // Only the leader's own messages make this member follow it.
            if log.vote().map(types::vote) != Some(vote)
                || log.committed().map(types::log_id) >= Some(committed)
            {
                continue;
            }
            let heartbeat = AppendEntriesRequest {
                vote,
                prev_log_id: None,
                entries: Vec::new(),
                leader_commit: Some(committed),
            };
            if raft.append_entries(heartbeat).await.is_err() {
                return;
            }
        }
    }
}
