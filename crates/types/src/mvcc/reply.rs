//! Results of commands. This module contains values only.

use super::KeyValue;

/// Result of one operation of a transaction.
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
