//! Codec of the messages between members. The format is `setstone.peer.v1` (`proto/setstone/peer.proto`).

use std::time::Duration;

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendError, ConflictHint, VoteRequest, VoteResponse};
use tonic::{Code, Status};

use super::boots::WrongMessage;
use crate::error::Error;
use crate::identity::NodeId;
use crate::mvcc::KeyValue;
use crate::mvcc::alarm::{Alarm, AlarmKind};
use crate::mvcc::command::{
    Deleted, Lifetime, OperationResult, Outcome, RangeResult, Refusal, Rejection, Reply, TxnResult,
};
use crate::proto::peer;
use crate::raft::codec::{self, CodecError};
use crate::raft::entry_times::WriteTimes;
use crate::raft::types::{self, Entry, LogId, TypeConfig, Vote};

/// Time of a write from which on the leader sends its stages to the follower that forwarded it. Most answers are
/// faster, and stay small.
const WRITE_TIMES_SENT_FROM: Duration = Duration::from_millis(10);
/// Maximum nesting of the answer to a forwarded write. A follower decodes 100 nested messages, two for each transaction,
/// and a pair in that answer is 7 messages deep without any nested transaction.
const FORWARDED_ANSWER_NESTING: usize = 46;

/// A peer's answer to one append.
pub(crate) type Appended = Result<Option<LogId>, AppendError<TypeConfig>>;

pub(crate) fn log_id_to_wire(id: &LogId) -> peer::LogId {
    peer::LogId { term: id.leader_id.term, index: id.index }
}

pub(crate) fn log_id_from_wire(id: &peer::LogId) -> LogId {
    types::log_id(crate::storage::LogId { term: id.term, index: id.index })
}

pub(crate) fn vote_to_wire(vote: &Vote) -> peer::Vote {
    peer::Vote { term: vote.leader_id.term, node_id: vote.leader_id.voted_for.0, committed: vote.committed }
}

pub(crate) fn vote_from_wire(vote: &peer::Vote) -> Vote {
    types::vote(crate::storage::Vote { term: vote.term, node: Some(vote.node_id), committed: vote.committed })
}

pub(crate) fn append_to_wire(
    envelope: peer::Envelope,
    request: &AppendEntriesRequest<TypeConfig>,
) -> peer::AppendRequest {
    peer::AppendRequest {
        envelope: Some(envelope),
        vote: Some(vote_to_wire(&request.vote)),
        prev: request.prev_log_id.as_ref().map(log_id_to_wire),
        leader_commit: request.leader_commit.as_ref().map(log_id_to_wire),
        entries: request
            .entries
            .iter()
            .map(|entry| peer::Entry {
                id: Some(log_id_to_wire(&entry.log_id)),
                payload: codec::encode_payload(&entry.payload),
            })
            .collect(),
        ..peer::AppendRequest::default()
    }
}

/// Decodes the vote in a message of a leader. Fails if it is not the vote of the sender.
pub(crate) fn leader_vote(
    vote: Option<&peer::Vote>,
    envelope: Option<&peer::Envelope>,
) -> Result<Vote, CodecError> {
    let vote = vote.ok_or(CodecError::Missing("vote"))?;
    if !vote.committed || envelope.is_none_or(|envelope| envelope.from != vote.node_id) {
        return Err(CodecError::Sequence(format!("the vote of term {} is not from its leader", vote.term)));
    }
    Ok(vote_from_wire(vote))
}

