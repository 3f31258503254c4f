#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]
#![allow(clippy::disallowed_methods)] // Real files and threads are part of what is tested.

use std::collections::BTreeMap;

use proptest::prelude::*;
use setstone_fakes::simulated_files::SimulatedFiles;

use super::*;
use crate::engine::tests::scan;
use crate::env::files::Open;
use crate::env::real_files::RealFiles;

type Model = BTreeMap<Bytes, Bytes>;

fn key(number: u32) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

fn open_at(files: &SimulatedFiles, commit: u64) -> Result<PageStore> {
    PageStore::open(Arc::new(files.clone()), Path::new("/pages"), 50_000, commit)
}

fn open(files: &SimulatedFiles) -> PageStore {
    open_at(files, 0).unwrap()
}

fn last_commit(store: &PageStore) -> u64 {
    store.writer().unwrap().commit
}

/// Writes to the store and to the model.
fn change(store: &PageStore, model: &mut Model, changes: BTreeMap<u32, Option<usize>>) {
    let mut batch = Batch::default();
    for (number, length) in changes {
        if let Some(length) = length {
            let value = Bytes::from(vec![number as u8; length]);
            model.insert(key(number), value.clone());
            batch.puts.push((key(number), value));
        } else {
            model.remove(&key(number));
            batch.deletes.push(key(number));
        }
    }
    store.commit(batch).unwrap();
}

fn all(model: &Model) -> Vec<(Bytes, Bytes)> {
    model.iter().map(|(key, value)| (key.clone(), value.clone())).collect()
}

/// What the files hold must agree with what the tree says about them, and the pages with the tree.
fn check(store: &PageStore) {
    let tree = store.tree.read();
    let mut live = BTreeMap::new();
    for (first, place) in tree.pages() {
        *live.entry(place.file).or_insert(0) += place.frame();
        let page = store.read(tree.file(place), first, place).unwrap();
        let keys: Vec<_> = page.records().map(|(key, _)| key.to_vec()).collect();
        assert_eq!(keys[0], first[..]);
        assert!(keys.is_sorted());
        assert!(tree.after(first).is_none_or(|(next, _)| keys.last().unwrap()[..] < next[..]));
    }
    for (number, used) in &tree.files {
        assert_eq!(used.live, live.remove(number).unwrap_or(0));
        assert_eq!(used.total, used.file.length().unwrap());
    }
    assert!(live.is_empty());
    let names = files::numbers(&*store.files, &store.directory).unwrap();
    assert!(names.iter().eq(tree.files.keys()), "no other file is left: {names:?}");
}

#[derive(Clone, Debug)]
enum Step {
    Change(BTreeMap<u32, Option<usize>>),
    /// New records at the end, as the history writes them.
    Append(u32, usize),
    /// Deletions in a row, as compaction makes them.
    DeleteRow(u32, u32),
    Defragment,
    Reopen {
        closed: bool,
    },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let length = prop_oneof![4 => 0..300usize, 1 => 2_000..9_000usize];
    let changes = prop::collection::btree_map(0..400u32, prop::option::of(length.clone()), 0..40);
    let step = prop_oneof![
        4 => changes.prop_map(Step::Change),
        4 => (1..60u32, length).prop_map(|(count, length)| Step::Append(count, length)),
        2 => (0..400u32, 1..300u32).prop_map(|(from, count)| Step::DeleteRow(from, count)),
        1 => Just(Step::Defragment),
        1 => any::<bool>().prop_map(|closed| Step::Reopen { closed }),
    ];
    prop::collection::vec(step, 1..30)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn it_is_a_sorted_map_that_survives_its_process(steps in steps(), from in 0..500u32, to in 0..500u32) {
        let files = SimulatedFiles::new(1);
        let (mut store, mut model, mut end) = (open(&files), Model::new(), 400);
        for step in steps {
            match step {
                Step::Change(changes) => change(&store, &mut model, changes),
                Step::Append(count, length) => {
                    change(&store, &mut model, (end..end + count).map(|number| (number, Some(length))).collect());
                    end += count;
                }
                Step::DeleteRow(first, count) => {
                    change(&store, &mut model, (first..first + count).map(|number| (number, None)).collect());
                }
                Step::Defragment => store.defragment().unwrap(),
                Step::Reopen { closed } => {
                    let commit = last_commit(&store);
                    if closed {
                        store.close().unwrap();
                    }
                    files.kill();
                    store = open_at(&files, commit).unwrap();
                }
            }
            check(&store);
            let (from, to) = (key(from), key(to));
            for bound in [Bound::Included(&from[..]), Bound::Excluded(&from[..]), Bound::Unbounded] {
                let floor = model.range::<[u8], _>((Bound::Unbounded, bound)).next_back();
                let floor = floor.map(|(key, value)| (key.clone(), value.clone()));
                prop_assert_eq!(store.floor(bound).unwrap(), floor);
            }
            prop_assert_eq!(store.get(&from).unwrap(), model.get(&from).cloned());
            let range: Vec<_> = all(&model).into_iter().filter(|(key, _)| *key >= from && *key < to).collect();
            prop_assert_eq!(scan(&store, &from, &to), range);
            prop_assert_eq!(scan(&store, b"", b""), all(&model));
        }
    }
}

