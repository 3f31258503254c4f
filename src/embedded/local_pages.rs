//! Reads large ranges of the store in this process in pages.

use futures::StreamExt as _;
use futures::future::BoxFuture;

use super::pages::{Page, Pages, Remaining, bytes};
use crate::error::Error;
use crate::limits;
use crate::mvcc::command::Range;
use crate::mvcc::{self, check};
use crate::raft::Gate;

/// Reads a range of the store in this process, once `barrier` has returned.
pub(super) fn open(store: Gate, barrier: BoxFuture<'static, Result<(), Error>>, range: Range) -> Pages {
    let remaining = check::range(&range).map_err(|invalid| Error::Invalid(invalid.to_string()));
    let remaining = match remaining.and_then(|()| Remaining::new(range)) {
        Ok(remaining) => remaining,
        Err(error) => return Pages::new(futures::stream::iter([Err(error)]).boxed()),
    };
    let embedded =
        EmbeddedPages { store, barrier: Some(barrier), remaining, limit: limits::RANGE_PART_FIRST_PAIRS };
    let pages = futures::stream::try_unfold(embedded, |mut embedded| async move {
        Ok(embedded.next().await?.map(|page| (page, embedded)))
    });
    Pages::new(pages.boxed())
}

struct EmbeddedPages {
    store: Gate,
    /// What to wait for before the first page.
    barrier: Option<BoxFuture<'static, Result<(), Error>>>,
    remaining: Remaining,
    limit: i64,
}

impl EmbeddedPages {
    async fn next(&mut self) -> Result<Option<Page>, Error> {
        if let Some(barrier) = self.barrier.take() {
            barrier.await?;
        }
        let Some(range) = self.remaining.next(self.limit) else { return Ok(None) };
        let part = self.store.range_part(range, limits::RANGE_PART_BYTES, None).await?;
        if self.remaining.revision_probe().is_some() {
            self.remaining.set_revision(part.revision);
        }
        self.limit = mvcc::next_part_pairs(self.limit, bytes(&part.kvs));
        Ok(self.remaining.accept(part.kvs, part.more))
    }
}
