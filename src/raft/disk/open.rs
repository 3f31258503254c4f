//! Opening the log and the state of a disk, so that they fit together (`docs/design/disk.md`).
//!
//! The state is used only if it is whole and the log covers it. Otherwise it is deleted and rebuilt from the newest
//! snapshot. Consensus replays the rest from the log.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use rustix::io::Errno;
use tokio::time::Instant;

use super::rebuild::{self, NoSource, Source};
use crate::env::{Env, Tasks};
use crate::identity::{Level, Lineage, Membership, NodeId};
use crate::limits;
use crate::metrics::Metrics;
use crate::mvcc::cluster::Mark;
use crate::mvcc::{State, layout};
use crate::raft::codec;
use crate::raft::machine::{EngineHistory, IndexCopies, Machine, MachineError, When};
use crate::raft::membership::marks;
use crate::raft::snapshot;
use crate::raft::types::{self, EntryPayload, LogId, StoredMembership};
use crate::storage::engine::state::{self, EngineKind, OpenedState};
use crate::storage::engine::{EngineError, is_bad_sector};
use crate::storage::log::{OpenError as LogError, Options};
use crate::storage::snapshot::SnapshotError;
use crate::storage::{self, DataDirectory, Engine as _, Log, MemoryEngine, Snapshots};

/// Directory in which a seed builds its state. A data directory that holds only this counts as blank.
pub(super) const SCRATCH: &str = "seed.tmp";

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

/// What a start finds on a disk whose log is sound.
pub(crate) enum Opening {
    /// Log and state fit together.
    Open(Box<Opened>),
    /// The state and the snapshot share damage.
    Damaged(Box<Damaged>),
}

impl Opening {
    /// Returns the opened disk, for a caller that cannot have it repaired.
    pub(crate) fn or_lost(self) -> Result<Opened, OpenError> {
        match self {
            Self::Open(opened) => Ok(*opened),
            Self::Damaged(damaged) => Err(OpenError::Lost(damaged.reason)),
        }
    }
}

/// A disk that keeps its log and its vote, and needs the state of another member (`docs/design/repair.md`).
pub(crate) struct Damaged {
    parts: Parts,
    /// What is damaged.
    pub(crate) reason: String,
    /// The membership and the marks in the snapshot's small state and in the log.
    pub(crate) recovered: Recovered,
    /// Index of the entry that the other state must hold.
    pub(in crate::raft) at_least: u64,
    /// The snapshots, to which that of the other member is added.
    pub(in crate::raft) store: snapshot::Store,
    /// Last entry in the damaged snapshot.
    saved: storage::LogId,
}

impl Damaged {
    /// Returns the vote and the last entry that are durable, as [`Opened::on_disk`] does.
    pub(crate) fn on_disk(&self) -> (Option<storage::log::Vote>, Option<storage::LogId>) {
        let (vote, last) = self.parts.log.on_disk();
        (vote, last.max(Some(self.saved)))
    }

    /// Opens the state again, after a snapshot was added. Blocks.
    pub(crate) fn reopen(&self, env: &Env, directory: &DataDirectory) -> Result<Opening, OpenError> {
        self.parts.clone().open(env, directory)
    }

    /// Closes the log.
    pub(crate) async fn close(&self) {
        self.parts.log.close().await;
    }
}

/// What is open before the state is.
#[derive(Clone)]
struct Parts {
    log: Log,
    committed: Option<storage::LogId>,
    snapshots: Snapshots,
    engine: EngineKind,
    lineage: Lineage,
    metrics: Metrics,
}

fn refused(error: impl std::fmt::Display) -> OpenError {
    OpenError::Refused(error.to_string())
}

/// Refuses a disk that fails to read. That may pass, and may have struck other members too, so the disk is not lost.
fn unreadable(mut reason: String) -> OpenError {
    reason.push_str(
        ". Nothing was changed. If this lasts and the cluster runs without this member, give it an empty volume",
    );
    OpenError::Refused(reason)
}

fn refused_at(path: &Path) -> impl Fn(std::io::Error) -> OpenError {
    move |error| refused(format_args!("{}: {error}", path.display()))
}