#[test]
fn a_store_that_is_overwritten_does_not_grow() {
    let files = SimulatedFiles::new(1);
    let (store, mut model) = (open(&files), Model::new());
    let most = 2 * sizes::file_bytes(0) + 3 * 1_000_000;
    for round in 0..40 {
        change(&store, &mut model, (0..1_000).map(|number| (number, Some(900 + round))).collect());
        let size = store.size_on_disk().unwrap();
        assert!(size <= most, "{size} bytes for a million");
    }
    check(&store);
    store.defragment().unwrap();
    let size = store.size_on_disk().unwrap();
    assert!(size < 1_100_000, "{size} bytes for a million");
    assert_eq!(scan(&store, b"", b""), all(&model));
}

#[test]
fn pages_are_joined_when_most_records_are_gone() {
    let files = SimulatedFiles::new(1);
    let (store, mut model) = (open(&files), Model::new());
    change(&store, &mut model, (0..10_000).map(|number| (number, Some(200))).collect());
    let before = store.tree.read().pages().count();
    let gone = (0..10_000_u32).filter(|number| !number.is_multiple_of(50));
    change(&store, &mut model, gone.map(|number| (number, None)).collect());
    let after = store.tree.read().pages().count();
    assert!(after * 25 < before, "{before} pages became {after}");
    assert_eq!(scan(&store, b"", b""), all(&model));
}

#[test]
fn a_changed_byte_is_an_error_and_not_another_value() {
    let files = SimulatedFiles::new(1);
    let (store, mut model) = (open(&files), Model::new());
    change(&store, &mut model, (0..100).map(|number| (number, Some(500))).collect());
    let place = store.tree.read().holding(&key(50)).unwrap().1;
    files.corrupt(&files::path(Path::new("/pages"), place.file), place.offset + 99).unwrap();
    assert!(matches!(store.get(&key(50)), Err(EngineError::Damaged(_))));
    assert_eq!(store.get(&key(0)).unwrap(), model.get(&key(0)).cloned());
}

/// Another engine holds the number of the last commit. If the process ends between the two, the pages are ahead.
#[test]
fn a_commit_that_was_not_settled_is_taken_back() {
    let files = SimulatedFiles::new(1);
    let (store, mut model) = (open(&files), Model::new());
    for round in 0..30 {
        change(&store, &mut model, (0..1_000).map(|number| (number, Some(900 + round))).collect());
    }
    let commit = last_commit(&store);
    // Enough to empty and replace every file.
    for _ in 0..2 {
        let puts = (0..1_000).map(|number| (key(number), Bytes::from(vec![1; 2_000]))).collect();
        assert!(store.write(Batch { puts, deletes: Vec::new() }).unwrap() > commit);
        store.defragment().unwrap();
    }
    files.kill();
    let store = open_at(&files, commit).unwrap();
    assert_eq!(scan(&store, b"", b""), all(&model));
    check(&store);
}

