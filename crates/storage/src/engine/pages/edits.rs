//! The tree on disk: a file with the whole tree, followed by each change of it, as frames with checksums.
//!
//! A frame is the number of a commit (8 bytes), the number of removed pages (4) and the first key of each, and the
//! added pages: the first key, the number of the file (4), the length of the page (4) and its offset (8). A key follows
//! its length (4 bytes). All numbers are little-endian. Changes that move pages have the number of the commit before.
//!
//! A bad frame looks like the end of the file, so the reader must prove that it has read enough. The whole tree ends with
//! its first frame that is not full, which may be empty. The changes of a commit's records are one frame, and the reader
//! knows the number of the commit that it needs.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, TryGetError};

use super::files::{FRAME, PageAddress, damaged, frame_head, path, read_frame};
use super::tree::{Edits, First, Tree};
use crate::engine::Result;
use crate::env::Files;
use crate::env::files::{File, Open};
use crate::limits::Threshold;

/// Beginning of the names of the files.
const PREFIX: &str = "tree-";
/// Suffix of a file that is not complete.
const NEW: &str = ".new";

/// The file to which changes are appended.
#[derive(Debug)]
pub(super) struct EditsFile {
    file: Box<dyn File>,
    /// Length of the part with the whole tree.
    tree_bytes: u64,
    end: u64,
}

fn name(number: u64) -> String {
    format!("{PREFIX}{number:010}")
}

/// Returns the numbers of all complete files.
fn numbers(files: &dyn Files, directory: &Path) -> Result<Vec<u64>> {
    let names = files.list(directory)?;
    Ok(names.iter().filter_map(|name| name.strip_prefix(PREFIX)?.parse().ok()).collect())
}

impl EditsFile {
    /// Writes the tree as it is after `commit` to a new file, and removes the older ones.
    pub(super) fn begin(files: &dyn Files, directory: &Path, commit: u64, tree: &Tree) -> Result<Self> {
        let older = numbers(files, directory)?;
        let number = older.iter().max().map_or(1, |last| last + 1);
        let new = directory.join(name(number) + NEW);
        if files.exists(&new)? {
            files.remove_file(&new)?;
        }
        let file = files.open(&new, Open::Create)?;
        let mut written = Self { file, tree_bytes: 0, end: 0 };
        let mut edits = Edits::default();
        for (first, place) in tree.pages() {
            edits.added.push((first.clone(), place));
            if Threshold::FramePages.is_reached_by(edits.added.len()) {
                written.append(commit, &std::mem::take(&mut edits))?;
            }
        }
        written.append(commit, &edits)?;
        written.tree_bytes = written.end;
        files.rename(&new, &directory.join(name(number)))?;
        for number in older {
            files.remove_file(&directory.join(name(number)))?;
        }
        Ok(written)
    }

    /// Appends changes that belong to `commit`.
    pub(super) fn append(&mut self, commit: u64, edits: &Edits) -> Result<()> {
        let mut content = Vec::new();
        let put_key = |content: &mut Vec<u8>, key: &[u8]| {
            content.put_u32_le(key.len() as u32);
            content.put_slice(key);
        };
        content.put_u64_le(commit);
        content.put_u32_le(edits.removed.len() as u32);
        edits.removed.iter().for_each(|first| put_key(&mut content, first));
        for (first, place) in &edits.added {
            put_key(&mut content, first);
            content.put_u32_le(place.file);
            content.put_u32_le(place.length);
            content.put_u64_le(place.offset);
        }
        let frame = [&frame_head(&content)[..], &content].concat();
        self.file.write_at(&frame, self.end)?;
        self.end += frame.len() as u64;
        Ok(())
    }

    /// Returns whether the tree should be written anew, because most of the file is changes.
    pub(super) fn is_long(&self) -> bool {
        Threshold::TreeChangesBytes.is_exceeded_by(self.end.saturating_sub(2 * self.tree_bytes) as usize)
    }
}

/// Removes the tree from disk, so that no later open trusts the pages.
pub(super) fn forget(files: &dyn Files, directory: &Path) -> Result<()> {
    for number in numbers(files, directory)? {
        files.remove_file(&directory.join(name(number)))?;
    }
    Ok(files.sync_dir(directory)?)
}

