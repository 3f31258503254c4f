//! Jobs that fail, wait for their time, are removed or are lost. `src/stories/queues.rs` checks the exact times.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use harness::waiting::until;
use setstone::Error;
use setstone::client::toolkit::{Job, Queue, Text as _};
use setstone::client::{self, Keyspace, Kv as _};

use super::queues::{drain, finish};
use crate::stores::Observed;
use crate::{alone, cluster, kinds_of_stores, soon, start_all};

const LONG: Duration = Duration::from_mins(10);

pub async fn all_work_on(store: &Keyspace) {
    failing_jobs_let_others_pass(&store.keyspace("failing/")).await;
    due_jobs_and_waiting_jobs_take_turns(&store.keyspace("turns/")).await;
    failed_jobs_are_set_aside_listed_and_retried(&store.keyspace("aside/")).await;
    jobs_are_counted_removed_and_cleared_in_every_state(&store.keyspace("remove/")).await;
    a_worker_learns_of_each_loss(&store.keyspace("loss/")).await;
    claims_that_are_cancelled_or_not_polled_cost_no_attempt(&store.keyspace("cancel/")).await;
    the_keys_are_shared_with_release_0_4(&store.keyspace("released/")).await;
}

#[tokio::test]
async fn they_work_embedded_and_remote() {
    for (_node, store) in kinds_of_stores().await {
        soon("the failures", Box::pin(all_work_on(&store))).await;
    }
}

pub fn open(store: &Keyspace) -> Queue<u32> {
    Queue::new(store.clone(), "q", LONG).with_backoff(LONG, LONG)
}

pub async fn running(queue: &Queue<u32>, job: u32) -> Job<u32> {
    queue.push(&job).await.unwrap();
    queue.claim().await.unwrap()
}

pub async fn counts(queue: &Queue<u32>) -> [u64; 5] {
    let counts = queue.counts().await.unwrap();
    [counts.waiting, counts.delayed, counts.running, counts.failed, counts.unreadable]
}

pub async fn kill_workers(store: &Keyspace) {
    for worker in store.get_prefix(".setstone/queues/q/workers/").await.unwrap() {
        drop(client::Client::revoke(store, worker.lease).await);
    }
}

async fn failing_jobs_let_others_pass(store: &Keyspace) {
    let queue = open(store);
    for job in 0..13 {
        queue.push(&job).await.unwrap();
    }
    for _ in 0..25 {
        let job = queue.claim().await.unwrap();
        if *job.value() == 12 {
            finish(job).await;
        }
    }
    until("the backoff", async || (counts(&queue).await == [0, 12, 0, 0, 0]).then_some(())).await;
    assert!(drain(&queue).await.is_empty());
}

async fn due_jobs_and_waiting_jobs_take_turns(store: &Keyspace) {
    let queue = &open(store);
    let pushed = store.transact(|tx| async move {
        for job in 1..4 {
            queue.push_in_after(&tx, &99, Duration::MAX).await?;
            queue.push_in_after(&tx, &job, Duration::from_millis(job.into())).await?;
            queue.push_in(&tx, &(10 * job)).await?;
        }
        Ok(())
    });
    pushed.await.unwrap();
    until("the due time", async || (queue.waiting().await == Ok(6)).then_some(())).await;
    assert_eq!(drain(queue).await, [1, 10, 2, 20, 3, 30]);
}

async fn failed_jobs_are_set_aside_listed_and_retried(store: &Keyspace) {
    let queue = open(store).with_max_attempts(2);
    running(&queue, 0).await.release().await.unwrap();
    queue.claim().await.unwrap().fail().await.unwrap();
    queue.claim().await.unwrap().release().await.unwrap();
    queue.claim().await.unwrap().retry_after(LONG).await.unwrap();
    running(&queue, 1).await.set_aside().await.unwrap();
    running(&queue, 2).await.fail().await.unwrap();
    let dead = queue.claim().await.unwrap();
    kill_workers(store).await;
    assert!(drain(&queue).await.is_empty() && drain(&open(store)).await.is_empty());
    assert_eq!(dead.fail().await, Err(Error::Fenced));

    let failed = queue.failed(None, usize::MAX).await.unwrap();
    let found: Vec<_> = failed.iter().map(|job| (job.value.clone().unwrap(), job.attempts)).collect();
    assert_eq!(found, [(0, 4), (1, 1), (2, 2)]);
    assert_eq!(queue.failed(Some(&failed[0].id), 1).await.unwrap(), failed[1..2]);
    assert_eq!(queue.failed(None, 0).await, Ok(vec![]));
    for expected in [true, false] {
        assert_eq!(queue.retry_failed(&failed[0].id).await, Ok(expected));
    }
    let again = queue.claim().await.unwrap();
    assert_eq!((again.attempts(), finish(again).await), (1, 0));
}

