//! [`LogKeeper`]: when a member makes a snapshot, and how far it cuts its log.
//!
//! A leader gives up the entries that a peer lacks if the peer holds no snapshot and is silent for 4.8 s plus a second
//! for each 16 MiB of the snapshot, or takes no entry for as long as an idle hold lasts. It also does so if the log
//! takes the room for a copy of the store, less than twice the minimum free space is left, or a restore waits for
//! space.
//!
//! A new snapshot verifies all pages, and not only the new ones, in a store of up to 64 MiB, or to replace a damaged
//! one. If its sync fails, the state is not trusted again.

use std::sync::Arc;
use std::time::Duration;

use openraft::LogIdOptionExt;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, MissedTickBehavior};

use super::core::Core;
use super::machine::damaged_store;
use super::peers::Peers;
use super::peers::liveness::heard_within;
use super::snapshot;
use super::space::free_space::FreeSpace;
use crate::config::Tuning;
use crate::error::Error;
use crate::identity::NodeId;
use crate::limits;
use crate::supervisor::Task;

/// Time between two checks of the log's size.
const LOG_SIZE_INTERVAL: Duration = Duration::from_millis(500);
/// Time between two checks for a snapshot that a caller waits for.
const SNAPSHOT_INTERVAL: Duration = Duration::from_millis(20);
/// Longest time until the next attempt after a snapshot found the disk full or met damage.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(30);
/// The snapshots of a member, and the length of its log.
pub(crate) struct LogKeeper {
    core: Arc<Core>,
    peers: Arc<Peers>,
    free_space: Arc<FreeSpace>,
}

