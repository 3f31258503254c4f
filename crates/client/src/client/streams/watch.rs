//! Watches keys. One [`Watcher`] type serves every kind of client.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, Stream, StreamExt as _};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use crate::error::Error;
use crate::mvcc::{EventKind, KeyValue};

/// The keys to watch, and what to deliver.
#[allow(clippy::struct_excessive_bools)] // They are etcd's, and independent of each other.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Watch {
    /// The key, or the first key of a range.
    pub key: Bytes,
    /// End of the range, as in [`Range`](crate::client::Range): empty for a single key, `"\0"` for all keys from
    /// `key` on.
    pub range_end: Bytes,
    /// First revision to deliver. 0 means the next one.
    pub start_revision: i64,
    /// Whether each event includes the previous pair.
    pub prev_kv: bool,
    /// Whether the watcher periodically reports the revision of the store while there are no events.
    pub progress: bool,
    /// Whether to omit the events of writes.
    pub no_put: bool,
    /// Whether to omit the events of deletions.
    pub no_delete: bool,
}

/// Change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchEvent {
    /// Kind of the change.
    pub kind: EventKind,
    /// The pair after the change. For a deletion, only the key and the mod revision are set.
    pub kv: KeyValue,
    /// The pair before the change, if the caller asked for it and it is not compacted.
    pub previous: Option<KeyValue>,
}

impl WatchEvent {
    /// Returns whether the event created the key.
    pub fn is_create(&self) -> bool {
        self.kind == EventKind::Put && self.kv.create_revision == self.kv.mod_revision
    }
}

/// Item of a [`Watcher`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Watched {
    /// The watch started; the store is at this revision. Always the first item, and only once.
    Began(i64),
    /// Events of one or several complete revisions, in order.
    Events(Vec<WatchEvent>),
    /// All events up to this revision have been delivered.
    Progress(i64),
    /// The history that the watcher needs is compacted up to this revision. Always the last item.
    ///
    /// Read the keys again, and watch from the revision of that read.
    Compacted(i64),
}

/// Stream of changes. [`Client::watch`](crate::client::Client::watch) returns one. Dropping it cancels the watch.
///
/// The watch begins at the call, not at the first [`next`](Watcher::next): it delivers every write that the same
/// client makes after the call, even if the cluster is not reachable yet. To see every write of other clients,
/// too, wait for [`Watched::Began`] before they write. (Outside a tokio runtime, a remote watch begins at the
/// first `next`.)
///
/// A watch waits for a quorum without a time limit. A remote watch that has not begun ends with an error if no member
/// accepts a connection for [`Options::timeout`](crate::client::Options::timeout), as happens with a wrong address.
///
/// ```no_run
/// # use setstone_client as setstone;
/// use setstone::client::{Kv, Options, Remote, Watched};
///
/// # async fn example() -> Result<(), setstone::Error> {
/// let store = Remote::new("127.0.0.1:2379", &Options::default())?;
/// let mut watcher = store.watch_prefix("jobs/");
/// while let Some(item) = watcher.next().await {
///     if let Watched::Events(events) = item? {
///         for event in events {
///             println!("{:?} {:?}", event.kind, event.kv.key);
///         }
///     }
/// }
/// # Ok(())
/// # }
/// ```
pub struct Watcher {
    items: BoxStream<'static, Result<Watched, Error>>,
    ask: mpsc::Sender<()>,
    /// Set whenever the watch continues on a new stream, behind which there may be another store.
    pub(crate) has_resumed: Arc<AtomicBool>,
}

impl Watcher {
    #[doc(hidden)]
    pub fn new(items: BoxStream<'static, Result<Watched, Error>>, ask: mpsc::Sender<()>) -> Self {
        Self { items, ask, has_resumed: Arc::default() }
    }

    /// Returns the next item, or `None` after the last one, which is [`Watched::Compacted`] or an error.
    pub async fn next(&mut self) -> Option<Result<Watched, Error>> {
        self.items.next().await
    }

    /// Converts every item.
    pub(crate) fn map_items(self, convert: impl Fn(Watched) -> Watched + Send + 'static) -> Self {
        Self { items: self.items.map(move |item| item.map(&convert)).boxed(), ..self }
    }

    /// Requests a progress report. [`Watched::Progress`] follows, unless the watcher still reads old events
    /// or its start revision is in the future.
    ///
    /// A repeated request has no effect until the answer arrives.
    pub fn ask_progress(&self) {
        // Full: a request is already pending. Closed: the watch is about to end.
        let _ = self.ask.try_send(());
    }
}

/// Source of the items of a watcher.
pub trait Source: Send + 'static {
    /// Returns the next item, or `None` after the last one.
    fn next(&mut self) -> impl Future<Output = Option<Result<Watched, Error>>> + Send;
}

/// Returns the items of a watch that has begun.
pub fn items(source: impl Source) -> BoxStream<'static, Result<Watched, Error>> {
    let items = stream::unfold(source, |mut source| async move {
        let item = source.next().await?;
        Some((item, source))
    });
    items.boxed()
}

/// Returns the items of a watch that has not begun. A task waits for the first item. `hopeless` runs from the moment
/// at which the caller asks for that item; if it ends first, its error is the only item.
pub fn begin(
    mut source: impl Source,
    hopeless: impl Future<Output = Error> + Send + 'static,
) -> BoxStream<'static, Result<Watched, Error>> {
    let first = async move { (source.next().await, source) };
    let first: BoxFuture<'static, _> = match Handle::try_current() {
        // An error means that the runtime is shutting down.
        Ok(runtime) => AbortOnDropHandle::new(runtime.spawn(first)).map(Result::ok).boxed(),
        Err(_) => first.map(Some).boxed(),
    };
    let items = async move {
        let first = tokio::select! {
            biased;
            first = first => first.ok_or(Error::Stopped),
            error = hopeless => Err(error),
        };
        match first {
            Ok((item, source)) => stream::iter(item).chain(items(source)).boxed(),
            Err(error) => stream::iter([Err(error)]).boxed(),
        }
    };
    items.flatten_stream().boxed()
}

impl Stream for Watcher {
    type Item = Result<Watched, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.items.as_mut().poll_next(cx)
    }
}

impl fmt::Debug for Watcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watcher").finish_non_exhaustive()
    }
}
