//! The leader's record of what each member has acknowledged as durable: [`marks`], written into the log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;

use super::Members;
use super::marks;
use crate::identity::NodeId;
use crate::limits;
use crate::mvcc::cluster::{ClusterCommand, Mark};
use crate::mvcc::command::{Command, Request};
use crate::raft::codec;
use crate::raft::types::EntryPayload;
use crate::supervisor::Rounds;

/// Interval between two entries with marks.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);

/// Writes marks while this member leads, and only after something else was written.
pub(super) async fn run(members: Arc<Members>, rounds: Rounds) {
    // The last entry with marks. It must not cause the next one.
    let mut marked = 0;
    let duty = &rounds.duty;
    loop {
        rounds.wait().await;
        let applied = members.core.machine().applied().map_or(0, |id| id.index);
        if !members.core.is_leader() || applied <= marked {
            duty.rests(INTERVAL);
            continue;
        }
        let marks = members.acknowledged();
        if marks.is_empty() {
            duty.rests(INTERVAL);
            continue;
        }
        let command = Command::Cluster(ClusterCommand::Marks(marks));
        let deadline = tokio::time::Instant::now() + limits::REQUEST_TIMEOUT;
        let written = members.writes.propose_until(Request::anonymous(command), deadline).await;
        duty.ended(&written, INTERVAL);
        match written {
            Ok(applied) => marked = applied.index,
            Err(error) => {
                tracing::debug!(%error, "the marks were not written; the next leader writes its own");
            }
        }
    }
}

impl Members {
    /// Everything that this member knows about what the members' disks once held: the marks in the applied
    /// state, the marks in the log after it, and on the leader what the members have acknowledged until now.
    pub fn known_marks(&self) -> BTreeMap<NodeId, Mark> {
        let mut known = self.marks();
        let next = self.core.machine().applied().map_or(0, |id| id.index + 1);
        // The cache holds the entries that wait to be applied, unless this member lags far behind; the leader
        // knows more than those anyway. An error is not reported here: a log that cannot be read stops the
        // member elsewhere.
        let waiting = self.core.log().read_cached(next..u64::MAX, limits::APPEND_BYTES);
        for entry in waiting.ok().flatten().unwrap_or_default() {
            if let Ok(EntryPayload::Normal(batch)) = codec::decode_payload(entry.payload) {
                // An entry that cannot be decoded is reported when it is applied.
                let _ = marks::add_from(&batch, &mut known);
            }
        }
        if self.core.is_leader() {
            for (id, mark) in self.acknowledged() {
                marks::add(&mut known, id, mark);
            }
        }
        known
    }

    /// Returns [`Members::known_marks`] together with the marks that the disk held at its start. Entries of an earlier
    /// process are in no cache, and the last of them are applied only when there is a leader again.
    pub(crate) fn known_marks_and(&self, at_start: &BTreeMap<NodeId, Mark>) -> BTreeMap<NodeId, Mark> {
        let mut known = self.known_marks();
        for (id, mark) in at_start {
            marks::add(&mut known, *id, *mark);
        }
        known
    }

    /// What the members have acknowledged to this leader as durable.
    fn acknowledged(&self) -> Vec<(NodeId, Mark)> {
        let mine = self.core.mine();
        let metrics = self.core.raft().metrics();
        let metrics = metrics.borrow_watched();
        // The boots are read after the acknowledged entries. In the other order, a mark could name an older
        // boot than the one that acknowledged the entry, and a sound disk would look rolled back.
        let seen = self.peers.boots().seen();
        let Some(replication) = metrics.replication.as_ref() else { return Vec::new() };
        replication
            .iter()
            .filter_map(|(id, matched)| {
                let boot = if *id == mine.node { mine.boot } else { seen.get(id)?.0 };
                let matched = (*matched)?;
                let mark = Mark {
                    boot,
                    vote_term: metrics.vote.leader_id.term,
                    vote_node: metrics.vote.leader_id.voted_for.0,
                    log_term: matched.leader_id.term,
                    log_index: matched.index,
                };
                Some((*id, mark))
            })
            .collect()
    }
}
