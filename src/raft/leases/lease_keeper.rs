//! The keeper of the leases. It runs on every member, and acts while the member leads.
//!
//! Why no lease ends early:
//! * A new leader starts its timers only after it has applied an entry of its own term, which a quorum has
//!   confirmed ([`Lead`]). Everything that earlier leaders put into the log precedes that entry. Earlier
//!   leaders make no promises any more: a leader renews a lease only after a quorum has confirmed its
//!   leadership, and the confirmation must be newer than the request. So every earlier promise is older than
//!   the new timers, which start from the full time.
//! * A proposal of this leader names its term, and changes nothing in an entry of another term. It can be
//!   forwarded and arrive late without harm.
//! * Within a term, one set of timers decides both which leases end and which are renewed ([`LeaseBook`]).
//!
//! Why every expired lease ends: the keeper retries until the lease is gone, and every leader has a keeper.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

use super::Leases;
use crate::env::workers;
use crate::error::Error;
use crate::limits;
use crate::mvcc::command::{Lifetime, Refusal};
use crate::mvcc::lease::{Granted, LeaseCommand, Leases as LeaseTable};
use crate::raft::lease_timers::lease_book::{Answer, LeaseBook, LeaseEpoch};
use crate::raft::lease_timers::lease_queue::{CheckpointRequest, Lead, PendingQuestion};
use crate::raft::store::LeaseQuestion;
use crate::supervisor::Task;

/// Number of leases from which on the leader warns. The alert `SetstoneManyLeases` has the same.
const MANY_LEASES: usize = limits::LEASES / 2;
/// Minimum time between two such warnings.
const MANY_LEASES_INTERVAL: Duration = Duration::from_mins(10);
/// Maximum time to sleep, because a timer may be centuries away.
const LONGEST_SLEEP: Duration = Duration::from_hours(1);
/// Delay before the end of a lease is proposed again.
const RETRY: Duration = limits::HEARTBEAT;

/// Interval at which the keeper looks whether the store still follows another one, which decides about leases.
const RETRY_FOLLOWING: Duration = Duration::from_secs(1);

/// The same delay while the CORRUPT alarm is raised, and no lease can end.
const RETRY_CORRUPT: Duration = Duration::from_secs(1);

/// Returns the time until the next checkpoint of a leader that has led for `led`. It doubles up to `interval`, so that
/// half of every term of more than a second counts for the leases.
fn checkpoint_step(led: Duration, interval: Duration) -> Duration {
    led.max(Duration::from_secs(1)).min(interval)
}

/// Returns whether to warn about this number of leases, given the time since the last warning.
fn warns_of(leases: usize, since: Option<Duration>) -> bool {
    leases >= MANY_LEASES && since.is_none_or(|since| since >= MANY_LEASES_INTERVAL)
}

/// A renewal that waits until the checkpoint of its lease is cleared.
struct PendingRenewal {
    asked: PendingQuestion,
    granted: Granted,
    checkpoint: u32,
}

impl Leases {
    /// Runs `look` on the timers of `term` and the leases of one state, with the time of their clock. Returns `None`
    /// if this member does not lead in `term`.
    fn with<T>(&self, term: u64, look: impl FnOnce(&mut LeaseBook, &LeaseTable, Instant) -> T) -> Option<T> {
        let mut book = workers::lock(&self.book);
        let (epoch, book) = book.as_mut().filter(|(_, book)| book.term() == term)?;
        Some(self.core.machine().with_state(|state| {
            if *epoch != LeaseEpoch::of(state) {
                *epoch = LeaseEpoch::of(state);
                *book = LeaseBook::begin(term, state.leases(), Instant::now());
            }
            let now = book.clock(Instant::now());
            look(book, state.leases(), now)
        }))
    }

    /// Returns the interval at which a leader with leases checks that it could accept a renewal.
    fn check_interval(&self) -> Duration {
        self.peers.liveness().election_min / 2
    }

    /// Notes that this member has just confirmed its lead. A confirmation may usually take an election time-out.
    fn note_able(&self, term: u64) {
        let usual = self.check_interval() + self.peers.liveness().election_step();
        // After a change of the term there is nothing to note.
        let _ = self.with(term, |book, _, _| book.note_able(Instant::now(), usual));
    }

    /// Does what a renewal needs, unless one has done it a moment ago.
    async fn check_able(&self, term: u64) {
        let is_recent =
            |book: &mut LeaseBook, _: &LeaseTable, _| book.able_at().elapsed() < self.check_interval();
        if self.with(term, is_recent) != Some(false) {
            return;
        }
        while self.confirm_lead().await.is_err() {
            // Some errors come at once. The pause prevents a busy loop.
            tokio::time::sleep(RETRY).await;
        }
        self.note_able(term);
    }

