//! Reads outside a transaction, with or without the leader.

use std::fmt;

use futures::TryFutureExt as _;

use super::selection::{Selection, Span};
use crate::client::{Client, Consistency, KeyValue, Range, Refusal, Short, txn};
use crate::error::{Error, ErrorKind};

/// Number of times that a read of several parts begins again, because a member lacks the revision of the first part.
const RESTARTS: usize = 3;

/// Reads that one member answers from its own state. [`Kv::local`](crate::client::Kv::local) returns them.
///
/// They need no leader, and can miss writes that were acknowledged, even the caller's own. There is no bound on their age
/// while the member is cut off. [`Ranges`](crate::client::toolkit::Ranges) has further reads.
///
/// An embedded member answers a `get` on the caller's thread if the value is in its cache (`engine-cache`,
/// default 6 MiB) and takes at most a page of 4 KiB. A single member answers its linearizable `get` in the
/// same way. Such a read never blocks the thread, and a loop of them lets other tasks run.
pub struct LocalReads<'a, C: ?Sized>(pub(crate) &'a C);

impl<C: ?Sized> fmt::Debug for LocalReads<'_, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalReads").finish_non_exhaustive()
    }
}

impl<'a, C: Client + ?Sized> LocalReads<'a, C> {
    /// Reads a key. Returns `None` if the member does not have it.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Short<'a, Option<KeyValue>> {
        pair(self.0, key.as_ref(), Consistency::Serializable)
    }

    /// Reads all keys that start with `prefix`, in key order. An empty prefix selects every key.
    pub fn get_prefix(&self, prefix: impl AsRef<[u8]>) -> Short<'a, Vec<KeyValue>> {
        let selection = Selection::all_of(Span::of_prefix(prefix.as_ref()));
        Box::pin(select(self.0, selection, Consistency::Serializable))
    }
}

/// Reads one key.
pub(super) fn pair<'a, C: Client + ?Sized>(
    store: &'a C,
    key: &[u8],
    consistency: Consistency,
) -> Short<'a, Option<KeyValue>> {
    Box::pin(store.get(txn::get(key), consistency).map_ok(|answer| answer.value.kvs.into_iter().next()))
}

/// Returns the selected pairs of one revision.
pub(crate) async fn select<C: Client + ?Sized>(
    store: &C,
    selection: Selection,
    consistency: Consistency,
) -> Result<Vec<KeyValue>, Error> {
    use Refusal::{Compacted, FutureRevision};
    for _ in 0..RESTARTS {
        match parts(store, &selection, consistency).await {
            Err(error) if matches!(error.kind(), ErrorKind::Refused(Compacted | FutureRevision)) => {}
            result => return result,
        }
    }
    parts(store, &selection, consistency).await
}

async fn parts<C: Client + ?Sized>(
    store: &C,
    selection: &Selection,
    consistency: Consistency,
) -> Result<Vec<KeyValue>, Error> {
    let (mut pairs, mut revision) = (Vec::new(), None);
    for part in selection.without(&[]) {
        let limit = selection.limit.saturating_sub(pairs.len());
        let Some(range) = (Selection { limit, ..part }).request(0) else { break };
        let answer = store.get(Range { revision: revision.unwrap_or(0), ..range }, consistency).await?;
        revision.get_or_insert(answer.header.revision);
        pairs.extend(answer.value.kvs);
    }
    Ok(pairs)
}
