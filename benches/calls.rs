//! The time of each call of `Kv` for one caller: embedded and remote, on small and large inputs.
//!
//! ```text
//! cargo bench -p setstone --profile release --bench calls             # one member in this process, on disk
//! cargo bench -p setstone --profile release --bench calls -- prefix   # only the calls with this word in their names
//! ```
//!
//! A small input is a value of 100 bytes, or 10 such keys. A large one is a value of 100 KiB, 10,000 keys, or 100 keys
//! in a transaction. Each figure is a median, of the calls of `CALLS_MILLIS` (default 500) and of at least three.

#![allow(clippy::disallowed_methods, missing_docs)]

use std::time::Duration;

use setstone::Node;
use setstone::client::Watched;
use setstone::prelude::*;
use tokio::time::Instant;

type Failure = Box<dyn std::error::Error>;

const TTL: Duration = Duration::from_hours(1);
/// Number of keys that one transaction writes.
const BATCH: usize = 100;

const CALLS: [&str; 28] = [
    "get",
    "get_prefix",
    "range_prefix, the last 10",
    "typed get",
    "put",
    "put_with_lease",
    "put_with_ttl",
    "put_with_shared_ttl",
    "typed put",
    "create",
    "compare_and_swap",
    "update",
    "increment",
    "increment_with_ttl",
    "transact, reading",
    "transact, reading and writing",
    "transact, put_with_ttl",
    "with_revision",
    "delete",
    "delete_prefix",
    "delete_range",
    "watch, with its put",
    "watch_prefix, with its delete_prefix",
    "mirror",
    "view",
    "singleton",
    "singleton_runner",
    "membership",
];

struct Input {
    /// Text, which compresses as that of a service does.
    value: String,
    keys: usize,
}

/// Writes the keys below `many/`.
async fn fill(store: &Keyspace, keys: usize) -> Result<(), Error> {
    let value = &"v".repeat(98);
    let batch = |first: usize| {
        store.transact(move |tx| async move {
            (first..keys.min(first + BATCH)).try_for_each(|key| tx.put_json(format!("many/{key:05}"), value))
        })
    };
    futures::future::try_join_all((0..keys).step_by(BATCH).map(batch)).await.map(drop)
}

/// Brings back what the last call has used up.
async fn prepare(store: &Keyspace, call: &str, input: &Input) -> Result<(), Error> {
    match call {
        "create" => store.delete("one").await.map(drop),
        "delete" => store.put("one", &input.value).await.map(drop),
        "delete_prefix" | "delete_range" | "watch_prefix, with its delete_prefix" => {
            fill(store, input.keys).await
        }
        _ => Ok(()),
    }
}

async fn next_events(watch: &mut setstone::client::Watcher) -> Result<(), Failure> {
    while !matches!(watch.next().await.ok_or("the watch has ended")??, Watched::Events(_)) {}
    Ok(())
}

