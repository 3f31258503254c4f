//! The entries that peers have missed because of a snapshot's transfer. Another transfer would leave them as far behind, so
//! these entries are no reason for one.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::identity::{NodeId, Ordinal};

/// What the last transfer has left each peer to catch up on.
#[derive(Debug, Default)]
pub(in crate::raft) struct Backlogs(Mutex<BTreeMap<Ordinal, Backlog>>);

#[derive(Clone, Copy, Debug)]
enum Backlog {
    /// The peer has not taken this entry yet, the first one after its snapshot.
    Growing(u64),
    /// The fewest bytes that the peer has lacked since it did.
    Shrinking(u64),
}

impl Backlogs {
    /// Notes the start of a transfer, after which `peer` needs the entry `next`.
    pub(super) fn begin(&self, peer: NodeId, next: u64) {
        self.0.lock().insert(peer.ordinal(), Backlog::Growing(next));
    }

    /// Notes that a peer lacks `bytes` from the entry `lacked` on. Returns how many of them are due to a transfer.
    pub(in crate::raft) fn note(&self, peer: NodeId, lacked: u64, bytes: u64) -> u64 {
        let mut peers = self.0.lock();
        let Some(backlog) = peers.get_mut(&peer.ordinal()) else { return 0 };
        let left = match *backlog {
            Backlog::Growing(next) if lacked <= next => return bytes,
            Backlog::Growing(_) => bytes,
            Backlog::Shrinking(before) => before.min(bytes),
        };
        *backlog = Backlog::Shrinking(left);
        left
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_peer_loses_after_its_transfer_is_not_due_to_it() {
        let (backlogs, peer) = (Backlogs::default(), NodeId::new(1, 1));
        assert_eq!(backlogs.note(peer, 1, 50), 0);
        backlogs.begin(peer, 7);
        let looks = [(7, 10), (7, 90), (8, 95), (9, 200), (30, 40), (31, 80)];
        assert_eq!(looks.map(|(lacked, bytes)| backlogs.note(peer, lacked, bytes)), [10, 90, 95, 95, 40, 40]);
    }
}
