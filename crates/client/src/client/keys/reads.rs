//! Reads a selection of keys outside a transaction.

use super::selection::Selection;
use crate::client::{Client, Consistency, KeyValue, Range, Refusal};
use crate::error::{Error, ErrorKind};

/// Number of times that a read of several parts begins again, because a member lacks the revision of the first part.
const RESTARTS: usize = 3;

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
