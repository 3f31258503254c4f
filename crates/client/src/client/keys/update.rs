//! Changes one key: reads it, and writes it if it is unchanged.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::TryFutureExt as _;
use tokio::time::{Instant, timeout_at};

use super::expiring::TxLeases;
use super::key_queues::{Deadlines, KeyTurn};
use crate::client::txn::{delete, get, modified, when};
use crate::client::{Client, Consistency, KeyValue, Outcome, Put, Short, TxnOp, TxnResult};
use crate::error::Error;

/// What becomes of a key.
pub(crate) enum Write {
    /// It gets this value, and keeps its lease.
    Put(Bytes),
    Delete,
    Nothing,
}

/// Writes what `change` makes of a pair, unless another write came in between. Then it begins again.
pub(crate) async fn run<C: Client + ?Sized>(
    store: &C,
    key: Bytes,
    change: impl FnMut(Option<&KeyValue>) -> Result<Write, Error>,
) -> Result<(), Error> {
    run_until(store, key, None, Deadlines::of(store), change).await.map(drop)
}

/// Changes a key like [`run`], and returns the revision of its last call. A key without a lease gets one for `ttl`.
pub(super) async fn run_until<C: Client + ?Sized>(
    store: &C,
    key: Bytes,
    ttl: Option<Duration>,
    deadlines: Deadlines,
    change: impl FnMut(Option<&KeyValue>) -> Result<Write, Error>,
) -> Result<i64, Error> {
    let mut leases = TxLeases::default();
    let result = attempts(store, key, ttl, deadlines, change, &mut leases).await;
    // A write that was cut off may still use its lease.
    if Instant::now() < deadlines.end {
        let _ = timeout_at(deadlines.last_attempt, leases.discard(store)).await;
    }
    result
}

async fn attempts<C: Client + ?Sized>(
    store: &C,
    key: Bytes,
    ttl: Option<Duration>,
    deadlines: Deadlines,
    mut change: impl FnMut(Option<&KeyValue>) -> Result<Write, Error>,
    leases: &mut TxLeases,
) -> Result<i64, Error> {
    let commit = |txn| -> Short<'_, TxnResult> { Box::pin(store.txn(txn).map_ok(|answer| answer.value)) };
    let mut turn = KeyTurn::take(store, &key, deadlines.turn).await?;
    let read = timeout_at(deadlines.end, store.get(get(&key), Consistency::Linearizable));
    let read = read.await.map_err(|_| Error::TimedOut)??;
    let (mut found, mut revision) = (read.value.kvs, read.header.revision);
    loop {
        let old = found.first();
        let ttl = ttl.filter(|_| old.is_none_or(|old| old.lease == 0));
        let write: TxnOp = match (change(old)?, old) {
            (Write::Nothing, _) | (Write::Delete, None) => return Ok(revision),
            (Write::Delete, Some(_)) => delete(&key).into(),
            (Write::Put(value), _) => {
                let ignore_lease = old.is_some() && ttl.is_none();
                Put { key: key.clone(), value, ignore_lease, ..Put::default() }.into()
            }
        };
        let unchanged = modified(&key).is(old.map_or(0, |old| old.mod_revision));
        let (txn, sent) = (when(unchanged).then(write).otherwise(get(&key)).build(), Instant::now());
        let writing = async {
            let Some(ttl) = ttl else { return commit(txn).await };
            leases.commit(store, txn, &BTreeMap::from([(key.clone(), ttl)]), &commit).await
        };
        let late = |_| Error::OutcomeUnknown("the write did not answer within the timeout".into());
        let result = timeout_at(deadlines.end, writing).await.map_err(late)??;
        turn.record(sent, result.succeeded);
        revision = result.revision;
        if result.succeeded {
            return Ok(revision);
        }
        // An attempt that is cut off would make a certain failure an unknown outcome.
        if Instant::now() + sent.elapsed() >= deadlines.last_attempt {
            return Err(Error::TimedOut);
        }
        found = match result.outcomes.into_iter().next() {
            Some(Outcome::Range(found)) => found.kvs,
            _ => return Err(Error::OutcomeUnknown("the result is not that of the transaction".into())),
        };
    }
}
