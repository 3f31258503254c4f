//! The writes that this member has sent to a leader, and what its own log shows of them (`docs/design/isolation.md`).
//!
//! A stamped write counts only in an entry of its term, and the terms in a log never fall. So once this member applies
//! a later term, a write that it has not met will never be applied, and can be sent again.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::long_read::LongRead;
use crate::mvcc::command::{LogPosition, Rejection, Reply};
use crate::raft::codec::Stamp;

/// What became of a write.
#[derive(Debug)]
pub(crate) enum Fate {
    /// It was applied. The reading has the pairs that the reply lacks.
    Applied(LogPosition, Result<Reply, Rejection>, Option<Box<LongRead>>),
    /// It was not applied, and never will be.
    Missed,
    /// Only the leader's answer can tell.
    Unknown,
}

/// The writes that wait.
#[derive(Debug, Default)]
pub(crate) struct OwnWrites(Mutex<Outstanding>);

#[derive(Debug, Default)]
struct Outstanding {
    /// Term of the last applied entry; 0 before this process has applied one.
    applied_term: u64,
    /// The term and the caller of each write, by its id.
    writes: BTreeMap<u64, (u64, oneshot::Sender<Fate>)>,
}

/// A write whose fate its caller waits for, until this is dropped.
#[derive(Debug)]
pub(crate) struct Expected<'a> {
    writes: &'a OwnWrites,
    id: u64,
    fate: oneshot::Receiver<Fate>,
}

impl OwnWrites {
    /// Registers a write before it is sent. Returns `None` if its term is over.
    pub(crate) fn expect(&self, stamp: Stamp) -> Option<Expected<'_>> {
        let mut waiting = self.0.lock();
        if stamp.term < waiting.applied_term {
            return None;
        }
        let (caller, fate) = oneshot::channel();
        waiting.writes.insert(stamp.id, (stamp.term, caller));
        Some(Expected { writes: self, id: stamp.id, fate })
    }

    /// Notes that an entry of `term` is applied next. Returns for each of its stamps whether a caller here waits for it.
    pub(super) fn begin_entry(&self, term: u64, stamps: &[Stamp]) -> Vec<bool> {
        let mut waiting = self.0.lock();
        if std::mem::replace(&mut waiting.applied_term, term) < term {
            for (_, (_, caller)) in waiting.writes.extract_if(.., |_, (sent_in, _)| *sent_in < term) {
                // The caller may be giving up.
                let _ = caller.send(Fate::Missed);
            }
        }
        stamps.iter().map(|stamp| stamp.term == term && waiting.writes.contains_key(&stamp.id)).collect()
    }

    /// Tells the caller of a write its fate.
    pub(super) fn settle(&self, id: u64, fate: Fate) {
        let waiting = self.0.lock().writes.remove(&id);
        if let Some((_, caller)) = waiting {
            // The caller may be giving up.
            let _ = caller.send(fate);
        }
    }

    /// Gives up all writes, because this member will not see the entries that may hold them.
    pub(crate) fn forget(&self) {
        self.0.lock().writes.clear();
    }
}

impl Expected<'_> {
    /// Waits for the fate. Cancel safe.
    pub(crate) async fn fate(&mut self) -> Fate {
        (&mut self.fate).await.unwrap_or(Fate::Unknown)
    }
}

impl Drop for Expected<'_> {
    fn drop(&mut self) {
        self.writes.0.lock().writes.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_write_is_missed_only_when_a_later_term_is_applied() {
        let (writes, stamp) = (OwnWrites::default(), Stamp::new(7, 2));
        let mut expected = writes.expect(stamp).unwrap();
        for term in [1, 2, 2] {
            assert_eq!(writes.begin_entry(term, &[Stamp::new(8, term)]), [false]);
            assert!(expected.fate().now_or_never().is_none());
        }
        assert_eq!(writes.begin_entry(3, &[stamp]), [false], "it does not count in this term");
        assert!(matches!(expected.fate().now_or_never(), Some(Fate::Missed)));
        assert!(writes.expect(Stamp::new(9, 2)).is_none());
    }

    #[test]
    fn a_write_that_a_snapshot_may_hold_is_not_missed() {
        let writes = OwnWrites::default();
        let mut expected = writes.expect(Stamp::new(7, 2)).unwrap();
        writes.forget();
        writes.begin_entry(3, &[]);
        assert!(matches!(expected.fate().now_or_never(), Some(Fate::Unknown)));
    }
}
