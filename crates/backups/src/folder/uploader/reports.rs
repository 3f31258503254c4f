//! How far the uploads lag, and when the leader records that as a failure.

use std::time::Duration;

use tokio::time::Instant;

use super::{Action, Facts, Flow, Restore, Uploader, Warning};
use crate::limits;
use crate::mvcc::conditions::Uploads;

/// Time without an uploaded piece after which waiting changes become an event, although no request has failed yet.
const PIECE_STALLED: Duration = Duration::from_secs(10);
const SLOW: &str = "the folder is slow, or does not answer";

/// Changes that wait for their upload.
struct Waiting {
    /// The last revision that does not wait.
    after: Option<i64>,
    reason: String,
}

impl Uploader {
    /// Returns for how long a restore has not been giving the newest upload.
    pub fn unusable_for(&self, facts: &Facts, now: Instant) -> Option<Duration> {
        match (&self.restore, &self.unreadable) {
            (Restore::Fails(outage), _) | (_, Some(outage)) => {
                facts.restore_fails_for.max(Some(now - outage.since))
            }
            (Restore::Unknown, None) => facts.restore_fails_for,
            (Restore::Works, None) => None,
        }
    }

    /// Returns the age of the oldest change that waits for its upload.
    pub fn waiting_for(&self, facts: &Facts, now: Instant) -> Duration {
        if self.uploaded.is_some() {
            return facts.backlog_age;
        }
        let Some(reported) = facts.changes_fail else { return now - self.began };
        // The monotonic clock tells, unless this process has started since.
        match reported.oldest_waiting {
            Some((age, true)) => age,
            seen => seen.map_or(Duration::ZERO, |(age, _)| age).max(reported.age + limits::PIECE_LATE),
        }
    }

    /// Returns the age of the oldest write that a restore would not bring back. It is no less than
    /// [`limits::PIECE_LATE`] unless a restore is known to work.
    pub fn lag(&self, facts: &Facts, now: Instant) -> Duration {
        let is_unknown = matches!(self.restore, Restore::Unknown) && self.is_late(now);
        let least =
            if is_unknown || facts.unbased_for.is_some() { limits::PIECE_LATE } else { Duration::ZERO };
        let unusable = self.unusable_for(facts, now).map(|time| time + limits::PIECE_LATE);
        self.waiting_for(facts, now).max(least).max(facts.unbased_for.max(unusable).unwrap_or_default())
    }

    /// Returns whether the leader has had the time for its first piece.
    fn is_late(&self, now: Instant) -> bool {
        now - self.began >= limits::PIECE_LATE
    }

    pub(super) fn check_changes(&mut self, facts: &Facts, now: Instant) -> Vec<Action> {
        let mut actions = Vec::new();
        let stuck = self.why_stuck(facts, now);
        if let Some(Waiting { after, reason }) = stuck.as_ref().filter(|_| self.flow == Flow::Steady) {
            actions.push(Action::Warn(Warning::ChangesStuck { after: *after, reason: reason.clone() }));
        }
        let has_caught_up = !self.has_changes
            || self.waiting_for(facts, now) < limits::PIECE_LATE && facts.unbased_for.is_none();
        self.flow = if stuck.is_some() {
            Flow::Stuck
        } else if has_caught_up || self.flow == Flow::Steady {
            Flow::Steady
        } else {
            Flow::Recovering
        };
        if let Some(Waiting { after, reason }) = stuck.or_else(|| self.why_behind(facts, now)) {
            actions.push(Action::ReportFailure { uploads: Uploads::Changes, after, reason });
        } else if has_caught_up {
            actions.push(Action::ReportSuccess(Uploads::Changes));
        }
        actions
    }

    /// Returns the changes that have waited for long, if their upload makes no progress.
    fn why_stuck(&self, facts: &Facts, now: Instant) -> Option<Waiting> {
        let waiting = self.waiting_for(facts, now);
        if !self.has_changes || waiting < limits::PIECE_LATE {
            return None;
        }
        let silence = (now - self.last_piece.map_or(self.began, |(at, _)| at)).min(waiting);
        let reason = self.failure.as_deref().or((silence >= PIECE_STALLED).then_some(SLOW))?;
        let reported_after = facts.changes_fail.and_then(|reported| reported.after);
        Some(Waiting { after: self.uploaded.or(reported_after), reason: reason.to_owned() })
    }

    /// Returns the old writes that a restore would lose although the uploads make progress.
    fn why_behind(&self, facts: &Facts, now: Instant) -> Option<Waiting> {
        // Until its first piece, a new process takes the waiting changes to be as old as the last upload.
        if !self.has_changes || !self.is_late(now) {
            return None;
        }
        if self.waiting_for(facts, now) >= limits::UPLOAD_LAG_MAX {
            return Some(Waiting { after: Some(self.uploaded?), reason: SLOW.into() });
        }
        let reason = "they cannot be restored until their full backup is complete";
        (facts.unbased_for? >= limits::UPLOAD_LAG_MAX).then(|| Waiting { after: None, reason: reason.into() })
    }

    pub(super) fn check_restore(&mut self, now: Instant) -> Vec<Action> {
        let mut actions = match self.failure.clone() {
            Some(reason) if !self.has_taken_over && self.is_late(now) => self.note_unreadable(reason, now),
            _ => Vec::new(),
        };
        // One event tells of an outage, also in the moment after its end.
        if let Some(outage) = self.unreadable.as_mut().filter(|_| self.flow == Flow::Stuck) {
            outage.since = now;
        }
        let failure = |reason: &str| Action::ReportFailure {
            uploads: Uploads::Restore,
            after: None,
            reason: reason.to_owned(),
        };
        actions.extend(match (&self.unreadable, &self.restore) {
            (Some(outage), _) if now - outage.since >= limits::FOLDER_UNREADABLE => {
                Some(failure(&outage.reason))
            }
            (_, Restore::Fails(outage)) => Some(failure(&outage.reason)),
            (None, Restore::Works) => Some(Action::ReportSuccess(Uploads::Restore)),
            (_, Restore::Works | Restore::Unknown) => None,
        });
        actions
    }
}
