//! Changes of the cluster state: what the commands of the log and new memberships do to it.

use std::collections::{BTreeMap, BTreeSet};

use super::cluster::{Admission, ByHand, Cluster, ClusterCommand, ClusterEvent, Mark, Standing, Touched};
use crate::identity::{NodeId, Ordinal, is_same_or_older};
use crate::reply::Outcome;

impl Cluster {
    /// Applies `command` of the log entry at `index`. Changed items are added to `touched`.
    pub fn run(&mut self, command: &ClusterCommand, index: u64, touched: &mut Touched) -> Outcome {
        match command {
            ClusterCommand::Marks(marks) => {
                for (node, mark) in marks {
                    self.mark(*node, *mark, touched);
                }
                Outcome::Cluster
            }
            ClusterCommand::Admit { ordinal, nonce } => {
                Outcome::Admitted(self.admit(*ordinal, *nonce, index, touched))
            }
            ClusterCommand::Resize(range) => {
                touched.desired |= self.desired != Some(*range);
                self.desired = Some(*range);
                Outcome::Cluster
            }
            ClusterCommand::Note(event) => {
                self.note(event, touched);
                Outcome::Cluster
            }
            ClusterCommand::RaiseLevel { level, event } => {
                if *level > self.level {
                    self.level = *level;
                    touched.level = true;
                    self.note(event, touched);
                }
                Outcome::Cluster
            }
            // `State::apply_entry` executes these: they can be refused, or need more than the cluster state.
            ClusterCommand::Alarm(_)
            | ClusterCommand::SetMemberIds(_)
            | ClusterCommand::BeginTimeline(_)
            | ClusterCommand::Condition(..) => Outcome::Cluster,
            // `State::apply_entry` raises the revision, which is not part of the cluster state.
            ClusterCommand::RaiseRevision(_) => {
                self.dismiss_unjoined(touched);
                Outcome::Cluster
            }
            ClusterCommand::Add(adding) => Outcome::Admitted(self.add(adding, index, touched)),
            ClusterCommand::Dismiss(ordinal) => {
                self.dismiss(*ordinal, touched);
                Outcome::Cluster
            }
            ClusterCommand::Expect { ordinal, peer_urls } => {
                self.expect(*ordinal, peer_urls, touched);
                Outcome::Cluster
            }
        }
    }

    fn note(&mut self, event: &ClusterEvent, touched: &mut Touched) {
        if let Some(added) = self.events.add(event.clone()) {
            touched.events.insert(added.number);
            touched.events.extend(added.evicted);
        }
    }

    fn mark(&mut self, node: NodeId, mark: Mark, touched: &mut Touched) {
        let replaced = match self.marks.get(&node) {
            Some(old) => !mark.is_below(old) && mark != *old,
            None => true,
        };
        if replaced {
            self.marks.insert(node, mark);
            touched.marks.insert(node);
        }
    }

    /// Admits a disk. The same nonce gets the same id until the disk may have acknowledged something under
    /// it. A disk that asks again after that was rolled back.
    fn admit(&mut self, ordinal: Ordinal, nonce: u64, index: u64, touched: &mut Touched) -> Option<NodeId> {
        if matches!(self.by_hand.get(&ordinal), Some(ByHand::Dismissed)) {
            return None;
        }
        if let Some(id) = self.claim(ordinal, nonce, touched) {
            return Some(id);
        }
        if let Some(newest) = self.admissions.get(&ordinal) {
            let unused = newest.standing <= Standing::Learner && !self.marks.contains_key(&newest.id);
            if newest.nonce == nonce && unused {
                return Some(newest.id);
            }
            // An entry contains at most one admission of an ordinal, because a second one would get the same
            // id.
            if newest.id.incarnation() >= index {
                return None;
            }
        }
        let id = NodeId::new(ordinal, index);
        self.admissions.insert(ordinal, Admission { id, nonce, standing: Standing::Admitted });
        touched.admissions.insert(ordinal);
        Some(id)
    }

    /// Applies a membership. `members` maps each member to whether it votes. Changed items are added to
    /// `touched`.
    pub fn note_membership(&mut self, members: &BTreeMap<NodeId, bool>, touched: &mut Touched) {
        for id in members.keys() {
            let newest = self.admissions.entry(id.ordinal()).or_default();
            if newest.id < *id {
                *newest = Admission { id: *id, ..Admission::default() };
            }
        }
        for (ordinal, newest) in &mut self.admissions {
            let standing = match members.get(&newest.id) {
                Some(true) => Standing::Voter,
                Some(false) => newest.standing.max(Standing::Learner),
                None if newest.standing == Standing::Admitted => Standing::Admitted,
                None => Standing::Removed,
            };
            if standing != newest.standing {
                newest.standing = standing;
                touched.admissions.insert(*ordinal);
            }
        }
        self.alarms.remove_former_members(|id| members.contains_key(&id), &mut touched.alarms);
        self.note_promoted(members, touched);
        let removed = self.removed(&members.keys().copied().collect());
        let is_removed = |id: &NodeId| {
            !members.contains_key(id) && removed.iter().any(|gone| is_same_or_older(*id, *gone))
        };
        let useless: Vec<_> = self.marks.keys().copied().filter(is_removed).collect();
        for id in useless {
            self.marks.remove(&id);
            touched.marks.insert(id);
        }
    }

