//! Times that hide planned operations from clients (`docs/design/connections.md`).

use std::time::Duration;

/// Time for which a stopping port keeps an idle HTTP/1 connection, so that one more response can announce its end.
pub const HTTP1_NOTICE: Duration = Duration::from_secs(1);
/// Time for which a member that starts or is cut off keeps a connection without settings. gRPC for Go gives up after the
/// same time, but gRPC for Node would wait for ever.
pub const SETTINGS_WAIT: Duration = Duration::from_secs(20);
/// Age from which a connection ends when the cluster's role refuses a call. It limits how often a client reconnects.
pub const RECONNECT_AGE: Duration = Duration::from_secs(2);
/// Interval at which a member judges its link to and from the leader.
pub const LINK_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Time without evidence after which a member no longer counts as cut off. It outlasts an election.
pub const EVIDENCE_LAPSE: Duration = Duration::from_secs(5);
/// Time after which a member that is cut off sends its settings, if the client may have no other connection. Meanwhile, one
/// that has others repeats its refused calls there. etcdctl gives up after 2 s.
pub const CUT_OFF_SETTINGS_WAIT: Duration = Duration::from_secs(1);
/// The same while it has serializable readers, whose deadlines may be short.
pub const READER_SETTINGS_WAIT: Duration = Duration::from_millis(200);
/// Time for which a serializable read counts for that.
pub const READER_MEMORY: Duration = Duration::from_mins(1);
/// Time after which balancers avoid a member that has turned unready. The manifests' probe needs 2 s.
pub const BALANCER_TIME: Duration = Duration::from_secs(4);
/// Maximum drain delay before a removal. The manifests' probe needs 2 s, and `etcdctl member remove` gives up after 5 s.
pub const DEPARTURE_DELAY: Duration = Duration::from_millis(2_500);
