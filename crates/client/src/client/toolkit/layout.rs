//! The keys of a work queue, and the transactions that move a job between them. Pure.
//!
//! | Key below `.setstone/queues/NAME/` | Holds |
//! |---|---|
//! | `delayed/DUE/TICKET` | a job that may be claimed from the Unix time DUE on, in milliseconds |
//! | `failed/TICKET` | a job that is set aside until a caller retries it, or its retention ends |
//! | `head` | a revision below which no job waits |
//! | `jobs/ID` | the value of a job, from its push to its completion |
//! | `reserve/N` | padding, which workers delete when a prefix limit leaves them no other room |
//! | `running/LEASE` | the ticket of the job that a worker has claimed. The key's revision is the fence |
//! | `timer` | a time before which no delayed job is due |
//! | `unreadable/TICKET` | a job that a worker could not decode |
//! | `waiting/TICKET` | a job that waits |
//! | `workers/LEASE` | nothing. It alone is attached to the lease, so its deletion shows that the worker is dead |
//!
//! Each job has exactly one ticket, in one [`Place`]. An ID begins with a revision that the push has read. So jobs sort by
//! age, and pushes share no counter on which they would conflict. The value of a ticket's key begins with the number of
//! attempts that were no failures, padded so that no move of a job grows a limited prefix.
//!
//! A slash and the ticket's date may follow, in place of padding. A failed job may then have a slash and its reason,
//! which alone can exceed the padding. Workers of 0.7.0 ignore both, and drop them with the ticket's key.
//!
//! A range visits deleted keys until a compaction, and on etcd also all keys beyond its limit. So claims read only short
//! ranges from `head` and `timer` on, and the keys that are listed whole are named after workers, not jobs.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;

use crate::client::coordination::singleton::escaped;
use crate::client::txn::{Transaction, always, delete, exists, get, missing, modified, put, value, when};
use crate::client::{
    Compare, DeleteRange, KeyValue, Outcome, Put, Range, TxnOp, TxnResult, Watch, prefix_end,
};
use crate::error::Error;

/// Number of keys that a queue keeps for its workers under a prefix limit. Each completed job frees two more.
const QUEUE_RESERVE_KEYS: usize = 4;
/// Size of the value of each such key. It also covers the growth of a few jobs that 0.4.0 has pushed.
const QUEUE_RESERVE_BYTES: usize = 128;
/// Size of a ticket's key and value, without the queue's prefix. It leaves 14 digits for the two counts of attempts.
const TICKET_BYTES: usize = 72;

/// The ID of a job, with the number of times that the job has been claimed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket {
    pub(super) revision: i64,
    /// The position of the push in its transaction, and then random bits.
    pub(super) serial: u64,
    pub(super) attempts: u32,
    /// Attempts that ended by a release, a postponement or a shutdown.
    pub(super) released: u32,
    /// Unix time in milliseconds since which the job is due, or at which it was set aside as failed.
    pub(super) date: Option<i64>,
}

impl Ticket {
    /// Parses the value of a running job, or the end of a key. Returns `None` if no queue has written it.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes.rsplit(|byte| *byte == b'/').next()?).ok()?;
        let (id, attempts) = text.split_once('-')?;
        let (revision, serial) = id.split_at_checked(16)?;
        let (revision, serial) =
            (i64::from_str_radix(revision, 16).ok()?, u64::from_str_radix(serial, 16).ok()?);
        Some(Self { revision, serial, attempts: attempts.parse().ok()?, released: 0, date: None })
            .filter(|ticket| ticket.to_string() == text)
    }

    pub(super) fn id(self) -> String {
        format!("{:016x}{:016x}", self.revision, self.serial)
    }

    /// Returns the ticket after one more claim.
    pub(super) fn claimed(self) -> Self {
        Self { attempts: self.attempts.saturating_add(1), ..self }
    }

    /// Returns the number of attempts that have failed, if the last one has.
    pub(super) fn failures(self) -> u32 {
        self.attempts.saturating_sub(self.released)
    }

    /// Returns the ticket after an attempt that was no failure.
    pub(super) fn released(self) -> Self {
        Self { released: self.released.saturating_add(1), ..self }
    }
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}-{}", self.revision, self.serial, self.attempts)
    }
}

/// Where the ticket of a job is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Waiting,
    /// With the due time.
    Delayed(i64),
    /// With the lease of the worker.
    Running(i64),
    Failed,
    Unreadable,
}

/// A ticket in its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) place: Place,
    pub(super) ticket: Ticket,
}

impl Entry {
    /// Returns a job that is set aside as failed at the time `now`.
    pub(super) fn failed(ticket: Ticket, now: i64) -> Self {
        Self { place: Place::Failed, ticket: Ticket { date: Some(now), ..ticket } }
    }

