//! Volumes that are really full: small file systems, which the tests mount in namespaces of their own.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use harness::waiting::Looks;
use harness::{Member, Volume};
use setstone::Error;
use setstone::client::{Client, Compact, Kv};
use setstone_env::Files;
use setstone_env::real_files::RealFiles;
use setstone_env::tasks::Threads;
use setstone_storage::engine::state::{EngineKind, open_state_with_reserve};
use setstone_storage::{Batch, DataDirectory};

use crate::disks::tree;
use crate::process;
use crate::support::ClientPort as _;

async fn start_on(volume: &Volume, more: &[&str]) -> Member {
    process::start_under(&volume.under(), &volume.inside(), &[ARGUMENTS, more].concat()).await
}

/// Smallest segments, so that a small volume is soon full.
const ARGUMENTS: &[&str] = &["--log-segment", "8MiB"];
/// Keeps a member from watching the free space, and from owning any.
const CARELESS: &[&str] = &["--disk-reserve", "0", "--reserve-file=false"];

/// Returns whether a write was refused because the store must not grow.
fn no_space(error: &Error) -> bool {
    let text = "etcdserver: mvcc: database space exceeded".to_owned();
    *error == Error::Remote { code: 8, text, outcome_unknown: false }
}

fn says_full(text: &str) -> bool {
    text.contains("No space left") || text.contains("full")
}

/// Waits until the member waits for space. It must be unready, and live.
async fn waits_for_space(member: &mut Member) {
    let says_so = |member: &Member| member.http("/status").body.contains("no reserve is left");
    member.until("it waits for space", says_so).await;
    assert_eq!([member.http("/readyz").status, member.http("/livez").status], [503, 200]);
}

#[tokio::test]
#[ignore = "slow: needs root"]
async fn a_volume_that_reports_no_size_is_not_full() {
    // ramfs ignores the size.
    let volume = Volume::of_kind("ramfs", 48);
    let member = start_on(&volume, &[]).await;
    Kv::put(&member.remote(), "k", "v").await.unwrap();
    member.remote().defragment().await.unwrap();
    assert_eq!(member.remote().alarms().await.unwrap().value, []);
    assert_eq!(member.terminate().await, 0);
}

#[tokio::test]
#[ignore = "slow: needs root"]
async fn a_lack_of_inodes_is_named_and_a_volume_that_reports_none_has_no_limit() {
    let unlimited = Volume::with_options("tmpfs", "size=256m,nr_inodes=0");
    assert_eq!(RealFiles.space(&unlimited.root()).unwrap().free_inodes, u64::MAX);
    let volume = Volume::with_options("tmpfs", "size=256m,nr_inodes=200");
    let mut member = start_on(&volume, &[]).await;
    Kv::put(&member.remote(), "k", "v").await.unwrap();
    while RealFiles.space(&volume.root()).unwrap().free_inodes > 10 {
        tempfile::NamedTempFile::new_in(volume.root()).unwrap().keep().unwrap();
    }
    member.until("the problem", |member| member.http("/status").body.contains("short of free inodes")).await;
    assert!(no_space(&Kv::put(&member.remote(), "k", "v").await.unwrap_err()));
    assert_eq!(member.terminate().await, 0);
}

