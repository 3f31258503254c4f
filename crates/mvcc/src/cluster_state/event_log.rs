//! Log of the members' decisions, for people. It is bounded, and replicated like all cluster state. From
//! level 5 on, no decision depends on it.

use std::collections::BTreeMap;

use crate::limits::{EVENT_BYTES, EVENTS};

/// A decision or an observation of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterEvent {
    /// Random number drawn by the reporting member. An event that is reported twice is kept once.
    pub id: u64,
    /// Time of the event by the clock of the reporting member, in milliseconds since 1970-01-01 UTC.
    pub at_millis: u64,
    /// Name of the reporting pod.
    pub source: String,
    /// Description of the event.
    pub text: String,
}

impl ClusterEvent {
    /// Returns an event whose names and texts are cut to [`EVENT_BYTES`].
    pub fn new(id: u64, at_millis: u64, source: &str, text: &str) -> Self {
        Self { id, at_millis, source: Self::cut(source), text: Self::cut(text) }
    }

    /// Returns as much of a text as an event or a condition keeps.
    pub fn cut(text: &str) -> String {
        let end = text.floor_char_boundary(EVENT_BYTES);
        text.get(..end).unwrap_or_default().to_owned()
    }
}

/// The newest [`EVENTS`] events by number. Numbers increase by one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventLog(BTreeMap<u64, ClusterEvent>);

/// Effect of adding an event.
pub(crate) struct AddedEvent {
    pub(crate) number: u64,
    /// Number of the oldest event, if it was removed to make room.
    pub(crate) evicted: Option<u64>,
}

impl EventLog {
    /// Adds an event. Returns `None` if the log contains it already.
    pub(crate) fn add(&mut self, event: ClusterEvent) -> Option<AddedEvent> {
        if self.0.values().any(|known| known.id == event.id) {
            return None;
        }
        let number = self.0.last_key_value().map_or(1, |(last, _)| last.saturating_add(1));
        self.0.insert(number, event);
        let evicted = (self.0.len() > EVENTS).then(|| self.0.pop_first()).flatten();
        Some(AddedEvent { number, evicted: evicted.map(|(number, _)| number) })
    }

    /// Restores an event that was read from the engine.
    pub(crate) fn load(&mut self, number: u64, event: ClusterEvent) {
        self.0.insert(number, event);
    }

    pub(crate) fn get(&self, number: u64) -> Option<&ClusterEvent> {
        self.0.get(&number)
    }

    /// Returns the events with their numbers, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &ClusterEvent)> {
        self.0.iter().map(|(number, event)| (*number, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(id: u64) -> ClusterEvent {
        ClusterEvent::new(id, 5, "setstone-0", "resumed")
    }

    #[test]
    fn the_newest_are_kept_and_their_numbers_go_on() {
        let mut log = EventLog::default();
        for id in 1..=EVENTS as u64 {
            let added = log.add(event(id)).unwrap();
            assert_eq!((added.number, added.evicted), (id, None));
        }
        let next = EVENTS as u64 + 1;
        let added = log.add(event(next)).unwrap();
        assert_eq!((added.number, added.evicted), (next, Some(1)));
        assert_eq!(log.iter().count(), EVENTS);
    }

    #[test]
    fn what_is_told_twice_is_kept_once() {
        let mut log = EventLog::default();
        assert!(log.add(event(9)).is_some());
        assert!(log.add(event(9)).is_none());
        assert_eq!(log.iter().count(), 1);
    }

    #[test]
    fn long_texts_are_cut_between_characters() {
        let text = "ü".repeat(EVENT_BYTES);
        let event = ClusterEvent::new(1, 0, "s", &format!("x{text}"));
        assert!(event.text.len() <= EVENT_BYTES && event.text.len() >= EVENT_BYTES - 1);
        assert!(event.text.ends_with('ü'));
    }
}
