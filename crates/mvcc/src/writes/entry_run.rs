//! The run of one log entry: what its commands have changed so far, and the writes that they consist of.

use bytes::{Bytes, BytesMut};

use super::staged::Restored;
use super::treatment::Answering;
use super::view::View;
use crate::auth::{AuthEvent, TouchedAuth};
use crate::cluster_state::cluster::Touched;
use crate::command::{DeleteRange, LogPosition, Put};
use crate::key_index::index::Span;
use crate::key_index::prefix_limits::{Limit, LimitCommand, TouchedLimits};
use crate::lease::TouchedLeases;
use crate::records::area::AreaHistory;
use crate::records::frames::Frames;
use crate::records::history::History;
use crate::records::record::Entry;
use crate::refusal::Refusal;
use crate::reply::{Deleted, Outcome};
use crate::restore::Source;
use crate::{KeyValue, Revision, State};

/// Size of a buffer for deleted keys, in bytes.
const KEY_BUFFER_BYTES: usize = 64 << 10;

/// Changes of one call so far.
pub(crate) struct EntryRun<'a> {
    pub(crate) state: &'a mut State,
    pub(crate) engine: &'a dyn History,
    pub(crate) frames: &'a Frames,
    /// The area of the present content.
    pub(crate) history: AreaHistory<'a>,
    pub(crate) pending: Vec<Entry>,
    /// Number of changes that the running command has made.
    pub(crate) subs: i64,
    /// Position of the entry in the log.
    pub(crate) at: LogPosition,
    /// Index of the running command within the entry.
    pub(crate) position: u32,
    /// Compacted revision as it is stored.
    pub(crate) compacted: i64,
    /// The followed store as it is stored.
    pub(crate) following: Option<Source>,
    pub(crate) touched: Touched,
    pub(crate) leases: TouchedLeases,
    pub(crate) limits: TouchedLimits,
    pub(crate) auth: TouchedAuth,
    pub(crate) auth_events: Vec<AuthEvent>,
    pub(crate) restored: Restored,
    pub(crate) answering: Answering,
}

impl EntryRun<'_> {
    /// Returns the revision at which the running command reads.
    pub(crate) fn newest(&self) -> i64 {
        self.state.revision + i64::from(self.subs > 0)
    }

    /// Returns the state as the running command sees it.
    pub(crate) fn view(&self) -> View<'_> {
        View::new(self.state, &self.history, &self.pending, self.newest())
    }

    /// Writes a key whose command was checked. Returns the previous pair if the command asks for it.
    pub(crate) fn put(&mut self, put: &Put) -> Result<Option<KeyValue>, Refusal> {
        let mut entry =
            Entry { key: put.key.clone(), value: put.value.clone(), lease: put.lease, ..Entry::default() };
        let previous = if put.prev_kv { self.previous(&put.key, &Bytes::new())?.kvs.pop() } else { None };
        if put.ignore_value || put.ignore_lease {
            // A transaction may have deleted the key since the check. There is nothing to keep then.
            let kept = self.view().get(&put.key)?.unwrap_or_default();
            if put.ignore_value {
                entry.value = kept.value;
            }
            if put.ignore_lease {
                entry.lease = kept.lease;
            }
        }
        entry.revision = self.next_revision();
        (entry.create, entry.version) = self.state.index.put(&entry.key, entry.revision, entry.value.len());
        self.state.leases.attach(&entry.key, entry.lease);
        self.pending.push(entry);
        Ok(previous)
    }

    /// Deletes keys. They share one main revision. If no key is deleted, the revision does not change.
    pub(super) fn delete_range(&mut self, delete: &DeleteRange) -> Result<Deleted, Refusal> {
        let previous =
            if delete.prev_kv { self.previous(&delete.key, &delete.range_end)?.kvs } else { Vec::new() };
        let span = Span::new(&delete.key, &delete.range_end);
        // The keys share buffers, and the entries are made in place: there may be millions.
        let capacity = self.state.index.count(span);
        let (mut buffer, mut next) = (BytesMut::new(), Revision::new(self.state.revision + 1, self.subs));
        self.pending.reserve(capacity);
        self.state.index.delete_all(span, |key| {
            if buffer.capacity() < key.len() {
                buffer = BytesMut::with_capacity((key.len() * capacity).min(KEY_BUFFER_BYTES));
            }
            buffer.extend_from_slice(key);
            self.state.leases.attach(key, 0);
            let revision = next;
            next.sub += 1;
            self.pending.push(Entry {
                revision,
                tombstone: true,
                key: buffer.split().freeze(),
                ..Entry::default()
            });
            revision
        });
        let deleted = next.sub - self.subs;
        self.subs = next.sub;
        Ok(Deleted { deleted, previous, revision: self.newest() })
    }

    /// Deletes an existing key by writing a tombstone.
    pub(super) fn delete_key(&mut self, key: Bytes) {
        let revision = self.next_revision();
        let has_existed = self.state.index.delete(&key, revision);
        setstone_types::invariant!(has_existed, "a tombstone without its key");
        self.pending.push(Entry { revision, tombstone: true, key, ..Entry::default() });
    }

    /// Sets or removes the limit of a prefix.
    pub(crate) fn limit(&mut self, command: &LimitCommand) -> Result<Outcome, String> {
        let (LimitCommand::Set(Limit { prefix, .. }) | LimitCommand::Remove(prefix)) = command;
        // A slice would keep all of the log entry in memory.
        let (prefix, index) = (Bytes::copy_from_slice(prefix), &mut self.state.index);
        let was_there = index.limits().get(&prefix).is_some();
        match command {
            LimitCommand::Set(limit) => {
                let limit = limit.at_level(self.state.cluster.level);
                index.limits().check_new(&limit)?;
                index.set_limit(limit);
            }
            LimitCommand::Remove(_) if index.remove_limit(&prefix) => {}
            LimitCommand::Remove(_) => return Err("the prefix has no limit".into()),
        }
        self.limits.entry(prefix).or_insert(was_there);
        Ok(Outcome::Cluster)
    }

    fn next_revision(&mut self) -> Revision {
        let revision = Revision::new(self.state.revision + 1, self.subs);
        self.subs += 1;
        revision
    }
}
