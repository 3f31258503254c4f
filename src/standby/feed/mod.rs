//! The way between two clusters that have roles.
//!
//! | File | Purpose |
//! |---|---|
//! | `intake`, `backlog`, `delivery` | reading the feed of the source, keeping it, and delivering it |
//! | `switchover` | the clean promotion |

mod backlog;
pub(super) mod delivery;
mod intake;
pub(super) mod switchover;
