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
use super::key_queues::KeyTurn;
use super::keyspace::whole_prefix;
use super::selection::{Selection, Span};
use super::txn::{self, bytes, modified};
use super::typed::{self, Json};
use super::{
    Call, Client, Consistency, KeyValue, Outcome, Put, Range, RangeResult, Refusal, Short, Txn, TxnOp,
    TxnResult,
};
use crate::error::{Error, ErrorKind};
use crate::limits::CALLER_TIMEOUT;

/// One attempt of a transaction. [`Kv::transact`](super::Kv::transact) passes it to its closure.
///
/// All reads show the store at the revision of the first one, with the writes of this attempt. Writes wait until the
/// closure has returned. Clones belong to the same attempt.
#[derive(Clone)]
pub struct Tx<'a>(Arc<Attempt<'a>>);

struct Attempt<'a> {
    read: Box<dyn Fn(Range) -> Call<'a, RangeResult> + Send + Sync + 'a>,
    /// Prefix of this attempt's keys in the whole store.
    prefix: Vec<u8>,
    /// Revision of the first read. Locked during that read, so that concurrent ones use its revision.
    revision: tokio::sync::Mutex<i64>,
    keys: Mutex<Keys>,
    /// Whether a read has failed because the revision was compacted.
    is_overtaken: AtomicBool,
}

#[derive(Default)]
struct Keys {
    /// Keys that were read, with their modification revisions (0 if missing) and values.
    read: BTreeMap<Bytes, (i64, Option<Bytes>)>,
    /// New values; `None` deletes the key.
    written: BTreeMap<Bytes, Option<Bytes>>,
    /// The written keys that get a lease of their own, with its time to live.
    ttls: BTreeMap<Bytes, Duration>,
    /// The written keys that are attached to a lease of the caller.
    leases: BTreeMap<Bytes, i64>,
    /// Ranges that were read, each with the revision of the read. Their keys are in `read`.
    spans: Vec<(Span, i64)>,
    /// Further writes, which reads do not show. Each has a name, so that a later one can replace it.
    attached: BTreeMap<Bytes, TxnOp>,
    /// Values that live until this attempt has its outcome.
    held: Vec<Box<dyn Send + Sync>>,
    /// Whether this attempt completes a job of a work queue.
    completes: bool,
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
        let range = txn::get(key);
        let first = self.0.revision.lock().await;
        if let Some(known) = self.0.keys.lock().value(&range.key) {
            return Ok(known.cloned());
        }
        let pair = self.fetch(first, range.clone()).await?.0.into_iter().next();
        let (revision, value) = pair.map_or((0, None), |pair| (pair.mod_revision, Some(pair.value)));
        self.0.keys.lock().read.insert(range.key, (revision, value.clone()));
        Ok(value)
    }

    /// Reads a value that is JSON.
    ///
    /// # Errors
    /// Those of [`Tx::get`], and [`Error::Invalid`] if the value is not one of the type.
    pub async fn get_json<T: DeserializeOwned>(&self, key: impl AsRef<[u8]>) -> Result<Option<T>, Error> {
        let key = bytes(key);
        self.get(&key).await?.map(|value| typed::decode::<T, Json>(&key, &value)).transpose()
    }

    /// Writes a key. As [`Kv::put`](super::Kv::put) does, this detaches it from its lease.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.0.keys.lock().write(bytes(key), Some(bytes(value)));
    }

    /// Writes a value as JSON.
    ///
    /// # Errors
    /// [`Error::Invalid`] if JSON cannot hold the value.
    pub fn put_json<T: Serialize>(&self, key: impl AsRef<[u8]>, value: &T) -> Result<(), Error> {
        typed::encode::<T, Json>(key.as_ref(), value).map(|value| self.put(key, value))
    }

    /// Deletes a key.
    pub fn delete(&self, key: impl AsRef<[u8]>) {
        self.0.keys.lock().write(bytes(key), None);
    }
}

