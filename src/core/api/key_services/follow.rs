//! Setstone's own call to follow another store: repeats its changes, and opens the store for writes at the end.

use bytes::Bytes;
use tonic::Code;

use crate::core::api::calls::permission::{self, Caller, Rule};
use crate::core::api::context::Context;
use crate::core::api::wire::texts;
use crate::core::limits;
use crate::core::mvcc::auth::Principal;
use crate::core::mvcc::cluster::ClusterCommand;
use crate::core::mvcc::command::{Command, Request};
use crate::core::mvcc::conditions::{CONDITIONS_LEVEL, ConditionChange, Standby};
use crate::core::mvcc::old_conditions;
use crate::core::mvcc::restore::RestoreCommand;
use crate::core::mvcc::role::RoleChange;
use crate::core::proto::client::follow_request::Step;
use crate::core::proto::client::{FollowRequest, FollowResponse};
use crate::core::proto::etcdserverpb::ResponseHeader;
use crate::core::proto::status::{Findings, StandbyRequest};
use crate::core::raft::codec;
use crate::core::raft::partial::Written;
use crate::core::transport::{Failure, grpc};

/// Executes a step, or returns what the store follows.
pub(in crate::core::api) async fn follow(
    api: &Context,
    caller: &Caller,
    request: FollowRequest,
) -> Result<Bytes, Failure> {
    let by = permission::check(api, caller, |state, by| state.auth().may_administer(by)).await?;
    let error = |error| texts::failure(&error);
    match request.step {
        Some(Step::Repeat(repeat)) => {
            let repeat = codec::repeat_from_content(repeat)
                .map_err(|error| Failure::new(Code::InvalidArgument, format!("etcdserver: {error}")))?;
            let command = Command::Restore(RestoreCommand::Repeat(repeat));
            let Written { reply, term, .. } =
                api.store.write(Request::of(by, command), None).await.map_err(error)?;
            return Ok(answer(api.header(reply.revision, term)));
        }
        Some(Step::OpenAt(revision)) => {
            let revision =
                if revision < 0 { jump(api, &by, revision.saturating_neg()).await? } else { revision };
            let (reply, term) = api.store.open_for_writes(by, revision).await.map_err(error)?;
            return Ok(answer(api.header(reply.revision, term)));
        }
        None => api.store.barrier().await.map_err(error)?,
    }
    let mut response = FollowResponse { header: Some(api.header_now()), ..FollowResponse::default() };
    api.store.look(&mut |state| {
        response.compacted = state.compacted().max(0);
        if let Some(source) = state.following() {
            (response.source, response.source_auth_revision) = (source.cluster, source.auth_revision);
        }
    });
    permission::admit(api, Rule::Root, caller).await?;
    Ok(grpc::encode(&response))
}

/// Adds findings about this store as a standby, and returns all of them.
pub(in crate::core::api) async fn standby(
    api: &Context,
    caller: &Caller,
    request: StandbyRequest,
) -> Result<Bytes, Failure> {
    let by = permission::check(api, caller, |state, by| state.auth().may_administer(by)).await?;
    if let StandbyRequest { source, found: Some(found) } = request {
        let (found, mut has_level) = (found.into(), false);
        api.store.look(&mut |state| has_level = state.cluster().level >= CONDITIONS_LEVEL);
        let command = if has_level {
            Command::Cluster(ClusterCommand::Condition(
                ConditionChange::Standby { source, found }.into(),
                None,
            ))
        } else {
            Command::Restore(RestoreCommand::Repeat(old_conditions::repeat(source, found)))
        };
        api.store.write(Request::of(by, command), None).await.map_err(|error| texts::failure(&error))?;
    }
    let known = read_standby(api).await?.unwrap_or_default();
    permission::admit(api, Rule::Root, caller).await?;
    Ok(grpc::encode(&Findings::from(known)))
}

/// Returns the newest findings; `None` if the store follows no other one.
pub(super) async fn read_standby(api: &Context) -> Result<Option<Standby>, Failure> {
    api.store.barrier().await.map_err(|error| texts::failure(&error))?;
    let mut known = None;
    api.store.look(&mut |state| known = state.standby());
    Ok(known)
}

/// Raises the revision to at least `least`, if the store follows another one. Returns the revision. From level 5
/// on, this also opens the store. Below, clients cannot write yet, so a call that breaks off here can be repeated.
async fn jump(api: &Context, by: &Principal, least: i64) -> Result<i64, Failure> {
    let error = |error| texts::failure(&error);
    loop {
        api.store.barrier().await.map_err(error)?;
        let (mut follows, mut revision) = (false, 0);
        api.store.look(&mut |state| (follows, revision) = (state.following().is_some(), state.revision()));
        let missing = least.saturating_sub(revision);
        if !follows || missing <= 0 {
            return Ok(revision);
        }
        if missing > limits::STANDBY_LONGEST_JUMP {
            let text =
                format!("etcdserver: revision {least} is too far above revision {revision} of the store");
            return Err(Failure::new(Code::InvalidArgument, text));
        }
        if let Some(role) = api.store.role().await.map_err(error)? {
            api.store.change_role(by.clone(), role.turn, RoleChange::Force(least)).await.map_err(error)?;
            continue;
        }
        let raise = ClusterCommand::RaiseRevision(u32::try_from(missing).unwrap_or(u32::MAX));
        api.store.write(Request::anonymous(Command::Cluster(raise)), None).await.map_err(error)?;
    }
}

fn answer(header: ResponseHeader) -> Bytes {
    grpc::encode(&FollowResponse { header: Some(header), ..FollowResponse::default() })
}
