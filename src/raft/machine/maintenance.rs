//! Figures, alarms and metrics, kept beside the state, so that probes and consensus do not wait for its lock.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::{Machine, MachineError};
use crate::error::Error;
use crate::identity::{Level, MemberIds, NodeId};
use crate::limits::Threshold;
use crate::metrics::Metrics;
use crate::mvcc::alarm::{Alarm, AlarmKind};
use crate::mvcc::cluster::Cluster;
use crate::mvcc::command::{Command, Refusal};
use crate::mvcc::conditions::Conditions;
use crate::mvcc::role::Role;
use crate::mvcc::timeline::Timeline;
use crate::mvcc::{Measure, State, Survey};
use crate::raft::machine::quota_alarm;
use crate::storage;

const NO_SPACE: u8 = 1;
const CORRUPT: u8 = 2;
const FOLLOWS: u8 = 4;
const DEMOTED: u8 = 8;

/// Figures of the state.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Figures {
    pub(crate) revision: i64,
    pub(crate) compacted: i64,
    pub(crate) keys: usize,
    pub(crate) leases: usize,
    /// Number of keys that are attached to leases.
    pub(crate) lease_keys: usize,
    /// See [`State::history_bytes`].
    pub(crate) history_bytes: u64,
    /// Size of the history as it is stored, in bytes.
    pub(crate) stored_bytes: u64,
    /// See [`State::index_bytes`].
    pub(crate) index_bytes: u64,
    /// See [`State::history_index_bytes`].
    pub(crate) history_index_bytes: u64,
    pub(crate) level: Level,
    pub(crate) timeline: Option<Timeline>,
    /// Whether the conditions have their record.
    pub(crate) records_conditions: bool,
    /// Cluster id of the store that this one follows.
    pub(crate) follows: Option<u64>,
    /// Whether the content came from a backup.
    pub(crate) is_restored: bool,
    /// See [`State::physically_compacted`].
    physically_compacted: i64,
    is_restoring: bool,
}

impl Figures {
    /// Whether compacted records are still to be removed, and so count in `history_bytes`.
    pub(crate) fn is_compacting(&self) -> bool {
        self.compacted > self.physically_compacted
    }
}

/// Learns which members are in quarantine and whether the cluster is demoted, before any reader of the state does.
#[allow(clippy::type_complexity)]
struct ClosureSink(Box<dyn Fn(&BTreeSet<NodeId>, bool) + Send + Sync>);

impl std::fmt::Debug for ClosureSink {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ClosureSink")
    }
}

/// Values beside the state, which can be read without its lock.
#[derive(Debug, Default)]
pub(super) struct Summary {
    figures: Mutex<Figures>,
    /// The last term whose first entry this process has applied, and the revision at that entry.
    pub(super) term_start: Mutex<Option<(u64, i64)>>,
    /// The number in [`MemberIds`]. Every response needs it.
    member_ids: AtomicU64,
    cluster: Mutex<Arc<Cluster>>,
    conditions: Mutex<Conditions>,
    /// The role, and its turn.
    role: watch::Sender<(Role, u64)>,
    quarantined: watch::Sender<BTreeSet<NodeId>>,
    /// Whether that set has members. Every read and write asks, and takes no lock for it.
    has_quarantined: AtomicBool,
    closure_sink: OnceLock<ClosureSink>,
    /// What may refuse a command: the kinds of raised alarms, and the following of another store, as bits. Every
    /// write checks them, and must not wait for apply.
    refusals: AtomicU8,
    /// Whether the engine's files hold another content beside the present one, or the space of one.
    has_other_content: AtomicBool,
    /// Whether the scrub has found the state damaged.
    is_damaged: AtomicBool,
    /// The revision up to which compaction was complete when it last met damage that it cannot remove.
    compaction_failed_after: Mutex<Option<i64>>,
    /// Wakes the scrub.
    suspected: Notify,
    metrics: OnceLock<Metrics>,
}

impl Summary {
    pub(super) fn of(state: &State) -> Self {
        let summary = Self::default();
        summary.update_all(state);
        summary
    }

    /// Notes that the engine's files have grown by a content that is not the present one.
    pub(super) fn note_other_content(&self) {
        self.has_other_content.store(true, Ordering::Release);
    }

    /// Notes that compaction cannot go on beyond the revision `done`.
    pub(super) fn note_compaction_failed(&self, done: i64) {
        *self.compaction_failed_after.lock() = Some(done);
    }

    /// Updates the values after the cluster state has changed.
    pub(super) fn update_all(&self, state: &State) {
        self.member_ids.store(state.member_ids().0, Ordering::Release);
        *self.cluster.lock() = Arc::new(state.cluster().clone());
        *self.conditions.lock() = state.conditions();
        let now = state.cluster().alarms.quarantined();
        let role = (state.role(), state.turn());
        let is_demoted = role.0 == Role::Demoted;
        if now != *self.quarantined.borrow() || is_demoted != (self.role.borrow().0 == Role::Demoted) {
            if let Some(ClosureSink(sink)) = self.closure_sink.get() {
                sink(&now, is_demoted);
            }
            self.has_quarantined.store(!now.is_empty(), Ordering::Release);
            self.quarantined.send_replace(now);
        }
        self.update(state);
        self.role.send_if_modified(|known| std::mem::replace(known, role) != role);
    }

