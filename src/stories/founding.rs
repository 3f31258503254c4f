//! A founder that takes part in consensus, and has no entry on its disk yet.

use std::time::Duration;

use tokio::time::Instant;

use super::Cluster;
use crate::identity::NodeId;
use crate::limits;
use crate::world::{MOMENT, PEER_PORTS, Reach, advance, apply, assert_took, soon, story, wait_for};

/// The founder that the first entries do not reach.
const LATE: usize = 2;

fn disk_is(cluster: &Cluster, member: usize, what: &str) -> bool {
    cluster.node(member).health().status["disk"]["is"] == what
}

/// Founds a cluster of three. The peers of [`LATE`] lose their way to it once it has its identity. It still reaches them.
async fn found_without_the_last(cluster: &mut Cluster) {
    for member in 0..3 {
        cluster.launch(member).await;
    }
    // Member 0 takes its identity last.
    let has_identity = || disk_is(cluster, 0, "prepared") || disk_is(cluster, 0, "a member");
    wait_for("the identities", || has_identity().then_some(())).await;
    cluster.links_to(LATE, &PEER_PORTS, |link| link.reach = Reach::Refused);
    cluster.serves(0).await;
    cluster.serves(1).await;
    // The late founder starts consensus when its peers have answered as members.
    advance(limits::RESUME_PATIENCE).await;
    assert!(disk_is(cluster, LATE, "prepared"));
}

#[apply(story!)]
async fn a_founder_that_is_removed_before_its_first_entry_gives_up_its_disk() {
    // Only a cluster with etcd's kind of member list removes members on request.
    let mut cluster = Cluster::listed_as_in_etcd(3);
    found_without_the_last(&mut cluster).await;
    cluster.connection(0).remove_member(NodeId::new(LATE as u16, NodeId::FIRST_INCARNATION)).await.unwrap();
    let begin = Instant::now();
    let error = soon(cluster.node(LATE).failed()).await.to_string();
    assert_took(begin, Duration::ZERO..=limits::HELLO_INTERVAL_LEADERLESS + MOMENT);
    assert!(error.contains("the disk is lost") && error.contains("was removed"), "{error}");
    cluster.shutdown().await;
}

/// Peers that see a member give up founding. If a power loss then took its log, they would wait for ever.
#[apply(story!)]
async fn a_founder_calls_itself_a_member_only_when_its_log_is_durable() {
    let mut cluster = Cluster::new(3);
    found_without_the_last(&mut cluster).await;
    cluster.stall_log(LATE);
    cluster.links_to(LATE, &PEER_PORTS, |link| link.reach = Reach::Open);
    // The leader's vote arrives meanwhile, and waits in memory.
    advance(limits::PEER_REDIAL_MAX + limits::ELECTION_MAX).await;
    assert!(disk_is(&cluster, LATE, "prepared"));
    cluster.resume_disks();
    advance(MOMENT).await;
    assert!(disk_is(&cluster, LATE, "a member"));
    cluster.serves(LATE).await;
    cluster.shutdown().await;
}
