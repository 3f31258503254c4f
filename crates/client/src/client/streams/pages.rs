//! Reads large ranges in pages that all show the same revision.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _};

use crate::client::KeyValue;
use crate::error::Error;
use crate::mvcc::command::{Range, SortOrder, SortTarget};

/// Some of the pairs of a range, in key order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Revision of the range; the same for all pages.
    pub revision: i64,
    /// Pairs of the page; at least one.
    pub kvs: Vec<KeyValue>,
}

/// Stream of the pages of a range. [`Client::pages`](crate::client::Client::pages) returns one.
///
/// A page is fetched when the caller asks for it, with little read-ahead. An error is the last item.
///
/// ```no_run
/// # use setstone_client as setstone;
/// use setstone::client::{Client, Options, Range, Remote, prefix_end};
///
/// # async fn example() -> Result<(), setstone::Error> {
/// let store = Remote::new("127.0.0.1:2379", &Options::default())?;
/// let range = Range { key: "logs/".into(), range_end: prefix_end(b"logs/"), ..Range::default() };
/// let mut pages = store.pages(range);
/// while let Some(page) = pages.next().await {
///     println!("{} pairs", page?.kvs.len());
/// }
/// # Ok(())
/// # }
/// ```
pub struct Pages(BoxStream<'static, Result<Page, Error>>);

impl Pages {
    #[doc(hidden)]
    pub fn new(pages: BoxStream<'static, Result<Page, Error>>) -> Self {
        Self(pages)
    }

    /// Returns the next page, or `None` after the last one.
    pub async fn next(&mut self) -> Option<Result<Page, Error>> {
        self.0.next().await
    }

    /// Converts the stream of pages to a stream of their pairs.
    pub fn pairs(self) -> impl Stream<Item = Result<KeyValue, Error>> + Send {
        self.0.flat_map(|page| {
            let pairs: Vec<_> = match page {
                Ok(page) => page.kvs.into_iter().map(Ok).collect(),
                Err(error) => vec![Err(error)],
            };
            futures::stream::iter(pairs)
        })
    }
}

impl Stream for Pages {
    type Item = Result<Page, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.as_mut().poll_next(cx)
    }
}

impl fmt::Debug for Pages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pages").finish_non_exhaustive()
    }
}

/// The part of a range that is not fetched yet.
#[derive(Debug)]
pub struct Remaining {
    /// The remaining range, or `None` when everything is fetched.
    pub range: Option<Range>,
    /// Number of pairs that the caller still wants.
    wanted: i64,
    /// Revision of all pages; 0 until it is known.
    pub revision: i64,
}

impl Remaining {
    /// Creates the state for a new range.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the range cannot be read in pages.
    pub fn new(range: Range) -> Result<Self, Error> {
        let by_key = range.sort_order == SortOrder::None || range.sort_order == SortOrder::Ascend;
        let filters = [
            range.min_mod_revision,
            range.max_mod_revision,
            range.min_create_revision,
            range.max_create_revision,
        ];
        if !by_key || range.sort_target != SortTarget::Key || range.count_only || filters != [0; 4] {
            let text = "reading in pages requires ascending key order, no filters and no count_only";
            return Err(Error::Invalid(text.into()));
        }
        let wanted = if range.limit > 0 { range.limit } else { i64::MAX };
        Ok(Self { revision: range.revision.max(0), range: Some(range), wanted })
    }

    /// Returns the request that determines the newest revision, if no revision is set yet.
    pub fn revision_probe(&self) -> Option<Range> {
        let key = self.range.as_ref().filter(|_| self.revision == 0)?.key.clone();
        Some(Range { key, keys_only: true, ..Range::default() })
    }

    /// Sets the revision of all pages.
    pub fn set_revision(&mut self, revision: i64) {
        self.revision = revision;
    }

    /// Returns the request for the next pairs, at most `pairs` of them. 0 means no limit.
    pub fn next(&self, pairs: i64) -> Option<Range> {
        let range = self.range.as_ref()?;
        let limit = if pairs > 0 { pairs.min(self.wanted) } else { self.wanted };
        let limit = if limit == i64::MAX { 0 } else { limit };
        Some(Range { limit, revision: self.revision, ..range.clone() })
    }

    /// Records fetched pairs, and returns them as a page, or `None` if there are none. `more` means that the
    /// range has further pairs.
    pub fn accept(&mut self, kvs: Vec<KeyValue>, more: bool) -> Option<Page> {
        self.wanted = self.wanted.saturating_sub(kvs.len() as i64);
        let last = kvs.last().map(|last| [&last.key[..], b"\0"].concat());
        match (&mut self.range, last) {
            (Some(range), Some(next)) if more && self.wanted > 0 => range.key = next.into(),
            (range, last) => {
                // A faulty server that reports further pairs but sends none would cause an endless loop.
                if !more || last.is_none() || self.wanted <= 0 {
                    *range = None;
                }
            }
        }
        (!kvs.is_empty()).then_some(Page { revision: self.revision, kvs })
    }
}

/// Returns the size of the keys and values.
pub fn bytes(kvs: &[KeyValue]) -> usize {
    kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn pairs(keys: &[&'static str]) -> Vec<KeyValue> {
        keys.iter().map(|key| KeyValue { key: (*key).into(), ..KeyValue::default() }).collect()
    }

    #[test]
    fn the_rest_begins_behind_the_last_key_and_ends_with_the_range_or_the_limit() {
        let range = |limit| Range { key: "a".into(), range_end: "z".into(), limit, ..Range::default() };
        let mut remaining = Remaining::new(range(0)).unwrap();
        assert_eq!(remaining.revision_probe().unwrap().key, "a");
        remaining.set_revision(7);
        assert_eq!(remaining.revision_probe(), None);
        assert_eq!(remaining.next(0).unwrap(), Range { revision: 7, ..range(0) });
        let page = remaining.accept(pairs(&["a", "b"]), true).unwrap();
        assert_eq!((page.revision, page.kvs.len()), (7, 2));
        let next = remaining.next(9).unwrap();
        assert_eq!((&next.key[..], next.limit), (&b"b\0"[..], 9));
        assert!(remaining.accept(pairs(&["c"]), false).is_some());
        assert!(remaining.range.is_none() && remaining.next(0).is_none());

        let mut remaining = Remaining::new(range(3)).unwrap();
        assert_eq!(remaining.next(0).unwrap().limit, 3);
        assert!(remaining.accept(pairs(&["a", "b"]), true).is_some());
        assert_eq!(remaining.next(10).unwrap().limit, 1);
        assert!(remaining.accept(pairs(&["c"]), true).is_some());
        assert!(remaining.range.is_none(), "no more is wanted");

        let mut remaining = Remaining::new(range(0)).unwrap();
        assert_eq!(remaining.accept(Vec::new(), true), None);
        assert!(remaining.range.is_none());
    }

    #[test]
    fn what_cannot_be_read_in_pages_is_refused() {
        for range in [
            Range { sort_order: SortOrder::Descend, ..Range::default() },
            Range { sort_target: SortTarget::Mod, ..Range::default() },
            Range { count_only: true, ..Range::default() },
            Range { max_create_revision: 1, ..Range::default() },
        ] {
            assert!(matches!(Remaining::new(range.clone()), Err(Error::Invalid(_))), "{range:?}");
        }
    }
}
