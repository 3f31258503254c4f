//! etcd's Cluster service, and Setstone's own Members service.

use bytes::Bytes;
use tonic::Code;

use crate::api::calls::permission::Caller;
use crate::api::context::Context;
use crate::api::wire::{convert, texts};
use crate::error::Error;
use crate::identity::Level;
use crate::limits;
use crate::membership::{ChangeRefusal, RequestedChange, Update};
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::{Command, Request};
use crate::proto::client;
use crate::proto::etcdserverpb as pb;
use crate::raft::store::EventInfo;
use crate::transport::{Failure, grpc};

/// Lists the members.
pub(in crate::api) async fn member_list(
    api: &Context,
    request: pb::MemberListRequest,
) -> Result<Bytes, Failure> {
    if request.linearizable {
        api.store.barrier().await.map_err(|error| texts::failure(&error))?;
    }
    let (header, members) = listed(api);
    if members.is_empty() {
        // The member is starting. Clients replace their endpoints by this list, so an empty one must not reach them.
        return Err(texts::failure(&Error::NotServing("the member is starting".into())));
    }
    Ok(grpc::encode(&pb::MemberListResponse { header, members }))
}

/// Removes a member. If its ordinal is within the desired size, its pod joins again as a new member.
pub(in crate::api) async fn member_remove(
    api: &Context,
    caller: &Caller,
    request: pb::MemberRemoveRequest,
) -> Result<Bytes, Failure> {
    caller.account.note_text("member", format_args!("{:x}", request.id));
    let id = api.store.member_ids().node(request.id);
    if id == api.store.position().member {
        // A removed member gets no more entries, so it cannot wait for its own removal.
        api.operator.fulfil(RequestedChange::Remove(id)).await.map_err(refused)?;
    } else {
        fulfil(api, RequestedChange::Remove(id)).await?;
    }
    let (header, mut members) = listed(api);
    members.retain(|member| member.id != request.id);
    Ok(grpc::encode(&pb::MemberRemoveResponse { header, members }))
}

/// Promotes a learner to a voter.
pub(in crate::api) async fn member_promote(
    api: &Context,
    caller: &Caller,
    request: pb::MemberPromoteRequest,
) -> Result<Bytes, Failure> {
    caller.account.note_text("member", format_args!("{:x}", request.id));
    fulfil(api, RequestedChange::Promote(api.store.member_ids().node(request.id))).await?;
    let (header, members) = listed(api);
    Ok(grpc::encode(&pb::MemberPromoteResponse { header, members }))
}

/// Changes a member's peer URLs. Within a `StatefulSet` only the current URLs are accepted, because members
/// are found by the names of their pods.
pub(in crate::api) async fn member_update(
    api: &Context,
    caller: &Caller,
    request: pb::MemberUpdateRequest,
) -> Result<Bytes, Failure> {
    caller.account.note_text("member", format_args!("{:x}", request.id));
    // etcd accepts any text here. A URL that no member could connect to is refused instead.
    let peer_urls = peer_urls(&request.peer_ur_ls)?;
    api.store.barrier().await.map_err(|error| texts::failure(&error))?;
    let (_, members) = listed(api);
    let member = members.iter().find(|member| member.id == request.id).ok_or(texts::MEMBER_NOT_FOUND)?;
    if member.peer_ur_ls != peer_urls {
        let update = Update { id: api.store.member_ids().node(request.id), peer_urls, published: None };
        fulfil(api, RequestedChange::Update(update)).await?;
    }
    let (header, members) = listed(api);
    Ok(grpc::encode(&pb::MemberUpdateResponse { header, members }))
}

/// Adds a member. Within a `StatefulSet` this is refused: pods join by themselves when the desired size
/// grows.
pub(in crate::api) async fn member_add(
    api: &Context,
    caller: &Caller,
    request: pb::MemberAddRequest,
) -> Result<Bytes, Failure> {
    let peer_urls = peer_urls(&request.peer_ur_ls)?;
    caller.account.note_text("peer_urls", peer_urls.join(","));
    let is_taken = |url: &String| peer_urls.contains(url);
    if api.store.members().iter().any(|member| member.peer_urls.iter().any(is_taken)) {
        return Err(texts::PEER_URL_EXISTS.into());
    }
    let id = api.operator.add(peer_urls.clone(), request.is_learner).await.map_err(refused)?;
    api.store.barrier().await.map_err(|error| texts::failure(&error))?;
    let (header, members) = listed(api);
    let member = pb::Member {
        id: api.store.member_ids().member(id),
        peer_ur_ls: peer_urls,
        is_learner: request.is_learner,
        ..pb::Member::default()
    };
    Ok(grpc::encode(&pb::MemberAddResponse { header, member: Some(member), members }))
}

/// Checks the peer URLs of a member, and sorts them as etcd does.
pub(crate) fn peer_urls(urls: &[String]) -> Result<Vec<String>, Failure> {
    let mut urls: Vec<String> = urls.iter().map(|url| url.trim().to_owned()).collect();
    urls.sort();
    let few = (1..=limits::MEMBER_URLS).contains(&urls.len());
    if few && urls.iter().all(|url| is_peer_url(url)) { Ok(urls) } else { Err(texts::MEMBER_BAD_URLS.into()) }
}

