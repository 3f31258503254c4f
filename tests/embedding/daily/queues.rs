//! The work queue on every kind of store. `src/stories/queues.rs` has it under faults.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use setstone::client::toolkit::{Job, Queue, Text as _};
use setstone::client::{self, Keyspace, Kv as _};
use setstone::{Error, ErrorKind};

use crate::stores::Observed;
use crate::{alone, kinds_of_stores, soon};

const LONG: Duration = Duration::from_mins(10);

pub async fn all_work_on(store: &Keyspace) {
    jobs_are_pushed_with_their_transaction_and_claimed_in_order(&store.keyspace("order/")).await;
    a_job_that_is_not_completed_returns_to_its_place(&store.keyspace("return/")).await;
    a_push_that_commits_late_is_found(&store.keyspace("late/")).await;
    a_job_that_cannot_be_decoded_blocks_no_other(&store.keyspace("decode/")).await;
    competing_workers_each_get_the_oldest_job(&store.keyspace("compete/")).await;
}

#[tokio::test]
async fn they_work_embedded_and_remote() {
    for (_node, store) in kinds_of_stores().await {
        soon("the queues", all_work_on(&store)).await;
    }
}

pub async fn finish<T: Clone>(job: Job<T>) -> T {
    job.complete(|_| async { Ok(()) }).await.unwrap();
    job.value().clone()
}

pub async fn drain(queue: &Queue<u32>) -> Vec<u32> {
    let mut jobs = Vec::new();
    while let Some(job) = queue.try_claim().await.unwrap() {
        jobs.push(finish(job).await);
    }
    jobs
}

async fn push_all(store: &Keyspace, queue: &Queue<u32>, jobs: std::ops::Range<u32>) -> Result<(), Error> {
    let jobs = &jobs;
    let pushed = store.transact(|tx| async move {
        for job in jobs.clone() {
            queue.push_in(&tx, &job).await?;
        }
        Ok(())
    });
    pushed.await
}

async fn jobs_are_pushed_with_their_transaction_and_claimed_in_order(store: &Keyspace) {
    let queue = &Queue::new(store.keyspace("part/"), "q", LONG);
    let other = Queue::new(store.keyspace("part/"), "q/waiting", LONG);
    other.push(&99).await.unwrap();
    queue.push(&0).await.unwrap();
    push_all(store, queue, 1..20).await.unwrap();
    let aborted =
        store.transact(|tx| async move { queue.push_in(&tx, &77).await.and(Err::<(), _>(Error::Fenced)) });
    assert_eq!(aborted.await, Err(Error::Fenced));
    let outside = push_all(&store.keyspace("other/"), queue, 0..1).await;
    assert_eq!(outside.unwrap_err().kind(), ErrorKind::Invalid);
    assert_eq!(queue.waiting().await, Ok(20));

    let first = queue.claim().await.unwrap();
    let follow_up = first.complete(|tx| async move {
        tx.put("result", "done");
        queue.push_in(&tx, &20).await
    });
    follow_up.await.unwrap();
    assert_eq!(first.complete(|_| async { Ok(()) }).await, Err(Error::Fenced), "it is complete");
    assert_eq!(store.get("part/result").await.unwrap().unwrap().text(), Ok("done"));
    assert_eq!(drain(queue).await, (1..=20).collect::<Vec<_>>());
    assert_eq!(drain(&other).await, [99]);
    let left = store.get_prefix("part/.setstone/queues/q/").await.unwrap();
    assert_eq!(left.len(), 7, "only the heads, the reserve and one worker are left: {left:?}");
}