#[test]
fn a_tree_that_lacks_something_is_noticed() {
    for part in 0..=8 {
        let files = SimulatedFiles::new(1);
        let (store, mut model) = (open(&files), Model::new());
        for round in 0..5 {
            change(&store, &mut model, (0..100).map(|number| (number, Some(500 + round))).collect());
        }
        let commit = last_commit(&store);
        store.close().unwrap();
        assert!(matches!(open_at(&files, commit + 1), Err(EngineError::Damaged(_))));
        let tree = Path::new("/pages/tree-0000000001");
        let last = files.open(tree, Open::Read).unwrap().length().unwrap() - 1;
        files.corrupt(tree, last * part / 8).unwrap();
        let opened = open_at(&files, commit);
        assert!(matches!(opened, Err(EngineError::Damaged(_))), "byte {} of {last}", last * part / 8);
    }
}

#[test]
#[ignore = "slow"]
fn readers_see_every_record_while_pages_move() {
    const LASTING: u32 = 500;
    let temporary = tempfile::tempdir().unwrap();
    let store = PageStore::open(Arc::new(RealFiles), temporary.path(), 50_000, 0).unwrap();
    change(&store, &mut Model::new(), (0..LASTING).map(|number| (2 * number, Some(700))).collect());
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for round in 0..300_u32 {
                let between = (0..LASTING).map(|number| (2 * number + 1, (round % 3 > 0).then_some(900)));
                change(&store, &mut Model::new(), between.collect());
                if round.is_multiple_of(50) {
                    store.defragment().unwrap();
                }
            }
        });
        while !writer.is_finished() {
            let found = scan(&store, b"", b"");
            let lasting = found.iter().filter(|(key, _)| key[3].is_multiple_of(2)).count();
            assert_eq!(lasting, LASTING as usize);
            assert_eq!(store.get(&key(100)).unwrap().unwrap().len(), 700);
        }
        writer.join().unwrap();
    });
}

/// Returns a store whose records have a page each.
fn with_pages(files: &SimulatedFiles, pages: u32) -> (PageStore, Model) {
    let (store, mut model) = (open(files), Model::new());
    change(&store, &mut model, (0..pages).map(|number| (number, Some(2_200))).collect());
    (store, model)
}

fn damage_page(files: &SimulatedFiles, store: &PageStore, number: u32) {
    let place = store.tree.read().holding(&key(number)).unwrap().1;
    files.corrupt(&files::path(&store.directory, place.file), place.offset + 99).unwrap();
}

#[test]
fn a_whole_tree_of_several_frames_is_never_read_in_part() {
    // The second tree ends with an empty frame.
    for pages in [2 * 4_096 + 10, 4_096] {
        let files = SimulatedFiles::new(1);
        let (store, model) = with_pages(&files, pages);
        let commit = last_commit(&store);
        store.close().unwrap();
        open_at(&files, commit).unwrap().close().unwrap();
        let tree = files.open(Path::new("/pages/tree-0000000002"), Open::Write).unwrap();
        let mut sound = vec![0; tree.length().unwrap() as usize];
        tree.read_at(&mut sound, 0).unwrap();
        let frame = 8 + 12 + 4_096 * 24;
        for at in [0, 9, frame - 1, frame, frame + 9, sound.len() / 2, sound.len() - 1] {
            for cut in [false, true] {
                if cut { tree.set_length(at as u64) } else { tree.write_at(&[sound[at] ^ 1], at as u64) }
                    .unwrap();
                let opened = open_at(&files, commit).map(|store| scan(&store, b"", b"").len());
                assert!(matches!(opened, Err(EngineError::Damaged(_))), "{pages} {at} {cut}: {opened:?}");
                assert!(verify(&files, Path::new("/pages")).is_err(), "{pages} {at} {cut}");
                tree.write_at(&sound, 0).unwrap();
            }
        }
        assert_eq!(scan(&open_at(&files, commit).unwrap(), b"", b""), all(&model));
    }
}

