//! How much of its quota a store uses.

use super::Short;

/// A client that can ask for the quota. The released [`Status`](super::Status) has no field for it.
pub trait QuotaSource: Sync {
    /// Returns the quota of the answering member, and its use.
    fn quota_use(&self) -> Short<'_, Option<QuotaUse>>;
}

/// The quota of a member, and the bytes that count against it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaUse {
    pub(super) quota: u64,
    pub(super) used: u64,
}

impl QuotaUse {
    /// Converts the fields of a status. Returns `None` if it names no quota, as that of etcd before 3.6.
    pub fn new(quota: i64, used: i64) -> Option<Self> {
        (quota > 0).then_some(Self { quota: quota as u64, used: used.max(0) as u64 })
    }
}
