//! The rules for a member's volume (`docs/design/space.md`). Pure. Sizes are in bytes.
//!
//! A round needs only sled's live items; the rest of its size in the reserve is for a start. A file is
//! emptied only if a thirty-second of it is dead and no reader holds a snapshot, unless compaction asks.
//!
//! A restore yields to other writes: while it runs, and for 10 s after, these are refused only below half of the
//! minimum free space.

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;

use std::collections::BTreeSet;

use tokio::time::Instant;

use crate::env::files::Space;
use crate::identity::NodeId;
use crate::limits::{self, Threshold};
use crate::raft::peers::majority::is_majority;
use crate::storage::engine::RoundCost;

/// Distance to the reserve below which the free space is checked more often, in bytes. A fast disk does not
/// write this much within `limits::DISK_LOOK_INTERVAL`.
const DISK_NEAR_BYTES: u64 = 2 << 30;
/// Free inodes below which a member is short. A round makes a few files and directories, and tmpfs takes an inode for
/// each link of a snapshot, of which a store at the default quota has about 32.
const DISK_INODES: u64 = 64;
/// Bytes of pages that the engine may write anew for the steps of compaction that it has buffered: a page for each of the
/// 8,000 deletions in a batch and an eighth.
const BUFFERED_REWRITE_BYTES: u64 = 36 << 20;

/// The settings that concern the volume.
#[derive(Clone, Copy, Debug)]
pub(in crate::raft) struct Settings {
    /// `--disk-reserve`. With 0, only a write that finds the volume full makes the member short.
    pub(in crate::raft) margin: u64,
    /// Size of one file of the log.
    pub(in crate::raft) segment: u64,
}

impl Settings {
    /// Returns what must stay free for the log on a volume of `total` bytes.
    pub(in crate::raft) fn floor(self, total: u64) -> u64 {
        self.margin.min(total / 8).saturating_add(2 * self.segment)
    }
}

/// One measurement of the volume, and of what the member has on it.
#[derive(Clone, Copy, Debug, Default)]
#[allow(clippy::struct_excessive_bools)] // They are independent observations.
pub(in crate::raft) struct Usage {
    /// The reserve file counts as free.
    pub(in crate::raft) space: Space,
    /// Length of the reserve file.
    pub(in crate::raft) reserve: u64,
    /// Whether a write has taken from the reserve file since it was last whole.
    pub(in crate::raft) is_drawn: bool,
    /// One copy of the store, with its values as they are stored.
    pub(in crate::raft) store: u64,
    /// Copies that are being made.
    pub(in crate::raft) copying: u64,
    /// What a new snapshot frees in the log and in the old one, and what the member can take back from readers.
    pub(in crate::raft) reclaimable: u64,
    pub(in crate::raft) cost: RoundCost,
    /// Used part of the log's newest segment.
    pub(in crate::raft) newest_segment: u64,
    /// All that was proposed before the measurement.
    pub(in crate::raft) proposed: u64,
    /// Whether snapshots share their files with the state.
    pub(in crate::raft) links: bool,
    /// Whether a reader holds a snapshot.
    pub(in crate::raft) is_held: bool,
    pub(in crate::raft) is_compacting: bool,
    pub(in crate::raft) keeps_log_for_peer: bool,
    /// Whether a restore takes space: an open one, or the content that it has replaced.
    pub(in crate::raft) has_other_content: bool,
    /// Whether a restore has waited for space since the last measurement.
    pub(in crate::raft) restore_waits: bool,
    /// Whether the member lags because it has refused a peer's snapshot for its size.
    pub(in crate::raft) has_refused_snapshot: bool,
}

/// What a volume is short of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Shortage {
    #[error("its volume is short of free bytes")]
    Bytes,
    #[error("its volume is short of free inodes")]
    Inodes,
    #[error("its volume has too few free bytes for the leader's snapshot")]
    Snapshot,
}

/// One step of reclaiming. It cuts the log, and replaces the snapshot or else empties a file of pages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::raft) struct Step {
    /// A new snapshot must free more than this.
    pub(in crate::raft) least_gain: u64,
    /// Readers lose a replaced snapshot that keeps more than this.
    pub(in crate::raft) most_held: u64,
    pub(in crate::raft) removes_index_copy: bool,
    pub(in crate::raft) moves_pages: bool,
}

