//! The way between two clusters that have roles.
//!
//! | File | Purpose |
//! |---|---|
//! | `intake`, `backlog`, `delivery` | reading the feed of the source, keeping it, and delivering it |
//! | `switchover` | the clean promotion |
//!
//! A feed ends when its own user changes, after delivering that change, so a new password works on both sides.

mod backlog;
pub(super) mod delivery;
mod intake;
pub(super) mod switchover;
