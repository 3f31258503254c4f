//! Limits of `snapshot restore --prefix`.

/// Maximum size of the keys and values in one transaction, in bytes; a larger key has a request of its own. It is
/// below etcd's default `--max-request-bytes`, and limits how long a transaction holds up other clients.
pub const RESTORE_KEYS_BYTES: usize = 1 << 20;
/// Number of existing keys, or of leases, that are read at the same time. So many values are in memory.
pub const RESTORE_KEYS_READS: usize = 16;
