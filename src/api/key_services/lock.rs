//! etcd's Lock service.

use bytes::Bytes;

use super::{kv, queue_checks};
use crate::api::calls::permission::Caller;
use crate::api::context::Context;
use crate::api::queue;
use crate::api::wire::texts;
use crate::audit::Operation;
use crate::mvcc::check;
use crate::mvcc::command::{Command, DeleteRange};
use crate::mvcc::queue::Place;
use crate::proto::v3lockpb as pb;
use crate::transport::{Failure, grpc};

/// Waits until the caller holds the lock.
pub(in crate::api) async fn lock(
    api: &Context,
    caller: &Caller,
    request: pb::LockRequest,
    size: usize,
) -> Result<Bytes, Failure> {
    queue_checks::check_size(api, size, &request.name)?;
    let place = Place::new(&request.name, queue_checks::lease(api, caller, request.lease).await?);
    caller.account.note_keys(Operation::Put, place.key(), &Bytes::new());
    // Its fields are slices of the whole request message, which would stay in memory during the wait.
    drop(request);
    let key = place.key().clone();
    let held = queue_checks::acquire(api, caller, &place, None).await?;
    Ok(grpc::encode(&pb::LockResponse {
        header: Some(api.header(held.first.revision, held.first.term)),
        key,
    }))
}

/// Releases a lock by deleting its key.
pub(in crate::api) async fn unlock(
    api: &Context,
    caller: &Caller,
    request: pb::UnlockRequest,
) -> Result<Bytes, Failure> {
    check::key(&request.key).map_err(|invalid| queue::without_code(texts::invalid(invalid)))?;
    let delete = DeleteRange { key: request.key, ..DeleteRange::default() };
    let (header, ..) =
        kv::propose(api, caller, Command::DeleteRange(delete)).await.map_err(queue::without_code)?;
    Ok(grpc::encode(&pb::UnlockResponse { header: Some(header) }))
}
