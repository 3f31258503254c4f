//! Keeps the history's part of the indexes below `--history-memory` (docs/design/quota.md). `memory` runs it. Unlike the
//! room of the indexes, this bound yields to the changes that backups or a standby still need.
//!
//! A history that is above the bound already, as after an upgrade, may grow by a quarter of it before writes
//! wait. A copier reports what its standby has applied, not what it has read, because its backlog ends with
//! it. Opening a feed counts as a report.
//!
//! A compaction frees at least a quarter of the bound. Only the member that uploads changes knows how far it is, so the
//! others leave the bound to it. The bound needs level 6.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::Instant;

use crate::error::Error;
use crate::limits;
use crate::mvcc::Measure;
use crate::mvcc::command::{Command, Compact, Refusal, Request};
use crate::mvcc::conditions::{POSITIONS_LEVEL, StandbyPosition};
use crate::raft::{Consensus, Core, QuotaKeeper, Reads, Writes};
use crate::supervisor::Task;
use crate::uploads::Uploading;

/// The parts that compact for the sake of memory.
#[derive(Clone)]
pub(crate) struct MemoryParts {
    pub(super) core: Arc<Core>,
    pub(super) reads: Arc<Reads>,
    pub(super) quota: Arc<QuotaKeeper>,
    pub(super) writes: Arc<Writes>,
}

impl From<&Consensus> for MemoryParts {
    fn from(consensus: &Consensus) -> Self {
        let Consensus { core, reads, quota, writes, .. } = consensus.clone();
        Self { core, reads, quota, writes }
    }
}

/// The bound, and what a member remembers between two checks of it.
pub(crate) struct HistoryBound {
    pub(super) bytes: u64,
    uploads: Option<Uploading>,
    standbys: Standbys,
    futile: Option<Futile>,
    /// Size of the history above which writes wait for a compaction; `None` while changes are spared.
    ceiling: Option<u64>,
}

/// The position of each standby, and when this process first saw that report.
#[derive(Default)]
struct Standbys(BTreeMap<u64, (StandbyPosition, Instant)>);

impl Standbys {
    fn see(&mut self, positions: BTreeMap<u64, StandbyPosition>, now: Instant) {
        let first_seen = |(standby, position): (u64, StandbyPosition)| {
            let known = self.0.get(&standby).filter(|(known, _)| *known == position);
            (standby, known.copied().unwrap_or((position, now)))
        };
        self.0 = positions.into_iter().map(first_seen).collect();
    }

    /// Returns the revisions of the standbys that have reported recently.
    fn recent(&self, now: Instant) -> impl Iterator<Item = i64> {
        let recent = self.0.values().filter(move |(_, seen)| now < *seen + limits::STANDBY_REMEMBERED);
        recent.map(|(position, _)| position.revision)
    }
}

/// A survey that has found too little to free.
#[derive(Clone, Copy, Debug)]
struct Futile {
    /// The highest revision that could be compacted.
    highest: i64,
    /// Size of the history at which the pause ends early.
    history: u64,
    until: Instant,
}

impl Futile {
    fn holds(self, highest: i64, history: u64, now: Instant) -> bool {
        highest == self.highest || now < self.until && history < self.history
    }
}

/// Returns the highest revision at which to compact, if readers need the changes after each of `needed`. A reader that
/// compaction has overtaken starts again anyway. The others keep their last change, by which they recognize the history.
fn highest(needed: impl IntoIterator<Item = i64>, compacted: i64, revision: i64) -> i64 {
    needed.into_iter().filter(|after| *after >= compacted).map(|after| after - 1).fold(revision, i64::min)
}

impl HistoryBound {
    pub(super) fn new(bytes: u64, uploads: Option<Uploading>) -> Self {
        Self { bytes, uploads, standbys: Standbys::default(), futile: None, ceiling: None }
    }

    /// Returns the size of the history above which writes wait for the next compaction, if it has `history` bytes. It
    /// rises only for changes that are spared, because writers that outrun compaction would raise it in every round.
    pub(super) fn ceiling(&mut self, history: u64) -> u64 {
        let lowest = self.bytes.saturating_add(self.bytes / 4);
        let ceiling = history.saturating_add(self.bytes / 4).min(self.ceiling.unwrap_or(u64::MAX));
        *self.ceiling.insert(ceiling.max(lowest))
    }

    /// Notes the reports of the standbys. Call it often, because their age counts from the first sight.
    pub(super) fn look_at_standbys(&mut self, parts: &MemoryParts) {
        self.standbys.see(parts.core.machine().conditions().positions, Instant::now());
    }

