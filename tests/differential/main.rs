//! Runs the same random programs of calls against a real etcd and against one of our nodes. Compares every
//! answer, every watch stream and the final state.
//!
//! `ETCD_BIN` names the directory with the binaries of etcd. `.ci/tests` provides it.
//! `DIFFERENTIAL_SEEDS` (`0..4`) and `DIFFERENTIAL_CALLS` extend the run. Equal seeds make equal programs.
//!
//! * `etcd.rs`: the etcd process
//! * `program.rs`: the calls
//! * `aging.rs`: calls that make a store large and old
//! * `aged_store.rs`: such a store, with restarts and a member that joins
//! * `auth.rs`: programs about users, roles and tokens
//! * `side.rs`: one of the two servers and its answers
//! * `watching.rs`: one watch stream
//! * `json.rs`: the gateways, with unusual JSON
//! * `backups.rs`: backups of one server as the content of the other
//! * `daily.rs`: views, transactions and single tasks of the Rust client, on etcd
//! * `etcdctl.rs`: command lines of etcdctl
//! * `export.rs`: `ls`, `export` and `import` on etcd
//! * `migrating.rs`: a live etcd that moves into a cluster
//! * `cutting_over.rs`: cut-overs that fail, or meet authentication
//! * `slow_moves.rs`: moves from older versions of etcd, which `OLDER_ETCD_BIN` has, and long waits
//! * `migrate_command.rs`: the process of `setstone migrate`
//! * `proxy.rs`: a proxy that disturbs chosen calls
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::disallowed_methods)]

mod aged_store;
mod aging;
mod auth;
mod backups;
mod cutting_over;
mod daily;
mod etcd;
mod etcdctl;
mod export;
mod json;
#[path = "../hostile/messages.rs"]
mod messages;
mod migrate_command;
mod migrating;
mod program;
mod proxy;
mod side;
mod slow_moves;
#[path = "../support/mod.rs"]
mod support;
mod watching;

use std::collections::VecDeque;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use harness::command::etcd_directory;
use setstone::Config;
use setstone_playground::{self as playground, Playground};
use setstone_proto::etcdserverpb as pb;
use support::started;
use tokio::time::Instant;

use self::program::{Program, Step, World};
use self::side::{Answer, Side};

/// Known differences and their reasons. Programs avoid them, or the comparison ignores them.
const KNOWN: [(&str, &str); 15] = [
    ("texts about what is no JSON, or no message", "they are a parser's; status and code are compared"),
    (
        "an integer as text, with something behind it that no number goes on with, such as \"5{\"",
        "protojson reads the number and ignores the rest; we refuse it",
    ),
    ("ids of cluster and members, and terms", "each server has its own"),
    ("ids of leases that the server draws", "they are drawn; such a lease is revoked at once"),
    ("the order of a lease's keys and of the list of leases", "etcd takes it from a map"),
    ("how much time a lease has left, by two seconds", "the servers are asked one after the other"),
    (
        "how events are put into responses, beyond that those of a revision stay together",
        "it depends on the time",
    ),
    (
        "a compare whose result or target is none of the enum's values",
        "etcd 3.7.3 takes it as one that holds, or executes it as another; we refuse it (api::wire::texts::INVALID_COMPARE)",
    ),
    (
        "progress on a stream one of whose watchers was ended by a compaction",
        "etcd counts it as one that lags until the stream ends, and is silent; we are not. Such a stream is opened anew",
    ),
    (
        "a put with ignore_value or ignore_lease of a key that the same transaction has deleted",
        "etcd 3.7.3 panics when it applies it, on every member; it gets by the check if the range ends with \\0. We put",
    ),
    (
        "the order of pairs that a sort takes for equal, if more than twelve are sorted",
        "etcd sorts by an unstable algorithm that is stable up to there; ours keeps the order of the keys",
    ),
    (
        "the alarms, asked for by a user who is not root",
        "etcd tells and sets them for everybody; with us they are root's (api::calls::permission)",
    ),
    (
        "a password for a user who has none",
        "etcd tells whoever asks that there is such a user; we say what we say of a wrong password",
    ),
    (
        "users with an empty password",
        "etcd keeps no hash of it, so that nobody can authenticate as one of them; with us the empty password is one",
    ),
    (
        "header.revision of responses to watchers",
        "etcd fills it when it sends, so it depends on the time; that no event is newer than it is asserted",
    ),
];

