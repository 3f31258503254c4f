//! Periodic tasks of every member for its own log and state: snapshots, cutting the log, physical compaction,
//! the cache of pairs, and the metrics of former peers.

use std::time::Duration;

use openraft::LogIdOptionExt;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, MissedTickBehavior};

use super::compaction_pace::{self, CompactionPace};
use super::handle::Consensus;
use super::machine::{MachineError, When, damaged_store};
use super::membership::change::heard_within;
use super::reclaiming::CompactionRounds;
use super::snapshot;
use crate::config::Tuning;
use crate::env::{heap, run_blocking};
use crate::error::Error;
use crate::identity::{NodeId, is_same_or_older};
use crate::limits;
use crate::supervisor::{Rounds, Task};

/// Time between two checks of the log's size.
const LOG_SIZE_INTERVAL: Duration = Duration::from_millis(500);
/// Time between two checks for a snapshot that a caller waits for.
const SNAPSHOT_INTERVAL: Duration = Duration::from_millis(20);
/// Time between two checks of the cache of pairs.
pub(super) const CACHE_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two checks whether the key index should be copied.
const INDEX_INTERVAL: Duration = Duration::from_secs(5);
/// Longest time until the next attempt after a snapshot found the disk full or met damage, or the key index could not be copied.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(30);
/// Time between two removals of the metrics of former peers.
pub(super) const FORMER_PEERS_INTERVAL: Duration = Duration::from_secs(10);
/// Time until the next attempt after compaction had to wait for a snapshot, or for space.
const COMPACTION_INTERVAL: Duration = Duration::from_secs(1);

/// Makes a snapshot when the log after the previous one has outgrown both `log_bytes_before_snapshot` and
/// what that snapshot has cost. The first counts raw values, so that compression does not prolong a replay. Also replaces a damaged snapshot, one that wastes space,
/// and one that lacks [old writes](super::migrations).
///
/// Only this task cuts the log, and `reclaiming` does when the volume is nearly full. openraft could do it
/// after each snapshot, but it reports a bug if it is to cut less than what already waits to be cut.
pub(super) async fn watch_log_size(consensus: Consensus, tuning: Tuning) {
    let mut ticks = tokio::time::interval(LOG_SIZE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut tried, mut pause) = (Instant::now(), Duration::ZERO);
    let (mut newest, mut saved_before) = (consensus.snapshots().newest_index(), 0);
    let (duty, mut was_due) = (consensus.duty(Task::Snapshots), false);
    loop {
        ticks.tick().await;
        consensus.snapshots().remove_unheld().await;
        let old = consensus.last_old_write().await;
        let saved = consensus.machine().saved_in_log();
        if std::mem::replace(&mut newest, consensus.snapshots().newest_index()) != newest {
            (saved_before, was_due) = (saved, false);
            duty.succeeded(LOG_SIZE_INTERVAL);
        }
        // Old writes are kept for no peer, but a repair may have no other source.
        let is_sound = !consensus.snapshots().is_damaged() && !consensus.machine().is_damaged();
        let replaced = old.filter(|_| is_sound && old <= newest);
        if let Some(upto) = consensus.last_needless_entry(&tuning).max(replaced) {
            consensus.cut_log(upto).await;
        }
        let stored = consensus.log().bytes_from(newest.map_or(0, |newest| newest + 1));
        let outgrown = stored + (saved - saved_before) > tuning.log_bytes_before_snapshot
            && stored > consensus.snapshots().worth_of_log();
        let must_go = consensus.snapshots().is_damaged() || consensus.snapshot_wastes_space(&tuning);
        let is_due = must_go || ((outgrown || old > newest) && consensus.has_newer_than_snapshot());
        if !consensus.snapshots().has_failed() {
            pause = Duration::ZERO;
        }
        let is_due = is_due && !consensus.machine().is_damaged();
        if !is_due {
            duty.rests(LOG_SIZE_INTERVAL);
        } else if !was_due {
            duty.begins_step(consensus.slowest_pass());
        } else if consensus.snapshots().has_failed() {
            duty.failed(&"the volume has no room for a snapshot, or the state is damaged");
        }
        was_due = is_due;
        if is_due && tried.elapsed() >= pause {
            if !consensus.make_snapshot().await {
                return;
            }
            // The result comes later. The log grows during a pause, so a short failure gets a short one.
            (tried, pause) = (Instant::now(), (2 * pause).clamp(LOG_SIZE_INTERVAL, FULL_DISK_INTERVAL));
        }
    }
}

/// A peer, and the first entry that it lacks.
struct Lacking {
    id: NodeId,
    entry: u64,
    is_voter: bool,
    answers: bool,
}

