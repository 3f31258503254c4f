//! Members in this process, each on a volume of a limited size.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use futures::FutureExt as _;
use harness::files::files_below;
use harness::ports::free_address;
use harness::waiting::until;
use setstone::client::{Client, Connection, Embedded, Endpoint, KeyValue, Kv, Options};
use setstone::config::{Cluster, Data, Maintenance, Tuning};
use setstone::env::files::{About, File, Lock, Open, Space};
use setstone::env::real_files::RealFiles;
use setstone::env::simulated_files::SimulatedFiles;
use setstone::env::{Env, Files};
use setstone::{Config, Error, Node};

use crate::disks::world;
use crate::support::member_status;

pub const MIB: u64 = 1 << 20;

/// A directory that is full when its files take `total` bytes.
#[derive(Clone, Debug)]
pub struct Volume {
    pub root: PathBuf,
    pub total: Arc<AtomicU64>,
    /// Open files take space also without a name.
    open: Arc<Mutex<Vec<Weak<std::fs::File>>>>,
}

impl Volume {
    fn new(root: PathBuf) -> Self {
        Self { root, total: Arc::new(AtomicU64::new(1 << 40)), open: Arc::default() }
    }

    /// Returns the bytes in use. A file with several names counts once.
    pub fn used(&self) -> u64 {
        let mut open = self.open.lock().unwrap();
        open.retain(|file| file.strong_count() > 0);
        let named = files_below(&self.root).into_iter().flat_map(|path| path.metadata());
        let all = named.chain(open.iter().filter_map(|file| file.upgrade()?.metadata().ok()));
        all.map(|about| (about.ino(), 512 * about.blocks())).collect::<BTreeMap<_, _>>().values().sum()
    }

    fn free(&self) -> u64 {
        self.total.load(Ordering::Relaxed).saturating_sub(self.used())
    }
}

#[derive(Debug)]
struct VolumeFile(Box<dyn File>, Volume, Arc<std::fs::File>);

impl VolumeFile {
    fn grow_to(&self, end: u64) -> io::Result<()> {
        let more = end.saturating_sub(self.0.length()?);
        let is_limited = self.1.total.load(Ordering::Relaxed) < 1 << 40;
        if is_limited && more > 0 && more > self.1.free() {
            Err(io::ErrorKind::StorageFull.into())
        } else {
            Ok(())
        }
    }
}

impl File for VolumeFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.grow_to(offset + bytes.len() as u64).and_then(|()| self.0.write_at(bytes, offset))
    }
    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }
    fn allocate(&self, length: u64) -> io::Result<()> {
        self.grow_to(length).and_then(|()| self.0.allocate(length))
    }
    fn set_length(&self, length: u64) -> io::Result<()> {
        self.0.set_length(length)
    }
    fn discard(&self, length: u64) {
        self.0.discard(length);
    }
    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }
}

impl Files for Volume {
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        let (file, watched) = (RealFiles.open(path, how)?, Arc::new(std::fs::File::open(path)?));
        self.open.lock().unwrap().push(Arc::downgrade(&watched));
        Ok(Box::new(VolumeFile(file, self.clone(), watched)))
    }
    fn space(&self, _: &Path) -> io::Result<Space> {
        Ok(Space { total: self.total.load(Ordering::Relaxed), free: self.free() })
    }
    fn about(&self, path: &Path) -> io::Result<About> {
        RealFiles.about(path)
    }
    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        RealFiles.list(directory)
    }
    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealFiles.exists(path)
    }
    fn create_dir_all(&self, directory: &Path) -> io::Result<()> {
        RealFiles.create_dir_all(directory)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealFiles.rename(from, to)
    }
    fn hard_link(&self, file: &Path, link: &Path) -> io::Result<()> {
        RealFiles.hard_link(file, link)
    }
    fn is_linked(&self, file: &Path) -> io::Result<bool> {
        RealFiles.is_linked(file)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        RealFiles.remove_file(path)
    }
    fn remove_dir_all(&self, directory: &Path) -> io::Result<()> {
        RealFiles.remove_dir_all(directory)
    }
    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        RealFiles.sync_dir(directory)
    }
    fn machine_start(&self) -> Option<String> {
        RealFiles.machine_start()
    }
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        RealFiles.lock(path)
    }
}

/// The members of one cluster. They make snapshots early, and keep little of their logs.
pub struct Members {
    pub root: tempfile::TempDir,
    pub volumes: Vec<Volume>,
    pub configs: Vec<Config>,
    nodes: Vec<Option<Node>>,
}

impl Members {
    /// Prepares `count` members, and starts none.
    pub fn new(count: u16) -> Self {
        let root = tempfile::tempdir().unwrap();
        let ports: Vec<_> = (0..count).map(|_| free_address()).collect();
        let tuning = Tuning {
            log_bytes_before_snapshot: MIB,
            log_entries_kept: 5,
            log_segment_bytes: setstone::limits::PEER_MESSAGE_BYTES as u64,
            maintenance: Maintenance { disk_reserve_bytes: 4 * MIB, ..Maintenance::default() },
            ..Tuning::default()
        };
        let volumes: Vec<_> = (0..count).map(|at| Volume::new(root.path().join(at.to_string()))).collect();
        let config = |ordinal: u16| Config {
            data: Data::Directory(volumes[usize::from(ordinal)].root.clone()),
            cluster: Cluster::Fixed { ordinal, peers: ports.iter().map(ToString::to_string).collect() },
            listen_peer: ports[usize::from(ordinal)],
            tuning: tuning.clone(),
            ..Config::in_memory(&format!("member-{ordinal}"))
        };
        let configs = (0..count).map(config).collect();
        Self { root, volumes, configs, nodes: (0..count).map(|_| None).collect() }
    }

