//! Reads of keys and of events.
//!
//! * `ranking`, `range_rules`: sorting, and what else a range means
//! * `range`, `scan`: reads of few keys; reads of any size, in bounded steps
//! * `watching`, `interests`: key ranges and options of watchers, and the lookup of watchers by key
//! * `events`, `indexed_events`: events read back from the history, and found by the index

pub(super) mod events;
pub(super) mod indexed_events;
pub(super) mod interests;
pub(super) mod range;
pub(super) mod range_rules;
pub(super) mod ranking;
pub(super) mod scan;
pub(super) mod watching;
