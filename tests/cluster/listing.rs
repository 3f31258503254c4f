//! What pods learn from the API server beside the size: where the others are, that there are none, and whether
//! an empty volume is new. And what they do without a service account token.

use std::path::Path;
use std::time::Duration;

use harness::waiting::{DEADLINE, until};
use setstone::client::Client;
use setstone::client::Put;
use setstone_env::Names;
use setstone_env::real_names::Dns;
use setstone_playground::{DnsMode, Status};
use setstone_types::limits::LONE_VOTER_PATIENCE;
use tokio::time::Instant;

use super::founding::one_cluster;
use super::load::Load;
use super::scaling::scale;
use super::volumes::torn_out;
use super::world::{World, status_of};

/// Time for which CoreDNS caches answers in kubeadm's older configuration (see `docs/design/dns.md`).
const KEPT: Duration = Duration::from_secs(30);

fn put(key: &str) -> Put {
    Put { key: key.to_owned().into(), value: "v".into(), ..Put::default() }
}

/// Waits until all pods are others and ready.
async fn replaced(world: &World, before: &Status) {
    let is_new = |status: &Status| {
        let mut pods = status.pods.iter();
        status.is_ready() && pods.all(|pod| before.pod(pod.ordinal).is_none_or(|old| old.uid != pod.uid))
    };
    world.playground.wait_until(DEADLINE, is_new).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_that_all_moved_do_not_wait_for_the_cache_of_dns() {
    let world = World::with(&[], |options| options.dns_cache = KEPT).await;
    let load = Load::of_cluster(world.remote.clone(), "load");
    load.more(200).await;
    let before = world.playground.status();
    // From now on, the name server has the old addresses of all pods.
    let dns = Dns::at(&[before.dns]).unwrap();
    for pod in &before.pods {
        dns.lookup(&pod.fqdn).await;
    }
    let begin = Instant::now();
    world.playground.delete_all().await.unwrap();
    replaced(&world, &before).await;
    load.more(1).await;
    println!("all pods moved: serving after {:?}", begin.elapsed());
    assert!(begin.elapsed() < KEPT / 2, "{:?}", begin.elapsed());
    load.more(200).await;
    load.stop_and_check(&world).await;
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_pod_of_a_set_waits_for_no_others() {
    let world = World::start(&[]).await;
    let load = Load::of_cluster(world.remote.clone(), "load");
    load.more(200).await;
    scale(&world, 1, 1).await;
    load.more(200).await;
    let (before, begin) = (world.playground.status(), Instant::now());
    world.playground.restart(0).await.unwrap();
    replaced(&world, &before).await;
    load.more(1).await;
    println!("the last pod: serving after {:?}", begin.elapsed());
    assert!(begin.elapsed() < LONE_VOTER_PATIENCE / 2, "{:?}", begin.elapsed());
    load.more(200).await;
    scale(&world, 3, 3).await;
    load.stop_and_check(&world).await;
    world.stop().await;
}

async fn hint(world: &World) -> Option<String> {
    status_of(world, 0).await?.start.hint
}

/// A single pod cannot found its cluster yet, and its StatefulSet is changed. It founds one afterwards. But
/// once the set was in use, an empty volume is a lost one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_set_that_was_corrected_founds_its_cluster_but_not_a_second_one() {
    let world = World::begin(&[], |options| options.replicas = 1).await;
    world.playground.set_dns(DnsMode::Silent).await.unwrap();
    // The pod is not ready, so it must be deleted by hand, as in Kubernetes.
    world.playground.restart_rolling().await.unwrap();
    world.playground.restart(0).await.unwrap();
    world.playground.set_dns(DnsMode::Up).await.unwrap();
    world.ready().await;
    until("a write succeeds", async || world.member(0).put(put("kept")).await.ok()).await;

    torn_out(&world, 0).await;
    let says = until("the pod names a command", async || {
        hint(&world).await.filter(|hint| hint.contains("setstone bootstrap"))
    });
    println!("{}", says.await);
    assert!(!world.pod(0).ready);
    world.playground.hurry().await;
    world.nobody_panicked();
}

/// `automountServiceAccountToken: false`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs no service account"]
async fn pods_without_a_token_serve_and_say_what_they_cannot_follow() {
    let token = Path::new("/var/run/secrets/kubernetes.io/serviceaccount/token");
    assert!(!token.exists(), "the pods would find {}", token.display());
    let kubernetes = [("KUBERNETES_SERVICE_HOST", "127.0.0.1"), ("KUBERNETES_SERVICE_PORT", "9")];
    let world = World::with(&[], |options| {
        let variables = kubernetes.iter().chain(&[("SETSTONE_API_SERVER", "")]);
        options.environment.extend(variables.map(|(name, value)| (name.into(), value.into())));
    })
    .await;
    world.remote.put(put("kept")).await.unwrap();
    one_cluster(&world).await;
    for ordinal in 0..3 {
        let log = world.log_of(ordinal);
        assert_eq!(log.matches("no service account token").count(), 1, "{log}");
        let status = status_of(&world, ordinal).await.unwrap();
        assert!(status.ready && status.unreadable_stateful_set.is_some(), "{status:?}");
    }
    world.stop().await;
}