async fn a_job_that_is_not_completed_returns_to_its_place(store: &Keyspace) {
    let queue = Queue::new(store.clone(), "q", LONG).without_backoff();
    let id = queue.push(&0).await.unwrap();
    push_all(store, &queue, 1..4).await.unwrap();
    let held = queue.claim().await.unwrap();
    for expected in [1, 2] {
        assert_eq!(finish(queue.claim().await.unwrap()).await, expected);
    }
    held.release().await.unwrap();
    let second = queue.claim().await.unwrap();
    assert_eq!((second.id(), second.attempts(), drain(&queue).await), (id, 2, vec![3]));
    drop(second);

    let third = queue.claim().await.unwrap();
    let failed = third.complete(|tx| async move { tx.put_json("k", &1).and(Err::<(), _>(Error::TimedOut)) });
    assert_eq!(failed.await, Err(Error::TimedOut));

    // The store ends the lease, and the worker does not know it yet.
    let fourth = queue.claim().await.unwrap();
    for worker in store.get_prefix(".setstone/queues/q/workers/").await.unwrap() {
        drop(client::Client::revoke(store, worker.lease).await);
    }
    let fifth = queue.claim().await.unwrap();
    assert_eq!(fourth.complete(|tx| async move { tx.put_json("k", &1) }).await, Err(Error::Fenced));
    assert_eq!((fifth.attempts(), store.get("k").await), (5, Ok(None)));
    assert_eq!(finish(fifth).await, 0);
}

async fn a_push_that_commits_late_is_found(store: &Keyspace) {
    let queue = &Queue::new(store.clone(), "q", LONG);
    let slow = store.transact(|tx| async move {
        queue.push_in(&tx, &0).await?;
        for job in 1..4 {
            queue.push(&job).await?;
        }
        assert_eq!(drain(queue).await, [1, 2, 3]);
        Ok(())
    });
    slow.await.unwrap();
    assert_eq!(drain(queue).await, [0]);
}

async fn a_job_that_cannot_be_decoded_blocks_no_other(store: &Keyspace) {
    let (old, new) =
        (Queue::<u32>::new(store.clone(), "q", LONG), Queue::<String>::new(store.clone(), "q", LONG));
    let mut ids = Vec::new();
    for number in 0..20 {
        ids.push(new.push(&format!("job {number}")).await.unwrap());
    }
    store.put(".setstone/queues/q/waiting/0-foreign", "").await.unwrap();
    old.push(&7).await.unwrap();
    assert_eq!(drain(&old).await, [7]);
    assert_eq!(old.unreadable(100).await.unwrap(), ids);
    assert_eq!(old.remove_unreadable(&ids[0]).await, Ok(Some("\"job 0\"".into())));
    assert_eq!(old.remove_unreadable(&ids[0]).await, Ok(None));
    for number in 1..20 {
        let job = new.try_claim().await.unwrap().unwrap();
        assert_eq!((job.attempts(), finish(job).await), (1, format!("job {number}")));
    }
    assert_eq!(store.get_prefix(".setstone/queues/q/jobs/").await, Ok(vec![]));
}

async fn competing_workers_each_get_the_oldest_job(store: &Keyspace) {
    let open = || Queue::new(store.clone(), "q", LONG);
    push_all(store, &open(), 0..100).await.unwrap();
    let work = async |queue: Queue<u32>| {
        let mut claims = Vec::new();
        while let Some(job) = queue.try_claim().await.unwrap() {
            claims.push((job.token(), finish(job).await));
        }
        claims
    };
    let mut claims = join_all((0..32).map(|_| work(open()))).await.concat();
    claims.sort_unstable();
    assert_eq!(claims.into_iter().map(|(_, job)| job).collect::<Vec<_>>(), (0..100).collect::<Vec<_>>());
}

/// Returns the transactions of 200 claims, and the keys in their ranges, with this many waiting jobs.
async fn cost(store: &Keyspace, jobs: u32) -> [usize; 2] {
    let queue = Queue::new(store.clone(), "q", LONG);
    for first in (0..jobs).step_by(100) {
        push_all(store, &queue, first..first + 100).await.unwrap();
    }
    // This worker is new, so its search for the oldest job counts too.
    let observed = Observed::new(store.clone());
    let worker = Queue::<u32>::new(observed.clone(), "q", LONG);
    for expected in 0..200 {
        assert_eq!(finish(worker.claim().await.unwrap()).await, expected);
        queue.push(&(jobs + expected)).await.unwrap();
    }
    [observed.transactions, observed.keys_in_ranges].map(|count| count.load(Ordering::Relaxed))
}

pub async fn a_claim_costs_the_same_with_many_jobs(store: &Keyspace) {
    let (few, many) =
        (cost(&store.keyspace("few/"), 100).await, cost(&store.keyspace("many/"), 100_000).await);
    println!("transactions and keys in ranges: {few:?} with 100 jobs, {many:?} with 100,000");
    assert!(many[0] <= 2 * few[0] && many[1] <= 2 * few[1]);
}

