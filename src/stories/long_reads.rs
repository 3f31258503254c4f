//! What long reads cost.

use super::Cluster;
use crate::client::{Client as _, Txn, TxnOp, txn};
use crate::limits::{Threshold, Thresholds};
use crate::proto::etcdserverpb::RangeRequest;
use crate::proto::etcdserverpb::kv_client::KvClient;
use crate::proto::etcdserverpb::range_request::SortTarget;
use crate::world::{apply, story};

const KEYS: u64 = 12_000;

/// Starts a member with more pages than its cache holds.
async fn with_scattered_keys() -> Cluster {
    let mut cluster = Cluster::with(1, |config| config.tuning.engine_cache_bytes = 64 << 10).await;
    for first in (0..KEYS).step_by(120) {
        // Neighbours by name are far apart in the history.
        let put = |number| TxnOp::Put(txn::put(format!("k/{:05}", number * 7_919 % KEYS), "v".repeat(80)));
        let success = (first..first + 120).map(put).collect();
        cluster.node(0).client().txn(Txn { success, ..Txn::default() }).await.unwrap();
    }
    // Empties the engine's buffer.
    cluster.stop(0).await;
    cluster.start_again(0).await;
    cluster
}

fn all_keys() -> RangeRequest {
    RangeRequest { key: "k/".into(), range_end: "k0".into(), ..RangeRequest::default() }
}

#[apply(story!)]
async fn a_list_that_is_read_twice_reads_far_fewer_pages_than_it_has_keys() {
    let mut thresholds = Thresholds::REAL;
    thresholds.set(Threshold::KeptAnswerBytes, 0);
    let _entered = thresholds.enter();
    let cluster = with_scattered_keys().await;
    for target in [SortTarget::Key, SortTarget::Version] {
        let before = cluster.hosts[0].files.reads();
        let request = RangeRequest { sort_target: target.into(), ..all_keys() };
        let pairs = KvClient::new(cluster.channel(0)).range(request).await.unwrap().into_inner().kvs;
        let reads = cluster.hosts[0].files.reads() - before;
        assert!(pairs.len() as u64 == KEYS && pairs.is_sorted_by_key(|pair| &pair.key));
        assert!((1..KEYS / 8).contains(&reads), "{reads} reads for {target:?}");
    }
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_stream_beyond_the_cache_reads_far_fewer_pages_than_it_has_keys() {
    let cluster = with_scattered_keys().await;
    let before = cluster.hosts[0].files.reads();
    let mut parts = KvClient::new(cluster.channel(0)).range_stream(all_keys()).await.unwrap().into_inner();
    let mut pairs = 0;
    while let Some(part) = parts.message().await.unwrap() {
        pairs += part.range_response.unwrap().kvs.len() as u64;
    }
    let reads = cluster.hosts[0].files.reads() - before;
    assert!(pairs == KEYS && (1..KEYS / 8).contains(&reads), "{reads} reads for {pairs} pairs");
    cluster.shutdown().await;
}
