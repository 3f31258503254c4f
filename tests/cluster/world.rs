//! Pods under test, usually three: their leader, their status, and the cost of their processes.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use harness::signal_to;
use harness::waiting::{DEADLINE, until};
use harness::web::{Reply, try_get};
use rustix::process::Signal;
use setstone::client::{self, Client, Connection, Consistency, Endpoint, Remote, prefix_end};
use setstone::client::{Put, Range};
use setstone_mvcc::KeyValue;
use setstone_playground::{Options, Playground, PodStatus, Status, WaitError};
use setstone_types::identity::Ordinal;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

/// Limits the number of clusters that run at the same time.
static CLUSTERS: Semaphore = Semaphore::const_new(2);

/// A playground with its clients. If the test fails, the ends of the pods' logs are printed.
pub struct World {
    pub playground: Playground,
    /// Client that uses all members.
    pub remote: Remote,
    data: tempfile::TempDir,
    _run: tempfile::TempDir,
    _turn: SemaphorePermit<'static>,
}

impl World {
    /// Starts three pods with these settings in addition to those of the manifests, and waits until they are
    /// ready.
    pub async fn start(settings: &[&str]) -> Self {
        Self::with(settings, |_| {}).await
    }

    /// Like [`Self::start`], with changed options of the playground.
    pub async fn with(settings: &[&str], change: impl FnOnce(&mut Options)) -> Self {
        let world = Self::begin(settings, change).await;
        world.ready().await;
        world
    }

    /// Like [`Self::with`], but does not wait until a pod is ready.
    pub async fn begin(settings: &[&str], change: impl FnOnce(&mut Options)) -> Self {
        let turn = CLUSTERS.acquire().await.unwrap();
        let (data, run) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let mut options = Options::new(crate::support::SETSTONE);
        options.arguments.extend(["--drain-delay", "200ms"].iter().chain(settings).map(Into::into));
        options.data = Some(data.path().to_owned());
        options.run = Some(run.path().join("run"));
        options.back_off.initial = Duration::from_millis(100);
        options.back_off.max = Duration::from_millis(100);
        change(&mut options);
        let playground = Playground::start(options).await.unwrap();
        let endpoints = playground.endpoints().pods.join(",");
        let remote = Remote::new(&endpoints, &client::Options::default()).unwrap();
        Self { playground, remote, data, _run: run, _turn: turn }
    }

    pub async fn ready(&self) {
        self.playground.wait_ready(DEADLINE).await.unwrap();
    }

    /// Replaces one pod after the other.
    pub async fn roll(&self, deadline: Duration) -> Result<(), WaitError> {
        let playground = &self.playground;
        let newest = playground.status().pods.iter().filter_map(|pod| pod.uid).max();
        playground.restart_rolling().await.unwrap();
        let is_done = |now: &Status| now.is_ready() && now.pods.iter().all(|pod| pod.uid > newest);
        playground.wait_until(deadline, is_done).await.map(drop)
    }

    pub fn pod(&self, ordinal: Ordinal) -> PodStatus {
        self.playground.status().pod(ordinal).unwrap().clone()
    }

    /// Returns a client of one pod's member.
    pub fn member(&self, ordinal: Ordinal) -> &Connection {
        &self.remote.connections()[usize::from(ordinal)]
    }

    /// Returns a client of one pod with a timeout for each call.
    pub fn impatient(&self, ordinal: Ordinal, timeout: Duration) -> Connection {
        let endpoint = Endpoint::list(&self.playground.endpoints().pods[usize::from(ordinal)]).unwrap();
        let options = client::Options { timeout, ..client::Options::default() };
        Connection::new(endpoint[0].clone(), &options)
    }

    /// Returns a client of all members except one.
    pub fn without(&self, ordinal: Ordinal) -> Remote {
        let mut endpoints = self.playground.endpoints().pods;
        endpoints.remove(usize::from(ordinal));
        Remote::new(&endpoints.join(","), &client::Options::default()).unwrap()
    }

    /// Returns the initial number of pods.
    pub fn size(&self) -> Ordinal {
        self.remote.connections().len() as Ordinal
    }

    /// Waits until a member other than `not` reports that it leads.
    pub async fn leader_other_than(&self, not: Option<Ordinal>) -> Ordinal {
        until("there is a leader", async || {
            for ordinal in (0..self.size()).filter(|ordinal| Some(*ordinal) != not) {
                if crate::support::leads(&self.impatient(ordinal, Duration::from_secs(1))).await {
                    return Some(ordinal);
                }
            }
            None
        })
        .await
    }

    pub async fn leader(&self) -> Ordinal {
        self.leader_other_than(None).await
    }

    /// Sends a signal to the process of a pod.
    pub fn signal(&self, ordinal: Ordinal, signal: Signal) {
        signal_to(self.pod(ordinal).pid.unwrap(), signal);
    }

