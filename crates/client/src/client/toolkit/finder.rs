//! Finds the next jobs of a queue, waiting or due, at a cost that does not depend on their number.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{RwLock, RwLockReadGuard};
use tokio::time::timeout;

use super::layout::{Entry, Head, Line, ranges};
use super::policy::Policy;
use super::rescue::Rescue;
use super::timer::Timer;
use super::worker::Workers;
use crate::client::coordination::clock::now;
use crate::client::txn::{Transaction, always, get};
use crate::client::{Client, Watched};
use crate::error::Error;
use crate::limits::{QUEUE_CLAIM_JOBS, QUEUE_IDLE_WAIT, QUEUE_READ_JOBS};

/// Maximum time for which a read of waiting jobs waits for the claims in flight. One of them may hang at a frozen member.
const QUEUE_CLAIMS_WAIT: Duration = Duration::from_millis(100);

/// Hands out the waiting jobs to the claims of one handle.
pub(super) struct Finder {
    /// Locked while a claim gets its jobs.
    search: tokio::sync::Mutex<Search>,
    /// Each claim in flight has a read guard.
    claims: RwLock<()>,
    known: Mutex<Known>,
    /// Held by the one claim that watches an empty queue, so that a push does not wake them all.
    watching: tokio::sync::Mutex<()>,
}

/// The revisions in which a handle expects the oldest jobs.
struct Search {
    from: i64,
    width: i64,
    rescue: Rescue,
    timer: Timer,
    /// Whether the next result begins with a delayed job.
    is_turn_of_delayed: bool,
}

struct Known {
    /// Jobs of the last read that no claim of this handle has begun with.
    entries: VecDeque<Entry>,
    /// Jobs that are set aside as unreadable, which this handle can decode and has not tried to claim.
    readable: Vec<Entry>,
    /// Number of jobs that a claim tries. It follows the number that other handles take first.
    depth: usize,
}

/// The jobs that one claim tries, oldest first.
pub(super) struct Candidates<'a> {
    pub(super) entries: Vec<Entry>,
    /// Move the heads past the jobs that are gone.
    pub(super) raise_heads: Vec<Transaction>,
    _in_flight: RwLockReadGuard<'a, ()>,
}

pub(super) enum Found<T> {
    Jobs(T),
    /// No job could be claimed at this revision, and none is due before this time.
    Nothing {
        revision: i64,
        until: i64,
    },
}

impl Finder {
    pub(super) fn new(rescue: Rescue) -> Self {
        let search = Search { from: 0, width: 1, rescue, timer: Timer::new(), is_turn_of_delayed: true };
        let known = Known { entries: VecDeque::new(), readable: Vec::new(), depth: 1 };
        Self { search: search.into(), claims: RwLock::new(()), known: known.into(), watching: ().into() }
    }

    /// Returns the jobs for a claim. Claims that overlap share one read, and each begins with another job.
    pub(super) async fn find(
        &self,
        workers: &Workers,
        policy: Policy,
    ) -> Result<Found<Candidates<'_>>, Error> {
        let mut search = self.search.lock().await;
        let is_alone = self.claims.try_write().is_ok();
        let (mut entries, mut raise_heads) =
            (if is_alone { Vec::new() } else { self.known.lock().next() }, Vec::new());
        if entries.is_empty() {
            // Otherwise the read would return the jobs that those claims are taking.
            drop(timeout(QUEUE_CLAIMS_WAIT, self.claims.write()).await);
            self.known.lock().entries.clear();
            let mut readable = std::mem::take(&mut self.known.lock().readable);
            let found = match search.run(workers, policy, &mut readable).await? {
                Found::Jobs(found) => found,
                Found::Nothing { revision, until } => return Ok(Found::Nothing { revision, until }),
            };
            let mut known = self.known.lock();
            (known.entries, raise_heads) = found;
            known.readable = readable;
            entries = known.next();
        }
        Ok(Found::Jobs(Candidates { entries, raise_heads, _in_flight: self.claims.read().await }))
    }

    /// Waits until [`Finder::find`] has jobs.
    pub(super) async fn wait(&self, workers: &Workers, policy: Policy) -> Result<Candidates<'_>, Error> {
        let _watching = self.watching.lock().await;
        loop {
            let (revision, until) = match self.find(workers, policy).await? {
                Found::Jobs(candidates) => return Ok(candidates),
                Found::Nothing { revision, until } => (revision, until),
            };
            let mut news = Client::watch(&workers.store, workers.layout.news(revision + 1));
            let next = async {
                while let Some(Watched::Began(_) | Watched::Progress(_)) = news.next().await.transpose()? {}
                Ok::<_, Error>(())
            };
            let left = Duration::from_millis(until.saturating_sub(now()).max(1) as u64);
            timeout(left.min(QUEUE_IDLE_WAIT), next).await.unwrap_or(Ok(()))?;
        }
    }

    /// Records how a claim has ended: with the job at this position, or with none.
    pub(super) fn record(&self, candidates: &Candidates<'_>, position: Option<usize>) {
        let (mut known, tried) = (self.known.lock(), &candidates.entries);
        let gone = position.and_then(|position| tried.get(..=position)).unwrap_or(tried);
        known.entries.retain(|entry| !gone.contains(entry));
        known.readable.retain(|entry| !gone.contains(entry));
        let needed = position.map_or(4 * tried.len(), |position| 2 * position + 1);
        known.depth = needed.max(known.depth - 1).min(QUEUE_CLAIM_JOBS);
    }
}

