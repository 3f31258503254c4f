//! The size at which a file of pages ends.

use crate::limits::{self, Threshold};

/// Size at which a new file is begun, in bytes, if all files have `total` bytes. The reserve must hold a whole file, so
/// files are small. They grow again with a store of over 1 GiB, because each takes a descriptor.
pub(super) fn file_bytes(total: u64) -> u64 {
    (total / 8)
        .min(16 << 20)
        .max(total / 64)
        .clamp(Threshold::PageFileBytes.get() as u64, limits::PAGE_FILE_BYTES)
}
