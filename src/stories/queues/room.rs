//! Queues in a store that compacts near its quota.

use std::time::Duration;

use crate::client::toolkit::Queue;
use crate::client::{Client, Keyspace, Kv, Refusal};
use crate::error::Error;
use crate::stories::Cluster;
use crate::world::{apply, story};

const QUOTA: usize = 2 << 20;
const LONG: Duration = Duration::from_hours(1);

async fn small(members: u16) -> Cluster {
    Cluster::with(members, |config| {
        (config.tuning.maintenance.quota_bytes, config.internal.compact_near_quota) = (QUOTA as i64, true);
    })
    .await
}

fn queue(store: &Keyspace, name: &str) -> Queue<String> {
    Queue::new(store.clone(), name, LONG)
}

/// Returns a job that takes about a hundredth of the quota.
fn letter() -> String {
    "x".repeat(QUOTA / 100 - 300)
}

/// Pushes until the queue refuses. Returns the number of jobs.
async fn fill(queue: &Queue<String>) -> u32 {
    let mut jobs = 0;
    loop {
        if let Err(error) = queue.push(&letter()).await {
            assert_eq!(error, Error::Refused(Refusal::NoSpace));
            return jobs;
        }
        jobs += 1;
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_backlog_that_has_filled_the_store_moves_to_its_next_stage() {
    let cluster = small(1).await;
    let store = cluster.client().keyspace("");
    let (render, send) = (queue(&store, "render"), &queue(&store, "send"));
    let jobs = fill(&render).await;
    for _ in 0..jobs {
        let job = render.claim().await.unwrap();
        job.complete(|tx| async move { send.push_in(&tx, &letter()).await }).await.unwrap();
    }
    assert!(jobs > 80 && send.waiting().await == Ok(jobs.into()), "{jobs}");
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn history_refuses_no_push_and_live_data_does() {
    let cluster = small(3).await;
    let leader = cluster.leader().await;
    let follower = Keyspace::new(cluster.connection((leader + 1) % 3), "");
    let embedded = cluster.node(leader).client().keyspace("");
    for key in 0..60 {
        Kv::put(&embedded, key.to_string(), letter()).await.unwrap();
    }
    // These keep the margin at its largest.
    for _ in 0..15 {
        queue(&embedded, "q").push_after(&letter(), LONG).await.unwrap();
    }
    for store in [&follower, &embedded, &follower, &embedded] {
        let queue = queue(store, "q");
        let jobs = fill(&queue).await;
        assert!((10..=13).contains(&jobs), "{jobs} jobs between 75 % and 87.5 % of the quota");
        for _ in 0..jobs {
            queue.claim().await.unwrap().complete(|_| async { Ok(()) }).await.unwrap();
        }
    }
    assert_eq!(Client::alarms(&embedded).await.unwrap().value, []);
    cluster.shutdown().await;
}

#[cfg(feature = "cli")]
#[apply(story!)]
async fn one_log_line_explains_many_refusals() {
    let (cluster, log) = (small(1).await, tempfile::NamedTempFile::new().unwrap());
    let warnings = tracing_subscriber::fmt().with_ansi(false).with_max_level(tracing::Level::WARN);
    // With one subscriber in the process, tracing-core asks only the thread that first reaches a log line whether it is
    // wanted (`Rebuilder::JustOne`). That may be the thread of another test.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let _in_use = tracing::subscriber::set_default(warnings.with_writer(log.reopen().unwrap()).finish());
    let queue = queue(&cluster.client().keyspace("shop/"), "mail");
    let jobs = fill(&queue).await;
    assert_eq!(fill(&queue).await, 0);
    let log = std::io::read_to_string(log).unwrap();
    assert_eq!(log.matches("a work queue refuses pushes").count(), 1, "{log}");
    assert!(log.contains(&format!("queue=shop/.setstone/queues/mail/ jobs={jobs} ")), "{log}");
    cluster.shutdown().await;
}
