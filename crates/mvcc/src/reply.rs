//! Replies to commands. This module contains values only.

/// Result of one operation of a transaction.
pub use setstone_types::mvcc::command::Outcome as OperationResult;
pub use setstone_types::mvcc::command::{Deleted, RangeResult, Rejection, TxnResult};
use setstone_types::mvcc::{KeyValue, alarm::Alarm};

use crate::identity::NodeId;

/// Reply to one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// Revision of the store after the request.
    pub revision: i64,
    pub outcome: Outcome,
}

/// Result of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The previous pair, if the put asked for it.
    Put(Option<KeyValue>),
    DeleteRange(Deleted),
    Txn(TxnResult),
    Compact,
    /// The id of a new lease, and its time to live in seconds.
    Granted {
        id: i64,
        ttl: i64,
    },
    /// Result of a lease command that returns no value.
    Lease,
    /// Remaining time of a lease. The leader answers this from memory, without the log.
    Lifetime(Lifetime),
    /// Result of a cluster command that returns no value, of a step of a restore, or of a change of limits.
    Cluster,
    /// The alarm that was raised or disarmed. Empty if the alarm to disarm was not raised.
    Alarms(Vec<Alarm>),
    /// The id of an admitted disk. `None` if the same entry admitted another disk of the ordinal, if the ordinal may not
    /// join, or if the member could not be added.
    Admitted(Option<NodeId>),
    /// Result of an auth command that returns no value.
    Auth,
    /// A token, and the auth revision at which it was issued. It is empty for a JWT, which is not issued through the log.
    Authenticated {
        token: String,
        revision: u64,
    },
}

/// Remaining time of a lease, as known to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifetime {
    /// Remaining whole seconds; -1 if the lease does not exist.
    pub ttl: i64,
    /// Time to live in seconds, as granted; 0 if the lease does not exist.
    pub granted: i64,
}

impl Lifetime {
    /// Value for a lease that does not exist.
    pub const UNKNOWN: Self = Self { ttl: -1, granted: 0 };
}
