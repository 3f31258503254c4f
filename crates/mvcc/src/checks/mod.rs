//! Compares stores, and handles damage.
//!
//! * `digest`, `verify`: the digest of the content, and its verification in bounded steps
//! * `hash`, `fingerprint`: hashes of the history, and of the keys at one revision
//! * `recount`: the proof that a damaged page holds only dead revisions
//! * `salvage`: makes a valid state of what damage has left

pub(super) mod digest;
pub mod fingerprint;
pub(super) mod hash;
pub(super) mod recount;
pub(super) mod salvage;
pub(super) mod verify;