impl Tx<'_> {
    /// Reads a range at the revision of this attempt. Returns its pairs, and that revision.
    async fn fetch(
        &self,
        mut first: MutexGuard<'_, i64>,
        range: Range,
    ) -> Result<(Vec<KeyValue>, i64), Error> {
        let revision = *first;
        let reading = (self.0.read)(Range { revision, ..range });
        let answer = if revision == 0 {
            reading.await.inspect(|answer| *first = answer.header.revision)
        } else {
            drop(first);
            reading.await
        };
        if answer.as_ref().is_err_and(|error| error.kind() == ErrorKind::Refused(Refusal::Compacted)) {
            self.0.is_overtaken.store(true, Ordering::Relaxed);
        }
        answer.map(|answer| (answer.value.kvs, if revision == 0 { answer.header.revision } else { revision }))
    }

    /// Reads the selected keys, with the writes of this attempt.
    pub(super) async fn select(&self, selection: Selection) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let mut own = self.0.keys.lock().written.clone();
        own.retain(|key, _| selection.span.contains(key));
        let deletions = own.values().filter(|value| value.is_none()).count();
        let Some(range) = selection.request(deletions) else { return Ok(Vec::new()) };
        let (stored, revision) = self.fetch(self.0.revision.lock().await, range).await?;
        let (pairs, seen) = selection.merge(&stored, own);
        let mut keys = self.0.keys.lock();
        for pair in stored.into_iter().filter(|pair| seen.contains(&pair.key)) {
            keys.read.insert(pair.key, (pair.mod_revision, Some(pair.value)));
        }
        keys.spans.push((seen, revision));
        Ok(pairs)
    }

    /// Returns the revision that this attempt reads at. If it has read nothing yet, it asks by reading `key`.
    pub(super) async fn revision(&self, key: &[u8]) -> Result<i64, Error> {
        let first = self.0.revision.lock().await;
        if *first > 0 {
            return Ok(*first);
        }
        Ok(self.fetch(first, Range { keys_only: true, ..txn::get(key) }).await?.1)
    }

    /// Returns whether a key exists. A later change of the key is no conflict.
    pub(super) async fn peek(&self, key: &[u8]) -> Result<bool, Error> {
        let first = self.0.revision.lock().await;
        Ok(!self.fetch(first, Range { keys_only: true, ..txn::get(key) }).await?.0.is_empty())
    }

    pub(super) fn write_with_ttl(&self, key: Bytes, value: Bytes, ttl: Duration) {
        let mut keys = self.0.keys.lock();
        keys.write(key.clone(), Some(value));
        keys.ttls.insert(key, ttl);
    }

    pub(super) fn write_with_lease(&self, key: Bytes, value: Bytes, lease: i64) {
        let mut keys = self.0.keys.lock();
        keys.write(key.clone(), Some(value));
        keys.leases.insert(key, lease);
    }

    /// Keeps a value until this attempt has its outcome.
    pub(super) fn hold(&self, value: impl Send + Sync + 'static) {
        self.0.keys.lock().held.push(Box::new(value));
    }

    pub(super) fn mark_as_completion(&self) {
        self.0.keys.lock().completes = true;
    }

    pub(super) fn is_completion(&self) -> bool {
        self.0.keys.lock().completes
    }

    /// Returns the prefix of this attempt's keys in the whole store.
    pub(super) fn whole_prefix(&self) -> &[u8] {
        &self.0.prefix
    }

    /// Changes the writes that are committed beside those of the closure.
    pub(super) fn attach<T>(&self, change: impl FnOnce(&mut BTreeMap<Bytes, TxnOp>) -> T) -> T {
        change(&mut self.0.keys.lock().attached)
    }
}

impl Keys {
    fn write(&mut self, key: Bytes, value: Option<Bytes>) {
        self.ttls.remove(&key);
        self.leases.remove(&key);
        self.written.insert(key, value);
    }

