//! Clusters in which some volumes are short of bytes or inodes. Writes go on while a majority has room.

use std::time::Duration;

use harness::waiting::until;
use setstone_fakes::noise;

use super::Cluster;
use crate::Error;
use crate::client::{Client as _, Compact, Kv, Refusal};
use crate::limits::{DISK_LOOK_INTERVAL, ELECTION_MAX};
use crate::status::Severity;
use crate::world::{advance, apply, story, wait_for};

const SEGMENT: u64 = 256 << 10;
/// Less than the floor, and enough for many small writes.
const LITTLE: u64 = 2 * SEGMENT;
const PLENTY: u64 = 1 << 40;
/// Time in which all members have measured, reported, and missed a silent one twice.
const SETTLED: Duration = DISK_LOOK_INTERVAL.saturating_add(ELECTION_MAX).saturating_mul(3);

/// Returns also the members, beginning with the leader.
async fn start(size: u16) -> (Cluster, Vec<usize>) {
    let cluster = Cluster::with(size, |config| {
        config.internal.has_reserve_file = true;
        (config.tuning.log_segment_bytes, config.tuning.maintenance.disk_reserve_bytes) =
            (SEGMENT, 8 * SEGMENT);
        (config.tuning.log_bytes_before_snapshot, config.tuning.log_entries_kept) = (SEGMENT, 1);
    })
    .await;
    let (leader, size) = (cluster.leader().await, usize::from(size));
    (cluster, (0..size).map(|step| (leader + step) % size).collect())
}

async fn leave(cluster: &Cluster, members: &[usize], free: u64) {
    for member in members {
        cluster.hosts[*member].files.set_free(free);
    }
    advance(SETTLED).await;
}

/// Checks that each of `members` accepts a write, or else that each refuses it because of the alarm.
async fn assert_writes(cluster: &Cluster, members: &[usize], succeed: bool) {
    for member in members {
        let store = cluster.node(*member).client();
        let expected = if succeed { Ok(()) } else { Err(Error::Refused(Refusal::NoSpace)) };
        assert_eq!(Kv::put(&store, "k", "v").await.map(drop), expected, "member {member}");
        assert_eq!(store.alarms().await.unwrap().value.is_empty(), succeed, "member {member}");
    }
}

/// Returns the text of a member's problem about its volume.
fn shortage(cluster: &Cluster, member: usize) -> Option<String> {
    let problem =
        cluster.status(member).problems.into_iter().find(|problem| problem.code == "volume_short")?;
    assert_eq!(problem.severity, Severity::Critical);
    Some(problem.text)
}

async fn write_values(cluster: &Cluster, member: usize, prefix: &str, count: u64) {
    for number in 0..count {
        Kv::put(&cluster.node(member).client(), format!("{prefix}{number}"), noise(number, 50_000))
            .await
            .unwrap();
    }
}

