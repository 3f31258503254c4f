//! Gives back the space of dead pages: moves the live pages out of a file, and removes it. A damaged page moves as it is.

use std::collections::BTreeSet;

use super::files::{Appender, FRAME, PageAddress};
use super::sizes::file_bytes;
use super::tree::{Edits, First, Tree, Used};
use super::{PageStore, Writer};
use crate::engine::{EngineError, Result, RoundCost};
use crate::env::steps;
use crate::limits::Threshold;
use crate::reserve::check_spare_room;

/// Bytes of one page in the tree on disk or in a snapshot's list, at most.
const LISTED_PAGE_BYTES: u64 = 50;
/// Unless it is urgent, a file is emptied only for at least this part of its size.
const WORTHWHILE_SHARE: u64 = 32;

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

    /// Chooses a file of which at most half is live, or a small one, but none of the `changed` ones.
    fn choose(tree: &Tree, changed: &BTreeSet<u32>) -> Option<Self> {
        let files = tree.older_files(|file| 2 * file.live <= file.total || file.is_small());
        files.into_iter().find(|number| !changed.contains(number)).map(|number| Self::new(tree, number))
    }
}

impl PageStore {
    /// Moves some pages after a commit. It leaves alone the files that the commit has `changed`: compaction is passing
    /// through them, and would write the moved pages once more.
    pub(super) fn clean_step(&self, writer: &mut Writer, changed: &BTreeSet<u32>) -> Result<()> {
        let emptied = writer.emptied.take().or_else(|| Emptied::choose(&self.tree.read(), changed));
        if let Some(mut emptied) = emptied
            && (changed.contains(&emptied.number) || !self.empty_step(writer, &mut emptied)?)
        {
            writer.emptied = Some(emptied);
        }
        Ok(())
    }

    /// See [`Engine::defragment`](super::Engine::defragment).
    pub(super) fn empty_all_files(&self) -> Result<()> {
        let _turn = self.turn.lock();
        self.begin_file(&mut *self.writer()?)?;
        let numbers = self.tree.read().older_files(|file| file.live < file.total || file.is_small());
        for number in numbers {
            // A file that is given up halfway has only taken space.
            let rest = || self.tree.read().files.get(&number).map_or(0, |file| file.live);
            self.empty_file(number, || Ok(check_spare_room(&*self.files, &self.directory, rest())?))?;
        }
        Ok(())
    }

    /// See [`Engine::round_cost`](super::Engine::round_cost).
    pub(super) fn cost_of_round(&self) -> RoundCost {
        let tree = self.tree.read();
        let file = tree.files.values().map(|file| file.live).max().unwrap_or(0);
        RoundCost { file, lists: 2 * LISTED_PAGE_BYTES * tree.page_count() as u64, ..RoundCost::default() }
    }

    /// See [`Engine::empty_one_file`](super::Engine::empty_one_file).
    pub(super) fn empty_deadest_file(&self, room: u64, is_urgent: bool) -> Result<bool> {
        let least =
            |file: &Used| if is_urgent { 0 } else { file.total.max(file_bytes(0)) / WORTHWHILE_SHARE };
        let mut writer = self.writer()?;
        let tree = self.tree.read();
        let files =
            tree.files.iter().filter(|(_, file)| file.live <= room && file.live + least(file) < file.total);
        let deadest = files.min_by_key(|(_, file)| (u128::from(file.live) << 32) / u128::from(file.total));
        let Some(number) = deadest.map(|(number, _)| *number) else { return Ok(false) };
        drop(tree);
        if number == writer.appender.number {
            self.begin_file(&mut writer)?;
        }
        drop(writer);
        self.empty_file(number, || Ok(())).map(|()| true)
    }

    /// Empties a file, with a `check` before each step. Commits go on between the steps.
    fn empty_file(&self, number: u32, check: impl Fn() -> Result<()>) -> Result<()> {
        let mut emptied = Emptied::new(&self.tree.read(), number);
        let mut is_empty = false;
        while !is_empty {
            check()?;
            let file = steps::step(self.writer()?, |writer| -> Result<_> {
                is_empty = self.empty_step(writer, &mut emptied)?;
                Ok(writer.appender.file.clone())
            })?;
            // Otherwise the steps outrun the disk, and the log's syncs wait behind all of them.
            self.syncing(|| Ok(file.sync_data()?))?;
        }
        Ok(())
    }

    /// Moves up to [`Threshold::CleanStepBytes`] of pages. Returns whether the file is empty now.
    pub(super) fn empty_step(&self, writer: &mut Writer, emptied: &mut Emptied) -> Result<bool> {
        self.begin_file_if_full(writer)?;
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
