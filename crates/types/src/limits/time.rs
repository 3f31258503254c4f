//! Times on slow links and disks (`docs/design/time.md`), and the times of revisions.

use std::time::Duration;

/// Time for a peer to answer a message of consensus, unless four maximum election timeouts are longer. The slowest is a
/// new leader's first one: a round trip and three flushes, which are 2.2 s with 400 and 600 ms.
pub const PEER_ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum time that a timeout gains by slow links and disks: twice a round trip and a flush of 2 s in all.
pub const SLACK_MAX: Duration = Duration::from_secs(4);

/// Size of the data that the system holds for a connection to a peer and has not sent yet, in bytes. A ping overtakes all
/// other data, so its answer shows that the connection makes progress, whatever the size of the transfer.
#[cfg(target_os = "linux")]
pub const PEER_UNSENT_BYTES: u32 = 128 << 10;
/// Time for a peer to answer a ping, after which the connection ends. Four peers that share 4 Mbit/s need 1 s for their
/// unsent data; the rest covers the round trip, the link's queue and lost packets.
pub const PEER_PING_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which a transfer may wait for a peer that answers pings. It only ends the wait for a peer that hangs.
pub const TRANSFER_PATIENCE: Duration = Duration::from_mins(10);

/// Interval at which a follower checks that large packets reach its leader.
pub const LARGE_REACH_INTERVAL: Duration = Duration::from_secs(5);
/// Minimum time between two hand-overs of a member that is short of space. The voter with room may refuse, and a short one
/// then takes over.
pub const SHORTAGE_PAUSE: Duration = Duration::from_secs(30);

/// Time for which a read waits for the nearest peers, beyond their shortest round trip, before it asks all. A busy machine
/// delays single answers by some milliseconds.
pub const WITNESS_PATIENCE: Duration = Duration::from_millis(20);

/// Maximum size of a file with a duty's progress, in bytes. It is ten times that of `REVISION_SAMPLES`.
pub const PROGRESS_FILE_BYTES: usize = 1 << 20;
/// Time for which a follower remembers a leader that seemed to have ended. Proxies that restart again and again cause at
/// most one early election in this time.
pub const SUSPECT_MEMORY: Duration = Duration::from_mins(1);

/// Maximum number of rows in the table of revisions and their times. Each second with a write adds one.
pub const TIME_ROWS: usize = 16_384;
/// Number of the newest rows, which are never thinned. They cover two hours of continuous writes.
pub const TIME_ROWS_EXACT: usize = 8_192;
