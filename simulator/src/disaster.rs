//! Final test of some clusters, after all other checks: a majority of the volumes is lost, and all machines
//! lose power.
//!
//! The pods must report this; until an operator acts, none may found a cluster or serve. The simulator then
//! does what the command that they name does. After that every pod must serve, with everything that the named
//! survivor held. Every member held all data before, as the audit has checked, so nothing may be missing.
//!
//! If the set is scaled at that time, the lost volumes may no longer matter, or all that mattered may be
//! lost. Then either the old cluster serves, or none does and each pod says why, and perhaps which command
//! helps.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::history::State;
use super::shared::{DATA, Phase, Shared};
use super::workload::Caller;
use crate::identity::{ClusterId, IdentityFile, REQUEST_FILE, Recovery, Request};
use crate::limits;
use crate::storage::replace_file;

/// Pause between two attempts.
const AGAIN: Duration = Duration::from_millis(100);
/// Time for which no pod may start to serve after the pods asked for an operator.
const TEMPTATION: Duration = Duration::from_secs(5);

/// What a pod tells the operator to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advice {
    /// Ordinal of the pod that is to continue.
    pub survivor: u16,
    /// Cluster that the pod is to save.
    pub cluster: ClusterId,
    /// Pods that are reported as lost.
    pub gone: Vec<String>,
}

/// Time after which the state of a scaled set is final.
const DECIDED: Duration = Duration::from_secs(110);
/// Time for which the pods must report the same before the operator acts.
const SAID_FOR: Duration = Duration::from_secs(15);

/// Outcome after volumes were lost while the set was scaled.
enum End {
    /// The cluster serves.
    Serves,
    /// The pods name a command that helps.
    Advice(Advice),
    /// Nothing is left that could continue, and the pods say so.
    Nothing,
}

/// Runs the test if the plan has it. `before` is the newest revision. The driver limits the time.
pub(super) async fn run(caller: &mut Caller, shared: &Shared, before: i64) {
    if shared.plan.lost.is_empty() {
        return;
    }
    let Some(held) = shared.states.borrow().get(&before).cloned() else { return };
    shared.waiting_for.replace("the loss of a majority of the volumes".into());
    shared.phase.set(Phase::Disaster);
    while shared.phase.get() != Phase::Lost {
        tokio::time::sleep(AGAIN).await;
    }
    if shared.plan.resized.is_none() {
        return follow_advice(caller, shared, before, &held).await;
    }
    match end(shared).await {
        End::Serves => {
            all_pods_serve(caller, shared).await;
            all_pods_hold(caller, shared, &held).await;
            shared.count("scaled while volumes went, and serving");
        }
        End::Advice(advice) => recover(caller, shared, &advice, before, &held).await,
        End::Nothing => shared.count("scaled while volumes went, nothing left"),
    }
}

/// Waits until the pods name a command, and carries it out. No pod may serve before that. Afterwards all
/// must, with the state `held` at revision `before`.
pub(super) async fn follow_advice(caller: &mut Caller, shared: &Shared, before: i64, held: &State) {
    shared.waiting_for.replace("a word about what brings the cluster back".into());
    let advice = loop {
        if let Some(advice) = advice_of_pods(shared) {
            break advice;
        }
        no_pod_serves(shared);
        tokio::time::sleep(AGAIN).await;
    };
    let until = tokio::time::Instant::now() + TEMPTATION;
    while tokio::time::Instant::now() < until {
        no_pod_serves(shared);
        tokio::time::sleep(AGAIN).await;
    }
    recover(caller, shared, &advice, before, held).await;
}

async fn recover(caller: &mut Caller, shared: &Shared, advice: &Advice, before: i64, held: &State) {
    shared.trace.add(&format!("{advice:?}"));
    request_recovery(shared, advice);
    all_pods_serve(caller, shared).await;
    all_pods_hold(caller, shared, held).await;
    revisions_are_new(caller, shared, before).await;
    shared.count("clusters recovered");
}

/// Waits until all pods of the set exist again and the outcome is clear.
async fn end(shared: &Shared) -> End {
    shared.waiting_for.replace("what becomes of the set".into());
    let deadline = tokio::time::Instant::now() + shared.ground.stretched(DECIDED);
    let mut advised: Option<(Advice, tokio::time::Instant)> = None;
    loop {
        let now = tokio::time::Instant::now();
        let size = usize::from(shared.plan.size);
        let serving = shared.reports.borrow().values().filter(|report| report.serving).count();
        if serving == size {
            return End::Serves;
        }
        let all_there = shared.places.borrow().len() == size;
        let advice = advice_of_pods(shared).filter(|_| serving == 0 && all_there);
        advised = match (advice, advised) {
            (Some(advice), Some((known, since))) if advice == known => Some((known, since)),
            (advice, _) => advice.map(|advice| (advice, now)),
        };
        if let Some((advice, since)) = &advised
            && now > *since + shared.ground.stretched(SAID_FOR)
        {
            return End::Advice(advice.clone());
        }
        if now > deadline {
            all_pods_say_why(shared);
            return End::Nothing;
        }
        tokio::time::sleep(AGAIN).await;
    }
}

