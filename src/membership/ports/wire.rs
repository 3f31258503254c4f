//! Conversions between this folder's values and the protobuf messages of the membership service. Peers can
//! send anything: an invalid message becomes an error that names the field.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use tonic::metadata::MetadataMap;

use super::local::Prepared;
use crate::identity::{Boot, ClusterId, Level, Member, Membership, NodeId, Ordinal, OrdinalRange};
use crate::limits;
use crate::membership::change_rules::admission::Applicant;
use crate::membership::values::answers::{ConsensusView, Described};
use crate::membership::values::disk::{Disk, Held, LogId, Vote, What};
use crate::membership::values::requested_change::{ChangeRefusal, Granted, RequestedChange, Update};
use crate::mvcc::cluster::Mark;
use crate::proto::peer::description::Kind;
use crate::proto::peer::{change_request, change_response};
use crate::proto::{log, peer};

/// Why a message is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(in crate::membership) enum WireError {
    #[error("it lacks {0}")]
    Lacks(&'static str),
    #[error("it says {value} for {field}")]
    Value { field: &'static str, value: i64 },
    #[error("it has {count} {what}, more than {most}")]
    TooMany { what: &'static str, count: usize, most: usize },
}

/// Encodes the peers that this pod is connected to, with their addresses.
pub(in crate::membership) fn whereabouts(connected: Vec<(String, SocketAddr)>) -> Vec<peer::Whereabouts> {
    let one = |(pod, address): (_, SocketAddr)| peer::Whereabouts { pod, address: address.to_string() };
    connected.into_iter().map(one).collect()
}

pub(in crate::membership) fn description(
    disk: &Disk,
    consensus: Option<&ConsensusView>,
) -> peer::Description {
    let kind = match disk.what {
        What::Blank => Kind::Blank,
        What::Prepared => Kind::Prepared,
        What::Joining => Kind::Joining,
        What::Member => Kind::Member,
        What::Lost { .. } => Kind::Lost,
    };
    peer::Description {
        kind: kind.into(),
        ordinal: u32::from(disk.ordinal),
        cluster_id: disk.cluster.0,
        supersedes: disk.supersedes.iter().map(|cluster| cluster.0).collect(),
        node_id: disk.node_id.0,
        boot: disk.boot.number,
        boot_random: disk.boot.random,
        vote: Some(peer::Vote { term: disk.held.vote.term, node_id: disk.held.vote.node, committed: false }),
        last: Some(peer::LogId { term: disk.held.last.term, index: disk.held.last.index }),
        membership: Some(to_membership(&disk.membership)),
        marks: Some(log::Marks {
            marks: disk
                .marks
                .iter()
                .map(|(id, mark)| log::Mark {
                    node_id: id.0,
                    boot: mark.boot,
                    vote_term: mark.vote_term,
                    vote_node: mark.vote_node,
                    log_term: mark.log_term,
                    log_index: mark.log_index,
                })
                .collect(),
        }),
        seen: disk
            .seen
            .iter()
            .map(|(id, boot)| peer::Seen { node_id: id.0, boot: boot.number, boot_random: boot.random })
            .collect(),
        removed: consensus.map_or_default(|view| view.removed.iter().map(|id| id.0).collect()),
    }
}

pub(in crate::membership) fn consensus(view: &ConsensusView) -> peer::Consensus {
    peer::Consensus {
        leader: view.leader.map_or(0, |leader| leader.0),
        term: view.term,
        applied_index: view.applied_index,
        desired: view
            .desired
            .map(|range| log::OrdinalRange { start: u32::from(range.start), size: u32::from(range.size) }),
    }
}

/// Decodes a pod's answer to Describe.
pub(in crate::membership) fn described(response: peer::DescribeResponse) -> Result<Described, WireError> {
    let description = response.description.ok_or(WireError::Lacks("a description"))?;
    let removed: BTreeSet<_> = bounded("removed ids", description.removed.len())
        .map(|()| description.removed.iter().map(|id| NodeId(*id)).collect())?;
    // The applied state names removed members even where consensus does not run.
    let consensus = match response.consensus {
        Some(view) => Some(ConsensusView {
            leader: (view.leader != 0).then_some(NodeId(view.leader)),
            term: view.term,
            applied_index: view.applied_index,
            removed,
            desired: view.desired.map(to_range).transpose()?,
        }),
        None if removed.is_empty() => None,
        None => Some(ConsensusView { removed, ..ConsensusView::default() }),
    };
    bounded("client URLs", response.client_urls.len())?;
    Ok(Described {
        disk: to_disk(description)?,
        consensus,
        member_name: response.member_name,
        client_urls: response.client_urls,
        has_root_password: response.has_root_password,
        has_backup_folder: response.has_backup_folder,
    })
}

fn to_range(range: log::OrdinalRange) -> Result<OrdinalRange, WireError> {
    let number = |field, value: u32| {
        u16::try_from(value).map_err(|_| WireError::Value { field, value: i64::from(value) })
    };
    Ok(OrdinalRange {
        start: number("the first ordinal", range.start)?,
        size: number("the size", range.size)?,
    })
}

fn to_disk(description: peer::Description) -> Result<Disk, WireError> {
    let what = match Kind::try_from(description.kind) {
        Ok(Kind::Blank) => What::Blank,
        Ok(Kind::Prepared) => What::Prepared,
        Ok(Kind::Joining) => What::Joining,
        Ok(Kind::Member) => What::Member,
        Ok(Kind::Lost) => What::Lost { reason: String::new() },
        Ok(Kind::Unknown) | Err(_) => {
            return Err(WireError::Value { field: "what its disk is", value: i64::from(description.kind) });
        }
    };
    let vote = description.vote.unwrap_or_default();
    let last = description.last.unwrap_or_default();
    let held = Held {
        vote: Vote { term: vote.term, node: vote.node_id },
        last: LogId { term: last.term, index: last.index },
    };
    let marks = description.marks.unwrap_or_default().marks;
    bounded("marks", marks.len())?;
    bounded("boots", description.seen.len())?;
    bounded("superseded clusters", description.supersedes.len())?;
    Ok(Disk {
        what,
        ordinal: to_ordinal(description.ordinal)?,
        cluster: ClusterId(description.cluster_id),
        supersedes: description.supersedes.into_iter().map(ClusterId).collect(),
        node_id: NodeId(description.node_id),
        boot: Boot { number: description.boot, random: description.boot_random },
        held,
        at_boot: held,
        membership: from_membership(description.membership.unwrap_or_default())?,
        marks: marks
            .into_iter()
            .map(|mark| {
                let log::Mark { node_id, boot, vote_term, vote_node, log_term, log_index } = mark;
                (NodeId(node_id), Mark { boot, vote_term, vote_node, log_term, log_index })
            })
            .collect(),
        seen: description
            .seen
            .into_iter()
            .map(|seen| (NodeId(seen.node_id), Boot { number: seen.boot, random: seen.boot_random }))
            .collect::<BTreeMap<_, _>>(),
    })
}

pub(in crate::membership) fn to_prepare(asked: String, prepared: &Prepared) -> peer::PrepareRequest {
    peer::PrepareRequest {
        asked,
        cluster_id: prepared.cluster.0,
        node_id: prepared.node_id.0,
        voters: Some(to_membership(&prepared.voters)),
        replaces: prepared.replaces.0,
    }
}

pub(in crate::membership) fn from_prepare(request: peer::PrepareRequest) -> Result<Prepared, WireError> {
    Ok(Prepared {
        cluster: ClusterId(request.cluster_id),
        node_id: NodeId(request.node_id),
        voters: from_membership(request.voters.ok_or(WireError::Lacks("the voters"))?)?,
        replaces: ClusterId(request.replaces),
    })
}

pub(in crate::membership) fn to_admit(asked: String, applicant: &Applicant) -> peer::AdmitRequest {
    peer::AdmitRequest {
        asked,
        cluster_id: applicant.cluster.0,
        nonce: applicant.nonce,
        ordinal: u32::from(applicant.ordinal),
        member: Some(to_member(&applicant.member)),
        level: applicant.reads.0,
    }
}

pub(in crate::membership) fn from_admit(request: peer::AdmitRequest) -> Result<Applicant, WireError> {
    let member = request.member.ok_or(WireError::Lacks("the member"))?;
    bounded("client URLs", member.client_urls.len())?;
    Ok(Applicant {
        cluster: ClusterId(request.cluster_id),
        nonce: request.nonce,
        ordinal: to_ordinal(request.ordinal)?,
        member: from_member(member),
        reads: Level::from_wire(request.level),
    })
}

fn to_ordinal(ordinal: u32) -> Result<Ordinal, WireError> {
    ordinal.try_into().map_err(|_| WireError::Value { field: "its ordinal", value: i64::from(ordinal) })
}

fn to_member(member: &Member) -> log::Member {
    log::Member {
        node_id: member.node_id.0,
        name: member.name.clone(),
        peer_address: member.peer_address.clone(),
        client_urls: member.client_urls.clone(),
    }
}

fn from_member(member: log::Member) -> Member {
    Member {
        node_id: NodeId(member.node_id),
        name: member.name,
        peer_address: member.peer_address,
        client_urls: member.client_urls,
    }
}

pub(in crate::membership) fn to_membership(membership: &Membership) -> log::Membership {
    log::Membership {
        configs: membership
            .configs
            .iter()
            .map(|config| log::Voters { node_ids: config.iter().map(|id| id.0).collect() })
            .collect(),
        members: membership.members.iter().map(to_member).collect(),
    }
}

pub(in crate::membership) fn from_membership(membership: log::Membership) -> Result<Membership, WireError> {
    bounded("members", membership.members.len())?;
    bounded("sets of voters", membership.configs.len())?;
    for config in &membership.configs {
        bounded("voters", config.node_ids.len())?;
    }
    Ok(Membership {
        configs: membership
            .configs
            .into_iter()
            .map(|config| config.node_ids.into_iter().map(NodeId).collect())
            .collect(),
        members: membership.members.into_iter().map(from_member).collect(),
    })
}

fn bounded(what: &'static str, count: usize) -> Result<(), WireError> {
    if count > limits::PEERS {
        return Err(WireError::TooMany { what, count, most: limits::PEERS });
    }
    Ok(())
}

/// Reason to examine a request again after its first change.
const STEP_DONE: &str = "the first step was done";

/// Encodes a client's request.
pub(in crate::membership) fn to_requested(requested: &RequestedChange) -> change_request::Requested {
    use crate::proto::peer::{AddMember, Published, UpdateMember};
    match requested {
        RequestedChange::Remove(id) => change_request::Requested::Remove(id.0),
        RequestedChange::Promote(id) => change_request::Requested::Promote(id.0),
        RequestedChange::Add { peer_urls, learner } => {
            change_request::Requested::Add(AddMember { peer_urls: peer_urls.clone(), learner: *learner })
        }
        RequestedChange::Update(Update { id, peer_urls, published }) => {
            change_request::Requested::Update(UpdateMember {
                node_id: id.0,
                peer_urls: peer_urls.clone(),
                published: published.clone().map(|(name, client_urls)| Published { name, client_urls }),
            })
        }
    }
}

/// Decodes a client's request that another member forwards.
///
/// # Errors
/// Returns the part that exceeds its limit.
pub(in crate::membership) fn from_requested(
    requested: change_request::Requested,
) -> Result<RequestedChange, &'static str> {
    let few = |urls: Vec<String>| {
        let fine = urls.len() <= limits::MEMBER_URLS && urls.iter().all(|url| url.len() <= limits::URL_BYTES);
        fine.then_some(urls).ok_or("too many URLs, or one that is too long")
    };
    Ok(match requested {
        change_request::Requested::Remove(id) => RequestedChange::Remove(NodeId(id)),
        change_request::Requested::Promote(id) => RequestedChange::Promote(NodeId(id)),
        change_request::Requested::Add(add) => {
            RequestedChange::Add { peer_urls: few(add.peer_urls)?, learner: add.learner }
        }
        change_request::Requested::Update(update) => {
            let published = match update.published {
                Some(said) if said.name.len() > limits::URL_BYTES => return Err("the name is too long"),
                Some(said) => Some((said.name, few(said.client_urls)?)),
                None => None,
            };
            let (id, peer_urls) = (NodeId(update.node_id), few(update.peer_urls)?);
            RequestedChange::Update(Update { id, peer_urls, published })
        }
    })
}

/// Encodes the outcome of a request's step.
pub(in crate::membership) fn to_change_outcome(
    stepped: Result<Granted, ChangeRefusal>,
) -> change_response::Outcome {
    use crate::proto::peer::{Blank, Refused};
    use change_response::Outcome;
    let refused = |code: Refused, text: &ChangeRefusal| {
        Outcome::Refused(change_response::Refusal { code: code.into(), text: text.to_string() })
    };
    match stepped {
        Ok(Granted::Done) => Outcome::Done(Blank {}),
        Ok(Granted::Next(_)) => Outcome::Again(STEP_DONE.into()),
        Ok(Granted::Added(id)) => Outcome::Added(id.0),
        Err(ChangeRefusal::NotCommitted(reason)) => Outcome::Again(reason),
        Err(text @ ChangeRefusal::NotMember) => refused(Refused::NotMember, &text),
        Err(text @ ChangeRefusal::NotLearner) => refused(Refused::NotLearner, &text),
        Err(text @ ChangeRefusal::NotCaughtUp) => refused(Refused::NotCaughtUp, &text),
        Err(text @ ChangeRefusal::TooFew) => refused(Refused::TooFew, &text),
        Err(text @ ChangeRefusal::Against(_)) => refused(Refused::Against, &text),
        Err(text @ ChangeRefusal::UrlTaken) => refused(Refused::UrlTaken, &text),
        Err(text @ ChangeRefusal::TooManyLearners) => refused(Refused::TooManyLearners, &text),
        Err(text @ ChangeRefusal::Unhealthy) => refused(Refused::Unhealthy, &text),
        Err(ChangeRefusal::Unknown(reason)) => {
            Outcome::Refused(change_response::Refusal { code: Refused::Unknown.into(), text: reason })
        }
    }
}

pub(in crate::membership) fn from_refusal(refused: change_response::Refusal) -> ChangeRefusal {
    use crate::proto::peer::Refused;
    match Refused::try_from(refused.code) {
        Ok(Refused::NotMember) => ChangeRefusal::NotMember,
        Ok(Refused::NotLearner) => ChangeRefusal::NotLearner,
        Ok(Refused::NotCaughtUp) => ChangeRefusal::NotCaughtUp,
        Ok(Refused::TooFew) => ChangeRefusal::TooFew,
        Ok(Refused::UrlTaken) => ChangeRefusal::UrlTaken,
        Ok(Refused::TooManyLearners) => ChangeRefusal::TooManyLearners,
        Ok(Refused::Unhealthy) => ChangeRefusal::Unhealthy,
        Ok(Refused::Unknown) => ChangeRefusal::Unknown(refused.text),
        // A newer leader can send a code that is unknown here. Its text still gives the reason.
        Ok(Refused::Against | Refused::Unspecified) | Err(_) => ChangeRefusal::Against(refused.text),
    }
}

/// Header of an answer to `Prepare`: the highest level that the founder reads.
const LEVEL_HEADER: &str = "setstone-level";

/// Names the level that this version reads in the headers of an answer.
pub(in crate::membership) fn set_level(headers: &mut MetadataMap) {
    headers.insert(LEVEL_HEADER, Level::NEWEST.0.into());
}

/// Returns the level in the headers of an answer; `None` if they name none.
pub(in crate::membership) fn level_in(headers: &MetadataMap) -> Result<Option<Level>, String> {
    let Some(named) = headers.get(LEVEL_HEADER) else { return Ok(None) };
    let number = named.to_str().ok().and_then(|text| text.parse().ok()).ok_or("its level is not a number")?;
    Ok(Some(Level::from_wire(number)))
}

/// Header of a hello with the sender's peer address, outside a `StatefulSet`. Older versions ignore it.
const PEER_ADDRESS_HEADER: &str = "setstone-peer-address-bin";

/// Names the sender's peer address in the headers of a hello.
pub(in crate::membership) fn set_peer_address(headers: &mut MetadataMap, address: &str) {
    headers.insert_bin(PEER_ADDRESS_HEADER, tonic::metadata::MetadataValue::from_bytes(address.as_bytes()));
}

/// Returns the peer address in the headers of a hello; `None` if they name no valid one.
pub(in crate::membership) fn peer_address_in(headers: &MetadataMap) -> Option<String> {
    let bytes = headers.get_bin(PEER_ADDRESS_HEADER)?.to_bytes().ok()?;
    String::from_utf8(bytes.into()).ok().filter(|address| address.len() <= crate::limits::URL_BYTES)
}

#[cfg(test)]
#[path = "wire_tests.rs"]
mod tests;
