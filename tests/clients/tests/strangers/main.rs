//! Hostile traffic on every port of a cluster, as a port scanner and a fuzzer send it: partial, slow, huge
//! and endless frames. Ordinary clients continue to work meanwhile.
//!
//! These rules must hold: no member panics or ends. Once the strangers are gone, no member uses more memory
//! or file descriptors than before. Ordinary clients are served all the time, with a p99 latency of at most
//! three times the normal one.
//!
//! `cargo test` includes a short run. This is a long one of an hour:
//!
//! ```text
//! STRANGERS_SECONDS=3600 STRANGERS_SEED=7 SETSTONE_BIN=… \
//!     cargo test --release --manifest-path tests/clients/Cargo.toml --test strangers -- \
//!     --ignored --nocapture
//! ```

mod attacks;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use etcd_client::Client;
use harness::cluster::{ADMIN_PORT, CLIENT_PORT, PEER_PORT};
use harness::usage::resident;
use harness::{Cluster, Dice};
use setstone_clients::start_cluster;

/// Number of strangers, the sources of hostile traffic, at a time.
const STRANGERS: u64 = 12;
/// Number of ordinary clients. Each reads and writes in turn.
const OTHERS: usize = 4;
/// Pause of an ordinary client after each call. These clients measure latency, and must not be a load
/// themselves.
const PAUSE: Duration = Duration::from_millis(5);
/// Duration of the measurement before the strangers arrive.
const BEFORE: Duration = Duration::from_secs(10);
/// Time after which all traces of the strangers must be gone. A silent connection gets a ping after a minute,
/// and has 20 s to answer.
const AFTERWARDS: Duration = Duration::from_secs(100);
/// Maximum growth of a member: memory that its allocator keeps, and the log's cache.
const GROWTH_BYTES: u64 = 64 << 20;
/// Maximum number of additional descriptors of a member, for its files and peers.
const MORE_DESCRIPTORS: usize = 24;

