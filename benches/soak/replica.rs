//! One replica of the service. It accepts events once by their request IDs, delivers them through a work queue, and keeps
//! a history of the deliveries. It stops in order when its standard input ends.

use std::io::Write as _;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use setstone::Node;
use setstone::prelude::*;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, sleep};

use crate::{Delivered, Failure, REPLICAS, Start};

/// Number of senders of each replica.
const SENDERS: u64 = 32;
/// Number of its workers.
const WORKERS: u64 = 12;
/// Shortest time between two events of a sender, which makes 4,000 a second in all. So the number of live request IDs
/// does not grow with the speed of the machine.
const PACE: Duration = Duration::from_millis(24);
const REQUEST_ID_TTL: Duration = Duration::from_secs(20);
/// The history keeps the deliveries of this many revisions.
const RETENTION_REVISIONS: i64 = 100_000;
/// Number of jobs above which the senders wait.
const BACKLOG: u64 = 4_000;
/// Time after which the jobs and the single task of a killed replica pass to another.
const TAKE_OVER: Duration = Duration::from_secs(5);
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
const RETRY: Duration = Duration::from_millis(100);

#[derive(Deserialize, Serialize)]
struct Event {
    number: u64,
    body: String,
}

#[derive(Clone)]
struct Service {
    store: Keyspace,
    queue: Queue<Event>,
}

pub async fn run(Start { ordinal, peers, directory, events }: Start) -> Result<(), Failure> {
    let node = Node::builder().peers(ordinal, peers).data_dir(directory).start().await?;
    let store = node.client().keyspace("hooks/");
    let service = Service { queue: Queue::new(store.clone(), "deliveries", TAKE_OVER), store };
    let (has_room, mut tasks) = (watch::Sender::new(true), JoinSet::new());
    let numbers = |count: u64| (0..count).map(move |task| task + count * u64::from(ordinal));
    for sender in numbers(SENDERS) {
        tasks.spawn(service.clone().send(sender, events, has_room.subscribe()));
    }
    for worker in numbers(WORKERS) {
        tasks.spawn(service.clone().work(worker));
    }
    tasks.spawn(service.clone().trim_history());
    tasks.spawn(service.report(has_room));
    let (closes, closed) = tokio::sync::oneshot::channel::<()>();
    std::thread::spawn(move || (std::io::stdin().lines().count(), closes));
    let failed = async {
        while let Some(ended) = tasks.join_next().await {
            ended??;
        }
        Ok::<_, Failure>(())
    };
    tokio::select! {
        _ = closed => {}
        failed = failed => failed?,
        error = node.failed() => return Err(error.into()),
    }
    node.shutdown().await;
    Ok(())
}

/// Returns `None` after a pause, if the restart of a replica explains the error.
async fn outlast<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    let may_pass =
        |kind| matches!(kind, ErrorKind::Unavailable | ErrorKind::OutcomeUnknown | ErrorKind::Fenced);
    match result {
        Err(error) if error != Error::Stopped && may_pass(error.kind()) => {
            sleep(RETRY).await;
            Ok(None)
        }
        result => result.map(Some),
    }
}

impl Service {
    /// Sends the events of one sender. The store has its next number, from which it continues after a restart.
    async fn send(
        self,
        sender: u64,
        events: u64,
        mut has_room: watch::Receiver<bool>,
    ) -> Result<(), Failure> {
        let mut pace = tokio::time::interval(PACE);
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            pace.tick().await;
            has_room.wait_for(|has_room| *has_room).await?;
            if outlast(self.accept_next(sender, events).await).await? == Some(false) {
                return Ok(());
            }
        }
    }

    /// Returns whether the sender had an event left.
    async fn accept_next(&self, sender: u64, events: u64) -> Result<bool, Error> {
        let next = &format!("senders/{sender}");
        let accepted = self.store.transact(|tx| async move {
            let number = tx.get_json(next).await?.unwrap_or(sender);
            if number >= events {
                return Ok(false);
            }
            let seen = format!(
                "seen/evt-{:032x}",
                u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)
            );
            if tx.get(&seen).await?.is_none() {
                let job = self.queue.push_in(&tx, &Event { number, body: seen.repeat(5) }).await?;
                if number % 10 == 0 {
                    tx.put_with_ttl(seen, job, REQUEST_ID_TTL);
                } else {
                    tx.put_with_shared_ttl(seen, job, REQUEST_ID_TTL);
                }
            }
            tx.put_json(next, &(number + SENDERS * u64::from(REPLICAS)))?;
            Ok(true)
        });
        accepted.await
    }

    async fn work(self, worker: u64) -> Result<(), Failure> {
        let total = &format!("delivered/{worker}");
        loop {
            let Some(job) = outlast(self.queue.claim().await).await? else { continue };
            let (event, token) = (job.value(), job.token());
            let completed = job.complete(|tx| async move {
                let Delivered { count, sum } = tx.get_json(total).await?.unwrap_or_default();
                tx.put_json(total, &Delivered { count: count + 1, sum: sum + event.number })?;
                tx.put_json(format!("history/{token:016}-{}", event.number), event)
            });
            outlast(completed.await).await?;
        }
    }

    async fn trim_history(self) -> Result<(), Failure> {
        let trim = |fence: Fence| async move {
            let oldest = fence.store().put("trimmed", "").await? - RETENTION_REVISIONS;
            fence
                .store()
                .delete_range("history/".to_owned()..format!("history/{:016}", oldest.max(0)))
                .await?;
            Ok::<_, Error>(())
        };
        Ok(self.store.singleton_every("retention", Duration::from_secs(2), trim).await?)
    }

    async fn report(self, has_room: watch::Sender<bool>) -> Result<(), Failure> {
        loop {
            sleep(REPORT_INTERVAL).await;
            let Some(counts) = outlast(self.queue.counts().await).await? else { continue };
            has_room.send_replace(counts.total() < BACKLOG);
            let Some(totals) = outlast(self.store.get_prefix("delivered/").await).await? else { continue };
            let mut all = Delivered::default();
            for pair in totals {
                let Delivered { count, sum } = serde_json::from_slice(&pair.value)?;
                all = Delivered { count: all.count + count, sum: all.sum + sum };
            }
            writeln!(std::io::stdout(), "{}", serde_json::to_string(&all)?)?;
        }
    }
}
