//! Transactions as closures: reads at one revision, and writes that take effect only if what was read is unchanged.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::TryFutureExt as _;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::MutexGuard;
use tokio::time::Instant;

use super::expiring::TxLeases;
use super::key_queues::{Deadlines, KeyTurn, timeout_of};
use super::keyspace::whole_prefix;
use super::selection::{KeyRange, Selection, Span};
use super::shared_leases;
use super::tx_keys::{Expiry, Keys};
use super::typed::{self, Json};
use crate::client::txn::{self, bytes};
use crate::client::{
    Call, Client, Consistency, KeyValue, Range, RangeResult, Refusal, Short, Txn, TxnOp, TxnResult,
};
use crate::error::{Error, ErrorKind};

/// One attempt of a transaction. [`Kv::transact`](crate::client::Kv::transact) passes it to its closure.
///
/// All reads show the store at the revision of the first one, with the writes of this attempt. Writes wait until the
/// closure has returned. Clones belong to the same attempt.
///
/// Only the first read asks the leader, but each read of a remote client is still a call. So join the reads
/// that do not depend on each other, or read a range.
#[derive(Clone)]
pub struct Tx<'a>(Arc<Attempt<'a>>);

struct Attempt<'a> {
    read: Box<dyn Fn(Range, Consistency) -> Call<'a, RangeResult> + Send + Sync + 'a>,
    /// Prefix of this attempt's keys in the whole store.
    prefix: Vec<u8>,
    /// Revision of the first read. Locked during that read, so that concurrent ones use its revision.
    revision: tokio::sync::Mutex<i64>,
    keys: Mutex<Keys>,
    /// Whether a read has failed because the revision was compacted.
    is_overtaken: AtomicBool,
}

impl fmt::Debug for Tx<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tx").finish_non_exhaustive()
    }
}

