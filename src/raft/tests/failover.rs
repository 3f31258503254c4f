//! Elections on evidence that the leader's process has ended, and the faults that must cause none.

use std::time::Duration;

use futures::future::join_all;
use setstone_fakes::simulated_files::Crash;
use tokio::time::Instant;

use super::harness::*;
use crate::identity::Level;
use crate::limits::{ELECTION_MAX, HEARTBEAT, LARGE_REACH_INTERVAL, REACH_INTERVAL, SUSPECT_MEMORY};
use crate::mvcc::auth::Principal;
use crate::proto::peer::{AppendRequest, Vote};
use crate::raft::Service;
use crate::raft::adapters::state_machine::wait_applied;
use crate::raft::callers::CallerKind;
use crate::raft::leadership::timers::TURN;
use crate::raft::peers::evidence::OpenStream;
use crate::raft::store::LeaseQuestion;

/// Time for the marks of the last write, and for several elections.
const REST: Duration = Duration::from_secs(3);
/// Far above the sum of the few milliseconds that the world adds to each packet and flush.
const ROUND_TRIP: Duration = Duration::from_millis(160);

/// Starts members with equal logs. Returns them, the leader, and the followers in the order of their ids.
async fn start(size: u16) -> (Cluster, usize, Vec<usize>) {
    // Below the level of stamps, a write that meets an election has an unknown outcome.
    let mut setup = Setup::default();
    setup.tuning.level_delay = Duration::ZERO;
    let cluster = Cluster::with(size, setup).await;
    wait_for("the level", || (cluster.members[0].consensus.core.level() == Level::NEWEST).then_some(()))
        .await;
    advance(REST).await;
    let leader = cluster.leader().await;
    let followers = cluster.others(leader);
    (cluster, leader, followers)
}

fn term(cluster: &Cluster) -> u64 {
    cluster.members.iter().map(|member| member.consensus.core.witnessed_term()).max().unwrap()
}

/// Kills the leader, and returns its successor. That must take one term, and from `least` to a moment more.
async fn replace(cluster: &mut Cluster, old: usize, least: Duration) -> usize {
    let (before, begin) = (term(cluster), Instant::now());
    cluster.members[old].crash(Crash::KeepAll).await;
    let new = cluster.leader_among(&cluster.others(old)).await;
    assert_took(begin, least..=least + MOMENT);
    advance(REST).await;
    assert_eq!(term(cluster), before + 1);
    new
}

/// Counts a stream of the leader as open. The follower then has no evidence, like a member of 0.4.0.
fn withhold_evidence(cluster: &Cluster, leader: usize, follower: usize) -> OpenStream {
    let follower = &cluster.members[follower];
    let envelope = Some(cluster.members[leader].consensus.core.mine().envelope(follower.id));
    let vote = Some(Vote { term: follower.consensus.core.witnessed_term(), ..Vote::default() });
    let message = AppendRequest { envelope, vote, ..AppendRequest::default() };
    follower.consensus.peers.state().evidence.open(&message).unwrap()
}

/// Opens the connections between all members, and moves them a [`ROUND_TRIP`] apart.
async fn spread(cluster: &Cluster) {
    for (to, target) in cluster.members.iter().enumerate() {
        for from in cluster.others(to) {
            let peers = &cluster.members[from].consensus.peers.channels();
            assert!(peers.reach_with_large(target.id).await && peers.term(target.id).await.is_some());
        }
        cluster.links_to(to, &PEER_PORTS, |link| {
            (link.requests.delay, link.answers.delay) = (ROUND_TRIP / 2, ROUND_TRIP / 2);
        });
    }
    advance(REST).await;
}

/// Returns the round trips that `work` takes, to half a trip.
async fn round_trips<T>(work: impl Future<Output = T>) -> f64 {
    let begin = Instant::now();
    work.await;
    begin.elapsed().div_duration_f64(ROUND_TRIP / 2).floor() / 2.0
}

#[apply(story!)]
async fn a_successor_commits_after_four_round_trips_and_three_flushes_of_each_voter() {
    for size in [3, 5] {
        let (mut cluster, old, followers) = start(size).await;
        spread(&cluster).await;
        let survivors: Vec<_> =
            followers.iter().map(|member| cluster.members[*member].consensus.clone()).collect();
        let (before, blank) = (term(&cluster), survivors[0].core.log().last().unwrap().index + 1);
        let flushes = survivors.iter().map(async |member| {
            let before = member.core.log().stats().flushes;
            wait_for("the blank entry", || (*member.core.log().durable().borrow() >= blank).then_some(()))
                .await;
            member.core.log().stats().flushes - before
        });
        let ((), elected, committed, flushes) = tokio::join!(
            cluster.members[old].crash(Crash::KeepAll),
            round_trips(survivors[0].core.wait_until_leader()),
            round_trips(async { wait_applied(survivors[0].core.machine(), blank).await.unwrap() }),
            join_all(flushes),
        );
        // The refused connection, the pre-vote and the vote; then the blank entry.
        assert_eq!((elected, committed), (3.0, 4.0), "{size} voters");
        // The vote, its result, and the blank entry.
        assert_eq!(flushes, vec![3; followers.len()]);
        assert_eq!(term(&cluster), before + 1);
    }
}

