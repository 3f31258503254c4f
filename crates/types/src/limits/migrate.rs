//! Limits of `setstone migrate` and `setstone standby`. The manual states those that an operator notices.

use std::time::Duration;

/// Time for another process to load a snapshot, before this one tries again.
pub const MIGRATE_OTHER_LOAD: Duration = Duration::from_mins(10);
/// Time for which a step of the preflight outlives errors that may pass: a restart of a member, and some elections.
pub const MIGRATE_PATIENCE: Duration = Duration::from_mins(2);
/// Number of revisions that the cluster may be behind when the etcd stops to accept writes: about a second of work.
pub const MIGRATE_LAG: i64 = 1_000;
/// Number of attempts to get that near. A cluster that fails so often is slower than the clients of the etcd.
pub const MIGRATE_CATCH_UPS: u32 = 20;
/// Time to make the etcd accept writes again after a failure. It covers a lost proposal (7 s in etcd) and an election.
pub const MIGRATE_UNBLOCK: Duration = Duration::from_secs(20);
/// Longest time to live, in seconds, of a lease that is watched until it is clear whether a client renews it. That takes
/// half of this time. It is the default of sessions in etcd's Go client.
pub const MIGRATE_WATCHED_TTL: i64 = 60;
/// Highest `--cut-over-timeout`. No comparison takes so long, and the clock can add it.
pub const MIGRATE_LONGEST_CUT_OVER: Duration = Duration::from_hours(24);
/// Longest pause of a standby after an error that repeats itself.
pub const STANDBY_PAUSE: Duration = Duration::from_secs(15);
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
/// Bytes of changes that wait at most: those of an hour at 2 MiB a second.
pub const STANDBY_QUEUE_BYTES: u64 = 8 << 30;
/// Number of portions that wait at most. A feed sends fewer in an hour, and each takes 48 bytes of memory.
pub const STANDBY_QUEUE_PORTIONS: usize = 1 << 20;