impl Consensus {
    /// Returns the entry up to which the log should be cut.
    ///
    /// A complete log stays until it is due for its first snapshot, even if a backup has made one earlier. A snapshot
    /// shares its pages with the state, so only the log can repair them without a peer.
    ///
    /// The last `log_entries_kept` entries of the snapshot stay. They take no more bytes than lie between two
    /// snapshots, because entries can be large.
    ///
    /// A leader also keeps what a peer lacks while that makes progress. Otherwise a peer that receives one snapshot while the leader makes the next
    /// would need that one too, and so on. For a learner, `volume` sets the bound. A voter is served better by a
    /// snapshot once the log has twice its size, beyond what its last transfer made it miss. On a volume that is not watched,
    /// twice the size is the bound for all peers.
    pub(super) fn last_needless_entry(&self, tuning: &Tuning) -> Option<u64> {
        let (log, newest) = (self.log(), self.snapshots().newest_index()?);
        let raw_bytes = log.bytes_from(0) + self.machine().saved_in_log();
        if log.purged().is_none() && raw_bytes <= tuning.log_bytes_before_snapshot {
            return None;
        }
        let most = tuning.log_bytes_before_snapshot.max(self.snapshots().worth_of_log());
        let old = newest.checked_sub(tuning.log_entries_kept).max(log.excess(newest, most));
        let bound = most.max(self.snapshots().bytes()).saturating_mul(2);
        let is_watched = self.free_space().plan().watched.is_some();
        let needless = |peer: Lacking| {
            // A peer that keeps pace lacks what is on its way to it, however small the snapshots are.
            let bound = bound.max(if peer.answers { limits::PEER_STREAM_WINDOW.into() } else { 0 });
            let missed = self.snapshots().backlogs.note(peer.id, peer.entry, log.bytes_from(peer.entry));
            let bound = match (is_watched, peer.is_voter) {
                (false, _) => bound,
                (true, true) => bound.saturating_add(missed),
                (true, false) => u64::MAX,
            };
            peer.entry.checked_sub(1).max(log.last().and_then(|last| log.excess(last.index, bound)))
        };
        self.first_entries_that_peers_lack().into_iter().map(needless).fold(old, Ord::min)
    }

    /// Returns the index of the last [old write](super::migrations), which a snapshot must replace.
    pub(super) async fn last_old_write(&self) -> Option<u64> {
        self.inner.peer_state.old_writes.last(self.log(), self.machine(), &**self.snapshots().tasks()).await
    }

    /// Whether [`Self::cut_all_of_log`] would make a peer need a snapshot.
    pub(crate) fn keeps_log_for_peer(&self) -> bool {
        let peers = self.first_entries_that_peers_lack();
        peers.iter().any(|peer| Some(peer.entry) <= self.snapshots().newest_index())
    }

    /// Returns that entry for each peer that will continue with it; nothing if this member does not lead. A silent peer
    /// counts for as long as it may need to load the snapshot.
    fn first_entries_that_peers_lack(&self) -> Vec<Lacking> {
        let pass = snapshot::slowest_pass(self.snapshots().bytes());
        // Read first: a transfer notes the position of its peer before it ends.
        let mut lacking = self.snapshots().receivers();
        let (state, last) = (&self.inner.peer_state, self.log().last().map(|id| id.index));
        let cut = self.log().purged().map(|id| id.index).max(*state.cut.borrow());
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let matched = |id| metrics.replication.as_ref()?.get(&id).map(LogIdOptionExt::next_index);
        // A peer that has all entries is not stuck, however long it has had them.
        state.positions.retain(|id| matched(id).is_some_and(|lacked| Some(lacked) <= last));
        let heard = heard_within(&metrics, self.inner.liveness.longest_timeout() + pass);
        lacking.extend(heard.filter(|id| *id != self.id()).filter_map(|id| {
            let (lacked, since) = state.positions.note(id, matched(id)?);
            (since < limits::HOLD_PATIENCE + pass).then_some((id, lacked))
        }));
        let is_voter = |id| metrics.membership_config.voter_ids().any(|voter| voter == id);
        // The log is of no use to a peer that lacks an entry before its beginning.
        let served = lacking.into_iter().filter(|(id, lacked)| matched(*id).is_some() && Some(*lacked) > cut);
        let answers = |id| self.inner.liveness.answers(&metrics, id);
        served
            .map(|(id, entry)| Lacking { id, entry, is_voter: is_voter(id), answers: answers(id) })
            .collect()
    }

    /// Whether this member has applied an entry since its newest snapshot.
    pub(crate) fn has_newer_than_snapshot(&self) -> bool {
        self.machine().applied().map(|id| id.index) > self.snapshots().newest_index()
    }