/// Opens the log and the state of a disk. A disk is not lost while another member's state can repair it. Blocks.
pub(crate) fn open(
    env: &Env,
    directory: &DataDirectory,
    options: Options,
    engine: EngineKind,
    lineage: Lineage,
    metrics: &Metrics,
) -> Result<Opening, OpenError> {
    let reserve = directory.reserve().clone();
    let waiting = Env { files: reserve.waiting_files(), ..env.clone() };
    let (log, found) = Log::open(&waiting, &directory.log(), options).map_err(|error| match error {
        LogError::Damaged(_) | LogError::Missing(_) => OpenError::Lost(error.to_string()),
        LogError::Io { ref source, .. } if is_bad_sector(source) => unreadable(error.to_string()),
        _ => refused(error),
    })?;
    if found.cut > 0 {
        tracing::info!(bytes = found.cut, "cut the torn end of the log: a write that was never acknowledged");
    }
    if let Err(error) = state::reset_state(&*env.files, &directory.root().join(SCRATCH)) {
        tracing::warn!(%error, "cannot remove what an interrupted seed has left; the next start tries again");
    }
    let snapshots = Snapshots::open(reserve.files(), &directory.snapshots(), &directory.incoming())
        .map_err(refused)?
        .with_reserve(reserve)
        .with_content_check(crate::raft::machine::content_check);
    let (seconds, bytes) = (metrics.fsync_seconds.clone(), metrics.store.log_written_bytes.clone());
    log.observe(Box::new(move |stats| {
        seconds.observe(stats.last_flush.as_secs_f64());
        bytes.set(i64::try_from(stats.bytes).unwrap_or(i64::MAX));
    }));
    let (committed, metrics) = (found.committed, metrics.clone());
    Parts { log, committed, snapshots, engine, lineage, metrics }.open(env, directory)
}

impl Parts {
    fn open(self, env: &Env, directory: &DataDirectory) -> Result<Opening, OpenError> {
        let path = directory.state();
        let was_interrupted = state::was_interrupted(&*env.files, &path);
        let machine = match self.load(env, &path) {
            Ok(machine) if fits(&self.log, machine.applied()) => machine,
            Ok(machine) if self.is_behind(machine.applied())? => {
                let _ = machine.engine().close();
                let (log, entry) = (directory.log(), machine.applied().map_or(0, |id| id.index));
                let reason = format!(
                    "the state has applied entry {entry}, which the log in {} has lost",
                    log.display()
                );
                return Err(OpenError::Lost(reason));
            }
            Err(error) if is_about_the_volume(&error) => return Err(refused(error)),
            unusable => {
                // Its files can be removed only after it is closed.
                let why = unusable.map_or_else(
                    |error| format!("it was {}", error.describe_state(was_interrupted)),
                    |machine| {
                        let _ = machine.engine().close();
                        "it does not fit the log".into()
                    },
                );
                match rebuild::find_source(&self.snapshots, &self.lineage, &self.log) {
                    Ok(source) => self.rebuild(env, &path, source, &why)?,
                    Err(NoSource::Refused(reason)) => return Err(OpenError::Refused(reason)),
                    Err(NoSource::Damaged { reason, at_least, may_pass }) => {
                        let otherwise = if may_pass { unreadable } else { OpenError::Lost };
                        let damaged = self.damaged(env, reason.clone(), at_least);
                        return damaged.map(Box::new).map(Opening::Damaged).ok_or_else(|| otherwise(reason));
                    }
                }
            }
        };
        state::note_whole(&*directory.reserve().waiting_files(), &path, self.engine)
            .map_err(refused_at(&path))?;
        let cluster = machine.with_state(|state| (state.cluster().marks.clone(), state.cluster().level));
        let applied = machine.applied().map(|id| id.index);
        let recovered = recover(&self.log, applied, &machine.applied_membership(), cluster)
            .inspect_err(|_| drop(machine.engine().close()))?;
        let (machine, snapshots) = (Arc::new(machine), Arc::new(self.store(env).map_err(refused)?));
        let Self { log, committed, engine, .. } = self;
        Ok(Opening::Open(Box::new(Opened { log, committed, machine, snapshots, recovered, engine })))
    }

    /// Opens the engine and loads its state. After an error the engine is closed.
    fn load(&self, env: &Env, path: &Path) -> Result<Machine, MachineError> {
        let OpenedState { engine, complete, .. } =
            state::open_state_with_reserve(self.snapshots.reserve(), &*env.tasks, path, self.engine)?;
        let open_copies = || IndexCopies::open(env.files.clone(), &state::index(path), self.lineage.cluster);
        let copies = self.has_files().then(open_copies).transpose().map_err(MachineError::from);
        let loaded = copies.and_then(|copies| Machine::load_with(engine.clone(), copies, complete));
        loaded.inspect_err(|_| drop(engine.close()))
    }

    /// Whether the log and the snapshots end before the entry `applied`. An entry is durable before it is applied.
    fn is_behind(&self, applied: Option<LogId>) -> Result<bool, OpenError> {
        let saved = self.snapshots.newest().map_err(refused)?.map(|file| file.id);
        let kept = [self.log.last(), self.log.purged(), saved].into_iter().flatten().map(|id| id.index).max();
        Ok(applied.map(|id| id.index) > kept)
    }

    fn has_files(&self) -> bool {
        self.engine.has_files()
    }

    fn store(&self, env: &Env) -> Result<snapshot::Store, SnapshotError> {
        let (snapshots, lineage) = (self.snapshots.clone(), self.lineage.clone());
        let store = snapshot::Store::new(snapshots, lineage, env.tasks.clone(), self.metrics.clone())?;
        Ok(store.linking(self.has_files()).continued_by(self.log.purged()))
    }

