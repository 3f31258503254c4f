//! This node's own disk: its identity, its log and its state (docs/design/identity.md).
//!
//! A start proceeds in an order that keeps the disk consistent after any crash: lock, identity, increased
//! boot, log, state. The log and the newest snapshot are the truth. The state is rebuilt from them unless it
//! was closed cleanly, passes its checks and matches the log.
//!
//! * `joining`, `recovery`, `seeding`: what else writes an identity: joining a cluster, an operator's request, a
//!   backup that a new cluster starts from
//! * `repairing`: a disk that needs the state of another member
//!
//! A member of a cluster exits with 12 at every start only in these cases. It deletes nothing.
//!
//! | Cause | Why it does not rejoin with an empty disk |
//! |---|---|
//! | a newer version wrote the volume | that version needs the data |
//! | `identity` and `identity.spare` are both damaged or missing | nothing proves that the volume is this member's |
//! | the directory has a store at another place, or etcd files that do not fit | the mount or a restore may be wrong |
//! | the process lacks the permission for a file | a new disk on this volume would fail too |
//! | an I/O error hides the identity or the log | the error may pass, and may have hit a majority |
//! | a member of `setstone etcd` was removed, even if it was added again | a person has decided that |

mod joining;
mod recovery;
mod repairing;
mod seeding;

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use setstone_types::hash;
use tokio::time::Instant;

use super::protection;
use super::seed::Seed;
use crate::config::{Cluster, Config};
use crate::env::Env;
use crate::env::observer::{self, Seen};
use crate::error::Error;
use crate::identity::{
    Boot, ClusterId, DiskIdentity, DiskState, IdentityFile, LastStop, Level, Lineage, NodeId, Ordinal,
    OrdinalRange, Request,
};
use crate::membership::{
    Admitted, ConsensusView, Disk, Held, Local, LogId, PrepareRefusal, Prepared, Vote, What,
};
use crate::metrics::Metrics;
use crate::raft::{self, Gate, Opened, Sender};
use crate::status::Protection;
use crate::storage::engine::state::EngineKind;
use crate::storage::log::{self, Options};
use crate::storage::{DataDirectory, Log, Reserve, etcd_files};
use crate::supervisor::Task;

/// The node's disk. Shared by the starter, the membership service and the node.
pub(super) struct LocalDisk {
    pub(super) env: Env,
    identity_file: IdentityFile,
    ordinal: Ordinal,
    options: Options,
    engine: EngineKind,
    replaces_etcd: bool,
    /// What the settings say about it; without `users`.
    pub(super) protection: Protection,
    pub(super) metrics: Metrics,
    consensus: Gate,
    seed: OnceLock<Arc<Seed>>,
    /// The highest level that all founders read, if this process founds the cluster.
    founders_level: OnceLock<Level>,
    inner: Mutex<Inner>,
    /// Held while the state of a repaired disk is opened.
    reopening: Arc<tokio::sync::Mutex<()>>,
    /// Declared last, so that the lock is released after everything in the directory is closed.
    directory: Arc<DataDirectory>,
}

struct Inner {
    /// Whether [`LocalDisk::load`] is still running or has failed. Only the identity is known then.
    loading: bool,
    identity: Option<DiskIdentity>,
    boot: Boot,
    /// Log and state, if the identity has them.
    opened: Option<Arc<Opened>>,
    /// The log alone, if the state is damaged.
    repair: Option<repairing::Repair>,
    at_boot: Held,
    /// Whether [`LocalDisk::close`] was called. The directory may then belong to another process.
    closed: bool,
    /// Membership data in the log and the state when they were opened.
    recovered: raft::Recovered,
    /// When and why the operator's last request was not carried out.
    unfulfilled: Option<(Instant, String)>,
}

/// Interval at which the cluster's level is compared with the one on disk.
const LEVEL_INTERVAL: Duration = Duration::from_secs(1);

