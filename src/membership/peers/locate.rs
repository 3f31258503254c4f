//! Finds out which member a process without an identity is, outside a `StatefulSet`: the member that was
//! added at its peer URL, or that has this address in the membership. Only the leader can answer.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::time::{sleep, timeout};

use crate::discovery::{AddressBook, Directory, Path, Peer, PeerChannels};
use crate::identity::{Membership, Ordinal};
use crate::limits;
use crate::membership::change_rules::by_hand;
use crate::membership::ports::wire;
use crate::membership::values::leading::Leading;
use crate::mvcc::cluster::ByHand;
use crate::proto::peer::membership_client::MembershipClient;
use crate::proto::peer::{LocateRequest, LocateResponse, locate_response};

/// Answer to a process that asks which member it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::membership) enum Found {
    /// The process is the member with this ordinal.
    Ordinal(Ordinal),
    /// No member is expected at this address; the reason.
    Refused(String),
    /// This member does not lead, and only the leader can answer.
    NotLeader,
}

/// Returns the member at this peer address. Pure.
pub(in crate::membership) fn find(
    view: Option<&Leading>,
    membership: &Membership,
    peer_address: &str,
) -> Found {
    let Some(view) = view else { return Found::NotLeader };
    if view.rules.is_none() {
        return Found::Refused("the membership of this cluster follows a StatefulSet".into());
    }
    let is_here = |url: &String| by_hand::address(url) == peer_address;
    let added = view.by_hand.iter().find_map(|(ordinal, by_hand)| match by_hand {
        ByHand::Added(added) if added.peer_urls.iter().any(is_here) => Some(*ordinal),
        _ => None,
    });
    let is_member = || {
        let mut members = membership.members.iter().filter(|member| member.peer_address == peer_address);
        let ordinal = members.next()?.node_id.ordinal();
        by_hand::is_listed(view, ordinal, peer_address).then_some(ordinal)
    };
    match added.or_else(is_member) {
        Some(ordinal) => Found::Ordinal(ordinal),
        None => Found::Refused(format!(
            "no member was added at {peer_address}, or it was removed: add it with MemberAdd first"
        )),
    }
}

pub(in crate::membership) fn response(found: Found, membership: &Membership) -> LocateResponse {
    use locate_response::Outcome;
    let outcome = match found {
        Found::Ordinal(ordinal) => Outcome::Ordinal(u32::from(ordinal)),
        Found::Refused(reason) => Outcome::Refused(reason),
        Found::NotLeader => Outcome::Again("this member does not lead".into()),
    };
    LocateResponse { outcome: Some(outcome), membership: Some(wire::to_membership(membership)) }
}

/// A process's place among the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Located {
    /// Ordinal of the process.
    pub ordinal: Ordinal,
    /// All members that have an address.
    pub members: Vec<Peer>,
}

/// Asks the members at `named` (`host:port`), and those that they report, until the leader returns the member
/// at `own`. Runs until the leader answers: the caller sets a deadline. `book` creates the address book.
///
/// # Errors
/// Returns the reason if the leader expects no member at `own`, or if `named` contains no other address.
pub async fn locate(
    book: impl FnOnce(Directory) -> Arc<AddressBook>,
    named: &[String],
    own: &str,
) -> Result<Located, String> {
    let mut addresses: BTreeSet<String> = named.iter().filter(|address| *address != own).cloned().collect();
    if addresses.is_empty() {
        return Err(
            "only another member can tell which member this is, and --initial-cluster names none".into()
        );
    }
    let here = Peer::parse(0, own).map_err(|error| error.to_string())?;
    let directory = Directory::Members { own: here, peers: Vec::new() };
    let channels = PeerChannels::new(book(directory));
    let mut logged = String::new();
    loop {
        let mut reasons = Vec::new();
        for (number, address) in (1..).zip(addresses.clone()) {
            match ask(&channels, number, &address, own).await {
                Ok((Outcome::Located(located), _)) => return Ok(located),
                Ok((Outcome::Refused(reason), _)) => return Err(format!("{address}: {reason}")),
                Ok((Outcome::Again(reason), members)) => {
                    let others = members.iter().map(ToString::to_string).filter(|address| address != own);
                    addresses.extend(others.take(limits::PEERS));
                    reasons.push(format!("{address}: {reason}"));
                }
                Err(reason) => reasons.push(format!("{address}: {reason}")),
            }
        }
        let reason = reasons.join("; ");
        if reason != logged {
            tracing::info!(reason, "waiting for a leader that can tell which member this is");
            logged = reason;
        }
        addresses = addresses.into_iter().take(limits::PEERS).collect();
        sleep(limits::HELLO_INTERVAL).await;
    }
}

