//! Whether a write fits.
//!
//! * `plan`: the rules for the volume. Pure
//! * `free_space`: the present plan, for writes, copies and compaction
//! * `headroom`: the writes that wait for a compaction near the quota
//! * `room`: the room below the quota

pub(super) mod free_space;
pub(super) mod headroom;
pub(super) mod plan;
pub(super) mod room;