#[test]
fn a_sound_page_in_the_place_of_another_is_damage() {
    let files = SimulatedFiles::new(1);
    let (store, _) = with_pages(&files, 10);
    let place = |number| store.tree.read().holding(&key(number)).unwrap().1;
    let file = files.open(&files::path(&store.directory, 1), Open::Write).unwrap();
    let mut frame = vec![0; place(3).frame() as usize];
    file.read_at(&mut frame, place(3).offset).unwrap();
    file.write_at(&frame, place(7).offset).unwrap();
    assert!(matches!(store.get(&key(7)), Err(EngineError::Damaged(_))));
}

#[test]
fn a_damaged_page_stays_damaged_and_stops_no_other_change() {
    let files = SimulatedFiles::new(1);
    let (store, mut model) = with_pages(&files, 20);
    damage_page(&files, &store, 10);
    // Page 10 would fit behind the shortened page 9.
    change(&store, &mut model, BTreeMap::from([(9, Some(10)), (3, None)]));
    store.defragment().unwrap();
    assert!(matches!(store.get(&key(10)), Err(EngineError::Damaged(_))));
    assert_eq!(store.first_damaged(b"", b"").unwrap(), Some((key(10), key(11))));
    assert_eq!(store.first_damaged(b"", &key(10)).unwrap(), None);
    assert_eq!(store.first_damaged(&key(11), b"").unwrap(), None);
    assert_eq!(store.verify_step(b"", 1).unwrap(), Some(key(1)));
    assert!(store.verify_step(b"", u64::MAX).is_err());
    assert_eq!(store.verify_step(&key(11), u64::MAX).unwrap(), None);
    assert!(store.close().is_err());
}

#[test]
fn a_scan_fails_exactly_if_its_span_has_a_damaged_page() {
    let ends: Vec<_> = [Bytes::new(), Bytes::from_static(b"\0")].into_iter().chain((0..5).map(key)).collect();
    for damaged in 0..4 {
        let files = SimulatedFiles::new(1);
        let (store, _) = with_pages(&files, 4);
        damage_page(&files, &store, damaged);
        for from in &ends {
            for to in ends.iter().filter(|to| to.is_empty() || from < *to) {
                let scanned = store.scan(from, to, &mut |_, _| ControlFlow::Continue(()));
                let found = store.first_damaged(from, to).unwrap();
                assert_eq!(scanned.is_err(), found.is_some(), "page {damaged}, {from:?}..{to:?}");
            }
        }
    }
}

#[test]
fn the_removal_of_a_damaged_page_belongs_to_the_next_commit() {
    for is_committed in [false, true] {
        let files = SimulatedFiles::new(1);
        let (store, mut model) = with_pages(&files, 20);
        damage_page(&files, &store, 10);
        assert!(store.remove_damaged(&key(9)).is_err(), "it is sound");
        let (first, _) = store.first_damaged(b"", b"").unwrap().unwrap();
        store.remove_damaged(&first).unwrap();
        model.remove(&key(10));
        assert_eq!(scan(&store, b"", b""), all(&model));
        if is_committed {
            change(&store, &mut model, BTreeMap::new());
        }
        let commit = last_commit(&store);
        store.close().unwrap();
        let store = open_at(&files, commit).unwrap();
        assert_eq!(store.first_damaged(b"", b"").unwrap().is_none(), is_committed);
    }
}

#[test]
fn adopted_pages_replace_all_others_and_take_no_space() {
    let files = SimulatedFiles::new(1);
    let (store, model) = with_pages(&files, 1_000);
    let (shared, mut pages) = (Path::new("/shared"), Vec::new());
    files.create_dir_all(shared).unwrap();
    let mut note = |first: &[u8], place: &[u8]| {
        pages.push((Bytes::copy_from_slice(first), Bytes::copy_from_slice(place)));
        ControlFlow::Continue(())
    };
    assert!(store.share(&[(key(0), key(5_000))], shared, &mut note).unwrap());
    change(&store, &mut Model::new(), (990..1_100).map(|number| (number, Some(3_000))).collect());
    damage_page(&files, &store, 1_050);
    files.set_free(100_000);
    assert!(store.adopt(shared, &mut pages.into_iter()).unwrap());
    assert_eq!(scan(&store, b"", b""), all(&model));
    check(&store);
    let commit = last_commit(&store);
    store.close().unwrap();
    assert_eq!(scan(&open_at(&files, commit).unwrap(), b"", b""), all(&model));
}

