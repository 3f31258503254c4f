//! What a leader learns from the answers of its peers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::evidence::Evidence;
use super::statement::LastStatement;
use crate::identity::{NodeId, Ordinal};
use crate::limits;
use crate::raft::messages::peer_levels::PeerLevels;
use crate::raft::migrations::OldWrites;

/// Time for which reads pass over a peer that was late. The heartbeats to a peer that hangs fail soon after.
const WITNESS_PAUSE: Duration = Duration::from_secs(2);

/// State that the connections to peers ([`super::network`]) share with the rest of consensus.
#[derive(Clone, Default)]
pub(crate) struct PeerState {
    /// Index of the last entry that was appended to this member's log.
    pub(crate) appended: watch::Sender<u64>,
    /// Index of the last entry that `log_keeper` has decided to cut off the log. It only rises.
    pub(crate) cut: watch::Sender<Option<u64>>,
    /// The writes that a peer must get in a snapshot.
    pub(crate) old_writes: OldWrites,
    /// How far the peers have come in the log.
    pub(crate) positions: Positions,
    /// How far away the peers are.
    pub(crate) round_trips: RoundTrips,
    /// How long the peers take to answer.
    pub(crate) delays: Delays,
    /// Whether this leader holds back its heartbeats, because it has no quorum (`leadership::timers`).
    pub(crate) is_quiet: Arc<AtomicBool>,
    /// Cancelled when openraft has stopped. It lets its calls to peers finish, and they would keep the disk open.
    pub(crate) stopped: CancellationToken,
    /// The highest entry that clients of followers wait for.
    pub(crate) awaited: AwaitedEntry,
    /// Followers that cannot reach this leader.
    pub(crate) complaints: Complaints,
    /// Followers that have waited for one timeout to reach it.
    pub(crate) unanswered: Complaints,
    /// The members without which the leader has a majority.
    pub(crate) statement: LastStatement,
    /// Refusals to take over leadership.
    pub(crate) refusals: Refusals,
    /// The highest level that each peer reads.
    pub(crate) levels: PeerLevels,
    /// Whether the process of this follower's leader has ended.
    pub(crate) evidence: Evidence,
}

/// The highest entry that a client of a follower waits for, and the commits that answers have carried. Shared.
#[derive(Clone, Debug, Default)]
pub(crate) struct AwaitedEntry {
    index: watch::Sender<u64>,
    told: Arc<Mutex<BTreeMap<Ordinal, u64>>>,
}

impl AwaitedEntry {
    /// Notes that a client of a follower waits until the follower has applied the entry `index`.
    pub(crate) fn raise(&self, index: u64) {
        self.index.send_if_modified(|awaited| {
            let higher = index > *awaited;
            *awaited = (*awaited).max(index);
            higher
        });
    }

    /// Follows the index.
    pub(crate) fn subscribe(&self) -> watch::Receiver<u64> {
        self.index.subscribe()
    }

    /// Notes that an answer tells a follower of the commit of the entry `index`.
    pub(crate) fn note_told(&self, follower: NodeId, index: u64) {
        self.told.lock().insert(follower.ordinal(), index);
    }

    /// Returns whether an answer has done so.
    pub(crate) fn is_told(&self, follower: NodeId, index: u64) -> bool {
        self.told.lock().get(&follower.ordinal()).is_some_and(|told| *told >= index)
    }
}

/// The first entry that each peer lacks, and since when it does. Shared.
#[derive(Clone, Debug, Default)]
pub(crate) struct Positions(Arc<Mutex<BTreeMap<NodeId, (u64, Instant)>>>);

impl Positions {
    /// Notes that a peer has all entries before `lacked`. Returns the first entry that it lacks, and for how long it has.
    pub(crate) fn note(&self, peer: NodeId, lacked: u64) -> (u64, Duration) {
        let (mut peers, now) = (self.0.lock(), Instant::now());
        let position = peers.entry(peer).or_insert((lacked, now));
        if lacked > position.0 {
            *position = (lacked, now);
        }
        (position.0, now.duration_since(position.1))
    }

    /// Forgets all but the peers that are `behind`.
    pub(crate) fn retain(&self, behind: impl Fn(NodeId) -> bool) {
        self.0.lock().retain(|peer, _| behind(*peer));
    }
}

/// A round trip counts for one to two such periods. A period has 50 heartbeats or more, and even with busy processors
/// about every tenth one waits for nothing.
const ROUND_TRIP_PERIOD: Duration = Duration::from_secs(5);

