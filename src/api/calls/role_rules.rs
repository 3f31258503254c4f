//! Which methods a demoted cluster refuses, and with which text. The state machine enforces the roles; here, the client
//! learns where the primary is. The tables do not compile while a method is missing.

use super::permission::{self, Caller, Rule};
use crate::api::context::Context;
use crate::api::wire::method_list::{Streaming, Unary};
use crate::api::wire::texts;
use crate::error::Reason;
use crate::mvcc::command::Refusal;
use crate::mvcc::role::{Role, Work, describe};
use crate::transport::Failure;
use crate::transport::unread::Answers;

/// Returns the least that a call of `method` does.
pub(in crate::api) fn work(method: Unary) -> Work {
    match method {
        Unary::Range
        | Unary::Txn
        | Unary::Leader
        | Unary::LeaseTimeToLive
        | Unary::LeaseLeases
        | Unary::Times
        | Unary::Usage => Work::Read,
        Unary::Put
        | Unary::DeleteRange
        | Unary::Compact
        | Unary::LeaseGrant
        | Unary::LeaseRevoke
        | Unary::Lock
        | Unary::Unlock
        | Unary::Campaign
        | Unary::Proclaim
        | Unary::Resign
        | Unary::SetLimit
        | Unary::RemoveLimit
        | Unary::AuthEnable
        | Unary::AuthDisable
        | Unary::UserAdd
        | Unary::UserDelete
        | Unary::UserChangePassword
        | Unary::UserGrantRole
        | Unary::UserRevokeRole
        | Unary::RoleAdd
        | Unary::RoleDelete
        | Unary::RoleGrantPermission
        | Unary::RoleRevokePermission => Work::Write,
        Unary::MemberAdd
        | Unary::MemberRemove
        | Unary::MemberUpdate
        | Unary::MemberList
        | Unary::MemberPromote
        | Unary::Status
        | Unary::HashKv
        | Unary::MoveLeader
        | Unary::Alarm
        | Unary::Defragment
        | Unary::Hash
        | Unary::Downgrade
        | Unary::Resize
        | Unary::Events
        | Unary::Version
        | Unary::Follow
        | Unary::Member
        | Unary::Standby
        | Unary::Role
        | Unary::Apply
        | Unary::Load
        | Unary::ListLimits
        | Unary::AuthStatus
        | Unary::Authenticate
        | Unary::UserGet
        | Unary::UserList
        | Unary::RoleGet
        | Unary::RoleList => Work::Operate,
    }
}

pub(in crate::api) fn work_of_stream(method: Streaming) -> Work {
    match method {
        Streaming::Watch | Streaming::RangeStream | Streaming::Observe => Work::Read,
        Streaming::KeepAlive => Work::Write,
        Streaming::Snapshot | Streaming::Restore | Streaming::Feed => Work::Operate,
    }
}

/// Refuses work that a demoted cluster does not do.
pub(in crate::api) async fn admit(api: &Context, caller: &Caller, work: Work) -> Result<(), Failure> {
    if !api.store.is_demoted() || Role::Demoted.permits(work) {
        return Ok(());
    }
    // Boxed, because it would enlarge the future of every call.
    Box::pin(async {
        // This member may not know yet that the demotion has ended.
        api.store.barrier().await.map_err(|error| texts::failure(&error))?;
        permission::admit(api, Rule::User, caller).await?;
        demoted(api).map_or(Ok(()), Err)
    })
    .await
}

/// Makes a client connect anew if the cluster's role has refused its call: its address may lead to the primary by now.
pub(in crate::api) fn redirect(answers: &Answers, failure: &Failure) {
    if let Some(visitor) = answers.visitor()
        && failure.reason == Reason::Refused(Refusal::Following)
    {
        visitor.reconnection.request();
    }
}

/// Returns the refusal of the cluster, if it is demoted.
pub(in crate::api) fn demoted(api: &Context) -> Option<Failure> {
    let mut primary = None;
    api.store.look(&mut |state| primary = state.demotion().map(|it| describe(it.primary, &it.address)));
    // Released clients recognize the refusal by the end of its text.
    let Failure { code, text, reason } = texts::refusal(Refusal::Following);
    let text = format!(
        "etcdserver: the primary is now {}. This cluster was demoted, and serves no keys until it follows: {text}",
        primary?
    );
    Some(Failure::new(code, text).because(reason))
}