/// Reads the tree as it was after `commit`, and opens its files. Fails if the file of the tree does not hold it.
pub(super) fn read(files: &dyn Files, directory: &Path, commit: u64) -> Result<Tree> {
    let (tree, last) = read_until(files, directory, commit)?;
    if last != Some(commit) {
        return Err(damaged("the last changes are missing", directory));
    }
    Ok(tree)
}

/// Fails if a file of pages is missing, or ends before one of its pages.
pub(super) fn check_files(directory: &Path, tree: &Tree) -> Result<()> {
    let is_there = |place: PageAddress| {
        tree.files.get(&place.file).is_some_and(|used| place.offset + place.frame() <= used.total)
    };
    match tree.pages().find(|(_, place)| !is_there(*place)) {
        Some((_, place)) => Err(damaged("a page is missing", &path(directory, place.file))),
        None => Ok(()),
    }
}

/// Reads the tree as it was after the last commit that is not above `commit`. Returns it with the number of that
/// commit: 0 if there is no file yet, and `None` if the file begins later. Changes nothing.
pub(super) fn read_until(files: &dyn Files, directory: &Path, commit: u64) -> Result<(Tree, Option<u64>)> {
    let (mut whole, mut pages, mut last) = (Vec::new(), BTreeMap::new(), None);
    let Some(number) = numbers(files, directory)?.into_iter().max() else {
        return Ok((Tree::default(), Some(0)));
    };
    let path = directory.join(name(number));
    let file = files.open(&path, Open::Read)?;
    let (mut offset, end) = (0, file.length()?);
    let mut is_whole = false;
    while let Some(mut content) = next_frame(&*file, offset, end)? {
        offset += FRAME + content.len() as u64;
        let (number, edits) = decode(&mut content).map_err(|_| damaged("a wrong change", &path))?;
        if number > commit {
            return Ok((open_tree(files, directory, pages)?, last));
        }
        last = Some(number);
        let is_change = is_whole;
        is_whole |= edits.added.len() < Threshold::FramePages.get();
        if is_change {
            for first in &edits.removed {
                pages.remove(first);
            }
            pages.extend(edits.added);
        } else {
            whole.extend(edits.added);
            if is_whole {
                // A map is built from sorted keys without a search for each.
                pages = std::mem::take(&mut whole).into_iter().collect();
            }
        }
    }
    if !is_whole {
        return Err(damaged("a part of the tree is missing", &path));
    }
    Ok((open_tree(files, directory, pages)?, last))
}

/// Reads the frame at `offset`. Returns `None` at the end, and where a write has not finished.
fn next_frame(file: &dyn File, offset: u64, end: u64) -> Result<Option<Bytes>> {
    let mut length = [0; 4];
    file.read_at(&mut length, offset)?;
    let length = u32::from_le_bytes(length);
    if offset + FRAME + u64::from(length) > end || length == 0 {
        return Ok(None);
    }
    read_frame(file, offset, length)
}

fn decode(content: &mut Bytes) -> std::result::Result<(u64, Edits), TryGetError> {
    let mut edits = Edits::default();
    let commit = content.try_get_u64_le()?;
    for _ in 0..content.try_get_u32_le()? {
        edits.removed.push(key(content)?);
    }
    while !content.is_empty() {
        let first = key(content)?;
        let (file, length) = (content.try_get_u32_le()?, content.try_get_u32_le()?);
        edits.added.push((first, PageAddress { offset: content.try_get_u64_le()?, file, length }));
    }
    Ok((commit, edits))
}

fn key(content: &mut Bytes) -> std::result::Result<First, TryGetError> {
    let length = content.try_get_u32_le()? as usize;
    if length > content.len() {
        return Err(TryGetError { requested: length, available: content.len() });
    }
    Ok(content.split_to(length)[..].into())
}

/// Returns the tree of these pages, and opens their files.
pub(super) fn open_tree(
    files: &dyn Files,
    directory: &Path,
    pages: BTreeMap<First, PageAddress>,
) -> Result<Tree> {
    let open = |number| {
        let path = path(directory, number);
        files.exists(&path)?.then(|| files.open(&path, Open::Read).map(Arc::from)).transpose()
    };
    Ok(Tree::of_pages(pages, open)?)
}
