//! Reads what releases below level 5 have stored (`docs/design/levels.md`). No other module knows these forms, they
//! never change, and nothing writes them.
//!
//! * Failing backups and a level that is held back are events with fixed beginnings.
//! * What is known of a standby is in *notes*: leases with reserved ids and without keys, whose time to live is the value.
//! * A history may skip revisions.
//!
//! An export and a restore drop the notes of an older backup. A lease with such an id stays if it has keys,
//! because it then belongs to a client.

use std::ops::RangeInclusive;

use crate::cluster_state::conditions::{
    ConditionChange, Conditions, Contact, Failing, HeldLevel, Standby, Uploads,
};
use crate::identity::Level;
use crate::persistence::load::{Gaps, LoadError};
use crate::records::history::History;
use crate::state::State;

/// The first level at which a store with only the user `root` may begin to follow. An entry before it is refused.
pub(crate) const FOLLOW_WITH_ROOT: Level = Level(3);

const OUTDATED: i64 = 0x5e75_7000_0000_0001;
const SYNCED: i64 = OUTDATED + 1;
const SEEN: i64 = OUTDATED + 2;
/// Its value is 1 too high, because a time to live is positive.
const BEHIND: i64 = OUTDATED + 3;
const FOREIGN: i64 = OUTDATED + 4;
const HALTED: i64 = OUTDATED + 5;
/// Ids of all notes.
pub const NOTES: RangeInclusive<i64> = OUTDATED..=HALTED;

const OFF: &str = "automatic backups are switched off";
const AFTER: &str = "after revision ";
/// The words around the term.
const HELD: (&str, &str) = ("the leader of term ", " holds the level back: ");
/// Beginning of the event with which the level rises.
const RAISED: &str = "all members read ";

/// Returns the beginning of the event of a failure, and the event that ends it.
fn words(uploads: Uploads) -> (&'static str, &'static str) {
    match uploads {
        Uploads::Backups => ("automatic backups fail: ", "automatic backups work again"),
        Uploads::Changes => ("uploads of changes fail: ", "uploads of changes work again"),
        Uploads::Restore => (
            "a restore from the folder of backups would not give the newest state: ",
            "a restore from the folder of backups gives the newest state again",
        ),
        Uploads::Retention => (
            "backups are kept as if --backup-keep-for were not set: ",
            "backups are kept as the settings say again",
        ),
    }
}

fn change_of(at: u64, member: &str, text: &str) -> Option<ConditionChange> {
    if let Some((term, reason)) = text.strip_prefix(HELD.0).and_then(|rest| rest.split_once(HELD.1)) {
        return Some(ConditionChange::HoldLevel(HeldLevel {
            term: term.parse().ok()?,
            reason: reason.into(),
        }));
    }
    let of_kind = |uploads| {
        let (fails, works) = words(uploads);
        let Some(rest) = text.strip_prefix(fails) else {
            return (text == works).then_some(ConditionChange::Works(uploads));
        };
        let parts = rest.strip_prefix(AFTER).and_then(|rest| rest.split_once(": "));
        let parts = parts.and_then(|(revision, reason)| Some((revision.parse().ok()?, reason)));
        let (after, reason) = parts.map_or((None, rest), |(revision, reason)| (Some(revision), reason));
        let failing =
            Failing { member: member.into(), since: at, reported: at, after, reason: reason.into() };
        Some(ConditionChange::Fails(uploads, failing))
    };
    Uploads::ALL.into_iter().find_map(of_kind).or((text == OFF).then_some(ConditionChange::BackupsOff))
}

/// Returns the conditions that events state. Each has its time, member and text, and the oldest comes first.
pub(crate) fn of_events<'a>(events: impl Iterator<Item = (u64, &'a str, &'a str)>) -> Conditions {
    let mut conditions = Conditions::default();
    for (at, member, text) in events {
        if text.starts_with(RAISED) {
            conditions.held_level = None;
        } else if let Some(change) = change_of(at, member, text) {
            conditions.apply(&change);
        }
    }
    conditions
}

/// Reads notes. `note` returns the time to live of a lease.
pub(crate) fn of_notes(note: impl Fn(i64) -> Option<i64>) -> Standby {
    Standby {
        synced: note(SYNCED),
        contact: note(SEEN).zip(note(BEHIND)).map(|(at, behind)| Contact { at, behind: behind.max(1) - 1 }),
        is_foreign: note(FOREIGN).is_some(),
        is_halted: note(HALTED).is_some(),
        is_outdated: note(OUTDATED).is_some(),
    }
}

impl State {
    /// Rebuilds a state at `revision` whose history skips revisions. Releases up to 0.4.0 could use up revisions for a
    /// range that they did not delete. Lost records look the same, so the caller must compare the digest.
    pub fn load_with_gaps(history: &dyn History, revision: i64) -> Result<Self, LoadError> {
        let mut state = Self::load_with(history, None, Gaps::Allowed)?;
        state.revision = state.revision.max(revision);
        Ok(state)
    }
}
