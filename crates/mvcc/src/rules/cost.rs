//! Estimate of how much a command grows the store, as etcd's quota counts it.

use crate::command::{Command, Put, Txn, TxnOp};
use crate::lease::LeaseCommand;
use crate::restore::{Change, Repeat, RestoreCommand};

/// Overhead of a pair in bytes, beside key and value: etcd's estimate.
const PAIR_BYTES: u64 = 256;
/// Size of a lease in bytes: etcd's estimate.
const LEASE_BYTES: u64 = 64;

impl Command {
    /// Returns an estimate of the bytes that the command adds to the store; 0 if it cannot add any. For a
    /// transaction the larger branch counts, because it is not known yet which one runs.
    pub fn cost(&self) -> u64 {
        match self {
            Self::Put(put) => put_cost(put),
            Self::Txn(txn) => txn_cost(txn),
            Self::Lease(LeaseCommand::Grant { .. }) => LEASE_BYTES,
            Self::Restore(RestoreCommand::Repeat(repeat)) => repeat_cost(repeat),
            Self::Restore(RestoreCommand::Portion(portion)) => repeat_cost(&portion.repeat),
            Self::DeleteRange(_)
            | Self::Compact(_)
            | Self::Lease(_)
            | Self::Cluster(_)
            | Self::Auth(_)
            | Self::Limit(_)
            // The member that takes the backup compares its size with the quota.
            | Self::Restore(_) => 0,
        }
    }
}

fn put_cost(put: &Put) -> u64 {
    PAIR_BYTES + put.key.len() as u64 + put.value.len() as u64
}

fn repeat_cost(repeat: &Repeat) -> u64 {
    let change = |change: &Change| PAIR_BYTES + change.key.len() as u64 + change.value.len() as u64;
    let puts = repeat.changes.iter().filter(|change| !change.tombstone);
    LEASE_BYTES * repeat.leases.len() as u64 + puts.map(change).sum::<u64>()
}

fn txn_cost(txn: &Txn) -> u64 {
    let branch = |ops: &[TxnOp]| ops.iter().map(op_cost).sum::<u64>();
    branch(&txn.success).max(branch(&txn.failure))
}

fn op_cost(op: &TxnOp) -> u64 {
    match op {
        TxnOp::Put(put) => put_cost(put),
        TxnOp::Txn(txn) => txn_cost(txn),
        TxnOp::Range(_) | TxnOp::DeleteRange(_) => 0,
    }
}