/// Free bytes that a new state needs.
const NEW_STATE_BYTES: u64 = 2 << 20;
/// Free bytes that a new identity and its spare need.
const IDENTITY_ROOM_BYTES: u64 = 16 << 10;

/// Converts an error that makes the disk unusable. Nothing was changed on disk.
pub(super) fn start_error(error: impl std::fmt::Display) -> Error {
    Error::Disk(error.to_string())
}

/// Refuses settings with which a member would found an empty cluster beside the files of an etcd. `setstone etcd` makes these
/// files the seed, or lets the member only join.
fn check_import(
    directory: &DataDirectory,
    identity: Option<&DiskIdentity>,
    config: &Config,
) -> Result<(), Error> {
    let may_found = identity.is_none_or(|identity| matches!(identity.state, DiskState::Prepared { .. }));
    let is_arranged =
        matches!(&config.cluster, Cluster::Initial(initial) if initial.existing || config.seed.is_some());
    if directory.has_etcd() && may_found && !is_arranged {
        return Err(Error::Disk(format!(
            "{} was the data directory of an etcd, so no empty cluster is bootstrapped there. Nothing was changed. \
             Start `setstone etcd` on it, or use another directory",
            directory.root().display()
        )));
    }
    Ok(())
}

impl LocalDisk {
    /// Reads the identity of the disk. Blocks. [`LocalDisk::load`] must follow.
    pub(super) fn open(
        env: &Env,
        config: &Config,
        directory: DataDirectory,
        ordinal: Ordinal,
        metrics: Metrics,
        consensus: Gate,
    ) -> Result<Self, Error> {
        let identity_file = IdentityFile::new(env.files.clone(), directory.root());
        let identity = super::owner::identify(&identity_file, &directory, config)?;
        check_import(&directory, identity.as_ref(), config)?;
        let options = Options {
            segment_bytes: config.tuning.log_segment_bytes,
            cache_bytes: config.tuning.log_cache_bytes,
        };
        let cache_bytes = config.tuning.engine_cache_bytes;
        let engine = match (&config.data, config.internal.open_small) {
            (crate::config::Data::Memory, _) => EngineKind::Memory,
            (_, None) => EngineKind::Disk { cache_bytes },
            (_, Some(open_small)) => EngineKind::Custom { cache_bytes, open_small },
        };
        let boot = Boot { number: 0, random: env.random.next_u64() };
        let inner = Inner {
            loading: true,
            identity,
            boot,
            opened: None,
            repair: None,
            at_boot: Held::default(),
            closed: false,
            recovered: raft::Recovered::default(),
            unfulfilled: None,
        };
        Ok(Self {
            env: env.clone(),
            directory: Arc::new(directory),
            identity_file,
            ordinal,
            options,
            engine,
            replaces_etcd: config.internal.replaces_etcd,
            protection: protection::of(config),
            metrics,
            consensus,
            seed: OnceLock::new(),
            founders_level: OnceLock::new(),
            inner: Mutex::new(inner),
            reopening: Arc::default(),
        })
    }

    /// Sets the backup that a new cluster starts from. Call it before the starter runs.
    pub(super) fn set_seed(&self, seed: Arc<Seed>) {
        // A node has one.
        let _ = self.seed.set(seed);
    }

    pub(super) fn seed(&self) -> Option<&Arc<Seed>> {
        self.seed.get()
    }

    /// Returns the space that this member owns on its volume.
    pub(super) fn reserve(&self) -> &Reserve {
        self.directory.reserve()
    }

    /// Waits until the identity can be stored. That happens under a lock that the probes need, and so cannot wait itself.
    pub(super) async fn wait_for_room(&self) {
        while !self.reserve().has_room(IDENTITY_ROOM_BYTES) {
            // No event announces free space.
            tokio::time::sleep(crate::env::files::FULL_VOLUME_PAUSE).await;
        }
    }

    /// Returns the volume that holds the disk.
    pub(super) fn volume(&self) -> crate::duties::Volume {
        crate::duties::Volume {
            files: self.env.files.clone(),
            tasks: self.env.tasks.clone(),
            directory: self.directory.root().to_owned(),
        }
    }

