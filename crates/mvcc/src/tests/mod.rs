//! Tests of the state machine: a naive model, random sequences against it, and each rule by itself.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

mod alarms;
mod codec;
mod conditions;
mod damage;
mod digests;
mod events;
mod follows;
mod generators;
mod hashes;
mod index_copies;
mod leases;
mod loading;
mod queues;
mod random;
mod reads;
mod restores;
mod scans;
mod sharing;
mod surveys;
mod treatments;
mod txns;
mod writes;

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;

use crate::command::{
    Command, Compact, DeleteRange, Outcome, Put, Range, RangeResult, Refusal, Rejection, Reply, Request,
};
pub(crate) use crate::testing::{AT, Memory, Store, delete, model, put, refusal, text};
use crate::{Changes, EntryResult, Event, History, HistoryError, State};

/// An engine that cannot be read.
pub(super) struct Broken;

impl History for Broken {
    fn get(&self, _: &[u8]) -> Result<Option<Bytes>, HistoryError> {
        Err(HistoryError("broken".into()))
    }

    fn floor(&self, _: &[u8]) -> Result<Option<(Bytes, Bytes)>, HistoryError> {
        Err(HistoryError("broken".into()))
    }

    fn scan(
        &self,
        _: &[u8],
        _: &[u8],
        _: &mut dyn FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<(), HistoryError> {
        Err(HistoryError("broken".into()))
    }
}

pub(super) fn range(key: &str, range_end: &str) -> Range {
    Range { key: text(key), range_end: text(range_end), ..Range::default() }
}

/// Keys of a result.
pub(super) fn keys(result: &RangeResult) -> Vec<&str> {
    result.kvs.iter().map(|kv| std::str::from_utf8(&kv.key).unwrap()).collect()
}

pub(super) fn values(events: &[Event]) -> Vec<&[u8]> {
    events.iter().map(|event| event.kv.value.as_ref()).collect()
}

/// Returns the thresholds of a property's cases. A failure shrinks to the real ones if it can.
pub(crate) fn any_thresholds() -> impl proptest::strategy::Strategy<Value = crate::limits::Thresholds> {
    use proptest::prelude::*;

    use crate::limits::Thresholds;
    prop_oneof![1 => Just(Thresholds::REAL), 7 => any::<u64>().no_shrink().prop_map(Thresholds::drawn)]
}
