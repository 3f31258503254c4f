//! Names and numbers of the operations in commands, for the metrics. Pure.

use crate::metrics::{RequestKind, StoreMetrics};
use crate::mvcc::auth::AuthCommand;
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::{
    Command, OperationResult, Outcome, Put, Rejection, Reply, Request, Txn, TxnOp, TxnResult,
};
use crate::mvcc::lease::LeaseCommand;

/// Returns etcd's name of a request; `None` if etcd has no such request.
pub(in crate::raft) fn kind(command: &Command) -> Option<RequestKind> {
    Some(match command {
        Command::Put(_) => RequestKind::Put,
        Command::DeleteRange(_) => RequestKind::DeleteRange,
        Command::Txn(_) => RequestKind::Txn,
        Command::Compact(_) => RequestKind::Compaction,
        Command::Lease(LeaseCommand::Grant { .. }) => RequestKind::LeaseGrant,
        Command::Lease(LeaseCommand::Revoke { .. } | LeaseCommand::Expire { .. }) => RequestKind::LeaseRevoke,
        Command::Lease(LeaseCommand::Checkpoint { .. }) => RequestKind::LeaseCheckpoint,
        Command::Cluster(ClusterCommand::Alarm(_)) => RequestKind::Alarm,
        Command::Cluster(_)
        | Command::Restore(_)
        | Command::Limit(_)
        | Command::Auth(AuthCommand::Authenticate { .. }) => {
            return None;
        }
        Command::Auth(AuthCommand::Enable | AuthCommand::EnableWithRoot { .. }) => RequestKind::AuthEnable,
        Command::Auth(AuthCommand::Disable) => RequestKind::AuthDisable,
        Command::Auth(AuthCommand::UserAdd { .. }) => RequestKind::AuthUserAdd,
        Command::Auth(AuthCommand::UserDelete { .. }) => RequestKind::AuthUserDelete,
        Command::Auth(AuthCommand::UserChangePassword { .. }) => RequestKind::AuthUserChangePassword,
        Command::Auth(AuthCommand::UserGrantRole { .. }) => RequestKind::AuthUserGrantRole,
        Command::Auth(AuthCommand::UserRevokeRole { .. }) => RequestKind::AuthUserRevokeRole,
        Command::Auth(AuthCommand::RoleAdd { .. }) => RequestKind::AuthRoleAdd,
        Command::Auth(AuthCommand::RoleDelete { .. }) => RequestKind::AuthRoleDelete,
        Command::Auth(AuthCommand::RoleGrantPermission { .. }) => RequestKind::AuthRoleGrantPermission,
        Command::Auth(AuthCommand::RoleRevokePermission { .. }) => RequestKind::AuthRoleRevokePermission,
    })
}

/// Counts the operations of applied requests. `before` and `after` are the numbers of leases before and after
/// them.
pub(in crate::raft) fn count(
    metrics: &StoreMetrics,
    requests: &[Request],
    replies: &[Result<Reply, Rejection>],
    before: usize,
    after: usize,
) {
    let (mut operations, mut granted) = (Operations::default(), 0);
    for (request, reply) in requests.iter().zip(replies) {
        let Ok(reply) = reply else { continue };
        operations.add(&request.command, &reply.outcome);
        if let Outcome::Granted { ttl, .. } = reply.outcome {
            granted += 1;
            metrics.lease_seconds.observe(ttl as f64);
        }
    }
    operations.count(metrics);
    metrics.leases_granted.inc_by(granted as u64);
    metrics.leases_revoked.inc_by((before + granted).saturating_sub(after) as u64);
}

/// Numbers of operations that ran.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::raft) struct Operations {
    ranges: u64,
    puts: u64,
    put_bytes: usize,
    deletes: u64,
    txns: u64,
}

impl Operations {
    /// Returns the operations of a read-only transaction.
    pub(in crate::raft) fn of_txn(txn: &Txn, result: &TxnResult) -> Self {
        let mut operations = Self::default();
        operations.add_txn(txn, result);
        operations
    }

    /// Adds the operations of a command that was applied.
    fn add(&mut self, command: &Command, outcome: &Outcome) {
        match command {
            Command::Put(put) => self.add_put(put),
            Command::DeleteRange(_) => self.deletes += 1,
            Command::Txn(txn) => {
                if let Outcome::Txn(result) = outcome {
                    self.add_txn(txn, result);
                }
            }
            Command::Compact(_)
            | Command::Lease(_)
            | Command::Cluster(_)
            | Command::Auth(_)
            | Command::Limit(_)
            | Command::Restore(_) => {}
        }
    }

    /// Adds the operations of the branch that ran. As in etcd, a transaction counts if it has more than one.
    fn add_txn(&mut self, txn: &Txn, result: &TxnResult) {
        let before = self.all();
        let branch = if result.succeeded { &txn.success } else { &txn.failure };
        for (op, outcome) in branch.iter().zip(&result.outcomes) {
            match (op, outcome) {
                (TxnOp::Range(_), _) => self.ranges += 1,
                (TxnOp::Put(put), _) => self.add_put(put),
                (TxnOp::DeleteRange(_), _) => self.deletes += 1,
                (TxnOp::Txn(nested), OperationResult::Txn(result)) => {
                    let txns = self.txns;
                    self.add_txn(nested, result);
                    // Nested ones are a part of this transaction.
                    self.txns = txns;
                }
                (TxnOp::Txn(_), _) => {}
            }
        }
        self.txns += u64::from(self.all() - before > 1);
    }

    fn all(&self) -> u64 {
        self.ranges + self.puts + self.deletes
    }

    fn add_put(&mut self, put: &Put) {
        self.puts += 1;
        self.put_bytes += put.key.len() + put.value.len();
    }

    /// Adds these numbers to the metrics.
    pub(in crate::raft) fn count(self, metrics: &StoreMetrics) {
        metrics.ranges.inc_by(self.ranges);
        metrics.puts.inc_by(self.puts);
        metrics.put_bytes.inc_by(i64::try_from(self.put_bytes).unwrap_or(i64::MAX));
        metrics.deletes.inc_by(self.deletes);
        metrics.txns.inc_by(self.txns);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mvcc::command::{DeleteRange, Deleted, Range, RangeResult};

    fn put() -> Put {
        Put { key: "key".into(), value: "value".into(), ..Put::default() }
    }

    #[test]
    fn only_the_branch_that_ran_counts() {
        let nested =
            Txn { failure: vec![TxnOp::Range(Range::default()), TxnOp::Put(put())], ..Txn::default() };
        let txn = Txn {
            success: vec![TxnOp::DeleteRange(DeleteRange::default()), TxnOp::Txn(nested)],
            failure: vec![TxnOp::Put(put())],
            ..Txn::default()
        };
        let of = |succeeded, outcomes| TxnResult { succeeded, revision: 1, outcomes };
        let inner =
            of(false, vec![OperationResult::Range(RangeResult::default()), OperationResult::Put(None)]);
        let outcomes = vec![OperationResult::DeleteRange(Deleted::default()), OperationResult::Txn(inner)];
        let mut operations = Operations::default();
        operations.add_txn(&txn, &of(true, outcomes));
        assert_eq!(operations, Operations { ranges: 1, puts: 1, put_bytes: 8, deletes: 1, txns: 1 });
        operations.add_txn(&txn, &of(false, vec![OperationResult::Put(None)]));
        assert_eq!(operations, Operations { ranges: 1, puts: 2, put_bytes: 16, deletes: 1, txns: 1 });
    }
}
