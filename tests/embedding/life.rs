//! The start, the threads, the restarts and the end of an embedded member.

use std::net::SocketAddr;
use std::path::Path;

use futures::FutureExt as _;
use setstone::client::{Client, Kv, Refusal};
use setstone::config::Cluster;
use setstone::internal::identity::{REQUEST_FILE, Recovery, Request};
use setstone::{Config, Error, Node};
use tokio::runtime::{Builder as Runtimes, Runtime};

use crate::{cluster, leader, ready, soon, start_all};

#[tokio::test]
async fn a_fixed_list_forms_without_a_peer_address() {
    let root = tempfile::tempdir().unwrap();
    let [first, second] = harness::ports::free_addresses();
    let peers = vec![first.to_string(), format!("localhost:{}", second.port())];
    let mut nodes = Vec::new();
    for ordinal in 0..2 {
        let cluster = Cluster::Fixed { ordinal, peers: peers.clone() };
        let config = Config { cluster, ..Config::on_disk(root.path().join(ordinal.to_string())) };
        nodes.push(Node::start(config).await.unwrap());
    }
    assert_eq!(nodes[0].addresses().peer, Some(first));
    ready(&nodes[1]).await;
    Kv::put(&nodes[1].client(), "k", "v").await.unwrap();
}

#[tokio::test]
async fn the_cluster_serves_while_the_program_of_its_leader_is_blocked() {
    let root = tempfile::tempdir().unwrap();
    // This runtime has one thread, which has started all members.
    let nodes = start_all(cluster::<3>(root.path())).await;
    let at = leader(&nodes).await;
    let (near, far) = (nodes[at].client().keyspace(""), nodes[(at + 1) % 3].client().keyspace(""));
    // These calls have begun, and the program does not poll them again.
    let mut begun: Vec<_> = (0..50).map(|_| near.put("begun", vec![0; 100_000])).collect();
    let mut lists: Vec<_> = (0..50).map(|_| near.get_prefix("")).collect();
    for (put, list) in begun.iter_mut().zip(&mut lists) {
        drop((put.now_or_never(), list.now_or_never()));
    }
    let others = || {
        Runtime::new().unwrap().block_on(async {
            for number in 1..=50 {
                assert_eq!(far.increment("n", 1).await, Ok(number));
                near.get_prefix("").await.unwrap();
            }
        });
    };
    std::thread::scope(|threads| threads.spawn(others).join().unwrap());
}

/// Returns whether the directory is free for another process.
fn is_released(directory: &Path) -> bool {
    let files = std::sync::Arc::new(setstone_env::real_files::RealFiles);
    setstone_storage::DataDirectory::open(files, directory).is_ok()
}

async fn with_a_key(node: Node) -> Node {
    node.client().increment("starts", 1).await.unwrap();
    node
}

#[test]
fn a_dropped_node_releases_its_directory_wherever_it_is_dropped() {
    let root = tempfile::tempdir().unwrap();
    let plain = || async { with_a_key(Node::start(Config::on_disk(root.path())).await.unwrap()).await };
    let built = || async { with_a_key(Node::builder().data_dir(root.path()).start().await.unwrap()).await };
    let single = || Runtimes::new_current_thread().enable_all().build().unwrap();

    let runtime = Runtime::new().unwrap();
    let node = runtime.block_on(plain());
    let kept = node.client();
    drop(node);
    assert!(is_released(root.path()), "outside its runtime");
    assert!(runtime.block_on(Kv::put(&kept, "k", "v")).is_err());

    for runtime in [runtime, single()] {
        let node = runtime.block_on(plain());
        let _kept = node.client();
        drop(runtime);
        drop(node);
        assert!(is_released(root.path()), "after its runtime");
    }

    let runtime = single();
    let node = runtime.block_on(built());
    let kept = node.client();
    drop(node);
    assert!(is_released(root.path()), "with threads of its own");
    assert_eq!(runtime.block_on(Kv::put(&kept, "k", "v")), Err(Error::Stopped));

    // This runtime runs nothing until the next start, which waits for the dropped node.
    drop(runtime.block_on(plain()));
    runtime.block_on(async {
        drop(plain().await);
        drop(built().await);
        let node = built().await;
        assert_eq!(node.client().increment("starts", 0).await, Ok(8));
        node.shutdown().await;
    });
}

#[tokio::test]
async fn a_member_restarts_in_its_process_and_its_clients_go_on() {
    let root = tempfile::tempdir().unwrap();
    let [first, second] = cluster(root.path());
    let mut nodes = start_all([first.set("listen-client", "127.0.0.1:0"), second.clone()]).await;
    let (other, node) = (nodes.pop(), &nodes[0]);
    let store = node.client().keyspace("");
    let address: SocketAddr = node.addresses().client;
    let (mut changes, view) = (store.typed::<i64>().watch("n"), store.typed::<i64>().view(""));
    assert_eq!(store.increment("n", 1).await, Ok(1));
    let before = store.status().await.unwrap().header;

    // A recovery takes effect at the next start. The other member loses its disk, and comes back with a new one.
    drop(other);
    let recovery =
        Recovery { cluster: before.cluster, node: before.member, everyone: true, ..Recovery::default() };
    let request = root.path().join("0").join(REQUEST_FILE);
    let asked = Request::Recover(recovery).encode();
    let recovered = async {
        let mut looks = tokio::time::interval(std::time::Duration::from_millis(20));
        while node.health().status["disk"]["cluster"]
            .as_str()
            .is_none_or(|id| id == before.cluster.to_string())
        {
            // The member discards the request until it notices that it leads no majority.
            if !request.exists() {
                std::fs::write(&request, &asked).unwrap();
            }
            looks.tick().await;
        }
        start_all([second.data_dir(root.path().join("new"))]).await
    };
    let _other = tokio::select! {
        other = soon("the recovery", recovered) => other,
        error = node.failed() => panic!("{error}"),
    };
    assert_ne!(store.status().await.unwrap().header.cluster, before.cluster);
    assert_eq!((store.increment("n", 1).await, node.addresses().client), (Ok(2), address));
    // A recovery compacts. A watch that was never read must report that, and must not begin again at the present.
    assert_eq!(soon("the watch", changes.next()).await, Some(Err(Refusal::Compacted.into())));
    let mut changes = store.typed::<i64>().watch("other");
    view.wait_for(store.put("n", "3").await.unwrap()).await.unwrap();
    assert_eq!(view.get("n"), Ok(Some(3.into())));
    node.shutdown().await;
    assert_eq!((node.failed().await, changes.next().await), (Error::Stopped, Some(Err(Error::Stopped))));
}