    /// Opens the log and the state. Rebuilds the state if necessary, which takes long for a large one.
    /// Blocks. If a member's log is damaged or missing, marks the disk as lost.
    pub(super) fn load(&self) -> Result<(), Error> {
        let identity = self.inner.lock().identity.clone();
        if let Some(identity) = identity {
            if matches!(identity.state, DiskState::Member | DiskState::Lost { .. }) {
                self.mark_for_scripts();
            }
            self.resume(&identity)?;
        }
        self.inner.lock().loading = false;
        Ok(())
    }

    /// Resumes with the identity that was on the disk before this start.
    fn resume(&self, identity: &DiskIdentity) -> Result<(), Error> {
        if identity.ordinal != self.ordinal {
            // The disk belongs to another pod. It is reported and rejected, and nothing on it changes, not
            // even the boot.
            let mut inner = self.inner.lock();
            inner.boot.number = identity.boot;
            inner.identity = Some(identity.clone());
            return Ok(());
        }
        let identity_file = self.identity_file.through(self.reserve().waiting_files());
        let (identity, boot) = identity_file.raise_boot(identity, &*self.env.random).map_err(start_error)?;
        {
            let mut inner = self.inner.lock();
            inner.boot = boot;
            inner.identity = Some(identity.clone());
        }
        match identity.state {
            DiskState::Lost { ref reason, .. } => {
                tracing::warn!(
                    reason,
                    "the disk is lost; it takes no part in the cluster, and nothing was deleted"
                );
                let held = self.held_by_lost_disk();
                self.inner.lock().at_boot = held;
                return Ok(());
            }
            // The disk was not admitted yet, so it has no log.
            DiskState::Joining { .. } if identity.node_id == NodeId::default() => return Ok(()),
            DiskState::Prepared { .. } | DiskState::Joining { .. } | DiskState::Member => {}
        }
        let began = Instant::now();
        // Open them without the lock, so that peers can be told meanwhile that the disk is being opened.
        let (env, lineage) = (&self.env, identity.lineage());
        match raft::open(env, &self.directory, self.options, self.engine, lineage, &self.metrics) {
            Ok(raft::Opening::Damaged(damaged)) => self.keep_damaged(*damaged),
            Ok(raft::Opening::Open(opened)) => {
                self.log_opened(&opened, began);
                Self::take(&mut self.inner.lock(), identity.node_id, *opened);
            }
            Err(raft::OpenError::Lost(reason)) => {
                tracing::error!(
                    %reason,
                    "the disk is lost; it takes no part in the cluster, and nothing was deleted"
                );
                observer::tell(|| Seen::Lost { node: identity.node_id.0 });
                let lost = identity.lost(reason);
                identity_file.store(&lost).map_err(start_error)?;
                let held = self.held_by_lost_disk();
                let mut inner = self.inner.lock();
                (inner.identity, inner.at_boot) = (Some(lost), held);
            }
            Err(raft::OpenError::Refused(reason)) => return Err(Error::Disk(reason)),
        }
        Ok(())
    }

    /// Logs what was opened, what had to be rebuilt, and how long it took.
    fn log_opened(&self, opened: &Opened, began: Instant) {
        let figures = opened.machine.figures();
        let (revision, keys) = (figures.revision, figures.keys);
        tracing::info!(
            log_entries = opened.log.first_last().map_or(0, |(first, last)| last - first + 1),
            last_entry = opened.log.last().map_or(0, |id| id.index),
            state_entry = opened.machine.applied().map_or(0, |id| id.index),
            revision,
            keys,
            rebuilt_in_seconds = self.metrics.state_rebuild_seconds.get(),
            took = ?began.elapsed(),
            "the disk is open"
        );
    }