    /// Returns the revision after which the backups need the changes; `None` if this member does not know.
    fn uploaded(&self, parts: &MemoryParts) -> Option<i64> {
        match &self.uploads {
            Some(uploads) if uploads.has_changes() => uploads.uploaded(),
            // The leader may have other settings.
            None if !parts.core.is_leader() && parts.core.machine().figures().timeline.is_some() => None,
            Some(_) | None => Some(i64::MAX),
        }
    }

    /// Returns the highest revision at which this member may compact; `None` if there is none.
    fn highest(&mut self, parts: &MemoryParts) -> Option<i64> {
        self.look_at_standbys(parts);
        // A lower level does not know its standbys.
        let figures = Some(parts.core.machine().figures()).filter(|now| now.level >= POSITIONS_LEVEL)?;
        let needed = self.standbys.recent(Instant::now()).chain([self.uploaded(parts)?]);
        Some(highest(needed, figures.compacted, figures.revision)).filter(|it| *it > figures.compacted.max(0))
    }

    /// Returns whether a survey may find something to free.
    pub(super) fn is_worth_a_survey(&mut self, parts: &MemoryParts) -> bool {
        let history = parts.core.machine().figures().history_index_bytes;
        self.highest(parts).is_some_and(|highest| {
            self.futile.is_none_or(|last| !last.holds(highest, history, Instant::now()))
        })
    }

    /// Compacts the oldest history until `kept` bytes are left, as far as it is not spared. Returns whether it has.
    pub(super) async fn compact(&mut self, parts: &MemoryParts, kept: u64) -> Result<bool, Error> {
        // A member that lags may not know the last compaction, or a new standby.
        parts.reads.barrier().await?;
        let (started, machine) = (Instant::now(), parts.core.machine());
        let history = machine.figures().history_index_bytes;
        parts.core.duty(Task::IndexMemory).begins_step(parts.core.slowest_pass());
        let Some(survey) = machine.survey(Measure::Memory).await? else { return Ok(false) };
        let Some(highest) = self.highest(parts).map(|it| it.min(survey.revision())) else {
            return Ok(false);
        };
        if history.saturating_sub(survey.freed_at(highest)) > self.bytes && highest < survey.revision() {
            self.ceiling = None;
        }
        let revision = survey
            .revision_that_frees(history.saturating_sub(kept).min(survey.freed_at(highest)))
            .filter(|revision| survey.freed_at(*revision) > self.bytes / 4);
        let Some(revision) = revision else {
            let pause = (started.elapsed() * limits::MEMORY_SURVEY_REST).max(limits::MEMORY_SURVEY_PAUSE);
            let history = history.saturating_add(self.bytes / 4);
            self.futile = Some(Futile { highest, history, until: Instant::now() + pause });
            return Ok(false);
        };
        self.futile = None;
        let request = Request::anonymous(Command::Compact(Compact { revision, physical: false }));
        match parts.writes.propose(request).await {
            Ok(_) => {
                tracing::info!(revision, history, bound = self.bytes, "compacted old history at its bound");
            }
            // Another member came first.
            Err(Error::Refused(Refusal::Compacted)) => {}
            Err(error) => return Err(error),
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_slowest_reader_that_can_continue_decides() {
        for (needed, expected) in
            [(vec![], 90), (vec![i64::MAX], 90), (vec![70, 50], 49), (vec![70, 9], 69), (vec![10], 9)]
        {
            assert_eq!(highest(needed.clone(), 10, 90), expected, "{needed:?}");
        }
    }

    #[test]
    fn a_standby_counts_for_an_hour_after_its_last_report() {
        let (mut standbys, began) = (Standbys::default(), Instant::now());
        for (minutes, reported, counts) in [(0, 1, true), (59, 1, true), (60, 1, false), (61, 2, true)] {
            let now = began + Duration::from_mins(minutes);
            standbys.see([(7, StandbyPosition { revision: 5, reported })].into(), now);
            assert_eq!(standbys.recent(now).next(), counts.then_some(5), "{minutes}");
        }
    }

    #[test]
    fn writers_that_outrun_compaction_do_not_raise_the_ceiling() {
        let mut bound = HistoryBound::new(100, None);
        let ceilings = [1_000, 1_100, 400, 90, 200, 300].map(|history| bound.ceiling(history));
        assert_eq!(ceilings, [1_025, 1_025, 425, 125, 125, 125]);
    }

    #[test]
    fn a_futile_survey_is_repeated_only_if_more_may_go() {
        let (now, second) = (Instant::now(), Duration::from_secs(1));
        let futile = Futile { highest: 5, history: 100, until: now + second };
        assert!(futile.holds(5, 999, now + second) && futile.holds(6, 99, now));
        assert!(!futile.holds(6, 100, now) && !futile.holds(6, 99, now + second));
    }
}
