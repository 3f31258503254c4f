//! The clients of a member that an operator removes.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use super::Cluster;
use super::connections::member_id;
use crate::client::Kv;
use crate::limits;
use crate::proto::etcdserverpb::cluster_client::ClusterClient;
use crate::proto::etcdserverpb::maintenance_client::MaintenanceClient;
use crate::proto::etcdserverpb::{MemberAddRequest, MemberRemoveRequest, MoveLeaderRequest};
use crate::world::{PEER_PORTS, advance, apply, assert_took, story};

const SECOND: Duration = Duration::from_secs(1);

/// Adds a member that never starts, and returns its id.
pub(super) async fn add_absent(cluster: &Cluster) -> u64 {
    let request = MemberAddRequest { peer_ur_ls: vec!["http://10.9.9.9:2380".into()], is_learner: false };
    let added = ClusterClient::new(cluster.channel(0)).member_add(request).await;
    added.unwrap().into_inner().member.unwrap().id
}

/// Returns the number of members that are left.
pub(super) async fn remove(cluster: &Cluster, id: u64, through: usize) -> Result<usize, tonic::Status> {
    let answer =
        ClusterClient::new(cluster.channel(through)).member_remove(MemberRemoveRequest { id }).await?;
    Ok(answer.into_inner().members.len())
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn a_removed_member_first_answers_every_write_that_it_has_accepted() {
    // Counted from the leader.
    for (leaving, through) in [(1, 0), (1, 1), (0, 0), (0, 1)] {
        let cluster = Cluster::with(3, |config| config.drain_delay = 10 * SECOND).await;
        let leader = cluster.leader().await;
        let (leaving, through) = ((leader + leaving) % 3, (leader + through) % 3);
        let (id, begin) = (member_id(&cluster, leaving).await, Instant::now());
        let write = async |_| {
            let client = cluster.connection(leaving);
            advance(2 * SECOND).await;
            assert!(!cluster.node(leaving).health().ready);
            Kv::put(&client, "k", "v").await.unwrap();
            loop {
                if let Err(error) = Kv::put(&client, "k", "v").await {
                    break assert!(!error.is_outcome_unknown(), "{error}");
                }
            }
        };
        let (_, left) = tokio::join!(join_all((0..3).map(write)), remove(&cluster, id, through));
        assert_eq!(left.unwrap(), 2);
        assert_took(begin, limits::DEPARTURE_DELAY..=5 * SECOND);
        cluster.shutdown().await;
    }
}

#[apply(story!)]
async fn a_new_leader_drains_a_member_that_has_not_answered_it_yet() {
    let cluster = Cluster::start(3).await;
    let old = cluster.leader().await;
    let (new, distant) = ((old + 1) % 3, (old + 2) % 3);
    let (target_id, id) = (member_id(&cluster, new).await, member_id(&cluster, distant).await);
    cluster.link(new, distant, PEER_PORTS[0], |link| link.requests.delay = SECOND / 4);
    MaintenanceClient::new(cluster.channel(old)).move_leader(MoveLeaderRequest { target_id }).await.unwrap();
    assert_eq!(remove(&cluster, id, new).await.unwrap(), 2);
    assert!(cluster.outside.env().network.connect(cluster.address(distant)).await.is_err());
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_removal_completes_if_its_caller_gives_up_during_the_drain() {
    let cluster = Cluster::with(3, |config| config.drain_delay = 3 * SECOND).await;
    let leader = cluster.leader().await;
    let leaving = (leader + 1) % 3;
    let id = member_id(&cluster, leaving).await;
    tokio::time::timeout(SECOND, remove(&cluster, id, leader)).await.unwrap_err();
    let ended = cluster.node(leaving).failed().await;
    assert!(ended.to_string().contains("the disk is lost"), "{ended}");
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_drained_member_that_the_quorum_needs_stays_and_serves_again() {
    let mut cluster = Cluster::with(3, |config| config.drain_delay = 3 * SECOND).await;
    let leader = cluster.leader().await;
    let (leaving, failing) = ((leader + 1) % 3, (leader + 2) % 3);
    let id = member_id(&cluster, leaving).await;
    let (left, ()) = tokio::join!(remove(&cluster, id, leader), async {
        advance(SECOND / 2).await;
        cluster.partition(failing);
    });
    left.unwrap_err();
    Kv::put(&cluster.connection(leader), "k", "v").await.unwrap();
    let ended = cluster.node(leaving).failed().await;
    assert!(ended.to_string().contains("was not completed"), "{ended}");
    cluster.stop(leaving).await;
    cluster.start_again(leaving).await;
    Kv::put(&cluster.connection(leaving), "k", "v").await.unwrap();
    cluster.shutdown().await;
}

/// Adds a learner that never starts. Returns its id, or the text of the refusal.
async fn add_learner(cluster: &Cluster, host: u8, through: usize) -> Result<u64, String> {
    let request =
        MemberAddRequest { peer_ur_ls: vec![format!("http://10.9.9.{host}:2380")], is_learner: true };
    let added = ClusterClient::new(cluster.channel(through)).member_add(request).await;
    added.map(|added| added.into_inner().member.unwrap().id).map_err(|status| status.message().to_owned())
}

#[apply(story!)]
async fn of_two_learners_that_are_added_at_once_one_learns_the_true_reason() {
    let mut cluster = Cluster::listed_as_in_etcd(3);
    cluster.start_all().await;
    for through in 0..3 {
        for (host, reason) in [(2, "too many learner members"), (1, "Peer URLs already exists")] {
            let both = tokio::join!(add_learner(&cluster, 1, through), add_learner(&cluster, host, through));
            let ((Ok(id), Err(refusal)) | (Err(refusal), Ok(id))) = both.clone() else { panic!("{both:?}") };
            assert!(refusal.contains(reason), "{refusal}");
            remove(&cluster, id, through).await.unwrap();
        }
    }
    cluster.shutdown().await;
}

#[apply(story!)]
async fn every_member_reports_the_removal_of_one_that_has_never_started() {
    let mut cluster = Cluster::listed_as_in_etcd(3);
    cluster.start_all().await;
    for through in 0..3 {
        let id = add_absent(&cluster).await;
        assert_eq!(remove(&cluster, id, through).await.unwrap(), 3);
        assert_eq!(remove(&cluster, id, through).await.unwrap_err().code(), tonic::Code::NotFound);
    }
    cluster.shutdown().await;
}
