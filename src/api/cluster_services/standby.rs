//! The calls between a follower and clusters that have roles (docs/design/standby.md).

use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryFutureExt as _};
use tonic::Code;

use crate::api::calls::permission::{self, Caller, Rule};
use crate::api::context::Context;
use crate::api::wire::texts;
use crate::mvcc::auth::Principal;
use crate::mvcc::command::{Command, Request};
use crate::mvcc::restore::RestoreCommand;
use crate::proto::standby::{FeedRequest, Nothing, Portion, RoleRequest, RoleState};
use crate::raft::codec::{self, CodecError};
use crate::status::MemberStatus;
use crate::transport::{Failure, grpc};

/// Changes the role if the request asks for that, and returns it.
pub(in crate::api) async fn role(
    api: &Context,
    caller: &Caller,
    request: RoleRequest,
) -> Result<Bytes, Failure> {
    let mut state = read_role(api).await?;
    if request.asks_peers && has_full_member(api).await {
        state.full = Some(true);
    }
    if let Some(change) = request.change {
        let (turn, change) = codec::role_from_wire(change).map_err(|error| malformed(&error))?;
        if let Some(text) = change.text() {
            caller.account.describe(|subject| subject.is_change = true);
            caller.account.note_text("change", text);
        }
        if request.cluster != state.cluster {
            return Err(Failure::new(
                Code::FailedPrecondition,
                "etcdserver: the change is meant for another cluster",
            ));
        }
        let by = root(api, caller).await?;
        api.store.change_role(by, turn, change).await.map_err(|error| texts::failure(&error))?;
        state = read_role(api).await?;
    }
    if request.asks_ancestors {
        state.ancestors = ancestors(api);
    }
    permission::admit(api, Rule::Root, caller).await?;
    if let Some((standby, consensus)) = request.standby.zip(api.store.consensus())
        && request.cluster == state.cluster
    {
        consensus.backups.note_standby(standby, request.standby_revision).await;
    }
    Ok(grpc::encode(&state))
}

/// Returns the ids of the clusters that this one has replaced.
fn ancestors(api: &Context) -> Vec<u64> {
    let recovered = MemberStatus::of(&api.probe.report().status).unwrap_or_default().disk.replaced_clusters;
    let mut all: Vec<_> = recovered.iter().filter_map(|id| u64::from_str_radix(id, 16).ok()).collect();
    // A seed stores the id of its cluster as the number of the restore.
    api.store.look(&mut |state| all.extend(Some(state.restored()).filter(|id| *id != 0)));
    all
}

/// Returns whether a member reports that it has no room for writes. Behind a Service, a client cannot ask each of them.
async fn has_full_member(api: &Context) -> bool {
    let reports = api.probe.pods().await;
    let pods = reports.get("pods").and_then(|pods| pods.as_array()).into_iter().flatten();
    pods.filter_map(|pod| MemberStatus::of(pod.get("status")?)).any(|status| status.standby_full.is_some())
}

/// Adds a portion of the source's feed.
pub(in crate::api) async fn apply(
    api: &Context,
    caller: &Caller,
    portion: Portion,
) -> Result<Bytes, Failure> {
    let portion = codec::portion_from_wire(portion).map_err(|error| malformed(&error))?;
    let is_change =
        !portion.repeat.changes.is_empty() || portion.accounts.is_some() || portion.limits.is_some();
    caller.account.describe(|subject| subject.is_change = is_change);
    let by = root(api, caller).await?;
    let request = Request::of(by, Command::Restore(RestoreCommand::Portion(portion.into())));
    api.store.write(request, None).await.map_err(|error| texts::failure(&error))?;
    Ok(grpc::encode(&Nothing {}))
}

/// Returns the messages of a feed.
pub(in crate::api) fn feed(
    api: Arc<Context>,
    caller: Caller,
    request: FeedRequest,
) -> impl Stream<Item = Result<Bytes, Failure>> + Send {
    let open = async move {
        permission::check_change(&api, &caller).await?;
        let feed = api
            .store
            .feed(root(&api, &caller).await?, request)
            .await
            .map_err(|error| texts::failure(&error))?;
        caller.account.log(&api, Ok(()), || None);
        let answers = caller.account.answers();
        Ok(feed.map(move |message| match message {
            Ok(message) => Ok(answers.count(grpc::encode(&message))),
            Err(error) => Err(texts::failure(&error)),
        }))
    };
    open.try_flatten_stream()
}

async fn root(api: &Context, caller: &Caller) -> Result<Principal, Failure> {
    permission::check(api, caller, |state, by| state.auth().may_administer(by)).await
}

async fn read_role(api: &Context) -> Result<RoleState, Failure> {
    api.store.role().await.map_err(|error| texts::failure(&error))
}

fn malformed(error: &CodecError) -> Failure {
    Failure::new(Code::InvalidArgument, format!("etcdserver: {error}"))
}