async fn a_majority_decides(size: u16) {
    let (mut cluster, members) = start(size).await;
    let (majority, minority) = members.split_at(members.len() / 2 + 1);
    let (last, up) = (majority[majority.len() - 1], [&majority[..majority.len() - 1], minority].concat());
    leave(&cluster, minority, LITTLE).await;
    assert_writes(&cluster, &members, true).await;
    assert!(shortage(&cluster, minority[0]).unwrap().contains("bytes"));
    assert_eq!(shortage(&cluster, last), None);
    let known =
        |member: usize| cluster.node(member).gate().consensus().unwrap().free_space.short_members().len();
    assert_eq!([known(members[0]), known(last)], [minority.len(); 2]);

    leave(&cluster, &[last], LITTLE).await;
    assert_writes(&cluster, &members, false).await;
    leave(&cluster, &[last], PLENTY).await;
    assert_writes(&cluster, &members, true).await;

    cluster.crash(last).await;
    advance(SETTLED).await;
    assert_writes(&cluster, &up, false).await;
    cluster.start_again(last).await;
    advance(SETTLED).await;
    assert_writes(&cluster, &members, true).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn three_voters_write_while_two_have_room() {
    a_majority_decides(3).await;
}

#[apply(story!)]
async fn five_voters_write_while_three_have_room() {
    a_majority_decides(5).await;
}

#[apply(story!)]
async fn no_write_fails_while_the_leader_runs_out_of_inodes() {
    let (cluster, members) = start(3).await;
    cluster.hosts[members[0]].files.set_free_inodes(0);
    for _ in 0..30 {
        assert_writes(&cluster, &members, true).await;
        advance(DISK_LOOK_INTERVAL / 10).await;
    }
    assert!(shortage(&cluster, members[0]).unwrap().contains("inodes"));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_short_leader_hands_over_to_a_voter_with_room() {
    let (cluster, members) = start(5).await;
    leave(&cluster, &members[1..2], LITTLE).await;
    assert_eq!(cluster.leader().await, members[0]);
    leave(&cluster, &members[..1], LITTLE).await;
    let successor = cluster.leader().await;
    assert!(members[2..].contains(&successor), "member {successor} of {members:?} leads");
    assert_writes(&cluster, &members, true).await;

    // Without a voter that has room, the leadership stays where it is.
    leave(&cluster, &members, LITTLE).await;
    let changes = || cluster.node(successor).metrics().leader_changes.get();
    let before = changes();
    advance(3 * crate::limits::SHORTAGE_PAUSE).await;
    assert_eq!(changes(), before);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_leader_that_stops_hands_over_to_a_voter_with_room() {
    for (short, with_room) in [(1, 2), (2, 1)] {
        let (mut cluster, members) = start(3).await;
        leave(&cluster, &[members[short]], LITTLE).await;
        let before = cluster.node(members[short]).metrics().leader_changes.get();
        cluster.stop(members[0]).await;
        assert_eq!(cluster.leader_among(&members[1..]).await, members[with_room]);
        assert_eq!(cluster.node(members[short]).metrics().leader_changes.get(), before + 1);
        cluster.shutdown().await;
    }
}

#[apply(story!)]
async fn a_member_without_room_to_catch_up_after_its_start_tells_its_clients_why() {
    let (mut cluster, members) = start(3).await;
    let (late, files) = (members[2], cluster.hosts[members[2]].files.clone());
    advance(SETTLED).await;
    cluster.stop(late).await;
    write_values(&cluster, members[0], "v", 100).await;
    files.set_free(1 << 20);
    cluster.launch(late).await;
    wait_for("the problem", || shortage(&cluster, late)).await;
    let refusal = cluster.connection(late).status().await.unwrap_err();
    assert!(refusal.to_string().contains("free bytes"), "{refusal}");
    files.set_free(PLENTY);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn the_leader_refuses_writes_before_it_has_raised_the_alarm() {
    let (cluster, members) = start(3).await;
    cluster.isolate(members[1]);
    advance(SETTLED).await;
    cluster.hosts[members[2]].files.set_free(0);
    let leader = cluster.node(members[0]).gate().consensus().cloned().unwrap();
    wait_for("the report", || leader.free_space.short_members().pop_first()).await;
    let store = cluster.node(members[0]).client();
    assert_eq!(Kv::put(&store, "k", "v").await, Err(Error::Refused(Refusal::NoSpace)));
    assert!(!leader.core.machine().is_full());
    cluster.rejoin(members[1]);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn the_leader_disarms_the_alarm_of_a_short_voter_that_is_gone() {
    let (mut cluster, members) = start(3).await;
    leave(&cluster, &members[1..], LITTLE).await;
    assert_writes(&cluster, &members, false).await;
    cluster.crash(members[2]).await;
    leave(&cluster, &members[1..2], PLENTY).await;
    assert_writes(&cluster, &members[..2], true).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_short_follower_follows_until_it_must_wait_and_returns_with_more_space() {
    let (cluster, members) = start(3).await;
    let short = members[2];
    leave(&cluster, &[short], LITTLE).await;
    write_values(&cluster, short, "forwarded", 2).await;
    write_values(&cluster, members[0], "more", 100).await;
    wait_for("an unready member", || (!cluster.node(short).health().ready).then_some(())).await;
    assert_writes(&cluster, &members[..2], true).await;
    leave(&cluster, &[short], PLENTY).await;
    cluster.serves(short).await;
    assert_eq!(cluster.node(short).client().get_prefix("more").await.unwrap().len(), 100);
    assert_eq!(shortage(&cluster, short), None);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn the_alarm_of_a_voter_that_applies_nothing_ends_when_a_majority_has_room_again() {
    let (mut cluster, members) = start(3).await;
    let stuck = members[2];
    leave(&cluster, &[stuck], LITTLE).await;
    write_values(&cluster, members[0], "more", 100).await;
    wait_for("an unready member", || (!cluster.node(stuck).health().ready).then_some(())).await;
    cluster.crash(members[1]).await;
    advance(SETTLED).await;
    cluster.start_again(members[1]).await;
    advance(SETTLED).await;
    assert_writes(&cluster, &members[..2], true).await;
    leave(&cluster, &[stuck], PLENTY).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_short_voter_that_misses_another_follower_stops_no_write() {
    let (cluster, members) = start(3).await;
    leave(&cluster, &members[2..], LITTLE).await;
    cluster.set_peer_reach(members[2], members[1], crate::world::Reach::Silent);
    advance(SETTLED).await;
    assert_writes(&cluster, &members, true).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn equal_volumes_that_fill_together_recover_by_a_delete_and_a_compaction() {
    let (cluster, members) = start(3).await;
    leave(&cluster, &members, 6 << 20).await;
    let store = cluster.node(members[1]).client();
    for number in 0.. {
        if let Err(error) = Kv::put(&store, format!("v{number}"), noise(number, 50_000)).await {
            assert_eq!(error, Error::Refused(Refusal::NoSpace));
            break;
        }
        advance(DISK_LOOK_INTERVAL / 20).await;
    }
    Kv::delete_prefix(&store, "v").await.unwrap();
    let revision = store.status().await.unwrap().header.revision;
    store.compact(Compact { revision, physical: true }).await.unwrap();
    until("a write", async || Kv::put(&store, "k", "v").await.ok()).await;
    advance(SETTLED).await;
    assert_writes(&cluster, &members, true).await;
    assert!(members.iter().all(|member| shortage(&cluster, *member).is_none()));
    cluster.shutdown().await;
}
