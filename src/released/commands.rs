//! The released commands and replies, and their conversions from and to those of the core.

use bytes::Bytes;
use setstone_client::mvcc::command::{Compact, DeleteRange, Outcome, Put, Refusal, Txn};

use super::newer::Newer;
use super::restore_commands::RestoreCommand;
use crate::core::error::Error;
use crate::core::identity::{Level, NodeId, Ordinal, OrdinalRange};
use crate::core::mvcc::alarm::Alarm;
use crate::core::mvcc::auth::{By, Permission, Principal};
use crate::core::mvcc::cluster::{Adding, ClusterEvent, Mark, TooManyPods};
use crate::core::mvcc::lease::Granted;

/// The core's types of the same names.
mod live {
    pub(super) use crate::core::mvcc::alarm::{AlarmCommand, Cause};
    pub(super) use crate::core::mvcc::auth::AuthCommand;
    pub(super) use crate::core::mvcc::cluster::ClusterCommand;
    pub(super) use crate::core::mvcc::command::{Command, Outcome, Rejection, Reply, Request};
    pub(super) use crate::core::mvcc::lease::LeaseCommand;
}

/// Defines released enums. The core's may have more variants.
macro_rules! frozen {
    ($($(#[$more:meta])* $name:ident {
        $($(#[$mark:meta])* $variant:ident $({ $($field:ident: $of_field:ty),* })? $(($one:ident: $of_one:ty))?,)*
    })*) => {$(
        #[derive(Clone, Debug, PartialEq, Eq)]
        $(#[$more])*
        pub enum $name { $($(#[$mark])* $variant $({ $($field: $of_field),* })? $(($of_one))?,)* }

        impl From<$name> for live::$name {
            fn from(released: $name) -> Self {
                match released {
                    $($name::$variant $({ $($field),* })? $(($one))? => Self::$variant $({ $($field),* })? $(($one.into()))?,)*
                }
            }
        }

        impl TryFrom<live::$name> for $name {
            type Error = Newer;

            #[allow(unreachable_patterns)]
            fn try_from(value: live::$name) -> Result<Self, Newer> {
                Ok(match value {
                    $(live::$name::$variant $({ $($field),* })? $(($one))? => Self::$variant $({ $($field),* })? $(($one.try_into()?))?,)*
                    _ => return Err(Newer),
                })
            }
        }
    )*};
}

frozen! {
    Command {
        Put(put: Put),
        DeleteRange(delete: DeleteRange),
        Txn(txn: Txn),
        Compact(compact: Compact),
        Lease(command: LeaseCommand),
        Cluster(command: ClusterCommand),
        Auth(command: AuthCommand),
        Restore(command: RestoreCommand),
    }
    LeaseCommand {
        Grant { id: i64, ttl: i64 },
        Revoke { id: i64 },
        Expire { term: u64, leases: Vec<(i64, Granted)> },
        Checkpoint { term: u64, remaining: Vec<(i64, Granted, i64)> },
    }
    ClusterCommand {
        Marks(marks: Vec<(NodeId, Mark)>),
        Admit { ordinal: Ordinal, nonce: u64 },
        Resize(range: OrdinalRange),
        Note(event: ClusterEvent),
        RaiseLevel { level: Level, event: ClusterEvent },
        RaiseRevision(by: u32),
        Alarm(command: AlarmCommand),
        Add(adding: Adding),
        Dismiss(ordinal: Ordinal),
        Expect { ordinal: Ordinal, peer_urls: Vec<String> },
    }
    AuthCommand {
        Enable,
        Disable,
        Authenticate { name: String, token: String, revision: u64 },
        UserAdd { name: String, password: Option<Bytes> },
        UserDelete { name: String },
        UserChangePassword { name: String, password: Bytes },
        UserGrantRole { name: String, role: String },
        UserRevokeRole { name: String, role: String },
        RoleAdd { name: String },
        RoleDelete { name: String },
        RoleGrantPermission { name: String, permission: Permission },
        RoleRevokePermission { name: String, key: Bytes, range_end: Bytes },
    }
    #[derive(Copy, Default, PartialOrd, Ord)]
    #[repr(u8)]
    Cause {
        #[default]
        Held,
        Disk,
    }
}

impl Command {
    pub fn cost(&self) -> u64 {
        live::Command::from(self.clone()).cost()
    }
}

impl ClusterCommand {
    pub fn resize(size: u32) -> Result<Self, TooManyPods> {
        live::ClusterCommand::resize(size)?;
        Ok(Self::Resize(OrdinalRange { start: 0, size: size as u16 }))
    }
}

impl Cause {
    pub fn from_number(number: u32) -> Option<Self> {
        live::Cause::from_number(number)?.try_into().ok()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AlarmCommand {
    pub alarm: Alarm,
    pub cause: Cause,
    pub raised: bool,
}

impl From<AlarmCommand> for live::AlarmCommand {
    fn from(AlarmCommand { alarm, cause, raised }: AlarmCommand) -> Self {
        Self { alarm, cause: cause.into(), raised }
    }
}

impl TryFrom<live::AlarmCommand> for AlarmCommand {
    type Error = Newer;

    fn try_from(command: live::AlarmCommand) -> Result<Self, Newer> {
        Ok(Self { alarm: command.alarm, cause: command.cause.try_into()?, raised: command.raised })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub user: String,
    pub auth_revision: u64,
    pub command: Command,
}

impl Request {
    pub fn anonymous(command: Command) -> Self {
        Self::of(Principal::ANONYMOUS, command)
    }

    pub fn of(identity: Principal, command: Command) -> Self {
        Self { user: identity.user, auth_revision: identity.revision, command }
    }

    pub fn by(&self) -> By<'_> {
        By { user: &self.user, revision: self.auth_revision }
    }
}

impl From<Request> for live::Request {
    fn from(Request { user, auth_revision, command }: Request) -> Self {
        Self::of(Principal { user, revision: auth_revision }, command.into())
    }
}

impl TryFrom<live::Request> for Request {
    type Error = Newer;

    fn try_from(request: live::Request) -> Result<Self, Newer> {
        Ok(Self {
            user: request.user,
            auth_revision: request.auth_revision,
            command: request.command.try_into()?,
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    pub revision: i64,
    pub outcome: Outcome,
}

/// Converts the outcome of a released command, which the released type can hold.
#[allow(unreachable_patterns, clippy::match_wildcard_for_single_variants)]
pub(super) fn released_outcome(outcome: live::Outcome) -> Outcome {
    match outcome {
        live::Outcome::Put(previous) => Outcome::Put(previous),
        live::Outcome::DeleteRange(deleted) => Outcome::DeleteRange(deleted),
        live::Outcome::Txn(txn) => Outcome::Txn(txn),
        live::Outcome::Compact => Outcome::Compact,
        live::Outcome::Granted { id, ttl } => Outcome::Granted { id, ttl },
        live::Outcome::Lease => Outcome::Lease,
        live::Outcome::Lifetime(lifetime) => Outcome::Lifetime(lifetime),
        live::Outcome::Alarms(alarms) => Outcome::Alarms(alarms),
        live::Outcome::Admitted(id) => Outcome::Admitted(id),
        live::Outcome::Auth => Outcome::Auth,
        live::Outcome::Authenticated { token, revision } => Outcome::Authenticated { token, revision },
        _ => Outcome::Cluster,
    }
}

pub(super) fn released_reply(reply: live::Reply) -> Reply {
    Reply { revision: reply.revision, outcome: released_outcome(reply.outcome) }
}

/// Converts the replies of a log entry. The releases wrote `Unreadable` for a request without a reply.
pub(super) fn released_replies(
    replies: Vec<Result<live::Reply, live::Rejection>>,
) -> Vec<Result<Reply, Refusal>> {
    let refusal = |rejection| {
        if let live::Rejection::Refused(refusal) = rejection { refusal } else { Refusal::Unreadable }
    };
    replies.into_iter().map(|reply| reply.map(released_reply).map_err(refusal)).collect()
}

/// Converts the reply of a program's own store.
pub(super) fn live_reply(reply: Reply) -> Result<live::Reply, Error> {
    let outcome = match reply.outcome {
        Outcome::Put(previous) => live::Outcome::Put(previous),
        Outcome::DeleteRange(deleted) => live::Outcome::DeleteRange(deleted),
        Outcome::Txn(txn) => live::Outcome::Txn(txn),
        Outcome::Compact => live::Outcome::Compact,
        Outcome::Granted { id, ttl } => live::Outcome::Granted { id, ttl },
        Outcome::Lease => live::Outcome::Lease,
        Outcome::Lifetime(lifetime) => live::Outcome::Lifetime(lifetime),
        Outcome::Cluster => live::Outcome::Cluster,
        Outcome::Alarms(alarms) => live::Outcome::Alarms(alarms),
        Outcome::Admitted(id) => live::Outcome::Admitted(id),
        Outcome::Auth => live::Outcome::Auth,
        Outcome::Authenticated { token, revision } => live::Outcome::Authenticated { token, revision },
        Outcome::Range(_) => {
            return Err(Error::OutcomeUnknown("the store answered a write with a range".into()));
        }
    };
    Ok(live::Reply { revision: reply.revision, outcome })
}