/// What follows from a measurement.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Plan {
    pub(crate) shortage: Option<Shortage>,
    /// Free space with the reserve file, and that below which the member is short; `None` if the volume is not watched.
    pub(crate) watched: Option<(u64, u64)>,
    /// Whether writes could use up the space within the usual interval of the measurements.
    pub(in crate::raft) is_near: bool,
    /// [`Usage::proposed`], and how much more may be proposed before the next measurement.
    pub(in crate::raft) proposed: u64,
    pub(in crate::raft) write_limit: u64,
    /// Stored size of the largest content that can be restored beside the present one, after reclaiming.
    pub(in crate::raft) restorable: u64,
    /// What the log and the content of a restore can take now. Only the content may use the room for a copy.
    for_restore: u64,
    for_log: u64,
    /// Size of a segment of the log, and the unused part of the newest one.
    segment: u64,
    in_segment: u64,
    /// Number of successive measurements at which the volume was too small for an open restore.
    pub(in crate::raft) exhausted: u64,
    /// Length of the whole reserve file, and the parts of it that deletes and a peer's snapshot must leave.
    pub(in crate::raft) reserve: u64,
    pub(in crate::raft) round: u64,
    pub(in crate::raft) kept_from_snapshot: u64,
    /// The step that is due, and the one to take when compaction asks.
    pub(in crate::raft) step: Option<Step>,
    pub(in crate::raft) step_for_compaction: Step,
    /// Free space below which compaction works in rounds.
    pub(in crate::raft) rounds_below: u64,
    /// Time since which each measurement has found less than is needed.
    lacking_since: Option<Instant>,
    /// Time of the last measurement at which a restore took space.
    last_restore: Option<Instant>,
}

impl Plan {
    /// Returns the plan before the first measurement, for a reserve file of this length. Writes wait for the measurement.
    pub(in crate::raft) fn initial(reserve: u64) -> Self {
        Self { reserve, is_near: true, ..Self::default() }
    }

    /// Returns whether a restore may propose `bytes` after `staged` bytes of its content. The measurement may have missed
    /// the last piece of those in the log, and two batches in the engine. A segment takes all of its space at once.
    pub(in crate::raft) fn takes_piece(&self, bytes: u64, staged: u64) -> bool {
        let entries = bytes + staged.min(limits::RESTORE_PIECE_BYTES as u64);
        let unwritten = staged.min(2 * limits::ENGINE_WRITE_BYTES as u64);
        let log = entries.saturating_sub(self.in_segment).next_multiple_of(self.segment.max(1));
        log + entries + unwritten <= self.for_restore && (log == 0 || log + unwritten <= self.for_log)
    }

    /// Returns whether a segment is free beyond all that is needed. A copy of the key index stays, so it takes only that.
    pub(in crate::raft) fn has_surplus(&self) -> bool {
        self.for_log >= self.segment
    }
}