/// Makes a snapshot when the log after the previous one has outgrown both `log_bytes_before_snapshot` and
/// what that snapshot has cost. The first counts raw values, so that compression does not prolong a replay. Also replaces a damaged snapshot, one that wastes space,
/// and one that lacks [old writes](super::migrations).
///
/// Only this task cuts the log, and `reclaiming` does when the volume is nearly full. openraft could do it
/// after each snapshot, but it reports a bug if it is to cut less than what already waits to be cut.
async fn watch_log_size(keeper: Arc<LogKeeper>, tuning: Tuning) {
    let mut ticks = tokio::time::interval(LOG_SIZE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut tried, mut pause) = (Instant::now(), Duration::ZERO);
    let (mut newest, mut saved_before) = (keeper.core.snapshots().newest_index(), 0);
    let (duty, mut was_due) = (keeper.core.duty(Task::Snapshots), false);
    loop {
        ticks.tick().await;
        keeper.core.snapshots().remove_unheld().await;
        let old = keeper.last_old_write().await;
        let saved = keeper.core.machine().saved_in_log();
        if std::mem::replace(&mut newest, keeper.core.snapshots().newest_index()) != newest {
            (saved_before, was_due) = (saved, false);
            duty.succeeded(LOG_SIZE_INTERVAL);
        }
        // Old writes are kept for no peer, but a repair may have no other source.
        let is_sound = !keeper.core.snapshots().is_damaged() && !keeper.core.machine().is_damaged();
        let replaced = old.filter(|_| is_sound && old <= newest);
        if let Some(upto) = keeper.last_needless_entry(&tuning).max(replaced) {
            keeper.cut_log(upto).await;
        }
        let stored = keeper.core.log().bytes_from(newest.map_or(0, |newest| newest + 1));
        let outgrown = stored + (saved - saved_before) > tuning.log_bytes_before_snapshot
            && stored > keeper.core.snapshots().worth_of_log();
        let must_go = keeper.core.snapshots().is_damaged() || keeper.snapshot_wastes_space(&tuning);
        let is_due = must_go || ((outgrown || old > newest) && keeper.has_newer_than_snapshot());
        if !keeper.core.snapshots().has_failed() {
            pause = Duration::ZERO;
        }
        let is_due = is_due && !keeper.core.machine().is_damaged();
        if !is_due {
            duty.rests(LOG_SIZE_INTERVAL);
        } else if !was_due {
            duty.begins_step(keeper.core.slowest_pass());
        } else if keeper.core.snapshots().has_failed() {
            duty.failed(&"the volume has no room for a snapshot, or the state is damaged");
        }
        was_due = is_due;
        if is_due && tried.elapsed() >= pause {
            if !keeper.make_snapshot().await {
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

impl LogKeeper {
    pub(super) fn start(
        core: &Arc<Core>,
        peers: &Arc<Peers>,
        free_space: &Arc<FreeSpace>,
        tuning: &Tuning,
    ) -> Arc<Self> {
        let keeper =
            Arc::new(Self { core: core.clone(), peers: peers.clone(), free_space: free_space.clone() });
        core.spawn(Task::Snapshots, watch_log_size(keeper.clone(), tuning.clone()));
        keeper
    }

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
        let (log, newest) = (self.core.log(), self.core.snapshots().newest_index()?);
        let raw_bytes = log.bytes_from(0) + self.core.machine().saved_in_log();
        if log.purged().is_none() && raw_bytes <= tuning.log_bytes_before_snapshot {
            return None;
        }
        let most = tuning.log_bytes_before_snapshot.max(self.core.snapshots().worth_of_log());
        let old = newest.checked_sub(tuning.log_entries_kept).max(log.excess(newest, most));
        let bound = most.max(self.core.snapshots().bytes()).saturating_mul(2);
        let is_watched = self.free_space.plan().watched.is_some();
        let needless = |peer: Lacking| {
            // A peer that keeps pace lacks what is on its way to it, however small the snapshots are.
            let bound = bound.max(if peer.answers { limits::PEER_STREAM_WINDOW.into() } else { 0 });
            let missed = self.core.snapshots().backlogs.note(peer.id, peer.entry, log.bytes_from(peer.entry));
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
        self.peers
            .state()
            .old_writes
            .last(self.core.log(), self.core.machine(), &**self.core.snapshots().tasks())
            .await
    }

    /// Whether [`Self::cut_all_of_log`] would make a peer need a snapshot.
    pub(crate) fn keeps_log_for_peer(&self) -> bool {
        let peers = self.first_entries_that_peers_lack();
        peers.iter().any(|peer| Some(peer.entry) <= self.core.snapshots().newest_index())
    }

    /// Returns that entry for each peer that will continue with it; nothing if this member does not lead. A silent peer
    /// counts for as long as it may need to load the snapshot.
    fn first_entries_that_peers_lack(&self) -> Vec<Lacking> {
        let pass = snapshot::slowest_pass(self.core.snapshots().bytes());
        // Read first: a transfer notes the position of its peer before it ends.
        let mut lacking = self.core.snapshots().receivers();
        let (state, last) = (self.peers.state(), self.core.log().last().map(|id| id.index));
        let cut = self.core.log().purged().map(|id| id.index).max(*state.cut.borrow());
        let metrics = self.core.raft().metrics();
        let metrics = metrics.borrow_watched();
        let matched = |id| metrics.replication.as_ref()?.get(&id).map(LogIdOptionExt::next_index);
        // A peer that has all entries is not stuck, however long it has had them.
        state.positions.retain(|id| matched(id).is_some_and(|lacked| Some(lacked) <= last));
        let heard = heard_within(&metrics, self.peers.liveness().longest_timeout() + pass);
        lacking.extend(heard.filter(|id| *id != self.core.id()).filter_map(|id| {
            let (lacked, since) = state.positions.note(id, matched(id)?);
            (since < limits::HOLD_PATIENCE + pass).then_some((id, lacked))
        }));
        let is_voter = |id| metrics.membership_config.voter_ids().any(|voter| voter == id);
        // The log is of no use to a peer that lacks an entry before its beginning.
        let served = lacking.into_iter().filter(|(id, lacked)| matched(*id).is_some() && Some(*lacked) > cut);
        let answers = |id| self.peers.liveness().answers(&metrics, id);
        served
            .map(|(id, entry)| Lacking { id, entry, is_voter: is_voter(id), answers: answers(id) })
            .collect()
    }

    /// Whether this member has applied an entry since its newest snapshot.
    pub(crate) fn has_newer_than_snapshot(&self) -> bool {
        self.core.machine().applied().map(|id| id.index) > self.core.snapshots().newest_index()
    }

    /// Whether the newest snapshot keeps space that a defragmentation or a large compaction has freed in the state, or
    /// is a copy of what it could share with the state.
    fn snapshot_wastes_space(&self, tuning: &Tuning) -> bool {
        let snapshots = self.core.snapshots();
        if !snapshots.is_linked() {
            return snapshots.links() && snapshots.bytes() > tuning.log_segment_bytes;
        }
        let size = || self.core.machine().engine().size_on_disk().unwrap_or(u64::MAX);
        let most = || tuning.log_bytes_before_snapshot.saturating_add(size().saturating_mul(2));
        snapshots.predates_defragmentation() || snapshots.bytes() > most()
    }

    /// Asks openraft for a snapshot; it makes one at a time. Returns false if openraft has ended.
    pub(crate) async fn make_snapshot(&self) -> bool {
        self.core.raft().trigger().snapshot().await.is_ok()
    }

    /// Asks for a snapshot until `find` has a result. Returns `None` if the volume has no room for one.
    ///
    /// # Errors
    /// Fails if the state is damaged, or openraft has ended.
    pub(super) async fn make_snapshot_until<T>(
        &self,
        find: impl Fn() -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let (store, machine) = (self.core.snapshots(), self.core.machine());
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
        if let Some(newest) = self.core.snapshots().newest_index() {
            self.cut_log(newest).await;
        }
    }

    /// Cuts the log up to an entry in the newest snapshot, and ends the streams to the peers that still need it. openraft
    /// would postpone the whole cut for them, for ever if they cannot keep up.
    pub(super) async fn cut_log(&self, upto: u64) {
        // openraft learns of a new snapshot a little later, and silently cuts no further than the one that it knows. Streams
        // that ended for more than that would begin at the same entry, again and again.
        let Some(known) = self.core.raft().metrics().borrow_watched().snapshot.map(|id| id.index) else {
            return;
        };
        let (cut, upto) = (&self.peers.state().cut, upto.min(known));
        // Fails only if openraft has ended.
        if Some(upto) > self.core.log().purged().map(|id| id.index)
            && self.core.raft().trigger().purge_log(upto).await.is_ok()
        {
            cut.send_modify(|cut| *cut = Some(upto).max(*cut));
        }
    }
}
