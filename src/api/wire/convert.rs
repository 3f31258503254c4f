//! Conversions between etcd's protobuf messages and the values of the state machine. Byte fields are moved,
//! never copied.
//!
//! Requests are checked in etcd's order, which decides which of two mistakes is reported.

use tonic::Code;

use super::texts;
use crate::identity::MemberIds;
#[cfg(any(test, fuzzing, feature = "simulation"))]
use crate::limits;
use crate::mvcc::check::{self, Invalid};
use crate::mvcc::{KeyValue, command};
use crate::proto::etcdserverpb as pb;
use crate::proto::mvccpb;
use crate::raft::store::MemberInfo;
use crate::transport::Failure;

use pb::range_request::{SortOrder, SortTarget};
use pb::request_op::Request as OpRequest;
use pb::response_op::Response as OpResponse;

/// Refuses a write whose message is larger than `most` bytes.
pub(in crate::api) fn check_size(size: usize, most: usize) -> Result<(), Failure> {
    if size > most { Err(texts::REQUEST_TOO_LARGE.into()) } else { Ok(()) }
}

/// Converts a range. The caller handles `serializable`.
pub(in crate::api) fn range(request: pb::RangeRequest) -> Result<command::Range, Failure> {
    check::key(&request.key).map_err(texts::invalid)?;
    let unknown = || texts::invalid(Invalid::SortOption);
    let sort_order = match SortOrder::try_from(request.sort_order).map_err(|_| unknown())? {
        SortOrder::None => command::SortOrder::None,
        SortOrder::Ascend => command::SortOrder::Ascend,
        SortOrder::Descend => command::SortOrder::Descend,
    };
    let sort_target = match SortTarget::try_from(request.sort_target).map_err(|_| unknown())? {
        SortTarget::Key => command::SortTarget::Key,
        SortTarget::Version => command::SortTarget::Version,
        SortTarget::Create => command::SortTarget::Create,
        SortTarget::Mod => command::SortTarget::Mod,
        SortTarget::Value => command::SortTarget::Value,
    };
    Ok(command::Range {
        key: request.key,
        range_end: request.range_end,
        limit: request.limit,
        revision: request.revision,
        sort_order,
        sort_target,
        keys_only: request.keys_only,
        count_only: request.count_only,
        min_mod_revision: request.min_mod_revision,
        max_mod_revision: request.max_mod_revision,
        min_create_revision: request.min_create_revision,
        max_create_revision: request.max_create_revision,
    })
}

/// Converts a put.
pub(crate) fn put(request: pb::PutRequest) -> Result<command::Put, Failure> {
    let put = command::Put {
        key: request.key,
        value: request.value,
        lease: request.lease,
        prev_kv: request.prev_kv,
        ignore_value: request.ignore_value,
        ignore_lease: request.ignore_lease,
    };
    check::put(&put).map_err(texts::invalid)?;
    Ok(put)
}

/// Converts a delete.
pub(crate) fn delete_range(request: pb::DeleteRangeRequest) -> Result<command::DeleteRange, Failure> {
    let delete =
        command::DeleteRange { key: request.key, range_end: request.range_end, prev_kv: request.prev_kv };
    check::delete_range(&delete).map_err(texts::invalid)?;
    Ok(delete)
}

/// Converts a transaction, with every check that etcd makes before it proposes one.
#[cfg(any(test, fuzzing, feature = "simulation"))]
pub(crate) fn txn(request: pb::TxnRequest) -> Result<command::Txn, Failure> {
    txn_within(request, limits::TXN_OPERATIONS)
}

/// Like [`txn`], with at most `most` operations.
pub(crate) fn txn_within(request: pb::TxnRequest, most: usize) -> Result<command::Txn, Failure> {
    let txn = txn_form(request, most)?;
    check::nesting(&txn).map_err(|_| texts::too_deep())?;
    check::overlaps(&txn).map_err(texts::invalid)?;
    Ok(txn)
}

/// Returns whether a read-only transaction may be answered from this member's state without a read index. As
/// in etcd, every range in both branches must ask for it. Unlike in etcd there must be at least one range: a
/// transaction that only compares reads too, and has no way to ask.
pub(in crate::api) fn is_serializable(request: &pb::TxnRequest) -> bool {
    let mut operations = request.success.iter().chain(&request.failure).peekable();
    operations.peek().is_some()
        && operations
            .all(|op| matches!(&op.request, Some(OpRequest::RequestRange(range)) if range.serializable))
}

/// Converts a transaction without the check for overlapping keys. The decoder has bounded the nesting.
fn txn_form(request: pb::TxnRequest, limit: usize) -> Result<command::Txn, Failure> {
    let rest = check::txn_budget(request.compare.len(), request.success.len(), request.failure.len(), limit)
        .map_err(texts::invalid)?;
    let compares = request.compare.into_iter().map(compare).collect::<Result<_, _>>()?;
    let ops =
        |ops: Vec<pb::RequestOp>| ops.into_iter().map(|op| operation(op, rest)).collect::<Result<_, _>>();
    Ok(command::Txn { compares, success: ops(request.success)?, failure: ops(request.failure)? })
}

