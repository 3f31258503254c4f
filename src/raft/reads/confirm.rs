//! How a leader confirms its commit index: by the terms of witnesses (`rule`), or else by openraft's heartbeats.

use std::sync::Arc;

use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt as _};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{ReadPolicy, ServerState};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::Reads;
use super::choice::Choice;
use super::rule::{self, Witness};
use crate::env::observer::{self, contacts};
use crate::error::Error;
use crate::identity::NodeId;
use crate::raft::types::{self, LogId, Raft, StoredMembership, TypeConfig};
use crate::storage;

/// The last committed entry and the membership of a leader, at one moment.
struct LeaderView {
    /// An entry of the leader's own term.
    committed: storage::LogId,
    membership: Arc<StoredMembership>,
}

impl LeaderView {
    fn new(
        (state, term): (ServerState, u64),
        committed: Option<&LogId>,
        membership: &Arc<StoredMembership>,
    ) -> Option<Self> {
        let committed =
            rule::own_commit(state.is_leader().then_some(term), committed.map(types::stored_log_id))?;
        Some(Self { committed, membership: membership.clone() })
    }

    fn confirmed(&self, leader: NodeId, witnesses: &[Witness]) -> Option<LogId> {
        rule::confirms(self.membership.get_joint_config(), (leader, self.committed.term), witnesses)
            .then(|| types::log_id(self.committed))
    }

    /// Adds `answers` to the `witnesses`, until these confirm the view or no question is open.
    async fn hear(
        &self,
        leader: NodeId,
        answers: &mut (impl Stream<Item = Option<Witness>> + Unpin),
        witnesses: &mut Vec<Witness>,
    ) -> Option<LogId> {
        loop {
            if let Some(id) = self.confirmed(leader, witnesses) {
                return Some(id);
            }
            witnesses.extend(answers.next().await?);
        }
    }
}

impl Reads {
    /// Returns what the metrics show of this member as a leader. It may be outdated.
    fn shown_view(&self) -> Option<LeaderView> {
        let metrics = self.core.raft().metrics();
        let now = metrics.borrow_watched();
        LeaderView::new((now.state, now.current_term), now.local_committed.as_ref(), &now.membership_config)
    }

    /// Returns the view of a moment after the call.
    async fn current_view(&self) -> Option<LeaderView> {
        let shown = self.shown_view()?;
        if rule::is_current(shown.committed, self.core.log().last(), self.core.witnessed_term()) {
            return Some(shown);
        }
        // openraft's `with_raft_state` logs an error if its caller has given up, as at a stop.
        let (sender, view) = oneshot::channel();
        let asking = self.core.raft().external_request(|state| {
            let role = (state.server_state, state.vote_ref().leader_id.term);
            let _ = sender.send(LeaderView::new(
                role,
                state.local_committed(),
                state.membership_state.effective(),
            ));
        });
        asking.await.ok()?;
        view.await.ok()?
    }

    /// Returns an entry that this member has committed as the leader of the entry's term, for a message to `follower`.
    pub(in crate::raft) fn commit_for(&self, follower: NodeId) -> Option<LogId> {
        let committed = self.shown_view()?.committed;
        self.peers.state().awaited.note_told(follower, committed.index);
        Some(types::log_id(committed))
    }

    /// Returns the read index for a follower that was in `term` when it asked, if it makes a majority with this leader.
    /// The result holds only for the reads that had reached the follower by then.
    pub(in crate::raft) async fn witnessed_index(&self, follower: NodeId, term: u64) -> Option<LogId> {
        self.current_view().await?.confirmed(self.core.id(), &[(follower, term)])
    }

    /// Returns the read index of this member, if it leads and a quorum confirms that.
    pub(in crate::raft) async fn leader_read_index(&self) -> Result<LogId, Error> {
        let observed = observed_read(self.core.raft());
        let id = match self.current_view().await {
            Some(view) => self.confirm(&view).await?,
            None => confirm_by_heartbeats(self.core.raft()).await?,
        };
        // A leader that has become the only voter meanwhile needs no peer.
        if let Some(read) = observed.filter(|_| observed_read(self.core.raft()).is_some()) {
            read.confirmed();
        }
        Ok(id)
    }

    /// Asks the nearest majority for its terms, and all peers if it is late. The first majority that answers counts.
    async fn confirm(&self, view: &LeaderView) -> Result<LogId, Error> {
        let (leader, round_trips) = (self.core.id(), &self.peers.state().round_trips);
        let Some(choice) = Choice::of(view.membership.get_joint_config(), leader, &round_trips.nearest())
        else {
            return confirm_by_heartbeats(self.core.raft()).await;
        };
        let (mut answers, mut witnesses) = (FuturesUnordered::new(), Vec::new());
        answers.extend(choice.first.iter().map(|peer| self.ask_witness(*peer)));
        if let Ok(Some(id)) = timeout(choice.patience, view.hear(leader, &mut answers, &mut witnesses)).await
        {
            return Ok(id);
        }
        // A heartbeat waits for the one before it, so a question is up to a round trip quicker.
        answers.extend(choice.others.iter().map(|peer| self.ask_witness(*peer)));
        let confirmed = tokio::select! {
            biased;
            Some(id) = view.hear(leader, &mut answers, &mut witnesses) => Ok(id),
            confirmed = confirm_by_heartbeats(self.core.raft()) => confirmed,
        };
        for peer in choice.first.iter().chain(&choice.others) {
            if witnesses.iter().all(|(witness, _)| witness != peer) {
                round_trips.pass_over(*peer);
            }
        }
        confirmed
    }

    /// Returns the term of a peer; `None` if the call fails.
    async fn ask_witness(&self, peer: NodeId) -> Option<Witness> {
        Some((peer, self.peers.channels().term(peer).await?))
    }
}

/// Returns openraft's read index, for which it sends heartbeats to all peers. Their answers depose a leader that has a
/// successor.
pub(in crate::raft) async fn confirm_by_heartbeats(raft: &Raft) -> Result<LogId, Error> {
    let linearizer =
        raft.get_read_linearizer(ReadPolicy::ReadIndex).await.map_err(|error| read_error(&error))?;
    committed(raft, *linearizer.read_log_id().log_id()).await
}

/// Begins the simulator's check of a read, if there is a simulator and the leader is not the only voter.
fn observed_read(raft: &Raft) -> Option<contacts::Read> {
    let metrics = observer::is_active().then(|| raft.metrics())?;
    let metrics = metrics.borrow_watched();
    let has_peers = metrics.membership_config.membership().voter_ids().any(|voter| voter != metrics.id);
    has_peers.then(|| contacts::Read::begin(metrics.id.0))
}

/// Waits until the read index `id` is committed.
///
/// The read index of a new leader is its first entry. If the leader is deposed before a majority has that
/// entry, the entry is lost, and in an idle cluster no later one would reach its index: the reader would wait
/// forever.
async fn committed(raft: &Raft, id: LogId) -> Result<LogId, Error> {
    let mut metrics = raft.metrics();
    loop {
        {
            let now = metrics.borrow_watched();
            if now.local_committed >= Some(id) {
                return Ok(id);
            }
            if now.current_leader != Some(now.id) {
                return Err(Error::NoLeader);
            }
        }
        metrics.changed().await.map_err(|_| Error::Stopped)?;
    }
}

fn read_error(error: &RaftError<TypeConfig, LinearizableReadError<TypeConfig>>) -> Error {
    match error {
        RaftError::APIError(LinearizableReadError::ForwardToLeader(_)) => Error::NoLeader,
        RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => Error::TimedOut,
        RaftError::Fatal(_) => Error::Stopped,
    }
}
