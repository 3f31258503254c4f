//! The loop that runs the handlers of a queue.

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::TTL;
use crate::client::Kv;
use crate::client::toolkit::Queue;
use crate::error::{Error, ErrorKind};
use crate::stories::Cluster;
use crate::world::{advance, apply, assert_took, story};

const SECOND: Duration = Duration::from_secs(1);

#[apply(story!)]
async fn each_end_of_a_handler_ends_its_job() {
    let cluster = Cluster::start(1).await;
    let queue =
        Queue::<String>::new(cluster.client(), "q", TTL).with_max_attempts(1).with_time_limit(2 * SECOND);
    for name in ["panic", "error", "hang", "ok", "complete", "postpone"] {
        queue.push(&name.into()).await.unwrap();
    }
    let ended = Arc::<Mutex<Vec<String>>>::default();
    let report = ended.clone();
    let workers = queue.work(1, async move |job| {
        let name = job.value().clone();
        match &name[..] {
            "panic" => panic!("a bad job"),
            "error" => drop(name.parse::<u8>()?),
            "hang" => advance(3 * SECOND).await,
            "complete" => {
                job.complete(async |tx| tx.put_json("done", &true)).await?;
                // The time limit no longer applies.
                advance(3 * SECOND).await;
            }
            "postpone" => job.postpone(100 * SECOND).await?,
            _ => {}
        }
        report.lock().push(name);
        Ok(())
    });
    assert_eq!(workers.until(advance(10 * SECOND)).await, Ok(()));
    assert_eq!(*ended.lock(), ["ok", "complete", "postpone"]);
    let reasons: Vec<_> =
        queue.failed(None, 9).await.unwrap().into_iter().filter_map(|job| job.reason).collect();
    assert_eq!(reasons, ["panic: a bad job", "invalid digit found in string", "time limit"]);
    let counts = queue.counts().await.unwrap();
    assert_eq!((counts.delayed, counts.total()), (1, 4));
    assert_eq!(cluster.client().typed().get("done").await, Ok(Some(true)));
    assert_eq!(queue.work(0, async |_| Ok(())).await.unwrap_err().kind(), ErrorKind::Invalid);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_stop_lets_the_running_handlers_finish_and_claims_no_more() {
    let cluster = Cluster::start(1).await;
    let queue = Queue::<u32>::new(cluster.client(), "q", TTL);
    try_join_all([0; 10].iter().map(|job| queue.push(job))).await.unwrap();
    let (begin, handler) = (Instant::now(), async |_| {
        advance(5 * SECOND).await;
        Ok(())
    });
    assert_eq!(queue.work(3, handler).until(advance(6 * SECOND)).await, Ok(()));
    assert_took(begin, 10 * SECOND..=11 * SECOND);
    let counts = queue.counts().await.unwrap();
    assert_eq!((counts.waiting, counts.total()), (4, 4));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_shutdown_waits_for_short_jobs_and_releases_long_ones() {
    let mut cluster = Cluster::start(1).await;
    let queue = Queue::<u32>::new(cluster.node(0).client(), "q", TTL).with_max_attempts(1);
    for seconds in [2, 60, 0] {
        queue.push(&seconds).await.unwrap();
    }
    let workers = tokio::spawn(queue.work(2, async |job| {
        advance(*job.value() * SECOND).await;
        Ok(())
    }));
    advance(SECOND).await;
    cluster.stop(0).await;
    assert_eq!(workers.await.unwrap(), Err(Error::Stopped));
    cluster.start_again(0).await;
    let counts = Queue::<u32>::new(cluster.client(), "q", TTL).counts().await.unwrap();
    assert_eq!((counts.waiting, counts.total()), (2, 2));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_shutdown_also_drains_the_handlers_that_have_completed_their_jobs() {
    let mut cluster = Cluster::start(1).await;
    let store = cluster.node(0).client();
    let queue = Queue::<u32>::new(store.clone(), "q", TTL);
    try_join_all([2, 600].iter().map(|seconds| queue.push(seconds))).await.unwrap();
    let workers = tokio::spawn(queue.work(2, async move |job| {
        job.complete(async |_| Ok(())).await?;
        advance(*job.value() * SECOND).await;
        store.increment("finished", 1).await?;
        Ok(())
    }));
    advance(SECOND).await;
    let begin = Instant::now();
    cluster.stop(0).await;
    assert_eq!(workers.await.unwrap(), Err(Error::Stopped));
    assert_took(begin, 2 * SECOND..=10 * SECOND);
    cluster.start_again(0).await;
    assert_eq!(cluster.client().typed().get("finished").await, Ok(Some(1)));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_handler_goes_on_after_a_failed_completion_and_gives_the_reason() {
    let cluster = Cluster::start(1).await;
    let queue = Queue::<String>::new(cluster.client(), "q", TTL).with_max_attempts(1);
    for name in ["error", "panic", "ignore"] {
        queue.push(&name.into()).await.unwrap();
    }
    let workers = queue.work(1, async |job| {
        let completed = job.complete(async |_| {
            assert!(job.value() != "panic", "a bad body");
            Err::<(), _>(Error::Invalid("no such user".into()))
        });
        assert!(completed.await.is_err());
        advance(SECOND).await;
        if job.value() == "error" { Err("cleaned up".into()) } else { Ok(()) }
    });
    assert_eq!(workers.until(advance(10 * SECOND)).await, Ok(()));
    let reasons: Vec<_> =
        queue.failed(None, 9).await.unwrap().into_iter().filter_map(|job| job.reason).collect();
    assert_eq!(reasons, ["cleaned up", "panic: a bad body", "not completed"]);
    cluster.shutdown().await;
}
