//! Snapshots: followers that catch up by one, interrupted transfers, refused snapshots, and restarts in
//! between.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::storage::RaftSnapshotBuilder;
use setstone_fakes::simulated_files::SimulatedFiles;

use super::harness::*;
use crate::config::Tuning;
use crate::env::files::Files;
use crate::identity::{ClusterId, NodeId};
use crate::limits;
use crate::mvcc::command::{Command, Compact, Request};
use crate::proto::peer;
use crate::raft::Consensus;
use crate::raft::codec;
use crate::raft::snapshot::{Builder, SnapshotFile};
use crate::raft::types::{self, Entry, EntryPayload, SnapshotMeta, StoredMembership};
use crate::storage::snapshot::SnapshotHeader;
use crate::storage::{self, LogId, Snapshots};

pub(super) fn small_logs() -> Setup {
    let tuning = Tuning {
        log_bytes_before_snapshot: 64 << 10,
        log_entries_kept: 5,
        log_segment_bytes: 16 << 10,
        ..Setup::default().tuning
    };
    Setup { tuning, ..Setup::default() }
}

/// Members whose snapshots share the engine's files.
pub(super) fn linked_snapshots() -> Setup {
    Setup { engine: crate::world::journal::engine(8 << 20), ..Setup::default() }
}

/// Writes more than the log keeps and one message holds. A message from before the log is cut may still
/// arrive, and must not contain everything.
pub(super) async fn outgrow(cluster: &Cluster, from: usize) {
    let value = "x".repeat(4_000);
    for number in 0..2 * limits::APPEND_BYTES / value.len() {
        cluster.members[from].consensus.writes.propose(put(&format!("key-{number}"), &value)).await.unwrap();
    }
    let consensus = &cluster.members[from].consensus;
    wait_for("the log to be cut", || consensus.core.log().purged().filter(|purged| purged.index > 20)).await;
}

