//! etcd's KV service.

use bytes::Bytes;

use super::context::Context;
use super::permission::{self, Caller, Permit};
use super::turns::{delete_share, range_share, turn, txn_share};
use super::{convert, texts};
use crate::limits;
use crate::metrics::RequestKind;
use crate::mvcc::State;
use crate::mvcc::auth::By;
use crate::mvcc::command::{Command, Compact, Outcome, Request, Txn};
use crate::proto::etcdserverpb as pb;
use crate::transport::answers::Answers;
use crate::transport::encoded::{Encoded, encode_list};
use crate::transport::{Failure, grpc};

/// Number of the field with the pairs in the response to a range.
const RANGE_KVS: u32 = 2;

/// Reads a range. A linearizable read first waits until this member has applied everything that was
/// acknowledged before.
pub(super) async fn range(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    request: pb::RangeRequest,
) -> Result<Encoded, Failure> {
    let serializable = request.serializable;
    if !serializable && api.store.is_held_back() {
        return Err(texts::LEARNER_NOT_SUPPORTED.into());
    }
    let range = convert::range(request)?;
    if !serializable {
        api.store.barrier().await.map_err(|error| texts::failure(&error))?;
    }
    let may_read = |state: &State, by: By<'_>| state.auth().may_read(by, &range.key, &range.range_end);
    let permit = Permit::ask(api, caller, may_read).await?;
    // Taken after the barrier, because the barrier releases all waiting reads at once.
    let _turn = turn(answers, range_share(&range)).await?;
    let (result, revision) = api.store.range(range).await.map_err(|error| texts::failure(&error))?;
    permit.confirm(api)?;
    let header = api.header(revision, 0);
    let pb::RangeResponse { header, kvs, more, count } = convert::range_response(header, result);
    let before = pb::RangeResponse { header, ..pb::RangeResponse::default() };
    let after = pb::RangeResponse { more, count, ..pb::RangeResponse::default() };
    Ok(encode_list(&before, (RANGE_KVS, kvs), &after, answers))
}

/// Writes one key.
pub(super) async fn put(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    request: pb::PutRequest,
    size: usize,
) -> Result<Bytes, Failure> {
    let put = convert::put(request)?;
    convert::check_size(size, api.requests.request_bytes)?;
    let _turn = if put.prev_kv { turn(answers, 1).await? } else { None };
    let (header, outcome) = propose(api, caller, Command::Put(put)).await?;
    let Outcome::Put(previous) = outcome else { return Err(convert::unexpected()) };
    let response = pb::PutResponse { header: Some(header), prev_kv: previous.map(convert::key_value) };
    Ok(answers.count(grpc::encode(&response)))
}

/// Deletes the keys of a range.
pub(super) async fn delete_range(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    request: pb::DeleteRangeRequest,
    size: usize,
) -> Result<Bytes, Failure> {
    let delete = convert::delete_range(request)?;
    convert::check_size(size, api.requests.request_bytes)?;
    let _turn = turn(answers, delete_share(&delete)).await?;
    let (header, outcome) = propose(api, caller, Command::DeleteRange(delete)).await?;
    let Outcome::DeleteRange(deleted) = outcome else { return Err(convert::unexpected()) };
    Ok(answers.count(grpc::encode(&convert::delete_response(header, deleted))))
}

/// Runs a transaction. As in etcd, a read-only one does not go through the log.
pub(super) async fn txn(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    request: pb::TxnRequest,
    size: usize,
) -> Result<Bytes, Failure> {
    let serializable = convert::is_serializable(&request);
    let txn = convert::txn_within(request, api.requests.txn_operations)?;
    if txn.is_read_only() {
        let mut timed = api.metrics.request(Some(RequestKind::ReadonlyTxn));
        let answer = read_txn(api, caller, answers, txn, serializable).await;
        timed.ends(answer.is_ok());
        return answer;
    }
    convert::check_size(size, api.requests.request_bytes)?;
    let share = txn_share(&txn).min(limits::LARGE_ANSWER_SHARE);
    let _turn = turn(answers, share).await?;
    let (header, outcome) = propose(api, caller, Command::Txn(txn)).await?;
    let Outcome::Txn(result) = outcome else { return Err(convert::unexpected()) };
    Ok(answers.count(grpc::encode(&convert::txn_response(header, result)?)))
}

/// Runs a read-only transaction.
async fn read_txn(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    txn: Txn,
    serializable: bool,
) -> Result<Bytes, Failure> {
    if !serializable {
        api.store.barrier().await.map_err(|error| texts::failure(&error))?;
    }
    let permit = Permit::ask(api, caller, |state, by| state.may_run_txn(by, &txn)).await?;
    // As in etcd, a transaction without keys needs no user.
    let is_empty = txn.compares.is_empty() && txn.success.is_empty() && txn.failure.is_empty();
    let permit = (!is_empty).then_some(permit);
    // Taken after the barrier, as for a range.
    let _turn = turn(answers, txn_share(&txn).min(limits::LARGE_ANSWER_SHARE)).await?;
    let read = api.store.read_txn(txn).await.map_err(|error| texts::failure(&error))?;
    let (result, revision) = read.ok_or_else(convert::unexpected)?;
    permit.map_or(Ok(()), |permit| permit.confirm(api))?;
    let header = api.header(revision, 0);
    Ok(answers.count(grpc::encode(&convert::txn_response(header, result)?)))
}

/// Compacts the history up to a revision.
pub(super) async fn compact(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    request: pb::CompactionRequest,
) -> Result<Bytes, Failure> {
    let compact = Compact { revision: request.revision, physical: request.physical };
    let (header, _) = propose(api, caller, Command::Compact(compact)).await?;
    Ok(answers.count(grpc::encode(&pb::CompactionResponse { header: Some(header) })))
}

/// Proposes a command if `caller` may run it. The permission is checked again when the command is applied.
async fn propose(
    api: &Context,
    caller: &Caller,
    command: Command,
) -> Result<(pb::ResponseHeader, Outcome), Failure> {
    let by = permission::check(api, caller, |state, by| state.may_run(by, &command)).await?;
    let proposed = api.store.propose(Request::of(by, command)).await;
    let (reply, term) = proposed.map_err(|error| texts::failure(&error))?;
    Ok((api.header(reply.revision, term), reply.outcome))
}
