//! Whether the leader admits a disk to its cluster. Pure: the leader's view × the applicant → yes, or the
//! reason for a refusal.
//!
//! The leader refuses an ordinal outside the desired size, or one whose present disk still answers in consensus. It
//! always waits for that disk's timeout, because any process can answer under a pod's name.

use super::by_hand;
use crate::identity::{ClusterId, Level, Member, NodeId, Ordinal};
use crate::membership::values::facts::Desired;
use crate::membership::values::leading::Leading;

/// A disk that asks to be admitted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applicant {
    /// The cluster to join.
    pub cluster: ClusterId,
    /// Random number that identifies the disk until it has a node id; never 0.
    pub nonce: u64,
    /// The ordinal of its pod.
    pub ordinal: Ordinal,
    /// Name and addresses of the future member, without a node id.
    pub member: Member,
    /// Highest level that the applicant's version reads.
    pub reads: Level,
}

/// Why the leader refuses a disk. The disk asks again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdmitRefusal {
    /// This member does not lead.
    #[error("this member does not lead")]
    NotLeader,
    /// The applicant wants to join another cluster.
    #[error("this is cluster {0}")]
    OtherCluster(ClusterId),
    /// The applicant's version is too old for the cluster.
    #[error("this version is too old for the cluster: {0}")]
    TooOld(String),
    /// The ordinal is outside the desired range.
    #[error("ordinal {0} is outside the desired range")]
    Outside(Ordinal),
    /// Outside a `StatefulSet`: the ordinal was not added, or was removed.
    #[error("ordinal {0} is not a member: it was not added at {1}, or was removed since")]
    NotListed(Ordinal, String),
    /// The present member of this ordinal answers in consensus.
    #[error("{0} is a member and answers")]
    StillThere(NodeId),
    /// The request is incomplete.
    #[error("{0}")]
    Wrong(String),
    /// The admission was not committed in time, but may still be committed. The same nonce gets the same id.
    #[error("the admission was not committed: {0}")]
    NotCommitted(String),
}

/// Checks whether `applicant` may join the cluster that this member leads.
///
/// # Errors
/// Returns the reason for a refusal.
pub fn may_join(
    cluster: ClusterId,
    view: Option<&Leading>,
    desired: &Desired,
    applicant: &Applicant,
) -> Result<(), AdmitRefusal> {
    let ordinal = applicant.ordinal;
    if applicant.nonce == 0 || applicant.member.peer_address.is_empty() {
        return Err(AdmitRefusal::Wrong("the request lacks a nonce or a peer address".into()));
    }
    if applicant.cluster != cluster {
        return Err(AdmitRefusal::OtherCluster(cluster));
    }
    let view = view.ok_or(AdmitRefusal::NotLeader)?;
    if desired.range().is_some_and(|range| !range.contains(ordinal)) {
        return Err(AdmitRefusal::Outside(ordinal));
    }
    if !by_hand::is_listed(view, ordinal, &applicant.member.peer_address) {
        return Err(AdmitRefusal::NotListed(ordinal, applicant.member.peer_address.clone()));
    }
    match view.answering.iter().find(|id| id.ordinal() == ordinal) {
        Some(present) => Err(AdmitRefusal::StillThere(*present)),
        None => Ok(()),
    }
}

/// Checks that the leader's own `--peers` name `applicant`. `listed` is their address for its ordinal.
///
/// # Errors
/// Returns a refusal after which the applicant asks again, because the list may be growing member by member.
pub(in crate::membership) fn check_listed(
    listed: Option<&str>,
    applicant: &Applicant,
) -> Result<(), AdmitRefusal> {
    let (ordinal, address) = (applicant.ordinal, &applicant.member.peer_address);
    if listed.is_some_and(|listed| listed.eq_ignore_ascii_case(address)) {
        return Ok(());
    }
    Err(AdmitRefusal::Wrong(format!(
        "the leader's --peers do not have {address} at ordinal {ordinal}; restart the members with a list that has it"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::OrdinalRange;

    #[test]
    fn who_may_join() {
        let (cluster, id) = (ClusterId(7), NodeId::new(2, 1));
        let member = Member { peer_address: "s-2:2380".into(), ..Member::default() };
        let good = Applicant { cluster, nonce: 9, ordinal: 2, member, reads: Level::FIRST };
        let mut view = Leading { id: NodeId::new(0, 1), ..Leading::default() };
        view.answering.insert(view.id);
        let range = |start, size| Desired::Known(OrdinalRange { start, size });
        let ask = |applicant: &Applicant, view: &Leading, desired: &Desired| {
            may_join(cluster, Some(view), desired, applicant)
        };
        for desired in [Desired::NotUsed, Desired::Unknown("no API server".into()), range(0, 3), range(2, 1)]
        {
            assert_eq!(ask(&good, &view, &desired), Ok(()), "{desired:?}");
        }
        for desired in [range(0, 2), range(3, 9), range(0, 0)] {
            assert_eq!(ask(&good, &view, &desired), Err(AdmitRefusal::Outside(2)));
        }
        assert_eq!(may_join(cluster, None, &Desired::NotUsed, &good), Err(AdmitRefusal::NotLeader));
        let elsewhere = Applicant { cluster: ClusterId(8), ..good.clone() };
        assert_eq!(ask(&elsewhere, &view, &Desired::NotUsed), Err(AdmitRefusal::OtherCluster(cluster)));
        let nameless = Applicant { nonce: 0, ..good.clone() };
        assert!(matches!(ask(&nameless, &view, &Desired::NotUsed), Err(AdmitRefusal::Wrong(_))));
        view.answering.insert(id);
        assert_eq!(ask(&good, &view, &Desired::NotUsed), Err(AdmitRefusal::StillThere(id)));
    }
}
