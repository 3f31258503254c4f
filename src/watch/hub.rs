//! Distribution of events from apply to the streams. One lock is held while the events of an entry are
//! queued. Under it, each event costs one lookup, and one push for each stream that watches its key. Nothing
//! else happens under the lock.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use slab::Slab;
use tokio::sync::Notify;

use super::event::{Encode, SharedEvent};
use super::source::Source;
use crate::budget::{self, Charge, Use, Window};
use crate::env::observer::{self, Seen};
use crate::env::{Random, workers};
use crate::limits;
use crate::metrics::Metrics;
use crate::mvcc::{Event, Interests, WatchedKeys};

/// Settings of a hub.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Interval between progress notifications to an idle watcher. Each stream adds up to a tenth, so that
    /// streams do not send at the same time.
    pub progress_interval: Duration,
    /// Maximum size of the events queued for one stream, in bytes, while the memory budget has room.
    pub queue_bytes: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self { progress_interval: limits::WATCH_PROGRESS_INTERVAL, queue_bytes: limits::WATCH_QUEUE_BYTES }
    }
}

/// Distributes events to streams. Cheap to clone.
#[derive(Clone)]
pub struct Hub(Arc<Shared>);

/// Weak reference to a [`Hub`], for the source that the hub reads from. A strong one would form a cycle, and
/// neither would ever be freed.
pub struct WeakHub(Weak<Shared>);

impl WeakHub {
    /// Returns the hub, if it still exists.
    pub fn get(&self) -> Option<Hub> {
        self.0.upgrade().map(Hub)
    }
}

struct Shared {
    encode: Encode,
    settings: Settings,
    random: Arc<dyn Random>,
    metrics: Metrics,
    source: OnceLock<Arc<dyn Source>>,
    inner: Mutex<Inner>,
    budget: budget::Budget,
    is_closed: AtomicBool,
    is_paused: AtomicBool,
}

/// State under the lock.
#[derive(Default)]
struct Inner {
    /// Revision up to which all events were distributed.
    published: i64,
    interests: Interests<Audience>,
    /// Streams by number. The numbers of ended streams are reused.
    streams: Slab<Stream>,
}

/// Queue of one stream.
struct Stream {
    queue: Vec<Arc<SharedEvent>>,
    bytes: usize,
    /// Counts the queue, in steps of [`limits::WATCH_QUEUE_BYTES_WHEN_SCARCE`]. The first step is free.
    held: Charge,
    /// Whether events were dropped, so that the stream must read the history. Nothing is queued until the
    /// stream has noticed.
    is_behind: bool,
    wake: Arc<Notify>,
}

/// Streams that watch some keys, each with its number of watchers on them.
#[derive(Debug, Default)]
enum Audience {
    #[default]
    Empty,
    One(u32, u32),
    Many(Vec<(u32, u32)>),
}

/// Content of a stream's queue.
pub(super) struct Taken {
    /// Queued events, in order.
    pub(super) events: Vec<Arc<SharedEvent>>,
    /// Revision up to which all events were distributed, including these.
    pub(super) published: i64,
    /// Whether events were dropped since the last call.
    pub(super) is_behind: bool,
    /// Counts the events, if they are many.
    pub(super) held: Option<Charge>,
}

/// Limit on the memory of some watchers, beside that of the member's memory budget.
#[derive(Clone, Debug)]
pub struct WatcherLimit {
    used: Arc<AtomicUsize>,
    most: usize,
}

impl WatcherLimit {
    /// Returns a limit of `most` bytes.
    pub fn new(most: usize) -> Self {
        Self { used: Arc::default(), most }
    }

    /// Takes `bytes` bytes of the budget. Returns `false`, and takes nothing, if fewer are left.
    pub(super) fn take(&self, bytes: usize) -> bool {
        let used = self.used.fetch_add(bytes, Ordering::Relaxed).saturating_add(bytes);
        if used > self.most {
            self.give_back(bytes);
        }
        used <= self.most
    }

