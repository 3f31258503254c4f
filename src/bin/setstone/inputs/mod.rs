//! The arguments and other inputs that commands share.
//!
//! * `keys`, `named`, `saved`: keys, members, and a state in a folder of backups
//! * `times`: times in the history of the store
//! * `settings`: the sources of a member's settings
//! * `credentials`, `tls`: user and password; TLS
//! * `services`, `endpoint_check`: endpoints from SRV records; the warning about endpoints of two clusters
//! * `words`: splits a line of standard input

pub(super) mod credentials;
pub(super) mod endpoint_check;
pub(super) mod keys;
pub(super) mod named;
pub(super) mod saved;
pub(super) mod services;
pub(super) mod settings;
pub(super) mod times;
pub(super) mod tls;
pub(crate) mod words;
