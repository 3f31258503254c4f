//! Times after which a fault counts as a problem in the status, or ends as one.

use std::time::Duration;

/// Time for a desired pod to become a member: to be scheduled, attach its volume, pull the image and start.
pub const ARRIVAL_PATIENCE: Duration = Duration::from_mins(1);
/// Time for which a link may be broken, or a voter may lack a committed entry. It outlasts a restart, and the 30 s for
/// which Kubernetes' name server caches an old address.
pub const LINK_PATIENCE: Duration = Duration::from_mins(1);
/// Time for which the lag of a voter is remembered while no leader reports it. It bridges one survey, as in an election.
pub const LAG_MEMORY: Duration = Duration::from_secs(15);
/// Time for which the TLS files of a port may be unusable. A rotation replaces them one after the other.
pub const ROTATION_PATIENCE: Duration = Duration::from_secs(30);
/// Interval at which an audit log that has lost lines tries its sink again, if no call writes a line.
pub const AUDIT_LOSS_RETRY: Duration = Duration::from_secs(10);
/// Least time for which the status reports lost audit lines, so that a sink which fails now and then is seen.
pub const AUDIT_LOSS_MEMORY: Duration = Duration::from_secs(30);