    /// Whether the newest snapshot keeps space that a defragmentation or a large compaction has freed in the state, or
    /// is a copy of what it could share with the state.
    fn snapshot_wastes_space(&self, tuning: &Tuning) -> bool {
        let snapshots = self.snapshots();
        if !snapshots.is_linked() {
            return self.links_snapshots() && snapshots.bytes() > tuning.log_segment_bytes;
        }
        let size = || self.machine().engine().size_on_disk().unwrap_or(u64::MAX);
        let most = || tuning.log_bytes_before_snapshot.saturating_add(size().saturating_mul(2));
        snapshots.predates_defragmentation() || snapshots.bytes() > most()
    }

    /// Whether a pass that began for the compaction at `revision` may pause. It may not if the next compaction has
    /// overtaken it, if a client or a repair waits for it, or if the member needs what it frees.
    fn compaction_has_time(&self, revision: i64) -> bool {
        let figures = self.machine().figures();
        figures.is_compacting()
            && figures.compacted == revision
            && !self.machine().is_compaction_hurried(revision)
            && !self.machine().is_damaged()
            && !self.is_short_of_room()
    }

    /// Whether the next snapshot shares files with the state, and so takes next to no space.
    pub(crate) fn links_snapshots(&self) -> bool {
        self.snapshots().links()
    }

    /// Asks openraft for a snapshot; it makes one at a time. Returns false if openraft has ended.
    pub(crate) async fn make_snapshot(&self) -> bool {
        self.raft().trigger().snapshot().await.is_ok()
    }

    /// Asks for a snapshot until `find` has a result. Returns `None` if the volume has no room for one.
    ///
    /// # Errors
    /// Fails if the state is damaged, or openraft has ended.
    pub(super) async fn make_snapshot_until<T>(
        &self,
        find: impl Fn() -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let (store, machine) = (self.snapshots(), self.machine());
        let failures = store.failures();
        loop {
            if machine.is_damaged() {
                return Err(damaged_store("it waits for a repair"));
            }
            if let Some(found) = find() {
                return Ok(Some(found));
            }
            if store.failures() != failures {
                return if store.lacks_room() {
                    Ok(None)
                } else {
                    Err(damaged_store("a snapshot has met damage; the member's log names it"))
                };
            }
            if !machine.ask_to_unpin() && !self.make_snapshot().await {
                return Err(Error::Stopped);
            }
            // openraft ignores a request while it makes a snapshot, and announces none that ends with the same entry.
            tokio::time::sleep(SNAPSHOT_INTERVAL).await;
        }
    }

    /// Cuts the log behind the newest snapshot, including the entries for followers that lag. Those get the
    /// snapshot instead.
    pub(super) async fn cut_all_of_log(&self) {
        if let Some(newest) = self.snapshots().newest_index() {
            self.cut_log(newest).await;
        }
    }

    /// Cuts the log up to an entry in the newest snapshot, and ends the streams to the peers that still need it. openraft
    /// would postpone the whole cut for them, for ever if they cannot keep up.
    pub(super) async fn cut_log(&self, upto: u64) {
        // openraft learns of a new snapshot a little later, and silently cuts no further than the one that it knows. Streams
        // that ended for more than that would begin at the same entry, again and again.
        let Some(known) = self.raft().metrics().borrow_watched().snapshot.map(|id| id.index) else { return };
        let (cut, upto) = (&self.inner.peer_state.cut, upto.min(known));
        // Fails only if openraft has ended.
        if Some(upto) > self.log().purged().map(|id| id.index)
            && self.raft().trigger().purge_log(upto).await.is_ok()
        {
            cut.send_modify(|cut| *cut = Some(upto).max(*cut));
        }
    }
}

/// Copies the key index now and then, so that a start after a kill is short.
pub(super) async fn copy_index(consensus: Consensus) {
    let duty = consensus.duty(Task::IndexCopy);
    let mut ticks = tokio::time::interval(INDEX_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let machine = consensus.machine();
        if !machine.is_index_copy_due(When::Serving) {
            duty.rests(INDEX_INTERVAL);
            continue;
        }
        duty.begins_step(consensus.slowest_pass());
        let copied = machine
            .copy_index_slowly(&**consensus.snapshots().tasks(), || {
                consensus.free_space().plan().has_surplus()
            })
            .await;
        machine.resume_compaction();
        match copied {
            // A restore has replaced the content, which gets a copy of its own.
            Ok(()) | Err(MachineError::Torn) => duty.succeeded(INDEX_INTERVAL),
            Err(error) => {
                duty.failed(&error);
                tracing::info!(%error, "the key index was not copied; a start after a kill takes longer");
                // The usual cause is a full disk, and no event announces that it has room again.
                tokio::time::sleep(FULL_DISK_INTERVAL).await;
            }
        }
    }
}

