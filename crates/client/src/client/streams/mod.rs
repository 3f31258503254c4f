//! What a client returns piece by piece: changes, large ranges and snapshots.
//!
//! From bottom to top:
//! * `watch`, `pages`: the streams of changes and of large ranges that every client returns
//! * `snapshot`: downloads a snapshot of a store
//! * `starting`: watches that have not begun yet, and the calls that wait for them
//! * `mirror`: reads a prefix, and then follows it
//! * `changes`: streams of changes, also of a mirror
//! * `view`: a copy of values that follows a mirror

pub(crate) mod changes;
pub(crate) mod mirror;
pub(crate) mod pages;
pub(crate) mod snapshot;
pub(crate) mod starting;
pub(crate) mod view;
pub(crate) mod watch;
