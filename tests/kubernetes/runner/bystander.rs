//! etcd's Go client in a pod, without a retry loop. It must not notice a planned event.

use harness::bystander::{Calls, PATIENCE};
use serde_json::json;

use super::world::{Step, World};

/// Runs an event while the bystander has a client for each argument, `NAME=ENDPOINTS`. Fails if any call does.
pub fn unnoticed<T>(world: &World, clients: &[String], event: impl FnOnce() -> Step<T>) -> Step<T> {
    world.apply(&json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": { "name": "bystander" },
        "spec": {
            "restartPolicy": "Never", "automountServiceAccountToken": false,
            "containers": [{
                "name": "bystander", "image": "docker.io/bystander:dev", "imagePullPolicy": "IfNotPresent", "args": clients,
            }],
        },
    }))?;
    let before = works(world, &Calls::default())?;
    let result = event()?;
    let during = calls(world)?;
    let failed = works(world, &during)?.failed;
    if !failed.is_empty() {
        return Err(format!("a client without retries has noticed: {failed:?}"));
    }
    let count =
        during.of_every_kind_since(&before).ok_or(format!("too few calls: {before:?}, then {during:?}"))?;
    println!("{}: a client without retries has made {count} calls, and noticed nothing", world.namespace);
    world.kubectl.run(&["delete", "pod", "bystander", "--force", "--grace-period=0"])?;
    Ok(result)
}

fn calls(world: &World) -> Step<Calls> {
    let mut calls = Calls::default();
    calls.update(&world.kubectl.run(&["logs", "bystander"])?);
    Ok(calls)
}

fn works(world: &World, earlier: &Calls) -> Step<Calls> {
    world.until("all workers of the bystander succeed", PATIENCE, || {
        calls(world).ok().filter(|now| now.all_work_since(earlier))
    })
}
