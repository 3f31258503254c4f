//! Commands in the log. This module contains values only.
//!
//! `api` builds commands, `raft` carries them through the log, and [`super::State`] applies them. `api`
//! checks limits before it proposes. `State` refuses only what depends on the state.

pub use setstone_types::mvcc::command::*;

use super::auth::{AuthCommand, By, Principal};
use super::cluster_state::cluster::ClusterCommand;
use super::key_index::prefix_limits::LimitCommand;
use super::lease::LeaseCommand;
pub use super::reply::{Lifetime, OperationResult, Outcome, Rejection, Reply};
use super::restore::RestoreCommand;

/// A command with its sender. Permissions are checked again when the command is applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Name of the user that sent the request. Empty while authentication is disabled, and for requests that
    /// members make themselves.
    pub user: String,
    /// Auth revision at which the sender's token was issued; 0 while authentication is disabled.
    pub auth_revision: u64,
    /// The command.
    pub command: Command,
}

impl Request {
    /// Returns a request without a user. While authentication is enabled, only requests that members make
    /// themselves are accepted without a user.
    pub fn anonymous(command: Command) -> Self {
        Self { user: String::new(), auth_revision: 0, command }
    }

    /// Returns a request of this user.
    pub fn of(identity: Principal, command: Command) -> Self {
        Self { user: identity.user, auth_revision: identity.revision, command }
    }

    /// Returns the sender.
    pub fn by(&self) -> By<'_> {
        By { user: &self.user, revision: self.auth_revision }
    }
}

/// Position of an entry in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogPosition {
    /// Term of the leader that created the entry.
    pub term: u64,
    /// Index of the entry.
    pub index: u64,
}

/// Operation of the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Writes one key.
    Put(Put),
    /// Deletes the keys of a range.
    DeleteRange(DeleteRange),
    /// Evaluates compares, then runs one of two lists of operations, atomically.
    Txn(Txn),
    /// Removes versions that a newer one at or below a revision has replaced.
    Compact(Compact),
    /// Grants or ends leases.
    Lease(LeaseCommand),
    /// Changes cluster state that is not a key.
    Cluster(ClusterCommand),
    /// Changes users, roles or permissions.
    Auth(AuthCommand),
    /// Replaces the content of the store by that of a backup, step by step.
    Restore(RestoreCommand),
    /// Sets or removes the limit of a prefix.
    Limit(LimitCommand),
}
