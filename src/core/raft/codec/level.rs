//! The level that a member needs to apply a command. No match here has a wildcard, so a new command does not
//! compile until it has a level.

use crate::core::identity::{Level, MEMBER_IDS_LEVEL};
use crate::core::limits;
use crate::core::mvcc::alarm::{Cause, QUARANTINE_LEVEL};
use crate::core::mvcc::auth::{AuthCommand, ROOT_USER_LEVEL};
use crate::core::mvcc::check;
use crate::core::mvcc::cluster::ClusterCommand;
use crate::core::mvcc::command::Command;
use crate::core::mvcc::conditions::CONDITIONS_LEVEL;
use crate::core::mvcc::lease::LeaseCommand;
use crate::core::mvcc::prefix_limits::LIMITS_LEVEL;
use crate::core::mvcc::restore::{RestoreCommand, RestoreItem};
use crate::core::mvcc::role::PURPOSE_LEVEL;
use crate::core::mvcc::timeline::TIMELINE_LEVEL;

/// Returns the lowest level whose members can apply `command`.
pub(crate) fn of(command: &Command) -> Level {
    match command {
        // A follower takes the answer from its own log, where it finds the request by its stamp.
        Command::Txn(txn) if check::nests_more_than(txn, limits::TXN_NESTING_OF_OLD_LEVELS) => Level::STAMPS,
        Command::Put(_)
        | Command::DeleteRange(_)
        | Command::Txn(_)
        | Command::Compact(_)
        | Command::Lease(
            LeaseCommand::Grant { .. }
            | LeaseCommand::Revoke { .. }
            | LeaseCommand::Expire { .. }
            | LeaseCommand::Checkpoint { .. },
        ) => Level::FIRST,
        Command::Cluster(command) => of_cluster(command),
        Command::Auth(command) => of_auth(command),
        Command::Limit(_) => LIMITS_LEVEL,
        Command::Restore(RestoreCommand::Piece { items, .. }) if items.iter().any(is_limit) => LIMITS_LEVEL,
        Command::Restore(RestoreCommand::Role { change, .. }) if change.records_purpose() => PURPOSE_LEVEL,
        Command::Restore(RestoreCommand::Portion(_) | RestoreCommand::Role { .. }) => CONDITIONS_LEVEL,
        Command::Restore(
            RestoreCommand::Begin { .. }
            | RestoreCommand::Piece { .. }
            | RestoreCommand::End { .. }
            | RestoreCommand::Abandon { .. }
            | RestoreCommand::Repeat(_)
            | RestoreCommand::Open { .. },
        ) => Level::RESTORE,
    }
}

fn is_limit(item: &RestoreItem) -> bool {
    matches!(item, RestoreItem::Limit(_))
}

/// Members of the first level take `RaiseLevel` for an ordinary event.
fn of_cluster(command: &ClusterCommand) -> Level {
    match command {
        ClusterCommand::Alarm(command) => match command.cause {
            Cause::Held | Cause::Disk => Level::FIRST,
            Cause::Quarantine => QUARANTINE_LEVEL,
        },
        ClusterCommand::SetMemberIds(_) => MEMBER_IDS_LEVEL,
        ClusterCommand::BeginTimeline(_) => TIMELINE_LEVEL,
        ClusterCommand::Condition(..) => CONDITIONS_LEVEL,
        ClusterCommand::Marks(_)
        | ClusterCommand::Admit { .. }
        | ClusterCommand::Resize(_)
        | ClusterCommand::Note(_)
        | ClusterCommand::RaiseLevel { .. }
        | ClusterCommand::RaiseRevision(_)
        | ClusterCommand::Add(_)
        | ClusterCommand::Dismiss(_)
        | ClusterCommand::Expect { .. } => Level::FIRST,
    }
}

fn of_auth(command: &AuthCommand) -> Level {
    match command {
        AuthCommand::EnableWithRoot { .. } => ROOT_USER_LEVEL,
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
        | AuthCommand::RoleRevokePermission { .. } => Level::FIRST,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::mvcc::prefix_limits::{Amount, Limit};

    #[test]
    fn a_piece_needs_the_level_of_limits_only_if_it_has_one() {
        let limit = Limit { prefix: "a/".into(), most: Amount { keys: 1, bytes: 0 } };
        let level =
            |item| of(&Command::Restore(RestoreCommand::Piece { id: 1, number: 0, items: vec![item] }));
        let items = [RestoreItem::Limit(limit), RestoreItem::Role("reader".into(), Vec::new())];
        assert_eq!(items.map(level), [LIMITS_LEVEL, Level::RESTORE]);
    }
}
