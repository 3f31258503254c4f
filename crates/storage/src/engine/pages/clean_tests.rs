#![allow(clippy::unwrap_used)]

use setstone_fakes::simulated_files::SimulatedFiles;

use super::*;

const RECORDS: u32 = 24_000;
const RECORD_BYTES: usize = 2_000;

fn key(number: u32) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

/// Gives each of these records a value of `bytes`, in commits of 500.
fn write(store: &PageStore, numbers: impl Iterator<Item = u32>, bytes: usize) {
    let puts: Vec<_> = numbers.map(|number| (key(number), Bytes::from(vec![1; bytes]))).collect();
    for puts in puts.chunks(500) {
        store.commit(Batch { puts: puts.to_vec(), deletes: Vec::new() }).unwrap();
    }
}

fn full_store() -> PageStore {
    let store = PageStore::open(Arc::new(SimulatedFiles::new(1)), Path::new("/pages"), 0, 0).unwrap();
    write(&store, 0..RECORDS, RECORD_BYTES);
    store
}

#[test]
#[ignore = "slow"]
fn a_pass_that_shortens_every_record_makes_the_files_smaller() {
    let store = full_store();
    let before = store.size_on_disk().unwrap();
    write(&store, 0..RECORDS, RECORD_BYTES * 15 / 16);
    let after = store.size_on_disk().unwrap();
    assert!(after < before, "{before} became {after}");
}

#[test]
#[ignore = "slow"]
fn a_defragmentation_writes_files_of_the_usual_size() {
    let store = full_store();
    write(&store, (0..RECORDS).step_by(100), 1);
    store.defragment().unwrap();
    let usual = sizes::file_bytes(store.size_on_disk().unwrap()) + Threshold::CleanStepBytes.get() as u64;
    assert!(store.round_cost().file <= usual + 10_000, "{:?}", store.round_cost());
}

#[test]
#[ignore = "slow"]
fn the_file_with_the_most_dead_pages_is_emptied_if_it_fits_and_is_worth_it() {
    let store = full_store();
    let dead = || store.tree.read().files.values().map(|file| file.total - file.live).sum::<u64>();
    while store.empty_one_file(u64::MAX, true).unwrap() {}
    assert_eq!(dead(), 0);
    write(&store, (10_000..10_200).chain([20_000]), RECORD_BYTES);
    assert!(!store.empty_one_file(1_000, true).unwrap(), "no file fits");
    assert!(store.empty_one_file(u64::MAX, false).unwrap());
    assert!((1..10_000).contains(&dead()), "{}", dead());
    assert!(!store.empty_one_file(u64::MAX, false).unwrap());
    assert!(store.empty_one_file(u64::MAX, true).unwrap());
    assert_eq!(dead(), 0);
}
