//! The sizes at which pages, frames of the tree, and files end. A simulation makes them smaller.

use crate::core::env::simulated::variation::sizes;

/// Size of a full page in bytes: two history records of the usual size, with their keys. A larger record has a
/// page of its own.
pub(super) fn page_bytes() -> usize {
    sizes().page_bytes.unwrap_or((4 << 10) + 128)
}

/// Pages in a frame of the whole tree. It is part of the format: a frame with fewer pages ends the whole tree.
pub(super) fn frame_pages() -> usize {
    sizes().frame_pages.unwrap_or(4_096)
}

/// Length of the tree's changes, in bytes, from which on it is written anew. Larger trees wait for as much as they have.
pub(super) fn changes_bytes() -> u64 {
    sizes().changes_bytes.unwrap_or(1 << 20)
}

/// Size at which a new file is begun, in bytes, if all files have `total` bytes. Small stores have small files, and
/// large stores do not have many.
pub(super) fn file_bytes(total: u64) -> u64 {
    (total / 8).clamp(sizes().file_bytes.unwrap_or(1 << 20), 64 << 20)
}