    /// Returns `bytes` bytes to the budget.
    pub(super) fn give_back(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl Hub {
    /// Returns a hub that takes its memory from `budget`. It opens no streams until it is bound.
    pub(crate) fn within(
        budget: budget::Budget,
        encode: Encode,
        settings: Settings,
        random: Arc<dyn Random>,
        metrics: Metrics,
    ) -> Self {
        Self(Arc::new(Shared {
            encode,
            settings,
            random,
            metrics,
            source: OnceLock::new(),
            inner: Mutex::default(),
            budget,
            is_closed: AtomicBool::new(false),
            is_paused: AtomicBool::new(false),
        }))
    }

    /// Returns the member's budget.
    pub(crate) fn budget(&self) -> &budget::Budget {
        &self.0.budget
    }

    /// Takes the lock, which the events of a large entry hold for long.
    fn lock(&self) -> MutexGuard<'_, Inner> {
        workers::lock(&self.0.inner)
    }

    /// Binds the hub to the applied state. The caller does this once, before it publishes anything.
    pub fn bind(&self, source: Arc<dyn Source>) {
        self.lock().published = source.revision();
        // A process applies one state only, so the source was not set before.
        let _ = self.0.source.set(source);
    }

    /// Distributes the events of one entry, in order. `revision` is the store's revision after them. The
    /// caller must not apply the next entry meanwhile.
    pub fn publish(&self, events: &[Event], revision: i64) {
        let mut inner = self.lock();
        inner.published = revision;
        if events.is_empty() || inner.interests.is_empty() {
            return;
        }
        let Inner { interests, streams, .. } = &mut *inner;
        let mut encoded = 0;
        for event in events {
            let mut shared: Option<Arc<SharedEvent>> = None;
            interests.visit(&event.kv.key, &mut |audience| {
                audience.each(|stream| {
                    let Some(stream) = streams.get_mut(stream as usize) else { return };
                    if stream.is_behind {
                        return;
                    }
                    let shared =
                        shared.get_or_insert_with(|| Arc::new(SharedEvent::new(event, self.0.encode)));
                    if stream.queue.last().is_some_and(|last| Arc::ptr_eq(last, shared)) {
                        // The stream watches the key through several watchers.
                        return;
                    }
                    if !stream.push(shared, self.0.settings.queue_bytes) {
                        self.0.metrics.watch_streams_fallen_behind.inc();
                    }
                });
            });
            encoded += u64::from(shared.is_some());
        }
        self.0.metrics.watch_events_shared.inc_by(encoded);
    }

    /// Advances to `revision` after a snapshot was installed. All streams read the skipped events from the
    /// history.
    pub fn jump(&self, revision: i64) {
        let mut inner = self.lock();
        inner.published = revision;
        for (_, stream) in &mut inner.streams {
            stream.fall_behind();
        }
    }

    /// Returns a weak reference, for the source.
    pub fn downgrade(&self) -> WeakHub {
        WeakHub(Arc::downgrade(&self.0))
    }

    /// Ends all sessions and opens no new ones, because the member is stopping.
    pub fn close(&self) {
        self.0.is_closed.store(true, Ordering::Release);
        self.wake_all();
    }

    /// Ends all sessions and opens no new ones, for as long as the state must not be shown.
    pub(crate) fn set_paused(&self, is_paused: bool) {
        if !self.0.is_paused.swap(is_paused, Ordering::AcqRel) && is_paused {
            self.wake_all();
        }
    }

    fn is_closed(&self) -> bool {
        self.0.is_closed.load(Ordering::Acquire) || self.0.is_paused.load(Ordering::Acquire)
    }

    fn wake_all(&self) {
        for (_, stream) in &self.lock().streams {
            stream.wake.notify_one();
        }
    }

    /// Adds a stream. Returns its handle, the source, and the revision up to which events were distributed
    /// before. Returns `None` before the hub is bound, and after it is closed.
    pub(super) fn add_stream(&self, share: &budget::Share) -> Option<(StreamHandle, Arc<dyn Source>, i64)> {
        if self.is_closed() {
            return None;
        }
        let source = self.0.source.get()?.clone();
        let wake = Arc::new(Notify::new());
        let (stream, published) = {
            let mut inner = self.lock();
            let held = share.charge(Use::Passing(Window::Reads), 0);
            let stream = Stream { queue: Vec::new(), bytes: 0, held, is_behind: false, wake: wake.clone() };
            (inner.streams.insert(stream) as u32, inner.published)
        };
        self.0.metrics.watch_streams.inc();
        Some((StreamHandle { hub: self.clone(), stream, wake }, source, published))
    }
}

#[cfg(test)]
impl Hub {
    /// Returns the total size of all queues in bytes.
    pub(super) fn queued(&self) -> usize {
        self.lock().streams.iter().map(|(_, stream)| stream.bytes).sum()
    }

    /// Returns the number of events that were encoded.
    pub(super) fn encoded(&self) -> u64 {
        self.0.metrics.watch_events_shared.get()
    }
}

impl std::fmt::Debug for Hub {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hub").field("published", &self.lock().published).finish_non_exhaustive()
    }
}

/// Handle of one stream in the hub. Dropping it ends the stream. The stream must have removed its watchers by
/// then.
pub(super) struct StreamHandle {
    hub: Hub,
    stream: u32,
    wake: Arc<Notify>,
}

impl StreamHandle {
    /// Adds a watcher of `keys`, so that their events are queued from now on. Returns the revision up to
    /// which events were distributed before.
    pub(super) fn add(&self, keys: &WatchedKeys) -> i64 {
        let mut inner = self.hub.lock();
        inner.interests.entry(keys).add(self.stream);
        inner.published
    }

