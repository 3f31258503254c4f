//! Links that are far or blocked.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // A network of the tests' own.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::harness::*;
use crate::core::error::Error;
use crate::core::identity::Level;
use crate::core::limits;
use crate::core::mvcc::auth::Principal;
use crate::core::raft::Lane;
use crate::core::raft::linearizable::read_index::leader_read_index;
use crate::core::raft::store::{LeaseQuestion, Store};

/// One direction of a link.
#[derive(Clone, Default)]
pub(super) struct Way {
    /// Time for each 64 KiB, or less.
    pub(super) delay: Duration,
    pub(super) is_held: watch::Sender<bool>,
    /// A larger packet is lost, and nothing passes after it, as with TCP.
    pub(super) largest_packet: Option<usize>,
}

impl Way {
    async fn pass(&self, mut from: OwnedReadHalf, mut to: OwnedWriteHalf) -> io::Result<()> {
        let mut bytes = vec![0; 64 << 10];
        while let count @ 1.. = from.read(&mut bytes).await? {
            if self.largest_packet.is_some_and(|largest| count > largest) {
                return std::future::pending().await;
            }
            // The latency of the link. No test waits for a result by it.
            tokio::time::sleep(self.delay).await;
            self.is_held.subscribe().wait_for(|is_held| !is_held).await.unwrap();
            to.write_all(&bytes[..count]).await?;
        }
        Ok(())
    }
}

/// Leads one lane to `member` over a link, until the result is dropped.
pub(super) async fn link(
    cluster: &Cluster,
    member: usize,
    lane: Lane,
    requests: &Way,
    answers: &Way,
) -> JoinSet<()> {
    let (listener, to) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), cluster.members[member].address);
    reroute(cluster, member, lane, listener.local_addr().unwrap());
    let (ways, mut task) = ((requests.clone(), answers.clone()), JoinSet::new());
    task.spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((near, _)) = listener.accept().await {
            let (requests, answers) = ways.clone();
            connections.spawn(async move {
                let far = TcpStream::connect(to).await?;
                near.set_nodelay(true).and(far.set_nodelay(true))?;
                let ((asked, back), (answered, on)) = (near.into_split(), far.into_split());
                tokio::select! {
                    ended = requests.pass(asked, on) => ended,
                    ended = answers.pass(answered, back) => ended,
                }
            });
        }
    });
    task
}

/// Makes all new connections of a lane to `member` lead to `address`, and ends the present ones.
fn reroute(cluster: &Cluster, member: usize, lane: Lane, address: SocketAddr) {
    for from in cluster.ids() {
        cluster.net.reroute(from, cluster.members[member].id, lane, address);
    }
    cluster.isolate(member, true);
    cluster.isolate(member, false);
}

