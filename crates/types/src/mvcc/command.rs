//! Requests to the state machine. This module contains values only.

use bytes::Bytes;

pub use super::refusal::{Refusal, Rejection};
pub use super::reply::{Deleted, Outcome, RangeResult, TxnResult};

/// Write of one key. The fields are those of etcd's `PutRequest`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Put {
    /// The key; never empty.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// Lease to attach the key to, or 0.
    pub lease: i64,
    /// Whether to return the previous pair.
    pub prev_kv: bool,
    /// Whether to keep the current value of the key.
    pub ignore_value: bool,
    /// Whether to keep the current lease of the key.
    pub ignore_lease: bool,
}

/// Deletion of every key in `[key, range_end)`. The fields are those of etcd's `DeleteRangeRequest`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteRange {
    /// First key; never empty.
    pub key: Bytes,
    /// End of the range. Empty: `key` alone. `"\0"`: every key from `key` on. Otherwise the first key after
    /// the range.
    pub range_end: Bytes,
    /// Whether to return the deleted pairs.
    pub prev_kv: bool,
}

/// Read of every key in `[key, range_end)`. The fields are those of etcd's `RangeRequest`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Range {
    /// First key; never empty.
    pub key: Bytes,
    /// End of the range, as in [`DeleteRange::range_end`].
    pub range_end: Bytes,
    /// Maximum number of pairs to return, after filters and sorting; 0 or less for no limit.
    pub limit: i64,
    /// Revision to read at; 0 or less for the newest.
    pub revision: i64,
    /// Order of the returned pairs.
    pub sort_order: SortOrder,
    /// Field that the pairs are sorted by.
    pub sort_target: SortTarget,
    /// Whether to omit the values.
    pub keys_only: bool,
    /// Whether to return only the number of keys.
    pub count_only: bool,
    /// Lowest mod revision of returned pairs; 0 for no filter.
    pub min_mod_revision: i64,
    /// Highest mod revision of returned pairs; 0 for no filter.
    pub max_mod_revision: i64,
    /// Lowest create revision of returned pairs; 0 for no filter.
    pub min_create_revision: i64,
    /// Highest create revision of returned pairs; 0 for no filter.
    pub max_create_revision: i64,
}

/// Order of the pairs that a range returns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortOrder {
    /// By key, or ascending if the sort target is not the key.
    #[default]
    None,
    /// Lowest first.
    Ascend,
    /// Highest first.
    Descend,
}

/// Field by which the pairs of a range are sorted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortTarget {
    /// The key.
    #[default]
    Key,
    /// The version.
    Version,
    /// The create revision.
    Create,
    /// The mod revision.
    Mod,
    /// The value.
    Value,
}

/// Transaction: evaluates `compares`, then runs `success` or `failure`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    /// Conditions that must all hold for `success` to run.
    pub compares: Vec<Compare>,
    /// Operations to run if all conditions hold.
    pub success: Vec<TxnOp>,
    /// Operations to run otherwise.
    pub failure: Vec<TxnOp>,
}

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnOp {
    /// Reads a range.
    Range(Range),
    /// Writes a key.
    Put(Put),
    /// Deletes a range.
    DeleteRange(DeleteRange),
    /// Runs a nested transaction.
    Txn(Txn),
}

impl From<Txn> for TxnOp {
    fn from(txn: Txn) -> Self {
        Self::Txn(txn)
    }
}

impl From<Put> for TxnOp {
    fn from(put: Put) -> Self {
        Self::Put(put)
    }
}

impl From<Range> for TxnOp {
    fn from(range: Range) -> Self {
        Self::Range(range)
    }
}

impl From<DeleteRange> for TxnOp {
    fn from(delete: DeleteRange) -> Self {
        Self::DeleteRange(delete)
    }
}

/// Condition on every key in `[key, range_end)`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    /// First key; never empty.
    pub key: Bytes,
    /// End of the range, as in [`DeleteRange::range_end`].
    pub range_end: Bytes,
    /// Relation that must hold between the key's field and the operand.
    pub result: CompareResult,
    /// Field to compare, and the value to compare it with.
    pub operand: Operand,
}

/// Relation between a field and its operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompareResult {
    /// The field is equal to the operand.
    Equal,
    /// The field is greater than the operand.
    Greater,
    /// The field is less than the operand.
    Less,
    /// The field is not equal to the operand.
    NotEqual,
}

/// Field of a pair, with the value to compare it with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operand {
    /// The version.
    Version(i64),
    /// The create revision.
    Create(i64),
    /// The mod revision.
    Mod(i64),
    /// The value.
    Value(Bytes),
    /// The lease.
    Lease(i64),
}

/// Compaction: removes versions that a newer one at or below `revision` has replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compact {
    /// The compacted revision. It can still be read.
    pub revision: i64,
    /// Whether the caller waits until the dead versions are removed from disk.
    pub physical: bool,
}
