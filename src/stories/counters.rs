//! Many callers that change one key through one client.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use tokio::time::Instant;

use super::Cluster;
use crate::client::{Client, Kv};
use crate::error::{Error, ErrorKind};
use crate::limits::{CALLER_RETRY_MAX, CALLER_TIMEOUT};
use crate::world::{MOMENT, advance, apply, assert_took, story};

const WINDOW: Duration = Duration::from_mins(10);

#[apply(story!)]
async fn a_flood_of_steps_shares_its_commits_and_each_gets_its_own_sum() {
    let cluster = Cluster::start(3).await;
    let stores = [cluster.client().keyspace("a/"), cluster.node(1).client().keyspace("a/")];
    let begin = Instant::now();
    let steps = stores.iter().cycle().take(3_000).map(|store| store.increment_with_ttl("calls", 1, WINDOW));
    assert_eq!(BTreeSet::from_iter(try_join_all(steps).await.unwrap()), (1..=3_000).collect());
    assert_took(begin, Duration::ZERO..=Duration::from_secs(1));
    let pair = stores[0].get("calls").await.unwrap().unwrap();
    assert_eq!(pair.version, 2, "one commit for each client");
    assert_eq!(Client::leases(&stores[0]).await.unwrap().value, [pair.lease]);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_step_fails_or_is_cancelled_alone() {
    let cluster = Cluster::start(1).await;
    let store = cluster.client();
    let (mut first, mut unpolled) = (store.increment("n", 100), store.increment("n", 1));
    assert!(futures::poll!(&mut first).is_pending() && futures::poll!(&mut unpolled).is_pending());
    drop(first);
    let (overflow, noted) = tokio::join!(
        store.increment("n", i64::MAX),
        store.with_revision(async |store| store.increment("n", 2).await)
    );
    let pair = Kv::get(&store, "n").await.unwrap().unwrap();
    assert_eq!(overflow.unwrap_err().kind(), ErrorKind::Invalid);
    assert_eq!((unpolled.await, noted, pair.version), (Ok(1), Ok((3, pair.mod_revision)), 1));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn steps_with_another_fence_or_window_share_no_commit() {
    let cluster = Cluster::start(1).await;
    let store = cluster.client();
    let lost = store.singleton("job", WINDOW, |fence| async { Ok(fence) }).await.unwrap();
    for (key, fenced_first) in [("a", true), ("b", false)] {
        let mut steps = [lost.store().increment(key, 10), store.increment(key, 1)];
        steps.rotate_left(usize::from(!fenced_first));
        let mut sums = join_all(steps).await;
        sums.rotate_left(usize::from(!fenced_first));
        assert_eq!(sums, [Err(Error::Fenced), Ok(1)]);
    }
    tokio::try_join!(store.increment("c", 1), store.increment_with_ttl("c", 1, WINDOW)).unwrap();
    assert_ne!(Kv::get(&store, "c").await.unwrap().unwrap().lease, 0);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn every_change_of_a_hot_key_ends_within_the_timeout() {
    let cluster = Cluster::start(1).await;
    let store = cluster.client();
    cluster.client_link(cluster.address(0), |link| link.requests.delay = Duration::from_millis(100));
    let update = |_| store.typed().update("update", |old: Option<usize>| Some(old.unwrap_or(0) + 1));
    let transact = |_| store.transact(|tx| async move { tx.increment("transact", 1).await });
    let begin = Instant::now();
    let (updates, transactions) =
        tokio::join!(join_all((0..80).map(update)), join_all((0..80).map(transact)));
    assert_took(begin, Duration::ZERO..=CALLER_TIMEOUT);
    let errors = |key| match key {
        "update" => updates.iter().filter_map(|result| result.clone().err()).collect::<Vec<_>>(),
        _ => transactions.iter().filter_map(|result| result.clone().err()).collect(),
    };
    for key in ["update", "transact"] {
        assert!(!errors(key).is_empty() && errors(key).iter().all(|error| *error == Error::TimedOut));
        assert_eq!(store.typed().get(key).await, Ok(Some(80 - errors(key).len())));
    }
    cluster.shutdown().await;
}

#[apply(story!)]
async fn steps_without_a_quorum_fail_within_the_timeout_and_count_nothing() {
    let cluster = Cluster::start(3).await;
    let store = cluster.node(0).client();
    cluster.partition(0);
    let steps = (0..20).map(async |second| {
        advance(Duration::from_secs(second)).await;
        let begin = Instant::now();
        assert!(store.increment("n", 1).await.unwrap_err().is_retryable());
        assert_took(begin, Duration::ZERO..=CALLER_TIMEOUT + CALLER_RETRY_MAX + MOMENT);
    });
    join_all(steps).await;
    cluster.rejoin(0);
    cluster.serves(0).await;
    assert_eq!(store.increment("n", 1).await, Ok(1));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn windows_that_end_in_the_same_second_share_a_commit() {
    let cluster = Cluster::start(1).await;
    let store = cluster.client();
    let steps = (0..100)
        .map(|late| store.increment_with_ttl("n", 1, WINDOW.saturating_sub(Duration::from_millis(late))));
    assert_eq!(BTreeSet::from_iter(try_join_all(steps).await.unwrap()), (1..=100).collect());
    assert_eq!(Kv::get(&store, "n").await.unwrap().unwrap().version, 1);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_step_outlasts_the_timeout_of_the_step_that_it_has_joined() {
    let cluster = Cluster::start(1).await;
    let store = cluster.client();
    assert_eq!(store.increment("n", 1).await, Ok(1));
    let delay = |delay| cluster.client_link(cluster.address(0), |link| link.requests.delay = delay);
    delay(CALLER_TIMEOUT + Duration::from_secs(1));
    let (first, late) = tokio::join!(store.increment("n", 10), async {
        advance(CALLER_TIMEOUT.saturating_sub(Duration::from_secs(1))).await;
        delay(Duration::ZERO);
        store.increment("n", 1).await
    });
    assert_eq!((first.unwrap_err().kind(), late), (ErrorKind::Unavailable, Ok(2)));
    cluster.shutdown().await;
}
