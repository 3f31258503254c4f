//! Decides whether a command may run: by the permissions of its sender, by the alarms, and by whether the store
//! follows another one.
//!
//! Permissions are checked early, before a request costs anything, and again when the command is applied,
//! because they may have changed in between. Everything is permitted while authentication is disabled, and to
//! the member itself. Otherwise a request on keys must name a user and an auth revision that is not older than
//! the newest. The user's roles must permit every key that the request touches:
//! * each key of a range, and the keys of compares;
//! * both branches of a transaction, including nested transactions;
//! * reading of the previous pairs, if the request asks for them;
//! * writing of all keys attached to the lease that the request attaches a key to.
//!
//! The rules are those of etcd's `server/etcdserver/apply/auth.go`.

use crate::State;
use crate::auth::{Access, Auth, AuthCommand, By};
use crate::cluster_state::alarm::{AlarmKind, Alarms};
use crate::cluster_state::cluster::ClusterCommand;
use crate::cluster_state::conditions::ConditionChange;
use crate::cluster_state::role::Work;
use crate::command::{Command, DeleteRange, Put, Txn, TxnOp};
use crate::lease::LeaseCommand;
use crate::refusal::Refusal;
use crate::restore::{RestoreCommand, RestoreMode};

impl State {
    /// Returns the refusal of a command, if an alarm forbids it, or the following of another store.
    pub fn forbids(&self, command: &Command) -> Option<Refusal> {
        let follows = !self.role().permits(work(command));
        self.cluster.alarms.forbid(command).or(follows.then_some(Refusal::Following))
    }

    /// Checks that `by` may run a command. [`State::apply_entry`] calls this for every command.
    ///
    /// # Errors
    /// The reason for the refusal.
    pub fn may_apply(&self, by: By<'_>, command: &Command) -> Result<(), Refusal> {
        let auth = &self.auth;
        if auth.is_free(by) {
            return Ok(());
        }
        match command {
            Command::Put(put) => self.may_put(by, put),
            Command::DeleteRange(delete) => auth.may_delete(by, delete),
            Command::Txn(txn) => self.may_run_txn(by, txn),
            Command::Lease(LeaseCommand::Grant { .. }) => auth.is_somebody(by),
            Command::Lease(LeaseCommand::Revoke { id }) => self.may_keep_lease(by, *id),
            Command::Cluster(ClusterCommand::Condition(change, _)) => match **change {
                ConditionChange::Standby { .. } => auth.may_administer(by),
                // Members propose these themselves.
                ConditionChange::Adopt
                | ConditionChange::Fails(..)
                | ConditionChange::Works(_)
                | ConditionChange::BackupsOff
                | ConditionChange::Position(..)
                | ConditionChange::HoldLevel(_) => Ok(()),
            },
            // Members propose these themselves. `Authenticate` comes from a client that is not authenticated
            // yet.
            Command::Lease(LeaseCommand::Expire { .. } | LeaseCommand::Checkpoint { .. })
            | Command::Cluster(
                ClusterCommand::Marks(_)
                | ClusterCommand::Admit { .. }
                | ClusterCommand::Note(_)
                | ClusterCommand::RaiseLevel { .. }
                | ClusterCommand::Alarm(_)
                | ClusterCommand::Add(_)
                | ClusterCommand::Dismiss(_)
                | ClusterCommand::Expect { .. }
                | ClusterCommand::SetMemberIds(_)
                | ClusterCommand::BeginTimeline(_)
                | ClusterCommand::RaiseRevision(_),
            )
            | Command::Auth(AuthCommand::Authenticate { .. }) => Ok(()),
            // Members propose these themselves too. A request of a client names its user, and was checked
            // before.
            Command::Compact(_) | Command::Cluster(ClusterCommand::Resize(_)) if by.user.is_empty() => Ok(()),
            Command::Compact(_)
            | Command::Cluster(ClusterCommand::Resize(_))
            | Command::Auth(_)
            | Command::Limit(_)
            | Command::Restore(_) => auth.may_administer(by),
        }
    }

    fn may_put(&self, by: By<'_>, put: &Put) -> Result<(), Refusal> {
        self.auth.may_write(by, &put.key, &[])?;
        // Attaching a key to a lease allows the user to delete the lease's other keys with it.
        self.may_keep_lease(by, put.lease)?;
        if put.prev_kv { self.auth.may_read(by, &put.key, &[]) } else { Ok(()) }
    }

