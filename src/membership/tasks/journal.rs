//! Reports this pod's decisions to the cluster's event log. The journal queues events
//! while the cluster cannot commit them. When the queue is full, further events are only in the pod's own
//! log.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::env::{Clock, Random};
use crate::limits;
use crate::membership::ports::local::Lead;
use crate::mvcc::cluster::ClusterEvent;

/// Maximum number of events that a member holds until the cluster accepts them. Further events are only
/// written to its log output.
const EVENTS_WAITING: usize = 64;

/// Accepts events of this pod. Cheap to clone.
#[derive(Clone)]
pub struct Journal {
    name: Arc<str>,
    clock: Arc<dyn Clock>,
    random: Arc<dyn Random>,
    waiting: mpsc::Sender<ClusterEvent>,
    /// Number of queued events that are not committed yet.
    open: watch::Sender<usize>,
}

/// Commits the queued events. One per process.
pub struct JournalKeeper {
    lead: Arc<dyn Lead>,
    told: mpsc::Receiver<ClusterEvent>,
    open: watch::Sender<usize>,
}

impl Journal {
    /// Creates the journal of the pod with this name.
    pub fn new(
        name: &str,
        clock: Arc<dyn Clock>,
        random: Arc<dyn Random>,
        lead: Arc<dyn Lead>,
    ) -> (Self, JournalKeeper) {
        let (waiting, told) = mpsc::channel(EVENTS_WAITING);
        let open = watch::Sender::new(0);
        (
            Self { name: name.into(), clock, random, waiting, open: open.clone() },
            JournalKeeper { lead, told, open },
        )
    }

    /// Queues an event.
    pub fn tell(&self, text: &str) {
        // If the queue is full, the cluster commits nothing. The event is still in the pod's own log.
        if let Ok(place) = self.waiting.try_reserve() {
            self.open.send_modify(|open| *open += 1);
            place.send(self.event(text));
        }
    }

    /// Queues the event of a membership change, and waits until it is committed, for [`limits::EVENT_RETRY`] at most.
    /// The next change may remove this member, which can commit nothing after that.
    pub(super) async fn tell_change(&self, text: &str) {
        self.tell(text);
        let _ = timeout(limits::EVENT_RETRY, self.committed()).await;
    }

    /// Commits an event before the process stops, and the queued ones. Waits at most [`limits::EVENT_AT_STOP`].
    pub async fn tell_now(&self, text: &str, lead: &dyn Lead) {
        let both = futures::future::join(self.committed(), lead.note(self.event(text)));
        let _ = timeout(limits::EVENT_AT_STOP, both).await;
    }

    /// Waits until all queued events are committed.
    async fn committed(&self) {
        // This journal is a sender, so the channel does not close.
        let _ = self.open.subscribe().wait_for(|open| *open == 0).await;
    }

    fn event(&self, text: &str) -> ClusterEvent {
        ClusterEvent::new(self.random.next_u64(), self.clock.unix_millis(), &self.name, text)
    }
}

impl JournalKeeper {
    /// Commits the queued events in order until `cancel`. Retries an event until it is committed; its id
    /// prevents duplicates.
    pub async fn run(mut self, cancel: CancellationToken) {
        let hand_on = async {
            while let Some(event) = self.told.recv().await {
                while self.lead.note(event.clone()).await.is_err() {
                    sleep(limits::EVENT_RETRY).await;
                }
                self.open.send_modify(|open| *open -= 1);
            }
        };
        tokio::select! {
            () = hand_on => {}
            () = cancel.cancelled() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::clock::SystemClock;
    use crate::env::random::SystemRandom;
    use crate::membership::startup::starter::tests::fake::Fake;

    #[tokio::test(start_paused = true)]
    async fn a_change_and_a_stop_wait_for_the_events_before_them_but_not_for_ever() {
        let lead = Fake::blank();
        let (journal, keeper) =
            Journal::new("s-0", Arc::new(SystemClock), Arc::new(SystemRandom), lead.clone());
        let cancel = CancellationToken::new();
        let keeping = tokio::spawn(keeper.run(cancel.clone()));
        journal.tell("started");
        journal.tell_change("removed").await;
        assert_eq!(*lead.events.lock(), ["started", "removed"]);
        for text in ["a", "b", "c"] {
            journal.tell(text);
        }
        journal.tell_now("stopping", lead.as_ref()).await;
        assert_eq!(lead.events.lock().len(), 6);
        cancel.cancel();
        assert!(keeping.await.is_ok());
        journal.tell_change("late").await;
        assert_eq!(lead.events.lock().len(), 6);
    }
}
