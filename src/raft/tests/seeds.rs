//! A disk that gets the first state of a cluster from a backup.

use std::collections::BTreeMap;

use bytes::Bytes;
use setstone_fakes::simulated_files::{Crash, SimulatedFiles};

use super::harness::*;
use crate::env::Files as _;
use crate::identity::{Level, MemberIds, NodeId};
use crate::metrics::Metrics;
use crate::mvcc::State;
use crate::mvcc::cluster::ClusterEvent;
use crate::proto::content::item::Item as Kind;
use crate::proto::content::{Change, Head, Item};
use crate::raft::disk::seed::{self, Founders, Seed, SeedError};
use crate::raft::machine::{Machine, When};
use crate::raft::{Opened, PeerNode};
use crate::storage::engine::state::EngineKind;
use crate::storage::log::Options;
use crate::storage::{DataDirectory, Log};

const KEYS: i64 = 40;
const ON_DISK: EngineKind = crate::world::journal::engine(0);

fn item(number: i64) -> Item {
    let revision = number + 2;
    let (key, value) = (format!("k{number:03}").into(), Bytes::from(vec![b'n'; 1 << (10 + number % 3)]));
    let change = Change { revision, create_revision: revision, version: 1, key, value, ..Change::default() };
    Item::from(Kind::Change(change))
}

/// Returns all items, each with a value of so many random bytes and zeros.
fn items_of(random: usize, zeros: usize) -> seed::Items {
    let value = Bytes::from([&setstone_fakes::noise(1, random)[..], &vec![0; zeros]].concat());
    Box::new((0..KEYS).map(item).map(move |mut item| {
        if let Some(Kind::Change(change)) = &mut item.item {
            change.value = value.clone();
        }
        Ok(item)
    }))
}

fn founders() -> Founders {
    let members = BTreeMap::from([(NodeId(1), PeerNode::default()), (NodeId(2), PeerNode::default())]);
    Founders {
        members,
        level: Level::NEWEST,
        event: ClusterEvent::new(7, 2, "s-0", "founded"),
        member_ids: MemberIds(9),
    }
}

fn open(files: &SimulatedFiles, kind: EngineKind) -> Opened {
    let env = env(files.clone());
    let directory = DataDirectory::open(env.files.clone(), root()).unwrap();
    let options = || Options { segment_bytes: 64 << 10, ..Options::default() };
    if !files.exists(&directory.log()).unwrap() {
        Log::create(&env, &directory.log(), options()).unwrap();
    }
    let opening = crate::raft::open(&env, &directory, options(), kind, CLUSTER.into(), &Metrics::default());
    opening.unwrap().or_lost().unwrap()
}

/// Loads a backup, whose last item is `last`.
async fn load(
    files: &SimulatedFiles,
    opened: &Opened,
    kind: EngineKind,
    last: Result<Item, String>,
) -> Result<(), SeedError> {
    let items = (0..KEYS - 1).map(|number| Ok(item(number))).chain([last]);
    load_items(files, opened, kind, Box::new(items)).await
}

async fn load_items(
    files: &SimulatedFiles,
    opened: &Opened,
    kind: EngineKind,
    items: seed::Items,
) -> Result<(), SeedError> {
    let env = env(files.clone());
    let head = Head { revision: KEYS + 1, auth_revision: 1, ..Head::default() };
    let seed = Seed {
        head,
        mode: crate::mvcc::restore::RestoreMode::Exact,
        parent: None,
        role: None,
        codec: Some(crate::compression::Codec::Lz4),
        items,
        event: ClusterEvent::new(1, 2, "s-0", "started"),
    };
    seed::load(&env, root(), kind, opened, founders(), seed).await
}

/// Checks that a disk holds all of the backup, or nothing. Returns whether it holds it.
fn holds_all(opened: &Opened) -> bool {
    let (keys, revision) = opened.machine.with_state(|state| (state.keys() as i64, State::revision(state)));
    match opened.machine.applied() {
        Some(_) => assert_eq!((keys, revision, opened.machine.level()), (KEYS, KEYS + 1, Level::NEWEST)),
        None => assert_eq!((keys, revision), (0, State::new().revision())),
    }
    assert_eq!(seed::member_ids(opened).are_own(), opened.machine.applied().is_some());
    opened.machine.applied().is_some()
}

#[apply(story!)]
async fn the_first_entries_have_the_member_ids() {
    let opened = open(&SimulatedFiles::new(1), ON_DISK);
    seed::begin_empty(&opened, founders()).await.unwrap();
    assert_eq!(seed::member_ids(&opened), MemberIds(9));
}

