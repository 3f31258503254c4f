//! What held at the first install no longer does: the size, the ordinals, the namespace, or a client port without TLS.

use std::path::Path;

use harness::certificates::{Authority, Wanted};
use harness::command::succeeds;
use harness::status::MemberStatus;
use harness::waiting::{DEADLINE, until, within};
use setstone::client::Kv;
use setstone_playground::Options;
use setstone_types::identity::Ordinal;

use super::scaling::scale;
use super::world::{World, status_of};
use crate::support::setstone;

/// Waits until the status of a pod meets a condition.
async fn status_with(world: &World, ordinal: Ordinal, holds: impl Fn(&MemberStatus) -> bool) -> MemberStatus {
    until(&format!("pod {ordinal} has the status"), async || {
        world.playground.status().pod(ordinal)?;
        status_of(world, ordinal).await.filter(&holds)
    })
    .await
}

/// Returns a folder with the volumes of three pods that sleep.
async fn volumes(change: impl FnOnce(&mut Options)) -> tempfile::TempDir {
    let (world, folder) = (World::with(&[], change).await, tempfile::tempdir().unwrap());
    world.agreed().await;
    world.stop().await;
    for name in (0..3).map(|ordinal| format!("setstone-{ordinal}")) {
        harness::files::copy(&world.file(&name), &folder.path().join(&name));
    }
    folder
}

/// Gives a playground these volumes, from the ordinal `first` on.
fn attach(volumes: &Path, options: &Options, first: Ordinal) {
    for ordinal in 0..3 {
        let to = options.data.as_ref().unwrap().join(format!("setstone-{}", first + ordinal));
        harness::files::copy(&volumes.join(format!("setstone-{ordinal}")), &to);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bad_rollout_stops_at_its_first_pod_after_a_scale_down() {
    let settings = tempfile::NamedTempFile::new().unwrap();
    let world =
        World::with(&["--config", settings.path().to_str().unwrap()], |options| options.replicas = 4).await;
    scale(&world, 3, 3).await;
    let before = [0, 1].map(|ordinal| world.pod(ordinal).uid);
    // New pods look for their peers at another port.
    std::fs::write(&settings, format!("listen-peer = \"{}\"", harness::ports::free_address())).unwrap();
    world.playground.restart_rolling().await.unwrap();

    // The warning comes later than any readiness would.
    let warning = within(2 * DEADLINE, "the new pod warns", async || {
        assert_eq!([0, 1].map(|ordinal| world.pod(ordinal).uid), before, "the rollout has continued");
        world.log_of(2).lines().find(|line| line.contains("has had no leader")).map(str::to_owned)
    })
    .await;
    assert!(warning.contains("WARN") && warning.contains("members"), "{warning}");
    let stuck = status_with(&world, 2, |status| status.start.hint.is_some()).await;
    assert!(!stuck.ready && stuck.pod_management.unwrap().contains("--cascade=orphan"));
    assert_eq!(world.metric(2, "setstone_needs_operator").await, Some(1.0));
    until("the other pods serve", async || Kv::put(world.member(0), "k", "v").await.ok()).await;
    world.playground.hurry().await;
    world.nobody_panicked();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blank_pods_found_a_cluster_beside_other_claims_only_on_command() {
    let (volumes, backups) = (volumes(|_| {}).await, tempfile::tempdir().unwrap());
    let seed = ["--seed", backups.path().to_str().unwrap(), "--seed-may-be-empty"];
    let world = World::begin(&seed, |options| attach(volumes.path(), options, 3)).await;
    for ordinal in 0..3 {
        let claims = "data-setstone-3, data-setstone-4, data-setstone-5";
        // The command comes once the lowest founder knows all its objections.
        let command = "`kubectl exec setstone-0 -- setstone bootstrap --yes`";
        let names_command = |hint: &str| hint.contains(command);
        let waits =
            status_with(&world, ordinal, |status| status.start.hint.as_deref().is_some_and(names_command))
                .await;
        assert!(!waits.ready && waits.start.decided.contains(claims), "{:?}", waits.start);
        assert_eq!(world.metric(ordinal, "setstone_needs_operator").await, Some(1.0));
    }
    succeeds(setstone(&["bootstrap", "--yes", "--data-dir"]).arg(world.file("setstone-0")));
    world.ready().await;
    world.agreed().await;
    assert!(world.file("setstone-3/identity").exists());
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_lists_only_its_own_pods_and_follows_a_switch_to_tls() {
    let in_namespace = |options: &mut Options, namespace: &str| {
        options.namespace = namespace.into();
        options.environment.push(("SETSTONE_ADVERTISE_CLIENT_URL".into(), "".into()));
    };
    let volumes = volumes(|options| in_namespace(options, "shop")).await;
    let (certificate, key) =
        Authority::new("test").sign(&Wanted { hosts: &["localhost"], ..Wanted::default() });
    let files = [("crt", certificate), ("key", key)].map(|(name, text)| {
        let path = volumes.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    });
    // The third pod does not run, so it publishes nothing. Without a desired size, it stays a member.
    let settings = ["--cert-file", &files[0], "--key-file", &files[1], "--size-from", "fixed"];
    let copy = World::begin(&settings, |options| {
        options.replicas = 2;
        in_namespace(options, "rehearsal");
        attach(volumes.path(), options, 0);
    })
    .await;
    for ordinal in 0..2 {
        status_with(&copy, ordinal, |status| {
            let members = status.members.iter();
            let mut urls =
                members.clone().flat_map(|member| member.peer_urls.iter().chain(&member.client_urls));
            assert!(urls.all(|url| url.contains(".rehearsal.")), "{:?}", status.members);
            members.map(|member| member.client_urls[0].starts_with("https://")).eq([true, true, false])
        })
        .await;
    }
    copy.stop().await;
}
