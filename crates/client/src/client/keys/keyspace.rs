//! The keys with a prefix, as a store of their own. etcd's clients call this a namespace.

use std::any::Any;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use bytes::Bytes;
use futures::StreamExt as _;

use super::key_queues::Layer;
use super::prefix::Prefix;
use crate::client::coordination::guard::{Duties, Guard};
use crate::client::txn::when;
use crate::client::{
    Alarm, Answer, Call, Client, Consistency, EventInfo, KeyValue, LeaseGranted, LeaseLife, MemberChange,
    MemberInfo, Page, Pages, Snapshot, Status, StoreHash, Watch, Watcher,
};
use crate::error::Error;
use crate::mvcc::command::{
    Compact, DeleteRange, Deleted, Outcome, Put, Range, RangeResult, Txn, TxnOp, TxnResult,
};

/// The keys of a store that start with a prefix, without the prefix. [`Kv::keyspace`](crate::client::Kv::keyspace) returns one.
///
/// It implements [`Client`] and [`Kv`](crate::client::Kv), so everything in this module works with it: transactions, watches, locks,
/// elections and leases see and change only keys with the prefix. The prefix itself is not a key of the keyspace.
///
/// It hides which kind of client it uses, so a function that takes a `&Keyspace` needs no type parameter. The
/// calls that have the same name in `Client` and in `Kv` are those of `Kv` here. An empty prefix selects every
/// key.
///
/// Calls about the whole store remain calls about the whole store: compaction, snapshots, maintenance, and the
/// list of leases. Revoking a lease deletes all its keys, also those outside the keyspace.
///
/// ```no_run
/// # use setstone_client as setstone;
/// use setstone::client::{Keyspace, Kv, Options, Remote};
/// use setstone::Error;
///
/// async fn enqueue(jobs: &Keyspace, name: &str) -> Result<(), Error> {
///     jobs.put(name, "waiting").await?;
///     Ok(())
/// }
///
/// # async fn example() -> Result<(), Error> {
/// let store = Remote::new("127.0.0.1:2379", &Options::default())?;
/// enqueue(&store.keyspace("jobs/"), "7").await?;
/// assert!(store.get("jobs/7").await?.is_some());
/// # Ok(())
/// # }
/// ```
#[doc(alias = "namespace")]
#[derive(Clone)]
pub struct Keyspace {
    pub(crate) store: Arc<dyn Client>,
    prefix: Prefix,
    duties: Duties,
    /// The duties of the keyspaces that `store` is made of.
    inherited: Vec<Duties>,
}

impl fmt::Debug for Keyspace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyspace").field("prefix", self.prefix()).finish_non_exhaustive()
    }
}

impl Keyspace {
    /// Returns the keys of `store` that start with `prefix`.
    pub fn new(store: impl Client + 'static, prefix: impl AsRef<[u8]>) -> Self {
        let inherited = (&store as &dyn Any).downcast_ref().map_or_default(Self::all_duties);
        Self { inherited, ..Self::of(Arc::new(store), prefix.as_ref()) }
    }

    fn all_duties(&self) -> Vec<Duties> {
        self.inherited.iter().chain([&self.duties]).cloned().collect()
    }

    fn of(store: Arc<dyn Client>, prefix: &[u8]) -> Self {
        Self {
            store,
            prefix: Prefix(Bytes::copy_from_slice(prefix)),
            duties: Duties::default(),
            inherited: Vec::new(),
        }
    }

    /// Returns the prefix.
    pub fn prefix(&self) -> &Bytes {
        &self.prefix.0
    }

    /// Returns the whole store, behind the same fences, and the prefix that this keyspace has there.
    pub(crate) fn flatten(&self) -> (Self, Vec<u8>) {
        let (store, prefix) = (bare(&self.store), whole_prefix(self));
        let wrap = |whole, duties| Self { duties, ..Self::new(whole, "") };
        (self.all_duties().into_iter().fold(Self::of(store.clone(), b""), wrap), prefix)
    }

    /// Returns the same keys, without any fence.
    pub(crate) fn unfenced(&self) -> Self {
        Self::of(bare(&self.store).clone(), &whole_prefix(self))
    }

    /// Waits until one of the fences is lost. Without a fence, it never returns.
    pub(crate) async fn fence_lost(&self) {
        let mut losses: futures::stream::FuturesUnordered<_> = self.guards().map(Guard::lost).collect();
        if losses.next().await.is_none() {
            std::future::pending::<()>().await;
        }
    }

