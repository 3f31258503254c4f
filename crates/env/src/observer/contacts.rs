//! Checks that a peer has heard from a leader between the begin of a read and its confirmation. A stale read needs
//! several faults at once, but its cause shows here in a healthy cluster. Does nothing outside a simulation.

use std::cell::RefCell;
use std::collections::BTreeMap;

use super::{Seen, is_active, tell};

thread_local! {
    /// Number of the messages of each member that its peers have received.
    static RECEIVED: RefCell<BTreeMap<u64, u64>> = const { RefCell::new(BTreeMap::new()) };
}

/// Notes that a member has received a message of `from`.
pub fn note(from: u64) {
    if is_active() {
        RECEIVED.with_borrow_mut(|received| *received.entry(from).or_default() += 1);
    }
}

fn received(from: u64) -> u64 {
    RECEIVED.with_borrow(|received| received.get(&from).copied().unwrap_or_default())
}

/// A read that needs the confirmation of a peer.
pub struct Read {
    leader: u64,
    received: u64,
}

impl Read {
    pub fn begin(leader: u64) -> Self {
        Self { leader, received: received(leader) }
    }

    /// Reports that the read counts as confirmed.
    pub fn confirmed(self) {
        let held = u64::from(received(self.leader) == self.received);
        tell(|| Seen::Holds { what: "read that no peer has confirmed", held, limit: 0 });
    }
}
