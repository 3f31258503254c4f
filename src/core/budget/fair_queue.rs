//! Start-time fair queuing. A request starts, in virtual time, where the previous one of its client ends, and the
//! lowest start is served first. So clients that wait get equal amounts, and one that asks for little is next.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Grants turns while the cost of those that are held is below a capacity.
#[derive(Debug)]
pub(super) struct FairQueue(Arc<Mutex<Queue>>);

/// Position in the queue: the start, then the order of arrival.
type Rank = (u64, u64);

#[derive(Debug, Default)]
struct Queue {
    capacity: usize,
    /// Cost of the turns that are held.
    held: usize,
    /// The cost of each waiting request, and the sender for the round in which it is granted.
    waiting: BTreeMap<Rank, (usize, oneshot::Sender<u64>)>,
    /// The end of the last request of each client, while requests wait.
    ends: BTreeMap<u64, u64>,
    /// Start of the request that was served last.
    now: u64,
    arrivals: u64,
    /// Number of turns that were granted to waiting requests.
    grants: u64,
    /// Turns that were granted in an earlier round no longer count.
    round: u64,
}

/// A turn, which lasts until it is dropped.
#[derive(Debug)]
#[must_use]
pub(crate) struct Turn {
    queue: Arc<Mutex<Queue>>,
    cost: usize,
    state: State,
}

#[derive(Debug)]
enum State {
    Waiting(Rank, oneshot::Receiver<u64>),
    /// Granted in this round.
    Granted(u64),
}

impl FairQueue {
    pub(super) fn new(capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(Queue { capacity, ..Queue::default() })))
    }

    /// Waits for a turn. Dropping the future leaves the queue. If no turn is granted for `patience`, those that are held
    /// stop counting: their tasks may wait for a disk, or for a client.
    pub(super) async fn take(&self, client: u64, cost: usize, patience: Duration) -> Turn {
        let state = self.0.lock().enter(client, cost);
        let mut turn = Turn { queue: self.0.clone(), cost, state };
        while let State::Waiting(_, granted) = &mut turn.state {
            let grants = self.0.lock().grants;
            match tokio::time::timeout(patience, granted).await {
                // The sender stays in the queue until it has sent.
                Ok(round) => turn.state = State::Granted(round.unwrap_or_default()),
                Err(_) => self.0.lock().begin_round_if_stuck_at(grants),
            }
        }
        turn
    }
}

impl Queue {
    /// Grants a turn at once, or adds a waiting request.
    fn enter(&mut self, client: u64, cost: usize) -> State {
        if self.held < self.capacity {
            self.held += cost;
            return State::Granted(self.round);
        }
        if self.ends.len() > 2 * self.waiting.len() + 64 {
            let now = self.now;
            self.ends.retain(|_, end| *end > now);
        }
        let end = self.ends.entry(client).or_default();
        let start = self.now.max(*end);
        *end = start + cost as u64;
        self.arrivals += 1;
        let (place, (caller, granted)) = ((start, self.arrivals), oneshot::channel());
        self.waiting.insert(place, (cost, caller));
        State::Waiting(place, granted)
    }

    fn begin_round_if_stuck_at(&mut self, grants: u64) {
        if self.grants == grants {
            (self.round, self.held) = (self.round + 1, 0);
            self.grant();
        }
    }

    fn grant(&mut self) {
        while self.held < self.capacity {
            let Some(((start, _), (cost, caller))) = self.waiting.pop_first() else {
                self.ends.clear();
                return;
            };
            (self.now, self.held, self.grants) = (start, self.held + cost, self.grants + 1);
            // A caller leaves the queue before it drops the receiver.
            let _ = caller.send(self.round);
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut queue = self.queue.lock();
        let round = match &mut self.state {
            State::Granted(round) => Some(*round),
            State::Waiting(place, granted) => {
                let round = granted.try_recv().ok();
                queue.waiting.remove(place);
                round
            }
        };
        if round == Some(queue.round) {
            queue.held -= self.cost;
            queue.grant();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::stream::FuturesUnordered;
    use futures::{FutureExt as _, StreamExt as _};

    use super::*;

    const PATIENCE: Duration = Duration::from_hours(1);

    /// Returns the clients of these requests in the order in which they are served.
    async fn served(requests: &[(u64, usize)]) -> Vec<u64> {
        let queue = FairQueue::new(1);
        let first = queue.take(99, 1, PATIENCE).await;
        let take = |&(client, cost): &(u64, usize)| {
            queue.take(client, cost, PATIENCE).map(move |turn| (client, turn))
        };
        let mut waiting: FuturesUnordered<_> = requests.iter().map(take).collect();
        assert!(waiting.next().now_or_never().is_none());
        drop(first);
        waiting.map(|(client, _)| client).collect().await
    }

    #[tokio::test]
    async fn a_modest_client_does_not_wait_behind_a_flood() {
        let mut requests = vec![(1, 10); 1_000];
        requests.push((2, 10));
        assert_eq!(served(&requests).await[..3], [1, 2, 1]);
    }

    #[tokio::test]
    async fn clients_get_equal_amounts() {
        let requests = [[(1, 30); 2].as_slice(), &[(2, 10); 6]].concat();
        assert_eq!(served(&requests).await, [1, 2, 2, 2, 1, 2, 2, 2]);
    }

    #[tokio::test]
    async fn a_caller_that_gives_up_takes_nothing_along() {
        let queue = FairQueue::new(1);
        let first = queue.take(1, 5, PATIENCE).await;
        let (mut early, mut late) =
            (Box::pin(queue.take(2, 5, PATIENCE)), Box::pin(queue.take(3, 5, PATIENCE)));
        assert!((&mut early).now_or_never().is_none() && (&mut late).now_or_never().is_none());
        drop((early, first));
        // It was granted, and does not know yet.
        drop(late);
        let state = queue.0.lock();
        assert_eq!((state.held, state.waiting.len(), state.ends.len()), (0, 0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_turn_that_is_never_returned_does_not_stop_the_others() {
        let queue = FairQueue::new(1);
        let stuck = queue.take(1, 5, PATIENCE).await;
        let next = queue.take(2, 3, PATIENCE).await;
        drop(stuck);
        assert_eq!(queue.0.lock().held, 3);
        drop(next);
        assert_eq!(queue.0.lock().held, 0);
    }
}
