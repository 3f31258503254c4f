//! Snapshots: making them from a pinned state while writes continue, sending them to a peer, receiving and
//! installing them.
//!
//! All of these use the formats of `storage::snapshot`. An
//! interrupted transfer continues after the last sound byte that the receiver has, also if either side has
//! restarted. A member receives one snapshot at a time: a new transfer ends the previous one.
//!
//! * `build`: makes a snapshot
//! * `name`: what members call one
//! * `holding`: keeps one for its readers
//! * `transfer`: reads a held one for a peer
//! * `sending`: sends one to a follower
//! * `backlogs`: what a follower misses meanwhile
//! * `receiving`: takes one from the leader
//! * `fetching`: takes one from a peer, without a leader
//! * `scrubbing`: reads one in steps

mod backlogs;
mod build;
mod fetching;
pub(crate) mod holding;
mod name;
mod receiving;
mod scrubbing;
mod sending;
mod transfer;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::codec;
use super::machine::{Machine, MachineError};
use super::types::{self, SnapshotMeta, StoredMembership, TypeConfig};
use crate::env::{Tasks, run_blocking};
use crate::identity::{ClusterId, Lineage};
use crate::metrics::Metrics;
use crate::storage::snapshot::{Arrival, SnapshotError, SnapshotHeader, SnapshotReader};
use crate::storage::{self, Snapshots};

pub use build::Builder;
pub(super) use fetching::{Chunks, fetch, offer, stream};
pub(crate) use holding::{Hold, HoldEnded, slowest_pass};
pub(super) use receiving::receive;
pub(crate) use scrubbing::Scrubbed;
pub(crate) use sending::send;
pub(crate) use transfer::Transfer;

/// The log between two linked snapshots is at least this many times as large as the list of pages that each one writes.
/// The list has a hundredth of the store's size, so the log stays near a twenty-fifth of it.
const LOG_PER_PAGE_LIST: u64 = 4;

/// A snapshot in openraft's form.
pub type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotFile>;

/// A complete, verified snapshot on disk; `None` if it could not be made.
#[derive(Clone, Debug)]
pub struct SnapshotFile(pub(crate) Option<storage::snapshot::SnapshotFile>);

impl SnapshotFile {
    fn get(&self) -> io::Result<&storage::snapshot::SnapshotFile> {
        self.0.as_ref().ok_or_else(|| io_error("there is no such snapshot"))
    }
}

/// The sizes of a snapshot, in bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Lengths {
    /// All of its files, with those that it shares.
    all: u64,
    /// What it has written itself.
    own: u64,
}

impl Lengths {
    fn of(snapshots: &Snapshots, file: &storage::snapshot::SnapshotFile) -> Result<Self, SnapshotError> {
        Ok(Self { all: snapshots.length(file)?, own: snapshots.own_length(file)? })
    }
}

/// The transfer that may write to `incoming`.
#[derive(Default)]
struct Receiving {
    turn: Arc<tokio::sync::Mutex<()>>,
    newest: Mutex<CancellationToken>,
}

/// The snapshots of a member.
pub struct Store {
    snapshots: Snapshots,
    /// The cluster of this disk, and earlier ones whose snapshots it can use.
    lineage: Mutex<Lineage>,
    tasks: Arc<dyn Tasks>,
    metrics: Metrics,
    newest: Mutex<Option<(Snapshot, Lengths)>>,
    receiving: Receiving,
    /// Whether the engine was defragmented after the newest snapshot had begun.
    predates_defragmentation: AtomicBool,
    /// Whether the last attempt to make a snapshot found the disk full.
    lacks_room: AtomicBool,
    /// Whether the last attempt to make a snapshot met damage.
    met_damage: AtomicBool,
    /// Number of attempts that have found the disk full, or met damage.
    failures: AtomicU64,
    /// Last entry of the snapshot whose transfer to this member has found the disk full, until another transfer begins.
    refused: Mutex<Option<u64>>,
    /// Number of snapshots that have become the newest one.
    generation: AtomicU64,
    /// Whether the file of the newest snapshot is damaged.
    is_damaged: AtomicBool,
    /// Whether the engine and the volume can share files, as far as this process knows.
    can_link: AtomicBool,
    holds: holding::Holds,
    offers: fetching::Offers,
    pub(super) backlogs: backlogs::Backlogs,
}

fn io_error(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(error.to_string())
}

