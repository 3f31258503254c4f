//! With a copy of the key index, a start does not read what is older. It reads everything if something may be missing.

use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};

use super::harness::{CLUSTER, env, get, put};
use crate::core::env::simulated_files::SimulatedFiles;
use crate::core::error::Error;
use crate::core::mvcc::command::{Command, Compact, Put, Request, Txn, TxnOp};
use crate::core::raft::codec;
use crate::core::raft::machine::{IndexCopies, Machine, When};
use crate::core::raft::types::{self, Entry, EntryPayload};
use crate::core::storage::{Batch, Engine, LogId, MemoryEngine};

const DIRECTORY: &str = "/index";
/// Time of a step of a copy, as of each job of the simulated tasks.
const STEP: Duration = Duration::from_millis(1);
const PAUSE: Duration = Duration::from_millis(2);

fn copies(files: &SimulatedFiles) -> IndexCopies {
    IndexCopies::open(Arc::new(files.clone()), Path::new(DIRECTORY), CLUSTER).unwrap()
}

fn load(files: &SimulatedFiles, engine: &MemoryEngine, is_complete: bool) -> Option<Arc<Machine>> {
    let engine = Arc::new(engine.fork());
    Machine::load_with(engine, Some(copies(files)), is_complete).ok().map(Arc::new)
}