#[test]
fn moving_pages_never_makes_the_store_larger() {
    let files = SimulatedFiles::new(1);
    let (store, _) = with_pages(&files, 3_000);
    let (before, mut writer) = (store.size_on_disk().unwrap(), store.writer().unwrap());
    store.begin_file(&mut writer).unwrap();
    let mut emptied = Emptied::new(&store.tree.read(), 1);
    assert!(!store.empty_step(&mut writer, &mut emptied).unwrap());
    assert_eq!(store.size_on_disk().unwrap(), before);
}

/// Returns a store whose files all have some dead pages, and 6 MB of live ones.
fn fragmented(files: &SimulatedFiles) -> PageStore {
    let (store, mut model) = (open(files), Model::new());
    for group in 0..10 {
        change(
            &store,
            &mut model,
            (group * 200..(group + 1) * 200).map(|number| (number, Some(4_000))).collect(),
        );
    }
    change(&store, &mut model, (0..2_000).step_by(4).map(|number| (number, None)).collect());
    store
}

#[test]
fn a_defragmentation_leaves_the_disk_no_backlog() {
    let files = SimulatedFiles::new(1);
    let store = fragmented(&files);
    store.defragment().unwrap();
    let tree = store.tree.read();
    let before = files.unsynced_bytes();
    tree.files.values().for_each(|used| used.file.sync_data().unwrap());
    assert!(tree.size() > 6_000_000);
    assert_eq!(files.unsynced_bytes(), before);
}

#[test]
fn pages_that_a_defragmentation_could_not_sync_are_not_used_again() {
    let files = SimulatedFiles::new(1);
    let store = fragmented(&files);
    let commit = last_commit(&store);
    files.fail_sync_after(1);
    assert!(store.defragment().unwrap_err().to_string().contains("could not be synced"));
    assert!(store.commit(Batch::default()).is_err());
    assert!(store.close().is_err());
    assert!(open_at(&files, commit).is_err());
}

#[test]
fn a_cached_read_neither_reads_a_page_nor_waits_for_the_tree() {
    let (files, mut model) = (SimulatedFiles::new(1), Model::new());
    change(&open(&files), &mut model, (0..100).map(|number| (number, Some(200))).collect());
    let (store, key) = (open_at(&files, 1).unwrap(), key(50));
    let cached = || store.cached_floor(Bound::Included(&key)).ok();
    assert_eq!(cached(), None);
    let found = store.floor(Bound::Included(&key)).unwrap();
    assert_eq!(cached(), Some(found));
    let _changing = store.tree.write();
    assert_eq!(cached(), None);
}

#[test]
fn keys_that_were_read_in_order_are_cached_reads_afterwards() {
    let (files, mut model) = (SimulatedFiles::new(1), Model::new());
    change(&open(&files), &mut model, (0..100).map(|number| (number, Some(200))).collect());
    let store = open_at(&files, 1).unwrap();
    for key in (0..100).map(key) {
        let found = store.floor(Bound::Included(&key)).unwrap();
        assert_eq!(store.cached_floor(Bound::Included(&key)).ok(), Some(found));
    }
}

#[test]
#[should_panic(expected = "broken invariant: the pages settle at commit 1 of 0")]
fn a_commit_that_settles_before_it_is_written_is_seen() {
    open(&SimulatedFiles::new(1)).settle(1);
}

#[test]
#[should_panic(expected = "broken invariant: new pages are out of order")]
fn two_pages_with_the_same_first_key_are_seen() {
    let record = (key(1), Bytes::from(vec![0; Threshold::PageBytes.get()]));
    open(&SimulatedFiles::new(1)).write(Batch { puts: vec![record; 2], deletes: Vec::new() }).unwrap();
}
