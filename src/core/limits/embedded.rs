//! The threads and restarts of an embedded member.

use std::time::Duration;

/// Default maximum of the worker threads of an embedded member. The other cores are for its program.
pub(crate) const EMBEDDED_WORKERS: usize = 4;
/// Number of restarts in a row after which a member counts as failed for good. A repair needs one.
pub(crate) const RESTARTS: u32 = 5;
/// Pause before the second restart in a row. It doubles with each further one, 15 s in all.
pub(crate) const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// Time for which a member must run so that its next restart counts as the first. The kubelet uses the same.
pub(crate) const RESTARTS_FORGOTTEN: Duration = Duration::from_mins(10);
/// Time for a dropped node to close its disk. A large state takes seconds; a disk that hangs would take for ever.
pub(crate) const CLOSE_AFTER_DROP: Duration = Duration::from_secs(30);
