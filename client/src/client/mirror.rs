//! Follows the keys of a prefix, and makes sure that what it has is right and fresh.
//!
//! A watch alone proves neither: a member without a quorum still reports progress, and after a lost connection another
//! store may answer. So the mirror also reads, whenever its watch is new or has been quiet.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{
    Answer, Client, ClusterId, Consistency, EventKind, KeyValue, Range, RangeResult, Refusal, Watch,
    WatchEvent, Watched, Watcher, prefix_range,
};
use crate::error::{Error, ErrorKind};
use crate::limits::CALLER_RETRY_MAX;

/// Time without a change after which a mirror checks that its store still answers, and is still the same.
const QUIET: Duration = Duration::from_secs(5);

/// Interval at which a mirror asks for progress while its watch is behind the store.
const BEHIND: Duration = Duration::from_millis(500);

/// What a mirror has learned.
pub(super) enum Step {
    Present {
        pairs: Vec<KeyValue>,
        revision: i64,
    },
    /// Events of complete revisions.
    Events(Vec<WatchEvent>),
    /// The store answers, and nothing has changed.
    Progress,
    /// What was delivered cannot be continued. The present values follow.
    Outdated,
}

/// The state of the store up to which everything is delivered.
struct Position {
    cluster: ClusterId,
    revision: i64,
    /// The pair that was written last, if it still exists. Stores can have the same cluster ID and other contents.
    witness: Option<KeyValue>,
    /// The revision that the store had at the last check. The watch must reach it before the next one.
    owed: i64,
}

impl Position {
    fn advance(&mut self, events: &[WatchEvent]) {
        for WatchEvent { kind, kv, .. } in events {
            self.revision = self.revision.max(kv.mod_revision);
            if *kind == EventKind::Delete && self.witness.as_ref().is_some_and(|pair| pair.key == kv.key) {
                self.witness = None;
            }
        }
        let last = events.iter().rposition(|event| event.kind == EventKind::Put);
        if let Some((put, later)) = last.and_then(|last| events.get(last..)?.split_first())
            && later.iter().all(|deletion| deletion.kv.key != put.kv.key)
        {
            self.witness = Some(put.kv.clone());
        }
    }
}

/// Reads the keys of a prefix, and then watches them. It never ends: after an error it continues where it was.
pub(super) struct Mirror {
    source: Source,
    /// `None` if the keys must be read.
    position: Option<Position>,
    watcher: Option<Watcher>,
    next_check: Instant,
    has_failed: bool,
    /// Notified when a reader waits for the revision to advance.
    pub(super) progress_wanted: Arc<Notify>,
}

impl Mirror {
    pub(super) fn new(store: Arc<dyn Client>, prefix: &[u8]) -> Self {
        let (key, range_end) = prefix_range(prefix);
        Self {
            source: Source { store, key, range_end },
            position: None,
            watcher: None,
            next_check: Instant::now() + QUIET,
            has_failed: false,
            progress_wanted: Arc::default(),
        }
    }

    /// Returns the revision up to which everything is delivered.
    pub(super) fn revision(&self) -> i64 {
        self.position.as_ref().map_or(0, |position| position.revision)
    }

    pub(super) async fn next(&mut self) -> Result<Step, Error> {
        if std::mem::take(&mut self.has_failed) {
            // Some errors come at once, and a view asks again without end.
            tokio::time::sleep(CALLER_RETRY_MAX).await;
        }
        match self.step().await {
            Ok(Some(Step::Outdated)) => {
                (self.position, self.watcher) = (None, None);
                Ok(Step::Outdated)
            }
            Ok(Some(step)) => Ok(step),
            // The watch stays, because a new one would have to catch up again.
            Ok(None) => Err(Error::NotServing("the watch lags behind the store".into())),
            Err(error) => {
                (self.watcher, self.has_failed) = (None, true);
                Err(error)
            }
        }
    }

