//! First installs, and pods that are replaced.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::bystander::unnoticed;
use super::kubectl::Tool;
use super::report::{ANYTHING, NO_FAILURES, Run, SHORT_GAP};
use super::scaling;
use super::world::{LONG, Step, World, pass};

const APP: &str = "setstone";
/// Time for which the cluster's name server caches an answer.
const NAMES_KEPT: Duration = Duration::from_secs(30);

/// Installs a set, and measures the time until the first write and until all pods are ready.
pub fn first_install(
    run: &mut Run,
    folder: &str,
    event: &str,
    limit: Duration,
    edit: &dyn Fn(&mut Value),
) -> Step {
    let begin = Instant::now();
    run.install(folder, APP, edit)?;
    installed(run, event, begin, limit)
}

/// Waits for what was applied at `begin`: for the first write, and until all pods are ready.
pub fn installed(run: &mut Run, event: &str, begin: Instant, limit: Duration) -> Step {
    let world = run.world()?;
    world.until("a first write", limit, || {
        world.setstone(0, &["put", "first", "write", "--timeout", "1s"]).ok()
    })?;
    let took = begin.elapsed();
    let size = world.kubectl.run(&["get", "statefulset", APP, "-o", "jsonpath={.spec.replicas}"])?;
    world.settled(size.parse().unwrap_or(3), LONG)?;
    let ready = begin.elapsed();
    run.fact(event, Some(took), &format!("all ready after {:.1} s", ready.as_secs_f64()));
    if took > limit { Err(format!("{event}: {took:?}, more than {limit:?}")) } else { Ok(()) }
}

/// Waits until the pod of an ordinal was replaced and is ready.
pub fn replaced(world: &World, ordinal: u16, before: &str, limit: Duration) -> Step {
    world.until_pod(ordinal, "is another pod and ready", limit, |pod| {
        pod.uid != before && pod.ready && !pod.deleting
    })
}

pub fn delete_one(world: &World, ordinal: u16) -> Step<Option<Duration>> {
    let (before, begin) = (world.pod(ordinal)?, Instant::now());
    world.delete_pods(&[ordinal])?;
    replaced(world, ordinal, &before.uid, LONG)?;
    Ok(Some(begin.elapsed()))
}

/// Deletes all pods twice: right after a rollout, when the name server may still cache their old addresses,
/// and after the cache has expired.
fn delete_all(run: &mut Run, policy: &str) -> Step {
    let limit = Duration::from_secs(15);
    run.row(&format!("delete all pods right after a rollout ({policy})"), ANYTHING, |world| {
        all_replaced(world, NAMES_KEPT + limit)
    })?;
    pass(NAMES_KEPT);
    run.row(&format!("delete all pods ({policy})"), ANYTHING, |world| all_replaced(world, limit))
}

fn all_replaced(world: &World, limit: Duration) -> Step<Option<Duration>> {
    let before = world.pods()?;
    world.delete_pods(&[0, 1, 2])?;
    let is_new = |uid: &str| before.iter().all(|pod| pod.uid != uid);
    world.until_pods("all are other pods and run", LONG, |pods| {
        pods.len() == 3 && pods.iter().all(|pod| pod.running && is_new(&pod.uid))
    })?;
    let begin = Instant::now();
    world.all_ready(3, limit)?;
    world.serves(limit)?;
    Ok(Some(begin.elapsed()))
}

/// Sends a signal to the process of a pod. `kubectl` cannot do that, because the first process of a container
/// ignores SIGKILL and SIGSTOP from inside.
pub fn signal(cluster: &Tool, world: &World, ordinal: u16, signal: &str) -> Step {
    let script = format!(
        "for p in /proc/[0-9]*; do tr '\\0' '\\n' < $p/environ 2>/dev/null | grep -qx SETSTONE_POD_NAME={} && \
         tr '\\0' '\\n' < $p/environ | grep -qx SETSTONE_POD_NAMESPACE={} && kill -{signal} ${{p#/proc/}}; done; true",
        world.name(ordinal),
        world.namespace
    );
    cluster.run(&["exec", "bash", "-c", &script]).map(drop)
}

/// Kills the leader's process, and waits until its container is ready again.
pub fn kill_leader(cluster: &Tool, world: &World) -> Step<Option<Duration>> {
    let leader = world.leader()?;
    let (before, begin) = (world.pod(leader)?, Instant::now());
    signal(cluster, world, leader, "KILL")?;
    world.until_pod(leader, "is the same pod, started again and ready", LONG, |pod| {
        pod.restarts > before.restarts && pod.ready
    })?;
    Ok(Some(begin.elapsed()))
}

fn kill_nine(run: &mut Run) -> Step {
    let Some(cluster) = run.cluster.clone() else {
        run.left_out("kill -9 inside the leader's container");
        return Ok(());
    };
    run.row("kill -9 inside the leader's container", SHORT_GAP, |world| kill_leader(&cluster, world))
}

pub fn rollout(world: &World, arguments: &[&str]) -> Step<Option<Duration>> {
    let begin = Instant::now();
    world.kubectl.run(arguments)?;
    world.kubectl.within(LONG * 2, &["rollout", "status", &format!("statefulset/{}", world.app)], "")?;
    world.settled(3, LONG)?;
    Ok(Some(begin.elapsed()))
}

/// Rows for every installation with three pods.
fn come_and_go(run: &mut Run) -> Step {
    run.world()?.start_load(None)?;
    run.row("delete a pod that follows", SHORT_GAP, |world| delete_one(world, (world.leader()? + 1) % 3))?;
    run.row("delete the leader's pod", SHORT_GAP, |world| delete_one(world, world.leader()?))?;
    kill_nine(run)?;
    run.row("kubectl rollout restart", NO_FAILURES, |world| {
        rollout(world, &["rollout", "restart", "statefulset/setstone"])
    })?;
    run.row("rollout to another image", NO_FAILURES, |world| {
        rollout(world, &["set", "image", "statefulset/setstone", "setstone=docker.io/setstone:next"])
    })?;
    Ok(())
}

