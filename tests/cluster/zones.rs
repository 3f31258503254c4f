//! The pods learn their zones from the API server, and a spare stands in for a zone that is down.

use harness::command::{command, succeeds};
use harness::waiting::until;
use setstone_types::identity::Ordinal;

use super::load::Load;
use super::scaling::members;
use super::world::{World, ask_admin};
use crate::support::SETSTONE;

/// Waits until pod 0 lists exactly these voters.
pub async fn voters_are(world: &World, expected: [Ordinal; 3]) {
    until(&format!("{expected:?} vote"), async || {
        let members = members(world.member(0)).await?;
        members
            .iter()
            .filter(|(_, (_, votes))| *votes)
            .map(|(ordinal, _)| *ordinal)
            .eq(expected)
            .then_some(())
    })
    .await;
}

async fn exports(world: &World, line: &str) {
    let metrics = async || ask_admin(world.pod(0).address?, "/metrics").await;
    until(line, async || metrics().await?.body.contains(line).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_spare_stands_in_while_a_zone_is_down() {
    let world = World::with(&["--move-vote-after", "3s"], |options| options.replicas = 4).await;
    let run = world.playground.status().run;
    let zone_b = |state| succeeds(command(SETSTONE, &["playground", "zone", state, "b", "--run"]).arg(&run));
    voters_are(&world, [0, 1, 2]).await;
    exports(&world, r#"setstone_member_location{ordinal="3",member_node="node-3",member_zone="a"} 1"#).await;
    exports(&world, r#"setstone_tolerated_failures{kind="zone"} 1"#).await;
    let load = Load::start_at(world.without(1), "load");

    assert!(zone_b("down").contains("zone b is down: setstone-1"));
    voters_are(&world, [0, 2, 3]).await;
    exports(&world, r#"setstone_tolerated_failures{kind="zone"} 0"#).await;
    exports(&world, r#"setstone_quorum_in_one_location{kind="zone",location="a",member=""} 1"#).await;
    load.more(20).await;

    zone_b("up");
    voters_are(&world, [0, 1, 2]).await;
    load.stop_and_check(&world).await;
    world.stop().await;
}
