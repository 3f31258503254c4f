//! The only voter reads without a read index, and stops that before another member can answer a write.

use std::collections::BTreeSet;

use super::harness::*;
use crate::raft::Consensus;
use crate::raft::types;
use crate::world::{World, dice};

/// Returns the value that a linearizable read of `k` has at once.
fn at_once(consensus: &Consensus) -> Option<String> {
    let found = consensus.reads.get_cached(&get("k"), true)?;
    Some(String::from_utf8(found.kvs[0].value.to_vec()).unwrap())
}

/// Starts three members, of which the first has founded a cluster with the key `k`, and has the others as `learners`.
async fn alone(learners: bool) -> (Cluster, Consensus) {
    let cluster = Cluster::on_disks(World::new(3, &dice()), |_| Setup::default()).await;
    let leader = cluster.members[0].consensus.clone();
    let mut all = types::nodes(nodes(&cluster));
    let others = all.split_off(&cluster.members[1].id);
    leader.core.raft().initialize(all).await.unwrap();
    leader.writes.propose(put("k", "old")).await.unwrap();
    for (id, node) in others.into_iter().filter(|_| learners) {
        leader.core.raft().add_learner(id, node, true).await.unwrap();
    }
    advance(MOMENT).await;
    assert_eq!(at_once(&leader).as_deref(), Some("old"));
    (cluster, leader)
}

#[apply(story!)]
async fn a_write_in_flight_holds_up_reads_only_if_a_learner_could_answer_it() {
    for (learners, during) in [(false, Some("old")), (true, None)] {
        let (cluster, leader) = alone(learners).await;
        cluster.stall_log(0);
        let look = async {
            advance(MOMENT).await;
            assert_eq!(at_once(&leader).as_deref(), during);
            cluster.resume_disks();
        };
        tokio::join!(leader.writes.propose(put("k", "new")), look).0.unwrap();
        advance(MOMENT).await;
        assert_eq!(at_once(&leader).as_deref(), Some("new"));
        cluster.stop().await;
        assert_eq!(at_once(&leader), None, "it has stopped");
    }
}

#[apply(story!)]
async fn a_former_sole_voter_does_not_answer_beside_its_successor() {
    let (cluster, old) = alone(true).await;
    let voters: BTreeSet<_> = cluster.members.iter().map(|member| member.id).collect();
    cluster.partition(0);
    let look = async {
        advance(MOMENT).await;
        assert_eq!(at_once(&old), None, "the change is open");
        cluster.rejoin(0);
    };
    tokio::join!(old.core.raft().change_membership(voters, true), look).0.unwrap();
    advance(MOMENT).await;
    cluster.partition(0);
    let new = cluster.leader_among(&[1, 2]).await;
    cluster.members[new].consensus.writes.propose(put("k", "new")).await.unwrap();
    assert_eq!(at_once(&old), None);
    assert_eq!(
        old.reads.get_cached(&get("k"), false).unwrap().kvs[0].value,
        "old",
        "a serializable read may be old"
    );
    cluster.stop().await;
}
