//! What the clients of a member share: memory, the time of the workers, and the way into the log
//! (`docs/design/isolation.md`). Each connection has a [`Share`] of the member's [`Budget`].
//!
//! * `memory`: who may take how much memory (pure), and the count of it
//! * `fair_queue`: turns in the order of what each client has had
//! * `pool`: places for calls that wait
//! * `users`: the users to which connections belong
//!
//! When the budget for watchers is used up, each connection still gets about 140 of them; with several users besides
//! `root`, each user does. A further watcher is cancelled, and its stream goes on.

mod fair_queue;
mod memory;
mod pool;
mod users;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

pub(crate) use self::fair_queue::{Asker, FairQueue, Turn};
use self::memory::{Accounts, Memory};
pub(crate) use self::memory::{Charge, Read, Use, Window};
pub(crate) use self::pool::{Pool, Slot};
pub(crate) use self::users::User;
use self::users::Users;
use crate::limits::{self, Threshold};

/// Time without any step after which those that were begun no longer hold up others.
const STEP_PATIENCE: Duration = Duration::from_millis(100);
/// Minimum cost of a write, in bytes. The windows of seven members then fit the queue of the proposer.
const WRITE_COST_MIN_BYTES: usize = 2 << 10;

/// The resources of one member. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Budget(Arc<Resources>);

#[derive(Debug)]
struct Resources {
    memory: Arc<Memory>,
    steps: FairQueue,
    writes: FairQueue,
    users: Users,
    /// Number of shares and users that were made.
    clients: AtomicU64,
    /// See [`Budget::index_room`]; 0 if it is unknown.
    index_room: AtomicU64,
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(limits::MEMORY_BUDGET_BYTES)
    }
}

impl Budget {
    /// Returns a budget with this much memory, for the workers of the current runtime.
    pub(crate) fn new(memory_bytes: usize) -> Self {
        let runtime = tokio::runtime::Handle::try_current();
        let workers = runtime.map_or(1, |runtime| runtime.metrics().num_workers());
        let budget = Self(Arc::new(Resources {
            memory: Arc::default(),
            steps: FairQueue::new(workers * limits::STEPS_PER_WORKER * limits::STEP_PAIRS),
            writes: FairQueue::new(Threshold::WriteWindowBytes.get()),
            users: Users::default(),
            clients: AtomicU64::new(0),
            index_room: AtomicU64::new(0),
        }));
        budget.resize(memory_bytes);
        budget
    }

    /// Changes the size of the memory budget. Clients keep what they hold.
    pub(crate) fn resize(&self, memory_bytes: usize) {
        self.0.memory.capacity.store(memory_bytes, Ordering::SeqCst);
    }

    /// Returns the memory that clients and buffers leave to the indexes of the store, in bytes, if it is known.
    pub(crate) fn index_room(&self) -> Option<u64> {
        Some(self.0.index_room.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }

    pub(crate) fn set_index_room(&self, bytes: u64) {
        self.0.index_room.store(bytes, Ordering::Relaxed);
    }

    /// Returns the default size of the memory budget for a process with this memory limit, in bytes.
    pub(crate) fn memory_for(limit: Option<u64>) -> usize {
        let Some(limit) = limit else { return limits::MEMORY_BUDGET_BYTES };
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        (limit / limits::MEMORY_LIMIT_PER_BUDGET).max(limits::MEMORY_BUDGET_MIN_BYTES)
    }

    /// Sets whether users that are not connected need room too.
    pub(crate) fn expect_tenants(&self, has_tenants: bool) {
        self.0.users.expect_tenants(has_tenants);
    }

    /// Returns the share of a new client.
    pub(crate) fn share(&self) -> Share {
        let client = self.0.clients.fetch_add(1, Ordering::Relaxed);
        Share {
            client,
            accounts: Arc::new(Accounts::new(self.0.memory.clone())),
            of_user: None,
            budget: self.clone(),
        }
    }

    /// Returns the size of the memory budget, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.0.memory.capacity.load(Ordering::SeqCst)
    }

    /// Returns the memory that all clients hold, in bytes.
    pub(crate) fn used_bytes(&self) -> usize {
        self.0.memory.used.load(Ordering::SeqCst)
    }
}

/// One client's part of a budget. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Share {
    client: u64,
    accounts: Arc<Accounts>,
    /// The watchers and reads of one user on this connection.
    of_user: Option<Arc<Accounts>>,
    budget: Budget,
}

impl Share {
    /// Returns the budget that this is a part of.
    pub(crate) fn budget(&self) -> &Budget {
        &self.budget
    }

    /// Counts what this client takes from now on for the user of this name too, and returns that user.
    pub(crate) fn assign(&self, name: &str) -> Arc<User> {
        let (Resources { users, clients, .. }, mut own) = (&*self.budget.0, self.accounts.user.lock());
        match own.as_ref().filter(|user| user.name == name) {
            Some(user) => user.clone(),
            None => own.insert(users.named(name, || clients.fetch_add(1, Ordering::Relaxed))).clone(),
        }
    }

