//! Periodic tasks that fail, and whose members stop.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use futures::FutureExt as _;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::Cluster;
use crate::client::toolkit::cloned;
use crate::client::{Fence, Kv};
use crate::error::{Error, ErrorKind};
use crate::world::{advance, apply, assert_took, story};

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_hours(24);

#[apply(story!)]
async fn a_panic_is_a_failed_run_and_the_whole_cluster_backs_off() {
    let (cluster, runs) = (Cluster::start(1).await, Arc::<Mutex<Vec<Instant>>>::default());
    let instances = [(); 3].map(|()| {
        let runs = runs.clone();
        tokio::spawn(cluster.client().singleton_every("report", DAY, move |_| {
            runs.lock().push(Instant::now());
            let run = runs.lock().len();
            assert!(run > 3, "the closure panics");
            async move {
                assert!(run > 6, "the future panics");
                if run > 18 { Ok(()) } else { Err("the run fails") }
            }
        }))
    });
    advance(30 * SECOND).await;
    let pauses: Vec<_> = runs.lock().windows(2).map(|pair| (pair[1] - pair[0]).as_millis() / 100).collect();
    assert_eq!(pauses, [1, 2, 4, 8, 16, 32].map(|tenths| [tenths; 3]).concat());
    assert!(instances.iter().all(|instance| !instance.is_finished()));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_single_task_that_must_succeed_runs_again_after_a_panic() {
    let (cluster, mut runs) = (Cluster::start(1).await, 0);
    let task = cluster.client().singleton_until_ok("job", DAY, |_| {
        runs += 1;
        async move {
            assert!(runs > 1, "the first run panics");
            Ok::<_, Error>(runs)
        }
    });
    assert_eq!(task.await, Ok(2));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_run_that_has_returned_is_not_repeated_after_a_stop_or_a_dropped_call() {
    let mut cluster = Cluster::start(1).await;
    for (name, drops_call) in [("stopped", false), ("dropped", true)] {
        let (report, mut runs) = mpsc::unbounded_channel();
        let node = cluster.node(0);
        let call = node.client().singleton_every(name, DAY, |_| {
            // As on another thread, the stop begins just before the run returns.
            assert!(drops_call || node.shutdown().now_or_never().is_none());
            std::future::ready(report.send(()))
        });
        tokio::select! {
            ended = call => assert_eq!(ended, Err(Error::Stopped)),
            _ = runs.recv(), if drops_call => {}
        }
        assert!(drops_call || runs.try_recv().is_ok());
        cluster.stop(0).await;
        cluster.start_again(0).await;
        let again = move |_| std::future::ready(report.send(()));
        tokio::spawn(cluster.node(0).client().singleton_every(name, DAY, again));
        advance(30 * SECOND).await;
        assert!(runs.is_empty(), "{name}");
    }
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_run_that_is_cut_off_keeps_its_due_time_and_commits_its_writes_once() {
    let mut cluster = Cluster::start(3).await;
    let (report, mut runs) = mpsc::unbounded_channel();
    let attempts = Arc::new(Mutex::new(0));
    let bill = move |fence: Fence| {
        *attempts.lock() += 1;
        let (report, is_repetition) = (report.clone(), *attempts.lock() > 1);
        async move {
            if is_repetition {
                assert_eq!(fence.complete(async |tx| tx.increment("invoices", 1).await).await, Ok(1));
                let again = fence.complete(async |tx| tx.increment("invoices", 1).await).await;
                assert_eq!(again.unwrap_err().kind(), ErrorKind::Invalid);
            }
            report.send(fence.due()).unwrap();
            std::future::pending::<Result<(), Error>>().await
        }
    };
    let mut due = Vec::new();
    for member in 0..3 {
        tokio::spawn(cluster.node(member).client().keyspace("shop/").singleton_every(
            "bill",
            DAY,
            bill.clone(),
        ));
        advance(5 * SECOND).await;
        due.push(runs.try_recv().ok());
        cluster.stop(member).await;
        cluster.start_again(member).await;
    }
    assert!(due[0].is_some() && due[0] == due[1] && due[2].is_none(), "{due:?}");
    assert_eq!(cluster.client().typed::<u8>().get("shop/invoices").await, Ok(Some(1)));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn the_completion_and_not_the_result_decides_whether_a_run_counts() {
    let (cluster, mut runs) = (Cluster::start(1).await, 0);
    let task = cluster.client().singleton_every("report", DAY, |fence| {
        runs += 1;
        let refusal = (runs == 1).then(|| Error::Invalid("not yet".into()));
        async move {
            let completed = fence.complete(async move |_| refusal.map_or(Ok(()), Err)).await;
            if completed.is_ok() { Err("it fails after its completion") } else { Ok(()) }
        }
    });
    assert!(tokio::time::timeout(30 * SECOND, task).await.is_err());
    assert_eq!(runs, 2);
    let plain = cluster.client().singleton("job", DAY, async |fence| fence.complete(async |_| Ok(())).await);
    assert_eq!(plain.await.unwrap_err().kind(), ErrorKind::Invalid);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_daily_task_runs_at_its_time_in_utc() {
    let (cluster, (report, mut runs)) = (Cluster::start(1).await, mpsc::unbounded_channel());
    let (store, reporting) = (cluster.client(), report.clone());
    let clock = cloned(async move |fence| reporting.send(fence.due()).map_err(|_| Error::Stopped));
    store.singleton("clock", DAY, clock).await.unwrap();
    let now = runs.recv().await.unwrap().duration_since(UNIX_EPOCH).unwrap();
    let (begin, minutes) = (Instant::now(), now.as_secs() / 60 + 2);
    let (hour, minute) = ((minutes / 60 % 24) as u8, (minutes % 60) as u8);
    tokio::spawn(store.singleton_daily("bill", hour, minute, async move |fence| {
        report.send(fence.due())?;
        Ok(())
    }));
    let due = Duration::from_mins(minutes);
    assert_eq!(runs.recv().await, Some(UNIX_EPOCH + due));
    assert_took(begin, due.saturating_sub(now + SECOND)..=due.saturating_sub(now) + SECOND);
    advance(5 * SECOND).await;
    assert!(runs.is_empty());
    cluster.shutdown().await;
}