/// Decodes an append. Fails unless the entries follow each other and the entry before them, and are not newer
/// than the leader's term: openraft relies on that.
pub(crate) fn append_from_wire(
    request: peer::AppendRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, CodecError> {
    let vote = leader_vote(request.vote.as_ref(), request.envelope.as_ref())?;
    let prev = request.prev.as_ref().map(log_id_from_wire);
    let mut last = prev;
    let mut entries = Vec::with_capacity(request.entries.len());
    for entry in request.entries {
        let id = log_id_from_wire(&entry.id.ok_or(CodecError::Missing("log id"))?);
        let next = last.map_or(0, |last| last.index.saturating_add(1));
        let term = last.map_or(0, |last| last.leader_id.term);
        if id.index != next || id.leader_id.term < term {
            return Err(CodecError::Sequence(format!(
                "entry {}.{} cannot be entry {next} after term {term}",
                id.leader_id.term, id.index
            )));
        }
        last = Some(id);
        entries.push(Entry { log_id: id, payload: codec::decode_payload(entry.payload)? });
    }
    if let Some(last) = last
        && last.leader_id.term > vote.leader_id.term
    {
        let (entry, leader) = (last.leader_id.term, vote.leader_id.term);
        return Err(CodecError::Sequence(format!("an entry of term {entry} from a leader of term {leader}")));
    }
    let leader_commit = request.leader_commit.as_ref().map(log_id_from_wire);
    Ok(AppendEntriesRequest { vote, prev_log_id: prev, leader_commit, entries })
}

pub(crate) fn appended_to_wire(appended: &Appended) -> peer::AppendResponse {
    use peer::append_response::Outcome;
    let outcome = match appended {
        Ok(None) => Outcome::Success(peer::Blank {}),
        Ok(Some(id)) => Outcome::Partial(log_id_to_wire(id)),
        // With the last index of each of the follower's terms, the leader's next message fits without a search.
        Err(AppendError::Conflict { hint, .. }) => Outcome::Conflict(peer::Conflict {
            log: hint
                .as_ref()
                .map(|hint| peer::LogSample { ids: hint.log_ids.iter().map(log_id_to_wire).collect() }),
        }),
        Err(AppendError::HigherVote(vote)) => Outcome::HigherVote(vote_to_wire(vote)),
    };
    peer::AppendResponse { outcome: Some(outcome), ..peer::AppendResponse::default() }
}

/// Decodes the answer to an append. `prev` is the entry before the first one of the request.
pub(crate) fn appended_from_wire(
    response: peer::AppendResponse,
    prev: Option<LogId>,
) -> Result<Appended, CodecError> {
    use peer::append_response::Outcome;
    Ok(match response.outcome.ok_or(CodecError::Missing("outcome"))? {
        Outcome::Success(_) => Ok(None),
        Outcome::Partial(id) => Ok(Some(log_id_from_wire(&id))),
        Outcome::Conflict(conflict) => {
            let log_id = prev.ok_or(CodecError::Missing("entry that conflicts"))?;
            // The peer has cut its log before that entry. openraft computes with these indexes.
            let log = conflict.log.filter(|log| log.ids.iter().all(|id| id.index < log_id.index));
            let hint = log.map(|log| ConflictHint::new(log.ids.iter().map(log_id_from_wire).collect()));
            Err(AppendError::Conflict { log_id, hint })
        }
        Outcome::HigherVote(vote) => Err(AppendError::HigherVote(vote_from_wire(&vote))),
    })
}

pub(crate) fn vote_request_to_wire(
    envelope: peer::Envelope,
    request: &VoteRequest<TypeConfig>,
) -> peer::VoteRequest {
    peer::VoteRequest {
        envelope: Some(envelope),
        vote: Some(vote_to_wire(&request.vote)),
        last: request.last_log_id.as_ref().map(log_id_to_wire),
        leader_transfer: request.leadership_transfer_from.is_some(),
        has_evidence: false,
    }
}

pub(crate) fn vote_request_from_wire(
    request: &peer::VoteRequest,
) -> Result<VoteRequest<TypeConfig>, CodecError> {
    let vote = request.vote.as_ref().ok_or(CodecError::Missing("vote"))?;
    if vote.committed || request.envelope.is_none_or(|envelope| envelope.from != vote.node_id) {
        return Err(CodecError::Sequence(format!(
            "the vote of term {} is not from its candidate",
            vote.term
        )));
    }
    Ok(VoteRequest::new(vote_from_wire(vote), request.last.as_ref().map(log_id_from_wire)))
}

pub(crate) fn vote_response_to_wire(response: &VoteResponse<TypeConfig>) -> peer::VoteResponse {
    peer::VoteResponse {
        vote: Some(vote_to_wire(&response.vote)),
        last: response.last_log_id.as_ref().map(log_id_to_wire),
        granted: response.vote_granted,
    }
}

pub(crate) fn vote_response_from_wire(
    response: &peer::VoteResponse,
) -> Result<VoteResponse<TypeConfig>, CodecError> {
    let vote = response.vote.as_ref().ok_or(CodecError::Missing("vote"))?;
    Ok(VoteResponse::new(
        vote_from_wire(vote),
        response.last.as_ref().map(log_id_from_wire),
        response.granted,
    ))
}

/// The outcome of a proposal: the result of the state machine, or the reason why there is none.
pub(crate) type Proposed = Result<Applied, Error>;

/// The result of an applied request, with the term and the index of its entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Applied {
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) reply: Result<Reply, Rejection>,
    pub(crate) times: WriteTimes,
}

