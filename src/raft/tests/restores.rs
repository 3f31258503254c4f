//! Restores while members are cut off, crash, and lead in turn.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use futures::StreamExt as _;
use setstone_fakes::simulated_files::Crash;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::harness::*;
use crate::config::Tuning;
use crate::error::Error;
use crate::mvcc::State;
use crate::mvcc::auth::Principal;
use crate::mvcc::command::{Range, Reply};
use crate::mvcc::restore::RestoreMode;
use crate::proto::content::item::Item as Kind;
use crate::proto::content::{Change, Head, Item};
use crate::raft::Consensus;
use crate::raft::machine::Published;
use crate::raft::partial::whole;

const KEYS: usize = 3_000;

/// The item of a key with 1 KiB of a letter.
fn item(number: usize) -> Item {
    let revision = number as i64 + 2;
    let (key, value) = (format!("k{number:04}").into(), Bytes::from(vec![b'n'; 1 << 10]));
    let change = Change { revision, create_revision: revision, version: 1, key, value, ..Change::default() };
    Item::from(Kind::Change(change))
}

type Items = mpsc::Sender<Result<Item, Error>>;
type Restoring = tokio::task::JoinHandle<Result<(Reply, u64), Error>>;

/// A restore whose items come from a channel.
fn begin(consensus: &Consensus) -> (Items, Restoring) {
    let (items, received) = mpsc::channel(1);
    let head = Head { revision: KEYS as i64 + 1, auth_revision: 1, bytes: 4 << 20, ..Head::default() };
    let consensus = consensus.clone();
    let restoring = tokio::spawn(async move {
        let items = ReceiverStream::new(received).boxed();
        consensus.backups.restore(Principal::member(), RestoreMode::Rewrite, head, items).await
    });
    (items, restoring)
}

fn pieces(member: &Member) -> Option<u64> {
    member.consensus.core.machine().with_state(State::restoring).map(|(_, pieces)| pieces)
}

/// Number of keys in the local state; fails if old and new ones are mixed.
async fn keys(member: &Member) -> usize {
    let range = Range { key: "k".into(), range_end: "l".into(), ..Range::default() };
    let found = whole(|| member.consensus.reads.range(range.clone())).await.unwrap();
    let is_new = |value: &Bytes| value.len() == 1 << 10;
    let new = found.kvs.iter().filter(|kv| is_new(&kv.value)).count();
    assert!(new == 0 || new == KEYS && found.kvs.len() == KEYS, "{new} of {}", found.kvs.len());
    found.kvs.len()
}

async fn cluster() -> Cluster {
    let tuning = Tuning {
        log_bytes_before_snapshot: 64 << 10,
        log_entries_kept: 1,
        log_segment_bytes: 64 << 10,
        ..Tuning::default()
    };
    let cluster = Cluster::with(3, Setup { tuning, ..Setup::default() }).await;
    for key in ["k0001", "k0002", "kold"] {
        cluster.members[0].consensus.writes.propose(put(key, "old")).await.unwrap();
    }
    cluster.converge().await;
    cluster
}

#[apply(story!)]
async fn a_list_that_a_restore_overtakes_has_the_new_content() {
    let cluster = cluster().await;
    let member = &cluster.members[cluster.leader().await];
    let mut listed = Box::pin(keys(member));
    assert!(futures::poll!(&mut listed).is_pending(), "it has its view, and waits for its first step");
    let (items, restoring) = begin(&member.consensus);
    for number in 0..KEYS {
        items.send(Ok(item(number))).await.unwrap();
    }
    drop(items);
    restoring.await.unwrap().unwrap();
    assert_eq!(listed.await, KEYS);
    cluster.stop().await;
}

#[apply(story!)]
async fn ranges_are_served_from_a_cache_that_a_restore_does_not_make_stale() {
    let cluster = cluster().await;
    let member = &cluster.members[cluster.leader().await];
    let first = Range { key: "k".into(), range_end: "l".into(), limit: 2, ..Range::default() };
    let read = async || whole(|| member.consensus.reads.range(first.clone())).await.unwrap().kvs;
    let (old, cached, again) = (read().await, read().await, read().await);
    assert_eq!(old, cached);
    assert_eq!(cached[0].value.as_ptr(), again[0].value.as_ptr(), "it was not read again");

    let (items, restoring) = begin(&member.consensus);
    for number in 0..KEYS {
        items.send(Ok(item(number))).await.unwrap();
    }
    drop(items);
    restoring.await.unwrap().unwrap();
    let new = read().await;
    assert_eq!((&new[0].key[..], new[0].value.len()), (&b"k0000"[..], 1 << 10));
    cluster.stop().await;
}