    /// Starts the timers of a term at its first confirmation, which may be that of a renewal.
    fn begin(&self, Lead { term, .. }: Lead) {
        let mut book = workers::lock(&self.book);
        if book.as_ref().is_none_or(|(_, book)| book.term() < term) && self.core.leads(term) {
            let begin = |leases: &LeaseTable| LeaseBook::begin(term, leases, Instant::now());
            *book =
                Some(self.core.machine().with_state(|state| (LeaseEpoch::of(state), begin(state.leases()))));
        }
    }

    /// Keeps the leases whenever this member leads.
    pub(super) async fn lead(self: Arc<Self>, mut requests: mpsc::Receiver<CheckpointRequest>) {
        while self.core.wait_until_leader().await {
            let confirmed = self.confirm_lead().await;
            let Some(lead) = confirmed.ok().filter(|lead| self.core.leads(lead.term)) else {
                // Some errors come at once. The pause prevents a busy loop.
                tokio::time::sleep(RETRY).await;
                continue;
            };
            self.begin(lead);
            tokio::select! {
                () = self.keep(lead.term, &mut requests) => {}
                () = self.core.wait_until_deposed(lead.term) => {}
            }
            *workers::lock(&self.book) = None;
        }
    }

    /// Ends expired leases and writes checkpoints, as long as the timers are those of `term`. Two checkpoints must not
    /// overlap: the end of one would allow a renewal that the other then overwrites.
    async fn keep(&self, term: u64, requests: &mut mpsc::Receiver<CheckpointRequest>) {
        let (began, mut warned, mut request) = (Instant::now(), None, None);
        let mut next_checkpoint =
            self.checkpoint_interval.map(|interval| began + checkpoint_step(Duration::ZERO, interval));
        loop {
            if self.core.machine().follows() {
                tokio::time::sleep(RETRY_FOLLOWING).await;
                continue;
            }
            self.check_able(term).await;
            let asked = request.take().or_else(|| requests.try_recv().ok());
            if let Some(asked) = asked.filter(|asked| Instant::now() < asked.deadline) {
                self.write_checkpoint(term, Duration::ZERO, Some(asked.deadline)).await;
                continue;
            }
            self.warn_of_many(&mut warned);
            let look = |book: &mut LeaseBook, leases: &LeaseTable, now: Instant| {
                book.learn(leases, now);
                (book.due(leases, now), book.next().map(|next| next.saturating_duration_since(now)))
            };
            let Some((due, left)) = self.with(term, look) else { return };
            let now = Instant::now();
            let next = left.map(|left| now + left.min(self.check_interval()));
            if !due.is_empty() {
                self.end(term, due).await;
                continue;
            }
            if let (Some(at), Some(interval)) = (next_checkpoint, self.checkpoint_interval)
                && at <= now
            {
                let step = checkpoint_step(began.elapsed(), interval);
                self.write_checkpoint(term, step, None).await;
                next_checkpoint = Some(Instant::now() + step);
                continue;
            }
            let longest = now + LONGEST_SLEEP;
            let until = [next, next_checkpoint, Some(longest)].into_iter().flatten().min().unwrap_or(longest);
            tokio::select! {
                // The next lease expires, or a check or a checkpoint is due.
                () = tokio::time::sleep_until(until) => {}
                () = self.core.machine().wait_leases_granted() => {}
                Some(asked) = requests.recv() => request = Some(asked),
            }
        }
    }

    /// Warns if the leases near their limit. `warned` is the time of the last warning.
    fn warn_of_many(&self, warned: &mut Option<Instant>) {
        let leases = self.core.machine().with_state(|state| state.leases().len());
        if warns_of(leases, warned.map(|at| at.elapsed())) {
            *warned = Some(Instant::now());
            tracing::warn!(
                leases,
                limit = limits::LEASES,
                "the cluster has many leases, and grants none at the limit; `setstone top --by user` shows who grants"
            );
        }
    }

    /// Proposes the end of leases.
    async fn end(&self, term: u64, due: Vec<(i64, Granted)>) {
        let corrupt = self.core.machine().is_corrupt();
        let ended = if corrupt {
            // The command would be refused, and each attempt would add an entry to the log.
            Err(Refusal::Corrupt.into())
        } else {
            self.commit_leases(LeaseCommand::Expire { term, leases: due.clone() }).await
        };
        match ended {
            Ok(()) => {
                self.core.metrics().leases_expired.inc_by(due.len() as u64);
            }
            Err(error) => tracing::debug!(%error, "expired leases could not be ended; this will be retried"),
        }
        let pause = if corrupt { RETRY_CORRUPT } else { RETRY };
        // After a change of the term there is nothing to reschedule.
        let _ = self.with(term, |book, leases, now| book.reschedule(&due, leases, now + pause));
    }

