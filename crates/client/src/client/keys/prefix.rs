//! Puts requests under a key prefix, and takes the prefix off the results. Pure.

use bytes::Bytes;

use crate::client::{KeyValue, WatchEvent, Watched, prefix_end};
use crate::error::Error;
use crate::mvcc::check;
use crate::mvcc::command::{
    Compare, DeleteRange, Deleted, Outcome, Put, Range, RangeResult, Txn, TxnOp, TxnResult,
};

/// The prefix of a [`Keyspace`](crate::client::Keyspace).
#[derive(Clone, Debug)]
pub(crate) struct Prefix(pub(crate) Bytes);

impl Prefix {
    /// Returns a key below the prefix.
    pub(crate) fn key(&self, key: &[u8]) -> Bytes {
        [&self.0, key].concat().into()
    }

    /// Returns a range of keys below the prefix. The end of all keys becomes the end of the prefix.
    pub(crate) fn range(&self, key: &[u8], range_end: &[u8]) -> (Bytes, Bytes) {
        let end = match range_end {
            [] => Bytes::new(),
            [0] => prefix_end(&self.0),
            end => self.key(end),
        };
        (self.key(key), end)
    }

    pub(crate) fn read(&self, range: &Range) -> Result<Range, Error> {
        checked(check::range(range))?;
        Ok(self.below_range(range))
    }

    pub(crate) fn put(&self, put: Put) -> Result<Put, Error> {
        checked(check::put(&put))?;
        Ok(self.below_put(put))
    }

    pub(crate) fn delete(&self, delete: &DeleteRange) -> Result<DeleteRange, Error> {
        checked(check::delete_range(delete))?;
        Ok(self.below_delete(delete))
    }

    pub(crate) fn txn(&self, txn: Txn) -> Result<Txn, Error> {
        // The cluster limits the number of operations.
        checked(check::txn(&txn, usize::MAX))?;
        Ok(self.below_txn(txn))
    }

    fn below_range(&self, range: &Range) -> Range {
        let (key, range_end) = self.range(&range.key, &range.range_end);
        Range { key, range_end, ..*range }
    }

    fn below_put(&self, put: Put) -> Put {
        Put { key: self.key(&put.key), ..put }
    }

    fn below_delete(&self, delete: &DeleteRange) -> DeleteRange {
        let (key, range_end) = self.range(&delete.key, &delete.range_end);
        DeleteRange { key, range_end, ..*delete }
    }

    fn below_txn(&self, txn: Txn) -> Txn {
        let compare = |compare: Compare| {
            let (key, range_end) = self.range(&compare.key, &compare.range_end);
            Compare { key, range_end, ..compare }
        };
        let operations = |operations: Vec<TxnOp>| {
            let below = |operation| match operation {
                TxnOp::Range(range) => TxnOp::Range(self.below_range(&range)),
                TxnOp::Put(put) => TxnOp::Put(self.below_put(put)),
                TxnOp::DeleteRange(delete) => TxnOp::DeleteRange(self.below_delete(&delete)),
                TxnOp::Txn(txn) => TxnOp::Txn(self.below_txn(txn)),
            };
            operations.into_iter().map(below).collect()
        };
        Txn {
            compares: txn.compares.into_iter().map(compare).collect(),
            success: operations(txn.success),
            failure: operations(txn.failure),
        }
    }

    /// Returns a key of the store as the keyspace knows it, or `None` if it is not below the prefix.
    pub(crate) fn strip(&self, key: &Bytes) -> Option<Bytes> {
        let rest = key.strip_prefix(&self.0[..]).filter(|rest| !rest.is_empty())?;
        Some(key.slice_ref(rest))
    }

    pub(crate) fn pair(&self, pair: KeyValue) -> KeyValue {
        KeyValue { key: self.strip(&pair.key).unwrap_or_default(), ..pair }
    }

    pub(crate) fn pairs(&self, pairs: Vec<KeyValue>) -> Vec<KeyValue> {
        pairs.into_iter().map(|pair| self.pair(pair)).collect()
    }

    pub(crate) fn found(&self, found: RangeResult) -> RangeResult {
        RangeResult { kvs: self.pairs(found.kvs), ..found }
    }

    pub(crate) fn deleted(&self, deleted: Deleted) -> Deleted {
        Deleted { previous: self.pairs(deleted.previous), ..deleted }
    }

    pub(crate) fn txn_result(&self, result: TxnResult) -> TxnResult {
        let outcome = |outcome| match outcome {
            Outcome::Range(found) => Outcome::Range(self.found(found)),
            Outcome::Put(previous) => Outcome::Put(previous.map(|pair| self.pair(pair))),
            Outcome::DeleteRange(deleted) => Outcome::DeleteRange(self.deleted(deleted)),
            Outcome::Txn(result) => Outcome::Txn(self.txn_result(result)),
        };
        TxnResult { outcomes: result.outcomes.into_iter().map(outcome).collect(), ..result }
    }

    pub(crate) fn watched(&self, item: Watched) -> Watched {
        let Watched::Events(events) = item else { return item };
        let event = |event: WatchEvent| WatchEvent {
            kv: self.pair(event.kv),
            previous: event.previous.map(|pair| self.pair(pair)),
            ..event
        };
        Watched::Events(events.into_iter().map(event).collect())
    }
}

fn checked(form: Result<(), check::Invalid>) -> Result<(), Error> {
    form.map_err(|invalid| Error::Invalid(invalid.to_string()))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Keys around the borders: few different bytes, also the lowest and the highest.
    fn any_key(least: usize) -> impl Strategy<Value = Bytes> {
        vec(prop::sample::select(vec![0, 1, b'a', 0xfe, 0xff]), least..4).prop_map(Bytes::from)
    }

    fn contains(key: &[u8], range_end: &[u8], wanted: &[u8]) -> bool {
        match range_end {
            [] => wanted == key,
            [0] => wanted >= key,
            end => (key..end).contains(&wanted),
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(20_000))]

        #[test]
        fn a_range_holds_exactly_its_keys_below_the_prefix(
            prefix in any_key(0), key in any_key(1), range_end in any_key(0), stored in any_key(1)
        ) {
            let prefix = Prefix(prefix);
            let (first, end) = prefix.range(&key, &range_end);
            let own = prefix.strip(&stored);
            let wanted = own.as_ref().is_some_and(|own| contains(&key, &range_end, own));
            prop_assert_eq!(contains(&first, &end, &stored), wanted);
            prop_assert!(own.is_none_or(|own| prefix.key(&own) == stored));
        }
    }

    #[test]
    fn requests_without_a_key_are_refused_at_every_depth() {
        let prefix = Prefix("n/".into());
        let inner = Txn { failure: vec![TxnOp::Range(Range::default())], ..Txn::default() };
        let outer = Txn { success: vec![TxnOp::Txn(inner)], ..Txn::default() };
        for refused in [
            prefix.read(&Range { range_end: "\0".into(), ..Range::default() }).err(),
            prefix.put(Put::default()).err(),
            prefix.delete(&DeleteRange { range_end: "\0".into(), ..DeleteRange::default() }).err(),
            prefix.txn(outer).err(),
        ] {
            assert_eq!(refused, Some(Error::Invalid("key is not provided".into())));
        }
    }
}
