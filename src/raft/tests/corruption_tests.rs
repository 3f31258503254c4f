//! The comparison of stores finds a member whose store differs, and the alarm names it.

use super::harness::*;
use crate::duties::{compare_digests_now, compare_now};
use crate::error::Error;
use crate::identity::NodeId;
use crate::limits;
use crate::mvcc::alarm::{Alarm, AlarmCommand, AlarmKind, Cause};
use crate::mvcc::command::{Command, Compact, Refusal, Request};
use crate::raft::codec;
use crate::raft::types::{Entry, EntryPayload};
use crate::supervisor::Task;

/// Makes the store of a member differ, as if it had applied another entry than the others.
pub(super) fn deviate(member: &Member) {
    let machine = member.consensus.core.machine();
    let log_id = machine.applied().expect("something was applied");
    let request = codec::encode_request(put("k", "something else"));
    machine
        .apply_whole(&Entry { log_id, payload: EntryPayload::Normal(codec::encode_batch(&[request])) })
        .unwrap();
}

async fn written(cluster: &Cluster) -> usize {
    let leader = cluster.leader().await;
    for number in 0..10 {
        let key = format!("k{number}");
        cluster.members[leader].consensus.writes.propose(put(&key, "v")).await.unwrap();
    }
    cluster.converge().await;
    leader
}

/// Waits until all members have the same alarms, and returns them.
pub(super) async fn alarms(cluster: &Cluster) -> Vec<Alarm> {
    wait_for("the alarm", || {
        let alarms = cluster.members[0].consensus.core.machine().alarms();
        let everywhere =
            cluster.members.iter().all(|member| member.consensus.core.machine().alarms() == alarms);
        (everywhere && !alarms.is_empty()).then_some(alarms)
    })
    .await
}

/// Waits until every member has applied the last entry of the member `by`.
pub(super) async fn applied(cluster: &Cluster, by: usize) {
    let at = |member: usize| cluster.members[member].consensus.reads.position().applied_index;
    let all = || (0..cluster.members.len()).all(|member| at(member) == at(by));
    wait_for("the write", || all().then_some(())).await;
}

#[apply(story!)]
async fn equal_stores_raise_no_alarm() {
    let cluster = Cluster::start(3).await;
    written(&cluster).await;
    for member in &cluster.members {
        compare_now(&member.consensus).await;
        assert_eq!(member.consensus.core.machine().alarms(), []);
    }
    cluster.stop().await;
}

#[apply(story!)]
async fn a_follower_that_differs_is_named_by_the_leader_and_everything_is_refused() {
    let cluster = Cluster::start(3).await;
    let leader = written(&cluster).await;
    let other = (leader + 1) % 3;
    deviate(&cluster.members[other]);
    // The store of that member is one revision ahead, so the same revision holds different data.
    cluster.members[leader].consensus.writes.propose(put("k", "v")).await.unwrap();
    applied(&cluster, leader).await;
    compare_now(&cluster.members[leader].consensus).await;
    let named = Alarm { kind: AlarmKind::Corrupt, member: cluster.members[other].id };
    assert_eq!(alarms(&cluster).await, [named]);
    for member in &cluster.members {
        let refused = member.consensus.writes.propose(put("k", "v")).await.unwrap_err();
        assert_eq!(refused, Error::Refused(Refusal::Corrupt));
    }
    cluster.stop().await;
}

#[apply(story!)]
async fn a_member_that_differs_finds_itself() {
    let cluster = Cluster::start(3).await;
    let leader = written(&cluster).await;
    deviate(&cluster.members[leader]);
    let follower = (leader + 1) % 3;
    cluster.members[leader].consensus.writes.propose(put("k", "v")).await.unwrap();
    applied(&cluster, leader).await;
    // The followers do not have the leader's revision yet. So there is nothing to compare, and no alarm.
    compare_now(&cluster.members[leader].consensus).await;
    assert_eq!(cluster.members[leader].consensus.core.machine().alarms(), []);
    // All members have the revision of a follower.
    compare_now(&cluster.members[follower].consensus).await;
    let named = Alarm { kind: AlarmKind::Corrupt, member: cluster.members[leader].id };
    assert_eq!(alarms(&cluster).await, [named]);
    cluster.stop().await;
}

