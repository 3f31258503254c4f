//! Short forms of the common calls: the daily needs of a program, without options.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::TryFutureExt as _;
use futures::future::BoxFuture;

use super::reads::{self, LocalReads};
use super::selection::{KeyRange, Span};
use super::update::{self, Write};
use super::{counter, expiring, shared_leases, transact};
use crate::client::coordination::periodic::{self, Schedule};
use crate::client::coordination::singleton::{self, Runner};
use crate::client::streams::mirror::Mirror;
use crate::client::txn::{Transaction, always, bytes, exists, missing, value, when};
use crate::client::{
    Changes, Client, Consistency, Fence, KeyValue, Keyspace, Members, Short, TaskError, Tx, Typed, Watch,
    Watcher, prefix_range,
};
use crate::error::Error;
use crate::mvcc::command::{DeleteRange, Outcome, Put, Range};

/// Short forms of the common calls of [`Client`]. Every client implements them.
///
/// Keys and values can be any bytes: `&str`, `String`, `&[u8]`, `Vec<u8>` or [`Bytes`]. They are copied. Reads
/// are linearizable, except those of [`local`](Kv::local). Errors are those of [`Client`].
///
/// | Need | Call |
/// |---|---|
/// | one key | [`put`](Kv::put), [`get`](Kv::get), [`delete`](Kv::delete) |
/// | all keys with a prefix | [`get_prefix`](Kv::get_prefix), [`delete_prefix`](Kv::delete_prefix); between two keys, [`delete_range`](Kv::delete_range) |
/// | a write that depends on the old value | [`update`](Kv::update), [`create`](Kv::create), [`compare_and_swap`](Kv::compare_and_swap) |
/// | several keys that change together | [`transact`](Kv::transact); with an error of your own, [`try_transact`](Kv::try_transact); with a closure that owns its keys, [`transact_owned`](Kv::transact_owned) |
/// | the revision of any write | [`with_revision`](Kv::with_revision) |
/// | a counter | [`increment`](Kv::increment); for a window, [`increment_with_ttl`](Kv::increment_with_ttl) |
/// | changes as they happen | [`watch`](Kv::watch), [`watch_prefix`](Kv::watch_prefix); after the present values, [`mirror`](Kv::mirror) |
/// | fast reads that may be out of date | [`local`](Kv::local), [`Typed::local`]; from memory, [`Typed::view`] |
/// | a task that runs on one instance at a time | [`singleton_until_ok`](Kv::singleton_until_ok), [`singleton`](Kv::singleton); where it runs, [`singleton_runner`](Kv::singleton_runner) |
/// | a task that runs once per interval | [`singleton_every`](Kv::singleton_every); at a time of day, [`singleton_daily`](Kv::singleton_daily) |
/// | a key that expires | [`put_with_ttl`](Kv::put_with_ttl); for many keys, [`put_with_shared_ttl`](Kv::put_with_shared_ttl) |
/// | a key that ends with the program | [`put_with_lease`](Kv::put_with_lease) with a [`KeptLease`](crate::client::KeptLease) |
/// | values of a Rust type | [`typed`](Kv::typed) |
/// | keys of one part of a program | [`keyspace`](Kv::keyspace) |
/// | the members | [`membership`](Kv::membership) |
/// | ranges with a limit, a work queue, and more | the module [`toolkit`](crate::client::toolkit) |
///
/// This trait suffices for most programs. It shares four method names with [`Client`], so import only one of the
/// two, and call a method of the other as `Client::put(&store, put)`. A function that works with any store best
/// takes a [`&Keyspace`](Keyspace), for which these names are never ambiguous.
///
/// ```no_run
/// # use setstone_client as setstone;
/// use setstone::client::{Kv, Options, Remote};
///
/// # async fn example() -> Result<(), setstone::Error> {
/// let store = Remote::new("127.0.0.1:2379", &Options::default())?;
/// store.put("jobs/1", "waiting").await?;
/// for pair in store.get_prefix("jobs/").await? {
///     println!("{:?} = {:?}", pair.key, pair.value);
/// }
/// store.delete("jobs/1").await?;
/// # Ok(())
/// # }
/// ```
pub trait Kv: Client {
    /// Writes a key. Returns the revision of the write.
    fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Short<'_, i64> {
        self.put_with_lease(key, value, 0)
    }

    /// Writes a key and attaches it to a lease: the cluster deletes the key when the lease ends. Returns the
    /// revision of the write.
    ///
    /// `lease` is the ID of a [`KeptLease`](crate::client::KeptLease), a [`Lock`](crate::client::Lock), or a lease that
    /// [`Client::grant`] has granted.
    fn put_with_lease(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, lease: i64) -> Short<'_, i64> {
        let put = Put { key: bytes(key), value: bytes(value), lease, ..Put::default() };
        Box::pin(Client::put(self, put).map_ok(|answer| answer.header.revision))
    }

    /// Writes a key that the cluster deletes after `ttl`, unless it is written again. Returns the revision of the write.
    ///
    /// `ttl` is rounded up to seconds; the cluster may raise it, and starts it again when its leader changes. With the
    /// setting `lease-checkpoint`, which an embedded member has, an orderly change adds about a second, and a crash at most
    /// that interval.
    ///
    /// Each call grants a lease for this key alone, and revokes the lease of the call that it replaces. It revokes no other
    /// lease. The old lease stays until it expires if another call deletes or overwrites the key, or if the caller may not
    /// read the key.
    fn put_with_ttl(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, ttl: Duration) -> Short<'_, i64> {
        Box::pin(expiring::put(self, bytes(key), bytes(value), ttl))
    }

    /// Writes a key that the cluster deletes after `ttl` or a little later, unless it is written again. Returns the revision
    /// of the write. Use it for many keys, such as request IDs: a lease takes more memory than a small key.
    ///
    /// The key outlives `ttl`, rounded up to seconds, by up to a sixteenth or one second, whichever is longer. A new leader
    /// can extend that, as for [`Kv::put_with_ttl`]. About 256 keys that clones of one client write share a lease, so do not
    /// revoke or renew it.
    fn put_with_shared_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Short<'_, i64> {
        Box::pin(shared_leases::put(self, bytes(key), bytes(value), ttl))
    }

    /// Writes a key if it does not exist. Returns whether it did so.
    fn create(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Short<'_, bool> {
        let put = Put { key: bytes(&key), value: bytes(value), ..Put::default() };
        let created = self.txn(when(missing(key)).then(put).build());
        Box::pin(created.map_ok(|answer| answer.value.succeeded))
    }

    /// Replaces the value of a key if it is `old`. Returns whether it did so. The key stays attached to its
    /// lease.
    fn compare_and_swap(
        &self,
        key: impl AsRef<[u8]>,
        old: impl AsRef<[u8]>,
        new: impl AsRef<[u8]>,
    ) -> Short<'_, bool> {
        let put = Put { key: bytes(&key), value: bytes(new), ignore_lease: true, ..Put::default() };
        let swapped = self.txn(when(exists(&key)).and(value(&key).is(old)).then(put).build());
        Box::pin(swapped.map_ok(|answer| answer.value.succeeded))
    }

    /// Changes a value. `change` gets the old value, or `None` if the key does not exist, and returns the new one,
    /// or `None` to delete the key. Returns the new value. The key stays attached to its lease.
    ///
    /// If another client writes the key in between, `change` is called again with the value of that write. It must
    /// therefore have no effect of its own. The tasks that use clones of one client take turns, and a client that keeps
    /// winning leaves gaps for other clients. A write with an unknown outcome is not repeated.
    ///
    /// ```no_run
    /// # use setstone_client as setstone;
    /// # use setstone::client::{Options, Remote};
    /// use setstone::client::Kv;
    ///
    /// # async fn example() -> Result<(), setstone::Error> {
    /// # let store = Remote::new("127.0.0.1:2379", &Options::default())?;
    /// let count = |old: Option<&[u8]>| {
    ///     let old = old.and_then(|old| std::str::from_utf8(old).ok()?.parse::<u64>().ok());
    ///     Some((old.unwrap_or(0) + 1).to_string())
    /// };
    /// store.update("visits", count).await?;
    /// assert_eq!(store.update("visits", count).await?, Some("2".into()));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`Client::txn`]. [`Error::TimedOut`] if other tasks or clients keep the key busy for the client's timeout
    /// (default 8 s).
    fn update<'a, V: AsRef<[u8]>>(
        &'a self,
        key: impl AsRef<[u8]>,
        mut change: impl FnMut(Option<&[u8]>) -> Option<V> + Send + 'a,
    ) -> Short<'a, Option<Bytes>> {
        let key = bytes(key);
        Box::pin(async move {
            let mut new = None;
            let changed = update::run(self, key, |old| {
                new = change(old.map(|old| &old.value[..])).map(bytes);
                Ok(new.clone().map_or(Write::Delete, Write::Put))
            });
            changed.await?;
            Ok(new)
        })
    }

    /// Adds `step` to a counter, and returns the sum. The value is a decimal number, which is also JSON; a key that does
    /// not exist counts as 0.
    ///
    /// The steps that wait in clones of one client share a commit if they have the same fence and `ttl`. Each caller gets its
    /// own sum, whereas a watcher sees only the last one. An unknown outcome goes to all of them. With your own
    /// implementation of [`Client`], only the steps of a [`Keyspace`] share commits.
    ///
    /// # Errors
    /// Those of [`Kv::update`]. [`Error::Invalid`] if the value is no `i64`, or the sum would not be one.
    fn increment(&self, key: impl AsRef<[u8]>, step: i64) -> Short<'_, i64> {
        Box::pin(counter::increment(self, bytes(key), step, None))
    }

    /// Adds `step` to the counter of a window, such as that of a rate limit, and returns the sum. A counter that has no
    /// lease gets one as by [`Kv::put_with_ttl`], and later steps do not extend it. So it starts at 0 again after `ttl`,
    /// but no sooner than after 2 seconds, which is the shortest lease. For a shorter window, put the time into the key.
    ///
    /// # Errors
    /// Those of [`Kv::increment`].
    fn increment_with_ttl(&self, key: impl AsRef<[u8]>, step: i64, ttl: Duration) -> Short<'_, i64> {
        Box::pin(counter::increment(self, bytes(key), step, Some(ttl)))
    }

    /// Runs `body` as a transaction over any keys, and returns its result. Its writes take effect together, if no key that
    /// it has read has changed. Otherwise it runs again, so it must have no effect of its own. If it returns an error,
    /// nothing is written. `Ok(Err(mine))` is no error, and commits: use [`Kv::try_transact`] for that. A closure
    /// that owns its keys needs [`Kv::transact_owned`].
    ///
    /// ```no_run
    /// # use setstone_client as setstone;
    /// use setstone::client::{Keyspace, Kv};
    ///
    /// /// Moves an amount, if it is there.
    /// async fn transfer(accounts: &Keyspace, from: &str, to: &str, amount: u64) -> Result<bool, setstone::Error> {
    ///     let moved = accounts.transact(|tx| async move {
    ///         let has: u64 = tx.get_json(from).await?.unwrap_or(0);
    ///         let Some(left) = has.checked_sub(amount) else { return Ok(false) };
    ///         tx.put_json(from, &left)?;
    ///         tx.put_json(to, &(tx.get_json::<u64>(to).await?.unwrap_or(0) + amount))?;
    ///         Ok(true)
    ///     });
    ///     moved.await
    /// }
    /// ```
    ///
    /// # Errors
    /// That of `body`, or those of [`Kv::update`]. The cluster limits the keys that are read, and those that are written,
    /// to `max-txn-ops` each (default 128). A write with an unknown outcome is not repeated.
    fn transact<'a, T, F>(&'a self, body: impl FnMut(Tx<'a>) -> F + Send + 'a) -> Short<'a, T>
    where
        T: Send + 'a,
        F: Future<Output = Result<T, Error>> + Send + 'a,
    {
        Box::pin(transact::run(self, body))
    }

    /// Runs a transaction like [`Kv::transact`], with an error type of the caller. After an error nothing is written.
    ///
    /// ```no_run
    /// # use setstone_client as setstone;
    /// use setstone::client::{Keyspace, Kv};
    ///
    /// async fn sell(stock: &Keyspace) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    ///     let sold = stock.try_transact(|tx| async move {
    ///         tx.put("sold", "yes");
    ///         let nails: u64 = tx.get_json("nails").await?.unwrap_or(0);
    ///         let Some(left) = nails.checked_sub(1) else { return Err("sold out".into()) };
    ///         Ok(tx.put_json("nails", &left)?)
    ///     });
    ///     sold.await
    /// }
    /// ```
    ///
    /// # Errors
    /// Those of [`Kv::transact`].
    fn try_transact<'a, T, E, F>(
        &'a self,
        body: impl FnMut(Tx<'a>) -> F + Send + 'a,
    ) -> BoxFuture<'a, Result<T, E>>
    where
        T: Send + 'a,
        E: From<Error> + Send + 'a,
        F: Future<Output = Result<T, E>> + Send + 'a,
    {
        Box::pin(transact::run(self, body))
    }

    /// Runs a transaction like [`Kv::transact`], with a closure that owns its keys and values. Each attempt gets a clone
    /// of the closure.
    ///
    /// ```no_run
    /// # use setstone_client as setstone;
    /// use setstone::client::{Keyspace, Kv};
    ///
    /// async fn visit(store: &Keyspace, user: &str) -> Result<(), setstone::Error> {
    ///     let key = format!("visits/{user}");
    ///     let counted = store.transact_owned(|tx| async move {
    ///         let visits: u64 = tx.get_json(&key).await?.unwrap_or(0);
    ///         tx.put_json(key, &(visits + 1))
    ///     });
    ///     counted.await
    /// }
    /// ```
    ///
    /// # Errors
    /// Those of [`Kv::transact`].
    fn transact_owned<'a, T, F>(&'a self, body: impl FnOnce(Tx<'a>) -> F + Clone + Send + 'a) -> Short<'a, T>
    where
        T: Send + 'a,
        F: Future<Output = Result<T, Error>> + Send + 'a,
    {
        self.try_transact_owned(body)
    }

    /// Runs a transaction like [`Kv::transact_owned`], with an error type of the caller.
    ///
    /// # Errors
    /// Those of [`Kv::try_transact`].
    fn try_transact_owned<'a, T, E, F>(
        &'a self,
        body: impl FnOnce(Tx<'a>) -> F + Clone + Send + 'a,
    ) -> BoxFuture<'a, Result<T, E>>
    where
        T: Send + 'a,
        E: From<Error> + Send + 'a,
        F: Future<Output = Result<T, E>> + Send + 'a,
    {
        self.try_transact(move |tx| body.clone()(tx))
    }

    /// Runs `calls` on this store, and returns their result with the revision that they have reached: that of their last
    /// write, or of a later read. A view shows their writes after [`View::wait_for`](crate::client::View::wait_for) with it.
    ///
    /// ```no_run
    /// # use setstone_client as setstone;
    /// use setstone::client::{Keyspace, Kv, View};
    ///
    /// async fn visit(store: &Keyspace, view: &View<i64>) -> Result<i64, setstone::Error> {
    ///     let (visits, revision) = store.with_revision(async |store| store.increment("visits", 1).await).await?;
    ///     view.wait_for(revision).await?;
    ///     Ok(visits)
    /// }
    /// ```
    ///
    /// # Errors
    /// That of `calls`.
    fn with_revision<'a, T, E, F>(
        &self,
        calls: impl FnOnce(Keyspace) -> F,
    ) -> BoxFuture<'a, Result<(T, i64), E>>
    where
        Self: Clone + 'static,
        F: Future<Output = Result<T, E>> + Send + 'a,
    {
        let reached = Arc::new(AtomicI64::new(0));
        let calling = calls(self.keyspace("").noting(reached.clone()));
        Box::pin(calling.map_ok(move |value| (value, reached.load(Ordering::Relaxed))))
    }

    /// Runs `task` on one instance of a program at a time. It waits for its turn among all calls with this `name`, and
    /// returns the result of the task. A task that must outlive its errors needs [`Kv::singleton_until_ok`].
    ///
    /// If the program hangs or is cut off for `ttl`, another instance takes its place. The task is then cancelled, or ends
    /// with [`Error::Fenced`], and is called again at the next turn. The same happens at a restore. Its [`Fence`] keeps
    /// late writes from taking effect. Dropping the future cancels the task and gives up the place. An
    /// `async move` closure that owns values needs [`cloned`](crate::client::toolkit::cloned).
    ///
    /// The keys are below `.setstone/tasks/` in the whole store, also for a keyspace, whose prefix becomes part of the name.
    ///
    /// # Errors
    /// That of the task, or a refusal that does not pass, such as a missing permission. [`Error::Stopped`] when the
    /// embedded node shuts down. It waits while the store is unavailable, full, or refuses writes for another reason.
    fn singleton<'a, T, F>(
        &self,
        name: impl AsRef<[u8]>,
        ttl: Duration,
        task: impl FnMut(Fence) -> F + Send + 'a,
    ) -> Short<'a, T>
    where
        Self: Clone + 'static,
        T: Send + 'a,
        F: Future<Output = Result<T, Error>> + Send + 'a,
    {
        let (store, name) = (self.keyspace(""), bytes(name));
        Box::pin(async move { singleton::run(&store, &name, ttl, task).await })
    }

    /// Runs `task` like [`Kv::singleton`], until it returns `Ok`. After an error or a panic, which is logged, it gives up its place,
    /// and asks for the next turn after a pause of 0.1 to 10 seconds.
    ///
    /// ```no_run
    /// use std::time::Duration;
    /// # use setstone_client as setstone;
    /// use setstone::client::{Fence, Keyspace, Kv};
    ///
    /// async fn tick(fence: Fence) -> Result<(), setstone::Error> {
    ///     loop {
    ///         fence.store().increment("ticks", 1).await?;
    ///         tokio::time::sleep(Duration::from_secs(1)).await;
    ///     }
    /// }
    ///
    /// # async fn example(store: &Keyspace) -> Result<(), setstone::Error> {
    /// store.singleton_until_ok("clock", Duration::from_secs(10), tick).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`Kv::singleton`], except that of the task.
    fn singleton_until_ok<'a, T, E, F>(
        &self,
        name: impl AsRef<[u8]>,
        ttl: Duration,
        task: impl FnMut(Fence) -> F + Send + 'a,
    ) -> Short<'a, T>
    where
        Self: Clone + 'static,
        T: Send + 'a,
        E: std::fmt::Display + 'a,
        F: Future<Output = Result<T, E>> + Send + 'a,
    {
        let (store, name) = (self.keyspace(""), bytes(name));
        Box::pin(async move { singleton::run_until_ok(&store, &name, ttl, task).await })
    }

    /// Runs `task` once per `interval` among all calls with this `name`, as a [single task](Kv::singleton). The first run
    /// is at once. The store keeps the schedule, so a restart neither repeats nor postpones a run.
    ///
    /// A run counts when it has returned `Ok`, or has committed its writes by [`Fence::complete`]. A shutdown cancels a run, but
    /// waits for the record of one that has returned. An error or a panic is logged, and the run is repeated after a pause that
    /// doubles from 0.1 s up to the interval, which counts as 10 s at least and 5 min at most. Missed intervals cause one run
    /// together. Another instance takes over 10 s after one has died, and continues by its own clock.
    /// The instances take turns to repeat a failed run. A run is also repeated after a crash before its
    /// record.
    ///
    /// # Errors
    /// It returns only with an error: those of [`Kv::singleton_until_ok`], and [`Error::Invalid`] for an interval below 1 ms.
    #[doc(alias = "cron", alias = "periodic")]
    fn singleton_every<'a, E, F>(
        &self,
        name: impl AsRef<[u8]>,
        interval: Duration,
        task: impl FnMut(Fence) -> F + Send + 'a,
    ) -> Short<'a, ()>
    where
        Self: Clone + 'static,
        E: std::fmt::Display + 'a,
        F: Future<Output = Result<(), E>> + Send + 'a,
    {
        let (store, name) = (self.keyspace(""), bytes(name));
        Box::pin(async move { periodic::run(&store, &name, Schedule::every(&name, interval)?, task).await })
    }

    /// Runs `task` each day at `hour` and `minute` in UTC, like [`Kv::singleton_every`]. Each run gets a clone of the closure.
    ///
    /// The first run is at the next such time. If no instance runs then, it follows when one starts.
    ///
    /// ```no_run
    /// # use setstone_client as setstone;
    /// # use setstone::prelude::*;
    /// # async fn example(store: Keyspace) -> Result<(), Error> {
    /// let billing = store.singleton_daily("bill", 3, 30, async move |fence| {
    ///     fence.complete(async |tx| tx.increment("invoices", 1).await).await?;
    ///     Ok(())
    /// });
    /// billing.await
    /// # }
    /// ```
    ///
    /// # Errors
    /// It returns only with an error: those of [`Kv::singleton_until_ok`], and [`Error::Invalid`] for a time after 23:59.
    fn singleton_daily<'a, F>(
        &self,
        name: impl AsRef<[u8]>,
        hour: u8,
        minute: u8,
        task: impl FnOnce(Fence) -> F + Clone + Send + 'a,
    ) -> Short<'a, ()>
    where
        Self: Clone + 'static,
        F: Future<Output = Result<(), TaskError>> + Send + 'a,
    {
        let (store, name, task) = (self.keyspace(""), bytes(name), singleton::cloned(task));
        Box::pin(
            async move { periodic::run(&store, &name, Schedule::daily(&name, hour, minute)?, task).await },
        )
    }

    /// Returns this store with the name that [`Kv::singleton_runner`] reports for its single tasks, for example the
    /// address of this instance.
    fn as_instance(&self, name: impl AsRef<str>) -> Keyspace
    where
        Self: Clone + 'static,
    {
        self.keyspace("").named(bytes(name.as_ref()))
    }

    /// Returns the instance that runs the [single task](Kv::singleton) `name`, or `None` if no instance does. An instance
    /// that has died is reported until its lease expires.
    ///
    /// # Errors
    /// Those of [`Client::get`].
    fn singleton_runner(&self, name: impl AsRef<[u8]>) -> Short<'static, Option<Runner>>
    where
        Self: Clone + 'static,
    {
        let (store, name) = (self.keyspace(""), bytes(name));
        let runner = |place: KeyValue| Runner {
            instance: String::from_utf8_lossy(&place.value).into_owned(),
            token: place.create_revision,
        };
        Box::pin(async move { Ok(singleton::holder(&store, &name).await?.map(runner)) })
    }

    /// Reads a key. Returns `None` if it does not exist.
    fn get(&self, key: impl AsRef<[u8]>) -> Short<'_, Option<KeyValue>> {
        reads::pair(self, key.as_ref(), Consistency::Linearizable)
    }

    /// Returns reads that the member answers by itself, as in `store.local().get(key)`. They can be out of date. An embedded
    /// member answers most of them on the caller's thread.
    #[doc(alias = "serializable", alias = "stale")]
    fn local(&self) -> LocalReads<'_, Self> {
        LocalReads(self)
    }

    /// Reads all keys that start with `prefix`, in key order. An empty prefix selects every key.
    ///
    /// [`Client::pages`] reads a range that is too large for the memory.
    fn get_prefix(&self, prefix: impl AsRef<[u8]>) -> Short<'_, Vec<KeyValue>> {
        let (key, range_end) = prefix_range(prefix.as_ref());
        let range = Range { key, range_end, ..Range::default() };
        let found = Client::get(self, range, Consistency::Linearizable);
        Box::pin(found.map_ok(|answer| answer.value.kvs))
    }

    /// Watches a key from this call on.
    fn watch(&self, key: impl AsRef<[u8]>) -> Watcher {
        Client::watch(self, Watch { key: bytes(key), ..Watch::default() })
    }

    /// Watches all keys that start with `prefix` from this call on. An empty prefix selects every key.
    fn watch_prefix(&self, prefix: impl AsRef<[u8]>) -> Watcher {
        let (key, range_end) = prefix_range(prefix.as_ref());
        Client::watch(self, Watch { key, range_end, ..Watch::default() })
    }

    /// Returns the present values of the keys that start with `prefix`, and then their changes.
    ///
    /// The stream never ends. After an error, the next item continues where it was. If a compaction or a restore has
    /// removed the changes in between, that item has the present values again.
    fn mirror(&self, prefix: impl AsRef<[u8]>) -> Changes<Bytes>
    where
        Self: Clone + 'static,
    {
        Changes::of_mirror(Mirror::new(Arc::new(self.clone()), prefix.as_ref()), |pair| {
            Ok(pair.value.clone())
        })
    }

    /// Deletes a key. Returns whether it existed.
    fn delete(&self, key: impl AsRef<[u8]>) -> Short<'_, bool> {
        let delete = DeleteRange { key: bytes(key), ..DeleteRange::default() };
        Box::pin(Client::delete(self, delete).map_ok(|answer| answer.value.deleted > 0))
    }

    /// Deletes all keys that start with `prefix`, like [`Kv::delete_range`]. An empty prefix selects every key.
    fn delete_prefix(&self, prefix: impl AsRef<[u8]>) -> Short<'_, i64> {
        self.delete_range(KeyRange(Span::of_prefix(prefix.as_ref())))
    }

    /// Deletes a range of keys, such as `"a".."m"`, at once. Returns their number.
    ///
    /// It skips this store's keys below `.setstone/`, which hold its queues and single tasks, unless a bound of the range
    /// begins with that prefix, or the range is `..`. [`Client::delete`] skips nothing.
    fn delete_range(&self, keys: impl Into<KeyRange>) -> Short<'_, i64> {
        let mut parts: Vec<_> = keys.into().0.deletable().iter().filter_map(Span::deletion).collect();
        Box::pin(async move {
            if parts.len() < 2 {
                let Some(delete) = parts.pop() else { return Ok(0) };
                return Ok(Client::delete(self, delete).await?.value.deleted);
            }
            let result = self.txn(parts.into_iter().fold(always(), Transaction::then).build()).await?.value;
            let count = |outcome| if let Outcome::DeleteRange(part) = outcome { part.deleted } else { 0 };
            Ok(result.outcomes.into_iter().map(count).sum())
        })
    }

    /// Returns this store with values of the type `T`, which serde converts to JSON and back.
    fn typed<T: serde::Serialize + serde::de::DeserializeOwned + Send + 'static>(
        &self,
    ) -> Typed<'_, Self, T> {
        Typed::new(self)
    }

    /// Returns the keys that start with `prefix` as a store of their own, without the prefix.
    fn keyspace(&self, prefix: impl AsRef<[u8]>) -> Keyspace
    where
        Self: Clone + 'static,
    {
        Keyspace::new(self.clone(), prefix)
    }

    /// Returns the members, to list and change them.
    fn membership(&self) -> Members<'_, Self> {
        Members(self)
    }
}

impl<C: Client + ?Sized> Kv for C {}
