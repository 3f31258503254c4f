//! The calls of Setstone clusters, which have roles. An etcd has none.

use futures::stream::BoxStream;
use setstone_client::internal;

use super::errors::is_unimplemented;
use crate::client::Remote;
use crate::error::Error;
use crate::mvcc::role::{PURPOSE_LEVEL, Purpose, RoleChange};
use crate::proto::standby::{FeedRequest, FeedResponse, Nothing, Portion, RoleRequest, RoleState};
use crate::raft::codec;

const UPGRADE: &str = "docs/upgrading.md says how to upgrade a cluster";

/// Returns the recorded purpose of the last promotion, also if the role has changed since.
pub(crate) fn purpose(state: &RoleState) -> Option<Purpose> {
    let last = state.promotion?;
    last.drill.then_some(Purpose::Drill).or(last.failover.then_some(Purpose::Failover))
}

/// Returns whether the level allows records of drills, failovers and moves.
pub(crate) fn records_purposes(state: &RoleState) -> bool {
    state.level >= PURPOSE_LEVEL.0
}

/// A repeated change has no effect, so the client retries the call as it does a read.
async fn send(cluster: &Remote, request: RoleRequest) -> Result<RoleState, Error> {
    Box::pin(internal::call(cluster, "/setstone.standby.v1.Standby/Role", false, request)).await
}

/// Calls a cluster that must have a role.
async fn call(cluster: &Remote, request: RoleRequest) -> Result<RoleState, Error> {
    match send(cluster, request).await {
        Err(error) if is_unimplemented(&error) => Err(Error::Invalid(format!(
            "{} is no Setstone cluster at level 5 or above ({error}). {UPGRADE}",
            address(cluster)
        ))),
        state => state,
    }
}

pub(crate) async fn read(cluster: &Remote) -> Result<RoleState, Error> {
    call(cluster, RoleRequest::default()).await
}

/// Reads the role of the source that `standby` follows, and tells it after which revision that needs the changes.
pub(super) async fn read_for(
    source: &Remote,
    standby: &RoleState,
    revision: i64,
) -> Result<RoleState, Error> {
    let (cluster, standby) = (standby.follows, Some(standby.cluster));
    call(source, RoleRequest { cluster, standby, standby_revision: revision, ..RoleRequest::default() }).await
}

pub(crate) async fn read_with_ancestors(cluster: &Remote) -> Result<RoleState, Error> {
    call(cluster, RoleRequest { asks_ancestors: true, ..RoleRequest::default() }).await
}

/// Returns `None` for an etcd, and for a cluster that is too old.
pub(super) async fn read_if_any(cluster: &Remote) -> Result<Option<RoleState>, Error> {
    match send(cluster, RoleRequest::default()).await {
        Err(error) if is_unimplemented(&error) => Ok(None),
        state => state.map(Some),
    }
}

/// Returns whether a member of a standby has no room for writes below its quota. One that is down does not count.
pub(super) async fn is_full(cluster: &Remote) -> Result<bool, Error> {
    let state = call(cluster, RoleRequest { asks_peers: true, ..RoleRequest::default() }).await?;
    state.full.ok_or_else(|| too_old(cluster))
}

pub(super) fn too_old(cluster: &Remote) -> Error {
    Error::Invalid(format!(
        "the Setstone cluster at {} is too old for this command. {UPGRADE}",
        address(cluster)
    ))
}

/// Changes the role, if the cluster is still in the turn of `known`. Returns the new state.
pub(crate) async fn change(
    cluster: &Remote,
    known: &RoleState,
    change: RoleChange,
) -> Result<RoleState, Error> {
    call(
        cluster,
        RoleRequest {
            change: Some(codec::role_to_wire(known.turn, change)),
            cluster: known.cluster,
            ..RoleRequest::default()
        },
    )
    .await
}

pub(crate) async fn apply(cluster: &Remote, portion: Portion) -> Result<Nothing, Error> {
    Box::pin(internal::call(cluster, "/setstone.standby.v1.Standby/Apply", false, portion)).await
}

/// An open feed.
pub(crate) struct Feed {
    /// The state of its cluster when it began.
    pub state: RoleState,
    /// That of the keys at the requested revision. With `None`, the feed begins after the revision of `state` instead.
    pub fingerprint: Option<u64>,
    pub messages: BoxStream<'static, Result<FeedResponse, Error>>,
}

/// Opens the feed after a revision. Without the id of a standby, it has no messages.
pub(crate) async fn feed(cluster: &Remote, after: i64, standby: Option<u64>) -> Result<Feed, Error> {
    let open = internal::stream(cluster, "/setstone.standby.v1.Standby/Feed", FeedRequest { after, standby });
    let (FeedResponse { state, fingerprint, .. }, messages) = Box::pin(open).await?;
    let state = state
        .ok_or_else(|| Error::Invalid("the feed does not begin with the state of its cluster".into()))?;
    Ok(Feed { state, fingerprint, messages })
}

/// Returns the addresses of a cluster, for people.
pub(crate) fn address(cluster: &Remote) -> String {
    cluster
        .connections()
        .iter()
        .map(|connection| connection.endpoint().authority())
        .collect::<Vec<_>>()
        .join(",")
}
