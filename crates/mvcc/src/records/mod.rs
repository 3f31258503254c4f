//! The history, as records in the engine.
//!
//! * `revision`: the store's logical clock
//! * `history`: the port through which the state machine reads the engine, and the changes to write
//! * `layout`, `area`: keys in the engine; contents side by side, while one replaces the other
//! * `sealed`, `frames`, `record`: the encoding of values
//! * `record_reader`: reads of single revisions
//! * `tally`: sums of checksums

pub(super) mod area;
pub(super) mod frames;
pub mod history;
pub mod layout;
pub(super) mod record;
pub(super) mod record_reader;
pub(super) mod revision;
pub(super) mod sealed;
pub(super) mod tally;
