//! Gives the revisions of a log entry the time at which the leader proposed it.

use crate::persistence::small;
use crate::records::area::Area;
use crate::records::layout;
use crate::times::TIMES_LEVEL;
use crate::times::spans::Spans;
use crate::{Changes, State};

/// What [`State::date_entry`] needs of the state before an entry.
#[derive(Clone, Copy, Debug)]
pub struct Undated {
    revision: i64,
    compacted: i64,
    area: Area,
    follows: bool,
}

impl State {
    /// Call this before [`State::apply_entry`].
    pub fn before_dating(&self) -> Undated {
        let Self { revision, compacted, area, .. } = *self;
        Undated { revision, compacted, area, follows: self.following.is_some() }
    }

    /// Notes the time of the entry that was just applied, and adds what is to be stored to `changes`. `millis` is 0 if the
    /// entry has no time, like that of a recovery.
    pub fn date_entry(&mut self, before: Undated, millis: u64, changes: &mut Changes) {
        if self.cluster.level < TIMES_LEVEL {
            return;
        }
        let (follows, mut touched) = (self.following.is_some(), Vec::new());
        let has_written = self.revision != before.revision;
        // Such revisions were written elsewhere, or at another time.
        let is_foreign = follows || before.follows || self.area != before.area;
        if is_foreign || has_written && millis == 0 {
            self.times.clear(&mut touched);
        }
        if millis != 0 && !follows {
            self.times.begin(millis, &mut touched);
            if has_written && !is_foreign {
                self.times.add(before.revision + 1, millis, &mut touched);
            }
        }
        if self.compacted != before.compacted {
            self.times.compact(self.compacted, &mut touched);
        }
        touched.sort_unstable();
        touched.dedup();
        for first in touched {
            match self.times.get(first) {
                Some(row) => changes.puts.push(small::time(row)),
                None => changes.deletes.push(layout::time_key(first).into()),
            }
        }
    }

    /// Returns the times of the revisions from `first` to `last` that are not compacted. `now` helps to tell which clock was wrong.
    pub fn times(&self, first: i64, last: i64, now: u64) -> Spans {
        self.times.spans((first.max(self.compacted), last), self.revision, now)
    }
}
