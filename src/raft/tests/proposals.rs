//! Group commit and its bounds.

use bytes::Bytes;

use tokio::time::Instant;

use super::harness::*;
use crate::error::Error;
use crate::identity::NodeId;
use crate::limits;
use crate::mvcc::alarm::{Alarm, AlarmCommand, AlarmKind, Cause};
use crate::mvcc::command::{Command, DeleteRange, Refusal, Request};
use crate::raft::Consensus;
use crate::raft::codec::{self, Stamp};
use crate::raft::proposals::proposer::{self, BytesWaiting, Pending, ReplyTo};
use crate::raft::space::room::Growth;
use crate::raft::types::{Entry, EntryPayload};
use crate::world::advance;

fn delete(key: &str) -> Request {
    let key = Bytes::copy_from_slice(key.as_bytes());
    Request::anonymous(Command::DeleteRange(DeleteRange { key, ..DeleteRange::default() }))
}

#[apply(story!)]
async fn requests_that_wait_share_entries() {
    let cluster = Cluster::start(1).await;
    let consensus = &cluster.members[0].consensus;
    let before = consensus.reads.position().last_index;
    let writes = (0..1_000).map(|number| consensus.writes.propose(put(&format!("k{number}"), "v")));
    for answer in futures::future::join_all(writes).await {
        answer.unwrap();
    }
    let entries = consensus.reads.position().last_index - before;
    assert!(entries < 100, "1000 requests took {entries} entries");
    assert_eq!(consensus.reads.position().revision, 1_001);
    cluster.stop().await;
}

