//! Usage, load, limits of prefixes, and the audit log (`docs/design/sharing.md`).

use std::time::Duration;

/// Maximum number of prefixes with a limit. All of them are in each snapshot, and in one answer.
pub const LIMITED_PREFIXES: usize = 10_000;
/// Maximum length of such a prefix in bytes. It fits a resource of Kubernetes with its group and a namespace.
pub const LIMITED_PREFIX_BYTES: usize = 512;

/// Number of rows of a usage, unless the client names one, and the maximum.
pub const USAGE_ROWS: usize = 20;
pub const USAGE_ROWS_MAX: usize = 1_000;
/// Length to which the name of a row is cut, in bytes.
pub const USAGE_NAME_BYTES: usize = 1_024;
/// Maximum length of a separator in bytes. Searching a key takes at most this many comparisons for each byte.
pub const USAGE_SEPARATOR_BYTES: usize = 16;

/// Time that one set of the tables of load covers.
pub const LOAD_SLOT: Duration = Duration::from_secs(10);
/// The periods for which the load is reported.
pub const LOAD_PERIODS: [Duration; 2] = [Duration::from_mins(1), Duration::from_mins(15)];
/// Number of rows that such a table keeps. The table that is being written has up to twice as many. With the longest
/// names, all tables take 8 MB.
pub const LOAD_ROWS: usize = 128;
/// Length to which the name of a row is cut, in bytes.
pub const LOAD_NAME_BYTES: usize = 128;
/// Number of bytes that weigh as much as a call when rows are ranked.
pub const LOAD_BYTES_PER_CALL: u64 = 4 << 10;

/// Size of the audit lines that wait for their sink, in bytes: about 80,000 ordinary ones. Further lines are lost.
pub const AUDIT_QUEUE_BYTES: usize = 16 << 20;
/// Time between two writes to the sink, so that a busy member makes few.
pub const AUDIT_PAUSE: Duration = Duration::from_millis(20);
/// Minimum time between two warnings about lost lines.
pub const AUDIT_WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// Time for which a member that stops waits for its sink.
pub const AUDIT_STOP: Duration = Duration::from_millis(500);
/// Maximum number of keys that the line about the end of a lease lists. It counts the others.
pub const AUDIT_LEASE_KEYS: usize = 1_000;
/// Size of the keys that the line about a failed call lists, in bytes. A client without a user may invent them. It fits
/// 128 ordinary keys.
pub const AUDIT_FAILED_KEY_BYTES: usize = 8 << 10;
/// Length to which names and results are cut in a line, in bytes. A client without a user may invent them.
pub const AUDIT_TEXT_BYTES: usize = 1_024;

/// Number of leases from which on the leader warns. The alert `SetstoneManyLeases` has the same.
pub const MANY_LEASES: usize = super::LEASES / 2;
/// Minimum time between two such warnings.
pub const MANY_LEASES_INTERVAL: Duration = Duration::from_mins(10);
