//! Backups and restores on a volume that is smaller than the raw store: they make no write fail.

use std::sync::atomic::Ordering;

use harness::waiting::{LOOK, eventually, until};
use setstone::client::{Client, Compact, DeleteRange, Kv, Refusal, Snapshot};
use setstone::{Error, ErrorKind};
use setstone_proto::content::item::Item as Kind;
use setstone_proto::content::{Change, Head, Item};

use crate::members::{MIB, connection_to, with_short_logs};
use crate::support::cluster::Members;

const VALUE_BYTES: usize = 256 << 10;
const KEYS: usize = 256;
const RAW: u64 = (KEYS * VALUE_BYTES) as u64;
/// Size of the store with its compressed values, nearly.
const STORED: u64 = RAW / 8;
/// What the members keep free for the log.
const FLOOR: u64 = 20 * MIB;

/// Starts a member whose free space is that of its volume alone.
async fn without_reserve_file() -> Members {
    let mut members = with_short_logs(1);
    members[0].config.internal.has_reserve_file = false;
    members.started().await
}

/// Starts a member with a short log, on a volume that has `free` bytes left.
async fn with_free(free: u64) -> Members {
    let members = without_reserve_file().await;
    let mut value = harness::noise(VALUE_BYTES / 8);
    value.resize(VALUE_BYTES, b' ');
    members[0].fill_with("k", KEYS, &value).await;
    for _ in 0..2 {
        members[0].snapshot().await;
    }
    eventually("a short log", || members[0].volume.used() < STORED + 18 * MIB).await;
    leave_free(&members, free).await;
    members
}

/// Shrinks the volume, and waits until the member knows it.
async fn leave_free(members: &Members, free: u64) {
    let volume = &members[0].volume;
    volume.total.store(volume.used() + free, Ordering::Relaxed);
    let known = || members[0].node().metrics().disk_free_bytes.get() as u64;
    eventually("a check of the volume", || known() < 1 << 30).await;
}

/// Returns whether the exported figures say that the member refuses writes.
fn lacks_room(members: &Members) -> bool {
    members[0].metric("setstone_disk_free_bytes") < members[0].metric("setstone_disk_needed_bytes")
}

async fn length_of(mut backup: Snapshot) -> Result<u64, Error> {
    while backup.next().await?.is_some() {}
    Ok(backup.received())
}