/// Three pods that start one after another.
pub fn ordered(run: &mut Run) -> Step {
    first_install(run, "k8s/base", "first install, base (OrderedReady)", Duration::from_secs(45), &|_| ())?;
    idle(run)?;
    come_and_go(run)?;
    delete_all(run, "OrderedReady")?;
    run.row("delete the last pod after scaling 3 to 1", ANYTHING, |world| {
        scaling::step(world, 1)?;
        let took = delete_one(world, 0)?;
        // It must not wait for the other pods of the first install.
        world.serves(Duration::from_secs(15))?;
        Ok(took)
    })?;
    run.check()
}

/// Installs three pods that start at once.
pub fn prod(run: &mut Run, event: &str, limit: Duration) -> Step {
    first_install(run, "k8s/overlays/prod", event, limit, &|object| {
        // Three members share a machine with two cores.
        if object["kind"] == "StatefulSet" {
            object["spec"]["template"]["spec"]["containers"][0]["resources"]["requests"]["cpu"] =
                json!("100m");
        }
    })
}

/// Three pods that start at once. (The time of their installation is measured where no other group uses the
/// machine.)
pub fn parallel(run: &mut Run) -> Step {
    prod(run, "first install, prod (Parallel), beside three others", Duration::from_secs(45))?;
    come_and_go(run)?;
    delete_all(run, "Parallel")?;
    run.check()
}

/// The settings that the Kubernetes reference recommends for clients that list the pods' names.
pub fn paced(run: &mut Run) -> Step {
    first_install(run, "k8s/base", "first install, Parallel with minReadySeconds", LONG, &|object| {
        if object["kind"] == "StatefulSet" {
            object["spec"]["podManagementPolicy"] = json!("Parallel");
            object["spec"]["minReadySeconds"] = json!(NAMES_KEPT.as_secs());
        }
    })?;
    let world = run.world()?;
    let names = [0, 1, 2].map(|pod| format!("{}.{APP}-peers:2379", world.name(pod)));
    let took = unnoticed(world, &[format!("names={}", names.join(","))], || {
        rollout(world, &["rollout", "restart", "statefulset/setstone"])
    })?;
    run.fact("a paced rollout, with a client that lists the pods", took, "no call failed");
    if took < Some(2 * NAMES_KEPT) {
        Err("the rollout has not waited between the pods".into())
    } else {
        Ok(())
    }
}

/// Pods without volumes. A replaced pod joins as a new member.
pub fn memory(run: &mut Run) -> Step {
    let limit = Duration::from_secs(45);
    first_install(run, "k8s/overlays/memory", "first install, memory", limit, &|_| ())?;
    let world = run.world()?;
    let (before, cluster) = (world.members(0)?, world.cluster()?);
    world.start_load(None)?;
    run.row("memory: delete the leader's pod, which joins as new", SHORT_GAP, |world| {
        let leader = world.leader()?;
        let took = delete_one(world, leader)?;
        world.settled(3, LONG)?;
        let after = world.member((leader + 1) % 3, leader)?;
        if before.contains(&after) { Err(format!("{after:?} is the old member")) } else { Ok(took) }
    })?;
    run.check()?;
    let now = run.world()?.cluster()?;
    if now == cluster { Ok(()) } else { Err(format!("cluster {now} in place of {cluster}")) }
}

/// Measures memory and CPU of idle pods, from the kubelet's statistics.
fn idle(run: &mut Run) -> Step {
    let world = run.world()?;
    let read = |ordinal: u16| -> Step<(f64, f64)> {
        let pod = world.pod(ordinal)?;
        let path = format!("/api/v1/nodes/{}/proxy/stats/summary", pod.node);
        let text = world.global.run(&["get", "--raw", &path])?;
        let summary: Value = serde_json::from_str(&text).map_err(|error| error.to_string())?;
        let found = summary["pods"]
            .as_array()
            .into_iter()
            .flatten()
            .find(|one| one["podRef"]["uid"] == pod.uid.as_str());
        let container = &found.ok_or("the kubelet does not know the pod yet")?["containers"][0];
        let number = |value: &Value| value.as_f64().ok_or("the kubelet does not say it yet");
        Ok((
            number(&container["cpu"]["usageCoreNanoSeconds"])?,
            number(&container["memory"]["workingSetBytes"])?,
        ))
    };
    let all = || (0..3).map(read).collect::<Step<Vec<_>>>();
    let Ok(first) = world.until("the kubelets count", Duration::from_secs(30), || all().ok()) else {
        run.fact("idle pods", None, "the kubelets count nothing");
        return Ok(());
    };
    let begin = Instant::now();
    // The kubelet updates its statistics only every ten seconds or more.
    let span = Duration::from_secs(30);
    pass(span);
    let last = all()?;
    let cpu: f64 = first.iter().zip(&last).map(|(one, other)| other.0 - one.0).sum();
    let cpu = cpu / begin.elapsed().as_nanos() as f64 / 3.0 * 100.0;
    let memory = last.iter().map(|(_, memory)| memory).sum::<f64>() / 3.0 / f64::from(1 << 20);
    run.fact(
        "an idle pod of three",
        None,
        &format!("{memory:.0} MiB working set, {cpu:.1} % of a core, probes included"),
    );
    if cpu < 3.0 && memory < 60.0 { Ok(()) } else { Err("that is too much for an idle pod".into()) }
}
