//! The keys of a work queue, and the transactions that move a job between them. Pure.
//!
//! | Key below `.setstone/queues/NAME/` | Holds |
//! |---|---|
//! | `head` | a revision below which no job waits |
//! | `jobs/ID` | the value of a job, from its push to its completion |
//! | `running/LEASE` | the ticket of the job that a worker has claimed. The key's revision is the fence |
//! | `unreadable/TICKET` | nothing: a worker could not decode the job |
//! | `waiting/TICKET` | nothing: the job waits |
//! | `workers/LEASE` | nothing. It alone is attached to the lease, so its deletion shows that the worker is dead |
//!
//! Each job has exactly one ticket, which is running, unreadable or waiting. An ID begins with a revision that the push has
//! read. So jobs sort by age, and pushes share no counter on which they would conflict.
//!
//! A range visits deleted keys until a compaction, and on etcd also all keys beyond its limit. So claims read only a short
//! range from `head` on, and the keys that are listed whole are named after workers, not jobs.

use std::fmt;

use bytes::Bytes;

use crate::client::singleton::escaped;
use crate::client::txn::{Transaction, always, delete, exists, get, missing, modified, put, value, when};
use crate::client::{Compare, KeyValue, Outcome, Range, TxnResult, Watch, prefix_end};
use crate::error::Error;

/// The ID of a job, with the number of times that the job has been claimed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket {
    pub(super) revision: i64,
    /// The position of the push in its transaction, and then random bits.
    pub(super) serial: u64,
    pub(super) attempts: u32,
}

impl Ticket {
    /// Parses the value of a running job, or the end of a key. Returns `None` if no queue has written it.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes.rsplit(|byte| *byte == b'/').next()?).ok()?;
        let (id, attempts) = text.split_once('-')?;
        let (revision, serial) = id.split_at_checked(16)?;
        let (revision, serial) =
            (i64::from_str_radix(revision, 16).ok()?, u64::from_str_radix(serial, 16).ok()?);
        Some(Self { revision, serial, attempts: attempts.parse().ok()? })
            .filter(|ticket| ticket.to_string() == text)
    }

    pub(super) fn id(self) -> String {
        format!("{:016x}{:016x}", self.revision, self.serial)
    }

    /// Returns the ticket after one more claim.
    pub(super) fn claimed(self) -> Self {
        Self { attempts: self.attempts.saturating_add(1), ..self }
    }
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}-{}", self.revision, self.serial, self.attempts)
    }
}

/// The prefix of a queue's keys.
#[derive(Clone, Debug)]
pub(super) struct Layout(pub(super) Bytes);

impl Layout {
    pub(super) fn new(name: &[u8]) -> Self {
        Self([&escaped(b".setstone/queues/", name)[..], b"/"].concat().into())
    }

    pub(super) fn key(&self, rest: impl fmt::Display) -> Bytes {
        [&self.0, rest.to_string().as_bytes()].concat().into()
    }

    pub(super) fn head(&self) -> Bytes {
        self.key("head")
    }

    pub(super) fn job(&self, id: &str) -> Bytes {
        self.key(format_args!("jobs/{id}"))
    }

    pub(super) fn running(&self, lease: i64) -> Bytes {
        self.key(format_args!("running/{lease:x}"))
    }

    pub(super) fn worker(&self, lease: i64) -> Bytes {
        self.key(format_args!("workers/{lease:x}"))
    }

    pub(super) fn unreadable(&self, ticket: Ticket) -> Bytes {
        self.key(format_args!("unreadable/{ticket}"))
    }

    fn waiting(&self, ticket: Ticket) -> Bytes {
        self.key(format_args!("waiting/{ticket}"))
    }

    /// Returns the place in the waiting jobs at which those of a revision begin.
    fn waiting_at(&self, revision: i64) -> Bytes {
        self.key(format_args!("waiting/{revision:016x}"))
    }

    /// Returns the read of the keys that start with `prefix`, without their values.
    pub(super) fn list(&self, prefix: impl fmt::Display) -> Range {
        let key = self.key(prefix);
        Range { range_end: prefix_end(&key), key, keys_only: true, ..Range::default() }
    }

    /// Returns the read of the jobs that wait with a revision in `from..to`.
    pub(super) fn window(&self, from: i64, to: i64, limit: i64) -> Range {
        Range { range_end: self.waiting_at(to), keys_only: true, limit, ..get(self.waiting_at(from)) }
    }

    /// Returns the watch for everything that can give an idle worker a job: the last three kinds of keys.
    pub(super) fn news(&self, start_revision: i64) -> Watch {
        Watch {
            key: self.key("unreadable/"),
            range_end: prefix_end(&self.0),
            start_revision,
            ..Watch::default()
        }
    }

    /// Adds a job. [`Layout::lower_head`] must be part of the same transaction.
    pub(super) fn push(&self, ticket: Ticket, job: &[u8]) -> Transaction {
        always().then(put(self.job(&ticket.id()), job)).then(put(self.waiting(ticket), ""))
    }

    /// Makes sure that the head is not above `revision`.
    pub(super) fn lower_head(&self, revision: i64) -> Transaction {
        let is_low = value(self.head()).below(format!("{:016x}", revision.saturating_add(1)));
        when(is_low).otherwise(put(self.head(), format!("{revision:016x}")))
    }

