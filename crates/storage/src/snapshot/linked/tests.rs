//! Linked snapshots on a disk that loses what was not synced.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use std::ops::ControlFlow;
use std::sync::Arc;

use setstone_fakes::simulated_files::{Crash, SimulatedFiles};

use super::*;
use crate::engine::state::{EngineKind, close_state};
use crate::engine::{Batch, Engine, PageStore};
use crate::env::files::Open;
use crate::identity::ClusterId;
use crate::snapshot::Outgoing;
use crate::testing::World;
use crate::{LogId, parent_of};

type Pairs = Vec<(Bytes, Bytes)>;

const PAGES: &str = "/data/state/pages";

/// Records, some of which have a page of their own. They are in two areas.
fn records(numbers: std::ops::Range<u32>) -> Pairs {
    let length = |number: u32| if number.is_multiple_of(50) { 9_000 } else { 700 };
    let record = |number: u32| {
        let area = if number < 200 { "h" } else { "i" };
        (Bytes::from(format!("{area}{number:05}")), Bytes::from(vec![number as u8; length(number)]))
    };
    numbers.map(record).collect()
}

/// Two ranges of records. Each ends within a page.
fn spans() -> Vec<(Bytes, Bytes)> {
    vec![("h".into(), "h00098".into()), ("i".into(), "i00298".into())]
}

fn expected() -> Pairs {
    let mut all = [records(0..98), records(200..298)].concat();
    all.push(("s1".into(), "small".into()));
    all
}

pub(in super::super) fn engine(files: &SimulatedFiles) -> PageStore {
    let engine = PageStore::open(Arc::new(files.clone()), Path::new(PAGES), 0, 0).unwrap();
    put(&engine, records(0..150));
    put(&engine, records(200..350));
    engine
}

fn put(engine: &PageStore, puts: Pairs) {
    engine.commit(Batch { puts, deletes: Vec::new() }).unwrap();
}

fn delete_all(engine: &PageStore) {
    let deletes = records(0..400).into_iter().map(|(key, _)| key).collect();
    engine.commit(Batch { puts: Vec::new(), deletes }).unwrap();
}

pub(in super::super) fn open(files: &SimulatedFiles) -> Snapshots {
    Snapshots::open(Arc::new(files.clone()), Path::new("/data/snapshots"), Path::new("/data/incoming"))
        .unwrap()
}

fn header(index: u64) -> SnapshotHeader {
    SnapshotHeader {
        cluster: ClusterId(77),
        last: LogId { term: 1, index },
        revision: 5,
        membership: Bytes::from_static(b"who votes"),
        membership_id: None,
    }
}

