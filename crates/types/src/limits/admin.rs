//! Changes through the admin port, and what it reports.

use std::time::Duration;

/// Maximum time after which a member returns to its own log level. A change for longer belongs into the settings.
pub const LOG_LEVEL_LONGEST: Duration = Duration::from_hours(24);
