//! Outages outside of the members: no permission to read the StatefulSet, no API server, and a minute without
//! DNS, whose answers are cached for half a minute. The cluster continues to serve, and changes nothing
//! because of the outage.

use std::time::Duration;

use harness::waiting::{DEADLINE, until};
use setstone::client::Client;
use setstone::client::Put;
use setstone_playground::{ApiMode, DnsMode, Status};
use tokio::time::Instant;

use super::load::Load;
use super::scaling::{members, settled};
use super::world::{World, status_of};

/// Time for which CoreDNS caches answers, including absent names, when kubeadm has configured it (see
/// `docs/design/dns.md`).
const KEPT: Duration = Duration::from_secs(30);
/// Duration of the DNS outage.
const NAMELESS: Duration = Duration::from_secs(60);
/// Time for the cluster to recover after the outage.
const AFTERWARDS: Duration = Duration::from_secs(5);

/// Waits until a new pod of this ordinal is ready.
async fn another(world: &World, before: &Status, ordinal: u16) {
    let old = before.pod(ordinal).and_then(|pod| pod.uid);
    let moved = |status: &Status| status.is_ready() && status.pod(ordinal).is_some_and(|pod| pod.uid != old);
    world.playground.wait_until(DEADLINE, moved).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_an_answer_about_the_size_nothing_changes() {
    let world = World::start(&[]).await;
    let load = Load::of_cluster(world.remote.clone(), "load");
    load.more(100).await;
    let before = members(&world.remote).await.unwrap();
    for (mode, ordinal) in [(ApiMode::Forbidden, 2), (ApiMode::Silent, 0), (ApiMode::Down, 1)] {
        world.playground.set_api_server(mode).await.unwrap();
        // Both a stop and a start ask for the size.
        let (status, begin) = (world.playground.status(), Instant::now());
        world.playground.restart(ordinal).await.unwrap();
        another(&world, &status, ordinal).await;
        println!("{mode:?}: pod {ordinal} stopped and started in {:?}", begin.elapsed());
        world.ended_well(ordinal, status.pod(ordinal).unwrap().pid.unwrap()).await;
        load.more(50).await;
        assert_eq!(members(&world.remote).await.unwrap(), before, "{mode:?}");
    }
    // One pod more than the last known size: it may join, because it is not known to be unwanted. One pod
    // less: no member is removed.
    world.playground.set_api_server(ApiMode::Forbidden).await.unwrap();
    for ordinal in 0..3 {
        until("a ready pod reports the missing permission", async || {
            let status = status_of(&world, ordinal).await?;
            (status.ready && status.unreadable_stateful_set?.detail.contains("no permission")).then_some(())
        })
        .await;
    }
    world.playground.scale(4).await.unwrap();
    until("pod 3 says what it does", async || Some(status_of(&world, 3).await?.start.decided)).await;
    load.more(100).await;
    world.playground.scale(2).await.unwrap();
    world.playground.wait_until(DEADLINE, |status| status.pods.len() == 2).await.unwrap();
    load.more(100).await;
    let now = members(world.member(0)).await.unwrap();
    assert!(
        before.iter().all(|(ordinal, member)| now.get(ordinal) == Some(member)),
        "{before:?}, now {now:?}"
    );
    // The permission is restored.
    world.playground.set_api_server(ApiMode::Up).await.unwrap();
    settled(&world, 2, 2).await;
    world.playground.scale(3).await.unwrap();
    settled(&world, 3, 3).await;
    let outside = status_of(&world, 0).await.unwrap().data_outside_claim;
    assert_eq!(outside, None, "the playground's claims are folders, on any mount");
    load.stop_and_check(&world).await;
    world.stop().await;
}

/// Installs the set in order behind a caching name server, although each pod was looked up before it existed.
/// Then deletes a pod during a minute without DNS. The remaining members are not affected, and the pod
/// returns soon afterwards.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_minute_without_names_and_answers_that_are_kept() {
    let world = World::begin(&[], |options| {
        options.dns_cache = KEPT;
        // The pods have only DNS.
        options.lists_pods = false;
    })
    .await;
    let begin = Instant::now();
    world.ready().await;
    println!("installed behind a cache of {KEPT:?} in {:?}", begin.elapsed());
    assert!(begin.elapsed() < KEPT, "{:?}", begin.elapsed());
    // A recreated pod has a new address, while its name still resolves to the old one.
    let (status, begin) = (world.playground.status(), Instant::now());
    world.playground.restart(1).await.unwrap();
    another(&world, &status, 1).await;
    println!("deleted: back after {:?}", begin.elapsed());
    assert!(begin.elapsed() < KEPT / 2, "{:?}", begin.elapsed());

    let begin = Instant::now();
    world.playground.set_dns(DnsMode::Silent).await.unwrap();
    let leader = world.leader().await;
    let deleted = (leader + 1) % 3;
    let status = world.playground.status();
    world.playground.restart(deleted).await.unwrap();
    let others = world.without(deleted);
    let mut number = 0;
    while begin.elapsed() < NAMELESS {
        number += 1;
        let put = Put { key: format!("nameless/{number}").into(), value: "v".into(), ..Put::default() };
        others.put(put).await.unwrap();
        if number == 100 {
            // Half-way through, the answers change from missing to wrong.
            world.playground.set_dns(DnsMode::Down).await.unwrap();
        }
        // A light load, so that this minute does not slow down other tests.
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let back = world.pod(deleted).ready;
    world.playground.set_dns(DnsMode::Up).await.unwrap();
    let again = Instant::now();
    another(&world, &status, deleted).await;
    println!(
        "{number} writes without names; the deleted pod was back before: {back}, else after {:?}",
        again.elapsed()
    );
    assert!(again.elapsed() < AFTERWARDS, "{:?}", again.elapsed());
    let (pairs, _) = world.agreed().await;
    assert_eq!(pairs.iter().filter(|pair| pair.key.starts_with(b"nameless/")).count(), number);
    world.stop().await;
}