pub(crate) fn proposed_to_wire(proposed: Proposed) -> peer::Reply {
    use peer::reply::Outcome as Wire;
    match proposed {
        // The follower could not decode it, and takes it from its own log.
        Ok(Applied { reply: Ok(Reply { outcome: Outcome::Txn(txn), .. }), .. })
            if nests_more_than(&txn, FORWARDED_ANSWER_NESTING) =>
        {
            proposed_to_wire(Err(Error::OutcomeUnknown(
                "the answer is nested too deeply to be forwarded".into(),
            )))
        }
        Ok(Applied { term, index, reply, times }) => {
            let (revision, outcome) = match reply {
                Ok(reply) => (reply.revision, Wire::Done(outcome_to_wire(reply.outcome))),
                Err(Rejection::Refused(refusal)) => (0, Wire::Refused(refusal as u32)),
                Err(Rejection::OverLimit(why)) => (0, Wire::OverLimit(why)),
                Err(Rejection::Invalid(why)) => (0, Wire::Invalid(why)),
                Err(unanswered @ Rejection::Unanswered) => return proposed_to_wire(Err(unanswered.into())),
            };
            let times = times_to_wire(times);
            peer::Reply { revision, term, applied_index: index, outcome: Some(outcome), times }
        }
        Err(error) => {
            let outcome = match error {
                // Refused before it was proposed, so there is no entry.
                Error::Refused(refusal) => Wire::Refused(refusal as u32),
                error if error.is_outcome_unknown() => Wire::Unknown(error.to_string()),
                error => Wire::NotProposed(error.to_string()),
            };
            peer::Reply { outcome: Some(outcome), ..peer::Reply::default() }
        }
    }
}

/// Returns whether more than `most` transactions are nested one in another, beside `txn`.
fn nests_more_than(txn: &TxnResult, most: usize) -> bool {
    let is_deep = |result: &OperationResult| matches!(result, OperationResult::Txn(nested) if most == 0 || nests_more_than(nested, most - 1));
    txn.outcomes.iter().any(is_deep)
}

/// Decodes the outcome of a forwarded request. `None`: the leader did not propose it, so the caller can
/// safely try again.
pub(crate) fn proposed_from_wire(reply: peer::Reply) -> Result<Option<Applied>, Error> {
    use peer::reply::Outcome as Wire;
    let lost = |text: &str| Error::OutcomeUnknown(format!("the leader's answer was not understood: {text}"));
    let times = times_from_wire(reply.times);
    let applied = |result| Applied { term: reply.term, index: reply.applied_index, reply: result, times };
    match reply.outcome.ok_or_else(|| lost("it is empty"))? {
        Wire::Done(outcome) => {
            let outcome = outcome_from_wire(outcome).map_err(|error| lost(&error.to_string()))?;
            Ok(Some(applied(Ok(Reply { revision: reply.revision, outcome }))))
        }
        Wire::Refused(number) => {
            let refusal = Refusal::from_number(number).ok_or_else(|| lost("it is an unknown refusal"))?;
            Ok(Some(applied(Err(refusal.into()))))
        }
        Wire::OverLimit(why) => Ok(Some(applied(Err(Rejection::OverLimit(why))))),
        Wire::Invalid(why) => Ok(Some(applied(Err(Rejection::Invalid(why))))),
        Wire::NotProposed(text) if text == Error::TooManyRequests.to_string() => Err(Error::TooManyRequests),
        Wire::NotProposed(_) => Ok(None),
        Wire::Unknown(text) => Err(Error::OutcomeUnknown(text)),
    }
}

