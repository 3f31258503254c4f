//! The calls of clusters that have roles, which they do from level 5 on.

use futures::stream::BoxStream;
use setstone_client::internal;

use crate::client::{Connection, Remote};
use crate::core::error::Error;
use crate::core::mvcc::role::{PURPOSE_LEVEL, Purpose, RoleChange};
use crate::core::proto::etcdserverpb::{StatusRequest, StatusResponse};
use crate::core::proto::standby::{FeedRequest, FeedResponse, Nothing, Portion, RoleRequest, RoleState};
use crate::core::raft::codec;

impl RoleState {
    pub(crate) fn is_primary(&self) -> bool {
        self.follows == 0
    }

    pub(crate) fn is_writable(&self) -> bool {
        self.is_primary() && !self.corrupt
    }

    /// Returns the recorded purpose of the last promotion, also if the role has changed since.
    pub(crate) fn purpose(&self) -> Option<Purpose> {
        let last = self.promotion?;
        last.drill.then_some(Purpose::Drill).or(last.failover.then_some(Purpose::Failover))
    }

    pub(crate) fn is_drill(&self) -> bool {
        self.is_primary() && self.purpose() == Some(Purpose::Drill)
    }

    /// Returns whether a drill has opened the cluster, and no reload has replaced its test data.
    pub(crate) fn has_drill_data(&self) -> bool {
        self.purpose() == Some(Purpose::Drill) && (self.is_primary() || self.demotion.is_some())
    }

    /// Returns whether the level allows records of drills, failovers and moves.
    pub(crate) fn records_purposes(&self) -> bool {
        self.level >= PURPOSE_LEVEL.0
    }

    pub(crate) fn is_halted(&self) -> bool {
        self.found.is_some_and(|found| found.halted)
    }

    /// Returns whether a copier has delivered anything in this turn.
    pub(crate) fn was_fed(&self) -> bool {
        self.found.is_some_and(|found| found.contact.is_some())
    }

    pub(crate) fn is_demoted_for(&self, cluster: u64) -> bool {
        self.demotion.as_ref().is_some_and(|demotion| demotion.primary == cluster)
    }

    /// Returns the id of the cluster whose place this one has last taken; 0 for none.
    pub(crate) fn predecessor(&self) -> u64 {
        self.promotion.map_or(0, |promotion| promotion.from)
    }

    /// Returns what changes while a copier works.
    pub(crate) fn activity(&self) -> (u64, u64, Option<u64>) {
        (self.turn, self.cursor, self.loading)
    }
}

/// A repeated change has no effect, so the client retries the call as it does a read.
async fn call(cluster: &Remote, request: RoleRequest) -> Result<RoleState, Error> {
    Box::pin(internal::call(cluster, "/setstone.standby.v1.Standby/Role", false, request)).await
}

pub(crate) async fn read(cluster: &Remote) -> Result<RoleState, Error> {
    call(cluster, RoleRequest::default()).await
}

pub(crate) async fn read_with_ancestors(cluster: &Remote) -> Result<RoleState, Error> {
    call(cluster, RoleRequest { asks_ancestors: true, ..RoleRequest::default() }).await
}

/// Returns `None` for etcd, and below level 5.
pub(crate) async fn read_if_any(cluster: &Remote) -> Result<Option<RoleState>, Error> {
    match read(cluster).await {
        Err(Error::Remote { code, .. }) if code == tonic::Code::Unimplemented as i32 => Ok(None),
        state => state.map(Some),
    }
}

/// Returns whether a member of a standby, or one of its peers, has no room for writes below its quota.
pub(crate) async fn is_full(member: &Connection) -> Result<bool, Error> {
    let request = RoleRequest { asks_peers: true, ..RoleRequest::default() };
    match Box::pin(internal::ask_member(member, "/setstone.standby.v1.Standby/Role", request)).await {
        Ok(RoleState { full: Some(is_full), .. }) => return Ok(is_full),
        // Before 0.6.0, and below level 5, only etcd's status has the sizes.
        Ok(_) => {}
        Err(Error::Remote { code, .. }) if code == tonic::Code::Unimplemented as i32 => {}
        Err(error) => return Err(error),
    }
    let status: StatusResponse =
        Box::pin(internal::ask_member(member, "/etcdserverpb.Maintenance/Status", StatusRequest {})).await?;
    Ok((1..=status.db_size_in_use).contains(&status.db_size_quota))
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