/// Writes `entries` times 100 changes, to 100 keys.
fn write(machine: &Machine, entries: u64) {
    for _ in 0..entries {
        apply(machine, (0..100).map(|key| put(&format!("k{key:02}"), "v")));
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_reads_what_the_copy_lacks_or_everything() {
    let (files, engine) = (SimulatedFiles::new(1), Arc::new(MemoryEngine::new()));
    let machine = Arc::new(Machine::load_with(engine.clone(), Some(copies(&files)), true).unwrap());
    write(&machine, 5);
    machine.copy_index(When::Stopping).unwrap();
    assert_eq!(copied(&files), 0, "little was written");
    write(&machine, 1_000);
    machine.copy_index(When::Serving).unwrap();
    assert_eq!(copied(&files), 1);
    write(&machine, 3);

    // Without its first record, the history is damaged. Only a start that reads it can tell.
    let (first, _) = engine.floor(Bound::Excluded(b"h\0\0\0\0\0\0\0\x04")).unwrap().unwrap();
    engine.commit(Batch { deletes: vec![first], ..Batch::default() }).unwrap();
    assert!(load(&files, &engine, false).is_none(), "something may be missing, so all is read");
    let found = load(&files, &engine, true).unwrap();
    assert_eq!(found.applied(), machine.applied());
    assert_eq!(
        found.with_state(|state| (state.revision(), state.keys(), state.history_bytes())),
        machine.with_state(|state| (state.revision(), state.keys(), state.history_bytes()))
    );
    assert_eq!(found.range(&get("k42")).await.unwrap(), machine.range(&get("k42")).await.unwrap());

    // A damaged copy is not used.
    let name = crate::core::env::Files::list(&files, Path::new(DIRECTORY)).unwrap().remove(0);
    files.corrupt(&Path::new(DIRECTORY).join(name), 300).unwrap();
    assert!(load(&files, &engine, true).is_none(), "all is read");
}

#[tokio::test(start_paused = true)]
async fn a_few_large_values_are_worth_a_copy() {
    let (files, engine) = (SimulatedFiles::new(1), Arc::new(MemoryEngine::new()));
    let machine = Arc::new(Machine::load_with(engine, Some(copies(&files)), true).unwrap());
    let value = "v".repeat(1 << 20);
    for index in 1..=110 {
        let payload = EntryPayload::Normal(codec::encode_batch(&[codec::encode_request(put("k", &value))]));
        machine.apply_whole(&Entry { log_id: types::log_id(LogId { term: 1, index }), payload }).unwrap();
    }
    assert!(machine.is_index_copy_due(When::Serving), "a start would read 110 MiB");
    machine.copy_index(When::Serving).unwrap();
    assert_eq!(copied(&files), 1);
    assert!(!machine.is_index_copy_due(When::Stopping));
}

#[tokio::test(start_paused = true)]
async fn a_few_large_transactions_are_worth_another_copy() {
    let (files, engine) = (SimulatedFiles::new(1), Arc::new(MemoryEngine::new()));
    let machine = Arc::new(Machine::load_with(engine.clone(), Some(copies(&files)), true).unwrap());
    let value = Bytes::from(vec![7; 256 << 10]);
    let write = |machine: &Machine, transactions: std::ops::Range<u64>| {
        for index in transactions {
            let put = |key| {
                TxnOp::Put(Put {
                    key: format!("{index}/{key}").into(),
                    value: value.clone(),
                    ..Put::default()
                })
            };
            let txn = Txn { success: (0..20).map(put).collect(), ..Txn::default() };
            let request = codec::encode_request(Request::anonymous(Command::Txn(txn)));
            let payload = EntryPayload::Normal(codec::encode_batch(&[request]));
            machine.apply_whole(&Entry { log_id: types::log_id(LogId { term: 1, index }), payload }).unwrap();
        }
    };
    write(&machine, 1..14);
    machine.copy_index(When::Serving).unwrap();
    write(&machine, 14..21);
    assert!(copied(&files) == 1 && !machine.is_index_copy_due(When::Serving), "35 MiB follow the copy");
    let restarted = load(&files, &engine, true).unwrap();
    write(&restarted, 21..27);
    assert!(restarted.is_index_copy_due(When::Serving), "65 MiB follow the copy");
}

/// Returns a machine with 100,000 keys, whose copy takes 98 steps.
fn with_many_keys(files: &SimulatedFiles, engine: Arc<MemoryEngine>) -> Arc<Machine> {
    let machine = Arc::new(Machine::load_with(engine, Some(copies(files)), true).unwrap());
    for index in 1..=100 {
        apply(&machine, (0..1_000).map(|key| put(&format!("{index}/{key}"), "v")));
    }
    // A state that was just loaded may have leftovers, until a step of compaction has looked for them.
    assert!(!machine.compaction_step().unwrap());
    machine
}

fn apply(machine: &Machine, requests: impl IntoIterator<Item = Request>) {
    let index = machine.applied().map_or(1, |id| id.index + 1);
    let requests: Vec<_> = requests.into_iter().map(codec::encode_request).collect();
    let payload = EntryPayload::Normal(codec::encode_batch(&requests));
    machine.apply_whole(&Entry { log_id: types::log_id(LogId { term: 1, index }), payload }).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_copy_pauses_for_writes_unless_other_work_waits_for_it() {
    let in_pause_11 = 11 * STEP + 10 * PAUSE + PAUSE / 2;
    let (files, engine) = (SimulatedFiles::new(1), Arc::new(MemoryEngine::new()));
    let (machine, tasks) = (with_many_keys(&files, engine.clone()), env(files.clone()).tasks);
    // Does something in the eleventh pause of a copy, and returns how long that has paused in all.
    let copy_beside = async |meanwhile: BoxFuture<'_, ()>| {
        let (begin, copy) = (Instant::now(), machine.copy_index_slowly(&*tasks));
        let copy =
            copy.map(|copied| copied.map(|()| begin.elapsed().checked_sub(98 * STEP).unwrap()).unwrap());
        futures::join!(copy, sleep(in_pause_11).then(|()| meanwhile)).0
    };

    let write = async { apply(&machine, [put("1/1", "copied before"), put("99/1", "copied later")]) };
    assert_eq!(copy_beside(write.boxed()).await, 97 * PAUSE);
    assert!(!machine.is_index_copy_due(When::Stopping));
    let found = load(&files, &engine, true).unwrap();
    for key in ["1/1", "99/1", "99/2"] {
        assert_eq!(found.range(&get(key)).await.unwrap(), machine.range(&get(key)).await.unwrap());
    }

    assert_eq!(copy_beside(machine.wait_unpinned().boxed()).await, 11 * PAUSE, "an installation waits");

    // As at a stop.
    apply(&machine, [put("a", "v")]);
    assert!(timeout(in_pause_11, machine.copy_index_slowly(&*tasks)).await.is_err());
    assert!(!machine.ask_to_unpin() && copied(&files) == 1, "a copy that was given up leaves nothing");

    let compact = async {
        apply(&machine, [Request::anonymous(Command::Compact(Compact { revision: 2, physical: false }))]);
    };
    assert_eq!(copy_beside(compact.boxed()).await, 11 * PAUSE, "a compaction waits");
}

#[tokio::test(start_paused = true)]
async fn a_copy_does_not_pause_among_keys_that_are_newer_than_it() {
    let files = SimulatedFiles::new(1);
    let (machine, tasks) = (with_many_keys(&files, Arc::new(MemoryEngine::new())), env(files.clone()).tasks);
    let begin = Instant::now();
    let write = sleep(2 * STEP).map(|()| {
        for index in 0..10 {
            apply(&machine, (0..1_024).map(|key| put(&format!("new/{index}/{key}"), "v")));
        }
    });
    futures::join!(machine.copy_index_slowly(&*tasks), write).0.unwrap();
    assert_eq!(begin.elapsed(), 98 * (STEP + PAUSE) + 10 * STEP);
}

fn copied(files: &SimulatedFiles) -> usize {
    crate::core::env::Files::list(files, Path::new(DIRECTORY)).unwrap().len()
}

/// Damage that a start has not seen shows when the record is read. The member must stop then, because only the next
/// start can rebuild the state.
#[tokio::test(start_paused = true)]
async fn a_record_that_cannot_be_read_ends_the_member() {
    let engine = Arc::new(MemoryEngine::new());
    let machine = Machine::load(engine.clone()).unwrap();
    write(&machine, 1);
    assert!(machine.range(&get("k42")).await.is_ok());
    assert!(!machine.is_lost());
    let (record, _) = engine.floor(Bound::Excluded(b"i")).unwrap().unwrap();
    let none: Vec<(Bytes, Bytes)> = Vec::new();
    engine.commit(Batch { puts: none, deletes: vec![record] }).unwrap();
    assert!(matches!(machine.range(&get("k99")).await, Err(Error::Storage(_))));
    machine.wait_lost().await;
}
