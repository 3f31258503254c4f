//! etcd's KV service.

use bytes::Bytes;
use tonic::Code;

use crate::api::calls::permission::{self, Caller, Permit};
use crate::api::calls::standby_reads;
use crate::api::context::Context;
use crate::api::wire::response::{self, Answer, Operation, RANGE_KVS, wait_for_memory};
use crate::api::wire::{convert, texts};
use crate::audit;
use crate::error::Error;
use crate::limits::Threshold;
use crate::metrics::RequestKind;
use crate::metrics::running::{self, Stage};
use crate::mvcc;
use crate::mvcc::State;
use crate::mvcc::auth::By;
use crate::mvcc::command::{Command, Compact, OperationResult, Outcome, Range, Refusal, Request, Txn};
use crate::mvcc::lease::LeaseCommand;
use crate::proto::etcdserverpb as pb;
use crate::raft::partial::{Lists, Partial, Written, again_if};
use crate::transport::encoded::encode_list;
use crate::transport::unread::Answers;
use crate::transport::{Failure, grpc};

/// Reads a range. A linearizable read first waits until this member has applied everything that was
/// acknowledged before.
pub(in crate::api) async fn range(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    request: pb::RangeRequest,
) -> Result<Answer, Failure> {
    let serializable = request.serializable;
    if !serializable && api.store.is_held_back() {
        return Err(texts::LEARNER_NOT_SUPPORTED.into());
    }
    let range = convert::range(request)?;
    caller.account.note_keys(audit::Operation::Get, &range.key, &range.range_end);
    if needs_barrier(api, caller, serializable) {
        api.store.barrier().await.map_err(|error| texts::failure(&error))?;
    }
    let may_read = |state: &State, by: By<'_>| state.auth().may_read(by, &range.key, &range.range_end);
    let permit = Permit::ask(api, caller, may_read).await?;
    if !serializable {
        standby_reads::admit_range(api, &range).await?;
    }
    if !range.count_only {
        // After the barrier, because the barrier releases all waiting reads at once.
        wait_for_memory(answers).await?;
    }
    let answer = if range.range_end.is_empty() {
        read(api, caller, answers, &range).await
    } else {
        // Boxed, because it would enlarge the future of every call.
        Box::pin(again_if(is_replaced, || read(api, caller, answers, &range))).await
    };
    permit.confirm(api, caller, may_read)?;
    answer
}

/// Returns whether a read needs a read index. Notes a gRPC library that can do without the leader.
pub(super) fn needs_barrier(api: &Context, caller: &Caller, serializable: bool) -> bool {
    if serializable && caller.is_library {
        api.dependents.note_read();
    }
    !serializable || api.store.lacks_answered_write()
}

async fn read(api: &Context, caller: &Caller, answers: &Answers, range: &Range) -> Result<Answer, Failure> {
    let Partial { result, lists } =
        api.store.range(range.clone()).await.map_err(|error| texts::failure(&error))?;
    if lists.is_none() {
        return Ok(encode(api.header(result.revision, 0), OperationResult::Range(result), answers));
    }
    Box::pin(complete(api, caller, answers, OperationResult::Range(result), lists, None)).await
}

/// Returns whether a local read has failed as it does when a snapshot or a restore replaces the content.
fn is_replaced(failure: &Failure) -> bool {
    failure.lacks_leader()
}

/// Writes one key.
pub(in crate::api) async fn put(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    request: pb::PutRequest,
    size: usize,
) -> Result<Answer, Failure> {
    let put = convert::put(request)?;
    write(api, caller, answers, Command::Put(put), size).await
}

/// Deletes the keys of a range.
pub(in crate::api) async fn delete_range(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    request: pb::DeleteRangeRequest,
    size: usize,
) -> Result<Answer, Failure> {
    let delete = convert::delete_range(request)?;
    write(api, caller, answers, Command::DeleteRange(delete), size).await
}

