//! What authentication needs besides the store.
//!
//! * `pem`, `tokens`, `passwords`: key files, signed tokens, password hashes
//! * `authenticator`: holds these for one member
//! * `paced_barrier`: read indexes for unknown callers

pub(super) mod authenticator;
pub(super) mod paced_barrier;
pub(super) mod passwords;
pub mod pem;
pub mod tokens;