/// Returns the plan that follows from a measurement at `now`, and from the plan `before`.
pub(in crate::raft) fn plan(settings: Settings, usage: &Usage, before: &Plan, now: Instant) -> Plan {
    let Settings { margin, segment } = settings;
    let Space { free, free_inodes, .. } = if margin > 0 { usage.space } else { Space::UNKNOWN };
    let floor = settings.floor(usage.space.total);
    let copy = usage.store.saturating_sub(usage.copying);
    let needed = floor.saturating_add(copy.saturating_sub(usage.reclaimable));

    // The space that a restore has taken will return, so writes may use all but half of the floor meanwhile.
    let was_short = before.shortage.is_some();
    let last_restore = usage.has_other_content.then_some(now).or(before.last_restore);
    let lends = !was_short && last_restore.is_some_and(|at| now - at < limits::RESTORE_RECLAIM_PATIENCE);
    // Without the eighth, a store at the limit would switch back and forth with each compaction.
    let enough = |least: u64| if was_short { least.saturating_add(least / 8) } else { least };
    let least = if lends { floor / 2 } else { enough(needed) };
    let lacking_since = (free < needed.max(least)).then(|| before.lacking_since.unwrap_or(now));
    let has_lacked_for = |time| lacking_since.is_some_and(|since| now - since >= time);
    // Files that are renamed or removed during a measurement are missing in the usage, and still take space.
    let is_in_doubt =
        !was_short && (floor..least).contains(&free) && !has_lacked_for(limits::DISK_SHORT_PATIENCE);
    let shortage = [
        (free < least && !is_in_doubt, Shortage::Bytes),
        (free_inodes < enough(DISK_INODES), Shortage::Inodes),
        (usage.has_refused_snapshot, Shortage::Snapshot),
        (usage.is_drawn, Shortage::Bytes),
    ];
    let shortage = shortage.into_iter().find_map(|(holds, shortage)| holds.then_some(shortage));

    // A passing shortage is not worth moving pages.
    let is_pressed = usage.is_drawn
        || usage.restore_waits
        || usage.has_refused_snapshot
        || has_lacked_for(limits::DISK_LOOK_INTERVAL);
    let beside_copy = free.saturating_sub(floor).checked_sub(copy);
    // The log yields even if a peer needs it, once it takes the room of the copy or comes near the floor.
    let may_cut = beside_copy.is_none() || free / 2 < floor || !usage.keeps_log_for_peer;
    let is_tight = lacking_since.is_some() || may_cut && beside_copy < Some(usage.reclaimable);
    let most_held = if lacking_since.is_some() || beside_copy.is_none() { segment } else { u64::MAX };
    let gentle = Step { least_gain: 2 * segment, most_held, ..Step::default() };

    // A restore never takes from the reserve file.
    let restore_floor = floor.max(usage.reserve + 2 * segment);
    let in_reach = free.saturating_add(usage.reclaimable);
    let usable = if shortage.is_some() { 0 } else { free };
    let is_exhausted = usage.has_other_content && in_reach < restore_floor.saturating_add(copy);
    // Each byte goes to the log and to the state.
    let restorable = (in_reach.saturating_sub(floor) / 2).min(in_reach.saturating_sub(restore_floor));
    let credit = if shortage.is_some() { u64::MAX } else { free.saturating_sub(least) / 2 };
    let round = usage.cost.file + usage.cost.lists + segment;
    Plan {
        shortage,
        watched: (free < u64::MAX).then_some((free, least)),
        is_near: usage.is_drawn || free < needed.saturating_add(DISK_NEAR_BYTES),
        proposed: usage.proposed,
        write_limit: if is_in_doubt && shortage.is_none() {
            before.write_limit
        } else {
            usage.proposed.saturating_add(credit)
        },
        restorable: if shortage.is_some() { 0 } else { restorable },
        for_restore: usable.saturating_sub(restore_floor),
        for_log: usable.saturating_sub(restore_floor.max(needed)),
        segment,
        in_segment: segment.saturating_sub(usage.newest_segment),
        exhausted: if is_exhausted { before.exhausted + 1 } else { 0 },
        reserve: reserve_size(usage, segment, before.reserve),
        round,
        // A member that is not short has room for a copy above its floor, and must be able to use it.
        kept_from_snapshot: round.min(floor),
        step: if is_pressed {
            Some(firm_step(usage, segment, false))
        } else {
            (is_tight && !is_in_doubt).then_some(gentle)
        },
        step_for_compaction: firm_step(usage, segment, true),
        rounds_below: round + segment + usage.store.min(BUFFERED_REWRITE_BYTES),
        lacking_since,
        last_restore,
    }
}

/// Returns the step of a member that needs the space.
fn firm_step(usage: &Usage, segment: u64, is_for_compaction: bool) -> Step {
    let is_urgent = is_for_compaction || usage.is_drawn;
    Step {
        least_gain: if usage.links && (is_urgent || !usage.is_compacting) { 0 } else { 2 * segment },
        most_held: if is_urgent { segment / 8 } else { segment },
        removes_index_copy: true,
        // Otherwise compaction would write the moved pages once more, or a reader would lose its snapshot without need.
        moves_pages: is_for_compaction || !usage.is_compacting && !usage.is_held,
    }
}

/// Returns the room for the batches on their way. The engine's two batches must be written before a snapshot frees anything,
/// and with small segments they are the larger part.
fn batches(store: u64, segment: u64) -> u64 {
    store.min(2 * Threshold::EngineWriteBytes.get() as u64).max(segment / 4)
}

/// Returns the length of the whole reserve file, which is `present` so far.
///
/// It has one round of the engine, two segments of the log, and the batches. The reserve of a small volume, and that for a
/// file of unusual size, take only what the room for a copy leaves.
fn reserve_size(&Usage { cost, space, store, .. }: &Usage, segment: u64, present: u64) -> u64 {
    let beside_file = cost.lists + cost.slack + 2 * segment + batches(store, segment);
    let with_file = |file: u64| (file + beside_file).next_multiple_of(segment.div_ceil(8));
    let usual = with_file(cost.file.min(limits::PAGE_FILE_BYTES)).min(space.total / 4);
    let surplus = space.free.saturating_sub(store + limits::DISK_RESERVE_BYTES + 2 * segment);
    with_file(cost.file).min(usual.max(surplus).max(present))
}

/// Returns whether the store must not grow: a voter is `short`, and those of the rest that answer are no majority.
pub(in crate::raft) fn stops_writes(
    voters: &[BTreeSet<NodeId>],
    short: &BTreeSet<NodeId>,
    answers: impl Fn(NodeId) -> bool,
) -> bool {
    voters.iter().any(|set| !set.is_disjoint(short))
        && !is_majority(voters, |id| answers(id) && !short.contains(&id))
}
