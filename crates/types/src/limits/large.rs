//! Limits of requests above etcd's default size, and of what carries them between members.

#[cfg(doc)]
use super::{REQUEST_BYTES, REQUEST_TIMEOUT};

/// Highest value that can be configured instead of [`REQUEST_BYTES`], in bytes. One such request crosses a
/// network of 1 Gbit/s, and reaches the disk, within [`REQUEST_TIMEOUT`].
pub const REQUEST_BYTES_MAX: usize = 64 << 20;
/// Maximum size of a log entry, of a history entry and of a message between members, in bytes: a request of
/// [`REQUEST_BYTES_MAX`] with its overhead, and the batch before it.
pub const LARGEST_ENTRY_BYTES: usize = 72 << 20;