/// Number of steps between two comparisons of the watch streams.
const LOOK_EVERY: usize = 40;
/// Number of steps that the report of a failed program shows.
const SHOWN: usize = 8;

fn seeds() -> Range<u64> {
    seeds_or(0..2)
}

fn seeds_or(usual: Range<u64>) -> Range<u64> {
    let Ok(text) = std::env::var("DIFFERENTIAL_SEEDS") else { return usual };
    let (from, to) = text.split_once("..").expect("DIFFERENTIAL_SEEDS is a range such as 0..4");
    from.parse().unwrap()..to.parse().unwrap()
}

fn calls() -> usize {
    std::env::var("DIFFERENTIAL_CALLS").map_or(2_000, |text| text.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn random_programs_are_answered_as_etcd_does() {
    let directory = etcd_directory();
    for (what, why) in KNOWN {
        println!("not compared: {what} ({why})");
    }
    for seed in seeds() {
        let begin = Instant::now();
        let etcd = etcd::Etcd::start(&directory).await;
        let node = started(Config::in_memory("differential")).await;
        let ours = Side::connect("setstone", node.addresses().client).await;
        let theirs = Side::connect("etcd", etcd.address).await;
        let mut both = Both { theirs, ours, world: World::default(), last: VecDeque::new(), seed };
        both.run(calls()).await;
        println!("seed {seed}: {} calls in {:?}", calls(), begin.elapsed());
        backups::compare(&directory, etcd.address, node.addresses().client).await;
        drop(both);
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn users_and_roles_are_answered_as_etcd_does() {
    let directory = etcd_directory();
    for seed in seeds() {
        // Passwords are hashed often, and their strength does not matter here.
        let etcd = etcd::Etcd::start_with(&directory, &["--bcrypt-cost", "4"]).await;
        let node = cutting_over::member().await;
        let ours = Side::connect("setstone", node.addresses().client).await;
        let theirs = Side::connect("etcd", etcd.address).await;
        auth::Users::new(theirs, ours, seed).run(calls()).await;
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn random_json_is_taken_as_etcd_takes_it() {
    let directory = etcd_directory();
    for seed in seeds() {
        let etcd = etcd::Etcd::start(&directory).await;
        let node = started(Config::in_memory("differential")).await;
        json::compare(seed, calls(), etcd.address, node.addresses().client).await;
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn a_backup_becomes_an_etcd_and_its_backup_a_member_with_equal_answers() {
    let directory = etcd_directory();
    let node = cutting_over::member().await;
    let ours = Side::connect("setstone", node.addresses().client).await;
    Box::pin(backups::move_to_etcd_and_back(&directory, ours, node.addresses().client)).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn the_daily_calls_of_the_client_work_on_etcd() {
    let etcd = etcd::Etcd::start(&etcd_directory()).await;
    daily::work_on(etcd.address).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn a_live_etcd_moves_into_a_cluster() {
    let directory = etcd_directory();
    for has_users in [false, true] {
        let etcd = etcd::Etcd::start_with(&directory, &["--bcrypt-cost", "4"]).await;
        let node = cutting_over::member().await;
        if has_users {
            migrating::move_with_users(etcd.address, node.addresses().client).await;
        } else {
            migrating::move_under_load(etcd.address, node.addresses().client).await;
        }
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn a_live_etcd_is_loaded_again_if_the_stores_differ() {
    let directory = etcd_directory();
    let etcd = etcd::Etcd::start(&directory).await;
    let node = started(Config::in_memory("differential")).await;
    migrating::move_past_a_difference(&etcd, node.addresses().client).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn a_live_etcd_is_followed_past_its_errors() {
    let etcd = etcd::Etcd::start(&etcd_directory()).await;
    let node = started(Config::in_memory("differential")).await;
    migrating::follow_past_errors(etcd.address, node.addresses().client).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn a_live_etcd_moves_while_leaders_are_killed() {
    let directory = etcd_directory();
    let mut etcd = etcd::Etcd::start_three(&directory).await;
    let run = tempfile::tempdir().unwrap();
    let pods = pods(3, run.path()).await;
    migrating::move_past_killed_leaders(&mut etcd, &pods).await;
    pods.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn a_live_etcd_with_many_keys_moves_in_little_memory() {
    let directory = etcd_directory();
    let etcd = etcd::Etcd::start(&directory).await;
    let run = tempfile::tempdir().unwrap();
    let pods = pods(1, run.path()).await;
    migrating::move_many_keys(&etcd, &pods).await;
    pods.stop().await;
}

/// Starts pods with this directory for their control socket, and waits until they are ready.
async fn pods(replicas: u16, run: &Path) -> Playground {
    let mut options = playground::Options::new(support::measured_binary());
    options.replicas = replicas;
    options.run = Some(run.join("run"));
    let pods = Playground::start(options).await.unwrap();
    pods.wait_ready(Duration::from_mins(1)).await.unwrap();
    pods
}

/// The two servers, which get the same calls.
struct Both {
    theirs: Side,
    ours: Side,
    world: World,
    last: VecDeque<(usize, Step)>,
    seed: u64,
}

impl Both {
    async fn run(&mut self, calls: usize) {
        let mut program = Program::new(self.seed);
        for stream in 0..program::STREAMS {
            self.open(stream).await;
        }
        for number in 0..calls {
            let step = program.next(&self.world);
            self.note(number, &step);
            self.step(step).await;
            if number % LOOK_EVERY == 0 {
                self.look_at_all().await;
            }
        }
        self.look_at_all().await;
        self.compare_states().await;
        self.expire().await;
    }

    /// Keeps a step for the report of a failure.
    fn note(&mut self, number: usize, step: &Step) {
        self.last.push_back((number, step.clone()));
        if self.last.len() > SHOWN {
            self.last.pop_front();
        }
    }

    async fn step(&mut self, step: Step) {
        match step {
            Step::Call(call) => {
                // What a watcher gets of compacted revisions depends on its progress, so all must be up to
                // date first.
                if matches!(call, program::Call::Compact(_)) {
                    self.look_at_all().await;
                }
                let (theirs, ours) = (self.theirs.call(&call).await, self.ours.call(&call).await);
                self.compare(&theirs, &ours);
                self.world.learn(&call, &theirs);
            }
            Step::Watch { stream, create } => {
                self.theirs.stream(stream).create(create.clone()).await;
                self.ours.stream(stream).create(create.clone()).await;
                self.world.watched(stream, &create);
                if self.world.is_compacted(create.start_revision) {
                    self.wait_for_the_end(stream).await;
                    self.open(stream).await;
                } else {
                    self.look_at(stream).await;
                }
            }
            Step::Cancel { stream, watch_id } => {
                self.look_at(stream).await;
                self.theirs.stream(stream).cancel(watch_id).await;
                self.ours.stream(stream).cancel(watch_id).await;
                self.look_at(stream).await;
            }
            Step::Reopen { stream } => {
                self.look_at(stream).await;
                self.open(stream).await;
            }
        }
    }

    async fn open(&mut self, stream: usize) {
        self.theirs.open(stream);
        self.ours.open(stream);
        self.world.opened(stream);
        // A stream without watchers never reports progress.
        let create = pb::WatchCreateRequest {
            key: program::SENTINEL.into(),
            watch_id: program::SENTINEL_ID,
            ..Default::default()
        };
        self.theirs.stream(stream).create(create.clone()).await;
        self.ours.stream(stream).create(create).await;
        self.look_at(stream).await;
    }

    fn compare(&self, theirs: &Answer, ours: &Answer) {
        if !theirs.is_like(ours) {
            let [theirs, ours] = shown([theirs, ours]);
            self.fail(&format!("etcd:     {theirs}\nsetstone: {ours}"));
        }
    }

    fn fail(&self, what: &str) -> ! {
        let steps = self.last.iter().map(|(number, step)| format!("{number}: {:.2000}", format!("{step:?}")));
        let steps = steps.collect::<Vec<_>>().join("\n");
        panic!("seed {}: they differ\n{what}\nafter\n{steps}", self.seed);
    }

    async fn look_at_all(&mut self) {
        for stream in 0..program::STREAMS {
            self.look_at(stream).await;
        }
    }

    /// Waits until both streams have delivered everything, and compares what they have delivered.
    async fn look_at(&mut self, stream: usize) {
        // No progress is reported while a watcher waits for a future revision.
        while self.world.revision < self.world.awaited(stream) {
            let call = program::sentinel();
            let (theirs, ours) = (self.theirs.call(&call).await, self.ours.call(&call).await);
            self.compare(&theirs, &ours);
            self.world.learn(&call, &theirs);
        }
        let revision = self.world.revision;
        for side in [&self.theirs, &self.ours] {
            if let Err(what) = side.stream(stream).catch_up(revision).await {
                let what = format!("{}, stream {stream}, at revision {revision}: {what}", side.name);
                self.fail(&what);
            }
        }
        // Responses without events may still follow the progress notification.
        self.wait_until_same(stream).await;
    }

    /// Waits until both servers have cancelled a watcher.
    async fn wait_for_the_end(&mut self, stream: usize) {
        let deadline = Instant::now() + Duration::from_secs(20);
        let mut looks = tokio::time::interval(Duration::from_millis(1));
        for side in [&self.theirs, &self.ours] {
            while !side.stream(stream).has_an_end() {
                if Instant::now() > deadline {
                    self.fail(&format!("{}, stream {stream}: no watcher was ended", side.name));
                }
                looks.tick().await;
            }
        }
        self.wait_until_same(stream).await;
    }

    async fn wait_until_same(&mut self, stream: usize) {
        let deadline = Instant::now() + Duration::from_secs(5);
        let mut looks = tokio::time::interval(Duration::from_millis(5));
        loop {
            let difference = self.theirs.stream(stream).difference(self.ours.stream(stream));
            match difference {
                None => break,
                Some(what) if Instant::now() > deadline => self.fail(&format!("stream {stream}: {what}")),
                Some(_) => looks.tick().await,
            };
        }
    }

    /// Lets a lease expire. Its keys must be deleted in order at one revision, without any other change.
    async fn expire(&mut self) {
        let id = 31_337;
        let mut calls = vec![program::Call::Grant(pb::LeaseGrantRequest { id, ttl: 2 })];
        calls.extend(["d/4", "a", "d/1", "\u{7f}"].map(|key| {
            program::Call::Put(pb::PutRequest { key: key.into(), lease: id, ..Default::default() })
        }));
        for call in calls {
            let (theirs, ours) = (self.theirs.call(&call).await, self.ours.call(&call).await);
            self.compare(&theirs, &ours);
            self.world.learn(&call, &theirs);
        }
        let question = program::Call::TimeToLive(pb::LeaseTimeToLiveRequest { id, keys: true });
        let deadline = Instant::now() + Duration::from_secs(20);
        let mut looks = tokio::time::interval(Duration::from_millis(20));
        for side in [&mut self.theirs, &mut self.ours] {
            while !matches!(side.call(&question).await, Answer::TimeToLive(answer) if answer.ttl == -1) {
                assert!(Instant::now() < deadline, "{}: the lease does not expire", side.name);
                looks.tick().await;
            }
        }
        self.world.leases.remove(&id);
        let call = program::everything_at(0);
        let (theirs, ours) = (self.theirs.call(&call).await, self.ours.call(&call).await);
        self.compare(&theirs, &ours);
        self.world.learn(&call, &theirs);
        self.look_at_all().await;
    }

    async fn compare_states(&mut self) {
        let (from, to) = (self.world.compacted.max(1), self.world.revision);
        let step = ((to - from) / 20).max(1) as usize;
        let mut calls = vec![program::Call::Leases];
        calls.extend((from..=to).step_by(step).chain([to]).map(program::everything_at));
        calls.extend(
            self.world
                .leases
                .iter()
                .map(|id| program::Call::TimeToLive(pb::LeaseTimeToLiveRequest { id: *id, keys: true })),
        );
        // The hash of the compacted revision depends on the progress of the compaction on disk.
        calls.extend((from + 1..=to).step_by(step).chain([to, 0]).map(program::Call::Hash));
        for call in calls {
            let (theirs, ours) = (self.theirs.call(&call).await, self.ours.call(&call).await);
            assert!(!matches!(theirs, Answer::Failed { .. }), "{call:?}: {theirs:?}");
            self.compare(&theirs, &ours);
        }
    }
}

/// Returns the texts of two answers around their first difference.
fn shown(answers: [&Answer; 2]) -> [String; 2] {
    let texts = answers.map(|answer| format!("{answer:?}"));
    let same = texts[0].chars().zip(texts[1].chars()).take_while(|(a, b)| a == b).count();
    texts.map(|text| text.chars().skip(same.saturating_sub(2_000)).take(4_000).collect())
}
