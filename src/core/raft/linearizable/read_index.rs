//! The rounds that give one read index to all readers that wait.
//!
//! In each round, the leader confirms with a quorum that it still leads (openraft's ReadIndex), and a
//! follower asks the leader. A reader joins the first round that starts after it came, because the index of
//! an earlier one may miss the latest writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::ReadPolicy;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::core::env::simulated::{self, contacts};
use crate::core::error::Error;
use crate::core::identity::NodeId;
use crate::core::metrics::Metrics;
use crate::core::raft::handle::Waiter;
use crate::core::raft::peers::connections::{LeaderDialogue, PeerChannels};
use crate::core::raft::peers::leader::wait_for_leader;
use crate::core::raft::peers::liveness::Liveness;
use crate::core::raft::types::{LogId, Raft, TypeConfig};

/// Maximum number of readers of one round.
const ROUND_READERS: usize = 4_096;

/// How often the ready tasks run, at most, before a round starts.
const JOINING_TURNS: usize = 4;

/// Time for one round on a fast network. If the leader is gone, another one leads by then, and the next round can ask it.
const ROUND_TIMEOUT: Duration = Duration::from_millis(1_600);

/// Runs rounds until `cancel`. Counts all of them in `rounds`, and those that take longer than `slow` in the
/// metrics.
pub(in crate::core::raft) async fn run(
    liveness: Arc<Liveness>,
    peers: PeerChannels,
    mut queue: mpsc::Receiver<Waiter>,
    rounds: Arc<AtomicU64>,
    (metrics, slow): (Metrics, Duration),
    cancel: CancellationToken,
) {
    let (mut waiting, mut dialogue) = (Vec::new(), None);
    loop {
        let count = tokio::select! {
            count = queue.recv_many(&mut waiting, ROUND_READERS) => count,
            () = cancel.cancelled() => 0,
        };
        if count == 0 {
            break;
        }
        more_readers(&mut queue, &mut waiting).await;
        rounds.fetch_add(1, Ordering::Relaxed);
        let started = Instant::now();
        let round = read_index(&liveness.raft, liveness.mine, &peers, &mut dialogue);
        let round = tokio::select! {
            round = tokio::time::timeout(ROUND_TIMEOUT + 2 * liveness.slack(), round) => round,
            () = cancel.cancelled() => Ok(Err(Error::Stopped)),
        };
        let result = round.unwrap_or(Err(Error::TimedOut)).map(|id| id.index);
        if result.is_err() {
            metrics.read_indexes_failed.inc();
        }
        if started.elapsed() > slow {
            metrics.slow_read_indexes.inc();
        }
        for waiter in waiting.drain(..) {
            // The reader may have given up.
            let _ = waiter.send(result.clone());
        }
    }
}

/// Lets more readers join the round, as long as some come whenever the tasks that are ready have run. A round costs
/// messages between the members. The wait is bounded, because readers may come without end.
async fn more_readers(queue: &mut mpsc::Receiver<Waiter>, waiting: &mut Vec<Waiter>) {
    for _ in 0..JOINING_TURNS {
        let known = waiting.len();
        tokio::task::yield_now().await;
        let room = ROUND_READERS.saturating_sub(known);
        waiting.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(room));
        if waiting.len() == known {
            break;
        }
    }
}

async fn read_index(
    raft: &Raft,
    mine: NodeId,
    peers: &PeerChannels,
    dialogue: &mut LeaderDialogue,
) -> Result<LogId, Error> {
    loop {
        match raft.current_leader().await {
            Some(leader) if leader == mine => return leader_read_index(raft).await,
            Some(leader) => tokio::select! {
                index = peers.read_index(leader, dialogue) => return index,
                // A deposed leader may not answer before the deadline, so the new one is asked.
                changed = wait_for_leader(raft, |now| now != Some(leader)) => {
                    if !changed {
                        return Err(Error::Stopped);
                    }
                }
            },
            None => return Err(Error::NoLeader),
        }
    }
}

/// Returns the read index of this member, if it leads and a quorum confirms that.
pub(in crate::core::raft) async fn leader_read_index(raft: &Raft) -> Result<LogId, Error> {
    let observed = observed_read(raft);
    let linearizer =
        raft.get_read_linearizer(ReadPolicy::ReadIndex).await.map_err(|error| read_error(&error))?;
    // A leader that has become the only voter meanwhile needs no peer.
    if let Some(read) = observed.filter(|_| observed_read(raft).is_some()) {
        read.confirmed();
    }
    committed(raft, *linearizer.read_log_id().log_id()).await
}

/// Begins the simulator's check of a read, if there is a simulator and the leader is not the only voter.
fn observed_read(raft: &Raft) -> Option<contacts::Read> {
    let metrics = simulated::is_running().then(|| raft.metrics())?;
    let metrics = metrics.borrow_watched();
    let has_peers = metrics.membership_config.membership().voter_ids().any(|voter| voter != metrics.id);
    has_peers.then(|| contacts::Read::begin(metrics.id.0))
}

/// Waits until the read index `id` is committed.
///
/// The read index of a new leader is its first entry. If the leader is deposed before a majority has that
/// entry, the entry is lost, and in an idle cluster no later one would reach its index: the reader would wait
/// forever.
async fn committed(raft: &Raft, id: LogId) -> Result<LogId, Error> {
    let mut metrics = raft.metrics();
    loop {
        {
            let now = metrics.borrow_watched();
            if now.local_committed >= Some(id) {
                return Ok(id);
            }
            if now.current_leader != Some(now.id) {
                return Err(Error::NoLeader);
            }
        }
        metrics.changed().await.map_err(|_| Error::Stopped)?;
    }
}

fn read_error(error: &RaftError<TypeConfig, LinearizableReadError<TypeConfig>>) -> Error {
    match error {
        RaftError::APIError(LinearizableReadError::ForwardToLeader(_)) => Error::NoLeader,
        RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => Error::TimedOut,
        RaftError::Fatal(_) => Error::Stopped,
    }
}
