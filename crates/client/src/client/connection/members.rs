//! Changes of the members, through one of them.

use std::time::Duration;

use super::failure::Kind;
use super::{Connection, attempt, timed, wire};
use crate::client::{Answer, MemberChange, MemberInfo};
use crate::error::Error;
use crate::identity::NodeId;
use crate::proto::etcdserverpb::{
    MemberAddRequest, MemberPromoteRequest, MemberRemoveRequest, MoveLeaderRequest,
};

impl Connection {
    pub(in crate::client) async fn change_members_within(
        self,
        change: MemberChange,
        limit: Duration,
    ) -> Result<Answer<Vec<MemberInfo>>, Error> {
        match change {
            MemberChange::Add { peer_urls, is_learner } => {
                self.add_member_within(peer_urls, is_learner, limit).await
            }
            MemberChange::Promote(id) => self.promote_member_within(id, limit).await,
            MemberChange::Remove(id) => self.remove_member_within(id, limit).await,
        }
    }

    async fn add_member_within(
        mut self,
        peer_urls: Vec<String>,
        is_learner: bool,
        limit: Duration,
    ) -> Result<Answer<Vec<MemberInfo>>, Error> {
        let request = timed(MemberAddRequest { peer_ur_ls: peer_urls, is_learner }, limit);
        let call = self.cluster.member_add(request);
        let response = attempt(Kind::Write, limit, &self.endpoint, call).await?;
        Ok(wire::answer(response.header.as_ref(), wire::members(response.members)))
    }

    pub(in crate::client) async fn remove_member_within(
        mut self,
        id: NodeId,
        limit: Duration,
    ) -> Result<Answer<Vec<MemberInfo>>, Error> {
        let request = timed(MemberRemoveRequest { id: id.0 }, limit);
        let call = self.cluster.member_remove(request);
        let response = attempt(Kind::Write, limit, &self.endpoint, call).await?;
        Ok(wire::answer(response.header.as_ref(), wire::members(response.members)))
    }

    pub(in crate::client) async fn promote_member_within(
        mut self,
        id: NodeId,
        limit: Duration,
    ) -> Result<Answer<Vec<MemberInfo>>, Error> {
        let request = timed(MemberPromoteRequest { id: id.0 }, limit);
        let call = self.cluster.member_promote(request);
        let response = attempt(Kind::Write, limit, &self.endpoint, call).await?;
        Ok(wire::answer(response.header.as_ref(), wire::members(response.members)))
    }

    /// Removes a member, like [`Remote::remove_member`](crate::client::Remote::remove_member), through this endpoint.
    pub async fn remove_member(&self, id: NodeId) -> Result<Answer<Vec<MemberInfo>>, Error> {
        self.with_token(self.timeout, |on, limit| on.remove_member_within(id, limit)).await
    }

    /// Promotes a learner, like [`Remote::promote_member`](crate::client::Remote::promote_member), through this endpoint.
    pub async fn promote_member(&self, id: NodeId) -> Result<Answer<Vec<MemberInfo>>, Error> {
        self.with_token(self.timeout, |on, limit| on.promote_member_within(id, limit)).await
    }

    /// Transfers leadership to a voter. Only the leader's endpoint accepts this.
    pub async fn move_leader(&self, to: NodeId) -> Result<Answer<()>, Error> {
        self.with_token(self.timeout, |on, limit| on.move_leader_within(to, limit)).await
    }

    async fn move_leader_within(mut self, to: NodeId, limit: Duration) -> Result<Answer<()>, Error> {
        let request = timed(MoveLeaderRequest { target_id: to.0 }, limit);
        let call = self.maintenance.move_leader(request);
        let response = attempt(Kind::Write, limit, &self.endpoint, call).await?;
        Ok(wire::answer(response.header.as_ref(), ()))
    }
}
