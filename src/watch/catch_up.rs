//! Reading of the history by a session: events that lagging watchers have missed, and the previous pairs of
//! events.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::delivery::{Outgoing, Prepared, Read};
use super::event::SharedEvent;
use super::session::{Session, Update};
use super::source::{Earlier, ReadFailure};
use super::table::Feed;
use crate::budget::{Read::HistoryStep, Use, Window};
use crate::env::workers;
use crate::limits::{self, Threshold};
use crate::mvcc::WatchOptions;

/// Interval at which a reader checks whether a snapshot is installed, or memory is free, if the hub does not wake it.
const BUSY: Duration = Duration::from_millis(100);
/// Number of previous pairs that are read in one step.
const PREVIOUS_STEP: usize = 32;
/// Memory of an event of a delivery beside its encoding, in bytes.
const EVENT_BYTES: usize = size_of::<SharedEvent>() + 2 * size_of::<Outgoing>();

impl Session {
    /// Runs one step for the lagging watchers: ends those that need compacted revisions, or reads on. Returns
    /// `None` if there is nothing to deliver.
    pub(super) async fn catch_up(&mut self) -> Result<Option<Update>, ReadFailure> {
        if self.table.behind() > limits::STEP_PAIRS {
            // After each request, a step begins with a pass over them. A further request that waits cancels it here.
            tokio::task::yield_now().await;
        }
        let compacted = self.source.compacted();
        let lost = self.table.ids_below(compacted);
        if !lost.is_empty() {
            self.read = None;
            for watch_id in lost {
                self.end(watch_id);
                self.ready.push_back(Update::Compacted { watch_id, compacted });
            }
            return Ok(None);
        }
        let handled = self.handled;
        let Some(first) = self.table.lowest_needed().filter(|first| *first <= handled) else {
            self.table.catch_up(handled, handled);
            self.read = None;
            return Ok(None);
        };
        let read = match self.read.clone() {
            Some(read) => Ok(Some(read)),
            None => self.read_history(first, handled).await,
        };
        let Read { events, up_to, held } = match read {
            Ok(Some(read)) => self.read.insert(read).clone(),
            // The next step reads again, or ends the watchers that are affected.
            Ok(None) | Err(ReadFailure::Compacted) => return Ok(None),
            Err(ReadFailure::Busy) => {
                self.wait_for_snapshot().await;
                return Ok(None);
            }
            Err(lost @ (ReadFailure::Lost(_) | ReadFailure::Stopped)) => return Err(lost),
        };
        let prepared = self.with_previous(&events, Feed::History).await?;
        self.read = None;
        // Many previous pairs can make the delivery stop early. The remaining events are read again.
        let up_to = events.get(prepared.events.len()).map_or(up_to, |rest| rest.revision - 1);
        let mut delivery = self.deliver(prepared, Feed::History);
        self.table.catch_up(up_to, handled);
        if let Some(delivery) = &mut delivery {
            delivery.held = Some(held);
        }
        Ok(delivery.map(Update::Events))
    }

    /// Reads one step of the history for the lagging watchers. Returns `None` if there is no memory for it.
    async fn read_history(&mut self, from: i64, to: i64) -> Result<Option<Read>, ReadFailure> {
        let mut held = None;
        if let Some(bytes) = self.lacks {
            // Only briefly, because delivering the queued events may make the memory.
            let memory = tokio::time::timeout(BUSY, self.share.read(HistoryStep, bytes)).await;
            let Ok(Some(memory)) = memory else { return Ok(None) };
            held = Some(memory);
        }
        let turn = self.share.step(limits::STEP_PAIRS).await;
        let (table, source, encode) = (&mut self.table, &self.source, self.handle.encode());
        // A revision is read whole, however large it is.
        let (events, up_to) = workers::may_block(|| {
            let keys = || table.lagging().map(|watcher| &watcher.keys).collect::<Vec<_>>();
            let indexed = if table.scans_history { None } else { source.events_of(from, to, &keys()) };
            table.scans_history = indexed.is_none();
            let read = indexed.unwrap_or_else(|| {
                source
                    .events(from, to, &mut |key| table.is_wanted(key, Feed::History, WatchOptions::default()))
            })?;
            let events = read.events.into_iter().map(|event| Arc::new(SharedEvent::new(&event, encode)));
            Ok((events.collect::<Arc<[_]>>(), read.up_to))
        })?;
        drop(turn);
        let bytes = events.iter().map(|event| event.encoded().len() + EVENT_BYTES).sum::<usize>();
        let held = held.or_else(|| {
            if Threshold::ShareMinBytes.is_exceeded_by(bytes) {
                self.share.try_read(HistoryStep, bytes)
            } else {
                Some(self.share.charge(Use::Passing(Window::Reads), bytes))
            }
        });
        self.lacks = held.is_none().then_some(bytes);
        let Some(mut held) = held else { return Ok(None) };
        held.resize(bytes);
        Ok(Some(Read { events, up_to, held: Arc::new(held) }))
    }