    /// Returns the share of one user on this connection, which a proxy may use for several. Calls, writes and answers
    /// still count for the whole connection, because they wait for room before their user is known.
    pub(crate) fn of(&self, user: &Arc<User>) -> Self {
        Self { of_user: Some(self.accounts.of_user(user)), ..self.clone() }
    }

    fn own(&self) -> &Arc<Accounts> {
        self.of_user.as_ref().unwrap_or(&self.accounts)
    }

    fn accounts_for(&self, usage: Use) -> &Arc<Accounts> {
        match usage {
            Use::Lasting | Use::Passing(Window::Reads) => self.own(),
            Use::Passing(Window::Calls | Window::Writes | Window::Answers) => &self.accounts,
        }
    }

    /// Returns whether this client has a user, which is one of several.
    pub(crate) fn is_tenant(&self) -> bool {
        self.own().user.lock().as_ref().is_some_and(|user| !user.is_alone())
    }

    /// Returns this client as queues and pools know it.
    pub(crate) fn asker(&self) -> Asker {
        let user = self.own().user.lock().as_ref().map_or(self.client, |user| user.id);
        Asker { user, connection: self.client }
    }

    /// Returns the memory that this client holds in a window, in bytes.
    #[cfg(test)]
    pub(crate) fn held(&self, window: Window) -> usize {
        self.accounts_for(Use::Passing(window)).held(Use::Passing(window))
    }

    /// Returns whether this client may take more memory in a window.
    pub(crate) fn has_memory(&self, window: Window) -> bool {
        self.accounts_for(Use::Passing(window)).admits(Use::Passing(window), 1)
    }

    /// Counts memory that exists already, until the result is dropped.
    pub(crate) fn charge(&self, usage: Use, bytes: usize) -> Charge {
        Charge::new(self.accounts_for(usage).clone(), usage, bytes)
    }

    /// Waits until this client may take more memory in a window. Returns false after [`limits::UNREAD_TIMEOUT`].
    pub(crate) async fn wait_for_memory(&self, window: Window) -> bool {
        let memory = || self.has_memory(window).then_some(());
        // Boxed, because a wait is rare and would enlarge the future of every call.
        self.has_memory(window)
            || Box::pin(self.accounts_for(Use::Passing(window)).wait(window, memory)).await.is_some()
    }

    /// Takes the memory of a read, if this client may have it now.
    pub(crate) fn try_read(&self, read: Read, bytes: usize) -> Option<Charge> {
        self.own().try_read(read, bytes, self.has_memory(Window::Answers))
    }

    /// Waits for the memory of a read. Returns `None` after [`limits::UNREAD_TIMEOUT`].
    pub(crate) async fn read(&self, read: Read, bytes: usize) -> Option<Charge> {
        match self.try_read(read, bytes) {
            None => Box::pin(self.own().wait(Window::Reads, || self.try_read(read, bytes))).await,
            held => held,
        }
    }

    /// Waits for this client's turn to run a step of a read. `cost` is at most [`limits::STEP_PAIRS`]. The tasks that
    /// are ready run first, so the steps of all clients together delay them only a little.
    pub(crate) async fn step(&self, cost: usize) -> Turn {
        let cost = cost.clamp(1, limits::STEP_PAIRS);
        let turn = self.budget.0.steps.take(self.asker(), cost, STEP_PATIENCE).await;
        tokio::task::yield_now().await;
        turn
    }

    /// Waits for this client's turn to send a write of this cost, in bytes, to the log.
    pub(crate) async fn write(&self, cost: usize) -> Turn {
        let cost = cost.clamp(WRITE_COST_MIN_BYTES, Threshold::WriteWindowBytes.get());
        Threshold::WriteWindowBytes.note_crossed_if(|| self.budget.0.writes.is_full());
        self.budget.0.writes.take(self.asker(), cost, 2 * limits::REQUEST_TIMEOUT).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beside_another_user_the_connections_of_one_hold_half_of_the_budget() {
        let flood = |others: &[&str]| {
            let budget = Budget::new(1 << 30);
            let _others: Vec<_> = others.iter().map(|name| budget.share().assign(name)).collect();
            let fill = |share: Share| {
                share.assign("flood");
                let take = || {
                    share
                        .has_memory(Window::Answers)
                        .then(|| share.charge(Use::Passing(Window::Answers), 256 << 10))
                };
                std::iter::from_fn(take).collect::<Vec<_>>()
            };
            let _held: Vec<_> = (0..300).map(|_| fill(budget.share())).collect();
            budget.used_bytes() >> 20
        };
        assert!(flood(&[]) >= 1 << 10, "a user that is alone may take all");
        // Each connection keeps its minimum.
        assert!(flood(&["modest"]) <= 512 + 300 / 4);
    }

    #[test]
    fn the_budget_is_a_part_of_the_memory_limit() {
        for (limit, expected) in [(None, 1 << 30), (Some(512 << 20), 128 << 20), (Some(20 << 20), 16 << 20)] {
            assert_eq!(Budget::memory_for(limit), expected);
        }
    }
}