    /// Returns the next step, or `None` if the watch has not kept up with the store.
    async fn step(&mut self) -> Result<Option<Step>, Error> {
        let Some(position) = &mut self.position else {
            let (position, pairs) = self.source.read().await?;
            let revision = self.position.insert(position).revision;
            return Ok(Some(Step::Present { pairs, revision }));
        };
        let watcher = self.watcher.get_or_insert_with(|| {
            self.next_check = Instant::now() + QUIET;
            self.source.watch(position.revision + 1)
        });
        loop {
            let item = tokio::select! {
                biased;
                item = watcher.next() => Some(item.ok_or(Error::Stopped)??),
                () = tokio::time::sleep_until(self.next_check) => None,
                () = tokio::time::sleep(BEHIND), if position.revision < position.owed => {
                    watcher.ask_progress();
                    continue;
                }
                () = self.progress_wanted.notified() => {
                    watcher.ask_progress();
                    continue;
                }
            };
            let is_new =
                watcher.has_resumed.swap(false, Ordering::Relaxed) || matches!(item, Some(Watched::Began(_)));
            let lags = item.is_none() && position.revision < position.owed;
            if is_new || item.is_none() {
                let Some(newest) = self.source.check(position, is_new).await? else {
                    return Ok(Some(Step::Outdated));
                };
                (position.owed, self.next_check) = (newest, Instant::now() + QUIET);
                watcher.ask_progress();
            }
            return Ok(Some(match item {
                Some(Watched::Events(events)) => {
                    position.advance(&events);
                    self.next_check = Instant::now() + QUIET;
                    Step::Events(events)
                }
                Some(Watched::Progress(reached)) if reached > position.revision => {
                    position.revision = reached;
                    Step::Progress
                }
                Some(Watched::Progress(_)) => continue,
                Some(Watched::Compacted(_)) => Step::Outdated,
                None if lags => return Ok(None),
                None | Some(Watched::Began(_)) => Step::Progress,
            }));
        }
    }
}

/// The keys that a mirror follows.
struct Source {
    store: Arc<dyn Client>,
    key: Bytes,
    range_end: Bytes,
}

impl Source {
    fn watch(&self, start_revision: i64) -> Watcher {
        let (key, range_end) = (self.key.clone(), self.range_end.clone());
        self.store.watch(Watch { key, range_end, start_revision, ..Watch::default() })
    }

    async fn probe(&self) -> Result<Answer<RangeResult>, Error> {
        let range = Range { key: self.key.clone(), keys_only: true, ..Range::default() };
        self.store.get(range, Consistency::Linearizable).await
    }

    /// Returns the newest revision, or `None` if the store does not continue the history up to `position`.
    async fn check(&self, position: &Position, is_new_watch: bool) -> Result<Option<i64>, Error> {
        let now = self.probe().await?.header;
        if now.cluster != position.cluster || now.revision < position.revision {
            return Ok(None);
        }
        let Some(witness) = position.witness.as_ref().filter(|_| is_new_watch) else {
            return Ok(Some(now.revision));
        };
        let then = Range { key: witness.key.clone(), revision: position.revision, ..Range::default() };
        match self.store.get(then, Consistency::Linearizable).await {
            Ok(found) => Ok((found.value.kvs.first() == Some(witness)).then_some(now.revision)),
            Err(error) if error.kind() == ErrorKind::Refused(Refusal::Compacted) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads all keys, in pages.
    async fn read(&self) -> Result<(Position, Vec<KeyValue>), Error> {
        let mut may_repeat = true;
        'again: loop {
            let super::Header { cluster, revision, .. } = self.probe().await?.header;
            let (key, range_end) = (self.key.clone(), self.range_end.clone());
            let (mut pages, mut pairs) =
                (self.store.pages(Range { key, range_end, revision, ..Range::default() }), Vec::new());
            while let Some(page) = pages.next().await {
                match page {
                    Ok(page) => pairs.extend(page.kvs),
                    Err(error) if error.kind() == ErrorKind::Refused(Refusal::Compacted) && may_repeat => {
                        may_repeat = false;
                        continue 'again;
                    }
                    Err(error) => return Err(error),
                }
            }
            let witness = pairs.iter().max_by_key(|pair| pair.mod_revision).cloned();
            return Ok((Position { cluster, revision, witness, owed: revision }, pairs));
        }
    }
}