    /// Returns the line in which claims find the job, and its position there.
    pub(super) fn position(self) -> Option<(Line, i64)> {
        match self.place {
            Place::Waiting => Some((Line::Waiting, self.ticket.revision)),
            Place::Delayed(due) => Some((Line::Delayed, due)),
            Place::Running(_) | Place::Failed | Place::Unreadable => None,
        }
    }
}

/// The jobs that claims take in order. A line has a head, below whose position it has no job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Line {
    /// Positions are revisions, and the head is the key `head`.
    Waiting,
    /// Positions are due times, and the head is the key `timer`.
    Delayed,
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

    pub(super) fn head(&self, line: Line) -> Bytes {
        self.key(match line {
            Line::Waiting => "head",
            Line::Delayed => "timer",
        })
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

    /// Returns the write of a ticket. In a line, [`Layout::lower_head`] must be part of the same transaction.
    pub(super) fn put(&self, Entry { place, ticket }: Entry) -> Put {
        let (key, end) = match place {
            Place::Waiting => (self.key(format_args!("waiting/{ticket}")), String::new()),
            Place::Delayed(due) => (self.key(format_args!("delayed/{due:016x}/{ticket}")), String::new()),
            Place::Running(lease) => (self.running(lease), format!("/{ticket}")),
            Place::Failed => (self.key(format_args!("failed/{ticket}")), String::new()),
            Place::Unreadable => (self.key(format_args!("unreadable/{ticket}")), String::new()),
        };
        let (room, released) = (self.room_after(&key).saturating_sub(end.len()), ticket.released.to_string());
        // A delayed job has its date in its key. A running one has room for it during its first nine attempts.
        let date = ticket.date.filter(|_| !matches!(place, Place::Delayed(_)));
        let date = date.map(|date| format!("/{date:x}")).filter(|date| released.len() + date.len() <= room);
        let counts = released + &date.unwrap_or_default();
        put(key, format!("{counts:0>room$}{end}"))
    }

    /// Returns the size to which the value of a ticket's key is padded.
    fn room_after(&self, key: &[u8]) -> usize {
        (self.0.len() + TICKET_BYTES).saturating_sub(key.len())
    }

    /// Returns the writes of a ticket with the reason of its failure. Only a failed job with a date keeps the reason.
    ///
    /// A reason that exceeds the padding also restores the reserve. So a prefix limit refuses it before it refuses claims.
    pub(super) fn put_with_reason(&self, entry: Entry, reason: &str) -> Vec<TxnOp> {
        let plain = self.put(entry);
        let Some(date) = entry.ticket.date.filter(|_| entry.place == Place::Failed && !reason.is_empty())
        else {
            return vec![plain.into()];
        };
        let (text, room) =
            (format!("{}/{date:x}/{reason}", entry.ticket.released), self.room_after(&plain.key));
        let padding = "0".repeat(room.saturating_sub(text.len()));
        let reserve = (text.len() > room).then(|| self.restore_reserve().into());
        [put(plain.key, padding + &text).into()].into_iter().chain(reserve).collect()
    }

    /// Interprets the result of [`Layout::put`]. Returns `None` if no queue has written the pair.
    pub(super) fn entry(&self, pair: &KeyValue) -> Option<Entry> {
        let mut parts = std::str::from_utf8(pair.key.get(self.0.len()..)?).ok()?.split('/');
        let (kind, number) = (parts.next()?, u64::from_str_radix(parts.next()?, 16).ok());
        let (place, ticket) = match kind {
            "waiting" => (Place::Waiting, &pair.key),
            "delayed" => (Place::Delayed(number?.try_into().ok()?), &pair.key),
            "running" => (Place::Running(number? as i64), &pair.value),
            "failed" => (Place::Failed, &pair.key),
            "unreadable" => (Place::Unreadable, &pair.key),
            _ => return None,
        };
        let mut fields = std::str::from_utf8(&pair.value).unwrap_or_default().split('/');
        let released = fields.next().and_then(|text| text.parse().ok()).unwrap_or(0);
        let date = match place {
            Place::Delayed(due) => Some(due),
            _ => fields.next().and_then(|text| i64::from_str_radix(text, 16).ok()).filter(|date| *date >= 0),
        };
        let entry = Entry { place, ticket: Ticket { released, date, ..Ticket::parse(ticket)? } };
        (self.put(entry).key == pair.key).then_some(entry)
    }

    /// Returns the key at which the jobs of a position begin.
    fn at(&self, line: Line, position: i64) -> Bytes {
        match line {
            Line::Waiting => self.key(format_args!("waiting/{position:016x}")),
            Line::Delayed => self.key(format_args!("delayed/{position:016x}")),
        }
    }

    /// Returns the read of the keys that start with `prefix`.
    pub(super) fn list(&self, prefix: impl fmt::Display) -> Range {
        let key = self.key(prefix);
        Range { range_end: prefix_end(&key), key, ..Range::default() }
    }

    /// Returns the deletion of the keys that start with `prefix`.
    pub(super) fn delete_all(&self, prefix: &str) -> DeleteRange {
        let key = self.key(prefix);
        DeleteRange { range_end: prefix_end(&key), ..delete(key) }
    }

    /// Returns the read of the jobs with a position in `from..to`.
    pub(super) fn window(&self, line: Line, from: i64, to: i64, limit: i64) -> Range {
        Range { range_end: self.at(line, to), limit, ..get(self.at(line, from)) }
    }

    /// Returns the watch for everything that can give an idle worker a job: the last four kinds of keys.
    pub(super) fn news(&self, start_revision: i64) -> Watch {
        Watch {
            key: self.head(Line::Delayed),
            range_end: prefix_end(&self.0),
            start_revision,
            ..Watch::default()
        }
    }

    /// Adds a job. [`Layout::lower_head`] must be part of the same transaction.
    pub(super) fn push(&self, entry: Entry, job: &[u8]) -> Transaction {
        always().then(put(self.job(&entry.ticket.id()), job)).then(self.put(entry))
    }

    pub(super) fn reserve(&self, number: usize) -> Bytes {
        self.key(format_args!("reserve/{number}"))
    }

    /// Writes the reserve. It also creates the heads, so that a failed job needs no new key.
    pub(super) fn fill_reserve(&self, revision: i64) -> Transaction {
        let create = |line, position| when(missing(self.head(line))).then(self.put_head(line, position));
        self.restore_reserve().then(create(Line::Waiting, revision)).then(create(Line::Delayed, i64::MAX))
    }

    fn restore_reserve(&self) -> Transaction {
        let keys =
            (0..QUEUE_RESERVE_KEYS).map(|number| put(self.reserve(number), [b'0'; QUEUE_RESERVE_BYTES]));
        keys.fold(when(missing(self.reserve(0))), Transaction::then)
    }

    fn put_head(&self, line: Line, position: i64) -> Put {
        put(self.head(line), format!("{position:016x}"))
    }

    /// Makes sure that a head is not above `position`.
    pub(super) fn lower_head(&self, line: Line, position: i64) -> Transaction {
        let is_low = value(self.head(line)).below(format!("{:016x}", position.saturating_add(1)));
        when(is_low).otherwise(self.put_head(line, position))
    }

    /// Adds [`Layout::lower_head`] to the named writes of a transaction, which may write a head only once.
    pub(super) fn attach_head(&self, writes: &mut BTreeMap<Bytes, TxnOp>, line: Line, position: i64) {
        // The name has the position, so that the lowest one comes first.
        let head = self.head(line);
        writes.insert(
            [&head[..], &position.to_be_bytes()].concat().into(),
            self.lower_head(line, position).into(),
        );
        if let Some(higher) =
            writes.range(head.clone()..prefix_end(&head)).nth(1).map(|(name, _)| name.clone())
        {
            writes.remove(&higher);
        }
    }

    /// Raises a head to `position`, unless it has changed, or a job has arrived below that position.
    pub(super) fn raise_head(&self, line: Line, head: Head, position: i64) -> Transaction {
        let none_waits =
            Compare { range_end: self.at(line, position), ..missing(self.at(line, head.position)) };
        when(modified(self.head(line)).is(head.modified)).and(none_waits).then(self.put_head(line, position))
    }

    /// Claims the first of `entries` that is still in its place, and reads its job. Workers that compete for the oldest
    /// job therefore each get one. [`claimed`] interprets the result.
    pub(super) fn claim(&self, entries: &[Entry], lease: i64) -> Transaction {
        entries.iter().rev().fold(always(), |later, entry| {
            let (from, ticket) = (self.put(*entry).key, entry.ticket.claimed());
            let take = when(exists(&from))
                .then(delete(from))
                .then(self.put(Entry { place: Place::Running(lease), ticket }));
            take.then(get(self.job(&ticket.id()))).otherwise(later)
        })
    }

    /// Moves a job, if the key `from`, which has its ticket, was last written at `revision`.
    pub(super) fn move_job(&self, from: &[u8], revision: i64, to: Entry, reason: &str) -> Transaction {
        let moved = when(modified(from).is(revision)).then(delete(from));
        let moved = self.put_with_reason(to, reason).into_iter().fold(moved, Transaction::then);
        match to.position() {
            Some((line, position)) => moved.then(self.lower_head(line, position)),
            None => moved,
        }
    }
}

