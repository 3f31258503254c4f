//! Measures the lag of a standby of three pods, behind a round trip of 80 ms, under the writes of Kubernetes nodes.
//!
//! `STANDBY_NODES` (default 500) and `STANDBY_SECONDS` (default 35) change the load.

use setstone::client::{Client, Compact, Options, Put, Remote, Watch, Watched};
use setstone_playground::{self as playground, Playground};
use tokio::time::{Instant, sleep_until, timeout};

use super::link::Link;
use super::*;

/// Kind, bytes and writes a second of 1,000 nodes, as in `benches/in-use`.
const WRITES: [(&str, usize, u32); 4] =
    [("leases", 500, 100), ("nodes", 20_000, 3), ("events", 700, 80), ("pods", 12_000, 80)];

/// Starts three pods with these flags. Returns them, and a client with the options `client`.
pub(super) async fn pods(run: &Path, flags: &[&str], client: &Options) -> (Playground, Remote) {
    let mut options = playground::Options::new(std::env::var("SETSTONE_BIN").expect("SETSTONE_BIN"));
    (options.replicas, options.run) = (3, Some(run.into()));
    options.arguments.extend(flags.iter().map(Into::into));
    let pods = Playground::start(options).await.unwrap();
    pods.wait_ready(PATIENCE).await.unwrap();
    let client = Remote::new(&pods.endpoints().pods.join(","), client).unwrap();
    (pods, client)
}

/// Returns the writes in their order: when each is due, its kind and its size.
fn plan(nodes: u32, seconds: u32) -> Vec<(Duration, &'static str, usize)> {
    let of_kind = |(kind, bytes, rate): (&'static str, usize, u32)| {
        let count = rate * nodes * seconds / 1_000;
        (0..count).map(move |number| (Duration::from_secs(seconds.into()) * number / count, kind, bytes))
    };
    let mut plan: Vec<_> = WRITES.into_iter().flat_map(of_kind).collect();
    plan.sort_unstable();
    plan
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "weekly lag"]
async fn a_distant_standby_lags_by_less_than_a_second() {
    let setting = |name, default| std::env::var(name).map_or(default, |text| text.parse::<u32>().unwrap());
    let (nodes, root) = (setting("STANDBY_NODES", 500), tempfile::tempdir().unwrap());
    let plan = plan(nodes, setting("STANDBY_SECONDS", 35));
    let [east, west] = ["a", "b"].map(|name| root.path().join(name));
    let client = Options::default();
    let ((near, primary), (far, standby)) =
        tokio::join!(pods(&east, &[], &client), pods(&west, &[], &client));
    let link = Link::start(Duration::from_millis(40));
    link.lead_to(near.endpoints().pods[0].strip_prefix("http://"));
    let arguments =
        ["standby", "follow", "--from", &link.address, "--endpoints", &far.endpoints().pods.join(",")];
    let mut follower = Process::start(&mut setstone(&arguments));
    follower.says("0 behind").await;
    primary.grant(1, 3_600).await.unwrap();

    let all = Watch { key: "\0".into(), range_end: "\0".into(), start_revision: 2, ..Watch::default() };
    let (mut watcher, began) = (standby.watch(all), Instant::now());
    let write = async |number: usize| {
        let (due, kind, bytes) = plan[number];
        sleep_until(began + due).await;
        let (key, value) = (format!("{kind}/{number}").into(), harness::prose(number as u64, bytes).into());
        let put = Put { key, value, lease: (kind == "events").into(), ..Put::default() };
        let revision = primary.put(put).await.unwrap().header.revision;
        if [plan.len() / 3, plan.len() * 2 / 3].contains(&number) {
            primary.compact(Compact { revision: revision / 2 + 1, physical: false }).await.unwrap();
        }
    };
    // A lag counts from when the write was due at the primary until a watcher of the standby has it.
    let mut lags = Vec::new();
    let receive = async {
        while lags.len() < plan.len() {
            let item = timeout(PATIENCE, watcher.next()).await.unwrap().unwrap().unwrap();
            let Watched::Events(events) = item else { continue };
            for event in events {
                let number = str::from_utf8(&event.kv.key).unwrap().split_once('/').unwrap().1;
                lags.push((began + plan[number.parse::<usize>().unwrap()].0).elapsed());
            }
        }
    };
    let writes: futures::stream::FuturesUnordered<_> = (0..plan.len()).map(write).collect();
    tokio::join!(futures::StreamExt::count(writes), receive);
    lags.sort_unstable();
    let [median, p99, most] = [50, 99, 100].map(|percent| lags[(lags.len() - 1) * percent / 100]);
    println!(
        "{} writes of {nodes} nodes: lag {median:.0?} at p50, {p99:.0?} at p99, {most:.0?} at most",
        lags.len()
    );
    drop(follower);
    tokio::join!(near.hurry(), far.hurry());
    assert!(p99 < Duration::from_secs(1));
}
