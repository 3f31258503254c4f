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
const LEFT: &str = "left the cluster";

/// Describes a completed change, as an event.
pub(in crate::membership) fn change(view: &Leading, change: &Change, ages: &Ages) -> String {
    match change {
        Change::Voters(voters) => votes(view, voters, ages, LEFT, REQUESTED),
        Change::Demote(voters) => {
            votes(view, voters, ages, "stopped voting", "the cluster has enough voters")
        }
        Change::Remove(ids) => {
            ids.iter().map(|id| departure(view, *id, LEFT, REQUESTED)).collect::<Vec<_>>().join("; ")
        }
        Change::HandOver(_) => departure(view, view.id, "handed leadership over", REQUESTED),
        Change::Dismiss(ordinal) => {
            let name = view.newest(*ordinal).map_or_else(|| format!("ordinal {ordinal}"), |id| view.name(id));
            format!("a client requested the removal of {name}")
        }
        Change::Describe(member) => {
            let name = if member.name.is_empty() { view.name(member.node_id) } else { member.name.clone() };
            let clients =
                if member.client_urls.is_empty() { "none".into() } else { list(&member.client_urls) };
            format!("{name} has new addresses: {} for peers, {clients} for clients", member.peer_address)
        }
        Change::Expect(ordinal, urls) => format!("ordinal {ordinal} is expected at {}", urls.join(", ")),
    }
}

/// Describes a change of the `StatefulSet`, as an event.
pub(in crate::membership) fn resize(before: Option<OrdinalRange>, after: OrdinalRange) -> String {
    let size = match before {
        Some(before) if before.size == after.size => format!("replicas stay at {}", after.size),
        Some(before) => format!("replicas changed from {} to {}", before.size, after.size),
        None => format!("replicas set to {}", after.size),
    };
    let is_shifted = before.map_or(0, |before| before.start) != after.start;
    if is_shifted { format!("{size}; the first ordinal is now {}", after.start) } else { size }
}

/// Says that a member has lost its vote, its place or the lead, and why.
fn departure(view: &Leading, id: NodeId, what: &str, otherwise: &str) -> String {
    let name = view.name(id);
    if view.newest(id.ordinal()).is_some_and(|newest| newest != id) {
        return format!("the old disk of {name} {what}");
    }
    let why = if view.desired.excludes(id.ordinal()) {
        "it is scaled away"
    } else if view.configs.len() > 1 {
        "the previous leader began this change"
    } else {
        otherwise
    };
    format!("{name} {what}: {why}")
}

fn votes(view: &Leading, voters: &BTreeSet<NodeId>, ages: &Ages, others: &str, why: &str) -> String {
    let before: BTreeSet<NodeId> = view.configs.iter().flatten().copied().collect();
    let mut gone: BTreeSet<NodeId> = before.difference(voters).copied().collect();
    let mut said = Vec::new();
    for new in voters.difference(&before) {
        let took = ages.get(new).map_or_default(|age| format!(" in {:.1} s", age.as_secs_f64()));
        let old = gone.iter().copied().find(|old| old.ordinal() == new.ordinal());
        let has_new_disk = old.is_some_and(|old| gone.remove(&old));
        let what = if has_new_disk { "rejoined with a new disk" } else { "became a voter" };
        said.push(format!("{} {what}{took}", view.name(*new)));
    }
    said.extend(gone.iter().map(|id| departure(view, *id, others, why)));
    if said.is_empty() {
        said.push("completed a change that the previous leader began".into());
    }
    format!("{}; {} voter{}", said.join("; "), voters.len(), if voters.len() == 1 { "" } else { "s" })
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
        Some(Change::Voters(to) | Change::Demote(to)) => format!("next: the voters become {}", list(to)),
        Some(Change::Remove(ids)) => format!("next: remove {}", list(ids)),
        Some(Change::HandOver(to)) => format!("next: hand leadership to one of {}", list(to)),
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
        Desired::Known(OrdinalRange { start: 0, size }) => format!("desired size: {size}"),
        Desired::Known(OrdinalRange { start, size }) => format!("desired size: {size}, from ordinal {start}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::Member;
    use crate::mvcc::cluster::Admission;

    fn leading(voters: &[NodeId], learners: &[NodeId]) -> Leading {
        let members: BTreeSet<NodeId> = voters.iter().chain(learners).copied().collect();
        let named = |id: &NodeId| Member { name: format!("s-{}", id.ordinal()), ..Member::default() };
        Leading {
            id: NodeId::new(0, 1),
            described: members.iter().map(|id| (*id, named(id))).collect(),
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
        assert_eq!(change(&view, &replaced, &ages), "s-2 rejoined with a new disk in 2.1 s; 3 voters");
        let view = leading(&[A, B, D], &[NEW]);
        assert_eq!(
            change(&view, &Change::Demote([A, B, NEW].into()), &Ages::new()),
            "s-2 became a voter; s-3 stopped voting: it is scaled away; 3 voters"
        );
        let mut view = leading(&[A, B], &[OLD, D]);
        view.admissions.insert(2, Admission { id: NEW, ..Admission::default() });
        assert_eq!(
            change(&view, &Change::Remove([OLD, D].into()), &ages),
            "the old disk of s-2 left the cluster; s-3 left the cluster: it is scaled away"
        );
        view.configs = vec![[A, B, OLD].into()];
        view.desired = Desired::NotUsed;
        assert_eq!(
            change(&view, &Change::Voters([A, B, D].into()), &ages),
            "s-3 became a voter; the old disk of s-2 left the cluster; 3 voters"
        );
        let mut view = leading(&[A, B], &[]);
        view.configs.push([A, B].into());
        assert_eq!(
            change(&view, &Change::Demote([A, B].into()), &ages),
            "completed a change that the previous leader began; 2 voters"
        );
    }

    #[test]
    fn sizes_in_words() {
        let range = |start, size| OrdinalRange { start, size };
        for (before, after, text) in [
            (None, range(0, 3), "replicas set to 3"),
            (Some(range(0, 3)), range(0, 5), "replicas changed from 3 to 5"),
            (Some(range(4, 3)), range(4, 0), "replicas changed from 3 to 0"),
            (Some(range(0, 3)), range(1, 3), "replicas stay at 3; the first ordinal is now 1"),
        ] {
            assert_eq!(resize(before, after), text);
        }
    }

    #[test]
    fn a_leader_says_what_it_sees_and_waits_for() {
        let mut seen = leading(&[A, B, D], &[NEW]);
        seen.answering.remove(&B);
        seen.caught_up.remove(&NEW);
        let next = Change::Demote([A, B].into());
        insta::assert_snapshot!(view(&seen, Some(&next)).join("\n"), @r"
        desired size: 3
        voters: 0#1, 1#1, 3#9
        members that do not vote: 2#1841
        1#1 does not answer; it stays a member
        2#1841 has not caught up
        3#9 is outside the desired range: it leaves when its pod stops
        next: the voters become 0#1, 1#1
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
