//! Copies of the volumes that start elsewhere with the settings of their originals.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::Instant;

use super::Cluster;
use crate::client::Kv;
use crate::config;
use crate::env::{Env, Lookup, Names};
use crate::identity::PodFacts;
use crate::limits;
use crate::node::Node;
use crate::world::{MOMENT, PEER_PORTS, Reach, advance, apply, assert_took, story, wait_for};

const SIZE: usize = 3;
const PORT: u16 = PEER_PORTS[0];
const SECOND: Duration = Duration::from_secs(1);

/// Starts the first half of six members as a cluster. The second half gets their settings.
async fn originals(mut cluster: Cluster) -> Cluster {
    for member in 0..SIZE {
        match &mut cluster.configs[member].cluster {
            config::Cluster::Initial(initial) => initial.members.truncate(SIZE),
            config::Cluster::Fixed { peers, .. } => peers.truncate(SIZE),
            other => panic!("{other:?} has no list of peers"),
        }
        cluster.configs[SIZE + member].cluster = cluster.configs[member].cluster.clone();
        cluster.configs[SIZE + member].name = cluster.configs[member].name.clone();
        cluster.launch(member).await;
    }
    for member in 0..SIZE {
        cluster.serves(member).await;
    }
    advance(2 * SECOND).await;
    cluster
}

/// Starts a copy of a running member's volume on another host. Returns that host.
async fn launch_copy(cluster: &mut Cluster, member: usize) -> usize {
    cluster.hosts[SIZE + member].files.replace(&cluster.hosts[member].files);
    cluster.launch(SIZE + member).await;
    SIZE + member
}

/// Returns the number of connections from a host to the peers of `member`.
fn greetings(cluster: &Cluster, host: usize, member: usize) -> u64 {
    let peers = (0..SIZE).filter(|peer| *peer != member);
    peers.map(|peer| cluster.link(host, peer, PORT, |link| link.connections)).sum()
}

#[apply(story!)]
async fn copies_wait_beside_their_originals_and_leave_them_unharmed() {
    for kind in [Cluster::listed_as_in_etcd, Cluster::new] {
        let mut cluster = originals(kind(6)).await;
        for member in 0..SIZE {
            launch_copy(&mut cluster, member).await;
        }
        advance(5 * SECOND).await;
        for member in 0..SIZE {
            assert_eq!(greetings(&cluster, SIZE + member, member), 0);
            let status = cluster.status(SIZE + member);
            let why =
                format!("peer address {} with its node id {member}#1", cluster.hosts[member].address(PORT));
            assert!(!status.ready && status.problems[0].text.ends_with(&why), "{:?}", status.problems);
            assert!(status.problems[0].next_step.contains("is a copy"));
            cluster.stop(SIZE + member).await;
        }
        cluster.stop_all().await;
        for member in 0..SIZE {
            cluster.launch(member).await;
        }
        for member in 0..SIZE {
            cluster.serves(member).await;
            assert_eq!(cluster.status(member).disk.node, format!("{member}#1"));
        }
        Kv::put(&cluster.node(0).client(), "k", "v").await.unwrap();
        cluster.shutdown().await;
    }
}

#[apply(story!)]
async fn a_copy_with_a_peer_url_of_its_own_waits_while_its_original_answers_at_the_recorded_one() {
    let mut cluster = originals(Cluster::listed_as_in_etcd(6)).await;
    let moved = cluster.hosts[SIZE].address(PORT).to_string();
    let config::Cluster::Initial(initial) = &mut cluster.configs[SIZE].cluster else { panic!("no list") };
    (initial.own, initial.members[0].1) = (moved.clone(), moved);
    let copy = launch_copy(&mut cluster, 0).await;
    advance(5 * SECOND).await;
    assert_eq!(greetings(&cluster, copy, 0), 0);
    let why = format!("peer address {} with its node id 0#1", cluster.hosts[0].address(PORT));
    let problems = cluster.status(copy).problems;
    assert!(problems[0].text.ends_with(&why), "{problems:?}");
    // Without its original, it is a member that has moved.
    cluster.crash(0).await;
    cluster.serves(copy).await;
    cluster.shutdown().await;
}

/// The names of the pods `setstone-0` to `setstone-2`, and of their service `a`.
#[derive(Debug)]
struct PodNames(Vec<IpAddr>);

