//! A received snapshot is installed or removed. Otherwise it takes the room that the next transfer needs.

use std::time::Duration;

use setstone_fakes::simulated_files::SimulatedFiles;

use super::harness::*;
use super::snapshots::{linked_snapshots, send, write_snapshot};
use crate::identity::NodeId;
use crate::storage::{LogId, Snapshots};

/// Returns the bytes of a sound snapshot that ends with this entry.
fn snapshot(term: u64, index: u64) -> Vec<u8> {
    let env = env(SimulatedFiles::new(1));
    write_snapshot(&env, CLUSTER, LogId { term, index });
    let snapshots = Snapshots::open_local(env.files, &root().join("snapshots")).unwrap();
    snapshots.raw(&snapshots.newest().unwrap().unwrap()).unwrap().read(0, usize::MAX).unwrap().to_vec()
}

/// Starts a cluster whose snapshots are linked. Returns also the leader's id and an isolated follower.
async fn one_isolated() -> (Cluster, NodeId, usize) {
    let cluster = Cluster::with(3, linked_snapshots()).await;
    let [leader, away, _] = cluster.roles().await;
    cluster.converge().await;
    cluster.isolate(away);
    let from = cluster.members[leader].id;
    (cluster, from, away)
}

/// Returns the last entries of the snapshots on a member's disk.
fn on_disk(member: &Member) -> Vec<u64> {
    member.consensus.core.snapshots().files().list().unwrap().iter().map(|file| file.id.index).collect()
}

#[apply(story!)]
async fn a_call_that_ends_at_any_moment_leaves_no_snapshot_that_is_not_installed() {
    let (cluster, from, away) = one_isolated().await;
    let (target, mut unanswered) = (&cluster.members[away], 0);
    let (store, term) = (target.consensus.core.snapshots(), target.consensus.reads.position().term);
    for millis in 0.. {
        let (index, patience) = (900 + millis, Duration::from_millis(millis));
        let answer = tokio::time::timeout(patience, send(target, from, &snapshot(term, index), term)).await;
        advance(Duration::from_millis(200)).await;
        assert_eq!(on_disk(target), Vec::from_iter(store.newest_index()), "ended after {patience:?}");
        if let Ok(answer) = answer {
            answer.unwrap();
            break;
        }
        unanswered += usize::from(store.newest_index() == Some(index));
        store.files().forget_incoming().unwrap();
    }
    assert!(unanswered > 0, "no call ended after its last byte");
    cluster.stop().await;
}

#[apply(story!)]
async fn a_snapshot_with_nothing_new_or_of_a_deposed_leader_is_removed() {
    let (cluster, from, away) = one_isolated().await;
    let target = &cluster.members[away];
    let term = target.consensus.reads.position().term;
    send(target, from, &snapshot(term, 900), term).await.unwrap();
    for (what, index, leads) in [("the same again", 900, term + 1), ("a deposed leader's", 950, term)] {
        send(target, from, &snapshot(term, index), leads).await.unwrap();
        assert_eq!(on_disk(target), [900], "{what}");
    }
    assert_eq!(target.consensus.core.failure(), None);
    cluster.stop().await;
}

#[apply(story!)]
async fn a_refused_transfer_leaves_no_file() {
    use crate::env::Files as _;

    let (cluster, _, away) = one_isolated().await;
    let target = &cluster.members[away];
    let (store, bytes) = (target.consensus.core.snapshots(), snapshot(1, 900));
    let files = || target.files.list(&root().join("incoming")).unwrap().len();
    for form in [String::new(), format!("pages-{}-", bytes.len())] {
        let id = format!("{form}1-1-900-{}", bytes.len());
        assert_eq!((store.offset(&id).await.unwrap(), files()), (0, 0), "the sender need not go on");
        store.files().receive(&id, bytes.len() as u64).unwrap().write(0, &bytes[..bytes.len() - 1]).unwrap();
        assert!(store.offset(&id).await.unwrap() > 0 && files() == 1);
        target.files.set_free(1 << 20);
        for _ in 0..2 {
            assert!(store.offset(&id).await.is_err() && files() == 0);
        }
        target.files.set_free(1 << 40);
    }
    cluster.stop().await;
}
