//! What a pod waits for, and which command helps. Pure.

use std::collections::BTreeSet;

use super::evidence::{all_are_fresh, last_membership, peers_to_ask};
use crate::identity::{NodeId, Ordinal};
use crate::membership::values::action::Action;
use crate::membership::values::answers::{Answer, Answers, Asked, Service};
use crate::membership::values::disk::{Disk, What};
use crate::membership::values::facts::{Desired, Facts};
use crate::membership::values::text::list;

/// The hint while it is not known that a majority is lost.
const RECOVER: &str = "first bring the missing members back. If a majority of the volumes is gone for good, run \
                       `setstone recover` on the survivor that `setstone status` names. It can lose acknowledged writes";
/// The hint for a lost disk that knows no other member.
const RESTORE: &str = "no other member is known. If there is none, and `setstone status` offers no recovery, stop this one, \
                       and start from a backup. `setstone snapshot save --data-dir DIR --salvage FILE` saves what is left";

/// Returns the action of row 10: wait, with the reason.
pub(in crate::membership) fn action(disk: &Disk, answers: &Answers, facts: &Facts) -> Action {
    let (waiting_for, hint) = match &disk.what {
        What::Lost { reason } => wait_to_rejoin(disk, answers, facts, reason),
        What::Joining => (wait_for_leader(answers, facts), None),
        _ if all_are_fresh(disk, answers, facts) => return wait_for_condition(answers, facts),
        _ => wait_for_peers(disk, answers, facts),
    };
    Action::Wait { waiting_for, hint, ask_service: false }
}

/// Returns a hint if the pods that the `StatefulSet` requests are too few for a quorum of the disk's cluster.
pub(in crate::membership) fn quorum_hint(disk: &Disk, answers: &Answers, facts: &Facts) -> Option<String> {
    let range = facts.requested.filter(|range| range.size > 0 && disk.what == What::Member)?;
    let membership = last_membership(disk, answers);
    let may_run = |id: NodeId| {
        range.contains(id.ordinal())
            || !answers.of(id.ordinal()).is_some_and(|asked| asked.answer.is_absent())
    };
    let left_out: BTreeSet<_> = membership.voters().filter(|id| !may_run(*id)).map(NodeId::ordinal).collect();
    (!left_out.is_empty() && !membership.has_quorum(may_run)).then(|| {
        format!(
            "the StatefulSet has too few replicas ({}) for a majority: scale it to include the ordinals {}",
            range.size,
            list(&left_out)
        )
    })
}

/// All peers are blank or prepared, but another condition for the bootstrap is missing.
fn wait_for_condition(answers: &Answers, facts: &Facts) -> Action {
    let wait = |waiting_for: String, hint: Option<&str>, ask_service| Action::Wait {
        waiting_for,
        hint: hint.map(Into::into),
        ask_service,
    };
    if facts.expected == 0 {
        let why = match (&facts.desired, facts.requested) {
            (Desired::Unknown(reason), _) => format!("the StatefulSet cannot be read: {reason}"),
            (_, None) => "this pod does not read its StatefulSet".into(),
            (_, Some(_)) => "further pods have volume claims, or the claims cannot be listed".into(),
        };
        let hint = "scale up to the pods that have volumes; for a new cluster, set SETSTONE_EXPECTED (in the chart: \
                    initialReplicaCount)";
        // A cluster may be running behind the service.
        return wait(format!("the number of initial members: {why}"), Some(hint), true);
    }
    if let Desired::Unknown(reason) = &facts.desired {
        let hint = "if this lasts, check the pod's Role, and that it reaches the API server";
        return wait(format!("the desired size, which cannot be read: {reason}"), Some(hint), false);
    }
    match &answers.service {
        Service::NotAsked => wait("the addresses behind the headless service".into(), None, true),
        Service::Unknown(reason) => {
            wait(format!("the addresses behind the headless service: {reason}"), None, true)
        }
        Service::NotUsed | Service::Listed if answers.pods.is_empty() => wait(
            "permission to bootstrap a cluster alone: the volume is empty, and may replace a lost one".into(),
            Some("make sure that the volume is new, or that no other volume has the data"),
            false,
        ),
        Service::NotUsed | Service::Listed => wait(
            "every member to have its own ordinal: two answer with the same one".into(),
            Some("stop the member that does not belong to this cluster"),
            false,
        ),
    }
}

