//! The rule for the size of a volume (docs/operating.md), with a store at its quota; and a volume that is full at a start.

use std::sync::atomic::Ordering;

use harness::waiting::{eventually, until};
use setstone::client::{Client, Compact, Kv};
use setstone_proto::content::item::Item as Kind;
use setstone_proto::content::{Change, Head, Item};

use crate::disks::kept;
use crate::members::{MIB, connection_to, with_short_logs};
use crate::process;
use crate::support::ClientPort as _;
use crate::support::cluster::Members;
use crate::support::member_status;

const QUOTA: u64 = 64 * MIB;
const VALUE_BYTES: usize = 64 << 10;
/// So many values leave room for small writes only.
const KEYS: usize = 960;

/// Returns the least size of a volume. The defaults need 256 MiB for the log and the reserve.
fn volume_for(quota: u64, fixed: u64) -> u64 {
    3 * quota + fixed
}

#[test]
fn the_manifests_meet_the_rule() {
    let quota = setstone::config::Maintenance::default().quota() as u64;
    for (file, field) in [("k8s/base/stateful-set.yaml", "storage: "), ("k8s/chart/values.yaml", "size: ")] {
        let text = std::fs::read_to_string(file).unwrap();
        let size = text.lines().find_map(|line| line.trim().strip_prefix(field)?.strip_suffix("Gi")).unwrap();
        assert!(size.parse::<u64>().unwrap() << 30 >= volume_for(quota, 256 * MIB), "{file}");
    }
    assert!(include_str!("../../docs/operating.md").contains("three times the quota, plus 256 MiB"));
}

async fn at_quota(count: u16, volume: u64) -> Members {
    let mut members = with_short_logs(count);
    for member in members.iter_mut() {
        member.config.tuning.maintenance.quota_bytes = QUOTA as i64;
        member.volume.total.store(volume, Ordering::Relaxed);
    }
    let members = members.started().await;
    members[0].fill("k", KEYS, VALUE_BYTES).await;
    for at in 0..usize::from(count) {
        members[at].snapshot().await;
    }
    members
}

/// Runs `work`, and writes meanwhile. No write may be refused for lack of room.
async fn writing_beside(members: &Members, at: usize, what: &str, work: impl Future<Output = ()>) {
    let write = async || {
        let written = Kv::put(&members[at].store(), "beside", "1").await;
        let disks = || -> Vec<_> {
            (0..members.len()).map(|at| members[at].node().health().status["disk"].to_string()).collect()
        };
        assert!(!written.is_err_and(|error| error.to_string().contains("space")), "{what}: {:?}", disks());
    };
    let writes = async {
        let mut ticks = tokio::time::interval(5 * harness::waiting::LOOK);
        loop {
            ticks.tick().await;
            write().await;
        }
    };
    tokio::select! {
        () = work => write().await,
        () = writes => {}
    }
}

async fn holds_all(members: &Members, at: usize) {
    assert_eq!(
        members[at].content().await.iter().filter(|pair| pair.value.len() == VALUE_BYTES).count(),
        KEYS
    );
}

