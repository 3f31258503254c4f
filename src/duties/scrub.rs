//! The scrub: reads this member's state and snapshot slowly, again and again, so that damage is found while other members
//! are still sound (`docs/design/repair.md`).
//!
//! It alone decides that a running member is damaged. A backup or a snapshot that meets damage only wakes it. The member
//! goes on serving until a start can repair it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::volume::Volume;
use crate::env::run_blocking;
use crate::limits;
use crate::mvcc::State;
use crate::raft::fitness::Cause;
use crate::raft::snapshot::Scrubbed;
use crate::raft::{Consensus, Core, Leadership, Repairer, Writes};
use crate::supervisor::Task;

/// Least time before the next round while the state is damaged, and before the next attempt at its repair.
const SCRUB_PAUSE_DAMAGED: Duration = Duration::from_secs(5);
/// A pause is at least this many times as long as the round before it, so large stores are read less often.
const SCRUB_PAUSE_ROUNDS: u32 = 10;
/// File with the key at which an interrupted pass over the pages continues.
const FILE: &str = "scrub";

/// The parts that the scrub uses.
#[derive(Clone)]
pub(crate) struct ScrubParts {
    core: Arc<Core>,
    writes: Arc<Writes>,
    leadership: Arc<Leadership>,
    repairer: Arc<Repairer>,
}

impl From<&Consensus> for ScrubParts {
    fn from(consensus: &Consensus) -> Self {
        let Consensus { core, writes, leadership, repairer, .. } = consensus.clone();
        Self { core, writes, leadership, repairer }
    }
}

/// Why a round has ended early.
#[derive(Debug)]
enum Finding {
    /// The state is damaged.
    State(String),
    /// The snapshot is damaged, and the state is sound.
    Snapshot(String),
    /// Nothing is known.
    Unknown(String),
}

/// Returns the time until the next round, after one that `took` so long.
fn pause(took: Duration, is_damaged: bool) -> Duration {
    let least = if is_damaged { SCRUB_PAUSE_DAMAGED } else { limits::SCRUB_PAUSE };
    least.max(took.saturating_mul(SCRUB_PAUSE_ROUNDS))
}

/// Runs rounds until consensus ends, or until this member stops for a repair.
pub(super) async fn run(parts: ScrubParts, volume: Volume) {
    let (machine, metrics) = (parts.core.machine(), &parts.core.metrics().damage);
    let (duty, mut took) = (parts.core.duty(Task::Scrub), Duration::ZERO);
    duty.rests(limits::SCRUB_PAUSE);
    // The metrics of an embedded member outlive the restart that has repaired it.
    metrics.damaged.set(machine.is_damaged().into());
    loop {
        let is_urgent = tokio::select! {
            () = tokio::time::sleep(pause(took, machine.is_damaged())) => machine.is_damaged(),
            () = machine.wait_suspected() => true,
        };
        duty.progressed();
        let (started, removed) = (Instant::now(), machine.with_state(State::physically_compacted));
        match (Round { parts: &parts, volume: &volume, is_urgent }).run().await {
            Ok(()) => {
                metrics.scrub_rounds.inc();
                note_sound(&parts);
            }
            Err(Finding::Snapshot(reason)) => {
                note_sound(&parts);
                metrics.found.inc();
                drop(parts.writes.tell(&format!("the snapshot is damaged, and is made anew: {reason}")));
            }
            Err(Finding::State(reason)) => {
                if report_and_repair(&parts, &reason, removed).await {
                    return;
                }
            }
            Err(Finding::Unknown(reason)) => {
                tracing::warn!(reason, "the state could not be verified");
                duty.failed(&reason);
                took = Duration::ZERO;
                continue;
            }
        }
        // A paced round takes long, and a repair must not wait ten times as long.
        took = if machine.is_damaged() && !is_urgent { Duration::ZERO } else { started.elapsed() };
        duty.succeeded(pause(took, machine.is_damaged()));
    }
}

fn note_sound(parts: &ScrubParts) {
    parts.core.metrics().damage.damaged.set(0);
    if parts.core.machine().set_damaged(false) {
        tracing::info!("the state is sound again");
        drop(parts.writes.tell("the state is sound again"));
    }
}