    fn open_parts(&self, lineage: Lineage) -> Result<Opened, raft::OpenError> {
        // The caller may hold a lock that the probes need, so nothing may wait for space.
        if !self.reserve().has_room(NEW_STATE_BYTES) {
            return Err(raft::OpenError::Refused("the volume is full".into()));
        }
        raft::open(&self.env, &self.directory, self.options, self.engine, lineage, &self.metrics)?.or_lost()
    }

    fn take(inner: &mut Inner, node: NodeId, opened: Opened) {
        inner.at_boot = held(&opened);
        let (node, vote) = (node.0, opened.log.vote());
        let vote =
            vote.map_or((0, 0, false), |vote| (vote.term, vote.node.unwrap_or_default(), vote.committed));
        let last = (inner.at_boot.last.term, inner.at_boot.last.index);
        observer::tell(|| Seen::Opened { node, vote, last });
        observer::tell(|| Seen::Kept { node, index: opened.snapshots.newest_index().unwrap_or(0) });
        if observer::is_active() {
            tell_entries(node, &opened.log);
        }
        inner.recovered = opened.recovered.clone();
        inner.opened = Some(Arc::new(opened));
    }

    /// Returns the sender of this member's messages, once the disk has an identity.
    pub(super) fn sender(&self) -> Option<Sender> {
        let inner = self.inner.lock();
        let identity = inner.identity.as_ref()?;
        Some(Sender {
            cluster: identity.cluster,
            node: identity.node_id,
            boot: inner.boot.number,
            boot_random: inner.boot.random,
        })
    }

    /// Returns the log and the state, if they are open.
    pub(super) fn opened(&self) -> Option<Arc<Opened>> {
        self.inner.lock().opened.clone()
    }

    /// Records in the identity that the log is no longer empty. If it is empty at a later start, the disk is
    /// lost. The files of an etcd are outdated from now on.
    pub(super) fn settle(&self) -> Result<(), Error> {
        let mut inner = self.inner.lock();
        if let Some(settled) = inner.identity.as_ref().and_then(|identity| identity.settled(true)) {
            self.identity_file.store(&settled).map_err(start_error)?;
            inner.identity = Some(settled);
        }
        drop(inner);
        self.mark_for_scripts();
        self.directory.end_import().map_err(start_error)
    }

    /// Shows etcd's scripts that the directory holds data.
    fn mark_for_scripts(&self) {
        if self.replaces_etcd
            && let Err(error) = etcd_files::mark(self.directory.root())
        {
            tracing::warn!(%error, "cannot prepare the folder `member`; scripts may take the data directory for empty");
        }
    }

    /// Stores the cluster's level if it is higher than the one on disk.
    fn store_level(&self, level: Level) -> Result<(), Error> {
        let inner = self.inner.lock();
        match &inner.identity {
            Some(identity) if level > self.identity_file.level() => {
                self.identity_file.raise_level(identity, level).map_err(start_error)
            }
            _ => Ok(()),
        }
    }

    /// Marks the disk as lost.
    pub(super) fn lose(&self, reason: &str) -> Result<(), Error> {
        let mut inner = self.inner.lock();
        let Some(lost) = inner.identity.as_ref().map(|identity| identity.lost(reason)) else { return Ok(()) };
        observer::tell(|| Seen::Lost { node: lost.node_id.0 });
        self.identity_file.store(&lost).map_err(start_error)?;
        inner.identity = Some(lost);
        Ok(())
    }

    /// Stores the decision of this stop, to be shown after the next start.
    pub(super) fn note_stop(&self, decided: &str) -> Result<(), Error> {
        let mut inner = self.inner.lock();
        let Some(identity) = inner.identity.clone() else { return Ok(()) };
        let last_stop = Some(LastStop { boot: inner.boot.number, decided: decided.to_owned() });
        let stopped = DiskIdentity { last_stop, ..identity };
        self.identity_file.store(&stopped).map_err(start_error)?;
        inner.identity = Some(stopped);
        Ok(())
    }

    /// Returns the decision of the last regular stop, if it is known.
    pub(super) fn last_stop(&self) -> Option<LastStop> {
        self.inner.lock().identity.as_ref()?.last_stop.clone()
    }

