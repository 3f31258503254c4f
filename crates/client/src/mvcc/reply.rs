//! Results of commands. This module contains values only.

use super::KeyValue;
use super::alarm::Alarm;
use crate::identity::NodeId;

/// Result of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Result of [`Put`](super::command::Put): the previous pair, if requested.
    Put(Option<KeyValue>),
    /// Result of [`DeleteRange`](super::command::DeleteRange).
    DeleteRange(Deleted),
    /// Result of [`Range`](super::command::Range) inside a transaction.
    Range(RangeResult),
    /// Result of [`Txn`](super::command::Txn).
    Txn(TxnResult),
    /// Result of [`Compact`](super::command::Compact).
    Compact,
    /// Result of a lease grant.
    Granted {
        /// Id of the lease.
        id: i64,
        /// Time to live in seconds.
        ttl: i64,
    },
    /// Result of a lease command that returns no value.
    Lease,
    /// Remaining time of a lease. The leader answers this from memory, without the log.
    Lifetime(Lifetime),
    /// Result of a cluster command that returns no value.
    Cluster,
    /// Result of an alarm command: the alarm that was raised or disarmed. Empty if the alarm to disarm was
    /// not raised.
    Alarms(Vec<Alarm>),
    /// Result of an admission: the disk's id. `None` if the same entry admitted another disk of the ordinal,
    /// if the ordinal may not join, or if the member could not be added.
    Admitted(Option<NodeId>),
    /// Result of an auth command that returns no value.
    Auth,
    /// Result of an authentication.
    Authenticated {
        /// The token. Empty for a JWT, which is not issued through the log.
        token: String,
        /// Auth revision at which the token was issued.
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

/// Result of a delete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deleted {
    /// Number of deleted keys.
    pub deleted: i64,
    /// The deleted pairs, if requested.
    pub previous: Vec<KeyValue>,
    /// Revision for the header of the response. In a transaction it is the revision after the delete, not
    /// after the whole transaction.
    pub revision: i64,
}

/// Result of a range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeResult {
    /// The pairs, sorted, filtered and limited.
    pub kvs: Vec<KeyValue>,
    /// Whether the limit omitted pairs.
    pub more: bool,
    /// Number of keys in the range, including those that limit and filters omitted.
    pub count: i64,
    /// Revision for the header of the response: the store's revision at the time of the read, not the
    /// requested one.
    pub revision: i64,
}

/// Result of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnResult {
    /// Whether all compares held.
    pub succeeded: bool,
    /// Revision after the transaction. Puts in the transaction report it in their headers.
    pub revision: i64,
    /// One result per operation that ran.
    pub outcomes: Vec<Outcome>,
}
