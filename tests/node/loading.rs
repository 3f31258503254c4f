//! A member whose disk takes long to open. Its ports accept connections and report this.

use std::io;
use std::path::Path;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use harness::ports::free_addresses;
use harness::waiting::Looks;
use harness::web::{Reply, get, try_get};
use setstone::client::{Client, Kv};
use setstone::config::Cluster;
use setstone::{Config, Node};
use setstone_env::files::{File, Files, Lock, Open, Space};
use setstone_fakes::simulated_files::SimulatedFiles;
use setstone_proto::peer::membership_client::MembershipClient;
use setstone_proto::peer::{AppendRequest, DescribeRequest, PrepareRequest, raft_client::RaftClient};
use tonic::Code;

use crate::support::channel;
use crate::support::cluster::env_with;

/// Files that open those of the log only while `held` is free.
#[derive(Debug)]
struct Slow {
    files: SimulatedFiles,
    held: Arc<RwLock<()>>,
}

impl Files for Slow {
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        let _held = path.components().any(|part| part.as_os_str() == "log").then(|| self.held.read());
        self.files.open(path, how)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        self.files.list(directory)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.files.exists(path)
    }

    fn create_dir_all(&self, directory: &Path) -> io::Result<()> {
        self.files.create_dir_all(directory)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.files.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.files.remove_file(path)
    }

    fn remove_dir_all(&self, directory: &Path) -> io::Result<()> {
        self.files.remove_dir_all(directory)
    }

    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        self.files.sync_dir(directory)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.files.space(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.files.lock(path)
    }
}

/// Returns the environment of a node that has written `k` and stopped. Its files open only while the lock is
/// free.
async fn written(seed: u64, config: Config) -> (Arc<RwLock<()>>, setstone_env::Env) {
    let held = Arc::new(RwLock::new(()));
    let env = env_with(Slow { files: SimulatedFiles::new(seed), held: held.clone() });
    let node = setstone::internal::start_in(config, env.clone()).await.unwrap();
    Kv::put(&node.client(), "k", "v").await.unwrap();
    node.shutdown().await;
    (held, env)
}

#[tokio::test]
#[allow(clippy::await_holding_lock)] // A thread waits for this lock, not a task.
async fn while_the_disk_is_opened_the_ports_answer_and_say_so() {
    let [peer_port, admin] = free_addresses();
    let config = || Config {
        cluster: Cluster::Fixed { ordinal: 0, peers: vec![peer_port.to_string()] },
        listen_peer: peer_port,
        listen_admin: Some(admin),
        ..Config::in_memory("slow")
    };
    let (held, env) = written(3, config()).await;

    let closed = held.write().unwrap();
    let starting = tokio::spawn(setstone::internal::start_in(config(), env.clone()));
    let mut looks = Looks::within(Duration::from_secs(20));
    while !try_get(admin, "/livez").await.is_ok_and(|answer| answer.status == 200) {
        looks.next("it is live").await;
    }
    let Reply { status, body, .. } = get(admin, "/readyz").await;
    assert_eq!(status, 503);
    assert!(
        body.contains("[-]disk open failed: the log is being read, and the state opened or rebuilt"),
        "{body}"
    );
    let status = get(admin, "/status").await.json();
    assert_eq!(status["disk"]["is"], "being opened");
    assert_eq!((&status["ready"], &status["serving"]), (&false.into(), &false.into()));
    // Other members learn at once that this one has nothing to report yet. They would take a partial answer
    // for a complete one.
    let mut membership = MembershipClient::new(channel(peer_port).await);
    let silent = membership.describe(DescribeRequest::default()).await.unwrap_err();
    assert_eq!(
        (silent.code(), silent.message()),
        (Code::Unavailable, "the disk of this member is being opened")
    );
    let refused = membership.prepare(PrepareRequest::default()).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable);
    let append = RaftClient::new(channel(peer_port).await).heartbeat(AppendRequest::default()).await;
    assert_eq!(append.unwrap_err().code(), Code::Unavailable);
    assert!(!starting.is_finished());

    drop(closed);
    let node = starting.await.unwrap().unwrap();
    let pair = Kv::get(&node.client(), "k").await.unwrap().unwrap();
    assert_eq!(&pair.value[..], b"v");
    assert!(membership.describe(DescribeRequest::default()).await.is_ok());
    while get(admin, "/readyz").await.status != 200 {
        looks.next("it is ready").await;
    }
    assert_eq!(node.client().status().await.unwrap().value.errors, Vec::<String>::new());
    node.shutdown().await;
}

#[tokio::test]
#[allow(clippy::await_holding_lock)] // A thread waits for this lock, not a task.
async fn a_start_that_is_given_up_closes_its_ports_and_keeps_the_directory_until_it_is_done() {
    let [client, admin] = free_addresses();
    let config = || Config { listen_client: client, listen_admin: Some(admin), ..Config::in_memory("slow") };
    let (held, env) = written(4, config()).await;

    let closed = held.write().unwrap();
    let starting = tokio::spawn(setstone::internal::start_in(config(), env.clone()));
    let mut looks = Looks::within(Duration::from_secs(20));
    while try_get(admin, "/livez").await.is_err() {
        looks.next("it is live").await;
    }
    starting.abort();
    while try_get(admin, "/livez").await.is_ok() {
        looks.next("the port is closed").await;
    }
    let second = setstone::internal::start_in(config(), env.clone()).await.err();
    assert!(matches!(second, Some(setstone::Error::Locked(_))), "{second:?}");

    drop(closed);
    let node = crate::disks::once_unlocked(|| setstone::internal::start_in(config(), env.clone())).await;
    assert!(Kv::get(&node.client(), "k").await.unwrap().is_some());
    node.shutdown().await;
}

#[tokio::test]
async fn a_disk_that_cannot_be_opened_leaves_no_port_behind() {
    let directory = tempfile::tempdir().unwrap();
    let [client, admin] = free_addresses();
    let config = || Config {
        data: setstone::config::Data::Directory(directory.path().into()),
        listen_client: client,
        listen_admin: Some(admin),
        ..Config::in_memory("alone")
    };
    let node = Node::start(config()).await.unwrap();
    Kv::put(&node.client(), "k", "v").await.unwrap();
    node.shutdown().await;
    drop(node);
    let segment = std::fs::read_dir(directory.path().join("log")).unwrap().next().unwrap().unwrap().path();
    let good = std::fs::read(&segment).unwrap();
    // A valid header of a later version.
    let mut later = good.clone();
    later[8..12].copy_from_slice(&9_u32.to_le_bytes());
    let checksum =
        setstone_types::crc::crc32c_append(setstone_types::crc::crc32c(&later[..12]), &later[16..512]);
    later[12..16].copy_from_slice(&checksum.to_le_bytes());
    std::fs::write(&segment, later).unwrap();
    for _ in 0..2 {
        let refused = Node::start(config()).await.err();
        assert!(matches!(&refused, Some(setstone::Error::Disk(_))), "{refused:?}");
        for port in [client, admin] {
            assert!(tokio::net::TcpStream::connect(port).await.is_err(), "{port} is still open");
        }
    }
    std::fs::write(&segment, good).unwrap();
    let node = Node::start(config()).await.unwrap();
    assert!(Kv::get(&node.client(), "k").await.unwrap().is_some());
    node.shutdown().await;
}