/// Runs `work`, and writes meanwhile. Every write must succeed.
async fn while_writing<T>(members: &Members, work: impl Future<Output = T>) -> T {
    let store = members[0].store();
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

/// Restores [`RAW`] bytes that do not compress, which the member must refuse for its volume.
async fn restore_too_much(members: &Members) {
    let value = bytes::Bytes::from(harness::noise(VALUE_BYTES));
    let item = |revision: i64| {
        let (key, value) = (format!("r{revision}").into(), value.clone());
        let change =
            Change { revision, create_revision: revision, version: 1, key, value, ..Change::default() };
        Ok(vec![Item::from(Kind::Change(change))])
    };
    let head = Head { revision: KEYS as i64 + 1, bytes: RAW, ..Head::default() };
    let items = futures::stream::iter((2..=head.revision).map(item));
    let refusal = connection_to(members[0].node()).restore(head, None, items).await.unwrap_err().to_string();
    assert!(refusal.contains("has no room for"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_begins_no_segment_of_the_log_that_would_make_writes_fail() {
    let mut members = without_reserve_file().await;
    // Three quarters of the first segment, so the log has nothing to give back.
    members[0].fill("k", 24, VALUE_BYTES).await;
    members[0].snapshot().await;
    // Room for a copy of these 6 MiB, and half a segment more.
    leave_free(&members, FLOOR + 10 * MIB).await;
    while_writing(&members, restore_too_much(&members)).await;
    Kv::put(&members[0].store(), "later", "1").await.unwrap();
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_room_for_one_stored_copy_is_enough_for_writes_and_four_backups() {
    let mut members = with_free(FLOOR + 3 * STORED / 2).await;
    let store = members[0].store();
    let save = async || length_of(store.snapshot().await?.value).await;
    let lengths = while_writing(&members, futures::future::try_join_all([(); 4].map(|()| save()))).await;
    let fits = |bytes: &u64| (RAW..RAW + RAW / 10).contains(bytes);
    assert!(lengths.as_ref().is_ok_and(|all| all.iter().all(fits)), "{lengths:?}");
    assert!(!lacks_room(&members));
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_that_is_not_fetched_gives_way_to_writes() {
    let mut members = with_free(FLOOR + 4 * STORED).await;
    // More than a segment of the log, which the member would leave to the backup.
    members[0].fill("l", 16, VALUE_BYTES).await;
    let (store, volume) = (members[0].store(), members[0].volume.clone());
    let held = store.snapshot().await.unwrap().value;
    let all = DeleteRange { key: "k".into(), range_end: "m".into(), prev_kv: false };
    Client::delete(&store, all).await.unwrap();
    let revision = Kv::put(&store, "later", "1").await.unwrap();
    store.compact(Compact { revision, physical: true }).await.unwrap();
    store.defragment().await.unwrap();
    let snapshots = || setstone_storage::snapshot::list(&volume, &volume.root.join("snapshots")).unwrap();
    eventually("a newer snapshot", || snapshots().len() == 2).await;
    // The member makes another snapshot after this one ends, so two of them do not mean that it is still held.
    let old = snapshots().pop().unwrap();
    eventually("the end of the old snapshot", || {
        // The member may first free a segment of its log, which must not be enough.
        let (used, is_held) = (volume.used(), snapshots().contains(&old));
        if is_held {
            volume.total.store(used + FLOOR - 2 * MIB, Ordering::Relaxed);
        }
        !is_held
    })
    .await;
    assert_eq!(length_of(held).await.unwrap_err().kind(), ErrorKind::Refused(Refusal::NoSpace));
    until("a write", async || Kv::put(&store, "later", "2").await.ok()).await;
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_needs_room_for_what_it_stores_and_is_saved_again() {
    let mut members = with_free(FLOOR + 3 * STORED).await;
    let (store, file) = (members[0].store(), members.root.path().join("backup.db").display().to_string());
    let lease = store.grant(0, 600).await.unwrap().value.id;
    store.backup(&file).await.unwrap();
    let _held = store.snapshot().await.unwrap();
    while_writing(&members, store.restore(&file)).await.unwrap();
    Kv::delete(&store, "beside").await.unwrap();

    restore_too_much(&members).await;

    // On a short volume, a slow backup that keeps the refused content gives way to writes.
    members[0].volume.total.fetch_add(512 * MIB, Ordering::Relaxed);
    let known_free = || members[0].node().metrics().disk_free_bytes.get() as u64;
    eventually("a check of the larger volume", || known_free() > 256 * MIB).await;
    // The engine holds the restored content in another area now, and remains of the refused one.
    store.backup(&file).await.unwrap();
    let mut saved = setstone_backups::open(&setstone_env::real_files::RealFiles, file.as_ref()).unwrap();
    let (mut leases, mut keys) = (Vec::new(), Vec::new());
    while let Some(item) = saved.next().unwrap() {
        match item.item.unwrap() {
            Kind::Lease(saved) => leases.push(saved.id),
            Kind::Change(change) if change.value.len() == VALUE_BYTES => keys.push(change.key[0]),
            _ => {}
        }
    }
    assert_eq!((leases, keys), (vec![lease], vec![b'k'; KEYS]));
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volume_that_refuses_writes_says_so_and_still_gives_a_backup() {
    let mut members = with_free(FLOOR + 2 * STORED).await;
    let (store, volume) = (members[0].store(), &members[0].volume);
    until("the alarm", async || {
        // The member frees what it can.
        volume.total.store(volume.used() + FLOOR / 2, Ordering::Relaxed);
        store.alarms().await.unwrap().value.pop()
    })
    .await;
    assert!(lacks_room(&members));
    assert!(length_of(store.snapshot().await.unwrap().value).await.unwrap() > RAW);
    members.stop_all().await;
}
