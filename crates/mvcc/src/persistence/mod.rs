//! Stores the state in the engine, and loads it from there.
//!
//! * `condition_item`, `small`: the encoding of the conditions, and of everything else but the history
//! * `stored`: the whole state as it is stored
//! * `index_copy`: the key index as items, which shorten loading
//! * `load`: rebuilds the state, and checks every record
//! * `saved`: the small state of a snapshot, for backups

pub(super) mod condition_item;
pub(super) mod index_copy;
pub(super) mod load;
pub(super) mod saved;
pub(super) mod small;
pub(super) mod stored;
