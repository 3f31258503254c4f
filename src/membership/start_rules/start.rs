//! What a pod does at its start: the start table of docs/design/start.md. Pure and total: disk × answers of
//! the peers → action.
//!
//! The first matching row decides. The caller decides again with every answer, for as long as the process
//! runs. So an action holds only until the next answer. Missing evidence leads to nothing but waiting.

use std::collections::{BTreeMap, BTreeSet};

use super::evidence::all_are_fresh;
use super::recovery::{may_recover, pod_name};
use super::{resume, wait};
use crate::identity::{ClusterId, NodeId, Ordinal, is_same_or_older};
use crate::limits;
use crate::membership::below_mark;
use crate::membership::values::action::{Action, Founder};
use crate::membership::values::answers::{Answers, Described, Service};
use crate::membership::values::disk::{Disk, What};
use crate::membership::values::facts::{Desired, Facts};

/// Applies the start table to this pod's `disk`.
pub fn decide(disk: &Disk, answers: &Answers, facts: &Facts) -> Action {
    if disk.has_identity() && disk.ordinal != facts.ordinal {
        let reason = format!(
            "the disk belongs to ordinal {}, and this member has ordinal {}: are two volumes swapped?",
            disk.ordinal, facts.ordinal
        );
        return Action::Refuse { reason };
    }
    if let Some(asked) = &facts.recovery
        && may_recover(asked, disk, answers).is_ok()
    {
        return if facts.takes_part {
            Action::Stop {
                reason: "a recovery was requested, and consensus runs: restarting to carry it out".into(),
            }
        } else {
            Action::Recover { cluster: disk.cluster }
        };
    }
    match disk.what {
        What::Member => decide_member(disk, answers, facts),
        // This process was admitted, and its log is about to receive the first entries.
        What::Joining if facts.takes_part => decide_member(disk, answers, facts),
        What::Prepared if facts.takes_part || member_of(disk.cluster, answers) => {
            decide_member(disk, answers, facts)
        }
        What::Lost { .. } => decide_lost(disk, answers, facts),
        What::Blank | What::Prepared | What::Joining => decide_fresh(disk, answers, facts),
    }
}

/// Row 2: returns whether a member of the cluster answers.
fn member_of(cluster: ClusterId, answers: &Answers) -> bool {
    answers
        .described()
        .any(|(_, _, described)| described.disk.what == What::Member && described.disk.cluster == cluster)
}

/// Rows 3 to 6.
fn decide_member(disk: &Disk, answers: &Answers, facts: &Facts) -> Action {
    for (name, _, described) in answers.described() {
        if let Some(reason) = removal_evidence(disk, pod_name(name), described) {
            return Action::BecomeLost { reason };
        }
    }
    for (name, _, described) in answers.described() {
        if let Some(action) = rollback_evidence(disk, pod_name(name), described, facts) {
            return action;
        }
    }
    if facts.takes_part {
        return Action::Release;
    }
    if let Some(reason) = foreign_clusters(disk, answers) {
        return Action::Refuse { reason };
    }
    match resume::reason_to_hold(disk, answers, facts) {
        Some(waiting_for) => Action::HoldResume { waiting_for },
        None => Action::Release,
    }
}

/// Row 3: returns the evidence that this disk was removed. Only the *applied* state of a peer counts. A
/// membership without this disk proves nothing.
fn removal_evidence(disk: &Disk, name: &str, described: &Described) -> Option<String> {
    let peer = &described.disk;
    if peer.supersedes(disk.cluster) {
        return Some(format!(
            "a recovery has replaced its cluster {} by {}, as {name} reports",
            disk.cluster, peer.cluster
        ));
    }
    if !peer.has_identity() || peer.cluster != disk.cluster || peer.membership.contains(disk.node_id) {
        return None;
    }
    // The state keeps the newest admitted id of each ordinal. A lower id that is not a member was removed
    // with it.
    let consensus = described.consensus.as_ref()?;
    let is_removed = consensus.removed.iter().any(|id| is_same_or_older(disk.node_id, *id));
    is_removed.then(|| format!("it was removed from the cluster, as {name} reports"))
}

/// Row 4: returns what to do if the disk is rolled back.
fn rollback_evidence(disk: &Disk, name: &str, described: &Described, facts: &Facts) -> Option<Action> {
    let peer = &described.disk;
    if !peer.has_identity() || peer.cluster != disk.cluster {
        return None;
    }
    let boot = disk.boot;
    if let Some(seen) = peer.seen.get(&disk.node_id)
        && (seen.number > boot.number || (seen.number == boot.number && seen.random != boot.random))
    {
        let heard = format!("{name} has seen start {} of this disk", seen.number);
        return Some(if facts.takes_part {
            Action::Stop { reason: format!("{heard}, and this is start {}", boot.number) }
        } else {
            Action::BecomeLost { reason: format!("rolled back: {heard}, and this is start {}", boot.number) }
        });
    }
    let mark = peer.marks.get(&disk.node_id)?;
    let below = below_mark(disk.at_boot, boot.number, facts.takes_part, mark)?;
    Some(if facts.takes_part && mark.boot > boot.number {
        Action::Stop { reason: format!("{name} holds a mark of boot {} of {}", mark.boot, disk.node_id) }
    } else {
        Action::BecomeLost { reason: format!("rolled back: {name} knows that {below}") }
    })
}