    /// Deletes the state, and builds it again from `source`.
    fn rebuild(&self, env: &Env, path: &Path, source: Source, why: &str) -> Result<Machine, OpenError> {
        let started = Instant::now();
        state::reset_state(&*env.files, path).map_err(refused_at(path))?;
        let machine = self.load(env, path).map_err(refused)?;
        source.load(&machine, &self.snapshots, &self.log).map_err(|error| {
            if rebuild::is_damage(&error) { OpenError::Lost(error.to_string()) } else { refused(error) }
        })?;
        self.metrics.state_rebuild_seconds.set(started.elapsed().as_secs_f64());
        if self.log.last().is_some() || machine.applied().is_some() {
            tracing::info!(%why, took = ?started.elapsed(), "the state was rebuilt from snapshot and log");
        }
        Ok(machine)
    }

    /// Returns the disk as one that can be repaired. It cannot if it has no other member, or if its marks are unknown:
    /// a peer would take their absence as proof that it is not rolled back.
    fn damaged(self, env: &Env, reason: String, at_least: u64) -> Option<Damaged> {
        let newest = self.snapshots.newest().ok()??;
        let has_gap = self.log.purged().is_some_and(|purged| purged.index > newest.id.index);
        if has_gap || !newest.shares_files() {
            return None;
        }
        let mut reader = self.snapshots.read_linked(&newest).ok()?;
        snapshot::check_cluster(&self.lineage, reader.header().cluster).ok()?;
        let membership = snapshot::meta_of(reader.header()).ok()?.last_membership;
        let mut small = storage::Batch::default();
        while let Some(pair) = reader.next_pair().ok()? {
            small.puts.extend(Some(pair).filter(|(key, _)| key.first() == Some(&layout::SMALL)));
        }
        let engine = Arc::new(MemoryEngine::new());
        engine.commit(small).ok()?;
        let state = State::load(&EngineHistory(engine)).ok()?;
        let cluster = (state.cluster().marks.clone(), state.cluster().level);
        let recovered = recover(&self.log, Some(newest.id.index), &membership, cluster).ok()?;
        let store = self.store(env).ok()?;
        let has_others = recovered.membership.as_ref()?.members.len() > 1;
        has_others.then_some(Damaged { parts: self, reason, recovered, at_least, store, saved: newest.id })
    }
}

/// Whether an error says nothing about the state's files: the volume is full or read-only, or the process lacks a
/// permission, memory or descriptors.
fn is_about_the_volume(error: &MachineError) -> bool {
    use std::io::ErrorKind::{OutOfMemory, PermissionDenied, QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    let (MachineError::Engine(EngineError::Io(error))
    | MachineError::Snapshot(SnapshotError::Io { source: error, .. })) = error
    else {
        return false;
    };
    matches!(error.kind(), StorageFull | QuotaExceeded | ReadOnlyFilesystem | PermissionDenied | OutOfMemory)
        || matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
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

/// Returns the last membership and all marks: those of a state that ends with the entry `applied`, and then those of the
/// log.
///
/// An entry that cannot be decoded was altered before it got its checksum, and no start could apply it. So the disk is
/// lost, unless the cluster's `level` has risen to that of a newer version before the entry.
fn recover(
    log: &Log,
    applied: Option<u64>,
    stored: &StoredMembership,
    (mut marks, mut level): (BTreeMap<NodeId, Mark>, Level),
) -> Result<Recovered, OpenError> {
    let mut membership = (!stored.voter_ids().collect::<Vec<_>>().is_empty())
        .then(|| types::identity_membership(stored.membership()));
    let mut next = applied.map_or(0, |index| index + 1);
    if let Some((first, _)) = log.first_last() {
        next = next.max(first);
    }
    let end = log.last().map_or(0, |last| last.index + 1);
    while next < end {
        let entries = log.read(next..end, limits::APPEND_BYTES).map_err(refused)?;
        let Some(last) = entries.last() else { break };
        next = last.id.index + 1;
        for entry in entries {
            let undecodable = move |error: codec::CodecError| {
                let reason = format!("entry {} of the log cannot be decoded: {error}", entry.id);
                if level > Level::NEWEST { OpenError::Refused(reason) } else { OpenError::Lost(reason) }
            };
            match codec::decode_payload(entry.payload).map_err(undecodable)? {
                EntryPayload::Membership(found) => membership = Some(types::identity_membership(&found)),
                EntryPayload::Normal(batch) => {
                    level =
                        marks::add_from(&batch, &mut marks).map_err(undecodable)?.unwrap_or(level).max(level);
                }
                EntryPayload::Blank => {}
            }
        }
    }
    Ok(Recovered { membership, marks })
}
