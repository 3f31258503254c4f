//! Leader election: one client leads, the other candidates wait, and every client can observe the leader and
//! its value.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _};

use super::queue::{Claim, HeldKey};
use crate::client::{Client, Consistency, EventKind, KeyValue, Watch, Watched, Watcher};
use crate::error::Error;
use crate::mvcc::command::{Compare, Refusal};
use crate::mvcc::queue;

/// Pause after a failed call. By then the client has tried every endpoint.
const RETRY: Duration = Duration::from_millis(100);

/// Leadership of an election. It is held until it is resigned, dropped or lost.
///
/// Leadership can be lost like a [`Lock`](crate::client::Lock), and needs the same precautions. The keys are those of
/// etcd's elections, so `etcdctl elect` and etcd's clients take part in the same elections. They are all keys below
/// `NAME/`, so keep the name apart from data.
///
/// ```no_run
/// # use setstone_client as setstone;
/// use std::time::Duration;
/// use setstone::client::{Leadership, Options, Remote};
///
/// # async fn example() -> Result<(), setstone::Error> {
/// let store = Remote::new("127.0.0.1:2379", &Options::default())?;
/// let ttl = Duration::from_secs(10);
/// // Waits until this client leads. Every client can read the value, here an address.
/// let leadership = Leadership::campaign(store.clone(), "scheduler", "10.0.0.7", ttl).await?;
/// let leader = Leadership::leader(&store, "scheduler").await?;
/// assert_eq!(leader.map(|leader| leader.value), Some("10.0.0.7".into()));
/// leadership.resign().await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "leadership is given up when it is dropped"]
pub struct Leadership(HeldKey);

impl fmt::Debug for Leadership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leadership")
            .field("key", self.key())
            .field("token", &self.token())
            .finish_non_exhaustive()
    }
}

impl Leadership {
    /// Waits until the client leads. Other clients then see `value`. `ttl` has the meaning that it has in
    /// [`Lock::acquire`](crate::client::Lock::acquire).
    ///
    /// # Errors
    /// Those of [`Lock::acquire`](crate::client::Lock::acquire).
    pub async fn campaign(
        client: impl Client + 'static,
        name: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Self, Error> {
        let leads = Self::campaign_unless(client, name, value, ttl, std::future::pending()).await?;
        leads.ok_or(Error::Stopped)
    }

    /// Campaigns like [`Leadership::campaign`], but at most until `give_up` completes. The client then leaves
    /// the queue, and the result is `None`.
    ///
    /// # Errors
    /// Those of [`Leadership::campaign`].
    pub async fn campaign_unless(
        client: impl Client + 'static,
        name: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
        give_up: impl Future<Output = ()>,
    ) -> Result<Option<Self>, Error> {
        let value = Bytes::copy_from_slice(value.as_ref());
        let held = HeldKey::acquire(Arc::new(client), name.as_ref(), value, ttl, Claim::InTurn, give_up);
        Ok(held.await?.map(Self))
    }

    /// Returns the leader's key.
    pub fn key(&self) -> &Bytes {
        self.0.key()
    }

    /// Returns the ID of the lease that leadership is attached to. The client renews it.
    pub fn lease(&self) -> i64 {
        self.0.lease()
    }

    /// Returns the fencing token. It is higher than the tokens of all earlier leaders: it is the create
    /// revision of the key.
    pub fn token(&self) -> i64 {
        self.0.token()
    }

    /// Returns the condition that this client still leads, for a transaction that must not run otherwise.
    /// Call it for each transaction: a condition from before the loss holds again after a restore of that time.
    pub fn is_held(&self) -> Compare {
        self.0.is_held()
    }

    /// Returns whether leadership is lost, in the sense of [`Leadership::lost`].
    pub fn is_lost(&self) -> bool {
        self.0.is_lost()
    }

    /// Waits until leadership is lost or may be lost: its lease expired or was not renewed in time, or its
    /// key was deleted.
    pub async fn lost(&self) {
        self.0.lost().await;
    }

    /// Replaces the value that other clients see. Returns the revision of the write.
    ///
    /// # Errors
    /// [`crate::mvcc::command::Refusal::LeaseNotFound`] if this client no longer leads. Otherwise those of
    /// [`Client::txn`].
    pub async fn proclaim(&self, value: impl AsRef<[u8]>) -> Result<i64, Error> {
        self.0.rewrite(Bytes::copy_from_slice(value.as_ref())).await
    }

    /// Gives up leadership, and waits until the cluster has confirmed it.
    ///
    /// # Errors
    /// Those of [`Lock::unlock`](crate::client::Lock::unlock).
    pub async fn resign(self) -> Result<(), Error> {
        self.0.release().await
    }

    /// Returns the key and value of the leader, or `None` if there is no leader.
    ///
    /// # Errors
    /// Those of [`Client::get`].
    pub async fn leader(client: &dyn Client, name: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        let found = client.get(queue::first(name.as_ref()), Consistency::Linearizable).await?;
        Ok(queue::holder(found.value.kvs))
    }

    /// Observes the leaders of an election and their values. Must be called inside a tokio runtime.
    pub fn observe(client: impl Client + 'static, name: impl AsRef<[u8]>) -> Leaders {
        let observer = Observer {
            client: Arc::new(client),
            name: Bytes::copy_from_slice(name.as_ref()),
            seen: VecDeque::new(),
            watching: Watching::Nothing,
            has_ended: false,
        };
        let items = futures::stream::unfold(observer, |mut observer| async move {
            if observer.has_ended {
                return None;
            }
            let item = observer.next().await;
            observer.has_ended = item.is_err();
            Some((item, observer))
        });
        Leaders(items.boxed())
    }
}

/// Stream of the leaders of an election and their values.
///
/// The first item is the present leader. Each new value of a leader and each new leader is another item. The
/// stream is silent while there is no leader. An error is the last item.
pub struct Leaders(BoxStream<'static, Result<KeyValue, Error>>);

impl Leaders {
    /// Returns the next item, or `None` after an error.
    pub async fn next(&mut self) -> Option<Result<KeyValue, Error>> {
        self.0.next().await
    }
}

impl Stream for Leaders {
    type Item = Result<KeyValue, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.as_mut().poll_next(cx)
    }
}

impl fmt::Debug for Leaders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leaders").finish_non_exhaustive()
    }
}