async fn jobs_are_counted_removed_and_cleared_in_every_state(store: &Keyspace) {
    let queue = open(store);
    for clears in [true, false] {
        let unreadable = Queue::new(store.clone(), "q", LONG).push(&true).await.unwrap();
        let (failed, held) = (running(&queue, 0).await, running(&queue, 1).await);
        let (waiting, delayed) = (queue.push(&2).await.unwrap(), queue.push_after(&3, LONG).await.unwrap());
        let ids = [unreadable, failed.id(), held.id(), waiting, delayed];
        failed.set_aside().await.unwrap();
        assert_eq!((queue.remove("").await, counts(&queue).await), (Ok(false), [1; 5]));
        if clears {
            assert_eq!(queue.clear().await, Ok(5));
        }
        for id in &ids {
            assert_eq!(queue.remove(id).await, Ok(!clears));
        }
        held.lost().await;
        assert_eq!(held.complete(|_| async { Ok(()) }).await, Err(Error::Fenced));
        assert_eq!((drain(&queue).await, counts(&queue).await), (vec![], [0; 5]));
        assert_eq!(store.get_prefix(".setstone/queues/q/jobs/").await, Ok(vec![]));
    }
}

async fn a_worker_learns_of_each_loss(store: &Keyspace) {
    let queue = open(store).without_backoff();
    let revoked = running(&queue, 7).await;
    tokio::join!(revoked.lost(), kill_workers(store));

    let hung = queue.clone().with_time_limit(Duration::from_millis(50)).claim().await.unwrap();
    let task = store.singleton("task", LONG, |fence| async move { open(fence.store()).claim().await });
    let fenced = task.await.unwrap();
    let last = queue.claim().await.unwrap();
    for job in [revoked, hung, fenced] {
        job.lost().await;
        assert_eq!(job.complete(|_| async { Ok(()) }).await, Err(Error::Fenced));
    }
    tokio::select! {
        biased;
        () = last.lost() => panic!("a completion is no loss"),
        completed = last.complete(|_| async { Ok(()) }) => assert_eq!((completed, last.attempts()), (Ok(()), 4)),
    }
}

async fn claims_that_are_cancelled_or_not_polled_cost_no_attempt(store: &Keyspace) {
    let (left, right) = (open(store), open(&store.keyspace("right/")));
    let mut parked = Box::pin(left.claim());
    assert!(parked.as_mut().now_or_never().is_none());
    for job in 0..20 {
        tokio::try_join!(left.push(&job), right.push(&job)).unwrap();
    }
    for _ in 0..40 {
        let job = tokio::select! {
            job = left.claim() => job.unwrap(),
            job = right.claim() => job.unwrap(),
        };
        assert_eq!(job.attempts(), 1);
        finish(job).await;
    }
    left.push(&77).await.unwrap();
    assert_eq!(finish(parked.await.unwrap()).await, 77);
}