#[apply(story!)]
async fn waiting_writes_reads_and_renewals_go_to_the_successor_at_once() {
    for size in [3, 5] {
        let (mut cluster, old, followers) = start(size).await;
        cluster.members[old]
            .consensus
            .leases
            .grant_for(CallerKind::Member, Principal::member(), 7, 60, None)
            .await
            .unwrap();
        advance(REST).await;
        let survivors: Vec<_> =
            followers.iter().map(|member| cluster.members[*member].consensus.clone()).collect();
        let calls = survivors.iter().map(|member| async {
            let renewal = member.leases.lifetime(LeaseQuestion { id: 7, renew: true });
            tokio::try_join!(member.writes.propose(put("k", "v")), member.reads.barrier(), renewal).unwrap();
        });
        let begin = Instant::now();
        tokio::join!(join_all(calls), cluster.members[old].crash(Crash::KeepAll));
        assert!(
            begin.elapsed() < HEARTBEAT,
            "a call has paused before its next attempt: {:?}",
            begin.elapsed()
        );
    }
}

#[apply(story!)]
async fn the_voter_with_the_longest_log_waits_for_no_turn() {
    for size in [3, 5] {
        let (mut cluster, old, followers) = start(size).await;
        let (last, behind) = followers.split_last().unwrap();
        for member in behind {
            cluster.link(old, *member, DATA, |link| link.requests.is_held = true);
        }
        // With five voters, the entry has no majority.
        let _ =
            tokio::time::timeout(MOMENT, cluster.members[old].consensus.writes.propose(put("k", "v"))).await;
        assert_eq!(replace(&mut cluster, old, Duration::ZERO).await, *last);
    }
}

#[apply(story!)]
async fn a_voter_grants_when_its_own_evidence_arrives() {
    let (mut cluster, old, followers) = start(3).await;
    cluster.link(followers[1], old, HEARTBEATS, |link| link.answers.delay = MOMENT);
    assert_eq!(replace(&mut cluster, old, MOMENT).await, followers[0]);
}

#[apply(story!)]
async fn a_silent_voter_costs_one_turn() {
    let (mut cluster, old, followers) = start(5).await;
    cluster.partition(followers[0]);
    assert_eq!(replace(&mut cluster, old, TURN).await, followers[1]);
}

#[apply(story!)]
async fn a_restarted_leader_is_replaced_although_it_refuses_no_connection() {
    let (mut cluster, old, followers) = start(3).await;
    // The probes connect after the restart.
    cluster.links_to(old, &PEER_PORTS, |link| link.requests.delay = MOMENT);
    let begin = Instant::now();
    cluster.members[old].crash_and_restart(Crash::KeepAll).await;
    assert!(begin.elapsed() < MOMENT);
    assert_eq!(cluster.leader_among(&followers).await, followers[0]);
    assert_took(begin, 2 * MOMENT..=3 * MOMENT);
}

#[apply(story!)]
async fn a_restarted_leader_is_replaced_while_it_loads_its_disk() {
    let (mut cluster, old, followers) = start(3).await;
    cluster.links_to(old, &PEER_PORTS, |link| link.requests.delay = MOMENT);
    let begin = Instant::now();
    cluster.members[old].crash(Crash::KeepAll).await;
    cluster.hosts[old].unplug(false);
    let starting = tonic::transport::Server::builder().add_routes(Service::new().into_routes());
    let incoming = cluster.hosts[old].listen(HEARTBEATS).unwrap().incoming();
    tokio::select! {
        ended = starting.serve_with_incoming(incoming) => panic!("{ended:?}"),
        _ = cluster.leader_among(&followers) => assert_took(begin, 2 * MOMENT..=3 * MOMENT),
    }
}

#[apply(story!)]
async fn a_leader_that_returns_between_pre_vote_and_vote_costs_no_second_election() {
    let (cluster, old, followers) = start(3).await;
    let (before, begin) = (term(&cluster), Instant::now());
    cluster.isolate(old);
    wait_for("the campaign", || (term(&cluster) > before).then_some(())).await;
    let _stream = withhold_evidence(&cluster, old, followers[1]);
    assert_eq!(cluster.leader_among(&followers).await, followers[0]);
    assert_took(begin, Duration::ZERO..=MOMENT);
}

#[apply(story!)]
async fn leaders_that_crash_one_after_the_other_are_each_replaced_at_once() {
    let (mut cluster, mut old, _) = start(3).await;
    for _ in 0..4 {
        let new = replace(&mut cluster, old, Duration::ZERO).await;
        cluster.members[std::mem::replace(&mut old, new)].restart().await;
        advance(REST).await;
    }
}

#[apply(story!)]
async fn broken_connections_depose_no_leader() {
    let (cluster, leader, followers) = start(3).await;
    let before = term(&cluster);
    for _ in 0..5 {
        cluster.isolate(leader);
        cluster.rejoin(leader);
        advance(ELECTION_MAX).await;
        cluster.members[followers[0]].consensus.writes.propose(put("k", "v")).await.unwrap();
    }
    assert_eq!(term(&cluster), before);
}