/// Returns whether `url` is a scheme, a host and a port, and nothing else, or the path of a Unix socket.
fn is_peer_url(url: &str) -> bool {
    let Some((scheme, place)) = url.split_once("://") else { return false };
    if matches!(scheme, "unix" | "unixs") {
        return !place.is_empty() && url.len() <= limits::URL_BYTES;
    }
    let Some((host, port)) = place.rsplit_once(':') else { return false };
    let is_host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']').is_some_and(|host| host.parse::<std::net::IpAddr>().is_ok()),
        None => {
            !host.is_empty()
                && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
        }
    };
    matches!(scheme, "http" | "https")
        && is_host
        && port.parse::<u16>().is_ok_and(|port| port != 0)
        && url.len() <= limits::URL_BYTES
}

fn follows_pods(what: &str) -> Failure {
    Failure::new(Code::FailedPrecondition, format!("etcdserver: the membership follows the pods: {what}"))
}

async fn fulfil(api: &Context, requested: RequestedChange) -> Result<(), Failure> {
    api.operator.fulfil(requested).await.map_err(refused)?;
    // The response must show what the leader committed, also when a follower sends it.
    api.store.barrier().await.map_err(|error| texts::failure(&error))
}

fn refused(refusal: ChangeRefusal) -> Failure {
    match refusal {
        ChangeRefusal::NotMember => texts::MEMBER_NOT_FOUND.into(),
        ChangeRefusal::NotLearner => texts::MEMBER_NOT_LEARNER.into(),
        ChangeRefusal::NotCaughtUp => texts::LEARNER_NOT_READY.into(),
        ChangeRefusal::TooFew => texts::NOT_ENOUGH_STARTED.into(),
        ChangeRefusal::UrlTaken => texts::PEER_URL_EXISTS.into(),
        ChangeRefusal::TooManyLearners => texts::TOO_MANY_LEARNERS.into(),
        ChangeRefusal::Unhealthy => texts::UNHEALTHY.into(),
        ChangeRefusal::Against(what) => follows_pods(&what),
        ChangeRefusal::NotCommitted(_) | ChangeRefusal::Unknown(_) => texts::TIMED_OUT.into(),
    }
}

fn listed(api: &Context) -> (Option<pb::ResponseHeader>, Vec<pb::Member>) {
    let ids = api.store.member_ids();
    let members = api.store.members().into_iter().map(|member| convert::member(member, ids)).collect();
    (Some(api.header_of_members()), members)
}

/// Sets the desired number of pods.
pub(in crate::api) async fn resize(
    api: &Context,
    caller: &Caller,
    request: client::ResizeRequest,
) -> Result<Bytes, Failure> {
    let command = ClusterCommand::resize(request.size)
        .map(Command::Cluster)
        .map_err(|error| Failure::new(Code::InvalidArgument, error.to_string()))?;
    caller.account.note_command(&command);
    let by = caller.identity(api).await?;
    api.store.write(Request::of(by, command), None).await.map_err(|error| texts::failure(&error))?;
    Ok(grpc::encode(&client::ResizeResponse { header: Some(api.header_of_members()) }))
}

/// Lists the latest decisions about members. Reads this member's own state, so it also answers without a
/// leader.
pub(in crate::api) fn events(api: &Context) -> Bytes {
    let event =
        |EventInfo { number, at_millis, source, text }| client::Event { number, at_millis, source, text };
    let events = api.store.events().into_iter().map(event).collect();
    grpc::encode(&client::EventsResponse { header: Some(api.header_of_members()), events })
}

/// Returns this member's version, and the level of the cluster as far as this member knows.
pub(in crate::api) fn version(api: &Context) -> Bytes {
    let (mut level, mut follows) = (Level::FIRST, 0);
    api.store.look(&mut |state| {
        level = state.cluster().level;
        follows = state.following().map_or(0, |source| source.cluster);
    });
    grpc::encode(&client::VersionResponse {
        header: Some(api.header_of_members()),
        version: env!("CARGO_PKG_VERSION").into(),
        level: level.0,
        newest_level: Level::NEWEST.0,
        follows,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_urls_are_those_that_etcd_takes() {
        let taken = |urls: &[&str]| peer_urls(&urls.iter().map(|url| (*url).to_owned()).collect::<Vec<_>>());
        for good in
            ["http://10.0.0.1:2380", "https://a-b.example:1", " http://[::1]:2380 ", "unix://peer.sock:1"]
        {
            assert_eq!(taken(&[good]), Ok(vec![good.trim().to_owned()]));
        }
        assert_eq!(taken(&["http://b:1", "http://a:1"]), Ok(vec!["http://a:1".into(), "http://b:1".into()]));
        for bad in [
            "",
            "a:1",
            "http://a",
            "http://a:1/",
            "http://a:1/x",
            "http://:1",
            "ftp://a:1",
            "http://a:0",
            "http://[a]:1",
            "unix://",
        ] {
            assert_eq!(taken(&[bad]), Err(texts::MEMBER_BAD_URLS.into()), "{bad}");
        }
        assert!(taken(&[]).is_err());
    }
}
