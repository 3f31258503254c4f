//! Revisions: the store's logical clock.

use std::fmt;

/// Revision of a change: the `main` revision of the request, and the number `sub` of the change within it.
///
/// An empty store has main revision 1. Each request that changes anything adds one, as in etcd. `sub` counts
/// the changes of a request from 0. Neither number is ever negative.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision {
    /// Revision of the request.
    pub main: i64,
    /// Number of the change within the request.
    pub sub: i64,
}

impl Revision {
    /// Main revision of an empty store.
    pub const EMPTY_STORE: i64 = 1;

    /// Returns the revision of change `sub` of request `main`.
    pub const fn new(main: i64, sub: i64) -> Self {
        Self { main, sub }
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.main, self.sub)
    }
}
