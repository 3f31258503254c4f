//! Which peers a pod must ask, and what their answers prove together. Pure.

use std::collections::BTreeSet;

use crate::identity::{Membership, NodeId, Ordinal};
use crate::membership::values::answers::Answers;
use crate::membership::values::disk::{Disk, What};
use crate::membership::values::facts::Facts;

/// Returns the ordinals of the peers to ask. Before a first bootstrap the caller adds all pods behind the
/// headless service.
pub fn peers_to_ask(disk: &Disk, answers: &Answers, facts: &Facts) -> BTreeSet<Ordinal> {
    let mut ordinals = facts.peers();
    ordinals.extend(disk.membership.ids().iter().map(|id| id.ordinal()));
    ordinals.extend(last_membership(disk, answers).ids().iter().map(|id| id.ordinal()));
    ordinals.remove(&facts.ordinal);
    ordinals
}

/// Returns whether every peer that must be asked has answered, and all their disks are blank or prepared.
pub(super) fn all_are_fresh(disk: &Disk, answers: &Answers, facts: &Facts) -> bool {
    let everyone = peers_to_ask(disk, answers, facts);
    everyone.iter().all(|ordinal| answers.of(*ordinal).is_some())
        && answers
            .pods
            .values()
            .all(|asked| asked.described().is_some_and(|described| described.disk.is_fresh()))
}

/// Returns the newest known membership: that of the disk, or of a peer of the same cluster with a higher last
/// log id.
pub(in crate::membership) fn last_membership<'a>(disk: &'a Disk, answers: &'a Answers) -> &'a Membership {
    let mut newest = (disk.held.last, &disk.membership);
    if !disk.has_identity() {
        return &disk.membership;
    }
    for (_, _, described) in answers.described() {
        let peer = &described.disk;
        if peer.what == What::Member
            && same_cluster(disk, peer)
            && !peer.membership.is_empty()
            && (peer.held.last > newest.0 || newest.1.is_empty())
        {
            newest = (peer.held.last, &peer.membership);
        }
    }
    newest.1
}

/// Returns whether a pod answered as member `id` of the disk's cluster. A disk that was prepared for the
/// cluster counts: it is a voter that holds nothing yet.
pub(in crate::membership) fn answered_as(disk: &Disk, answers: &Answers, id: NodeId) -> bool {
    answers.described().any(|(_, _, described)| {
        let peer = &described.disk;
        matches!(peer.what, What::Member | What::Prepared) && same_cluster(disk, peer) && peer.node_id == id
    })
}

fn same_cluster(disk: &Disk, peer: &Disk) -> bool {
    peer.cluster == disk.cluster
}
