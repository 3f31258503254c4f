//! What each method requires of its caller. The tables do not compile while a method is missing.

use crate::api::wire::method_list::{Streaming, Unary};

/// What a method requires of its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::api) enum Rule {
    /// Nothing. The token is not checked.
    Unchecked,
    /// Nothing, but a token that is sent must be valid.
    ValidToken,
    /// An authenticated user.
    User,
    /// A user with the role `root`.
    Root,
    /// Checked by the method itself: permission for keys, or for a user or role.
    ByMethod,
}

/// Returns what `method` requires. The rules are etcd's. Setstone's own methods are about members, so they
/// require what etcd's methods about members do.
pub(in crate::api) fn rule(method: Unary) -> Rule {
    match method {
        Unary::Authenticate => Rule::Unchecked,
        Unary::AuthStatus => Rule::ValidToken,
        Unary::LeaseGrant
        | Unary::LeaseRevoke
        | Unary::LeaseTimeToLive
        | Unary::LeaseLeases
        | Unary::MemberList
        | Unary::Alarm
        | Unary::Status
        | Unary::Usage
        | Unary::Times
        | Unary::Member
        | Unary::Version => Rule::User,
        Unary::Range
        | Unary::Put
        | Unary::DeleteRange
        | Unary::Txn
        | Unary::Lock
        | Unary::Unlock
        | Unary::Campaign
        | Unary::Proclaim
        | Unary::Leader
        | Unary::Resign
        | Unary::UserGet
        | Unary::RoleGet => Rule::ByMethod,
        Unary::Compact
        | Unary::MemberAdd
        | Unary::MemberRemove
        | Unary::MemberUpdate
        | Unary::MemberPromote
        | Unary::Defragment
        | Unary::Hash
        | Unary::HashKv
        | Unary::Downgrade
        | Unary::MoveLeader
        | Unary::Resize
        | Unary::Events
        | Unary::Follow
        | Unary::Standby
        | Unary::Role
        | Unary::Apply
        | Unary::Load
        | Unary::SetLimit
        | Unary::RemoveLimit
        | Unary::ListLimits
        | Unary::AuthEnable
        | Unary::AuthDisable
        | Unary::UserAdd
        | Unary::UserList
        | Unary::UserDelete
        | Unary::UserChangePassword
        | Unary::UserGrantRole
        | Unary::UserRevokeRole
        | Unary::RoleAdd
        | Unary::RoleList
        | Unary::RoleDelete
        | Unary::RoleGrantPermission
        | Unary::RoleRevokePermission => Rule::Root,
    }
}

/// Returns what a streaming method requires at its start.
pub(in crate::api) fn rule_of_stream(method: Streaming) -> Rule {
    match method {
        Streaming::Watch | Streaming::KeepAlive | Streaming::RangeStream | Streaming::Observe => {
            Rule::ByMethod
        }
        Streaming::Snapshot | Streaming::Restore | Streaming::Feed => Rule::Root,
    }
}

/// Returns whether `method` only shows something, without a check of its own. Its rule must then also hold after it
/// has read.
pub(in crate::api) fn only_shows(method: Unary) -> bool {
    matches!(
        method,
        Unary::LeaseTimeToLive
            | Unary::MemberList
            | Unary::Status
            | Unary::Version
            | Unary::Events
            | Unary::Hash
            | Unary::HashKv
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_that_changes_the_cluster_or_its_users_is_left_to_all() {
        for method in [
            Unary::AuthEnable,
            Unary::AuthDisable,
            Unary::UserAdd,
            Unary::RoleGrantPermission,
            Unary::MemberRemove,
            Unary::MoveLeader,
            Unary::Compact,
            Unary::Resize,
            Unary::Follow,
            Unary::Standby,
            Unary::Role,
            Unary::Apply,
            Unary::SetLimit,
            Unary::RemoveLimit,
        ] {
            assert_eq!(rule(method), Rule::Root, "{method:?}");
        }
        assert_eq!(rule(Unary::Authenticate), Rule::Unchecked);
    }
}
