//! Limits of the digest of the content.

use std::time::Duration;

/// Bytes of keys and values after which a step of the verification ends. Writes wait for a step.
pub const VERIFY_STEP_BYTES: u64 = 256 << 10;
/// Interval at which the leader compares the digests of the members. A comparison reads no record.
pub const DIGESTS_INTERVAL: Duration = Duration::from_secs(10);
/// Time that a member has to send its digests. It answers from memory.
pub const DIGESTS_TIMEOUT: Duration = Duration::from_secs(5);
/// Comparisons in a row in which digests must differ before an alarm that names no member is raised while a voter is
/// missing. That voter may be able to tell which member is wrong.
pub const DIGESTS_UNCLEAR_ROUNDS: u32 = 3;
/// Distance between two log entries whose digests are kept. Under load, members are never at the same entry.
pub const DIGEST_EVERY_ENTRIES: u64 = 128;
/// Number of kept digests. A member that lags by more entries than they span is not compared.
pub const DIGESTS_KEPT: usize = 64;
/// Maximum size of a message with digests, in bytes. One digest takes less than 100.
pub const DIGESTS_MESSAGE_BYTES: usize = 64 << 10;
/// Maximum number of damaged parts of the history that one pass of compaction removes. A volume with more is failing.
pub const DAMAGED_SPANS: usize = 1_024;