impl Tx<'_> {
    /// Reads the value of a key. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Those of [`Client::get`]. Return them from the closure: it then runs again if its revision was compacted.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, Error> {
        let key = bytes(key);
        let first = self.0.revision.lock().await;
        if let Some(known) = self.0.keys.lock().value(&key) {
            return Ok(known.cloned());
        }
        self.load(first, &key).await
    }

    /// Reads a key from the store, and makes the commit depend on it.
    async fn load(&self, first: MutexGuard<'_, i64>, key: &Bytes) -> Result<Option<Bytes>, Error> {
        let pair = self.fetch(first, txn::get(key)).await?.0.into_iter().next();
        self.0.keys.lock().read.insert(key.clone(), pair.clone());
        Ok(pair.map(|pair| pair.value))
    }

    /// Reads a value that is JSON.
    ///
    /// # Errors
    /// Those of [`Tx::get`], and [`Error::Invalid`] if the value is not one of the type.
    pub async fn get_json<T: DeserializeOwned>(&self, key: impl AsRef<[u8]>) -> Result<Option<T>, Error> {
        let key = bytes(key);
        self.get(&key).await?.map(|value| typed::decode::<T, Json>(&key, &value)).transpose()
    }

    /// Writes a key. As [`Kv::put`](crate::client::Kv::put) does, this detaches it from its lease, so it no longer
    /// expires. [`Tx::put_keeping_ttl`] does not.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.0.keys.lock().put(bytes(key), bytes(value), Expiry::Never);
    }

    /// Writes a value as JSON. Like [`Tx::put`], this ends the key's expiry. [`Tx::put_json_keeping_ttl`] does not.
    ///
    /// # Errors
    /// [`Error::Invalid`] if JSON cannot hold the value.
    pub fn put_json<T: Serialize>(&self, key: impl AsRef<[u8]>, value: &T) -> Result<(), Error> {
        typed::encode::<T, Json>(key.as_ref(), value).map(|value| self.put(key, value))
    }

    /// Writes a key, which stays attached to its lease and expires when it would have. A key that does not exist is created
    /// without a lease.
    ///
    /// If the transaction has not read the key, keeping its lease uses one more of its `max-txn-ops` writes.
    pub fn put_keeping_ttl(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.0.keys.lock().put(bytes(key), bytes(value), Expiry::Kept);
    }

    /// Writes a value as JSON, like [`Tx::put_keeping_ttl`].
    ///
    /// # Errors
    /// [`Error::Invalid`] if JSON cannot hold the value.
    pub fn put_json_keeping_ttl<T: Serialize>(&self, key: impl AsRef<[u8]>, value: &T) -> Result<(), Error> {
        typed::encode::<T, Json>(key.as_ref(), value).map(|value| self.put_keeping_ttl(key, value))
    }

    /// Writes a key that the cluster deletes after `ttl`, like [`Kv::put_with_ttl`](crate::client::Kv::put_with_ttl). A later write
    /// of the same key replaces the value and its expiry.
    ///
    /// The client grants a lease for the key just before the commit, and revokes it if the transaction fails. For many keys,
    /// [`Tx::put_with_shared_ttl`] takes less memory and fewer calls.
    pub fn put_with_ttl(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, ttl: Duration) {
        self.0.keys.lock().put(bytes(key), bytes(value), Expiry::Own(ttl));
    }

    /// Writes a key that the cluster deletes after `ttl` or a little later, like
    /// [`Kv::put_with_shared_ttl`](crate::client::Kv::put_with_shared_ttl).
    pub fn put_with_shared_ttl(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, ttl: Duration) {
        self.0.keys.lock().put(bytes(key), bytes(value), Expiry::Shared(ttl));
    }

    /// Writes a key that the cluster deletes when `lease` ends. The transaction fails if the lease does not exist.
    pub fn put_with_lease(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, lease: i64) {
        self.0.keys.lock().put(bytes(key), bytes(value), Expiry::Lease(lease));
    }

    /// Adds `step` to a counter like [`Kv::increment`](crate::client::Kv::increment), and returns the sum. The key stays
    /// attached to its lease.
    ///
    /// # Errors
    /// Those of [`Tx::get`]. [`Error::Invalid`] if the value is no `i64`, or the sum would not be one.
    pub async fn increment(&self, key: impl AsRef<[u8]>, step: i64) -> Result<i64, Error> {
        self.add(bytes(key), step, None).await
    }

    /// Adds `step` to the counter of a window, like [`Kv::increment_with_ttl`](crate::client::Kv::increment_with_ttl).
    ///
    /// # Errors
    /// Those of [`Tx::increment`].
    pub async fn increment_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        step: i64,
        ttl: Duration,
    ) -> Result<i64, Error> {
        self.add(bytes(key), step, Some(ttl)).await
    }

    async fn add(&self, key: Bytes, step: i64, ttl: Option<Duration>) -> Result<i64, Error> {
        self.get(&key).await?;
        if self.0.keys.lock().has_unknown_lease(&key) {
            self.load(self.0.revision.lock().await, &key).await?;
        }
        // Under one lock, because a clone may add to the same key at the same time.
        let mut keys = self.0.keys.lock();
        let sum = typed::add(&key, keys.value(&key).flatten(), step)?;
        let expiry = ttl.filter(|_| !keys.expires(&key)).map_or(Expiry::Kept, Expiry::Own);
        keys.put(key, sum.to_string().into(), expiry);
        Ok(sum)
    }

    /// Deletes a key.
    pub fn delete(&self, key: impl AsRef<[u8]>) {
        self.0.keys.lock().delete(bytes(key));
    }

    /// Deletes a range of keys, such as `"a".."m"`. It does not read them, so their changes are no conflict.
    ///
    /// It skips `.setstone/` as [`Kv::delete_range`](crate::client::Kv::delete_range) does. The range counts as one write,
    /// whatever its size, or as two if it reaches around that prefix. A later write of a key in it splits it, and so counts twice.
    pub fn delete_range(&self, keys: impl Into<KeyRange>) {
        for span in keys.into().0.deletable() {
            self.0.keys.lock().delete_span(span);
        }
    }

    /// Deletes all keys that start with `prefix`, like [`Tx::delete_range`]. An empty prefix selects every key.
    pub fn delete_prefix(&self, prefix: impl AsRef<[u8]>) {
        self.delete_range(KeyRange(Span::of_prefix(prefix.as_ref())));
    }
}

impl<'a> Tx<'a> {
    fn begin(
        prefix: Vec<u8>,
        read: impl Fn(Range, Consistency) -> Call<'a, RangeResult> + Send + Sync + 'a,
    ) -> Self {
        let (read, keys) = (Box::new(read), Mutex::default());
        Self(Arc::new(Attempt { read, prefix, revision: 0.into(), keys, is_overtaken: false.into() }))
    }

