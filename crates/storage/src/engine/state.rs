//! The directory `state/`: the engine's files, and the marker of a clean close.
//!
//! The history is in `pages/`, everything else in `sled/`.
//!
//! The engine is found again as it was after some commit, also if its process was killed. If the machine has failed,
//! the files may lack what was not synced. The engine notices that, and the state must be rebuilt from the snapshot and
//! the log: call [`reset_state`] and open it again. A rebuild loses no data.
//!
//! The marker file says that every file was synced at a clean close (sled's own flush does not survive a power
//! failure). It is removed durably before the engine is opened. Another file names the start of the machine in which
//! the state was last found whole. Until the machine starts again, nothing can be missing.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{DividedEngine, Engine, MemoryEngine, Result, SledEngine, SoundPages, WriteBehind};
use crate::env::files::Open;
use crate::env::{Files, Tasks};
use crate::limits::Threshold;
use crate::{Reserve, parent_of, read_small_file, replace_file};

/// Content of the marker. It includes the version of the format of `state/`, so a marker of another version
/// is not valid.
const MARKER: &[u8] = b"setstone state 2\n";

/// Maximum length of the name of a machine's start, in bytes.
const START_BYTES: usize = 256;

/// Size of sled's cache in bytes. It holds only small state.
const SMALL_CACHE_BYTES: u64 = 1 << 20;

/// Opens an engine for the small state in an existing directory. The engine writes only through the given files.
pub type OpenSmall = fn(&dyn Files, &Path) -> Result<Arc<dyn Engine>>;

/// The configured engine.
#[derive(Clone, Copy, Debug)]
pub enum EngineKind {
    /// Pages and sled behind a write buffer. sled always uses the real file system, whatever [`Files`] is.
    Disk {
        /// Size of the cache of pages in bytes.
        cache_bytes: u64,
    },
    /// The same with another engine in the place of sled.
    Custom {
        /// Size of the cache of pages in bytes.
        cache_bytes: u64,
        open_small: OpenSmall,
    },
    /// An engine in memory, rebuilt at every start.
    Memory,
}

impl EngineKind {
    /// Returns whether the engine keeps its content in files.
    pub fn has_files(self) -> bool {
        !matches!(self, Self::Memory)
    }
}

/// An open engine.
#[derive(Clone, Debug)]
pub struct OpenedState {
    /// The engine.
    pub engine: Arc<dyn Engine>,
    /// Whether the engine was closed cleanly. If not, its content is whole but may lack the last entries.
    pub clean: bool,
    /// Whether its files hold everything that was written to them. If not, a page may be missing, which shows when it
    /// is read.
    pub complete: bool,
}

fn marker(directory: &Path) -> PathBuf {
    directory.join("closed-cleanly")
}

/// The file that names the start of the machine in which the state was found whole.
fn found_whole(directory: &Path) -> PathBuf {
    directory.join("found-whole")
}

pub(super) fn pages_of(directory: &Path) -> PathBuf {
    directory.join("pages")
}

pub(super) fn small_files(directory: &Path) -> PathBuf {
    directory.join("sled")
}

/// Opens the engine in `directory` (`state/`) and creates the directory if necessary. A thread of `tasks`
/// writes the engine's files.
///
/// # Errors
/// The files do not hold a whole state, or cannot be read. Errors of sled include its panics. The caller then resets
/// the state.
pub fn open_state(
    files: &Arc<dyn Files>,
    tasks: &dyn Tasks,
    directory: &Path,
    kind: EngineKind,
) -> Result<OpenedState> {
    open_state_on(files, None, tasks, directory, kind)
}

/// Like [`open_state`], for a member that outlasts a full volume.
pub fn open_state_with_reserve(
    reserve: &Reserve,
    tasks: &dyn Tasks,
    directory: &Path,
    kind: EngineKind,
) -> Result<OpenedState> {
    open_state_on(&reserve.waiting_files(), Some(reserve), tasks, directory, kind)
}

fn open_state_on(
    files: &Arc<dyn Files>,
    reserve: Option<&Reserve>,
    tasks: &dyn Tasks,
    directory: &Path,
    kind: EngineKind,
) -> Result<OpenedState> {
    let (EngineKind::Disk { cache_bytes } | EngineKind::Custom { cache_bytes, .. }) = kind else {
        return Ok(OpenedState { engine: Arc::new(MemoryEngine::new()), clean: false, complete: false });
    };
    files.create_dir_all(directory)?;
    let clean = take_marker(&**files, directory)?;
    let complete = clean || is_known_whole(&**files, directory)?;
    // Only sled needs room in advance, because it does not write through `files`.
    let reserve = reserve.filter(|_| matches!(kind, EngineKind::Disk { .. }));
    let small = small_files(directory);
    if let Some(reserve) = reserve {
        // Nothing else of the member writes yet, so the room stays free.
        reserve.with_room(super::sled::room_to_open(&small), || ())?;
    }
    let small = open_small(&**files, tasks, &small, kind)?;
    let engine = DividedEngine::open(files.clone(), &pages_of(directory), cache_bytes, small)?;
    let engine = Box::new(engine.with_reserve(reserve.cloned()));
    let engine = Arc::new(WriteBehind::new(engine, Threshold::EngineWriteBytes.get(), tasks));
    Ok(OpenedState { engine, clean, complete })
}

