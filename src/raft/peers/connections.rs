//! Connections to other members, and the calls that openraft does not make: forwarded requests, read indexes,
//! hashes.

use std::error::Error as _;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{VoteRequest, VoteResponse};
use tokio::time::Instant;
use tonic::transport::Channel;

use super::commits::ToldCommits;
use super::dialogue::Dialogues;
use super::evidence::{LeaderProcess, Probe};
use super::peer_state::Delays;
use crate::error::Error;
use crate::identity::NodeId;
use crate::limits;
use crate::metrics::{Metrics, PeerTraffic};
use crate::mvcc::command::Refusal;
use crate::proto::confirmations::TermRequest;
use crate::proto::peer;
use crate::proto::peer::raft_client::RaftClient;
use crate::raft::messages::boots::{Boots, Sender};
use crate::raft::messages::wire;
use crate::raft::store::StoreHash;
use crate::raft::types::{LogId, Raft, TypeConfig, Vote};

/// Size of that check, in bytes. It fills a jumbo frame.
const LARGE_REACH_BYTES: usize = 9_000;

/// The connection to a peer that a message takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Entries and forwarded writes.
    Data,
    /// Heartbeats, votes, read indexes and renewals, which must not queue behind data.
    Heartbeat,
    /// Snapshots, which must not hold up data.
    Snapshot,
}

/// Source of connections to peers. It caches them, and dials again when one fails.
pub trait Dial: Send + Sync {
    /// Returns the connection to the peer service of a member, at `address` (`host:port`).
    fn channel(&self, member: NodeId, address: &str, lane: Lane) -> Channel;
    /// Notes that `address` led to the member `by`, which refused a message for `member`.
    fn refused(&self, _member: NodeId, _address: &str, _by: NodeId) {}
    /// Whether connections use TLS.
    fn is_secure(&self) -> bool {
        false
    }
}

pub(in crate::raft) fn client(channel: Channel) -> RaftClient<Channel> {
    RaftClient::new(channel)
        .max_decoding_message_size(limits::LARGEST_ENTRY_BYTES)
        .max_encoding_message_size(limits::LARGEST_ENTRY_BYTES)
}

/// Makes a call that the peer may give up after `deadline`.
pub(in crate::raft) fn with_deadline<T>(message: T, deadline: Duration) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.set_timeout(deadline);
    request
}

/// Makes a call that a peer answers without its disk, and notes the time of the answer.
async fn measured<T>(
    peer: NodeId,
    delays: &Delays,
    call: impl Future<Output = Result<T, tonic::Status>>,
) -> Result<T, tonic::Status> {
    let sent = Instant::now();
    let answer = tokio::time::timeout(limits::PEER_ANSWER_TIMEOUT, call).await;
    let answer = answer.map_err(|_| tonic::Status::deadline_exceeded("the peer did not answer"))??;
    delays.note(peer, sent.elapsed());
    Ok(answer)
}