impl Store {
    /// Finds the newest snapshot in an opened directory. Blocks.
    pub fn new(
        snapshots: Snapshots,
        lineage: Lineage,
        tasks: Arc<dyn Tasks>,
        metrics: Metrics,
    ) -> Result<Self, SnapshotError> {
        let (newest, holds) = (newest_of(&snapshots)?, holding::Holds::default());
        if let Some(file) = newest.as_ref().and_then(|(newest, _)| newest.snapshot.0.as_ref()) {
            // An earlier process may have held them.
            holds.set_replaced(snapshots.before(file)?);
        }
        Ok(Self {
            newest: Mutex::new(newest),
            snapshots,
            lineage: Mutex::new(lineage),
            tasks,
            metrics,
            receiving: Receiving::default(),
            predates_defragmentation: AtomicBool::new(false),
            lacks_room: AtomicBool::new(false),
            met_damage: AtomicBool::new(false),
            failures: AtomicU64::new(0),
            refused: Mutex::default(),
            generation: AtomicU64::new(0),
            is_damaged: AtomicBool::new(false),
            can_link: AtomicBool::new(false),
            holds,
            offers: fetching::Offers::default(),
            backlogs: backlogs::Backlogs::default(),
        })
    }

    /// Notes whether the engine has files that snapshots can share.
    pub(super) fn linking(self, can_link: bool) -> Self {
        self.can_link.store(can_link, Ordering::Relaxed);
        self
    }

    /// Ignores a snapshot that ends before the entry up to which the log is `purged`. The newer one is gone, and consensus
    /// makes another from the state.
    pub(super) fn continued_by(self, purged: Option<storage::LogId>) -> Self {
        if self.newest_index() < purged.map(|id| id.index) && self.newest.lock().take().is_some() {
            tracing::warn!(
                "the log does not continue the newest snapshot; another one is made from the state"
            );
        }
        self
    }

    /// Whether the next snapshot shares files with the engine.
    pub(crate) fn links(&self) -> bool {
        self.can_link.load(Ordering::Relaxed)
    }

    /// The directories.
    pub(crate) fn files(&self) -> &Snapshots {
        &self.snapshots
    }

    /// The metrics of this member.
    pub(super) fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// The threads for blocking work.
    pub(crate) fn tasks(&self) -> &Arc<dyn Tasks> {
        &self.tasks
    }

    /// The cluster for which snapshots are made, and the clusters from which they are accepted.
    pub(super) fn lineage(&self) -> Lineage {
        self.lineage.lock().clone()
    }

    /// Changes the cluster of this disk: a second attempt at a first bootstrap replaces the first one.
    pub fn belongs_to(&self, cluster: ClusterId) {
        *self.lineage.lock() = cluster.into();
    }

    /// Index of the last entry in the newest snapshot.
    pub fn newest_index(&self) -> Option<u64> {
        let newest = self.newest.lock();
        newest.as_ref().and_then(|(snapshot, _)| Some(snapshot.meta.last_log_id.as_ref()?.index))
    }

    /// Length of the newest snapshot in bytes.
    pub fn bytes(&self) -> u64 {
        self.newest.lock().as_ref().map_or(0, |(_, lengths)| lengths.all)
    }

    /// Size of the log that is worth the cost of another snapshot like the newest one, in bytes.
    pub(super) fn worth_of_log(&self) -> u64 {
        let Lengths { all, own } = self.newest.lock().as_ref().map_or_default(|(_, lengths)| *lengths);
        own.saturating_mul(LOG_PER_PAGE_LIST).min(all)
    }

    /// Notes that the engine has rewritten its files.
    pub(super) fn note_defragmentation(&self) {
        self.predates_defragmentation.store(true, Ordering::Relaxed);
    }

    /// Whether the engine was defragmented after the newest snapshot had begun.
    pub(super) fn predates_defragmentation(&self) -> bool {
        self.predates_defragmentation.load(Ordering::Relaxed)
    }

    /// Whether the newest snapshot is linked. It then keeps files that the state has removed.
    pub(crate) fn is_linked(&self) -> bool {
        let newest = self.newest();
        newest.and_then(|newest| newest.snapshot.0).is_some_and(|file| file.shares_files())
    }

    /// Returns the bytes of the files that the newest snapshot keeps, and the state has removed. Blocks.
    pub(super) fn bytes_beyond_state(&self) -> u64 {
        let newest = self.newest().and_then(|newest| newest.snapshot.0);
        newest.map_or(0, |file| self.snapshots.bytes_beyond_state(&file))
    }

    /// Whether the last attempt to make a snapshot found the disk full.
    pub(crate) fn lacks_room(&self) -> bool {
        self.lacks_room.load(Ordering::Relaxed)
    }

    /// Whether the last attempt to make a snapshot found the disk full, or met damage.
    pub(crate) fn has_failed(&self) -> bool {
        self.lacks_room() || self.met_damage.load(Ordering::Relaxed)
    }

    /// Number of attempts to make a snapshot that have failed so.
    pub(super) fn failures(&self) -> u64 {
        self.failures.load(Ordering::Acquire)
    }

