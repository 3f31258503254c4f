//! Views: the state at one revision, for a read that takes several steps.
//!
//! Physical compaction does not pass the revision of a view, for [`limits::VIEW_TIME`]. Nothing else waits for a view:
//! the installation of a snapshot and the end of a restore make it invalid.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Machine;
use crate::error::Error;
use crate::limits::{self, Threshold};
use crate::mvcc::checks::fingerprint::Fingerprint;
use crate::mvcc::command::Refusal;
use crate::mvcc::{EventsRead, KeyValue, Scan, State, read_events};

/// The revision of a view, and a number of its own.
type Key = (i64, u64);

/// What a step of a scan reads.
#[derive(Clone, Copy, Debug)]
pub(super) enum Pass {
    /// See [`Scan::read`].
    Pairs,
    /// See [`Scan::read_lengths`].
    Lengths,
}

/// The open views of a state.
#[derive(Clone, Debug, Default)]
pub(super) struct Views(Arc<Mutex<Open>>);

#[derive(Debug, Default)]
struct Open {
    deadlines: BTreeMap<Key, Instant>,
    opened: u64,
}

/// An open view.
#[derive(Debug)]
pub(crate) struct View {
    views: Views,
    key: Key,
    /// [`Machine::replacements`] when it was opened.
    replacements: (u64, u64),
}

impl Views {
    /// Returns the lowest revision that a view still holds back.
    pub(super) fn oldest(&self) -> Option<i64> {
        let (open, now) = (self.0.lock(), Instant::now());
        open.deadlines.iter().find(|(_, deadline)| **deadline > now).map(|((revision, _), _)| *revision)
    }
}

impl Drop for View {
    fn drop(&mut self) {
        self.views.0.lock().deadlines.remove(&self.key);
    }
}

impl Machine {
    /// Returns numbers that change when a snapshot or a restore replaces the content.
    pub(super) fn replacements(&self) -> (u64, u64) {
        (self.installs.load(Ordering::Acquire), self.restores.load(Ordering::Acquire))
    }

    /// Opens a view. The caller holds the lock of the state, so that no compaction begins meanwhile.
    pub(super) fn open_view(&self, revision: i64) -> View {
        let mut open = self.views.0.lock();
        open.opened += 1;
        let key = (revision, open.opened);
        open.deadlines.insert(key, Instant::now() + limits::VIEW_TIME);
        View { views: self.views.clone(), key, replacements: self.replacements() }
    }

    /// Opens a view at a revision. Returns `None` if that is compacted, or while a snapshot is installed.
    pub(crate) fn view_at(&self, revision: i64) -> Option<View> {
        let state = self.read_state();
        (revision >= state.compacted() && !self.is_installing()).then(|| self.open_view(revision))
    }

    /// Keeps physical compaction from removing more of the changes after a revision, at most until a deadline.
    pub(crate) fn hold_after(&self, revision: i64, deadline: Instant) -> View {
        let _state = self.read_state();
        let view = self.open_view(revision);
        self.views.0.lock().deadlines.insert(view.key, deadline);
        view
    }

    /// Reads some of the changes after `revision` up to `to`, also if they are compacted but not removed yet. `content` is
    /// [`State::restored`]. Blocks.
    ///
    /// # Errors
    /// [`Refusal::Compacted`] if they may be gone, or the content is another one.
    pub(crate) fn changes_after(&self, content: u64, revision: i64, to: i64) -> Result<EventsRead, Error> {
        let look = || {
            let state = self.read_state();
            let installs = self.readable()?;
            let is_there = state.restored() == content && state.has_records_at(revision);
            is_there.then(|| (installs, state.area())).ok_or(Error::from(Refusal::Compacted))
        };
        let (installs, area) = look()?;
        let read = read_events(
            &area.of(&self.history),
            revision + 1,
            to,
            Threshold::WatchStepBytes.get(),
            &mut |_| true,
        );
        if look()?.0 != installs {
            return Err(Error::NotServing("a snapshot was installed during the read; try again".into()));
        }
        read.map_err(|_| self.mark_damaged())
    }

    /// Returns the pair of `key` in a view.
    pub(crate) fn pair_in(&self, view: &View, key: &[u8]) -> Result<Option<KeyValue>, Error> {
        let state = self.read_state();
        self.check_view(view, &state)?;
        let pair = state.pair_at(&self.history, key, view.key.0);
        self.check_view(view, &state)?;
        pair.map_err(|_| self.mark_damaged())
    }

    /// Runs one step of the fingerprint of a view. Returns the result after the last one. Blocks.
    pub(crate) fn fingerprint_step(
        &self,
        view: &View,
        print: &mut Fingerprint,
    ) -> Result<Option<u64>, Error> {
        let state = self.read_state();
        self.check_view(view, &state)?;
        let step = state.fingerprint_step(&self.history, view.key.0, print);
        self.check_view(view, &state)?;
        step.map_err(|_| self.mark_damaged())
    }

    /// Runs one step of a scan in a view. Returns each pair with its position, or with the length of its value.
    pub(super) fn scan_step(
        &self,
        view: &View,
        scan: &mut Scan,
        pass: Pass,
    ) -> Result<Vec<(usize, KeyValue)>, Error> {
        {
            let state = self.read_state();
            self.check_view(view, &state)?;
            scan.pick(&state);
        }
        let content = view.replacements.0 + view.replacements.1;
        let pairs = match pass {
            Pass::Pairs => {
                let cached =
                    scan.is_cacheable().then(|| self.pair_cache.of(content, self.own_share().budget()));
                scan.read(&self.history, cached.as_ref().map(|cached| cached as _))
            }
            Pass::Lengths => scan.read_lengths(&self.history),
        };
        if pairs.is_err() || self.replacements() != view.replacements {
            self.check_view(view, &self.read_state())?;
        }
        pairs.map_err(|_| self.mark_damaged())
    }

    /// Returns whether pairs of ranges are cached.
    pub(in crate::raft) fn has_pair_cache(&self) -> bool {
        self.pair_cache.exists()
    }

    /// Frees the cached pairs that are idle or exceed the budget. Blocks.
    pub(in crate::raft) fn trim_pair_cache(&self) {
        self.pair_cache.trim(self.own_share().budget());
    }

    fn check_view(&self, view: &View, state: &State) -> Result<(), Error> {
        if self.replacements() != view.replacements {
            return Err(Error::NotServing("the content was replaced during the read; try again".into()));
        }
        if state.has_records_at(view.key.0) { Ok(()) } else { Err(Refusal::Compacted.into()) }
    }
}

/// Runs a read, and runs it once more if it fails with `is_replaced`. Until a reader has got a part of its answer, it need not
/// learn that a snapshot or a restore has ended its view.
pub(crate) async fn again_if<T, E, F>(is_replaced: fn(&E) -> bool, read: impl Fn() -> F) -> Result<T, E>
where
    F: Future<Output = Result<T, E>>,
{
    match read().await {
        Err(error) if is_replaced(&error) => read().await,
        result => result,
    }
}

/// Returns whether a read has failed because the content was replaced, or is being replaced.
pub(crate) fn is_replaced(error: &Error) -> bool {
    matches!(error, Error::NotServing(_))
}
