//! Rules of a restore while clients call. Pure.
//!
//! Each attempt restores the same backup and adds the key [`MARK`] with the attempt's number, so every read shows
//! which restore it comes from. Clients only put, and no two puts have the same value. Then:
//!
//! 1. a restore that was refused or canceled changes nothing, and any other happens at most once;
//! 2. a read shows the content of the newest restore up to its revision: all pairs of the backup, changed only by
//!    puts after the restore, and by all that were acknowledged;
//! 3. revisions respect time: a call comes after everything that was answered before it. Only a local read may see
//!    an older state;
//! 4. a watcher gets the event of every put, in order. After a restore it only learns that its next revision is
//!    compacted.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};

use bytes::Bytes;

use super::history::State;
use crate::client::Watched;

/// Prefix of all keys that count.
pub const PREFIX: &str = "x";
/// Key with the number of the attempt.
pub const MARK: &str = "x.restored";

/// What a client does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Deed {
    /// Writes a value.
    Put(Bytes, Bytes),
    /// Reads all pairs. A local read may be old.
    Read {
        /// Whether the read is serializable.
        is_local: bool,
        /// The pairs.
        state: State,
    },
    /// Restores the backup, in the attempt of this number.
    Restore(u64),
}

/// Outcome of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// It was executed at this revision.
    At(i64),
    /// It was not executed.
    Refused,
    /// It may have been executed, or may be later.
    Unknown,
}

/// One call of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// Names of the client and the member, for messages.
    pub who: String,
    /// The request, and what a read returned.
    pub deed: Deed,
    /// Position of the call in the trace.
    pub invoked: u64,
    /// Position of its end in the trace.
    pub returned: u64,
    /// Its outcome.
    pub end: End,
}

/// Revisions at which the content was replaced, with the number of the attempt.
type Jumps = BTreeMap<i64, u64>;

struct Book<'a> {
    /// Pairs of the backup.
    backup: &'a State,
    jumps: Jumps,
    /// Puts by their values.
    puts: BTreeMap<&'a Bytes, &'a Call>,
    /// Acknowledged puts of each key, by revision.
    done: BTreeMap<&'a Bytes, BTreeMap<i64, &'a Bytes>>,
}

/// Returns everything that is wrong with the calls, and with the items of each watch.
pub fn check(backup: &State, calls: &[Call], watches: &[Vec<Watched>]) -> Vec<String> {
    let mut wrong = Vec::new();
    let mut book =
        Book { backup, jumps: jumps(calls, &mut wrong), puts: BTreeMap::new(), done: BTreeMap::new() };
    for call in calls {
        let Deed::Put(key, value) = &call.deed else { continue };
        book.puts.insert(value, call);
        if let End::At(revision) = call.end {
            book.done.entry(key).or_default().insert(revision, value);
        }
    }
    check_time(calls, &mut wrong);
    for call in calls {
        if let (Deed::Read { state, .. }, End::At(revision)) = (&call.deed, call.end)
            && let Err(what) = book.check_read(state, revision)
        {
            wrong.push(format!("RESTORE: {} read at revision {revision}, and {what}", call.who));
        }
    }
    for (number, items) in watches.iter().enumerate() {
        if let Err(what) = book.check_watch(items) {
            wrong.push(format!("RESTORE: watch {number} {what}"));
        }
    }
    wrong
}

/// Returns the revision and the attempt of the restore that a read shows.
fn mark_in(call: &Call) -> Option<(i64, u64)> {
    let Deed::Read { state, .. } = &call.deed else { return None };
    let mark = state.get(MARK.as_bytes())?;
    let attempt = std::str::from_utf8(&mark.value).ok().and_then(|text| text.parse().ok());
    Some((mark.mod_revision, attempt.unwrap_or(0)))
}

/// Returns when the content was replaced, by what the clients saw.
fn jumps(calls: &[Call], wrong: &mut Vec<String>) -> Jumps {
    let mut jumps = Jumps::new();
    let mut see = |revision: i64, attempt: u64, who: &str| {
        let known = *jumps.entry(revision).or_insert(attempt);
        if known != attempt || jumps.iter().any(|(at, other)| *other == attempt && *at != revision) {
            wrong.push(format!("RESTORE: {who} saw restore {attempt} at revision {revision}, but {jumps:?}"));
        }
    };
    for call in calls {
        if let (Deed::Restore(attempt), End::At(answered)) = (&call.deed, call.end) {
            // The answer to an end that was repeated has the revision of the store at that time.
            let read = calls.iter().filter_map(mark_in).find(|(_, seen)| seen == attempt);
            see(read.map_or(answered, |(revision, _)| revision.min(answered)), *attempt, &call.who);
        } else if let Some((revision, attempt)) = mark_in(call) {
            see(revision, attempt, &call.who);
        }
    }
    for call in calls {
        if let Deed::Restore(attempt) = &call.deed
            && call.end == End::Refused
            && jumps.values().any(|seen| seen == attempt)
        {
            wrong
                .push(format!("RESTORE: attempt {attempt} was refused or canceled, and changed the content"));
        }
    }
    jumps
}