#[apply(story!)]
async fn after_a_crash_the_disk_holds_all_or_nothing() {
    for kind in [EngineKind::Memory, ON_DISK] {
        for count in 0.. {
            let files = SimulatedFiles::new(count);
            let opened = open(&files, kind);
            files.stop_after(count);
            let loaded = load(&files, &opened, kind, Ok(item(KEYS - 1))).await;
            let is_whole = !files.stopped();
            files.stop_after(0);
            drop(opened);
            files.crash(Crash::Seeded(count));
            let holds = holds_all(&open(&files, kind));
            assert!(!files.exists(&root().join("seed.tmp")).unwrap(), "after {count} operations");
            assert!(holds || loaded.is_err(), "it was loaded, and lost by a crash after {count} operations");
            if is_whole {
                assert!(holds);
                break;
            }
        }
    }
}

#[apply(story!)]
async fn the_snapshot_and_the_state_share_the_compressed_history_that_was_written_once() {
    let files = SimulatedFiles::new(1);
    let opened = open(&files, ON_DISK);
    load_items(&files, &opened, ON_DISK, items_of(100_000, 400_000)).await.unwrap();
    assert!(holds_all(&opened) && opened.snapshots.is_linked());
    let pages = root().join("state/pages");
    let paths = files.list(&pages).unwrap().into_iter().map(|name| pages.join(name));
    let shared = paths.filter(|path| files.is_linked(path).unwrap());
    let shared: u64 = shared.map(|path| files.about(&path).unwrap().bytes).sum();
    let figures = opened.machine.figures();
    // The first commit moves the pages of a small last file.
    let least = figures.stored_bytes - crate::limits::Threshold::PageFileBytes.get() as u64;
    assert!((least..figures.history_bytes / 3).contains(&shared), "{shared}: {figures:?}");
    assert!(!files.exists(&root().join("seed.tmp")).unwrap());
    assert!(opened.machine.with_state(|state| state.area() == State::new().area() && state.restored() == 0));
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_large_state_takes_the_key_index_and_reads_no_history() {
    let files = SimulatedFiles::new(1);
    let opened = open(&files, ON_DISK);
    // Together above the 64 MiB from which the index is copied.
    load_items(&files, &opened, ON_DISK, items_of(1_700_000, 400_000)).await.unwrap();
    assert!(holds_all(&opened));
    assert_eq!(opened.machine.with_state(|state| state.uncopied().changes), 0);
    assert!(!opened.machine.is_index_copy_due(When::Stopping));
    let read = Machine::load(opened.machine.engine().clone()).unwrap();
    let summary = |state: &State| (state.history_bytes(), state.saved_bytes(), state.digest().numbers());
    assert_eq!(opened.machine.with_state(summary), read.with_state(summary));
}

#[tokio::test(start_paused = true)]
async fn a_damaged_backup_leaves_the_disk_as_it_was() {
    let files = SimulatedFiles::new(1);
    let opened = open_disk(&env(files.clone())).unwrap();
    let unreadable =
        load(&files, &opened, EngineKind::Memory, Err("the end is missing".into())).await.unwrap_err();
    assert!(matches!(unreadable, SeedError::Content(_)), "{unreadable}");
    // Two changes cannot have one revision and position.
    let doubled = load(&files, &opened, EngineKind::Memory, Ok(item(0))).await.unwrap_err();
    assert!(matches!(doubled, SeedError::Refused(_)), "{doubled}");
    assert!(!holds_all(&opened));
    load(&files, &opened, EngineKind::Memory, Ok(item(KEYS - 1))).await.unwrap();
    assert!(holds_all(&opened));
}

#[tokio::test(start_paused = true)]
async fn after_a_crash_an_empty_cluster_has_its_founders_and_their_level_or_neither() {
    for count in 0..40 {
        let files = SimulatedFiles::new(count);
        let opened = open_disk(&env(files.clone())).unwrap();
        files.stop_after(count % 3);
        let begun = seed::begin_empty(&opened, founders()).await;
        opened.log.close().await;
        files.crash(Crash::Seeded(count));
        drop(opened);
        let opened = open_disk(&env(files.clone())).unwrap();
        let held = opened.log.first_last();
        assert!(held == Some((0, 1)) || (held.is_none() && begun.is_err()), "{count}: {held:?}");
        assert_eq!(opened.recovered.membership.is_some(), held.is_some());
    }
}
