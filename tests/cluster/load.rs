//! A load that records its calls: writers note the outcome of every write, and readers run on every member.
//!
//! Some rules are checked in real time. A linearizable read returns the store at or after every write that
//! was acknowledged before the read began. A write gets a higher revision than all of these. So the revisions
//! are the order of a linearization. Serializable reads of one member never go back. Afterwards
//! [`History::check`] compares what each read returned with the store at that revision.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use setstone::client::{Client, Connection, Consistency, Remote};
use setstone::mvcc::KeyValue;
use setstone::mvcc::command::Put;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::world::{World, range};

const WRITERS: usize = 8;
/// Pause between two calls of a task. It keeps the load steady without occupying the whole machine.
const PAUSE: Duration = Duration::from_millis(20);
/// Number of reads that are checked again at the end.
const READS_LOOKED_UP: usize = 300;

#[derive(Default)]
struct Shared {
    /// Highest revision of an acknowledged write.
    acknowledged: AtomicI64,
    /// Times when writes were acknowledged.
    times: Mutex<Vec<Instant>>,
    /// Violated rules.
    violations: Mutex<Vec<String>>,
    reads: Mutex<Vec<Read>>,
}

/// Result of a linearizable read.
struct Read {
    key: Bytes,
    revision: i64,
    found: Option<KeyValue>,
}

#[derive(Debug)]
enum Outcome {
    Acknowledged(i64),
    /// The write did not happen.
    Failed(String),
    /// The outcome is unknown.
    Unknown(String),
}

struct Write {
    key: Bytes,
    value: Bytes,
    outcome: Outcome,
}

/// A running load.
pub struct Load {
    stop: CancellationToken,
    shared: Arc<Shared>,
    writers: Vec<JoinHandle<Vec<Write>>>,
    readers: Vec<JoinHandle<()>>,
}

/// What a finished load saw.
pub struct History {
    writes: Vec<Write>,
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
        load.readers.extend(members.map(|(index, member)| {
            tokio::spawn(read_local(member.clone(), index, load.shared.clone(), load.stop.clone()))
        }));
        load
    }

    /// Checks only what must hold for the cluster, not for each member: a member whose disk was lost may go
    /// back.
    pub fn of_cluster(remote: Remote, name: &str) -> Self {
        let (stop, shared) = (CancellationToken::new(), Arc::new(Shared::default()));
        let writers = (0..WRITERS)
            .map(|writer| {
                let prefix = format!("{name}/{writer}");
                tokio::spawn(write(remote.clone(), prefix, shared.clone(), stop.clone()))
            })
            .collect();
        let members = remote.connections();
        let mut readers = Vec::new();
        for (index, member) in members.iter().enumerate() {
            let key = Bytes::from(format!("{name}/{index}/now"));
            readers.push(tokio::spawn(read(member.clone(), key, shared.clone(), stop.clone())));
        }
        Self { stop, shared, writers, readers }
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
        let mut writes = Vec::new();
        for writer in self.writers {
            writes.extend(writer.await.unwrap());
        }
        for reader in self.readers {
            reader.await.unwrap();
        }
        History { writes, shared: self.shared }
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
        for write in &self.writes {
            let outcome = &write.outcome;
            assert!(matches!(outcome, Outcome::Acknowledged(_)), "{:?}: {outcome:?}", write.key);
        }
    }

    /// Checks that all acknowledged writes are in the store, that failed ones are not, and that reads were
    /// right. `pairs` is the content on which the members agree.
    pub async fn check(&self, world: &World, pairs: &[KeyValue]) {
        let violations = self.shared.violations.lock().clone();
        assert!(violations.is_empty(), "{violations:#?}");
        let by_key: BTreeMap<&Bytes, &KeyValue> = pairs.iter().map(|pair| (&pair.key, pair)).collect();
        let mut revisions = BTreeSet::new();
        let (mut acknowledged, mut failed, mut unknown) = (0, 0, BTreeMap::<&str, usize>::new());
        for write in &self.writes {
            let found = by_key.get(&write.key);
            match &write.outcome {
                Outcome::Acknowledged(revision) => {
                    acknowledged += 1;
                    assert!(revisions.insert(*revision), "two writes have revision {revision}");
                    let found =
                        found.unwrap_or_else(|| panic!("{:?} (revision {revision}) is lost", write.key));
                    assert!(found.mod_revision >= *revision, "{found:?} is older than revision {revision}");
                    if found.mod_revision == *revision {
                        assert_eq!(found.value, write.value, "{:?}", write.key);
                    }
                    assert!(
                        found.mod_revision == *revision || write.key.ends_with(b"/now"),
                        "{found:?}: {revision}"
                    );
                }
                Outcome::Failed(why) => {
                    failed += 1;
                    assert!(found.is_none_or(|found| found.value != write.value), "{found:?}, but: {why}");
                }
                Outcome::Unknown(why) => *unknown.entry(why).or_default() += 1,
            }
        }
        self.check_reads(world).await;
        println!("{acknowledged} writes acknowledged, {failed} failed, of unknown outcome: {unknown:?}");
    }

    async fn check_reads(&self, world: &World) {
        let reads: Vec<Read> = std::mem::take(&mut *self.shared.reads.lock());
        let step = reads.len().div_ceil(READS_LOOKED_UP).max(1);
        for read in reads.iter().step_by(step) {
            let mut then = range(&read.key, None);
            then.revision = read.revision;
            let held = world.remote.get(then, Consistency::Linearizable).await.unwrap().value.kvs;
            assert_eq!(held.first(), read.found.as_ref(), "{:?} at revision {}", read.key, read.revision);
        }
        println!("{} linearizable reads", reads.len());
    }
}

