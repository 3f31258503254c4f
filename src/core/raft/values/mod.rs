//! Values that several layers share. None of these files uses another file of `raft`.
//!
//! * `access`: whether authentication is enabled, and the users of the simple tokens
//! * `backup`: a client's snapshot, cut into pieces
//! * `entry_times`: how long a write waits for each stage of its entry
//! * `majority`: whether some members are a majority of the voters
//! * `operations`: names and numbers of operations, for the metrics
//! * `quota_alarm`: tells the alarm of a quota from that of a client
//! * `sickness`: whether a disk is sick

pub mod access;
pub mod backup;
pub(super) mod entry_times;
pub(super) mod majority;
pub(super) mod operations;
pub(super) mod quota_alarm;
pub(super) mod sickness;
