//! Postponements, failures with reasons and writes, and workers of two versions of a program.

use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use harness::waiting::until;
use setstone::Error;
use setstone::client::toolkit::{Queue, Text as _};
use setstone::client::{Keyspace, Kv as _};

use super::queue_failures::{counts, kill_workers, open, running};
use super::queues::{drain, finish};
use crate::stores::Observed;
use crate::{alone, kinds_of_stores, soon};

const LONG: Duration = Duration::from_mins(10);

pub async fn all_work_on(store: &Keyspace) {
    a_postponement_is_no_failure_and_the_last_attempt_is_known(&store.keyspace("postpone/")).await;
    a_failure_commits_its_writes_and_keeps_its_reason(&store.keyspace("writes/")).await;
    a_failure_without_its_claim_writes_nothing(&store.keyspace("fenced/")).await;
    a_failure_that_no_caller_reports_has_a_reason(&store.keyspace("reasons/")).await;
    a_job_of_a_new_type_does_not_return_to_old_workers(&store.keyspace("versions/")).await;
}

#[tokio::test]
async fn they_work_embedded_and_remote() {
    for (_node, store) in kinds_of_stores().await {
        soon("the endings", Box::pin(all_work_on(&store))).await;
    }
}

async fn reasons(queue: &Queue<u32>) -> Vec<String> {
    queue
        .failed(None, 100)
        .await
        .unwrap()
        .into_iter()
        .map(|job| job.reason.unwrap_or("none".into()))
        .collect()
}

async fn a_postponement_is_no_failure_and_the_last_attempt_is_known(store: &Keyspace) {
    let queue = open(store).with_max_attempts(2);
    queue.push(&7).await.unwrap();
    for is_last in [false, true] {
        for _ in 0..3 {
            let job = queue.claim().await.unwrap();
            assert_eq!(job.is_last_attempt(), is_last);
            job.postpone(Duration::ZERO).await.unwrap();
            assert_eq!(counts(&queue).await[3], 0);
        }
        queue.claim().await.unwrap().fail().await.unwrap();
    }
    assert_eq!(queue.failed(None, 1).await.unwrap()[0].attempts, 8);
    let unlimited = running(&open(store), 8).await;
    assert!(!unlimited.is_last_attempt());
    unlimited.postpone(LONG).await.unwrap();
    assert_eq!(counts(&queue).await, [0, 1, 0, 1, 0]);
}

async fn a_failure_commits_its_writes_and_keeps_its_reason(store: &Keyspace) {
    let (queue, began) = (&open(store).with_max_attempts(3), SystemTime::now());
    // Both the failed job and the pushed one lower the head of their line.
    let first = running(queue, 0).await;
    let failed = first.fail_with("first", |tx| async move {
        queue.push_in(&tx, &1).await?;
        tx.increment("failures", 1).await
    });
    assert_eq!(failed.await, Ok(1));
    assert_eq!(first.complete(|_| async { Ok(()) }).await, Err(Error::Fenced));
    let second = queue.claim().await.unwrap();
    let retried = second.retry_after_with(Duration::ZERO, "second", |tx| async move {
        queue.push_in_after(&tx, &2, LONG).await?;
        tx.increment("failures", 1).await
    });
    assert_eq!((retried.await, *second.value()), (Ok(2), 0));
    for _ in 0..2 {
        let job = queue.claim().await.unwrap();
        if job.is_last_attempt() {
            job.fail_with("HTTP 500 at /a/b", |tx| async move { tx.increment("failures", 1).await })
                .await
                .unwrap();
        } else {
            job.set_aside_with("€".repeat(999), |tx| async move { tx.increment("failures", 1).await })
                .await
                .unwrap();
        }
    }
    let broken = running(queue, 3).await;
    let ended = broken.set_aside_with("gone", |tx| async move {
        tx.increment("failures", 1).await.and(Err::<(), _>(Error::TimedOut))
    });
    assert_eq!(ended.await, Err(Error::TimedOut));

    assert_eq!(reasons(queue).await, ["HTTP 500 at /a/b", &"€".repeat(341), "gone"]);
    assert_eq!(store.get("failures").await.unwrap().unwrap().text(), Ok("4"));
    assert_eq!(counts(queue).await, [0, 1, 0, 3, 0]);
    let times = began - Duration::from_secs(1)..SystemTime::now() + Duration::from_secs(1);
    assert!(queue.failed(None, 9).await.unwrap().iter().all(|job| times.contains(&job.failed_at.unwrap())));
}

