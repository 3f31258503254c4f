//! Ranges with a limit and a direction, of stores, typed stores and transactions.

use std::fmt;

use bytes::Bytes;
use futures::FutureExt as _;
use serde::de::DeserializeOwned;

use crate::client::keys::selection::{KeyRange, Selection, Span};
use crate::client::keys::{reads, typed};
use crate::client::txn::bytes;
use crate::client::{Client, Consistency, Entry, Format, Json, KeyValue, LocalReads, Short, Tx, Typed};
use crate::error::Error;

/// Reads ranges of keys, in key order.
///
/// | Receiver | Items |
/// |---|---|
/// | a store, or its [`LocalReads`] | [`KeyValue`] |
/// | a [`Typed`] store | key and decoded value; with [`Scan::results`], a result for each key |
/// | a transaction ([`Tx`]) | key and bytes; [`Scan::json`] decodes them |
///
/// ```no_run
/// # use setstone_client as setstone;
/// use setstone::client::toolkit::Ranges;
/// use setstone::client::{Keyspace, Kv};
///
/// # async fn example(store: &Keyspace) -> Result<(), setstone::Error> {
/// let newest = store.range_prefix("log/").rev().limit(10).await?;
/// let scores = store.typed::<u32>().range("scores/a".."scores/n").await?;
/// # Ok(())
/// # }
/// ```
///
/// Reads of decoded values skip the keys below `.setstone/`, which hold queues and single tasks, unless a bound of the range
/// begins with that prefix.
///
/// A transaction sees its own writes, and runs again if another client adds, changes or deletes a key in the part of the
/// range that it has read. If it writes, the range and each key of the result count against `max-txn-ops` (default 128).
///
/// A limit shortens the answer, but not always the work: etcd visits every key of the range, and Setstone does so in
/// descending order and in a transaction.
pub trait Ranges {
    /// What a range returns for each key.
    type Item;

    /// Returns the read of a range, such as `"a".."m"`.
    fn range(&self, keys: impl Into<KeyRange>) -> Scan<'_, Self::Item>;

    /// Returns the read of the keys that start with `prefix`.
    fn range_prefix(&self, prefix: impl AsRef<[u8]>) -> Scan<'_, Self::Item> {
        self.range(KeyRange(Span::of_prefix(prefix.as_ref())))
    }
}

/// An item of a range, or the key whose value cannot be decoded.
type Decoded<T> = Result<T, (Bytes, Error)>;

/// The read of a range. Awaiting it returns a `Vec<T>` of one revision, or an error of [`Client::get`].
#[must_use = "a range is not read until it is awaited"]
pub struct Scan<'a, T> {
    selection: Selection,
    after: Option<Bytes>,
    read: Box<dyn FnOnce(Selection) -> Short<'a, Vec<Decoded<T>>> + Send + 'a>,
}

impl<T> fmt::Debug for Scan<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scan").field("selection", &self.selection).finish_non_exhaustive()
    }
}

impl<'a, T: 'a> Scan<'a, T> {
    fn new(keys: KeyRange, read: impl FnOnce(Selection) -> Short<'a, Vec<T>> + Send + 'a) -> Self {
        let read = move |selection| read(selection).map(|all| Ok(all?.into_iter().map(Ok).collect())).boxed();
        Self { selection: Selection::all_of(keys.0), after: None, read: Box::new(read) }
    }

    /// Reverses the order. The limit applies to the reversed range, whichever of the two is called first.
    pub fn rev(mut self) -> Self {
        self.selection.is_descending = !self.selection.is_descending;
        self
    }

    /// Returns at most `count` items.
    pub fn limit(mut self, count: usize) -> Self {
        self.selection.limit = count;
        self
    }

    /// Continues after `key`, in the direction of the read. Pass the last key of one page to get the next page.
    pub fn after(mut self, key: impl AsRef<[u8]>) -> Self {
        self.after = Some(bytes(key));
        self
    }

    fn typed(self) -> Self {
        Self { selection: self.selection.typed(), ..self }
    }

    fn convert<U>(self, item: fn(Decoded<T>) -> Decoded<U>) -> Scan<'a, U>
    where
        U: 'a,
    {
        let Self { selection, after, read } = self;
        let read =
            move |selection| read(selection).map(move |all| Ok(all?.into_iter().map(item).collect())).boxed();
        Scan { selection, after, read: Box::new(read) }
    }
}

