//! The missing pods for whose sake a pod without a leader is ready (docs/design/ready.md). Pure.
//!
//! Readiness also lets a rollout replace the next pod. So a pod that does not serve is ready only if Kubernetes has something
//! else to do first.
//!
//! With `OrderedReady`, Kubernetes waits for this pod if a higher requested pod does not exist, or a pod that is not
//! requested still answers. The pod also assumes that if the set does not request this pod, has size 0, or is
//! unreadable: reads have failed for 30 s, or for the first 10 s of a start. Each peer first gets 2 s to answer,
//! because it may know a leader.
//!
//! A pod that cannot read its set can therefore let a bad rollout continue, if it expects more pods than there are.

use tokio::time::Instant;

use crate::env::kubernetes::PodManagement;
use crate::identity::{Ordinal, OrdinalRange};
use crate::limits;
use crate::membership::start_rules::evidence::{answered_as, last_membership, peers_to_ask};
use crate::membership::start_rules::resume;
use crate::membership::tasks::size::Size;
use crate::membership::values::answers::{Answer, Answers};
use crate::membership::values::disk::{Disk, What};
use crate::membership::values::facts::{Desired, Facts};

/// Missing pods that a cluster without a leader needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Needed {
    /// Names of needed pods that do not exist.
    pub absent: Vec<String>,
    /// Whether the present pods cannot elect a leader or found a cluster without them.
    pub cannot_do_without: bool,
}

/// Returns the missing pods that make this pod ready while there is no leader, in a set with `OrderedReady`. This holds for
/// every disk, even a refused one: otherwise Kubernetes would not create the next pod.
pub fn needed(disk: &Disk, answers: &Answers, facts: &Facts) -> Needed {
    let mut needed = missing(disk, answers, facts);
    let Some(range) = facts.requested.filter(|range| range.contains(facts.ordinal)) else { return needed };
    // A silent pod does not count: this pod may be the one that cannot talk, and would still be ready when that one is gone.
    let holds_back_deletion = answers.described().any(|(_, asked, _)| !range.contains(asked.ordinal));
    if !holds_back_deletion {
        let follows = |ordinal| ordinal > facts.ordinal && range.contains(ordinal);
        needed.absent.retain(|name| answers.pods.get(name).is_some_and(|asked| follows(asked.ordinal)));
        needed.cannot_do_without &= !needed.absent.is_empty();
    }
    needed
}

/// Returns the missing pods that the cluster needs while it has no leader, whether Kubernetes will create them or not.
pub(in crate::membership) fn missing(disk: &Disk, answers: &Answers, facts: &Facts) -> Needed {
    let everyone = peers_to_ask(disk, answers, facts);
    let absent: Vec<_> = answers
        .pods
        .iter()
        .filter(|(_, asked)| everyone.contains(&asked.ordinal) && asked.answer.is_absent())
        .map(|(name, _)| name.clone())
        .collect();
    let cannot_do_without = match disk.what {
        // A quorum suffices, unless this disk is the only voter that it knows.
        What::Member => {
            let membership = last_membership(disk, answers);
            let present = |id| id == disk.node_id || answered_as(disk, answers, id);
            !membership.has_quorum(present) || !resume::silent_peers(disk, answers, facts).is_empty()
        }
        // A first bootstrap needs every pod.
        What::Blank | What::Prepared => true,
        // These disks need a leader, which a quorum of the present members can elect.
        What::Joining | What::Lost { .. } => !answers.described().any(|(_, _, described)| {
            let peer = &described.disk;
            let voters = &peer.membership;
            peer.what == What::Member
                && voters.has_quorum(|id| id == peer.node_id || answered_as(peer, answers, id))
        }),
    };
    Needed { cannot_do_without: cannot_do_without && !absent.is_empty(), absent }
}

/// What readiness knows about the pod's `StatefulSet`. A rollout needs only a moment of readiness, so neither a first read
/// that still runs nor one that fails makes the set unreadable at once.
#[derive(Default)]
pub(in crate::membership) struct KnownSet {
    /// Time of the first update.
    since: Option<Instant>,
    /// Whether the first reads still have time to succeed.
    is_unread: bool,
    /// The requested pods, and when they were last known.
    requested: Option<(OrdinalRange, Instant)>,
    management: PodManagement,
}

