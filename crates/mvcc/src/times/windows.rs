//! Which times of a history can be trusted: those of revisions, and those in the names of uploads.
//!
//! The history is in order already. If a later part has an earlier time, one of two clocks was wrong, and the times
//! between both select nothing. A time in the future, or before all others, is the wrong one of the two.

use crate::limits;

/// Milliseconds by which two clocks may differ without a contradiction.
pub const TOLERANCE: u64 = limits::CLOCK_STEP.as_millis() as u64;

/// The times from `from` to `to`, both included, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    pub from: u64,
    pub to: u64,
}

impl Window {
    pub fn is_empty(self) -> bool {
        self.from > self.to
    }

    /// Returns whether a time is in the window, or at most `after` milliseconds after it.
    pub fn covers(self, millis: u64, after: u64) -> bool {
        (self.from..=self.to + after).contains(&millis)
    }
}

/// What one clock says about some revisions, a full backup, or a run of pieces.
#[derive(Clone, Copy, Debug)]
pub struct Claim {
    /// From the time of its first state to that of its last one.
    pub times: Window,
    /// Whether the state of the previous claim lasted until this one begins.
    pub follows_without_gap: bool,
}

/// Returns for each claim the times that select one of its states. The claims are in the order of the history.
pub fn windows(claims: &[Claim], now: u64) -> Vec<Option<Window>> {
    let starts = trusted_starts(claims, now);
    let ends = trusted_ends(claims, now);
    let trusted = starts.into_iter().zip(ends).map(|(from, to)| Window { from, to });
    let all: Vec<(&Claim, Window)> = claims.iter().zip(trusted).collect();
    let window = |(at, &(claim, own)): (usize, &(&Claim, Window))| {
        let end_is_trusted = own.to == claim.times.to;
        let lasts_until = |(next, trusted): &&(&Claim, Window)| {
            let start_is_trusted =
                trusted.from == next.times.from && !trusted.is_empty() && has_passed(trusted.from, now);
            next.follows_without_gap && end_is_trusted && start_is_trusted
        };
        let to = all.get(at + 1).filter(lasts_until).map_or(own.to, |(next, _)| next.times.from.max(own.to));
        (!own.is_empty()).then_some(Window { to, ..own })
    };
    all.iter().enumerate().map(window).collect()
}

/// Returns the start of each claim, moved forward to the end of the earlier claims that contradict it.
fn trusted_starts(claims: &[Claim], now: u64) -> Vec<u64> {
    let mut latest_end = 0;
    let start = |Claim { times, .. }: &Claim| {
        let is_contradicted = latest_end > times.from + TOLERANCE;
        let start = if is_contradicted { latest_end } else { times.from };
        if has_passed(times.to, now) {
            latest_end = latest_end.max(times.to);
        }
        start
    };
    claims.iter().map(start).collect()
}

/// Returns the end of each claim, moved back to the start of the later claims that contradict it.
fn trusted_ends(claims: &[Claim], now: u64) -> Vec<u64> {
    let history_start =
        claims.iter().map(|claim| claim.times.from).find(|from| has_passed(*from, now)).unwrap_or(0);
    let mut earliest_start = u64::MAX;
    let mut ends = Vec::with_capacity(claims.len());
    for Claim { times, .. } in claims.iter().rev() {
        let is_contradicted = times.to > earliest_start.saturating_add(TOLERANCE);
        ends.push(if is_contradicted { earliest_start } else { times.to });
        let is_before_history = times.to < history_start;
        if !is_before_history {
            earliest_start = earliest_start.min(times.from);
        }
    }
    ends.reverse();
    ends
}

pub(super) fn has_passed(millis: u64, now: u64) -> bool {
    millis <= now.saturating_add(TOLERANCE)
}
