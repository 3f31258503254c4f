//! Limits of compression, and of the cost of snapshots.

/// Size of the values from which on a worker passes its other tasks on while it compresses or decompresses them, in
/// bytes. Compressing them takes about 5 ms.
pub const LONG_COMPRESSION_BYTES: usize = 1 << 20;
/// The log between two linked snapshots is at least this many times as large as the list of pages that each one writes.
/// The list has a hundredth of the store's size, so the log stays near a twenty-fifth of it.
pub const LOG_PER_PAGE_LIST: u64 = 4;
