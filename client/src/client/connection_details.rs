//! Details that only some tools need: the quota of a store, stale lists of members, and their peer URLs.

use std::time::Duration;

use futures::TryFutureExt as _;

use super::{Connection, attempt, timed};
use crate::client::failure::Kind;
use crate::client::quota_use::COMPACTS_HEADER;
use crate::client::{Answer, Consistency, MemberInfo, Status, wire};
use crate::error::Error;
use crate::identity::NodeId;
use crate::proto::etcdserverpb::{MemberListRequest, MemberUpdateRequest, StatusRequest};

impl Connection {
    /// Returns the status of the member, and the quota of its store in bytes.
    pub async fn status_and_quota(&self) -> Result<(Answer<Status>, i64), Error> {
        let Answer { header, value: (status, quota, _) } =
            self.with_token(self.timeout, Self::quota_within).await?;
        Ok((Answer { header, value: status }, quota))
    }

    /// Returns the status, the quota, and whether the member compacts near that quota.
    pub(in crate::client) async fn quota_within(
        mut self,
        limit: Duration,
    ) -> Result<Answer<(Status, i64, bool)>, Error> {
        let call = self.maintenance.status(timed(StatusRequest {}, limit));
        let mut compacts = false;
        let call = call.inspect_ok(|response| compacts = response.metadata().contains_key(COMPACTS_HEADER));
        let mut response = attempt(Kind::Read, limit, &self.endpoint, call).await?;
        let (header, quota) = (response.header.take(), response.db_size_quota);
        Ok(wire::answer(header.as_ref(), (wire::status(response), quota, compacts)))
    }

    pub(in crate::client) async fn members_with_within(
        mut self,
        consistency: Consistency,
        limit: Duration,
    ) -> Result<Answer<Vec<MemberInfo>>, Error> {
        let request = MemberListRequest { linearizable: consistency == Consistency::Linearizable };
        let call = self.cluster.member_list(timed(request, limit));
        let response = attempt(Kind::Read, limit, &self.endpoint, call).await?;
        Ok(wire::answer(response.header.as_ref(), wire::members(response.members)))
    }

    pub(in crate::client) async fn update_member_within(
        mut self,
        id: NodeId,
        peer_urls: Vec<String>,
        limit: Duration,
    ) -> Result<Answer<Vec<MemberInfo>>, Error> {
        let request = MemberUpdateRequest { id: id.0, peer_ur_ls: peer_urls };
        let call = self.cluster.member_update(timed(request, limit));
        let response = attempt(Kind::Write, limit, &self.endpoint, call).await?;
        Ok(wire::answer(response.header.as_ref(), wire::members(response.members)))
    }
}
