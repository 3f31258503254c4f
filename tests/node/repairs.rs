//! Damage to a page that state and snapshot share: how it is found, and how another member repairs it.

use std::time::Duration;

use harness::waiting::{eventually, soon, until};
use setstone::client::{Client, Compact, Embedded, Kv};
use setstone::proto::content::item::Item as Kind;
use setstone::proto::content::{Change, Head, Item};

use crate::disks::{kept, not_ready};
use crate::members::{Members, connection_to, flip};

/// Returns members that have cut their logs behind a snapshot of 1,000 keys `k…`.
async fn filled(count: u16) -> Members {
    let members = Members::new(count).started().await;
    members.fill(0, "k", 1_000, 4_000).await;
    members.fill(0, "l", 500, 4_000).await;
    for at in 0..usize::from(count) {
        until("the first snapshot", async || {
            (members.node(at).metrics().snapshots_made.get() > 0).then_some(())
        })
        .await;
        members.snapshot(at).await;
    }
    members
}

async fn ids(members: &Members) -> Vec<setstone::identity::NodeId> {
    let listed = until("the members", async || members.store(0).members().await.ok()).await;
    listed.value.iter().map(|member| member.id).collect()
}

async fn has_event(members: &Members, at: usize, words: &str) {
    let is_there = async || {
        members
            .store(at)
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
    let items = futures::stream::iter([Ok(vec![Item { item: Some(Kind::Change(change)) }])]);
    let head = Head { revision: 2, ..Head::default() };
    connection_to(members.node(0)).restore(head, None, items).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_sound_member_heals_two_without_a_leader_and_all_keep_their_votes() {
    let mut members = filled(3).await;
    // Only the two members that get damaged have this write.
    members.stop(2).await;
    until("a write", async || Kv::put(&members.store(0), "last", "acknowledged").await.ok()).await;
    let (before, content) = (ids(&members).await, members.content(1).await);
    members.stop_all().await;
    members.flip(0, "k000020");
    members.flip(1, "k000120");
    members.start_all().await;
    members.all_serve().await;
    for at in 0..3 {
        assert!(members.content(at).await == content, "member {at}");
    }
    assert_eq!(ids(&members).await, before);
    has_event(&members, 2, "the damaged state was replaced by that of").await;
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_sound_member_all_wait_and_delete_nothing() {
    let mut members = filled(3).await;
    let content = members.content(0).await;
    members.stop_all().await;
    let flipped: Vec<_> = (0..3).map(|at| members.flip(at, &format!("k000{at}20"))).collect();
    let snapshots = |members: &Members, at: usize| kept(&members.volumes[at].root.join("snapshots"));
    let before: Vec<_> = (0..3).map(|at| snapshots(&members, at)).collect();
    members.start_all().await;
    for (at, before) in before.iter().enumerate() {
        not_ready(
            members.node(at),
            &["waiting for the state of another member", "wrong checksum", "--salvage"],
        )
        .await;
        assert!(Kv::get(&members.store(at), "k000001").await.is_err());
        assert!(snapshots(&members, at) == *before);
    }
    // The operator puts one file back.
    members.stop(1).await;
    flipped[1].iter().for_each(|(path, offset)| flip(path, *offset));
    members.start(1).await.unwrap();
    members.all_serve().await;
    assert!(members.content(0).await == content && members.content(2).await == content);
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_backup_meets_damage_reports_it_and_stops_for_a_repair() {
    let mut members = filled(3).await;
    let (before, content) = (ids(&members).await, members.content(0).await);
    members.flip(1, "k000500");
    let refusal = members.store(1).snapshot().await.map(drop).unwrap_err().to_string();
    assert!(refusal.contains("store is damaged"), "{refusal}");
    until("the stop", async || members.failure(1)).await;
    assert_eq!(members.metric(1, "setstone_damage_found_total"), 1.0);
    has_event(&members, 0, "the state is damaged").await;
    members.stop(1).await;
    members.start(1).await.unwrap();
    members.all_serve().await;
    assert!(members.content(1).await == content);
    assert_eq!(ids(&members).await, before);
    assert_eq!(members.metric(1, "setstone_state_damaged"), 0.0);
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
    let content = members.content(0).await;
    members.flip(1, "k000500");
    members.flip(2, "k000600");
    meet(members.store(1), members.store(2)).await;
    let mut damaged = vec![1, 2];
    while !damaged.is_empty() {
        let next =
            until("a stop", async || damaged.iter().position(|at| members.failure(*at).is_some())).await;
        let stopped = damaged.remove(next);
        members.stop(stopped).await;
        until("a write", async || Kv::put(&members.store(0), "x", "1").await.ok()).await;
        assert!(damaged.iter().all(|at| members.failure(*at).is_none()), "both have stopped");
        members.start(stopped).await.unwrap();
    }
    members.all_serve().await;
    until("a delete", async || Kv::delete(&members.store(0), "x").await.ok()).await;
    assert!(members.content(1).await == content && members.content(2).await == content);
    members.stop_all().await;
}

/// Each member knows its damage before the compaction, so none can repair another.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_to_overwritten_values_on_every_member_costs_nothing() {
    let mut members = filled(3).await;
    members.fill(0, "k", 300, 20).await;
    let content = members.content(0).await;
    for at in 0..3 {
        members.flip(at, &format!("k000{at}20"));
    }
    for at in 0..3 {
        assert!(members.store(at).snapshot().await.is_err());
        eventually("the report", || members.metric(at, "setstone_state_damaged") == 1.0).await;
    }
    let revision = Kv::put(&members.store(0), "x", "1").await.unwrap();
    members.store(0).compact(Compact { revision, physical: false }).await.unwrap();
    for at in 0..3 {
        until("a sound state", async || (members.metric(at, "setstone_state_damaged") == 0.0).then_some(()))
            .await;
        members.snapshot(at).await;
        assert!(members.failure(at).is_none());
    }
    Kv::delete(&members.store(0), "x").await.unwrap();
    members.stop_all().await;
    members.volumes.iter().for_each(|volume| std::fs::remove_dir_all(volume.root.join("state")).unwrap());
    members.start_all().await;
    members.all_serve().await;
    assert!(members.content(2).await == content, "the new snapshots rebuild the states");
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_heals_the_last_copy() {
    let mut members = filled(1).await;
    members.flip(0, "k000020");
    assert!(members.store(0).snapshot().await.is_err());
    let is_damaged = |members: &Members| members.metric(0, "setstone_state_damaged") == 1.0;
    eventually("the report", || is_damaged(&members)).await;

    restore_one_key(&members).await;
    until("a sound state", async || (!is_damaged(&members) || members.failure(0).is_some()).then_some(()))
        .await;
    assert!(members.failure(0).is_none(), "{:?}", members.failure(0));

    members.snapshot(0).await;
    members.stop_all().await;
    std::fs::remove_dir_all(members.volumes[0].root.join("state")).unwrap();
    members.start_all().await;
    let keys: Vec<_> = members.content(0).await.into_iter().map(|pair| pair.key).collect();
    assert_eq!(keys, ["saved"], "the new snapshot rebuilds the state");
    members.stop_all().await;
}

/// A physical compaction ends only after the replaced content is removed.
async fn removes_the_replaced_content(members: &Members, member: usize) {
    let revision = Kv::put(&members.store(member), "saved", "again").await.unwrap();
    soon(members.store(member).compact(Compact { revision, physical: true })).await.unwrap();
    assert!(members.failure(member).is_none(), "{:?}", members.failure(member));
}

/// The damaged page is the engine's first, and lies behind the empty area of a store that was never restored.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_restore_removes_a_damaged_first_page() {
    let mut members = Members::new(1).started().await;
    restore_one_key(&members).await;
    members.fill(0, "k", 1_000, 4_000).await;
    members.fill(0, "l", 500, 4_000).await;
    members.snapshot(0).await;
    members.flip(0, "k000000");
    restore_one_key(&members).await;

    removes_the_replaced_content(&members, 0).await;
    members.stop_all().await;
}

/// The last page of the replaced content may also hold records of the new one, so it cannot simply be removed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_at_the_end_of_a_replaced_content_costs_one_restart() {
    let mut members = filled(3).await;
    let before = ids(&members).await;
    members.fill(0, "z", 1, 4_000).await;
    members.snapshot(1).await;
    members.flip(1, "z000000");
    restore_one_key(&members).await;
    until("the stop", async || members.failure(1)).await;
    members.stop(1).await;
    members.start(1).await.unwrap();
    members.all_serve().await;

    removes_the_replaced_content(&members, 1).await;
    assert!(members.content(1).await == members.content(0).await);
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
    until("a round", async || (members.metric(0, "setstone_scrub_rounds_total") > 0.0).then_some(())).await;
    assert_eq!(members.metric(0, "setstone_damage_found_total"), 0.0);
    members.flip(0, "k000020");
    next_round().await;
    until("the finding", async || (members.metric(0, "setstone_state_damaged") == 1.0).then_some(())).await;
    has_event(&members, 0, "the state is damaged").await;
    members.fill(0, "m", 10, 100).await;
    assert!(Kv::get(&members.store(0), "k000021").await.unwrap().is_some());
    assert!(members.failure(0).is_none());
    members.stop_all().await;
}

#[tokio::test]
async fn a_state_that_is_ahead_of_its_log_proves_that_the_log_has_lost_writes() {
    let mut members = Members::new(1).started().await;
    members.stop_all().await;
    let segment = crate::disks::segment(&members.volumes[0].root);
    let older = std::fs::read(&segment).unwrap();
    members = members.started().await;
    Kv::put(&members.store(0), "k", "acknowledged").await.unwrap();
    members.stop_all().await;
    std::fs::write(segment, older).unwrap();
    members.start(0).await.unwrap();
    not_ready(members.node(0), &["the disk is lost", "which the log in"]).await;
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_cannot_send_its_snapshot_lets_another_member_do_it() {
    let mut members = filled(3).await;
    let stores = [0, 1, 2].map(|at| members.store(at));
    let leader = until("a leader", async || crate::support::leader_among(&stores).await).await;
    let (new, content) = ((leader + 1) % 3, members.content(leader).await);
    members.stop(new).await;
    std::fs::remove_dir_all(&members.volumes[new].root).unwrap();
    members.flip(leader, "k000500");
    members.start(new).await.unwrap();
    assert!(members.content(new).await == content);
    members.stop_all().await;
}