/// State of an observer.
struct Observer {
    client: Arc<dyn Client>,
    name: Bytes,
    seen: VecDeque<KeyValue>,
    watching: Watching,
    has_ended: bool,
}

/// What the observer watches.
enum Watching {
    /// Nothing: the leader must be looked up.
    Nothing,
    /// The queue, because it was empty.
    Queue(Watcher),
    /// The leader's key.
    Leader(Watcher),
}

impl Observer {
    async fn next(&mut self) -> Result<KeyValue, Error> {
        loop {
            if let Some(kv) = self.seen.pop_front() {
                return Ok(kv);
            }
            let item = match &mut self.watching {
                Watching::Nothing => {
                    self.find_leader().await?;
                    continue;
                }
                Watching::Queue(watcher) | Watching::Leader(watcher) => watcher.next().await,
            };
            match item {
                Some(Ok(Watched::Began(_) | Watched::Progress(_))) => {}
                Some(Ok(Watched::Events(events))) => {
                    for event in events {
                        if !self.apply(event.kind, event.kv) {
                            break;
                        }
                    }
                }
                // The history that the watcher needs is compacted, so the leader is looked up again.
                Some(Ok(Watched::Compacted(_))) | None => self.watching = Watching::Nothing,
                Some(Err(error)) => return Err(error),
            }
        }
    }

    async fn find_leader(&mut self) -> Result<(), Error> {
        let read = |consistency| self.client.get(queue::first(&self.name), consistency);
        let answer = match read(Consistency::Linearizable).await {
            // A standby reports its leaders late, as its watches do.
            Err(error) if error.is_remote_refusal(Refusal::Following) => {
                read(Consistency::Serializable).await
            }
            answer => answer,
        };
        let answer = match answer {
            Ok(answer) => answer,
            Err(error) if error.is_retryable() && error != Error::Stopped => {
                tokio::time::sleep(RETRY).await;
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        let start_revision = answer.header.revision + 1;
        if let Some(kv) = queue::holder(answer.value.kvs) {
            self.follow(kv, start_revision);
        } else {
            let (key, range_end) = queue::all(&self.name);
            let watch = Watch { key, range_end, start_revision, no_delete: true, ..Watch::default() };
            self.watching = Watching::Queue(self.client.watch(watch));
        }
        Ok(())
    }

    fn follow(&mut self, kv: KeyValue, start_revision: i64) {
        let watch = Watch { key: kv.key.clone(), start_revision, ..Watch::default() };
        self.watching = Watching::Leader(self.client.watch(watch));
        self.seen.push_back(kv);
    }

    /// Handles one event. Returns false if another watcher takes over: the remaining events are not for it.
    fn apply(&mut self, kind: EventKind, kv: KeyValue) -> bool {
        match (&self.watching, kind) {
            (Watching::Queue(_), EventKind::Put) => {
                // The oldest key leads. Its own watcher delivers all later events.
                let next = kv.mod_revision + 1;
                self.follow(kv, next);
                return false;
            }
            (Watching::Leader(_), EventKind::Put) => self.seen.push_back(kv),
            (Watching::Leader(_), EventKind::Delete) => {
                self.watching = Watching::Nothing;
                return false;
            }
            (Watching::Queue(_), EventKind::Delete) | (Watching::Nothing, _) => {}
        }
        true
    }
}
