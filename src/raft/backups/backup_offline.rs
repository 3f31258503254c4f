//! A backup from the data directory of a stopped member (`docs/backup.md`). No file of the directory is changed.
//!
//! The content is that of the state or of a snapshot, with all later entries of the log applied in memory. Each source
//! gives the same content, so the first sound one is taken. A salvage also takes a source with holes.
//!
//! | Damage | The backup | Reported |
//! |---|---|---|
//! | a record | lacks the keys whose newest change was in it. No older value takes their place | their names, from the damaged bytes |
//! | an unreadable page | lacks the keys that were created in it. Keys that were changed or deleted in it are as they were before | the revisions, and the number of missing keys |
//! | the log | ends with the state | that the newest writes may be missing |
//!
//! With damaged records, the backup is compacted at the state's revision, and transactions in the rest of the log do
//! not see the lost keys. Leases and users must be intact in the state or in a snapshot.

use std::fmt;
use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::backup_file::BackupFile;
use crate::env::{Files, Tasks};
use crate::error::Error;
use crate::identity::{ClusterId, IdentityFile, Lineage};
use crate::raft::codec;
use crate::raft::machine::{Holes, Machine, MachineError};
use crate::raft::store::backup::Backup;
use crate::raft::types;
use crate::storage::engine::state::{self, EngineKind};
use crate::storage::engine::{EngineError, offline};
use crate::storage::log::{self, OpenError, Scan};
use crate::storage::snapshot::{self, SnapshotError, SnapshotFile, SnapshotReader};
use crate::storage::{Engine, MemoryEngine};

/// Size of the cache of an engine that is written once and read twice, in bytes.
const CACHE_BYTES: u64 = 1 << 20;

/// The data directory of a stopped member.
pub struct Stopped {
    pub files: Arc<dyn Files>,
    pub tasks: Arc<dyn Tasks>,
    pub root: PathBuf,
    /// An empty directory elsewhere, which the caller removes when it has read the backup.
    pub scratch: PathBuf,
}

/// A backup that was made.
pub struct Saved {
    pub backup: Backup,
    pub cluster: ClusterId,
    /// What the backup lacks; `None` if it is complete.
    pub loss: Option<Loss>,
}

/// What a salvage could not save.
#[derive(Debug, Default)]
pub struct Loss {
    /// Keys whose newest change is damaged.
    pub keys: Vec<Bytes>,
    /// Number of further missing keys, whose names cannot be read; `None` if it is not known.
    pub unnamed_keys: Option<u64>,
    /// The revisions in damaged pages.
    pub revisions: Vec<RangeInclusive<i64>>,
    /// Why the newest writes may be missing.
    pub log: Option<String>,
}

/// Why no backup was made.
#[derive(Debug, thiserror::Error)]
pub enum OfflineError {
    /// The files do not hold the whole content.
    #[error("{0}")]
    Damaged(String),
    /// The files may be sound: the operating system returned an error, or a newer version wrote them.
    #[error("{0}")]
    Failed(String),
}

impl From<MachineError> for OfflineError {
    fn from(error: MachineError) -> Self {
        let may_be_sound = match &error {
            MachineError::Snapshot(SnapshotError::Io { source, .. })
            | MachineError::Engine(EngineError::Io(source)) => !matches!(
                source.kind(),
                ErrorKind::NotFound | ErrorKind::InvalidData | ErrorKind::UnexpectedEof
            ),
            error => matches!(error, MachineError::Snapshot(SnapshotError::Version { .. })),
        };
        if may_be_sound { Self::Failed(error.to_string()) } else { Self::Damaged(error.to_string()) }
    }
}

impl From<OpenError> for OfflineError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Damaged(_) | OpenError::Missing(_) => Self::Damaged(error.to_string()),
            _ => Self::Failed(error.to_string()),
        }
    }
}

/// Where the content begins.
enum Source {
    State,
    Snapshot(SnapshotFile),
    /// The empty store before the first entry.
    Nothing,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::State => f.write_str("the state"),
            Self::Snapshot(file) => write!(f, "the snapshot of entry {}", file.id),
            Self::Nothing => f.write_str("the log alone"),
        }
    }
}

