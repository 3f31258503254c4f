//! A member whose disk hangs or is slow, or that has lost its peers, lets its clients go.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use harness::waiting::until;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use super::Cluster;
use crate::client::{Client, Kv};
use crate::env::Network as _;
use crate::limits;
use crate::proto::etcdserverpb as pb;
use crate::proto::etcdserverpb::lease_client::LeaseClient;
use crate::proto::etcdserverpb::maintenance_client::MaintenanceClient;
use crate::world::{MOMENT, advance, apply, assert_took, soon, story};

/// Opens a stream that renews a lease once, and stays open.
async fn keep_alive(
    channel: Channel,
    id: i64,
    has_leader: &str,
) -> Result<Streaming<pb::LeaseKeepAliveResponse>, Status> {
    let mut request =
        tonic::Request::new(stream::iter([pb::LeaseKeepAliveRequest { id }]).chain(stream::pending()));
    request.metadata_mut().insert("hasleader", has_leader.parse().unwrap());
    let mut answers = LeaseClient::new(channel).lease_keep_alive(request).await?.into_inner();
    assert!(answers.message().await?.unwrap().ttl > 0);
    Ok(answers)
}

#[apply(story!)]
async fn a_leader_whose_disk_hangs_hands_over_and_lets_its_clients_go_until_it_is_well() {
    let cluster = Cluster::start(3).await;
    let sick = cluster.leader().await;
    let sound = cluster.node((sick + 1) % 3).client();
    let lease = sound.grant(0, 600).await.unwrap().value.id;
    let mut renewals = keep_alive(cluster.channel(sick), lease, "false").await.unwrap();
    cluster.stall_disk(sick);
    Kv::put(&sound, "k", "beside").await.unwrap();
    assert_eq!(soon(renewals.message()).await.unwrap_err().code(), Code::Unavailable);
    let next = cluster.leader_among(&cluster.others(sick)).await;
    keep_alive(cluster.channel(next), lease, "true").await.unwrap();

    let report = cluster.node(sick).health();
    assert!(report.live && !report.ready && !report.serving && report.status["disk"]["sick"].is_string());
    assert!(cluster.node(sick).metrics().encode().contains("setstone_disk_sick 1"));
    let mut waits_for_settings = cluster.outside.connect(cluster.address(sick)).await.unwrap();
    waits_for_settings.write_all(&harness::frames::greeting()).await.unwrap();
    assert!(waits_for_settings.read_u8().await.is_err(), "a gRPC client finds no usable connection");
    let put = async || Kv::put(&cluster.connection(sick), "k", "").await;
    assert!(put().await.is_err());
    assert_eq!(Kv::get(&sound, "k").await.unwrap().unwrap().value, "beside", "it relays nothing");
    let status =
        async || MaintenanceClient::new(cluster.channel(sick)).status(pb::StatusRequest {}).await.ok();
    assert!(until("its status", status).await.into_inner().errors.iter().any(|error| error.contains("disk")));

    cluster.resume_disks();
    cluster.serves(sick).await;
    put().await.unwrap();
    cluster.shutdown().await;
}

#[apply(story!)]
async fn keep_alives_that_require_a_leader_leave_a_member_without_one() {
    let cluster = Cluster::start(3).await;
    let lease = cluster.client().grant(0, 600).await.unwrap().value.id;
    let mut renewals = keep_alive(cluster.channel(0), lease, "true").await.unwrap();
    cluster.partition(0);
    assert_eq!(soon(renewals.message()).await.unwrap_err().message(), "etcdserver: no leader");
    cluster.shutdown().await;
}

fn is_sick(cluster: &Cluster) -> bool {
    cluster.node(0).health().status["disk"]["sick"].is_string()
}

/// Starts three members, and waits until the first has found its disk slow.
async fn with_slow_disk(serve_when_slow: bool) -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.configs[0].internal.serve_when_slow = serve_when_slow;
    cluster.world.hosts[0].tasks.flush = 2 * limits::SLOW_SYNC.as_millis() as u64;
    for member in 0..3 {
        cluster.launch(member).await;
    }
    cluster.serves(1).await;
    until("the disk is found slow", async || {
        // Each write is another measurement.
        Kv::put(&cluster.node(1).client(), "k", "v").await.unwrap();
        is_sick(&cluster).then_some(())
    })
    .await;
    cluster
}

#[apply(story!)]
async fn a_slow_member_returns_if_the_disk_of_a_peer_hangs_but_not_for_a_late_write() {
    let cluster = with_slow_disk(false).await;
    let leader = cluster.leader_among(&[1, 2]).await;
    let stall_follower = async || {
        cluster.stall_disk(3 - leader);
        Kv::put(&cluster.node(leader).client(), "k", "late").await.unwrap();
    };
    advance(limits::ELECTION_MAX).await;
    stall_follower().await;
    cluster.resume_disks();
    for _ in 0..40 {
        advance(limits::HEARTBEAT).await;
        assert!(is_sick(&cluster));
    }
    stall_follower().await;
    advance(3 * limits::ELECTION_MAX / 2).await;
    assert!(!is_sick(&cluster));
    cluster.resume_disks();
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_slow_member_keeps_its_clients_only_with_the_setting() {
    for serve_when_slow in [true, false] {
        let cluster = with_slow_disk(serve_when_slow).await;
        if serve_when_slow {
            cluster.serves(0).await;
        }
        assert_eq!((is_sick(&cluster), cluster.node(0).health().serving), (true, serve_when_slow));
        cluster.shutdown().await;
    }
}

#[apply(story!)]
async fn a_stop_does_not_wait_for_a_disk_that_is_stuck() {
    let grace = Duration::from_secs(2);
    let mut cluster = Cluster::with(1, |config| config.grace_period = grace).await;
    Kv::put(&cluster.node(0).client(), "k", "acknowledged").await.unwrap();
    cluster.stall_disk(0);
    let begin = Instant::now();
    cluster.stop(0).await;
    assert_took(begin, grace..=grace + 2 * limits::STOP_STEP);
    // Once the disk works again, the unfinished writes end and release the directory.
    cluster.resume_disks();
    advance(MOMENT).await;
    cluster.start_again(0).await;
    assert_eq!(Kv::get(&cluster.node(0).client(), "k").await.unwrap().unwrap().value, "acknowledged");
    cluster.shutdown().await;
}