/// These need the room of one copy beside the store, so less than the rule is enough.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_at_its_quota_catches_up_is_repaired_and_joins_anew() {
    let mut members = at_quota(3, volume_for(QUOTA, 32 * MIB)).await;
    members[2].volume.total.store(2 * QUOTA + 48 * MIB, Ordering::Relaxed);
    let root = members[2].volume.root.clone();
    for what in ["catch-up", "repair", "a lost log"] {
        members[2].stop().await;
        match what {
            "catch-up" => {
                members[0].fill("missed", 1, 20).await;
                let missed = members[0].applied();
                for number in 0..20 {
                    members[0].fill(&format!("small{number}"), 1, 20).await;
                }
                for at in [0, 1] {
                    members[at].snapshot().await;
                    let purged = || member_status(members[at].node()).consensus.purged_index;
                    eventually("the log is cut", || purged() > Some(missed)).await;
                }
            }
            "repair" => {
                members[2].flip("k000020");
                let _ = std::fs::remove_dir_all(root.join("state/index"));
            }
            _ => std::fs::remove_dir_all(root.join("log")).unwrap(),
        }
        members[2].start().await;
        writing_beside(&members, 0, what, members.all_serve()).await;
        holds_all(&members, 2).await;
        assert!(members[2].node().metrics().snapshots_received.get() > 0, "{what}");
        let reserve = || root.join("probe.tmp").metadata().map_or(0, |about| about.len());
        eventually("one copy", || members[2].volume.used().saturating_sub(reserve()) < QUOTA + 32 * MIB)
            .await;
    }
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_at_its_quota_is_defragmented_saved_and_restored() {
    let mut members = at_quota(1, volume_for(QUOTA, 32 * MIB)).await;
    let store = members[0].store();
    // Every file gets a dead page, so that all are rewritten.
    for number in (0..KEYS).step_by(10) {
        Kv::delete(&store, format!("k{number:06}")).await.unwrap();
    }
    let revision = Kv::put(&store, "x", "1").await.unwrap();
    store.compact(Compact { revision, physical: true }).await.unwrap();
    writing_beside(&members, 0, "defragmentation", members[0].snapshot()).await;
    members[0].fill("l", KEYS / 10, VALUE_BYTES).await;

    let save = async {
        let mut backup = store.snapshot().await.unwrap().value;
        while backup.next().await.unwrap().is_some() {}
    };
    writing_beside(&members, 0, "backup", save).await;

    let change = |number: usize| {
        let (revision, key) = (number as i64 + 2, format!("r{number:06}").into());
        let value = harness::noise(VALUE_BYTES).into();
        let change =
            Change { revision, create_revision: revision, version: 1, key, value, ..Change::default() };
        Ok(vec![Item::from(Kind::Change(change))])
    };
    let head = Head { revision: KEYS as i64 + 1, bytes: (KEYS * VALUE_BYTES) as u64, ..Head::default() };
    let connection = connection_to(members[0].node());
    let restore = async {
        connection.restore(head, None, futures::stream::iter((0..KEYS).map(change))).await.unwrap();
    };
    writing_beside(&members, 0, "restore", restore).await;
    holds_all(&members, 0).await;
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_volume_costs_no_state_and_a_rebuild_takes_no_room() {
    let mut members = at_quota(1, 1 << 40).await;
    eventually("a reserve", || members[0].metric("setstone_reserve_file_bytes") > 0.0).await;
    members.stop_all().await;
    let volume = members[0].volume.clone();
    let pages =
        || kept(&volume.root.join("state/pages")).into_iter().filter(|(_, bytes)| bytes.len() as u64 > MIB);
    let before: Vec<_> = pages().collect();
    for is_rebuilt in [false, true] {
        volume.total.store(volume.used(), Ordering::Relaxed);
        if is_rebuilt {
            std::fs::remove_dir_all(volume.root.join("state")).unwrap();
        }
        members[0].start().await;
        holds_all(&members, 0).await;
        assert_eq!(members[0].node().metrics().state_rebuild_seconds.get() > 0.0, is_rebuilt);
        assert!(is_rebuilt || pages().eq(before.clone()));
        members.stop_all().await;
    }
}

#[tokio::test]
async fn a_kill_after_a_defragmentation_causes_no_rebuild() {
    let directory = tempfile::tempdir().unwrap();
    for round in 0..3 {
        let process = process::start(directory.path(), &[]).await;
        assert!(round == 0 || process.metric("setstone_state_rebuild_seconds") == 0.0, "round {round}");
        let store = process.remote();
        until("a write", async || Kv::put(&store, format!("k{round}"), "v").await.ok()).await;
        assert_eq!(store.get_prefix("k").await.unwrap().len(), round + 1);
        // Successive ones alternate between two directories.
        for _ in 0..=round {
            store.defragment().await.unwrap();
        }
    }
}
