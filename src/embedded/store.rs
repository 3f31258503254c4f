//! [`Embedded`]: the client of the member in this process. It passes each call to the instance that runs (`local`), on
//! the member's threads. Only the read of a key that is in memory stays on the caller's thread.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use setstone_client::internal::{KeyQueues, Layer, QuotaUse, SingleTasks};
use tokio::sync::watch;

use super::executor::Executor;
use super::link::{self, Link};
use super::local::Local;
use super::local_watch;
use crate::client::{
    Alarm, Answer, Call, Client, Compact, Consistency, DeleteRange, Deleted, EventInfo, KeyValue, Keyspace,
    LeaseGranted, LeaseLife, MemberChange, MemberInfo, Pages, Put, Range, RangeResult, Short, Snapshot,
    Status, StoreHash, Txn, TxnResult, Watch, Watcher,
};
use crate::error::Error;
use crate::limits::CACHED_READS_PER_TURN;

/// Pause before a call returns [`Error::Stopped`]. A retry loop then keeps no core busy, and lets a paused clock advance.
const STOPPED_PAUSE: Duration = Duration::from_millis(1);

/// Client of the store in this process. [`Node::client`](crate::Node::client) returns one.
///
/// While the node starts or restarts, calls wait for it, at most 6.6 seconds. Watches wait without a time limit, and
/// continue after a restart. After the final stop, calls fail with [`Error::Stopped`]. The client has every permission,
/// even while authentication is enabled. Cloning is cheap.
///
/// ```
/// use setstone::Node;
/// use setstone::client::Kv;
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), setstone::Error> {
/// let node = Node::builder().in_memory().start().await?;
/// let store = node.client();
/// store.put("greeting", "hello").await?;
/// node.shutdown().await;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Embedded {
    link: watch::Receiver<Link>,
    executor: Executor,
    queues: KeyQueues,
    /// Reads on the threads of callers since the last of them has yielded.
    cached_reads: Arc<AtomicUsize>,
}

impl std::fmt::Debug for Embedded {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let local = self.link.borrow().local.clone();
        f.debug_struct("Embedded").field("position", &local.store.position()).finish_non_exhaustive()
    }
}

/// Effect of a call on the store, which decides what an interruption means.
#[derive(Clone, Copy)]
pub(super) enum Effect {
    Read,
    Write,
}

impl Embedded {
    /// Creates the client of a node.
    pub(crate) fn linked(link: watch::Receiver<Link>, executor: Executor, tasks: SingleTasks) -> Self {
        let queues = KeyQueues::of_member(tasks, executor.runtime());
        Self { link, executor, queues, cached_reads: Arc::default() }
    }

    /// Reads a key on the caller's thread, if the member can answer at once.
    ///
    /// A loop of such reads yields by its own count. tokio's budget would not do: the loop would use it up before a timer
    /// in the same task is polled, and other runtimes have none.
    async fn get_cached(&self, range: &Range, consistency: Consistency) -> Option<Answer<RangeResult>> {
        let answer = self.link.borrow().local.get_cached(range, consistency)?;
        let cost = 1 + answer.value.kvs.first().map_or(0, |pair| pair.value.len() >> 10);
        if self.cached_reads.fetch_add(cost, Ordering::Relaxed) + cost >= CACHED_READS_PER_TURN {
            self.cached_reads.store(0, Ordering::Relaxed);
            tokio::task::yield_now().await;
        }
        Some(answer)
    }

