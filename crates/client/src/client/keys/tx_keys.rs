//! What one attempt of a transaction has read and written, and the request that commits it. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::selection::Span;
use crate::client::txn::{self, exists, modified, when};
use crate::client::{KeyValue, Outcome, Put, Range, Txn, TxnOp, TxnResult};

/// When a written key expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expiry {
    Never,
    /// As before the write.
    Kept,
    /// By a lease of its own, with this time to live.
    Own(Duration),
    /// By a lease that it shares, after at least this time.
    Shared(Duration),
    /// By a lease of the caller.
    Lease(i64),
}

#[derive(Default)]
pub(super) struct Keys {
    /// Keys that were read; `None` if missing.
    pub(super) read: BTreeMap<Bytes, Option<KeyValue>>,
    /// Ranges that were read, each with the revision of the read. Their keys are in `read`.
    pub(super) spans: Vec<(Span, i64)>,
    /// New values; `None` deletes the key.
    written: BTreeMap<Bytes, Option<(Bytes, Expiry)>>,
    /// Ranges that were deleted. A key that is also in `written` was written later.
    pub(super) deleted: Vec<Span>,
    /// Further writes, which reads do not show. Each has a name, so that a later one can replace it.
    pub(super) attached: BTreeMap<Bytes, TxnOp>,
    /// Values that live until this attempt has its outcome.
    pub(super) held: Vec<Box<dyn Send + Sync>>,
    /// Whether this attempt completes a job of a work queue.
    pub(super) completes: bool,
}

impl Keys {
    pub(super) fn put(&mut self, key: Bytes, value: Bytes, expiry: Expiry) {
        let expiry = if expiry == Expiry::Kept { self.expiry(&key) } else { expiry };
        self.written.insert(key, Some((value, expiry)));
    }

    pub(super) fn delete(&mut self, key: Bytes) {
        self.written.insert(key, None);
    }

    pub(super) fn delete_span(&mut self, span: Span) {
        self.written.retain(|key, _| !span.contains(key));
        self.deleted.push(span);
    }

    fn is_deleted(&self, key: &Bytes) -> bool {
        self.deleted.iter().any(|span| span.contains(key))
    }

    /// Returns the expiry of a key after the writes so far.
    fn expiry(&self, key: &Bytes) -> Expiry {
        match self.written.get(key) {
            Some(Some((_, expiry))) => *expiry,
            None if !self.is_deleted(key) => Expiry::Kept,
            _ => Expiry::Never,
        }
    }

    /// Returns whether a key that this attempt has written or read has a lease.
    pub(super) fn expires(&self, key: &Bytes) -> bool {
        match self.expiry(key) {
            Expiry::Never => false,
            Expiry::Kept => matches!(self.read.get(key), Some(Some(pair)) if pair.lease != 0),
            Expiry::Own(_) | Expiry::Shared(_) => true,
            Expiry::Lease(lease) => lease != 0,
        }
    }

    /// Returns whether [`Keys::expires`] needs a read of the key.
    pub(super) fn has_unknown_lease(&self, key: &Bytes) -> bool {
        self.expiry(key) == Expiry::Kept && !self.read.contains_key(key)
    }

    /// Returns the value of a key, if this attempt has written or read it.
    #[allow(clippy::option_option)] // Unknown is not the same as missing.
    pub(super) fn value(&self, key: &Bytes) -> Option<Option<&Bytes>> {
        match self.written.get(key) {
            Some(written) => Some(written.as_ref().map(|(value, _)| value)),
            None if self.is_deleted(key) => Some(None),
            None => self.read.get(key).map(|pair| pair.as_ref().map(|pair| &pair.value)),
        }
    }

    /// Returns the new values of the single keys in a span.
    pub(super) fn written_in(&self, span: &Span) -> BTreeMap<Bytes, Option<Bytes>> {
        let within = self.written.iter().filter(|(key, _)| span.contains(key));
        within.map(|(key, written)| (key.clone(), written.clone().map(|(value, _)| value))).collect()
    }

    pub(super) fn writes_nothing(&self) -> bool {
        self.written.is_empty() && self.deleted.is_empty() && self.attached.is_empty()
    }

