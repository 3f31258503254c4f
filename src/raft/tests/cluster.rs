//! A whole cluster: writes, reads, compaction, idle periods, stops, and messages for another member.

use std::time::Duration;

use setstone_fakes::simulated_files::SimulatedFiles;
use tokio::time::Instant;

use super::harness::*;
use crate::error::Error;
use crate::identity::NodeId;
use crate::limits;
use crate::mvcc::cluster::{ClusterCommand, Mark};
use crate::mvcc::command::{Command, Compact, Request};
use crate::proto::peer;

#[apply(story!)]
async fn every_member_takes_writes_and_reads_what_was_written() {
    let cluster = Cluster::start(3).await;
    for (number, writer) in cluster.members.iter().enumerate() {
        let (reply, _) = writer.consensus.writes.propose(put("k", &number.to_string())).await.unwrap();
        assert_eq!(reply.revision, number as i64 + 2);
        // A client of the writer must find its write there without a quorum.
        assert_eq!(value(writer, "k").await, Some(number.to_string()));
        for reader in &cluster.members {
            reader.consensus.reads.barrier().await.unwrap();
            assert_eq!(value(reader, "k").await, Some(number.to_string()));
        }
    }
    assert_eq!(cluster.converge().await, 4);
    cluster.stop().await;
}

#[apply(story!)]
async fn many_readers_share_a_round() {
    let cluster = Cluster::start(3).await;
    cluster.members[0].consensus.writes.propose(put("k", "v")).await.unwrap();
    let rounds = || -> u64 {
        let of = |member: &Member| member.consensus.reads.read_rounds();
        cluster.members.iter().map(of).sum()
    };
    let before = rounds();
    let readers = (0..2_000).map(|reader| {
        let consensus = cluster.members[reader % 3].consensus.clone();
        async move { consensus.reads.barrier().await }
    });
    for answer in futures::future::join_all(readers).await {
        answer.unwrap();
    }
    let spent = rounds() - before;
    assert!(spent < 200, "2000 readers took {spent} rounds");
    cluster.stop().await;
}

fn compact(revision: i64) -> Request {
    Request::anonymous(Command::Compact(Compact { revision, physical: true }))
}

#[apply(story!)]
#[ignore = "slow"]
async fn physical_compaction_is_answered_when_the_disk_has_forgotten() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    for number in 0..300 {
        cluster.members[leader].consensus.writes.propose(put("k", &number.to_string())).await.unwrap();
    }
    // A running snapshot needs the records that compaction would remove.
    let pin = cluster.members[leader].consensus.core.machine().pin();
    let consensus = cluster.members[leader].consensus.clone();
    let compaction = tokio::spawn(async move { consensus.writes.propose(compact(200)).await });
    wait_for("the compaction to be applied", || {
        (cluster.members[leader].consensus.reads.position().compacted == 200).then_some(())
    })
    .await;
    advance(Duration::from_millis(400)).await;
    assert!(!compaction.is_finished(), "answered although a snapshot holds on to the past");
    drop(pin);
    compaction.await.unwrap().unwrap();
    let done = |member: usize| {
        cluster.members[member].consensus.core.machine().with_state(crate::mvcc::State::physically_compacted)
    };
    assert!(done(leader) >= 200);
    let follower = (leader + 1) % 3;
    cluster.members[follower].consensus.writes.propose(compact(250)).await.unwrap();
    assert!(done(follower) >= 250);
    cluster.stop().await;
}

#[apply(story!)]
async fn physical_compaction_may_take_longer_than_other_requests() {
    let cluster = Cluster::start(1).await;
    cluster.leader().await;
    let consensus = cluster.members[0].consensus.clone();
    for number in 0..10 {
        consensus.writes.propose(put("k", &number.to_string())).await.unwrap();
    }
    let pin = consensus.core.machine().pin();
    let proposing = consensus.clone();
    let mut compaction = tokio::spawn(async move { proposing.writes.propose(compact(5)).await });
    wait_for("the compaction to be applied", || (consensus.reads.position().compacted == 5).then_some(()))
        .await;
    let ended = tokio::time::timeout(2 * crate::limits::REQUEST_TIMEOUT, &mut compaction).await;
    assert!(ended.is_err(), "the records are still there: {ended:?}");
    drop(pin);
    compaction.await.unwrap().unwrap();
    cluster.stop().await;
}

