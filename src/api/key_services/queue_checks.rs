//! Checks that lock and election calls make before they join a queue: size, lease and permission.

use bytes::Bytes;

use crate::api::calls::permission::{self, Caller};
use crate::api::context::Context;
use crate::api::queue::{self, At, OwnedKey, failed, without_code};
use crate::api::wire::convert;
use crate::limits;
use crate::mvcc::auth::Principal;
use crate::mvcc::command::{Outcome, Txn, TxnResult};
use crate::mvcc::queue::Place;
use crate::transport::Failure;

/// How often the transaction that joins a queue contains the queue's name, besides the request itself.
const NAMES: usize = 6;

/// Checks that the transaction that joins the queue of `name` stays within the request limit.
pub(in crate::api) fn check_size(api: &Context, size: usize, name: &[u8]) -> Result<(), Failure> {
    convert::check_size(size + NAMES * name.len(), api.requests.request_bytes).map_err(without_code)
}

/// Returns the lease that the client names, or grants one of [`limits::QUEUE_LEASE_SECONDS`] that is not
/// renewed.
pub(in crate::api) async fn lease(api: &Context, caller: &Caller, asked: i64) -> Result<i64, Failure> {
    if asked != 0 {
        return Ok(asked);
    }
    // The permission for the key is checked later, because the key's name contains the lease.
    let by = permission::check(api, caller, |state, by| state.auth().is_somebody(by)).await;
    let share = caller.account.share();
    let granted =
        api.store.grant(by.map_err(without_code)?, 0, limits::QUEUE_LEASE_SECONDS, Some(&share)).await;
    match granted.map_err(|error| failed(&error))?.0.outcome {
        Outcome::Granted { id, .. } => {
            caller.account.note_grant();
            Ok(id)
        }
        _ => Err(convert::unexpected()),
    }
}

/// Joins a queue if the caller may, and waits until its key is the first.
pub(in crate::api) async fn acquire(
    api: &Context,
    caller: &Caller,
    place: &Place,
    value: Option<Bytes>,
) -> Result<OwnedKey, Failure> {
    permission::repeat_if_overtaken(api, caller, || async {
        let by = may_run(api, caller, &place.join(Bytes::new())).await?;
        api.queues.acquire(caller.account.requester(), by, place.clone(), value.clone()).await
    })
    .await
}

/// Runs a transaction if the caller may.
pub(in crate::api) async fn transact(
    api: &Context,
    caller: &Caller,
    txn: &Txn,
) -> Result<(TxnResult, At), Failure> {
    permission::repeat_if_overtaken(api, caller, || async {
        let by = may_run(api, caller, txn).await?;
        queue::transact(&api.store, Some(&caller.account.share()), by, txn.clone()).await
    })
    .await
}

/// Returns the caller if it may run the transaction.
async fn may_run(api: &Context, caller: &Caller, txn: &Txn) -> Result<Principal, Failure> {
    let checked = permission::check(api, caller, |state, by| state.may_run_txn(by, txn)).await;
    checked.map_err(without_code)
}
