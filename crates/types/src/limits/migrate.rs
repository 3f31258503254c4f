//! Limits of `setstone migrate` and `setstone standby`. The manual states those that an operator notices.

use std::time::Duration;

/// Time for which a watch may be silent although the etcd is ahead. Its member may lag behind, or hang. The time doubles
/// for the next watch, because etcd may need long to read its history.
pub const MIGRATE_SILENCE: Duration = Duration::from_secs(5);
/// Time for another process to load a snapshot, before this one tries again.
pub const MIGRATE_OTHER_LOAD: Duration = Duration::from_mins(10);
/// Time for which a step of the preflight outlives errors that may pass: a restart of a member, and some elections.
pub const MIGRATE_PATIENCE: Duration = Duration::from_mins(2);
/// Number of revisions that the cluster may be behind when the etcd stops to accept writes: about a second of work.
pub const MIGRATE_LAG: i64 = 1_000;
/// Number of attempts to get that near. A cluster that fails so often is slower than the clients of the etcd.
pub const MIGRATE_CATCH_UPS: u32 = 20;
/// Number of comparisons that must find different stores before another snapshot is loaded. While a store removes
/// compacted changes, its hash may differ.
pub const MIGRATE_COMPARISONS: u32 = 5;
/// Number of snapshots that a cut-over loads because the stores differ, or users have changed at the last moment.
pub const MIGRATE_RELOADS: u32 = 2;
/// Time for which the revision of the etcd must stay before the cluster is opened. Otherwise a cut-over could fit
/// between two writes of a client that still runs.
pub const MIGRATE_QUIET: Duration = Duration::from_secs(1);
/// Time to make the etcd accept writes again after a failure. It covers a lost proposal (7 s in etcd) and an election.
pub const MIGRATE_UNBLOCK: Duration = Duration::from_secs(20);
/// Interval at which a cut-over that blocks the etcd shows that it runs.
pub const MIGRATE_PULSE: Duration = Duration::from_secs(1);
/// Time without a pulse after which a cut-over counts as killed.
pub const MIGRATE_PULSE_LOST: Duration = Duration::from_secs(5);
/// Longest time to live, in seconds, of a lease that is watched until it is clear whether a client renews it. That takes
/// half of this time. It is the default of sessions in etcd's Go client.
pub const MIGRATE_WATCHED_TTL: i64 = 60;
/// Highest `--cut-over-timeout`. No comparison takes so long, and the clock can add it.
pub const MIGRATE_LONGEST_CUT_OVER: Duration = Duration::from_hours(24);
/// Number of looks at the source that a standby remembers while it catches up: those of an hour.
pub const STANDBY_SAMPLES: usize = 3_600;
/// Longest pause of a standby after an error that repeats itself.
pub const STANDBY_PAUSE: Duration = Duration::from_secs(15);
/// Time for which a forced promotion waits for the revision of the source before it asks the operator. Clients wait too.
pub const STANDBY_GLANCE: Duration = Duration::from_secs(2);
/// Number of turns in which a command tries a change of the role. A copier ends two when it enlists and loads a cluster.
pub const STANDBY_TURNS: usize = 5;
/// Time for which the copier of a primary may fail to see its standby before that is a problem. It is the lag that a
/// standby may have, so a restart of either region gets the same patience.
pub const STANDBY_UNCONFIRMED: Duration = Duration::from_secs(super::STANDBY_LATE_SECONDS.unsigned_abs());
/// Number of revisions by which a forced promotion jumps. The old primary may jump too, by 1,000,000,000 with each restore or
/// recovery. This is above two of those, and far from any multiple.
pub const STANDBY_JUMP: i64 = 2_500_000_000;
/// Interval at which a follower measures the lag, and shows other followers that it runs.
pub const STANDBY_LOOK: Duration = Duration::from_secs(1);
/// Time without such a sign after which another follower takes over.
pub const STANDBY_TAKE_OVER: Duration = Duration::from_secs(3);
/// The same while a snapshot is loaded. One piece may wait 20 s for room.
pub const STANDBY_TAKE_OVER_LOAD: Duration = Duration::from_secs(30);
/// Interval at which a promotion asks whether the standby has the last change. It adds to the pause of writes.
pub const STANDBY_POLL: Duration = Duration::from_millis(20);
/// Bytes of changes that wait at most: those of an hour at 2 MiB a second.
pub const STANDBY_QUEUE_BYTES: u64 = 8 << 30;
/// Number of portions that wait at most. A feed sends fewer in an hour, and each takes 48 bytes of memory.
pub const STANDBY_QUEUE_PORTIONS: usize = 1 << 20;
