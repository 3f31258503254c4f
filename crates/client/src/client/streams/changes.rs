//! Changes of values as a stream: those of a watch, or the present values of a prefix and then their changes.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _};

use super::mirror::{Mirror, Step};
use crate::client::keys::selection::Span;
use crate::client::{EventKind, KeyValue, Refusal, WatchEvent, Watched, Watcher};
use crate::error::Error;

/// An item of [`Changes`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change<T> {
    /// All values of the prefix. They replace everything that the stream has delivered before. Only a mirror has this
    /// item: first, and again when a compaction or a restore has removed changes that it needs.
    Present {
        /// Keys and values, in key order.
        values: Vec<(Bytes, T)>,
        /// Revision of the store that had these values.
        revision: i64,
    },
    /// A key was written.
    Put {
        /// The key.
        key: Bytes,
        /// Its new value.
        value: T,
        /// Revision of the write. The changes of one transaction have the same.
        revision: i64,
    },
    /// A key was deleted, or its lease has ended.
    Delete {
        /// The key.
        key: Bytes,
        /// Revision of the deletion.
        revision: i64,
    },
}

/// A stream of changes. [`Kv::mirror`](crate::client::Kv::mirror) and the watches of [`Typed`](crate::client::Typed) return one.
///
/// A value that cannot be converted is an item [`Error::Invalid`], which names the key; the stream goes on. If it is
/// one of the present values, its error comes before the [`Change::Present`] that lacks it.
#[must_use = "a stream does nothing until it is read"]
pub struct Changes<T>(BoxStream<'static, Result<Change<T>, Error>>);

/// Converts the value of a pair.
pub(crate) type Decode<T> = fn(&KeyValue) -> Result<T, Error>;

impl<T: Send + 'static> Changes<T> {
    /// Returns the next item, or `None` after the last one. Cancelling the call loses nothing.
    pub async fn next(&mut self) -> Option<Result<Change<T>, Error>> {
        self.0.next().await
    }

    pub(crate) fn of_watcher(watcher: Watcher, skipped: Option<Span>, decode: Decode<T>) -> Self {
        let steps = watcher.map(move |item| match item? {
            Watched::Events(events) => Ok(Step::Events(events).without(skipped.as_ref())),
            Watched::Began(_) | Watched::Progress(_) => Ok(Step::Progress),
            Watched::Compacted(_) => Err(Refusal::Compacted.into()),
        });
        Self::of_steps(steps, decode)
    }

    pub(crate) fn of_mirror(mirror: Mirror, decode: Decode<T>) -> Self {
        Self::of_steps(
            stream::unfold(mirror, |mut mirror| async { Some((mirror.next().await, mirror)) }),
            decode,
        )
    }

    fn of_steps(steps: impl Stream<Item = Result<Step, Error>> + Send + 'static, decode: Decode<T>) -> Self {
        let items = move |step| match step {
            Ok(step) => changes(step, decode),
            Err(error) => vec![Err(error)],
        };
        Self(steps.flat_map(move |step| stream::iter(items(step))).boxed())
    }
}

impl<T> Stream for Changes<T> {
    type Item = Result<Change<T>, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.as_mut().poll_next(cx)
    }
}

impl<T> fmt::Debug for Changes<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").finish_non_exhaustive()
    }
}

fn changes<T>(step: Step, decode: Decode<T>) -> Vec<Result<Change<T>, Error>> {
    let change = |WatchEvent { kind, kv, .. }| match kind {
        EventKind::Put => Ok(Change::Put { value: decode(&kv)?, key: kv.key, revision: kv.mod_revision }),
        EventKind::Delete => Ok(Change::Delete { key: kv.key, revision: kv.mod_revision }),
    };
    match step {
        Step::Progress | Step::Outdated => Vec::new(),
        Step::Events(events) => events.into_iter().map(change).collect(),
        Step::Present { pairs, revision } => {
            let (mut values, mut items) = (Vec::with_capacity(pairs.len()), Vec::new());
            for pair in pairs {
                match decode(&pair) {
                    Ok(value) => values.push((pair.key, value)),
                    Err(error) => items.push(Err(error)),
                }
            }
            items.push(Ok(Change::Present { values, revision }));
            items
        }
    }
}
