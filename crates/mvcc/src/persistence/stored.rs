//! The state as the engine stores it: all of it for a snapshot, and the items that an entry has changed.

use bytes::Bytes;

use super::{condition_item, small};
use crate::cluster_state::cluster::Touched;
use crate::identity::Level;
use crate::key_index::prefix_limits::TouchedLimits;
use crate::lease::TouchedLeases;
use crate::records::area::Area;
use crate::records::{layout, record_reader};
use crate::state::{NEVER, Progress, State};
use crate::{Changes, Revision};

impl State {
    /// Returns all small state as stored in the engine. Together with the records in
    /// [`State::history_spans`] it forms a snapshot.
    pub fn small_state(&self) -> Vec<(Bytes, Bytes)> {
        let mut items = self.stored_content();
        items.extend(self.cluster_items());
        items.extend(self.times.rows().map(small::time));
        if self.area != Area::FIRST || self.restored != 0 {
            items.push(small::area(self.area, self.restored));
        }
        if let Some(staged) = &self.staged {
            items.extend(staged.content.stored_content());
            items.push(small::restoring(&staged.restoring));
        }
        items
    }

    /// Returns the item that gives a plain state this number as [`State::restored`].
    pub fn restored_item(restored: u64) -> (Bytes, Bytes) {
        small::area(Area::FIRST, restored)
    }

    /// Returns the spans `[from, to)` of the records that belong to the state, in ascending order.
    pub fn history_spans(&self) -> Vec<(Bytes, Bytes)> {
        let span = |area: Area, end: Revision| {
            (area.stored(&[layout::HISTORY]), area.stored(&layout::record_key(end)))
        };
        let mut spans = vec![span(self.area, Revision::new(self.revision.saturating_add(1), 0))];
        spans.extend(
            self.staged.iter().map(|staged| span(staged.restoring.area, record_reader::after(staged.last))),
        );
        spans
    }

    /// Returns the size of the records of a restore that has not ended, as they are stored, in bytes.
    pub fn staged_stored_bytes(&self) -> u64 {
        self.staged.as_ref().map_or(0, |staged| staged.content.stored_bytes())
    }

    /// Returns the small state as [`State::small_state`] does, as if the content had never been replaced and
    /// no restore were open, and without the times of revisions. Keys of records must be passed through [`Area::strip`].
    pub fn plain_small_state(&self) -> Vec<(Bytes, Bytes)> {
        let mut items = self.content_items();
        items.extend(self.cluster_items());
        items
    }

    fn stored_content(&self) -> Vec<(Bytes, Bytes)> {
        let mut changes = Changes { puts: self.content_items(), deletes: Vec::new() };
        self.area.place(&mut changes);
        changes.puts
    }

    /// Returns the small state that belongs to the content.
    fn content_items(&self) -> Vec<(Bytes, Bytes)> {
        let mut items = Vec::with_capacity(3 + self.leases.len());
        if self.compacted != NEVER {
            items.push(small::compacted(self.compacted));
        }
        items.extend(self.leases.iter().map(|(id, lease)| small::lease(id, lease)));
        items.extend(self.limits().iter().map(|(limit, _)| small::limit(limit)));
        items.extend(self.auth.items());
        if self.progress != Progress::default() {
            items.push(small::progress(&self.progress));
        }
        items.extend(self.following.map(small::following));
        items
    }

    fn cluster_items(&self) -> Vec<(Bytes, Bytes)> {
        let mut items = Vec::with_capacity(3 + self.cluster.marks.len());
        items.extend(self.cluster.desired.map(small::desired));
        items.extend(Some(self.cluster.level).filter(|level| *level > Level::FIRST).map(small::level));
        items.extend(self.member_ids.are_own().then(|| small::member_ids(self.member_ids)));
        items.extend(self.timeline.map(small::timeline));
        items.extend(self.conditions.as_ref().map(condition_item::encode));
        items.extend(self.cluster.alarms.iter().map(small::alarm));
        items.extend(
            self.cluster.admissions.iter().map(|(ordinal, newest)| small::admission(*ordinal, newest)),
        );
        items.extend(self.cluster.by_hand.iter().map(|(ordinal, by_hand)| small::by_hand(*ordinal, by_hand)));
        items.extend(self.cluster.events.iter().map(|(number, event)| small::event(number, event)));
        items.extend(self.cluster.marks.iter().map(|(node, mark)| small::mark(*node, mark)));
        items
    }

    /// Adds the items of the cluster state that have changed.
    pub(crate) fn write_cluster(&self, touched: &Touched, changes: &mut Changes) {
        for node in &touched.marks {
            match self.cluster.marks.get(node) {
                Some(mark) => changes.puts.push(small::mark(*node, mark)),
                None => changes.deletes.push(layout::mark_key(*node).into()),
            }
        }
        for ordinal in &touched.admissions {
            if let Some(admission) = self.cluster.admissions.get(ordinal) {
                changes.puts.push(small::admission(*ordinal, admission));
            }
        }
        for number in &touched.events {
            match self.cluster.events.get(*number) {
                Some(event) => changes.puts.push(small::event(*number, event)),
                None => changes.deletes.push(layout::event_key(*number).into()),
            }
        }
        for kept in &touched.alarms {
            if self.cluster.alarms.contains(kept) {
                changes.puts.push(small::alarm(kept));
            } else {
                changes.deletes.push(layout::alarm_key(kept).into());
            }
        }
        for ordinal in &touched.by_hand {
            match self.cluster.by_hand.get(ordinal) {
                Some(by_hand) => changes.puts.push(small::by_hand(*ordinal, by_hand)),
                None => changes.deletes.push(layout::by_hand_key(*ordinal).into()),
            }
        }
        changes.puts.extend(self.cluster.desired.filter(|_| touched.desired).map(small::desired));
        changes.puts.extend(touched.member_ids.then(|| small::member_ids(self.member_ids)));
        changes.puts.extend(self.timeline.filter(|_| touched.timeline).map(small::timeline));
        changes
            .puts
            .extend(self.conditions.as_ref().filter(|_| touched.conditions).map(condition_item::encode));
        changes.puts.extend(touched.level.then(|| small::level(self.cluster.level)));
    }

    /// Adds the limits that have changed.
    pub(crate) fn write_limits(&self, touched: &TouchedLimits, changes: &mut Changes) {
        for (prefix, was_there) in touched {
            match self.limits().get(prefix) {
                Some(limit) => changes.puts.push(small::limit(limit)),
                None => changes.deletes.extend(was_there.then(|| layout::limit_key(prefix).into())),
            }
        }
    }

    /// Adds the leases that have changed.
    pub(crate) fn write_leases(&self, touched: &TouchedLeases, changes: &mut Changes) {
        for (id, was_there) in touched {
            match self.leases.get(*id) {
                Some(lease) => changes.puts.push(small::lease(*id, lease)),
                None if *was_there => changes.deletes.push(layout::lease_key(*id).into()),
                // The lease was granted and ended within one entry.
                None => {}
            }
        }
    }
}
