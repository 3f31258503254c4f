//! Start-time fair queuing, first among users and then among the connections of a user. A request starts, in virtual
//! time, where the previous one of its client ends, and the lowest start is served first. So clients that wait get equal
//! amounts, and one that asks for little is next.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use setstone_types::invariant;
use tokio::sync::oneshot;

/// Grants turns while the cost of those that are held is below a capacity.
#[derive(Debug)]
pub(crate) struct FairQueue(Arc<Mutex<Queue>>);

/// Who asks for a turn. A connection without a user is its own user.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asker {
    pub(super) user: u64,
    pub(super) connection: u64,
}

impl Asker {
    /// Returns the asker for a client that has not logged in yet: the user that it claims to be, and its address.
    pub(crate) fn claiming(user: &str, address: &str) -> Self {
        let number = |name| BuildHasherDefault::<DefaultHasher>::new().hash_one(name);
        Self { user: number(user), connection: number(address) }
    }
}

/// Position in the queue: the start, then the order of arrival.
type Rank = (u64, u64);

#[derive(Debug, Default)]
struct Queue {
    capacity: usize,
    /// Cost of the turns that are held.
    held: usize,
    /// The users with waiting requests, in the order in which they are served.
    ready: BTreeMap<Rank, u64>,
    /// Those users, and others that were served while requests wait.
    users: BTreeMap<u64, UserQueue>,
    /// Start of the request that was served last.
    now: u64,
    arrivals: u64,
    /// Number of turns that were granted to waiting requests.
    grants: u64,
    /// Turns that were granted in an earlier round no longer count.
    round: u64,
}

/// The requests of one user.
#[derive(Debug, Default)]
struct UserQueue {
    /// Its position among the users, while requests wait.
    rank: Option<Rank>,
    /// Where its last served request ends, in the virtual time of the users.
    end: u64,
    /// The cost of each waiting request, and the sender for the round in which it is granted.
    waiting: BTreeMap<Rank, (usize, oneshot::Sender<u64>)>,
    /// The end of the last request of each connection, and the start of the one served last, in its own virtual time.
    ends: BTreeMap<u64, u64>,
    now: u64,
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
    Waiting(u64, Rank, oneshot::Receiver<u64>),
    /// Granted in this round.
    Granted(u64),
}

