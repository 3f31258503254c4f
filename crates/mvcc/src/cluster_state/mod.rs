//! Replicated state of the cluster that is not a key.
//!
//! * `alarm`: raised alarms
//! * `role`: whether the cluster is a primary or a standby
//! * `conditions`: failing backups, a level that is held back, the lag and halt of a standby
//! * `event_log`: the log of the members' decisions, for people
//! * `timeline`: the name under which the leader uploads to the folder of backups
//! * `cluster`: marks, admissions and the rest of this state, and its commands
//! * `by_hand`, `admission`: its changes: members added or removed by hand, and everything else

pub(super) mod admission;
pub mod alarm;
pub(super) mod by_hand;
pub mod cluster;
pub mod conditions;
pub(super) mod event_log;
pub mod role;
pub mod timeline;
