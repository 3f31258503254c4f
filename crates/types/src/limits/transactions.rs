//! Limits of transactions.

/// Maximum nesting of the answer to a forwarded write. A follower decodes 100 nested messages, two for each transaction,
/// and a pair in that answer is 7 messages deep without any nested transaction.
pub const FORWARDED_ANSWER_NESTING: usize = 46;

/// The limits that a member is configured with for one request.
#[derive(Clone, Copy, Debug)]
pub struct PerRequest {
    /// Maximum number of conditions of a transaction, and of operations in each branch.
    pub txn_operations: usize,
    /// Maximum size of a write, in bytes.
    pub request_bytes: usize,
}
