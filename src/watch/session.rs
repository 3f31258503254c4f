//! One stream of watchers: its requests, and its next update.
//!
//! `handled` is the revision up to which the session has taken all its events from the hub. Events that are
//! taken and not delivered yet are in `live`.
//!
//! A watcher gets its events from the hub if its start is above the revision that the hub had distributed
//! when the watcher was registered. A watcher with an earlier start lags. It gets its events from the history
//! until it needs no revision up to `handled` any more. Both paths check the revision that the watcher
//! expects next, so no event is delivered twice when a watcher changes between them.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::time::Instant;

use super::delivery::{Delivery, Prepared, Read};
use super::event::SharedEvent;
use super::hub::{Hub, StreamHandle, WatcherLimit};
use super::source::{ReadFailure, Source};
use super::table::{Feed, Table, WATCHER_BYTES, Watcher};
use crate::budget::{Charge, Share, Use};
use crate::env::workers;
use crate::limits::{self, Threshold};
use crate::mvcc::{EmptyRange, WatchOptions, WatchedKeys};

/// Request for a new watcher.
#[derive(Clone, Debug)]
pub struct Create {
    /// Keys to watch.
    pub keys: Result<WatchedKeys, EmptyRange>,
    /// Id of the watcher; 0 to let the stream choose one.
    pub watch_id: i64,
    /// First revision to deliver; 0 for events from now on.
    pub start_revision: i64,
    /// Options of the watcher.
    pub options: WatchOptions,
}

/// Reason why a watcher was not created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// The range contains no key.
    EmptyRange,
    /// The stream already has a watcher with this id.
    DuplicateId,
    /// The start revision is negative.
    NegativeStart,
    /// There are too many watchers, or their keys are too long.
    TooMany,
}

/// Next update of a stream. The revisions are for the response header, and never decrease on a stream.
#[derive(Debug)]
pub enum Update {
    /// A watcher was created.
    Created {
        /// Id of the watcher.
        watch_id: i64,
        /// Revision of the store when the watcher was created.
        revision: i64,
    },
    /// A watcher was not created.
    Refused {
        /// Reason for the refusal.
        reason: Refused,
        /// Revision of the store.
        revision: i64,
    },
    /// A watcher ended at the client's request.
    Canceled {
        /// Id of the watcher.
        watch_id: i64,
        /// Revision of the store.
        revision: i64,
    },
    /// A watcher ended because a revision that it needs is compacted.
    Compacted {
        /// Id of the watcher.
        watch_id: i64,
        /// The compacted revision.
        compacted: i64,
    },
    /// A watcher ended because a single revision has more than [`limits::WATCH_REVISION_BYTES`] for it.
    TooLarge {
        /// Id of the watcher.
        watch_id: i64,
        /// Revision of the store.
        revision: i64,
    },
    /// A watcher was not created, or has ended, because the user may not read its keys.
    Denied {
        /// Id of the watcher; `None` if it was not created.
        watch_id: Option<i64>,
        /// Reason, as given by the caller that denied it.
        why: &'static str,
        /// Revision of the store.
        revision: i64,
    },
    /// Progress notification: all events up to the revision were delivered.
    Progress {
        /// Watcher that is notified; `None` for the whole stream.
        watch_id: Option<i64>,
        /// The revision.
        revision: i64,
    },
    /// Events.
    Events(Delivery),
}

/// One stream with its watchers. Dropping it ends the stream.
pub struct Session {
    pub(super) table: Table,
    pub(super) source: Arc<dyn Source>,
    pub(super) handle: StreamHandle,
    /// Revision up to which all events were taken from the hub (see the module's documentation).
    pub(super) handled: i64,
    /// The hub does not deliver revisions up to this one to the lagging watchers. `handled` must reach it
    /// before they can stop lagging.
    must_handle: i64,
    live: VecDeque<Arc<SharedEvent>>,
    /// Counts the events in `live`, if they are many.
    live_held: Option<Charge>,
    /// Whether the previous pairs of the first events in `live` are being read.
    prepares_live: bool,
    /// Events from the history whose previous pairs are being read.
    pub(super) read: Option<Read>,
    /// Size of the next step through the history, in bytes, if it has proved too large for the free memory.
    pub(super) lacks: Option<usize>,
    pub(super) ready: VecDeque<Update>,
    connection: WatcherLimit,
    pub(super) share: Share,
    /// Counts the watchers.
    held: Charge,
    /// Whether the caller reads the previous pairs of a large revision itself, while it sends them.
    pub(super) leaves_unread: bool,
    next_id: i64,
    /// Number of requested progress notifications that were not sent yet.
    progress_requests: u32,
    /// Whether the lagging watchers are served next.
    history_turn: bool,
    progress_at: Option<Instant>,
    /// Revision of the newest response header.
    header: i64,
    /// Number of lagging watchers that is included in the metrics.
    counted_behind: usize,
}

