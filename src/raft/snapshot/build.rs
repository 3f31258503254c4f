//! Making a snapshot of a pinned state.

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use openraft::storage::RaftSnapshotBuilder;

use super::{Snapshot, SnapshotFile, Store, io_error};
use crate::env::run_blocking;
use crate::identity::ClusterId;
use crate::limits::Threshold;
use crate::raft::codec;
use crate::raft::machine::{MachineError, Pin};
use crate::raft::types::{self, SnapshotMeta, TypeConfig};
use crate::storage::engine::EngineError;
use crate::storage::snapshot::{self, SnapshotError, SnapshotHeader, SnapshotWriter};
use crate::storage::{Snapshots, reserve};

/// Makes one snapshot from a pinned state.
pub struct Builder {
    pin: Option<Pin>,
    store: Arc<Store>,
}

impl Builder {
    pub(crate) fn new(pin: Pin, store: Arc<Store>) -> Self {
        Self { pin: Some(pin), store }
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let pin = self.pin.take().ok_or_else(|| io_error("a builder makes one snapshot"))?;
        if pin.applied.is_none() {
            // The state is empty. An error would stop openraft.
            return Ok(no_snapshot());
        }
        let started = tokio::time::Instant::now();
        let (store, machine) = (self.store.clone(), pin.machine().clone());
        let was_defragmented = store.predates_defragmentation.swap(false, Ordering::Relaxed);
        // The job owns the pin, so compaction and the installation of another snapshot wait for the job.
        let made = run_blocking(&*self.store.tasks, move || {
            // A snapshot that fails lets the member serve on, and one that waits for space does not.
            let cost = pin.machine().engine().round_cost();
            store.snapshots.check_room_to_link(cost.of_flush())?;
            // The log will be cut at this entry, and the engine's files must not be behind it. This comes first, because a
            // snapshot that has its name counts at the next start.
            pin.flush()?;
            // A damaged snapshot may share an old page with this one.
            let is_large =
                Threshold::SnapshotVerifiedBytes.is_exceeded_by(pin.machine().file_bytes() as usize);
            let file = make(&store, &pin, store.is_damaged() || !is_large)?;
            store.set_newest(pin.snapshot_meta(), file)
        });
        let made = made.await?;
        self.store.lacks_room.store(made.as_ref().is_err_and(is_full), Ordering::Relaxed);
        self.store.met_damage.store(made.as_ref().is_err_and(MachineError::is_damage), Ordering::Relaxed);
        let snapshot = match made {
            Ok(snapshot) => snapshot,
            // An error would stop openraft, but these two only mean that the log cannot be cut yet.
            Err(error) if self.store.has_failed() => {
                self.store.failures.fetch_add(1, Ordering::Release);
                self.store.predates_defragmentation.fetch_or(was_defragmented, Ordering::Relaxed);
                if is_full(&error) {
                    tracing::error!(%error, "the volume has no room for a snapshot, so the log grows; make room on it");
                } else {
                    tracing::warn!(%error, "a snapshot met damage, and was not made; the state is being verified");
                    machine.suspect_damage();
                }
                return Ok(no_snapshot());
            }
            Err(error) => return Err(error.into()),
        };
        self.store.metrics.snapshots_made.inc();
        self.store.metrics.snapshot_save_seconds.observe(started.elapsed().as_secs_f64());
        let last = snapshot.meta.last_log_id.as_ref().map_or(0, |id| id.index);
        let bytes = self.store.bytes();
        tracing::info!(last, bytes, took = ?started.elapsed(), "a snapshot was made");
        Ok(snapshot)
    }
}

/// Stands for a snapshot that was not made.
fn no_snapshot() -> Snapshot {
    Snapshot { meta: SnapshotMeta::default(), snapshot: SnapshotFile(None) }
}

fn is_full(error: &MachineError) -> bool {
    matches!(error, MachineError::Snapshot(SnapshotError::Io { source, .. })
        | MachineError::Engine(EngineError::Io(source)) if reserve::is_full(source))
}

/// Makes a complete snapshot of the pinned state. It shares the records with the engine, if that can. If it
/// `reads_all`, it compares all records with the digest.
pub(super) fn make(
    store: &Store,
    pin: &Pin,
    reads_all: bool,
) -> Result<snapshot::SnapshotFile, MachineError> {
    let (snapshots, cluster) = (&store.snapshots, store.lineage().cluster);
    let linked = link(snapshots, cluster, pin)?;
    store.can_link.store(linked.is_some(), Ordering::Relaxed);
    Ok(match linked {
        Some(writer) if reads_all => writer.finish()?.0,
        Some(writer) => writer.finish_without_pages()?,
        None => write(snapshots, cluster, pin)?.finish()?.0,
    })
}

/// Writes the pinned state to a linked snapshot, which the caller must finish. Blocks. Returns `None` if the engine or
/// the file system cannot share files.
fn link(
    snapshots: &Snapshots,
    cluster: ClusterId,
    pin: &Pin,
) -> Result<Option<SnapshotWriter>, MachineError> {
    let (mut writer, directory) = snapshots.write_linked(&header(cluster, pin)?)?;
    let mut written = Ok(());
    let is_shared = pin.share(&directory, &mut |first, place| {
        written = writer.pair(first, place);
        if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    written?;
    if !is_shared? {
        return Ok(None);
    }
    for (key, value) in pin.small() {
        writer.pair(key, value)?;
    }
    Ok(Some(writer))
}

/// Writes the pinned state to a snapshot file, which the caller must finish. Blocks.
fn write(snapshots: &Snapshots, cluster: ClusterId, pin: &Pin) -> Result<SnapshotWriter, MachineError> {
    let header = header(cluster, pin)?;
    snapshots.check_room(pin.bytes)?;
    let mut writer = snapshots.write(&header)?;
    pin.visit(&mut |key, value| writer.pair(key, value))?;
    Ok(writer)
}

fn header(cluster: ClusterId, pin: &Pin) -> Result<SnapshotHeader, SnapshotError> {
    let invalid = || SnapshotError::Invalid("nothing was applied yet".into());
    Ok(SnapshotHeader {
        cluster,
        last: types::stored_log_id(pin.applied.as_ref().ok_or_else(invalid)?),
        revision: pin.revision,
        membership: codec::encode_stored_membership(&pin.membership),
        membership_id: pin.membership.log_id().as_ref().map(types::stored_log_id),
    })
}
