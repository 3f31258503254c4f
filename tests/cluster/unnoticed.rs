//! etcd's Go client sees no error in planned operations, through the Service or with all endpoints.
//!
//! `SETSTONE_BIN` may name another program for the pods. `tests/sessions/unnoticed.rs` covers `setstone etcd`.

use harness::bystander::{self, Bystander, Calls, PATIENCE};
use harness::command::{command, run_async, said};
use harness::waiting::Looks;
use setstone_playground::Status;

use super::world::{World, status_of};
use crate::support::{SETSTONE, measured_binary};

const ROOT: &str = "root:secret";

/// Runs an operator's commands, which must succeed.
async fn operate(world: &World, script: &str) {
    let mut shell = command("sh", &["-euc", &format!(r#"setstone() {{ "$0" "$@"; }}; {script}"#), SETSTONE]);
    shell.current_dir(world.file("")).env("SETSTONE_ENDPOINTS", world.playground.endpoints().pods.join(","));
    shell.env("SETSTONE_USER", ROOT).env("SETSTONE_TIMEOUT", "1m");
    let output = run_async(shell).await;
    assert!(output.status.success(), "{script}: {}", said(&output));
}

/// Waits until this number of pods are ready and vote.
async fn settled(world: &World, size: usize) {
    world.playground.wait_until(PATIENCE, |now| now.is_ready() && now.pods.len() == size).await.unwrap();
    let mut looks = Looks::within(PATIENCE);
    while !status_of(world, 0).await.is_some_and(|status| {
        status.members.len() == size && status.members.iter().all(|member| !member.learner)
    }) {
        looks.next(format!("{size} members vote")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs bystander"]
async fn a_client_without_retries_notices_no_planned_operation() {
    let password = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&password, "secret").unwrap();
    let settings = ["--root-password-file", password.path().to_str().unwrap(), "--bcrypt-cost", "4"];
    let world = World::with(&settings, |options| options.binary = measured_binary().into()).await;
    settled(&world, 3).await;
    let playground = &world.playground;
    let service = format!("service={}", playground.status().service);
    let all = format!("all={}", playground.endpoints().pods.join(","));
    let mut client = Bystander::start(&mut bystander::go(&["-user", ROOT, &service, &all])).await;

    client.notices_nothing("a rollout", async || world.roll(PATIENCE).await.unwrap()).await;
    for (what, script) in [
        ("hand-overs", "for pod in 0 1 2 0 1 2; do setstone members lead setstone-$pod; done"),
        // The watchers have long passed this revision.
        (
            "upkeep",
            "test -e saved || setstone compact 2; setstone defrag; \
             setstone snapshot save saved --endpoints ${SETSTONE_ENDPOINTS%%,*}",
        ),
        (
            "changes of another user",
            "setstone role add other; echo word | setstone user add other; setstone user grant-role other other; \
             setstone user delete other; setstone role delete other",
        ),
    ] {
        client.notices_nothing(what, async || operate(&world, script).await).await;
    }
    let scale = async || {
        playground.scale(5).await.unwrap();
        settled(&world, 5).await;
        operate(&world, "setstone members lead setstone-4").await;
        playground.scale(3).await.unwrap();
        settled(&world, 3).await;
    };
    client.notices_nothing("scaling to five, and back without the leader", scale).await;
    let replace = async || {
        let old = world.pod(1).uid;
        playground.delete_volume(1).await.unwrap();
        playground.restart(1).await.unwrap();
        let is_back = |now: &Status| now.pod(1).is_some_and(|pod| pod.ready && pod.uid != old);
        playground.wait_until(PATIENCE, is_back).await.unwrap();
        settled(&world, 3).await;
    };
    client.notices_nothing("a new volume", replace).await;
    world.nobody_panicked();
    playground.hurry().await;
}

#[test]
fn a_silent_worker_proves_nothing() {
    let (start, mut calls, mut output) = (Calls::default(), Calls::default(), String::new());
    for (more, of_every_kind, all_work) in [
        ("", None, false),
        ("workers a/get a/put b/put\nok a/get\nok a/get\nfailed a/put no leader\nok a/p", None, false),
        ("ut\nok a/put\nok b/put\n", Some(5), false),
        ("ok b/put\n", Some(6), true),
    ] {
        output += more;
        calls.update(&output);
        assert_eq!(
            (calls.of_every_kind_since(&start), calls.all_work_since(&start)),
            (of_every_kind, all_work)
        );
    }
    assert_eq!((calls.of_every_kind_since(&calls), calls.all_work_since(&calls)), (None, false));
    assert_eq!(calls.failed, [("a/put no leader".into(), 1)].into());
}