impl Hub {
    /// Opens a stream for the client that has `share`. Returns `None` before the hub is bound, and after it is closed.
    pub(crate) fn open_for(&self, share: &Share) -> Option<Session> {
        self.open_within(WatcherLimit::new(usize::MAX), share.clone())
    }

    /// Opens a stream whose watchers also count towards `connection`.
    pub(crate) fn open_within(&self, connection: WatcherLimit, share: Share) -> Option<Session> {
        let (handle, source, handled) = self.add_stream(&share)?;
        Some(Session {
            table: Table::default(),
            source,
            handle,
            handled,
            must_handle: 0,
            live: VecDeque::new(),
            live_held: None,
            prepares_live: false,
            read: None,
            lacks: None,
            ready: VecDeque::new(),
            connection,
            held: share.charge(Use::Lasting, 0),
            share,
            leaves_unread: false,
            next_id: 0,
            progress_requests: 0,
            history_turn: false,
            progress_at: None,
            header: 0,
            counted_behind: 0,
        })
    }
}

impl Session {
    /// Lets deliveries leave the previous pairs of a large revision unread. See [`Delivery::earlier`].
    pub(crate) fn leaving_unread(mut self) -> Self {
        self.leaves_unread = true;
        self
    }

    /// Returns whether responses to earlier requests are waiting. The caller must not pass further requests
    /// then, because nothing else limits the number of responses.
    pub fn has_answers(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Returns the number of watchers on this stream.
    #[cfg(test)]
    pub(crate) fn watchers(&self) -> usize {
        self.table.len()
    }

    /// Returns the revision for the next response header: `revision`, unless a higher one was sent before.
    pub(super) fn header_revision(&mut self, revision: i64) -> i64 {
        self.header = self.header.max(revision);
        self.header
    }

    /// Creates a watcher. The result is one of the next updates.
    pub fn create(&mut self, create: Create) {
        let store = self.source.revision();
        let revision = self.header_revision(store);
        let update = match self.try_create(create, store) {
            Ok(watch_id) => Update::Created { watch_id, revision },
            Err(reason) => Update::Refused { reason, revision },
        };
        self.ready.push_back(update);
    }

    fn try_create(&mut self, create: Create, store: i64) -> Result<i64, Refused> {
        if create.start_revision < 0 {
            return Err(Refused::NegativeStart);
        }
        let keys = create.keys.map_err(|EmptyRange| Refused::EmptyRange)?;
        if self.table.has(create.watch_id) && create.watch_id != 0 {
            return Err(Refused::DuplicateId);
        }
        let bytes = WATCHER_BYTES + keys.bytes();
        if !self.connection.take(bytes) {
            return Err(Refused::TooMany);
        }
        if !self.held.try_resize(self.held.bytes() + bytes) {
            self.connection.give_back(bytes);
            return Err(Refused::TooMany);
        }
        let id = if create.watch_id == 0 { self.free_id() } else { create.watch_id };
        let start = if create.start_revision == 0 { store + 1 } else { create.start_revision };
        let handed_out = self.handle.add(&keys);
        let is_behind = start <= handed_out;
        if is_behind {
            self.must_handle = self.must_handle.max(handed_out);
            self.read = None;
        }
        let options = create.options;
        if options.has(WatchOptions::PROGRESS) && self.progress_at.is_none() {
            self.progress_at = Some(Instant::now() + self.handle.progress_interval());
        }
        self.handle.metrics().watchers.inc();
        self.table.add(Watcher {
            id,
            keys,
            options,
            is_behind,
            got_events: false,
            // As in etcd, a watcher without a start revision counts as started at once, although it receives
            // only later events.
            has_begun: create.start_revision == 0,
            next: start,
        });
        Ok(id)
    }

    fn free_id(&mut self) -> i64 {
        while self.table.has(self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// Ends a watcher. There is no update if it does not exist.
    pub fn cancel(&mut self, watch_id: i64) {
        if self.end(watch_id) {
            let revision = self.header_revision(self.source.revision());
            self.ready.push_back(Update::Canceled { watch_id, revision });
        }
    }

    /// Reports that a watcher was not created because it is denied.
    pub fn deny(&mut self, why: &'static str) {
        let revision = self.header_revision(self.source.revision());
        self.ready.push_back(Update::Denied { watch_id: None, why, revision });
    }

    /// Returns the ids of the watchers, with their keys.
    pub fn watched(&self) -> impl Iterator<Item = (i64, &WatchedKeys)> {
        self.table.iter().map(|watcher| (watcher.id, &watcher.keys))
    }

    /// Returns the first key of a watcher, if it exists.
    pub(crate) fn key_of(&self, watch_id: i64) -> Option<&[u8]> {
        Some(self.table.get(watch_id)?.keys.as_range().0)
    }

    /// Ends watchers that are no longer permitted, and reports the reasons.
    pub fn end_denied(&mut self, ending: Vec<(i64, &'static str)>) {
        for (watch_id, why) in ending {
            self.end(watch_id);
            let revision = self.header_revision(self.source.revision());
            self.ready.push_back(Update::Denied { watch_id: Some(watch_id), why, revision });
        }
    }

    pub(super) fn end(&mut self, watch_id: i64) -> bool {
        let Some(watcher) = self.table.remove(watch_id) else { return false };
        if self.table.behind() == 0 {
            self.read = None;
        }
        release(&self.handle, &self.connection, &mut self.held, &watcher);
        true
    }

    /// Requests a progress notification for the whole stream. As in etcd, none is sent while a watcher lags
    /// or has not started.
    pub fn ask_progress(&mut self) {
        self.progress_requests = self.progress_requests.saturating_add(1);
    }

    /// Returns whether a step was dropped while it read previous pairs. The caller must not let requests cancel its
    /// repetition. Otherwise a client that sends them faster than the step runs would get no events.
    pub fn is_interrupted(&self) -> bool {
        self.prepares_live || self.read.is_some()
    }

    /// Returns the next update. This is cancel safe: dropping the future loses at most the work of one step,
    /// which is repeated.
    ///
    /// # Errors
    /// The stream must end on an error. [`ReadFailure::Stopped`]: the member is stopping.
    /// [`ReadFailure::Lost`]: its state is lost.
    pub async fn next(&mut self) -> Result<Update, ReadFailure> {
        loop {
            if let Some(update) = self.step().await? {
                return Ok(update);
            }
        }
    }

    /// Runs one step of [`Self::next`]. It waits for new events only if the session is not interrupted.
    pub async fn step(&mut self) -> Result<Option<Update>, ReadFailure> {
        self.count_behind(self.table.behind());
        if self.handle.is_closed() {
            return Err(ReadFailure::Stopped);
        }
        if let Some(update) = self.ready.pop_front() {
            return Ok(Some(update));
        }
        let history_first = self.history_turn && self.handled >= self.must_handle;
        if !history_first {
            self.take();
            if !self.live.is_empty() {
                return Ok(self.next_live().await?.map(Update::Events));
            }
        }
        self.history_turn = false;
        if self.table.behind() > 0 {
            return self.catch_up().await;
        }
        if !history_first && !self.progress() {
            self.wait().await;
        }
        Ok(None)
    }

    /// Takes the queued events from the hub, once all earlier ones are delivered.
    fn take(&mut self) {
        if !self.live.is_empty() {
            return;
        }
        let taken = self.handle.take();
        if taken.is_behind {
            self.table.fall_behind(self.handled, taken.published);
            self.read = None;
        }
        (self.live, self.live_held) = (taken.events.into(), taken.held);
        self.handled = taken.published;
    }

    /// Delivers some of the events taken from the hub. Returns `None` if no watcher wants them.
    async fn next_live(&mut self) -> Result<Option<Delivery>, ReadFailure> {
        self.history_turn = true;
        let (mut events, mut bytes) = (Vec::<Arc<SharedEvent>>::new(), 0);
        for event in &self.live {
            if bytes > limits::WATCH_RESPONSE_BYTES
                && events.last().is_some_and(|last| last.revision != event.revision)
            {
                break;
            }
            bytes += event.encoded().len();
            events.push(event.clone());
        }
        self.prepares_live = true;
        let prepared = self.with_previous(&events, Feed::Hub).await?;
        self.prepares_live = false;
        self.live.drain(..prepared.events.len());
        Ok(self.deliver(prepared, Feed::Hub))
    }

    /// Assigns events to the watchers that receive them.
    pub(super) fn deliver(&mut self, prepared: Prepared, feed: Feed) -> Option<Delivery> {
        let Prepared { events, earlier, too_large } = prepared;
        let newest = events.last()?.event.revision;
        if too_large {
            // The events are of one revision. Watchers that want previous pairs cannot get them, and end.
            let wants: Vec<i64> = self
                .table
                .iter()
                .filter(|watcher| watcher.options.has(WatchOptions::PREVIOUS))
                .filter(|watcher| events.iter().any(|outgoing| watcher.keys.contains(outgoing.event.key())))
                .map(|watcher| watcher.id)
                .collect();
            let revision = self.header_revision(newest);
            for watch_id in wants {
                self.end(watch_id);
                self.ready.push_back(Update::TooLarge { watch_id, revision });
            }
        }
        let revision = self.header_revision(newest);
        let is_long = events.len() > Threshold::LongDeliveryEvents.get();
        let mut delivery = workers::may_block_if(is_long, || self.table.deliver(events, feed, revision));
        delivery.earlier = earlier;
        self.handle.metrics().watch_events_sent.inc_by(delivery.count());
        (!delivery.is_empty()).then_some(delivery)
    }

    /// Queues the progress notifications that are due. Returns whether the state of the session changed.
    fn progress(&mut self) -> bool {
        let handled = self.handled;
        // The header revision must not decrease, and a notification must not be ahead of the delivered
        // events.
        let may_notify = handled >= self.header && self.table.behind() == 0;
        let requests = std::mem::take(&mut self.progress_requests);
        if requests > 0 && may_notify && !self.table.is_empty() && self.table.have_begun(handled) {
            // One at a time, because the number of requests is not limited.
            self.progress_requests = requests - 1;
            self.header = handled;
            self.ready.push_back(Update::Progress { watch_id: None, revision: handled });
            return true;
        }
        if self.progress_at.is_none_or(|at| Instant::now() < at) {
            return false;
        }
        self.progress_at =
            self.table.wants_progress().then(|| Instant::now() + self.handle.progress_interval());
        let mut quiet = Vec::new();
        for watcher in self.table.iter_mut().filter(|watcher| watcher.options.has(WatchOptions::PROGRESS)) {
            let got_events = std::mem::take(&mut watcher.got_events);
            if !got_events && may_notify && (watcher.has_begun || watcher.next <= handled) {
                quiet.push(watcher.id);
            }
        }
        if !quiet.is_empty() {
            self.header = handled;
        }
        let notification = |id| Update::Progress { watch_id: Some(id), revision: handled };
        self.ready.extend(quiet.into_iter().map(notification));
        true
    }

    fn count_behind(&mut self, behind: usize) {
        if behind != self.counted_behind {
            self.handle.metrics().slow_watchers.inc_by(behind as i64 - self.counted_behind as i64);
            self.counted_behind = behind;
        }
    }

    /// Waits until the hub queues something, or a progress notification is due.
    async fn wait(&self) {
        match self.progress_at {
            Some(at) => tokio::select! {
                () = self.handle.woken() => {}
                () = tokio::time::sleep_until(at) => {}
            },
            None => self.handle.woken().await,
        }
    }
}

/// Releases the memory budget and the hub registration of a watcher.
fn release(handle: &StreamHandle, connection: &WatcherLimit, held: &mut Charge, watcher: &Watcher) {
    let bytes = WATCHER_BYTES + watcher.keys.bytes();
    handle.remove(&watcher.keys);
    held.resize(held.bytes() - bytes);
    connection.give_back(bytes);
    handle.metrics().watchers.dec();
}

impl Drop for Session {
    fn drop(&mut self) {
        self.count_behind(0);
        for watcher in self.table.iter() {
            release(&self.handle, &self.connection, &mut self.held, watcher);
        }
    }
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session")
            .field("watchers", &self.table.len())
            .field("behind", &self.table.behind())
            .field("handled", &self.handled)
            .finish_non_exhaustive()
    }
}