/// What all attempts share.
struct Found<'a> {
    stopped: &'a Stopped,
    /// `None` if the identity file is damaged.
    lineage: Option<Lineage>,
    /// The log, or its damage.
    pub log: Result<Scan, String>,
    /// Index of the newest snapshot. A content that ends before it lacks committed entries.
    least: u64,
}

impl Stopped {
    /// Makes a backup. With `salvage` it may be incomplete. Blocks.
    pub fn save(&self, salvage: bool) -> Result<Saved, OfflineError> {
        let lineage = match IdentityFile::new(self.files.clone(), &self.root).load() {
            Ok(Some(identity)) => Some(identity.lineage()),
            Ok(None) | Err(_) if salvage => None,
            Ok(None) => {
                return Err(OfflineError::Failed("it has no identity file: no member has used it".into()));
            }
            Err(error) if error.is_denied() => return Err(OfflineError::Failed(error.to_string())),
            Err(error) => return Err(OfflineError::Damaged(error.to_string())),
        };
        let log = match log::scan(&*self.files, &self.root.join("log")).map_err(OfflineError::from) {
            Err(OfflineError::Damaged(why)) if salvage => Err(why),
            log => Ok(log?),
        };
        let listed =
            snapshot::list(&*self.files, &self.root.join("snapshots")).map_err(MachineError::from)?;
        let least = listed.iter().map(|file| file.id.index).max().unwrap_or(0);
        let found = Found { stopped: self, lineage, log, least };
        let snapshots = listed.into_iter().map(Source::Snapshot);
        let sources: Vec<_> = [Source::State].into_iter().chain(snapshots).chain([Source::Nothing]).collect();
        match first(&sources, |source| found.save_whole(source)) {
            Err(OfflineError::Damaged(_)) if salvage => first(&sources, |source| found.save_rest(source)),
            saved => saved,
        }
    }
}

/// Returns the backup from the first source that gives one, or what is wrong with each.
fn first(
    sources: &[Source],
    save: impl Fn(&Source) -> Result<Saved, OfflineError>,
) -> Result<Saved, OfflineError> {
    let (mut reasons, mut may_be_sound) = (Vec::new(), false);
    for source in sources {
        match save(source) {
            Ok(saved) => return Ok(saved),
            Err(error) => {
                may_be_sound |= matches!(error, OfflineError::Failed(_));
                reasons.push(format!("{source}: {error}"));
            }
        }
    }
    let reasons = reasons.join("; ");
    Err(if may_be_sound { OfflineError::Failed(reasons) } else { OfflineError::Damaged(reasons) })
}

