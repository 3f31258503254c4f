//! Damage to a page that state and snapshot share: how it is found, and how another member repairs it.

use std::time::Duration;

use harness::waiting::{eventually, soon, until};
use setstone::client::{Client, Compact, Embedded, Kv};
use setstone_proto::content::item::Item as Kind;
use setstone_proto::content::{Change, Head, Item};

use crate::disks::{kept, not_ready};
use crate::members::{connection_to, flip, with_short_logs};
use crate::support::cluster::Members;

/// Returns members that have cut their logs behind a snapshot of 1,000 keys `k…`.
async fn filled(count: u16) -> Members {
    let members = with_short_logs(count).started().await;
    members[0].fill("k", 1_000, 4_000).await;
    members[0].fill("l", 500, 4_000).await;
    for at in 0..usize::from(count) {
        until("the first snapshot", async || {
            (members[at].node().metrics().snapshots_made.get() > 0).then_some(())
        })
        .await;
        members[at].snapshot().await;
    }
    members
}

async fn ids(members: &Members) -> Vec<setstone::internal::identity::NodeId> {
    let listed = until("the members", async || members[0].store().members().await.ok()).await;
    listed.value.iter().map(|member| member.id).collect()
}

async fn has_event(members: &Members, at: usize, words: &str) {
    let is_there = async || {
        members[at]
            .store()
            .events()
            .await
            .ok()?
            .value
            .iter()
            .any(|event| event.text.contains(words))
            .then_some(())
    };
    until(words, is_there).await;
}

