//! Times after which a fault counts as a problem in the status, or ends as one.

use std::time::Duration;

/// Time for a desired pod to become a member: to be scheduled, attach its volume, pull the image and start.
pub const ARRIVAL_PATIENCE: Duration = Duration::from_mins(1);
/// Time for which a link may be broken, or a voter may lack a committed entry. It outlasts a restart, and the 30 s for
/// which Kubernetes' name server caches an old address.
pub const LINK_PATIENCE: Duration = Duration::from_mins(1);