    /// Makes a call at the instance that runs.
    pub(super) fn call<T, F>(
        &self,
        effect: Effect,
        call: impl FnOnce(Arc<Local>) -> F + Send + 'static,
    ) -> Short<'_, T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        Box::pin(async move {
            match self.attempt(effect, call).await {
                Ok(value) => Ok(value),
                Err(error) => Err(self.failed(error).await),
            }
        })
    }

    async fn attempt<T, F>(
        &self,
        effect: Effect,
        call: impl FnOnce(Arc<Local>) -> F + Send + 'static,
    ) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let local = link::current(&self.link).await?;
        if !self.executor.is_apart() {
            return call(local).await;
        }
        // A stop waits for the calls that have a token.
        let token = local.calls.token();
        if local.refusing.is_cancelled() {
            return Err(Error::Stopped);
        }
        let calling = async move { (call(local).await, token).0 };
        self.executor.run(calling).await.unwrap_or_else(|| match effect {
            Effect::Read => Err(Error::Stopped),
            Effect::Write => Err(Error::OutcomeUnknown("the node was dropped during the call".into())),
        })
    }

    /// Returns a stream whose items are made on the member's threads, and whose errors are like those of a call.
    fn stream<T: Send + 'static>(
        &self,
        items: BoxStream<'static, Result<T, Error>>,
    ) -> BoxStream<'static, Result<T, Error>> {
        let client = self.clone();
        let failed = move |error| {
            let client = client.clone();
            async move { Err(client.failed(error).await) }
        };
        self.executor.stream(items, Err(Error::Stopped)).or_else(failed).boxed()
    }

    /// Returns the error of a call as the program gets it: [`Error::Stopped`] only if no instance follows.
    ///
    /// Some errors come without any wait. A caller that retries them in a loop would never let its timeout fire.
    async fn failed(&self, error: Error) -> Error {
        let may_restart = self.link.borrow().may_restart;
        let error = if error == Error::Stopped && may_restart { link::restarting() } else { error };
        if error == Error::Stopped {
            // The timer is the member's, because the caller may have none.
            self.executor.run(async { tokio::time::sleep(STOPPED_PAUSE).await }).await;
        }
        if error.is_retryable() {
            tokio::task::yield_now().await;
        }
        error
    }
}

/// Implements methods of [`Client`] by those of [`Local`].
macro_rules! calls {
    ($($effect:ident $method:ident($($name:ident: $kind:ty),*) -> $value:ty;)*) => {
        $(fn $method(&self, $($name: $kind),*) -> Call<'_, $value> {
            self.call(Effect::$effect, move |local| async move { local.$method($($name),*).await })
        })*
    };
}

impl Client for Embedded {
    fn get(&self, range: Range, consistency: Consistency) -> Call<'_, RangeResult> {
        Box::pin(async move {
            if let Some(answer) = self.get_cached(&range, consistency).await {
                return Ok(answer);
            }
            self.call(Effect::Read, move |local| async move { local.get(range, consistency).await }).await
        })
    }

    calls! {
        Write put(put: Put) -> Option<KeyValue>;
        Write delete(delete: DeleteRange) -> Deleted;
        Write txn(txn: Txn) -> TxnResult;
        Write compact(compact: Compact) -> ();
        Write grant(id: i64, ttl: i64) -> LeaseGranted;
        Write revoke(id: i64) -> ();
        Read keep_alive(id: i64) -> i64;
        Read time_to_live(id: i64, keys: bool) -> LeaseLife;
        Read leases() -> Vec<i64>;
        Read status() -> Status;
        Read members() -> Vec<MemberInfo>;
        Write change_members(change: MemberChange) -> Vec<MemberInfo>;
        Write resize(size: u16) -> ();
        Read events() -> Vec<EventInfo>;
        Read hash(revision: i64) -> StoreHash;
        Read alarms() -> Vec<Alarm>;
        Write set_alarm(alarm: Alarm, raised: bool) -> Vec<Alarm>;
        Read defragment() -> ();
        Read snapshot() -> Snapshot;
    }

    fn pages(&self, range: Range) -> Pages {
        let link = self.link.clone();
        let pages = futures::stream::once(async move {
            match link::current(&link).await {
                Ok(local) => local.pages(range).boxed(),
                Err(error) => futures::stream::iter([Err(error)]).boxed(),
            }
        });
        Pages::new(self.stream(pages.flatten().boxed()))
    }

    fn watch(&self, watch: Watch) -> Watcher {
        let _runtime = self.executor.enter();
        let (items, ask) = local_watch::open(self.link.clone(), watch);
        Watcher::new(self.stream(items), ask)
    }

    fn layer(&self) -> Layer<'_> {
        Layer::Store(&self.queues)
    }

    fn to_keyspace(&self) -> Option<Keyspace> {
        Some(Keyspace::new(self.clone(), ""))
    }

    fn quota_use(&self, surveys: bool) -> Short<'_, Option<QuotaUse>> {
        self.call(Effect::Read, move |local| async move {
            let wait = surveys.then_some(crate::limits::QUOTA_SURVEY_WAIT);
            let room = if local.compacts { Some(local.store.room_without_history(wait).await) } else { None };
            Ok(QuotaUse::new(local.quota, local.status().await?.value.db_size_in_use, room))
        })
    }
}