/// Breaks the connections to a port of the leader while each follower waits there for the answer to its check.
async fn break_during_checks(port: u16, interval: Duration) {
    let (cluster, leader, followers) = start(3).await;
    let (before, begin) = (term(&cluster), Instant::now());
    while begin.elapsed() < 2 * interval {
        cluster.links_to(leader, &[port], |link| link.answers.is_held = true);
        advance(2 * REACH_INTERVAL).await;
        for follower in &followers {
            cluster.reset(*follower, leader, port);
        }
        cluster.links_to(leader, &[port], |link| link.answers.is_held = false);
        advance(MOMENT).await;
    }
    advance(REST).await;
    assert_eq!(term(&cluster), before);
}

#[apply(story!)]
async fn connections_that_break_during_a_check_depose_no_leader() {
    break_during_checks(HEARTBEATS, REACH_INTERVAL).await;
}

#[apply(story!)]
async fn connections_that_break_during_a_check_with_large_packets_depose_no_leader() {
    break_during_checks(DATA, LARGE_REACH_INTERVAL).await;
}

#[apply(story!)]
async fn followers_that_wait_for_their_first_entries_depose_no_leader() {
    let cluster = Cluster::found(3, Setup::default()).await;
    let hold_entries = |is_held| {
        for member in 0..3 {
            cluster.links_to(member, &[DATA], |link| link.requests.is_held = is_held);
        }
    };
    hold_entries(true);
    let (leader, before) = (cluster.leader().await, term(&cluster));
    advance(2 * REACH_INTERVAL).await;
    hold_entries(false);
    advance(REST).await;
    assert_eq!((cluster.leader().await, term(&cluster)), (leader, before));
}

#[apply(story!)]
async fn a_firewall_that_rejects_a_minority_deposes_no_leader() {
    for size in [3, 5] {
        let (cluster, leader, followers) = start(size).await;
        let before = term(&cluster);
        for follower in &followers[..followers.len() / 2] {
            for port in PEER_PORTS {
                cluster.link(leader, *follower, port, |link| link.reach = Reach::Refused);
                cluster.link(*follower, leader, port, |link| link.reach = Reach::Refused);
            }
        }
        advance(REST).await;
        let evidence = &cluster.members[followers[0]].consensus.peers.state().evidence;
        assert!(evidence.facts().ended(before).is_some());
        cluster.members[leader].consensus.writes.propose(put("k", "v")).await.unwrap();
        assert_eq!(term(&cluster), before);
    }
}

#[apply(story!)]
async fn refusals_are_no_evidence_while_a_stream_of_the_leader_is_open() {
    for broken in [DATA, HEARTBEATS] {
        let (cluster, leader, followers) = start(3).await;
        let before = term(&cluster);
        cluster.links_to(leader, &PEER_PORTS, |link| link.reach = Reach::Refused);
        cluster.reset(leader, followers[0], broken);
        advance(MOMENT).await;
        assert_eq!(
            cluster.members[followers[0]].consensus.peers.state().evidence.facts().ended(before),
            None
        );
    }
}

/// Restarts a proxy in front of the leader, while each member writes. Returns whether another one led before its return.
async fn restart_proxy(cluster: &Cluster) -> bool {
    let (leader, before, revision) = (cluster.leader().await, term(cluster), cluster.converge().await);
    cluster.isolate(leader);
    let outage = async {
        advance(MOMENT).await;
        cluster.rejoin(leader);
        term(cluster) > before
    };
    advance(Duration::from_millis(1)).await;
    let writes = cluster
        .members
        .iter()
        .map(async |member| member.consensus.writes.propose(put("k", "v")).await.unwrap());
    let (is_replaced, writes) = tokio::join!(outage, join_all(writes));
    advance(REST).await;
    assert_eq!(cluster.converge().await, revision + writes.len() as i64, "each write is applied once");
    assert!(term(cluster) <= before + 1);
    is_replaced
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_proxy_that_restarts_again_and_again_costs_one_early_election_and_no_write() {
    for size in [3, 5] {
        let (cluster, ..) = start(size).await;
        assert!(restart_proxy(&cluster).await);
        for _ in 0..3 {
            assert!(!restart_proxy(&cluster).await);
        }
        advance(SUSPECT_MEMORY).await;
        assert!(restart_proxy(&cluster).await);
    }
}

#[apply(story!)]
async fn without_a_majority_that_has_evidence_the_timeouts_apply_unchanged() {
    for older in [0, 1] {
        let (mut cluster, old, followers) = start(3).await;
        let _stream = withhold_evidence(&cluster, old, followers[older]);
        cluster.members[old].consensus.writes.propose(put("k", "v")).await.unwrap();
        let (before, begin) = (term(&cluster), Instant::now());
        cluster.members[old].crash(Crash::KeepAll).await;
        let is_first = cluster.leader_among(&followers).await == followers[0];
        let due = ELECTION_MAX + if is_first { Duration::ZERO } else { TURN };
        assert_took(begin, due..=due + MOMENT);
        assert_eq!(term(&cluster), before + 1);
    }
}
