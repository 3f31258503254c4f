//! The applied state: the pure state machine and the engine that holds its records. Apply, reads and
//! snapshots share it.
//!
//! Invariants:
//! * The engine always holds the state at exactly one applied entry: one batch holds the changed records and,
//!   last, the id of the entry. Apply holds the write lock until the engine has the batch. So a reader with
//!   the read lock finds in the engine every record that the index names.
//! * During the installation of a snapshot, the engine holds parts of two states and no applied id. The state
//!   is not locked for that time, so that the member can still report its position. Code that reads or
//!   compacts the engine checks `installs` instead: the number is odd during an installation, and different
//!   after it.
//!
//! * `apply`: one entry; `own_writes`: the callers on this member that wait for entries
//! * `queries`: ranges, transactions, events and hashes; `views`, `long_read`: reads of any size; `pair_cache`: their
//!   recent pairs
//! * `access`: whether authentication is enabled, and the users of the simple tokens; `tokens`: their table
//! * `pin`: the whole state at one entry, while writes continue
//! * `digest`: the digest of the content, and its verification
//! * `install`: replaces the state with a snapshot
//! * `damage`: removal of damaged pages that are dead, and salvage
//! * `index_copy`: copies of the key index, which make a start short
//! * `maintenance`: figures, alarms and metrics, kept beside the state; `operations`: what the metrics count
//! * `quota_alarm`: tells the NOSPACE alarm of a quota from that of a client

pub(crate) mod access;
mod apply;
mod damage;
mod digest;
mod index_copy;
mod install;
mod long_read;
mod maintenance;
pub(super) mod operations;
mod own_writes;
mod pair_cache;
mod pin;
mod queries;
pub(super) mod quota_alarm;
mod tokens;
pub(crate) mod usage;
mod views;

use std::ops::{Bound, ControlFlow};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use prost::Message;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use self::access::AccessState;
use super::codec;
use super::types::{self, LogId, StoredMembership};
use crate::budget::{Budget, Share};
use crate::env::{steps, workers};
use crate::error::Error;
use crate::identity::Level;
use crate::limits::Threshold;
use crate::mvcc::{self, Area, History, HistoryError, State, layout};
use crate::proto::log;
use crate::storage::engine::SMALL_STATE;
use crate::storage::{self, Engine};

/// Number of items that one step removes from a replaced content. It needs no lookups, so a step can be larger
/// than one of compaction.
const SWEEP_STEP_ITEMS: usize = 256;

/// The engine keeps the history, and nothing else, in pages. These two kinds of keys are next to the border.
const _: () = {
    let [small] = SMALL_STATE else { panic!() };
    assert!(layout::AREA_HISTORY < *small);
    assert!(layout::RAFT >= *small);
};

/// Engine key of the id of the last applied entry.
pub(crate) const APPLIED_KEY: &[u8] = b"ra";
/// Engine key of the newest applied membership.
const MEMBERSHIP_KEY: &[u8] = b"rm";
/// Time between two checks whether the running snapshot is complete. Waiting is rare: only the stop
/// of the member and the installation of another snapshot do so. A notification would save nothing.
const PIN_INTERVAL: Duration = Duration::from_millis(20);

