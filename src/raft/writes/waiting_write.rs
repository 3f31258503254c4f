//! A write that waits for the leader's answer, and the stages in which it waits.

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use crate::metrics::running::{self, Stage};
use crate::raft::core::Core;
use crate::raft::entry_times::WriteTimes;

/// Returns the stage in which a log is stuck whose last entries have these indexes.
fn stuck(last: u64, durable: u64, committed: u64) -> Stage {
    if durable < last {
        Stage::Disk
    } else if committed < last {
        Stage::Quorum
    } else {
        Stage::Apply
    }
}

/// A write that waits for its answer. If it is dropped without one, the stage in which the log is stuck took all
/// the time.
pub(super) struct WaitingWrite<'a> {
    core: &'a Core,
    /// Whether this member leads.
    is_leader: bool,
    since: Instant,
    has_answer: bool,
}

impl<'a> WaitingWrite<'a> {
    pub(in crate::raft) fn new(core: &'a Core, is_leader: bool) -> Self {
        Self { core, is_leader, since: Instant::now(), has_answer: false }
    }

    /// Notes the stages of the answered write for the request that this task serves.
    pub(in crate::raft) fn answered(mut self, times: WriteTimes) {
        self.has_answer = true;
        times.note();
        if !self.is_leader {
            running::spent(Stage::Leader, self.since.elapsed().saturating_sub(times.sum()));
        }
    }
}

impl Drop for WaitingWrite<'_> {
    fn drop(&mut self) {
        if self.has_answer {
            return;
        }
        let stage = if self.is_leader {
            let log = self.core.log();
            let committed = self.core.raft().metrics().borrow_watched().local_committed;
            stuck(
                log.last().map_or(0, |id| id.index),
                *log.durable().borrow(),
                committed.map_or(0, |id| id.index),
            )
        } else {
            Stage::Leader
        };
        running::spent(stage, self.since.elapsed());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_stuck_where_its_last_entry_is() {
        assert_eq!(stuck(7, 6, 6), Stage::Disk);
        assert_eq!(stuck(7, 6, 7), Stage::Disk, "it is not applied before this member has it");
        assert_eq!(stuck(7, 7, 6), Stage::Quorum);
        assert_eq!(stuck(7, 7, 7), Stage::Apply);
    }
}
