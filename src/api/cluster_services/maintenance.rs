//! etcd's Maintenance service.

use bytes::Bytes;

use super::alarm;
use crate::api::calls::permission::{self, Caller};
use crate::api::context::Context;
use crate::api::wire::texts;
use crate::api::wire::version::{CLUSTER_VERSION, SERVER_VERSION, STORAGE_VERSION};
use crate::problems;
use crate::proto::etcdserverpb as pb;
use crate::proto::status::MemberResponse;
use crate::raft::store::Origin;
use crate::status::MemberStatus;
use crate::transport::{Failure, grpc};

/// Returns the status of this member. Also answers without a leader, because operators ask for it when nothing
/// else works.
pub(in crate::api) fn status(api: &Context) -> Bytes {
    let (position, ids) = (api.store.position(), api.store.member_ids());
    let disk = api.store.disk_use();
    let mut errors: Vec<String> = position.failure.iter().cloned().collect();
    if position.leader.is_none() {
        errors.push(texts::NO_LEADER.text.into());
    }
    errors.extend(api.store.sick_disk());
    errors.extend(api.store.alarms().into_iter().map(|alarm| alarm::describe(alarm, ids)));
    let header = api.headers.at(Origin::from(&position), ids, position.revision, 0);
    // Never 0: etcdctl divides by it.
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX).max(1);
    let size = bytes(disk.state);
    grpc::encode(&pb::StatusResponse {
        version: SERVER_VERSION.into(),
        db_size: size,
        leader: position.leader.map_or(0, |leader| ids.member(leader)),
        raft_index: position.committed_index,
        raft_term: header.raft_term,
        raft_applied_index: position.applied_index,
        errors,
        db_size_in_use: bytes(disk.state_in_use).min(size),
        is_learner: position.is_learner,
        storage_version: STORAGE_VERSION.into(),
        db_size_quota: api.quota_bytes,
        downgrade_info: Some(pb::DowngradeInfo::default()),
        header: Some(header),
    })
}

/// Returns the status of the admin port. It names folders, nodes and addresses, so only `root` gets all of it.
pub(in crate::api) async fn member_status(api: &Context, caller: &Caller) -> Result<Bytes, Failure> {
    let mut status = api.probe.report().status;
    let by = permission::check(api, caller, |state, by| state.auth().is_somebody(by)).await?;
    if permission::check_here(api, &by, |state, by| state.auth().may_administer(by)).is_err() {
        let part = MemberStatus::of(&status).unwrap_or_default().for_any_user();
        status = serde_json::to_value(problems::added_to(part)).unwrap_or_default();
    }
    Ok(grpc::encode(&MemberResponse { status: status.to_string() }))
}

/// Transfers leadership to a voter.
pub(in crate::api) async fn move_leader(
    api: &Context,
    request: pb::MoveLeaderRequest,
) -> Result<Bytes, Failure> {
    match api.operator.move_leader(api.store.member_ids().node(request.target_id)).await {
        None => Err(texts::NOT_LEADER.into()),
        Some(Err(_)) => Err(texts::BAD_TRANSFEREE.into()),
        Some(Ok(false)) => Err(texts::TRANSFER_TIMED_OUT.into()),
        Some(Ok(true)) => Ok(grpc::encode(&pb::MoveLeaderResponse { header: Some(api.header_of_members()) })),
    }
}

/// Defragments this member's store. As in etcd, the response has no header.
pub(in crate::api) async fn defragment(api: &Context) -> Result<Bytes, Failure> {
    api.store.defragment().await.map_err(|error| texts::failure(&error))?;
    Ok(grpc::encode(&pb::DefragmentResponse { header: None }))
}

/// Returns a checksum of everything in this member's store.
pub(in crate::api) async fn hash(api: &Context) -> Result<Bytes, Failure> {
    let (hash, revision) = api.store.hash_all().await.map_err(|error| texts::failure(&error))?;
    let header = Some(api.header(revision, 0));
    Ok(grpc::encode(&pb::HashResponse { header, hash }))
}

/// Answers as etcd does when no downgrade is possible or in progress: this store has no older version that
/// could read its data.
pub(in crate::api) async fn downgrade(
    api: &Context,
    request: pb::DowngradeRequest,
) -> Result<Bytes, Failure> {
    use pb::downgrade_request::DowngradeAction;
    match DowngradeAction::try_from(request.action) {
        Ok(DowngradeAction::Validate | DowngradeAction::Enable) => {
            if !is_version(&request.version) {
                return Err(texts::WRONG_DOWNGRADE_FORMAT.into());
            }
            api.store.barrier().await.map_err(|error| texts::failure(&error))?;
            Err(texts::INVALID_DOWNGRADE_TARGET.into())
        }
        // As in etcd, it is no error to cancel when no downgrade is in progress.
        Ok(DowngradeAction::Cancel) => {
            api.store.barrier().await.map_err(|error| texts::failure(&error))?;
            let header = Some(api.header_now());
            let version = CLUSTER_VERSION.rsplit_once('.').map_or(CLUSTER_VERSION, |(minor, _)| minor);
            Ok(grpc::encode(&pb::DowngradeResponse { header, version: version.into() }))
        }
        Err(_) => Err(texts::UNKNOWN_METHOD.into()),
    }
}

/// Returns whether `text` is `major.minor` or a semantic version.
fn is_version(text: &str) -> bool {
    let (text, build) = text.split_once('+').map_or((text, None), |(text, build)| (text, Some(build)));
    let (text, pre) = text.split_once('-').map_or((text, None), |(text, pre)| (text, Some(pre)));
    let numbers: Vec<&str> = text.split('.').collect();
    let whole = numbers.len() == 3 || numbers.len() == 2 && build.is_none() && pre.is_none();
    let labels = build.iter().chain(&pre);
    let label = |c: char| c.is_ascii_alphanumeric() || c == '.' || c == '-';
    whole
        && numbers.iter().all(|number| number.parse::<u64>().is_ok() && !number.starts_with('+'))
        && labels.into_iter().all(|text| !text.is_empty() && text.chars().all(label))
}

/// Returns the hash of this member's keys at a revision.
pub(in crate::api) async fn hash_kv(api: &Context, request: pb::HashKvRequest) -> Result<Bytes, Failure> {
    let hash = api.store.hash(request.revision).await.map_err(|error| texts::failure(&error))?;
    Ok(grpc::encode(&pb::HashKvResponse {
        header: Some(api.header_now()),
        hash: hash.hash,
        compact_revision: hash.compact_revision,
        hash_revision: hash.hash_revision,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_told_from_what_is_none() {
        for text in ["3.6", "3.6.0", "3.6.0-alpha.1", "3.6.0+build", "10.20.30", "0.0"] {
            assert!(is_version(text), "{text}");
        }
        for text in
            ["", "3", "3.", "3.6.", "3.6.0.1", "a.b", "v3.6.0", "3.-6", "+3.6", "3.6-", "3.6.0-", "3.6.0+ä"]
        {
            assert!(!is_version(text), "{text}");
        }
    }
}
