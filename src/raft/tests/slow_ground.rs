//! Slow is not dead: members that are far apart, on slow disks, with the default settings.

use std::time::Duration;

use futures::future::join_all;
use openraft::raft::VoteRequest;
use tokio::time::Instant;

use super::harness::*;
use crate::mvcc::auth::Principal;
use crate::raft::callers::CallerKind;
use crate::raft::types::{self, Vote};

/// Starts a cluster with this round trip and shortest flush time, in milliseconds.
async fn start(size: u16, round_trip: u64, flush: u64) -> Cluster {
    let cluster = Cluster::with(size, Setup { flush: (4 * flush).div_ceil(3), ..Setup::default() }).await;
    let delay = Duration::from_millis(round_trip / 2);
    for member in 0..size.into() {
        cluster
            .links_to(member, &PEER_PORTS, |link| (link.requests.delay, link.answers.delay) = (delay, delay));
    }
    write_eventually(&cluster.members[0]).await;
    cluster
}

async fn write_eventually(member: &Member) {
    let deadline = Instant::now() + PATIENCE;
    while let Err(error) = member.consensus.writes.propose(put("k", "v")).await {
        assert!(Instant::now() < deadline, "{error}");
        advance(MOMENT).await;
    }
}

async fn serves_and_replaces_its_leader(size: u16, round_trip: u64, flush: u64) {
    let mut cluster = start(size, round_trip, flush).await;
    let old = cluster.leader().await;
    let leader = &cluster.members[old].consensus;
    let term = leader.reads.position().term;
    leader.leases.grant_for(CallerKind::Member, Principal::member(), 7, 2, None).await.unwrap();
    let call = async |member: &Member| {
        member.consensus.writes.propose(put("k", "v")).await.unwrap();
        member.consensus.reads.barrier().await.unwrap();
    };
    join_all(cluster.members.iter().map(call)).await;
    wait_for("the end of the lease", || leader.leases.ids().is_empty().then_some(())).await;
    assert_eq!(leader.reads.position().term, term, "an election without a cause");
    let times = leader.peers.times();
    assert!(times.flush >= Duration::from_millis(flush) && times.peers.len() == usize::from(size) - 1);
    for peer in times.peers {
        assert!(peer.round_trip >= Duration::from_millis(round_trip), "{:?}", peer.round_trip);
        assert!(peer.timeout > Duration::from_millis(2 * (round_trip + flush)));
    }

    cluster.members[old].stop().await;
    write_eventually(&cluster.members[(old + 1) % usize::from(size)]).await;
    cluster.members[old].restart().await;
    cluster.stop().await;
}

#[apply(story!)]
async fn members_that_are_far_apart_serve_and_replace_their_leader() {
    serves_and_replaces_its_leader(3, 400, 0).await;
}

#[apply(story!)]
async fn members_on_slow_disks_serve_and_replace_their_leader() {
    serves_and_replaces_its_leader(3, 0, 600).await;
}

#[apply(story!)]
async fn five_members_far_apart_on_slow_disks_serve_and_replace_their_leader() {
    serves_and_replaces_its_leader(5, 300, 400).await;
}

#[apply(story!)]
async fn a_read_does_not_wait_for_the_flush_of_a_later_write() {
    let cluster = start(3, 0, 600).await;
    let leader = &cluster.members[cluster.leader().await].consensus;
    let logs = || cluster.members.iter().map(|member| member.consensus.core.log());
    let read_overtakes = async || {
        let next = leader.core.log().last().unwrap().index + 1;
        wait_for("the entry", || logs().all(|log| log.last().unwrap().index >= next).then_some(())).await;
        leader.reads.read_index().await.is_ok() && logs().all(|log| *log.durable().borrow() < next)
    };
    // The marks of the first write are flushed by then.
    advance(Duration::from_secs(5)).await;
    assert!(tokio::join!(biased; read_overtakes(), leader.writes.propose(put("k", "v"))).0);
    cluster.stop().await;
}

#[apply(story!)]
async fn a_voter_lets_an_earlier_candidate_go_first_but_not_for_ever() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let [first, second] = [usize::from(leader == 0), 2 - usize::from(leader == 2)];
    for member in [first, leader] {
        cluster.members[member].stop().await;
    }
    let voter = &cluster.members[second].consensus;
    // An entry of the stopped leader may still be on its way into the log.
    let request = || {
        VoteRequest::new(Vote::new(99, cluster.members[first].id), voter.core.log().last().map(types::log_id))
    };
    let is_due = || voter.leadership.until_campaign() == Some(Duration::ZERO);
    let grants = || voter.leadership.answer_pre_vote(&request()).vote_granted;
    wait_for("its turn", || is_due().then_some(())).await;
    wait_for("it to yield", || (is_due() && grants() && !is_due()).then_some(())).await;
    wait_for("its turn, although the other still asks", || (grants() && is_due()).then_some(())).await;
    for member in [first, leader] {
        cluster.members[member].restart().await;
    }
    cluster.stop().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_new_leader_does_not_search_the_log_of_its_voter() {
    const VALUE_BYTES: usize = 10_000;
    for lacked in [0, 1] {
        let mut cluster = Cluster::start(3).await;
        let [old, ahead, behind] = cluster.roles().await;
        for number in 0..200 {
            if number == 200 - lacked {
                cluster.converge().await;
                cluster.isolate(behind);
            }
            cluster.members[old].consensus.writes.propose(put("k", &"v".repeat(VALUE_BYTES))).await.unwrap();
        }
        cluster.members[old].stop().await;
        cluster.rejoin(behind);
        let others = [&cluster.members[ahead], &cluster.members[behind]];
        write_eventually(others[0]).await;
        for (from, to) in [(others[0], others[1]), (others[1], others[0])] {
            let sent = from.metrics.peer_traffic(to.id.0).sent.get();
            assert!(sent < 2 * VALUE_BYTES as u64, "{sent} bytes for {lacked} entries");
        }
        cluster.members[old].restart().await;
        cluster.stop().await;
    }
}
