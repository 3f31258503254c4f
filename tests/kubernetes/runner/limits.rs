//! Insufficient resources.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::pods::first_install;
use super::report::{ANYTHING, Run};
use super::world::{LONG, Step, World, pass};

/// Size of a volume that is soon full.
const VOLUME: &str = "256Mi";

/// Memory limit that is enough for an idle pod, but not for one with much data.
const MEMORY: &str = "80Mi";

fn limited(object: &mut Value, limits: &Value) {
    if object["kind"] == "StatefulSet" {
        let container = &mut object["spec"]["template"]["spec"]["containers"][0];
        container["resources"] = json!({ "requests": { "cpu": "50m", "memory": "32Mi" }, "limits": limits });
    }
}

/// Writes large values from many clients in a separate pod, more than fit on the volume.
fn fill(world: &World, clients: &str) -> Step {
    let endpoint = format!("{}:2379", world.service()?);
    let arguments = [
        "bench",
        "put",
        "--clients",
        clients,
        "--value-size",
        "1000000",
        "--duration",
        "15s",
        "--keep",
        "--endpoints",
    ];
    let arguments: Vec<&str> = arguments.into_iter().chain([endpoint.as_str()]).collect();
    world.apply(&json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": { "name": "fill" },
        "spec": {
            "restartPolicy": "Never", "automountServiceAccountToken": false,
            "containers": [{
                "name": "fill", "image": "docker.io/setstone:dev", "imagePullPolicy": "IfNotPresent", "args": arguments,
            }],
        },
    }))
}

pub fn limits(run: &mut Run) -> Step {
    let limit = Duration::from_secs(90);
    first_install(run, "k8s/base", "first install with a CPU limit of 0.1", limit, &|object| {
        limited(object, &json!({ "cpu": "100m" }));
    })?;
    run.world()?.start_load(None)?;
    run.row("CPU limit of 0.1, 30 s under load", ANYTHING, |world| {
        pass(Duration::from_secs(30));
        world.all_ready(3, LONG)?;
        let restarts: u64 = world.pods()?.iter().map(|pod| pod.restarts).sum();
        if restarts > 0 { Err(format!("{restarts} containers were restarted")) } else { Ok(None) }
    })?;
    run.check()?;
    let limit = Duration::from_secs(45);
    first_install(run, "k8s/base", "first install with a memory limit", limit, &|object| {
        limited(object, &json!({ "memory": MEMORY }));
        // With the default budget, the pods often survive the load.
        if let Some(Value::Array(variables)) = object.pointer_mut("/spec/template/spec/containers/0/env") {
            variables.push(json!({ "name": "SETSTONE_MEMORY_BUDGET", "value": "2GiB" }));
        }
    })?;
    run.world()?.start_load(None)?;
    run.row("OOM kill at the memory limit", ANYTHING, |world| {
        fill(world, "300")?;
        world.until_pods("a container was killed for its memory", LONG, |pods| {
            pods.iter().any(|pod| pod.ended == "OOMKilled")
        })?;
        let begin = Instant::now();
        world.settled(3, LONG)?;
        Ok(Some(begin.elapsed()))
    })?;
    run.check()
}

/// Fills a volume. The store must report this and refuse to grow, no pod may end, and writes must succeed
/// again once there is room.
pub fn full(run: &mut Run) -> Step {
    let limit = Duration::from_secs(45);
    first_install(run, "k8s/overlays/memory", "first install with a small volume", limit, &|object| {
        if object["kind"] == "StatefulSet" {
            let volume = &mut object["spec"]["template"]["spec"]["volumes"][0];
            volume["emptyDir"]["sizeLimit"] = json!(VOLUME);
        }
    })?;
    run.world()?.start_load(None)?;
    run.row("a full volume: from the first room on", ANYTHING, |world| {
        let is_raised = || world.setstone(0, &["alarm", "list"]).map(|text| text.contains("NOSPACE"));
        // Keep more bytes in flight than the reserve. Requests that wait when space runs out must no longer
        // be written.
        fill(world, "300")?;
        world.until("the alarm", LONG, || is_raised().ok().filter(|raised| *raised))?;
        world.kubectl.within(LONG, &["delete", "pod", "fill", "--force", "--grace-period=0"], "")?;
        match world.setstone(0, &["put", "one", "more"]) {
            Err(error) if error.contains("database space exceeded") => {}
            other => return Err(format!("a put while the volume is full: {other:?}")),
        }
        if !world.setstone(0, &["status"]).unwrap_or_else(|error| error).contains("NOSPACE") {
            return Err("the status does not say why".into());
        }
        let begin = Instant::now();
        let answer = world.setstone(0, &["del", "--prefix", ".bench/", "--json"])?;
        let answer: Value = serde_json::from_str(&answer).map_err(|error| format!("{error}: {answer}"))?;
        let revision = answer["header"]["revision"].to_string();
        world.setstone(0, &["compact", &revision, "--physical"])?;
        for ordinal in 0..3 {
            // A defragmentation also writes, and is refused until the log has been purged.
            world.until("a defragmentation", LONG, || world.setstone(ordinal, &["defrag"]).ok())?;
        }
        world.until("the alarm goes", LONG, || is_raised().ok().filter(|raised| !raised))?;
        let took = begin.elapsed();
        let restarts: u64 = world.pods()?.iter().map(|pod| pod.restarts).sum();
        if restarts > 0 { Err(format!("{restarts} containers were restarted")) } else { Ok(Some(took)) }
    })?;
    run.check()
}
