//! Usage, load, limits of prefixes, and the audit log (`docs/design/sharing.md`).

use std::time::Duration;

/// Maximum number of prefixes with a limit. All of them are in each snapshot, and in one answer.
pub const LIMITED_PREFIXES: usize = 10_000;
/// Maximum length of such a prefix in bytes. It fits a resource of Kubernetes with its group and a namespace.
pub const LIMITED_PREFIX_BYTES: usize = 512;
/// Maximum length of a limit's name in bytes: that of a namespace in Kubernetes.
pub const LIMIT_NAME_BYTES: usize = 63;

/// Checks the name of a limit; the empty one means none. Its characters need no quotes in a metric, a table or a shell.
///
/// # Errors
/// The rule that the name breaks.
pub fn check_limit_name(name: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if name.len() <= LIMIT_NAME_BYTES && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(format!(
        "the name of a limit may have up to {LIMIT_NAME_BYTES} ASCII letters, digits, `.`, `_` and `-`"
    ))
}

/// Number of rows of a usage, unless the client names one, and the maximum.
pub const USAGE_ROWS: usize = 20;
pub const USAGE_ROWS_MAX: usize = 1_000;
/// Length to which the name of a row is cut, in bytes.
pub const USAGE_NAME_BYTES: usize = 1_024;
/// Maximum length of a separator in bytes. Searching a key takes at most this many comparisons for each byte.
pub const USAGE_SEPARATOR_BYTES: usize = 16;

/// The periods for which the load is reported.
pub const LOAD_PERIODS: [Duration; 2] = [Duration::from_mins(1), Duration::from_mins(15)];
/// Number of bytes that weigh as much as a call when rows are ranked.
pub const LOAD_BYTES_PER_CALL: u64 = 4 << 10;

/// Size of the audit lines that wait for their sink, in bytes: about 80,000 ordinary ones. Further lines are lost.
pub const AUDIT_QUEUE_BYTES: usize = 16 << 20;
/// Maximum number of keys that the line about the end of a lease lists. It counts the others.
pub const AUDIT_LEASE_KEYS: usize = 1_000;
/// Size of the keys that the line about a failed call lists, in bytes. A client without a user may invent them. It fits
/// 128 ordinary keys.
pub const AUDIT_FAILED_KEY_BYTES: usize = 8 << 10;
/// Length to which names and results are cut in a line, in bytes. A client without a user may invent them.
pub const AUDIT_TEXT_BYTES: usize = 1_024;