impl<'a> Scan<'a, (Bytes, Bytes)> {
    /// Decodes the values as JSON. If one is not a `T`, the read fails with [`Error::Invalid`], which names its key.
    /// [`Scan::results`] has the others then.
    pub fn json<T: DeserializeOwned + 'a>(self) -> Scan<'a, (Bytes, T)> {
        self.typed().convert(|pair| pair.and_then(|(key, value)| decoded::<T, Json>(key, &value)))
    }
}

impl<'a, T: 'a> Scan<'a, (Bytes, T)> {
    /// Returns each key with its value or the reason why that cannot be decoded, like
    /// [`View::results`](crate::client::View::results). During a rolling update, a value of a newer version then hides no
    /// other, and the next page can begin after it.
    pub fn results(self) -> Scan<'a, (Bytes, Result<T, Error>)> {
        self.convert(|item| match item {
            Ok((key, value)) => Ok((key, Ok(value))),
            Err((key, error)) => Ok((key, Err(error))),
        })
    }
}

fn decoded<T: DeserializeOwned, F: Format>(key: Bytes, value: &[u8]) -> Decoded<(Bytes, T)> {
    match typed::decode::<T, F>(&key, value) {
        Ok(value) => Ok((key, value)),
        Err(error) => Err((key, error)),
    }
}

impl<'a, T: 'a> IntoFuture for Scan<'a, T> {
    type Output = Result<Vec<T>, Error>;
    type IntoFuture = Short<'a, Vec<T>>;

    fn into_future(self) -> Self::IntoFuture {
        let reading = (self.read)(match self.after {
            Some(key) => self.selection.after(&key),
            None => self.selection,
        });
        reading.map(|all| all?.into_iter().map(|item| item.map_err(|(_, error)| error)).collect()).boxed()
    }
}

fn scan<C: Client + ?Sized>(store: &C, keys: KeyRange, consistency: Consistency) -> Scan<'_, KeyValue> {
    Scan::new(keys, move |selection| Box::pin(reads::select(store, selection, consistency)))
}

impl<C: Client + ?Sized> Ranges for C {
    type Item = KeyValue;

    fn range(&self, keys: impl Into<KeyRange>) -> Scan<'_, KeyValue> {
        scan(self, keys.into(), Consistency::Linearizable)
    }
}

impl<C: Client + ?Sized> Ranges for LocalReads<'_, C> {
    type Item = KeyValue;

    fn range(&self, keys: impl Into<KeyRange>) -> Scan<'_, KeyValue> {
        scan(self.0, keys.into(), Consistency::Serializable)
    }
}

impl<C: Client + ?Sized, T: DeserializeOwned + 'static, F: Format> Ranges for Typed<'_, C, T, F> {
    type Item = (Bytes, T);

    fn range(&self, keys: impl Into<KeyRange>) -> Scan<'_, (Bytes, T)> {
        let pairs = scan(self.store, keys.into(), self.consistency).typed();
        pairs.convert(|pair| pair.and_then(|pair| decoded::<T, F>(pair.key, &pair.value)))
    }
}

impl<'a, C: Client + ?Sized, T: DeserializeOwned + 'static, F: Format> Typed<'a, C, T, F> {
    /// Returns the read of the keys that start with `prefix`, each with its revisions and its lease.
    pub fn entries(&self, prefix: impl AsRef<[u8]>) -> Scan<'a, Entry<T>> {
        let pairs = scan(self.store, KeyRange(Span::of_prefix(prefix.as_ref())), self.consistency).typed();
        pairs.convert(|pair| {
            pair.and_then(|pair| Entry::decode::<F>(pair.clone()).map_err(|error| (pair.key, error)))
        })
    }
}

impl Ranges for Tx<'_> {
    type Item = (Bytes, Bytes);

    fn range(&self, keys: impl Into<KeyRange>) -> Scan<'_, (Bytes, Bytes)> {
        Scan::new(keys.into(), move |selection| Box::pin(self.select(selection)))
    }
}
