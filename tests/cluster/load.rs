//! A load that records its calls: writers note the outcome of every write, and readers run on every member.
//! [`harness::history`] has the rules.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use harness::history::{self, Outcome, Pair, Read, Write};
use parking_lot::Mutex;
use setstone::client::Put;
use setstone::client::{Client, Connection, Consistency, Remote};
use setstone_mvcc::KeyValue;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::world::{World, range};

const WRITERS: usize = 8;
/// Pause between two calls of a task. It keeps the load steady without occupying the whole machine.
const PAUSE: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Shared {
    calls: history::History,
    /// Times when writes were acknowledged.
    times: Mutex<Vec<Instant>>,
}

/// A running load.
pub struct Load {
    stop: CancellationToken,
    shared: Arc<Shared>,
    tasks: Vec<JoinHandle<()>>,
}

/// What a finished load saw.
pub struct History {
    shared: Arc<Shared>,
}

impl Load {
    /// Starts eight writers over all members, and two readers on each. `name` must be unique among the loads
    /// of a cluster.
    pub fn start(world: &World, name: &str) -> Self {
        Self::start_at(world.remote.clone(), name)
    }

    /// Like [`Self::start`], but uses only the members of `remote`.
    pub fn start_at(remote: Remote, name: &str) -> Self {
        let mut load = Self::of_cluster(remote.clone(), name);
        let members = remote.connections().iter().enumerate();
        load.tasks.extend(members.map(|(index, member)| {
            tokio::spawn(read_local(member.clone(), index, load.shared.clone(), load.stop.clone()))
        }));
        load
    }

    /// Checks only what must hold for the cluster, not for each member: a member whose disk was lost may go
    /// back.
    pub fn of_cluster(remote: Remote, name: &str) -> Self {
        Self::with_writers(remote, name, WRITERS)
    }

    /// Like [`Self::of_cluster`], with another number of writers.
    pub fn with_writers(remote: Remote, name: &str, writers: usize) -> Self {
        let (stop, shared) = (CancellationToken::new(), Arc::new(Shared::default()));
        let mut tasks: Vec<_> = (0..writers)
            .map(|writer| {
                let prefix = format!("{name}/{writer}");
                tokio::spawn(write(remote.clone(), prefix, shared.clone(), stop.clone()))
            })
            .collect();
        let members = remote.connections();
        for (index, member) in members.iter().enumerate() {
            let key = Bytes::from(format!("{name}/{index}/now"));
            tasks.push(tokio::spawn(read(member.clone(), key, shared.clone(), stop.clone())));
        }
        Self { stop, shared, tasks }
    }

    /// Returns the number of acknowledged writes so far.
    pub fn acknowledged(&self) -> usize {
        self.shared.times.lock().len()
    }

    /// Waits until this many more writes are acknowledged. Only the time between two of them is limited, because a busy machine may be
    /// slow.
    pub async fn more(&self, writes: usize) {
        let target = self.acknowledged() + writes;
        loop {
            let before = self.acknowledged();
            if before >= target {
                return;
            }
            harness::waiting::until("another write is acknowledged", async || {
                (self.acknowledged() > before).then_some(())
            })
            .await;
        }
    }

    /// Returns the longest time between two consecutive acknowledgements, of which the second came after
    /// `since`.
    pub fn longest_gap(&self, since: Instant) -> Duration {
        let times = self.shared.times.lock();
        let pairs = times.windows(2).filter(|pair| pair[1] > since);
        pairs.map(|pair| pair[1] - pair[0].max(since)).max().unwrap_or_default()
    }

    /// Ends the load after its running calls.
    pub async fn stop(self) -> History {
        self.stop.cancel();
        for task in self.tasks {
            task.await.unwrap();
        }
        History { shared: self.shared }
    }

    /// Stops the load, and checks what it saw against the pairs on which all members agree.
    pub async fn stop_and_check(self, world: &World) {
        let history = self.stop().await;
        history.check(world, &world.agreed().await.0).await;
    }
}

impl History {
    /// Checks that every write was acknowledged.
    pub fn nothing_failed(&self) {
        for write in self.shared.calls.writes() {
            let outcome = &write.outcome;
            assert!(matches!(outcome, Outcome::Acknowledged(_)), "{:?}: {outcome:?}", write.key);
        }
    }

