//! Setstone's own call to follow another store: repeats its changes, and opens the store for writes at the end.

use bytes::Bytes;
use tonic::Code;

use crate::api::calls::permission::{self, Caller, Rule};
use crate::api::context::Context;
use crate::api::wire::texts;
use crate::limits;
use crate::mvcc::auth::Principal;
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::{Command, Request};
use crate::mvcc::conditions::{ConditionChange, Standby};
use crate::mvcc::restore::RestoreCommand;
use crate::mvcc::role::RoleChange;
use crate::proto::client::follow_request::Step;
use crate::proto::client::{FollowRequest, FollowResponse};
use crate::proto::etcdserverpb::ResponseHeader;
use crate::proto::status::StandbyRequest;
use crate::raft::codec;
use crate::raft::codec::{findings_from_wire, findings_to_wire};
use crate::raft::partial::Written;
use crate::transport::{Failure, grpc};

/// Executes a step, or returns what the store follows.
pub(in crate::api) async fn follow(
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
pub(in crate::api) async fn standby(
    api: &Context,
    caller: &Caller,
    request: StandbyRequest,
) -> Result<Bytes, Failure> {
    let by = permission::check(api, caller, |state, by| state.auth().may_administer(by)).await?;
    if let StandbyRequest { source, found: Some(found) } = request {
        let change = ConditionChange::Standby { source, found: findings_from_wire(found) };
        let command = Command::Cluster(ClusterCommand::Condition(change.into(), None));
        api.store.write(Request::of(by, command), None).await.map_err(|error| texts::failure(&error))?;
    }
    let known = read_standby(api).await?.unwrap_or_default();
    permission::admit(api, Rule::Root, caller).await?;
    Ok(grpc::encode(&findings_to_wire(known)))
}

/// Returns the newest findings; `None` if the store follows no other one.
async fn read_standby(api: &Context) -> Result<Option<Standby>, Failure> {
    api.store.barrier().await.map_err(|error| texts::failure(&error))?;
    let mut known = None;
    api.store.look(&mut |state| known = state.standby());
    Ok(known)
}

/// Opens a store that follows another one and is below the revision `least`, at that revision. Returns the revision.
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
        let role = api.store.role().await.map_err(error)?;
        api.store.change_role(by.clone(), role.turn, RoleChange::Force(least)).await.map_err(error)?;
    }
}

fn answer(header: ResponseHeader) -> Bytes {
    grpc::encode(&FollowResponse { header: Some(header), ..FollowResponse::default() })
}