/// Why a state cannot be used. At the next start, the engine is deleted and rebuilt.
#[derive(Debug, thiserror::Error)]
pub enum MachineError {
    /// The engine failed.
    #[error("the state engine failed: {0}")]
    Engine(#[from] storage::engine::EngineError),
    /// The state machine's records are damaged.
    #[error("{0}")]
    Load(#[from] mvcc::LoadError),
    /// A record of this module is damaged.
    #[error("the {0} cannot be decoded: {1}")]
    Record(&'static str, codec::CodecError),
    /// The records are not those of one applied entry.
    #[error("the state engine holds only a part of a state")]
    Torn,
    /// A record that the index names is missing.
    #[error("the state engine has lost a record")]
    Unreadable,
    /// The snapshot could not be read.
    #[error("{0}")]
    Snapshot(#[from] storage::snapshot::SnapshotError),
}

impl From<MachineError> for std::io::Error {
    fn from(error: MachineError) -> Self {
        Self::other(error.to_string())
    }
}

/// A change of the applied state that watchers need to know.
#[derive(Clone, Copy, Debug)]
pub enum Published<'a> {
    /// An entry was applied. Holds its events and the revision of the store after it.
    Events(&'a [mvcc::Event], i64),
    /// A snapshot was installed or a backup restored, and the store jumped to this revision.
    Jumped(i64),
}

/// The receiver of these changes. It is called between two applies.
pub type EventSink = Arc<dyn Fn(Published<'_>) + Send + Sync>;

/// Read access of the state machine to its records in an engine.
#[derive(Clone)]
pub struct EngineHistory(pub Arc<dyn Engine>);

fn unreadable(error: &storage::engine::EngineError) -> HistoryError {
    HistoryError(error.to_string())
}

impl EngineHistory {
    /// Passes the records in `spans` to `visit`, in the order of their keys, and then the items of `small`.
    /// Removes the prefix of `area` from the keys.
    fn visit(
        &self,
        area: Area,
        spans: &[(Bytes, Bytes)],
        small: &[(Bytes, Bytes)],
        visit: &mut Visit<'_>,
    ) -> Result<(), MachineError> {
        for (from, to) in spans {
            let mut result = Ok(());
            self.0.scan(from, to, &mut |key, value| {
                result = visit(&area.strip(&key).unwrap_or(key), &value);
                if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            result?;
        }
        for (key, value) in small {
            visit(key, value)?;
        }
        Ok(())
    }
}

impl History for EngineHistory {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, HistoryError> {
        self.0.get(key).map_err(|error| unreadable(&error))
    }

    fn floor(&self, key: &[u8]) -> Result<Option<(Bytes, Bytes)>, HistoryError> {
        self.0.floor(Bound::Included(key)).map_err(|error| unreadable(&error))
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<(), HistoryError> {
        self.0.scan(from, to, visit).map_err(|error| unreadable(&error))
    }

    fn first_damaged(&self, from: &[u8], to: &[u8]) -> Result<Option<(Bytes, Bytes)>, HistoryError> {
        self.0.first_damaged(from, to).map_err(|error| unreadable(&error))
    }
}

/// The applied state.
pub struct Machine {
    state: RwLock<State>,
    history: EngineHistory,
    membership: RwLock<StoredMembership>,
    applied: watch::Sender<Option<LogId>>,
    events: OnceLock<EventSink>,
    pins: pin::Pins,
    views: views::Views,
    pair_cache: pair_cache::PairCache,
    own_writes: OwnWrites,
    /// The share of the callers in this process.
    own_share: OnceLock<Share>,
    /// Whether a long entry is being applied.
    is_busy: watch::Sender<bool>,
    /// Since when the next entry waits for the engine's writer.
    engine_wait: Mutex<Option<tokio::time::Instant>>,
    /// Bytes that compression has saved in the log entries that this process has applied.
    saved_in_log: AtomicU64,
    /// Number of restores that have replaced the content. Raised under the lock of the state.
    restores: AtomicU64,
    /// Number of begun and ended installations of snapshots: odd while one runs. Raised under the lock of the
    /// state.
    installs: AtomicU64,
    /// Revision up to which compacted records were removed from the engine.
    compacted_on_disk: watch::Sender<i64>,
    /// See [`Self::hurry_compaction`].
    hurried_compaction: AtomicI64,
    /// Notified when there are records to remove.
    to_compact: Notify,
    /// Notified when a lease was granted.
    leases_granted: Notify,
    summary: maintenance::Summary,
    access: AccessState,
    /// Where copies of the key index are; `None` if there are none.
    copies: Option<IndexCopies>,
    /// Cancelled when a record cannot be read that the engine should have.
    lost: CancellationToken,
}

pub(crate) use damage::Holes;
pub(super) use damage::damaged_store;
pub use digest::content_check;
pub use index_copy::{IndexCopies, When};
pub(crate) use long_read::{List, LongRead, PairSize};
pub(crate) use own_writes::{Expected, Fate, OwnWrites};
pub use pin::Pin;
pub(crate) use views::is_replaced;
pub(crate) use views::{View, again_if};

impl Machine {
    /// Loads and checks the state that an engine holds.
    pub fn load(engine: Arc<dyn Engine>) -> Result<Self, MachineError> {
        Self::load_with(engine, None, false)
    }

    /// The same, with copies of the key index. If the engine `is_complete`, the newest copy saves reading the whole
    /// history. Otherwise reading it shows what is missing.
    pub fn load_with(
        engine: Arc<dyn Engine>,
        copies: Option<IndexCopies>,
        is_complete: bool,
    ) -> Result<Self, MachineError> {
        let history = EngineHistory(engine);
        let usable = copies.as_ref().filter(|_| is_complete);
        let state = match usable.and_then(|copies| copies.load(&history)) {
            Some(state) => state,
            None => digest::load(&history)?,
        };
        let applied = read_applied(&history.0, &state)?;
        digest::check_loaded(&*history.0, &state)?;
        let membership = read_membership(&history.0)?;
        let compacted_on_disk = watch::Sender::new(state.physically_compacted());
        let summary = maintenance::Summary::of(&state);
        let access = AccessState::loaded(state.auth());
        Ok(Self {
            state: RwLock::new(state),
            history,
            membership: RwLock::new(membership),
            applied: watch::Sender::new(applied),
            events: OnceLock::new(),
            pins: pin::Pins::default(),
            views: views::Views::default(),
            pair_cache: pair_cache::PairCache::default(),
            own_writes: OwnWrites::default(),
            own_share: OnceLock::new(),
            is_busy: watch::Sender::new(false),
            engine_wait: Mutex::default(),
            saved_in_log: AtomicU64::new(0),
            restores: AtomicU64::new(0),
            installs: AtomicU64::new(0),
            compacted_on_disk,
            hurried_compaction: AtomicI64::new(0),
            to_compact: Notify::new(),
            leases_granted: Notify::new(),
            access,
            summary,
            copies,
            lost: CancellationToken::new(),
        })
    }

    /// Sets the receiver of events. Call it once, before consensus runs.
    pub fn bind_events(&self, sink: EventSink) {
        // A second call changes nothing. A process has one state and one receiver.
        let _ = self.events.set(sink);
    }

    /// Sets the budget of the member. Call it once, before consensus runs.
    pub(crate) fn bind_budget(&self, budget: &Budget) {
        self.own_share.get_or_init(|| budget.share());
    }

    /// Returns the share of the callers that have no connection.
    pub(crate) fn own_share(&self) -> &Share {
        self.own_share.get_or_init(|| Budget::default().share())
    }

    /// Returns the writes whose callers wait on this member.
    pub(super) fn own_writes(&self) -> &OwnWrites {
        &self.own_writes
    }

    fn read_state(&self) -> RwLockReadGuard<'_, State> {
        workers::read(&self.state)
    }

    fn write_state(&self) -> RwLockWriteGuard<'_, State> {
        workers::write(&self.state)
    }

    fn publish(&self, published: Published<'_>) {
        if let Some(sink) = self.events.get() {
            sink(published);
        }
    }

    fn is_installing(&self) -> bool {
        self.installs.load(Ordering::Acquire) % 2 == 1
    }

    /// Waits until a lease was granted since the last call.
    pub(crate) async fn wait_leases_granted(&self) {
        self.leases_granted.notified().await;
    }

    /// Waits until the records that a compaction at `revision` made dead are removed from this member's
    /// engine.
    pub(crate) async fn wait_compacted_on_disk(&self, revision: i64) {
        // Fails only if the sender is gone, and `self` owns it.
        let _ = self.compacted_on_disk.subscribe().wait_for(|done| *done >= revision).await;
    }

    /// Notes that a client needs the records up to `revision` removed soon.
    pub(in crate::raft) fn hurry_compaction(&self, revision: i64) {
        self.hurried_compaction.store(revision, Ordering::Relaxed);
    }

    /// Whether a client needs that for the compaction at `revision`.
    pub(in crate::raft) fn is_compaction_hurried(&self, revision: i64) -> bool {
        self.hurried_compaction.load(Ordering::Relaxed) == revision
    }

    /// Whether calls must authenticate, and the users of the simple tokens.
    pub fn access(&self) -> &AccessState {
        &self.access
    }

    /// Marks the state as damaged, because a record cannot be read. This member must stop, and its next start rebuilds the state.
    pub(crate) fn mark_damaged(&self) -> Error {
        self.lost.cancel();
        Error::Storage(MachineError::Unreadable.to_string())
    }

    /// Whether a record could not be read.
    pub(crate) fn is_lost(&self) -> bool {
        self.lost.is_cancelled()
    }

    /// Waits until a record cannot be read.
    pub(super) async fn wait_lost(&self) {
        self.lost.cancelled().await;
    }

    /// The id of the last applied entry.
    pub fn applied(&self) -> Option<LogId> {
        *self.applied.borrow()
    }

    /// Follows the id of the last applied entry.
    pub fn watch_applied(&self) -> watch::Receiver<Option<LogId>> {
        self.applied.subscribe()
    }

    /// The newest applied membership.
    pub(crate) fn applied_membership(&self) -> StoredMembership {
        self.membership.read().clone()
    }

    /// The newest removed id of each ordinal.
    pub fn removed(&self) -> std::collections::BTreeSet<crate::identity::NodeId> {
        // Reads both under the lock of the state, because apply changes both while it holds that lock.
        let state = self.read_state();
        let members = self.membership.read().membership().nodes().map(|(id, _)| *id).collect();
        state.cluster().removed(&members)
    }

    /// The level of the cluster.
    pub(crate) fn level(&self) -> Level {
        self.figures().level
    }

    /// Calls `look` with the state, which does not change during the call.
    pub fn with_state<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        look(&self.read_state())
    }

    /// Calls `work` while the state is locked, as it is for an entry.
    #[cfg(test)]
    pub(crate) fn while_locked(&self, work: impl FnOnce()) {
        let _state = self.write_state();
        work();
    }

    /// The engine.
    pub fn engine(&self) -> &Arc<dyn Engine> {
        &self.history.0
    }

    /// Adds the id of the entry as the last item of a batch.
    fn seal(batch: &mut storage::Batch, id: &LogId, state: &State) {
        let sizes = (state.history_bytes(), state.saved_bytes());
        batch.puts.push(applied_item(id, state.revision(), sizes, &state.digest()));
    }

    /// Removes a bounded number of records that are compacted, or that belong to a replaced content, from the
    /// engine. Returns false if there is nothing to remove now. Keeps what views need.
    pub fn compaction_step(&self) -> Result<bool, MachineError> {
        steps::step(self.write_state(), |state| self.remove_some(state))
    }

    fn remove_some(&self, state: &mut State) -> Result<bool, MachineError> {
        if self.pins.any() || self.is_installing() {
            return Ok(false);
        }
        let needed = self.views.oldest().unwrap_or(i64::MAX);
        let step = match state.sweep_step(&self.history, SWEEP_STEP_ITEMS) {
            Ok(None) => {
                state.compaction_step_up_to(&self.history, Threshold::CompactionStepRecords.get(), needed)
            }
            step => {
                self.summary.note_other_content();
                step
            }
        };
        // All members compact at the same moment, so none may stop at once. The state is as before the step.
        let unreadable = |_| {
            self.summary.note_compaction_failed(state.physically_compacted());
            self.suspect_damage();
            MachineError::Unreadable
        };
        match step.map_err(unreadable)? {
            Some(changes) => {
                let mut batch = storage::Batch { puts: changes.puts, deletes: changes.deletes };
                if let Some((from, to)) = state.take_dropped() {
                    self.remove_dead(&from, &to, &mut batch)?;
                }
                if let Some(metrics) = self.metrics() {
                    metrics.store.compacted_records.inc_by(batch.deletes.len() as u64);
                }
                // Every batch ends with the applied id. It comes from the engine, because `self.applied` lags
                // behind until apply has released the lock.
                if let Some(applied) = applied_record(&self.history.0)? {
                    Self::seal(&mut batch, &log_id_of(&applied), state);
                }
                self.history.0.commit(batch)?;
                self.summary.update(state);
                self.publish_compacted(state);
                Ok(true)
            }
            None => Ok(false),
        }
    }

    fn publish_compacted(&self, state: &State) {
        let done = state.physically_compacted();
        self.compacted_on_disk.send_if_modified(|known| std::mem::replace(known, done) != done);
    }
}

/// Receives one item of the state.
type Visit<'a> = dyn FnMut(&Bytes, &Bytes) -> Result<(), storage::snapshot::SnapshotError> + 'a;

/// Reads the applied entry of an engine; `None` if the engine is empty.
///
/// The id is recorded with the revision of the state, and the two must match. Damage to sled's files can
/// remove a part of a batch: then every item is sound, but some are older or newer than the applied id.
fn read_applied(engine: &Arc<dyn Engine>, state: &State) -> Result<Option<LogId>, MachineError> {
    let Some(applied) = applied_record(engine)? else {
        let is_new = state.revision() == State::new().revision();
        return if is_new { Ok(None) } else { Err(MachineError::Torn) };
    };
    // The first versions wrote snapshots without the revision.
    if applied.revision != 0 && applied.revision != state.revision() {
        return Err(MachineError::Torn);
    }
    Ok(Some(log_id_of(&applied)))
}

/// Reads what an engine notes about the last applied entry.
fn applied_record(engine: &Arc<dyn Engine>) -> Result<Option<log::Applied>, MachineError> {
    let decode = |bytes: Bytes| {
        log::Applied::decode(bytes)
            .map_err(|error| MachineError::Record("applied entry", codec::CodecError::Malformed(error)))
    };
    engine.get(APPLIED_KEY)?.map(decode).transpose()
}

fn log_id_of(applied: &log::Applied) -> LogId {
    types::log_id(storage::LogId { term: applied.term, index: applied.index })
}

/// The sizes are 0 in snapshots, because the history in them may be compacted further.
fn applied_item(
    id: &LogId,
    revision: i64,
    (history_bytes, saved_bytes): (u64, u64),
    content: &mvcc::Digest,
) -> (Bytes, Bytes) {
    let applied = log::Applied {
        term: id.leader_id.term,
        index: id.index,
        revision,
        history_bytes,
        saved_bytes,
        digest: content.numbers(),
    };
    (Bytes::from_static(APPLIED_KEY), applied.encode_to_vec().into())
}

fn read_membership(engine: &Arc<dyn Engine>) -> Result<StoredMembership, MachineError> {
    match engine.get(MEMBERSHIP_KEY)? {
        Some(bytes) => {
            codec::decode_stored_membership(bytes).map_err(|error| MachineError::Record("membership", error))
        }
        None => Ok(StoredMembership::default()),
    }
}