    /// Closes the log and the state, marks the state as closed cleanly, and releases the directory. Only the
    /// first call has an effect. Consensus must have stopped.
    pub(super) async fn close(&self) {
        if self.is_loading() {
            // The directory is released when loading ends.
            return;
        }
        if std::mem::replace(&mut self.inner.lock().closed, true) {
            return;
        }
        self.close_damaged().await;
        if let Some(opened) = self.opened() {
            // `keep_level` may not have seen the last level.
            if let Err(error) = self.store_level(opened.machine.level()) {
                tracing::warn!(%error, "cannot store the cluster's level; the next start does");
            }
            let (env, directory) = (self.env.clone(), self.directory.clone());
            let close_state = move |opened: &Opened| {
                if let Err(error) = opened.close_state(&env, &directory) {
                    tracing::warn!(%error, "cannot close the state cleanly; the next start rebuilds it");
                }
            };
            opened.close(&*self.env.tasks, close_state).await;
        }
        self.directory.release();
    }

    /// Releases the directory after a failed load.
    pub(super) fn release(&self) {
        self.directory.release();
    }

    fn prepare_now(&self, prepared: &Prepared) -> Result<(), PrepareRefusal> {
        let failed = |error: &dyn std::fmt::Display| PrepareRefusal::Disk(error.to_string());
        let mut inner = self.inner.lock();
        let in_use = || PrepareRefusal::InUse("the disk is not blank: its log is not empty".into());
        if inner.opened.is_none() {
            let path = self.directory.log();
            match Log::create(&self.env, &path, self.options) {
                Ok(()) => {}
                Err(crate::storage::log::OpenError::Exists(_)) => {
                    if !log::is_unused(&*self.env.files, &path).map_err(|error| failed(&error))? {
                        return Err(in_use());
                    }
                }
                Err(error) => return Err(failed(&error)),
            }
        }
        let first = DiskIdentity {
            cluster: prepared.cluster,
            supersedes: Vec::new(),
            node_id: prepared.node_id,
            ordinal: self.ordinal,
            state: DiskState::Prepared { voters: prepared.voters.clone() },
            boot: inner.boot.number.max(1),
            last_stop: inner.identity.as_ref().and_then(|before| before.last_stop.clone()),
        };
        // Store the identity before there is a state. A state without an identity looks like a lost identity
        // and would be rejected.
        self.identity_file.store(&first).map_err(|error| failed(&error))?;
        if let Some(opened) = &inner.opened {
            // The log and state of an interrupted attempt serve the next one. Its snapshots must get the new
            // cluster id, or other members would reject them.
            opened.snapshots.belongs_to(prepared.cluster);
        } else {
            let opened = self.open_parts(prepared.cluster.into()).map_err(|error| failed(&error))?;
            if !held(&opened).is_nothing() {
                return Err(in_use());
            }
            Self::take(&mut inner, prepared.node_id, opened);
        }
        inner.boot.number = first.boot;
        inner.identity = Some(first);
        Ok(())
    }
}

/// Keeps the level on disk up to date while consensus runs, so that no program version that is too old for
/// the cluster can start on the disk.
pub(super) async fn keep_level(disk: Arc<LocalDisk>, core: Arc<raft::Core>) {
    loop {
        let stored = disk.store_level(core.level());
        core.duty(Task::LevelFile).ended(&stored, LEVEL_INTERVAL);
        if let Err(error) = stored {
            tracing::warn!(%error, "cannot store the cluster's level; trying again");
        }
        // The level rises once for each upgrade, which does not justify a notification for each applied
        // entry.
        tokio::time::sleep(LEVEL_INTERVAL).await;
    }
}

/// Reports the last entries on the disk to the observer. The end of the log may come from a torn write.
fn tell_entries(node: u64, log: &Log) {
    const LAST: u64 = 16;
    let Some((first, last)) = log.first_last() else { return };
    let first = first.max(last.saturating_sub(LAST));
    for entry in log.read(first..last + 1, usize::MAX).unwrap_or_default() {
        let id = (entry.id.term, entry.id.index);
        observer::tell(|| Seen::Logged { node, id, digest: hash::digest(&entry.payload) });
    }
}

