//! The memory budget. A client may hold, in each of its accounts, as much as is still free. So one client gets at most
//! half, and however many take all they can, memory remains for a client that holds little. Among several users, the
//! connections of one count as one client.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use setstone_types::invariant;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::users::{ACCOUNTS, User};
use crate::limits::{self, Threshold};

/// Memory that a client may take for watchers even if those of all clients are at their cap, in bytes: about 140
/// watchers. kube-apiserver has a connection for each kind of object, with one watcher for its cache.
const LASTING_MIN_BYTES: usize = 64 << 10;
/// Time for which a read without room waits for the previous one to end, for each KiB of its own size. So reads that
/// never end exceed the budget by 1 MiB a second at most, and hold up a list for half a second each.
const OVERDRAFT_TIME_PER_KIB: Duration = Duration::from_millis(1);
/// Interval at which a call that waits for memory checks again, because time and a larger budget also admit it.
const MEMORY_INTERVAL: Duration = Duration::from_millis(100);
/// Growth of that window for each second in which it stays full, in bytes. A list that is not read then holds up the
/// others of its connection once, for a quarter of a second, or two seconds with values of 1 MiB.
const READ_WINDOW_GROWTH_BYTES: usize = 2 << 20;

/// What a client holds memory for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Use {
    /// Watchers, which may be idle for ever. Those of all clients have a cap.
    Lasting,
    /// The data of calls.
    Passing(Window),
}

impl Use {
    /// Returns the most that one connection holds, however much is free, in bytes.
    fn window_bytes(self) -> Option<Threshold> {
        match self {
            Self::Lasting | Self::Passing(Window::Calls) => None,
            Self::Passing(Window::Writes) => Some(Threshold::WaitingWriteBytes),
            Self::Passing(Window::Reads) => Some(Threshold::ReadBytesPerConnection),
            Self::Passing(Window::Answers) => Some(Threshold::UnreadAnswerBytes),
        }
    }

    /// Returns the position of its account: that of lasting memory, then one for each window.
    fn account(self) -> usize {
        if let Self::Passing(window) = self { window as usize + 1 } else { 0 }
    }
}

const _: () = assert!(ACCOUNTS == Window::Answers as usize + 2);

/// Where the data of a call is. A call holds memory in one window while it waits for the next, so each has an account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Window {
    /// Open calls, with the messages that arrive or must be held in one piece.
    Calls,
    /// Writes that were received and are not answered yet.
    Writes,
    /// Lists and events, which can wait or be read again.
    Reads,
    /// Answers that the client has not read.
    Answers,
}

/// The reads of which a client gets one of each, whatever others hold.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Read {
    List,
    HistoryStep,
}

/// Returns whether a client that holds `held` bytes in an account stays within its share with `bytes` more.
fn is_fair(usage: Use, held: usize, bytes: usize, [capacity, used, lasting]: [usize; 3]) -> bool {
    // Watchers exceed their cap after the budget has shrunk. They may stay for ever, so that must not stop calls.
    let excess = lasting.saturating_sub(capacity / 2);
    let free = capacity.saturating_sub(used.saturating_sub(excess));
    let ordinary = free.max(Threshold::ShareMinBytes.get());
    let most = match usage {
        Use::Lasting => ordinary.min((capacity / 2).saturating_sub(lasting).max(LASTING_MIN_BYTES)),
        Use::Passing(Window::Calls | Window::Writes | Window::Answers) => ordinary,
        Use::Passing(Window::Reads) => free.saturating_sub(capacity / 4),
    };
    // A message that is larger than the budget passes while half of the budget is free.
    let bytes = if usage == Use::Passing(Window::Calls) { bytes.min(capacity / 2) } else { bytes };
    held.saturating_add(bytes) <= most
}

/// The memory of all clients.
#[derive(Debug, Default)]
pub(super) struct Memory {
    pub(super) capacity: AtomicUsize,
    pub(super) used: AtomicUsize,
    /// The part of `used` that lasts.
    lasting: AtomicUsize,
    /// The last read that was admitted beyond the budget, and when.
    overdraft: Mutex<Option<(Weak<()>, Instant)>>,
    /// Number of tasks that wait for `released`. Notifying takes a lock, so it is done only for them.
    waiting: AtomicUsize,
    released: Notify,
}

