//! Setstone's own calls about clients that share a cluster: usage, load, and the limits of prefixes.

use bytes::Bytes;
use setstone_types::mvcc::prefix_end;

use super::kv;
use crate::api::calls::permission::{self, Caller};
use crate::api::context::Context;
use crate::api::wire::texts;
use crate::budget::Read;
use crate::error::Error;
use crate::limits;
use crate::mvcc::State;
use crate::mvcc::auth::By;
use crate::mvcc::command::Command;
use crate::mvcc::prefix_limits::{Amount, LIMIT_NAMES_LEVEL, Limit, LimitCommand};
use crate::mvcc::usage::{Usage, UsageQuery, UsageRow};
use crate::proto::etcdserverpb::ResponseHeader;
use crate::proto::sharing as pb;
use crate::transport::unread::Answers;
use crate::transport::{Failure, grpc};

fn invalid(why: String) -> Failure {
    texts::failure(&Error::Invalid(why))
}

fn query(request: pb::UsageRequest) -> Result<UsageQuery, String> {
    let pb::UsageRequest { prefix, separator, depth, by_revisions, rows } = request;
    if separator.len() > limits::USAGE_SEPARATOR_BYTES {
        return Err(format!("a separator may have {} bytes", limits::USAGE_SEPARATOR_BYTES));
    }
    if rows as usize > limits::USAGE_ROWS_MAX {
        return Err(format!("a usage may have {} rows", limits::USAGE_ROWS_MAX));
    }
    let separator = if separator.is_empty() { "/".into() } else { separator };
    let rows = if rows == 0 { limits::USAGE_ROWS } else { rows as usize };
    Ok(UsageQuery { prefix, separator, depth: depth as usize, by_revisions, rows })
}

/// Returns what the keys take that the caller may read.
pub(in crate::api) async fn usage(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    request: pb::UsageRequest,
) -> Result<Bytes, Failure> {
    let query = query(request).map_err(invalid)?;
    api.store.barrier().await.map_err(|error| texts::failure(&error))?;
    let by = permission::check(api, caller, |state, by| state.auth().is_somebody(by)).await?;
    let (prefix, rows) = (query.prefix.clone(), query.rows);
    let share = caller.account.share();
    let memory = share.read(Read::List, rows * limits::USAGE_NAME_BYTES).await;
    let _memory = memory.ok_or(texts::TOO_MANY_REQUESTS)?;
    let report = api.store.usage(query, Some(&by.user), &share).await;
    let report = report.map_err(|error| texts::failure(&error))?;
    let mut limits = Vec::new();
    api.store.look(&mut |state| {
        let is_visible = |(limit, _): &&(Limit, Amount)| {
            state.auth().may_go_on_reading(&by.user, &limit.prefix, &prefix_end(&limit.prefix)).is_ok()
        };
        let mut visible: Vec<_> = state.limits().overlapping(&prefix).filter(is_visible).collect();
        visible.sort_by(|(one, of_one), (other, of_other)| {
            other.fraction(*of_other).total_cmp(&one.fraction(*of_one))
        });
        limits = visible.into_iter().take(rows).map(limit).collect();
    });
    let response = pb::UsageResponse {
        header: Some(api.header_now()),
        rows: report.rows.into_iter().map(row).collect(),
        total: Some(row(UsageRow { name: Vec::new(), is_prefix: true, usage: report.total })),
        all_rows: report.all_rows,
        limits,
    };
    Ok(answers.count(grpc::encode(&response)))
}

fn row(UsageRow { name, is_prefix, usage }: UsageRow) -> pb::UsageRow {
    let Usage { keys, live_bytes, history_bytes, revisions } = usage;
    pb::UsageRow { name: name.into(), is_prefix, keys, live_bytes, history_bytes, revisions }
}

fn limit((Limit { prefix, most, name }, used): &(Limit, Amount)) -> pb::Limit {
    pb::Limit {
        prefix: prefix.clone(),
        max_keys: most.keys,
        max_bytes: most.bytes,
        keys: used.keys,
        bytes: used.bytes,
        name: name.clone(),
    }
}

/// Returns the recent calls to this member. It needs no leader.
pub(in crate::api) fn load(api: &Context, request: pb::LoadRequest) -> Result<Bytes, Failure> {
    let by = pb::load_request::By::try_from(request.by).map_err(|error| invalid(error.to_string()))?;
    let now = api.started.elapsed();
    let periods = limits::LOAD_PERIODS.map(|length| api.load.lock().period(now, length, by)).into();
    Ok(grpc::encode(&pb::LoadResponse { header: Some(api.header_now()), periods }))
}

/// Sets the limit of a prefix, and returns it with its use.
pub(in crate::api) async fn set_limit(
    api: &Context,
    caller: &Caller,
    request: pb::SetLimitRequest,
) -> Result<Bytes, Failure> {
    let pb::SetLimitRequest { prefix, max_keys: keys, max_bytes: bytes, name } = request;
    let keeps_name = name.is_none();
    let mut new =
        Limit { prefix: prefix.clone(), most: Amount { keys, bytes }, name: name.unwrap_or_default() };
    new.check().map_err(invalid)?;
    let look =
        |state: &State| (state.cluster().level, state.limits().get(&prefix).map(|old| old.name.clone()));
    let (level, present_name) = permission::read(api, caller, may_administer, look).await?;
    if keeps_name {
        new.name = present_name.unwrap_or_default();
    }
    if !new.name.is_empty() && level < LIMIT_NAMES_LEVEL {
        return Err(invalid(format!(
            "the name of a limit needs {LIMIT_NAMES_LEVEL}, and the cluster is at {level}; leave the name out, or \
             finish the upgrade and wait for --level-delay"
        )));
    }
    change(api, caller, LimitCommand::Set(new), &prefix).await
}

/// Removes the limit of a prefix.
pub(in crate::api) async fn remove_limit(
    api: &Context,
    caller: &Caller,
    prefix: Bytes,
) -> Result<Bytes, Failure> {
    permission::read(api, caller, may_administer, |_| ()).await?;
    change(api, caller, LimitCommand::Remove(prefix.clone()), &prefix).await
}

async fn change(
    api: &Context,
    caller: &Caller,
    command: LimitCommand,
    prefix: &[u8],
) -> Result<Bytes, Failure> {
    let header = Some(kv::propose(api, caller, Command::Limit(command)).await?.0);
    let mut limits = Vec::new();
    api.store.look(&mut |state| limits.extend(state.limits().of_key(prefix).map(limit)));
    Ok(grpc::encode(&response(api, header, limits)))
}

fn response(api: &Context, header: Option<ResponseHeader>, limits: Vec<pb::Limit>) -> pb::LimitsResponse {
    let mut takes_names = false;
    api.store.look(&mut |state| takes_names = state.cluster().level >= LIMIT_NAMES_LEVEL);
    pb::LimitsResponse { header, limits, compacts_near_quota: api.compacts_near_quota, takes_names }
}

fn may_administer(state: &State, by: By<'_>) -> Result<(), crate::mvcc::command::Refusal> {
    state.auth().may_administer(by)
}

/// Lists all limits with their use.
pub(in crate::api) async fn list_limits(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
) -> Result<Bytes, Failure> {
    let limits =
        permission::read(api, caller, may_administer, |state| state.limits().iter().map(limit).collect())
            .await?;
    Ok(answers.count(grpc::encode(&response(api, Some(api.header_now()), limits))))
}
