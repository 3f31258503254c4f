//! The decisions of a leader about its folder, as one state machine (`docs/design/changes.md`). Pure.
//!
//! The driver tells the [`Uploader`] each [`Event`], and carries out the [`Action`]s that it returns. The member drives it
//! with a real folder, and the model test with a simulated one.
//!
//! * `events`: the inputs and outputs
//! * `inspections`: what follows from an inspection
//! * `reports`: how far the uploads lag, and when that is a failure
//! * `failures`: when a lasting failure is recorded again

mod events;
pub mod failures;
mod inspections;
mod reports;
#[cfg(test)]
mod tests;

use std::time::Duration;

use tokio::time::Instant;

pub use self::events::{Action, Event, Facts, NextInspection, ReportedFailure, UploadedPiece, Warning};
use super::notes::Branch;
use super::{Batch, Expected, Tip};
use crate::limits;
use crate::mvcc::timeline::Timeline;

/// Lowest speed that is expected of a link before a large piece has measured it, in bytes per second.
const UPLOAD_SLOWEST: usize = 128 << 10;

/// The chain of changes that a new leader finds.
#[derive(Clone, Copy, Debug)]
pub enum FoundChain {
    None,
    /// The store continues it.
    Open(Tip),
    /// Its last piece is damaged, refused, or ahead of the store.
    Closed(Tip),
    /// The store has another change at its last revision.
    Forked(Tip),
}

impl FoundChain {
    /// Returns the timeline that follows `parent` with the changes after `start`. It still lacks its term and its users.
    pub fn next_timeline(&self, parent: Branch, start: i64, random: u64) -> Timeline {
        let fork = if let Self::Forked(tip) = self { tip.revision - 1 } else { i64::MAX };
        Timeline {
            cluster: parent.cluster,
            id: Timeline::id_after(parent.timeline, random),
            parent: parent.timeline,
            start: start.min(fork),
            fork,
            ..Timeline::default()
        }
    }
}

/// What to do with the oldest batch of the backlog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchStep {
    Upload,
    /// The chain has its changes already.
    Forget,
    /// A restore has replaced the content, so the batch continues no chain.
    EndChain,
}

impl BatchStep {
    pub fn of(tip: &Tip, batch: &Batch) -> Self {
        if batch.observed.content != tip.content {
            Self::EndChain
        } else if batch.observed.revision < tip.revision {
            Self::Forget
        } else {
            Self::Upload
        }
    }
}

/// A fault that lasts.
#[derive(Clone, Debug)]
struct Outage {
    since: Instant,
    reason: String,
}

/// Whether a restore would give the newest upload.
#[derive(Clone, Debug)]
enum Restore {
    Unknown,
    Works,
    Fails(Outage),
}

/// How the changes fared at the last check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flow {
    Steady,
    Stuck,
    /// They were stuck, and have not caught up since.
    Recovering,
}

/// The folder's refusals of the last piece, in all recent attempts to take over.
#[derive(Clone, Copy, Debug)]
struct Refusals {
    since: Instant,
    /// Whether the running attempt has met one too.
    is_current: bool,
}

/// What a leader knows about its uploads, in one timeline.
#[derive(Debug)]
pub struct Uploader {
    /// The folder, for messages.
    place: String,
    /// Whether the changes between full backups are uploaded.
    has_changes: bool,
    began: Instant,
    has_taken_over: bool,
    /// The error of the step that is being repeated.
    failure: Option<String>,
    refusals: Option<Refusals>,

    /// Revision at which the chain ends; `None` until the folder was read.
    uploaded: Option<i64>,
    expected: Expected,
    last_piece: Option<(Instant, UploadedPiece)>,
    /// Whether the chain must end, because the folder has lost some of it.
    must_end_chain: bool,

    restore: Restore,
    /// `Some` while the folder cannot be inspected.
    unreadable: Option<Outage>,
    /// Number of inspections in a row that were not sound.
    doubts: u32,
    next_inspection: NextInspection,
    /// Earliest time of the next full backup that mends the folder, and the pause after that one.
    next_mend: Instant,
    mend_pause: Duration,
    flow: Flow,
}

impl Uploader {
    pub fn new(place: String, has_changes: bool, now: Instant) -> Self {
        Self {
            place,
            has_changes,
            began: now,
            has_taken_over: false,
            failure: None,
            refusals: None,
            uploaded: None,
            expected: Expected::default(),
            last_piece: None,
            must_end_chain: false,
            restore: Restore::Unknown,
            unreadable: None,
            doubts: 0,
            next_inspection: NextInspection { at: now, lists_all: true, watches_users: false },
            next_mend: now,
            mend_pause: limits::AUDIT_INTERVAL,
            flow: Flow::Steady,
        }
    }

    /// Takes an event, and returns what the driver must do.
    pub fn next(&mut self, event: Event, now: Instant) -> Vec<Action> {
        match event {
            Event::StepEnded(result) => {
                self.failure = result.err();
                let lasting = self.refusals.filter(|refusals| refusals.is_current);
                self.refusals = lasting.map(|refusals| Refusals { is_current: false, ..refusals });
            }
            Event::LastPieceRefused => {
                let since = self.refusals.map_or(now, |refusals| refusals.since);
                self.refusals = Some(Refusals { since, is_current: now - since < limits::PIECE_REFUSED });
            }
            Event::TookOver => self.has_taken_over = true,
            Event::ChainResumed(revision) => self.uploaded = Some(revision),
            Event::ChainBegan(revision) => {
                self.uploaded = Some(revision);
                self.expected = Expected::default();
                self.must_end_chain = false;
            }
            Event::PieceUploaded(piece) => {
                self.uploaded = Some(piece.name.to);
                self.expected = Expected { revision: piece.name.to, piece: Some(piece.name) };
                self.last_piece = Some((now, piece));
            }
            Event::InspectionPostponed => self.unreadable = None,
            Event::InspectionOverdue => {
                return self.note_unreadable(format!("{} does not answer", self.place), now);
            }
            Event::Inspected { began, verdict, facts } => {
                return self.judge_inspection(began, verdict, &facts, now);
            }
            Event::CheckChanges(facts) => return self.check_changes(&facts, now),
            Event::CheckRestore => return self.check_restore(now),
        }
        Vec::new()
    }

    /// Returns whether a refused last piece is worth another attempt. If not, the leader begins a new chain.
    pub fn retries_refused_piece(&self) -> bool {
        self.refusals.is_some_and(|refusals| refusals.is_current)
    }

    /// Returns the revision at which the chain ends; `None` until the folder was read.
    pub fn uploaded(&self) -> Option<i64> {
        self.uploaded
    }

    /// Returns what an inspection must find.
    pub fn expected(&self) -> Expected {
        self.expected
    }

    /// Returns whether the chain must end, because the folder has lost some of it.
    pub fn must_end_chain(&self) -> bool {
        self.must_end_chain
    }

    /// Returns the usual time for the upload of a piece of `bytes`.
    pub fn usual_time(&self, bytes: usize) -> Duration {
        self.last_piece.map_or(Duration::ZERO, |(_, last)| usual_time(last.took, last.bytes, bytes))
    }
}

/// Returns the usual time for an upload of `bytes`, after one of `last_bytes` took `last`.
fn usual_time(last: Duration, last_bytes: usize, bytes: usize) -> Duration {
    let slowest = Duration::from_secs((bytes / UPLOAD_SLOWEST) as u64);
    last.mul_f64(bytes as f64 / last_bytes.max(1) as f64).min(slowest).max(last)
}