    pub async fn started(mut self) -> Self {
        self.start_all().await;
        self.all_serve().await;
        self
    }

    pub async fn start(&mut self, at: usize) -> Result<(), Error> {
        let env = Env { files: Arc::new(self.volumes[at].clone()), ..world(&SimulatedFiles::new(0)) };
        self.nodes[at] = Some(Node::start_in(self.configs[at].clone(), env).await?);
        Ok(())
    }

    pub async fn start_all(&mut self) {
        for at in 0..self.nodes.len() {
            self.start(at).await.unwrap();
        }
    }

    pub async fn all_serve(&self) {
        for node in self.nodes.iter().flatten() {
            node.ready(tokio::time::Instant::now() + 2 * harness::waiting::DEADLINE).await.unwrap();
        }
    }

    pub async fn stop(&mut self, at: usize) {
        if let Some(node) = self.nodes[at].take() {
            node.shutdown().await;
        }
    }

    pub async fn stop_all(&mut self) {
        let nodes: Vec<_> = self.nodes.iter_mut().filter_map(Option::take).collect();
        futures::future::join_all(nodes.iter().map(Node::shutdown)).await;
    }

    pub fn node(&self, at: usize) -> &Node {
        self.nodes[at].as_ref().unwrap()
    }

    pub fn store(&self, at: usize) -> Embedded {
        self.node(at).client()
    }

    /// Returns why a member has ended, if it has.
    pub fn failure(&self, at: usize) -> Option<Error> {
        self.node(at).failed().now_or_never()
    }

    pub fn metric(&self, at: usize, name: &str) -> f64 {
        crate::support::metric(self.node(at), name)
    }

    /// Writes the keys `prefix` + number. Each value begins with its key in angle brackets, has `bytes` bytes, and
    /// does not compress.
    pub async fn fill(&self, at: usize, prefix: &str, keys: usize, bytes: usize) {
        self.fill_with(at, prefix, keys, &harness::noise(bytes)).await;
    }

    /// Like [`Self::fill`], with values that end as `pattern` does.
    pub async fn fill_with(&self, at: usize, prefix: &str, keys: usize, pattern: &[u8]) {
        let store = self.store(at);
        let put = async |number: usize| {
            let key = format!("{prefix}{number:06}");
            let mut value = format!("<{key}>......").into_bytes();
            value.truncate(pattern.len());
            value.extend_from_slice(&pattern[value.len()..]);
            until("a write", async || Kv::put(&store, &key, &value).await.ok()).await;
        };
        for first in (0..keys).step_by(64) {
            futures::future::join_all((first..keys.min(first + 64)).map(&put)).await;
        }
    }

    /// Waits until a member has a snapshot of all that was written, and has cut its log behind it.
    pub async fn snapshot(&self, at: usize) {
        let store = self.store(at);
        // A read waits for the writes. A defragmentation makes the member replace its snapshot.
        let before =
            until("a read", async || Kv::get(&store, "none").await.ok().map(|_| self.applied(at))).await;
        store.defragment().await.unwrap();
        // Cleaning moves small files at any time. A larger one that the state lacks is from before the defragmentation.
        let is_shared = |path: &PathBuf| {
            path.metadata().is_ok_and(|about| about.nlink() > 1 || about.len() < MIB)
                || path.ends_with("content")
        };
        let shares = || files_below(&self.volumes[at].root.join("snapshots")).iter().all(is_shared);
        until("a snapshot", async || (self.newest_snapshot(at) >= before && shares()).then_some(())).await;
    }

    pub fn applied(&self, at: usize) -> u64 {
        member_status(self.node(at)).consensus.applied_index
    }

    fn newest_snapshot(&self, at: usize) -> u64 {
        let listed = setstone::storage::snapshot::list(&RealFiles, &self.volumes[at].root.join("snapshots"));
        listed.unwrap().first().map_or(0, |snapshot| snapshot.id.index)
    }

    /// Returns all keys of a member, as a linearizable read finds them.
    pub async fn content(&self, at: usize) -> Vec<KeyValue> {
        until("all keys", async || self.store(at).get_prefix("").await.ok()).await
    }

    /// Flips a bit in the value that `fill` wrote for this key, in each file of pages that has it. Returns the files
    /// and the places.
    pub fn flip(&self, at: usize, key: &str) -> Vec<(PathBuf, u64)> {
        let mark = format!("<{key}>.....").into_bytes();
        let mut flipped = Vec::new();
        for path in files_below(&self.volumes[at].root.join("state/pages")) {
            let bytes = std::fs::read(&path).unwrap_or_default();
            if let Some(found) = bytes.windows(mark.len()).position(|window| window == mark) {
                flipped.push((path, (found + mark.len()) as u64));
            }
        }
        assert!(!flipped.is_empty(), "{key} is in no file");
        flipped.iter().for_each(|(path, offset)| flip(path, *offset));
        flipped
    }
}

/// Returns a connection to the client port of a node.
pub fn connection_to(node: &Node) -> Connection {
    let address = node.addresses().client.to_string();
    Connection::new(Endpoint::list(&address).unwrap().remove(0), &Options::default())
}

/// Flips one bit of a file.
pub fn flip(path: &Path, offset: u64) {
    let (file, mut byte) = (RealFiles.open(path, Open::Write).unwrap(), [0]);
    file.read_at(&mut byte, offset).unwrap();
    file.write_at(&[byte[0] ^ 1], offset).unwrap();
}