#[apply(story!)]
async fn an_idle_cluster_writes_nothing_after_its_marks() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let consensus = &cluster.members[leader].consensus;
    consensus.writes.propose(put("k", "v")).await.unwrap();
    let marks = wait_for("marks of all members", || {
        let marks = consensus.members.marks();
        (marks.len() == 3).then_some(marks)
    })
    .await;
    for (id, mark) in marks {
        assert_eq!((mark.boot, mark.vote_node), (1, consensus.core.mine().node.0), "{id}");
        assert!(mark.log_index > 0 && mark.log_index <= consensus.reads.position().last_index);
    }
    // Before the next marks are written, the leader knows more than the log.
    consensus.writes.propose(put("k", "w")).await.unwrap();
    wait_for("the leader to know that all disks have its last entry", || {
        let last = consensus.reads.position().last_index;
        let known = consensus.members.known_marks();
        known.values().all(|mark| mark.log_index == last).then_some(())
    })
    .await;
    let follower = &cluster.members[(leader + 1) % 3].consensus;
    assert_eq!(follower.members.known_marks().len(), 3);
    // A late answer of a follower may cause one more entry with marks, and then the log stays as it is.
    advance(Duration::from_secs(3)).await;
    let last = consensus.reads.position().last_index;
    advance(Duration::from_secs(20)).await;
    assert_eq!(consensus.reads.position().last_index, last, "an idle cluster goes on writing");
    cluster.stop().await;
}

#[apply(story!)]
async fn leadership_is_handed_over_and_nothing_is_lost() {
    let cluster = Cluster::start(3).await;
    for number in 0..20 {
        cluster.members[number % 3].consensus.writes.propose(put("k", &number.to_string())).await.unwrap();
    }
    let leader = cluster.leader().await;
    let started = Instant::now();
    assert!(
        cluster.members[leader]
            .consensus
            .leadership
            .hand_over(started + limits::HANDOVER_TIMEOUT, |_| true)
            .await
    );
    assert_took(started, Duration::ZERO..=MOMENT);
    let next = cluster.leader().await;
    assert_ne!(next, leader);
    let (reply, _) = cluster.members[leader].consensus.writes.propose(put("k", "after")).await.unwrap();
    assert_eq!(reply.revision, 22);
    cluster.stop().await;
}

#[apply(story!)]
async fn a_new_leader_hands_over_to_one_that_has_not_answered_it_yet() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (next, late) = ((leader + 1) % 3, (leader + 2) % 3);
    let deadline = || Instant::now() + limits::HANDOVER_TIMEOUT;
    let member = |number: usize| (cluster.members[number].consensus.clone(), cluster.members[number].id);
    let ((next, next_id), (late_one, late_id)) = (member(next), member(late));
    cluster.isolate(late);
    assert!(cluster.members[leader].consensus.leadership.hand_over(deadline(), |to| to == next_id).await);
    wait_for("the next to lead", || next.core.is_leader().then_some(())).await;
    let mut moved = std::pin::pin!(next.leadership.hand_over(deadline(), |to| to == late_id));
    assert!(futures::poll!(&mut moved).is_pending(), "given up before it could answer");
    cluster.rejoin(late);
    assert!(moved.await);
    wait_for("the late one to lead", || late_one.core.is_leader().then_some(())).await;
    cluster.stop().await;
}

