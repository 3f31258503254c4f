//! How much of its quota a store uses.
//!
//! The room in a member's answer is what its last requested survey found, less the growth since; after a compaction, it
//! is 0 until the next survey. A work queue admits a push if half of its safety margin still fits into that room.

/// The header in which a member with `--compact-near-quota` answers `Status`: the bytes of live data that it can still take
/// by compacting its history.
pub const ROOM_HEADER: &str = "setstone-room";
/// The header with which a request for `Status` asks that member to survey its history first.
pub const SURVEY_HEADER: &str = "setstone-survey";

/// The quota of a member, and the bytes that count against it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaUse {
    pub(crate) quota: u64,
    pub(crate) used: u64,
    /// Bytes for which the member is known to make room by compaction; `None` if it does not compact for a write.
    pub(crate) room: Option<u64>,
}

impl QuotaUse {
    /// Converts the fields of a status. Returns `None` if it names no quota, as that of etcd before 3.6.
    pub fn new(quota: i64, used: i64, room: Option<u64>) -> Option<Self> {
        (quota > 0).then_some(Self { quota: quota as u64, used: used.max(0) as u64, room })
    }
}