#[apply(story!)]
async fn a_restore_goes_on_when_members_are_away_and_the_leader_crashes() {
    let mut cluster = cluster().await;
    let leader = cluster.leader().await;
    let (taker, away) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.isolate(away);
    let (items, restoring) = begin(&cluster.members[taker].consensus);
    for number in 0..KEYS / 2 {
        items.send(Ok(item(number))).await.unwrap();
    }
    wait_for("two pieces", || pieces(&cluster.members[leader]).filter(|pieces| *pieces >= 2)).await;
    // The member that was away gets a snapshot with a part of the new content.
    let log = cluster.members[leader].consensus.core.log().clone();
    let missed = cluster.members[away].consensus.reads.position().last_index;
    wait_for("the log to be cut", || log.purged().filter(|purged| purged.index > missed)).await;
    cluster.rejoin(away);
    wait_for("the snapshot", || {
        (cluster.members[away].metrics.snapshots_received.get() > 0
            && pieces(&cluster.members[away]) == pieces(&cluster.members[leader]))
        .then_some(())
    })
    .await;
    cluster.members[leader].crash_and_restart(Crash::Seeded(1)).await;
    for number in KEYS / 2..KEYS {
        items.send(Ok(item(number))).await.unwrap();
        if number % 500 == 0 {
            for member in [taker, away] {
                assert_eq!(keys(&cluster.members[member]).await, 3, "the old content");
            }
        }
    }
    drop(items);
    let (reply, _) = restoring.await.unwrap().unwrap();
    assert!(reply.revision > 1_000_000_000);
    assert_eq!(cluster.converge().await, reply.revision);
    for member in &cluster.members {
        assert_eq!((keys(member).await, pieces(member)), (KEYS, None));
        assert!(
            member
                .consensus
                .reads
                .events()
                .iter()
                .any(|event| event.text.contains("backup of revision 3001"))
        );
        // Nothing of the old content stays on the disk.
        let leftovers = || (!member.consensus.core.machine().with_state(State::has_leftovers)).then_some(());
        wait_for("the old content to be removed", leftovers).await;
    }
    cluster.stop().await;
}

#[apply(story!)]
async fn a_restore_that_breaks_off_changes_nothing() {
    let cluster = cluster().await;
    let taker = &cluster.members[(cluster.leader().await + 1) % 3];
    for is_dropped in [true, false] {
        let (items, restoring) = begin(&taker.consensus);
        for number in 0..KEYS / 2 {
            items.send(Ok(item(number))).await.unwrap();
        }
        wait_for("a piece", || pieces(taker).filter(|pieces| *pieces > 0)).await;
        if is_dropped {
            restoring.abort();
        } else {
            items.send(Err(Error::Invalid("the backup is damaged".into()))).await.unwrap();
            assert!(
                matches!(restoring.await.unwrap(), Err(Error::Invalid(text)) if text.contains("damaged"))
            );
        }
        for member in &cluster.members {
            wait_for("the end of the restore", || pieces(member).is_none().then_some(())).await;
            assert_eq!(keys(member).await, 3);
        }
    }
    let (items, restoring) = begin(&taker.consensus);
    items.send(Ok(item(KEYS))).await.unwrap();
    drop(items);
    let refused = restoring.await.unwrap().unwrap_err();
    assert_eq!(refused, Error::Refused(crate::mvcc::command::Refusal::RestoreDamaged), "a future revision");
    cluster.stop().await;
}

#[apply(story!)]
async fn what_does_not_fit_or_cannot_be_read_by_all_is_refused_at_once() {
    let mut setup = Setup::default();
    setup.tuning.maintenance.quota_bytes = 3 << 20;
    let cluster = Cluster::with(1, setup).await;
    let consensus = &cluster.members[0].consensus;
    let (items, restoring) = begin(consensus);
    let refused = restoring.await.unwrap().unwrap_err().to_string();
    assert!(refused.contains("quota"), "{refused}");
    drop(items);
    consensus.writes.propose(put("k", "v")).await.unwrap();
    cluster.stop().await;
}

#[apply(story!)]
async fn a_restore_is_published_as_a_jump() {
    let cluster = cluster().await;
    // A follower could also jump because it installs a snapshot.
    let leader = &cluster.members[cluster.leader().await].consensus;
    let jumped = Arc::new(AtomicI64::new(0));
    let last_jump = jumped.clone();
    leader.core.machine().bind_events(Arc::new(move |published| {
        if let Published::Jumped(revision) = published {
            last_jump.store(revision, Ordering::Release);
        }
    }));
    let (items, restoring) = begin(leader);
    for number in 0..KEYS {
        items.send(Ok(item(number))).await.unwrap();
    }
    drop(items);
    let (reply, _) = restoring.await.unwrap().unwrap();
    wait_for("the jump", || (jumped.load(Ordering::Acquire) == reply.revision).then_some(())).await;
    cluster.stop().await;
}
