//! A copy of the values with a prefix, which a task keeps up to date.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::RwLock;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::changes::Decode;
use super::mirror::{Mirror, Step};
use crate::client::{EventKind, KeyValue, Short};
use crate::error::Error;
use crate::limits::CALLER_TIMEOUT;

/// Interval at which a caller that waits for a revision asks for progress. A store ignores such a request while the
/// watch still reads old events.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);

/// The values with a prefix, in memory. [`Typed::view`](crate::client::Typed::view) returns one.
///
/// Reads need no `await`. A task applies the changes of the store, a whole revision at a time, and reads all values
/// again after a compaction or a restore has overtaken it. Clones share the values; the task ends with the last one.
/// It also reads all values again if it finds that it is connected to another store.
///
/// A view shows the past: usually by a millisecond, and for as long as the store is unreachable.
/// [`revision`](View::revision) and [`error`](View::error) tell how far. To see a write, pass its revision to
/// [`wait_for`](View::wait_for). [`changed`](View::changed) waits for the next change.
pub struct View<T> {
    shared: Arc<Shared<T>>,
    progress_wanted: Arc<Notify>,
    task: Arc<AbortOnDropHandle<()>>,
    /// Revision of the last change of the values. The sender is dropped when no further change can come.
    last_change: watch::Receiver<i64>,
}

struct Shared<T> {
    state: RwLock<State<T>>,
    changed: Notify,
}

/// A value, or why it cannot be converted.
type Entry<T> = Result<Arc<T>, Box<Error>>;

struct State<T> {
    values: BTreeMap<Bytes, Entry<T>>,
    revision: i64,
    error: Option<Error>,
}

impl<T> State<T> {
    /// Returns the values. Before they are read, no key counts as missing.
    fn values(&self) -> Result<&BTreeMap<Bytes, Entry<T>>, Error> {
        if self.revision > 0 {
            return Ok(&self.values);
        }
        let cause = self.error.as_ref().map_or_default(|error| format!(": {error}"));
        Err(Error::NotServing(format!("the view has not read its values yet{cause}")))
    }
}

impl<T> Clone for View<T> {
    fn clone(&self) -> Self {
        Self {
            shared: self.shared.clone(),
            progress_wanted: self.progress_wanted.clone(),
            task: self.task.clone(),
            last_change: self.last_change.clone(),
        }
    }
}

impl<T> fmt::Debug for View<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("View").field("revision", &self.revision()).finish_non_exhaustive()
    }
}

impl<T: Send + Sync + 'static> View<T> {
    /// Starts the task.
    pub(crate) fn open(mut mirror: Mirror, decode: Decode<T>) -> Self {
        let state = State { values: BTreeMap::new(), revision: 0, error: None };
        let shared = Arc::new(Shared { state: RwLock::new(state), changed: Notify::new() });
        let (kept, progress_wanted) = (shared.clone(), mirror.progress_wanted.clone());
        let (changes, last_change) = watch::channel(0);
        let mut changes = Some(changes);
        let task = tokio::spawn(async move {
            loop {
                match mirror.next().await {
                    Ok(step) => {
                        let has_values = matches!(step, Step::Present { .. } | Step::Events(_));
                        kept.apply(step, &mirror, decode);
                        if let Some(changes) = changes.as_ref().filter(|_| has_values) {
                            changes.send_replace(mirror.revision());
                        }
                    }
                    Err(error) => {
                        changes.take_if(|_| error == Error::Stopped);
                        kept.state.write().error = Some(error);
                    }
                }
            }
        });
        Self { shared, progress_wanted, task: Arc::new(AbortOnDropHandle::new(task)), last_change }
    }
}

impl<T> View<T> {
    /// Waits until the view has a change that this handle has not reported, and returns the revision of the newest change.
    ///
    /// A change is a write or deletion of a key in the view, or a load of all values, including the first. Several changes
    /// may be reported as one. Each clone keeps its own position, and cancelling the call loses nothing.
    ///
    /// ```no_run
    /// # use setstone_client as setstone;
    /// use setstone::client::View;
    ///
    /// async fn follow(mut settings: View<String>) {
    ///     while settings.changed().await.is_ok() {
    ///         println!("{:?}", settings.get("settings/color"));
    ///     }
    /// }
    /// ```
    ///
    /// # Errors
    /// [`Error::Stopped`] after the final stop of an embedded member. While the store is unavailable, the call waits.
    pub fn changed(&mut self) -> Short<'_, i64> {
        let last_change = &mut self.last_change;
        Box::pin(async move {
            last_change.changed().await.map_err(|_| Error::Stopped)?;
            Ok(*last_change.borrow_and_update())
        })
    }
}

