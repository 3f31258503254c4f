//! Removal of the contents that no reader needs: those that a restore has replaced, and those of abandoned
//! restores. They are in areas of their own, so nothing has to be looked up.
//!
//! A damaged page is removed too, unless it borders on the present content.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::records::area::Area;
use crate::records::history::History;
use crate::records::layout;
use crate::refusal::Refusal;
use crate::{Changes, State};

/// Keys `[from, to)` of the engine.
type Span = (Vec<u8>, Vec<u8>);

impl State {
    /// Returns whether the engine may hold a content that no reader needs.
    pub fn has_leftovers(&self) -> bool {
        self.has_leftovers
    }

    /// Removes up to `items` items of contents that no reader needs, and returns the changes to write. Returns
    /// `None` if there are none. The rules of [`State::compaction_step`] apply. A damaged page with only such items is
    /// removed too.
    ///
    /// # Errors
    /// [`Refusal::Unreadable`] if the engine cannot be read.
    pub fn sweep_step(&mut self, history: &dyn History, items: usize) -> Result<Option<Changes>, Refusal> {
        if !self.has_leftovers {
            return Ok(None);
        }
        let mut changes = Changes::default();
        for (from, to) in self.unused_spans() {
            let scanned = history.scan(&from, &to, &mut |key, _| {
                changes.deletes.push(key);
                if changes.deletes.len() < items { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
            if scanned.is_err() {
                self.dropped = Some(self.unused_damage(history, &from, &to)?);
                return Ok(Some(Changes::default()));
            }
            if changes.deletes.len() >= items {
                break;
            }
        }
        self.has_leftovers = !changes.is_empty();
        Ok(self.has_leftovers.then_some(changes))
    }

    /// Returns the keys of the first damaged page in `[from, to)`. No start reads such a page, so none would repair it.
    ///
    /// # Errors
    /// [`Refusal::Unreadable`] if there is none, or if it may also hold records in use.
    fn unused_damage(
        &self,
        history: &dyn History,
        from: &[u8],
        to: &[u8],
    ) -> Result<(Bytes, Bytes), Refusal> {
        let page = history.first_damaged(from, to)?;
        let used = self.history_spans();
        page.filter(|(first, next)| used.iter().all(|(begin, end)| next <= begin || end <= first))
            .ok_or(Refusal::Unreadable)
    }

    /// Returns the spans of all keys outside of the areas in use.
    fn unused_spans(&self) -> Vec<Span> {
        let mut spans = Vec::new();
        if self.area != Area::FIRST {
            spans.push((vec![layout::HISTORY], vec![layout::HISTORY + 1]));
            spans.extend(layout::content_spans());
        }
        let mut used = vec![self.area];
        used.extend(self.staged.as_ref().map(|staged| staged.restoring.area));
        used.retain(|area| *area != Area::FIRST);
        used.sort_unstable();
        for kind in [layout::HISTORY, layout::SMALL] {
            let mut from = Area(0).prefix(kind).to_vec();
            for area in &used {
                let next = Area(area.0.saturating_add(1)).prefix(kind).to_vec();
                spans.push((std::mem::replace(&mut from, next), area.prefix(kind).to_vec()));
            }
            let end = from.first().map_or(0, |first| first + 1);
            spans.push((from, vec![end]));
        }
        spans
    }
}