#[apply(story!)]
async fn requests_under_way_at_a_leader_that_hands_over_are_answered() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = cluster.members[(leader + 1) % 3].consensus.clone();
    let writers: Vec<_> = (0..200)
        .map(|number| {
            let follower = follower.clone();
            tokio::spawn(async move { follower.writes.propose(put(&format!("k{number}"), "v")).await })
        })
        .collect();
    cluster.members[leader]
        .consensus
        .leadership
        .hand_over(Instant::now() + limits::HANDOVER_TIMEOUT, |_| true)
        .await;
    let mut done = 0;
    for writer in writers {
        match writer.await.unwrap() {
            Ok(_) => done += 1,
            Err(Error::OutcomeUnknown(_)) => {}
            Err(error) => panic!("{error}"),
        }
    }
    assert!(done >= 190, "only {done} of 200 were answered");
    cluster.stop().await;
}

#[apply(story!)]
async fn shutdown_answers_what_waits_and_leaves_nothing() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    // Without a quorum nothing is committed, so the proposals wait.
    cluster.isolate(leader);
    let consensus = cluster.members[leader].consensus.clone();
    let waiting: Vec<_> = (0..50)
        .map(|number| {
            let consensus = consensus.clone();
            tokio::spawn(async move {
                (
                    consensus.writes.propose(put(&number.to_string(), "v")).await,
                    consensus.reads.barrier().await,
                )
            })
        })
        .collect();
    advance(Duration::from_millis(100)).await;
    let started = Instant::now();
    cluster.members[leader].stop().await;
    for answers in waiting {
        let (write, read) = answers.await.unwrap();
        assert!(write.is_err() && read.is_err(), "{write:?} {read:?}");
    }
    assert_took(started, Duration::ZERO..=MOMENT);
    assert!(cluster.members[leader].lacks_tasks());
    assert_eq!(consensus.writes.propose(put("late", "v")).await.unwrap_err(), Error::Stopped);
    // The port of the stopped member is free.
    cluster.hosts[leader].listen(DATA).unwrap();
    cluster.members.remove(leader);
    cluster.stop().await;
}

#[apply(story!)]
async fn requests_that_wait_for_a_leader_are_answered_at_shutdown() {
    let mut cluster = Cluster::start(3).await;
    let alone = (cluster.leader().await + 1) % 3;
    cluster.isolate(alone);
    // With an empty disk, the member has never known a leader.
    cluster.members[alone].stop().await;
    cluster.members[alone].files.replace(&SimulatedFiles::new(99));
    cluster.members[alone].restart().await;
    let consensus = cluster.members[alone].consensus.clone();
    assert_eq!(consensus.core.leader(), None);
    let mut read = std::pin::pin!(consensus.reads.barrier());
    let mut write = std::pin::pin!(consensus.writes.propose(put("k", "v")));
    assert!(futures::poll!(&mut read).is_pending() && futures::poll!(&mut write).is_pending());
    let started = Instant::now();
    cluster.members[alone].stop().await;
    for answer in [read.await.map(drop), write.await.map(drop)] {
        assert!(matches!(answer, Err(Error::Stopped | Error::Storage(_))), "{answer:?}");
    }
    assert_took(started, Duration::ZERO..=MOMENT);
    cluster.members.remove(alone);
    cluster.stop().await;
}