impl Known {
    fn next(&mut self) -> Vec<Entry> {
        let entries = self.entries.iter().take(self.depth).copied().collect();
        self.entries.pop_front();
        entries
    }
}

impl Search {
    /// Reads the next jobs. The range grows until it has one, and then shrinks to what the next read needs.
    async fn run(
        &mut self,
        workers: &Workers,
        policy: Policy,
        readable: &mut Vec<Entry>,
    ) -> Result<Found<(VecDeque<Entry>, Vec<Transaction>)>, Error> {
        let Workers { store, layout, .. } = workers;
        // Whether a read up to the present has found nothing. The next one then looks everywhere.
        let mut seems_empty = false;
        loop {
            let rescued = if seems_empty || self.rescue.is_due(readable) {
                self.rescue.run(workers, policy, readable).await?
            } else {
                None
            };
            let to = if seems_empty { i64::MAX } else { self.from.saturating_add(self.width) };
            let heads = always().then(get(layout.head(Line::Waiting))).then(get(layout.head(Line::Delayed)));
            let answer =
                heads.then(layout.window(Line::Waiting, self.from, to, QUEUE_READ_JOBS)).run(store).await?;
            let [head, timer, waiting] = ranges(answer.value)?;
            let (head, is_up_to_date) = (Head::of(head.first()), to > answer.header.revision);
            let from = std::mem::replace(&mut self.from, head.position);
            if head.position < from {
                continue;
            }
            let mut waiting: Vec<_> = waiting.iter().filter_map(|pair| layout.entry(pair)).collect();
            let mut raise_head = None;
            if let (Some(first), Some(last)) = (waiting.first(), waiting.last()) {
                let (first, last) = (first.ticket.revision, last.ticket.revision);
                if waiting.len() as i64 == QUEUE_READ_JOBS {
                    self.width = (last - first).saturating_add(1);
                } else if !is_up_to_date {
                    self.width = self.width.saturating_mul(2);
                }
                raise_head = (first > head.position).then(|| layout.raise_head(Line::Waiting, head, first));
            } else if !is_up_to_date {
                self.width = self.width.saturating_mul(if head.position == from { 16 } else { 1 });
                continue;
            }
            waiting.extend(readable.iter());
            waiting.sort_by_key(|entry| entry.ticket);
            let due = self.timer.search(workers, timer.first()).await?;
            if !waiting.is_empty() || !due.entries.is_empty() {
                let raise_heads = raise_head.into_iter().chain(due.raise_head).collect();
                return Ok(Found::Jobs((self.alternate(&waiting, &due.entries), raise_heads)));
            }
            if let Some(revision) = rescued.filter(|_| seems_empty) {
                return Ok(Found::Nothing { revision, until: due.next });
            }
            seems_empty = true;
        }
    }

    /// Takes from both lines in turn, so that neither a backlog nor any number of failing jobs stops the other line.
    fn alternate(&mut self, waiting: &[Entry], due: &[Entry]) -> VecDeque<Entry> {
        let (first, second) = if self.is_turn_of_delayed { (due, waiting) } else { (waiting, due) };
        self.is_turn_of_delayed = due.is_empty() || !self.is_turn_of_delayed;
        (0..first.len().max(second.len()))
            .flat_map(|at| [first.get(at), second.get(at)])
            .flatten()
            .copied()
            .collect()
    }
}