    /// Updates the values. The caller holds the lock of the state.
    pub(super) fn update(&self, state: &State) {
        *self.figures.lock() = Figures {
            revision: state.revision(),
            compacted: state.compacted(),
            keys: state.keys(),
            leases: state.leases().len(),
            lease_keys: state.leases().key_count(),
            history_bytes: state.history_bytes(),
            stored_bytes: state.stored_bytes(),
            index_bytes: state.index_bytes(),
            history_index_bytes: state.history_index_bytes(),
            level: state.cluster().level,
            timeline: state.timeline(),
            records_conditions: state.records_conditions(),
            follows: state.following().map(|source| source.cluster),
            is_restored: state.restored() != 0,
            physically_compacted: state.physically_compacted(),
            is_restoring: state.restoring().is_some(),
        };
        if state.restoring().is_some() {
            self.note_other_content();
        }
        let alarms = &state.cluster().alarms;
        let bit = |holds, bit| if holds { bit } else { 0 };
        let bits = bit(alarms.is_raised(AlarmKind::NoSpace), NO_SPACE)
            | bit(alarms.stop_all(), CORRUPT)
            | bit(state.following().is_some(), FOLLOWS)
            | bit(state.demotion().is_some(), DEMOTED);
        self.refusals.store(bits, Ordering::Release);
    }
}

impl Machine {
    /// Returns the figures of the state.
    pub(crate) fn figures(&self) -> Figures {
        *self.summary.figures.lock()
    }

    /// Returns the revision at which the present term began, if this process has applied its first entry.
    pub(crate) fn revision_at_start_of(&self, term: u64) -> Option<i64> {
        self.summary.term_start.lock().filter(|(begun, _)| *begun == term).map(|(_, revision)| revision)
    }

    /// Returns a copy of the conditions.
    pub(crate) fn conditions(&self) -> Conditions {
        self.summary.conditions.lock().clone()
    }

    /// Returns the ids under which clients know the members.
    pub(crate) fn member_ids(&self) -> MemberIds {
        MemberIds(self.summary.member_ids.load(Ordering::Acquire))
    }

    /// Returns a copy of the cluster state.
    pub(crate) fn cluster(&self) -> Arc<Cluster> {
        self.summary.cluster.lock().clone()
    }

    /// Returns the refusal of a command, if an alarm forbids it, or the following of another store.
    pub(crate) fn refuses(&self, command: &Command) -> Option<Refusal> {
        if self.summary.refusals.load(Ordering::Acquire) == 0 {
            return None;
        }
        self.with_state(|state| state.forbids(command))
    }

    /// Whether the alarm NOSPACE is raised, so that the store must not grow.
    pub(crate) fn is_full(&self) -> bool {
        self.summary.refusals.load(Ordering::Acquire) & NO_SPACE != 0
    }

    /// Whether a member is in quarantine, because its store differs from that of the majority.
    pub(crate) fn quarantines(&self, member: NodeId) -> bool {
        self.summary.has_quarantined.load(Ordering::Acquire)
            && self.summary.quarantined.borrow().contains(&member)
    }

    /// Calls `sink` with the members in quarantine and whether the cluster is demoted: now, and while a change is applied.
    /// Call it once, before consensus runs.
    pub(crate) fn bind_closure(&self, sink: impl Fn(&BTreeSet<NodeId>, bool) + Send + Sync + 'static) {
        sink(&self.summary.quarantined.borrow(), self.is_demoted());
        self.summary.closure_sink.get_or_init(|| ClosureSink(Box::new(sink)));
    }

    /// Follows the members that are in quarantine.
    pub(crate) fn watch_quarantined(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.summary.quarantined.subscribe()
    }

    /// Whether a CORRUPT alarm stops all members.
    pub(crate) fn is_corrupt(&self) -> bool {
        self.summary.refusals.load(Ordering::Acquire) & CORRUPT != 0
    }

    /// Whether the store follows another one, which decides about writes and leases.
    pub(crate) fn follows(&self) -> bool {
        self.summary.refusals.load(Ordering::Acquire) & FOLLOWS != 0
    }

    /// Whether the cluster is demoted, cheap enough for every request.
    pub(crate) fn is_demoted(&self) -> bool {
        self.summary.refusals.load(Ordering::Acquire) & DEMOTED != 0
    }

    /// Follows the role of the cluster, and its turn.
    pub(crate) fn watch_role(&self) -> watch::Receiver<(Role, u64)> {
        self.summary.role.subscribe()
    }

    /// Whether no restore is open, and the stores of the members do not differ.
    pub(crate) fn is_settled(&self) -> bool {
        !(self.is_corrupt() || self.figures().is_restoring)
    }

    /// Whether this member may compact by itself to stay below the quota: not while the store follows another one,
    /// during a restore, or while the stores of the members differ.
    pub(crate) fn may_make_room(&self) -> bool {
        !self.follows() && self.is_settled()
    }

