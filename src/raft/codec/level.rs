//! The level that a member needs to apply a command. No match here has a wildcard, so a new command does not
//! compile until it has a level.

use crate::identity::{FLOOR_LEVEL, Level};
use crate::mvcc::auth::{AuthCommand, ROOT_USER_LEVEL};
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::Command;
use crate::mvcc::conditions::{ConditionChange, POSITIONS_LEVEL};
use crate::mvcc::lease::LeaseCommand;
use crate::mvcc::prefix_limits::{LIMIT_NAMES_LEVEL, LimitCommand};
use crate::mvcc::restore::RestoreCommand;
use crate::mvcc::role::PURPOSE_LEVEL;

/// Returns the lowest level at which members write `command`.
pub(crate) fn of(command: &Command) -> Level {
    match command {
        Command::Auth(AuthCommand::EnableWithRoot { .. }) => ROOT_USER_LEVEL,
        Command::Limit(LimitCommand::Set(limit)) if !limit.name.is_empty() => LIMIT_NAMES_LEVEL,
        Command::Restore(RestoreCommand::Role { change, .. }) if change.records_purpose() => PURPOSE_LEVEL,
        Command::Cluster(ClusterCommand::Condition(change, _))
            if matches!(**change, ConditionChange::Position(..)) =>
        {
            POSITIONS_LEVEL
        }
        Command::Put(_)
        | Command::DeleteRange(_)
        | Command::Txn(_)
        | Command::Compact(_)
        | Command::Limit(_)
        | Command::Lease(
            LeaseCommand::Grant { .. }
            | LeaseCommand::Revoke { .. }
            | LeaseCommand::Expire { .. }
            | LeaseCommand::Checkpoint { .. },
        )
        | Command::Restore(
            RestoreCommand::Begin { .. }
            | RestoreCommand::Piece { .. }
            | RestoreCommand::End { .. }
            | RestoreCommand::Abandon { .. }
            | RestoreCommand::Repeat(_)
            | RestoreCommand::Open { .. }
            | RestoreCommand::Portion(_)
            | RestoreCommand::Role { .. },
        )
        | Command::Cluster(
            ClusterCommand::Alarm(_)
            | ClusterCommand::SetMemberIds(_)
            | ClusterCommand::BeginTimeline(_)
            | ClusterCommand::Condition(..)
            | ClusterCommand::Marks(_)
            | ClusterCommand::Admit { .. }
            | ClusterCommand::Resize(_)
            | ClusterCommand::Note(_)
            | ClusterCommand::RaiseLevel { .. }
            | ClusterCommand::RaiseRevision(_)
            | ClusterCommand::Add(_)
            | ClusterCommand::Dismiss(_)
            | ClusterCommand::Expect { .. },
        )
        | Command::Auth(
            AuthCommand::Enable
            | AuthCommand::Disable
            | AuthCommand::Authenticate { .. }
            | AuthCommand::UserAdd { .. }
            | AuthCommand::UserDelete { .. }
            | AuthCommand::UserChangePassword { .. }
            | AuthCommand::UserGrantRole { .. }
            | AuthCommand::UserRevokeRole { .. }
            | AuthCommand::RoleAdd { .. }
            | AuthCommand::RoleDelete { .. }
            | AuthCommand::RoleGrantPermission { .. }
            | AuthCommand::RoleRevokePermission { .. },
        ) => FLOOR_LEVEL,
    }
}
