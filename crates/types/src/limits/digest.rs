//! Limits of the digest of the content.

/// Distance between two log entries whose digests are kept. Under load, members are never at the same entry.
pub const DIGEST_EVERY_ENTRIES: u64 = 128;
/// Number of kept digests. A member that lags by more entries than they span is not compared.
pub const DIGESTS_KEPT: usize = 64;
/// Maximum size of a message with digests, in bytes. One digest takes less than 100.
pub const DIGESTS_MESSAGE_BYTES: usize = 64 << 10;