/// Returns the reason in the value of a failed job's ticket.
pub(super) fn reason_of(pair: &KeyValue) -> Option<String> {
    std::str::from_utf8(&pair.value).ok()?.splitn(3, '/').nth(2).map(str::to_owned)
}

/// The head of a line, as it was read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Head {
    pub(super) position: i64,
    modified: i64,
}

impl Head {
    /// Interprets the key. Without a valid one, jobs may be at any position.
    pub(super) fn of(pair: Option<&KeyValue>) -> Self {
        let parse = |pair: &KeyValue| i64::from_str_radix(std::str::from_utf8(&pair.value).ok()?, 16).ok();
        Self {
            position: pair.and_then(parse).unwrap_or(0).max(0),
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

/// Interprets the result of [`Layout::claim`]. Returns the position and the entry of the claimed job, and its value if
/// it has one. Returns `None` if none of the jobs waited.
pub(super) fn claimed(
    mut result: TxnResult,
    entries: &[Entry],
) -> Result<Option<(usize, Entry, Option<Bytes>)>, Error> {
    for (position, entry) in entries.iter().enumerate() {
        if result.succeeded {
            let [mut job] = ranges(result)?;
            return Ok(Some((position, *entry, job.pop().map(|pair| pair.value))));
        }
        result = nested(result)?;
    }
    Ok(None)
}

pub(super) fn mismatch() -> Error {
    Error::OutcomeUnknown("the result is not that of the transaction".into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{QUEUE_CLAIM_JOBS, TXN_OPERATIONS};
    use crate::mvcc::check;

    const TODAY: i64 = 1_800_000_000_000;

    #[test]
    fn tickets_sort_as_their_keys_and_other_keys_are_no_tickets() {
        let layout = Layout::new(b"a/b");
        let tickets = [(9, u64::MAX), (10, 0), (10, 16), (i64::MAX, 0)];
        let tickets = tickets.map(|(revision, serial)| Ticket {
            revision,
            serial,
            attempts: 12,
            released: 0,
            date: None,
        });
        let keys = tickets.map(|ticket| layout.put(Entry { place: Place::Waiting, ticket }).key);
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
    fn a_ticket_is_read_back_from_every_place_and_always_has_the_same_size() {
        use Place::{Delayed, Failed, Running, Unreadable, Waiting};
        let layout = Layout::new(b"q");
        for place in [Waiting, Delayed(i64::MAX - 1), Running(1), Running(-1), Failed, Unreadable] {
            for (attempts, released, date) in
                [(0, 0, None), (9, 8, Some(TODAY)), (9_999_999, 1_000_000, None)]
            {
                let date = if let Delayed(due) = place { Some(due) } else { date };
                let entry =
                    Entry { place, ticket: Ticket { revision: 1, serial: 2, attempts, released, date } };
                let Put { key, value, .. } = layout.put(entry);
                assert_eq!(key.len() + value.len(), layout.0.len() + TICKET_BYTES);
                assert_eq!(layout.entry(&KeyValue { key, value, ..KeyValue::default() }), Some(entry));
            }
        }
    }

    #[test]
    fn neither_a_date_nor_a_short_reason_grows_a_ticket() {
        let layout = Layout::new(b"q");
        let ticket = Ticket { revision: 1, serial: 2, attempts: 10, released: 3, date: Some(TODAY) };
        let (running, long) = (Entry { place: Place::Running(-1), ticket }, "é/".repeat(20));
        for (entry, reason, date, kept, grows) in [
            (running, "worker died", None, None, false),
            (Entry::failed(ticket, TODAY), "", Some(TODAY), None, false),
            (Entry::failed(ticket, TODAY), "not completed", Some(TODAY), Some("not completed"), false),
            (Entry::failed(ticket, TODAY), &long, Some(TODAY), Some(&long), true),
        ] {
            let writes = layout.put_with_reason(entry, reason);
            let TxnOp::Put(Put { key, value, .. }) = writes[0].clone() else { panic!("{writes:?}") };
            assert_eq!(key.len() + value.len() != layout.0.len() + TICKET_BYTES, grows);
            assert_eq!(writes.len(), 1 + usize::from(grows));
            let pair = KeyValue { key, value, ..KeyValue::default() };
            assert_eq!(layout.entry(&pair).unwrap().ticket, Ticket { date, ..ticket });
            assert_eq!(reason_of(&pair).as_deref(), kept);
        }
    }

    #[test]
    fn the_longest_claim_is_within_the_default_limit_also_behind_fences() {
        let tickets = (0..QUEUE_CLAIM_JOBS as u64).map(|serial| Ticket {
            revision: 1,
            serial,
            attempts: 0,
            released: 0,
            date: None,
        });
        let entries: Vec<_> = tickets.map(|ticket| Entry { place: Place::Waiting, ticket }).collect();
        let claim = Layout::new(b"q").claim(&entries, 7).build();
        // The transaction around it has up to five operations, and each fence one.
        assert_eq!(check::txn(&claim, TXN_OPERATIONS - 5 - 6), Ok(()));
    }
}
