//! Events of few keys, found by the key index instead of a pass over the history.

use super::events::{EventsRead, event};
use crate::key_index::index::Span;
use crate::limits::{self, Threshold};
use crate::records::area::Area;
use crate::records::history::History;
use crate::records::record_reader::Reader;
use crate::refusal::Refusal;
use crate::{Revision, State, WatchedKeys};

/// Number of bytes of the history whose reading takes as long as a visit to one key of the index.
const BYTES_PER_KEY: u64 = 64;

/// The changes that one step reads.
#[derive(Debug)]
pub struct EventsPlan {
    area: Area,
    /// All changes of the keys up to the main revision `up_to`, in order.
    revisions: Vec<Revision>,
    up_to: i64,
}

impl State {
    /// Plans a read of the first events of `keys` in the main revisions `from` to `to`, which are not compacted.
    /// Returns `None` if reading the history is quicker.
    pub fn plan_events(&self, (from, to): (i64, i64), keys: &[&WatchedKeys]) -> Option<EventsPlan> {
        let bytes_per_revision = self.history_bytes / (self.revision - self.compacted).max(1).unsigned_abs();
        // Number of keys whose visit takes as long as reading the history up to a revision.
        let worth = |to: i64| {
            (bytes_per_revision.saturating_mul((to - from + 1).unsigned_abs()) / BYTES_PER_KEY) as usize
        };
        // The history is read in the order of the files, which is better if a large part of it is wanted.
        let selective = (self.keys() / 4).max(limits::STEP_PAIRS);
        let most = Threshold::WatchIndexKeys.get().min(worth(to));
        let spans = || keys.iter().map(|keys| keys.as_range()).map(|(key, end)| Span::new(key, end));
        let add =
            |sum: usize, span| Some(sum + self.index.count(span)).filter(|sum| *sum <= selective.min(most));
        if keys.len() > most || spans().try_fold(0, add).is_none() {
            return None;
        }
        let mut plan = EventsPlan { area: self.area, revisions: Vec::new(), up_to: to };
        let (mut cut_at, mut visited) = (2 * Threshold::WatchPlanChanges.get(), 0);
        for (_, versions) in spans().flat_map(|span| self.index.entries(span)) {
            if visited == most {
                Threshold::WatchIndexKeys.note_crossed_if(|| most == Threshold::WatchIndexKeys.get());
                return None;
            }
            visited += 1;
            for revision in versions.revisions_from(from) {
                if revision.main > plan.up_to {
                    break;
                }
                plan.revisions.push(revision);
                if plan.revisions.len() >= cut_at {
                    plan.cut();
                    cut_at = cut_at.max(2 * plan.revisions.len());
                }
            }
        }
        plan.cut();
        // Each step visits the keys again.
        (visited <= worth(plan.up_to).max(limits::STEP_PAIRS)).then_some(plan)
    }
}

impl EventsPlan {
    /// Keeps the changes for one step, and the rest of their last main revision.
    fn cut(&mut self) {
        self.revisions.sort_unstable();
        self.revisions.dedup();
        if let Some(last) = self.revisions.get(Threshold::WatchPlanChanges.get()) {
            Threshold::WatchPlanChanges.note_crossed();
            self.up_to = last.main;
            self.revisions.truncate(self.revisions.partition_point(|revision| revision.main <= self.up_to));
        }
    }

    /// Reads the events. Stops after a whole revision once `bytes` bytes were read. The result is valid under the
    /// condition of [`crate::read_events`].
    pub fn read(self, history: &dyn History, bytes: usize) -> Result<EventsRead, Refusal> {
        let history = self.area.of(history);
        let (mut reader, mut size, mut last) = (Reader::new(&history), 0, 0);
        let mut events = Vec::with_capacity(self.revisions.len());
        for revision in self.revisions {
            if size >= bytes && revision.main > last {
                return Ok(EventsRead { events, up_to: revision.main - 1 });
            }
            let entry = reader.read(revision)?;
            (size, last) = (size + entry.key.len() + entry.value.len(), revision.main);
            events.push(event(entry));
        }
        Ok(EventsRead { events, up_to: self.up_to })
    }
}
