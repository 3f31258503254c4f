//! From level 4 on, only the members whose stores differ from the majority's stop serving and leading.

use super::corruption_tests::{alarms, applied, deviate, three_written, wait_verdict};
use super::harness::*;
use crate::duties::compare_digests_now;
use crate::error::Error;
use crate::mvcc::State;
use crate::mvcc::alarm::{Alarm, AlarmCommand, AlarmKind, Cause};
use crate::mvcc::auth::Principal;
use crate::mvcc::command::{Command, Outcome, Put, Refusal, Request};
use crate::raft::store::LeaseQuestion;
use crate::raft::types::{Entry, EntryPayload};
use crate::raft::{Gate, codec};

/// Gives each member one more change of the key `k`, with its own value.
fn write_apart(cluster: &Cluster, values: [&str; 3]) {
    for (member, value) in cluster.members.iter().zip(values) {
        let machine = member.consensus.core.machine();
        let payload = EntryPayload::Normal(codec::encode_batch(&[codec::encode_request(put("k", value))]));
        machine.apply_whole(&Entry { log_id: machine.applied().unwrap(), payload }).unwrap();
    }
}

/// Compares the digests until the alarm names a member.
async fn name(cluster: &Cluster, leader: usize, member: usize) -> Alarm {
    let id = cluster.members[member].id;
    wait_verdict(cluster, leader, &format!("{id} differ from the majority")).await;
    let alarm = Alarm { kind: AlarmKind::Corrupt, member: id };
    assert_eq!(alarms(cluster).await, [alarm]);
    alarm
}

/// Starts three members, of which the one `after_leader` places after the leader is in quarantine. Returns both.
async fn with_one_apart(after_leader: usize) -> (Cluster, usize, usize) {
    let (cluster, leader) = three_written().await;
    let odd = (leader + after_leader) % 3;
    write_apart(&cluster, [0, 1, 2].map(|member| if member == odd { "wrong" } else { "right" }));
    name(&cluster, leader, odd).await;
    (cluster, leader, odd)
}

fn gate(member: &Member) -> Gate {
    let gate = Gate::new("closed");
    gate.open(member.consensus.clone());
    gate
}

#[apply(story!)]
async fn only_the_member_that_differs_stops_and_it_keeps_applying() {
    let (cluster, leader, odd) = with_one_apart(1).await;
    let (sound, apart) = (gate(&cluster.members[(leader + 2) % 3]), gate(&cluster.members[odd]));
    sound.write(put("later", "v"), None).await.unwrap();
    assert_eq!(sound.range(get("k")).await.unwrap().result.kvs[0].value, "right");
    let at_once =
        |member: usize| cluster.members[member].consensus.reads.get_cached(&get("k"), false).is_some();
    assert!(at_once(leader) && !at_once(odd), "a read on the caller's thread must respect the quarantine");
    let refusals = [
        apart.write(put("later", "w"), None).await.err(),
        apart.barrier().await.err(),
        apart.range(get("k")).await.err(),
        apart.grant(Principal::member(), 1, 60, None).await.err(),
        apart.lifetime(LeaseQuestion { id: 1, renew: true }).await.err(),
        apart.backup().await.err(),
    ];
    for refusal in refusals {
        assert!(matches!(&refusal, Some(Error::NotServing(why)) if why.contains("differs")), "{refusal:?}");
    }
    applied(&cluster, leader).await;
    assert_eq!(value(&cluster.members[odd], "later").await.unwrap(), "v");
    assert_eq!(value(&cluster.members[odd], "k").await.unwrap(), "wrong", "nothing is replaced");
    assert_eq!([&sound, &apart].map(|gate| Gate::own_alarms(gate).len()), [0, 1]);
    assert!(sound.events().iter().any(|event| event.text.contains("serve no clients")));

    sound.grant(Principal::member(), 7, 1, None).await.unwrap();
    wait_for("the lease to expire", || sound.leases().is_empty().then_some(())).await;
    cluster.stop().await;
}

#[apply(story!)]
async fn a_leader_that_differs_hands_over_and_its_answers_reach_no_client() {
    let (cluster, odd, _) = with_one_apart(0).await;
    let (sound, apart) = (&cluster.members[(odd + 1) % 3].consensus, &cluster.members[odd]);
    let replace = Command::Put(Put { key: "k".into(), prev_kv: true, ..Put::default() });
    let (reply, _) = sound.writes.propose(Request::anonymous(replace)).await.unwrap();
    assert!(matches!(reply.outcome, Outcome::Put(Some(previous)) if previous.value == "right"));
    wait_for("another leader", || sound.core.leader().filter(|leader| *leader != apart.id)).await;
    cluster.stop().await;
}