#[tokio::test]
async fn a_claim_costs_the_same_with_100_000_jobs() {
    let node = alone().await;
    a_claim_costs_the_same_with_many_jobs(&node.client().keyspace("")).await;
}

/// Returns the cost of 100 jobs that are each retried once, beside this many jobs that are not due.
async fn cost_beside_delayed(store: &Keyspace, jobs: u32) -> [usize; 2] {
    let observed = Observed::new(store.clone());
    let (queue, worker) =
        (&Queue::new(store.clone(), "q", LONG), Queue::<u32>::new(observed.clone(), "q", LONG));
    for _ in 0..jobs / 125 {
        let pushed = store.transact(|tx| async move {
            for job in 0..125 {
                queue.push_in_after(&tx, &job, 100 * LONG).await?;
            }
            Ok(())
        });
        pushed.await.unwrap();
    }
    let counts = [observed.transactions, observed.keys_in_ranges];
    for job in 0..=100 {
        queue.push(&job).await.unwrap();
        worker.claim().await.unwrap().retry_after(Duration::ZERO).await.unwrap();
        assert_eq!(drain(&worker).await, [job]);
        // After its first retry, a handle finds out once where the other delayed jobs begin.
        if job == 0 {
            for count in &counts {
                count.store(0, Ordering::Relaxed);
            }
        }
    }
    counts.map(|count| count.load(Ordering::Relaxed))
}

pub async fn a_claim_costs_the_same_beside_delayed_jobs(store: &Keyspace) {
    let none = cost_beside_delayed(&store.keyspace("none/"), 0).await;
    let many = cost_beside_delayed(&store.keyspace("delayed/"), 100_000).await;
    println!("transactions and keys in ranges: {none:?} alone, {many:?} beside 100,000 delayed jobs");
    assert!(many[0] <= 2 * none[0] && many[1] <= 2 * none[1]);
}

#[tokio::test]
async fn a_claim_costs_the_same_beside_100_000_jobs_that_are_not_due() {
    let node = alone().await;
    a_claim_costs_the_same_beside_delayed_jobs(&node.client().keyspace("")).await;
}

#[tokio::test]
async fn the_head_moves_past_completed_jobs_although_an_old_one_still_runs() {
    let node = alone().await;
    let queue = Queue::new(node.client(), "q", LONG);
    queue.push(&0).await.unwrap();
    let _running = queue.claim().await.unwrap();
    try_join_all([1, 2, 3].iter().map(|job| queue.push(job))).await.unwrap();
    let last = queue.push(&4).await.unwrap();
    assert_eq!(drain(&queue).await.len(), 4);
    let head = node.client().get(".setstone/queues/q/head").await.unwrap().unwrap();
    assert!(last.starts_with(head.text().unwrap()), "{head:?}");
}

#[tokio::test]
async fn a_restore_fences_the_claims_and_returns_their_jobs() {
    let (node, root) = (alone().await, tempfile::tempdir().unwrap());
    let (queue, backup) = (Queue::new(node.client(), "q", LONG), root.path().join("backup"));
    queue.push(&7).await.unwrap();
    let old = queue.claim().await.unwrap();
    node.client().backup(backup.to_str().unwrap()).await.unwrap();
    node.client().restore(backup.to_str().unwrap()).await.unwrap();
    soon("the loss", old.lost()).await;
    assert_eq!(old.complete(|_| async { Ok(()) }).await, Err(Error::Fenced));
    assert_eq!(drain(&queue).await, [7]);
}

#[tokio::test]
async fn a_job_that_a_restore_sets_aside_again_returns_again() {
    let (node, root) = (alone().await, tempfile::tempdir().unwrap());
    let (queue, backup) = (Queue::new(node.client(), "q", LONG), root.path().join("backup"));
    queue.push(&7).await.unwrap();
    assert!(Queue::<String>::new(node.client(), "q", LONG).try_claim().await.unwrap().is_none());
    node.client().backup(backup.to_str().unwrap()).await.unwrap();
    assert_eq!(drain(&queue).await, [7]);
    node.client().restore(backup.to_str().unwrap()).await.unwrap();
    assert_eq!(drain(&queue).await, [7]);
}
