//! A state that has lost a record is not loaded, installed or saved, although all of its other records are sound.

use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use openraft::storage::RaftSnapshotBuilder as _;
use prost::Message as _;
use setstone_fakes::simulated_files::SimulatedFiles;

use super::harness::{CLUSTER, env, open_disk, put};
use crate::mvcc::State;
use crate::mvcc::command::{Command, Compact, Request};
use crate::proto::log;
use crate::raft::backups::backup_file::BackupFile;
use crate::raft::codec;
use crate::raft::machine::{IndexCopies, Machine, MachineError, When};
use crate::raft::snapshot::Builder;
use crate::raft::types::{self, Entry, EntryPayload};
use crate::storage::engine::DividedEngine;
use crate::storage::{Batch, Engine, LogId, MemoryEngine};

fn apply(machine: &Machine, request: Request) {
    let index = machine.applied().map_or(1, |id| id.index + 1);
    let payload = EntryPayload::Normal(codec::encode_batch(&[codec::encode_request(request)]));
    machine.apply_whole(&Entry { log_id: types::log_id(LogId { term: 1, index }), payload }).unwrap();
}

/// Writes three keys and compacts the store. Gaps between its revisions are normal then.
fn fill(machine: &Machine) {
    for key in ["a", "b", "a", "c"] {
        apply(machine, put(key, "value"));
    }
    let revision = machine.with_state(State::revision);
    apply(machine, Request::anonymous(Command::Compact(Compact { revision, physical: false })));
    while machine.compaction_step().unwrap() {}
}

fn filled() -> (Arc<MemoryEngine>, Arc<Machine>) {
    let engine = Arc::new(MemoryEngine::new());
    let machine = Arc::new(Machine::load(engine.clone()).unwrap());
    fill(&machine);
    (engine, machine)
}

/// Removes the record of the key `b`.
fn lose_record(engine: &dyn Engine) {
    let (record, _) = engine.floor(Bound::Excluded(b"h\0\0\0\0\0\0\0\x04")).unwrap().unwrap();
    engine.commit(Batch { deletes: vec![record], ..Batch::default() }).unwrap();
}

/// Writes the item of the applied entry as a version without digests does.
fn write_as_released(engine: &dyn Engine) {
    let applied = log::Applied::decode(engine.get(b"ra").unwrap().unwrap()).unwrap();
    let applied = log::Applied { digest: Vec::new(), ..applied };
    let puts = vec![(Bytes::from_static(b"ra"), applied.encode_to_vec().into())];
    engine.commit(Batch { puts, ..Batch::default() }).unwrap();
}

fn verify(machine: &Machine) -> Result<(), MachineError> {
    while !machine.verify_step()?.is_complete {}
    Ok(())
}

#[track_caller]
fn assert_mismatch<T>(result: Result<T, impl std::fmt::Display>) {
    let text = result.err().expect("the loss is noticed").to_string();
    assert!(text.contains("of the changes of keys there are 2 "), "{text}");
}

