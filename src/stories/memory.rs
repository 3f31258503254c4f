//! History yields to memory, and a member says when its memory gets short.

mod history_bound;
mod long_lists;

use futures::future::try_join_all;

use super::Cluster;
use crate::client::{Client as _, Compact, Kv};
use crate::limits;
use crate::problems::Code;
use crate::world::{MOMENT, advance, apply, story};

/// Starts members of which the last has room for about 200 keys.
async fn start(size: u16, compacts: bool) -> Cluster {
    let mut cluster = Cluster::new(size);
    cluster.configs.iter_mut().for_each(|config| config.internal.compact_near_quota = compacts);
    cluster.configs.last_mut().unwrap().internal.machine_memory = Some(640 << 10);
    cluster.start_all().await;
    cluster
}

/// Creates ten long keys in each round, and `deletes` them again.
async fn create(cluster: &Cluster, rounds: std::ops::Range<usize>, deletes: bool) {
    let store = cluster.node(0).client();
    for round in rounds {
        try_join_all((0..10).map(|key| Kv::put(&store, format!("job/{round}/{key:01000}"), "")))
            .await
            .unwrap();
        if deletes {
            Kv::delete_prefix(&store, format!("job/{round}/")).await.unwrap();
        }
        advance(MOMENT).await;
    }
}

/// Returns whether the last member has compacted, and whether it reports the problem.
fn compacted_and_short(cluster: &Cluster) -> (bool, bool) {
    let status = cluster.status(cluster.configs.len() - 1);
    (status.consensus.compacted_revision > 0, status.problems.iter().any(|one| Code::MemoryShort.is(one)))
}

#[apply(story!)]
#[ignore = "slow"]
async fn short_lived_keys_never_fill_the_smallest_member() {
    for size in [1, 3] {
        let cluster = start(size, true).await;
        create(&cluster, 0..14, true).await;
        assert_eq!(compacted_and_short(&cluster), (false, false), "the history fits");
        create(&cluster, 14..20, true).await;
        for round in 20..50 {
            create(&cluster, round..round + 1, true).await;
            assert_eq!(compacted_and_short(&cluster), (true, false), "round {round}");
        }
        cluster.shutdown().await;
    }
}

#[apply(story!)]
async fn live_keys_that_fill_the_memory_are_reported_and_cost_no_history() {
    let cluster = start(1, true).await;
    create(&cluster, 0..3, true).await;
    create(&cluster, 3..30, false).await;
    assert_eq!(compacted_and_short(&cluster), (false, true));
    Kv::delete_prefix(&cluster.client(), "job/").await.unwrap();
    advance(MOMENT).await;
    Kv::put(&cluster.client(), "k", "v").await.unwrap();
    advance(2 * limits::MEMORY_SURVEY_PAUSE).await;
    assert_eq!(compacted_and_short(&cluster), (true, false));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn leases_that_fill_the_memory_are_reported() {
    let cluster = start(1, true).await;
    let store = cluster.node(0).client();
    for _ in 0..15 {
        try_join_all((0..100).map(|_| store.grant(0, 600))).await.unwrap();
    }
    assert_eq!(compacted_and_short(&cluster), (false, true));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn without_the_setting_the_problem_lasts_until_a_compaction() {
    let cluster = start(1, false).await;
    create(&cluster, 0..25, true).await;
    assert_eq!(compacted_and_short(&cluster), (false, true));
    let revision = Kv::put(&cluster.client(), "k", "v").await.unwrap();
    cluster.client().compact(Compact { revision, physical: true }).await.unwrap();
    assert_eq!(compacted_and_short(&cluster), (true, false));
    cluster.shutdown().await;
}
