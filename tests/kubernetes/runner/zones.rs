//! Six pods on three nodes, each of which is a zone. A node dies, and its pods stay `Terminating`.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::kubectl::Tool;
use super::outside::{node_is, node_names, part_of};
use super::pods::{installed, signal};
use super::report::{ANYTHING, Allowed, Run};
use super::world::{LONG, Pod, Step, World};

const PODS: u16 = 6;
const LABEL: &str = "topology.kubernetes.io/zone";
/// The load's connections to a dead node end only by their timeouts.
const FAILOVER: Allowed = Allowed { gap: Some(Duration::from_secs(15)), no_failures: false };

fn six_pods(object: &mut Value) {
    if object["kind"] != "StatefulSet" {
        return;
    }
    object["spec"]["replicas"] = json!(PODS);
    object["spec"]["podManagementPolicy"] = json!("Parallel");
    let pod = &mut object["spec"]["template"]["spec"];
    pod["topologySpreadConstraints"][0]["whenUnsatisfiable"] = json!("DoNotSchedule");
    let toleration = |state| {
        let key = format!("node.kubernetes.io/{state}");
        json!({ "key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 5 })
    };
    pod["tolerations"] = json!(["unreachable", "not-ready"].map(toleration));
    // The vote moves while Kubernetes notices the loss.
    if let Some(variables) = pod["containers"][0]["env"].as_array_mut() {
        variables.push(json!({ "name": "SETSTONE_MOVE_VOTE_AFTER", "value": "20s" }));
    }
}

pub fn zones(run: &mut Run) -> Step {
    let Some(cluster) = run.cluster.clone() else {
        run.left_out("a dead zone");
        return Ok(());
    };
    let world = run.prepare("setstone")?;
    for node in node_names(world)? {
        world.global.run(&["label", "--overwrite", "node", &node, &format!("{LABEL}=zone-of-{node}")])?;
    }
    let result = rows(run, &cluster);
    // The groups that follow expect nodes without zones.
    let unlabelled = run.world()?.global.run(&["label", "nodes", "--all", &format!("{LABEL}-")]);
    result.and(unlabelled.map(drop))
}

fn rows(run: &mut Run, cluster: &Tool) -> Step {
    let begin = Instant::now();
    run.world()?.install("k8s/base", &six_pods)?;
    installed(run, "first install, six pods in three zones", begin, LONG)?;
    let world = run.world()?;
    let pods = world.pods()?;
    world.until("pod 0 locates every pod, and a zone may fail", LONG, || {
        let survival = world.status(0).ok()?["status"]["survival"].take();
        let is_located = |(at, pod): (usize, &Pod)| {
            survival["locations"][at]["location"]
                == json!({ "node": pod.node, "zone": format!("zone-of-{}", pod.node) })
        };
        (pods.iter().enumerate().all(is_located) && survival["zones"] == 1).then_some(())
    })?;
    // Another founder may be the spare at first, until the lowest ordinals have the votes.
    let spare = PODS - 1;
    world
        .until("the last pod is the spare", LONG, || world.member(0, spare).ok()?.is_learner.then_some(()))?;
    // A node without the spare has two voters.
    let safe = &pods[usize::from(spare)].node;
    let dead = &pods.iter().find(|pod| pod.node != *safe).ok_or("all pods are on one node")?.node;
    world.start_load(Some(safe))?;

    let without = without_node(run, cluster, &pods, dead, spare);
    cluster.run(&["heal", &part_of("", dead)])?;
    without?;
    run.row("the node returns", ANYTHING, |world| {
        let begin = Instant::now();
        node_is(world, dead, true)?;
        world.settled(PODS.into(), LONG * 2)?;
        Ok(Some(begin.elapsed()))
    })?;
    run.check()
}

fn without_node(run: &mut Run, cluster: &Tool, before: &[Pod], dead: &str, spare: u16) -> Step {
    let are_terminating = |pods: &[Pod]| {
        let is_left = |lost: &Pod| pods.iter().any(|pod| pod.uid == lost.uid && pod.deleting);
        before.iter().filter(|pod| pod.node == dead).all(is_left)
    };
    run.row("a zone's node is dead, and its pods stay Terminating; the spare votes", FAILOVER, |world| {
        let begin = Instant::now();
        cluster.run(&["cut", &part_of("", dead)])?;
        world.until("the spare has taken the vote of a silent member", LONG, || {
            let events = world.setstone(spare, &["events", "--json"]).ok()?;
            (events.contains("has not answered for too long") && !world.member(spare, spare).ok()?.is_learner)
                .then_some(())
        })?;
        let took = begin.elapsed();
        world.until_pods("the pods of the dead node are Terminating", LONG, are_terminating)?;
        Ok(Some(took))
    })?;
    run.row("one more voter stops: three of six pods serve", ANYTHING, |world| {
        let lives = |ordinal: &u16| *ordinal != spare && before[usize::from(*ordinal)].node != dead;
        let voter = (0..PODS).find(lives).ok_or("no voter is left")?;
        serves_without(world, cluster, voter, spare)?;
        let members = world.members(spare)?;
        if members.len() != usize::from(PODS) || !are_terminating(&world.pods()?) {
            return Err(format!("a member or a pod of the dead node is gone: {members:?}"));
        }
        Ok(None)
    })
}

/// Suspends a pod, and waits until both `asked` and the load have written.
fn serves_without(world: &World, cluster: &Tool, ordinal: u16, asked: u16) -> Step {
    signal(cluster, world, ordinal, "STOP")?;
    let limit = Duration::from_secs(30);
    let put = || world.setstone(asked, &["put", "three", "of six", "--timeout", "2s"]).ok();
    let served = world.until("a write", limit, put).and_then(|_| world.serves(limit));
    signal(cluster, world, ordinal, "CONT")?;
    served
}