/// Fits the cache of pairs to the budget, and removes it when it is idle. Returns what the indexes free to the system.
pub(super) async fn trim_cache(consensus: Consensus, rounds: Rounds) {
    let mut indexes = heap::Shrinking::default();
    loop {
        // No event announces that ranges have stopped, and the budget changes with every call.
        rounds.wait().await;
        let (machine, tasks) = (consensus.machine().clone(), &**consensus.snapshots().tasks());
        // These calls fail only if the member stops.
        let has_freed_much = indexes.has_freed_much(machine.figures().index_bytes);
        if machine.has_pair_cache() {
            let _ = run_blocking(tasks, move || machine.trim_pair_cache()).await;
        }
        if has_freed_much {
            let _ = run_blocking(tasks, heap::release_free).await;
        }
        rounds.duty.succeeded(CACHE_INTERVAL);
    }
}

/// Removes compacted records and replaced contents from the engine in bounded steps. Writes can run between two
/// steps, and earn pauses.
pub(super) async fn compact(consensus: Consensus, mut rounds: CompactionRounds) {
    let (duty, mut is_blocked) = (consensus.duty(Task::Compaction), false);
    let mut ticks = tokio::time::interval(COMPACTION_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let mut pace = CompactionPace::new(consensus.machine().figures().revision);
        tokio::select! {
            _ = ticks.tick() => {}
            () = consensus.machine().wait_to_compact() => {}
        }
        let (metrics, started, mut has_removed) = (&consensus.metrics().store, Instant::now(), false);
        let (target, mut has_time) = (consensus.machine().figures().compacted, true);
        loop {
            if !rounds.prepare_step(&consensus).await {
                if !is_blocked {
                    tracing::warn!("compaction waits for free space on the volume");
                }
                break;
            }
            consensus.machine().wait_idle().await;
            consensus.machine().engine().wait_for_spare_room().await;
            let step = Instant::now();
            match consensus.machine().compaction_step() {
                Ok(true) => {
                    (has_removed, is_blocked) = (true, false);
                    duty.succeeded(Duration::ZERO);
                    metrics.compaction_step_millis.observe(millis(step));
                    has_time = has_time && consensus.compaction_has_time(target);
                    if has_time && pace.note_step(step.elapsed(), consensus.machine().figures().revision) {
                        // Leaves the lock of the state and the processor to the writes.
                        tokio::time::sleep(compaction_pace::PAUSE).await;
                    } else {
                        tokio::task::yield_now().await;
                    }
                }
                Ok(false) => break,
                Err(error @ MachineError::Unreadable) => {
                    duty.failed(&error);
                    tracing::warn!("compaction has met damage, and waits for the repair");
                    // The scrub stops this member in its turn. Without a sound copy, a later compaction may succeed.
                    tokio::time::sleep(limits::SCRUB_PAUSE).await;
                }
                Err(error) => {
                    tracing::error!(%error, "the state could not be compacted; the store grows until a restart");
                    duty.failed(&error);
                    return;
                }
            }
        }
        if has_removed {
            let seconds = consensus.inner.clock.unix_millis() / 1000;
            metrics.last_compaction.set(i64::try_from(seconds).unwrap_or(i64::MAX));
            metrics.compaction_millis.observe(millis(started));
        }
        let was_blocked = std::mem::replace(&mut is_blocked, consensus.machine().figures().is_compacting());
        if !is_blocked {
            duty.rests(COMPACTION_INTERVAL);
        } else if !was_blocked {
            duty.begins_step(limits::COMPACTION_BLOCKED);
        }
        if consensus.machine().has_space_to_return() {
            duty.begins_step(consensus.slowest_pass());
            if let Err(error) = consensus.defragment_engine().await {
                tracing::warn!(%error, "the space of the replaced content was not returned; run `setstone defrag`");
            }
            consensus.machine().note_space_returned();
        }
    }
}

fn millis(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1000.0
}

/// Removes the metrics of former peers. It repeats, because a late message brings them back.
pub(super) async fn forget_former_peers(consensus: Consensus, rounds: Rounds) {
    loop {
        rounds.wait().await;
        let (members, removed) = (consensus.membership().unwrap_or_default().ids(), consensus.removed());
        // A peer that is merely unknown may have joined while this member lagged.
        consensus.metrics().forget_peers(|id| {
            let peer = NodeId(id);
            !members.contains(&peer) && members.union(&removed).any(|other| is_same_or_older(peer, *other))
        });
        rounds.duty.succeeded(FORMER_PEERS_INTERVAL);
    }
}
