//! Opening the log and the state of a disk, so that they fit together (`docs/design/disk.md`).
//!
//! The state is used only if it is whole and the log covers it. Otherwise it is deleted and rebuilt from the newest
//! snapshot. Consensus replays the rest from the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::Instant;

use super::codec;
use super::machine::{IndexCopies, Machine, MachineError, When};
use super::types::{self, EntryPayload, LogId};
use super::{marks, snapshot};
use crate::env::{Env, Tasks};
use crate::identity::{Lineage, Membership, NodeId};
use crate::limits;
use crate::metrics::Metrics;
use crate::mvcc::LoadError;
use crate::mvcc::cluster::Mark;
use crate::storage::engine::state::{self, EngineKind, OpenedState};
use crate::storage::log::{OpenError as LogError, Options};
use crate::storage::snapshot::SnapshotError;
use crate::storage::{self, DataDirectory, Log, Snapshots};

/// Why a disk cannot be opened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    /// Data that the member has acknowledged is damaged or missing. It is never repaired.
    #[error("{0}")]
    Lost(String),
    /// The disk cannot be read now, or not by this version. Nothing was changed.
    #[error("{0}")]
    Refused(String),
}

/// The membership and the marks that a disk holds, before consensus runs on it.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    /// The last membership in the log or the state; `None` if there is none.
    pub membership: Option<Membership>,
    /// The marks in the state and the log, including those in uncommitted entries.
    pub marks: BTreeMap<NodeId, Mark>,
}

/// The opened log and state of a disk.
pub struct Opened {
    /// The log.
    pub log: Log,
    /// Last entry that the log recorded as committed.
    pub committed: Option<storage::LogId>,
    /// The applied state.
    pub machine: Arc<Machine>,
    /// The snapshots.
    pub snapshots: Arc<snapshot::Store>,
    /// The membership and the marks in them.
    pub recovered: Recovered,
    engine: EngineKind,
}

impl Opened {
    /// Returns the vote and the last entry of the log or the state that are durable. Peers compare them with
    /// their marks, so they must not include anything that a crash would remove.
    pub fn on_disk(&self) -> (Option<storage::log::Vote>, Option<storage::LogId>) {
        let applied = self.machine.applied().as_ref().map(types::stored_log_id);
        let (vote, last) = self.log.on_disk();
        (vote, last.max(applied))
    }

    /// Closes the log, and then the state by `close_state`, which may block. This aborts a running snapshot,
    /// which has stopped writing when this returns.
    pub async fn close(
        self: &Arc<Self>,
        tasks: &dyn Tasks,
        close_state: impl FnOnce(&Self) + Send + 'static,
    ) {
        self.log.close().await;
        let opened = self.clone();
        tasks.blocking(Box::new(move || close_state(&opened))).await;
        self.machine.wait_unpinned().await;
    }

    /// Closes the state and records that it was closed cleanly. If the engine has failed, the next start reads all of
    /// the state. Blocks.
    pub fn close_state(&self, env: &Env, directory: &DataDirectory) -> Result<(), MachineError> {
        let (files, path, engine) = (&*env.files, directory.state(), &**self.machine.engine());
        if let Err(error) = self.machine.copy_index(When::Stopping) {
            tracing::info!(%error, "the next start reads the whole history");
        }
        let closed = if self.machine.is_lost() {
            Err(MachineError::Unreadable)
        } else {
            state::close_state(files, &path, self.engine, engine).map_err(MachineError::from)
        };
        if closed.is_err() {
            // If this fails too, the next start finds the damage when it reads it.
            let _ = engine.close();
            let _ = state::doubt(files, &path);
        }
        closed
    }
}

