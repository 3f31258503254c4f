//! The age of waiting jobs, postponements, and the retention of failed jobs.

use std::time::Duration;

use tokio::time::Instant;

use super::{TTL, push};
use crate::client::Kv;
use crate::client::toolkit::Queue;
use crate::stories::Cluster;
use crate::world::{MOMENT, advance, apply, assert_took, story};

const SECOND: Duration = Duration::from_secs(1);

#[apply(story!)]
async fn the_age_is_that_of_the_job_that_has_been_due_longest() {
    let cluster = Cluster::start(1).await;
    let queue = Queue::<u32>::new(cluster.client(), "q", TTL);
    let age = async || queue.counts().await.unwrap().oldest_waiting.map(|age| (age + SECOND / 2).as_secs());
    let id = queue.push(&0).await.unwrap();
    advance(5 * SECOND).await;
    queue.claim().await.unwrap().fail().await.unwrap();
    assert_eq!(age().await, Some(5), "a job that returns to its place keeps its age");

    queue.claim().await.unwrap().postpone(3 * SECOND).await.unwrap();
    let begin = Instant::now();
    assert_eq!(age().await, None);
    let job = queue.claim().await.unwrap();
    assert_took(begin, (3 * SECOND).saturating_sub(MOMENT)..=3 * SECOND + 3 * MOMENT);
    job.set_aside().await.unwrap();

    queue.push_after(&1, 2 * SECOND).await.unwrap();
    advance(4 * SECOND).await;
    queue.push(&2).await.unwrap();
    assert_eq!(age().await, Some(2));
    advance(5 * SECOND).await;
    queue.retry_failed(&id).await.unwrap();
    assert_eq!(age().await, Some(7));
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn an_idle_worker_deletes_the_failed_jobs_that_are_dated_and_old() {
    let (cluster, retention) = (Cluster::start(1).await, 200 * SECOND);
    let (store, keys) = (cluster.client(), cluster.client().keyspace(".setstone/queues/q/"));
    let queue = Queue::<u32>::new(store.clone(), "q", retention).with_failed_retention(retention);
    let undated = format!("{:032x}", 1);
    keys.put(format!("failed/{undated}-1"), "0").await.unwrap();
    keys.put(format!("jobs/{undated}"), "0").await.unwrap();
    // The job that was pushed first fails last. The others need more than one step.
    push(&store, 301).await;
    let young = queue.claim().await.unwrap();
    let begin = Instant::now();
    for _ in 0..300 {
        queue.claim().await.unwrap().set_aside().await.unwrap();
    }
    let idle = queue.clone();
    let worker = tokio::spawn(async move { idle.claim().await });
    advance(retention.saturating_sub(SECOND + begin.elapsed())).await;
    let id = young.id();
    young.set_aside().await.unwrap();
    assert_eq!(queue.counts().await.unwrap().failed, 302);

    advance(retention / 2).await;
    let left: Vec<_> = queue.failed(None, 9).await.unwrap().into_iter().map(|job| job.id).collect();
    assert_eq!((left, keys.get_prefix("jobs/").await.unwrap().len()), (vec![undated, id], 2));
    worker.abort();
    cluster.shutdown().await;
}
