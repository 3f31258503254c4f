//! Details that only some tools need: the quota of a store, stale lists of members, and their peer URLs.

use std::time::Duration;

use futures::TryFutureExt as _;
use tonic::metadata::MetadataValue;

use super::failure::Kind;
use super::{Connection, attempt, timed, wire};
use crate::client::cluster::quota_use::{ROOM_HEADER, SURVEY_HEADER};
use crate::client::{Answer, Consistency, MemberInfo, Status};
use crate::error::Error;
use crate::identity::NodeId;
use crate::proto::etcdserverpb::{MemberListRequest, MemberUpdateRequest, StatusRequest};

impl Connection {
    /// Returns the status of the member, and the quota of its store in bytes.
    pub async fn status_and_quota(&self) -> Result<(Answer<Status>, i64), Error> {
        let Answer { header, value: (status, quota, _) } =
            self.with_token(self.timeout, |member, limit| member.quota_within(false, limit)).await?;
        Ok((Answer { header, value: status }, quota))
    }

    /// Returns the status, the quota, and the room that the member can make if it compacts near that quota.
    pub(in crate::client) async fn quota_within(
        mut self,
        surveys: bool,
        limit: Duration,
    ) -> Result<Answer<(Status, i64, Option<u64>)>, Error> {
        let (mut request, mut room) = (timed(StatusRequest {}, limit), None);
        if surveys {
            request.metadata_mut().insert(SURVEY_HEADER, MetadataValue::from_static("true"));
        }
        let call = self.maintenance.status(request).inspect_ok(|response| {
            room = response.metadata().get(ROOM_HEADER).and_then(|bytes| bytes.to_str().ok()?.parse().ok());
        });
        let mut response = attempt(Kind::Read, limit, &self.endpoint, call).await?;
        let (header, quota) = (response.header.take(), response.db_size_quota);
        Ok(wire::answer(header.as_ref(), (wire::status(response), quota, room)))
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
