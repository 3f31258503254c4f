//! Volumes that are lost, restored from an older copy, or attached to the wrong pod, under load.

use std::collections::BTreeMap;
use std::time::Duration;

use harness::signal_to;
use harness::waiting::{DEADLINE, until};
use setstone_playground::ApiMode;
use setstone_types::identity::{NodeId, Ordinal};
use tokio::time::Instant;

use super::load::Load;
use super::scaling::members;
use super::world::{World, status_of};

/// Maximum time from the loss of a volume until a new disk votes in its place.
const REPLACED: Duration = Duration::from_secs(20);
/// Time after which marks reveal the loss of earlier writes. The leader writes marks once a second.
pub const MARKED: Duration = Duration::from_millis(2_500);

type Members = BTreeMap<Ordinal, (NodeId, bool)>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_and_rolled_back_volumes_are_replaced_and_nothing_is_lost() {
    let world = World::start(&[]).await;
    let load = Load::of_cluster(world.remote.clone(), "load");
    load.more(200).await;
    for pod in ["a follower", "the leader", "ordinal 0"] {
        for running in [true, false] {
            let ordinal = chosen(&world, pod).await;
            lost(&world, &load, ordinal, running).await;
            println!("that was {pod}, {}", if running { "stopped in order" } else { "killed" });
        }
    }
    // A volume is lost while its pod does not run.
    lost_while_away(&world, &load).await;
    for pod in ["a follower", "the leader"] {
        let ordinal = chosen(&world, pod).await;
        rolled_back(&world, &load, ordinal).await;
    }
    load.stop_and_check(&world).await;
    swapped(&world).await;
    world.stop().await;
}

async fn chosen(world: &World, pod: &str) -> Ordinal {
    match pod {
        "ordinal 0" => 0,
        "the leader" => world.leader().await,
        _ => {
            let leader = world.leader().await;
            (1..3).find(|ordinal| *ordinal != leader).unwrap()
        }
    }
}

/// Waits until a new disk votes in place of this ordinal's, with no other change.
async fn healed(world: &World, ordinal: Ordinal, before: &Members, begin: Instant) {
    let after = until(&format!("another disk votes for pod {ordinal}"), async || {
        let members = members(&world.remote).await?;
        let other = members.get(&ordinal)?.0 != before[&ordinal].0;
        (other && members.len() == 3 && members.values().all(|(_, votes)| *votes)).then_some(members)
    })
    .await;
    let took = begin.elapsed();
    println!("pod {ordinal} has another disk that votes after {took:?}");
    assert!(took < REPLACED, "{took:?}");
    assert!(after[&ordinal].0.incarnation() > before[&ordinal].0.incarnation());
    for (other, member) in before.iter().filter(|(other, _)| **other != ordinal) {
        assert_eq!(&after[other], member, "the others are left alone");
    }
    world.ready().await;
}

/// Deletes a volume before its pod returns, after a clean stop or a kill.
pub async fn lost(world: &World, load: &Load, ordinal: Ordinal, running: bool) {
    let (before, begin) = (members(&world.remote).await.unwrap(), Instant::now());
    if running {
        world.playground.delete_volume(ordinal).await.unwrap();
        world.playground.restart(ordinal).await.unwrap();
    } else {
        torn_out(world, ordinal).await;
    }
    healed(world, ordinal, &before, begin).await;
    load.more(200).await;
}

/// Kills the process of a pod and deletes its volume before it returns.
pub async fn torn_out(world: &World, ordinal: Ordinal) {
    let pid = world.pod(ordinal).pid.unwrap();
    // Delete the pod first, or its container would restart on the old volume.
    signal_to(pid, rustix::process::Signal::STOP);
    world.playground.delete_volume(ordinal).await.unwrap();
    world.playground.restart(ordinal).await.unwrap();
    signal_to(pid, rustix::process::Signal::KILL);
}

/// Removes a pod for a while, without a reason that the members know, together with its volume.
async fn lost_while_away(world: &World, load: &Load) {
    let before = members(&world.remote).await.unwrap();
    world.playground.set_api_server(ApiMode::Down).await.unwrap();
    world.playground.scale(2).await.unwrap();
    world.playground.wait_until(DEADLINE, |status| status.pods.len() == 2).await.unwrap();
    world.playground.delete_volume(2).await.unwrap();
    assert!(!world.file("setstone-2").exists());
    load.more(200).await;
    let begin = Instant::now();
    world.playground.scale(3).await.unwrap();
    world.playground.set_api_server(ApiMode::Up).await.unwrap();
    healed(world, 2, &before, begin).await;
}

/// Restores the volume of a pod from an older copy.
async fn rolled_back(world: &World, load: &Load, ordinal: Ordinal) {
    world.playground.save_volume(ordinal).await.unwrap();
    let saved = Instant::now();
    world.ready().await;
    until("more was written than can go unnoticed", async || {
        load.more(100).await;
        (saved.elapsed() > MARKED).then_some(())
    })
    .await;
    let (before, begin) = (members(&world.remote).await.unwrap(), Instant::now());
    world.playground.rollback_volume(ordinal).await.unwrap();
    healed(world, ordinal, &before, begin).await;
    let log = world.log_of(ordinal);
    let noticed = log.lines().rfind(|line| line.contains("the disk is lost"));
    println!("pod {ordinal}: {}", noticed.expect("it says that its disk was set back"));
    assert!(
        !log.contains("ERROR setstone::membership::startup::start_state: the disk is lost"),
        "it needs no person"
    );
    load.more(200).await;
}

/// Swaps two sound disks. Neither may be changed until both are back in place.
async fn swapped(world: &World) {
    let load = Load::start(world, "before");
    load.more(100).await;
    let history = load.stop().await;
    let (pairs, _) = world.agreed().await;
    let before = members(&world.remote).await.unwrap();
    let begin = Instant::now();
    world.playground.swap_volumes(1, 2).await.unwrap();
    for (ordinal, other) in [(1, 2), (2, 1)] {
        let why = until(&format!("pod {ordinal} refuses the disk"), async || {
            Some(status_of(world, ordinal).await?.start.decided).filter(|text| text.contains("refusing"))
        })
        .await;
        println!("pod {ordinal} after {:?}: {why}", begin.elapsed());
        assert!(why.contains(&format!("belongs to ordinal {other}")), "{why}");
    }
    world.playground.swap_volumes(2, 1).await.unwrap();
    world.ready().await;
    until("all vote as before", async || (members(&world.remote).await? == before).then_some(())).await;
    println!("swapped and back: serving after {:?}", begin.elapsed());
    history.check(world, &pairs).await;
    world.agreed().await;
}
