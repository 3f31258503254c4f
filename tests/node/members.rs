//! Members that make snapshots early, and ways to fill and damage their stores.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use harness::files::files_below;
use harness::waiting::until;
use setstone::Node;
use setstone::client::{Client, Connection, Endpoint, KeyValue, Kv, Options};
use setstone::config::{Maintenance, Tuning};
use setstone_env::Files;
use setstone_env::files::Open;
use setstone_env::real_files::RealFiles;

use crate::support::cluster::{Member, Members};
use crate::support::member_status;

pub const MIB: u64 = 1 << 20;

/// Prepares `count` members that make snapshots early, and keep little of their logs.
pub fn with_short_logs(count: u16) -> Members {
    let mut members = Members::new(count);
    for member in members.iter_mut() {
        member.config.tuning = Tuning {
            log_bytes_before_snapshot: MIB,
            log_entries_kept: 5,
            log_segment_bytes: setstone_types::limits::LOG_SEGMENT_MIN_BYTES as u64,
            maintenance: Maintenance { disk_reserve_bytes: 4 * MIB, ..Maintenance::default() },
            ..Tuning::default()
        };
    }
    members
}

impl Member {
    /// Writes the keys `prefix` + number. Each value begins with its key in angle brackets, has `bytes` bytes, and
    /// does not compress.
    pub async fn fill(&self, prefix: &str, keys: usize, bytes: usize) {
        self.fill_with(prefix, keys, &harness::noise(bytes)).await;
    }

    /// Like [`Self::fill`], with values that end as `pattern` does.
    pub async fn fill_with(&self, prefix: &str, keys: usize, pattern: &[u8]) {
        let store = self.store();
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

    /// Waits until the member has a snapshot of all that was written, and has cut its log behind it.
    pub async fn snapshot(&self) {
        let store = self.store();
        // A read waits for the writes. A defragmentation makes the member replace its snapshot.
        let before =
            until("a read", async || Kv::get(&store, "none").await.ok().map(|_| self.applied())).await;
        store.defragment().await.unwrap();
        // Cleaning moves small files at any time. A larger one that the state lacks is from before the defragmentation.
        let is_shared = |path: &PathBuf| {
            path.metadata().is_ok_and(|about| about.nlink() > 1 || about.len() < MIB)
                || path.ends_with("content")
        };
        let shares = || files_below(&self.volume.root.join("snapshots")).iter().all(is_shared);
        until("a snapshot", async || (self.newest_snapshot() >= before && shares()).then_some(())).await;
    }

    pub fn applied(&self) -> u64 {
        member_status(self.node()).consensus.applied_index
    }

    fn newest_snapshot(&self) -> u64 {
        let listed = setstone_storage::snapshot::list(&RealFiles, &self.volume.root.join("snapshots"));
        listed.unwrap().first().map_or(0, |snapshot| snapshot.id.index)
    }

    /// Returns all keys of the member, as a linearizable read finds them.
    pub async fn content(&self) -> Vec<KeyValue> {
        until("all keys", async || self.store().get_prefix("").await.ok()).await
    }

    /// Flips a bit in the value that `fill` wrote for this key, in each file of pages that has it. Returns the files
    /// and the places.
    pub fn flip(&self, key: &str) -> Vec<(PathBuf, u64)> {
        let mark = format!("<{key}>.....").into_bytes();
        let mut flipped = Vec::new();
        for path in files_below(&self.volume.root.join("state/pages")) {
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
