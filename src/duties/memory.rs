//! Compacts old history before the indexes outgrow this member's memory, with `--compact-near-quota`
//! (docs/design/quota.md). A short-lived key takes more memory than quota.
//!
//! Above 31/32 of the limit of the indexes, writes that grow the store wait for the compaction.

use tokio::time::{Instant, sleep, timeout};

use super::history::HistoryBound;
use super::history::MemoryParts;
use crate::error::Error;
use crate::limits;
use crate::mvcc::Measure;
use crate::mvcc::command::{Command, Compact, Request};
use crate::supervisor::Task;

/// Returns the size of the indexes, or of their history, at which a member surveys it. A follower begins later, so that it seldom acts
/// unless it has less memory than the leader.
fn threshold(room: u64, leads: bool) -> u64 {
    room - room / if leads { 8 } else { 16 }
}

/// Returns the size of the indexes above which writes wait for a compaction. It is below the room, so that a member that
/// copes reports no problem.
fn write_limit(room: u64) -> u64 {
    room - room / 32
}

/// Returns the bytes that a compaction should free, if `live` of the `used` ones cannot be freed. History keeps half of
/// its room. No history is given up for less than a quarter of the used memory.
fn to_free(room: u64, used: u64, live: u64) -> Option<u64> {
    let (history, kept) = (used.saturating_sub(live), threshold(room, true).saturating_sub(live) / 2);
    (history >= used / 4).then(|| history.saturating_sub(kept).max(used / 4))
}

/// A survey that has found too little to free.
#[derive(Clone, Copy, Debug)]
struct Futile {
    revision: i64,
    used: u64,
    /// Time after which any write may have changed the result: deletions hardly change the size.
    until: Instant,
}

impl Futile {
    fn holds(self, revision: i64, used: u64, now: Instant) -> bool {
        used.abs_diff(self.used) <= self.used / 16 && (revision == self.revision || now < self.until)
    }
}

/// Watches the size of the indexes until consensus ends.
pub(crate) async fn run(parts: MemoryParts, mut bound: Option<HistoryBound>) {
    let (mut applied, mut futile) = (parts.core.machine().watch_applied(), None);
    let duty = parts.core.duty(Task::IndexMemory);
    loop {
        let mut checked = check(&parts, &mut futile).await;
        parts.quota.room().headroom.set_index_limit(None);
        if let Some(bound) = bound.as_mut().filter(|_| checked.is_ok()) {
            checked = check_history(&parts, bound).await;
            parts.quota.room().headroom.set_index_limit(None);
        }
        duty.ended(&checked, limits::QUOTA_CHECK_INTERVAL);
        if let Err(error) = checked {
            tracing::debug!(%error, "no memory was freed; this will be retried");
            sleep(limits::QUOTA_CHECK_INTERVAL).await;
        }
        sleep(limits::QUOTA_CHECK_PAUSE).await;
        // The room can shrink without a write.
        let _ = timeout(limits::QUOTA_CHECK_INTERVAL, applied.changed()).await;
    }
}

async fn check(parts: &MemoryParts, futile: &mut Option<Futile>) -> Result<(), Error> {
    let machine = parts.core.machine();
    let (figures, Some(room)) = (machine.figures(), machine.index_room()) else { return Ok(()) };
    let threshold = threshold(room, parts.core.is_leader());
    if figures.index_bytes < threshold {
        *futile = None;
        return Ok(());
    }
    if !machine.may_make_room()
        || futile.is_some_and(|last| last.holds(figures.revision, figures.index_bytes, Instant::now()))
    {
        return Ok(());
    }
    let slow_writes = || parts.quota.room().headroom.set_index_limit(Some(write_limit(room)));
    if futile.is_none() {
        slow_writes();
    }
    if figures.is_compacting() {
        finish_compaction(parts).await;
        return Ok(());
    }
    // A member that lags may not know the last compaction, and one that is cut off would survey in vain.
    parts.reads.barrier().await?;
    let started = Instant::now();
    parts.core.duty(Task::IndexMemory).begins_step(parts.core.slowest_pass());
    let survey = machine.survey(Measure::Memory).await?;
    let Some(survey) = survey.filter(|survey| survey.used() >= threshold) else { return Ok(()) };
    let (used, live) = (survey.used(), survey.live());
    let Some(revision) = to_free(room, used, live).and_then(|bytes| survey.revision_that_frees(bytes)) else {
        let pause = (started.elapsed() * limits::MEMORY_SURVEY_REST).max(limits::MEMORY_SURVEY_PAUSE);
        *futile = Some(Futile { revision: survey.revision(), used, until: Instant::now() + pause });
        return Ok(());
    };
    *futile = None;
    slow_writes();
    parts.writes.propose(Request::anonymous(Command::Compact(Compact { revision, physical: false }))).await?;
    tracing::info!(revision, used, live, room, "compacted old history to free memory");
    finish_compaction(parts).await;
    Ok(())
}

async fn check_history(parts: &MemoryParts, bound: &mut HistoryBound) -> Result<(), Error> {
    let (machine, figures) = (parts.core.machine(), parts.core.machine().figures());
    bound.look_at_standbys(parts);
    if figures.history_index_bytes < threshold(bound.bytes, parts.core.is_leader())
        || !machine.may_make_room()
    {
        return Ok(());
    }
    if !figures.is_compacting() && !bound.is_worth_a_survey(parts) {
        return Ok(());
    }
    // Compaction makes no pauses while there is a limit. Writes wait only if they outrun it by far, or fill the room.
    let of_room = machine.index_room().map(write_limit).filter(|limit| *limit > figures.index_bytes);
    let live = figures.index_bytes.saturating_sub(figures.history_index_bytes);
    let limit =
        live.saturating_add(bound.ceiling(figures.history_index_bytes)).min(of_room.unwrap_or(u64::MAX));
    parts.quota.room().headroom.set_index_limit(Some(limit));
    if figures.is_compacting() || bound.compact(parts, threshold(bound.bytes, true) / 2).await? {
        finish_compaction(parts).await;
    }
    Ok(())
}

/// Waits until the compacted records are removed.
async fn finish_compaction(parts: &MemoryParts) {
    let (machine, deadline) = (parts.core.machine(), Instant::now() + limits::QUOTA_WAIT);
    while machine.figures().is_compacting() && Instant::now() < deadline {
        // It may have paused for a snapshot or a read.
        machine.resume_compaction();
        sleep(limits::QUOTA_CHECK_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_goes_only_if_that_frees_much() {
        for (used, live, freed) in [
            (700, 0, Some(350)),
            (700, 500, Some(175)),
            (700, 526, None),
            (2_000, 1_501, None),
            (2_000, 1_000, Some(1_000)),
        ] {
            assert_eq!(to_free(800, used, live), freed, "{live} of {used}");
        }
    }
}