async fn write(remote: Remote, prefix: String, shared: Arc<Shared>, stop: CancellationToken) -> Vec<Write> {
    let mut writes = Vec::new();
    let mut last = 0;
    let mut pace = tokio::time::interval(PAUSE);
    for number in 0u64.. {
        if stop.is_cancelled() {
            break;
        }
        // Every other write has a key of its own. The rest overwrite one key again and again.
        let key = if number % 2 == 0 { format!("{prefix}/{number:08}") } else { format!("{prefix}/now") };
        let (key, value) = (Bytes::from(key), Bytes::from(format!("{number:0200}")));
        let before = shared.acknowledged.load(Ordering::SeqCst);
        let put = Put { key: key.clone(), value: value.clone(), ..Put::default() };
        let outcome = match remote.put(put).await {
            Ok(answer) => {
                let revision = answer.header.revision;
                if revision <= before || revision <= last {
                    let text = format!("{key:?} has revision {revision}, after {before} and {last}");
                    shared.violations.lock().push(text);
                }
                last = revision;
                shared.acknowledged.fetch_max(revision, Ordering::SeqCst);
                shared.times.lock().push(Instant::now());
                Outcome::Acknowledged(revision)
            }
            Err(error) if error.is_outcome_unknown() => Outcome::Unknown(error.to_string()),
            Err(error) => Outcome::Failed(error.to_string()),
        };
        writes.push(Write { key, value, outcome });
        pace.reset();
        pace.tick().await;
    }
    writes
}

async fn read(member: Connection, key: Bytes, shared: Arc<Shared>, stop: CancellationToken) {
    let mut pace = tokio::time::interval(2 * PAUSE);
    while !stop.is_cancelled() {
        let before = shared.acknowledged.load(Ordering::SeqCst);
        if let Ok(answer) = member.get(range(&key, None), Consistency::Linearizable).await {
            let revision = answer.header.revision;
            if revision < before {
                let text = format!("{}: stale: {revision}, after {before}", member.endpoint().authority());
                shared.violations.lock().push(text);
            }
            let found = answer.value.kvs.into_iter().next();
            shared.reads.lock().push(Read { key: key.clone(), revision, found });
        }
        pace.reset();
        pace.tick().await;
    }
}

async fn read_local(member: Connection, index: usize, shared: Arc<Shared>, stop: CancellationToken) {
    let mut last = 0;
    let mut pace = tokio::time::interval(2 * PAUSE);
    while !stop.is_cancelled() {
        if let Ok(answer) = member.get(range(b"any", None), Consistency::Serializable).await {
            let revision = answer.header.revision;
            if revision < last {
                shared.violations.lock().push(format!("member {index} went back: {last}, then {revision}"));
            }
            last = revision;
        }
        pace.reset();
        pace.tick().await;
    }
}
