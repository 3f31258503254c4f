//! Setstone's own call for the times of revisions.

use bytes::Bytes;

use crate::api::calls::permission::{self, Caller, Rule};
use crate::api::context::Context;
use crate::api::wire::{response, texts};
use crate::limits;
use crate::mvcc::State;
use crate::mvcc::times::TIMES_LEVEL;
use crate::mvcc::times::spans::Span;
use crate::proto::times as pb;
use crate::transport::unread::Answers;
use crate::transport::{Failure, grpc};

/// Returns the times of revisions. They name no key, and every answer tells the revision, so any user may ask.
pub(in crate::api) async fn list(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    request: pb::ListTimesRequest,
) -> Result<Bytes, Failure> {
    if !request.serializable {
        api.store.barrier().await.map_err(|error| texts::failure(&error))?;
    }
    // The whole table is examined for contradictions.
    let _turn = response::turn_with_memory(answers, limits::STEP_PAIRS).await?;
    let now_millis = api.store.consensus().ok_or(texts::NO_LEADER)?.core.clock().unix_millis();
    let last = if request.last_revision > 0 { request.last_revision } else { i64::MAX };
    let (mut response, mut revision) = (pb::ListTimesResponse { now_millis, ..Default::default() }, 0);
    api.store.look(&mut |state| {
        response.spans = state.times(request.first_revision, last, now_millis).0.iter().map(span).collect();
        response.compacted = state.compacted().max(0);
        response.obstacle = obstacle(state).unwrap_or_default();
        revision = state.revision();
    });
    response.header = Some(api.header(revision, 0));
    permission::admit(api, Rule::User, caller).await?;
    Ok(answers.count(grpc::encode(&response)))
}

fn span(span: &Span) -> pb::TimeSpan {
    pb::TimeSpan {
        first_revision: span.first,
        last_revision: span.last,
        from_millis: span.when.start().unwrap_or(0),
        to_millis: span.when.end().unwrap_or(0),
    }
}

fn obstacle(state: &State) -> Option<String> {
    let level = state.cluster().level;
    if level < TIMES_LEVEL {
        return Some(format!("the cluster is at {level}, and keeps times from {TIMES_LEVEL} on"));
    }
    state.following().map(|_| "a standby keeps no times".into())
}
