//! Engines for tools that read the volume of a stopped member. They change no file of it, and keep commits in memory.
//! Drop such an engine; a flush or a close fails after a commit.

use std::path::Path;
use std::sync::Arc;

use super::{
    Batch, DividedEngine, Engine, MemoryEngine, PageStore, Pairs, Result, SMALL_STATE, WriteBehind, sled,
    state,
};
use crate::env::{Files, Tasks};

/// Opens the engine in `directory` (`state/`), whether it was closed cleanly or not. sled writes to the files that it
/// opens, so it gets a copy of them in `scratch`, a directory that this call creates and removes.
///
/// # Errors
/// The small state or the tree is damaged. Damage to a page is found when it is read.
pub fn open_state(
    files: &Arc<dyn Files>,
    tasks: &dyn Tasks,
    directory: &Path,
    scratch: &Path,
) -> Result<Arc<dyn Engine>> {
    let small = Arc::new(sled::read_copy(&state::small_files(directory), scratch)?);
    let pages = state::pages_of(directory);
    let engine =
        DividedEngine::join(small, |commit| PageStore::open_read_only(files.clone(), &pages, commit))?;
    Ok(buffered(engine, tasks))
}

/// Opens the linked snapshot in `directory`. `pairs` are those of its file: the pages, and then the small state.
pub fn open_linked(
    files: &Arc<dyn Files>,
    tasks: &dyn Tasks,
    directory: &Path,
    pairs: &mut Pairs<'_>,
) -> Result<Arc<dyn Engine>> {
    let mut pairs = pairs.peekable();
    let mut pages = std::iter::from_fn(|| pairs.next_if(|(key, _)| &key[..] < SMALL_STATE));
    let records = PageStore::open_shared(files.clone(), directory, &mut pages)?;
    let small = MemoryEngine::new();
    small.commit(Batch { puts: pairs.collect(), deletes: Vec::new() })?;
    Ok(buffered(DividedEngine::of_parts(records, Arc::new(small)), tasks))
}

fn buffered(engine: DividedEngine, tasks: &dyn Tasks) -> Arc<dyn Engine> {
    Arc::new(WriteBehind::new(Box::new(engine), usize::MAX, tasks))
}
