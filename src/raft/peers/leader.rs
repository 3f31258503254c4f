//! What a member knows about its leader.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::identity::NodeId;

/// The leader that a member hears, or is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum KnownLeader {
    #[default]
    None,
    WithoutQuorum,
    WithQuorum,
}

/// Time of the last message that this follower accepted from its leader. openraft's `current_leader` does not
/// tell: with pre-vote, it still names a dead leader after the election time-out.
#[derive(Debug, Default)]
pub(crate) struct LastContact(Mutex<Option<Instant>>);

impl LastContact {
    /// Notes a message of the leader.
    pub(crate) fn note(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    /// Whether the last message came within `span`.
    pub(crate) fn within(&self, span: Duration) -> bool {
        self.age().is_some_and(|age| age < span)
    }

    /// Returns how much of `span` is left since the last message; nothing before the first one.
    pub(crate) fn left_of(&self, span: Duration) -> Duration {
        self.age().map_or(Duration::ZERO, |age| span.saturating_sub(age))
    }

    /// Returns the time since the last message. `None` before the first one.
    fn age(&self) -> Option<Duration> {
        self.0.lock().map(|heard| heard.elapsed())
    }
}

/// The leader to which this follower cannot open a connection, if there is one.
#[derive(Debug, Default)]
pub(crate) struct CutOff(Mutex<Option<NodeId>>);

impl CutOff {
    /// Sets the leader that this follower cannot reach.
    pub(crate) fn set(&self, unreached: Option<NodeId>) {
        *self.0.lock() = unreached;
    }

    /// Whether this follower cannot reach `leader`. Takes the id, because the last attempt may have been to
    /// an earlier leader.
    pub(crate) fn is_from(&self, leader: NodeId) -> bool {
        *self.0.lock() == Some(leader)
    }
}

/// The leader that has not answered this follower's last attempts to reach it, and when the first of them began.
#[derive(Debug, Default)]
pub(crate) struct Unanswered(Mutex<Option<(NodeId, Instant)>>);

impl Unanswered {
    /// Notes the beginning of an attempt.
    pub(crate) fn ask(&self, leader: NodeId) {
        let mut first = self.0.lock();
        *first = first.filter(|(asked, _)| *asked == leader).or(Some((leader, Instant::now())));
    }

    pub(crate) fn clear(&self) {
        *self.0.lock() = None;
    }

    /// Returns for how long `leader` has not answered.
    pub(crate) fn by(&self, leader: NodeId) -> Option<Duration> {
        self.0.lock().filter(|(asked, _)| *asked == leader).map(|(_, since)| since.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_leader_is_heard_for_a_time() {
        let heard = LastContact::default();
        assert!(!heard.within(Duration::from_secs(1)), "nobody was heard yet");
        heard.note();
        tokio::time::advance(Duration::from_millis(999)).await;
        assert!(heard.within(Duration::from_secs(1)));
        tokio::time::advance(Duration::from_millis(1)).await;
        assert!(!heard.within(Duration::from_secs(1)));
    }

    #[test]
    fn the_next_leader_is_not_blamed_for_the_last() {
        let cut_off = CutOff(Mutex::new(Some(NodeId::new(1, 1))));
        assert!(cut_off.is_from(NodeId::new(1, 1)));
        assert!(!cut_off.is_from(NodeId::new(2, 1)));
    }
}