impl Names for PodNames {
    fn lookup<'a>(&'a self, fqdn: &'a str) -> BoxFuture<'a, Lookup> {
        let is_named = |pod: &usize| fqdn.starts_with("a.") || fqdn.starts_with(&format!("setstone-{pod}."));
        let addresses: Vec<_> = (0..SIZE).filter(is_named).map(|pod| self.0[pod]).collect();
        Box::pin(std::future::ready(if addresses.is_empty() {
            Lookup::Absent
        } else {
            Lookup::At(addresses)
        }))
    }
}

#[apply(story!)]
async fn the_copy_of_a_pod_waits_if_its_manifest_names_the_namespace_of_the_original() {
    let cluster = Cluster::new(4);
    let names = Arc::new(PodNames(cluster.hosts.iter().map(|host| host.address(PORT).ip()).collect()));
    let start = async |host: usize| {
        let variable = |name: &str| match name {
            "SETSTONE_POD_NAME" => Some(format!("setstone-{}", host % SIZE)),
            "SETSTONE_POD_NAMESPACE" | "SETSTONE_SERVICE_NAME" => Some("a".into()),
            _ => None,
        };
        let set = config::Cluster::StatefulSet { pod: PodFacts::from(variable, "").unwrap(), expected: 3 };
        let config = config::Config { cluster: set, ..cluster.configs[host].clone() };
        let env = Env { names: names.clone(), ..cluster.hosts[host].env() };
        Box::pin(Node::start_as_pod(config, env, None)).await.unwrap()
    };
    let originals = [start(0).await, start(1).await, start(2).await];
    wait_for("the originals", || originals.iter().all(|node| node.health().serving).then_some(())).await;
    advance(2 * SECOND).await;
    cluster.hosts[SIZE].files.replace(&cluster.hosts[0].files);
    let copy = start(SIZE).await;
    advance(5 * SECOND).await;
    assert_eq!(greetings(&cluster, SIZE, 0), 0);
    assert!(originals[0].health().serving && !copy.health().ready);
    copy.shutdown().await;
    futures::future::join_all(originals.iter().map(Node::shutdown)).await;
}

#[apply(story!)]
async fn a_successor_outwaits_a_short_break_and_starts_once_the_old_process_has_ended() {
    let mut cluster = originals(Cluster::listed_as_in_etcd(6)).await;
    let successor = launch_copy(&mut cluster, 2).await;
    advance(SECOND).await;
    cluster.set_peer_reach(successor, 2, Reach::Refused);
    advance(SECOND / 2).await;
    cluster.set_peer_reach(successor, 2, Reach::Open);
    advance(2 * SECOND).await;
    assert_eq!(greetings(&cluster, successor, 2), 0);
    cluster.crash(2).await;
    let ended = Instant::now();
    wait_for("a greeting", || (greetings(&cluster, successor, 2) > 0).then_some(())).await;
    assert_took(ended, SECOND / 2..=limits::HELLO_INTERVAL + SECOND + MOMENT);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn its_own_answer_does_not_delay_a_member_and_silence_delays_it_by_a_second() {
    let mut cluster = originals(Cluster::listed_as_in_etcd(6)).await;
    for (reach, delay) in [(Reach::Open, Duration::ZERO), (Reach::Silent, SECOND), (Reach::Refused, SECOND)] {
        cluster.stop(0).await;
        cluster.set_peer_reach(0, 0, reach);
        let before = greetings(&cluster, 0, 0);
        cluster.launch(0).await;
        let launched = Instant::now();
        wait_for("a greeting", || (greetings(&cluster, 0, 0) > before).then_some(())).await;
        assert_took(launched, delay..=delay + MOMENT);
        cluster.serves(0).await;
    }
    cluster.shutdown().await;
}

#[apply(story!)]
async fn the_copy_of_a_member_without_peers_starts_beside_it() {
    let mut cluster = Cluster::listed_as_in_etcd(2);
    let config::Cluster::Initial(initial) = &mut cluster.configs[0].cluster else { panic!("no list") };
    initial.members.truncate(1);
    cluster.configs[1].cluster = cluster.configs[0].cluster.clone();
    cluster.start_again(0).await;
    cluster.hosts[1].files.replace(&cluster.hosts[0].files);
    cluster.start_again(1).await;
    assert_eq!(cluster.link(1, 0, PORT, |link| link.connections), 0);
    cluster.shutdown().await;
}