/// Reports damage once, and stops this member if its next start can repair it. Returns whether it stops.
/// `removed` is the revision up to which compaction had removed records when the round began.
async fn report_and_repair(parts: &ScrubParts, reason: &str, removed: i64) -> bool {
    let (machine, metrics) = (parts.core.machine(), &parts.core.metrics().damage);
    if !machine.set_damaged(true) {
        metrics.found.inc();
        metrics.damaged.set(1);
        tracing::error!(
            reason,
            "the state is damaged; this member restarts for a repair when there is a sound copy. Without another \
             member, see `setstone snapshot save --salvage`"
        );
        let stored = parts.writes.tell(&format!("the state is damaged: {reason}"));
        // A stop would lose the event.
        let _ = tokio::time::timeout(limits::REQUEST_TIMEOUT, stored).await;
    }
    // Compaction may remove the damaged records, or has just done so.
    let is_compacting = removed < machine.with_state(State::compacted) && !machine.is_compaction_stuck();
    let has_source = !is_compacting && parts.repairer.has_sound_source().await;
    let repairs = has_source && parts.repairer.take_repair_turn(limits::REQUEST_TIMEOUT).await;
    // The stop of a failed member is too hurried for a hand-over. And a leader that cannot send its snapshot gets no
    // turn while the member that needs it is away.
    if repairs || has_source && parts.core.snapshots().is_damaged() {
        parts.leadership.step_down(Cause::DamagedState, None).await;
    }
    if repairs {
        tracing::warn!("stopping for a repair of the damaged state");
        machine.mark_damaged();
    }
    repairs
}

/// One pass over the pages, the digest of the content, and the snapshot.
struct Round<'a> {
    parts: &'a ScrubParts,
    volume: &'a Volume,
    /// Whether it reads as fast as it can.
    is_urgent: bool,
}

impl Round<'_> {
    async fn run(mut self) -> Result<(), Finding> {
        self.pages().await?;
        self.digest().await?;
        self.snapshot().await
    }

    async fn pages(&mut self) -> Result<(), Finding> {
        // Otherwise a member that restarts often would never reach the last pages of a large store.
        let saved = if self.is_urgent { None } else { self.volume.load(FILE).await };
        let first = Bytes::from(saved.unwrap_or_default());
        let (mut is_saved, mut next, mut since) = (!first.is_empty(), Some(first), Instant::now());
        while let Some(from) = next {
            if !self.is_urgent && since.elapsed() >= limits::SCRUB_SAVE_INTERVAL {
                // The pass continues even on a full volume.
                let _ = self.volume.save(FILE, &from).await;
                (is_saved, since) = (true, Instant::now());
            }
            let machine = self.parts.core.machine().clone();
            let step = self.blocking(move || machine.verify_pages(&from)).await?;
            next = step.map_err(|error| {
                let finding = if error.is_damaged_page() { Finding::State } else { Finding::Unknown };
                finding(error.to_string())
            })?;
            self.rest(limits::SCRUB_STEP_BYTES).await;
        }
        if is_saved {
            let _ = self.volume.save(FILE, &[]).await;
        }
        Ok(())
    }

    async fn digest(&mut self) -> Result<(), Finding> {
        loop {
            let machine = self.parts.core.machine().clone();
            let step = self.blocking(move || machine.verify_step()).await?;
            let step = step.map_err(|error| Finding::State(error.to_string()))?;
            if step.is_complete {
                return Ok(());
            }
            if step.bytes == 0 {
                // A snapshot is being installed.
                tokio::time::sleep(limits::HEARTBEAT).await;
            }
            self.rest(step.bytes).await;
        }
    }

    async fn snapshot(&mut self) -> Result<(), Finding> {
        let mut scrubbed = Scrubbed::default();
        while !self.parts.core.snapshots().is_damaged() {
            let store = self.parts.core.snapshots().clone();
            let more;
            let step = move || (store.scrub_step(&mut scrubbed, limits::SCRUB_STEP_BYTES), scrubbed);
            (more, scrubbed) = self.blocking(step).await?;
            if !more.map_err(|error| Finding::Snapshot(error.to_string()))? {
                break;
            }
            self.rest(limits::SCRUB_STEP_BYTES).await;
        }
        Ok(())
    }

    async fn blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Finding> {
        let done = run_blocking(&**self.parts.core.snapshots().tasks(), job).await;
        done.map_err(|error| Finding::Unknown(error.to_string()))
    }

    /// Waits as long as `bytes` take at the scrub's rate.
    async fn rest(&mut self, bytes: u64) {
        self.parts.core.duty(Task::Scrub).progressed();
        if self.is_urgent {
            return;
        }
        let time = Duration::from_micros(bytes.saturating_mul(1_000_000) / limits::SCRUB_BYTES_PER_SECOND);
        let machine = self.parts.core.machine();
        if tokio::time::timeout(time, machine.wait_suspected()).await.is_ok() {
            // The damage may lie behind this round, so another one follows it.
            machine.suspect_damage();
            self.is_urgent = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_store_is_read_for_a_tenth_of_the_time_at_most() {
        let minutes = Duration::from_mins;
        assert_eq!(pause(Duration::ZERO, false), minutes(1));
        assert_eq!(pause(Duration::ZERO, true), Duration::from_secs(5));
        assert_eq!(pause(minutes(25), false), minutes(250));
        assert_eq!(pause(minutes(1), true), minutes(10));
    }
}