impl Found<'_> {
    fn save_whole(&self, source: &Source) -> Result<Saved, OfflineError> {
        self.log.as_ref().map_err(|why| OfflineError::Damaged(why.clone()))?;
        let machine = Machine::load(self.open(source)?)?;
        self.replay(&machine)?;
        self.write(machine, None)
    }

    fn save_rest(&self, source: &Source) -> Result<Saved, OfflineError> {
        if matches!(source, Source::Nothing) {
            return self.save_whole(source);
        }
        let (machine, holes) = Machine::salvage(self.open(source)?)?;
        let log = match self.replay(&machine) {
            Ok(()) => None,
            Err(OfflineError::Damaged(why)) => Some(why),
            Err(error) => return Err(error),
        };
        let loss = match holes {
            Some(Holes { salvage, revisions, unnamed_keys }) => {
                let keys = machine.with_state(|state| salvage.lost_keys(state));
                Some(Loss { keys, unnamed_keys, revisions, log })
            }
            None => log.map(|log| Loss { unnamed_keys: Some(0), log: Some(log), ..Loss::default() }),
        };
        self.write(machine, loss)
    }

    /// Returns an engine with the content of a source. Its commits do not reach the directory.
    fn open(&self, source: &Source) -> Result<Arc<dyn Engine>, OfflineError> {
        let Stopped { files, tasks, root, scratch } = self.stopped;
        let opened = match source {
            Source::Nothing => Ok(Arc::new(MemoryEngine::new()) as Arc<dyn Engine>),
            Source::State => {
                let state = root.join("state");
                if !files.exists(&state).map_err(|error| MachineError::Engine(error.into()))? {
                    return Err(OfflineError::Damaged("there is none".into()));
                }
                offline::open_state(files, &**tasks, &state, &scratch.join("small"))
                    .map_err(MachineError::from)
            }
            Source::Snapshot(file) => self.open_snapshot(file),
        };
        Ok(opened?)
    }

    fn open_snapshot(&self, file: &SnapshotFile) -> Result<Arc<dyn Engine>, MachineError> {
        let Stopped { files, tasks, scratch, .. } = self.stopped;
        let path = if file.shares_files() { file.path.join("content") } else { file.path.clone() };
        let mut reader = SnapshotReader::open(&**files, &path)?;
        if let Some(lineage) = &self.lineage {
            crate::raft::snapshot::check_cluster(lineage, reader.header().cluster)?;
        }
        let mut failed = Ok(());
        let mut pairs =
            std::iter::from_fn(|| reader.next_pair().map_err(|error| failed = Err(error)).ok()?).fuse();
        let engine = if file.shares_files() {
            offline::open_linked(files, &**tasks, &file.path, &mut pairs)
        } else {
            copy(self.stopped, &scratch.join(format!("state-{}", file.id.index)), &mut pairs)
        };
        failed?;
        let engine = engine?;
        reader.into_verified()?;
        Ok(engine)
    }

    /// Applies the entries of the log that follow the state, also those that the member did not know to be committed.
    fn replay(&self, machine: &Machine) -> Result<(), OfflineError> {
        let log = self.log.as_ref().map_err(|why| OfflineError::Damaged(why.clone()))?;
        let read = |index| log.read(&*self.stopped.files, &self.stopped.root.join("log"), index);
        let applied = machine.applied().as_ref().map(types::stored_log_id);
        if let Some(purged) =
            log.state.purged.filter(|purged| applied.is_none_or(|id| id.index < purged.index))
        {
            return Err(OfflineError::Damaged(format!("the log begins later, after entry {purged}")));
        }
        if applied.is_none() && log.first > 1 {
            return Err(OfflineError::Damaged(format!("the log begins with entry {}", log.first)));
        }
        // An entry of another term in the place of a committed one was never committed, nor was any after it.
        let own = applied.map(|id| read(id.index)).transpose()?.flatten();
        if own.is_none_or(|entry| Some(entry.id) == applied) {
            let mut next = applied.map_or(log.first, |id| id.index + 1);
            while let Some(entry) = read(next)? {
                let payload = codec::decode_payload(entry.payload);
                let payload = payload.map_err(|error| MachineError::Record("log entry", error))?;
                machine.apply_whole(&types::Entry { log_id: types::log_id(entry.id), payload })?;
                next += 1;
            }
        }
        match machine.applied() {
            Some(last) if last.index >= self.least => Ok(()),
            _ => Err(OfflineError::Damaged("the log does not reach the newest entry of the member".into())),
        }
    }

    fn write(&self, machine: Machine, loss: Option<Loss>) -> Result<Saved, OfflineError> {
        let cluster = self.lineage.as_ref().map_or(ClusterId(0), |lineage| lineage.cluster);
        let pin =
            Arc::new(machine).pin_for_backup().map_err(|error| OfflineError::Damaged(error.to_string()))?;
        let (mut file, length) = BackupFile::of_pin(cluster, pin)?;
        let revision = file.revision();
        let chunks = Box::new(move || file.next_chunk().map_err(|error| Error::Storage(error.to_string())));
        let backup = Backup::of_chunks(chunks, length, self.stopped.tasks.clone(), revision, None);
        Ok(Saved { backup, cluster, loss })
    }
}

/// Copies pairs into a new engine in `directory`.
fn copy(
    stopped: &Stopped,
    directory: &Path,
    pairs: &mut dyn Iterator<Item = (Bytes, Bytes)>,
) -> Result<Arc<dyn Engine>, EngineError> {
    let kind = EngineKind::Disk { cache_bytes: CACHE_BYTES };
    state::reset_state(&*stopped.files, directory)?;
    let engine = state::open_state(&stopped.files, &*stopped.tasks, directory, kind)?.engine;
    for pair in pairs {
        engine.commit(crate::storage::Batch { puts: vec![pair], deletes: Vec::new() })?;
    }
    Ok(engine)
}
