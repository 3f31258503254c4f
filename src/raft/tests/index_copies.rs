//! With a copy of the key index, a start does not read what is older. It reads everything if something may be missing.

use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};
use setstone_fakes::simulated_files::SimulatedFiles;
use tokio::time::{Instant, sleep, timeout};

use super::harness::*;
use super::snapshots::linked_snapshots;
use crate::env::Files as _;
use crate::error::Error;
use crate::mvcc::State;
use crate::mvcc::auth::Principal;
use crate::mvcc::command::{Command, Compact, Put, Request, Txn, TxnOp};
use crate::mvcc::restore::RestoreMode;
use crate::proto::content::Head;
use crate::raft::codec;
use crate::raft::machine::{IndexCopies, Machine, When};
use crate::raft::types::{self, Entry, EntryPayload};
use crate::storage::engine::state;
use crate::storage::{Batch, Engine, LogId, MemoryEngine};

const DIRECTORY: &str = "/index";
/// Time of a step of a copy, as of each job of the simulated tasks.
const STEP: Duration = Duration::from_millis(1);
const PAUSE: Duration = Duration::from_millis(2);
/// Time between two checks whether a copy is due, as in `log_keeper`.
const CHECK: Duration = Duration::from_secs(5);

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
    assert_eq!(found.get(&get("k42")).await.unwrap(), machine.get(&get("k42")).await.unwrap());

    // A damaged copy is not used.
    let name = files.list(Path::new(DIRECTORY)).unwrap().remove(0);
    files.corrupt(&Path::new(DIRECTORY).join(name), 300).unwrap();
    assert!(load(&files, &engine, true).is_none(), "all is read");
}