async fn the_keys_are_shared_with_release_0_4(store: &Keyspace) {
    let (queue, keys) = (open(store), store.keyspace(".setstone/queues/q/"));
    let id = |job: u32| format!("{:016x}{job:016x}", 1);
    keys.put("head", format!("{:016x}", 1)).await.unwrap();
    keys.put(format!("waiting/{}-0", id(0)), "").await.unwrap();
    keys.put("running/7b", format!("{}-1", id(1))).await.unwrap();
    keys.put(format!("unreadable/{}-0", id(2)), "").await.unwrap();
    for job in 0..3 {
        keys.put(format!("jobs/{}", id(job)), job.to_string()).await.unwrap();
    }
    assert_eq!(drain(&queue).await, [0, 1, 2]);

    // This is how 0.4.0 reads a claim and finds its worker alive, and where it looks for jobs.
    let job = running(&queue, 3).await;
    let claim = keys.get_prefix("running/").await.unwrap().remove(0);
    assert_eq!(claim.text().unwrap().rsplit('/').next().unwrap(), job.id() + "-1");
    let worker = keys.get(claim.key.text().unwrap().replace("running", "workers")).await.unwrap().unwrap();
    assert_eq!(worker.create_revision, worker.mod_revision);
    job.set_aside().await.unwrap();
    for prefix in ["waiting/", "running/", "unreadable/"] {
        assert_eq!(keys.get_prefix(prefix).await, Ok(vec![]));
    }
}

#[tokio::test]
async fn a_shutdown_hands_a_job_on_and_is_no_failure() {
    let root = tempfile::tempdir().unwrap();
    let nodes = start_all(cluster::<3>(root.path())).await;
    let [leaving, staying] = [2, 0].map(|at| open(&nodes[at].client().keyspace("")).with_max_attempts(1));
    let (kept, dropped) = (running(&leaving, 0).await, running(&leaving, 1).await);
    let stop = async move { dropped.lost().await };
    let (idle, ..) =
        soon("the shutdown", async { tokio::join!(leaving.claim(), nodes[2].shutdown(), stop) }).await;
    assert_eq!((idle.err(), kept.lost().now_or_never()), (Some(Error::Stopped), Some(())));
    for expected in 0..2 {
        assert_eq!(finish(soon("the job", staying.claim()).await.unwrap()).await, expected);
    }
}

#[tokio::test]
async fn a_claim_whose_answer_is_lost_is_no_attempt() {
    let node = alone().await;
    let (queue, observed) = (open(&node.client().keyspace("")), Observed::new(node.client()));
    queue.push(&7).await.unwrap();
    observed.answers_to_lose.store(1, Ordering::Relaxed);
    let job = soon("the job", open(&observed.keyspace("")).claim()).await.unwrap();
    assert_eq!((job.attempts(), observed.answers_to_lose.load(Ordering::Relaxed)), (1, 0));
}

#[tokio::test]
async fn a_short_job_makes_no_call_to_learn_of_its_loss() {
    let node = alone().await;
    let observed = Observed::new(node.client());
    let queue = open(&observed.keyspace(""));
    let job = running(&queue, 7).await;
    observed.transactions.store(0, Ordering::Relaxed);
    assert_eq!((job.lost().now_or_never(), observed.transactions.load(Ordering::Relaxed)), (None, 0));
    let remove = async {
        until("the read", async || (observed.transactions.load(Ordering::Relaxed) > 0).then_some(())).await;
        queue.remove(&job.id()).await.unwrap();
    };
    soon("the loss", async { tokio::join!(job.lost(), remove) }).await;
}

#[test]
fn a_wrong_clock_neither_loses_nor_doubles_a_job() {
    let [right, ahead] =
        [(); 2].map(|()| tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap());
    let skip = async |time| {
        tokio::time::pause();
        tokio::time::advance(time).await;
        tokio::time::resume();
    };
    let node = right.block_on(alone());
    let queue = || open(&node.client().keyspace(""));
    ahead.block_on(skip(10 * LONG));
    right.block_on(queue().push_after(&1, LONG)).unwrap();
    ahead.block_on(queue().push_after(&2, LONG)).unwrap();
    assert_eq!(ahead.block_on(drain(&queue())), [1], "early");
    right.block_on(queue().push_after(&3, LONG)).unwrap();
    right.block_on(skip(2 * LONG));
    assert_eq!(right.block_on(drain(&queue())), [3], "although the other clock has passed its time");
    right.block_on(skip(10 * LONG));
    assert_eq!(right.block_on(drain(&queue())), [2], "late");
}