    /// Returns the value of a key, if this attempt has written or read it.
    #[allow(clippy::option_option)] // Unknown is not the same as missing.
    fn value(&self, key: &[u8]) -> Option<Option<&Bytes>> {
        self.written.get(key).or_else(|| self.read.get(key).map(|(_, value)| value)).map(Option::as_ref)
    }

    /// Returns the transaction that writes if nothing that was read has changed, and otherwise shows what has.
    fn commit(&self) -> Txn {
        let write = |(key, value): (&Bytes, &Option<Bytes>)| match value {
            Some(value) => {
                let lease = self.leases.get(key).copied().unwrap_or(0);
                Put { key: key.clone(), value: value.clone(), lease, ..Put::default() }.into()
            }
            None => txn::delete(key).into(),
        };
        let unchanged = self.read.iter().map(|(key, (revision, _))| modified(key).is(*revision));
        // The condition of a range notices a new key. Only that of a key notices its deletion.
        let no_new_keys = self.spans.iter().map(|(span, revision)| span.unwritten_after(*revision));
        Txn {
            compares: unchanged.chain(no_new_keys).collect(),
            success: self.written.iter().map(write).chain(self.attached.values().cloned()).collect(),
            failure: self.read.keys().map(|key| Range { keys_only: true, ..txn::get(key) }.into()).collect(),
        }
    }

    /// Returns the first key that another client has changed, by the result of a commit that failed. The first key of
    /// a range stands for its new keys.
    fn conflict(&self, result: &TxnResult) -> Option<&Bytes> {
        let is_changed = |revision: i64, now: &Outcome| matches!(now, Outcome::Range(now) if now.kvs.first().map_or(0, |pair| pair.mod_revision) != revision);
        let mut pairs = self.read.iter().zip(&result.outcomes);
        let changed = pairs.find(|((_, (revision, _)), now)| is_changed(*revision, now));
        changed.map(|((key, _), _)| key).or_else(|| self.spans.first().map(|(span, _)| span.start()))
    }
}

/// Runs `body` until its writes succeed.
pub(super) async fn run<'a, C, T, E, F>(store: &'a C, body: impl FnMut(Tx<'a>) -> F) -> Result<T, E>
where
    C: Client + ?Sized,
    E: From<Error>,
    F: Future<Output = Result<T, E>>,
{
    run_with(store, body, move |txn| Box::pin(store.txn(txn).map_ok(|answer| answer.value))).await
}

/// Runs `body` like [`run`], and passes each of its transactions to `commit`.
pub(super) async fn run_with<'a, 'b, C, T, E, F>(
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
    let mut wasted = Duration::ZERO;
    while wasted < CALLER_TIMEOUT {
        let began = Instant::now();
        let read = Box::new(move |range| store.get(range, Consistency::Linearizable));
        let tx = Tx(Arc::new(Attempt {
            read,
            prefix: whole_prefix(store),
            revision: 0.into(),
            keys: Mutex::default(),
            is_overtaken: false.into(),
        }));
        let value = match body(tx.clone()).await {
            Err(_) if tx.0.is_overtaken.load(Ordering::Relaxed) => {
                wasted += began.elapsed();
                continue;
            }
            result => result?,
        };
        let keys = std::mem::take(&mut *tx.0.keys.lock());
        if keys.written.is_empty() && keys.attached.is_empty() {
            return Ok(value);
        }
        let sent = Instant::now();
        let result = if keys.ttls.is_empty() {
            commit(keys.commit()).await?
        } else {
            leases.commit(store, keys.commit(), &keys.ttls, &commit).await?
        };
        if let Some((_, turn)) = &mut turn {
            turn.record(sent, result.succeeded);
        }
        if result.succeeded {
            return Ok(value);
        }
        wasted += began.elapsed();
        if let Some(key) = keys.conflict(&result)
            && turn.as_ref().is_none_or(|(held, _)| held != key)
        {
            // One turn at a time, so that no two tasks wait for each other.
            drop(turn.take());
            turn = Some((key.clone(), KeyTurn::take(store, key).await));
        }
    }
    Err(Error::TimedOut.into())
}