#[tokio::test(start_paused = true)]
async fn a_few_large_values_are_worth_a_copy() {
    let (files, engine) = (SimulatedFiles::new(1), Arc::new(MemoryEngine::new()));
    let machine = Arc::new(Machine::load_with(engine, Some(copies(&files)), true).unwrap());
    let value = "v".repeat(1 << 20);
    for _ in 0..110 {
        apply(&machine, [put("k", &value)]);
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
            apply(machine, [put_many(index, 20, &value)]);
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

/// Returns a transaction that writes `count` keys of a group.
fn put_many(group: u64, count: u64, value: &Bytes) -> Request {
    let put = |key| Put { key: format!("{group}/{key}").into(), value: value.clone(), ..Put::default() };
    let success = (0..count).map(put).map(TxnOp::Put).collect();
    Request::anonymous(Command::Txn(Txn { success, ..Txn::default() }))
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
#[ignore = "slow"]
async fn a_copy_pauses_for_writes_unless_other_work_waits_for_it() {
    let in_pause_11 = 11 * STEP + 10 * PAUSE + PAUSE / 2;
    let (files, engine) = (SimulatedFiles::new(1), Arc::new(MemoryEngine::new()));
    let (machine, tasks) = (with_many_keys(&files, engine.clone()), env(files.clone()).tasks);
    // Does something in the eleventh pause of a copy, and returns how long that has paused in all.
    let copy_beside = async |meanwhile: BoxFuture<'_, ()>| {
        let (begin, copy) = (Instant::now(), machine.copy_index_slowly(&*tasks, || true));
        let copy =
            copy.map(|copied| copied.map(|()| begin.elapsed().checked_sub(98 * STEP).unwrap()).unwrap());
        futures::join!(copy, sleep(in_pause_11).then(|()| meanwhile)).0
    };

    let write = async { apply(&machine, [put("1/1", "copied before"), put("99/1", "copied later")]) };
    assert_eq!(copy_beside(write.boxed()).await, 97 * PAUSE);
    assert!(!machine.is_index_copy_due(When::Stopping));
    let found = load(&files, &engine, true).unwrap();
    for key in ["1/1", "99/1", "99/2"] {
        assert_eq!(found.get(&get(key)).await.unwrap(), machine.get(&get(key)).await.unwrap());
    }

    assert_eq!(copy_beside(machine.wait_unpinned().boxed()).await, 11 * PAUSE, "an installation waits");

    // As at a stop.
    apply(&machine, [put("a", "v")]);
    assert!(timeout(in_pause_11, machine.copy_index_slowly(&*tasks, || true)).await.is_err());
    assert!(!machine.ask_to_unpin() && copied(&files) == 1, "a copy that was given up leaves nothing");

    let compact = async {
        apply(&machine, [Request::anonymous(Command::Compact(Compact { revision: 2, physical: false }))]);
    };
    assert_eq!(copy_beside(compact.boxed()).await, 11 * PAUSE, "a compaction waits");

    let begin = Instant::now();
    found.copy_index_slowly(&*tasks, || true).await.unwrap();
    assert_eq!(begin.elapsed(), 98 * STEP, "the search for leftovers waits");
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_copy_gives_its_space_back_when_room_is_short_or_compaction_has_passed_it() {
    let (files, engine) = (SimulatedFiles::new(1), Arc::new(MemoryEngine::new()));
    let (machine, tasks) = (with_many_keys(&files, engine), env(files.clone()).tasks);
    let (free, steps) = (|| files.space(Path::new("/")).unwrap().free, std::cell::Cell::new(0));
    let before = free();
    assert!(machine.copy_index_slowly(&*tasks, || steps.replace(steps.get() + 1) < 50).await.is_err());
    assert_eq!(free(), before);

    machine.copy_index_slowly(&*tasks, || true).await.unwrap();
    machine.remove_outdated_index_copy().unwrap();
    assert_eq!(copied(&files), 1);
    apply(&machine, [put("later", "v")]);
    let revision = machine.figures().revision;
    apply(&machine, [Request::anonymous(Command::Compact(Compact { revision, physical: false }))]);
    while machine.compaction_step().unwrap() {}
    machine.remove_outdated_index_copy().unwrap();
    assert_eq!(free(), before);
}

/// Makes a copy due with 100,000 new keys, and waits for its file. Returns when that appeared.
async fn begin_copy(member: &Member) -> Instant {
    for group in 0..100 {
        member.consensus.writes.propose(put_many(group, 1_000, &"v".into())).await.unwrap();
    }
    wait_for("a copy", || has_file(member).then(Instant::now)).await
}

fn has_file(member: &Member) -> bool {
    !member.files.list(&state::index(&root().join("state"))).unwrap().is_empty()
}

#[apply(story!)]
#[ignore = "slow"]
async fn neither_a_restore_nor_a_compaction_during_a_copy_waits_for_a_timer() {
    let cluster = Cluster::with(1, linked_snapshots()).await;
    let (member, consensus) = (&cluster.members[0], &cluster.members[0].consensus);
    let torn = begin_copy(member).await;
    let (head, items) = (Head { revision: 1, auth_revision: 1, ..Head::default() }, stream::empty().boxed());
    consensus.backups.restore(Principal::member(), RestoreMode::Rewrite, head, items).await.unwrap();
    wait_for("the end of the copy", || (!has_file(member)).then_some(())).await;

    // That was no failure of the disk, so the next check begins the next copy.
    let begin = begin_copy(member).await;
    assert_took(torn, CHECK.saturating_sub(MOMENT)..=CHECK + MOMENT);

    let revision = consensus.core.machine().with_state(State::revision);
    let compact = Command::Compact(Compact { revision, physical: false });
    consensus.writes.propose(Request::anonymous(compact)).await.unwrap();
    consensus.core.machine().wait_compacted_on_disk(revision).await;
    assert_took(begin, 97 * STEP..=98 * STEP + MOMENT);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_copy_does_not_pause_among_keys_that_are_newer_than_it() {
    let files = SimulatedFiles::new(1);
    let (machine, tasks) = (with_many_keys(&files, Arc::new(MemoryEngine::new())), env(files.clone()).tasks);
    let begin = Instant::now();
    let write = sleep(2 * STEP).map(|()| {
        for index in 0..10 {
            apply(&machine, (0..1_024).map(|key| put(&format!("new/{index}/{key}"), "v")));
        }
    });
    futures::join!(machine.copy_index_slowly(&*tasks, || true), write).0.unwrap();
    assert_eq!(begin.elapsed(), 98 * (STEP + PAUSE) + 10 * STEP);
}

fn copied(files: &SimulatedFiles) -> usize {
    files.list(Path::new(DIRECTORY)).unwrap().len()
}

/// Damage that a start has not seen shows when the record is read. The member must stop then, because only the next
/// start can rebuild the state.
#[tokio::test(start_paused = true)]
async fn a_record_that_cannot_be_read_ends_the_member() {
    let engine = Arc::new(MemoryEngine::new());
    let machine = Machine::load(engine.clone()).unwrap();
    write(&machine, 1);
    assert!(machine.get(&get("k42")).await.is_ok());
    assert!(!machine.is_lost());
    let (record, _) = engine.floor(Bound::Excluded(b"i")).unwrap().unwrap();
    let none: Vec<(Bytes, Bytes)> = Vec::new();
    engine.commit(Batch { puts: none, deletes: vec![record] }).unwrap();
    assert!(matches!(machine.get(&get("k99")).await, Err(Error::Storage(_))));
    machine.wait_lost().await;
}