    /// Finds out what compaction would free. Writes continue between the steps. Returns `None` if the history was
    /// compacted or replaced meanwhile.
    pub(crate) async fn survey(&self, measure: Measure) -> Result<Option<Survey>, Error> {
        let content = |state: &State| (self.replacements(), state.compacted(), state.physically_compacted());
        self.wait_idle().await;
        let (mut survey, before) = self.with_state(|state| (state.survey(measure), content(state)));
        loop {
            let step = self.with_state(|state| {
                let is_same = content(state) == before && !self.is_installing();
                let is_settled = state.compacted() <= state.physically_compacted();
                (is_same && is_settled).then(|| {
                    state.survey_step(&self.history, &mut survey, Threshold::CompactionStepRecords.get())
                })
            });
            match step {
                None => return Ok(None),
                Some(Ok(true)) => return Ok(Some(survey)),
                Some(Ok(false)) => tokio::task::yield_now().await,
                Some(Err(refusal)) => {
                    self.suspect_damage();
                    return Err(refusal.into());
                }
            }
            self.wait_idle().await;
        }
    }

    /// Returns the memory that the indexes may take, in bytes; `None` if it is unknown.
    pub(crate) fn index_room(&self) -> Option<u64> {
        self.own_share().budget().index_room()
    }

    /// Wakes physical compaction, which otherwise tries again only a second after it had to pause.
    pub(crate) fn resume_compaction(&self) {
        self.to_compact.notify_one();
    }

    /// Size of the engine's files in bytes; 0 once it is closed.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.engine().size_on_disk().unwrap_or(0)
    }

    /// Size of the store in bytes, as the quota counts it. Compression gains no quota, because a backup must fit the same
    /// quota. During and after a restore the engine's files hold two contents, and only the present one counts.
    pub(crate) fn counted_size(&self) -> u64 {
        let history = self.figures().history_bytes;
        if self.summary.has_other_content.load(Ordering::Acquire) {
            history
        } else {
            self.file_bytes().max(history)
        }
    }

    /// Bytes in the engine's files that belong to the other content during and after a restore.
    pub(crate) fn other_content_bytes(&self) -> u64 {
        if !self.summary.has_other_content.load(Ordering::Acquire) {
            return 0;
        }
        self.file_bytes().saturating_sub(self.figures().stored_bytes)
    }

    /// Asks the scrub to verify the state at once, because a reader that can do without it has met damage.
    pub(crate) fn suspect_damage(&self) {
        self.summary.suspected.notify_one();
    }

    /// Waits until damage was suspected since the last call.
    pub(crate) async fn wait_suspected(&self) {
        self.summary.suspected.notified().await;
    }

    /// Whether the scrub has found the state damaged.
    pub(crate) fn is_damaged(&self) -> bool {
        self.summary.is_damaged.load(Ordering::Relaxed)
    }

    /// Whether compaction has met damage that it cannot remove, and has completed nothing since.
    pub(crate) fn is_compaction_stuck(&self) -> bool {
        let failed_after = *self.summary.compaction_failed_after.lock();
        failed_after == Some(self.with_state(State::physically_compacted))
    }

    /// Notes the result of the scrub. Returns the one before.
    pub(crate) fn set_damaged(&self, is_damaged: bool) -> bool {
        self.summary.is_damaged.swap(is_damaged, Ordering::Relaxed)
    }

    /// Whether another content was removed from the engine, and its files still have the space.
    pub(crate) fn has_space_to_return(&self) -> bool {
        self.summary.has_other_content.load(Ordering::Acquire)
            && self.with_state(|state| state.restoring().is_none() && !state.has_leftovers())
    }

    /// Notes that the engine's files hold the present content only.
    pub(crate) fn note_space_returned(&self) {
        self.summary.has_other_content.store(false, Ordering::Release);
    }

    /// The raised alarms, as clients see them.
    pub(crate) fn alarms(&self) -> Vec<Alarm> {
        quota_alarm::visible(self.cluster().alarms.list())
    }

    /// The members that have raised an alarm because their volume is nearly full.
    pub(crate) fn full_volumes(&self) -> Vec<NodeId> {
        self.cluster().alarms.full_volumes()
    }

    /// Sets the metrics that count what this state does from now on. Call it once.
    pub(crate) fn bind_metrics(&self, metrics: Metrics) {
        // A second call changes nothing. A process has the metrics of one member.
        let _ = self.summary.metrics.set(metrics);
    }

    /// The metrics; `None` before consensus runs.
    pub(super) fn metrics(&self) -> Option<&Metrics> {
        self.summary.metrics.get()
    }

    /// Writes the changes of an entry to the engine.
    pub(super) fn commit(&self, batch: storage::Batch) -> Result<(), MachineError> {
        let started = tokio::time::Instant::now();
        self.history.0.commit(batch)?;
        if let Some(metrics) = self.metrics() {
            metrics.engine_commit_seconds.observe(started.elapsed().as_secs_f64());
        }
        Ok(())
    }

    /// Waits until there may be records to remove.
    pub(crate) async fn wait_to_compact(&self) {
        self.to_compact.notified().await;
    }
}