    /// Records the remaining time of the leases that are longer than `interval` in the log, until the deadline.
    async fn write_checkpoint(&self, term: u64, interval: Duration, deadline: Option<Instant>) {
        let Some(left) = self.with(term, |book, leases, now| book.begin_checkpoint(leases, interval, now))
        else {
            return;
        };
        let is_in_time = || deadline.is_none_or(|deadline| Instant::now() < deadline);
        for remaining in left.chunks(limits::EXPIRE_LEASES).take_while(|_| is_in_time()) {
            let command = LeaseCommand::Checkpoint { term, remaining: remaining.to_vec() };
            if let Err(error) = self.commit_leases(command).await {
                tracing::debug!(%error, "the remaining time of leases could not be recorded");
                break;
            }
        }
        let _ = self.with(term, |book, _, _| book.end_checkpoint());
    }

    /// Answers questions. All waiting questions share one confirmation that this member leads.
    pub(super) async fn answer(self: Arc<Self>, mut questions: mpsc::Receiver<PendingQuestion>) {
        let mut waiting = Vec::new();
        while questions.recv_many(&mut waiting, limits::BATCH_REQUESTS).await > 0 {
            waiting.retain(|asked| !asked.is_abandoned());
            match self.confirm_lead().await {
                Ok(lead) => self.answer_all(lead, waiting.drain(..)),
                Err(error) => {
                    for asked in waiting.drain(..) {
                        asked.refuse(error.clone());
                    }
                }
            }
        }
    }

    fn answer_all(self: &Arc<Self>, lead: Lead, waiting: impl Iterator<Item = PendingQuestion>) {
        self.begin(lead);
        self.note_able(lead.term);
        let mut pending = Vec::new();
        let mut waiting = waiting;
        let follows = self.core.machine().follows();
        let _ = self.with(lead.term, |book, leases, now| {
            for asked in waiting.by_ref() {
                if follows && asked.question.renew {
                    asked.refuse(Refusal::Following.into());
                    continue;
                }
                match book.answer(asked.question, leases.get(asked.question.id), now) {
                    Answer::Lifetime(lifetime) => {
                        self.count_renewal(asked.question, lifetime);
                        asked.answer(lifetime, lead);
                    }
                    // The caller retries until the lease is gone.
                    Answer::Retry => asked.refuse(Error::NoLeader),
                    Answer::ClearCheckpoint(granted, checkpoint) => {
                        pending.push(PendingRenewal { asked, granted, checkpoint });
                    }
                }
            }
        });
        // The timers of this term do not exist any more. The callers retry.
        for asked in waiting {
            asked.refuse(Error::NoLeader);
        }
        if !pending.is_empty() {
            self.core.spawn(Task::LeaseRenewals, self.clone().renew_pending(lead, pending));
        }
    }

    fn count_renewal(&self, question: LeaseQuestion, lifetime: Lifetime) {
        if question.renew && lifetime != Lifetime::UNKNOWN {
            self.core.metrics().store.leases_renewed.inc();
        }
    }

    /// Clears the checkpoints of leases, then renews them.
    async fn renew_pending(self: Arc<Self>, lead: Lead, pending: Vec<PendingRenewal>) {
        let remaining =
            pending.iter().map(|pending| (pending.asked.question.id, pending.granted, 0)).collect();
        let command = LeaseCommand::Checkpoint { term: lead.term, remaining };
        let cleared = self.commit_leases(command).await;
        for PendingRenewal { asked, granted, checkpoint } in pending {
            let id = asked.question.id;
            let renewed = self.with(lead.term, |book, leases, now| {
                let lease = leases.get(id);
                let whole = lease.is_none_or(|lease| lease.granted == granted && lease.remaining == 0);
                let renews = lease.is_none() || whole && book.checkpoint_cleared(id, granted, checkpoint);
                renews.then(|| book.answer(asked.question, lease, now))
            });
            match (&cleared, renewed.flatten()) {
                (Err(error), _) => asked.refuse(error.clone()),
                (Ok(()), Some(Answer::Lifetime(lifetime))) => {
                    self.count_renewal(asked.question, lifetime);
                    asked.answer(lifetime, lead);
                }
                (Ok(()), _) => asked.refuse(Error::NoLeader),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_of_all_leases_is_worth_a_warning_every_ten_minutes() {
        let warns = |leases, minutes: Option<u64>| warns_of(leases, minutes.map(Duration::from_mins));
        assert!(warns(500_000, None) && warns(500_000, Some(10)));
        assert!(!warns(499_999, None) && !warns(1_000_000, Some(9)));
    }
}
