//! Members that cannot reach each other.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::harness::*;
use crate::limits::{ELECTION_MAX, ELECTION_MIN, SLACK_MAX};
use crate::raft::leadership::timers::TURN;

#[apply(story!)]
async fn a_deposed_leader_answers_no_barrier() {
    let cluster = Cluster::start(3).await;
    for round in 0..3 {
        let old = cluster.leader().await;
        cluster.members[old].consensus.writes.propose(put("k", &format!("before {round}"))).await.unwrap();
        cluster.isolate(old);
        let consensus = cluster.members[old].consensus.clone();
        let reader = tokio::spawn(async move {
            // Counts the barriers that the isolated leader answers.
            let mut answered = 0;
            for _ in 0..4 {
                let barrier = tokio::time::timeout(Duration::from_millis(500), consensus.reads.barrier());
                answered += usize::from(matches!(barrier.await, Ok(Ok(()))));
            }
            answered
        });
        let others = cluster.others(old);
        let new = cluster.leader_among(&others).await;
        cluster.members[new].consensus.writes.propose(put("k", &format!("after {round}"))).await.unwrap();
        let consensus = cluster.members[old].consensus.clone();
        let late = tokio::time::timeout(Duration::from_millis(700), consensus.reads.barrier()).await;
        assert!(!matches!(late, Ok(Ok(()))), "a deposed leader answered a read");
        assert_eq!(reader.await.unwrap(), 0);
        assert_eq!(value(&cluster.members[old], "k").await, Some(format!("before {round}")));
        cluster.rejoin(old);
        // After the partition, a barrier includes the writes that were made during it.
        cluster.members[old].consensus.reads.barrier().await.unwrap();
        assert_eq!(value(&cluster.members[old], "k").await, Some(format!("after {round}")));
    }
    cluster.converge().await;
    cluster.stop().await;
}

#[apply(story!)]
async fn a_member_that_was_cut_off_does_not_disturb_the_leader() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let term = cluster.members[leader].consensus.reads.position().term;
    let away = (leader + 1) % 3;
    cluster.isolate(away);
    wait_for("the member to miss its leader", || {
        cluster.members[away].consensus.reads.position().leader.is_none().then_some(())
    })
    .await;
    // Long enough for several elections.
    advance(Duration::from_secs(3)).await;
    cluster.members[leader].consensus.writes.propose(put("k", "v")).await.unwrap();
    cluster.rejoin(away);
    cluster.members[away].consensus.reads.barrier().await.unwrap();
    cluster.converge().await;
    for member in &cluster.members {
        assert_eq!(member.consensus.reads.position().term, term, "{}", member.id);
    }
    cluster.stop().await;
}

#[apply(story!)]
async fn what_was_sent_to_a_leader_that_vanished_is_unknown_and_the_rest_goes_to_the_next() {
    let cluster = Cluster::start(3).await;
    cluster.members[0].consensus.writes.propose(put("warm", "up")).await.unwrap();
    // With hanging disks, no member can vote or apply. The leader keeps its role and answers nothing.
    (0..3).for_each(|member| cluster.stall_disk(member));
    let old = cluster.leader().await;
    let follower = cluster.members[(old + 1) % 3].consensus.clone();
    let sent = {
        let follower = follower.clone();
        tokio::spawn(async move { follower.writes.propose(put("sent", &"x".repeat(100_000))).await })
    };
    let waiting = cluster.members[old].consensus.writes.waiting();
    wait_for("the request to reach the leader", || (waiting.bytes() >= 100_000).then_some(())).await;
    cluster.isolate(old);
    let error = sent.await.unwrap().unwrap_err();
    assert!(error.is_outcome_unknown(), "{error}");
    cluster.resume_disks();
    // The follower knows that its stream is broken, and sends this request to the next leader in time.
    let (reply, _) = follower.writes.propose(put("next", "v")).await.unwrap();
    cluster.rejoin(old);
    let revision = cluster.converge().await;
    // Either all members have applied the first write, before the second one, or none has.
    let happened = value(&cluster.members[0], "sent").await.is_some();
    assert_eq!((reply.revision, revision), if happened { (4, 4) } else { (3, 3) });
    assert_eq!(value(&cluster.members[0], "next").await, Some("v".into()));
    cluster.stop().await;
}

#[apply(story!)]
async fn a_process_shows_nothing_before_it_has_seen_what_was_acknowledged_before_it() {
    let cluster = Cluster::start(3).await;
    cluster.members[0].consensus.writes.propose(put("k", "v")).await.unwrap();
    let away = (cluster.leader().await + 1) % 3;
    cluster.isolate(away);
    let consensus = &cluster.members[away].consensus;
    wait_for("the member to miss its leader", || consensus.reads.position().leader.is_none().then_some(()))
        .await;
    // A new gate stands for a process that has just started.
    let gate = crate::raft::Gate::new("starting");
    gate.open(consensus.clone());
    let alone = gate.range(get("k")).await.map(|found| found.result);
    assert!(alone.is_err(), "an earlier process may have shown more than {alone:?}");
    cluster.rejoin(away);
    // The process catches up without a request of a client. After that, it answers local reads without a
    // quorum.
    wait_for("the process to catch up", || gate.is_caught_up().then_some(())).await;
    cluster.isolate(away);
    wait_for("the member to miss its leader", || gate.position().leader.is_none().then_some(())).await;
    assert_eq!(gate.range(get("k")).await.unwrap().result.count, 1);
    cluster.rejoin(away);
    cluster.stop().await;
}

