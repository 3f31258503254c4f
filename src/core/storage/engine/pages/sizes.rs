//! The size at which a file of pages ends.

use crate::core::limits::Threshold;

/// Size at which a new file is begun, in bytes, if all files have `total` bytes. Small stores have small files, and
/// large stores do not have many.
pub(super) fn file_bytes(total: u64) -> u64 {
    (total / 8).clamp(Threshold::PageFileBytes.get() as u64, 64 << 20)
}
