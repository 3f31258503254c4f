//! Checks the maintenance that members do on their own. Pure.
//!
//! * Automatic compaction removes no revision that is younger than the retention period.
//! * While the NOSPACE alarm is raised, no entry makes the store grow.
//!
//! The first member that applies an entry reports its effect. Other rules ensure that all members have the
//! same effects.

use std::collections::BTreeMap;

use super::history::{Action, Operation, Outcome};

/// Maximum difference between the clocks of the members and of the simulation, in milliseconds.
const TICKS_MILLIS: u64 = 5;

/// What members reported about the store.
#[derive(Debug, Default)]
pub struct Book {
    /// Newest entry that any member has applied.
    index: u64,
    /// Revision of the store after that entry.
    revision: i64,
    /// Revision after which NOSPACE was raised, while it is.
    raised: Option<i64>,
    /// Past periods of NOSPACE: each began after the first revision and ended with the second.
    closed: Vec<(i64, i64)>,
    /// Time in milliseconds when each revision was made. An entry also covers the revisions up to the next
    /// one in the map, because a recovery makes a billion revisions at once.
    made: BTreeMap<i64, u64>,
    /// Automatic compactions: position in the trace, and compacted revision.
    compacted: Vec<(u64, i64)>,
    wrong: Vec<String>,
}

impl Book {
    /// Notes that the cluster starts from a backup of this revision, whose changes are older than the cluster.
    pub fn starts_at(&mut self, revision: i64) {
        self.revision = revision;
    }

    /// Notes that a member applied an entry.
    pub fn stored(&mut self, index: u64, revision: i64, no_space: bool, now: u64) {
        if index <= self.index {
            return;
        }
        // An empty store already has its first revision.
        let first = self.revision.max(1) + 1;
        if revision >= first {
            self.made.insert(first, now);
        }
        match (self.raised, no_space) {
            (None, true) => self.raised = Some(revision),
            // The entry that disarms the alarm may also hold writes, which are allowed. So the period ends
            // with the entry before.
            (Some(after), false) => {
                self.closed.push((after, self.revision));
                self.raised = None;
            }
            _ => {}
        }
        (self.index, self.revision) = (index, revision);
    }

    /// Checks that an automatic compaction up to `revision` removes nothing younger than `kept` milliseconds.
    /// `place` is its position in the trace.
    pub fn compacts(&mut self, revision: i64, kept: u64, now: u64, place: u64) {
        let made = self.made.range(..=revision).next_back().map_or(0, |(_, made)| *made);
        if made + kept > now + TICKS_MILLIS {
            self.wrong.push(format!(
                "YOUNG: revision {revision} was made at {made} and compacted at {now}, and {kept} ms are to be kept"
            ));
        }
        self.compacted.push((place, revision));
    }

    /// Returns the newest revision that was compacted automatically, if any.
    pub fn newest_compacted(&self) -> Option<i64> {
        self.compacted.iter().map(|(_, revision)| *revision).max()
    }

    /// Returns the automatic compactions as calls without an answer.
    pub fn compactions(&self) -> impl Iterator<Item = Operation> {
        self.compacted.iter().map(|(place, revision)| Operation {
            caller: "a leader, by itself".into(),
            action: Action::Compact(*revision),
            invoked: *place,
            returned: None,
            outcome: Outcome::Unknown,
        })
    }

    /// Returns whether NOSPACE is raised now.
    pub fn is_closed(&self) -> bool {
        self.raised.is_some()
    }

    /// Returns the number of automatic compactions, and of NOSPACE alarms.
    pub fn counts(&self) -> [(&'static str, u64); 2] {
        let alarms = self.closed.len() + usize::from(self.raised.is_some());
        [("compactions by itself", self.compacted.len() as u64), ("NOSPACE raised", alarms as u64)]
    }

    /// Returns the violations that were noticed during the run.
    pub fn wrong(&self) -> &[String] {
        &self.wrong
    }

    /// Returns all violations, including writes during a NOSPACE alarm.
    pub fn check(&self, operations: &[Operation]) -> Vec<String> {
        let closed = |revision: i64| {
            let over = self.closed.iter().find(|(after, last)| (after + 1..=*last).contains(&revision));
            over.copied()
                .or_else(|| self.raised.filter(|after| revision > *after).map(|after| (after, i64::MAX)))
        };
        let grows = |operation: &&Operation| {
            operation.made_revision() && !matches!(operation.action, Action::Delete(_))
        };
        let mut wrong = self.wrong.clone();
        for operation in operations.iter().filter(grows) {
            let Some((after, last)) = operation.revision().and_then(closed) else { continue };
            wrong.push(format!(
                "ALARM: {operation} made the store grow, and NOSPACE was raised after revision {after}, up to {last}"
            ));
        }
        wrong
    }
}