    /// Returns the same whole store, of which every write fails with [`Error::Fenced`] unless `guard` holds.
    pub(crate) fn guarded(self, guard: Guard) -> Self {
        Self { duties: Duties { guard: Some(guard), ..Duties::default() }, ..Self::new(self, "") }
    }

    /// Returns the same keys, and raises `reached` to the revision of each answer about them.
    pub(crate) fn noting(mut self, reached: Arc<AtomicI64>) -> Self {
        self.duties.reached = Some(reached);
        self
    }

    /// Returns the same keys, whose single tasks run under this name.
    pub(crate) fn named(mut self, instance: Bytes) -> Self {
        self.duties.instance = Some(instance);
        self
    }

    /// Returns the name that was given last.
    pub(crate) fn instance(&self) -> Option<Bytes> {
        self.all_duties().into_iter().rev().find_map(|duties| duties.instance)
    }

    /// Returns the key and the token of each fence.
    pub(super) fn fences(&self) -> Vec<(Bytes, i64)> {
        self.guards().map(|guard| (guard.key.clone(), guard.token)).collect()
    }

    fn guards(&self) -> impl Iterator<Item = &Guard> {
        self.inherited.iter().chain([&self.duties]).filter_map(|duties| duties.guard.as_ref())
    }

    /// Notes the revision of a write that another keyspace has made for this one.
    pub(super) fn note(&self, revision: i64) {
        for duties in self.inherited.iter().chain([&self.duties]) {
            duties.note(revision);
        }
    }

    fn noted<T>(&self, answer: Answer<T>) -> Answer<T> {
        self.duties.note(answer.header.revision);
        answer
    }

    /// Runs an operation on keys of the store, if `guard` holds.
    async fn write_if(&self, guard: &Guard, operation: TxnOp) -> Result<Answer<Option<Outcome>>, Error> {
        let answer = self.store.txn(when(guard.condition()?).then(operation).build()).await?;
        if !answer.value.succeeded {
            return Err(Error::Fenced);
        }
        Ok(answer.map(|result| result.outcomes.into_iter().next()))
    }

    /// Checks the fence, before a call that can have no condition.
    async fn check_fence(&self) -> Result<(), Error> {
        let Some(guard) = &self.duties.guard else { return Ok(()) };
        if !self.store.txn(when(guard.condition()?).build()).await?.value.succeeded {
            return Err(Error::Fenced);
        }
        // The answer may have been long on its way.
        guard.condition().map(drop)
    }
}

/// Returns the client below all keyspaces and fences.
pub(crate) fn bare(client: &Arc<dyn Client>) -> &Arc<dyn Client> {
    match client.layer() {
        Layer::Keyspace(inner, _) => bare(inner),
        _ => client,
    }
}

/// Returns the prefix that the keys of `store` have in the whole store.
pub(crate) fn whole_prefix<C: Client + ?Sized>(store: &C) -> Vec<u8> {
    match store.layer() {
        Layer::Keyspace(inner, prefix) => [&whole_prefix(&**inner), prefix].concat(),
        _ => Vec::new(),
    }
}

/// Runs a write on keys of the store, within its guard if it has one.
macro_rules! guarded {
    ($keyspace:ident.$method:ident($request:expr), $outcome:ident) => {
        match &$keyspace.duties.guard {
            None => $keyspace.store.$method($request).await?,
            Some(guard) => match $keyspace.write_if(guard, $request.into()).await? {
                Answer { header, value: Some(Outcome::$outcome(value)) } => Answer { header, value },
                _ => return Err(Error::OutcomeUnknown("the result is not that of the transaction".into())),
            },
        }
    };
}