#[apply(story!)]
async fn a_member_in_quarantine_with_the_longest_log_passes_it_on() {
    let (mut cluster, leader, odd) = with_one_apart(1).await;
    let behind = (leader + 2) % 3;
    cluster.members[behind].stop().await;
    assert_eq!(
        compare_digests_now(&cluster.members[leader].consensus).await,
        "no two members could be compared"
    );
    cluster.members[leader].consensus.writes.propose(put("later", "v")).await.unwrap();
    cluster.members[leader].stop().await;
    cluster.members[behind].restart().await;
    let (behind, apart) = (&cluster.members[behind], &cluster.members[odd]);
    wait_for("the sound member to lead", || (apart.consensus.core.leader() == Some(behind.id)).then_some(()))
        .await;
    behind.consensus.reads.barrier().await.unwrap();
    assert_eq!(value(behind, "later").await.unwrap(), "v");
    cluster.members[leader].restart().await;
    cluster.stop().await;
}

#[apply(story!)]
async fn a_quarantine_outlasts_a_restart_and_returns_after_a_disarm() {
    let (mut cluster, leader, odd) = with_one_apart(1).await;
    let consensus = cluster.members[leader].consensus.clone();
    let alarm = consensus.core.machine().alarms()[0];
    consensus.writes.set_alarm(AlarmCommand { alarm, cause: Cause::Held, raised: false }).await.unwrap();
    applied(&cluster, leader).await;
    assert!(!cluster.members[odd].consensus.core.is_quarantined());
    name(&cluster, leader, odd).await;
    cluster.members[odd].stop().await;
    cluster.members[odd].restart().await;
    assert!(matches!(gate(&cluster.members[odd]).range(get("k")).await, Err(Error::NotServing(_))));
    cluster.stop().await;
}

/// The watchers' hub depends on this: no task runs between the alarm and the pause.
#[apply(story!)]
async fn a_quarantine_is_reported_at_the_start_and_while_its_end_is_applied() {
    let (cluster, leader, odd) = with_one_apart(1).await;
    applied(&cluster, leader).await;
    let (sender, reports) = std::sync::mpsc::channel();
    cluster.members[odd]
        .consensus
        .core
        .machine()
        .bind_closure(move |members, _| sender.send(members.len()).unwrap());
    assert_eq!(reports.try_recv(), Ok(1));
    let consensus = &cluster.members[leader].consensus;
    let disarm =
        AlarmCommand { alarm: consensus.core.machine().alarms()[0], cause: Cause::Held, raised: false };
    consensus.writes.set_alarm(disarm).await.unwrap();
    applied(&cluster, leader).await;
    assert_eq!(reports.try_recv(), Ok(0));
    cluster.stop().await;
}

#[apply(story!)]
async fn all_stop_after_a_second_difference_of_three() {
    let (cluster, leader, _) = with_one_apart(1).await;
    applied(&cluster, leader).await;
    write_apart(&cluster, ["a", "b", "c"]);
    let consensus = &cluster.members[leader].consensus;
    let compared = async {
        while compare_digests_now(consensus).await != "no majority has equal stores" {
            advance(MOMENT).await;
        }
    };
    tokio::time::timeout(PATIENCE, compared).await.unwrap();
    assert_eq!(consensus.writes.propose(put("k", "v")).await.unwrap_err(), Error::Refused(Refusal::Corrupt));
    cluster.stop().await;
}

#[apply(story!)]
async fn all_stop_if_the_member_that_differs_holds_more_changes() {
    let (cluster, leader) = three_written().await;
    let odd = (leader + 1) % 3;
    deviate(&cluster.members[odd]);
    let changes =
        |member: usize| cluster.members[member].consensus.core.machine().with_state(State::digest).changes();
    assert!(changes(odd) > changes(leader));
    name(&cluster, leader, odd).await;
    let refused = cluster.members[leader].consensus.writes.propose(put("k", "v")).await.unwrap_err();
    assert_eq!(refused, Error::Refused(Refusal::Corrupt));
    cluster.stop().await;
}
