//! The exact round trips and packets of a read and a write, and the reads that must not take the short way.

use std::time::Duration;

use tokio::time::Instant;

use super::harness::*;
use crate::identity::NodeId;
use crate::limits;
use crate::raft::Consensus;
use crate::raft::adapters::state_machine::wait_applied;

/// One way between two members. The world adds 1 or 2 ms to each packet, and 1 ms to each flush.
const ONE_WAY: Duration = Duration::from_millis(20);

/// Starts distant members whose heartbeats are rare, and returns them with the leader first.
async fn distant(size: u16, unknown_calls: Option<&'static str>) -> (Cluster, Vec<usize>) {
    let mut setup = Setup { unknown_calls, ..Setup::default() };
    setup.tuning.heartbeat = Duration::from_secs(1);
    (setup.tuning.election_min, setup.tuning.election_max) = (Duration::from_secs(4), Duration::from_secs(8));
    let cluster = Cluster::with(size, setup).await;
    for member in 0..size.into() {
        cluster.links_to(member, &PEER_PORTS, |link| {
            (link.requests.delay, link.answers.delay) = (ONE_WAY, ONE_WAY);
        });
    }
    // The members measure the distance, and write their marks.
    advance(Duration::from_secs(12)).await;
    let leader = cluster.leader().await;
    let roles = [leader].into_iter().chain(cluster.others(leader)).collect();
    (cluster, roles)
}

fn round_trips(since: Instant) -> u32 {
    since.elapsed().div_duration_f64(2 * ONE_WAY) as u32
}

/// Returns the round trips of a call, and the packets between the members that it causes. Of several calls the cheapest
/// counts, because the first opens streams, and timers send packets too.
async fn cost(cluster: &Cluster, call: impl AsyncFn()) -> (u32, usize) {
    let mut costs = Vec::new();
    for _ in 0..8 {
        let (begin, packets) = (Instant::now(), cluster.packets());
        call().await;
        let round_trips = round_trips(begin);
        advance(3 * ONE_WAY).await;
        costs.push((round_trips, cluster.packets() - packets));
    }
    costs.into_iter().min().unwrap()
}

async fn read_cost(cluster: &Cluster, member: usize) -> (u32, usize) {
    cost(cluster, async || cluster.members[member].consensus.reads.barrier().await.unwrap()).await
}

async fn write(at: &Consensus) {
    at.writes.propose(put("k", "v")).await.unwrap();
}

#[apply(story!)]
async fn with_three_voters_a_read_takes_one_round_trip_and_two_packets() {
    let (cluster, roles) = distant(3, None).await;
    for member in roles {
        assert_eq!(read_cost(&cluster, member).await, (1, 2));
    }
    cluster.stop().await;
}

#[apply(story!)]
async fn with_five_voters_the_leader_asks_two() {
    let (cluster, roles) = distant(5, None).await;
    assert_eq!([read_cost(&cluster, roles[0]).await, read_cost(&cluster, roles[1]).await], [(1, 4), (2, 6)]);
    cluster.stop().await;
}

#[apply(story!)]
async fn peers_that_tell_no_term_get_heartbeats() {
    let (cluster, roles) = distant(3, Some("Terms")).await;
    assert_eq!(read_cost(&cluster, roles[0]).await, (1, 4));
    cluster.stop().await;
}

#[apply(story!)]
async fn a_write_takes_six_packets_at_the_leader_and_seven_at_a_follower() {
    let (cluster, roles) = distant(3, None).await;
    let [leader, follower] = [roles[0], roles[1]].map(|member| &cluster.members[member].consensus);
    // The entry and its answer for each follower, and a notice for each that gets no reply.
    assert_eq!(cost(&cluster, async || write(leader).await).await, (1, 6));
    assert_eq!(cost(&cluster, async || write(follower).await).await, (2, 7));
    cluster.stop().await;
}

#[apply(story!)]
async fn every_member_applies_a_write_half_a_round_trip_after_the_leader() {
    let (cluster, roles) = distant(3, None).await;
    for (writer, delay) in [(roles[0], ONE_WAY), (roles[1], Duration::ZERO)] {
        write(&cluster.members[writer].consensus).await;
        let (begin, applied) =
            (Instant::now(), cluster.members[writer].consensus.reads.position().applied_index);
        for member in &cluster.members {
            wait_applied(member.consensus.core.machine(), applied).await.unwrap();
        }
        assert_took(begin, Duration::ZERO..=delay + Duration::from_millis(5));
    }
    cluster.stop().await;
}

