//! Members of several versions in one cluster.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tokio::time::Instant;

use super::harness::*;
use crate::config::Tuning;
use crate::error::Error;
use crate::identity::{FLOOR_LEVEL, Level};
use crate::limits;
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::OperationResult;
use crate::mvcc::command::{Command, Outcome, Range, Request, Txn, TxnOp};
use crate::proto::log;
use crate::raft::Consensus;
use crate::raft::proposals::proposer::ReplyTo;

/// The value of an entry that only members of the newest level may receive.
const PLANTED: &[u8] = b"of the newest level";

/// A put that needs the newest level.
fn planted() -> Bytes {
    let put = log::Put { key: "planted".into(), value: PLANTED.into(), ..log::Put::default() };
    let command = Some(log::request::Command::Put(put));
    log::Request { command, level: Level::NEWEST.0, ..log::Request::default() }.encode_to_vec().into()
}

/// Proposes the put at a member, as if a follower had forwarded it.
async fn plant(at: &Member) -> Result<(), Error> {
    let (stream, mut answers) = tokio::sync::mpsc::unbounded_channel();
    at.consensus.writes.enqueue(planted(), ReplyTo::follower(1, stream)).await;
    answers.recv().await.unwrap().1.map(drop)
}

fn holds_planted(member: &Member) -> bool {
    let entries = member.consensus.core.log().read(0..u64::MAX, usize::MAX).unwrap();
    entries.iter().any(|entry| entry.payload.windows(PLANTED.len()).any(|part| part == PLANTED))
}

fn setup(newest_level: Level) -> Setup {
    let tuning = Tuning { level_delay: Duration::ZERO, ..Setup::default().tuning };
    Setup { tuning, newest_level, ..Setup::default() }
}

#[apply(story!)]
async fn an_old_member_never_gets_an_entry_of_a_higher_level() {
    let mut cluster = Cluster::with(3, setup(FLOOR_LEVEL)).await;
    // Upgrades the members one by one. The cluster stays at the floor, which the old members read.
    for member in 0..3 {
        let leader = &cluster.members[cluster.leader().await];
        let refused = plant(leader).await.unwrap_err();
        assert!(matches!(&refused, Error::Invalid(text) if text.contains("level 5")), "{refused}");
        cluster.members[member].restart_with(setup(Level::NEWEST)).await;
        cluster.members[member].consensus.writes.propose(put("k", "v")).await.unwrap();
    }
    for member in &cluster.members {
        wait_for("the level to rise", || (member.consensus.core.level() == Level::NEWEST).then_some(()))
            .await;
    }
    let leader = &cluster.members[cluster.leader().await].consensus;
    assert!(leader.members.admitting(Level::NEWEST).await.is_ok());
    assert!(leader.members.admitting(FLOOR_LEVEL).await.is_err(), "an old one cannot join any more");
    // Takes a follower back to the old version. The leader decides what it receives.
    let leader = cluster.leader().await;
    let old = (leader + 1) % 3;
    cluster.members[old].restart_with(setup(FLOOR_LEVEL)).await;
    let leader = cluster.leader().await;
    assert_ne!(leader, old);
    plant(&cluster.members[leader]).await.unwrap();
    let levels = &cluster.members[leader].consensus.peers.state().levels;
    wait_for("the leader to refuse it", || levels.of(cluster.members[old].id, None, Level::NEWEST)).await;
    assert!(holds_planted(&cluster.members[leader]) && !holds_planted(&cluster.members[old]));
    cluster.members[old].restart_with(setup(Level::NEWEST)).await;
    cluster.converge().await;
    assert!(holds_planted(&cluster.members[old]));
    cluster.stop().await;
}

#[apply(story!)]
async fn a_follower_may_use_a_level_before_its_leader_has_applied_the_rise() {
    let cluster = Cluster::start(3).await;
    let [leader, follower, _] = cluster.roles().await;
    let [leading, following] = [leader, follower].map(|member| &cluster.members[member].consensus);
    cluster.converge().await;
    cluster.stall_log(leader);
    let raise =
        ClusterCommand::RaiseLevel { level: Level::NEWEST, event: leading.core.content_event("raised") };
    let forwarded = async {
        wait_for("the follower's level", || (following.core.level() == Level::NEWEST).then_some(())).await;
        assert_eq!(leading.core.level(), FLOOR_LEVEL);
        let resumed = async {
            crate::world::advance(Duration::from_millis(20)).await;
            cluster.resume_disks();
        };
        tokio::join!(plant(&cluster.members[leader]), resumed).0
    };
    let (raised, planted) =
        tokio::join!(leading.writes.propose(Request::anonymous(Command::Cluster(raise))), forwarded);
    raised.unwrap();
    planted.unwrap();
    cluster.stop().await;
}

