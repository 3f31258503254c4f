//! Compressed values: a state that gets them is the same as one that gets them raw, for all but the size of its files.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use setstone_fakes::noise;
use setstone_fakes::text;

use super::harness::*;
use crate::compression::{self, Codec};
use crate::identity::Level;
use crate::limits;
use crate::mvcc::command::{Command, Compact, Put, Request, Txn, TxnOp};
use crate::mvcc::restore::{Change, RestoreCommand, RestoreHead, RestoreItem, RestoreMode, digest};
use crate::mvcc::{HashForm, Revision, State, cluster::ClusterEvent};
use crate::proto::log;
use crate::raft::codec::{self, Inbound, Outbound};
use crate::raft::machine::Machine;
use crate::raft::types::{self, Entry, EntryPayload};
use crate::storage::{self, Batch, MemoryEngine};

fn put(key: &str, value: Bytes) -> Put {
    Put { key: key.to_owned().into(), value, prev_kv: true, ..Put::default() }
}

fn encoded(command: Command, compresses: bool) -> Bytes {
    Outbound::new(Request::anonymous(command)).encode(compresses.then_some(Codec::Lz4))
}

fn compress(raw: &[u8]) -> Option<Bytes> {
    compression::compress(Codec::Zstd, raw)
}

/// Values of every kind, in every place of a transaction.
fn mixed(seed: u64) -> Command {
    let op = |key, value| TxnOp::Put(put(key, value));
    let inner =
        Txn { success: vec![op("parts", text(seed, 100_000)), op("tiny", "v".into())], ..Txn::default() };
    let success = vec![
        op("small", text(seed, 900)),
        op("pod", text(seed, 12_000)),
        TxnOp::Txn(inner),
        op("secret", noise(seed, 5_000)),
    ];
    Command::Txn(Txn { compares: Vec::new(), success, failure: vec![op("never", text(seed, 3_000))] })
}

/// A state that gets compressed values, and one that gets them raw.
struct Twins([Machine; 2]);

impl Twins {
    fn new() -> Self {
        Self([(); 2].map(|()| Machine::load(Arc::new(MemoryEngine::new())).unwrap()))
    }

    fn apply(&self, commands: &[Command]) {
        let [compressed, raw] = [0, 1].map(|twin| {
            let requests: Vec<_> =
                commands.iter().map(|command| encoded(command.clone(), twin == 0)).collect();
            let index = self.0[twin].applied().map_or(1, |id| id.index + 1);
            let log_id = types::log_id(storage::LogId { term: 1, index });
            self.0[twin]
                .apply_whole(&Entry { log_id, payload: EntryPayload::Normal(codec::encode_batch(&requests)) })
                .unwrap()
        });
        assert!(raw.iter().all(Result::is_ok), "{raw:?}");
        assert_eq!(compressed, raw);
    }

