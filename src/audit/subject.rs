//! What a call is about: its keys, and the names and numbers in it. It takes no value, password or token from a command.

use std::fmt::Write as _;

use bytes::Bytes;
use serde::ser::{Serialize, SerializeMap as _, Serializer};
use serde_json::Value;
use setstone_types::mvcc::prefix_end;

use crate::limits;
use crate::mvcc::auth::AuthCommand;
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::{Command, OperationResult, Outcome, Txn, TxnOp, TxnResult};
use crate::mvcc::lease::LeaseCommand;
use crate::mvcc::prefix_limits::LimitCommand;

/// What a call does with keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Operation {
    Get,
    Put,
    Delete,
    /// It names them in a permission or a limit.
    Name,
}

/// A key, or a range as etcd's API writes it.
#[derive(Debug)]
struct Keys {
    operation: Operation,
    key: Bytes,
    range_end: Bytes,
}

/// The subject of a call.
#[derive(Debug, Default)]
pub(crate) struct Subject {
    keys: Vec<Keys>,
    details: Vec<(&'static str, Value)>,
    /// Whether the call reads or writes keys or leases, so that only its keys make it concern a prefix.
    is_of_keys: bool,
    /// Whether it asks for a change.
    pub(crate) is_change: bool,
}

impl Subject {
    /// Returns the subject of a command, with both branches of a transaction.
    pub(crate) fn of(command: &Command) -> Self {
        let mut subject = Self { is_change: true, ..Self::default() };
        match command {
            Command::Put(put) => subject.add(Operation::Put, &put.key, &Bytes::new()),
            Command::DeleteRange(delete) => subject.add(Operation::Delete, &delete.key, &delete.range_end),
            Command::Txn(txn) => subject.add_txn(txn),
            Command::Compact(compact) => return subject.with("compact_revision", compact.revision),
            Command::Lease(LeaseCommand::Grant { id, .. } | LeaseCommand::Revoke { id }) => {
                return Self::of_lease(*id);
            }
            Command::Auth(command) => return subject.with_auth(command),
            Command::Limit(LimitCommand::Set(limit)) => {
                subject.add(Operation::Name, &limit.prefix, &prefix_end(&limit.prefix));
                if !limit.name.is_empty() {
                    subject = subject.with_text("name", &limit.name);
                }
                return subject.with("max_keys", limit.most.keys).with("max_bytes", limit.most.bytes);
            }
            Command::Limit(LimitCommand::Remove(prefix)) => {
                subject.add(Operation::Name, prefix, &prefix_end(prefix));
            }
            Command::Cluster(ClusterCommand::Alarm(command)) => {
                return subject.with("alarm", command.alarm.kind.name()).with("raised", command.raised);
            }
            Command::Cluster(ClusterCommand::Resize(range)) => return subject.with("size", range.size),
            Command::Lease(LeaseCommand::Expire { .. } | LeaseCommand::Checkpoint { .. })
            | Command::Cluster(_)
            | Command::Restore(_) => {}
        }
        subject
    }

    /// Returns the subject of a change of a lease.
    pub(crate) fn of_lease(id: i64) -> Self {
        Self { is_of_keys: true, is_change: true, ..Self::default() }.with("lease", format!("{id:016x}"))
    }

    /// Adds a field to the line.
    pub(crate) fn with(mut self, name: &'static str, value: impl Into<Value>) -> Self {
        self.details.push((name, value.into()));
        self
    }

    /// Adds a field with a text that a client may have invented.
    pub(crate) fn with_text(self, name: &'static str, text: &str) -> Self {
        self.with(name, super::cut(text))
    }

    fn with_auth(mut self, command: &AuthCommand) -> Self {
        match command {
            AuthCommand::Enable | AuthCommand::EnableWithRoot { .. } | AuthCommand::Disable => self,
            AuthCommand::Authenticate { name, .. }
            | AuthCommand::UserAdd { name, .. }
            | AuthCommand::UserDelete { name }
            | AuthCommand::UserChangePassword { name, .. } => self.with_text("name", name),
            AuthCommand::UserGrantRole { name, role } | AuthCommand::UserRevokeRole { name, role } => {
                self.with_text("name", name).with_text("role", role)
            }
            AuthCommand::RoleAdd { name } | AuthCommand::RoleDelete { name } => self.with_text("role", name),
            AuthCommand::RoleGrantPermission { name, permission } => {
                self.add(Operation::Name, &permission.key, &permission.range_end);
                self.with_text("role", name).with("access", format!("{:?}", permission.access).to_lowercase())
            }
            AuthCommand::RoleRevokePermission { name, key, range_end } => {
                self.add(Operation::Name, key, range_end);
                self.with_text("role", name)
            }
        }
    }