    fn expiries(&self) -> impl Iterator<Item = (&Bytes, Expiry)> {
        self.written.iter().filter_map(|(key, written)| Some((key, written.as_ref()?.1)))
    }

    /// Returns the keys that get a lease of their own, with its time to live.
    pub(super) fn own_ttls(&self) -> BTreeMap<Bytes, Duration> {
        let own = |(key, expiry): (&Bytes, _)| {
            if let Expiry::Own(ttl) = expiry { Some((key.clone(), ttl)) } else { None }
        };
        self.expiries().filter_map(own).collect()
    }

    /// Returns the times to live that need a shared lease, each with its number of keys.
    pub(super) fn shared_ttls(&self) -> BTreeMap<Duration, usize> {
        let mut counts = BTreeMap::new();
        for (_, expiry) in self.expiries() {
            if let Expiry::Shared(ttl) = expiry {
                *counts.entry(ttl).or_default() += 1;
            }
        }
        counts
    }

    /// Returns the transaction that writes if nothing that was read has changed, and otherwise shows what has. `shared`
    /// has a lease for each of [`Keys::shared_ttls`].
    pub(super) fn commit(&self, shared: &BTreeMap<Duration, i64>) -> Txn {
        let unchanged = self.read.iter().map(|(key, pair)| modified(key).is(revision_of(pair.as_ref())));
        // The condition of a range notices a new key. Only that of a key notices its deletion.
        let no_new_keys = self.spans.iter().map(|(span, revision)| span.unwritten_after(*revision));
        // A transaction must not both delete and put a key.
        let puts: Vec<_> = self.expiries().map(|(key, _)| Span::of_key(key)).collect();
        let deletions = self.deleted.iter().flat_map(|span| span.without(&puts));
        let deletions = deletions.filter_map(|span| span.deletion()).map(TxnOp::from);
        let writes = self.written.iter().map(|(key, written)| match written {
            Some((value, expiry)) => self.write(key, value, *expiry, shared),
            None => txn::delete(key).into(),
        });
        Txn {
            compares: unchanged.chain(no_new_keys).collect(),
            success: deletions.chain(writes).chain(self.attached.values().cloned()).collect(),
            failure: self.read.keys().map(|key| Range { keys_only: true, ..txn::get(key) }.into()).collect(),
        }
    }

    fn write(&self, key: &Bytes, value: &Bytes, expiry: Expiry, shared: &BTreeMap<Duration, i64>) -> TxnOp {
        let put = Put { key: key.clone(), value: value.clone(), ..Put::default() };
        match expiry {
            Expiry::Never | Expiry::Own(_) => put.into(),
            Expiry::Lease(lease) => Put { lease, ..put }.into(),
            Expiry::Shared(ttl) => Put { lease: shared.get(&ttl).copied().unwrap_or(0), ..put }.into(),
            // The store refuses `ignore_lease` for a key that does not exist.
            Expiry::Kept => match self.read.get(key) {
                Some(old) => Put { ignore_lease: old.is_some(), ..put }.into(),
                None => {
                    when(exists(key)).then(Put { ignore_lease: true, ..put.clone() }).otherwise(put).into()
                }
            },
        }
    }

    /// Returns the first key that another client has changed, by the result of a commit that failed. The first key of
    /// a range stands for its new keys.
    pub(super) fn conflict(&self, result: &TxnResult) -> Option<&Bytes> {
        let is_changed = |then: Option<&KeyValue>, now: &Outcome| matches!(now, Outcome::Range(now) if revision_of(now.kvs.first()) != revision_of(then));
        let mut pairs = self.read.iter().zip(&result.outcomes);
        let changed = pairs.find(|((_, then), now)| is_changed(then.as_ref(), now));
        changed.map(|((key, _), _)| key).or_else(|| self.spans.first().map(|(span, _)| span.start()))
    }
}

/// Returns the modification revision of a key, which is 0 if it is missing.
fn revision_of(pair: Option<&KeyValue>) -> i64 {
    pair.map_or(0, |pair| pair.mod_revision)
}