#[apply(story!)]
async fn a_leader_that_its_followers_cannot_reach_hands_over() {
    let cluster = Cluster::start(3).await;
    let old = cluster.leader().await;
    let others = cluster.others(old);
    cluster.members[others[0]].consensus.writes.propose(put("k", "before")).await.unwrap();
    cluster.links_to(old, &PEER_PORTS, |link| link.reach = Reach::Refused);
    cluster.leader_among(&others).await;
    for member in &others {
        let consensus = &cluster.members[*member].consensus;
        consensus.writes.propose(put("k", &format!("by {member}"))).await.unwrap();
        consensus.reads.barrier().await.unwrap();
    }
    cluster.rejoin(old);
    cluster.members[old].consensus.writes.propose(put("k", "after")).await.unwrap();
    cluster.converge().await;
    cluster.stop().await;
}

/// A voter with a hanging disk answers heartbeats, but cannot take over. A leader that has asked it could not
/// continue to lead.
#[apply(story!)]
async fn a_voter_that_cannot_take_over_is_not_asked() {
    let cluster = Cluster::start(3).await;
    let [leader, target, _] = cluster.roles().await;
    cluster.stall_disk(target);
    let (leader, target) = (&cluster.members[leader].consensus, cluster.members[target].id);
    let term = leader.reads.position().term;
    leader.writes.propose(put("k", "v")).await.unwrap();
    wait_for("the target to be silent", || {
        leader.members.members_seen().filter(|seen| !seen.answering.contains(&target))
    })
    .await;
    let deadline = Instant::now() + Duration::from_millis(500);
    assert!(!leader.leadership.hand_over(deadline, |to| to == target).await);
    leader.writes.propose(put("k", "w")).await.unwrap();
    assert_eq!(leader.reads.position().term, term, "the leader stays the leader");
    cluster.resume_disks();
    cluster.converge().await;
    cluster.stop().await;
}

/// Lets the leader write, and returns it. Both followers have just heard from it, and have equal logs.
async fn leader_after_write(cluster: &Cluster) -> usize {
    let leader = cluster.leader().await;
    let (_, index) = cluster.members[leader].consensus.writes.propose(put("k", "v")).await.unwrap();
    let has_it = |member: &Member| member.consensus.reads.position().applied_index >= index;
    wait_for("the commit", || cluster.members.iter().all(has_it).then_some(())).await;
    leader
}

/// Returns how much later than the first voter the `new` leader campaigned. The timeouts differ by the measured delays. If
/// the second voter's lasts longer, it refuses the first one.
fn turn_of(cluster: &Cluster, old: usize, new: usize) -> Duration {
    if cluster.others(old)[0] == new { Duration::ZERO } else { TURN }
}

#[apply(story!)]
async fn a_leader_that_is_only_silent_gets_one_more_election_timeout() {
    let cluster = Cluster::start(3).await;
    let (old, begin) = (leader_after_write(&cluster).await, Instant::now());
    cluster.partition(old);
    let new = cluster.leader_among(&cluster.others(old)).await;
    let due = ELECTION_MAX + ELECTION_MIN + turn_of(&cluster, old, new);
    assert_took(begin, due..=due + MOMENT);
    cluster.stop().await;
}

/// The follower lacks an entry of the leader, so it cannot be elected in its place.
#[apply(story!)]
async fn a_leader_without_a_quorum_serves_as_soon_as_a_follower_returns() {
    let mut cluster = Cluster::start(3).await;
    let [leader, returns, stays_away] = cluster.roles().await;
    cluster.members[stays_away].stop().await;
    let leader = &cluster.members[leader].consensus;
    cluster.isolate(returns);
    assert!(leader.writes.propose(put("k", "unknown")).await.unwrap_err().is_outcome_unknown());
    let is_quiet = || leader.peers.state().is_quiet.load(Ordering::Relaxed);
    wait_for("the quiet period", || is_quiet().then_some(())).await;
    let begin = Instant::now();
    cluster.rejoin(returns);
    wait_for("the quorum", || leader.members.members_seen()).await;
    leader.writes.propose(put("k", "v")).await.unwrap();
    assert_took(begin, Duration::ZERO..=ELECTION_MAX);
    cluster.members[stays_away].restart().await;
    cluster.stop().await;
}

#[apply(story!)]
async fn a_leader_without_a_quorum_lets_its_last_follower_vote_for_another() {
    let cluster = Cluster::start(5).await;
    let old = leader_after_write(&cluster).await;
    let others = cluster.others(old);
    let [follower, away, ..] = others[..] else { unreachable!() };
    let begin = Instant::now();
    cluster.partition(away);
    for (other, port) in others[2..].iter().flat_map(|other| PEER_PORTS.map(|port| (*other, port))) {
        cluster.link(old, other, port, |link| link.reach = Reach::Silent);
        cluster.link(other, old, port, |link| link.reach = Reach::Silent);
    }
    cluster.leader_among(&[follower, others[2], others[3]]).await;
    let quiet_from = ELECTION_MAX + (ELECTION_MAX + SLACK_MAX);
    assert_took(begin, quiet_from..=quiet_from + 2 * (ELECTION_MAX + ELECTION_MIN));
    cluster.stop().await;
}
