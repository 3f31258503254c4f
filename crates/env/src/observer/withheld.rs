//! The revisions of the replies that apply gives only to their callers, because they still lack pairs. A simulation needs
//! them to know which request of an entry has made a revision.

use std::cell::RefCell;
use std::collections::BTreeMap;

use super::{EntryId, is_active};

thread_local! {
    static REVISIONS: RefCell<BTreeMap<(EntryId, usize), i64>> = const { RefCell::new(BTreeMap::new()) };
}

/// Notes the revision after the request at `position`, if a simulation runs.
pub fn note(entry: EntryId, position: usize, revision: i64) {
    if is_active() {
        REVISIONS.with_borrow_mut(|all| all.insert((entry, position), revision));
    }
}

#[cfg(feature = "simulation")]
pub fn take(entry: EntryId, position: usize) -> Option<i64> {
    REVISIONS.with_borrow_mut(|all| all.remove(&(entry, position)))
}
