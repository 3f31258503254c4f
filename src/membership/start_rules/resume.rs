//! When a member's disk may take part in consensus again: row 6 of the start table (docs/design/start.md).
//! Pure.
//!
//! A member's disk can be rolled back, removed or replaced without a trace on the disk itself. So the pod
//! first asks its peers. Any quorum of the last membership includes a pod that holds the evidence, if there
//! is any.
//!
//! A sole voter's patience counts from when it first finds a pod absent, whether it is ready then or not. It
//! does not wait that long for a pod that neither runs nor is requested, or that the last recovery named as
//! gone. The quorum is that of the newest membership that an answering disk holds.

use std::collections::BTreeSet;

use super::evidence::{answered_as, last_membership};
use super::recovery::was_given_up;
use crate::identity::{NodeId, Ordinal};
use crate::limits;
use crate::membership::values::answers::{Answer, Answers, Asked};
use crate::membership::values::disk::Disk;
use crate::membership::values::facts::Facts;
use crate::membership::values::text::{list, name_in};

/// Returns what a member's disk waits for, for people; `None` if it may take part.
pub(super) fn reason_to_hold(disk: &Disk, answers: &Answers, facts: &Facts) -> Option<String> {
    let membership = last_membership(disk, answers);
    if membership.is_empty() {
        return Some("a membership: neither the disk nor a peer knows one".into());
    }
    let own = disk.node_id;
    let present = |id: NodeId| id == own || answered_as(disk, answers, id);
    let names = |ids: &[NodeId]| list(&ids.iter().map(|id| name_in(membership, *id)).collect::<Vec<_>>());
    if !membership.has_quorum(present) {
        let missing: Vec<_> = membership.voters().filter(|id| !present(*id)).collect();
        return Some(format!("a quorum of its last membership; no answer from {}", names(&missing)));
    }
    // Another disk of this pod's ordinal cannot answer, because this pod has taken its place.
    let unheard: Vec<_> = membership
        .ids()
        .into_iter()
        .filter(|id| id.ordinal() != own.ordinal() && !had_time_to_answer(answers, id.ordinal()))
        .collect();
    if !unheard.is_empty() {
        return Some(format!("an answer from {}, or 2 s without one", names(&unheard)));
    }
    let silent = silent_peers(disk, answers, facts);
    if silent.is_empty() {
        return None;
    }
    Some(format!(
        "an answer from the other expected members, because this disk is the only voter it knows: ordinals {} (at most 60 s \
         from when one of them was found absent)",
        list(&silent)
    ))
}

fn had_time_to_answer(answers: &Answers, ordinal: Ordinal) -> bool {
    answers.of(ordinal).is_some_and(|asked| {
        asked.described().is_some()
            // A pod that does not run is not slow.
            || asked.answer == Answer::Unlisted
            || asked.asked_for >= limits::RESUME_PATIENCE
    })
}

/// Returns the peers that the only known voter still waits for.
pub(in crate::membership) fn silent_peers(
    disk: &Disk,
    answers: &Answers,
    facts: &Facts,
) -> BTreeSet<Ordinal> {
    let alone = last_membership(disk, answers).voters().all(|id| id == disk.node_id);
    if !alone || facts.ready_for.is_some_and(|ready| ready >= limits::LONE_VOTER_PATIENCE) {
        return BTreeSet::new();
    }
    let mut silent = facts.peers();
    silent.retain(|ordinal| {
        answers.of(*ordinal).is_none_or(|asked| {
            let is_gone =
                asked.asked_for >= limits::RESUME_PATIENCE && was_given_up(*ordinal, disk, answers, facts);
            asked.described().is_none() && !is_gone && !will_never_run(asked, facts)
        })
    });
    silent
}

/// Returns whether the API server reports that a pod does not run, and that its `StatefulSet` does not request
/// it. Waiting for such a pod brings no evidence. One that still runs, although it was deleted by force, has
/// the usual time to contact this pod.
fn will_never_run(asked: &Asked, facts: &Facts) -> bool {
    asked.answer == Answer::Unlisted
        && asked.asked_for >= limits::RESUME_PATIENCE
        && facts.requested.is_some_and(|range| range.size > 0 && !range.contains(asked.ordinal))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::identity::{ClusterId, Member, Membership};
    use crate::membership::values::answers::{Answer, Asked, Described};
    use crate::membership::values::disk::What;

    #[test]
    fn a_disk_that_has_not_replaced_its_predecessor_yet_does_not_wait_for_it() {
        let [zero, one, old, new] =
            [(0, 1), (1, 1), (2, 1), (2, 40)].map(|(at, number)| NodeId::new(at, number));
        let mut membership = Membership { configs: vec![vec![zero, one, old]], members: Vec::new() };
        membership.members.push(Member { node_id: new, ..Member::default() });
        let disk = |node_id: NodeId| Disk {
            what: What::Member,
            ordinal: node_id.ordinal(),
            cluster: ClusterId(7),
            node_id,
            membership: membership.clone(),
            ..Disk::default()
        };
        let mut answers = Answers::default();
        for id in [zero, one] {
            let described = Described { disk: disk(id), ..Described::default() };
            let answer = Answer::Described(Box::new(described));
            let asked = Asked { ordinal: id.ordinal(), answer, asked_for: Duration::ZERO };
            answers.pods.insert(format!("s-{}", id.ordinal()), asked);
        }
        let facts = Facts { ordinal: 2, ..Facts::default() };
        assert_eq!(reason_to_hold(&disk(new), &answers, &facts), None);
        answers.pods.remove("s-1");
        assert!(reason_to_hold(&disk(new), &answers, &facts).is_some(), "no quorum answered");
    }
}
