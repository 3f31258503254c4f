//! A folder gives the right state or refuses, and its cluster says when it would not.

use std::collections::BTreeMap;

use harness::waiting::until;
use setstone_fakes::noise;

use super::*;
use crate::backups::folder::{Lineage, Only};
use crate::client::{Client, Consistency, DeleteRange, Put, Range, Remote, Txn, TxnOp};
use crate::world::{Dice, apply, story};

const FORK: &str = "do not descend from each other";

#[apply(story!)]
async fn a_copy_of_the_volume_yields_until_it_changes_and_then_the_operator_decides() {
    let folder = Folder::new();
    let production = folder.found(1, |_| ()).await;
    folder.reaches(put(&production, "a", "before").await, UPLOAD).await;
    let (pieces, mut copy) =
        (folder.sizes(".piece").len(), folder.prepare(1, |config| settings(config).keep = 1));
    copy.hosts[0].files.replace(&production.hosts[0].files.copy());
    copy.start_all().await;
    within(UPLOAD, "the copy uploads", async || (folder.sizes(".piece").len() > pieces).then_some(())).await;
    folder.reaches(put(&production, "a", "after").await, UPLOAD).await;
    assert_eq!(folder.newest().await.value("a"), b"after");

    put(&copy, "a", "x").await;
    put(&copy, "a", "y").await;
    let revision = put(&copy, "a", "copy").await;
    folder.reaches(revision, UPLOAD).await;
    lose(copy).await;
    assert!(folder.refusal().await.contains(FORK));
    says(&production, UNUSABLE, AUDIT).await;
    advance(2 * SECOND).await;
    assert!(metric(&production, 0, "lag_seconds") > 5);
    assert_eq!(metric(&production, 0, "folder_unusable"), 1);

    let reach = folder.reachable().await.into_iter().find(|reach| reach.revisions.1 == revision);
    let history: Only = reach.unwrap().branch.unwrap().to_string().parse().unwrap();
    assert_eq!(folder.export(Wanted { at: None, only: Some(history) }).await.value("a"), b"copy");
    let notes = Lineage::new(&folder.direct.catalog().await.unwrap()).abandonment(history).unwrap();
    for note in notes {
        folder.direct.note(&note).await.unwrap();
    }
    assert_eq!(folder.newest().await.value("a"), b"after");
    is_calm(&production, AUDIT).await;
}

/// Without their notes, the copy's timelines count as children of production's. Only a piece's mark tells them apart.
#[apply(story!)]
async fn a_copy_does_not_continue_the_chain_of_production_after_the_folder_was_emptied() {
    let folder = Folder::new();
    let production = folder.found(1, |_| ()).await;
    put(&production, "a", "before").await;
    let mut copy = folder.prepare(1, |_| ());
    copy.hosts[0].files.replace(&production.hosts[0].files.copy());
    for value in ["x", "y", "z"] {
        copy.start_all().await;
        folder.reaches(put(&copy, "b", value).await, 2 * UPLOAD).await;
        copy.stop_all().await;
    }
    let revision = put(&production, "a", "production").await;
    advance(UPLOAD).await;
    folder.lose("");
    folder.reaches(revision, AUDIT + BACKUP).await;

    copy.start_all().await;
    let revision = put(&copy, "b", "copy").await;
    folder.reaches(revision, 2 * UPLOAD + BACKUP).await;
    assert!(folder.refusal().await.contains(FORK));
    let reach = folder.reachable().await.into_iter().find(|reach| reach.revisions.1 == revision);
    let history: Only = reach.unwrap().branch.unwrap().to_string().parse().unwrap();
    let restored = folder.export(Wanted { at: None, only: Some(history) }).await;
    assert_eq!((restored.value("a"), restored.value("b")), (&b"before"[..], &b"copy"[..]));
}

