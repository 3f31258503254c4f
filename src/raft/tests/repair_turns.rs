//! Damaged members stop for their repairs one after the other.

use super::harness::*;

/// Tries for the turn until the member has it.
async fn gets_turn(member: &Member) {
    let tries = async {
        while !member.consensus.repairer.take_repair_turn(PATIENCE).await {
            advance(MOMENT).await;
        }
    };
    tokio::time::timeout(PATIENCE, tries).await.unwrap();
}

#[apply(story!)]
async fn as_many_members_get_a_turn_as_the_quorum_can_spare() {
    for (size, spared) in [(1, 1), (2, 1), (3, 1), (5, 2)] {
        let cluster = Cluster::start(size).await;
        cluster.converge().await;
        let tries = cluster.members.iter().map(|member| member.consensus.repairer.take_repair_turn(PATIENCE));
        let turns = futures::future::join_all(tries).await;
        let mut count = turns.iter().filter(|has_turn| **has_turn).count();
        // Those that met have given way, and try again.
        for (member, _) in cluster.members.iter().zip(turns).filter(|(_, has_turn)| !has_turn) {
            count += usize::from(member.consensus.repairer.take_repair_turn(PATIENCE).await);
        }
        assert_eq!(count, spared, "of {size}");
        cluster.stop().await;
    }
}

#[apply(story!)]
async fn the_next_turn_begins_when_the_member_is_back() {
    let mut cluster = Cluster::start(3).await;
    cluster.converge().await;
    gets_turn(&cluster.members[2]).await;
    assert!(!cluster.members[1].consensus.repairer.take_repair_turn(PATIENCE).await, "it is about to stop");
    cluster.members[2].stop().await;
    assert!(!cluster.members[1].consensus.repairer.take_repair_turn(PATIENCE).await, "it is away");
    cluster.members[2].restart().await;
    gets_turn(&cluster.members[1]).await;
    cluster.stop().await;
}
