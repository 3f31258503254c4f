//! Slow is not dead: members that are far apart, on slow disks, with the default settings.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::future::{BoxFuture, join_all};
use openraft::raft::VoteRequest;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::harness::*;
use crate::core::env::{Tasks, Work, tasks};
use crate::core::mvcc::auth::Principal;
use crate::core::raft::peers::connections::Lane;
use crate::core::raft::store::Store;
use crate::core::raft::types::{self, Vote};

/// Threads whose log writer takes this long for each step.
#[derive(Debug)]
struct SlowDisk(Duration);

struct SlowWork(Box<dyn Work>, Duration);

impl Work for SlowWork {
    fn wait(&mut self) -> BoxFuture<'_, bool> {
        self.0.wait()
    }

    #[allow(clippy::disallowed_methods)] // The delay is the fault, and this thread has no runtime.
    fn step(&mut self) {
        std::thread::sleep(self.1);
        self.0.step();
    }
}

impl Tasks for SlowDisk {
    fn drive(&self, name: &'static str, work: Box<dyn Work>) -> BoxFuture<'static, ()> {
        tasks::Threads.drive(name, Box::new(SlowWork(work, self.0)))
    }

    fn blocking(&self, job: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        tasks::Threads.blocking(job)
    }
}

/// Passes bytes on, each after `delay`.
async fn carry(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin, delay: Duration) {
    let (sender, mut on_the_way) = tokio::sync::mpsc::channel(1_024);
    let read = async move {
        let mut bytes = BytesMut::new();
        while from.read_buf(&mut bytes).await.is_ok_and(|count| count > 0) {
            let _ = sender.send((Instant::now() + delay, bytes.split())).await;
            bytes.reserve(4_096);
        }
    };
    let write = async move {
        while let Some((due, bytes)) = on_the_way.recv().await {
            // The delay is the fault.
            sleep_until(due).await;
            let _ = to.write_all(&bytes).await;
        }
    };
    tokio::join!(read, write);
}

async fn relay(listener: TcpListener, target: SocketAddr, delay: Duration) {
    let mut connections = JoinSet::new();
    while let Ok((near, _)) = listener.accept().await {
        let Ok(far) = TcpStream::connect(target).await else { continue };
        near.set_nodelay(true).and(far.set_nodelay(true)).unwrap();
        let (near, far) = (near.into_split(), far.into_split());
        connections.spawn(carry(near.0, far.1, delay));
        connections.spawn(carry(far.0, near.1, delay));
    }
}

/// Starts a cluster with this round trip and flush time, in milliseconds. The links last as long as the set.
async fn start(size: u16, round_trip: u64, flush: u64) -> (Cluster, JoinSet<()>) {
    let setup = Setup { tasks: Arc::new(SlowDisk(Duration::from_millis(flush))), ..Setup::default() };
    let (cluster, mut links) = (Cluster::with(size, setup).await, JoinSet::new());
    for to in &cluster.members {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        for from in cluster.ids() {
            for lane in [Lane::Data, Lane::Heartbeat, Lane::Snapshot] {
                cluster.net.reroute(from, to.id, lane, listener.local_addr().unwrap());
            }
        }
        links.spawn(relay(listener, to.address, Duration::from_millis(round_trip / 2)));
        // Ends the direct connections.
        cluster.net.cut_to(to.id, cluster.ids(), true);
        cluster.net.cut_to(to.id, cluster.ids(), false);
    }
    write_eventually(&cluster.members[0]).await;
    (cluster, links)
}

async fn write_eventually(member: &Member) {
    let deadline = Instant::now() + PATIENCE;
    while let Err(error) = member.consensus.propose(put("k", "v")).await {
        assert!(Instant::now() < deadline, "{error}");
    }
}

async fn serves_and_replaces_its_leader(size: u16, round_trip: u64, flush: u64) {
    let (mut cluster, _links) = start(size, round_trip, flush).await;
    let old = cluster.leader().await;
    let leader = &cluster.members[old].consensus;
    let term = leader.position().term;
    leader.grant(Principal::member(), 7, 2, None).await.unwrap();
    let call = async |member: &Member| {
        member.consensus.propose(put("k", "v")).await.unwrap();
        member.consensus.barrier().await.unwrap();
    };
    join_all(cluster.members.iter().map(call)).await;
    wait_for("the end of the lease", || leader.leases().is_empty().then_some(())).await;
    assert_eq!(leader.position().term, term, "an election without a cause");
    let times = leader.times();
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

#[tokio::test(flavor = "multi_thread")]
async fn members_that_are_far_apart_serve_and_replace_their_leader() {
    serves_and_replaces_its_leader(3, 400, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_on_slow_disks_serve_and_replace_their_leader() {
    serves_and_replaces_its_leader(3, 0, 600).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn five_members_far_apart_on_slow_disks_serve_and_replace_their_leader() {
    serves_and_replaces_its_leader(5, 300, 400).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_does_not_wait_for_the_flush_of_a_later_write() {
    let (cluster, _links) = start(3, 0, 600).await;
    let leader = &cluster.members[cluster.leader().await].consensus;
    let logs = || cluster.members.iter().map(|member| member.consensus.log());
    let read_overtakes = async || {
        let next = leader.log().last().unwrap().index + 1;
        wait_for("the entry", || logs().all(|log| log.last().unwrap().index >= next).then_some(())).await;
        leader.read_index().await.is_ok() && logs().all(|log| *log.durable().borrow() < next)
    };
    // On a busy machine the flush may be quicker than the read.
    let deadline = Instant::now() + PATIENCE;
    while !tokio::join!(biased; read_overtakes(), leader.propose(put("k", "v"))).0 {
        assert!(Instant::now() < deadline, "each read has waited for a flush");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_lets_an_earlier_candidate_go_first_but_not_for_ever() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let [first, second] = [usize::from(leader == 0), 2 - usize::from(leader == 2)];
    for member in [first, leader] {
        cluster.members[member].stop().await;
    }
    let voter = &cluster.members[second].consensus;
    // An entry of the stopped leader may still be on its way into the log.
    let request =
        || VoteRequest::new(Vote::new(99, cluster.members[first].id), voter.log().last().map(types::log_id));
    let is_due = || voter.until_campaign() == Some(Duration::ZERO);
    let grants = || voter.answer_pre_vote(&request()).vote_granted;
    wait_for("its turn", || is_due().then_some(())).await;
    wait_for("it to yield", || (is_due() && grants() && !is_due()).then_some(())).await;
    wait_for("its turn, although the other still asks", || (grants() && is_due()).then_some(())).await;
    for member in [first, leader] {
        cluster.members[member].restart().await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_does_not_search_the_log_of_its_voter() {
    let mut cluster = Cluster::start(3).await;
    let (old, value) = (cluster.leader().await, "v".repeat(10_000));
    for _ in 0..200 {
        cluster.members[old].consensus.propose(put("k", &value)).await.unwrap();
    }
    cluster.converge().await;
    cluster.members[old].stop().await;
    let others = [1, 2].map(|next| &cluster.members[(old + next) % 3]);
    write_eventually(others[0]).await;
    for (from, to) in [(others[0], others[1]), (others[1], others[0])] {
        let sent = from.metrics.peer_traffic(to.id.0).sent.get();
        assert!(sent < 5 * value.len() as u64, "{sent}");
    }
    cluster.members[old].restart().await;
    cluster.stop().await;
}