    /// Returns the last entry of a peer's snapshot for which the volume had no room, if no transfer has begun since.
    pub(crate) fn refused_index(&self) -> Option<u64> {
        *self.refused.lock()
    }

    /// Returns a number that changes with the newest snapshot, also if the next one ends with the same entry.
    pub(super) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Relaxed)
    }

    /// Whether the newest snapshot is damaged, and another one must replace it.
    pub(crate) fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    /// Notes that a snapshot is damaged, which ends its holds. Returns whether it is the newest one.
    pub(super) fn note_damage(&self, file: &storage::snapshot::SnapshotFile, error: &SnapshotError) -> bool {
        let is_newest = self.newest().is_some_and(|newest| newest.snapshot.0.as_ref() == Some(file));
        if is_newest {
            warn_unusable(error);
            self.is_damaged.store(true, Ordering::Relaxed);
        }
        self.holds.end(file, HoldEnded::Damaged);
        is_newest
    }

    /// The newest snapshot. To read it, [hold](Self::hold_newest) it.
    pub(crate) fn newest(&self) -> Option<Snapshot> {
        self.newest.lock().as_ref().map(|(snapshot, _)| snapshot.clone())
    }

    /// Takes the right to receive, and ends the transfer that holds it. The token is cancelled when the next
    /// transfer takes it.
    async fn start_receiving(&self) -> (OwnedMutexGuard<()>, CancellationToken) {
        let mine = CancellationToken::new();
        std::mem::replace(&mut *self.receiving.newest.lock(), mine.clone()).cancel();
        (self.receiving.turn.clone().lock_owned().await, mine)
    }

    async fn begin(&self, id: &str, length: u64) -> io::Result<Arrival> {
        let (snapshots, id, index) = (self.snapshots.clone(), id.to_owned(), name::index(id));
        let begun =
            run_blocking(&*self.tasks, move || snapshots.receive_as(name::form(&id), &id, length)).await?;
        let is_full =
            matches!(&begun, Err(SnapshotError::Io { source, .. }) if storage::reserve::is_full(source));
        let before = std::mem::replace(&mut *self.refused.lock(), index.filter(|_| is_full));
        if is_full && before.is_none() {
            tracing::error!(
                length,
                "the volume has no room for the leader's snapshot; this member lags until there is"
            );
        }
        if is_full {
            // The log needs the room more than a transfer that cannot end.
            self.forget_incoming().await?;
        }
        begun.map_err(io_error)
    }

    async fn forget_incoming(&self) -> io::Result<()> {
        let snapshots = self.snapshots.clone();
        run_blocking(&*self.tasks, move || snapshots.forget_incoming()).await?.map_err(io_error)
    }

    /// Returns the newest snapshot, if it makes the snapshot `id` of a peer needless. Both have only committed entries.
    fn covering(&self, id: &str) -> Option<Snapshot> {
        let index = name::index(id)?;
        self.newest().filter(|newest| newest.meta.last_log_id.is_some_and(|last| last.index >= index))
    }

    /// Number of sound bytes that this member already has of the snapshot `id` of a peer; all, if it needs none.
    pub(crate) async fn offset(&self, id: &str) -> io::Result<u64> {
        let length =
            name::length(id).ok_or_else(|| io_error(format!("{id:?} is not the name of a snapshot")))?;
        let _turn = self.start_receiving().await;
        if self.covering(id).is_some() {
            return Ok(length);
        }
        let offset = self.begin(id, length).await?.offset();
        if offset == 0 {
            // The sender may still refuse this member, for its level.
            self.forget_incoming().await?;
        }
        Ok(offset)
    }

    /// Replaces the state with a received snapshot.
    pub(crate) async fn install(
        self: &Arc<Self>,
        machine: &Arc<Machine>,
        meta: &SnapshotMeta,
        file: SnapshotFile,
    ) -> io::Result<()> {
        // A running snapshot still reads the old state. No other one can start, because openraft's worker,
        // which would start it, waits for this call.
        machine.wait_unpinned().await;
        let (store, machine) = (self.clone(), machine.clone());
        let (installed, file) = (meta.clone(), file.get()?.clone());
        self.metrics.store.installing_snapshot.set(1);
        let done = run_blocking(&*self.tasks, move || {
            load(&machine, &store.snapshots, &file)?;
            store.set_newest(installed, file)
        })
        .await;
        self.metrics.store.installing_snapshot.set(0);
        done??;
        let last = meta.last_log_id.as_ref().map_or(0, |id| id.index);
        tracing::info!(last, "the state was replaced by a snapshot of the leader");
        self.metrics.snapshots_received.inc();
        Ok(())
    }

    /// Makes a complete snapshot the newest one, and removes the older ones that no reader holds. Blocks. Two calls never
    /// overlap: an installation waits until this member makes no snapshot.
    fn set_newest(
        &self,
        meta: SnapshotMeta,
        file: storage::snapshot::SnapshotFile,
    ) -> Result<Snapshot, MachineError> {
        let _removing = self.holds.removing.lock();
        let replaced = self.snapshots.before(&file)?;
        if let Ok(_turn) = self.receiving.turn.try_lock() {
            // This member has advanced without the transfer that broke off.
            self.snapshots.forget_incoming()?;
        }
        let lengths = Lengths::of(&self.snapshots, &file)?;
        let snapshot = Snapshot { meta, snapshot: SnapshotFile(Some(file)) };
        *self.newest.lock() = Some((snapshot.clone(), lengths));
        self.is_damaged.store(false, Ordering::Relaxed);
        self.metrics.snapshot_bytes.set(lengths.all as i64);
        self.holds.set_replaced(replaced);
        self.remove_unheld_now()?;
        self.generation.fetch_add(1, Ordering::Relaxed);
        Ok(snapshot)
    }
}