    /// Adds a key or a range.
    pub(crate) fn add(&mut self, operation: Operation, key: &Bytes, range_end: &Bytes) {
        self.is_of_keys |= operation != Operation::Name;
        self.keys.push(Keys { operation, key: key.clone(), range_end: range_end.clone() });
    }

    /// Adds all keys that a transaction names.
    pub(crate) fn add_txn(&mut self, txn: &Txn) {
        self.is_of_keys = true;
        for compare in &txn.compares {
            self.add(Operation::Get, &compare.key, &compare.range_end);
        }
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                TxnOp::Range(range) => self.add(Operation::Get, &range.key, &range.range_end),
                TxnOp::Put(put) => self.add(Operation::Put, &put.key, &Bytes::new()),
                TxnOp::DeleteRange(delete) => self.add(Operation::Delete, &delete.key, &delete.range_end),
                TxnOp::Txn(nested) => self.add_txn(nested),
            }
        }
    }

    pub(super) fn add_deleted<'a>(&mut self, mut keys: impl Iterator<Item = &'a [u8]>) {
        for key in keys.by_ref().take(limits::AUDIT_LEASE_KEYS) {
            self.add(Operation::Delete, &Bytes::copy_from_slice(key), &Bytes::new());
        }
        self.details
            .extend(Some(keys.count()).filter(|more| *more > 0).map(|more| ("more_keys", more.into())));
    }

    /// Adds what the command of this subject did. Of a transaction, only the writes that ran remain.
    pub(crate) fn complete(&mut self, command: &Command, outcome: &Outcome) {
        match (command, outcome) {
            (Command::Txn(txn), Outcome::Txn(result)) => {
                self.keys.clear();
                self.add_writes(txn, result);
                self.details.push(("succeeded", result.succeeded.into()));
            }
            (_, Outcome::DeleteRange(deleted)) => self.details.push(("deleted", deleted.deleted.into())),
            (_, Outcome::Granted { id, .. }) => *self = Self::of_lease(*id),
            _ => {}
        }
    }

    fn add_writes(&mut self, txn: &Txn, result: &TxnResult) {
        let branch = if result.succeeded { &txn.success } else { &txn.failure };
        for (op, outcome) in branch.iter().zip(&result.outcomes) {
            match (op, outcome) {
                (TxnOp::Put(put), _) => self.add(Operation::Put, &put.key, &Bytes::new()),
                (TxnOp::DeleteRange(delete), _) => {
                    self.add(Operation::Delete, &delete.key, &delete.range_end);
                }
                (TxnOp::Txn(nested), OperationResult::Txn(result)) => self.add_writes(nested, result),
                (TxnOp::Range(_) | TxnOp::Txn(_), _) => {}
            }
        }
    }

    /// Returns the subject with only its first keys, if they exceed [`limits::AUDIT_FAILED_KEY_BYTES`].
    pub(super) fn shortened(&self) -> Option<Self> {
        // What the JSON around a key takes.
        const FRAME_BYTES: usize = 24;
        let (mut keys, mut left) = (Vec::new(), limits::AUDIT_FAILED_KEY_BYTES);
        for Keys { operation, key, range_end } in &self.keys {
            let cut = |bytes: &Bytes| bytes.slice(..bytes.len().min(left));
            keys.push(Keys { operation: *operation, key: cut(key), range_end: cut(range_end) });
            let Some(rest) = left.checked_sub(FRAME_BYTES + key.len() + range_end.len()) else {
                return Some(Self { keys, details: self.details.clone(), ..*self }.with("cut", true));
            };
            left = rest;
        }
        None
    }

    /// Returns whether a log that is narrowed to `prefix` has the line.
    pub(super) fn concerns(&self, prefix: &[u8]) -> bool {
        let overlaps = |Keys { key, range_end, .. }: &Keys| {
            key.starts_with(prefix) || key[..] < *prefix && (range_end[..] == [0] || range_end[..] > *prefix)
        };
        !self.is_of_keys || self.keys.iter().any(overlaps)
    }
}

impl Serialize for Subject {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("keys", &self.keys)?;
        self.details.iter().try_for_each(|(name, value)| map.serialize_entry(name, value))?;
        map.end()
    }
}

/// Bytes that are not UTF-8 are hexadecimal digits under another name, as in the output of the commands.
impl Serialize for Keys {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("op", &self.operation)?;
        let fields = [("key", "key_hex", &self.key), ("range_end", "range_end_hex", &self.range_end)];
        for (name, name_of_hex, bytes) in fields.into_iter().filter(|(.., bytes)| !bytes.is_empty()) {
            if let Ok(text) = std::str::from_utf8(bytes) {
                map.serialize_entry(name, text)?;
            } else {
                let mut digits = String::with_capacity(2 * bytes.len());
                // Writing to a string cannot fail.
                let _ = write!(digits, "{bytes:x}");
                map.serialize_entry(name_of_hex, &digits)?;
            }
        }
        map.end()
    }
}
