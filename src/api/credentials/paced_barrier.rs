//! A read barrier for callers that have not authenticated. They share rounds, which begin at a fixed pace, so their
//! number does not raise the leader's load.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep_until, timeout};

use crate::error::Error;
use crate::limits;
use crate::raft::Gate;

/// The rounds of one member.
#[derive(Default)]
pub(in crate::api) struct PacedBarrier {
    newest: Mutex<Option<Arc<Round>>>,
}

struct Round {
    begins: Instant,
    result: OnceCell<Result<(), Error>>,
}

impl PacedBarrier {
    /// Waits until this member has applied everything that was acknowledged before the call.
    pub(in crate::api) async fn wait(&self, store: &Gate) -> Result<(), Error> {
        let round = self.next_round();
        // The pause sets the pace.
        sleep_until(round.begins).await;
        let result = timeout(limits::REQUEST_TIMEOUT, round.result.get_or_init(|| store.barrier())).await;
        result.map_err(|_| Error::TimedOut)?.clone()
    }

    /// Returns a round that has not begun. An earlier one could miss a write that the caller has seen.
    fn next_round(&self) -> Arc<Round> {
        let (mut newest, now) = (self.newest.lock(), Instant::now());
        let begins = match &*newest {
            Some(round) if now < round.begins => return Arc::clone(round),
            Some(round) => now.max(round.begins + limits::ANONYMOUS_BARRIER_PACE),
            None => now,
        };
        Arc::clone(newest.insert(Arc::new(Round { begins, result: OnceCell::new() })))
    }
}
