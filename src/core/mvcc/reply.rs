//! Replies to commands. This module contains values only.

pub use setstone_client::mvcc::command::{Deleted, Outcome, RangeResult, TxnResult};

/// Reply to one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// Revision of the store after the request.
    pub revision: i64,
    /// Result of the command.
    pub outcome: Outcome,
}
