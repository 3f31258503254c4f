//! Descriptions of the leader's view, plan and changes, for `setstone status` and `setstone events`. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::by_hand;
use crate::identity::{NodeId, OrdinalRange};
use crate::membership::values::facts::Desired;
use crate::membership::values::leading::{Change, Leading};
use crate::membership::values::text::list;
use crate::metrics::LeaderWait;

/// Time since this leader first saw each learner.
pub(in crate::membership) type Ages = BTreeMap<NodeId, Duration>;

const REQUESTED: &str = "a client requested it";

/// Describes a completed change, as an event.
pub(in crate::membership) fn change(view: &Leading, change: &Change, ages: &Ages) -> String {
    match change {
        Change::Voters(voters) => votes(view, voters, ages, "is no member any more", REQUESTED),
        Change::Demote(voters) => votes(view, voters, ages, "votes no more", "the cluster has enough voters"),
        Change::Remove(ids) => {
            let why = |id: &NodeId| match view.newest(id.ordinal()) {
                Some(newest) if newest != *id => format!("{id} ({newest} has its place)"),
                _ => format!("{id} ({})", removal(view, *id, REQUESTED)),
            };
            format!("no members any more: {}", list(&ids.iter().map(why).collect::<Vec<_>>()))
        }
        Change::HandOver(_) => {
            format!("{} handed leadership over: {}", view.id, removal(view, view.id, REQUESTED))
        }
        Change::Dismiss(ordinal) => format!("a client requested the removal of ordinal {ordinal}"),
        Change::Describe(member) => {
            let clients =
                if member.client_urls.is_empty() { "no URL".into() } else { list(&member.client_urls) };
            format!(
                "{} is {:?} at {}, with {clients} for clients",
                member.node_id, member.name, member.peer_address
            )
        }
        Change::Expect(ordinal, urls) => format!("ordinal {ordinal} is expected at {}", urls.join(", ")),
    }
}

