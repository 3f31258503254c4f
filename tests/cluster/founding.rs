//! First installs: their level, and those that are disturbed: scaled before they are complete, or robbed of a volume half-way. The
//! result is always one cluster, never two.

use std::collections::BTreeSet;
use std::time::Duration;

use harness::command::succeeds;
use harness::waiting::{DEADLINE, LOOK, until};
use setstone::Config;
use setstone::client::Client;
use setstone::client::Put;
use setstone::config::Data;
use setstone::internal::identity::{IdentityFile, Level, Ordinal};
use setstone_env::real_files::RealFiles;
use setstone_playground::{PodManagement, WhenScaled};
use tokio::time::Instant;

use super::load::Load;
use super::scaling::settled;
use super::volumes::torn_out;
use super::world::{World, status_of};
use crate::support::{bytes_of, setstone, started};

/// Checks that every pod that answers belongs to one cluster.
pub async fn one_cluster(world: &World) {
    let mut clusters = BTreeSet::new();
    for ordinal in 0..world.playground.status().replicas {
        let status = until(&format!("pod {ordinal} answers"), async || status_of(world, ordinal).await).await;
        clusters.insert(status.disk.cluster);
    }
    assert_eq!(clusters.len(), 1, "{clusters:?}");
}

/// The delay of the level is the default one, ten minutes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_has_the_newest_level_and_takes_a_restore_through_a_follower() {
    for replicas in [3, 1] {
        let world = World::with(&[], |options| options.replicas = replicas).await;
        world.agreed().await;
        for ordinal in 0..replicas {
            assert_eq!(world.member(ordinal).version().await.unwrap().level, Level::NEWEST);
        }
        let follower = usize::from((world.leader().await + 1) % replicas);
        for arguments in [&["save"][..], &["restore", "--yes"]] {
            let mut command =
                setstone(&["--endpoints", &world.playground.endpoints().pods[follower], "snapshot"]);
            succeeds(command.args(arguments).arg(world.file("backup.db")));
        }
        world.stop().await;
    }
}

#[tokio::test]
async fn an_embedded_member_starts_at_the_newest_level_with_or_without_a_seed() {
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup.db");
    for (name, seed) in [("empty", None), ("seeded", Some(backup.to_str().unwrap().parse().unwrap()))] {
        let directory = folder.path().join(name);
        let config = Config { data: Data::Directory(directory.clone()), seed, ..Config::in_memory(name) };
        let node = started(config).await;
        node.client().put(Put { key: name.into(), ..Put::default() }).await.unwrap();
        let identity = IdentityFile::new(std::sync::Arc::new(RealFiles), &directory);
        identity.load().unwrap();
        assert_eq!(identity.level(), Level::NEWEST, "{name}");
        let bytes = bytes_of(node.client().snapshot().await.unwrap().value).await;
        std::fs::write(&backup, bytes).unwrap();
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn founders_do_not_wait_for_a_blank_pod_that_was_scaled_away() {
    let folder = tempfile::tempdir().unwrap();
    // The missing seed holds the founders back after they have found each other.
    let seed = folder.path().join("backups");
    let world = World::begin(&["--seed", seed.to_str().unwrap(), "--seed-may-be-empty"], |options| {
        (options.replicas, options.management, options.when_scaled) =
            (4, PodManagement::Parallel, WhenScaled::Delete);
        options.environment.push(("SETSTONE_EXPECTED".into(), "3".into()));
    })
    .await;
    until("pod 0 lacks only the seed", async || {
        world.log_of(0).contains("cannot start the cluster from").then_some(())
    })
    .await;
    world.playground.scale(3).await.unwrap();
    world.playground.wait_until(DEADLINE, |status| status.pods.len() == 3).await.unwrap();
    std::fs::create_dir(seed).unwrap();
    settled(&world, 3, 3).await;
    world.playground.stop().await;
}

/// The first of three pods is alone, because the set was scaled down to one meanwhile. It founds no cluster
/// by itself and says why. Once the set is scaled to five, it does.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_install_that_is_scaled_before_it_is_complete() {
    let world = World::begin(&[], |_| {}).await;
    world.playground.scale(1).await.unwrap();
    let why = until("the pod that is alone says what it waits for", async || {
        let status = status_of(&world, 0).await?;
        let alone = world.playground.status().pods.len() == 1;
        Some(status.start.decided).filter(|said| alone && said.contains("setstone-1"))
    })
    .await;
    println!("{why}");
    let alone = world.impatient(0, Duration::from_secs(3));
    alone.put(Put { key: "k".into(), ..Put::default() }).await.unwrap_err();

    world.playground.scale(5).await.unwrap();
    let first = world.member(0);
    until("a write succeeds", async || {
        first.put(Put { key: "k".into(), value: "v".into(), ..Put::default() }).await.ok()
    })
    .await;
    settled(&world, 5, 5).await;
    one_cluster(&world).await;
    world.agreed().await;
    world.playground.hurry().await;
    world.nobody_panicked();
}

/// The second pod has its identity on disk. By now the first, which assigned it, may or may not have founded
/// the cluster.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_first_bootstrap_that_loses_a_volume_half_way() {
    for lost in [0, 1, 2] {
        let world = World::begin(&[], |options| options.management = PodManagement::Parallel).await;
        let load = Load::of_cluster(world.remote.clone(), "load");
        prepared(&world, lost).await;
        let begin = Instant::now();
        torn_out(&world, lost).await;
        world.ready().await;
        let voting = settled(&world, 3, 3).await;
        println!("volume {lost} lost half-way: {:?} after {:?}", voting[&lost].0, begin.elapsed());
        load.more(100).await;
        one_cluster(&world).await;
        load.stop_and_check(&world).await;
        world.playground.hurry().await;
        world.nobody_panicked();
    }
}

/// Waits until the bootstrap has reached a disk. If pod 0, which assigns the identities, is to be lost, this
/// is the disk of pod 1; otherwise it is the disk to be lost.
async fn prepared(world: &World, lost: Ordinal) {
    let identity = world.file(&format!("setstone-{}", lost.max(1))).join("identity");
    let begin = Instant::now();
    // `until` would be too slow: the next steps follow within milliseconds.
    while !identity.exists() {
        assert!(begin.elapsed() < DEADLINE, "no pod was prepared");
        tokio::time::sleep(LOOK / 20).await;
    }
}