/// Row 5: returns the reason to refuse the disk if every pod that answers belongs to an unrelated cluster.
/// Decides only after each pod had time to answer.
fn foreign_clusters(disk: &Disk, answers: &Answers) -> Option<String> {
    let mut others = BTreeSet::new();
    for asked in answers.pods.values() {
        match asked.described() {
            Some(described) => {
                let peer = &described.disk;
                if !peer.has_identity() || peer.cluster == disk.cluster || disk.supersedes(peer.cluster) {
                    return None;
                }
                others.insert(peer.cluster);
            }
            None if asked.asked_for < limits::RESUME_PATIENCE => return None,
            None => {}
        }
    }
    let names: Vec<_> = others.iter().map(ToString::to_string).collect();
    (!others.is_empty()).then(|| {
        format!(
            "the disk is of cluster {}, and all members that answer are of {}",
            disk.cluster,
            names.join(", ")
        )
    })
}

/// Row 7, else row 10.
fn decide_lost(disk: &Disk, answers: &Answers, facts: &Facts) -> Action {
    if facts.takes_part {
        // Consensus keeps the log open until this process ends.
        return Action::Stop { reason: "the disk is lost; the next start joins the cluster anew".into() };
    }
    let led: BTreeMap<_, _> = led_clusters(answers)
        .into_iter()
        .filter(|(cluster, led)| *cluster == disk.cluster || led.supersedes.contains(&disk.cluster))
        .collect();
    match sole_cluster(&led) {
        Some((cluster, led)) => Action::Rejoin { cluster, leader: led.leader },
        None => wait::action(disk, answers, facts),
    }
}

/// Rows 8 and 9, else row 10.
fn decide_fresh(disk: &Disk, answers: &Answers, facts: &Facts) -> Action {
    let mut led = led_clusters(answers);
    if led.len() > 1 {
        led.retain(|_, led| led.ordinals.contains(&facts.ordinal));
    }
    if let Some((cluster, led)) = sole_cluster(&led) {
        return Action::Join { cluster, leader: led.leader };
    }
    if !disk.is_fresh() {
        return wait::action(disk, answers, facts);
    }
    match founders(disk, answers, facts) {
        Some(founders) => match founders.first() {
            Some(first) => Action::Bootstrap { coordinator: first.ordinal, founders },
            None => wait::action(disk, answers, facts),
        },
        None => wait::action(disk, answers, facts),
    }
}

struct LedCluster {
    leader: NodeId,
    supersedes: BTreeSet<ClusterId>,
    /// Ordinals of its members.
    ordinals: BTreeSet<Ordinal>,
    term: u64,
}

/// Returns the clusters whose members know a leader, without those that another of them replaced.
fn led_clusters(answers: &Answers) -> BTreeMap<ClusterId, LedCluster> {
    let mut clusters: BTreeMap<ClusterId, LedCluster> = BTreeMap::new();
    for (_, _, described) in answers.described() {
        let disk = &described.disk;
        let (What::Member, Some(consensus)) = (&disk.what, &described.consensus) else { continue };
        let Some(leader) = consensus.leader else { continue };
        let led = clusters.entry(disk.cluster).or_insert_with(|| LedCluster {
            leader,
            supersedes: BTreeSet::new(),
            ordinals: BTreeSet::new(),
            term: 0,
        });
        if consensus.term >= led.term {
            (led.leader, led.term) = (leader, consensus.term);
        }
        led.supersedes.extend(&disk.supersedes);
        led.ordinals.extend(disk.membership.ids().iter().map(|id| id.ordinal()));
    }
    let replaced: BTreeSet<_> = clusters.values().flat_map(|led| led.supersedes.iter().copied()).collect();
    clusters.retain(|cluster, _| !replaced.contains(cluster));
    clusters
}

fn sole_cluster(clusters: &BTreeMap<ClusterId, LedCluster>) -> Option<(ClusterId, &LedCluster)> {
    let mut all = clusters.iter();
    match (all.next(), all.next()) {
        (Some((cluster, led)), None) => Some((*cluster, led)),
        _ => None,
    }
}

/// Row 9: returns the founders by ordinal, if every peer that must be asked has answered and all are blank or
/// prepared.
fn founders(disk: &Disk, answers: &Answers, facts: &Facts) -> Option<Vec<Founder>> {
    let sure = facts.expected > 0
        && !matches!(facts.desired, Desired::Unknown(_))
        && matches!(answers.service, Service::NotUsed | Service::Listed)
        && all_are_fresh(disk, answers, facts);
    let own = Founder { ordinal: facts.ordinal, name: facts.name.clone() };
    let mut founders: Vec<_> = answers
        .pods
        .iter()
        .map(|(name, asked)| Founder { ordinal: asked.ordinal, name: name.clone() })
        .chain([own])
        .collect();
    founders.sort();
    let distinct: BTreeSet<_> = founders.iter().map(|founder| founder.ordinal).collect();
    let alone = founders.len() == 1;
    (sure && distinct.len() == founders.len() && (!alone || facts.may_found_alone)).then_some(founders)
}

#[cfg(test)]
#[path = "start_tests.rs"]
mod tests;
