//! Follows the keys of a prefix, and makes sure that what it has is right and fresh.
//!
//! A watch alone proves neither: a member without a quorum still reports progress, and after a lost connection another
//! store may answer. So the mirror also reads, regularly and whenever its watch is new.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::client::keys::selection::Span;
use crate::client::{
    Answer, Client, ClusterId, Consistency, EventKind, KeyValue, Range, RangeResult, Refusal, Watch,
    WatchEvent, Watched, Watcher, prefix_range,
};
use crate::error::{Error, ErrorKind};
use crate::limits::CALLER_RETRY_MAX;

/// Interval at which a mirror checks that its store still answers, and is still the same.
const CHECK: Duration = Duration::from_secs(5);

/// Interval at which a mirror asks for progress while its watch is behind the store.
const BEHIND: Duration = Duration::from_millis(500);

/// What a mirror has learned.
pub(crate) enum Step {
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

impl Step {
    /// Returns the step without the keys of a span.
    pub(crate) fn without(mut self, skipped: Option<&Span>) -> Self {
        let Some(skipped) = skipped else { return self };
        match &mut self {
            Self::Present { pairs, .. } => pairs.retain(|pair| !skipped.contains(&pair.key)),
            Self::Events(events) => {
                events.retain(|event| !skipped.contains(&event.kv.key));
                if events.is_empty() {
                    return Self::Progress;
                }
            }
            Self::Progress | Self::Outdated => {}
        }
        self
    }
}

/// The state of the store up to which everything is delivered.
struct Position {
    cluster: ClusterId,
    revision: i64,
    /// The pair that was written last, and the last revision that has it. Stores can have the same cluster ID and other
    /// contents. `None` if the prefix has been empty since it was read.
    witness: Option<(KeyValue, i64)>,
    /// The revision that the store had at the last check. The watch must reach it before the next one.
    owed: i64,
    /// Whether it did not, the last time.
    was_late: bool,
}

impl Position {
    fn advance(&mut self, events: &[WatchEvent]) {
        let last_put = events.iter().rposition(|event| event.kind == EventKind::Put).unwrap_or(0);
        for WatchEvent { kind, kv, .. } in events.iter().skip(last_put) {
            self.revision = self.revision.max(kv.mod_revision);
            match (kind, &mut self.witness) {
                (EventKind::Put, _) => self.witness = Some((kv.clone(), i64::MAX)),
                (EventKind::Delete, Some((pair, until))) if pair.key == kv.key => {
                    *until = kv.mod_revision - 1;
                }
                (EventKind::Delete, _) => {}
            }
        }
    }
}

/// Reads the keys of a prefix, and then watches them. It never ends: after an error it continues where it was.
pub(crate) struct Mirror {
    source: Source,
    /// Keys that it follows, but does not deliver.
    skipped: Option<Span>,
    /// `None` if the keys must be read.
    position: Option<Position>,
    watcher: Option<Watcher>,
    next_check: Instant,
    has_failed: bool,
    /// Notified when a reader waits for the revision to advance.
    pub(crate) progress_wanted: Arc<Notify>,
}

impl Mirror {
    pub(crate) fn new(store: Arc<dyn Client>, prefix: &[u8]) -> Self {
        let (key, range_end) = prefix_range(prefix);
        Self {
            source: Source { store, key, range_end },
            skipped: None,
            position: None,
            watcher: None,
            next_check: Instant::now() + CHECK,
            has_failed: false,
            progress_wanted: Arc::default(),
        }
    }

    /// Skips the [reserved](Span::reserved) keys, which hold no values of the caller's type.
    pub(crate) fn typed(self) -> Self {
        Self { skipped: Span::of_prefix(&self.source.key).reserved(), ..self }
    }

    /// Returns the revision up to which everything is delivered.
    pub(crate) fn revision(&self) -> i64 {
        self.position.as_ref().map_or(0, |position| position.revision)
    }

    /// Returns whether the watch delivers changes that the store had long ago.
    pub(crate) fn lags(&self) -> bool {
        self.position.as_ref().is_some_and(|position| position.was_late && position.revision < position.owed)
    }

    pub(crate) async fn next(&mut self) -> Result<Step, Error> {
        if std::mem::take(&mut self.has_failed) {
            // Some errors come at once, and a view asks again without end.
            tokio::time::sleep(CALLER_RETRY_MAX).await;
        }
        let step = self.step().await;
        match step {
            Ok(Step::Outdated) => (self.position, self.watcher) = (None, None),
            Ok(_) => {}
            Err(_) => (self.watcher, self.has_failed) = (None, true),
        }
        step.map(|step| step.without(self.skipped.as_ref()))
    }

    async fn step(&mut self) -> Result<Step, Error> {
        let Some(position) = &mut self.position else {
            let (position, pairs) = self.source.read().await?;
            let revision = self.position.insert(position).revision;
            return Ok(Step::Present { pairs, revision });
        };
        let watcher = self.watcher.get_or_insert_with(|| {
            self.next_check = Instant::now() + CHECK;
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
            if is_new || Instant::now() >= self.next_check {
                let Some(newest) = self.source.check(position, is_new).await? else {
                    return Ok(Step::Outdated);
                };
                position.was_late = position.revision < position.owed;
                (position.owed, self.next_check) = (newest, Instant::now() + CHECK);
                watcher.ask_progress();
            } else if matches!(item, Some(Watched::Progress(reached)) if reached <= position.revision) {
                continue;
            }
            match item {
                Some(Watched::Events(events)) => {
                    position.advance(&events);
                    return Ok(Step::Events(events));
                }
                Some(Watched::Compacted(_)) => return Ok(Step::Outdated),
                Some(Watched::Progress(reached)) => position.revision = position.revision.max(reached),
                None | Some(Watched::Began(_)) => {}
            }
            return Ok(Step::Progress);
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
        if !is_new_watch {
            return Ok(Some(now.revision));
        }
        let (key, range_end, until) = match &position.witness {
            Some((pair, until)) => (pair.key.clone(), Bytes::new(), *until),
            None => (self.key.clone(), self.range_end.clone(), i64::MAX),
        };
        let then =
            Range { key, range_end, revision: position.revision.min(until), limit: 1, ..Range::default() };
        let witness = position.witness.as_ref().map(|(pair, _)| pair);
        match self.store.get(then, Consistency::Linearizable).await {
            Ok(found) => Ok((found.value.kvs.first() == witness).then_some(now.revision)),
            Err(error) if error.kind() == ErrorKind::Refused(Refusal::Compacted) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads all keys, in pages.
    async fn read(&self) -> Result<(Position, Vec<KeyValue>), Error> {
        let mut may_repeat = true;
        'again: loop {
            let crate::client::Header { cluster, revision, .. } = self.probe().await?.header;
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
            let witness =
                pairs.iter().max_by_key(|pair| pair.mod_revision).map(|pair| (pair.clone(), i64::MAX));
            return Ok((Position { cluster, revision, witness, owed: revision, was_late: false }, pairs));
        }
    }
}
