//! The output that commands share.
//!
//! * `text`: keys and values as text or hexadecimal
//! * `screen`: live views
//! * `write_out`, `output`: etcdctl's formats; our tables and JSON
//! * `pairs`: lists of pairs, as a table or as JSON, while they arrive
//! * `progress`, `outage`: waits; the retries of commands that run until interrupted

pub(super) mod outage;
pub(super) mod output;
pub(super) mod pairs;
pub(super) mod progress;
pub(crate) mod screen;
pub(crate) mod text;
pub(super) mod write_out;