/// Returns the vote and the last entry on a disk. The last entry is the higher one of log and snapshot: a
/// received snapshot counts at once, although the log is purged up to it only later.
fn held(opened: &Opened) -> Held {
    let (vote, last) = opened.on_disk();
    held_of(vote, last)
}

fn held_of(vote: Option<log::Vote>, last: Option<crate::storage::LogId>) -> Held {
    let vote = vote.map_or_else(Vote::default, |vote| Vote { term: vote.term, node: vote.node.unwrap_or(0) });
    Held { vote, last: last.map_or_else(LogId::default, |id| LogId { term: id.term, index: id.index }) }
}

impl Local for LocalDisk {
    fn is_loading(&self) -> bool {
        self.inner.lock().loading
    }

    fn disk(&self) -> Disk {
        let inner = self.inner.lock();
        let Some(identity) = &inner.identity else { return Disk::blank(inner.boot.random) };
        // The content of a lost disk does not change.
        let now = inner.opened.as_ref().map_or(inner.at_boot, |opened| held(opened));
        let consensus = self.consensus.consensus();
        let membership = match consensus {
            Some(consensus) => consensus.core.membership(),
            None => inner.recovered.membership.clone(),
        };
        let mut disk = Disk::from_identity(identity, inner.boot, now, membership);
        disk.at_boot = inner.at_boot;
        disk.marks = match consensus {
            Some(consensus) => consensus.members.known_marks_and(&inner.recovered.marks),
            None => inner.recovered.marks.clone(),
        };
        if let Some(consensus) = consensus {
            let boots = consensus.peers.boots().seen().into_iter();
            disk.seen = boots.map(|(id, (number, random))| (id, Boot { number, random })).collect();
        }
        // If nothing could be opened, the identity alone decides what the disk is.
        if disk.what == What::Prepared && inner.opened.is_none() && disk.ordinal == self.ordinal {
            disk.what = What::Lost { reason: "its log is missing".into() };
        }
        disk
    }

    fn consensus(&self) -> Option<ConsensusView> {
        let position = self.consensus.consensus()?.reads.position();
        Some(ConsensusView {
            leader: position.leader,
            term: position.term,
            applied_index: position.applied_index,
            removed: self.consensus.consensus()?.core.removed(),
            desired: None,
        })
    }

    fn recorded(&self) -> Option<OrdinalRange> {
        self.opened().and_then(|opened| opened.machine.cluster().desired)
    }

    fn directory(&self) -> Option<PathBuf> {
        let is_real = self.engine.has_files();
        std::path::absolute(self.directory.root()).ok().filter(|_| is_real)
    }

    fn request(&self) -> Option<Request> {
        self.read_request()
    }

    fn drop_request(&self, why: &str) {
        self.end_request(why);
    }

    fn prepare(&self, identity: Prepared) -> BoxFuture<'_, Result<(), PrepareRefusal>> {
        Box::pin(async move { self.prepare_now(&identity) })
    }

    fn set_founders_level(&self, level: Level) {
        // A process founds one cluster at most.
        let _ = self.founders_level.set(level);
    }

    fn begin_joining(&self, cluster: ClusterId) -> BoxFuture<'_, Result<u64, String>> {
        Box::pin(async move { self.begin_joining_now(cluster).map_err(|error| error.to_string()) })
    }

    fn join(&self, admitted: Admitted) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            self.close_opened().await;
            self.join_now(&admitted).map_err(|error| error.to_string())
        })
    }
}

/// Converts the members of a first bootstrap for consensus.
fn peer_nodes(voters: &crate::identity::Membership) -> std::collections::BTreeMap<NodeId, raft::PeerNode> {
    voters.members.iter().map(|member| (member.node_id, raft::peer_node(member.clone()))).collect()
}