impl Memory {
    /// Returns whether a read may begin beyond the budget: after the previous one, or beside it at a fixed rate of bytes.
    fn overdraw(&self, read: &Arc<()>, bytes: usize) -> bool {
        let patience = OVERDRAFT_TIME_PER_KIB * u32::try_from(bytes >> 10).unwrap_or(u32::MAX);
        let mut last = self.overdraft.lock();
        let may = last.as_ref().is_none_or(|(last, at)| last.strong_count() == 0 || at.elapsed() >= patience);
        if may {
            *last = Some((Arc::downgrade(read), Instant::now()));
        }
        may
    }
}

/// The memory of one client.
#[derive(Debug)]
pub(super) struct Accounts {
    memory: Arc<Memory>,
    each: [Account; ACCOUNTS],
    /// The user of the last call.
    pub(super) user: Mutex<Option<Arc<User>>>,
    /// For each kind of [`Read`]: alive while the client has any.
    reads: [Mutex<Weak<()>>; 2],
    /// Since when reads have found no room.
    full_since: Mutex<Option<Instant>>,
    /// The accounts of each user of this connection, by its number.
    of_users: Mutex<BTreeMap<u64, Arc<Self>>>,
}

#[derive(Debug, Default)]
struct Account {
    held: AtomicUsize,
    /// Held by the first of the tasks that wait, so that a release wakes only that one.
    first: tokio::sync::Mutex<()>,
}

/// Counts a waiting task until it is dropped.
struct CountedWait<'a>(&'a AtomicUsize);

impl Drop for CountedWait<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

impl Accounts {
    pub(super) fn new(memory: Arc<Memory>) -> Self {
        Self {
            memory,
            each: Default::default(),
            user: Mutex::default(),
            reads: Default::default(),
            full_since: Mutex::default(),
            of_users: Mutex::default(),
        }
    }

    /// Returns the accounts of one user of this connection.
    pub(super) fn of_user(&self, user: &Arc<User>) -> Arc<Self> {
        let mut all = self.of_users.lock();
        // An idle user would count as connected, and halve the share of one that is alone.
        all.retain(|id, accounts| *id == user.id || Arc::strong_count(accounts) > 1);
        let new = || Self { user: Mutex::new(Some(user.clone())), ..Self::new(self.memory.clone()) };
        all.entry(user.id).or_insert_with(|| Arc::new(new())).clone()
    }

    #[allow(clippy::indexing_slicing)] // There is an account for each window.
    fn of(&self, usage: Use) -> &Account {
        &self.each[usage.account()]
    }

    pub(super) fn held(&self, usage: Use) -> usize {
        self.of(usage).held.load(SeqCst)
    }

    pub(super) fn admits(&self, usage: Use, bytes: usize) -> bool {
        let wanted = self.held(usage).saturating_add(bytes);
        usage.window_bytes().is_none_or(|most| !most.is_exceeded_by(wanted)) && self.is_fair(usage, bytes)
    }

    fn is_fair(&self, usage: Use, bytes: usize) -> bool {
        let Memory { capacity, used, lasting, .. } = &*self.memory;
        let [capacity, used, lasting] = [capacity, used, lasting].map(|bytes| bytes.load(SeqCst));
        let of_user = |user: &Arc<User>| Some(user.held.get(usage.account())?.load(SeqCst));
        let of_user = self.user.lock().as_ref().filter(|user| !user.is_alone()).and_then(of_user);
        // What the user's other connections hold is taken from this one's part.
        let held = self.held(usage);
        let others = of_user.unwrap_or(0).saturating_sub(held);
        let has_tenants = || self.user.lock().as_ref().is_some_and(|user| user.expects_tenants());
        let (held, used, lasting) = match usage {
            // A tenant has one minimum: watchers stay, and those of many connections would add up to the whole cap.
            Use::Lasting if has_tenants() => (held + others, used, lasting),
            Use::Lasting => (held, used + others, lasting + others),
            Use::Passing(_) => (held, used + others, lasting),
        };
        is_fair(usage, held, bytes, [capacity, used, lasting])
    }

    /// Returns whether another read may begin. A window that stays full grows, up to the share: it holds lists that are
    /// not read, and behind a proxy those belong to other clients.
    fn admits_read(&self) -> bool {
        let (reads, mut full_since) = (Use::Passing(Window::Reads), self.full_since.lock());
        if self.admits(reads, 1) {
            *full_since = None;
            return true;
        }
        let seconds = full_since.get_or_insert_with(Instant::now).elapsed().as_secs() as usize;
        let excess = self.held(reads).saturating_sub(Threshold::ReadBytesPerConnection.get());
        excess / READ_WINDOW_GROWTH_BYTES < seconds && self.is_fair(reads, 1)
    }