/// Waits until the leader gives this reason why the cluster is still at the floor. Takes leadership from members
/// of the old version, which say nothing about the level.
async fn wait_for_reason(cluster: &Cluster, reason: &str) {
    let says = |member: &Member| {
        assert_eq!(member.consensus.core.level(), FLOOR_LEVEL, "before: {reason}");
        member
            .consensus
            .core
            .machine()
            .conditions()
            .level_held_back(member.consensus.core.leader_and_term().1)
            == Some(reason)
    };
    let is_old_leader = |member: &&Member| {
        member.consensus.core.is_leader() && member.consensus.core.newest_level() == FLOOR_LEVEL
    };
    let is_said = || cluster.members.iter().any(says);
    while !is_said() {
        let old_leader = || cluster.members.iter().find(is_old_leader);
        wait_for(reason, || (is_said() || old_leader().is_some()).then_some(())).await;
        if let Some(old) = old_leader() {
            assert!(old.consensus.leadership.hand_over(Instant::now() + PATIENCE, |_| true).await);
        }
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_member_that_is_down_holds_the_level_back_and_can_return_with_the_old_version() {
    let mut cluster = Cluster::with(5, setup(FLOOR_LEVEL)).await;
    for member in &mut cluster.members[..4] {
        member.restart_with(setup(Level::NEWEST)).await;
    }
    wait_for_reason(&cluster, "test-4 reads only level 5").await;
    // The leader knows that this member reads the new level.
    let down = (cluster.leader().await + 1) % 4;
    cluster.members[down].stop().await;
    wait_for_reason(&cluster, &format!("test-{down} does not answer; test-4 reads only level 5")).await;
    cluster.members[4].restart_with(setup(Level::NEWEST)).await;
    wait_for_reason(&cluster, &format!("test-{down} does not answer")).await;
    cluster.members[down].start_with(setup(FLOOR_LEVEL)).await;
    wait_for_reason(&cluster, &format!("test-{down} reads only level 5")).await;
    cluster.members[down].restart_with(setup(Level::NEWEST)).await;
    for member in &cluster.members {
        wait_for("the level to rise", || (member.consensus.core.level() == Level::NEWEST).then_some(()))
            .await;
    }
    cluster.stop().await;
}

/// Whether the last entry has this index and holds marks. Marks follow every other entry, and nothing follows them.
fn ends_with_marks_at(leader: &Consensus, index: u64) -> bool {
    let is_marks = |command: &Command| matches!(command, Command::Cluster(ClusterCommand::Marks(_)));
    leader.core.log().last().is_some_and(|last| last.index == index)
        && logged(leader).iter().any(|(at, command)| *at == index && is_marks(command))
}

#[apply(story!)]
async fn the_level_rises_although_nothing_is_written_after_the_last_upgrade() {
    let mut cluster = Cluster::with(3, setup(FLOOR_LEVEL)).await;
    for member in &mut cluster.members[..2] {
        member.restart_with(setup(Level::NEWEST)).await;
    }
    wait_for_reason(&cluster, "test-2 reads only level 5").await;
    let leader = cluster.members[cluster.leader().await].consensus.clone();
    let last = &mut cluster.members[2];
    wait_for("the last entry", || {
        let applied = last.consensus.core.machine().applied()?.index;
        ends_with_marks_at(&leader, applied).then_some(())
    })
    .await;
    last.stop().await;
    // By then, openraft has nothing left to send to it.
    let is_missed = || leader.members.members_seen().is_none_or(|seen| !seen.answering.contains(&last.id));
    wait_for("the leader to miss it", || is_missed().then_some(())).await;
    last.start_with(setup(Level::NEWEST)).await;
    wait_for("the level to rise", || (last.consensus.core.level() == Level::NEWEST).then_some(())).await;
    cluster.stop().await;
}

/// A transaction that reads the key `k` below this number of nested ones.
fn nested(count: usize) -> Request {
    let read = TxnOp::Range(Range { key: "k".into(), ..Range::default() });
    let inner = (0..count).fold(read, |op, _| TxnOp::Txn(Txn { success: vec![op], ..Txn::default() }));
    Request::anonymous(Command::Txn(Txn { success: vec![inner], ..Txn::default() }))
}

#[apply(story!)]
async fn transactions_are_nested_as_deeply_as_every_member_can_read() {
    let (cluster, most) = (Cluster::start(3).await, limits::TXN_NESTING);
    let leader = cluster.leader().await;
    for member in [leader, (leader + 1) % 3] {
        let consensus = &cluster.members[member].consensus;
        consensus.writes.propose(put("k", "v")).await.unwrap();
        let Outcome::Txn(mut answer) = consensus.writes.propose(nested(most)).await.unwrap().0.outcome else {
            panic!()
        };
        while let [OperationResult::Txn(inner)] = &answer.outcomes[..] {
            answer = inner.clone();
        }
        assert!(matches!(&answer.outcomes[..], [OperationResult::Range(range)] if range.kvs.len() == 1));
        let refused = consensus.writes.propose(nested(most + 1)).await.unwrap_err().to_string();
        assert!(refused.contains(&format!("the limit is {most}")), "{refused}");
    }
    cluster.converge().await;
    cluster.stop().await;
}
