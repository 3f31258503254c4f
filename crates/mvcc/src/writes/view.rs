//! The state as a running command sees it: with the changes of the commands before it in the same log entry.

use crate::command::Put;
use crate::records::history::History;
use crate::records::record::Entry;
use crate::records::record_reader::Reader;
use crate::refusal::Refusal;
use crate::{KeyValue, Revision, State};

/// The state together with entries that are not in the history yet.
pub(crate) struct View<'a> {
    pub(crate) state: &'a State,
    pending: &'a [Entry],
    pub(crate) newest: i64,
    reader: Reader<'a>,
}

impl<'a> View<'a> {
    pub(crate) fn new(state: &'a State, history: &'a dyn History, pending: &'a [Entry], newest: i64) -> Self {
        Self { state, pending, newest, reader: Reader::new(history) }
    }

    /// Returns the pair written at `revision`.
    pub(crate) fn read(&mut self, revision: Revision) -> Result<KeyValue, Refusal> {
        if self.pending.first().is_some_and(|first| first.revision <= revision) {
            let found = self.pending.binary_search_by_key(&revision, |entry| entry.revision);
            let entry = found.ok().and_then(|position| self.pending.get(position));
            return entry.cloned().map(Entry::into_kv).ok_or(Refusal::Unreadable);
        }
        // Physical compaction does not run during apply, so every revision in the index must be readable.
        let read = self.reader.read(revision).map_err(|_| Refusal::Unreadable)?;
        Ok(read.into_kv())
    }

    /// Returns the pair of `key`, if the key exists.
    pub(crate) fn get(&mut self, key: &[u8]) -> Result<Option<KeyValue>, Refusal> {
        self.state.index.at(key, self.newest).map(|found| self.read(found.modified)).transpose()
    }

    pub(crate) fn check_put(&self, put: &Put) -> Result<(), Refusal> {
        if put.lease != 0 && self.state.leases.get(put.lease).is_none() {
            return Err(Refusal::LeaseNotFound);
        }
        let needs_key = put.ignore_value || put.ignore_lease;
        if needs_key && self.state.index.at(&put.key, self.newest).is_none() {
            return Err(Refusal::KeyNotFound);
        }
        Ok(())
    }
}