    /// Checks that `by` may run a transaction, whichever branch is taken.
    ///
    /// # Errors
    /// The reason for the refusal.
    pub fn may_run_txn(&self, by: By<'_>, txn: &Txn) -> Result<(), Refusal> {
        for compare in &txn.compares {
            self.auth.may_read(by, &compare.key, &compare.range_end)?;
        }
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                TxnOp::Range(range) => self.auth.may_read(by, &range.key, &range.range_end)?,
                TxnOp::Put(put) => self.may_put(by, put)?,
                TxnOp::DeleteRange(delete) => self.auth.may_delete(by, delete)?,
                TxnOp::Txn(nested) => self.may_run_txn(by, nested)?,
            }
        }
        Ok(())
    }

    /// Checks that `by` may renew or revoke a lease, or attach a key to it. This requires write permission
    /// for every attached key.
    ///
    /// # Errors
    /// The reason for the refusal.
    pub fn may_keep_lease(&self, by: By<'_>, lease: i64) -> Result<(), Refusal> {
        self.check_attached_keys(by, lease, Access::Write)
    }

    /// Checks that `by` may read every key that is attached to a lease.
    ///
    /// # Errors
    /// The reason for the refusal.
    pub fn may_see_lease(&self, by: By<'_>, lease: i64) -> Result<(), Refusal> {
        self.check_attached_keys(by, lease, Access::Read)
    }

    fn check_attached_keys(&self, by: By<'_>, lease: i64, access: Access) -> Result<(), Refusal> {
        if self.auth.may_administer(by).is_ok() {
            return Ok(());
        }
        let Some(lease) = self.leases.get(lease) else { return Ok(()) };
        lease.keys().try_for_each(|key| self.auth.may(by, access, key, &[]))
    }

    /// Checks that `by` may list the leases. This requires read permission for every key that is attached to
    /// any lease.
    ///
    /// # Errors
    /// The reason for the refusal.
    pub fn may_see_leases(&self, by: By<'_>) -> Result<(), Refusal> {
        if self.auth.may_administer(by).is_ok() {
            return Ok(());
        }
        self.leases.iter().try_for_each(|(id, _)| self.may_see_lease(by, id))
    }
}

/// Returns what a command does. A duty changes the state only by commands, so this also decides in which roles it acts.
fn work(command: &Command) -> Work {
    match command {
        Command::Auth(AuthCommand::Authenticate { .. })
        | Command::Restore(
            RestoreCommand::Begin { mode: RestoreMode::Follow(_), .. }
            | RestoreCommand::Piece { .. }
            | RestoreCommand::End { .. }
            | RestoreCommand::Abandon { .. }
            | RestoreCommand::Repeat(_)
            | RestoreCommand::Portion(_)
            | RestoreCommand::Role { .. }
            | RestoreCommand::Open { .. },
        )
        | Command::Cluster(
            ClusterCommand::Marks(_)
            | ClusterCommand::Admit { .. }
            | ClusterCommand::Resize(_)
            | ClusterCommand::Note(_)
            | ClusterCommand::RaiseLevel { .. }
            | ClusterCommand::RaiseRevision(_)
            | ClusterCommand::Alarm(_)
            | ClusterCommand::Add(_)
            | ClusterCommand::Dismiss(_)
            | ClusterCommand::Expect { .. }
            | ClusterCommand::BeginTimeline(_)
            | ClusterCommand::SetMemberIds(_)
            | ClusterCommand::Condition(..),
        ) => Work::Operate,
        Command::Restore(RestoreCommand::Begin {
            mode: RestoreMode::Rewrite | RestoreMode::Exact, ..
        })
        | Command::Put(_)
        | Command::DeleteRange(_)
        | Command::Txn(_)
        | Command::Compact(_)
        | Command::Lease(_)
        | Command::Limit(_)
        | Command::Auth(_) => Work::Write,
    }
}

impl Auth {
    fn may_delete(&self, by: By<'_>, delete: &DeleteRange) -> Result<(), Refusal> {
        self.may_write(by, &delete.key, &delete.range_end)?;
        if delete.prev_kv { self.may_read(by, &delete.key, &delete.range_end) } else { Ok(()) }
    }
}

impl Alarms {
    /// Returns the refusal of a command, if the alarms forbid it. The rules are those of etcd's appliers:
    /// CORRUPT refuses every command that reads or changes keys and leases, NOSPACE refuses commands that
    /// grow the store.
    pub(crate) fn forbid(&self, command: &Command) -> Option<Refusal> {
        if self.is_empty() {
            return None;
        }
        let of_keys = match command {
            // A restore makes the stores of all members equal, and the new content may have room.
            Command::Restore(RestoreCommand::Begin { .. } | RestoreCommand::Piece { .. })
                if !self.full_volumes().is_empty() =>
            {
                return Some(Refusal::NoSpace);
            }
            // A portion brings the compaction that makes room, so only a full volume stops it.
            Command::Restore(RestoreCommand::Portion(_)) if self.full_volumes().is_empty() => {
                return self.stop_all().then_some(Refusal::Corrupt);
            }
            Command::Restore(RestoreCommand::Repeat(_) | RestoreCommand::Portion(_)) => true,
            Command::Lease(LeaseCommand::Checkpoint { .. })
            | Command::Cluster(_)
            | Command::Auth(_)
            | Command::Limit(_)
            | Command::Restore(_) => false,
            Command::Put(_)
            | Command::DeleteRange(_)
            | Command::Txn(_)
            | Command::Compact(_)
            | Command::Lease(_) => true,
        };
        if of_keys && self.stop_all() {
            return Some(Refusal::Corrupt);
        }
        (command.cost() > 0 && self.is_raised(AlarmKind::NoSpace)).then_some(Refusal::NoSpace)
    }
}
