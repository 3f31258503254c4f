//! Finds the oldest waiting jobs of a queue, at a cost that does not depend on their number.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::{RwLock, RwLockReadGuard};
use tokio::time::timeout;

use super::layout::{Head, Ticket, ranges};
use super::rescue::Rescue;
use super::worker::Workers;
use crate::client::txn::{Transaction, always, get};
use crate::error::Error;
use crate::limits::{QUEUE_CLAIM_JOBS, QUEUE_CLAIMS_WAIT, QUEUE_READ_JOBS};

/// Hands out the waiting jobs to the claims of one handle.
pub(super) struct Finder {
    /// Locked while a claim gets its jobs.
    search: tokio::sync::Mutex<Search>,
    /// Each claim in flight has a read guard.
    claims: RwLock<()>,
    known: Mutex<Known>,
}

/// The revisions in which a handle expects the oldest jobs.
struct Search {
    from: i64,
    width: i64,
    rescue: Rescue,
}

struct Known {
    /// Jobs of the last read that no claim of this handle has begun with.
    tickets: VecDeque<Ticket>,
    /// Number of jobs that a claim tries. It follows the number that other handles take first.
    depth: usize,
}

/// The jobs that one claim tries, oldest first.
pub(super) struct Candidates<'a> {
    pub(super) tickets: Vec<Ticket>,
    /// Moves the head past the jobs that are gone.
    pub(super) raise_head: Option<Transaction>,
    _in_flight: RwLockReadGuard<'a, ()>,
}

pub(super) enum Found<'a> {
    Jobs(Candidates<'a>),
    /// No job could be claimed at this revision.
    NoneAt(i64),
}

/// Result of a search.
enum Oldest {
    Jobs(VecDeque<Ticket>, Head),
    NoneAt(i64),
}

impl Finder {
    pub(super) fn new(rescue: Rescue) -> Self {
        let search = Search { from: 0, width: 1, rescue };
        let known = Known { tickets: VecDeque::new(), depth: 1 };
        Self { search: search.into(), claims: RwLock::new(()), known: known.into() }
    }

    /// Returns the jobs for a claim. Claims that overlap share one read, and each begins with another job.
    pub(super) async fn find(&self, workers: &Workers) -> Result<Found<'_>, Error> {
        let mut search = self.search.lock().await;
        let is_alone = self.claims.try_write().is_ok();
        let (mut tickets, mut raise_head) =
            (if is_alone { Vec::new() } else { self.known.lock().next() }, None);
        if tickets.is_empty() {
            // Otherwise the read would return the jobs that those claims are taking.
            drop(timeout(QUEUE_CLAIMS_WAIT, self.claims.write()).await);
            self.known.lock().tickets.clear();
            let (oldest, head) = match search.run(workers).await? {
                Oldest::Jobs(oldest, head) => (oldest, head),
                Oldest::NoneAt(revision) => return Ok(Found::NoneAt(revision)),
            };
            let first = oldest.front().filter(|first| first.revision > head.revision);
            raise_head = first.map(|first| workers.layout.raise_head(head, first.revision));
            let mut known = self.known.lock();
            known.tickets = oldest;
            tickets = known.next();
        }
        Ok(Found::Jobs(Candidates { tickets, raise_head, _in_flight: self.claims.read().await }))
    }

    /// Records how a claim has ended: with the job at this position, or with none.
    pub(super) fn record(&self, candidates: &Candidates<'_>, position: Option<usize>) {
        let mut known = self.known.lock();
        let last_gone =
            position.map_or(candidates.tickets.last(), |position| candidates.tickets.get(position));
        known.tickets.retain(|ticket| Some(ticket) > last_gone);
        let needed = position.map_or(4 * candidates.tickets.len(), |position| 2 * position + 1);
        known.depth = needed.max(known.depth - 1).min(QUEUE_CLAIM_JOBS);
    }
}

impl Known {
    fn next(&mut self) -> Vec<Ticket> {
        let tickets = self.tickets.iter().take(self.depth).copied().collect();
        self.tickets.pop_front();
        tickets
    }
}

impl Search {
    /// Reads the oldest jobs. The range grows until it has one, and then shrinks to what the next read needs.
    async fn run(&mut self, workers: &Workers) -> Result<Oldest, Error> {
        let Workers { store, layout, .. } = workers;
        // Whether a read up to the present has found nothing. The next one then looks everywhere.
        let mut seems_empty = false;
        loop {
            let rescued =
                if seems_empty || self.rescue.is_due() { self.rescue.run(workers).await? } else { None };
            let to = if seems_empty { i64::MAX } else { self.from.saturating_add(self.width) };
            let window = layout.window(self.from, to, QUEUE_READ_JOBS);
            let answer = always().then(get(layout.head())).then(window).run(store).await?;
            let [head, waiting] = ranges(answer.value)?;
            let head = Head::of(head.first());
            let from = std::mem::replace(&mut self.from, head.revision);
            if head.revision < from {
                continue;
            }
            let tickets: VecDeque<_> = waiting.iter().filter_map(|pair| Ticket::parse(&pair.key)).collect();
            if let (Some(first), Some(last)) = (tickets.front(), tickets.back()) {
                if tickets.len() as i64 == QUEUE_READ_JOBS {
                    self.width = (last.revision - first.revision).saturating_add(1);
                } else if to <= answer.header.revision {
                    self.width = self.width.saturating_mul(2);
                }
                return Ok(Oldest::Jobs(tickets, head));
            }
            if let Some(revision) = rescued.filter(|_| seems_empty) {
                return Ok(Oldest::NoneAt(revision));
            }
            seems_empty = to > answer.header.revision;
            if !seems_empty && head.revision == from {
                self.width = self.width.saturating_mul(16);
            }
        }
    }
}
