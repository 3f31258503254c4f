//! A large store ages beside etcd's, while its member restarts and a second one joins by snapshot.
//!
//! `DIFFERENTIAL_KEYS` (3,000) is its size, and `SETSTONE_BIN` names another binary than that of this build.

use std::collections::VecDeque;

use harness::command::etcd_directory;
use harness::etcd::{Member, PATIENCE, initial_cluster};
use harness::waiting::within;
use harness::{metrics, web};
use setstone_proto::etcdserverpb::{self as pb, cluster_client::ClusterClient};
use tokio::time::Instant;

use super::aging::Aging;
use super::etcd::Etcd;
use super::program::{self, Call, Step, World};
use super::side::{Answer, Side};
use super::{Both, seeds_or, support};

/// Number of steps between two restarts.
const STEPS: usize = 50;
/// The stream with a watcher of all keys, and the one with watchers from the past.
const LIVE: usize = 0;
const PAST: usize = 1;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow and weekly aged: needs etcd"]
async fn an_aged_store_answers_as_etcd_does() {
    let keys = std::env::var("DIFFERENTIAL_KEYS").map_or(3_000, |text| text.parse().unwrap());
    let binary = support::measured_binary();
    for seed in seeds_or(0..1) {
        Box::pin(live(&binary, seed, keys)).await;
    }
}

async fn live(binary: &str, seed: u64, keys: usize) {
    let (begin, root) = (Instant::now(), tempfile::tempdir().unwrap());
    let etcd = Etcd::start(&etcd_directory()).await;
    let [mut first, mut second] = ["m0", "m1"].map(|name| Member::new(&[binary, "etcd"], root.path(), name));
    let alone = [initial_cluster([&first])];
    let joining = [initial_cluster([&first, &second]), "--initial-cluster-state=existing".into()];
    start(&mut first, &alone, keys).await;
    let (theirs, ours) = (Side::connect("etcd", etcd.address).await, connect(&first).await);
    let both = Both { theirs, ours, world: World::default(), last: VecDeque::new(), seed };
    let mut stores = Stores { both, aging: Aging::new(seed, keys), keys, calls: 0 };
    stores.fill().await;
    stores.turn_to(&first, "the new member").await;
    stores.age().await;

    first.terminate().await;
    start(&mut first, &alone, keys).await;
    stores.turn_to(&first, "the member after a stop").await;
    stores.age().await;

    first.kill();
    start(&mut first, &alone, keys).await;
    stores.turn_to(&first, "the member after a crash").await;
    stores.age().await;

    join(&first, &mut second, &joining, keys).await;
    stores.turn_to(&second, "the member that has joined").await;
    stores.age().await;

    second.kill();
    start(&mut second, &joining, keys).await;
    stores.turn_to(&second, "the second member after a crash").await;
    stores.turn_to(&first, "the first member at the end").await;
    println!("seed {seed}: {} calls on {keys} keys in {:?}", stores.calls, begin.elapsed());
}

/// Starts a member that makes a snapshot after about as many bytes as the store has, and then cuts its log.
async fn start(member: &mut Member, cluster: &[String], keys: usize) {
    let mut command = member.command();
    command.args(cluster).args(["--unsafe-no-fsync", "--snapshot-catchup-entries=10"]);
    command.env("SETSTONE_LOG_BEFORE_SNAPSHOT", (keys * 600).to_string());
    member.replace(command.arg("--log-outputs").arg(&member.log));
    member.serves().await;
}

/// Adds a member as a learner, and promotes it.
async fn join(first: &Member, second: &mut Member, cluster: &[String], keys: usize) {
    let mut client = ClusterClient::new(support::channel(first.client).await);
    let add = pb::MemberAddRequest { peer_ur_ls: vec![second.peer_url()], is_learner: true };
    let id = client.member_add(add).await.unwrap().into_inner().member.unwrap().id;
    start(second, cluster, keys).await;
    let promote = pb::MemberPromoteRequest { id };
    within(PATIENCE, "the promotion", async || client.member_promote(promote).await.ok()).await;
    let series = web::get(second.client, "/metrics").await.body;
    let snapshots = metrics::value(&series, "setstone_snapshots_received_total").unwrap();
    assert!(snapshots > 0.0, "the member has joined without a snapshot");
}

/// Connects to a member, and waits until it answers reads.
async fn connect(member: &Member) -> Side {
    let mut side = Side::connect("setstone", member.client).await;
    within(PATIENCE, "the member answers", async || count(&mut side).await).await;
    side
}

async fn count(side: &mut Side) -> Option<usize> {
    let call = Call::Range(pb::RangeRequest { count_only: true, ..all_keys() });
    let Answer::Range(answer) = side.call(&call).await else { return None };
    Some(answer.count as usize)
}

fn all_keys() -> pb::RangeRequest {
    pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() }
}

/// The stores of etcd and Setstone.
struct Stores {
    both: Both,
    aging: Aging,
    /// Minimum number of keys at each restart.
    keys: usize,
    calls: usize,
}

impl Stores {
    async fn step(&mut self, step: Step) {
        self.both.note(self.calls, &step);
        self.calls += 1;
        if tokio::time::timeout(PATIENCE * 3, self.both.step(step)).await.is_err() {
            self.both.fail("a call got no answer");
        }
    }

    async fn call(&mut self, calls: Vec<Call>) {
        for call in calls {
            self.step(Step::Call(call)).await;
        }
    }

    async fn fill(&mut self) {
        // The hash of the compacted revision depends on the progress of the compaction, so add a later one.
        self.call(vec![program::sentinel()]).await;
        while count(&mut self.both.theirs).await.unwrap() < self.keys {
            let calls = self.aging.grow();
            self.call(calls).await;
        }
    }

    async fn age(&mut self) {
        for number in 1..=STEPS {
            let calls = self.aging.next(&self.both.world);
            self.call(calls).await;
            if number % 10 == 0 {
                self.watch_the_past().await;
            }
        }
        self.fill().await;
        // Also before the restart, which rebuilds the key index.
        self.call(vec![program::everything_at(0), Call::Hash(0)]).await;
        self.both.look_at_all().await;
    }

    async fn watch_the_past(&mut self) {
        let create = self.aging.watch(&self.both.world);
        self.step(Step::Watch { stream: PAST, create }).await;
        self.step(Step::Reopen { stream: PAST }).await;
    }

    /// Sends the next calls to `member`, and compares its whole content and history.
    async fn turn_to(&mut self, member: &Member, what: &str) {
        let World { revision, compacted, .. } = self.both.world;
        println!("{what}: revision {revision}, compacted at {compacted}");
        self.both.ours = connect(member).await;
        for stream in 0..program::STREAMS {
            self.both.open(stream).await;
        }
        let mut calls = vec![program::everything_at(0), program::everything_at(compacted), Call::Hash(0)];
        calls.extend([Call::Leases, Call::Range(pb::RangeRequest { keys_only: true, ..all_keys() })]);
        calls.extend((0..3).map(|_| Call::Range(self.aging.list(&self.both.world))));
        self.call(calls).await;
        let (pb::RangeRequest { key, range_end, .. }, start_revision) = (all_keys(), compacted + 1);
        let create =
            pb::WatchCreateRequest { key, range_end, start_revision, prev_kv: true, ..Default::default() };
        self.step(Step::Watch { stream: LIVE, create }).await;
        self.watch_the_past().await;
    }
}
