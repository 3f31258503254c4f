//! The work queue in real time: a claim beside 100,000 waiting or delayed jobs, and 4 against 32 workers.
//!
//! ```text
//! cargo bench --profile release --bench queue                      # three members in this process, on disk
//! cargo bench --profile release --bench queue -- 127.0.0.1:2379    # a running Setstone or etcd
//! ```
//!
//! It writes below `queue-bench/`, and deletes these keys at the end.

#![allow(clippy::disallowed_methods, missing_docs)]

use std::time::Duration;

use futures::future::try_join_all;
use setstone::client::toolkit::Queue;
use setstone::client::{Keyspace, Kv, Options, Remote};
use setstone::{Error, Node};
use tokio::time::Instant;

const TTL: Duration = Duration::from_secs(30);
/// Number of measured claims for each length of the queue.
const CLAIMS: usize = 500;
/// Number of jobs for each number of workers.
const JOBS: u32 = 4_000;

type Failure = Box<dyn std::error::Error>;

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let (root, mut nodes) = (tempfile::tempdir()?, Vec::new());
    let store = if let Some(endpoints) = std::env::args().skip(1).find(|word| !word.starts_with('-')) {
        Remote::new(&endpoints, &Options::default())?.keyspace("queue-bench/")
    } else {
        let peers = harness::ports::free_addresses::<3>();
        for ordinal in 0..3 {
            let directory = root.path().join(ordinal.to_string());
            nodes.push(Node::builder().peers(ordinal, peers).data_dir(directory).start().await?);
        }
        try_join_all(nodes.iter().map(|node| node.ready(Instant::now() + TTL))).await?;
        nodes.first().ok_or("no member")?.client().keyspace("queue-bench/")
    };

    println!("| Workers | Jobs/s, clones of one queue | Jobs/s, a queue each |\n|---|---|---|");
    for workers in [4, 32] {
        let (shared, apart) = (rate(&store, workers, true).await?, rate(&store, workers, false).await?);
        println!("| {workers} | {shared:.0} | {apart:.0} |");
    }

    let (sizes, mut queues) = ([(100, 0), (100_000, 0), (100, 100_000)], Vec::new());
    for (waiting, delayed) in sizes {
        let name = format!("{waiting}+{delayed}");
        fill(&store, &name, delayed, Duration::from_hours(1)).await?;
        queues.push(fill(&store, &name, waiting, Duration::ZERO).await?);
    }
    let mut times = sizes.map(|_| Vec::new());
    // The queues take turns, so that all meet the same noise.
    for _ in 0..CLAIMS {
        for (queue, times) in queues.iter().zip(&mut times) {
            let begin = Instant::now();
            let job = queue.claim().await?;
            times.push(begin.elapsed());
            job.complete(|tx| async move { queue.push_in(&tx, &0).await }).await?;
        }
    }
    println!("\n| Waiting jobs | Jobs that are not due | Mean time of a claim, ms |\n|---|---|---|");
    for ((waiting, delayed), times) in sizes.into_iter().zip(times) {
        println!(
            "| {waiting} | {delayed} | {:.3} |",
            times.iter().sum::<Duration>().as_secs_f64() * 1e3 / CLAIMS as f64
        );
    }

    store.delete_prefix("").await?;
    futures::future::join_all(nodes.iter().map(Node::shutdown)).await;
    Ok(())
}

async fn fill(store: &Keyspace, name: &str, jobs: u32, delay: Duration) -> Result<Queue<u32>, Error> {
    let queue = Queue::new(store.clone(), name, TTL);
    for first in (0..jobs).step_by(100) {
        let queue = &queue;
        let pushed = store.transact(|tx| async move {
            for job in first..first + 100 {
                queue.push_in_after(&tx, &job, delay).await?;
            }
            Ok(())
        });
        pushed.await?;
    }
    Ok(queue)
}

/// Returns the jobs a second. Each job writes one key.
async fn rate(store: &Keyspace, workers: usize, is_shared: bool) -> Result<f64, Failure> {
    let name = format!("{workers}-{is_shared}");
    let shared = fill(store, &name, JOBS, Duration::ZERO).await?;
    let work = |queue: Queue<u32>| async move {
        while let Some(job) = queue.try_claim().await? {
            let key = format!("done/{}", job.value());
            job.complete(|tx| async move { tx.put_json(key, &true) }).await?;
        }
        Ok::<_, Error>(())
    };
    let queues =
        (0..workers).map(|_| if is_shared { shared.clone() } else { Queue::new(store.clone(), &name, TTL) });
    let begin = Instant::now();
    try_join_all(queues.map(work).map(tokio::spawn)).await?.into_iter().collect::<Result<(), _>>()?;
    Ok(f64::from(JOBS) / begin.elapsed().as_secs_f64())
}