    async fn check(&self) {
        let [compressed, raw] = &self.0;
        let seen = |machine: &Machine| (machine.with_state(State::digest), machine.figures().revision);
        assert_eq!(seen(compressed), seen(raw));
        let (revision, used) = (raw.figures().revision, raw.figures().history_bytes);
        for form in [HashForm::Etcd, HashForm::Members] {
            assert_eq!(compressed.hash(revision, form).await, raw.hash(revision, form).await);
        }
        let events = |machine: &Machine| machine.events(revision, revision, &mut |_| true).unwrap();
        assert_eq!(events(compressed), events(raw));
        assert!(compressed.figures().history_bytes.abs_diff(used) < used / 100, "bytes in use are raw");
        assert!(compressed.file_bytes() < raw.file_bytes() / 2);
        assert!(
            compressed.counted_size() >= compressed.figures().history_bytes,
            "the quota counts raw bytes"
        );
        let stored = compressed.figures().stored_bytes;
        assert!(stored.abs_diff(compressed.file_bytes()) < 2_000, "{stored} of {}", compressed.file_bytes());
        while !compressed.verify_step().unwrap().is_complete {}
        let loaded = Machine::load(compressed.engine().clone()).unwrap();
        assert_eq!(loaded.figures().stored_bytes, stored);
        assert_eq!(
            (seen(&loaded), loaded.figures().history_bytes),
            (seen(raw), compressed.figures().history_bytes)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn replies_events_hashes_and_digests_see_the_raw_bytes() {
    let twins = Twins::new();
    twins.apply(&[mixed(1), mixed(2)]);
    twins.apply(&[mixed(3), Command::Put(Put { ignore_value: true, ..put("pod", Bytes::new()) })]);
    twins.apply(&[mixed(4)]);
    twins.check().await;
    twins.apply(&[Command::Compact(Compact { revision: 6, physical: false }), mixed(5)]);
    for machine in &twins.0 {
        while machine.compaction_step().unwrap() {}
    }
    twins.check().await;
    let [compressed, raw] = &twins.0;
    assert_eq!(compressed.hash(6, HashForm::Etcd).await, raw.hash(6, HashForm::Etcd).await);
    let live = compressed.survey(crate::mvcc::Measure::Quota).await.unwrap().unwrap().live();
    assert!((117_900..120_000).contains(&live), "{live} bytes are live");
}

#[apply(story!)]
async fn a_restore_stores_its_values_compressed() {
    let change = |revision: i64| {
        let (key, value) = (format!("k{revision}").into(), text(revision as u64, 12_000));
        RestoreItem::Change(Change {
            revision: Revision::new(revision, 0),
            create: revision,
            version: 1,
            key,
            value,
            ..Change::default()
        })
    };
    let items: Vec<_> = (2..=20).map(change).collect();
    let head = RestoreHead { revision: 20, compacted: 0, auth_enabled: false, auth_revision: 1 };
    let end = RestoreCommand::End {
        id: 7,
        pieces: 1,
        digest: items.iter().fold(0, digest),
        event: ClusterEvent::default(),
    };
    let twins = Twins::new();
    for command in [
        RestoreCommand::Begin { id: 7, mode: RestoreMode::Exact, head },
        RestoreCommand::Piece { id: 7, number: 0, items },
        end,
    ] {
        twins.apply(&[Command::Restore(command)]);
    }
    twins.check().await;
}

#[test]
fn a_step_through_the_history_is_bounded_by_raw_bytes() {
    let twins = Twins::new();
    for _ in 0..8 {
        twins.apply(&[Command::Put(put("zeros", vec![0; limits::WATCH_STEP_BYTES].into()))]);
    }
    assert_eq!(twins.0[0].events(2, 9, &mut |_| true).unwrap().events.len(), 1);
}

#[test]
fn a_salvage_names_the_key_of_a_damaged_frame() {
    let twins = Twins::new();
    twins.apply(&[mixed(1)]);
    let (engine, mut puts) = (twins.0[0].engine().clone(), Vec::new());
    let scanned = engine.scan(b"h", b"i", &mut |key, value| {
        if value.windows(4).any(|bytes| bytes == b"podL") {
            puts.push((key, [&value[..value.len() - 9], &[0xff; 9]].concat().into()));
        }
        ControlFlow::Continue(())
    });
    scanned.unwrap();
    assert_eq!(puts.len(), 1);
    engine.commit(Batch { puts, deletes: Vec::new() }).unwrap();
    assert!(twins.0[0].events(2, 2, &mut |_| true).is_err(), "no wrong value is returned");
    let (machine, holes) = Machine::salvage(engine).unwrap();
    assert_eq!(machine.with_state(|state| holes.unwrap().salvage.lost_keys(state)), ["pod"]);
}

#[test]
fn a_request_names_its_frames_and_counts_its_raw_bytes() {
    let bytes = encoded(mixed(1), true);
    let inbound = Inbound::decode(&bytes).unwrap();
    let raw = encoded(mixed(1), false);
    assert_eq!(inbound.request.command, mixed(1));
    assert!(bytes.len() < raw.len() * 2 / 3 && inbound.raw_bytes.abs_diff(raw.len()) < 32);
    assert_eq!(
        log::Request::decode(bytes).unwrap().compressed,
        [1, 2, 5],
        "the positions are part of the format"
    );
    for value in [text(1, 900), noise(1, 50_000)] {
        let command = Command::Put(put("k", value));
        assert_eq!(encoded(command.clone(), true), encoded(command, false));
    }
}

#[test]
fn frames_that_are_damaged_or_too_large_are_refused() {
    let request = |value: Bytes, compressed: &[u32], level| {
        let command = Some(log::request::Command::Put(log::Put { value, ..log::Put::default() }));
        Bytes::from(
            log::Request { command, compressed: compressed.to_vec(), level, ..log::Request::default() }
                .encode_to_vec(),
        )
    };
    let frame = compress(&text(1, 12_000)).unwrap();
    assert!(Inbound::decode(&request(frame.clone(), &[0], 4)).is_ok());
    for (value, positions, level) in [
        (frame.slice(..frame.len() - 1), &[0][..], 4),
        (text(1, 100), &[0], 4),
        (frame.clone(), &[1], 4),
        (frame.clone(), &[0, 0], 4),
        (frame, &[0], 3),
        (compression::compress(Codec::Lz4, &text(1, 12_000)).unwrap(), &[0], 6),
        (compress(&vec![0; limits::LARGEST_ENTRY_BYTES + 1]).unwrap(), &[0], 4),
    ] {
        assert!(
            Inbound::decode(&request(value, positions, level)).is_err(),
            "{positions:?} at level {level}"
        );
    }
    let half = request(compress(&vec![0; limits::LARGEST_ENTRY_BYTES / 2 + 1]).unwrap(), &[0], 4);
    assert!(
        codec::decode_batch(&codec::encode_batch(&[half.clone(), half])).is_err(),
        "the limit is for the entry"
    );
}

#[apply(story!)]
async fn the_member_that_accepts_a_value_decides_for_all() {
    for is_compressed in [false, true] {
        let mut cluster = Cluster::with(3, Setup { may_compress: !is_compressed, ..Setup::default() }).await;
        let follower = (cluster.leader().await + 1) % 3;
        cluster.members[follower]
            .restart_with(Setup { may_compress: is_compressed, ..Setup::default() })
            .await;
        let follower = &cluster.members[follower].consensus;
        let value = text(1, 1 << 20);
        follower.writes.propose(Request::anonymous(Command::Put(put("k", value.clone())))).await.unwrap();
        cluster.converge().await;
        for member in &cluster.members {
            let machine = member.consensus.core.machine();
            let sizes = [machine.file_bytes(), member.consensus.core.log().bytes_from(0)];
            assert_eq!(sizes.map(|bytes| bytes < 3 << 18), [is_compressed; 2], "{sizes:?} ");
            assert_eq!(machine.get(&get("k")).await.unwrap().kvs[0].value, value);
        }
        cluster.stop().await;
    }
}

#[apply(story!)]
async fn lz4_waits_for_its_level() {
    for (level, frame) in [(Level(6), &b"\x28\xb5\x2f\xfd"[..]), (Level(7), b"L\xe0\x2e\0\0")] {
        let mut setup = Setup { may_compress: true, newest_level: level, ..Setup::default() };
        setup.tuning.level_delay = std::time::Duration::ZERO;
        let cluster = Cluster::with(1, setup).await;
        let member = &cluster.members[0].consensus;
        wait_for("the level", || (member.core.level() == level).then_some(())).await;
        member.writes.propose(Request::anonymous(Command::Put(put("k", text(1, 12_000))))).await.unwrap();
        let entries = member.core.log().read(0..u64::MAX, usize::MAX).unwrap();
        assert!(
            entries.iter().any(|entry| entry.payload.windows(frame.len()).any(|bytes| bytes == frame)),
            "{level}"
        );
        cluster.stop().await;
    }
}

#[apply(story!)]
async fn an_entry_is_bounded_by_raw_bytes() {
    let mut setup = Setup { may_compress: true, ..Setup::default() };
    setup.tuning.level_delay = std::time::Duration::ZERO;
    let cluster = Cluster::with(1, setup).await;
    let member = &cluster.members[0].consensus;
    wait_for("the level", || member.writes.compresses().then_some(())).await;
    let zeros = Request::anonymous(Command::Put(put("k", vec![0; limits::BATCH_BYTES].into())));
    let deadline = tokio::time::Instant::now() + limits::REQUEST_TIMEOUT;
    let applied =
        futures::future::join_all((0..20).map(|_| member.writes.propose_until(zeros.clone(), deadline)))
            .await;
    let entries: std::collections::BTreeSet<u64> =
        applied.into_iter().map(|applied| applied.unwrap().index).collect();
    assert_eq!(entries.len(), 20);
    cluster.stop().await;
}