    /// Returns the newest removed id of each ordinal. That id and all lower ones never come back. `members`
    /// are the members of the newest applied membership.
    pub fn removed(&self, members: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let of_ordinal = |(ordinal, newest): (&Ordinal, &Admission)| {
            if newest.standing == Standing::Removed {
                return Some(newest.id);
            }
            // The previous disk is replaced only once no membership contains it.
            let replacing = members.iter().any(|id| id.ordinal() == *ordinal && *id < newest.id);
            let below = newest.id.incarnation().saturating_sub(1);
            (!replacing && below > 0).then(|| NodeId::new(*ordinal, below))
        };
        self.admissions.iter().filter_map(of_ordinal).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: NodeId = NodeId::new(2, 1);

    fn admit(cluster: &mut Cluster, nonce: u64, index: u64) -> Option<NodeId> {
        let mut touched = Touched::default();
        let before = cluster.clone();
        let outcome = cluster.run(&ClusterCommand::Admit { ordinal: 2, nonce }, index, &mut touched);
        assert_eq!(touched.admissions.contains(&2), *cluster != before, "what changed is written");
        match outcome {
            Outcome::Admitted(id) => id,
            other => panic!("{other:?}"),
        }
    }

    fn members(cluster: &mut Cluster, members: &[(NodeId, bool)]) {
        let before = cluster.clone();
        let mut touched = Touched::default();
        cluster.note_membership(&members.iter().copied().collect(), &mut touched);
        let changed = before.admissions != cluster.admissions;
        assert_eq!(!touched.admissions.is_empty(), changed, "what changed is written");
    }

    fn removed(cluster: &Cluster, members: &[NodeId]) -> Vec<NodeId> {
        cluster.removed(&members.iter().copied().collect()).into_iter().collect()
    }

    fn founded() -> Cluster {
        let mut cluster = Cluster::default();
        members(&mut cluster, &[(OLD, true)]);
        assert_eq!(cluster.admissions[&2], Admission { id: OLD, nonce: 0, standing: Standing::Voter });
        cluster
    }

    #[test]
    fn a_nonce_keeps_its_id_until_the_disk_may_have_acknowledged_something() {
        let mut cluster = founded();
        let new = admit(&mut cluster, 7, 50).unwrap();
        assert_eq!(new, NodeId::new(2, 50), "the incarnation is the index of the entry");
        assert_eq!(admit(&mut cluster, 7, 60), Some(new));
        members(&mut cluster, &[(OLD, true), (new, false)]);
        assert_eq!(admit(&mut cluster, 7, 61), Some(new), "a learner that was never heard of");
        let mut marked = cluster.clone();
        let mark = ClusterCommand::Marks(vec![(new, Mark::default())]);
        marked.run(&mark, 62, &mut Touched::default());
        assert_eq!(admit(&mut marked, 7, 63), Some(NodeId::new(2, 63)), "a mark names it");
        members(&mut cluster, &[(new, true)]);
        assert_eq!(admit(&mut cluster, 7, 64), Some(NodeId::new(2, 64)), "it voted");
    }

    #[test]
    fn another_nonce_gets_another_id_and_never_twice_the_same() {
        let mut cluster = founded();
        let first = admit(&mut cluster, 7, 50).unwrap();
        assert_eq!(admit(&mut cluster, 8, 50), None, "the second of one entry asks again");
        let second = admit(&mut cluster, 8, 51).unwrap();
        assert!(first < second);
        assert_eq!(admit(&mut cluster, 7, 52), Some(NodeId::new(2, 52)), "7 is not the newest any more");
    }

    #[test]
    fn what_is_removed_is_known_for_ever_and_nothing_before() {
        let mut cluster = founded();
        assert_eq!(removed(&cluster, &[OLD]), []);
        let new = admit(&mut cluster, 7, 50).unwrap();
        assert_eq!(removed(&cluster, &[OLD]), [], "admitted is not replaced");
        let mark = ClusterCommand::Marks(vec![(OLD, Mark::default()), (new, Mark::default())]);
        cluster.run(&mark, 51, &mut Touched::default());
        members(&mut cluster, &[(OLD, true), (new, true)]);
        assert_eq!(removed(&cluster, &[OLD, new]), [], "the joint membership has both");
        members(&mut cluster, &[(new, true)]);
        assert_eq!(removed(&cluster, &[new]), [NodeId::new(2, 49)]);
        assert_eq!(cluster.marks.keys().collect::<Vec<_>>(), [&new], "marks of removed disks are of no use");
        members(&mut cluster, &[]);
        assert_eq!(removed(&cluster, &[]), [new]);
        assert_eq!(
            admit(&mut cluster, 7, 60),
            Some(NodeId::new(2, 60)),
            "a removed disk comes back as another"
        );
        assert!(cluster.marks.is_empty());
    }
}