/// Returns the times of a write that is slow enough to be logged.
fn times_to_wire(times: WriteTimes) -> Option<peer::WriteTimes> {
    let WriteTimes { queue, disk, quorum, apply } = times;
    let [queue, disk, quorum, apply] = [queue, disk, quorum, apply].map(|time| time.as_micros() as u64);
    (times.sum() >= WRITE_TIMES_SENT_FROM).then_some(peer::WriteTimes { queue, disk, quorum, apply })
}

fn times_from_wire(times: Option<peer::WriteTimes>) -> WriteTimes {
    let peer::WriteTimes { queue, disk, quorum, apply } = times.unwrap_or_default();
    let [queue, disk, quorum, apply] = [queue, disk, quorum, apply].map(Duration::from_micros);
    WriteTimes { queue, disk, quorum, apply }
}

fn outcome_to_wire(outcome: Outcome) -> peer::Outcome {
    use peer::outcome::Outcome as Wire;
    let outcome = match outcome {
        Outcome::Put(previous) => return operation_to_wire(OperationResult::Put(previous)),
        Outcome::DeleteRange(deleted) => return operation_to_wire(OperationResult::DeleteRange(deleted)),
        Outcome::Txn(txn) => return operation_to_wire(OperationResult::Txn(txn)),
        Outcome::Compact => Wire::Compact(peer::Blank {}),
        Outcome::Cluster => Wire::Cluster(peer::Blank {}),
        Outcome::Alarms(alarms) => Wire::Alarms(alarms_to_wire(&alarms)),
        Outcome::Granted { id, ttl } => Wire::Granted(peer::LeaseGranted { id, ttl }),
        Outcome::Lease => Wire::Lease(peer::Blank {}),
        Outcome::Auth => Wire::Auth(peer::Blank {}),
        Outcome::Authenticated { token, revision } => {
            Wire::Authenticated(peer::Authenticated { token, revision })
        }
        Outcome::Lifetime(Lifetime { ttl, granted }) => Wire::Lifetime(peer::LeaseLifetime { ttl, granted }),
        Outcome::Admitted(id) => Wire::Admitted(id.map_or(0, |id| id.0)),
    };
    peer::Outcome { outcome: Some(outcome) }
}

fn outcome_from_wire(outcome: peer::Outcome) -> Result<Outcome, CodecError> {
    use peer::outcome::Outcome as Wire;
    Ok(match outcome.outcome.ok_or(CodecError::Missing("outcome"))? {
        Wire::Put(put) => Outcome::Put(put.previous.map(kv_from_wire)),
        Wire::Delete(delete) => Outcome::DeleteRange(deleted_from_wire(delete)),
        Wire::Txn(txn) => Outcome::Txn(txn_from_wire(txn)?),
        Wire::Range(_) => return Err(CodecError::Missing("outcome of a command")),
        Wire::Compact(_) => Outcome::Compact,
        Wire::Cluster(_) => Outcome::Cluster,
        Wire::Alarms(alarms) => Outcome::Alarms(alarms_from_wire(&alarms)?),
        Wire::Granted(peer::LeaseGranted { id, ttl }) => Outcome::Granted { id, ttl },
        Wire::Lease(_) => Outcome::Lease,
        Wire::Auth(_) => Outcome::Auth,
        Wire::Authenticated(peer::Authenticated { token, revision }) => {
            Outcome::Authenticated { token, revision }
        }
        Wire::Lifetime(peer::LeaseLifetime { ttl, granted }) => Outcome::Lifetime(Lifetime { ttl, granted }),
        Wire::Admitted(id) => Outcome::Admitted((id != 0).then_some(NodeId(id))),
    })
}

fn operation_to_wire(result: OperationResult) -> peer::Outcome {
    use peer::outcome::Outcome as Wire;
    let outcome = match result {
        OperationResult::Put(previous) => Wire::Put(peer::PutOutcome { previous: previous.map(kv_to_wire) }),
        OperationResult::DeleteRange(deleted) => Wire::Delete(peer::DeleteOutcome {
            deleted: deleted.deleted,
            revision: deleted.revision,
            previous: deleted.previous.into_iter().map(kv_to_wire).collect(),
        }),
        OperationResult::Range(range) => Wire::Range(peer::RangeOutcome {
            kvs: range.kvs.into_iter().map(kv_to_wire).collect(),
            more: range.more,
            revision: range.revision,
            count: range.count,
        }),
        OperationResult::Txn(txn) => Wire::Txn(peer::TxnOutcome {
            succeeded: txn.succeeded,
            revision: txn.revision,
            outcomes: txn.outcomes.into_iter().map(operation_to_wire).collect(),
        }),
    };
    peer::Outcome { outcome: Some(outcome) }
}

