//! Transactions as closures: reads at one revision, and writes that take effect only if what was read is unchanged.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::key_queues::KeyTurn;
use super::txn::{self, bytes, modified};
use super::typed::{self, Json};
use super::{Call, Client, Consistency, Outcome, Put, Range, RangeResult, Refusal, Txn, TxnResult};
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
        let mut first = self.0.revision.lock().await;
        if let Some(known) = self.0.keys.lock().value(&range.key) {
            return Ok(known.cloned());
        }
        let reading = (self.0.read)(Range { revision: *first, ..range.clone() });
        let answer = if *first == 0 {
            reading.await.inspect(|answer| *first = answer.header.revision)
        } else {
            drop(first);
            reading.await
        };
        if answer.as_ref().is_err_and(|error| error.kind() == ErrorKind::Refused(Refusal::Compacted)) {
            self.0.is_overtaken.store(true, Ordering::Relaxed);
        }
        let pair = answer?.value.kvs.into_iter().next();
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
        self.0.keys.lock().written.insert(bytes(key), Some(bytes(value)));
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
        self.0.keys.lock().written.insert(bytes(key), None);
    }
}

impl Keys {
    /// Returns the value of a key, if this attempt has written or read it.
    #[allow(clippy::option_option)] // Unknown is not the same as missing.
    fn value(&self, key: &[u8]) -> Option<Option<&Bytes>> {
        self.written.get(key).or_else(|| self.read.get(key).map(|(_, value)| value)).map(Option::as_ref)
    }

    /// Returns the transaction that writes if nothing that was read has changed, and otherwise shows what has.
    fn commit(&self) -> Txn {
        let write = |(key, value): (&Bytes, &Option<Bytes>)| match value {
            Some(value) => Put { key: key.clone(), value: value.clone(), ..Put::default() }.into(),
            None => txn::delete(key).into(),
        };
        Txn {
            compares: self.read.iter().map(|(key, (revision, _))| modified(key).is(*revision)).collect(),
            success: self.written.iter().map(write).collect(),
            failure: self.read.keys().map(|key| Range { keys_only: true, ..txn::get(key) }.into()).collect(),
        }
    }

    /// Returns the first key that another client has changed, by the result of a commit that failed.
    fn conflict(&self, result: &TxnResult) -> Option<&Bytes> {
        let is_changed = |revision: i64, now: &Outcome| matches!(now, Outcome::Range(now) if now.kvs.first().map_or(0, |pair| pair.mod_revision) != revision);
        let mut pairs = self.read.iter().zip(&result.outcomes);
        pairs.find(|((_, (revision, _)), now)| is_changed(*revision, now)).map(|((key, _), _)| key)
    }
}

/// Runs `body` until its writes succeed.
pub(super) async fn run<'a, C, T, E, F>(store: &'a C, mut body: impl FnMut(Tx<'a>) -> F) -> Result<T, E>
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
        if keys.written.is_empty() {
            return Ok(value);
        }
        let sent = Instant::now();
        let result = store.txn(keys.commit()).await?.value;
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