#[apply(story!)]
async fn of_two_that_differ_nobody_is_named() {
    let cluster = Cluster::start(2).await;
    let leader = written(&cluster).await;
    deviate(&cluster.members[1 - leader]);
    compare_now(&cluster.members[leader].consensus).await;
    assert_eq!(
        cluster.members[leader].consensus.core.machine().alarms(),
        [],
        "what only one has is not compared"
    );
    cluster.members[leader].consensus.writes.propose(put("k", "v")).await.unwrap();
    applied(&cluster, leader).await;
    compare_now(&cluster.members[leader].consensus).await;
    let named = Alarm { kind: AlarmKind::Corrupt, member: NodeId(0) };
    assert_eq!(alarms(&cluster).await, [named]);
    cluster.stop().await;
}

/// Starts three members with some writes. Returns the leader too.
pub(super) async fn three_written() -> (Cluster, usize) {
    let cluster = Cluster::start(3).await;
    let leader = written(&cluster).await;
    (cluster, leader)
}

/// Compares the digests until the verdict is `expected`. Members may be at different entries for a moment.
pub(super) async fn wait_verdict(cluster: &Cluster, leader: usize, expected: &str) {
    let compared = async {
        while compare_digests_now(&cluster.members[leader].consensus).await != expected {
            assert_eq!(cluster.members[leader].consensus.core.machine().alarms(), []);
            advance(MOMENT).await;
        }
    };
    tokio::time::timeout(PATIENCE, compared).await.expect(expected);
}

#[apply(story!)]
#[ignore = "slow"]
async fn digests_are_equal_under_load_and_compaction_and_a_silent_member_raises_nothing() {
    let (mut cluster, leader) = three_written().await;
    let consensus = cluster.members[leader].consensus.clone();
    let load = async {
        for number in 0..2 * limits::DIGEST_EVERY_ENTRIES {
            let revision =
                consensus.writes.propose(put(&format!("k{}", number % 7), "v")).await.unwrap().0.revision;
            if number % 50 == 0 {
                let compact = Command::Compact(Compact { revision, physical: false });
                consensus.writes.propose(Request::anonymous(compact)).await.unwrap();
            }
        }
    };
    tokio::select! {
        () = load => {}
        () = async { loop { tokio::join!(compare_digests_now(&consensus), advance(MOMENT)); } } => {}
    }
    assert!(consensus.core.machine().with_state(|state| state.kept_digests().count()) > 0);
    wait_verdict(&cluster, leader, "3 members have equal stores").await;
    cluster.members[(leader + 1) % 3].stop().await;
    wait_verdict(&cluster, leader, "2 members have equal stores").await;
    assert_eq!(consensus.core.machine().alarms(), []);
    cluster.members[(leader + 1) % 3].restart().await;
    wait_verdict(&cluster, leader, "3 members have equal stores").await;
    cluster.stop().await;
}

#[apply(story!)]
async fn a_digest_that_differs_raises_the_alarm_and_replaces_nothing() {
    let (cluster, leader) = three_written().await;
    let (consensus, other) = (&cluster.members[leader].consensus, &cluster.members[(leader + 1) % 3]);
    deviate(other);
    let wrong = other.consensus.core.machine().with_state(crate::mvcc::State::digest);
    // Without a write in between, and without a setting.
    consensus.core.spawn(Task::Digests, crate::duties::digests_periodically(consensus.into()));
    let alarm = Alarm { kind: AlarmKind::Corrupt, member: other.id };
    assert_eq!(alarms(&cluster).await, [alarm]);
    assert_eq!(other.consensus.core.machine().with_state(crate::mvcc::State::digest), wrong);
    consensus.writes.set_alarm(AlarmCommand { alarm, cause: Cause::Held, raised: false }).await.unwrap();
    applied(&cluster, leader).await;
    compare_digests_now(consensus).await;
    assert_eq!(alarms(&cluster).await, [alarm], "the member still differs");
    cluster.stop().await;
}