fn deleted_from_wire(delete: peer::DeleteOutcome) -> Deleted {
    let previous = delete.previous.into_iter().map(kv_from_wire).collect();
    Deleted { deleted: delete.deleted, revision: delete.revision, previous }
}

fn txn_from_wire(txn: peer::TxnOutcome) -> Result<TxnResult, CodecError> {
    use peer::outcome::Outcome as Wire;
    let operation = |operation: peer::Outcome| {
        Ok(match operation.outcome {
            Some(Wire::Put(put)) => OperationResult::Put(put.previous.map(kv_from_wire)),
            Some(Wire::Delete(delete)) => OperationResult::DeleteRange(deleted_from_wire(delete)),
            Some(Wire::Range(peer::RangeOutcome { kvs, more, count, revision })) => {
                let kvs = kvs.into_iter().map(kv_from_wire).collect();
                OperationResult::Range(RangeResult { kvs, more, count, revision })
            }
            Some(Wire::Txn(nested)) => OperationResult::Txn(txn_from_wire(nested)?),
            _ => return Err(CodecError::Missing("outcome of an operation")),
        })
    };
    let outcomes = txn.outcomes.into_iter().map(operation).collect::<Result<_, _>>()?;
    Ok(TxnResult { succeeded: txn.succeeded, revision: txn.revision, outcomes })
}

fn alarms_to_wire(alarms: &[Alarm]) -> peer::Alarms {
    let alarm = |alarm: &Alarm| peer::Alarm { kind: alarm.kind as u32, member: alarm.member.0 };
    peer::Alarms { alarms: alarms.iter().map(alarm).collect() }
}

fn alarms_from_wire(alarms: &peer::Alarms) -> Result<Vec<Alarm>, CodecError> {
    let alarm = |alarm: &peer::Alarm| {
        let unknown = CodecError::Unknown { what: "alarm", value: alarm.kind };
        Ok(Alarm { kind: AlarmKind::from_number(alarm.kind).ok_or(unknown)?, member: NodeId(alarm.member) })
    };
    alarms.alarms.iter().map(alarm).collect()
}

fn kv_to_wire(kv: KeyValue) -> peer::KeyValue {
    peer::KeyValue {
        key: kv.key,
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        value: kv.value,
        lease: kv.lease,
    }
}

fn kv_from_wire(kv: peer::KeyValue) -> KeyValue {
    KeyValue {
        key: kv.key,
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        value: kv.value,
        lease: kv.lease,
    }
}

/// The last entry that a peer has after it accepts the request.
pub(crate) fn last_of(request: &AppendEntriesRequest<TypeConfig>) -> Option<LogId> {
    request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id)
}

/// Returns the status that refuses a message. If the message was for another member or cluster, the details
/// hold the id of this member.
pub(crate) fn refusal(why: &WrongMessage, mine: NodeId) -> Status {
    let text = why.to_string();
    match why {
        WrongMessage::Cluster(..) | WrongMessage::Addressee(..) => {
            let details = Bytes::copy_from_slice(&mine.0.to_be_bytes());
            Status::with_details(Code::FailedPrecondition, text, details)
        }
        _ => Status::failed_precondition(text),
    }
}

/// The details of [`not_started`].
const NOT_STARTED: &[u8] = b"not-started";

/// Returns the status that refuses every message before consensus runs.
pub(crate) fn not_started() -> Status {
    Status::with_details(Code::Unavailable, "consensus does not run on this member yet", NOT_STARTED.into())
}

/// Returns whether a status is that of [`not_started`].
pub(crate) fn is_not_started(status: &Status) -> bool {
    status.details() == NOT_STARTED
}

/// Returns the member that refused a message because it was for another one; `None` after any other failure.
pub(crate) fn refused_by(status: &Status) -> Option<NodeId> {
    let id: [u8; 8] = status.details().try_into().ok()?;
    (status.code() == Code::FailedPrecondition).then(|| NodeId(u64::from_be_bytes(id)))
}
