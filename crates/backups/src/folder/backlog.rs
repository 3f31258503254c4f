//! What the store had at which time, as far as it may not be uploaded yet. Pure.
//!
//! The history has the changes of keys, but neither their times nor leases and users. So every member looks at its state
//! each second. A follower that becomes the leader during an outage then knows as much as its predecessor.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use prost::Message as _;
use tokio::time::Instant;

use super::ledger::Ledger;
use crate::limits;
use crate::mvcc::State;
use crate::proto::changes::{Moment, Rest};
use crate::proto::content::Lease;

/// Maximum time between two looks at the store, for which the changes between them still have a known time.
const LOOK_LATE: Duration = Duration::from_secs(3);
/// Time for which a follower remembers its looks while uploads work. A failure becomes an event sooner.
const LOOKS_KEPT: Duration = Duration::from_secs(30);
/// Memory for the looks that wait for their upload, in bytes: a day and a half of an outage. Later changes have no known
/// time.
const LOOKS_BYTES: usize = 32 << 20;
/// Time to live in seconds of a lease that began and ended between two looks.
const UNSEEN_TTL: i64 = 1;
/// Memory for a lease that has ended, in bytes.
const ENDED_BYTES: usize = 48;

/// The store at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Observation {
    pub at: Instant,
    pub millis: u64,
    /// Number of the restore that brought the content.
    pub content: u64,
    /// Id of the cluster that the store follows; 0 if it follows none.
    pub follows: u64,
    pub revision: i64,
}

/// A look that has found changes, or that ends a time without any.
#[derive(Debug)]
struct Look {
    number: u64,
    observed: Observation,
    /// Time and revision of the look before, if the changes came shortly after it.
    before: Option<(u64, i64)>,
    /// The changes are no older than `waited` at `since`.
    since: Instant,
    waited: Duration,
    rest: Rest,
}

impl Look {
    fn bytes(&self) -> usize {
        size_of::<Self>() + 2 * self.rest.encoded_len() + ENDED_BYTES * self.rest.ended.len()
    }

    fn ends_a_pause(&self) -> bool {
        self.before == Some((self.observed.millis, self.observed.revision))
    }
}

/// The looks that become one piece, or several if their changes are large.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The last look.
    pub observed: Observation,
    /// A time at which the store did not have the changes yet; `None` if it is not known when they were made.
    pub since: Option<u64>,
    /// Time and revision of each look.
    pub moments: Vec<Moment>,
    pub rest: Rest,
    number: u64,
}

/// The looks of a member.
#[derive(Debug, Default)]
pub struct Backlog {
    ledger: Ledger,
    last: Option<Observation>,
    /// Whether the last look has found no change.
    is_quiet: bool,
    /// Whether the clock has jumped since the last change.
    has_jumped: bool,
    looks: VecDeque<Look>,
    count: u64,
    bytes: usize,
    /// The leases that ended in these looks, each with its time to live and the number of its look.
    ended: BTreeMap<i64, (i64, u64)>,
}

impl Backlog {
    /// Looks at the state, unless the backlog is full.
    pub fn look(&mut self, state: &State, at: Instant, millis: u64) {
        if self.bytes >= LOOKS_BYTES {
            return;
        }
        let follows = state.following().map_or(0, |source| source.cluster);
        let observed =
            Observation { at, millis, content: state.restored(), follows, revision: state.revision() };
        if self.last.is_none_or(|last| last.content != observed.content) {
            self.ledger = Ledger::default();
        }
        let (rest, ended) = self.ledger.look(state);
        self.add(observed, rest);
        self.ended.extend(ended.iter().map(|lease| (lease.id, (lease.ttl, self.count))));
    }

    pub(super) fn add(&mut self, observed: Observation, rest: Rest) {
        let Some(last) = self.last.replace(observed) else {
            return self.push(observed, None, observed.at, rest);
        };
        let passed = observed.at - last.at;
        let has_jumped = (last.millis + passed.as_millis() as u64).abs_diff(observed.millis)
            > limits::CLOCK_STEP.as_millis() as u64;
        let has_changed = (last.content, last.follows, last.revision)
            != (observed.content, observed.follows, observed.revision)
            || rest != Rest::default();
        let is_late = has_changed && (passed > LOOK_LATE || last.content != observed.content);
        if (has_jumped || is_late) && self.is_quiet && !self.has_jumped {
            // The time up to the last look stays reachable.
            self.push(last, Some((last.millis, last.revision)), observed.at, Rest::default());
        }
        (self.has_jumped, self.is_quiet) = (self.has_jumped || has_jumped, !has_changed);
        if has_changed {
            let is_timed = !(std::mem::take(&mut self.has_jumped) || is_late);
            self.push(observed, is_timed.then_some((last.millis, last.revision)), last.at, rest);
        }
    }