/// While an entry is unanswered, the pipeline sends no commit.
#[apply(story!)]
async fn calls_wait_neither_for_an_earlier_round_nor_for_a_later_entry() {
    let (cluster, roles) = distant(3, None).await;
    let [leader, follower] = [roles[0], roles[1]].map(|member| &cluster.members[member].consensus);
    for member in [leader, follower] {
        member.reads.barrier().await.unwrap();
        write(member).await;
    }
    let after = async |pause: Duration, call: futures::future::BoxFuture<'_, ()>| {
        advance(pause).await;
        let begin = Instant::now();
        call.await;
        begin.elapsed()
    };
    for member in [leader, follower] {
        let read = || Box::pin(async { member.reads.barrier().await.unwrap() });
        let (_, second) = tokio::join!(after(Duration::ZERO, read()), after(ONE_WAY / 2, read()));
        assert!(second <= 2 * ONE_WAY + Duration::from_millis(4), "{second:?}");
    }
    let (first, _) = tokio::join!(
        after(Duration::ZERO, Box::pin(write(follower))),
        after(5 * ONE_WAY / 2, Box::pin(write(leader)))
    );
    assert!(first <= 4 * ONE_WAY + Duration::from_millis(12), "{first:?}");
    cluster.stop().await;
}

#[apply(story!)]
async fn a_witness_that_hangs_delays_one_read() {
    let (cluster, roles) = distant(3, None).await;
    let leader = &cluster.members[roles[0]].consensus;
    let nearest = leader.peers.state().round_trips.nearest()[0];
    // It has stalled before, which earns it no more patience.
    leader.peers.liveness().delays.note(nearest.peer, Duration::from_millis(600));
    cluster.partition(nearest.peer.ordinal().into());
    let (begin, patience) = (Instant::now(), limits::WITNESS_PATIENCE + nearest.round_trip);
    leader.reads.barrier().await.unwrap();
    assert_took(begin, patience + 2 * ONE_WAY..=patience + 2 * ONE_WAY + Duration::from_millis(9));
    let begin = Instant::now();
    leader.reads.barrier().await.unwrap();
    assert_eq!(round_trips(begin), 1);
    cluster.stop().await;
}

#[apply(story!)]
async fn a_far_witness_holds_up_no_read_that_a_near_one_can_confirm() {
    let (cluster, roles) = distant(3, None).await;
    let (leader, near) = (&cluster.members[roles[0]].consensus, cluster.members[roles[1]].id);
    cluster.links_to(roles[2], &PEER_PORTS, |link| link.answers.delay = 20 * ONE_WAY);
    advance(Duration::from_secs(12)).await;
    leader.peers.state().round_trips.pass_over(near);
    let begin = Instant::now();
    leader.leases.confirm_lead().await.unwrap();
    assert_eq!(round_trips(begin), 2, "the patience, and a heartbeat to the near peer");
    cluster.stop().await;
}

#[cfg(feature = "cli")]
#[apply(story!)]
async fn a_read_that_is_given_up_logs_no_error() {
    let (cluster, roles) = distant(3, None).await;
    let leader = &cluster.members[roles[0]].consensus;
    let log = tempfile::NamedTempFile::new().unwrap();
    let errors = tracing_subscriber::fmt().with_max_level(tracing::Level::ERROR);
    let _in_use = tracing::subscriber::set_default(errors.with_writer(log.reopen().unwrap()).finish());
    tokio::join!(write(leader), async {
        // While an entry is on its way, a read asks openraft's task.
        advance(ONE_WAY).await;
        assert!(futures::FutureExt::now_or_never(leader.reads.leader_read_index()).is_none());
    });
    assert_eq!(std::io::read_to_string(log).unwrap(), "");
    cluster.stop().await;
}

#[apply(story!)]
async fn a_deposed_leader_finds_no_witness() {
    let cluster = Cluster::start(3).await;
    let [old, one, other] = cluster.roles().await;
    let deposed = &cluster.members[old].consensus;
    let (term, witness) = (deposed.core.witnessed_term(), &cluster.members[one]);
    assert!(deposed.reads.witnessed_index(witness.id, term).await.is_some());
    assert_eq!(deposed.reads.witnessed_index(NodeId::new(3, 1), term).await, None, "a spare is no witness");

    // Its questions pass, and no heartbeat tells it of its successor.
    let is_quiet = &deposed.peers.state().is_quiet;
    cluster.isolate(old);
    write(&cluster.members[cluster.leader_among(&[one, other]).await].consensus).await;
    let is_due = || is_quiet.load(std::sync::atomic::Ordering::Relaxed).then_some(());
    wait_for("its quiet period", is_due).await;
    for peer in [one, other] {
        cluster.link(old, peer, HEARTBEATS, |link| link.reach = Reach::Open);
    }
    advance(MOMENT).await;
    assert_eq!(
        deposed.peers.channels().term(witness.id).await,
        Some(witness.consensus.core.witnessed_term())
    );
    deposed.peers.state().round_trips.note(witness.id, MOMENT);
    assert!(deposed.core.is_leader());
    assert_eq!(
        deposed.reads.witnessed_index(witness.id, witness.consensus.core.witnessed_term()).await,
        None
    );
    let read = tokio::time::timeout(limits::ELECTION_MAX, deposed.reads.leader_read_index()).await;
    assert!(!matches!(read, Ok(Ok(_))), "{read:?}");
    cluster.stop().await;
}