/// Runs a transaction. As in etcd, a read-only one does not go through the log.
pub(in crate::api) async fn txn(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    request: pb::TxnRequest,
    size: usize,
) -> Result<Answer, Failure> {
    let serializable = convert::is_serializable(&request);
    let txn = convert::txn_within(request, api.requests.txn_operations)?;
    if txn.is_read_only() {
        caller.account.note_reads(&txn);
        let mut timed = api.metrics.request(Some(RequestKind::ReadonlyTxn));
        let answer = read_txn(api, caller, answers, &txn, serializable).await;
        timed.ends(answer.is_ok());
        // etcd's Go client repeats no transaction. So if the dismissal has ended this one, the leader runs it.
        if !(answer.as_ref().is_err_and(|failure| failure.code == Code::Unavailable)
            && api.has_dismissed_for_disk())
        {
            return answer;
        }
    }
    write(api, caller, answers, Command::Txn(txn), size).await
}

/// Runs a read-only transaction.
async fn read_txn(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    txn: &Txn,
    serializable: bool,
) -> Result<Answer, Failure> {
    if needs_barrier(api, caller, serializable) {
        api.store.barrier().await.map_err(|error| texts::failure(&error))?;
    }
    let may_run = |state: &State, by: By<'_>| state.may_run_txn(by, txn);
    let permit = Permit::ask(api, caller, may_run).await?;
    if !serializable {
        standby_reads::admit(api).await?;
    }
    // As in etcd, a transaction without keys needs no user.
    let is_empty = txn.compares.is_empty() && txn.success.is_empty() && txn.failure.is_empty();
    let permit = (!is_empty).then_some(permit);
    if mvcc::returns_pairs(txn) {
        wait_for_memory(answers).await?;
    }
    let answer = Box::pin(again_if(is_replaced, || async {
        let read = api.store.read_txn(txn.clone(), Some(&caller.account.share())).await;
        let Partial { result, lists } = read.map_err(|error| texts::failure(&error))?;
        complete(api, caller, answers, OperationResult::Txn(result), lists, None).await
    }))
    .await;
    permit.map_or(Ok(()), |permit| permit.confirm(api, caller, may_run))?;
    answer
}

/// Compacts the history up to a revision.
pub(in crate::api) async fn compact(
    api: &Context,
    caller: &Caller,
    request: pb::CompactionRequest,
) -> Result<Bytes, Failure> {
    let command = Command::Compact(Compact { revision: request.revision, physical: request.physical });
    let header = Some(propose(api, caller, command).await?.0);
    Ok(grpc::encode(&pb::CompactionResponse { header }))
}

/// Runs a put, a delete or a transaction, whose request had `size` bytes.
async fn write(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    command: Command,
    size: usize,
) -> Result<Answer, Failure> {
    convert::check_size(size, api.requests.request_bytes)
        .inspect_err(|_| caller.account.note_command(&command))?;
    if command.returns_pairs() {
        wait_for_memory(answers).await?;
    }
    let (header, outcome, lists) = propose(api, caller, command).await?;
    let result = match outcome {
        Outcome::Put(previous) => OperationResult::Put(previous),
        Outcome::DeleteRange(deleted) => OperationResult::DeleteRange(deleted),
        Outcome::Txn(txn) => OperationResult::Txn(txn),
        _ => return Err(convert::unexpected()),
    };
    complete(api, caller, answers, result, lists, Some(header)).await
}