/// The shortest recent round trip of a heartbeat to each peer that answers. Load only makes a round trip longer, so the
/// shortest one is that of the network. Old ones do not count, because a route can change under an open connection.
/// Shared.
#[derive(Clone, Debug, Default)]
pub(crate) struct RoundTrips(Arc<Mutex<BTreeMap<NodeId, Shortest>>>);

/// The shortest round trips to one peer: in the current period, and in the one before it.
#[derive(Debug)]
struct Shortest {
    current: Duration,
    before: Duration,
    /// Start of the current period.
    since: Instant,
    /// When the peer last failed a read.
    passed_over: Option<Instant>,
}

impl Shortest {
    fn time(&self) -> Duration {
        self.current.min(self.before)
    }
}

/// How far away a peer is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Distance {
    pub(crate) peer: NodeId,
    /// The shortest recent round trip.
    pub(crate) round_trip: Duration,
    /// Whether a recent read had to do without its answer.
    pub(crate) was_late: bool,
}

impl RoundTrips {
    /// Notes the round trip of a heartbeat.
    pub(crate) fn note(&self, peer: NodeId, time: Duration) {
        let (mut peers, now) = (self.0.lock(), Instant::now());
        let shortest = peers.entry(peer).or_insert(Shortest {
            current: time,
            before: time,
            since: now,
            passed_over: None,
        });
        if now < shortest.since + ROUND_TRIP_PERIOD {
            shortest.current = shortest.current.min(time);
        } else {
            *shortest = Shortest { current: time, before: shortest.current, since: now, ..*shortest };
        }
    }

    /// Forgets a peer that has failed or left. It may come back elsewhere.
    pub(crate) fn forget(&self, peer: NodeId) {
        self.0.lock().remove(&peer);
    }

    /// Notes that a peer has not confirmed a read in time.
    pub(crate) fn pass_over(&self, peer: NodeId) {
        if let Some(shortest) = self.0.lock().get_mut(&peer) {
            shortest.passed_over = Some(Instant::now());
        }
    }

    /// Returns the peers that answer, the nearest first.
    pub(crate) fn nearest(&self) -> Vec<Distance> {
        let distance = |(peer, of): (&NodeId, &Shortest)| Distance {
            peer: *peer,
            round_trip: of.time(),
            was_late: of.passed_over.is_some_and(|at| at.elapsed() < WITNESS_PAUSE),
        };
        let mut nearest: Vec<_> = self.0.lock().iter().map(distance).collect();
        nearest.sort_by_key(|to| to.round_trip);
        nearest
    }

    /// Returns the round trip to the nearest majority; zero without peers.
    pub(crate) fn to_majority(&self) -> Duration {
        let mut times: Vec<Duration> = self.0.lock().values().map(Shortest::time).collect();
        times.sort_unstable();
        times.get(times.len().saturating_sub(1) / 2).copied().unwrap_or_default()
    }
}

/// Time for which a delay counts. A follower measures only its leader, so the delay of an earlier one would stay for ever.
const DELAY_LIFETIME: Duration = Duration::from_secs(10);

/// The time that each peer takes to answer, by ordinal, and when it last did. It rises at once and sinks slowly, because only some answers wait
/// behind data or for a flush. It outlasts the peer, because the timeout for a leader that has ended depends on it. Shared.
#[derive(Clone, Debug, Default)]
pub(crate) struct Delays(Arc<Mutex<BTreeMap<Ordinal, (Duration, Instant)>>>);

impl Delays {
    /// Notes the time of an answer.
    pub(crate) fn note(&self, peer: NodeId, time: Duration) {
        let delay = time.max(self.of(peer) * 3 / 4);
        self.0.lock().insert(peer.ordinal(), (delay, Instant::now()));
    }

    /// Forgets all answers.
    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }

    /// Returns the delay of a peer; zero without a recent answer.
    pub(crate) fn of(&self, peer: NodeId) -> Duration {
        let last = self.0.lock().get(&peer.ordinal()).copied();
        last.filter(|(_, at)| at.elapsed() < DELAY_LIFETIME).map_or(Duration::ZERO, |(delay, _)| delay)
    }
}

/// The followers that cannot open a connection to this leader, by their answers to its heartbeats. Shared.
#[derive(Clone, Debug)]
pub(crate) struct Complaints(watch::Sender<BTreeSet<NodeId>>);

impl Default for Complaints {
    fn default() -> Self {
        Self(watch::Sender::new(BTreeSet::new()))
    }
}

impl Complaints {
    /// Notes the answer of a follower.
    pub(crate) fn note(&self, follower: NodeId, cut_off: bool) {
        self.0.send_if_modified(|complaints| {
            if cut_off { complaints.insert(follower) } else { complaints.remove(&follower) }
        });
    }