/// Checks that no call was executed before one that was answered earlier.
fn check_time(calls: &[Call], wrong: &mut Vec<String>) {
    let mut answers: Vec<(u64, i64)> = calls
        .iter()
        .filter_map(|call| match call.end {
            End::At(revision) => Some((call.returned, revision)),
            End::Refused | End::Unknown => None,
        })
        .collect();
    answers.sort_unstable();
    let mut newest = 0;
    for (_, revision) in &mut answers {
        newest = newest.max(*revision);
        *revision = newest;
    }
    for call in calls {
        let End::At(revision) = call.end else { continue };
        let before = answers.partition_point(|(returned, _)| *returned < call.invoked);
        let floor = before.checked_sub(1).and_then(|last| answers.get(last)).map_or(0, |(_, newest)| *newest);
        let is_right = match call.deed {
            Deed::Put(..) | Deed::Restore(_) => revision > floor,
            Deed::Read { is_local, .. } => is_local || revision >= floor,
        };
        if !is_right {
            wrong.push(format!(
                "BACK: {} was answered at revision {revision}, and {floor} was answered before it began",
                call.who
            ));
        }
    }
}

impl Book<'_> {
    /// Returns the revision of the newest restore up to this one; 0 if there is none.
    fn begin(&self, revision: i64) -> i64 {
        self.jumps.range(..=revision).next_back().map_or(0, |(at, _)| *at)
    }

    fn check_read(&self, state: &State, revision: i64) -> Result<(), String> {
        let begin = self.begin(revision);
        let marked = state.get(MARK.as_bytes()).map_or(0, |mark| mark.mod_revision);
        if marked != begin {
            return Err(format!("saw the content of {marked}, where {begin} replaced it"));
        }
        if begin > 0
            && let Some(key) = self.backup.keys().find(|key| !state.contains_key(*key))
        {
            return Err(format!("did not see {key:?} of the backup"));
        }
        let written =
            |done: &BTreeMap<i64, _>| done.range((Excluded(begin), Included(revision))).next().is_some();
        if let Some((key, _)) =
            self.done.iter().find(|(key, done)| written(done) && !state.contains_key(**key))
        {
            return Err(format!("did not see {key:?}, which was written since {begin}"));
        }
        for (key, kv) in state.iter().filter(|(key, _)| *key != MARK.as_bytes()) {
            let at = kv.mod_revision;
            let newest = self
                .done
                .get(key)
                .and_then(|done| done.range((Excluded(begin), Included(revision))).next_back());
            let is_known = if at == begin {
                self.backup.get(key).is_some_and(|old| {
                    (&old.value, old.create_revision, old.version + 1)
                        == (&kv.value, kv.create_revision, kv.version)
                })
            } else {
                at > begin && at <= revision && self.wrote(&kv.value, key, at)
            };
            // Before the first restore, the backup's own pairs are those that it was made of.
            let is_known = is_known || begin == 0 && self.backup.get(key) == Some(kv);
            if !is_known {
                return Err(format!("saw {kv:?}, which no client wrote since {begin}"));
            }
            if let Some((newest, value)) = newest.filter(|(newest, _)| **newest > at) {
                return Err(format!("saw {kv:?}, and {value:?} was acknowledged at {newest}"));
            }
        }
        Ok(())
    }

    /// Returns whether a client can have written this value at this revision.
    fn wrote(&self, value: &Bytes, key: &[u8], at: i64) -> bool {
        self.puts.get(value).is_some_and(|call| {
            let is_there = matches!(call.end, End::Unknown) || call.end == End::At(at);
            is_there && matches!(&call.deed, Deed::Put(of, _) if of == key)
        })
    }

    fn check_watch(&self, items: &[Watched]) -> Result<(), String> {
        let Some(Watched::Began(start)) = items.first() else { return Ok(()) };
        let end = self.jumps.range(start + 1..).next().map_or(i64::MAX, |(at, _)| *at);
        let mut complete = *start;
        for item in items {
            match item {
                Watched::Began(_) => {}
                Watched::Progress(at) => {
                    self.saw_all(complete, *at)?;
                    complete = complete.max(*at);
                }
                Watched::Events(events) => {
                    for event in events {
                        let at = event.kv.mod_revision;
                        // A watch at a member that lags may begin before the backup was made.
                        let is_saved = self.backup.values().any(|saved| saved.mod_revision >= at);
                        if at <= complete || !(is_saved || self.wrote(&event.kv.value, &event.kv.key, at)) {
                            return Err(format!("saw {event:?} after {complete}"));
                        }
                        self.saw_all(complete, at - 1)?;
                        complete = at;
                    }
                }
                Watched::Compacted(at) => {
                    if end == i64::MAX || *at <= complete {
                        return Err(format!("was told after {complete} that {at} is compacted"));
                    }
                }
            }
            if complete >= end {
                return Err(format!("was not told that a restore replaced the content at {end}: {items:?}"));
            }
        }
        Ok(())
    }

    /// Checks that no put was acknowledged after one revision and up to another.
    fn saw_all(&self, after: i64, to: i64) -> Result<(), String> {
        let range = (Excluded(after), Included(to.max(after)));
        let missing = self.done.values().find_map(|done| done.range(range).next());
        missing.map_or(Ok(()), |(at, value)| Err(format!("did not see {value:?} of revision {at}")))
    }
}