fn operation(op: pb::RequestOp, limit: usize) -> Result<command::TxnOp, Failure> {
    Ok(match op.request {
        Some(OpRequest::RequestRange(request)) => command::TxnOp::Range(range(request)?),
        Some(OpRequest::RequestPut(request)) => command::TxnOp::Put(put(request)?),
        Some(OpRequest::RequestDeleteRange(request)) => command::TxnOp::DeleteRange(delete_range(request)?),
        Some(OpRequest::RequestTxn(request)) => command::TxnOp::Txn(txn_form(request, limit)?),
        None => return Err(texts::invalid(Invalid::EmptyOperation)),
    })
}

/// Converts a compare. As in etcd, a value of another kind than the target's counts as absent.
fn compare(request: pb::Compare) -> Result<command::Compare, Failure> {
    use pb::compare::{CompareResult, CompareTarget, TargetUnion};

    check::key(&request.key).map_err(texts::invalid)?;
    let unknown = |_| Failure::from(texts::INVALID_COMPARE);
    let result = match CompareResult::try_from(request.result).map_err(unknown)? {
        CompareResult::Equal => command::CompareResult::Equal,
        CompareResult::Greater => command::CompareResult::Greater,
        CompareResult::Less => command::CompareResult::Less,
        CompareResult::NotEqual => command::CompareResult::NotEqual,
    };
    let union = request.target_union;
    let operand = match CompareTarget::try_from(request.target).map_err(unknown)? {
        CompareTarget::Version => command::Operand::Version(match union {
            Some(TargetUnion::Version(version)) => version,
            _ => 0,
        }),
        CompareTarget::Create => command::Operand::Create(match union {
            Some(TargetUnion::CreateRevision(revision)) => revision,
            _ => 0,
        }),
        CompareTarget::Mod => command::Operand::Mod(match union {
            Some(TargetUnion::ModRevision(revision)) => revision,
            _ => 0,
        }),
        CompareTarget::Value => command::Operand::Value(match union {
            Some(TargetUnion::Value(value)) => value,
            _ => bytes::Bytes::new(),
        }),
        CompareTarget::Lease => command::Operand::Lease(match union {
            Some(TargetUnion::Lease(lease)) => lease,
            _ => 0,
        }),
    };
    Ok(command::Compare { key: request.key, range_end: request.range_end, result, operand })
}

/// Converts a key-value pair.
pub(in crate::api) fn key_value(kv: KeyValue) -> mvccpb::KeyValue {
    mvccpb::KeyValue {
        key: kv.key,
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        value: kv.value,
        lease: kv.lease,
    }
}

/// Builds the response to a range.
pub(in crate::api) fn range_response(
    header: pb::ResponseHeader,
    result: command::RangeResult,
) -> pb::RangeResponse {
    pb::RangeResponse {
        header: Some(header),
        kvs: result.kvs.into_iter().map(key_value).collect(),
        more: result.more,
        count: result.count,
    }
}

/// Builds the response to a delete.
pub(in crate::api) fn delete_response(
    header: pb::ResponseHeader,
    deleted: command::Deleted,
) -> pb::DeleteRangeResponse {
    pb::DeleteRangeResponse {
        header: Some(header),
        deleted: deleted.deleted,
        prev_kvs: deleted.previous.into_iter().map(key_value).collect(),
    }
}

/// Builds the response to a transaction. As in etcd, headers inside it carry only a revision, and the header
/// of a nested transaction is empty.
pub(in crate::api) fn txn_response(
    header: pb::ResponseHeader,
    result: command::TxnResult,
) -> pb::TxnResponse {
    let of = |revision| pb::ResponseHeader { revision, ..pb::ResponseHeader::default() };
    let mut responses = Vec::with_capacity(result.outcomes.len());
    for outcome in result.outcomes {
        let response = match outcome {
            command::OperationResult::Range(found) => {
                OpResponse::ResponseRange(range_response(of(found.revision), found))
            }
            command::OperationResult::Put(previous) => OpResponse::ResponsePut(pb::PutResponse {
                header: Some(of(result.revision)),
                prev_kv: previous.map(key_value),
            }),
            command::OperationResult::DeleteRange(deleted) => {
                OpResponse::ResponseDeleteRange(delete_response(of(deleted.revision), deleted))
            }
            command::OperationResult::Txn(nested) => {
                OpResponse::ResponseTxn(txn_response(pb::ResponseHeader::default(), nested))
            }
        };
        responses.push(pb::ResponseOp { response: Some(response) });
    }
    pb::TxnResponse { header: Some(header), succeeded: result.succeeded, responses }
}

/// Converts a member.
pub(in crate::api) fn member(member: MemberInfo, ids: MemberIds) -> pb::Member {
    pb::Member {
        id: ids.member(member.id),
        name: member.name,
        peer_ur_ls: member.peer_urls,
        client_ur_ls: member.client_urls,
        is_learner: member.is_learner,
    }
}

/// The state machine returned another kind of outcome than the command has. This is a defect, and the client
/// cannot know whether the command was applied.
pub(in crate::api) fn unexpected() -> Failure {
    Failure::new(Code::Internal, "the state machine returned a result of another kind than the request")
}

#[cfg(test)]
#[path = "convert_tests.rs"]
mod tests;