#[tokio::test(start_paused = true)]
async fn a_loss_is_noticed_while_the_member_runs_and_when_it_starts() {
    let (engine, machine) = filled();
    verify(&machine).unwrap();
    Machine::load(Arc::new(engine.fork())).unwrap();
    lose_record(&*engine);
    assert_mismatch(verify(&machine));
    assert_mismatch(Machine::load(engine));
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_lacks_a_record_is_not_installed() {
    let (engine, machine) = filled();
    let install = || {
        let mut items = Vec::new();
        let mut add = |key: &Bytes, value: &Bytes| {
            items.push(Ok((key.clone(), value.clone())));
            Ok(())
        };
        machine.pin().visit(&mut add).unwrap();
        let other = Machine::load(Arc::new(MemoryEngine::new())).unwrap();
        other.install(&mut items.into_iter()).map(|()| other.with_state(State::digest))
    };
    assert_eq!(install().unwrap(), machine.with_state(State::digest));
    lose_record(&*engine);
    assert_mismatch(install());
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_lacks_a_record_gets_no_name_and_no_backup_is_made() {
    let env = env(SimulatedFiles::new(1));
    let opened = open_disk(&env).unwrap();
    let (machine, store) = (&opened.machine, &opened.snapshots);
    let backup = || BackupFile::of_pin(CLUSTER, machine.pin_for_backup().unwrap()).map(drop);
    fill(machine);
    Builder::new(machine.pin(), store.clone()).build_snapshot().await.unwrap();
    backup().unwrap();
    let sound = store.files().list().unwrap();
    lose_record(&**machine.engine());
    let wakes_the_scrub = || futures::FutureExt::now_or_never(machine.wait_suspected()).is_some();
    assert_mismatch(backup());
    assert!(!wakes_the_scrub());
    apply(machine, Request::anonymous(Command::Compact(Compact { revision: 1, physical: false })));
    let made = Builder::new(machine.pin(), store.clone()).build_snapshot().await.unwrap();
    assert_eq!(made.meta.last_log_id, None);
    assert!(wakes_the_scrub());
    assert_eq!(store.files().list().unwrap(), sound);
    opened.log.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_store_of_a_release_gets_the_digest_that_it_would_have_had() {
    let (engine, machine) = filled();
    let files = Arc::new(SimulatedFiles::new(1));
    let copies = || Some(IndexCopies::open(files.clone(), Path::new("/index"), CLUSTER).unwrap());
    let large = Arc::new(Machine::load_with(engine.clone(), copies(), true).unwrap());
    drop(machine);
    let value = "v".repeat(1 << 20);
    while !large.is_index_copy_due(When::Stopping) {
        apply(&large, put("large", &value));
    }
    large.copy_index(When::Stopping).unwrap();
    apply(&large, put("after", "the copy"));
    let expected = large.with_state(State::digest);
    let with_copy = Machine::load_with(engine.clone(), copies(), true).unwrap();
    assert_eq!(with_copy.with_state(State::digest), expected);

    write_as_released(&*engine);
    let upgraded = Machine::load_with(engine.clone(), copies(), true).unwrap();
    assert_eq!(upgraded.with_state(State::digest), expected);
    apply(&upgraded, put("next", "value"));
    lose_record(&*engine);
    assert!(Machine::load(engine).is_err(), "the next entry has stored the digest");
}

#[tokio::test(start_paused = true)]
async fn compaction_removes_a_damaged_page_of_dead_records() {
    let (files, small) = (SimulatedFiles::new(1), Arc::new(MemoryEngine::new()));
    let open = || {
        let engine = DividedEngine::open(Arc::new(files.clone()), Path::new("/pages"), 0, small.clone());
        Machine::load(Arc::new(engine.unwrap())).unwrap()
    };
    let machine = open();
    // The first value has several pages.
    for length in [30_000, 5_000, 5_000, 5_000] {
        apply(&machine, put("k", &"v".repeat(length)));
    }
    let names = crate::env::Files::list(&files, Path::new("/pages")).unwrap();
    let pages = Path::new("/pages").join(names.iter().find(|name| name.contains(".pages")).unwrap());
    files.corrupt(&pages, 10_000).unwrap();
    assert!(machine.engine().first_damaged(b"h", b"i").unwrap().is_some());
    let revision = machine.with_state(State::revision);
    apply(&machine, Request::anonymous(Command::Compact(Compact { revision, physical: false })));
    while machine.compaction_step().unwrap() {}
    assert!(!machine.is_lost());
    verify(&machine).unwrap();
    let digest = machine.with_state(State::logical_digest).unwrap();
    drop(machine);
    assert_eq!(open().with_state(State::digest), digest);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_replaces_a_damaged_state_wakes_the_scrub() {
    for is_damaged in [false, true] {
        let ((_, machine), mut items) = (filled(), Vec::new());
        let mut add = |key: &Bytes, value: &Bytes| {
            items.push(Ok((key.clone(), value.clone())));
            Ok(())
        };
        machine.pin().visit(&mut add).unwrap();
        machine.set_damaged(is_damaged);
        machine.install(&mut items.into_iter()).unwrap();
        assert_eq!(futures::FutureExt::now_or_never(machine.wait_suspected()).is_some(), is_damaged);
    }
}