async fn a_failure_without_its_claim_writes_nothing(store: &Keyspace) {
    let queue = open(store);
    let lost = running(&queue, 7).await;
    let failed = lost.set_aside_with("late", |tx| async move {
        kill_workers(store).await;
        tx.put_json("k", &1)
    });
    assert_eq!((failed.await, store.get("k").await), (Err(Error::Fenced), Ok(None)));
}

async fn a_failure_that_no_caller_reports_has_a_reason(store: &Keyspace) {
    let queue = open(store).with_max_attempts(1);
    running(&queue, 0).await.fail().await.unwrap();
    drop(running(&queue, 1).await);
    let _hung = running(&queue.clone().with_time_limit(Duration::ZERO), 2).await;
    until("the failures", async || (counts(&queue).await[3] == 3).then_some(())).await;
    let _dead = running(&queue, 3).await;
    kill_workers(store).await;
    assert!(drain(&queue).await.is_empty());
    assert_eq!(reasons(&queue).await, ["none", "not completed", "time limit", "worker died"]);
}

async fn a_job_of_a_new_type_does_not_return_to_old_workers(store: &Keyspace) {
    let (old, new) = (Queue::<String>::new(store.clone(), "q", LONG), open(store));
    for job in 0..20 {
        new.push(&job).await.unwrap();
        Queue::new(store.clone(), "q", LONG).push(&true).await.unwrap();
    }
    assert!(old.try_claim().await.unwrap().is_none());
    // Two handles take turns, so each knows jobs that the other has taken.
    let handles = [new, open(store)];
    for expected in 0..20 {
        let job = handles[expected as usize % 2].try_claim().await.unwrap().unwrap();
        assert_eq!(counts(&handles[0]).await, [0, 0, 1, 0, 39 - u64::from(expected)]);
        assert_eq!((job.attempts(), finish(job).await), (1, expected));
    }
    assert!(drain(&handles[0]).await.is_empty());
}

#[tokio::test]
async fn a_failure_whose_answer_is_lost_commits_once_and_says_so() {
    let node = alone().await;
    let observed = Observed::new(node.client());
    let queue = open(&observed.keyspace(""));
    let job = running(&queue, 7).await;
    observed.answers_to_lose.store(1, Ordering::Relaxed);
    assert_eq!(job.fail_with("", |tx| async move { tx.increment("failures", 1).await }).await, Ok(1));
    assert_eq!(node.client().typed::<u8>().get("failures").await, Ok(Some(1)));
    assert_eq!(queue.claim().await.unwrap().attempts(), 2);
}

#[tokio::test]
async fn the_limits_of_a_transaction_are_as_documented() {
    let node = alone().await;
    let (store, queue) = (node.client().keyspace(""), &open(&node.client().keyspace("")));
    let pushed = store.transact(|tx| async move {
        for job in 0..125 {
            queue.push_in(&tx, &job).await?;
        }
        Ok(())
    });
    pushed.await.unwrap();
    let (completed, failed) = (queue.claim().await.unwrap(), queue.claim().await.unwrap());
    let write = |tx: &setstone::client::Tx<'_>, keys: u32| {
        (0..keys).try_for_each(|key| tx.put_json(key.to_string(), &0))
    };
    completed.complete(|tx| async move { write(&tx, 124) }).await.unwrap();
    failed.set_aside_with("x".repeat(99), |tx| async move { write(&tx, 119) }).await.unwrap();
}
