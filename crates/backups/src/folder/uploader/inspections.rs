//! What follows from an inspection. The leader mends what a full backup can mend, and records the rest as a failure.
//!
//! If a restore would take another history, the leader reports that and removes nothing. Unless it knows that a restore
//! works, it reports a lag of at least 5 s.

use tokio::time::Instant;

use super::failures::are_alike;
use super::{Action, Facts, NextInspection, Outage, Restore, Uploader, Warning};
use crate::folder::Verdict;
use crate::limits;
use crate::mvcc::conditions::Uploads;

impl Uploader {
    /// Returns whether a restore should work: this member leads, and its chain has a first piece and a backup.
    pub fn is_settled(&self, facts: &Facts) -> bool {
        let has_chain = !self.has_changes || self.expected.piece.is_some() && !self.must_end_chain;
        has_chain && facts.unbased_for.is_none() && facts.leads
    }

    pub fn next_inspection(&self) -> NextInspection {
        self.next_inspection
    }

    /// Returns whether the last inspection has found that a restore gives the newest upload.
    pub fn restore_works(&self) -> bool {
        matches!(self.restore, Restore::Works) && self.unreadable.is_none()
    }

    pub(super) fn judge_inspection(
        &mut self,
        began: Instant,
        verdict: Result<Verdict, String>,
        facts: &Facts,
        now: Instant,
    ) -> Vec<Action> {
        if verdict.is_ok() {
            self.unreadable = None;
        }
        self.doubts = if matches!(verdict, Ok(Verdict::Sound { .. })) { 0 } else { self.doubts + 1 };
        self.next_inspection = NextInspection {
            at: began + limits::AUDIT_INTERVAL,
            lists_all: false,
            watches_users: matches!(verdict, Ok(Verdict::Sound { has_twin: true, .. } | Verdict::Foreign(_))),
        };
        let is_first_backup_due = !self.has_changes && now - self.began < limits::AUDIT_INTERVAL;
        match verdict {
            Ok(Verdict::Sound { revision, .. }) => {
                self.restore = Restore::Works;
                self.mend_pause = limits::AUDIT_INTERVAL;
                if !self.has_changes {
                    self.expected.revision = revision;
                }
                vec![Action::ShowInspection(Ok(()))]
            }
            // Uploads and removals go on during a list, and one request may fail.
            _ if self.doubts == 1 || !self.is_settled(facts) => {
                self.next_inspection.at = now;
                self.next_inspection.lists_all = true;
                Vec::new()
            }
            Ok(Verdict::NoBackup | Verdict::Broken(_)) if is_first_backup_due => {
                self.next_inspection.at = now + limits::AUDIT_RETRY;
                Vec::new()
            }
            Ok(lack @ (Verdict::NoBackup | Verdict::Broken(_))) => {
                let mut actions = self.note_lack(lack, facts, now);
                actions.extend(self.mend(now));
                actions
            }
            Ok(Verdict::Foreign(reason) | Verdict::Undecryptable(reason)) => self.note_unusable(reason, now),
            Err(reason) => {
                self.next_inspection.at = now + limits::AUDIT_RETRY;
                self.note_unreadable(reason, now)
            }
        }
    }

    /// Notes that the folder lacks uploads. A first backup that takes long is no loss, and ends its report itself.
    fn note_lack(&mut self, verdict: Verdict, facts: &Facts, now: Instant) -> Vec<Action> {
        let place = &self.place;
        if let Verdict::Broken(reason) = verdict {
            self.note_unusable(format!("{place}: {reason}"), now)
        } else if self.expected.revision > 0 {
            self.note_unusable(format!("{place}: it has no full backup of this cluster"), now)
        } else if facts.backups_fail {
            Vec::new()
        } else {
            let reason = format!("{place}: the first full backup is not complete yet");
            vec![Action::ReportFailure { uploads: Uploads::Backups, after: None, reason }]
        }
    }

    /// Asks for a full backup. The pause between two of them doubles, because the folder may lose each one.
    fn mend(&mut self, now: Instant) -> Option<Action> {
        if now < self.next_mend {
            return None;
        }
        self.next_mend = now + self.mend_pause;
        self.mend_pause = (2 * self.mend_pause).min(limits::MEND_PAUSE_MAX);
        self.next_inspection.at = now + limits::AUDIT_RETRY;
        self.doubts = 0;
        self.must_end_chain = self.has_changes;
        Some(if self.has_changes { Action::EndChain } else { Action::RequestBackup })
    }

    /// Notes that the folder does not tell what a restore would give.
    pub(super) fn note_unreadable(&mut self, reason: String, now: Instant) -> Vec<Action> {
        let mut actions = vec![Action::ShowInspection(Err(reason.clone()))];
        let known_since = self.unreadable.as_ref().map(|outage| outage.since);
        if known_since.is_none() {
            actions.push(Action::Warn(Warning::FolderUnreadable(reason.clone())));
        }
        self.unreadable = Some(Outage { since: known_since.unwrap_or(now), reason });
        actions
    }

    /// Notes that a restore would not give the newest upload.
    fn note_unusable(&mut self, reason: String, now: Instant) -> Vec<Action> {
        let mut actions = vec![Action::ShowInspection(Err(reason.clone()))];
        let known = match &self.restore {
            Restore::Fails(outage) => Some(outage),
            Restore::Unknown | Restore::Works => None,
        };
        if known.is_none_or(|outage| !are_alike(&outage.reason, &reason)) {
            actions.push(Action::Warn(Warning::RestoreFails(reason.clone())));
        }
        self.restore = Restore::Fails(Outage { since: known.map_or(now, |outage| outage.since), reason });
        actions
    }
}