/// Isolates the leader, and returns the next one.
async fn next_leader(cluster: &Cluster) -> usize {
    let old = cluster.leader().await;
    cluster.isolate(old, true);
    cluster.leader_among(&[(old + 1) % 3, (old + 2) % 3]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn several_entries_are_on_their_way_to_a_far_majority() {
    let (cluster, mut links) = (Cluster::start(3).await, Vec::new());
    let far = Way { delay: Duration::from_millis(20), ..Way::default() };
    cluster.members[0].consensus.propose(put("k", "v")).await.unwrap();
    cluster.converge().await;
    for member in 0..3 {
        for lane in [Lane::Data, Lane::Heartbeat] {
            links.push(link(&cluster, member, lane, &Way::default(), &far).await);
        }
    }
    let leader = cluster.members[next_leader(&cluster).await].consensus.clone();
    let mut writes = JoinSet::new();
    wait_for("three entries at once", || {
        let leader = leader.clone();
        let (last, applied) = (leader.log().last()?.index, leader.machine().applied()?.index);
        writes.spawn(async move { leader.propose(put("k", "v")).await });
        // A new leader's first entry does not pass the proposer.
        (last >= applied + 3).then_some(())
    })
    .await;
    let written = writes.join_all().await.into_iter().map(Result::unwrap).count() as i64;
    (0..3).for_each(|member| cluster.isolate(member, false));
    assert_eq!(cluster.converge().await, 2 + written);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_renewals_and_votes_do_not_need_the_connection_of_entries() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = &cluster.members[(leader + 1) % 3].consensus;
    follower.grant(Principal::default(), 7, 1_000, None).await.unwrap();
    cluster.members[leader].consensus.propose(put("k", "v")).await.unwrap();
    cluster.converge().await;
    // It takes connections, and never answers.
    let blocked = TcpListener::bind("127.0.0.1:0").await.unwrap();
    (0..3).for_each(|member| reroute(&cluster, member, Lane::Data, blocked.local_addr().unwrap()));

    let read = async { while follower.read_index().await.is_err() {} };
    tokio::time::timeout(PATIENCE, read).await.unwrap();
    assert_eq!(follower.lifetime(LeaseQuestion { id: 7, renew: true }).await.unwrap().granted, 1_000);
    assert_ne!(next_leader(&cluster).await, leader);
    cluster.stop().await;
}

/// openraft would take the second answer for one to the message with the commit, which the first answer has caused.
#[tokio::test(flavor = "multi_thread")]
async fn late_answers_to_an_earlier_write_confirm_no_read() {
    let (cluster, mut links) = (Cluster::start(3).await, Vec::new());
    let (requests, answers) = (Way::default(), [(); 3].map(|()| Way::default()));
    cluster.members[0].consensus.propose(put("k", "first")).await.unwrap();
    for (member, answers) in answers.iter().enumerate() {
        links.push(link(&cluster, member, Lane::Data, &requests, answers).await);
        links.push(link(&cluster, member, Lane::Heartbeat, &requests, &Way::default()).await);
    }
    cluster.members[0].consensus.propose(put("k", "second")).await.unwrap();
    cluster.converge().await;
    let leader = cluster.leader().await;
    let (followers, leader) =
        ([1, 2].map(|next| (leader + next) % 3), cluster.members[leader].consensus.clone());

    for follower in followers {
        answers[follower].is_held.send_replace(true);
    }
    let (writer, before) = (leader.clone(), leader.log().last().unwrap().index);
    let mut write = tokio::spawn(async move { writer.propose(put("k", "third")).await });
    for follower in followers {
        let mut durable = cluster.members[follower].consensus.log().durable();
        // On a busy machine the stream may end first. The read must fail then, too.
        let _ = tokio::time::timeout(limits::ELECTION_MAX, durable.wait_for(|index| *index > before)).await;
    }
    requests.is_held.send_replace(true);

    let mut read = std::pin::pin!(leader_read_index(leader.raft()));
    assert!(futures::poll!(&mut read).is_pending());
    // openraft has taken the read when it has run this.
    leader.raft().with_raft_state(|_| ()).await.unwrap();
    answers[followers[0]].is_held.send_replace(false);
    let _ = tokio::time::timeout(limits::ELECTION_MAX, &mut write).await;
    answers[followers[1]].is_held.send_replace(false);
    let read = tokio::time::timeout(2 * limits::ELECTION_MAX, read).await;
    assert!(!matches!(read, Ok(Ok(_))), "no peer has heard of the leader since the read began");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_is_lost_on_its_way_to_a_leader_that_stays_fails_before_its_deadline() {
    let (mut setup, requests) = (Setup::default(), Way::default());
    setup.tuning.level_delay = Duration::ZERO;
    let cluster = Cluster::with(3, setup).await;
    let place = cluster.leader().await;
    let link = link(&cluster, place, Lane::Data, &requests, &Way::default()).await;
    let (leader, follower) = (&cluster.members[place], &cluster.members[(place + 1) % 3]);
    wait_for("level 3", || (follower.consensus.level() >= Level::STAMPS).then_some(())).await;
    follower.consensus.propose(put("k", "first")).await.unwrap();

    requests.is_held.send_replace(true);
    let (sent, large) = (follower.metrics.peer_traffic(leader.id.0).sent, "v".repeat(100_000));
    let (writer, request, with_it) = (follower.consensus.clone(), put("k", &large), sent.get() + 100_000);
    let deadline = tokio::time::Instant::now() + 100 * PATIENCE;
    let write = tokio::spawn(async move { writer.propose_until(request, deadline).await });
    wait_for("the write", || (sent.get() >= with_it || write.is_finished()).then_some(())).await;
    cluster.net.reroute(follower.id, leader.id, Lane::Data, leader.address);
    drop(link);

    // On a busy machine another member may lead by now, and gets the write.
    let written = tokio::time::timeout(PATIENCE, write).await.expect("an answer").unwrap();
    assert!(matches!(written, Err(Error::OutcomeUnknown(_)) | Ok(_)), "{written:?}");
    assert_eq!(cluster.converge().await, 2 + i64::from(written.is_ok()));
    cluster.stop().await;
}