#[apply(story!)]
async fn messages_for_others_and_impossible_ones_change_nothing() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let target = &cluster.members[(leader + 1) % 3];
    let (from, to) = (cluster.members[leader].id, target.id);
    let term = cluster.members[leader].consensus.reads.position().term;
    wait_for("it knows the leader's term", || (target.consensus.reads.position().term == term).then_some(()))
        .await;
    let mut client = target.client();
    let good = peer::Envelope { cluster_id: CLUSTER.0, to: to.0, from: from.0, boot: 1, boot_random: 1 };
    let vote = |term, committed| Some(peer::Vote { term, node_id: from.0, committed });
    let append = |envelope, vote, entries| peer::AppendRequest {
        envelope,
        vote,
        prev: None,
        leader_commit: None,
        entries,
        ..peer::AppendRequest::default()
    };
    let higher = vote(term + 10, true);
    // The refusal of a message for another member names the member that refuses, because the sender's address
    // is wrong.
    for (wrong, by) in [
        (peer::Envelope { cluster_id: 8, ..good }, Some(to)),
        (peer::Envelope { to: from.0, ..good }, Some(to)),
        (peer::Envelope { boot: 0, ..good }, None),
        (peer::Envelope { boot_random: 2, ..good }, None),
    ] {
        let refused = client.heartbeat(append(Some(wrong), higher, vec![])).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::FailedPrecondition, "{wrong:?}: {refused}");
        assert_eq!(crate::raft::messages::wire::refused_by(&refused), by, "{wrong:?}");
    }
    let entry = |term, index| peer::Entry {
        id: Some(peer::LogId { term, index }),
        // The payload of a blank entry.
        payload: vec![10, 0].into(),
    };
    for (vote, entries) in [
        (vote(term + 10, false), vec![]),
        (Some(peer::Vote { term: term + 10, node_id: to.0, committed: true }), vec![]),
        (higher, vec![entry(1, 7)]),
        (higher, vec![entry(2, 0), entry(1, 1)]),
        (higher, vec![entry(term + 11, 0)]),
        (None, vec![]),
    ] {
        let refused = client.heartbeat(append(Some(good), vote, entries)).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::InvalidArgument, "{vote:?}: {refused}");
    }
    let entries = vec![peer::Entry::default(); crate::limits::LIST_ELEMENTS + 1];
    let refused = client.heartbeat(append(None, None, entries)).await.unwrap_err();
    assert!(refused.message().contains("too many elements"), "{refused}");
    let election =
        peer::VoteRequest { envelope: Some(good), vote: higher, leader_transfer: true, ..Default::default() };
    assert_eq!(client.vote(election).await.unwrap_err().code(), tonic::Code::InvalidArgument);
    assert_eq!(target.consensus.reads.position().term, term);
    target.consensus.writes.propose(put("k", "v")).await.unwrap();
    cluster.stop().await;
}

#[apply(story!)]
async fn a_request_that_cannot_be_applied_does_not_reach_the_log() {
    let cluster = Cluster::start(3).await;
    let leader = &cluster.members[cluster.leader().await].consensus;
    // Malformed, empty, and a command of a newer version.
    for unknown in [&[0xff_u8, 1, 2][..], &[], &[0xf2, 0x01, 0x00]] {
        let (stream, mut answers) = tokio::sync::mpsc::unbounded_channel();
        let reply = crate::raft::proposals::proposer::ReplyTo::follower(5, stream);
        leader.writes.enqueue(bytes::Bytes::copy_from_slice(unknown), reply).await;
        let (number, answer) = answers.recv().await.unwrap();
        assert_eq!(number, 5);
        assert!(matches!(answer, Err(Error::Invalid(_))), "{answer:?}");
    }
    leader.writes.propose(put("k", "v")).await.unwrap();
    cluster.converge().await;
    cluster.stop().await;
}

#[apply(story!)]
async fn a_forwarded_request_is_counted_before_it_is_decoded() {
    use crate::proto::log;

    let cluster = Cluster::start(1).await;
    let success = vec![log::Op::default(); 2 * crate::limits::LIST_ELEMENTS];
    let command = Some(log::request::Command::Txn(log::Txn { success, ..Default::default() }));
    let request = prost::Message::encode_to_vec(&log::Request { command, ..Default::default() });
    let (stream, mut answers) = tokio::sync::mpsc::unbounded_channel();
    let reply = crate::raft::proposals::proposer::ReplyTo::follower(5, stream);
    cluster.members[0].consensus.writes.enqueue(request.into(), reply).await;
    let refused = answers.recv().await.unwrap().1.unwrap_err();
    assert!(refused.to_string().contains("too many elements"), "{refused}");
    cluster.stop().await;
}