    /// Checks that all acknowledged writes are in the store, that failed ones are not, and that reads were
    /// right. `pairs` is the content on which the members agree.
    pub async fn check(&self, world: &World, pairs: &[KeyValue]) {
        self.check_at(&world.remote, pairs).await;
    }

    /// Like [`Self::check`], and looks the reads up at `store`.
    pub async fn check_at(&self, store: &Remote, pairs: &[KeyValue]) {
        let calls = &self.shared.calls;
        let pairs: Vec<Pair> = pairs.iter().cloned().map(plain).collect();
        let violations = calls.check(&pairs);
        assert!(violations.is_empty(), "{violations:#?}");
        for read in calls.sampled_reads() {
            let mut then = range(&read.key, None);
            then.revision = read.revision;
            let held = store.get(then, Consistency::Linearizable).await.unwrap().value.kvs;
            if let Some(violation) = read.check(held.into_iter().next().map(plain).as_ref()) {
                panic!("{violation}");
            }
        }
        self.print_outcomes();
    }

    fn print_outcomes(&self) {
        let (mut acknowledged, mut failed, mut unknown) = (0, 0, BTreeMap::<String, usize>::new());
        for write in self.shared.calls.writes() {
            match write.outcome {
                Outcome::Acknowledged(_) => acknowledged += 1,
                Outcome::Failed(_) => failed += 1,
                Outcome::Unknown(why) => *unknown.entry(why).or_default() += 1,
            }
        }
        println!("{} linearizable reads", self.shared.calls.read_count());
        println!("{acknowledged} writes acknowledged, {failed} failed, of unknown outcome: {unknown:?}");
    }
}

fn plain(pair: KeyValue) -> Pair {
    let KeyValue { key, create_revision, mod_revision, version, value, lease } = pair;
    Pair { key, create_revision, mod_revision, version, value, lease }
}

async fn write(remote: Remote, prefix: String, shared: Arc<Shared>, stop: CancellationToken) {
    let mut pace = tokio::time::interval(PAUSE);
    for number in 0u64.. {
        if stop.is_cancelled() {
            break;
        }
        // Every other write has a key of its own. The rest overwrite one key again and again.
        let key = if number % 2 == 0 { format!("{prefix}/{number:08}") } else { format!("{prefix}/now") };
        let (key, value) = (Bytes::from(key), Bytes::from(format!("{number:0200}")));
        let call = shared.calls.begin();
        let put = Put { key: key.clone(), value: value.clone(), ..Put::default() };
        let outcome = match remote.put(put).await {
            Ok(answer) => {
                shared.times.lock().push(Instant::now());
                Outcome::Acknowledged(answer.header.revision)
            }
            Err(error) if error.is_outcome_unknown() => Outcome::Unknown(error.to_string()),
            Err(error) => Outcome::Failed(error.to_string()),
        };
        shared.calls.wrote(call, Write { key, value, outcome });
        pace.reset();
        pace.tick().await;
    }
}

async fn read(member: Connection, key: Bytes, shared: Arc<Shared>, stop: CancellationToken) {
    let mut pace = tokio::time::interval(2 * PAUSE);
    while !stop.is_cancelled() {
        let call = shared.calls.begin();
        if let Ok(answer) = member.get(range(&key, None), Consistency::Linearizable).await {
            let revision = answer.header.revision;
            let found = answer.value.kvs.into_iter().next().map(plain);
            let server = member.endpoint().authority().to_string();
            shared.calls.read(call, &server, Read { key: key.clone(), revision, found });
        }
        pace.reset();
        pace.tick().await;
    }
}

async fn read_local(member: Connection, index: usize, shared: Arc<Shared>, stop: CancellationToken) {
    let mut pace = tokio::time::interval(2 * PAUSE);
    while !stop.is_cancelled() {
        if let Ok(answer) = member.get(range(b"any", None), Consistency::Serializable).await {
            shared.calls.read_locally(index, answer.header.revision);
        }
        pace.reset();
        pace.tick().await;
    }
}