/// Returns why a member loses its vote or its place.
fn removal(view: &Leading, id: NodeId, otherwise: &'static str) -> &'static str {
    if view.desired.excludes(id.ordinal()) {
        "its ordinal is outside the desired range"
    } else if view.newest(id.ordinal()).is_some_and(|newest| newest != id) {
        "its pod has another disk"
    } else if view.configs.len() > 1 {
        "another leader began this change"
    } else {
        otherwise
    }
}

fn votes(view: &Leading, voters: &BTreeSet<NodeId>, ages: &Ages, others: &str, why: &'static str) -> String {
    let before: BTreeSet<NodeId> = view.configs.iter().flatten().copied().collect();
    let mut gone: BTreeSet<NodeId> = before.difference(voters).copied().collect();
    let mut said = Vec::new();
    for new in voters.difference(&before) {
        let caught_up = ages
            .get(new)
            .map_or_else(String::new, |age| format!(", caught up in {:.1} s", age.as_secs_f64()));
        let old = gone.iter().copied().find(|old| old.ordinal() == new.ordinal());
        said.push(match old.filter(|old| gone.remove(old)) {
            Some(old) => format!("{new} replaced {old}{caught_up}"),
            None => format!("{new} votes{caught_up}"),
        });
    }
    said.extend(gone.iter().map(|id| format!("{id} {others}: {}", removal(view, *id, why))));
    if said.is_empty() {
        said.push("a change that another leader began was completed".into());
    }
    format!("{}; {} vote", said.join("; "), voters.len())
}

/// Describes the leader's view and what it does or waits for, as lines for `setstone status`.
pub(in crate::membership) fn view(view: &Leading, planned: Option<&Change>) -> Vec<String> {
    let mut lines = vec![desired(&view.desired)];
    let voters: BTreeSet<NodeId> = view.configs.iter().flatten().copied().collect();
    lines.push(format!("voters: {}", list(&voters)));
    let learners: Vec<_> = view.members.difference(&voters).collect();
    if !learners.is_empty() {
        lines.push(format!("members that do not vote: {}", list(learners)));
    }
    for id in &view.members {
        let outside = view.desired.excludes(id.ordinal());
        if !view.answering.contains(id) {
            lines.push(format!("{id} does not answer{}", if outside { "" } else { "; it stays a member" }));
        } else if !view.caught_up.contains(id) {
            lines.push(format!("{id} has not caught up"));
        }
        if outside {
            lines.push(format!("{id} is outside the desired range: it leaves when its pod stops"));
        }
    }
    lines.push(match planned {
        _ if !view.committed => "waiting for the last change to be committed".into(),
        Some(Change::Voters(to) | Change::Demote(to)) => format!("next: these vote: {}", list(to)),
        Some(Change::Remove(ids)) => format!("next: these are no members any more: {}", list(ids)),
        Some(Change::HandOver(to)) => format!("next: one of these leads: {}", list(to)),
        // Clients request these; the leader never plans them.
        Some(Change::Dismiss(_) | Change::Describe(_) | Change::Expect(..)) => {
            "next: as a client requested".into()
        }
        None => "nothing to change".into(),
    });
    lines
}

/// Returns what the leader waits for, as numbers for the metrics.
pub(in crate::membership) fn waits(view: &Leading) -> [(LeaderWait, usize); 6] {
    let count = |holds: &dyn Fn(NodeId) -> bool| view.members.iter().filter(|id| holds(**id)).count();
    let answers = |id: NodeId| view.answering.contains(&id);
    let outside = |id: NodeId| view.desired.excludes(id.ordinal());
    let ordinals: BTreeSet<_> = view.members.iter().map(|id| id.ordinal()).collect();
    let wanted = view.desired.range().into_iter().flat_map(OrdinalRange::ordinals);
    let missing = wanted.filter(|ordinal| !ordinals.contains(ordinal)).count();
    [
        (LeaderWait::Answer, count(&|id| !answers(id) && !outside(id))),
        (LeaderWait::CatchUp, count(&|id| answers(id) && !view.caught_up.contains(&id))),
        (LeaderWait::Join, missing + by_hand::unstarted(view).count()),
        (LeaderWait::Leave, count(&outside)),
        (LeaderWait::Commit, usize::from(!view.committed)),
        (LeaderWait::Size, usize::from(matches!(view.desired, Desired::Unknown(_)))),
    ]
}

/// Returns the number of learners that a change makes voters.
pub(in crate::membership) fn promotions(view: &Leading, change: &Change) -> usize {
    let (Change::Voters(to) | Change::Demote(to)) = change else { return 0 };
    to.iter().filter(|id| !view.configs.iter().any(|voters| voters.contains(id))).count()
}

fn desired(desired: &Desired) -> String {
    match desired {
        Desired::NotUsed => "no desired size is set".into(),
        Desired::Unknown(reason) => {
            format!("the desired size cannot be read ({reason}), so no member is added or removed")
        }
        Desired::Known(range) if range.size == 0 => {
            "0 pods are desired: the set is paused, and no member leaves".into()
        }
        Desired::Known(range) => format!("{} pods are desired, from ordinal {} on", range.size, range.start),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mvcc::cluster::Admission;

    fn leading(voters: &[NodeId], learners: &[NodeId]) -> Leading {
        let members: BTreeSet<NodeId> = voters.iter().chain(learners).copied().collect();
        Leading {
            id: NodeId::new(0, 1),
            configs: vec![voters.iter().copied().collect()],
            answering: members.clone(),
            caught_up: members.clone(),
            members,
            committed: true,
            max_voters: 5,
            desired: Desired::Known(OrdinalRange { start: 0, size: 3 }),
            ..Leading::default()
        }
    }

    const A: NodeId = NodeId::new(0, 1);
    const B: NodeId = NodeId::new(1, 1);
    const OLD: NodeId = NodeId::new(2, 1);
    const NEW: NodeId = NodeId::new(2, 1841);
    const D: NodeId = NodeId::new(3, 9);

    #[test]
    fn changes_in_words() {
        let ages = Ages::from([(NEW, Duration::from_millis(2_100))]);
        let view = leading(&[A, B, OLD], &[NEW]);
        let replaced = Change::Voters([A, B, NEW].into());
        assert_eq!(change(&view, &replaced, &ages), "2#1841 replaced 2#1, caught up in 2.1 s; 3 vote");
        let view = leading(&[A, B, D], &[NEW]);
        assert_eq!(
            change(&view, &Change::Demote([A, B, NEW].into()), &Ages::new()),
            "2#1841 votes; 3#9 votes no more: its ordinal is outside the desired range; 3 vote"
        );
        let mut view = leading(&[A, B], &[OLD, D]);
        view.admissions.insert(2, Admission { id: NEW, ..Admission::default() });
        assert_eq!(
            change(&view, &Change::Remove([OLD, D].into()), &ages),
            "no members any more: 2#1 (2#1841 has its place), 3#9 (its ordinal is outside the desired range)"
        );
        view.configs = vec![[A, B, OLD].into()];
        view.desired = Desired::NotUsed;
        assert_eq!(
            change(&view, &Change::Voters([A, B, D].into()), &ages),
            "3#9 votes; 2#1 is no member any more: its pod has another disk; 3 vote"
        );
        let mut view = leading(&[A, B], &[]);
        view.configs.push([A, B].into());
        assert_eq!(
            change(&view, &Change::Demote([A, B].into()), &ages),
            "a change that another leader began was completed; 2 vote"
        );
    }

    #[test]
    fn a_leader_says_what_it_sees_and_waits_for() {
        let mut seen = leading(&[A, B, D], &[NEW]);
        seen.answering.remove(&B);
        seen.caught_up.remove(&NEW);
        let next = Change::Demote([A, B].into());
        insta::assert_snapshot!(view(&seen, Some(&next)).join("\n"), @r"
        3 pods are desired, from ordinal 0 on
        voters: 0#1, 1#1, 3#9
        members that do not vote: 2#1841
        1#1 does not answer; it stays a member
        2#1841 has not caught up
        3#9 is outside the desired range: it leaves when its pod stops
        next: these vote: 0#1, 1#1
        ");
        let all = |view: &Leading| waits(view).map(|(_, count)| count);
        // D does not count as a pod that must answer: it leaves.
        assert_eq!(all(&seen), [1, 1, 0, 1, 0, 0]);
        seen.desired = Desired::Known(OrdinalRange { start: 0, size: 5 });
        assert_eq!(all(&seen), [1, 1, 1, 0, 0, 0], "ordinal 4 has no member");
        assert_eq!(promotions(&seen, &Change::Voters([A, B, NEW].into())), 1);
        seen.desired = Desired::Unknown("no answer in time".into());
        seen.committed = false;
        assert_eq!(all(&seen), [1, 1, 0, 0, 1, 1]);
        let lines = view(&seen, None);
        assert_eq!(
            lines[0],
            "the desired size cannot be read (no answer in time), so no member is added or removed"
        );
        assert_eq!(lines.last().unwrap(), "waiting for the last change to be committed");
    }
}
