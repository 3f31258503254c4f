//! The time of each call of `Kv` for one caller: embedded and remote, on small and large inputs.
//!
//! ```text
//! cargo bench -p setstone --profile release --bench calls             # one member in this process, on disk
//! cargo bench -p setstone --profile release --bench calls -- prefix   # only the calls with this word in their names
//! ```
//!
//! A small input is a value of 100 bytes, or 10 such keys. A large one is a value of 100 KiB, 10,000 keys, or 100 keys
//! in a transaction. Each figure is a median, of the calls of `CALLS_MILLIS` (default 500) and of at least three.
//!
//! A second table has the rate at which many callers change one key, on one member and spread over three. The word `callers`
//! selects it alone.

#![allow(clippy::disallowed_methods, missing_docs)]

use std::time::Duration;

use setstone::Node;
use setstone::client::toolkit::cloned;
use setstone::client::{TaskError, Watched};
use setstone::prelude::*;
use setstone::testing::TestCluster;
use tokio::time::Instant;

type Failure = Box<dyn std::error::Error>;

const TTL: Duration = Duration::from_hours(1);
/// Number of keys that one transaction writes.
const BATCH: usize = 100;

const CALLS: [&str; 42] = [
    "get",
    "local get",
    "local get_prefix",
    "get_prefix",
    "range_prefix, the last 10",
    "typed get",
    "typed local get",
    "typed entry",
    "typed entries",
    "put",
    "put_with_lease",
    "put_with_ttl",
    "put_with_shared_ttl",
    "typed put",
    "typed put_with_lease",
    "typed put_with_ttl",
    "typed put_with_shared_ttl",
    "typed create",
    "typed compare_and_swap",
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
    "delete_range, around .setstone/",
    "watch, with its put",
    "watch_prefix, with its delete_prefix",
    "mirror",
    "view",
    "singleton",
    "singleton_runner",
    "singleton_every, a run with complete",
    "singleton_daily, a missed run",
    "work, with its push",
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
async fn prepare(whole: &Keyspace, store: &Keyspace, call: &str, input: &Input) -> Result<(), Error> {
    match call {
        "create" => store.delete("one").await.map(drop),
        "typed create" => store.delete("typed").await.map(drop),
        "delete" => store.put("one", &input.value).await.map(drop),
        "delete_prefix"
        | "delete_range"
        | "delete_range, around .setstone/"
        | "watch_prefix, with its delete_prefix" => fill(store, input.keys).await,
        // The last run was in 1970.
        _ if call.starts_with("singleton_") && call.contains(", a ") => {
            whole.put(".setstone/tasks/calls%2Fperiodic", "0").await.map(drop)
        }
        _ => Ok(()),
    }
}

/// Makes a call that runs a closure of the program, until that has run once.
async fn make_task(
    store: &Keyspace,
    queue: &Queue<String>,
    call: &str,
    value: &String,
) -> Result<(), Failure> {
    let (report, mut has_run) = tokio::sync::mpsc::unbounded_channel();
    if call.starts_with("work") {
        queue.push(value).await?;
        return Ok(queue.work(1, async move |_| Ok(report.send(())?)).until(has_run.recv()).await?);
    }
    let task = async move |fence: Fence| -> Result<(), TaskError> {
        fence.complete(async |tx| tx.put_json("typed", value)).await?;
        Ok(report.send(())?)
    };
    let running = if call.starts_with("singleton_daily") {
        store.singleton_daily("periodic", 0, 0, task)
    } else {
        store.singleton_every("periodic", TTL, cloned(task))
    };
    tokio::select! {
        ended = running => Ok(ended?),
        _ = has_run.recv() => Ok(()),
    }
}

async fn make_typed(store: &Keyspace, call: &str, value: &String, lease: i64) -> Result<(), Failure> {
    let typed = store.typed::<String>();
    match call {
        "typed get" => drop(typed.get("typed").await?),
        "typed local get" => drop(typed.local().get("typed").await?),
        "typed entry" => drop(typed.entry("typed").await?),
        "typed entries" => drop(typed.entries("many/").await?),
        "typed put" => drop(typed.put("typed", value).await?),
        "typed put_with_lease" => drop(typed.put_with_lease("typed", value, lease).await?),
        "typed put_with_ttl" => drop(typed.put_with_ttl("typed", value, TTL).await?),
        "typed put_with_shared_ttl" => drop(typed.put_with_shared_ttl("typed", value, TTL).await?),
        "typed create" => drop(typed.create("typed", value).await?),
        "typed compare_and_swap" => drop(typed.compare_and_swap("typed", value, value).await?),
        _ => return Err(format!("there is no call {call}").into()),
    }
    Ok(())
}

async fn next_events(watch: &mut setstone::client::Watcher) -> Result<(), Failure> {
    while !matches!(watch.next().await.ok_or("the watch has ended")??, Watched::Events(_)) {}
    Ok(())
}

async fn make(
    store: &Keyspace,
    queue: &Queue<String>,
    call: &str,
    Input { value, keys }: &Input,
    lease: i64,
) -> Result<(), Failure> {
    let batch = || (0..BATCH.min(*keys)).map(|key| format!("many/{key:05}"));
    match call {
        "get" => drop(store.get("one").await?),
        "get_prefix" => drop(store.get_prefix("many/").await?),
        "range_prefix, the last 10" => drop(store.range_prefix("many/").rev().limit(10).await?),
        "local get" => drop(store.local().get("one").await?),
        "local get_prefix" => drop(store.local().get_prefix("many/").await?),
        "put" => drop(store.put("one", value).await?),
        "put_with_lease" => drop(store.put_with_lease("one", value, lease).await?),
        "put_with_ttl" => drop(store.put_with_ttl("one", value, TTL).await?),
        "put_with_shared_ttl" => drop(store.put_with_shared_ttl("one", value, TTL).await?),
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
        "delete_range, around .setstone/" => drop(store.delete_range(.."many0").await?),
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
        _ if call.starts_with("typed") => make_typed(store, call, value, lease).await?,
        _ => make_task(store, queue, call, value).await?,
    }
    Ok(())
}

/// Returns the median time of a call, in a keyspace that is empty afterwards.
async fn measure(whole: &Keyspace, call: &str, input: &Input, budget: Duration) -> Result<Duration, Failure> {
    let store = &whole.keyspace("calls/");
    let queue = Queue::new(store.clone(), "jobs", TTL);
    let lease = setstone::client::Client::grant(store, 0, TTL.as_secs().cast_signed()).await?.value.id;
    store.put("one", &input.value).await?;
    store.typed::<String>().put("typed", &input.value).await?;
    fill(store, input.keys).await?;
    let (began, mut times) = (Instant::now(), Vec::new());
    while times.len() < 3 || began.elapsed() < budget {
        prepare(whole, store, call, input).await?;
        let called = Instant::now();
        Box::pin(make(store, &queue, call, input, lease)).await?;
        times.push(called.elapsed());
    }
    // Otherwise the member would compact during a later call.
    store.delete_prefix("").await?;
    let revision = store.put("end", "").await?;
    setstone::client::Client::compact(store, setstone::client::Compact { revision, physical: true }).await?;
    times.sort_unstable();
    Ok(times.get(times.len() / 2).copied().unwrap_or_default())
}

/// Returns the calls per second of `callers` tasks that each change the same key again and again.
async fn rate(
    stores: &[Keyspace],
    call: &'static str,
    callers: usize,
    budget: Duration,
) -> Result<f64, Failure> {
    let began = Instant::now();
    let caller = move |store: Keyspace| async move {
        let mut count = 0;
        while count == 0 || began.elapsed() < budget {
            match call {
                "put" => store.put(call, "1").await?,
                "increment" => store.increment(call, 1).await?,
                _ => store.increment_with_ttl(call, 1, TTL).await?,
            };
            count += 1;
        }
        Ok::<u32, Error>(count)
    };
    let tasks = stores.iter().cycle().take(callers).map(|store| tokio::spawn(caller(store.clone())));
    let count: Result<u32, Error> = futures::future::try_join_all(tasks).await?.into_iter().sum();
    Ok(f64::from(count?) / began.elapsed().as_secs_f64())
}

async fn print_rates(alone: &[Keyspace; 2], budget: Duration) -> Result<(), Failure> {
    let root = tempfile::tempdir()?;
    let cluster = TestCluster::start_with(3, &[("data-dir", &root.path().to_string_lossy())]).await?;
    let members: Vec<_> =
        (0..3).filter_map(|at| cluster.node(at)).map(|node| node.client().keyspace("")).collect();
    println!("\n| One key, calls/s | Embedded | Remote | Three members |\n|---|---:|---:|---:|");
    for callers in [1, 100, 3_000] {
        for call in ["put", "increment", "increment_with_ttl"] {
            let mut row = Vec::new();
            for stores in alone.chunks(1).chain([&members[..]]) {
                row.push(format!("{:.0}", rate(stores, call, callers, budget).await?));
            }
            println!("| {call}, callers: {callers} | {} |", row.join(" | "));
        }
    }
    cluster.shutdown().await;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let word = std::env::args().skip(1).find(|word| !word.starts_with('-')).unwrap_or_default();
    let budget = Duration::from_millis(std::env::var("CALLS_MILLIS").map_or(Ok(500), |text| text.parse())?);
    let root = tempfile::tempdir()?;
    let node = Node::builder().data_dir(root.path()).set("listen-client", "127.0.0.1:0").start().await?;
    node.ready(Instant::now() + TTL).await?;
    let remote = Remote::new(&node.addresses().client.to_string(), &Options::default())?;
    let stores = [node.client().keyspace(""), remote.keyspace("")];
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
    if "callers".contains(&word) {
        print_rates(&stores, budget).await?;
    }
    node.shutdown().await;
    Ok(())
}