impl Client for Keyspace {
    fn layer(&self) -> Layer<'_> {
        Layer::Keyspace(&self.store, &self.prefix.0)
    }
    fn to_keyspace(&self) -> Option<Keyspace> {
        Some(self.clone())
    }
    fn get(&self, range: Range, consistency: Consistency) -> Call<'_, RangeResult> {
        Box::pin(async move {
            let answer = self.store.get(self.prefix.read(&range)?, consistency).await?;
            Ok(self.noted(answer).map(|found| self.prefix.found(found)))
        })
    }
    fn put(&self, put: Put) -> Call<'_, Option<KeyValue>> {
        Box::pin(async move {
            let answer = guarded!(self.put(self.prefix.put(put)?), Put);
            Ok(self.noted(answer).map(|previous| previous.map(|pair| self.prefix.pair(pair))))
        })
    }
    fn delete(&self, delete: DeleteRange) -> Call<'_, Deleted> {
        Box::pin(async move {
            let answer = guarded!(self.delete(self.prefix.delete(&delete)?), DeleteRange);
            Ok(self.noted(answer).map(|deleted| self.prefix.deleted(deleted)))
        })
    }
    fn txn(&self, txn: Txn) -> Call<'_, TxnResult> {
        Box::pin(async move {
            let txn = self.prefix.txn(txn)?;
            let answer =
                if txn.is_read_only() { self.store.txn(txn).await? } else { guarded!(self.txn(txn), Txn) };
            Ok(self.noted(answer).map(|result| self.prefix.txn_result(result)))
        })
    }
    fn pages(&self, range: Range) -> Pages {
        let range = match self.prefix.read(&range) {
            Ok(range) => range,
            Err(error) => return Pages::new(futures::stream::iter([Err(error)]).boxed()),
        };
        let prefix = self.prefix.clone();
        let strip =
            move |page: Result<Page, Error>| page.map(|page| Page { kvs: prefix.pairs(page.kvs), ..page });
        Pages::new(self.store.pages(range).map(strip).boxed())
    }
    fn watch(&self, watch: Watch) -> Watcher {
        // As in the whole store, an empty key denotes the smallest one.
        let first = if watch.key.is_empty() { Bytes::from_static(b"\0") } else { watch.key };
        let (key, range_end) = self.prefix.range(&first, &watch.range_end);
        let prefix = self.prefix.clone();
        self.store.watch(Watch { key, range_end, ..watch }).map_items(move |item| prefix.watched(item))
    }
    fn time_to_live(&self, id: i64, keys: bool) -> Call<'_, LeaseLife> {
        Box::pin(async move {
            let answer = self.store.time_to_live(id, keys).await?;
            Ok(answer.map(|life| {
                let keys = life.keys.iter().filter_map(|key| self.prefix.strip(key)).collect();
                LeaseLife { keys, ..life }
            }))
        })
    }

    fn compact(&self, compact: Compact) -> Call<'_, ()> {
        Box::pin(async move {
            self.check_fence().await?;
            self.store.compact(compact).await
        })
    }
    fn grant(&self, id: i64, ttl: i64) -> Call<'_, LeaseGranted> {
        match self.duties.guard.as_ref().map(Guard::condition) {
            Some(Err(error)) => Box::pin(std::future::ready(Err(error))),
            _ => self.store.grant(id, ttl),
        }
    }
    fn revoke(&self, id: i64) -> Call<'_, ()> {
        Box::pin(async move {
            self.check_fence().await?;
            Ok(self.noted(self.store.revoke(id).await?))
        })
    }
    fn keep_alive(&self, id: i64) -> Call<'_, i64> {
        self.store.keep_alive(id)
    }
    fn leases(&self) -> Call<'_, Vec<i64>> {
        self.store.leases()
    }
    fn status(&self) -> Call<'_, Status> {
        self.store.status()
    }
    fn members(&self) -> Call<'_, Vec<MemberInfo>> {
        self.store.members()
    }
    fn change_members(&self, change: MemberChange) -> Call<'_, Vec<MemberInfo>> {
        self.store.change_members(change)
    }
    fn resize(&self, size: u16) -> Call<'_, ()> {
        self.store.resize(size)
    }
    fn events(&self) -> Call<'_, Vec<EventInfo>> {
        self.store.events()
    }
    fn hash(&self, revision: i64) -> Call<'_, StoreHash> {
        self.store.hash(revision)
    }
    fn alarms(&self) -> Call<'_, Vec<Alarm>> {
        self.store.alarms()
    }
    fn set_alarm(&self, alarm: Alarm, raised: bool) -> Call<'_, Vec<Alarm>> {
        self.store.set_alarm(alarm, raised)
    }
    fn defragment(&self) -> Call<'_, ()> {
        self.store.defragment()
    }
    fn snapshot(&self) -> Call<'_, Snapshot> {
        self.store.snapshot()
    }
}