#[tokio::test]
#[ignore = "slow: needs root"]
async fn a_full_volume_is_told_and_left_alone() {
    let volume = Volume::new(48);
    // The volume is new: the member waits, says for what, and continues once there is space.
    std::fs::create_dir(volume.outside()).unwrap();
    volume.fill(usize::MAX);
    let mut member = process::spawn(&volume.under(), &volume.inside(), ARGUMENTS);
    let says_so = |process: &Member| says_full(&process.http("/status").body);
    member.until("it says that the volume is full", says_so).await;
    assert_eq!(member.http("/readyz").status, 503);
    let left = tree(&volume.outside());
    assert!(left.values().all(Vec::is_empty), "{:?}", left.keys());
    volume.free();
    member.serves().await;
    Kv::put(&member.remote(), "k", "acknowledged").await.unwrap();
    assert_eq!(member.terminate().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: needs root"]
async fn with_its_reserve_a_member_starts_deletes_and_compacts_on_a_full_volume() {
    let volume = Volume::new(256);
    let mut member = start_on(&volume, &[]).await;
    let lease = member.remote().grant(0, 600).await.unwrap().value.id;
    for number in 0..70 {
        Kv::put(&member.remote(), format!("k{}/{number}", number % 10), harness::noise(1_000_000))
            .await
            .unwrap();
    }
    let reserve = || volume.outside().join("probe.tmp").metadata().map_or(0, |about| about.len());
    member.until("the reserve is allocated", |_| reserve() > 24 << 20).await;
    assert_eq!(member.terminate().await, 0);

    volume.fill(usize::MAX);
    let member = start_on(&volume, &[]).await;
    let store = member.remote();
    // This one goes to sled.
    store.revoke(lease).await.unwrap();
    for group in 1..10 {
        assert_eq!(Kv::delete_prefix(&store, format!("k{group}/")).await.unwrap(), 7);
    }
    let revision = store.status().await.unwrap().header.revision;
    store.compact(Compact { revision, physical: true }).await.unwrap();
    let mut looks = Looks::within(Duration::from_mins(1));
    while let Err(error) = Kv::put(&store, "again", "1").await {
        assert!(no_space(&error), "{error:?}");
        looks.next("the compaction has made room").await;
    }
    assert_eq!(store.get_prefix("k").await.unwrap().len(), 7);
    assert_eq!(member.terminate().await, 0);
}

#[test]
#[ignore = "slow: needs root"]
fn sled_gets_the_room_to_open_many_keys_and_delete_them_on_a_full_volume() {
    const KEYS: u32 = 200_000;
    let volume = Volume::new(256);
    let (files, path) = (Arc::new(RealFiles), volume.outside().join("state"));
    let directory = DataDirectory::open(files, &volume.outside()).unwrap();
    let kind = EngineKind::Disk { cache_bytes: 0 };
    let open = || open_state_with_reserve(directory.reserve(), &Threads, &path, kind).unwrap().engine;
    let key = |number: u32| Bytes::from(format!("s{:08x}", number.wrapping_mul(0x9e37_79b9)));
    let engine = open();
    for number in 0..KEYS {
        engine.commit(Batch { puts: vec![(key(number), key(number))], deletes: Vec::new() }).unwrap();
    }
    engine.close().unwrap();
    directory.reserve().enable();
    directory.reserve().resize(100 << 20, 0).unwrap();

    volume.fill(usize::MAX);
    let engine = open();
    for number in (0..KEYS).step_by(10) {
        engine.commit(Batch { puts: Vec::new(), deletes: vec![key(number)] }).unwrap();
    }
    engine.close().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: needs root"]
async fn a_volume_that_fills_up_under_load_loses_nothing_that_was_acknowledged() {
    let volume = Volume::new(64);
    volume.fill(24 << 20);
    let mut member = start_on(&volume, CARELESS).await;
    let store = member.remote();
    let value = |number: usize| [format!("{number:06}").into_bytes(), harness::noise(96_000)].concat();
    let mut acknowledged = 0;
    let failed = loop {
        match Kv::put(&store, format!("k{acknowledged}"), value(acknowledged)).await {
            Ok(_) => acknowledged += 1,
            Err(error) => break error,
        }
        assert!(acknowledged < 1_000, "it is larger than it should be");
    };
    assert!(acknowledged > 50, "{acknowledged} before {failed}");
    waits_for_space(&mut member).await;
    assert_eq!(member.terminate().await, 0);

    // A start waits too, and SIGTERM ends it.
    volume.fill(usize::MAX);
    let spawn = || process::spawn(&volume.under(), &volume.inside(), &[ARGUMENTS, CARELESS].concat());
    let mut member = spawn();
    waits_for_space(&mut member).await;
    assert_eq!(member.terminate().await, 0);

    let mut member = spawn();
    waits_for_space(&mut member).await;
    volume.free();
    member.serves().await;
    let store = member.remote();
    for number in 0..acknowledged {
        let pair = Kv::get(&store, format!("k{number}")).await.unwrap();
        assert!(pair.is_some_and(|pair| pair.value == value(number)), "{number} of {acknowledged} is lost");
    }
    Kv::put(&store, "more", "1").await.unwrap();
    assert_eq!(member.terminate().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: needs root"]
async fn a_volume_that_is_watched_is_refused_before_it_is_full_and_goes_on_by_itself() {
    let volume = Volume::new(128);
    volume.fill(32 << 20);
    let member = start_on(&volume, &[]).await;
    let store = member.remote();
    let value = |number: usize| [format!("{number:06}").into_bytes(), harness::noise(240_000)].concat();
    let mut acknowledged = 0;
    let refused = loop {
        match Kv::put(&store, format!("k{acknowledged}"), value(acknowledged)).await {
            Ok(_) => acknowledged += 1,
            Err(error) => break error,
        }
        assert!(acknowledged < 1_000, "it is larger than it should be");
    };
    assert!(no_space(&refused), "{refused:?} after {acknowledged}");
    assert!(acknowledged > 20, "{acknowledged}");
    assert!(RealFiles.space(&volume.root()).unwrap().free > 8 << 20, "the log finds room");
    // The member gives back what is left of its log, which must not end the alarm.
    volume.fill(24 << 20);
    // Reads and deletes still work, and no data is lost.
    for number in 0..acknowledged {
        let pair = Kv::get(&store, format!("k{number}")).await.unwrap();
        assert!(pair.is_some_and(|pair| pair.value == value(number)), "{number} of {acknowledged} is lost");
    }
    assert!(Kv::delete(&store, "k0").await.unwrap());
    assert!(no_space(&Kv::put(&store, "small", "1").await.unwrap_err()));
    assert_eq!(store.alarms().await.unwrap().value.len(), 1);
    assert!(member.http("/status").body.contains("NOSPACE of 0#1"), "{:?}", member.http("/status"));

    volume.free();
    let mut looks = Looks::within(Duration::from_secs(30));
    while let Err(error) = Kv::put(&store, "again", "1").await {
        assert!(no_space(&error), "{error:?}");
        looks.next("there is room again").await;
    }
    while !store.alarms().await.unwrap().value.is_empty() {
        looks.next("the alarm goes").await;
    }
    assert_eq!(member.terminate().await, 0);
    let member = start_on(&volume, &[]).await;
    let pairs = member.remote().get_prefix("k").await.unwrap();
    assert_eq!(pairs.len(), acknowledged - 1);
    assert_eq!(member.terminate().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: needs root"]
async fn what_waits_when_a_volume_fills_up_is_refused_too() {
    let volume = Volume::new(160);
    let member = start_on(&volume, &[]).await;
    let store = member.remote();
    let value = harness::noise(1_000_000);
    // Keep more bytes in flight than the reserve. A connection limits its own, so each write uses a new one.
    let writes = (0..150).map(|number| {
        let (store, value) = (member.remote(), value.clone());
        async move {
            let mut acknowledged = 0;
            loop {
                match Kv::put(&store, format!("k{number}"), value.clone()).await {
                    Ok(_) => acknowledged += 1,
                    Err(error) if no_space(&error) => return acknowledged,
                    // On a slow machine, the queue may be longer than the client's timeout.
                    Err(error) => assert!(error.is_retryable() || error.is_outcome_unknown(), "{error:?}"),
                }
            }
        }
    });
    let acknowledged: Vec<usize> = futures::future::join_all(writes).await;
    let free = RealFiles.space(&volume.root()).unwrap().free;
    assert!(free > 16 << 20, "the log finds room: {free} bytes");
    assert!(acknowledged.iter().sum::<usize>() > 20, "{acknowledged:?}");
    for (number, _) in acknowledged.iter().enumerate().filter(|(_, acknowledged)| **acknowledged > 0) {
        assert!(Kv::get(&store, format!("k{number}")).await.unwrap().is_some(), "k{number} is lost");
    }
    let mut looks = Looks::within(Duration::from_secs(30));
    while store.alarms().await.unwrap().value.len() != 1 {
        looks.next("all are told").await;
    }
    assert_eq!(member.terminate().await, 0);
}
