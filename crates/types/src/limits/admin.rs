//! Changes through the admin port, and what it reports.

use std::time::Duration;

/// Maximum size of a request for another log level, in bytes.
pub const LOG_LEVEL_BYTES: usize = 4 << 10;
/// Maximum time after which a member returns to its own log level. A change for longer belongs into the settings.
pub const LOG_LEVEL_LONGEST: Duration = Duration::from_hours(24);
/// Time before the end of a certificate at which its renewal is overdue. It outlasts a holiday. The alert
/// `SetstoneCertificateExpires` has the same numbers.
pub const CERTIFICATE_WARNING: Duration = Duration::from_hours(14 * 24);
/// For a short-lived certificate, that time is its life divided by this. cert-manager renews when a third is left.
pub const CERTIFICATE_WARNING_SHARE: u64 = 5;
/// Size of the lines that may wait for the reader of the log, in bytes: about 20,000 lines, for bursts at level debug.
pub const LOG_LINES_BYTES: usize = 4 << 20;
/// Maximum time for which an exit or a panic waits for these lines. A reader that hangs must not prevent a restart.
pub const LOG_LINES_WAIT: Duration = Duration::from_secs(1);
/// Size of waiting lines from which a fatal error or a panic overtakes them, in bytes: the capacity of a pipe.
pub const LOG_BACKLOG_BYTES: usize = 64 << 10;
/// Number of such messages that a full queue still takes: one for each task of a member, with a margin.
pub const LOG_ERRORS: usize = 100;
