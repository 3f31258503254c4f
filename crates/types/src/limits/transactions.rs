//! Limits of transactions.

/// The limits that a member is configured with for one request.
#[derive(Clone, Copy, Debug)]
pub struct PerRequest {
    /// Maximum number of conditions of a transaction, and of operations in each branch.
    pub txn_operations: usize,
    /// Maximum size of a write, in bytes.
    pub request_bytes: usize,
}