    fn push(&mut self, observed: Observation, before: Option<(u64, i64)>, since: Instant, rest: Rest) {
        self.count += 1;
        let look = Look { number: self.count, observed, before, since, waited: Duration::ZERO, rest };
        self.bytes += look.bytes();
        self.looks.push_back(look);
    }

    fn forget_while(&mut self, is_done: impl Fn(&Look) -> bool) {
        while let Some(look) =
            self.looks.front().is_some_and(&is_done).then(|| self.looks.pop_front()).flatten()
        {
            self.bytes -= look.bytes();
            for id in &look.rest.ended {
                if self.ended.get(id).is_some_and(|(_, number)| *number == look.number) {
                    self.ended.remove(id);
                }
            }
        }
    }

    /// Forgets the looks that another member has uploaded by now.
    pub fn forget_old(&mut self, now: Instant) {
        self.forget_while(|look| now - look.observed.at > LOOKS_KEPT);
    }

    /// Forgets the looks of a batch that was uploaded.
    pub fn forget(&mut self, batch: &Batch) {
        self.forget_while(|look| look.number <= batch.number);
    }

    /// Forgets all looks. The next one has all leases and users.
    pub fn clear(&mut self) {
        *self = Self { count: self.count, ..Self::default() };
    }

    /// Goes on after a piece that ends at `revision`, and whose time was `age` ago. The next look has all leases and
    /// users, because it is not known what that piece's leader has seen.
    pub fn resume(&mut self, revision: i64, age: Duration, now: Instant) {
        let is_uploaded = |look: &&Look| {
            look.observed.revision < revision || look.observed.revision == revision && !look.ends_a_pause()
        };
        let last = self.looks.iter().rfind(is_uploaded).map_or(0, |look| look.number);
        self.forget_while(|look| look.number <= last);
        self.ledger.repeat();
        // The looks that found the changes after the piece may be forgotten.
        if let Some(last) = self.last.filter(|last| self.looks.is_empty() && last.revision > revision) {
            self.push(last, None, now, Rest::default());
        }
        let Some(first) = self.looks.front_mut() else { return };
        match first.before {
            Some((_, before)) if before == revision => {}
            Some((_, before)) if before < revision => first.before = Some((first.observed.millis, revision)),
            _ => (first.before, first.waited) = (None, age.saturating_sub(now - first.since)),
        }
    }

    /// Returns the age of the oldest change after a revision, and whether a look has seen it come.
    pub fn age_after(&self, revision: i64, now: Instant) -> Option<(Duration, bool)> {
        let look = self.looks.iter().find(|look| look.observed.revision > revision)?;
        Some((now - look.since + look.waited, look.before.is_some_and(|(_, before)| before <= revision)))
    }

    /// Returns the number of the newest look, for [`Backlog::waits`].
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns whether a look up to this number is not forgotten yet.
    pub fn waits(&self, number: u64) -> bool {
        self.looks.front().is_some_and(|look| look.number <= number)
    }

    /// Returns the oldest looks. Users and limits have no moments, so a change of them ends a batch.
    pub fn batch(&self) -> Option<Batch> {
        let first = self.looks.front()?;
        let since = first.before.map(|(millis, _)| millis);
        let mut batch =
            Batch { observed: first.observed, since, moments: Vec::new(), rest: Rest::default(), number: 0 };
        let (mut granted, mut ended) = (BTreeMap::new(), BTreeSet::new());
        for look in &self.looks {
            if look.number != first.number
                && (since.is_none()
                    || look.before.is_none()
                    || batch.rest.users.is_some()
                    || batch.rest.limits.is_some())
            {
                break;
            }
            if look.rest.is_whole {
                (batch.rest.is_whole, granted, ended) = (true, BTreeMap::new(), BTreeSet::new());
            }
            for lease in &look.rest.granted {
                granted.insert(lease.id, *lease);
                ended.remove(&lease.id);
            }
            for id in &look.rest.ended {
                granted.remove(id);
                ended.insert(*id);
            }
            batch.moments.push(Moment { millis: look.observed.millis, revision: look.observed.revision });
            batch.rest.users.clone_from(&look.rest.users);
            batch.rest.limits.clone_from(&look.rest.limits);
            (batch.observed, batch.number) = (look.observed, look.number);
        }
        (batch.rest.granted, batch.rest.ended) =
            (granted.into_values().collect(), ended.into_iter().collect());
        Some(batch)
    }

    /// Returns the leases that changes of a batch name. Those that no look has seen end with the batch.
    pub fn named(&self, ids: &BTreeSet<i64>, batch: &mut Batch) -> Vec<Lease> {
        let ttl = |id: i64| self.ledger.ttl(id).or_else(|| self.ended.get(&id).map(|(ttl, _)| *ttl));
        batch.rest.ended.extend(ids.iter().filter(|id| ttl(**id).is_none()));
        ids.iter().map(|id| Lease { id: *id, ttl: ttl(*id).unwrap_or(UNSEEN_TTL) }).collect()
    }
}
