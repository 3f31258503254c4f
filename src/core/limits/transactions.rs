//! Limits of transactions.

pub(crate) use setstone_client::internal::{MESSAGE_DEPTH, TXN_NESTING};

/// Maximum nesting that members of levels 1 and 2 can read. They decode 100 nested messages, two for each transaction,
/// and a pair in the answer to a forwarded write is 7 messages deep without any nested transaction.
pub(crate) const TXN_NESTING_OF_OLD_LEVELS: usize = 46;

/// The limits that a member is configured with for one request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PerRequest {
    /// Maximum number of conditions of a transaction, and of operations in each branch.
    pub(crate) txn_operations: usize,
    /// Maximum size of a write, in bytes.
    pub(crate) request_bytes: usize,
}