/// Opens the log and the state of a disk. Blocks.
pub fn open(
    env: &Env,
    directory: &DataDirectory,
    options: Options,
    engine: EngineKind,
    lineage: Lineage,
    metrics: &Metrics,
) -> Result<Opened, OpenError> {
    let refused = |error: &dyn std::fmt::Display| OpenError::Refused(error.to_string());
    let (log, found) = Log::open(env, &directory.log(), options).map_err(|error| match error {
        LogError::Damaged(_) | LogError::Missing(_) => OpenError::Lost(error.to_string()),
        _ => refused(&error),
    })?;
    if found.cut > 0 {
        tracing::info!(bytes = found.cut, "cut the torn end of the log: a write that was never acknowledged");
    }
    let snapshots = Snapshots::open(env.files.clone(), &directory.snapshots(), &directory.incoming())
        .map_err(|error| refused(&error))?
        .with_content_check(super::machine::content_check);
    let machine = Arc::new(open_state(env, directory, (engine, &lineage), &snapshots, &log, metrics)?);
    let store = snapshot::Store::new(snapshots, lineage, env.tasks.clone(), metrics.clone())
        .map_err(|error| refused(&error))?;
    let (seconds, bytes) = (metrics.fsync_seconds.clone(), metrics.store.log_written_bytes.clone());
    log.observe(Box::new(move |stats| {
        seconds.observe(stats.last_flush.as_secs_f64());
        bytes.set(i64::try_from(stats.bytes).unwrap_or(i64::MAX));
    }));
    let recovered = recover(&log, &machine).map_err(|error| refused(&error))?;
    Ok(Opened { log, committed: found.committed, machine, snapshots: Arc::new(store), recovered, engine })
}

fn open_state(
    env: &Env,
    directory: &DataDirectory,
    (kind, lineage): (EngineKind, &Lineage),
    snapshots: &Snapshots,
    log: &Log,
    metrics: &Metrics,
) -> Result<Machine, OpenError> {
    let path = directory.state();
    let refused = |error: &dyn std::fmt::Display| OpenError::Refused(error.to_string());
    let open = || state::open_state(&env.files, &*env.tasks, &path, kind);
    let load = |opened: &OpenedState| {
        let copies = matches!(kind, EngineKind::Disk { .. })
            .then(|| IndexCopies::open(env.files.clone(), &state::index(&path), lineage.cluster))
            .transpose()?;
        Machine::load_with(opened.engine.clone(), copies, opened.complete)
    };
    let note_whole = || state::note_whole(&*env.files, &path, kind).map_err(|error| refused(&error));
    let why = match open() {
        Ok(opened) => match load(&opened) {
            Ok(machine) if fits(log, machine.applied()) => {
                note_whole()?;
                return Ok(machine);
            }
            Ok(_) => {
                // Its files can be removed only after it is closed.
                let _ = opened.engine.close();
                "it does not fit the log".into()
            }
            Err(error) => {
                let _ = opened.engine.close();
                error.to_string()
            }
        },
        Err(error) => error.to_string(),
    };
    let started = Instant::now();
    state::reset_state(&*env.files, &path).map_err(|error| refused(&error))?;
    let machine = load(&open().map_err(|error| refused(&error))?).map_err(|error| refused(&error))?;
    rebuild(&machine, snapshots, lineage, log)?;
    note_whole()?;
    metrics.state_rebuild_seconds.set(started.elapsed().as_secs_f64());
    if log.last().is_some() || machine.applied().is_some() {
        tracing::info!(%why, took = ?started.elapsed(), "the state was rebuilt from snapshot and log");
    }
    Ok(machine)
}

/// Whether the log continues a state that ends with the entry `applied`: it holds that entry or has purged
/// it, and all later ones. A state without an entry is as good as none. It may be the beginning of a snapshot that was
/// being installed.
fn fits(log: &Log, applied: Option<LogId>) -> bool {
    let purged = log.purged();
    match applied.as_ref().map(types::stored_log_id) {
        None => false,
        Some(applied) => {
            let covered = purged.is_none_or(|purged| purged.index <= applied.index);
            let last = log.last().or(purged);
            let same = log.term_at(applied.index).is_none_or(|term| term == applied.term);
            covered && same && last.is_some_and(|last| applied.index <= last.index)
        }
    }
}