    /// Reads a range at the revision of this attempt. Returns its pairs, and that revision.
    async fn fetch(
        &self,
        mut first: MutexGuard<'_, i64>,
        range: Range,
    ) -> Result<(Vec<KeyValue>, i64), Error> {
        let revision = *first;
        let read = |consistency| (self.0.read)(Range { revision, ..range.clone() }, consistency);
        let answer = if revision == 0 {
            read(Consistency::Linearizable).await.inspect(|answer| *first = answer.header.revision)
        } else {
            drop(first);
            // A revision never changes, so the leader need not be asked. But a member that lags refuses it.
            match read(Consistency::Serializable).await {
                Err(error) if matches!(error.kind(), ErrorKind::Refused(why) if why != Refusal::Compacted) => {
                    read(Consistency::Linearizable).await
                }
                answer => answer,
            }
        };
        if answer.as_ref().is_err_and(|error| error.kind() == ErrorKind::Refused(Refusal::Compacted)) {
            self.0.is_overtaken.store(true, Ordering::Relaxed);
        }
        answer.map(|answer| (answer.value.kvs, if revision == 0 { answer.header.revision } else { revision }))
    }

    /// Reads the selected keys, with the writes of this attempt.
    pub(crate) async fn select(&self, selection: Selection) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let (own, parts) = {
            let keys = self.0.keys.lock();
            (keys.written_in(&selection.span), selection.without(&keys.deleted))
        };
        let deletions = own.values().filter(|value| value.is_none()).count();
        let (mut stored, mut revision) = (Vec::new(), None);
        for range in parts.iter().filter_map(|part| part.request(deletions)) {
            let (pairs, read_at) = self.fetch(self.0.revision.lock().await, range).await?;
            stored.extend(pairs);
            revision = Some(read_at);
            if stored.len() >= selection.limit.saturating_add(deletions) {
                break;
            }
        }
        let (pairs, seen) = selection.merge(&stored, own);
        let mut keys = self.0.keys.lock();
        for pair in stored.into_iter().filter(|pair| seen.iter().any(|span| span.contains(&pair.key))) {
            keys.read.insert(pair.key.clone(), Some(pair));
        }
        if let Some(revision) = revision {
            keys.spans.extend(seen.into_iter().map(|span| (span, revision)));
        }
        Ok(pairs)
    }

    /// Returns the revision that this attempt reads at. If it has read nothing yet, it asks by reading `key`.
    pub(crate) async fn revision(&self, key: &[u8]) -> Result<i64, Error> {
        let first = self.0.revision.lock().await;
        if *first > 0 {
            return Ok(*first);
        }
        Ok(self.fetch(first, Range { keys_only: true, ..txn::get(key) }).await?.1)
    }

    /// Returns whether a key exists. A later change of the key is no conflict.
    pub(crate) async fn peek(&self, key: &[u8]) -> Result<bool, Error> {
        let first = self.0.revision.lock().await;
        Ok(!self.fetch(first, Range { keys_only: true, ..txn::get(key) }).await?.0.is_empty())
    }

    /// Keeps a value until this attempt has its outcome.
    pub(crate) fn hold(&self, value: impl Send + Sync + 'static) {
        self.0.keys.lock().held.push(Box::new(value));
    }

    pub(crate) fn mark_as_completion(&self) {
        self.0.keys.lock().completes = true;
    }

    pub(crate) fn is_completion(&self) -> bool {
        self.0.keys.lock().completes
    }

    /// Returns the prefix of this attempt's keys in the whole store.
    pub(crate) fn whole_prefix(&self) -> &[u8] {
        &self.0.prefix
    }

    /// Changes the writes that are committed beside those of the closure.
    pub(crate) fn attach<T>(&self, change: impl FnOnce(&mut BTreeMap<Bytes, TxnOp>) -> T) -> T {
        change(&mut self.0.keys.lock().attached)
    }
}

