//! Short forms of the common calls for keyspaces and for stores of typed values.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::kv::Kv;
use super::reads;
use super::selection::{KeyRange, Selection, Span};
use super::typed::{Format, encode};
use super::update::{self, Write};
use crate::client::streams::mirror::Mirror;
use crate::client::txn::bytes;
use crate::client::{Changes, Client, Entry, KeyValue, Keyspace, Short, Typed, View, Watcher};

/// The calls whose names [`Client`] has, too.
impl Keyspace {
    /// Writes a key, like [`Kv::put`].
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Short<'_, i64> {
        Kv::put(self, key, value)
    }

    /// Reads a key, like [`Kv::get`].
    pub fn get(&self, key: impl AsRef<[u8]>) -> Short<'_, Option<KeyValue>> {
        Kv::get(self, key)
    }

    /// Deletes a key, like [`Kv::delete`].
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Short<'_, bool> {
        Kv::delete(self, key)
    }

    /// Watches a key, like [`Kv::watch`].
    pub fn watch(&self, key: impl AsRef<[u8]>) -> Watcher {
        Kv::watch(self, key)
    }
}

impl<'a, C, T, F> Typed<'a, C, T, F>
where
    C: Client + ?Sized,
    T: Serialize + DeserializeOwned + Send + 'static,
    F: Format,
{
    /// Writes a key. Returns the revision of the write.
    pub fn put(&self, key: impl AsRef<[u8]>, value: &T) -> Short<'a, i64> {
        Self::encoded(key.as_ref(), value, |key, value| Kv::put(self.store, key, value))
    }

    /// Writes a key that expires, like [`Kv::put_with_ttl`].
    pub fn put_with_ttl(&self, key: impl AsRef<[u8]>, value: &T, ttl: Duration) -> Short<'a, i64> {
        Self::encoded(key.as_ref(), value, |key, value| self.store.put_with_ttl(key, value, ttl))
    }

    /// Writes a key that expires, like [`Kv::put_with_shared_ttl`].
    pub fn put_with_shared_ttl(&self, key: impl AsRef<[u8]>, value: &T, ttl: Duration) -> Short<'a, i64> {
        Self::encoded(key.as_ref(), value, |key, value| self.store.put_with_shared_ttl(key, value, ttl))
    }

    /// Writes a key and attaches it to a lease, like [`Kv::put_with_lease`].
    pub fn put_with_lease(&self, key: impl AsRef<[u8]>, value: &T, lease: i64) -> Short<'a, i64> {
        Self::encoded(key.as_ref(), value, |key, value| self.store.put_with_lease(key, value, lease))
    }

    /// Writes a key if it does not exist. Returns whether it did so.
    pub fn create(&self, key: impl AsRef<[u8]>, value: &T) -> Short<'a, bool> {
        Self::encoded(key.as_ref(), value, |key, value| self.store.create(key, value))
    }

    /// Replaces the value of a key if it equals `old`. Returns whether it did so. The key stays attached to its lease.
    ///
    /// It compares decoded values, because equal ones can have different bytes, as two hash maps do.
    pub fn compare_and_swap<'b>(&self, key: impl AsRef<[u8]>, old: &'b T, new: &T) -> Short<'b, bool>
    where
        'a: 'b,
        T: PartialEq + Sync,
    {
        let (store, new, key) = (self.store, encode::<T, F>(key.as_ref(), new), bytes(key));
        Box::pin(async move {
            let (new, mut is_equal) = (new?, false);
            let swapped = update::run(store, key, |stored| {
                is_equal = stored.map(Self::decode).transpose()?.as_ref() == Some(old);
                Ok(if is_equal { Write::Put(new.clone()) } else { Write::Nothing })
            });
            swapped.await?;
            Ok(is_equal)
        })
    }

    /// Passes a value to a call of [`Kv`], if the format can hold it.
    fn encoded<R: Send + 'a>(
        key: &[u8],
        value: &T,
        call: impl FnOnce(&[u8], Bytes) -> Short<'a, R>,
    ) -> Short<'a, R> {
        match encode::<T, F>(key, value) {
            Ok(value) => call(key, value),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        }
    }

    /// Reads a key. Returns `None` if it does not exist.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Short<'a, Option<T>> {
        let found = reads::pair(self.store, key.as_ref(), self.consistency);
        Box::pin(found.map(|found| found?.map(|pair| Self::decode(&pair)).transpose()))
    }

    /// Reads a key with its revisions and its lease. [`Typed::entries`] reads a list of them.
    pub fn entry(&self, key: impl AsRef<[u8]>) -> Short<'a, Option<Entry<T>>> {
        let found = reads::pair(self.store, key.as_ref(), self.consistency);
        Box::pin(found.map(|found| found?.map(Entry::decode::<F>).transpose()))
    }

    /// Reads all keys that start with `prefix`, in key order, with their values. One value that cannot be decoded fails
    /// the call; `range_prefix(prefix)` with [`results`](crate::client::toolkit::Scan::results) has the others.
    ///
    /// Like all lists and streams of typed values, it skips the keys below `.setstone/`, unless `prefix` names them.
    pub fn get_prefix(&self, prefix: impl AsRef<[u8]>) -> Short<'a, Vec<(Bytes, T)>> {
        let selection = Selection::all_of(Span::of_prefix(prefix.as_ref())).typed();
        let found = reads::select(self.store, selection, self.consistency);
        let decode = |pair: KeyValue| Ok((pair.key.clone(), Self::decode(&pair)?));
        Box::pin(found.map(move |found| found?.into_iter().map(decode).collect()))
    }

    /// Deletes a key. Returns whether it existed.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Short<'a, bool> {
        Kv::delete(self.store, key)
    }

    /// Deletes all keys that start with `prefix`, like [`Kv::delete_prefix`].
    pub fn delete_prefix(&self, prefix: impl AsRef<[u8]>) -> Short<'a, i64> {
        self.store.delete_prefix(prefix)
    }

    /// Deletes a range of keys, like [`Kv::delete_range`].
    pub fn delete_range(&self, keys: impl Into<KeyRange>) -> Short<'a, i64> {
        self.store.delete_range(keys)
    }

    /// Watches a key from this call on. The stream ends with an error if the watch does, for example because a
    /// compaction has overtaken it. [`Typed::mirror`] goes on.
    pub fn watch(&self, key: impl AsRef<[u8]>) -> Changes<T> {
        Changes::of_watcher(Kv::watch(self.store, key), None, Self::decode)
    }

    /// Watches all keys that start with `prefix`, like [`Typed::watch`].
    pub fn watch_prefix(&self, prefix: impl AsRef<[u8]>) -> Changes<T> {
        let skipped = Span::of_prefix(prefix.as_ref()).reserved();
        Changes::of_watcher(self.store.watch_prefix(prefix), skipped, Self::decode)
    }

    /// Returns the present values of the keys that start with `prefix`, and then their changes, like [`Kv::mirror`].
    pub fn mirror(&self, prefix: impl AsRef<[u8]>) -> Changes<T>
    where
        C: Clone + 'static,
    {
        Changes::of_mirror(Mirror::new(Arc::new(self.store.clone()), prefix.as_ref()).typed(), Self::decode)
    }

    /// Returns a copy of the values of the keys that start with `prefix`, which follows the store. It is filled in the
    /// background: see [`View::ready`]. Must be called inside a tokio runtime.
    pub fn view(&self, prefix: impl AsRef<[u8]>) -> View<T>
    where
        C: Clone + 'static,
        T: Sync,
    {
        View::open(Mirror::new(Arc::new(self.store.clone()), prefix.as_ref()).typed(), Self::decode)
    }

    /// Changes a value, like [`Kv::update`]. Returns the new value.
    pub fn update(
        &self,
        key: impl AsRef<[u8]>,
        mut change: impl FnMut(Option<T>) -> Option<T> + Send + 'a,
    ) -> Short<'a, Option<T>> {
        let (store, key) = (self.store, bytes(key));
        Box::pin(async move {
            let mut new = None;
            let changed = update::run(store, key.clone(), |old| {
                new = change(old.map(Self::decode).transpose()?);
                new.as_ref().map_or(Ok(Write::Delete), |new| encode::<T, F>(&key, new).map(Write::Put))
            });
            changed.await?;
            Ok(new)
        })
    }
}