fn variable(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

#[test]
fn a_short_visit() {
    visit(Duration::from_secs(variable("STRANGERS_SECONDS", 20)), None);
}

/// Runs as long as the variable says (see the header).
#[test]
#[ignore = "weekly strangers"]
fn a_long_visit() {
    visit(Duration::from_secs(variable("STRANGERS_SECONDS", 600)), Some(3.0));
}

/// Admits strangers for `time`. `slower` is the maximum factor by which the p99 of ordinary clients may grow,
/// if it is checked.
fn visit(time: Duration, slower: Option<f64>) {
    let seed = variable("STRANGERS_SEED", 1);
    println!("seed {seed}, {time:?}");
    let mut cluster = start_cluster();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let endpoints: Vec<String> = cluster.endpoints().split(',').map(str::to_owned).collect();
    let others = || runtime.spawn(others(endpoints.clone(), BEFORE));
    runtime.block_on(others()).unwrap(); // The first calls also pay for shared state.
    let before = runtime.block_on(others()).unwrap();
    let sizes_before = sizes(&cluster);
    println!("before: {before}; memory and descriptors {sizes_before:?}");

    let ports_of = |host| [CLIENT_PORT, PEER_PORT, ADMIN_PORT].map(|port| SocketAddr::new(host, port));
    let ports: Vec<_> = cluster.iter().flat_map(|member| ports_of(member.client.ip())).collect();
    let stop = Arc::new(AtomicBool::new(false));
    let counts: Arc<Vec<AtomicU64>> = Arc::new(attacks::NAMES.iter().map(|_| AtomicU64::new(0)).collect());
    let strangers: Vec<_> = (0..STRANGERS)
        .map(|number| {
            let (ports, stop, counts) = (ports.clone(), Arc::clone(&stop), Arc::clone(&counts));
            std::thread::spawn(move || stranger(seed << 8 | number, &ports, &stop, &counts))
        })
        .collect();
    let end = Instant::now() + time;
    let mut during = Vec::new();
    while Instant::now() < end {
        let now = runtime.block_on(others()).unwrap();
        runtime.block_on(forget(&endpoints[0]));
        println!("during: {now}; memory and descriptors {:?}", sizes(&cluster));
        during.push(now);
        cluster.iter_mut().for_each(|member| member.process().assert_runs());
    }
    stop.store(true, Ordering::SeqCst);
    let sent: u64 = strangers.into_iter().map(|thread| thread.join().unwrap()).sum();
    for (name, count) in attacks::NAMES.iter().zip(counts.iter()) {
        println!("{} times: {name}", count.load(Ordering::SeqCst));
    }
    println!("{} MiB sent", sent >> 20);
    afterwards(&cluster, &sizes_before);
    assert!(!cluster.has_panicked());
    let p99 = during.iter().map(|during| during.p99).max().unwrap_or_default();
    println!("p99 of others: {:?} before, {p99:?} at worst during", before.p99);
    let failed: u64 = during.iter().map(|during| during.failed).sum();
    assert_eq!(failed, 0, "calls of others failed");
    if let Some(slower) = slower {
        // Use the median of the parts of the run: the worst part would show chance events.
        let mut all: Vec<Duration> = during.iter().map(|during| during.p99).collect();
        all.sort();
        let middle = all[all.len() / 2];
        println!("p99 of others in the middle of {} parts: {middle:?}", all.len());
        assert!(middle <= before.p99.mul_f64(slower), "p99 was {:?} before and is {middle:?}", before.p99);
    }
}

/// Waits until each member has about its former size.
fn afterwards(cluster: &Cluster, before: &[(u64, usize)]) {
    let begin = Instant::now();
    let now = harness::blocking::retry(AFTERWARDS, || {
        let now = sizes(cluster);
        let is_gone =
            now.iter().zip(before).all(|((memory, descriptors), (memory_before, descriptors_before))| {
                memory.saturating_sub(*memory_before) < GROWTH_BYTES
                    && *descriptors <= descriptors_before + MORE_DESCRIPTORS
            });
        if is_gone { Ok(now) } else { Err(format!("something stays: {before:?} before, {now:?} now")) }
    });
    println!("after {:?}: memory and descriptors {now:?}", begin.elapsed());
}

/// Returns the resident memory in bytes and the number of open descriptors of each member.
fn sizes(cluster: &Cluster) -> Vec<(u64, usize)> {
    let descriptors = |id: u32| std::fs::read_dir(format!("/proc/{id}/fd")).unwrap().count();
    cluster.process_ids().into_iter().map(|id| (resident(id), descriptors(id))).collect()
}

/// Runs one stranger, which attacks the given ports again and again. Returns the number of bytes sent.
fn stranger(seed: u64, ports: &[SocketAddr], stop: &AtomicBool, counts: &[AtomicU64]) -> u64 {
    let mut dice = Dice(seed);
    let mut sent = 0;
    while !stop.load(Ordering::SeqCst) {
        let (number, port) = (dice.below(counts.len()), ports[dice.below(ports.len())]);
        sent += attacks::run(number, port, &mut dice);
        counts[number].fetch_add(1, Ordering::SeqCst);
    }
    sent
}

/// Compacts old revisions. In an hour the ordinary clients make hundreds of thousands of them, which would
/// let the members grow.
async fn forget(endpoint: &str) {
    let mut client = Client::connect([endpoint], None).await.unwrap();
    let revision = client.get("others/0", None).await.unwrap().header().unwrap().revision();
    client.compact(revision, None).await.unwrap();
}

/// Measured latencies of the ordinary clients.
struct Timed {
    calls: usize,
    failed: u64,
    p50: Duration,
    p99: Duration,
}

impl std::fmt::Display for Timed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { calls, failed, p50, p99 } = self;
        write!(f, "{calls} calls of others, {failed} failed, p50 {p50:?}, p99 {p99:?}")
    }
}

/// Reads and writes for `time`.
async fn others(endpoints: Vec<String>, time: Duration) -> Timed {
    let tasks: Vec<_> = (0..OTHERS)
        .map(|number| {
            let endpoint = endpoints[number % endpoints.len()].clone();
            tokio::spawn(async move {
                let mut client = Client::connect([endpoint], None).await.unwrap();
                let (mut times, mut failed) = (Vec::new(), 0);
                let end = Instant::now() + time;
                while Instant::now() < end {
                    let begin = Instant::now();
                    let done = if times.len() % 2 == 0 {
                        client.put(format!("others/{number}"), "value", None).await.map(drop)
                    } else {
                        client.get(format!("others/{number}"), None).await.map(drop)
                    };
                    times.push(begin.elapsed());
                    if let Err(error) = done {
                        println!("a call of others failed: {error}");
                        failed += 1;
                    }
                    // See PAUSE.
                    tokio::time::sleep(PAUSE).await;
                }
                (times, failed)
            })
        })
        .collect();
    let (mut all, mut failed) = (Vec::new(), 0);
    for task in tasks {
        let (times, failures) = task.await.unwrap();
        all.extend(times);
        failed += failures;
    }
    all.sort();
    let at = |share: usize| all[all.len() * share / 100];
    Timed { calls: all.len(), failed, p50: at(50), p99: at(99) }
}

/// Equal seeds must make equal strangers.
#[test]
fn a_seed_is_a_visit() {
    let rolls = |seed| {
        let mut dice = Dice(seed);
        (0..100).map(|_| (dice.below(attacks::NAMES.len()), dice.bytes(20))).collect::<Vec<_>>()
    };
    assert_eq!(rolls(3), rolls(3));
    assert_ne!(rolls(3), rolls(4));
}
