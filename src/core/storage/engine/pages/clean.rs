//! Gives back the space of dead pages: moves the live pages out of a file, and removes it.

use super::files::{Appender, FRAME, PageAddress};
use super::tree::{Edits, First, Tree};
use super::{PageStore, Writer};
use crate::core::limits::Threshold;
use crate::core::storage::engine::{EngineError, Result};

/// A file that is being emptied.
#[derive(Debug)]
pub(super) struct Emptied {
    number: u32,
    /// The pages that were in it at first and were not looked at yet, the last one first.
    pages: Vec<First>,
}

impl Emptied {
    /// Begins with the file that has this number.
    pub(super) fn new(tree: &Tree, number: u32) -> Self {
        let pages = tree.pages().rev().filter(|(_, place)| place.file == number);
        Self { number, pages: pages.map(|(first, _)| first.clone()).collect() }
    }

    /// Chooses a file of which at most half is live, or a small one. Returns `None` if there is none.
    pub(super) fn choose(tree: &Tree) -> Option<Self> {
        let files = tree.older_files(|file| 2 * file.live <= file.total || file.is_small());
        files.first().map(|number| Self::new(tree, *number))
    }
}

impl PageStore {
    /// Moves up to [`Threshold::CleanStepBytes`] of pages. Returns whether the file is empty now.
    pub(super) fn empty_step(&self, writer: &mut Writer, emptied: &mut Emptied) -> Result<bool> {
        let tree = self.tree.read();
        let (mut edits, mut moved) = (Edits::default(), 0);
        while !Threshold::CleanStepBytes.is_reached_by(moved as usize) {
            let Some(first) = emptied.pages.pop() else { break };
            let place = tree.get(&first).filter(|place| place.file == emptied.number);
            let Some(place) = place else { continue };
            let moved_to = match self.read(tree.file(place), &first, place) {
                Err(EngineError::Damaged(_)) => move_damaged(&tree, place, &mut writer.appender),
                page => writer.appender.append(page?.bytes()),
            };
            edits.added.push((first, moved_to?));
            moved += place.frame();
        }
        drop(tree);
        writer.appender.write()?;
        if moved > 0 {
            *self.tree.write().moved.entry(emptied.number).or_default() += moved;
        }
        self.apply(writer, edits)?;
        Ok(emptied.pages.is_empty())
    }
}

/// Copies a damaged page with its wrong checksum. It stays damaged, and harms no commit until its records are needed.
fn move_damaged(tree: &Tree, place: PageAddress, appender: &mut Appender) -> Result<PageAddress> {
    let mut frame = vec![0; place.frame() as usize];
    if let Some(file) = tree.file(place) {
        // What cannot be read stays zero.
        let _ = file.read_at(&mut frame, place.offset);
    }
    let (head, page) = frame.split_at(FRAME as usize);
    appender.append_frame(head, page)
}
