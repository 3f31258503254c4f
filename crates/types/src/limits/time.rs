//! Times on slow links and disks (`docs/design/time.md`).

use std::time::Duration;

/// Time for a peer to answer a message of consensus, unless four maximum election timeouts are longer. The slowest is a
/// new leader's first one: a round trip and three flushes, which are 2.2 s with 400 and 600 ms.
pub const PEER_ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum time that a timeout gains by slow links and disks: twice a round trip and a flush of 2 s in all.
pub const SLACK_MAX: Duration = Duration::from_secs(4);
/// Time for which the answer to a heartbeat waits for the follower's disk. A good disk needs far less.
pub const HEARTBEAT_FLUSH_WAIT: Duration = Duration::from_millis(50);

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
/// Size of that check, in bytes. It fills a jumbo frame.
pub const LARGE_REACH_BYTES: usize = 9_000;
/// Time without a commit, besides the slack, after which a leader that hears its peers hands over. The writes that wait
/// have failed by then.
pub const STALL_TIME: Duration = Duration::from_secs(10);
/// Rate of the narrowest link, 4 Mbit/s, over which large entries still get their time before that hand-over.
pub const NARROW_LINK_BYTES_PER_SECOND: u64 = 500_000;
/// Minimum time between two such hand-overs of one member. So leadership does not circle if all members stall.
pub const STALL_PAUSE: Duration = Duration::from_mins(10);
/// Minimum time between two hand-overs of a member that is short of space. The voter with room may refuse, and a short one
/// then takes over.
pub const SHORTAGE_PAUSE: Duration = Duration::from_secs(30);
/// Number of requests for a hand-over that wait for the judge: one for each part that asks.
pub const STEP_DOWN_REQUESTS: usize = 4;

/// Time for which a starting member asks its own peer address without an answer. Some networks lead no member to itself,
/// so each of their starts takes this long.
pub const OWN_ADDRESS_PATIENCE: Duration = Duration::from_secs(1);

/// Time for which a read waits for the nearest peers, beyond their shortest round trip, before it asks all. A busy machine
/// delays single answers by some milliseconds.
pub const WITNESS_PATIENCE: Duration = Duration::from_millis(20);
/// Time for which reads pass over a peer that was late. The heartbeats to a peer that hangs fail soon after.
pub const WITNESS_PAUSE: Duration = Duration::from_secs(2);
/// Maximum number of idle streams of one kind of question. Up to 17 rounds overlap, and each asks two of five voters.
pub const IDLE_DIALOGUES: usize = 64;

/// Maximum time for which a renewal of a lease waits for others.
pub const RENEWAL_GATHERING: Duration = Duration::from_millis(100);
/// Minimum time since the last renewal of a stream, for the next one to wait. So waiting slows no client by more than a tenth.
pub const GATHERED_RENEWAL_PAUSE: Duration = Duration::from_secs(1);
/// Minimum time that a lease has left, for its renewal to wait: the time that a peer has for an answer.
pub const GATHERED_RENEWAL_MARGIN: Duration = PEER_ANSWER_TIMEOUT;

/// Minimum time between two saves of the timers of duties.
pub const PROGRESS_SAVE_MIN: Duration = Duration::from_secs(1);
/// Maximum time between two such saves, and so the most that a restart loses.
pub const PROGRESS_SAVE_MAX: Duration = Duration::from_mins(1);
/// Maximum size of a file with a duty's progress, in bytes. It is ten times that of [`REVISION_SAMPLES`].
pub const PROGRESS_FILE_BYTES: usize = 1 << 20;
/// Maximum number of revisions that are recorded within the retention. Up to 17 days, that is etcd's ten in an hour.
pub const REVISION_SAMPLES: u32 = 4_096;
/// Maximum time between two checks whether periodic compaction is due, so that a short term of a leader has one.
pub const AUTO_COMPACTION_CHECK: Duration = Duration::from_secs(10);
/// First pause between the probes of a leader whose streams have ended. It doubles up to the default heartbeat interval.
pub const PROBE_PAUSE: Duration = Duration::from_millis(1);
/// Time for which a follower remembers a leader that seemed to have ended. Proxies that restart again and again cause at
/// most one early election in this time.
pub const SUSPECT_MEMORY: Duration = Duration::from_mins(1);