    /// Returns the first of `events`, including all of the first revision, with the previous pairs that watchers want.
    pub(super) async fn with_previous(
        &mut self,
        events: &[Arc<SharedEvent>],
        feed: Feed,
    ) -> Result<Prepared, ReadFailure> {
        let mut prepared = Prepared { events: Vec::with_capacity(events.len()), ..Prepared::default() };
        let (mut bytes, mut whole, mut reads) = (0, 0, 0);
        for event in events {
            if prepared.events.last().is_some_and(|last| last.event.revision != event.revision) {
                whole = prepared.events.len();
            }
            let mut previous = None;
            if self.table.wants_previous() && !event.is_create {
                if event.has_cached_previous() {
                    previous = event.cached_previous();
                } else if self.table.is_wanted(event.key(), feed, WatchOptions::PREVIOUS) {
                    let earlier = prepared.earlier.as_deref().filter(|_| whole == 0);
                    reads += usize::from(earlier.is_none() || event.previous_bytes() == 0);
                    if reads == PREVIOUS_STEP {
                        drop(self.share.step(std::mem::take(&mut reads)).await);
                    }
                    previous = match earlier {
                        Some(earlier) => self.measure_previous(earlier, event)?,
                        None => self.previous(event).await?,
                    };
                }
            }
            let outgoing = Outgoing { event: event.clone(), previous };
            bytes += outgoing.bytes();
            if whole > 0 && bytes > limits::WATCH_RESPONSE_BYTES {
                // The earlier revisions are enough for one delivery.
                prepared.events.truncate(whole);
                break;
            }
            if bytes > limits::WATCH_REVISION_BYTES && self.table.wants_previous() {
                return Ok(Prepared { events: first_revision(events), earlier: None, too_large: true });
            }
            let is_much = outgoing.previous.is_some() && Threshold::WatchPreviousBytes.is_exceeded_by(bytes);
            if is_much && self.leaves_unread && prepared.earlier.is_none() {
                prepared.earlier = self.source.hold(event.revision - 1);
            }
            prepared.events.push(outgoing);
        }
        Ok(prepared)
    }

    /// Learns the size of the previous pair. Returns empty bytes if there is one.
    fn measure_previous(
        &self,
        earlier: &dyn Earlier,
        event: &SharedEvent,
    ) -> Result<Option<Bytes>, ReadFailure> {
        if event.previous_bytes() == 0 {
            let previous = earlier.pair(event.key())?.map(self.handle.encode().previous);
            event.note_previous_bytes(previous.map_or(0, |previous| previous.len()));
        }
        Ok((event.previous_bytes() > 0).then(Bytes::new))
    }

    async fn previous(&self, event: &SharedEvent) -> Result<Option<Bytes>, ReadFailure> {
        loop {
            match self.source.previous(event.key(), event.revision) {
                Ok(pair) => {
                    let previous = pair.map(self.handle.encode().previous);
                    event.cache_previous(previous.as_ref());
                    return Ok(previous);
                }
                Err(lost @ (ReadFailure::Lost(_) | ReadFailure::Stopped)) => return Err(lost),
                Err(ReadFailure::Busy | ReadFailure::Compacted) if self.handle.is_closed() => {
                    return Err(ReadFailure::Stopped);
                }
                Err(ReadFailure::Busy | ReadFailure::Compacted) => self.wait_for_snapshot().await,
            }
        }
    }

    /// Waits until a snapshot is installed. The hub wakes the stream then.
    async fn wait_for_snapshot(&self) {
        let _ = tokio::time::timeout(BUSY, self.handle.woken()).await;
    }
}

/// Returns all events of the first revision, without their previous pairs.
fn first_revision(events: &[Arc<SharedEvent>]) -> Vec<Outgoing> {
    let first = events.first().map(|event| event.revision);
    let same = events.iter().take_while(|event| Some(event.revision) == first);
    same.map(|event| Outgoing { event: event.clone(), previous: None }).collect()
}