    pub(crate) fn has(&self, follower: NodeId) -> bool {
        self.0.borrow().contains(&follower)
    }

    /// Follows the set of these followers.
    pub(crate) fn subscribe(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.0.subscribe()
    }
}

/// Number of times that a voter did not take over leadership when asked. Shared.
#[derive(Clone, Debug)]
pub(crate) struct Refusals(watch::Sender<u64>);

impl Default for Refusals {
    fn default() -> Self {
        Self(watch::Sender::new(0))
    }
}

impl Refusals {
    /// Notes that a voter refused, or could not be asked.
    pub(crate) fn note(&self) {
        self.0.send_modify(|count| *count += 1);
    }

    /// Follows the number.
    pub(crate) fn subscribe(&self) -> watch::Receiver<u64> {
        self.0.subscribe()
    }
}

/// Whether a peer answers heartbeats. Logs one line when that changes, instead of one for every heartbeat.
#[derive(Debug)]
pub(crate) struct Silence {
    peer: NodeId,
    since: Option<Instant>,
    /// Whether the silence was logged.
    is_logged: bool,
}

impl Silence {
    pub(crate) fn new(peer: NodeId) -> Self {
        Self { peer, since: None, is_logged: false }
    }

    /// Notes that the peer answered.
    pub(crate) fn ended(&mut self) {
        if self.is_logged {
            tracing::info!(peer = %self.peer, "the member answers again");
        }
        self.since = None;
        self.is_logged = false;
    }

    /// Notes that the peer did not answer. A busy machine loses single heartbeats, so only a silence of an
    /// election time-out is logged.
    pub(crate) fn continued(&mut self, error: &dyn std::fmt::Display) {
        let since = *self.since.get_or_insert_with(Instant::now);
        if !self.is_logged && since.elapsed() >= limits::ELECTION_MAX {
            self.is_logged = true;
            tracing::warn!(peer = %self.peer, %error, "the member does not answer");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_round_trip_is_that_of_the_farthest_peer_that_a_majority_needs() {
        let cases: [(&[u64], u64); 5] =
            [(&[], 0), (&[7], 7), (&[20, 1], 1), (&[20, 1, 9], 9), (&[20, 1, 9, 30], 9)];
        for (times, expected) in cases {
            let round_trips = RoundTrips::default();
            for (peer, millis) in (0..).map(NodeId).zip(times) {
                for under_load in [50, 0, 90] {
                    round_trips.note(peer, Duration::from_millis(millis + under_load));
                }
            }
            assert_eq!(round_trips.to_majority(), Duration::from_millis(expected), "{times:?}");
            (0..4).for_each(|peer| round_trips.forget(NodeId(peer)));
            assert_eq!(round_trips.to_majority(), Duration::ZERO);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_longer_route_counts_after_two_periods_and_a_shorter_one_at_once() {
        let [near, far] = [1, 20].map(Duration::from_millis);
        let round_trips = RoundTrips::default();
        let answer_for_a_period = async |time| {
            for _ in 0..ROUND_TRIP_PERIOD.div_duration_f64(limits::HEARTBEAT) as u32 {
                tokio::time::advance(limits::HEARTBEAT).await;
                round_trips.note(NodeId(7), time);
            }
        };
        for _ in 0..3 {
            round_trips.note(NodeId(7), near);
            assert_eq!(round_trips.to_majority(), near);
            answer_for_a_period(far).await;
            assert_eq!(round_trips.to_majority(), near, "load may last for a period");
            answer_for_a_period(far).await;
            assert_eq!(round_trips.to_majority(), far);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_delay_outlasts_the_timeout_of_its_peer_but_not_for_ever() {
        let (delays, long) = (Delays::default(), Duration::from_secs(3));
        delays.note(NodeId(7), long);
        tokio::time::advance(limits::ELECTION_MAX + limits::SLACK_MAX).await;
        assert_eq!(delays.of(NodeId(7)), long);
        tokio::time::advance(DELAY_LIFETIME).await;
        assert_eq!(delays.of(NodeId(7)), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn silence_is_told_once_and_only_when_it_lasts() {
        let mut silence = Silence::new(NodeId(7));
        for _ in 0..20 {
            // One heartbeat is lost, again and again.
            silence.continued(&"lost");
            tokio::time::advance(limits::HEARTBEAT).await;
            assert!(!silence.is_logged);
            silence.ended();
        }
        silence.continued(&"gone");
        tokio::time::advance(limits::ELECTION_MAX).await;
        silence.continued(&"gone");
        assert!(silence.is_logged);
        silence.ended();
        assert!(!silence.is_logged);
        silence.continued(&"gone");
        assert!(!silence.is_logged, "an old silence counted");
    }
}
