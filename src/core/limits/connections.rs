//! Times that hide planned operations from clients (`docs/design/connections.md`).

use std::time::Duration;

/// Time for which a stopping port keeps an idle HTTP/1 connection, so that one more response can announce its end.
pub(crate) const HTTP1_NOTICE: Duration = Duration::from_secs(1);
/// Time for which a starting member keeps a connection without settings. gRPC for Go gives up after the same time, but
/// gRPC for Node would wait for ever.
pub(crate) const SETTINGS_WAIT: Duration = Duration::from_secs(20);
/// Age from which a connection ends when the cluster's role refuses a call. It limits how often a client reconnects.
pub(crate) const RECONNECT_AGE: Duration = Duration::from_secs(2);
/// Number of election steps without a leader during which calls that require one still wait.
pub(crate) const HAND_OVER_STEPS: u32 = 4;
/// Maximum drain delay before a removal. The manifests' probe needs 2 s, and `etcdctl member remove` gives up after 5 s.
pub(crate) const DEPARTURE_DELAY: Duration = Duration::from_millis(2_500);
/// Time for the calls of a member to end after that. One of them may be the request for the removal, which cannot end.
pub(crate) const DEPARTURE_CALLS: Duration = HTTP1_NOTICE.saturating_add(Duration::from_millis(200));
/// The same on slow ground, in election steps.
pub(crate) const DEPARTURE_STEPS: u32 = 3;
/// Time for which the leader waits for the whole drain.
pub(crate) const DEPARTURE_TIMEOUT: Duration = Duration::from_secs(4);
/// Time after which a drained member that was not removed restarts, to serve again.
pub(crate) const DEPARTURE_PATIENCE: Duration = Duration::from_secs(20);
