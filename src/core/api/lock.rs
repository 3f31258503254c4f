//! etcd's Lock service.

use bytes::Bytes;

use super::context::Context;
use super::permission::{self, Caller};
use super::queue;
use super::{queue_checks, texts};
use crate::core::audit::Operation;
use crate::core::mvcc::check;
use crate::core::mvcc::command::{Command, DeleteRange, Request};
use crate::core::mvcc::queue::Place;
use crate::core::proto::v3lockpb as pb;
use crate::core::raft::partial::Written;
use crate::core::transport::{Failure, grpc};

/// Waits until the caller holds the lock.
pub(super) async fn lock(
    api: &Context,
    caller: &Caller,
    request: pb::LockRequest,
    size: usize,
) -> Result<Bytes, Failure> {
    queue_checks::check_size(api, size, &request.name)?;
    let place = Place::new(&request.name, queue_checks::lease(api, caller, request.lease).await?);
    caller.account.note_keys(Operation::Put, place.key(), &Bytes::new());
    let by = queue_checks::may_run(api, caller, &place.join(Bytes::new())).await?;
    // Its fields are slices of the whole request message, which would stay in memory during the wait.
    drop(request);
    let key = place.key().clone();
    let held = api.queues.acquire(caller.account.requester(), by, place, None).await?;
    Ok(grpc::encode(&pb::LockResponse {
        header: Some(api.header(held.first.revision, held.first.term)),
        key,
    }))
}

/// Releases a lock by deleting its key.
pub(super) async fn unlock(
    api: &Context,
    caller: &Caller,
    request: pb::UnlockRequest,
) -> Result<Bytes, Failure> {
    check::key(&request.key).map_err(|invalid| queue::without_code(texts::invalid(invalid)))?;
    let delete = DeleteRange { key: request.key, ..DeleteRange::default() };
    let command = Command::DeleteRange(delete);
    caller.account.note_command(&command);
    let by = permission::check(api, caller, |state, by| state.may_apply(by, &command)).await;
    let request = Request::of(by.map_err(queue::without_code)?, command);
    let deleted = api.store.write(request, Some(&caller.account.share())).await;
    let Written { reply, term, .. } = deleted.map_err(|error| queue::failed(&error))?;
    let header = api.header(reply.revision, term);
    Ok(grpc::encode(&pb::UnlockResponse { header: Some(header) }))
}