enum Outcome {
    Located(Located),
    Refused(String),
    Again(String),
}

async fn ask(
    channels: &PeerChannels,
    number: Ordinal,
    address: &str,
    own: &str,
) -> Result<(Outcome, Vec<Peer>), String> {
    let peer = Peer::parse(number, address).map_err(|error| error.to_string())?;
    let mut client = MembershipClient::new(channels.channel(&peer, Path::Data))
        .max_decoding_message_size(limits::HELLO_BYTES);
    let request = LocateRequest { peer_address: own.to_owned() };
    let answer = timeout(limits::HELLO_TIMEOUT, client.locate(request))
        .await
        .map_err(|_| "no answer in time".to_owned())?
        .map_err(|status| status.message().to_owned())?
        .into_inner();
    let membership = wire::from_membership(answer.membership.unwrap_or_default())
        .map_err(|error| format!("its answer is invalid: {error}"))?;
    let parse =
        |member: &crate::identity::Member| Peer::parse(member.node_id.ordinal(), &member.peer_address).ok();
    let members: Vec<Peer> = membership.members.iter().filter_map(parse).collect();
    let outcome = match answer.outcome {
        Some(locate_response::Outcome::Ordinal(ordinal)) => {
            let ordinal =
                ordinal.try_into().map_err(|_| format!("its answer has the invalid ordinal {ordinal}"))?;
            Outcome::Located(Located { ordinal, members: members.clone() })
        }
        Some(locate_response::Outcome::Refused(reason)) => Outcome::Refused(reason),
        Some(locate_response::Outcome::Again(reason)) => Outcome::Again(reason),
        None => Outcome::Again("its answer is empty".into()),
    };
    Ok((outcome, members))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{FIRST_ADDED, Member, NodeId};
    use crate::membership::values::leading::Rules;
    use crate::mvcc::cluster::{Added, Admission};

    fn member(id: NodeId, at: &str) -> Member {
        Member { node_id: id, peer_address: at.into(), ..Member::default() }
    }

    #[test]
    fn the_leader_knows_who_is_where() {
        let (old, kept, added) = (NodeId::new(1, 1), NodeId::new(0, 1), NodeId::new(FIRST_ADDED, 9));
        let membership = Membership {
            configs: vec![vec![kept, old]],
            members: vec![member(kept, "a:1"), member(old, "b:1")],
        };
        let by_hand = |url: &str| ByHand::Added(Added { peer_urls: vec![url.into()], learner: false });
        let mut view = Leading {
            id: kept,
            members: [kept, old].into(),
            rules: Some(Rules { strict: true, max_learners: 1 }),
            by_hand: [(FIRST_ADDED, by_hand("http://c:1"))].into(),
            admissions: [(FIRST_ADDED, Admission { id: added, ..Admission::default() })].into(),
            ..Leading::default()
        };
        let at = |view: &Leading, address| find(Some(view), &membership, address);
        assert_eq!(at(&view, "a:1"), Found::Ordinal(0));
        assert_eq!(at(&view, "c:1"), Found::Ordinal(FIRST_ADDED));
        assert!(matches!(at(&view, "d:1"), Found::Refused(_)));
        assert_eq!(find(None, &membership, "a:1"), Found::NotLeader, "a follower may lag");
        // It was removed, and another member was added in its place.
        view.by_hand.insert(1, ByHand::Dismissed);
        assert!(matches!(at(&view, "b:1"), Found::Refused(_)));
        view.by_hand.insert(FIRST_ADDED, by_hand("http://b:1"));
        assert_eq!(at(&view, "b:1"), Found::Ordinal(FIRST_ADDED));
        view.rules = None;
        assert!(matches!(at(&view, "a:1"), Found::Refused(_)), "a StatefulSet");
    }
}
