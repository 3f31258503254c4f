//! Links that are far or blocked.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::harness::*;
use crate::error::Error;
use crate::limits;
use crate::mvcc::auth::Principal;
use crate::raft::callers::CallerKind;
use crate::raft::reads::confirm::confirm_by_heartbeats;
use crate::raft::store::LeaseQuestion;

/// Isolates the leader, and returns the next one.
async fn next_leader(cluster: &Cluster) -> usize {
    let old = cluster.leader().await;
    cluster.isolate(old);
    cluster.leader_among(&[(old + 1) % 3, (old + 2) % 3]).await
}

#[apply(story!)]
async fn several_entries_are_on_their_way_to_a_far_majority() {
    let cluster = Cluster::start(3).await;
    cluster.members[0].consensus.writes.propose(put("k", "v")).await.unwrap();
    cluster.converge().await;
    for member in 0..3 {
        cluster.links_to(member, &PEER_PORTS, |link| link.answers.delay = Duration::from_millis(20));
    }
    let leader = cluster.members[next_leader(&cluster).await].consensus.clone();
    let mut writes = JoinSet::new();
    wait_for("three entries at once", || {
        let leader = leader.clone();
        let (last, applied) = (leader.core.log().last()?.index, leader.core.machine().applied()?.index);
        writes.spawn(async move { leader.writes.propose(put("k", "v")).await });
        // A new leader's first entry does not pass the proposer.
        (last >= applied + 3).then_some(())
    })
    .await;
    let written = writes.join_all().await.into_iter().map(Result::unwrap).count() as i64;
    (0..3).for_each(|member| cluster.rejoin(member));
    assert_eq!(cluster.converge().await, 2 + written);
    cluster.stop().await;
}

#[apply(story!)]
async fn reads_renewals_and_votes_do_not_need_the_connection_of_entries() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = &cluster.members[(leader + 1) % 3].consensus;
    follower.leases.grant_for(CallerKind::Member, Principal::default(), 7, 1_000, None).await.unwrap();
    cluster.members[leader].consensus.writes.propose(put("k", "v")).await.unwrap();
    cluster.converge().await;
    (0..3).for_each(|member| cluster.links_to(member, &[DATA], |link| link.requests.is_held = true));

    let begin = Instant::now();
    follower.reads.read_index().await.unwrap();
    assert_took(begin, Duration::ZERO..=MOMENT);
    assert_eq!(follower.leases.lifetime(LeaseQuestion { id: 7, renew: true }).await.unwrap().granted, 1_000);
    assert_ne!(next_leader(&cluster).await, leader);
    cluster.stop().await;
}

/// openraft would take the second answer for one to the message with the commit, which the first answer has caused.
#[apply(story!)]
async fn late_answers_to_an_earlier_write_confirm_no_read() {
    let cluster = Cluster::start(3).await;
    let [leader, one, other] = cluster.roles().await;
    let leader = cluster.members[leader].consensus.clone();
    leader.writes.propose(put("k", "first")).await.unwrap();
    advance(MOMENT).await;

    let hold_answers = |of, is_held| cluster.links_to(of, &[DATA], |link| link.answers.is_held = is_held);
    hold_answers(one, true);
    hold_answers(other, true);
    let (writer, before) = (leader.clone(), leader.core.log().last().unwrap().index);
    let write = tokio::spawn(async move { writer.writes.propose(put("k", "second")).await });
    advance(MOMENT).await;
    for follower in [one, other] {
        assert!(*cluster.members[follower].consensus.core.log().durable().borrow() > before);
        cluster.links_to(follower, &PEER_PORTS, |link| link.requests.is_held = true);
    }

    let mut read = std::pin::pin!(confirm_by_heartbeats(leader.core.raft()));
    assert!(futures::poll!(&mut read).is_pending());
    // openraft has taken the read when it has run this.
    leader.core.raft().with_raft_state(|_| ()).await.unwrap();
    hold_answers(one, false);
    write.await.unwrap().unwrap();
    advance(MOMENT).await;
    hold_answers(other, false);
    let read = tokio::time::timeout(2 * limits::ELECTION_MAX, read).await;
    assert!(!matches!(read, Ok(Ok(_))), "no peer has heard of the leader since the read began");
    cluster.stop().await;
}

#[apply(story!)]
async fn a_write_that_is_lost_on_its_way_to_a_leader_that_stays_fails_before_its_deadline() {
    let mut setup = Setup::default();
    setup.tuning.level_delay = Duration::ZERO;
    let cluster = Cluster::with(3, setup).await;
    let [leader, follower, _] = cluster.roles().await;
    let writer = cluster.members[follower].consensus.clone();
    writer.writes.propose(put("k", "first")).await.unwrap();

    cluster.link(follower, leader, DATA, |link| link.requests.is_held = true);
    let deadline = Instant::now() + 100 * PATIENCE;
    let write = tokio::spawn(async move { writer.writes.propose_until(put("k", "lost"), deadline).await });
    advance(MOMENT).await;
    cluster.reset(follower, leader, DATA);
    cluster.link(follower, leader, DATA, |link| link.requests.is_held = false);

    let written = soon(write).await.unwrap();
    assert!(matches!(written, Err(Error::OutcomeUnknown(_))), "{written:?}");
    assert_eq!((cluster.converge().await, cluster.leader().await), (2, leader));
    cluster.stop().await;
}