fn is_known_whole(files: &dyn Files, directory: &Path) -> io::Result<bool> {
    let path = found_whole(directory);
    let Some(start) = files.machine_start() else { return Ok(false) };
    Ok(files.exists(&path)? && read_small_file(files, &path, START_BYTES)? == start.as_bytes())
}

/// Notes that the open state is whole: all of it was read, or was known to be complete.
pub fn note_whole(files: &dyn Files, directory: &Path, kind: EngineKind) -> io::Result<()> {
    match files.machine_start() {
        Some(start) if kind.has_files() && !is_known_whole(files, directory)? => {
            replace_file(files, &found_whole(directory), start.as_bytes())
        }
        _ => Ok(()),
    }
}

/// Opens the engine of the small state.
fn open_small(
    files: &dyn Files,
    tasks: &dyn Tasks,
    directory: &Path,
    kind: EngineKind,
) -> Result<Arc<dyn Engine>> {
    if let EngineKind::Custom { open_small, .. } = kind {
        files.create_dir_all(directory)?;
        return open_small(files, directory);
    }
    if !tasks.has_threads() {
        return Err(io::Error::other("sled needs threads and real files; choose another engine").into());
    }
    Ok(Arc::new(SledEngine::open(directory, SMALL_CACHE_BYTES)?))
}

/// Returns whether the engine is known not to have been closed cleanly. Call it before [`open_state`].
pub fn was_interrupted(files: &dyn Files, directory: &Path) -> bool {
    matches!(files.exists(&marker(directory)), Ok(false))
}

/// Removes the marker durably. Returns whether there was a valid one.
fn take_marker(files: &dyn Files, directory: &Path) -> io::Result<bool> {
    let path = marker(directory);
    if !files.exists(&path)? {
        return Ok(false);
    }
    let mut content = vec![0; MARKER.len() + 1];
    let count = files.open(&path, Open::Read)?.read_at(&mut content, 0)?;
    let valid = content.get(..count) == Some(MARKER);
    files.remove_file(&path)?;
    files.sync_dir(directory)?;
    Ok(valid)
}

/// Closes the engine and marks its files as cleanly closed.
pub fn close_state(files: &dyn Files, directory: &Path, kind: EngineKind, engine: &dyn Engine) -> Result<()> {
    engine.close()?;
    if kind.has_files() {
        sync_tree(files, directory)?;
        files.sync_dir(parent_of(directory))?;
        replace_file(files, &marker(directory), MARKER)?;
    }
    Ok(())
}

fn sync_tree(files: &dyn Files, directory: &Path) -> io::Result<()> {
    for name in files.list(directory)? {
        let path = directory.join(name);
        match files.open(&path, Open::Write) {
            // After a failed sync, Linux still returns the unwritten pages from its cache, and reports the next sync as a
            // success. No snapshot may share such a file. Without it, the next start rebuilds the state.
            Ok(file) => file.sync_data().inspect_err(|_| drop(files.remove_file(&path)))?,
            Err(error) if error.kind() == io::ErrorKind::IsADirectory => sync_tree(files, &path)?,
            Err(error) => return Err(error),
        }
    }
    files.sync_dir(directory)
}

/// Reads all of the history in `directory`, and changes nothing. The directory need not have been closed cleanly.
///
/// # Errors
/// A part of the history is missing or damaged. The member then rebuilds the state, unless its
/// snapshot shares the damaged part.
pub fn verify_history(files: &dyn Files, directory: &Path) -> Result<SoundPages> {
    let pages = pages_of(directory);
    if files.exists(&pages)? { super::pages::verify(files, &pages) } else { Ok(SoundPages::default()) }
}

/// Returns the directory of the copies of the key index.
pub fn index(directory: &Path) -> PathBuf {
    directory.join("index")
}

/// Lets the next start read everything, because the engine could not be read or written. The engine must be closed.
pub fn doubt(files: &dyn Files, directory: &Path) -> io::Result<()> {
    let (found_whole, index) = (found_whole(directory), index(directory));
    if files.exists(&found_whole)? {
        files.remove_file(&found_whole)?;
    }
    if files.exists(&index)? {
        files.remove_dir_all(&index)?;
    }
    Ok(())
}

/// Deletes the engine's files. The engine must be closed.
pub fn reset_state(files: &dyn Files, directory: &Path) -> io::Result<()> {
    if !files.exists(directory)? {
        return Ok(());
    }
    take_marker(files, directory)?;
    files.remove_dir_all(directory)?;
    files.sync_dir(parent_of(directory))
}
