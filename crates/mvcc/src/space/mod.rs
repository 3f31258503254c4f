//! What fills the store, and how to free it. Each walk takes bounded steps.
//!
//! * `usage`: keys, live bytes and history by prefix
//! * `survey`: how many bytes a compaction at each revision would free
//! * `compaction`: the removal of dead revisions

pub(super) mod compaction;
pub(super) mod survey;
pub mod usage;