    /// Returns all pairs of one member, once it has caught up with `revision`.
    pub async fn everything(&self, ordinal: Ordinal, revision: i64) -> Vec<KeyValue> {
        let all = range(b"", Some(Bytes::from_static(b"\0")));
        until(&format!("member {ordinal} has revision {revision}"), async || {
            let answer = self.member(ordinal).get(all.clone(), Consistency::Serializable).await.ok()?;
            (answer.header.revision >= revision).then_some(answer.value.kvs)
        })
        .await
    }

    /// Checks that all members have the same pairs and the same hash. Returns the pairs and the revision. No
    /// client may write meanwhile.
    pub async fn agreed(&self) -> (Vec<KeyValue>, i64) {
        let last = Put { key: "last".into(), value: "write".into(), ..Put::default() };
        let revision = until("a write succeeds", async || self.remote.put(last.clone()).await.ok()).await;
        let revision = revision.header.revision;
        let first = self.everything(0, revision).await;
        let hash = self.member(0).hash(revision).await.unwrap().value;
        for ordinal in 1..self.size() {
            assert!(first == self.everything(ordinal, revision).await, "members 0 and {ordinal} differ");
            assert_eq!(hash, self.member(ordinal).hash(revision).await.unwrap().value, "member {ordinal}");
        }
        (first, revision)
    }

    /// Returns the value of a member's metric.
    pub async fn metric(&self, ordinal: Ordinal, name: &str) -> Option<f64> {
        harness::metrics::value(&ask_admin(self.pod(ordinal).address?, "/metrics").await?.body, name)
    }

    pub fn log_of(&self, ordinal: Ordinal) -> String {
        std::fs::read_to_string(self.file(&format!("setstone-{ordinal}.log"))).unwrap_or_default()
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.data.path().join(name)
    }

    /// Stops all pods cleanly. Every process must end within its grace period, and none may have panicked.
    pub async fn stop(&self) {
        let pids: Vec<_> =
            (0..self.size()).map(|ordinal| (ordinal, self.pod(ordinal).pid.unwrap())).collect();
        let begin = Instant::now();
        self.playground.stop().await;
        println!("{} pods stopped in {:?}", pids.len(), begin.elapsed());
        for (ordinal, pid) in pids {
            self.ended_well(ordinal, pid).await;
        }
        self.nobody_panicked();
    }

    /// Checks that a process of this pod stopped cleanly and was not killed.
    pub async fn ended_well(&self, ordinal: Ordinal, pid: u32) {
        let end = format!("--- playground: ended process {pid}: ");
        // The thread that copies the output of a pod may be late.
        let how = until(&format!("the log says how pod {ordinal} ended"), async || {
            self.log_of(ordinal).lines().find_map(|line| line.strip_prefix(&*end)).map(str::to_owned)
        })
        .await;
        assert_eq!(how, "exit code 0", "pod {ordinal}");
    }

    pub fn nobody_panicked(&self) {
        for ordinal in 0..self.size() {
            let log = self.log_of(ordinal);
            let panic = log.lines().find(|line| line.contains("panicked"));
            assert_eq!(panic, None, "pod {ordinal}");
        }
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let exists = |ordinal: &Ordinal| self.file(&format!("setstone-{ordinal}.log")).exists();
        for ordinal in (0..).take_while(exists) {
            let end = harness::files::tail(self.file(&format!("setstone-{ordinal}.log")));
            println!("--- the end of the log of pod {ordinal}\n{end}");
        }
    }
}

/// Returns the range of a key, or up to `end`. An empty key selects all keys.
pub fn range(key: &[u8], end: Option<Bytes>) -> Range {
    let key = if key.is_empty() { Bytes::from_static(b"\0") } else { Bytes::copy_from_slice(key) };
    Range { key, range_end: end.unwrap_or_default(), ..Range::default() }
}

/// Returns the range of all keys with a prefix.
pub fn prefix(key: &[u8]) -> Range {
    range(key, Some(prefix_end(key)))
}

/// Returns the status of a pod.
pub async fn status_of(world: &World, ordinal: Ordinal) -> Option<harness::status::MemberStatus> {
    serde_json::from_str(&ask_admin(world.pod(ordinal).address?, "/status").await?.body).ok()
}

/// Sends one request to an admin port.
pub async fn ask_admin(address: Ipv4Addr, path: &str) -> Option<Reply> {
    try_get((address, 2381).into(), path).await.ok()
}

/// Returns the number of connections to a pod's client port that hold unread bytes.
pub fn unread(address: Ipv4Addr) -> usize {
    // The kernel prints an address as the integer that its bytes form in memory.
    let local = format!("{:08X}:{:04X}", u32::from_ne_bytes(address.octets()), 2379);
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let queued = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let (_, received) = fields[4].split_once(':').unwrap();
        fields[1] == local && u32::from_str_radix(received, 16).unwrap() > 0
    };
    // State 01 is ESTABLISHED. For a listener, the kernel reports connections instead of bytes.
    table.lines().skip(1).filter(|line| line.contains(" 01 ") && queued(line)).count()
}