/// Makes a snapshot. Calls `meanwhile` after the first page.
fn make_while(
    snapshots: &Snapshots,
    engine: &PageStore,
    index: u64,
    meanwhile: impl FnOnce(),
) -> std::result::Result<SnapshotFile, String> {
    let mut meanwhile = Some(meanwhile);
    let text = |error: &dyn std::fmt::Display| error.to_string();
    let (mut writer, directory) = snapshots.write_linked(&header(index)).map_err(|error| text(&error))?;
    let mut written = Ok(());
    let shared = engine.share(&spans(), &directory, &mut |first, place| {
        written = writer.pair(first, place);
        if let Some(meanwhile) = meanwhile.take() {
            meanwhile();
        }
        if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    written.map_err(|error| text(&error))?;
    if !shared.map_err(|error| text(&error))? {
        return Err("not supported".to_owned());
    }
    writer.pair(b"s1", b"small").map_err(|error| text(&error))?;
    Ok(writer.finish().map_err(|error| text(&error))?.0)
}

fn make(snapshots: &Snapshots, engine: &PageStore, index: u64) -> std::result::Result<SnapshotFile, String> {
    make_while(snapshots, engine, index, || {})
}

pub(in super::super) fn read(snapshots: &Snapshots, file: &SnapshotFile) -> Result<Pairs> {
    let mut reader = snapshots.read(file)?;
    std::iter::from_fn(|| reader.next_pair().transpose()).collect()
}

#[test]
fn the_snapshot_stays_as_it_was_whatever_happens_to_the_engine() {
    let world = World::new(1);
    let (snapshots, engine) = (open(&world.files), engine(&world.files));
    let before = world.files.space(Path::new("/")).unwrap().free;
    let file = make(&snapshots, &engine, 10).unwrap();
    let taken = before - world.files.space(Path::new("/")).unwrap().free;
    assert!(taken < engine.size_on_disk().unwrap() / 10, "{taken} bytes for a snapshot that copies nothing");
    assert_eq!(read(&snapshots, &file).unwrap(), expected());

    put(&engine, records(100..200));
    delete_all(&engine);
    engine.defragment().unwrap();
    assert_eq!(read(&snapshots, &file).unwrap(), expected());
    engine.close().unwrap();
    world.files.remove_dir_all(parent_of(Path::new(PAGES))).unwrap();
    world.files.crash(Crash::LoseAll);
    let snapshots = open(&world.files);
    assert_eq!(snapshots.newest().unwrap(), Some(file.clone()));
    assert_eq!(read(&snapshots, &file).unwrap(), expected());
    let verified = snapshots.verify(&file).unwrap();
    assert_eq!((verified.header, verified.pairs), (header(10), expected().len() as u64));
    let content: usize = expected().iter().map(|(key, value)| key.len() + value.len()).sum();
    assert!(snapshots.length(&file).unwrap() >= content as u64);
}

#[test]
fn pages_that_move_while_it_is_made_are_copied() {
    let world = World::new(1);
    let (snapshots, engine) = (open(&world.files), engine(&world.files));
    let file = make_while(&snapshots, &engine, 10, || {
        put(&engine, records(350..400));
        engine.defragment().unwrap();
    });
    assert_eq!(read(&snapshots, &file.unwrap()).unwrap(), expected());
}

/// Returns the bytes that a peer receives if it has `offset` of them.
fn sent(mut outgoing: Outgoing, offset: u64) -> Result<Vec<u8>> {
    while outgoing.skip_towards(offset)? {}
    let mut all = Vec::new();
    loop {
        match outgoing.read(10_000)? {
            bytes if bytes.is_empty() => return Ok(all),
            bytes => all.extend(bytes),
        }
    }
}

#[test]
fn a_peer_gets_the_stored_bytes_from_any_offset_and_the_sender_writes_nothing() {
    let world = World::new(1);
    let (snapshots, engine) = (open(&world.files), engine(&world.files));
    // Longer than two chunks.
    let large = (Bytes::from("h"), Bytes::from(vec![7; 600_000]));
    put(&engine, vec![large.clone()]);
    let mut writer = snapshots.write(&header(10)).unwrap();
    for (key, value) in [large].into_iter().chain(expected()) {
        writer.pair(&key, &value).unwrap();
    }
    let plain = writer.finish().unwrap().0;
    let single = snapshots.raw(&plain).unwrap().read(0, usize::MAX).unwrap();
    let linked = make(&snapshots, &engine, 10).unwrap();
    let restarted = open(&world.files);
    let pages = sent(snapshots.send(&linked).unwrap(), 0).unwrap();

    world.files.set_free(0);
    let changes = world.files.operations();
    for (snapshots, file, whole) in
        [(&snapshots, &linked, &pages[..]), (&restarted, &linked, &pages), (&snapshots, &plain, &single)]
    {
        for offset in [0, 1, 70_000, 700_000, whole.len() - 1, whole.len(), usize::MAX] {
            let outgoing = snapshots.send(file).unwrap();
            assert_eq!(outgoing.length(), whole.len() as u64);
            let rest = whole.get(offset..).unwrap_or_default();
            assert!(sent(outgoing, offset as u64).unwrap() == rest, "{file:?} from {offset}");
        }
    }
    assert_eq!(world.files.operations(), changes);

    let outgoing = snapshots.send(&linked).unwrap();
    snapshots.remove(&[linked]).unwrap();
    world.files.remove_dir_all(Path::new(PAGES)).unwrap();
    assert!(sent(outgoing, 0).unwrap() == pages, "a transfer outlives its snapshot");
}

#[test]
fn another_one_of_the_same_entry_gives_back_what_the_first_has_kept() {
    let world = World::new(1);
    let (snapshots, engine) = (open(&world.files), engine(&world.files));
    let first = make(&snapshots, &engine, 10).unwrap();
    engine.defragment().unwrap();
    let free = || world.files.space(Path::new("/")).unwrap().free;
    let before = free();
    let second = make(&snapshots, &engine, 10).unwrap();
    assert_eq!((second.id, snapshots.list().unwrap().len()), (first.id, 2));
    snapshots.remove_before(&second).unwrap();
    assert_eq!(snapshots.list().unwrap(), std::slice::from_ref(&second));
    assert_eq!(read(&snapshots, &second).unwrap(), expected());
    assert!(free() > before + 150_000, "{} bytes came back", free() - before);
}

#[test]
fn files_that_two_snapshots_keep_count_once_and_go_with_neither_alone() {
    let world = World::new(1);
    let (snapshots, engine) = (open(&world.files), engine(&world.files));
    let [held, next] = [10, 11].map(|index| make(&snapshots, &engine, index).unwrap());
    assert!(snapshots.unshared_bytes() < 20_000 && snapshots.bytes_beyond(&held, &next) < 20_000);
    engine.defragment().unwrap();
    let (kept, all) = (snapshots.unshared_bytes(), snapshots.length(&held).unwrap());
    assert!((150_000..all + 20_000).contains(&kept), "{kept} of {all}");
    assert!(snapshots.bytes_beyond(&held, &make(&snapshots, &engine, 12).unwrap()) > 150_000);
}

#[test]
fn a_snapshot_knows_the_files_that_the_state_has_removed() {
    let world = World::new(1);
    let (snapshots, engine) = (open(&world.files), engine(&world.files));
    let snapshot = make(&snapshots, &engine, 10).unwrap();
    assert_eq!(snapshots.bytes_beyond_state(&snapshot), 0);
    engine.defragment().unwrap();
    assert!(snapshots.bytes_beyond_state(&snapshot) > snapshots.length(&snapshot).unwrap() * 9 / 10);
}

#[test]
fn the_power_goes_after_every_write_and_sync() {
    let (mut stop, mut complete) = (0, false);
    while !complete {
        for keep in [Crash::LoseAll, Crash::KeepAll, Crash::Seeded(1), Crash::Seeded(2)] {
            let world = World::new(stop);
            let (snapshots, engine) = (open(&world.files), engine(&world.files));
            let first = make(&snapshots, &engine, 10).unwrap();
            world.files.stop_after(stop);
            let second = make(&snapshots, &engine, 20);
            let removed = second.as_ref().is_ok_and(|second| snapshots.remove_before(second).is_ok());
            complete = !world.files.stopped();
            world.files.crash(keep);
            let snapshots = open(&world.files);
            let listed = snapshots.list().unwrap();
            for file in &listed {
                assert_eq!(
                    read(&snapshots, file).unwrap(),
                    expected(),
                    "{stop} {keep:?}: what has a name is whole"
                );
            }
            match second {
                Ok(second) => assert_eq!(listed.first(), Some(&second), "{stop} {keep:?}"),
                Err(_) => assert!(listed.contains(&first), "{stop} {keep:?}"),
            }
            assert!(!removed || listed.len() == 1, "{stop} {keep:?}");
            let names = world.files.list(Path::new("/data/snapshots")).unwrap();
            assert_eq!(names.len(), listed.len(), "leftovers are removed: {names:?}");
        }
        stop += 1;
    }
    assert!(stop > 12, "{stop}");
}

#[test]
fn a_sync_that_failed_once_is_not_believed_later() {
    for syncs in 0..20 {
        let world = World::new(syncs);
        let (snapshots, engine) = (open(&world.files), engine(&world.files));
        world.files.fail_sync_after(syncs);
        let made = [make(&snapshots, &engine, 10), make(&snapshots, &engine, 20)];
        let reopened = PageStore::open(Arc::new(world.files.clone()), Path::new(PAGES), 0, 2);
        world.files.crash(Crash::LoseAll);
        let snapshots = open(&world.files);
        for file in snapshots.list().unwrap() {
            assert_eq!(read(&snapshots, &file).unwrap(), expected(), "after {syncs} syncs");
        }
        assert!(made[0].is_ok() || snapshots.list().unwrap().len() < 2);
        if made.iter().flatten().count() == 0 {
            assert!(reopened.is_err(), "after {syncs} syncs, the engine's files are used again");
        }
    }
}

#[test]
fn pages_that_a_stop_could_not_sync_are_not_used_again() {
    for fails in [false, true] {
        let world = World::new(1);
        let engine = engine(&world.files);
        if fails {
            world.files.fail_sync_after(0);
        }
        let kind = EngineKind::Disk { cache_bytes: 0 };
        let closed = close_state(&world.files, parent_of(Path::new(PAGES)), kind, &engine);
        let reopened = PageStore::open(Arc::new(world.files.clone()), Path::new(PAGES), 0, 2);
        assert_eq!((closed.is_err(), reopened.is_err()), (fails, fails));
    }
}

#[test]
fn a_damaged_or_missing_page_is_found() {
    let pages = |world: &World, file: &SnapshotFile| {
        let names = world.files.list(&file.path).unwrap();
        names.into_iter().filter(|name| name != FILE).collect::<Vec<_>>()
    };
    for at in 0..2 {
        let world = World::new(1);
        let (snapshots, engine) = (open(&world.files), engine(&world.files));
        let file = make(&snapshots, &engine, 10).unwrap();
        let names = pages(&world, &file);
        assert_eq!(names.len(), 2, "a link, and a copy of what belongs to it in part: {names:?}");
        let path = file.path.join(&names[at]);
        world.files.corrupt(&path, 500).unwrap();
        let Err(SnapshotError::Damaged(damage)) = snapshots.verify(&file) else { panic!("{path:?}") };
        assert!(damage.to_string().contains(&names[at]), "{damage}");
        world.files.remove_file(&path).unwrap();
        assert!(matches!(snapshots.verify(&file), Err(SnapshotError::Damaged(_))), "{path:?}");
    }
}

#[test]
fn without_hard_links_nothing_is_shared() {
    let world = World::new(1);
    let engine = engine(&world.files);
    let directory = Path::new("/data/snapshot");
    world.files.create_dir_all(directory).unwrap();
    world.files.open(&directory.join("00000001.pages"), Open::Create).unwrap();
    let shared = engine.share(&spans(), directory, &mut |_, _| panic!("there are no pages"));
    assert!(!shared.unwrap(), "the name is taken, so the file cannot be linked");
}

/// Shares the pages with a snapshot, as that of a large store does.
fn make_without_pages(
    snapshots: &Snapshots,
    engine: &PageStore,
    index: u64,
) -> std::result::Result<(), EngineError> {
    let (mut writer, directory) = snapshots.write_linked(&header(index)).unwrap();
    let all = [("h".into(), "j".into())];
    engine.share(&all, &directory, &mut |first, place| {
        writer.pair(first, place).map(ControlFlow::Continue).unwrap()
    })?;
    snapshots.remove_before(&writer.finish_without_pages().unwrap()).unwrap();
    Ok(())
}

#[test]
fn a_snapshot_syncs_and_reads_the_new_pages_and_no_others() {
    let world = World::new(1);
    let (snapshots, engine) =
        (open(&world.files), PageStore::open(Arc::new(world.files.clone()), Path::new(PAGES), 0, 0).unwrap());
    let batch = |number: u32| {
        (0..300).map(|at| (format!("h{number}{at:03}").into(), vec![1; 4_000].into())).collect()
    };
    let flip = |number: u32| {
        let file =
            world.files.open(&Path::new(PAGES).join(format!("{number:08}.pages")), Open::Write).unwrap();
        let mut byte = [0];
        file.read_at(&mut byte, 100).unwrap();
        file.write_at(&[!byte[0]], 100).unwrap();
    };
    put(&engine, batch(1));
    make_without_pages(&snapshots, &engine, 10).unwrap();
    put(&engine, batch(2));
    flip(2);
    assert!(matches!(make_without_pages(&snapshots, &engine, 11), Err(EngineError::Damaged(_))));
    assert!(make_without_pages(&snapshots, &engine, 11).is_err(), "a failed snapshot has verified nothing");
    flip(2);
    flip(1);
    make_without_pages(&snapshots, &engine, 12).expect("the scrub reads the old pages");
    flip(1);
    world.files.crash(Crash::LoseAll);
    let snapshots = open(&world.files);
    assert_eq!(
        read(&snapshots, &snapshots.newest().unwrap().unwrap()).unwrap(),
        [batch(1), batch(2)].concat()
    );
}