impl FairQueue {
    pub(crate) fn new(capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(Queue { capacity, ..Queue::default() })))
    }

    /// Returns whether the next turn must wait.
    pub(super) fn is_full(&self) -> bool {
        let queue = self.0.lock();
        queue.held >= queue.capacity
    }

    /// Waits for a turn. Dropping the future leaves the queue. If no turn is granted for `patience`, those that are held
    /// stop counting: their tasks may wait for a disk, or for a client.
    pub(crate) async fn take(&self, asker: Asker, cost: usize, patience: Duration) -> Turn {
        let state = self.0.lock().enter(asker, cost);
        let mut turn = Turn { queue: self.0.clone(), cost, state };
        while let State::Waiting(_, _, granted) = &mut turn.state {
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
    fn enter(&mut self, asker: Asker, cost: usize) -> State {
        if self.held < self.capacity {
            invariant!(self.ready.is_empty(), "a request waits for a turn that is free");
            self.held += cost;
            return State::Granted(self.round);
        }
        if self.users.len() > 2 * self.ready.len() + 64 {
            self.users.retain(|_, user| user.rank.is_some() || user.end > self.now);
        }
        let user = self.users.entry(asker.user).or_default();
        if user.ends.len() > 2 * user.waiting.len() + 64 {
            user.ends.retain(|_, end| *end > user.now);
        }
        let end = user.ends.entry(asker.connection).or_default();
        let start = user.now.max(*end);
        *end = start + cost as u64;
        self.arrivals += 1;
        let (place, (caller, granted)) = ((start, self.arrivals), oneshot::channel());
        user.waiting.insert(place, (cost, caller));
        self.rank(asker.user);
        State::Waiting(asker.user, place, granted)
    }

    /// Keeps a user among the ready ones exactly while it has waiting requests.
    fn rank(&mut self, id: u64) {
        let Some(user) = self.users.get_mut(&id) else { return };
        match (user.rank, user.waiting.first_key_value()) {
            (None, Some(((_, arrival), _))) => {
                self.ready.insert(*user.rank.insert((self.now.max(user.end), *arrival)), id);
            }
            (Some(rank), None) => {
                self.ready.remove(&rank);
                user.rank = None;
            }
            (None, None) | (Some(_), Some(_)) => {}
        }
    }

    fn leave(&mut self, id: u64, place: Rank) {
        if self.users.get_mut(&id).is_some_and(|user| user.waiting.remove(&place).is_some()) {
            self.rank(id);
        }
    }

    fn begin_round_if_stuck_at(&mut self, grants: u64) {
        if self.grants == grants {
            (self.round, self.held) = (self.round + 1, 0);
            self.grant();
        }
    }

    fn grant(&mut self) {
        while self.held < self.capacity {
            let Some(((start, _), id)) = self.ready.pop_first() else { return self.users.clear() };
            let Some(user) = self.users.get_mut(&id) else { continue };
            let Some(((own_start, _), (cost, caller))) = user.waiting.pop_first() else { continue };
            (user.rank, user.now, user.end) = (None, own_start, start + cost as u64);
            (self.now, self.held, self.grants) = (start, self.held + cost, self.grants + 1);
            self.rank(id);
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
            State::Waiting(user, place, granted) => {
                let round = granted.try_recv().ok();
                queue.leave(*user, *place);
                round
            }
        };
        if round == Some(queue.round) {
            invariant!(self.cost <= queue.held, "a queue has not counted a turn");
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

    /// Returns the connection of this number. Those from 1,000 on belong to one user.
    fn of(connection: u64) -> Asker {
        Asker { user: connection.min(1_000), connection }
    }

    /// Returns the clients of these requests in the order in which they are served.
    async fn served(requests: &[(u64, usize)]) -> Vec<u64> {
        let queue = FairQueue::new(1);
        let first = queue.take(of(99), 1, PATIENCE).await;
        let take = |&(client, cost): &(u64, usize)| {
            queue.take(of(client), cost, PATIENCE).map(move |turn| (client, turn))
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
    async fn a_user_gets_no_more_by_more_connections_and_they_share_its_part() {
        let flood = (1_000..1_300).flat_map(|connection| [(connection, 10); 3]);
        let requests: Vec<_> = flood.chain([(2, 10); 3]).collect();
        assert_eq!(served(&requests).await[..7], [1_000, 2, 1_001, 2, 1_002, 2, 1_003]);
    }

    #[tokio::test]
    async fn a_caller_that_gives_up_takes_nothing_along() {
        let queue = FairQueue::new(1);
        let first = queue.take(of(1), 5, PATIENCE).await;
        let (mut early, mut late) =
            (Box::pin(queue.take(of(2), 5, PATIENCE)), Box::pin(queue.take(of(3), 5, PATIENCE)));
        assert!((&mut early).now_or_never().is_none() && (&mut late).now_or_never().is_none());
        drop((early, first));
        // It was granted, and does not know yet.
        drop(late);
        let state = queue.0.lock();
        assert_eq!((state.held, state.ready.len(), state.users.len()), (0, 0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_turn_that_is_never_returned_does_not_stop_the_others() {
        let queue = FairQueue::new(1);
        let stuck = queue.take(of(1), 5, PATIENCE).await;
        let next = queue.take(of(2), 3, PATIENCE).await;
        drop(stuck);
        assert_eq!(queue.0.lock().held, 3);
        drop(next);
        assert_eq!(queue.0.lock().held, 0);
    }

    #[test]
    #[should_panic(expected = "broken invariant: a request waits")]
    fn a_request_that_was_not_woken_is_seen() {
        let mut queue = Queue { capacity: 1, ..Queue::default() };
        let _states = [1, 2].map(|connection| queue.enter(of(connection), 1));
        queue.held = 0;
        queue.enter(of(3), 1);
    }

    #[test]
    #[should_panic(expected = "broken invariant: a queue has not counted")]
    fn a_turn_that_was_not_granted_is_seen() {
        drop(Turn { queue: FairQueue::new(1).0, cost: 1, state: State::Granted(0) });
    }
}
