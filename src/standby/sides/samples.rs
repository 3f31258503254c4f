//! Turns looks at the source into findings about the lag. Pure.

use std::collections::VecDeque;

use crate::mvcc::conditions::{Contact, Standby};

/// Number of looks at the source that a standby remembers while it catches up: those of an hour.
const STANDBY_SAMPLES: usize = 3_600;

/// Positions of the source, which are revisions or log indexes. Each has a time before it was read, in seconds since 1970.
#[derive(Debug, Default)]
pub struct Samples {
    /// Those that the cluster has not reached, oldest first.
    ahead: VecDeque<(i64, i64)>,
    newest: (i64, i64),
    /// Time of the last one that it has reached.
    synced: Option<i64>,
}

impl Samples {
    pub fn add(&mut self, time: i64, revision: i64) {
        self.newest = (time, revision);
        // With a missing sample, the lag only seems larger.
        self.ahead.truncate(STANDBY_SAMPLES - 1);
        self.ahead.push_back(self.newest);
    }

    /// Returns the findings about a cluster that is at `revision`.
    pub fn findings(&mut self, revision: i64) -> Standby {
        while let Some((time, _)) = self.ahead.pop_front_if(|(_, theirs)| *theirs <= revision) {
            self.synced = Some(time);
        }
        let (at, newest) = self.newest;
        let contact = Some(Contact { at, behind: newest.saturating_sub(revision).max(0) });
        Standby { synced: self.synced, contact, ..Standby::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cluster_is_as_new_as_the_last_sample_that_it_has_reached() {
        let mut samples = Samples::default();
        for (time, theirs, ours, synced, behind) in [
            (100, 10, 5, None, 5),
            (101, 20, 10, Some(100), 10),
            (102, 30, 19, Some(100), 11),
            (103, 30, 25, Some(101), 5),
            (104, 30, 31, Some(104), 0),
        ] {
            samples.add(time, theirs);
            let found = samples.findings(ours);
            assert_eq!((found.synced, found.contact), (synced, Some(Contact { at: time, behind })));
        }
    }
}
