//! Outgoing events for the watchers of one session, and their division into messages.

use std::sync::Arc;

use bytes::Bytes;

use super::event::SharedEvent;
use super::source::Earlier;
use crate::budget::Charge;
use crate::limits::{self, Threshold};
use crate::mvcc::WatchOptions;

/// An event, with its previous pair if a receiver wants it.
#[derive(Clone, Debug)]
pub struct Outgoing {
    /// The event.
    pub event: Arc<SharedEvent>,
    /// The previous pair, encoded. It is empty if the delivery has left it unread, as only those of the API do.
    pub previous: Option<Bytes>,
}

/// The events of one step through the history. A session keeps them until they are delivered, because reading their
/// previous pairs can take many steps, and is interrupted by each request of the client.
#[derive(Clone, Debug)]
pub(super) struct Read {
    pub(super) events: Arc<[Arc<SharedEvent>]>,
    /// Revision up to which the history was read.
    pub(super) up_to: i64,
    pub(super) held: Arc<Charge>,
}

/// The events of one delivery.
#[derive(Debug, Default)]
pub(super) struct Prepared {
    pub(super) events: Vec<Outgoing>,
    /// The state that has the previous pairs which were left unread.
    pub(super) earlier: Option<Arc<dyn Earlier>>,
    /// Whether the first revision with its previous pairs exceeds [`limits::WATCH_REVISION_BYTES`]. The previous pairs are
    /// left out then.
    pub(super) too_large: bool,
}

/// A watcher that receives events of a `Part`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receiver {
    /// Id of the watcher.
    pub watch_id: i64,
    /// Options of the watcher.
    pub options: WatchOptions,
    /// Index of the first event in the part that the watcher receives.
    from: u32,
}

impl Receiver {
    /// Returns whether this receiver gets the same messages as `other`, provided that both are of one part.
    pub fn gets_the_same_as(&self, other: &Self) -> bool {
        (self.options, self.from) == (other.options, other.from)
    }
}

/// Watchers of the same keys, with the events on these keys.
#[derive(Clone, Debug, Default)]
struct Part {
    /// Indices in [`Delivery::events`].
    events: Vec<u32>,
    receivers: Vec<Receiver>,
}

/// Events of a span of revisions, with the watchers that receive them.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// Revision for the header: that of the newest event, or a higher one.
    pub revision: i64,
    events: Vec<Outgoing>,
    parts: Vec<Part>,
    next: (usize, usize),
    /// The state that has the previous pairs which were left unread.
    pub(super) earlier: Option<Arc<dyn Earlier>>,
    /// Counts events that were read from the history.
    pub(super) held: Option<Arc<Charge>>,
}

/// One response to one watcher.
#[derive(Clone, Debug)]
pub struct Message {
    /// Whether more events of the same revision follow.
    pub is_fragment: bool,
    /// The events.
    pub events: Vec<Outgoing>,
}

impl Delivery {
    pub(super) fn new(revision: i64, events: Vec<Outgoing>) -> Self {
        Self { revision, events, parts: Vec::new(), next: (0, 0), earlier: None, held: None }
    }

    /// Returns whether this delivery is too large to be encoded at once.
    pub(crate) fn is_long(&self) -> bool {
        let bytes = || self.events.iter().map(Outgoing::bytes).sum::<usize>();
        self.earlier.is_some()
            || Threshold::LongDeliveryEvents.is_exceeded_by(self.events.len())
            || bytes() > Threshold::WatchPreviousBytes.get()
    }

    /// Returns the state that has the previous pairs which were left unread.
    pub(crate) fn earlier(&self) -> Option<&dyn Earlier> {
        self.earlier.as_deref()
    }

    /// Adds watchers of the same keys, and the events on these keys. Receivers of the same messages become
    /// neighbours.
    pub(super) fn add(&mut self, events: Vec<u32>, mut receivers: Vec<Receiver>) {
        if !receivers.is_empty() {
            receivers.sort_unstable_by_key(|receiver| (receiver.options, receiver.from, receiver.watch_id));
            self.parts.push(Part { events, receivers });
        }
    }

    pub(super) fn receiver(watch_id: i64, options: WatchOptions, from: usize) -> Receiver {
        Receiver { watch_id, options, from: from as u32 }
    }

    pub(super) fn event(&self, index: u32) -> Option<&SharedEvent> {
        self.events.get(index as usize).map(|outgoing| &*outgoing.event)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Returns the number of delivered events. An event counts once for each receiver.
    pub(super) fn count(&self) -> u64 {
        let of = |part: &Part| {
            part.receivers.iter().map(|to| part.events.len() as u64 - u64::from(to.from)).sum::<u64>()
        };
        self.parts.iter().map(of).sum()
    }

    /// Returns the next receiver, and whether it is in the same part as the previous one. In that case its
    /// messages are the same if [`Receiver::gets_the_same_as`] says so.
    pub fn next_receiver(&mut self) -> Option<(Receiver, bool)> {
        loop {
            let (part, at) = self.next;
            let receivers = &self.parts.get(part)?.receivers;
            if let Some(receiver) = receivers.get(at) {
                self.next.1 += 1;
                return Some((*receiver, at > 0));
            }
            self.next = (part + 1, 0);
        }
    }

    /// Returns the messages for the receiver that [`Delivery::next_receiver`] returned last. They are split
    /// between revisions once [`limits::WATCH_RESPONSE_BYTES`] are reached. If the watcher accepts fragments,
    /// they are also split within a revision, at [`limits::RECEIVED_MESSAGE_BYTES`].
    pub fn messages(&self, receiver: &Receiver) -> Vec<Message> {
        let Some(part) = self.parts.get(self.next.0) else { return Vec::new() };
        let wanted = part.events.iter().skip(receiver.from as usize);
        let wanted = wanted.filter_map(|index| self.events.get(*index as usize));
        let wanted = wanted.filter(|outgoing| receiver.options.wants(outgoing.event.kind));
        let may_cut = receiver.options.has(WatchOptions::FRAGMENT);
        let (mut messages, mut now, mut bytes) = (Vec::new(), Vec::<Outgoing>::new(), 0);
        for outgoing in wanted {
            let mut outgoing = outgoing.clone();
            if !receiver.options.has(WatchOptions::PREVIOUS) {
                outgoing.previous = None;
            }
            let size = outgoing.bytes();
            if let Some(last) = now.last() {
                let is_fragment = last.event.revision == outgoing.event.revision;
                let cut = if is_fragment {
                    may_cut && bytes + size >= limits::RECEIVED_MESSAGE_BYTES - limits::WATCH_HEADER_BYTES
                } else {
                    bytes + size > limits::WATCH_RESPONSE_BYTES
                };
                if cut {
                    messages.push(Message { is_fragment, events: std::mem::take(&mut now) });
                    bytes = 0;
                }
            }
            bytes += size;
            now.push(outgoing);
        }
        if !now.is_empty() {
            messages.push(Message { is_fragment: false, events: now });
        }
        messages
    }
}

impl Outgoing {
    /// Returns the encoded size in bytes, without tag and length.
    pub fn bytes(&self) -> usize {
        let size =
            |previous: &Bytes| if previous.is_empty() { self.event.previous_bytes() } else { previous.len() };
        self.event.encoded().len() + self.previous.as_ref().map_or(0, size)
    }
}