impl<T> Shared<T> {
    /// Applies a step. Values are converted before the lock is taken, and dropped after it is released.
    fn apply(&self, step: Step, mirror: &Mirror, decode: Decode<T>) {
        // A key is copied, because it shares the memory of a whole message.
        let key = |pair: &KeyValue| Bytes::copy_from_slice(&pair.key);
        let entry = |pair: &KeyValue| decode(pair).map(Arc::new).map_err(Box::new);
        let (mut all, mut changes) = (None, Vec::new());
        match step {
            Step::Present { pairs, .. } => {
                all = Some(pairs.iter().map(|pair| (key(pair), entry(pair))).collect());
            }
            Step::Events(events) => changes.extend(
                events
                    .iter()
                    .map(|event| (key(&event.kv), (event.kind == EventKind::Put).then(|| entry(&event.kv)))),
            ),
            Step::Progress => {}
            Step::Outdated => {
                let reason = "the store does not continue what the view has; it reads all values again";
                self.state.write().error = Some(Error::NotServing(reason.into()));
                return;
            }
        }
        let mut state = self.state.write();
        if let Some(all) = &mut all {
            std::mem::swap(&mut state.values, all);
        }
        for (key, entry) in &mut changes {
            *entry = match entry.take() {
                Some(new) => state.values.insert(key.clone(), new),
                None => state.values.remove(key),
            };
        }
        let lag = mirror.lags().then(|| Error::NotServing("the view lags behind the store".into()));
        (state.revision, state.error) = (mirror.revision(), lag);
        drop(state);
        self.changed.notify_waiters();
    }
}

impl<T> View<T> {
    /// Returns the value of a key, or `None` if it does not exist. The key includes the prefix of the view.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the store has a value that cannot be converted. [`Error::NotServing`] before the view is
    /// [`ready`](View::ready).
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Arc<T>>, Error> {
        self.shared.state.read().values()?.get(key.as_ref()).map(value).transpose()
    }

    /// Returns all keys in order, with their values, and the revision at which the store had them.
    ///
    /// # Errors
    /// Those of [`View::get`], if any value cannot be converted. [`View::results`] has the others then.
    #[allow(clippy::type_complexity)]
    pub fn entries(&self) -> Result<(Vec<(Bytes, Arc<T>)>, i64), Error> {
        let state = self.shared.state.read();
        let entries = state.values()?.iter().map(|(key, entry)| Ok((key.clone(), value(entry)?)));
        Ok((entries.collect::<Result<_, Error>>()?, state.revision))
    }

    /// Returns all keys in order, each with its value or the reason why that cannot be converted, and the revision at which
    /// the store had them. During a rolling update, a value of a newer version hides no other.
    ///
    /// # Errors
    /// [`Error::NotServing`] before the view is [`ready`](View::ready).
    #[allow(clippy::type_complexity)]
    pub fn results(&self) -> Result<(Vec<(Bytes, Result<Arc<T>, Error>)>, i64), Error> {
        self.range::<&[u8]>(..)
    }

    /// Returns the keys of a range like [`View::results`], as in `view.range("jobs/2".."jobs/5")`.
    ///
    /// # Errors
    /// Those of [`View::results`].
    #[allow(clippy::type_complexity)]
    pub fn range<K: AsRef<[u8]>>(
        &self,
        keys: impl RangeBounds<K>,
    ) -> Result<(Vec<(Bytes, Result<Arc<T>, Error>)>, i64), Error> {
        let (start, end) = (keys.start_bound().map(K::as_ref), keys.end_bound().map(K::as_ref));
        let state = self.shared.state.read();
        // A map panics if a range ends before it starts.
        let from_start = state.values()?.range::<[u8], _>((start, Bound::Unbounded));
        let within = from_start.take_while(|(key, _)| RangeBounds::<[u8]>::contains(&(start, end), &key[..]));
        Ok((within.map(|(key, entry)| (key.clone(), value(entry))).collect(), state.revision))
    }

    /// Returns the revision of the store that the view shows, or 0 before it has read the values.
    pub fn revision(&self) -> i64 {
        self.shared.state.read().revision
    }

    /// Returns why the view does not follow the store at present, or `None` if it does. Within 15 seconds it notices
    /// a store that does not answer or has no quorum, and a watch that lags. It tries again by itself.
    pub fn error(&self) -> Option<Error> {
        let ended = self.task.is_finished().then_some(Error::Stopped);
        ended.or_else(|| self.shared.state.read().error.clone())
    }

    /// Waits until the view has read the values for the first time.
    ///
    /// # Errors
    /// Those of [`View::wait_for`].
    pub async fn ready(&self) -> Result<(), Error> {
        // An empty store is at this revision.
        self.wait_for(1).await
    }

    /// Waits until the view shows this revision or a later one.
    ///
    /// # Errors
    /// After [`CALLER_TIMEOUT`], that of [`View::error`], or [`Error::TimedOut`].
    pub async fn wait_for(&self, revision: i64) -> Result<(), Error> {
        let deadline = Instant::now() + CALLER_TIMEOUT;
        loop {
            let changed = self.shared.changed.notified();
            if self.revision() >= revision {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(self.error().unwrap_or(Error::TimedOut));
            }
            // The revision may be that of another key.
            if timeout(PROGRESS_INTERVAL, changed).await.is_err() {
                self.progress_wanted.notify_one();
            }
        }
    }
}

fn value<T>(entry: &Entry<T>) -> Result<Arc<T>, Error> {
    entry.clone().map_err(|error| *error)
}