/// The leader's plan completes a joint change that looks abandoned, and keeps the removed voters as learners.
#[apply(story!)]
async fn a_joint_change_looks_abandoned_only_when_its_caller_has_gone() {
    let cluster = Cluster::start(3).await;
    let at = cluster.leader().await;
    let leader = &cluster.members[at].consensus;
    let seen =
        wait_for("a committed membership", || leader.members.members_seen().filter(|seen| seen.committed))
            .await;
    let voters = [at, (at + 1) % 3].map(|member| cluster.members[member].id).into();
    // The future is polled once, so it proposes the first step and never the second.
    let mut change = Box::pin(leader.members.demote_others(voters, &seen));
    assert!(futures::poll!(&mut change).is_pending());
    let is_joint = || leader.core.machine().applied_membership().membership().get_joint_config().len() == 2;
    wait_for("the first step to be applied", || is_joint().then_some(())).await;
    leader.writes.propose(put("k", "v")).await.unwrap();
    assert!(!wait_for("the leader's view", || leader.members.members_seen()).await.committed);
    drop(change);
    let seen = wait_for("the leader's view", || leader.members.members_seen()).await;
    assert!(seen.committed && seen.configs.len() == 2, "{seen:?}");
    cluster.stop().await;
}

#[apply(story!)]
async fn marks_that_a_restarted_member_has_not_applied_remain_evidence() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.converge().await;
    // Empty stores converge before the first commit. A leader that is isolated so early appends no proposal.
    let has_marks = || (!cluster.members[leader].consensus.members.marks().is_empty()).then_some(());
    wait_for("the leader's own marks", has_marks).await;
    cluster.isolate(leader);
    // The entry reaches the log of the leader alone, and is never committed.
    let (id, mark) = (NodeId::new(9, 1), Mark { boot: 1, log_index: 7, ..Mark::default() });
    let consensus = cluster.members[leader].consensus.clone();
    let request = Request::anonymous(Command::Cluster(ClusterCommand::Marks(vec![(id, mark)])));
    let proposing = tokio::spawn(async move { consensus.writes.propose(request).await });
    let member = &mut cluster.members[leader];
    wait_for("the entry", || member.consensus.members.known_marks().contains_key(&id).then_some(())).await;
    member.stop().await;
    proposing.await.unwrap().unwrap_err();
    let opened = open_disk(&env(member.files.copy())).unwrap();
    member.restart().await;
    assert_eq!(member.consensus.members.known_marks_and(&opened.recovered.marks).get(&id), Some(&mark));
    cluster.stop().await;
}

/// A vote names no boot. A mark with the new vote and an older boot would make a sound disk look rolled back.
#[apply(story!)]
async fn a_new_leader_marks_a_restarted_voter_only_after_it_has_acknowledged_an_entry() {
    let mut cluster = Cluster::start(3).await;
    let [old, new, voter] = cluster.roles().await;
    cluster.links_to(voter, &[DATA], |link| link.reach = Reach::Refused);
    cluster.members[voter].restart_with(Setup::default()).await;
    let (successor, id) = (cluster.members[new].id, cluster.members[voter].id);
    assert!(
        cluster.members[old]
            .consensus
            .leadership
            .hand_over(Instant::now() + PATIENCE, |to| to == successor)
            .await
    );
    let leader = &cluster.members[new].consensus;
    leader.writes.propose(put("k", "v")).await.unwrap();
    advance(limits::HEARTBEAT + MOMENT).await;
    let term = leader.reads.position().term;
    let mark = || leader.members.known_marks().get(&id).copied().filter(|mark| mark.vote_term == term);
    assert_eq!(mark(), None);
    cluster.links_to(voter, &[DATA], |link| link.reach = Reach::Open);
    assert_eq!(wait_for("a mark of this term", mark).await.boot, 2);
    cluster.stop().await;
}
