//! The order of a run's clients: those of the plan or the script of a scenario, then the audit and the final tests.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{LocalBoxFuture, try_join_all};
use tokio::task::spawn_local;

use super::shared::Shared;
use super::watching::Observer;
use super::workload::{self, Caller, patience};
use super::world::Pod;
use super::{
    AUDIT, anonymous, audit, calm, exchange, lasting, locking, moving, permissions, rows, total_loss,
};
use crate::error::Error;

/// Interval at which clients look whether they may begin.
const AGAIN: Duration = Duration::from_millis(100);

type Client = LocalBoxFuture<'static, Result<(), Error>>;

/// Runs all clients to their end.
pub(super) async fn run(shared: Shared) -> turmoil::Result {
    let place = &place(&shared, 0);
    let checked = async {
        match shared.scenario {
            Some(scenario) => scenario.play(&shared, place).await,
            None => all(callers(&shared)).await?,
        }
        audit::run(Caller::new("audit", shared.clone(), place, AUDIT), shared.clone()).await;
        Ok(())
    };
    let main = async {
        tokio::select! {
            biased;
            checked = checked => checked,
            () = may_call(&shared).then(|()| anonymous::run(&shared, place)) => Ok::<_, Box<dyn std::error::Error>>(()),
        }?;
        exchange::run(&shared, place).await;
        match &shared.uploads {
            Some(uploads) => total_loss::run(&shared, uploads, place).await,
            None => calm::run(&shared, place).await,
        }
        Ok(())
    };
    futures::try_join!(main, all(watchers(&shared))).map(drop)
}

/// Runs each client as a task of its own.
async fn all(clients: Vec<Client>) -> turmoil::Result {
    try_join_all(clients.into_iter().map(spawn_local).map(async |task| Ok(task.await??)))
        .await
        .map(drop::<Vec<()>>)
}

/// Returns the environment of a client, with dice of its own.
fn place(shared: &Shared, number: usize) -> Pod {
    Pod::new(100 + number as u16, shared.plan.seed)
}

async fn may_call(shared: &Shared) {
    while !shared.may_call.get() {
        tokio::time::sleep(AGAIN).await; // Simulated time.
    }
}

/// Returns a client that begins when the cluster has its first content.
fn client(
    shared: &Shared,
    number: usize,
    work: impl AsyncFnOnce(Shared, Pod) -> Result<(), Error> + 'static,
) -> Client {
    let (shared, place) = (shared.clone(), place(shared, number));
    Box::pin(async move {
        may_call(&shared).await;
        work(shared, place).await
    })
}

/// Returns the clients that call until the faults are healed.
fn callers(shared: &Shared) -> Vec<Client> {
    let plan = &shared.plan;
    let (origin, from) = (shared.clone(), place(shared, 1));
    let mut all: Vec<Client> = vec![
        Box::pin(async move { moving::run(&origin, &from).await }),
        client(shared, 2, async |shared, place| {
            Caller::new("archive", shared, &place, patience()).archive().map(Ok).await
        }),
        client(shared, 3, async |shared, place| workload::tenants(&shared, &place).map(Ok).await),
        client(shared, 4, async |shared, place| locking::lockers(&shared, &place).await),
        client(shared, 7, async |shared, place| rows::run(&shared, &place).map(Ok).await),
    ];
    if plan.has_users {
        all.push(client(shared, 5, async |shared, place| permissions::users(&shared, &place).await));
    }
    if lasting::has(plan.seed) {
        all.push(client(shared, 6, async |shared, place| lasting::witness(&shared, &place).map(Ok).await));
    }
    all.extend((0..usize::from(plan.clients)).map(|number| {
        client(shared, 100 + number, async move |shared, place| {
            Caller::new(&format!("c{number}"), shared, &place, patience()).run().map(Ok).await
        })
    }));
    all
}

/// Returns the clients that watch until they have seen the audit's last write.
fn watchers(shared: &Shared) -> Vec<Client> {
    let watcher = |number| {
        client(shared, 200 + number, async move |shared, place| {
            Observer::new(&format!("w{number}"), shared, &place)?.run().map(Ok).await
        })
    };
    (0..usize::from(shared.watching.get())).map(watcher).collect()
}