impl KnownSet {
    pub(in crate::membership) fn update(&mut self, size: &Size, now: Instant) {
        let recent = self.requested.filter(|(_, at)| now.duration_since(*at) < limits::OWNER_MEMORY);
        let requested = size.requested().map(|range| (range, now)).or(recent);
        let is_early = now.duration_since(*self.since.get_or_insert(now)) < limits::OWNER_PATIENCE;
        self.is_unread = is_early && requested.is_none() && matches!(size.desired, Desired::Unknown(_));
        (self.requested, self.management) = (requested, size.management);
    }

    /// Returns whether the set requests this pod, or is still being read.
    pub(in crate::membership) fn may_request(&self, ordinal: Ordinal) -> bool {
        self.is_unread || self.requested.is_some_and(|(range, _)| range.contains(ordinal))
    }

    /// Returns the missing pods that make this pod ready while there is no leader.
    pub(in crate::membership) fn needed(&self, disk: &Disk, answers: &Answers, facts: &Facts) -> Needed {
        let requested = self.requested.map(|(range, _)| range);
        let is_requested = requested.is_some_and(|range| range.contains(facts.ordinal));
        // Before its peers have answered, a pod cannot know that there is no leader.
        let is_asking = answers
            .pods
            .values()
            .any(|asked| asked.answer == Answer::NotAsked && asked.asked_for < limits::HELLO_TIMEOUT);
        if self.is_unread || is_asking || is_requested && self.management == PodManagement::Parallel {
            return Needed::default();
        }
        needed(disk, answers, &Facts { requested, ..facts.clone() })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::env::owner::Seen;
    use crate::membership::values::answers::Asked;

    /// Returns whether the blank pod 1 of three founders is ready, while pod 2 does not exist.
    fn is_ready(set: &KnownSet) -> bool {
        let absent = Asked { ordinal: 2, answer: Answer::Unlisted, ..Asked::default() };
        let answers = Answers { pods: [("s-2".into(), absent)].into(), ..Answers::default() };
        let facts = Facts { ordinal: 1, expected: 3, ..Facts::default() };
        set.needed(&Disk::blank(1), &answers, &facts).cannot_do_without
    }

    fn pods(size: u16) -> Size {
        Seen::Wants { start: 0, size, generation: 2 }.into()
    }

    #[test]
    fn a_slow_or_failed_read_does_not_let_a_rollout_continue() {
        let (mut set, begin) = (KnownSet::default(), Instant::now());
        let failed = Size::from(Seen::Unknown("500".into()));
        let (first, later) = (limits::OWNER_PATIENCE, limits::OWNER_MEMORY);
        for (after, size, expected) in [
            (Duration::ZERO, &failed, false),
            (first / 2, &failed, false),
            (first, &failed, true),
            (first, &pods(2), false),
            (first + later / 2, &failed, false),
            (first + later, &failed, true),
        ] {
            set.update(size, begin + after);
            assert_eq!(is_ready(&set), expected, "{size:?} after {after:?}");
        }
    }

    #[test]
    fn a_new_pod_is_not_ready_before_its_peers_could_name_their_leader() {
        let mut set = KnownSet::default();
        set.update(&pods(3), Instant::now());
        for (asked_for, expected) in [(Duration::ZERO, false), (limits::HELLO_TIMEOUT, true)] {
            let slow = Asked { ordinal: 0, answer: Answer::NotAsked, asked_for };
            let absent = Asked { ordinal: 2, answer: Answer::Unlisted, asked_for };
            let pods = [("s-0".into(), slow), ("s-2".into(), absent)].into();
            let facts = Facts { ordinal: 1, expected: 3, ..Facts::default() };
            let needed = set.needed(&Disk::blank(1), &Answers { pods, ..Answers::default() }, &facts);
            assert_eq!(needed.cannot_do_without, expected);
        }
    }

    #[test]
    fn a_parallel_set_needs_no_ready_pod_to_create_the_next() {
        use PodManagement::{OrderedReady, Parallel, Unknown};
        for (management, size, expected) in [
            (OrderedReady, 3, true),
            (Unknown, 3, true),
            (Parallel, 3, false),
            (Parallel, 1, true),
            (Parallel, 0, true),
        ] {
            let mut set = KnownSet::default();
            set.update(&Size { management, ..pods(size) }, Instant::now());
            assert_eq!(is_ready(&set), expected, "{size} pods with {management:?}");
        }
    }
}
