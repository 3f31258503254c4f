//! Damaged pages: finding them in the files, and removing those whose records are not needed.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::PageStore;
use super::files::FRAME;
use super::page::{self, Page};
use super::tree::{Edits, First};
use crate::engine::{EngineError, Result, SMALL_STATE, is_bad_sector};

/// A page that was read from its file.
struct Visited {
    first: First,
    /// First key of the next page.
    next: Option<Bytes>,
    /// Its length in bytes, or its damage.
    read: Result<u64>,
}

impl PageStore {
    /// Reads the pages from the one that holds `from`, past the cache, until `visit` breaks.
    fn walk<T>(&self, from: &[u8], mut visit: impl FnMut(Visited) -> ControlFlow<T>) -> Result<Option<T>> {
        let mut from = Some(Bytes::copy_from_slice(from));
        while let Some(key) = from.take() {
            self.check_open()?;
            let tree = self.tree.read();
            let Some((first, place)) = tree.holding(&key) else { break };
            let next = tree.after(first).map(|(next, _)| Bytes::copy_from_slice(next));
            let (first, file) = (first.clone(), tree.file(place));
            drop(tree);
            let read = match self.read(file, &first, place) {
                Err(error) if !matches!(error, EngineError::Damaged(_)) => return Err(error),
                read => read.map(|_| place.frame()),
            };
            from.clone_from(&next);
            if let ControlFlow::Break(found) = visit(Visited { first, next, read }) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// See [`Engine::verify_step`](super::Engine::verify_step).
    pub(super) fn verify_pages(&self, from: &[u8], bytes: u64) -> Result<Option<Bytes>> {
        let mut sum = 0;
        let ended = self.walk(from, |Visited { next, read, .. }| match read {
            Ok(length) if sum + length < bytes => {
                sum += length;
                ControlFlow::Continue(())
            }
            read => ControlFlow::Break(read.map(|_| next)),
        })?;
        ended.unwrap_or(Ok(None))
    }

    /// See [`Engine::first_damaged`](super::Engine::first_damaged).
    pub(super) fn first_damaged_page(&self, from: &[u8], to: &[u8]) -> Result<Option<(Bytes, Bytes)>> {
        let found = self.walk(from, |Visited { first, next, read }| {
            if !to.is_empty() && &first[..] >= to {
                return ControlFlow::Break(None);
            }
            if read.is_ok() {
                return ControlFlow::Continue(());
            }
            ControlFlow::Break(Some((first.into(), next.unwrap_or(Bytes::from_static(SMALL_STATE)))))
        })?;
        Ok(found.flatten())
    }

    /// See [`Engine::read_damaged`](super::Engine::read_damaged).
    pub(super) fn read_damaged_page(&self, first: &[u8]) -> Result<Vec<(Bytes, Bytes)>> {
        let tree = self.tree.read();
        let found = tree.holding(first).and_then(|(_, place)| Some((tree.file(place)?, place)));
        let Some((file, place)) = found else { return Ok(Vec::new()) };
        let mut bytes = vec![0; place.length as usize];
        match file.read_at(&mut bytes, place.offset + FRAME) {
            Ok(count) => bytes.truncate(count),
            Err(error) if is_bad_sector(&error) => bytes.clear(),
            Err(error) => return Err(error.into()),
        }
        Ok(Page::new(bytes.into()).records().map(|(key, value)| page::copy(key, value)).collect())
    }

    /// See [`Engine::remove_damaged`](super::Engine::remove_damaged).
    pub(super) fn remove_damaged_page(&self, first: &[u8]) -> Result<()> {
        let mut writer = self.writer.lock();
        self.check_open()?;
        let Some(first) = self.damaged.lock().take(first) else {
            return Err(EngineError::Damaged("a page that is to be removed is not the damaged one".into()));
        };
        let unused = self.tree.write().edit(Edits { removed: vec![first.clone()], added: Vec::new() });
        if let Some(writer) = &mut *writer {
            writer.removed.push(first);
            let next = writer.commit + 1;
            writer.unused.extend(unused.into_iter().map(|number| (next, number)));
        }
        Ok(())
    }
}