/// Puts all entries into a snapshot, and removes them from the log.
async fn only_in_snapshot(consensus: &Consensus) {
    let is_cut = || {
        consensus.core.log().purged().map(|purged| purged.index) >= consensus.core.snapshots().newest_index()
    };
    let all = async {
        while consensus.log_keeper.has_newer_than_snapshot() || !is_cut() {
            // A snapshot without new entries would only replace the previous one.
            if consensus.log_keeper.has_newer_than_snapshot() {
                assert!(consensus.log_keeper.make_snapshot().await);
            }
            consensus.log_keeper.cut_all_of_log().await;
            // Polls, because a snapshot that was running holds fewer entries, and entries on their way to a
            // peer are not cut yet.
            advance(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(PATIENCE, all).await.expect("a snapshot of everything");
}

pub(super) fn compact_all(consensus: &Consensus) -> Request {
    let revision = consensus.reads.position().revision;
    Request::anonymous(Command::Compact(Compact { revision, physical: false }))
}

/// Waits until a member has counted a received snapshot. It does that some time after the installation.
pub(super) async fn received(member: &Member) {
    wait_for("the snapshot", || (member.metrics.snapshots_received.get() >= 1).then_some(())).await;
}

/// Starts a cluster, and returns also the index of an isolated member that needs a snapshot, because no log
/// holds its next entry.
pub(super) async fn one_lags() -> (Cluster, usize) {
    one_lags_with(small_logs()).await
}

pub(super) async fn one_lags_with(setup: Setup) -> (Cluster, usize) {
    let cluster = Cluster::with(3, setup).await;
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    cluster.isolate(away);
    outgrow(&cluster, leader).await;
    for member in [leader, (leader + 2) % 3] {
        only_in_snapshot(&cluster.members[member].consensus).await;
    }
    (cluster, away)
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_member_that_lags_catches_up_by_snapshot() {
    let (cluster, away) = one_lags().await;
    cluster.rejoin(away);
    cluster.converge().await;
    received(&cluster.members[away]).await;
    // After the snapshot, the member gets events as usual.
    cluster.members[away].consensus.writes.propose(put("k", "v")).await.unwrap();
    cluster.converge().await;
    cluster.stop().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_damaged_snapshot_that_somebody_needs_is_made_anew() {
    let (cluster, away) = one_lags().await;
    // Either member may become the leader.
    for member in [away + 1, away + 2] {
        let member = &cluster.members[member % 3];
        let file = member.consensus.core.snapshots().files().newest().unwrap().unwrap();
        member.files.corrupt(&file.path, 5_000).unwrap();
    }
    cluster.rejoin(away);
    cluster.converge().await;
    received(&cluster.members[away]).await;
    cluster.stop().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_transfer_that_breaks_off_goes_on_where_it_was() {
    let mut cluster = Cluster::with(3, small_logs()).await;
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    cluster.isolate(away);
    let value = "x".repeat(100_000);
    for number in 0..40 {
        cluster.members[leader]
            .consensus
            .writes
            .propose(put(&format!("big-{number}"), &value))
            .await
            .unwrap();
    }
    only_in_snapshot(&cluster.members[leader].consensus).await;
    // No connection carries the whole snapshot, so it arrives only if each transfer continues the previous
    // one.
    cluster.link(leader, away, SNAPSHOTS, |link| link.requests.breaks_after = Some(1_500_000));
    cluster.rejoin(away);
    cluster.converge().await;
    let connections = cluster.link(leader, away, SNAPSHOTS, |link| link.connections);
    assert!(connections >= 3, "{connections} connections carried more than they may");
    received(&cluster.members[away]).await;
    cluster.members[away].stop().await;
    cluster.members[away].files.kill();
    cluster.members[away].restart().await;
    cluster.converge().await;
    cluster.stop().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn what_is_kept_behind_a_snapshot_is_bounded_in_bytes_and_goes_where_room_is_scarce() {
    let tuning = Tuning { log_entries_kept: 1_000, ..small_logs().tuning };
    let cluster = Cluster::with(3, Setup { tuning, ..Setup::default() }).await;
    let leader = cluster.leader().await;
    let consensus = &cluster.members[leader].consensus;
    let value = "x".repeat(4_000);
    // All writes are to one key, which keeps the snapshots small.
    for _ in 0..100 {
        consensus.writes.propose(put("key", &value)).await.unwrap();
        consensus.writes.propose(compact_all(consensus)).await.unwrap();
    }
    let kept = || {
        let snapshot = consensus.core.snapshots().newest_index()?;
        Some((snapshot, consensus.core.log().bytes() - consensus.core.log().bytes_from(snapshot + 1)))
    };
    let snapshot = wait_for("the log to be cut", || {
        consensus.core.log().purged()?;
        kept().filter(|(_, kept)| *kept <= 64 << 10).map(|(snapshot, _)| snapshot)
    })
    .await;
    let made = cluster.members[leader].metrics.snapshots_made.get();
    assert!(kept().is_some_and(|(_, kept)| kept > 32 << 10), "{:?}: it is for those who lag", kept());
    assert!(made < 20, "400 kB in pieces of 64 KiB took {made} snapshots");
    let before = consensus.core.log().bytes();
    consensus.log_keeper.cut_all_of_log().await;
    wait_for("the log to be cut", || consensus.core.log().purged().filter(|purged| purged.index >= snapshot))
        .await;
    wait_for("its files to go", || (consensus.core.log().bytes() < before).then_some(())).await;
    // The second call has nothing to cut.
    consensus.log_keeper.cut_all_of_log().await;
    consensus.writes.propose(put("k", "v")).await.unwrap();
    cluster.converge().await;
    cluster.stop().await;
}

/// Sends bytes as a snapshot, in the way of a sound leader.
pub(super) async fn send(
    target: &Member,
    from: NodeId,
    bytes: &[u8],
    term: u64,
) -> Result<(), tonic::Status> {
    let envelope =
        peer::Envelope { cluster_id: CLUSTER.0, to: target.id.0, from: from.0, boot: 1, boot_random: 1 };
    let head = peer::SnapshotHead {
        envelope: Some(envelope),
        vote: Some(peer::Vote { term, node_id: from.0, committed: true }),
        snapshot_id: format!("test-{}", bytes.len()),
        length: bytes.len() as u64,
        ..peer::SnapshotHead::default()
    };
    let chunks = [
        peer::SnapshotChunk { head: Some(head), ..peer::SnapshotChunk::default() },
        peer::SnapshotChunk {
            data: Bytes::copy_from_slice(bytes),
            last: true,
            ..peer::SnapshotChunk::default()
        },
    ];
    target.client().install_snapshot(tokio_stream::iter(chunks)).await.map(|_| ())
}

/// Returns the bytes of a snapshot.
fn made(cluster: ClusterId, last: LogId) -> Vec<u8> {
    let files = Arc::new(SimulatedFiles::new(3));
    let snapshots = Snapshots::open(files, Path::new("/s"), Path::new("/i")).unwrap();
    let header = SnapshotHeader {
        cluster,
        last,
        revision: 1,
        membership: codec::encode_stored_membership(&StoredMembership::default()),
        membership_id: None,
    };
    let (file, verified) = snapshots.write(&header).unwrap().finish().unwrap();
    snapshots.raw(&file).unwrap().read(0, verified.length as usize).unwrap().to_vec()
}

#[apply(story!)]
async fn snapshots_that_no_leader_can_have_sent_are_refused_and_leave_nothing() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.members[leader].consensus.writes.propose(put("k", "v")).await.unwrap();
    let revision = cluster.converge().await;
    let (from, target) = (cluster.members[leader].id, &cluster.members[(leader + 1) % 3]);
    let term = target.consensus.reads.position().term;
    let mut damaged = made(CLUSTER, LogId { term, index: 900 });
    let middle = damaged.len() / 2;
    damaged[middle] ^= 1;
    for (what, bytes) in [
        ("another cluster's", made(ClusterId(8), LogId { term, index: 900 })),
        ("of a later term", made(CLUSTER, LogId { term: term + 1, index: 900 })),
        ("contradicting what is committed", made(CLUSTER, LogId { term: 0, index: 900 })),
        ("damaged", damaged),
    ] {
        let refused = send(target, from, &bytes, term).await.expect_err(what);
        let files: &dyn crate::env::Files = &target.files;
        assert!(files.list(&root().join("snapshots")).unwrap().is_empty(), "{what}: {refused}");
        assert!(files.list(&root().join("incoming")).unwrap().is_empty(), "{what}: {refused}");
    }
    assert_eq!(target.consensus.core.failure(), None);
    assert_eq!(cluster.converge().await, revision);
    cluster.stop().await;
}

#[apply(story!)]
async fn a_disk_that_is_nearly_full_makes_no_snapshot_and_stops_nobody() {
    let cluster = Cluster::with(1, small_logs()).await;
    let member = &cluster.members[0];
    member.consensus.writes.propose(put("k", "v")).await.unwrap();
    // The snapshot alone would fit, but the log needs space as well.
    member.files.set_free(limits::SPARE_BYTES);
    member.consensus.core.raft().trigger().snapshot().await.unwrap();
    wait_for("the attempt", || member.consensus.core.snapshots().lacks_room().then_some(())).await;
    assert_eq!(member.consensus.core.snapshots().newest_index(), None);
    member.files.set_free(1 << 30);
    member.consensus.writes.propose(put("k", "w")).await.unwrap();
    member.consensus.core.raft().trigger().snapshot().await.unwrap();
    wait_for("the snapshot", || member.consensus.core.snapshots().newest_index()).await;
    assert_eq!(member.consensus.core.failure(), None);
    cluster.stop().await;
}

#[apply(story!)]
async fn a_compaction_that_empties_no_file_asks_a_nearly_full_disk_for_no_snapshot() {
    let cluster = Cluster::with(1, linked_snapshots()).await;
    let (consensus, files) = (&cluster.members[0].consensus, &cluster.members[0].files);
    for key in 0..200 {
        consensus.writes.propose(put(&format!("k{key}"), &"v".repeat(4_000))).await.unwrap();
    }
    consensus.log_keeper.make_snapshot().await;
    advance(Duration::from_secs(2)).await;
    assert!(consensus.core.snapshots().files().unshared_bytes() > 0, "it has a copy of its last page");
    files.set_free(limits::SPARE_BYTES / 2);
    consensus.writes.propose(compact_all(consensus)).await.unwrap();
    wait_for("the compaction", || (!consensus.core.machine().figures().is_compacting()).then_some(())).await;
    assert_eq!(
        (consensus.core.metrics().snapshots_made.get(), consensus.core.snapshots().lacks_room()),
        (1, false)
    );
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_log_that_a_snapshot_contradicts_is_cut() {
    let files = SimulatedFiles::new(9);
    let env = env(files.clone());
    let opened = open_disk(&env).unwrap();
    append_twelve(&opened.log).await;
    // Entry 8 of term 3 is committed, so the entries of term 2 after some index never were.
    write_snapshot(&env, CLUSTER, LogId { term: 3, index: 8 });
    opened.log.close().await;
    files.kill();
    let opened = open_disk(&env).unwrap();
    let applied = opened.machine.applied().unwrap();
    assert_eq!(types::stored_log_id(&applied), LogId { term: 3, index: 8 });
    assert_eq!(opened.log.last(), Some(LogId { term: 3, index: 8 }));
    opened.log.close().await;
    files.kill();
    // The same after another start.
    let opened = open_disk(&env).unwrap();
    assert_eq!(opened.log.last(), Some(LogId { term: 3, index: 8 }));
    opened.log.close().await;
}

/// Appends the entries 0 to 11 of term 2.
async fn append_twelve(log: &storage::Log) {
    let blank = codec::encode_payload(&EntryPayload::Blank);
    let entries: Vec<_> = (0..12)
        .map(|index| storage::Entry { id: LogId { term: 2, index }, payload: blank.clone() })
        .collect();
    let (done, durable) = tokio::sync::oneshot::channel();
    log.append(entries, Box::new(|result| drop(done.send(result))));
    durable.await.unwrap().unwrap();
}

/// This member may have acknowledged the entries in a damaged snapshot. The disk is lost, unless the log
/// holds them as well.
#[tokio::test(start_paused = true)]
async fn a_damaged_snapshot_is_needless_if_the_log_has_all_of_it() {
    let path = |term, index| root().join("snapshots").join(format!("{term:016x}-{index:016x}.snapshot"));
    for (term, index, needless) in [(2, 8, true), (2, 11, true), (2, 12, false), (3, 8, false)] {
        let files = SimulatedFiles::new(12);
        let env = env(files.clone());
        let opened = open_disk(&env).unwrap();
        append_twelve(&opened.log).await;
        write_snapshot(&env, CLUSTER, LogId { term: 2, index: 5 });
        write_snapshot(&env, CLUSTER, LogId { term, index });
        opened.log.close().await;
        files.kill();
        files.corrupt(&path(term, index), 20).unwrap();
        for _ in 0..2 {
            match open_disk(&env) {
                Ok(opened) => {
                    assert!(needless, "{term} {index}");
                    let applied = opened.machine.applied().map(|id| types::stored_log_id(&id));
                    assert_eq!(applied, Some(LogId { term: 2, index: 5 }), "the older one is loaded");
                    assert_eq!(opened.log.last(), Some(LogId { term: 2, index: 11 }));
                    opened.log.close().await;
                }
                Err(crate::raft::OpenError::Lost(error)) => {
                    assert!(!needless && error.contains("damaged"), "{term} {index}: {error}");
                }
                Err(error) => panic!("{term} {index}: {error:?}"),
            }
            files.kill();
            // Consensus rebuilds the rest of the state from the log.
            assert_eq!(files.exists(&path(term, index)).unwrap(), !needless, "{term} {index}");
            assert!(files.exists(&path(2, 5)).unwrap());
        }
    }
}

/// Adds a snapshot of a state with only the entry `last` to those of a member.
pub(super) fn write_snapshot(env: &crate::env::Env, cluster: ClusterId, last: LogId) {
    let snapshots =
        Snapshots::open(env.files.clone(), &root().join("snapshots"), &root().join("incoming")).unwrap();
    let machine = crate::raft::machine::Machine::load(Arc::new(storage::MemoryEngine::new())).unwrap();
    machine.apply_whole(&Entry { log_id: types::log_id(last), payload: EntryPayload::Blank }).unwrap();
    let machine = Arc::new(machine);
    let pin = machine.pin();
    let header = SnapshotHeader {
        cluster,
        last,
        revision: pin.revision,
        membership: codec::encode_stored_membership(&pin.membership),
        membership_id: None,
    };
    let mut writer = snapshots.write(&header).unwrap();
    pin.visit(&mut |key, value| writer.pair(key, value)).unwrap();
    writer.finish().unwrap();
}

/// openraft may be notified late that a snapshot was made.
#[tokio::test(start_paused = true)]
async fn a_received_snapshot_may_replace_one_that_was_just_made() {
    let env = env(SimulatedFiles::new(13));
    let opened = open_disk(&env).unwrap();
    let (machine, store) = (&opened.machine, &opened.snapshots);
    let last = types::log_id(LogId { term: 1, index: 1 });
    machine.apply_whole(&Entry { log_id: last, payload: EntryPayload::Blank }).unwrap();
    let mut builder = Builder::new(machine.pin(), store.clone());
    let mut made = Box::pin(builder.build_snapshot());
    assert!(futures::poll!(&mut made).is_pending());
    machine.wait_unpinned().await;
    let received = LogId { term: 1, index: 8 };
    write_snapshot(&env, CLUSTER, received);
    let file = store.files().newest().unwrap();
    let meta = SnapshotMeta { last_log_id: Some(types::log_id(received)), ..SnapshotMeta::default() };
    store.install(machine, &meta, SnapshotFile(file)).await.unwrap();
    made.await.unwrap();
    assert_eq!(store.newest_index(), Some(8));
    opened.log.close().await;
}

#[apply(story!)]
async fn a_snapshot_of_another_cluster_is_not_loaded() {
    let files = SimulatedFiles::new(10);
    let env = env(files.clone());
    let opened = open_disk(&env).unwrap();
    write_snapshot(&env, ClusterId(8), LogId { term: 3, index: 8 });
    opened.log.close().await;
    files.kill();
    let opened = open_disk(&env).unwrap();
    assert_eq!(opened.machine.applied(), None);
    opened.log.close().await;
}

/// This happens if the volume has no room for the engine's files. The snapshot is sound, so nothing is lost.
#[tokio::test(start_paused = true)]
async fn an_engine_that_cannot_be_written_now_is_no_loss() {
    let files = SimulatedFiles::new(11);
    let env = env(files.clone());
    let opened = open_disk(&env).unwrap();
    write_snapshot(&env, CLUSTER, LogId { term: 3, index: 8 });
    let snapshots =
        Snapshots::open(env.files.clone(), &root().join("snapshots"), &root().join("incoming")).unwrap();
    let engine = Arc::new(storage::MemoryEngine::new());
    let machine = crate::raft::machine::Machine::load(engine.clone()).unwrap();
    storage::Engine::close(&*engine).unwrap();
    let source = crate::raft::disk::rebuild::find_source(&snapshots, &CLUSTER.into(), &opened.log).unwrap();
    let refused = source.load(&machine, &snapshots, &opened.log).unwrap_err();
    assert!(!crate::raft::disk::rebuild::is_damage(&refused), "{refused:?}");
    opened.log.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_answers_while_its_state_is_replaced() {
    use crate::mvcc::usage::UsageQuery;
    use crate::raft::machine::Machine;
    let machine = Arc::new(Machine::load(Arc::new(storage::MemoryEngine::new())).unwrap());
    let payload = EntryPayload::Normal(codec::encode_batch(&[codec::encode_request(put("k", "v"))]));
    machine.apply_whole(&Entry { log_id: types::log_id(LogId { term: 1, index: 1 }), payload }).unwrap();
    let indexed = || machine.with_state(|state| state.scan(get("k")).unwrap().head().count);
    assert_eq!(indexed(), 1);
    let (started, begun) = std::sync::mpsc::channel();
    let (go, gone) = std::sync::mpsc::channel::<()>();
    let installing = machine.clone();
    let install = tokio::task::spawn_blocking(move || {
        installing.install(&mut std::iter::from_fn(|| {
            started.send(()).unwrap();
            gone.recv().unwrap();
            None
        }))
    });
    begun.recv_timeout(harness::waiting::DEADLINE).unwrap();
    // During the installation, these calls return at once, and none of them reads half a state.
    assert_eq!(machine.with_state(crate::mvcc::State::revision), 2);
    assert_eq!(indexed(), 0, "the old index must be gone before the new one is loaded");
    assert!(machine.get(&get("k")).await.is_err());
    let query =
        UsageQuery { prefix: "".into(), separator: "/".into(), depth: 1, by_revisions: false, rows: 1 };
    assert!(machine.usage(query, None, machine.own_share()).await.is_err());
    assert!(!machine.compaction_step().unwrap());
    go.send(()).unwrap();
    install.await.unwrap().unwrap();
    assert!(machine.get(&get("k")).await.is_ok());
}

/// Damage to sled's files can remove a part of a batch, and leave only sound items.
#[test]
fn a_part_of_a_state_is_not_believed() {
    use crate::raft::machine::{Machine, MachineError};
    use crate::storage::{Batch, Engine, MemoryEngine};
    let engine = Arc::new(MemoryEngine::new());
    let machine = Machine::load(engine.clone()).unwrap();
    let mut states = Vec::new();
    for index in 1..=3 {
        let request = codec::encode_request(put(&format!("key-{index}"), "value"));
        let payload = EntryPayload::Normal(codec::encode_batch(&[request]));
        machine.apply_whole(&Entry { log_id: types::log_id(LogId { term: 1, index }), payload }).unwrap();
        states.push(engine.fork());
    }
    let load = |batch| {
        let fork = engine.fork();
        fork.commit(batch).unwrap();
        Machine::load(Arc::new(fork)).map(|machine| machine.applied())
    };
    let applied = Bytes::from_static(b"ra");
    let (newest, _) = engine.floor(std::ops::Bound::Excluded(b"i")).unwrap().unwrap();
    assert_eq!(load(Batch::default()).unwrap(), machine.applied());
    let torn = |batch| matches!(load(batch), Err(MachineError::Torn));
    assert!(torn(Batch { deletes: vec![newest.clone()], ..Batch::default() }), "the newest record is gone");
    assert!(torn(Batch { deletes: vec![applied.clone()], ..Batch::default() }), "the applied id is gone");
    let older = states[1].get(&applied).unwrap().unwrap();
    assert!(torn(Batch { puts: vec![(applied.clone(), older.clone())], ..Batch::default() }), "it is older");
    let both = Batch { puts: vec![(applied, older)], deletes: vec![newest] };
    assert_eq!(load(both).unwrap().map(|id| id.index), Some(2), "the state one entry before");
}

/// The leader writes the answer of a member into a mark. If the disk lacked the entry later, it would count
/// as rolled back.
#[apply(story!)]
async fn the_answer_to_a_snapshot_waits_for_what_it_claims() {
    let cluster = Cluster::start(3).await;
    let [leader, target, _] = cluster.roles().await;
    cluster.stall_log(target);
    let (leader, target) = (&cluster.members[leader], &cluster.members[target]);
    leader.consensus.writes.propose(put("k", "not on the target's disk")).await.unwrap();
    let last = leader.consensus.core.committed().unwrap();
    wait_for("the target to know the commit", || {
        (target.consensus.core.committed() >= Some(last)).then_some(())
    })
    .await;
    assert!(target.consensus.core.log().on_disk().1 < Some(last));
    // The member already has all entries of the snapshot, and does not install it.
    let bytes = made(CLUSTER, last);
    let mut sent = Box::pin(send(target, leader.id, &bytes, last.term));
    let early = tokio::time::timeout(Duration::from_secs(1), &mut sent).await;
    assert!(early.is_err(), "answered before it was on disk: {early:?}");
    cluster.resume_disks();
    sent.await.unwrap();
    assert!(target.consensus.core.log().on_disk().1 >= Some(last));
    cluster.stop().await;
}

/// The first entry of a leader may be lost with its leadership, and in an idle cluster no other entry reaches
/// its index.
#[apply(story!)]
#[ignore = "slow"]
async fn a_read_index_is_committed() {
    let (cluster, away) = one_lags().await;
    let old = cluster.leader().await;
    let next = 3 - old - away;
    // The lagging member votes and answers heartbeats, but gets no entry before it has the snapshot.
    for (from, third) in [(next, old), (old, next)] {
        cluster.misdirect(from, away, SNAPSHOTS, third);
    }
    cluster.rejoin(away);
    cluster.isolate(old);
    cluster.leader_among(&[next, away]).await;
    let consensus = &cluster.members[next].consensus;
    let committed = consensus.core.committed().unwrap().index;
    assert!(committed < consensus.reads.position().last_index, "its first entry is not committed");
    let read = consensus.reads.read_index().await;
    assert!(!read.as_ref().is_ok_and(|index| *index > committed), "{read:?}, and {committed} is committed");
    cluster.rejoin(old);
    consensus.reads.barrier().await.unwrap();
    cluster.stop().await;
}
