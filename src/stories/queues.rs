//! The work queue of the Rust client: under faults, while it is idle, and with many workers.

mod dates;
mod faulty;
mod room;
mod work;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use self::faulty::Faulty;
use super::Cluster;
use crate::client::toolkit::Queue;
use crate::client::{Keyspace, Kv, Remote};
use crate::error::Error;
use crate::world::{MOMENT, advance, apply, assert_took, dice, soon, story};

const TTL: Duration = Duration::from_secs(3);

async fn push(store: &Remote, count: u32) {
    let queue = &Queue::new(store.clone(), "q", TTL);
    for first in (0..count).step_by(50) {
        let pushed = store.transact(|tx| async move {
            for job in first..count.min(first + 50) {
                queue.push_in(&tx, &job).await?;
            }
            Ok(())
        });
        pushed.await.unwrap();
    }
}

/// What a worker has learned about one claim.
struct Claim {
    job: u32,
    token: i64,
    attempts: u32,
    result: Result<(), Error>,
}

/// Starts a worker. Each job appends the token of its claim to a key of its own, and adds to a sum that all share.
fn worker(store: Faulty, claims: Arc<Mutex<Vec<Claim>>>) -> (Faulty, JoinHandle<()>) {
    let queue = Queue::<u32>::new(store.clone(), "q", TTL);
    let task = tokio::spawn(async move {
        loop {
            let job = queue.claim().await.unwrap();
            advance(Duration::from_secs(1)).await;
            if job.attempts() == 1 && job.value() % 5 == 0 {
                drop(job.retry_after(TTL).await);
                continue;
            }
            let (key, token) = (format!("done/{}", job.value()), job.token());
            let completed = job.complete(|tx| async move {
                let earlier: Vec<i64> = tx.get_json(&key).await?.unwrap_or_default();
                tx.put_json(key, &[earlier, vec![token]].concat())?;
                tx.put_json("sum", &(tx.get_json::<u32>("sum").await?.unwrap_or(0) + 1))
            });
            let result = completed.await;
            claims.lock().push(Claim { job: *job.value(), token, attempts: job.attempts(), result });
        }
    });
    (store, task)
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn the_writes_of_every_job_are_committed_once_under_kills_partitions_and_unknown_outcomes() {
    const JOBS: u32 = 120;
    let (mut cluster, dice, claims) = (Cluster::start(3).await, dice(), Arc::<Mutex<Vec<Claim>>>::default());
    let store = cluster.client();
    push(&store, JOBS).await;
    let start = |cluster: &Cluster| worker(Faulty::new(cluster.client(), 20), claims.clone());
    let mut workers: Vec<_> = (0..6).map(|_| start(&cluster)).collect();
    for round in 0..6 {
        advance(Duration::from_millis(dice.within(1_000, 2_000))).await;
        // A dead process revokes nothing.
        let (killed, task) = std::mem::replace(&mut workers[round], start(&cluster));
        killed.is_frozen.send_replace(true);
        task.abort();
        let frozen = &workers[(round + 3) % 6].0;
        frozen.is_frozen.send_replace(true);
        let leader = cluster.leader().await;
        match round % 3 {
            0 => cluster.crash(leader).await,
            1 => cluster.partition(leader),
            _ => {}
        }
        advance(2 * TTL).await;
        frozen.is_frozen.send_replace(false);
        match round % 3 {
            0 => cluster.start_again(leader).await,
            _ => cluster.rejoin(leader),
        }
    }
    let has_jobs =
        async || store.get_prefix(".setstone/queues/q/jobs/").await.map_or(true, |jobs| !jobs.is_empty());
    while has_jobs().await {
        advance(TTL).await;
    }
    // The late writes arrive.
    advance(3 * TTL).await;

    assert_eq!(store.typed::<u32>().get("sum").await, Ok(Some(JOBS)));
    let done: BTreeMap<_, _> =
        store.typed::<Vec<i64>>().get_prefix("done/").await.unwrap().into_iter().collect();
    assert!(done.len() == JOBS as usize && done.values().all(|tokens| tokens.len() == 1), "{done:?}");
    assert!(workers.iter().all(|(_, task)| !task.is_finished()));
    let claims = std::mem::take(&mut *claims.lock());
    for Claim { job, token, result, .. } in &claims {
        let has_committed = done[format!("done/{job}").as_bytes()] == [*token];
        let is_unknown = result.as_ref().is_err_and(Error::is_outcome_unknown);
        assert!(is_unknown || has_committed == result.is_ok(), "job {job}: {result:?}");
    }
    assert!(claims.iter().any(|claim| claim.attempts > 1));
    assert!(claims.iter().any(|claim| claim.result == Err(Error::Fenced)));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_completion_finds_out_its_unknown_outcome() {
    let cluster = Cluster::start(1).await;
    let (store, faulty) = (cluster.client(), Faulty::new(cluster.client(), 0));
    push(&store, 16).await;
    let queue = Queue::<u32>::new(faulty.clone(), "q", TTL);
    for count in 1..=16 {
        let job = queue.claim().await.unwrap();
        faulty.unknown.store(100, Ordering::Relaxed);
        let completed = job.complete(|tx| async move {
            let sum = tx.get_json::<u32>("sum").await?.unwrap_or(0) + 1;
            tx.put_json("sum", &sum).map(|()| sum)
        });
        let recover = async {
            advance(MOMENT).await;
            faulty.unknown.store(0, Ordering::Relaxed);
        };
        assert_eq!(tokio::join!(completed, recover).0, Ok(count));
    }
    advance(2 * TTL).await;
    assert_eq!(store.typed::<u32>().get("sum").await, Ok(Some(16)));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn idle_workers_do_not_poll_and_wake_for_a_push_and_for_the_job_of_a_dead_worker() {
    let cluster = Cluster::start(1).await;
    let [idle, dying] = [(); 2].map(|()| Faulty::new(cluster.client(), 0));
    let queue = Queue::<u32>::new(idle.clone(), "q", TTL);
    push(&cluster.client(), 1).await;
    let lost = Queue::<u32>::new(dying.clone(), "q", TTL).claim().await.unwrap();
    let (claimed, mut jobs) = tokio::sync::mpsc::unbounded_channel();
    for _ in 0..8 {
        let (queue, claimed) = (queue.clone(), claimed.clone());
        tokio::spawn(async move { claimed.send(queue.claim().await.unwrap()).unwrap() });
    }
    advance(TTL).await;
    let calls = idle.transactions.load(Ordering::Relaxed);
    advance(Duration::from_secs(30)).await;
    assert_eq!(idle.transactions.load(Ordering::Relaxed), calls);
    assert!(jobs.is_empty(), "a job may run for longer than its lease lives");

    let begin = Instant::now();
    queue.push(&7).await.unwrap();
    let pushed = soon(jobs.recv()).await.unwrap();
    assert_took(begin, Duration::ZERO..=2 * MOMENT);
    assert_eq!((*pushed.value(), pushed.attempts()), (7, 1));

    let begin = Instant::now();
    dying.is_frozen.send_replace(true);
    let again = soon(jobs.recv()).await.unwrap();
    assert_took(begin, TTL / 2..=TTL + Duration::from_secs(1));
    assert!(again.id() == lost.id() && again.attempts() == 2 && again.token() > lost.token());
    soon(lost.lost()).await;
    dying.is_frozen.send_replace(false);
    assert_eq!(lost.complete(|tx| async move { tx.put_json("k", &1) }).await, Err(Error::Fenced));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_job_is_claimed_after_its_delay_its_backoff_and_its_time_limit() {
    let (cluster, seconds) = (Cluster::start(1).await, Duration::from_secs);
    let queue = Queue::<u32>::new(cluster.client(), "q", TTL).with_time_limit(seconds(10));
    let claim_after = async |least: Duration| {
        let begin = Instant::now();
        let job = queue.claim().await.unwrap();
        assert_took(begin, least.saturating_sub(MOMENT)..=least * 5 / 4 + 3 * MOMENT);
        job
    };
    let push = async {
        advance(seconds(1)).await;
        queue.push_after(&7, seconds(4)).await.unwrap();
    };
    drop(tokio::join!(claim_after(seconds(5)), push));
    for backoff in [0, 1, 2] {
        drop(claim_after(seconds(backoff)).await);
    }
    claim_after(seconds(4)).await.release().await.unwrap();
    let _hung = claim_after(Duration::ZERO).await;
    claim_after(seconds(10 + 8)).await.retry_after(seconds(3)).await.unwrap();
    assert_eq!(claim_after(seconds(3)).await.attempts(), 8);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn jobs_that_are_not_due_cost_an_idle_worker_no_call() {
    let cluster = Cluster::start(1).await;
    let (idle, pusher) = (Faulty::new(cluster.client(), 0), Queue::new(cluster.client(), "q", TTL));
    let queue = Queue::<u32>::new(idle.clone(), "q", TTL);
    pusher.push_after(&0, Duration::from_hours(1)).await.unwrap();
    let worker = tokio::spawn(async move { queue.claim().await });
    advance(TTL).await;
    idle.transactions.store(0, Ordering::Relaxed);
    for job in 1..8 {
        pusher.push_after(&job, Duration::from_hours(1)).await.unwrap();
        advance(Duration::from_secs(10)).await;
    }
    assert_eq!(idle.transactions.load(Ordering::Relaxed), 4, "one search a minute, as in an empty queue");
    worker.abort();
    cluster.shutdown().await;
}

/// Returns the jobs a second that some processes finish, each with some tasks.
async fn rate(cluster: &Cluster, processes: u32, tasks: u32) -> f64 {
    const JOBS_OF_TASK: u32 = 6;
    push(&cluster.client(), processes * tasks * JOBS_OF_TASK).await;
    let work = async |queue: Queue<u32>| {
        for _ in 0..JOBS_OF_TASK {
            let job = queue.claim().await.unwrap();
            let key = format!("done/{}", job.value());
            job.complete(|tx| async move { tx.put_json(key, &true) }).await.unwrap();
        }
    };
    let queues = (0..processes).map(|_| Queue::new(Keyspace::new(cluster.client(), ""), "q", TTL));
    let begin = Instant::now();
    join_all(queues.flat_map(|queue| std::iter::repeat_n(queue, tasks as usize)).map(work)).await;
    f64::from(processes * tasks * JOBS_OF_TASK) / begin.elapsed().as_secs_f64()
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn thirty_two_workers_finish_more_than_twice_the_jobs_of_four() {
    let cluster = Cluster::start(3).await;
    let four = rate(&cluster, 1, 4).await.max(rate(&cluster, 4, 1).await);
    for (processes, tasks) in [(1, 32), (4, 8), (32, 1)] {
        let many = rate(&cluster, processes, tasks).await;
        println!("{processes} processes with {tasks} tasks: {many:.0} jobs a second; 4 workers: {four:.0}");
        assert!(many > 2.0 * four);
    }
    cluster.shutdown().await;
}
