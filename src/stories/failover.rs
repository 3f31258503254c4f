//! The calls of clients while the leader crashes.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use super::Cluster;
use crate::client::Kv;
use crate::limits;
use crate::world::{advance, apply, assert_took, story};

#[apply(story!)]
async fn a_crash_of_the_leader_delays_no_write_by_a_heartbeat_interval() {
    let mut cluster = Cluster::start(3).await;
    for _ in 0..3 {
        advance(Duration::from_secs(3)).await;
        let old = cluster.leader().await;
        let clients: Vec<_> =
            cluster.others(old).into_iter().map(|member| cluster.connection(member)).collect();
        let write = async |client| {
            for _ in 0..10 {
                let begin = Instant::now();
                Kv::put(client, "k", "v").await.unwrap();
                assert_took(begin, Duration::ZERO..=limits::HEARTBEAT);
            }
        };
        tokio::join!(join_all(clients.iter().map(write)), async {
            advance(Duration::from_millis(30)).await;
            cluster.crash(old).await;
        });
        cluster.start_again(old).await;
    }
    cluster.shutdown().await;
}
