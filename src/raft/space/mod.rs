//! Whether a write fits on the disk.
//!
//! * `room`: free space for requests that make the store grow
//! * `headroom`: the writes that wait for a compaction near the quota

pub(super) mod headroom;
pub(super) mod room;