async fn make(
    store: &Keyspace,
    call: &str,
    Input { value, keys }: &Input,
    lease: i64,
) -> Result<(), Failure> {
    let batch = || (0..BATCH.min(*keys)).map(|key| format!("many/{key:05}"));
    match call {
        "get" => drop(store.get("one").await?),
        "get_prefix" => drop(store.get_prefix("many/").await?),
        "range_prefix, the last 10" => drop(store.range_prefix("many/").rev().limit(10).await?),
        "typed get" => drop(store.typed::<String>().get("typed").await?),
        "put" => drop(store.put("one", value).await?),
        "put_with_lease" => drop(store.put_with_lease("one", value, lease).await?),
        "put_with_ttl" => drop(store.put_with_ttl("one", value, TTL).await?),
        "put_with_shared_ttl" => drop(store.put_with_shared_ttl("one", value, TTL).await?),
        "typed put" => drop(store.typed::<String>().put("typed", value).await?),
        "create" => drop(store.create("one", value).await?),
        "compare_and_swap" => drop(store.compare_and_swap("one", value, value).await?),
        "update" => drop(store.update("one", |_| Some(value)).await?),
        "increment" => drop(store.increment("counter", 1).await?),
        "increment_with_ttl" => drop(store.increment_with_ttl("counter", 1, TTL).await?),
        "transact, reading" | "transact, reading and writing" => {
            let done = store.transact(|tx| async move {
                for key in batch() {
                    let old = tx.get(&key).await?.unwrap_or_default();
                    if call.ends_with("writing") {
                        tx.put(key, old);
                    }
                }
                Ok(())
            });
            done.await?;
        }
        "transact, put_with_ttl" => {
            let written = store.transact(|tx| async move {
                batch().for_each(|key| tx.put_with_ttl(key, "1", TTL));
                Ok(())
            });
            written.await?;
        }
        "with_revision" => {
            store.with_revision(|store| async move { store.put("one", value).await }).await?;
        }
        "delete" => drop(store.delete("one").await?),
        "delete_prefix" => drop(store.delete_prefix("many/").await?),
        "delete_range" => drop(store.delete_range("many/".."many0").await?),
        "watch, with its put" => {
            let mut watch = store.watch("one");
            store.put("one", value).await?;
            next_events(&mut watch).await?;
        }
        "watch_prefix, with its delete_prefix" => {
            let mut watch = store.watch_prefix("many/");
            store.delete_prefix("many/").await?;
            next_events(&mut watch).await?;
        }
        "mirror" => drop(store.mirror("many/").next().await.ok_or("the mirror has ended")??),
        "view" => store.typed::<String>().view("many/").ready().await?,
        "singleton" => store.singleton("task", TTL, |_| async { Ok(()) }).await?,
        "singleton_runner" => drop(store.singleton_runner("task").await?),
        "membership" => drop(store.membership().list().await?),
        _ => return Err(format!("there is no call {call}").into()),
    }
    Ok(())
}

/// Returns the median time of a call, in a keyspace that is empty afterwards.
async fn measure(store: &Keyspace, call: &str, input: &Input, budget: Duration) -> Result<Duration, Failure> {
    let lease = setstone::client::Client::grant(store, 0, TTL.as_secs().cast_signed()).await?.value.id;
    store.put("one", &input.value).await?;
    store.typed::<String>().put("typed", &input.value).await?;
    fill(store, input.keys).await?;
    let (began, mut times) = (Instant::now(), Vec::new());
    while times.len() < 3 || began.elapsed() < budget {
        prepare(store, call, input).await?;
        let called = Instant::now();
        Box::pin(make(store, call, input, lease)).await?;
        times.push(called.elapsed());
    }
    // Otherwise the member would compact during a later call.
    store.delete_prefix("").await?;
    let revision = store.put("end", "").await?;
    setstone::client::Client::compact(store, setstone::client::Compact { revision, physical: true }).await?;
    times.sort_unstable();
    Ok(times.get(times.len() / 2).copied().unwrap_or_default())
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let word = std::env::args().skip(1).find(|word| !word.starts_with('-')).unwrap_or_default();
    let budget = Duration::from_millis(std::env::var("CALLS_MILLIS").map_or(Ok(500), |text| text.parse())?);
    let root = tempfile::tempdir()?;
    let node = Node::builder().data_dir(root.path()).set("listen-client", "127.0.0.1:0").start().await?;
    node.ready(Instant::now() + TTL).await?;
    let remote = Remote::new(&node.addresses().client.to_string(), &Options::default())?;
    let stores = [node.client().keyspace("embedded/"), remote.keyspace("remote/")];
    let input =
        |bytes, keys| Input { value: String::from_utf8_lossy(&harness::prose(1, bytes)).into_owned(), keys };
    let inputs = [input(100, 10), input(100 << 10, 10_000)];

    println!(
        "| Call, µs | Embedded, small | Embedded, large | Remote, small | Remote, large |\n|---|---:|---:|---:|---:|"
    );
    for call in CALLS.into_iter().filter(|call| call.contains(&word)) {
        let mut row = Vec::new();
        for store in &stores {
            for input in &inputs {
                row.push(format!("{:.1}", measure(store, call, input, budget).await?.as_secs_f64() * 1e6));
            }
        }
        println!("| {call} | {} |", row.join(" | "));
    }
    node.shutdown().await;
    Ok(())
}