#[apply(story!)]
async fn a_quiet_cluster_says_that_another_one_has_become_its_heir() {
    let folder = Folder::new();
    let production = folder.found(1, |_| ()).await;
    folder.reaches(put(&production, "a", "production").await, UPLOAD).await;
    let staging = folder.start(1, seeded).await;
    folder.reaches(put(&staging, "a", "staging").await, UPLOAD + BACKUP).await;
    lose(staging).await;
    says(&production, "the history of another cluster", AUDIT).await;
    folder.reaches(put(&production, "b", "production").await, UPLOAD).await;
    assert!(folder.refusal().await.contains(FORK));
}

/// Makes one random call. It may be refused, or fail while there is no leader.
async fn call(store: &Remote, dice: &Dice) {
    let lease = dice.within(1, 7) as i64;
    let put = |lease| {
        let length = if dice.chance(4) { 100_000 } else { dice.below(200) as usize };
        let (key, value) = (format!("k{}", dice.within(10, 59)).into(), noise(dice.next(), length));
        Put { key, value, lease, ..Put::default() }
    };
    let (plain, leased, first) = (put(0), put(lease), dice.within(1, 5));
    let (key, range_end) = (format!("k{first}").into(), format!("k{first}5").into());
    let delete = DeleteRange { key, range_end, prev_kv: false };
    let _ = match dice.below(10) {
        0 | 1 => store.grant(lease, 600 + lease).await.map(drop),
        2 => store.revoke(lease).await.map(drop),
        3 => Client::delete(store, delete).await.map(drop),
        4 => {
            let success = vec![TxnOp::Put(plain), TxnOp::DeleteRange(delete), TxnOp::Put(leased)];
            Client::txn(store, Txn { success, ..Txn::default() }).await.map(drop)
        }
        5 | 6 => Client::put(store, leased).await.map(drop),
        _ => Client::put(store, plain).await.map(drop),
    };
}

async fn everything(store: &Remote) -> (i64, Vec<KeyValue>) {
    let all = Range { key: "\0".into(), range_end: "\0".into(), ..Range::default() };
    let read = async || Client::get(store, all.clone(), Consistency::Linearizable).await.ok();
    let read = until("a read succeeds", read).await;
    (read.header.revision, read.value.kvs)
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_restore_to_a_revision_equals_the_store_at_that_revision() {
    let (folder, dice) = (Folder::new(), dice());
    let mut cluster = folder.found(3, |_| ()).await;
    let (store, mut states) = (cluster.client(), BTreeMap::new());
    for round in 0..4 {
        let mut crashed = None;
        for step in 0..120 {
            call(&store, &dice).await;
            if dice.chance(10) {
                states.extend([everything(&store).await]);
            }
            if step == 40 {
                let (revision, _) = everything(&store).await;
                store.compact(Compact { revision, physical: false }).await.unwrap();
                folder.reaches(revision, UPLOAD + MOMENT).await;
            }
            if step == 90 && round < 3 {
                let leader = *crashed.insert(cluster.leader().await);
                cluster.crash(leader).await;
            }
        }
        if let Some(member) = crashed {
            cluster.start_again(member).await;
        }
    }
    let last = put(&cluster, "last", "").await;
    states.extend([everything(&store).await]);
    folder.reaches(last, UPLOAD + MOMENT).await;
    assert!(!has_event(&cluster, "a gap").await);

    for (revision, expected) in &states {
        let Exported { pairs, leases, .. } = folder.export(at(At::Revision(*revision))).await;
        assert!(pairs == *expected, "revision {revision}");
        let has_lease =
            |pair: &KeyValue| pair.lease == 0 || leases.iter().any(|lease| lease.id == pair.lease);
        assert!(pairs.iter().all(has_lease), "revision {revision}");
    }
    let mut leases = store.leases().await.unwrap().value;
    leases.sort_unstable();
    assert_eq!(folder.newest().await.leases.iter().map(|lease| lease.id).collect::<Vec<_>>(), leases);

    let (revision, expected) = states.iter().nth(states.len() / 2).unwrap();
    folder.restore(at(At::Revision(*revision)), &cluster).await;
    let plain = |pairs: &[KeyValue]| {
        pairs.iter().map(|kv| (kv.key.clone(), kv.value.clone(), kv.lease)).collect::<Vec<_>>()
    };
    assert_eq!(plain(&everything(&store).await.1), plain(expected));
}