#[test]
fn bytes_that_wait_are_bounded_and_given_back() {
    let waiting = BytesWaiting::default();
    let first = waiting.enter(limits::PROPOSER_BYTES).unwrap();
    assert_eq!(waiting.enter(1).unwrap_err(), Error::TooManyRequests);
    drop(first);
    // The refused request does not count any more.
    drop(waiting.enter(limits::PROPOSER_BYTES).unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_is_dropped_says_that_the_outcome_is_unknown() {
    let (caller, answer) = tokio::sync::oneshot::channel();
    drop(ReplyTo::caller(caller));
    assert!(answer.await.unwrap().unwrap_err().is_outcome_unknown());
    let (stream, mut answers) = tokio::sync::mpsc::unbounded_channel();
    drop(ReplyTo::follower(3, stream));
    let (number, answer) = answers.recv().await.unwrap();
    assert_eq!(number, 3);
    assert!(answer.unwrap_err().is_outcome_unknown());
}

#[apply(story!)]
#[ignore = "slow"]
async fn the_largest_batches_pass_between_members() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let large = "x".repeat(limits::LOG_SEGMENT_MIN_BYTES + 1);
    let nearly = "y".repeat(limits::BATCH_BYTES - 200);
    // A batch that is nearly full takes one more request of any size, also from a follower.
    for member in [leader, (leader + 1) % 3] {
        let consensus = &cluster.members[member].consensus;
        let writes =
            [&nearly, &large, &nearly, &large, &large].map(|value| consensus.writes.propose(put("k", value)));
        for answer in futures::future::join_all(writes).await {
            answer.unwrap();
        }
    }
    cluster.converge().await;
    let too_large = "z".repeat(limits::LARGEST_ENTRY_BYTES);
    let refused = cluster.members[leader].consensus.writes.propose(put("k", &too_large)).await.unwrap_err();
    assert!(refused.to_string().contains("the limit is"), "{refused}");
    cluster.stop().await;
}

#[apply(story!)]
async fn an_answer_larger_than_a_message_between_members_reaches_a_followers_client() {
    use crate::mvcc::command::{Command, OperationResult, Outcome, Range, Request, Txn, TxnOp};
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let value = "x".repeat(1 << 20);
    for number in 0..12 {
        cluster.members[leader]
            .consensus
            .writes
            .propose(put(&format!("k{number:02}"), &value))
            .await
            .unwrap();
    }
    let all =
        Range { key: Bytes::from_static(b"k"), range_end: Bytes::from_static(b"l"), ..Range::default() };
    let txn = Txn { success: vec![TxnOp::Range(all)], ..Txn::default() };
    let request = Request::anonymous(Command::Txn(txn));
    let (reply, _) = cluster.members[(leader + 1) % 3].consensus.writes.propose(request).await.unwrap();
    let Outcome::Txn(done) = reply.outcome else { panic!("not a transaction") };
    let OperationResult::Range(range) = &done.outcomes[0] else { panic!("not a range") };
    assert_eq!(range.kvs.len(), 12);
    cluster.stop().await;
}

fn alarm(raised: bool) -> AlarmCommand {
    let alarm = Alarm { kind: AlarmKind::NoSpace, member: NodeId(1) };
    AlarmCommand { alarm, cause: Cause::Held, raised }
}

fn deadline() -> Instant {
    Instant::now() + PATIENCE
}

#[tokio::test(start_paused = true)]
async fn alarms_do_not_wait_behind_other_requests() {
    let (proposals, mut queue) = proposer::queue();
    let bytes = BytesWaiting::default();
    let of = |growth| {
        let (caller, _) = tokio::sync::oneshot::channel();
        let held = bytes.enter(1).unwrap();
        Pending { request: Bytes::new(), growth, reply: ReplyTo::caller(caller), held }
    };
    for growth in [Growth::Grows, Growth::Stays, Growth::Alarm, Growth::Grows, Growth::Alarm] {
        proposals.try_send(of(growth)).unwrap();
    }
    let mut order = Vec::new();
    for _ in 0..5 {
        order.push(queue.next().await.unwrap().growth);
    }
    let (alarms, others) = ([Growth::Alarm; 2], [Growth::Grows, Growth::Stays, Growth::Grows]);
    assert_eq!(order, [&alarms[..], &others].concat());
}

/// The end of the log would not do, because the leader adds marks at any time.
fn puts_in_log(consensus: &Consensus) -> usize {
    logged(consensus).iter().filter(|(_, command)| matches!(command, Command::Put(_))).count()
}

#[apply(story!)]
async fn what_waits_to_grow_is_not_proposed_where_there_is_no_room() {
    let cluster = Cluster::with(3, Setup::default().watching_volumes()).await;
    let leader = cluster.leader().await;
    let leads = &cluster.members[leader].consensus;
    let follows = &cluster.members[(leader + 1) % 3].consensus;
    // Skips `Gate::propose`: these writes have already passed the check for free space.
    let write = |at: &Consensus| {
        let at = at.clone();
        async move {
            at.writes.propose_until(put("k", "v"), deadline()).await.and_then(|applied| Ok(applied.reply?))
        }
    };
    write(follows).await.unwrap();
    let full = Error::Refused(Refusal::NoSpace);
    let shorten = async |free| {
        for member in &cluster.members {
            member.files.set_free(free);
        }
        advance(2 * limits::DISK_LOOK_INTERVAL).await;
    };
    shorten(1 << 20).await;
    let before = puts_in_log(leads);
    assert_eq!(write(follows).await.unwrap_err(), full);
    assert_eq!(puts_in_log(leads), before, "nothing reached the log");
    follows.writes.propose_until(delete("k"), deadline()).await.unwrap().reply.unwrap();
    shorten(1 << 30).await;
    write(follows).await.unwrap();
    follows.writes.set_alarm(alarm(true)).await.unwrap();
    let before = puts_in_log(leads);
    for member in [leads, follows] {
        assert_eq!(write(member).await.unwrap_err(), full);
    }
    assert_eq!(puts_in_log(leads), before, "all would refuse it when it is applied");
    follows.writes.set_alarm(alarm(false)).await.unwrap();
    write(follows).await.unwrap();
    cluster.converge().await;
    cluster.stop().await;
}

#[apply(story!)]
async fn what_may_take_more_than_was_free_is_proposed_after_a_look_at_the_volume() {
    let cluster = Cluster::with(1, Setup::default().watching_volumes()).await;
    let Member { consensus, files, .. } = &cluster.members[0];
    files.set_free(2 << 20);
    consensus.free_space.next_plan().await;
    files.set_free(3 << 20);
    let begin = Instant::now();
    consensus.writes.propose_until(put("k", &"v".repeat(500_000)), deadline()).await.unwrap().reply.unwrap();
    assert!(consensus.free_space.plan().watched.unwrap().0 > 2 << 20, "it did not wait for a measurement");
    assert!(begin.elapsed() < limits::DISK_LOOK_INTERVAL_NEAR);
    cluster.stop().await;
}

#[apply(story!)]
async fn a_write_changes_nothing_in_an_entry_of_another_term() {
    let cluster = Cluster::start(1).await;
    let consensus = &cluster.members[0].consensus;
    consensus.writes.propose(put("k", "first")).await.unwrap();
    let log_id = consensus.core.machine().applied().unwrap();
    let stamped =
        |value, term| Stamp::new(1, term).put_on(codec::encode_request(put("k", value)), usize::MAX);
    let requests = [stamped("in time", log_id.leader_id.term), stamped("late", log_id.leader_id.term + 1)];
    let entry = Entry { log_id, payload: EntryPayload::Normal(codec::encode_batch(&requests)) };
    consensus.core.machine().apply_whole(&entry).unwrap();
    assert_eq!(value(&cluster.members[0], "k").await.unwrap(), "in time");
    cluster.stop().await;
}