    /// Takes memory for a read, if there is enough. Otherwise a client that has no such read, and reads its answers, may
    /// overdraw.
    pub(super) fn try_read(
        self: &Arc<Self>,
        read: Read,
        bytes: usize,
        reads_answers: bool,
    ) -> Option<Charge> {
        let mut own = self.reads.get(read as usize)?.lock();
        let running = own.upgrade();
        let may_overdraw = running.is_none() && reads_answers;
        let (running, is_overdraft) = (running.unwrap_or_default(), !self.admits_read());
        if is_overdraft && !(may_overdraw && self.memory.overdraw(&running, bytes)) {
            return None;
        }
        *own = Arc::downgrade(&running);
        let mut held = Charge::new(self.clone(), Use::Passing(Window::Reads), bytes);
        (held.read, held.is_overdraft) = (Some(running), is_overdraft);
        Some(held)
    }

    /// Repeats `attempt` until it succeeds, for at most [`limits::UNREAD_TIMEOUT`].
    pub(super) async fn wait<T>(&self, window: Window, attempt: impl Fn() -> Option<T>) -> Option<T> {
        let memory = async {
            let _first = self.of(Use::Passing(window)).first.lock().await;
            self.memory.waiting.fetch_add(1, SeqCst);
            let _waiting = CountedWait(&self.memory.waiting);
            loop {
                let released = self.memory.released.notified();
                if let Some(result) = attempt() {
                    return result;
                }
                let _ = timeout(MEMORY_INTERVAL, released).await;
            }
        };
        timeout(limits::UNREAD_TIMEOUT, memory).await.ok()
    }
}

/// Memory that counts for a client until this is dropped.
#[derive(Debug)]
#[must_use]
pub(crate) struct Charge {
    accounts: Arc<Accounts>,
    /// The user for whom it counts too, from its first byte on.
    user: Option<Arc<User>>,
    usage: Use,
    bytes: usize,
    /// Shows that the client has a [`Read`].
    read: Option<Arc<()>>,
    is_overdraft: bool,
}

impl Charge {
    pub(super) fn new(accounts: Arc<Accounts>, usage: Use, bytes: usize) -> Self {
        let mut held = Self { accounts, user: None, usage, bytes: 0, read: None, is_overdraft: false };
        held.resize(bytes);
        held
    }

    /// Returns the size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the window for the unread result of this read. That of an overdraft is an ordinary answer, so a client
    /// that does not read cannot overdraw again and again.
    pub(crate) fn window_of_result(&self) -> Window {
        if self.is_overdraft { Window::Answers } else { Window::Reads }
    }

    /// Changes the size, even if the client may not take that much.
    pub(crate) fn resize(&mut self, bytes: usize) {
        let (memory, before) = (&self.accounts.memory, std::mem::replace(&mut self.bytes, bytes));
        let lasting = (self.usage == Use::Lasting).then_some(&memory.lasting);
        if before == 0 && bytes > 0 {
            self.user.clone_from(&self.accounts.user.lock());
        }
        let of_user = self.user.as_ref().and_then(|user| user.held.get(self.usage.account()));
        let counts =
            [&self.accounts.of(self.usage).held, &memory.used].into_iter().chain(lasting).chain(of_user);
        for count in counts.filter(|_| bytes != before) {
            let counted = count.fetch_add(bytes.wrapping_sub(before), SeqCst);
            invariant!(before <= counted, "the budget counts {counted} bytes, but one charge has {before}");
        }
        if bytes < before && memory.waiting.load(SeqCst) > 0 {
            memory.released.notify_waiters();
        }
    }

    /// Changes the size, unless the client may not take that much. Returns whether it has.
    pub(crate) fn try_resize(&mut self, bytes: usize) -> bool {
        let fits = bytes <= self.bytes || self.accounts.admits(self.usage, bytes - self.bytes);
        if fits {
            self.resize(bytes);
        }
        fits
    }

    /// Returns whether the client's share has room for as much again.
    pub(crate) fn leaves_as_much(&self) -> bool {
        self.accounts.is_fair(self.usage, self.bytes)
    }

    /// Moves all of the memory to the result.
    pub(crate) fn take(&mut self) -> Self {
        std::mem::replace(self, Self::new(self.accounts.clone(), self.usage, 0))
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        // First, so that the tasks which are woken see it.
        self.read = None;
        self.resize(0);
    }
}

#[cfg(test)]
#[path = "memory_tests.rs"]
mod tests;
