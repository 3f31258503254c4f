//! Merges changes into pages. A page that changes is written anew, at the end of the newest file.

use std::iter::Peekable;
use std::slice;

use bytes::Bytes;

use super::files::{Appender, PageAddress};
use super::page::{Page, push, record_length};
use super::tree::{Edits, First, Tree};
use crate::engine::{EngineError, Result};
use crate::limits::Threshold;

/// A key with its new value; `None` deletes it.
pub(super) type Change = (Bytes, Option<Bytes>);

type Changes<'a> = Peekable<slice::Iter<'a, Change>>;

/// Merges `changes`, which are in the order of their keys, into the pages of a tree.
pub(super) fn merge(
    tree: &Tree,
    read: &dyn Fn(&[u8], PageAddress) -> Result<Page>,
    changes: &[Change],
    appender: &mut Appender,
) -> Result<Edits> {
    let mut changes = changes.iter().peekable();
    let mut pages = Pages::new(appender);
    while let Some((key, _)) = changes.peek() {
        let mut old = tree.holding(key);
        let mut page = old.map(|(first, place)| read(first, place)).transpose()?.unwrap_or_default();
        loop {
            let next = old.and_then(|(first, _)| tree.after(first));
            pages.edits.removed.extend(old.map(|(first, _)| first.clone()));
            merge_page(&page, next.map(|(first, _)| &**first), &mut changes, &mut pages)?;
            let Some((first, place)) = next else { break };
            let end = tree.after(first).map(|(first, _)| first);
            let changes_too = changes.peek().is_some_and(|(key, _)| end.is_none_or(|end| **key < **end));
            if !changes_too && !pages.has_room_for(place) {
                break;
            }
            page = match read(first, place) {
                // Joining is optional, so a damaged neighbour does not fail the commit.
                Err(EngineError::Damaged(_)) if !changes_too => break,
                read => read?,
            };
            old = next;
        }
        pages.finish()?;
    }
    pages.appender.write()?;
    Ok(pages.edits)
}

/// Merges the changes before `end` with the records of a page.
fn merge_page(
    page: &Page,
    end: Option<&[u8]>,
    changes: &mut Changes<'_>,
    pages: &mut Pages<'_>,
) -> Result<()> {
    let mut records = page.records().peekable();
    loop {
        let change = changes.peek().filter(|(key, _)| end.is_none_or(|end| **key < *end));
        match (records.peek(), change) {
            (Some((key, value)), change) if change.is_none_or(|(changed, _)| *key < &changed[..]) => {
                pages.push(key, value)?;
                records.next();
            }
            (record, Some((key, value))) => {
                if record.is_some_and(|(old, _)| *old == &key[..]) {
                    records.next();
                }
                if let Some(value) = value {
                    pages.push(key, value)?;
                }
                changes.next();
            }
            (_, None) => return Ok(()),
        }
    }
}

/// Collects records in new pages.
pub(super) struct Pages<'a> {
    appender: &'a mut Appender,
    /// The page that is being filled, and its first key.
    open: Vec<u8>,
    first: Option<First>,
    pub(super) edits: Edits,
}

impl<'a> Pages<'a> {
    pub(super) fn new(appender: &'a mut Appender) -> Self {
        Self { appender, open: Vec::new(), first: None, edits: Edits::default() }
    }

    pub(super) fn push(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        if Threshold::PageBytes.is_exceeded_by(self.open.len() + record_length(key, value)) {
            self.finish()?;
        }
        self.first.get_or_insert_with(|| key.into());
        push(&mut self.open, key, value);
        Ok(())
    }

    /// Returns whether all of an old page fits into the one that is being filled. Joining them keeps the tree
    /// small when most records are deleted.
    fn has_room_for(&self, old: PageAddress) -> bool {
        self.first.is_some() && self.open.len() + old.length as usize <= Threshold::PageBytes.get()
    }

    pub(super) fn finish(&mut self) -> Result<()> {
        if let Some(first) = self.first.take() {
            let place = self.appender.append(&self.open)?;
            self.edits.added.push((first, place));
            self.open.clear();
        }
        Ok(())
    }
}