/// Proposes a command if `caller` may run it. The permission is checked again when the command is applied.
pub(in crate::api) async fn propose(
    api: &Context,
    caller: &Caller,
    command: Command,
) -> Result<(pb::ResponseHeader, Outcome, Option<Lists>), Failure> {
    caller.account.note_command(&command);
    let by = permission::check(api, caller, |state, by| state.may_apply(by, &command)).await;
    if let (Some(audit), Command::Lease(LeaseCommand::Revoke { id })) = (&api.audit, &command) {
        api.store
            .look(&mut |state| caller.account.describe(|subject| audit.add_lease_keys(subject, state, *id)));
    }
    let may_repeat = caller.outlasts_changes(api);
    let kept = (api.audit.is_some() || may_repeat).then(|| Box::new(command.clone()));
    let Written { reply, term, lists } = 'written: {
        let command =
            match (api.store.write(Request::of(by?, command), Some(&caller.account.share())).await, &kept) {
                (Err(Error::Refused(Refusal::AuthRevisionOld)), Some(command)) if may_repeat => command,
                (proposed, _) => break 'written proposed.map_err(|error| texts::failure(&error))?,
            };
        // Boxed, because it would enlarge the future of every call.
        Box::pin(propose_again(api, caller, command)).await?
    };
    if let Some(command) = kept {
        caller.account.describe(|subject| subject.complete(&command, &reply.outcome));
    }
    Ok((api.header(reply.revision, term), reply.outcome, lists))
}

/// Checks and proposes a command that a change of users has overtaken.
async fn propose_again(api: &Context, caller: &Caller, command: &Command) -> Result<Written, Failure> {
    permission::repeat_if_overtaken(api, caller, || async {
        let by = permission::check(api, caller, |state, by| state.may_apply(by, command)).await?;
        let proposed = api.store.write(Request::of(by, command.clone()), Some(&caller.account.share())).await;
        proposed.map_err(|error| texts::failure(&error))
    })
    .await
}

/// Returns the answer with `outcome` and the pairs that it lacks. `written` is the header of a write.
async fn complete(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    mut outcome: OperationResult,
    lists: Option<Lists>,
    written: Option<pb::ResponseHeader>,
) -> Result<Answer, Failure> {
    let header = |outcome: &OperationResult| match (written, outcome) {
        (Some(header), _) => Ok(header),
        (None, OperationResult::Range(range)) => Ok(api.header(range.revision, 0)),
        (None, OperationResult::Txn(txn)) => Ok(api.header(txn.revision, 0)),
        (None, _) => Err(convert::unexpected()),
    };
    let Some(mut lists) = lists else { return Ok(encode(header(&outcome)?, outcome, answers)) };
    let answers = caller.account.answers();
    let _reading = running::enter(Stage::Read);
    // Boxed, because it would enlarge the future of every call.
    let measured = Box::pin(lists.measure(answers.share(), response::pair_size)).await;
    measured.map_err(|error| response::unread(&error, written.is_some()))?;
    let answers = answers.in_window(lists.window());
    let bytes: usize = lists.each().iter().map(|list| list.bytes).sum();
    let is_short = lists.is_kept() && !Threshold::ShortAnswerBytes.is_exceeded_by(bytes);
    lists.complete(&mut outcome, is_short);
    if is_short {
        return Ok(encode(header(&outcome)?, outcome, &answers));
    }
    Answer::long(operation(header(&outcome)?, outcome), lists, answers, written.is_some())
}

fn operation(header: pb::ResponseHeader, outcome: OperationResult) -> Operation {
    match outcome {
        OperationResult::Range(result) => Operation::ResponseRange(convert::range_response(header, result)),
        OperationResult::Put(previous) => Operation::ResponsePut(pb::PutResponse {
            header: Some(header),
            prev_kv: previous.map(convert::key_value),
        }),
        OperationResult::DeleteRange(deleted) => {
            Operation::ResponseDeleteRange(convert::delete_response(header, deleted))
        }
        OperationResult::Txn(result) => Operation::ResponseTxn(convert::txn_response(header, result)),
    }
}

/// Encodes an outcome that has all of its pairs.
fn encode(header: pb::ResponseHeader, outcome: OperationResult, answers: &Answers) -> Answer {
    match operation(header, outcome) {
        Operation::ResponseRange(pb::RangeResponse { header, kvs, more, count }) => {
            let before = pb::RangeResponse { header, ..pb::RangeResponse::default() };
            let after = pb::RangeResponse { more, count, ..pb::RangeResponse::default() };
            encode_list(&before, (RANGE_KVS, kvs), &after, answers).into()
        }
        other => answers.count(response::encode(&other)).into(),
    }
}