/// Replaces the content by the key `saved`.
async fn restore_one_key(members: &Members) {
    let change =
        Change { revision: 2, create_revision: 2, version: 1, key: "saved".into(), ..Change::default() };
    let items = futures::stream::iter([Ok(vec![Item::from(Kind::Change(change))])]);
    let head = Head { revision: 2, ..Head::default() };
    connection_to(members[0].node()).restore(head, None, items).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_sound_member_heals_two_without_a_leader_and_all_keep_their_votes() {
    let mut members = filled(3).await;
    // Only the two members that get damaged have this write.
    members[2].stop().await;
    until("a write", async || Kv::put(&members[0].store(), "last", "acknowledged").await.ok()).await;
    let (before, content) = (ids(&members).await, members[1].content().await);
    members.stop_all().await;
    members[0].flip("k000020");
    members[1].flip("k000120");
    members.start_all().await;
    members.all_serve().await;
    for at in 0..3 {
        assert!(members[at].content().await == content, "member {at}");
    }
    assert_eq!(ids(&members).await, before);
    has_event(&members, 2, "the damaged state was replaced by that of").await;
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_sound_member_all_wait_and_delete_nothing() {
    let mut members = filled(3).await;
    let content = members[0].content().await;
    members.stop_all().await;
    let flipped: Vec<_> = (0..3).map(|at| members[at].flip(&format!("k000{at}20"))).collect();
    let snapshots = |members: &Members, at: usize| kept(&members[at].volume.root.join("snapshots"));
    let before: Vec<_> = (0..3).map(|at| snapshots(&members, at)).collect();
    members.start_all().await;
    for (at, before) in before.iter().enumerate() {
        not_ready(
            members[at].node(),
            &["waiting for the state of another member", "wrong checksum", "--salvage"],
        )
        .await;
        assert!(Kv::get(&members[at].store(), "k000001").await.is_err());
        assert!(snapshots(&members, at) == *before);
    }
    // The operator puts one file back.
    members[1].stop().await;
    flipped[1].iter().for_each(|(path, offset)| flip(path, *offset));
    members[1].start().await;
    members.all_serve().await;
    assert!(members[0].content().await == content && members[2].content().await == content);
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_backup_meets_damage_reports_it_and_stops_for_a_repair() {
    let mut members = filled(3).await;
    let (before, content) = (ids(&members).await, members[0].content().await);
    members[1].flip("k000500");
    let refusal = members[1].store().snapshot().await.map(drop).unwrap_err().to_string();
    assert!(refusal.contains("store is damaged"), "{refusal}");
    until("the stop", async || members[1].failure()).await;
    assert_eq!(members[1].metric("setstone_damage_found_total"), 1.0);
    has_event(&members, 0, "the state is damaged").await;
    members[1].stop().await;
    members[1].start().await;
    members.all_serve().await;
    assert!(members[1].content().await == content);
    assert_eq!(ids(&members).await, before);
    assert_eq!(members[1].metric("setstone_state_damaged"), 0.0);
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_members_whose_backups_meet_damage_take_turns() {
    two_members_take_turns(async |one, two| {
        let (one, two) = tokio::join!(one.snapshot(), two.snapshot());
        assert!(one.is_err() && two.is_err());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_members_whose_hashes_meet_damage_take_turns() {
    two_members_take_turns(async |one, two| {
        let (one, two) = tokio::join!(one.hash(0), two.hash(0));
        assert!(one.is_err() && two.is_err());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_members_whose_compaction_meets_damage_take_turns() {
    two_members_take_turns(async |one, _| {
        let revision = Kv::put(&one, "x", "0").await.unwrap();
        one.compact(Compact { revision, physical: false }).await.unwrap();
    })
    .await;
}

/// Damages two members of three, which `meet` then lets find that at once.
async fn two_members_take_turns(meet: impl AsyncFnOnce(Embedded, Embedded)) {
    let mut members = filled(3).await;
    let content = members[0].content().await;
    members[1].flip("k000500");
    members[2].flip("k000600");
    meet(members[1].store(), members[2].store()).await;
    let mut damaged = vec![1, 2];
    while !damaged.is_empty() {
        let next =
            until("a stop", async || damaged.iter().position(|at| members[*at].failure().is_some())).await;
        let stopped = damaged.remove(next);
        members[stopped].stop().await;
        until("a write", async || Kv::put(&members[0].store(), "x", "1").await.ok()).await;
        assert!(damaged.iter().all(|at| members[*at].failure().is_none()), "both have stopped");
        members[stopped].start().await;
    }
    members.all_serve().await;
    until("a delete", async || Kv::delete(&members[0].store(), "x").await.ok()).await;
    assert!(members[1].content().await == content && members[2].content().await == content);
    members.stop_all().await;
}

/// Each member knows its damage before the compaction, so none can repair another.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_to_overwritten_values_on_every_member_costs_nothing() {
    let mut members = filled(3).await;
    members[0].fill("k", 300, 20).await;
    let content = members[0].content().await;
    for at in 0..3 {
        members[at].flip(&format!("k000{at}20"));
    }
    for at in 0..3 {
        assert!(members[at].store().snapshot().await.is_err());
        eventually("the report", || members[at].metric("setstone_state_damaged") == 1.0).await;
    }
    let revision = Kv::put(&members[0].store(), "x", "1").await.unwrap();
    members[0].store().compact(Compact { revision, physical: false }).await.unwrap();
    for at in 0..3 {
        until("a sound state", async || (members[at].metric("setstone_state_damaged") == 0.0).then_some(()))
            .await;
        members[at].snapshot().await;
        assert!(members[at].failure().is_none());
    }
    Kv::delete(&members[0].store(), "x").await.unwrap();
    members.stop_all().await;
    members.iter().for_each(|member| std::fs::remove_dir_all(member.volume.root.join("state")).unwrap());
    members.start_all().await;
    members.all_serve().await;
    assert!(members[2].content().await == content, "the new snapshots rebuild the states");
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_heals_the_last_copy() {
    let mut members = filled(1).await;
    members[0].flip("k000020");
    assert!(members[0].store().snapshot().await.is_err());
    let is_damaged = |members: &Members| members[0].metric("setstone_state_damaged") == 1.0;
    eventually("the report", || is_damaged(&members)).await;

    restore_one_key(&members).await;
    until("a sound state", async || (!is_damaged(&members) || members[0].failure().is_some()).then_some(()))
        .await;
    assert!(members[0].failure().is_none(), "{:?}", members[0].failure());

    members[0].snapshot().await;
    members.stop_all().await;
    std::fs::remove_dir_all(members[0].volume.root.join("state")).unwrap();
    members.start_all().await;
    let keys: Vec<_> = members[0].content().await.into_iter().map(|pair| pair.key).collect();
    assert_eq!(keys, ["saved"], "the new snapshot rebuilds the state");
    members.stop_all().await;
}

/// A physical compaction ends only after the replaced content is removed.
async fn removes_the_replaced_content(members: &Members, member: usize) {
    let revision = Kv::put(&members[member].store(), "saved", "again").await.unwrap();
    soon(members[member].store().compact(Compact { revision, physical: true })).await.unwrap();
    assert!(members[member].failure().is_none(), "{:?}", members[member].failure());
}

/// The damaged page is the engine's first, and lies behind the empty area of a store that was never restored.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_restore_removes_a_damaged_first_page() {
    let mut members = with_short_logs(1).started().await;
    restore_one_key(&members).await;
    members[0].fill("k", 1_000, 4_000).await;
    members[0].fill("l", 500, 4_000).await;
    members[0].snapshot().await;
    members[0].flip("k000000");
    restore_one_key(&members).await;

    removes_the_replaced_content(&members, 0).await;
    members.stop_all().await;
}

/// The last page of the replaced content may also hold records of the new one, so it cannot simply be removed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_at_the_end_of_a_replaced_content_costs_one_restart() {
    let mut members = filled(3).await;
    let before = ids(&members).await;
    members[0].fill("z", 1, 4_000).await;
    members[1].snapshot().await;
    members[1].flip("z000000");
    restore_one_key(&members).await;
    until("the stop", async || members[1].failure()).await;
    members[1].stop().await;
    members[1].start().await;
    members.all_serve().await;

    removes_the_replaced_content(&members, 1).await;
    assert!(members[1].content().await == members[0].content().await);
    assert_eq!(ids(&members).await, before);
    members.stop_all().await;
}

#[tokio::test]
async fn the_scrub_finds_damage_that_no_client_reads_and_the_last_copy_serves_on() {
    let mut members = filled(1).await;
    let next_round = async || {
        tokio::time::pause();
        tokio::time::advance(Duration::from_hours(1)).await;
        tokio::time::resume();
    };
    next_round().await;
    until("a round", async || (members[0].metric("setstone_scrub_rounds_total") > 0.0).then_some(())).await;
    assert_eq!(members[0].metric("setstone_damage_found_total"), 0.0);
    members[0].flip("k000020");
    next_round().await;
    until("the finding", async || (members[0].metric("setstone_state_damaged") == 1.0).then_some(())).await;
    has_event(&members, 0, "the state is damaged").await;
    members[0].fill("m", 10, 100).await;
    assert!(Kv::get(&members[0].store(), "k000021").await.unwrap().is_some());
    assert!(members[0].failure().is_none());
    members.stop_all().await;
}

#[tokio::test]
async fn a_state_that_is_ahead_of_its_log_proves_that_the_log_has_lost_writes() {
    let mut members = with_short_logs(1).started().await;
    members.stop_all().await;
    let segment = crate::disks::segment(&members[0].volume.root);
    let older = std::fs::read(&segment).unwrap();
    members = members.started().await;
    Kv::put(&members[0].store(), "k", "acknowledged").await.unwrap();
    members.stop_all().await;
    std::fs::write(segment, older).unwrap();
    members[0].start().await;
    not_ready(members[0].node(), &["the disk is lost", "which the log in"]).await;
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_cannot_send_its_snapshot_lets_another_member_do_it() {
    let mut members = filled(3).await;
    let stores = [0, 1, 2].map(|at| members[at].store());
    let leader = until("a leader", async || crate::support::leader_among(&stores).await).await;
    let (new, content) = ((leader + 1) % 3, members[leader].content().await);
    members[new].stop().await;
    std::fs::remove_dir_all(&members[new].volume.root).unwrap();
    members[leader].flip("k000500");
    members[new].start().await;
    assert!(members[new].content().await == content);
    members.stop_all().await;
}
