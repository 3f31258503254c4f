//! How far a store is behind the one that it follows (`docs/design/standby.md`).
//!
//! `setstone migrate` keeps that in *notes*: leases with fixed ids, whose time to live is the value. They are replicated
//! and durable, every release stores them, and none expires while the store follows.

use std::ops::RangeInclusive;

use super::State;
use crate::core::limits;

/// Time up to which the store has every write of its source, in seconds since 1970.
pub(crate) const SYNCED: i64 = 0x5e75_7000_0000_0002;
/// Time at which the source last answered, in seconds since 1970.
pub(crate) const SEEN: i64 = SYNCED + 1;
/// Number of revisions that the store lacked at that time, plus 1.
pub(crate) const BEHIND: i64 = SYNCED + 2;
/// Exists while another cluster answers in the place of the source.
pub(crate) const FOREIGN: i64 = SYNCED + 3;
/// Exists once the source has lost a part of the store's history. Only another snapshot removes it.
pub(crate) const HALTED: i64 = SYNCED + 4;
/// Ids of all notes.
pub(crate) const NOTES: RangeInclusive<i64> = SYNCED..=HALTED;

/// The lag of a store. The default is that of a store which follows none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lag {
    /// Age of the newest state of the source that the store has; `None` if that is unknown.
    pub(crate) seconds: Option<i64>,
    /// Number of revisions that it lacks; `None` if the source has not answered lately.
    pub(crate) revisions: Option<i64>,
    /// Whether it refuses its source.
    pub(crate) is_halted: bool,
}

impl Default for Lag {
    fn default() -> Self {
        Self { seconds: Some(0), revisions: Some(0), is_halted: false }
    }
}

impl Lag {
    fn of(note: impl Fn(i64) -> Option<i64>, now: i64) -> Self {
        let age = |id| note(id).map(|time| now.saturating_sub(time).max(0));
        let is_halted = note(FOREIGN).or(note(HALTED)).is_some();
        let is_fresh = !is_halted && age(SEEN).is_some_and(|age| age <= limits::STANDBY_FRESH_SECONDS);
        let revisions = note(BEHIND).filter(|_| is_fresh).map(|behind| behind - 1);
        Self { seconds: age(SYNCED), revisions, is_halted }
    }
}

impl State {
    /// Returns the lag at the time `now`, in seconds since 1970.
    pub(crate) fn lag(&self, now: i64) -> Lag {
        let note = |id| self.leases.get(id).map(|lease| lease.ttl);
        self.following.map_or_else(Lag::default, |_| Lag::of(note, now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_source_is_no_lag_of_zero() {
        let lag = |notes: &[(i64, i64)], now| {
            let lag = Lag::of(|id| notes.iter().find(|note| note.0 == id).map(|note| note.1), now);
            (lag.seconds, lag.revisions, lag.is_halted)
        };
        let notes = [(SYNCED, 100), (SEEN, 101), (BEHIND, 1)];
        assert_eq!(lag(&notes, 102), (Some(2), Some(0), false));
        assert_eq!(lag(&notes, 99), (Some(0), Some(0), false), "clocks differ");
        assert_eq!(lag(&notes, 3_700), (Some(3_600), None, false));
        assert_eq!(lag(&[], 102), (None, None, false));
        for halt in [FOREIGN, HALTED] {
            assert_eq!(lag(&[&notes[..], &[(halt, 1)]].concat(), 102), (Some(2), None, true));
        }
    }
}