/// Returns whether an error in reading a snapshot is that of its files, and not of the volume or the version.
fn is_unusable(error: &SnapshotError) -> bool {
    match error {
        SnapshotError::Damaged(_) | SnapshotError::Invalid(_) => true,
        SnapshotError::Io { source, .. } => {
            source.kind() == io::ErrorKind::NotFound || storage::engine::is_bad_sector(source)
        }
        SnapshotError::Version { .. } => false,
    }
}

fn warn_unusable(error: &SnapshotError) {
    tracing::warn!(%error, "the newest snapshot cannot be used; another one is made from the state, which is complete");
}

/// Returns the newest snapshot of a directory, and its sizes. `None` also if the snapshot is
/// damaged: the state is complete without it, and consensus makes another one after the start.
fn newest_of(snapshots: &Snapshots) -> Result<Option<(Snapshot, Lengths)>, SnapshotError> {
    let Some(file) = snapshots.newest()? else { return Ok(None) };
    let meta = match snapshots.read(&file).and_then(|reader| meta_of(reader.header())) {
        Ok(meta) => meta,
        Err(error) if is_unusable(&error) => {
            warn_unusable(&error);
            return Ok(None);
        }
        Err(error) => return Err(error),
    };
    let lengths = Lengths::of(snapshots, &file)?;
    Ok(Some((Snapshot { meta, snapshot: SnapshotFile(Some(file)) }, lengths)))
}

/// Loads a snapshot into the state. Blocks.
pub(crate) fn load(
    machine: &Machine,
    snapshots: &Snapshots,
    file: &storage::snapshot::SnapshotFile,
) -> Result<(), MachineError> {
    let pairs_of = |mut reader: SnapshotReader| std::iter::from_fn(move || reader.next_pair().transpose());
    let mut pairs = pairs_of(snapshots.read(file)?);
    if file.shares_files() {
        machine.install_linked(&file.path, &mut pairs_of(snapshots.read_linked(file)?), &mut pairs)
    } else {
        machine.install(&mut pairs)
    }
}

/// Saves the content of `machine` as the newest snapshot on a disk where consensus does not run. `parent` is the
/// cluster that it comes from. Blocks.
pub(super) fn save_content(
    store: &Store,
    machine: &Arc<Machine>,
    parent: Option<crate::identity::ClusterId>,
) -> Result<Snapshot, MachineError> {
    let mut pin = machine.pin_for_backup().map_err(|_| MachineError::Torn)?;
    if let Some(parent) = parent {
        pin.add(crate::mvcc::State::restored_item(parent.0));
    }
    let file = build::make(store, &pin, true)?;
    store.set_newest(pin.snapshot_meta(), file)
}

/// Replaces the state with a saved content. Blocks.
pub(super) fn adopt_content(store: &Store, machine: &Machine, saved: &Snapshot) -> Result<(), MachineError> {
    saved.snapshot.0.as_ref().map_or(Ok(()), |file| load(machine, &store.snapshots, file))
}

pub(super) fn meta_of(header: &SnapshotHeader) -> Result<SnapshotMeta, SnapshotError> {
    let membership = if header.membership.is_empty() {
        StoredMembership::default()
    } else {
        codec::decode_stored_membership(header.membership.clone())
            .map_err(|error| SnapshotError::Invalid(error.to_string()))?
    };
    Ok(SnapshotMeta { last_log_id: Some(types::log_id(header.last)), last_membership: membership })
}

fn unavailable(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

/// Fails if a snapshot of the cluster `found` cannot be used on a disk with this lineage.
pub(super) fn check_cluster(lineage: &Lineage, found: ClusterId) -> Result<(), SnapshotError> {
    if lineage.includes(found) {
        return Ok(());
    }
    Err(SnapshotError::Invalid(format!("it is of cluster {found}, not {}", lineage.cluster)))
}
