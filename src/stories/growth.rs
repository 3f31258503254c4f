//! A fixed list of peers that grows, in the order of `docs/operating.md`.

use std::time::Duration;

use tokio::time::Instant;

use super::Cluster;
use crate::client::{Client, Kv};
use crate::config;
use crate::limits::LONE_VOTER_PATIENCE;
use crate::world::{advance, apply, assert_took, story};

/// Starts the first of three members with a list that names only itself. Its next start has the whole list.
async fn alone() -> Cluster {
    let mut cluster = Cluster::new(3);
    let whole = cluster.configs[0].cluster.clone();
    let peers = vec![cluster.configs[0].listen_peer.to_string()];
    cluster.configs[0].cluster = config::Cluster::Fixed { ordinal: 0, peers };
    cluster.start_again(0).await;
    cluster.node(0).client().keyspace("").put("k", "v").await.unwrap();
    cluster.configs[0].cluster = whole;
    cluster
}

#[apply(story!)]
async fn one_member_grows_to_three_without_an_outage_if_the_new_ones_start_first() {
    let mut cluster = alone().await;
    cluster.launch(1).await;
    cluster.launch(2).await;
    advance(Duration::from_secs(5)).await;
    let begin = Instant::now();
    cluster.stop(0).await;
    cluster.start_again(0).await;
    cluster.node(0).client().keyspace("").put("later", "v").await.unwrap();
    assert_took(begin, Duration::ZERO..=Duration::from_secs(1));
    for member in 1..3 {
        cluster.serves(member).await;
        assert!(Kv::get(&cluster.node(member).client(), "k").await.unwrap().is_some());
    }
    assert_eq!(Client::members(&cluster.client()).await.unwrap().value.len(), 3);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn the_only_voter_waits_for_new_members_that_are_down_and_its_error_says_so() {
    let mut cluster = alone().await;
    cluster.stop(0).await;
    cluster.launch(0).await;
    let almost = Instant::now() + LONE_VOTER_PATIENCE - Duration::from_secs(1);
    let text = cluster.node(0).ready(almost).await.unwrap_err().to_string();
    assert!(text.contains("ordinals 1, 2") && !text.contains("pod"), "{text}");
    cluster.serves(0).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn the_errors_of_a_member_with_peers_name_no_pod() {
    let mut cluster = Cluster::new(3);
    let assert_no_pod = async |cluster: &Cluster| {
        let ready = cluster.node(0).ready(Instant::now() + Duration::from_secs(3)).await;
        for error in [ready.unwrap_err(), Kv::put(&cluster.node(0).client(), "k", "").await.unwrap_err()] {
            assert!(!error.to_string().contains("pod"), "{error}");
        }
    };
    cluster.launch(0).await;
    assert_no_pod(&cluster).await;
    cluster.stop(0).await;
    cluster.start_all().await;
    cluster.stop(1).await;
    cluster.stop(2).await;
    advance(Duration::from_secs(3)).await;
    assert_no_pod(&cluster).await;
    cluster.stop(0).await;
    cluster.launch(0).await;
    assert_no_pod(&cluster).await;
    cluster.node(0).shutdown().await;
    assert_no_pod(&cluster).await;
    cluster.shutdown().await;
}