/// Runs `body` until its writes succeed.
pub(crate) async fn run<'a, C, T, E, F>(store: &'a C, body: impl FnMut(Tx<'a>) -> F) -> Result<T, E>
where
    C: Client + ?Sized,
    E: From<Error>,
    F: Future<Output = Result<T, E>>,
{
    run_with(store, body, move |txn| Box::pin(store.txn(txn).map_ok(|answer| answer.value))).await
}

/// Runs `body` like [`run`], and passes each of its transactions to `commit`.
pub(crate) async fn run_with<'a, 'b, C, T, E, F>(
    store: &'a C,
    body: impl FnMut(Tx<'a>) -> F,
    commit: impl Fn(Txn) -> Short<'b, TxnResult> + Sync,
) -> Result<T, E>
where
    C: Client + ?Sized,
    E: From<Error>,
    F: Future<Output = Result<T, E>>,
{
    let mut leases = TxLeases::default();
    let result = attempts(store, body, commit, &mut leases).await;
    leases.discard(store).await;
    result
}

async fn attempts<'a, 'b, C, T, E, F>(
    store: &'a C,
    mut body: impl FnMut(Tx<'a>) -> F,
    commit: impl Fn(Txn) -> Short<'b, TxnResult> + Sync,
    leases: &mut TxLeases,
) -> Result<T, E>
where
    C: Client + ?Sized,
    E: From<Error>,
    F: Future<Output = Result<T, E>>,
{
    // After a conflict, the tasks that compete for its key take turns.
    let mut turn: Option<(Bytes, KeyTurn)> = None;
    let (timeout, mut wasted) = (timeout_of(store), Duration::ZERO);
    while wasted < timeout {
        let began = Instant::now();
        let tx = Tx::begin(whole_prefix(store), move |range, consistency| store.get(range, consistency));
        let value = match body(tx.clone()).await {
            Err(_) if tx.0.is_overtaken.load(Ordering::Relaxed) => {
                wasted += began.elapsed();
                continue;
            }
            result => result?,
        };
        let keys = std::mem::take(&mut *tx.0.keys.lock());
        if keys.writes_nothing() {
            return Ok(value);
        }
        let sent = Instant::now();
        let result = commit_with_leases(store, &keys, &commit, leases).await?;
        if let Some((_, turn)) = &mut turn {
            turn.record(sent, result.succeeded);
        }
        if result.succeeded {
            return Ok(value);
        }
        if let Some(key) = keys.conflict(&result)
            && turn.as_ref().is_none_or(|(held, _)| held != key)
        {
            // One turn at a time, so that no two tasks wait for each other.
            drop(turn.take());
            let deadline = Deadlines::after(timeout, wasted + began.elapsed()).turn;
            turn = Some((key.clone(), KeyTurn::take(store, key, deadline).await?));
        }
        wasted += began.elapsed();
    }
    Err(Error::TimedOut.into())
}

/// Commits the writes of an attempt, after it has got the leases that they need.
async fn commit_with_leases<'b, C: Client + ?Sized>(
    store: &C,
    keys: &Keys,
    commit: &(impl Fn(Txn) -> Short<'b, TxnResult> + Sync),
    leases: &mut TxLeases,
) -> Result<TxnResult, Error> {
    let (own, mut may_repeat) = (keys.own_ttls(), true);
    loop {
        let mut shared = BTreeMap::new();
        for (ttl, count) in keys.shared_ttls() {
            shared.insert(ttl, shared_leases::take(store, ttl, count).await?);
        }
        let txn = keys.commit(&shared);
        let result =
            if own.is_empty() { commit(txn).await } else { leases.commit(store, txn, &own, commit).await };
        let used: Vec<_> = shared.into_values().collect();
        match result {
            Err(error) if may_repeat && shared_leases::forget_spoiled(store, &used, &error).await => {
                may_repeat = false;
            }
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::{Answer, Header};

    #[tokio::test]
    async fn only_the_first_read_and_those_of_a_lagging_member_ask_the_leader() {
        let asked = Mutex::new(Vec::new());
        let tx = Tx::begin(Vec::new(), |range: Range, consistency| {
            asked.lock().push((range.revision, consistency));
            let lags = range.key == "late" && consistency == Consistency::Serializable;
            let header = Header { revision: 7, ..Header::default() };
            let answer = Answer { header, value: RangeResult::default() };
            Box::pin(async move { if lags { Err(Refusal::FutureRevision.into()) } else { Ok(answer) } })
        });
        for key in ["first", "second", "late"] {
            assert_eq!(tx.get(key).await, Ok(None));
        }
        let (leader, own) = (Consistency::Linearizable, Consistency::Serializable);
        assert_eq!(*asked.lock(), [(0, leader), (7, own), (7, own), (7, leader)]);
    }
}
