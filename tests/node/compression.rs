//! Compression, as the operator of a member sees it.

use harness::prose;
use harness::waiting::{DEADLINE, eventually};
use setstone::client::{Client, Kv, Refusal};
use setstone::{Config, Error, Node};
use tokio::time::Instant;

use crate::members::{MIB, with_short_logs};
use crate::support::{bytes_of, member_status};

const POD_BYTES: usize = 12_000;

async fn start(config: Config, compression: &str, quota: &str) -> Node {
    let builder = Node::builder().config(config).set("compression", compression).set("seed-revision", "keep");
    let node = builder.set("quota-backend-bytes", quota).start().await.unwrap();
    node.ready(Instant::now() + DEADLINE).await.unwrap();
    node
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_files_shrink_and_the_quota_counts_raw_bytes_so_that_a_backup_fits_it() {
    let (members, other) = (with_short_logs(1), with_short_logs(1));
    let node = start(members[0].config.clone(), "zstd", "4MiB").await;
    let (store, mut pods) = (node.client(), 0);
    let refusal = loop {
        match Kv::put(&store, format!("pod{pods}"), prose(pods, POD_BYTES)).await {
            Ok(_) => pods += 1,
            Err(error) => break error,
        }
    };
    assert_eq!(refusal, Error::Refused(Refusal::NoSpace));
    assert!((330..350).contains(&pods), "{pods} pods");
    assert!(store.status().await.unwrap().value.db_size as u64 > pods * POD_BYTES as u64);
    assert!(member_status(&node).disk.state_bytes < 3 * MIB);
    let backup = members.root.path().join("backup.db");
    std::fs::write(&backup, bytes_of(store.snapshot().await.unwrap().value).await).unwrap();
    let content = store.get_prefix("").await.unwrap();
    node.shutdown().await;

    for (compression, is_small) in [("lz4", true), ("zstd", true), ("off", false)] {
        let seed = Some(backup.to_str().unwrap().parse().unwrap());
        let node = start(Config { seed, ..other[0].config.clone() }, compression, "4MiB").await;
        assert!(node.client().get_prefix("").await.unwrap() == content);
        assert_eq!(member_status(&node).disk.state_bytes < 3 * MIB, is_small, "{compression}");
        node.shutdown().await;
        std::fs::remove_dir_all(&other[0].volume.root).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_compression_reads_compressed_values_and_writes_raw_ones() {
    let (members, value) = (with_short_logs(1), prose(1, 1 << 20));
    for (compression, state_bytes) in [("zstd", 0..2 * MIB), ("lz4", 0..4 * MIB), ("off", 4 * MIB..u64::MAX)]
    {
        let node = start(members[0].config.clone(), compression, "1GiB").await;
        for number in 0..3 {
            Kv::put(&node.client(), format!("{compression}{number}"), value.clone()).await.unwrap();
        }
        assert!(Kv::get(&node.client(), "zstd0").await.unwrap().unwrap().value == value);
        let size = member_status(&node).disk.state_bytes;
        assert!(state_bytes.contains(&size), "{size} bytes with {compression}");
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_of_compressed_zeros_is_cut_by_its_raw_size() {
    let mut members = with_short_logs(1).started().await;
    members[0].fill_with("k", 30, &vec![0; 100_000]).await;
    eventually("a snapshot", || members[0].node().metrics().snapshots_made.get() > 0).await;
    members.stop_all().await;
}