    /// Removes one watcher of `keys`.
    pub(super) fn remove(&self, keys: &WatchedKeys) {
        let mut inner = self.hub.lock();
        if let Some(audience) = inner.interests.get_mut(keys)
            && audience.remove(self.stream)
        {
            inner.interests.remove(keys);
        }
    }

    /// Takes everything from the queue.
    pub(super) fn take(&self) -> Taken {
        let mut inner = self.hub.lock();
        let Inner { published, streams, .. } = &mut *inner;
        let mut taken = Taken { events: Vec::new(), published: *published, is_behind: false, held: None };
        if let Some(stream) = streams.get_mut(self.stream as usize) {
            stream.bytes = 0;
            taken.held = (stream.held.bytes() > 0).then(|| stream.held.take());
            taken.events = std::mem::take(&mut stream.queue);
            taken.is_behind = std::mem::take(&mut stream.is_behind);
        }
        taken
    }

    /// Waits until something is queued. Returns at once if that happened since the last call.
    pub(super) async fn woken(&self) {
        self.wake.notified().await;
    }

    /// Returns whether the member is stopping.
    pub(super) fn is_closed(&self) -> bool {
        self.hub.is_closed()
    }

    pub(super) fn encode(&self) -> Encode {
        self.hub.0.encode
    }

    pub(super) fn metrics(&self) -> &Metrics {
        &self.hub.0.metrics
    }

    /// Returns the interval between two progress notifications on this stream.
    pub(super) fn progress_interval(&self) -> Duration {
        let interval = self.hub.0.settings.progress_interval;
        let share = (self.hub.0.random.next_u64() % 1_000) as u32;
        interval + interval / 10 * share / 1_000
    }
}

impl Drop for StreamHandle {
    fn drop(&mut self) {
        self.hub.lock().streams.try_remove(self.stream as usize);
        self.hub.0.metrics.watch_streams.dec();
    }
}

impl Stream {
    /// Queues an event. If the queue would exceed `most` bytes or the client's share of the memory, it is dropped instead,
    /// and the result is `false`.
    fn push(&mut self, event: &Arc<SharedEvent>, most: usize) -> bool {
        let bytes = self.bytes + event.weight();
        let fits =
            bytes <= most && self.held.try_resize(bytes - bytes % limits::WATCH_QUEUE_BYTES_WHEN_SCARCE);
        if !fits {
            self.fall_behind();
            return false;
        }
        if self.queue.is_empty() {
            self.wake.notify_one();
        }
        self.bytes = bytes;
        self.queue.push(event.clone());
        let (held, limit) = (self.bytes as u64, most as u64);
        observer::tell(|| Seen::Holds { what: "bytes of events for one stream", held, limit });
        true
    }

    fn fall_behind(&mut self) {
        (self.queue, self.bytes) = (Vec::new(), 0);
        self.held.resize(0);
        self.is_behind = true;
        self.wake.notify_one();
    }
}

impl Audience {
    fn add(&mut self, stream: u32) {
        match self {
            Self::Empty => *self = Self::One(stream, 1),
            Self::One(known, count) if *known == stream => *count += 1,
            Self::One(known, count) => {
                let mut many = vec![(*known, *count), (stream, 1)];
                many.sort_unstable();
                *self = Self::Many(many);
            }
            Self::Many(many) => match many.binary_search_by_key(&stream, |(known, _)| *known) {
                Ok(at) => {
                    if let Some((_, count)) = many.get_mut(at) {
                        *count += 1;
                    }
                }
                Err(at) => many.insert(at, (stream, 1)),
            },
        }
    }

    /// Removes one watcher of `stream`. Returns whether no watcher is left.
    fn remove(&mut self, stream: u32) -> bool {
        match self {
            Self::One(known, count) if *known == stream => {
                *count -= 1;
                if *count == 0 {
                    *self = Self::Empty;
                }
            }
            Self::Empty | Self::One(..) => {}
            Self::Many(many) => {
                if let Ok(at) = many.binary_search_by_key(&stream, |(known, _)| *known)
                    && let Some((_, count)) = many.get_mut(at)
                {
                    *count -= 1;
                    if *count == 0 {
                        many.remove(at);
                    }
                }
                if let [(stream, count)] = many.as_slice() {
                    *self = Self::One(*stream, *count);
                }
            }
        }
        matches!(self, Self::Empty)
    }

    fn each(&self, mut visit: impl FnMut(u32)) {
        match self {
            Self::Empty => {}
            Self::One(stream, _) => visit(*stream),
            Self::Many(many) => many.iter().for_each(|(stream, _)| visit(*stream)),
        }
    }
}
