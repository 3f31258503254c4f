//! A primary and its standby, each with one member and a copier, as in `docs/standby.md`.

use std::path::Path;

use harness::command::{assert_fails, run_async};
use harness::waiting::until;
use harness::{Member, Process};
use setstone::client::{Client, Consistency, KeyValue, Kv, Range, Remote};

use crate::load::Load;
use crate::support::{ClientPort as _, setstone};
use crate::{WRITERS, WRITES, must};

struct Region {
    member: Member,
    endpoint: String,
    store: Remote,
}

impl Region {
    async fn start(role: &str, folder: &Path) -> Self {
        let mut serve = setstone(&["serve", "--exit-with-stdin", "--initial-role", role]);
        let mut member = Member::spawn(serve.arg("--data-dir").arg(folder.join(role)));
        member.serves().await;
        Self { endpoint: member.client.to_string(), store: member.remote(), member }
    }

    /// Returns the arguments of a `standby` command in this region.
    fn standby<'a>(&'a self, action: &'a str, source: &'a Self) -> [&'a str; 6] {
        ["--endpoints", &self.endpoint, "standby", action, "--from", &source.endpoint]
    }

    /// Writes a key, and waits until the standby has it.
    async fn replicates(&self, key: &str, standby: &Self) {
        must(&["--endpoints", &self.endpoint, "put", key, "1"]).await;
        let has_key = async || standby.copy().await?.into_iter().find(|pair| pair.key == key);
        until(&format!("the standby has {key}"), has_key).await;
    }

    /// Returns all keys of a standby.
    async fn copy(&self) -> Option<Vec<KeyValue>> {
        let all = Range { key: "\0".into(), range_end: "\0".into(), ..Range::default() };
        Some(Client::get(&self.store, all, Consistency::Serializable).await.ok()?.value.kvs)
    }

    async fn refuses_writes(&self, why: &str) {
        let put = run_async(setstone(&["--endpoints", &self.endpoint, "put", "refused", "1"])).await;
        assert_fails(&put, 1, why);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switchover_keeps_every_write_and_closes_the_old_primary() {
    let folder = tempfile::tempdir().unwrap();
    let east = Region::start("primary", folder.path()).await;
    let west = Region::start("standby", folder.path()).await;
    let west_copier = Process::start(&mut setstone(&west.standby("follow", &east)));
    east.replicates("before", &west).await;
    west.refuses_writes("follows another one").await;

    // The load writes to the old primary throughout the switchover.
    let load = Load::with_writers(east.store.clone(), "load", WRITERS);
    load.more(WRITES).await;
    must(&west.standby("promote", &east)).await;
    east.refuses_writes("was demoted").await;
    let history = load.stop().await;
    let pairs = west.store.get_prefix("").await.unwrap();
    history.check_at(&west.store, &pairs).await;

    // The old primary becomes the standby.
    let east_copier = Process::start(&mut setstone(&east.standby("follow", &west)));
    west.replicates("after", &east).await;
    east.refuses_writes("follows another one").await;
    let pairs = west.store.get_prefix("").await.unwrap();
    assert_eq!(east.copy().await.unwrap(), pairs);
    let others: Vec<_> =
        pairs.iter().map(|pair| &pair.key).filter(|key| !key.starts_with(b"load/")).collect();
    assert_eq!(others, ["after", "before"]);

    drop((east_copier, west_copier));
    for region in [east, west] {
        assert_eq!(region.member.terminate().await, 0);
    }
}