/// Returns whether a call failed because its new connection was refused.
fn is_connection_refused(status: &tonic::Status) -> bool {
    std::iter::successors(status.source(), |error| (*error).source())
        .skip_while(|error| !error.is::<tonic::ConnectError>())
        .filter_map(|error| error.downcast_ref::<io::Error>())
        .any(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

/// Connections to members by node id. The addresses come from the membership.
#[derive(Clone)]
pub struct PeerChannels {
    mine: Sender,
    boots: Boots,
    dial: Arc<dyn Dial>,
    raft: Raft,
    metrics: Metrics,
    read_indexes: Arc<Dialogues<peer::ReadIndexRequest>>,
    terms: Arc<Dialogues<TermRequest>>,
    pub(in crate::raft) commits: ToldCommits,
}

impl PeerChannels {
    pub(crate) fn new(mine: Sender, boots: Boots, dial: Arc<dyn Dial>, raft: Raft, metrics: Metrics) -> Self {
        let (read_indexes, terms) = (Arc::new(Dialogues::new()), Arc::new(Dialogues::new()));
        Self { mine, boots, dial, raft, metrics, read_indexes, terms, commits: ToldCommits::default() }
    }

    /// Ends the streams that wait for the next question.
    pub(in crate::raft) fn close(&self) {
        self.read_indexes.close();
        self.terms.close();
    }

    /// Returns the counters of the traffic with a member.
    pub(crate) fn traffic(&self, with: NodeId) -> PeerTraffic {
        self.metrics.peer_traffic(with.0)
    }

    /// The URL of a peer service at `address` (`host:port`, or the URL of a Unix socket). All members use the
    /// same scheme.
    pub(crate) fn url(&self, address: &str) -> String {
        if address.starts_with("unix") {
            return address.to_owned();
        }
        let scheme = if self.dial.is_secure() { "https" } else { "http" };
        format!("{scheme}://{address}")
    }

    /// Returns a connection to a member, and the envelope for messages to it.
    pub(crate) fn connect(
        &self,
        to: NodeId,
        lane: Lane,
    ) -> Result<(RaftClient<Channel>, peer::Envelope), Error> {
        let (channel, envelope) = self.channel_in(to, lane)?;
        // The reply to a forwarded transaction may be as large as any answer to a client.
        Ok((client(channel).max_decoding_message_size(limits::CALLER_ANSWER_BYTES), envelope))
    }

    /// The same, for any service of the peer port.
    pub(in crate::raft) fn channel(&self, to: NodeId) -> Result<(Channel, peer::Envelope), Error> {
        self.channel_in(to, Lane::Data)
    }

    /// The same, over a certain connection.
    pub(in crate::raft) fn channel_in(
        &self,
        to: NodeId,
        lane: Lane,
    ) -> Result<(Channel, peer::Envelope), Error> {
        let address = self.address(to).ok_or(Error::NoLeader)?;
        Ok((self.dial.channel(to, &address, lane), self.mine.envelope(to)))
    }

    /// Returns the address of a member, if the log of this one names it yet.
    pub(in crate::raft) fn address(&self, of: NodeId) -> Option<String> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.membership().get_node(&of).map(|node| node.peer_address.clone())
    }

    /// Notes that a call to `to` failed. If another member refused it, `to` is not dialled at that address
    /// again.
    pub(crate) fn note_refusal(&self, to: NodeId, status: &tonic::Status) {
        if let (Some(by), Some(address)) = (wire::refused_by(status), self.address(to)) {
            self.dial.refused(to, &address, by);
        }
    }

    /// Whether this member can open a connection to another one and get an answer. Notes the time in `delays`.
    pub(crate) async fn reach(&self, member: NodeId, delays: &Delays) -> bool {
        let Ok((mut client, envelope)) = self.connect(member, Lane::Heartbeat) else { return false };
        let call = client.reach(peer::ReachRequest { envelope: Some(envelope) });
        measured(member, delays, call).await.is_ok()
    }

    /// Returns the last statement of a leader that a member knows; `None` if it does not tell.
    pub(in crate::raft) async fn statement(&self, member: NodeId) -> Option<peer::Statement> {
        self.answer_to_reach(member, limits::PEER_ANSWER_TIMEOUT).await?.statement
    }

    async fn answer_to_reach(&self, member: NodeId, limit: Duration) -> Option<peer::ReachResponse> {
        let (mut client, envelope) = self.connect(member, Lane::Heartbeat).ok()?;
        let call = client.reach(peer::ReachRequest { envelope: Some(envelope) });
        Some(tokio::time::timeout(limit, call).await.ok()?.ok()?.into_inner())
    }

    /// Finds out what runs at the address of a leader.
    pub(in crate::raft) async fn probe(&self, leader: LeaderProcess) -> Probe {
        let Ok((mut client, envelope)) = self.connect(leader.id, Lane::Heartbeat) else {
            return Probe::Inconclusive;
        };
        let call = client.reach(peer::ReachRequest { envelope: Some(envelope) });
        match tokio::time::timeout(limits::PEER_ANSWER_TIMEOUT, call).await {
            Ok(Ok(answer)) if answer.get_ref().boot > leader.boot => Probe::Restarted,
            Ok(Err(status)) if is_connection_refused(&status) || wire::is_not_started(&status) => {
                Probe::Refused
            }
            _ => Probe::Inconclusive,
        }
    }

    /// Returns the time of day of a member; `None` if it does not tell.
    pub(in crate::raft) async fn time_of(&self, member: NodeId) -> Option<u64> {
        let answer = self.answer_to_reach(member, limits::REQUEST_TIMEOUT).await?;
        Some(answer.unix_millis).filter(|millis| *millis > 0)
    }

    /// Whether a large packet reaches a member on the connection of writes, in the time that a write has.
    pub(in crate::raft) async fn reach_with_large(&self, member: NodeId) -> bool {
        // HPACK keeps the size of this letter, and every version ignores the header.
        static PADDING: [u8; LARGE_REACH_BYTES] = [b'X'; _];
        let Ok((mut client, envelope)) = self.connect(member, Lane::Data) else { return false };
        let mut request = tonic::Request::new(peer::ReachRequest { envelope: Some(envelope) });
        if let Ok(padding) = PADDING.as_slice().try_into() {
            request.metadata_mut().insert("padding", padding);
        }
        tokio::time::timeout(limits::REQUEST_TIMEOUT, client.reach(request))
            .await
            .is_ok_and(|answer| answer.is_ok())
    }

    /// Asks whether a voter would elect this member in `term`, if its log ends at `last`. Notes the time in `delays`.
    pub(in crate::raft) async fn pre_vote(
        &self,
        voter: NodeId,
        term: u64,
        last: Option<LogId>,
        delays: &Delays,
    ) -> Option<VoteResponse<TypeConfig>> {
        let sent = Instant::now();
        let answer = self.send_pre_vote(voter, term, last, false).await?;
        delays.note(voter, sent.elapsed());
        wire::vote_response_from_wire(&answer).ok()
    }

    /// The same on evidence of the leader's end. The voter may wait for its own, so the time says nothing of its delay.
    pub(in crate::raft) async fn early_pre_vote(
        &self,
        voter: NodeId,
        term: u64,
        last: Option<LogId>,
    ) -> Option<VoteResponse<TypeConfig>> {
        wire::vote_response_from_wire(&self.send_pre_vote(voter, term, last, true).await?).ok()
    }

    async fn send_pre_vote(
        &self,
        voter: NodeId,
        term: u64,
        last: Option<LogId>,
        has_evidence: bool,
    ) -> Option<peer::VoteResponse> {
        let (mut client, envelope) = self.connect(voter, Lane::Heartbeat).ok()?;
        let request =
            wire::vote_request_to_wire(envelope, &VoteRequest::new(Vote::new(term, self.mine.node), last));
        let call = client.pre_vote(peer::VoteRequest { has_evidence, ..request });
        let answer = tokio::time::timeout(limits::PEER_ANSWER_TIMEOUT, call).await.ok()?;
        Some(answer.inspect_err(|status| self.note_refusal(voter, status)).ok()?.into_inner())
    }

    /// Asks a member for the hash of its store.
    pub(crate) async fn hash(&self, of: NodeId, revision: i64, limit: Duration) -> Result<StoreHash, Error> {
        use peer::hash_response::Outcome;
        let (mut client, envelope) = self.connect(of, Lane::Data)?;
        let request = peer::HashRequest { envelope: Some(envelope), revision };
        let request = with_deadline(request, limit);
        let response = client.hash(request).await.map_err(|status| {
            self.note_refusal(of, &status);
            Error::NotServing(status.message().to_owned())
        })?;
        match response.into_inner().outcome {
            Some(Outcome::Hash(peer::StoreHash { hash, compact_revision, hash_revision })) => {
                Ok(StoreHash { hash, compact_revision, hash_revision })
            }
            Some(Outcome::Refused(number)) => Err(match Refusal::from_number(number) {
                Some(refusal) => refusal.into(),
                None => Error::NotServing(format!(
                    "{of} refused to hash its store, with the unknown reason {number}"
                )),
            }),
            None => {
                Err(Error::NotServing(format!("{of} sent an empty answer instead of the hash of its store")))
            }
        }
    }

    /// Asks a leader for its read index. `term` is this member's, since the last of the reads has reached it.
    pub(in crate::raft) async fn read_index(&self, leader: NodeId, term: u64) -> Result<LogId, Error> {
        let question =
            peer::ReadIndexRequest { envelope: Some(self.mine.envelope(leader)), term: Some(term) };
        let answer = self.read_indexes.ask(leader, || self.heartbeat_channel(leader), question).await;
        // The caller asks again after any failure; another member may lead by then.
        let response = answer.map_err(|status| {
            tracing::debug!(%leader, %status, "no read index");
            self.note_refusal(leader, &status);
            Error::NoLeader
        })?;
        // The leader counts itself as a witness, but a later process may have voted with its disk.
        self.boots.heard(leader, response.boot, response.boot_random).map_err(|error| {
            tracing::debug!(%leader, %error, "no read index");
            Error::NoLeader
        })?;
        if let Some(committed) = &response.committed {
            self.commits.note(leader, wire::log_id_from_wire(committed));
        }
        let id = response.id.ok_or(Error::NoLeader)?;
        Ok(wire::log_id_from_wire(&id))
    }

    /// Asks a member for its term. The answer of an earlier process counts as none: a later one may have voted since.
    pub(in crate::raft) async fn term(&self, of: NodeId) -> Option<u64> {
        let question = TermRequest { envelope: Some(self.mine.envelope(of)) };
        let answer = self.terms.ask(of, || self.heartbeat_channel(of), question).await;
        let answer = answer.inspect_err(|status| self.note_refusal(of, status)).ok()?;
        self.boots.heard(of, answer.boot, answer.boot_random).ok()?;
        Some(answer.term)
    }

    fn heartbeat_channel(&self, to: NodeId) -> Option<Channel> {
        Some(self.dial.channel(to, &self.address(to)?, Lane::Heartbeat))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reset_of_a_new_connection_is_no_refusal() {
        let failed =
            |kind| tonic::Status::from_error(tonic::ConnectError(io::Error::from(kind).into()).into());
        assert!(is_connection_refused(&failed(io::ErrorKind::ConnectionRefused)));
        assert!(!is_connection_refused(&failed(io::ErrorKind::ConnectionReset)));
    }
}