/// Checks that no pod serves and that each says why.
fn all_pods_say_why(shared: &Shared) {
    no_pod_serves(shared);
    for (ordinal, report) in shared.reports.borrow().iter() {
        let decided = ["waiting", "refusing", "the disk is lost"];
        let says_why = decided.iter().any(|word| report.decided.contains(word));
        if !says_why && !report.status.contains("no leader for ") {
            shared.complain(format!("pod {ordinal} does not say why it does not serve: {}", report.status));
        }
    }
}

/// Returns what any pod advises in its `setstone status`.
fn advice_of_pods(shared: &Shared) -> Option<Advice> {
    shared.reports.borrow().values().find_map(|report| parse(&report.status))
}

/// Returns what the status of a pod advises, if it does.
#[must_use]
pub fn parse(status: &str) -> Option<Advice> {
    let (_, rest) = status.split_once("kubectl exec stone-")?;
    let (survivor, rest) = rest.split_once(" -- setstone recover --cluster ")?;
    let (options, _) = rest.split_once(" --yes")?;
    let mut options = options.split(" --gone ");
    let cluster = u64::from_str_radix(options.next()?, 16).ok().map(ClusterId)?;
    Some(Advice { survivor: survivor.parse().ok()?, cluster, gone: options.map(str::to_owned).collect() })
}

fn no_pod_serves(shared: &Shared) {
    for (ordinal, report) in shared.reports.borrow().iter() {
        if report.serving {
            shared.complain(format!(
                "pod {ordinal} serves, and a majority of the disks is gone: {}",
                report.status
            ));
        }
    }
}

/// Does what `setstone recover` does in the pod.
fn request_recovery(shared: &Shared, advice: &Advice) {
    let Some(pod) = shared.pods.get(usize::from(advice.survivor)) else {
        return shared.complain(format!("there is no pod to carry out {advice:?}"));
    };
    let files = IdentityFile::new(Arc::new(pod.files.clone()), DATA.as_ref());
    let node = match files.load() {
        Ok(Some(identity)) if identity.cluster == advice.cluster => identity.node_id,
        other => return shared.complain(format!("{advice:?}, and the disk of that pod is {other:?}")),
    };
    let gone = advice.gone.iter().cloned().collect();
    let request = Request::Recover(Recovery { cluster: advice.cluster, node, gone, everyone: false });
    let path = std::path::Path::new(DATA).join(REQUEST_FILE);
    if let Err(error) = replace_file(&pod.files, &path, &request.encode()) {
        shared.complain(format!("{advice:?}: the request cannot be written: {error}"));
    }
}

/// Waits until every pod acknowledges a write.
pub(super) async fn all_pods_serve(caller: &mut Caller, shared: &Shared) {
    for member in 0..shared.plan.size {
        shared
            .waiting_for
            .replace(format!("a write through member {member}, after what was done to the volumes"));
        while let Err(error) = caller.touch(usize::from(member)).await {
            shared.trace.add(&format!("member {member}: {error}"));
            caller.forget(usize::from(member));
            is_one_cluster(shared);
            tokio::time::sleep(AGAIN).await;
        }
    }
    is_one_cluster(shared);
}

/// Checks that all serving pods belong to one cluster.
fn is_one_cluster(shared: &Shared) {
    let reports = shared.reports.borrow();
    let clusters: BTreeSet<&str> =
        reports.values().filter(|report| report.serving).map(|report| report.cluster.as_str()).collect();
    if clusters.len() > 1 {
        shared.complain(format!("SPLIT: pods of the clusters {clusters:?} serve"));
    }
}

/// Returns the state of a member and its revision.
async fn everything(caller: &Caller, member: u16) -> (State, i64) {
    loop {
        match caller.everything(usize::from(member)).await {
            Ok(found) => return found,
            Err(_) => tokio::time::sleep(AGAIN).await,
        }
    }
}

/// Checks that every pod has the state from before.
async fn all_pods_hold(caller: &Caller, shared: &Shared, held: &State) {
    let mut held = held.clone();
    held.remove(Caller::TOUCHED.as_bytes());
    for member in 0..shared.plan.size {
        shared.waiting_for.replace(format!("what member {member} holds"));
        let (mut now, _) = everything(caller, member).await;
        now.remove(Caller::TOUCHED.as_bytes());
        if now != held {
            shared.complain(format!("LOST: member {member} held {held:?}, and holds {now:?} afterwards"));
        }
    }
}

/// Checks that every pod is at a revision that no client saw before, and reports the earlier revisions as
/// compacted.
async fn revisions_are_new(caller: &Caller, shared: &Shared, before: i64) {
    for member in 0..shared.plan.size {
        let (_, revision) = everything(caller, member).await;
        if revision < before + i64::from(limits::RECOVERY_REVISIONS) {
            shared.complain(format!(
                "member {member} is at revision {revision} after the recovery at {before}"
            ));
        }
        if caller.inspect(usize::from(member), before).await.is_ok() {
            shared
                .complain(format!("member {member} shows revision {before} of the time before the recovery"));
        }
    }
}
