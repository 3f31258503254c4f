//! Checks that users can do exactly what they are permitted. Pure.
//!
//! Each round has its own user, role and key. The user is granted the role, tries permitted and forbidden
//! calls, and loses its rights while it continues to try. A right is granted once, and a revocation is final.
//! Positions are those of the trace, which orders all events.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::history::State;

/// Prefix of the keys that users may access. The other checks do not know these writers.
pub(super) const PREFIX: &str = "auth/";

/// Operation of a user on a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// Linearizable read.
    Read,
    /// Write it.
    Write,
}

/// Result of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Came {
    /// It succeeded at this revision.
    Done(i64),
    /// It was refused, because permission was denied or the user is unknown.
    Denied,
    /// Any other result. It says nothing about permissions.
    Else,
}

/// One call of a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// Key of the call.
    pub key: Bytes,
    /// Operation of the call.
    pub needs: Needs,
    /// Written value; different for each attempt.
    pub value: Bytes,
    /// Position of the call.
    pub asked: u64,
    /// Position of the answer.
    pub answered: u64,
    /// Result of the call.
    pub came: Came,
}

/// Rights of one user, its calls, and the revocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Round {
    /// Name of the user.
    pub user: String,
    /// Key that the user may access.
    pub key: Bytes,
    /// Whether the user may read the key.
    pub reads: bool,
    /// Whether the user may write the key.
    pub writes: bool,
    /// Positions of the request that granted the right, and of its answer.
    pub given: (u64, u64),
    /// Positions of the first request that revoked the right, and of the answer that confirmed it.
    pub taken: Option<(u64, Option<u64>)>,
    /// Calls of the user.
    pub attempts: Vec<Attempt>,
}

impl Round {
    /// Returns whether the user's right permits an attempt, while the right lasts.
    fn covers(&self, attempt: &Attempt) -> bool {
        let may = match attempt.needs {
            Needs::Read => self.reads,
            Needs::Write => self.writes,
        };
        may && attempt.key == self.key
    }
}

/// Returns all violations, judged by the attempts and by the state at each revision.
pub fn check(rounds: &[Round], states: &BTreeMap<i64, State>) -> Vec<String> {
    let stored: BTreeSet<&Bytes> =
        states.values().flat_map(|state| state.values().map(|kv| &kv.value)).collect();
    let mut wrong = Vec::new();
    for round in rounds {
        let Round { user, given, taken, .. } = round;
        for attempt in &round.attempts {
            let covered = round.covers(attempt);
            let was_taken = taken.is_some_and(|(_, done)| done.is_some_and(|done| done < attempt.asked));
            let was_given =
                given.1 < attempt.asked && taken.is_none_or(|(asked, _)| attempt.answered < asked);
            match attempt.came {
                Came::Done(_) if !covered || attempt.answered < given.0 => {
                    wrong.push(format!("FORBIDDEN: {user} did {attempt:?}, which was never permitted"));
                }
                Came::Done(_) if was_taken => {
                    wrong.push(format!(
                        "REVOKED: {user} did {attempt:?}, although its right was revoked at {taken:?}"
                    ));
                }
                Came::Done(revision) if attempt.needs == Needs::Write => {
                    let held = states.get(&revision).map(|state| state.get(&attempt.key));
                    if held.is_some_and(|held| held.is_none_or(|kv| kv.value != attempt.value)) {
                        wrong.push(format!("LOST: {user} did {attempt:?}, and the store held {held:?} then"));
                    }
                }
                Came::Denied if covered && was_given => {
                    wrong.push(format!(
                        "DENIED: {user} was denied {attempt:?}, although its right was granted at {given:?}"
                    ));
                }
                Came::Denied if attempt.needs == Needs::Write && stored.contains(&attempt.value) => {
                    wrong.push(format!("DENIED: {user} was denied {attempt:?}, and it happened"));
                }
                _ => {}
            }
        }
    }
    wrong
}
