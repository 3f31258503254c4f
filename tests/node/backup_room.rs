//! Backups on a volume of a limited size: they make no write fail.

use std::sync::atomic::Ordering;

use harness::waiting::{LOOK, eventually, until};
use setstone::client::{Client, Kv, Refusal, Snapshot};
use setstone::{Error, ErrorKind};

use crate::members::{MIB, Members};

const QUOTA: u64 = 32 * MIB;
/// A little more than a page of etcd's file.
const VALUE_BYTES: usize = 4_200;
const KEYS: usize = 7_000;
const STORE: u64 = (KEYS * VALUE_BYTES) as u64;
/// What [`Members`] keep free for the log.
const FLOOR: u64 = 20 * MIB;

/// Starts a member near its quota, with a short log, on a volume that has `free` bytes left.
async fn near_quota(free: u64) -> Members {
    let mut members = Members::new(1);
    members.configs[0].tuning.maintenance.quota_bytes = QUOTA as i64;
    let members = members.started().await;
    members.fill(0, "k", KEYS, VALUE_BYTES).await;
    for _ in 0..2 {
        members.snapshot(0).await;
    }
    eventually("a short log", || members.volumes[0].used() < QUOTA + 17 * MIB).await;
    let volume = &members.volumes[0];
    volume.total.store(volume.used() + free, Ordering::Relaxed);
    let known = || members.node(0).metrics().disk_free_bytes.get() as u64;
    eventually("a check of the volume", || known() < 1 << 30).await;
    members
}

async fn length_of(mut backup: Snapshot) -> Result<u64, Error> {
    while backup.next().await?.is_some() {}
    Ok(backup.received())
}

/// Runs `work`, and writes meanwhile. Every write must succeed.
async fn while_writing<T>(members: &Members, work: impl Future<Output = T>) -> T {
    let store = members.store(0);
    let writes = async {
        let mut ticks = tokio::time::interval(LOOK);
        loop {
            ticks.tick().await;
            Kv::put(&store, "beside", "1").await.unwrap();
        }
    };
    tokio::select! {
        done = work => done,
        never = writes => never,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_take_turns_where_the_volume_has_room_for_one() {
    let mut members = near_quota(FLOOR + 3 * STORE / 2).await;
    let store = members.store(0);
    let save = async || length_of(store.snapshot().await?.value).await;
    let lengths = while_writing(&members, futures::future::try_join_all([(); 4].map(|()| save()))).await;
    assert!(
        lengths.as_ref().is_ok_and(|all| all.iter().all(|bytes| *bytes < STORE + STORE / 10)),
        "{lengths:?}"
    );
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_that_is_not_fetched_gives_way_to_writes() {
    let mut members = near_quota(FLOOR + 3 * STORE / 2).await;
    let (store, volume) = (members.store(0), members.volumes[0].clone());
    let held = store.snapshot().await.unwrap().value;
    let used = volume.used();
    let is_gone = || {
        let now = volume.used();
        let is_gone = now < used - 3 * STORE / 4;
        if !is_gone {
            // Without the file the volume has room for a copy of the store, and with it too little for the log.
            volume.total.store(now + FLOOR - 64 * 1_024, Ordering::Relaxed);
        }
        is_gone
    };
    while_writing(&members, eventually("the end of the file", is_gone)).await;
    Kv::put(&store, "later", "1").await.unwrap();
    assert_eq!(length_of(held).await.unwrap_err().kind(), ErrorKind::Refused(Refusal::NoSpace));
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_is_not_refused_for_a_backup_in_progress() {
    let mut members = near_quota(FLOOR + 5 * STORE / 2).await;
    let (store, file) = (members.store(0), members.root.path().join("backup.db").display().to_string());
    store.backup(&file).await.unwrap();
    let _held = store.snapshot().await.unwrap();
    let known = || members.node(0).metrics().disk_free_bytes.get() as u64;
    eventually("a check with the file", || known() < FLOOR + 2 * STORE).await;
    while_writing(&members, store.restore(&file)).await.unwrap();
    assert_eq!(store.get_prefix("k").await.unwrap().len(), KEYS);
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volume_that_refuses_writes_still_gives_a_backup() {
    let mut members = near_quota(FLOOR + 2 * STORE).await;
    let (store, volume) = (members.store(0), &members.volumes[0]);
    until("the alarm", async || {
        // The member frees what it can.
        volume.total.store(volume.used() + STORE + FLOOR / 2, Ordering::Relaxed);
        store.alarms().await.unwrap().value.pop()
    })
    .await;
    assert!(length_of(store.snapshot().await.unwrap().value).await.unwrap() > STORE);
    members.stop_all().await;
}