/// This disk is blank or prepared, but not all peers are.
fn wait_for_peers(disk: &Disk, answers: &Answers, facts: &Facts) -> (String, Option<String>) {
    let used: Vec<_> = answers
        .described()
        .filter(|(_, _, described)| !described.disk.is_fresh())
        .map(|(name, _, described)| format!("{name} is {}", described.disk.what))
        .collect();
    if !used.is_empty() {
        return (format!("{}; {}", wait_for_leader(answers, facts), used.join(", ")), Some(RECOVER.into()));
    }
    let missing = missing_answers(disk, answers, facts);
    (
        format!("everyone's answer, to bootstrap a cluster: {}", missing.join(", ")),
        scale_hint(disk, answers, facts),
    )
}

fn wait_to_rejoin(disk: &Disk, answers: &Answers, facts: &Facts, reason: &str) -> (String, Option<String>) {
    let missing = missing_answers(disk, answers, facts);
    let silent = if missing.is_empty() { String::new() } else { format!("; {}", missing.join(", ")) };
    let is_alone = answers.pods.is_empty() && peers_to_ask(disk, answers, facts).is_empty();
    (
        format!("a leader of cluster {}, to join it anew (the disk is lost: {reason}){silent}", disk.cluster),
        Some(if is_alone { RESTORE } else { RECOVER }.into()),
    )
}

fn wait_for_leader(answers: &Answers, facts: &Facts) -> String {
    let clusters: BTreeSet<_> = answers
        .described()
        .filter(|(_, _, described)| described.leader().is_some())
        .map(|(_, _, described)| described.disk.cluster)
        .collect();
    if clusters.len() > 1 {
        let names: Vec<_> = clusters.iter().collect();
        return format!(
            "one cluster that knows ordinal {}: {} have a leader each",
            facts.ordinal,
            list(&names)
        );
    }
    "a cluster with a leader, to join it".into()
}

/// Returns the peers that did not answer, each with its state.
fn missing_answers(disk: &Disk, answers: &Answers, facts: &Facts) -> Vec<String> {
    let mut missing: Vec<_> = answers
        .pods
        .iter()
        .filter_map(|(name, asked)| Some(format!("{name} {}", answer_state(asked)?)))
        .collect();
    let unasked =
        peers_to_ask(disk, answers, facts).into_iter().filter(|ordinal| answers.of(*ordinal).is_none());
    missing.extend(unasked.map(|ordinal| format!("ordinal {ordinal} was not asked yet")));
    missing
}

fn answer_state(asked: &Asked) -> Option<String> {
    match &asked.answer {
        Answer::Described(_) => None,
        Answer::NotAsked => Some("was not asked yet".into()),
        Answer::Silent => Some("does not answer".into()),
        Answer::Absent | Answer::Unlisted => Some("is absent".into()),
        Answer::Unknown(reason) => Some(format!("is unknown ({reason})")),
    }
}

/// Returns a hint if a needed pod will never be created, because the `StatefulSet` is smaller than at the
/// first install.
fn scale_hint(disk: &Disk, answers: &Answers, facts: &Facts) -> Option<String> {
    let highest: Ordinal = peers_to_ask(disk, answers, facts)
        .into_iter()
        .filter(|ordinal| answers.of(*ordinal).is_some_and(|asked| asked.answer.is_absent()))
        .max()?;
    let start = match facts.desired.range() {
        Some(range) if range.contains(highest) => return None,
        Some(range) => range.start,
        None => 0,
    };
    let least = u32::from(highest).saturating_sub(u32::from(start)) + 1;
    Some(format!("if they are not on their way: scale to at least {least}"))
}
