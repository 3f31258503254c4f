//! The key index: every key with its revisions, in memory.
//!
//! * `key`, `block`, `sections`, `blocks`: the sorted map
//! * `versions`: the revisions of one key
//! * `prefix_limits`: prefix limits, and their use
//! * `index`: the index itself
//! * `sums`: checksums of changes, for the hashes of the history

pub(super) mod block;
pub(super) mod blocks;
pub(super) mod index;
pub(super) mod key;
pub mod prefix_limits;
pub(super) mod sections;
pub(super) mod sums;
pub(super) mod versions;
