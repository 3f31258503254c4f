//! The rounds that give one read index to all readers that wait.
//!
//! In each round, the leader confirms that it still leads (`confirm`), and a follower asks the leader. A reader joins the
//! first round that starts after it came, because the index of an earlier one may miss the latest writes. Between distant
//! members, rounds overlap as entries do ([`Pace`]).

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::Reads;
use super::Waiter;
use crate::error::Error;
use crate::raft::peers::peer_state::RoundTrips;
use crate::raft::proposals::pace::Pace;
use crate::raft::types::LogId;

/// Maximum number of readers of one round.
const ROUND_READERS: usize = 4_096;

/// How often the ready tasks run, at most, before a round starts.
const JOINING_TURNS: usize = 4;

/// Time for one round on a fast network. If the leader is gone, another one leads by then, and the next round can ask it.
const ROUND_TIMEOUT: Duration = Duration::from_millis(1_600);

/// Runs the rounds of a member. Those that take longer than `slow` are counted in the metrics.
pub(super) async fn run(reads: Arc<Reads>, mut queue: mpsc::Receiver<Waiter>, slow: Duration) {
    // The shortest recent round tells how far the other members are.
    let durations = RoundTrips::default();
    let (mut pace, mut rounds) = (Pace::new(), FuturesUnordered::new());
    loop {
        let readers = {
            let mut readers = pin!(next_readers(&mut queue, &pace, &durations));
            loop {
                tokio::select! {
                    biased;
                    Some(()) = rounds.next() => {}
                    readers = &mut readers => break readers,
                }
            }
        };
        let Some(readers) = readers else { return };
        let (in_flight, reads, durations) = (pace.note(readers.len()), &reads, &durations);
        rounds.push(async move {
            if let Some(time) = round(reads, readers, slow).await {
                durations.note(reads.core.id(), time);
            }
            drop(in_flight);
        });
    }
}

/// Returns the readers of the next round, when it may start.
///
/// More readers join as long as some come whenever the tasks that are ready have run, because a round costs messages
/// between the members. That wait is bounded, because readers may come without end.
async fn next_readers(
    queue: &mut mpsc::Receiver<Waiter>,
    pace: &Pace,
    durations: &RoundTrips,
) -> Option<Vec<Waiter>> {
    let mut readers = vec![queue.recv().await?];
    pace.wait(durations.to_majority()).await;
    for turn in 0..=JOINING_TURNS {
        let known = readers.len();
        if turn > 0 {
            tokio::task::yield_now().await;
        }
        readers.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(ROUND_READERS - known));
        // A reader that is alone does not wait: the member is far from busy.
        if readers.len() == known {
            break;
        }
    }
    Some(readers)
}

/// Answers the readers of one round. Returns its duration, if it succeeds.
async fn round(reads: &Reads, readers: Vec<Waiter>, slow: Duration) -> Option<Duration> {
    reads.rounds.fetch_add(1, Ordering::Relaxed);
    let (started, limit) = (Instant::now(), ROUND_TIMEOUT + 2 * reads.peers.liveness().slack());
    let index = tokio::time::timeout(limit, read_index(reads)).await;
    let (index, time) = (index.unwrap_or(Err(Error::TimedOut)).map(|id| id.index), started.elapsed());
    if index.is_err() {
        reads.core.metrics().read_indexes_failed.inc();
    }
    if time > slow {
        reads.core.metrics().slow_read_indexes.inc();
    }
    for reader in readers {
        // The reader may have given up.
        let _ = reader.send(index.clone());
    }
    index.is_ok().then_some(time)
}

async fn read_index(reads: &Reads) -> Result<LogId, Error> {
    loop {
        match reads.core.leader() {
            Some(leader) if leader == reads.core.id() => return reads.leader_read_index().await,
            Some(leader) => tokio::select! {
                biased;
                index = reads.peers.channels().read_index(leader, reads.core.witnessed_term()) => return index,
                // A deposed leader may not answer before the deadline, so the new one is asked.
                changed = reads.core.wait_for_leader_change(Some(leader)) => {
                    if !changed {
                        return Err(Error::Stopped);
                    }
                }
            },
            None => return Err(Error::NoLeader),
        }
    }
}