/// Loads the newest sound snapshot into an empty state.
///
/// A damaged snapshot is removed if the log holds everything that was in it, because consensus then rebuilds
/// the state from the log. Otherwise the disk is lost: this member may have acknowledged the missing entries.
pub(super) fn rebuild(
    machine: &Machine,
    snapshots: &Snapshots,
    lineage: &Lineage,
    log: &Log,
) -> Result<(), OpenError> {
    let listed = snapshots.list().map_err(|error| OpenError::Refused(error.to_string()))?;
    let mut damaged = Vec::new();
    let mut why = None;
    for file in listed {
        // Reads the file twice, to verify it before the first record goes into the state.
        let loaded = snapshots
            .verify(&file)
            .and_then(|verified| snapshot::check_cluster(lineage, verified.header.cluster))
            .map_err(MachineError::from)
            .and_then(|()| snapshot::load(machine, snapshots, &file));
        match loaded {
            Ok(()) => break,
            Err(error) if is_damage(&error) => {
                tracing::error!(%error, "a snapshot cannot be used; trying an older one and the log");
                why.get_or_insert(error.to_string());
                // A snapshot of another cluster never held any data of this one.
                if !matches!(error, MachineError::Snapshot(SnapshotError::Invalid(_))) {
                    damaged.push(file);
                }
            }
            // Nothing is lost: the volume is full, the disk cannot be read now, or a newer version wrote the
            // file.
            Err(error) => return Err(OpenError::Refused(error.to_string())),
        }
    }
    // Another snapshot may end with the same entry.
    let loaded = machine.applied().as_ref().map(types::stored_log_id);
    let is_known = |id: storage::LogId| log.term_at(id.index) == Some(id.term) || Some(id) <= loaded;
    if fits_after_rebuild(log, machine) && damaged.iter().all(|file| is_known(file.id)) {
        cut_conflict(log, machine);
        return snapshots.remove(&damaged).map_err(|error| OpenError::Refused(error.to_string()));
    }
    let purged = log.purged().map_or(0, |id| id.index);
    Err(OpenError::Lost(
        why.unwrap_or_else(|| {
            format!("the log begins after entry {purged}, and no snapshot reaches that far")
        }),
    ))
}

/// Whether an error means that the snapshot is damaged. After any other error it may be sound.
fn is_damage(error: &MachineError) -> bool {
    match error {
        MachineError::Snapshot(SnapshotError::Damaged(_) | SnapshotError::Invalid(_))
        | MachineError::Load(LoadError::Damaged { .. })
        | MachineError::Record(..)
        | MachineError::Torn => true,
        MachineError::Snapshot(SnapshotError::Io { .. } | SnapshotError::Version { .. })
        | MachineError::Load(LoadError::Unreadable(_) | LoadError::Copy)
        | MachineError::Engine(_)
        | MachineError::Unreadable => false,
    }
}

/// Whether the log continues the rebuilt state. The snapshot may also be ahead of the log; then the snapshot
/// counts.
fn fits_after_rebuild(log: &Log, machine: &Machine) -> bool {
    let applied = machine.applied().map(|id| id.index);
    log.purged().is_none_or(|purged| applied.is_some_and(|applied| purged.index <= applied))
}

/// Removes log entries that contradict the snapshot. They exist if the member stopped between receiving a
/// snapshot and cutting its log. A snapshot holds only committed entries, so an entry of another term in its
/// place was never committed, nor was any entry after it.
fn cut_conflict(log: &Log, machine: &Machine) {
    let Some(applied) = machine.applied().as_ref().map(types::stored_log_id) else { return };
    if log.term_at(applied.index).is_none_or(|term| term == applied.term) {
        return;
    }
    tracing::warn!(entry = %applied, "the log contradicts the snapshot; the uncommitted end of the log is cut");
    // No need to wait: if these writes are lost, so are all later ones, and the next start repeats them.
    log.purge(applied, Box::new(drop));
    log.truncate_after(Some(applied), Box::new(drop));
}

/// Reads the last membership and all marks from the state and the log.
fn recover(log: &Log, machine: &Machine) -> Result<Recovered, String> {
    let stored = machine.membership();
    let mut membership = (!stored.voter_ids().collect::<Vec<_>>().is_empty())
        .then(|| types::identity_membership(stored.membership()));
    let mut marks = machine.with_state(|state| state.cluster().marks.clone());
    let mut next = machine.applied().map_or(0, |id| id.index + 1);
    if let Some((first, _)) = log.first_last() {
        next = next.max(first);
    }
    let end = log.last().map_or(0, |last| last.index + 1);
    while next < end {
        let entries = log.read(next..end, limits::APPEND_BYTES).map_err(|error| error.to_string())?;
        let Some(last) = entries.last() else { break };
        next = last.id.index + 1;
        for entry in entries {
            let payload = codec::decode_payload(entry.payload).map_err(|error| error.to_string())?;
            match payload {
                EntryPayload::Membership(found) => membership = Some(types::identity_membership(&found)),
                EntryPayload::Normal(batch) => marks::add_from(&batch, &mut marks)?,
                EntryPayload::Blank => {}
            }
        }
    }
    Ok(Recovered { membership, marks })
}