    /// Raises the head to `revision`, unless it has changed, or a job has arrived below that revision.
    pub(super) fn raise_head(&self, head: Head, revision: i64) -> Transaction {
        let none_waits =
            Compare { range_end: self.waiting_at(revision), ..missing(self.waiting_at(head.revision)) };
        let raise = put(self.head(), format!("{revision:016x}"));
        when(modified(self.head()).is(head.modified)).and(none_waits).then(raise)
    }

    /// Claims the first of `tickets` that still waits, and reads its job. Workers that compete for the oldest job
    /// therefore each get one. [`claimed`] interprets the result.
    pub(super) fn claim(&self, tickets: &[Ticket], lease: i64) -> Transaction {
        let running = self.running(lease);
        tickets.iter().rev().fold(always(), |later, ticket| {
            let waiting = self.waiting(*ticket);
            let take = when(exists(&waiting))
                .then(delete(waiting))
                .then(put(&running, ticket.claimed().to_string()));
            take.then(get(self.job(&ticket.id()))).otherwise(later)
        })
    }

    /// Makes a job wait again, if the key `from`, which has its ticket, was last written at `revision`.
    pub(super) fn requeue(&self, from: &[u8], revision: i64, ticket: Ticket) -> Transaction {
        let moved = when(modified(from).is(revision)).then(delete(from)).then(put(self.waiting(ticket), ""));
        moved.then(self.lower_head(ticket.revision))
    }
}

/// The key `head`, as it was read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Head {
    pub(super) revision: i64,
    modified: i64,
}

impl Head {
    /// Interprets the key. Without a valid one, jobs may wait at any revision.
    pub(super) fn of(pair: Option<&KeyValue>) -> Self {
        let parse = |pair: &KeyValue| i64::from_str_radix(std::str::from_utf8(&pair.value).ok()?, 16).ok();
        Self {
            revision: pair.and_then(parse).unwrap_or(0).max(0),
            modified: pair.map_or(0, |pair| pair.mod_revision),
        }
    }
}

/// Returns the result of the nested transaction that ran first.
pub(super) fn nested(result: TxnResult) -> Result<TxnResult, Error> {
    match result.outcomes.into_iter().next() {
        Some(Outcome::Txn(inner)) => Ok(inner),
        _ => Err(mismatch()),
    }
}

/// Returns the pairs of a transaction that has read `N` ranges.
pub(super) fn ranges<const N: usize>(result: TxnResult) -> Result<[Vec<KeyValue>; N], Error> {
    let pairs = |outcome| if let Outcome::Range(found) = outcome { Some(found.kvs) } else { None };
    result.outcomes.into_iter().filter_map(pairs).collect::<Vec<_>>().try_into().map_err(|_| mismatch())
}

/// Interprets the result of [`Layout::claim`]. Returns the position and the ticket of the claimed job, and its value if
/// it has one. Returns `None` if none of the jobs waited.
pub(super) fn claimed(
    mut result: TxnResult,
    tickets: &[Ticket],
) -> Result<Option<(usize, Ticket, Option<Bytes>)>, Error> {
    for (position, ticket) in tickets.iter().enumerate() {
        if result.succeeded {
            let [mut job] = ranges(result)?;
            return Ok(Some((position, *ticket, job.pop().map(|pair| pair.value))));
        }
        result = nested(result)?;
    }
    Ok(None)
}

fn mismatch() -> Error {
    Error::OutcomeUnknown("the result is not that of the transaction".into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{QUEUE_CLAIM_JOBS, TXN_OPERATIONS};
    use crate::mvcc::check;

    #[test]
    fn tickets_sort_as_their_keys_and_other_keys_are_no_tickets() {
        let layout = Layout::new(b"a/b");
        let tickets = [(9, u64::MAX), (10, 0), (10, 16), (i64::MAX, 0)];
        let tickets = tickets.map(|(revision, serial)| Ticket { revision, serial, attempts: 12 });
        let keys = tickets.map(|ticket| layout.waiting(ticket));
        assert!(tickets.is_sorted() && keys.is_sorted());
        assert_eq!(keys[1], ".setstone/queues/a%2Fb/waiting/000000000000000a0000000000000000-12");
        assert_eq!(keys.map(|key| Ticket::parse(&key)), tickets.map(Some));
        for other in
            ["", "-", "a-1", "000000000000000A0000000000000000-1", "000000000000000é000000000000000-1"]
        {
            assert_eq!(Ticket::parse(other.as_bytes()), None, "{other}");
        }
    }

    #[test]
    fn the_longest_claim_is_within_the_default_limit_also_behind_fences() {
        let tickets = (0..QUEUE_CLAIM_JOBS as u64).map(|serial| Ticket { revision: 1, serial, attempts: 0 });
        let claim = Layout::new(b"q").claim(&tickets.collect::<Vec<_>>(), 7).build();
        // The worker's own conditions take two operations, and each fence one.
        assert_eq!(check::txn(&claim, TXN_OPERATIONS - 2 - 4), Ok(()));
    }
}
