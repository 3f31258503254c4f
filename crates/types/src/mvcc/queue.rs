//! Queues of keys, the basis of locks and elections: the transactions that join, inspect and leave a queue,
//! and the meaning of their results. The layout is that of etcd's package `concurrency`, so clients of both
//! share the same queues.
//!
//! The queue of a name consists of the keys below `name/`, in the order of their create revisions. The owner
//! of the first key is the holder. Each key is attached to its owner's lease, and its name ends with the
//! lease id in hexadecimal digits. A waiting client waits only for the deletion of the key directly before
//! its own.
//!
//! A key that joins gets a higher create revision than all existing ones, so the keys before a given one can
//! only disappear. A member that lags may therefore report too many keys before a given one, but never too
//! few.

use bytes::Bytes;

use super::KeyValue;
use super::command::{
    Compare, CompareResult, DeleteRange, Operand, Put, Range, SortOrder, SortTarget, Txn, TxnOp,
};
use super::reply::{Outcome, TxnResult};

/// An owner's place in the queue of a name, whether it has joined or not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    prefix: Bytes,
    key: Bytes,
    lease: i64,
}

/// Result of joining a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// Create revision of the key. It serves as a fencing token, because it is higher than that of every
    /// previous holder.
    pub created: i64,
    /// Whether the key is the first in the queue.
    pub is_first: bool,
    /// Existing value of the key, if the same lease had joined before.
    pub found: Option<Bytes>,
}

/// Position of a key in its queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The key does not exist any more: its lease has ended, or a client deleted it.
    Gone,
    /// The key is the first.
    First,
    /// The key directly follows this one.
    Behind(Bytes),
}

impl Place {
    /// Returns the place of the owner of `lease` in the queue of `name`.
    pub fn new(name: &[u8], lease: i64) -> Self {
        let prefix = prefix(name);
        // The format of Go's `%x`: the sign, then the digits.
        let sign = if lease < 0 { "-" } else { "" };
        let key = [&prefix[..], format!("{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat();
        Self { prefix, key: key.into(), lease }
    }

    /// Returns the key.
    pub fn key(&self) -> &Bytes {
        &self.key
    }

    /// Returns the lease that the key is attached to.
    pub fn lease(&self) -> i64 {
        self.lease
    }

    /// Returns the transaction that joins the queue with this value, unless the key exists. It also reads the
    /// first key.
    pub fn join(&self, value: Bytes) -> Txn {
        let put = Put { key: self.key.clone(), value, lease: self.lease, ..Put::default() };
        let first = || TxnOp::Range(first_of(self.prefix.clone()));
        Txn {
            compares: vec![is_created_at(&self.key, 0)],
            success: vec![TxnOp::Put(put), first()],
            failure: vec![TxnOp::Range(one(&self.key)), first()],
        }
    }

    /// Interprets the result of [`Place::join`]. Returns `None` if it is not such a result.
    pub fn joined(&self, result: &TxnResult) -> Option<Joined> {
        let (created, found) = match result.outcomes.first()? {
            Outcome::Put(_) => (result.revision, None),
            Outcome::Range(own) => {
                let own = own.kvs.first()?;
                (own.create_revision, Some(own.value.clone()))
            }
            _ => return None,
        };
        let Outcome::Range(first) = result.outcomes.get(1)? else { return None };
        let is_first = first.kvs.first().is_none_or(|first| first.create_revision == created);
        Some(Joined { created, is_first, found })
    }

    /// Returns the transaction that reads the position of the key created at `created`.
    pub fn look(&self, created: i64) -> Txn {
        let before = Range {
            sort_order: SortOrder::Descend,
            max_create_revision: created.saturating_sub(1),
            ..first_of(self.prefix.clone())
        };
        Txn { success: vec![TxnOp::Range(one(&self.key)), TxnOp::Range(before)], ..Txn::default() }
    }

    /// Interprets the result of [`Place::look`]. Returns `None` if it is not such a result.
    pub fn standing(&self, created: i64, result: &TxnResult) -> Option<Standing> {
        let [Outcome::Range(own), Outcome::Range(before)] = result.outcomes.as_slice() else { return None };
        if own.kvs.first().is_none_or(|own| own.create_revision != created) {
            return Some(Standing::Gone);
        }
        // No revision is below 1, so no key precedes the first key of a store. A filter of 0 would mean no
        // filter.
        let before = before.kvs.first().filter(|before| before.create_revision < created);
        Some(before.map_or(Standing::First, |before| Standing::Behind(before.key.clone())))
    }

    /// Returns the transaction that leaves the queue, if the key is still the one created at `created`.
    pub fn leave(&self, created: i64) -> Txn {
        leave(&self.key, created)
    }

    /// Returns the transaction that changes the value of the key, if it is still the one created at
    /// `created`.
    pub fn rewrite(&self, created: i64, value: Bytes) -> Txn {
        rewrite(&self.key, created, value, self.lease)
    }
}

/// Returns the transaction that deletes `key`, if it was created at `created`.
pub fn leave(key: &Bytes, created: i64) -> Txn {
    let delete = DeleteRange { key: key.clone(), ..DeleteRange::default() };
    Txn {
        compares: vec![is_created_at(key, created)],
        success: vec![TxnOp::DeleteRange(delete)],
        failure: Vec::new(),
    }
}

/// Returns the transaction that writes `key`, if it was created at `created`.
pub fn rewrite(key: &Bytes, created: i64, value: Bytes, lease: i64) -> Txn {
    let put = Put { key: key.clone(), value, lease, ..Put::default() };
    Txn { compares: vec![is_created_at(key, created)], success: vec![TxnOp::Put(put)], failure: Vec::new() }
}

/// Returns the condition that `key` was created at `created`, or does not exist if `created` is 0. A
/// transaction with this condition takes effect only while the holder of a lock holds it.
pub fn is_created_at(key: &Bytes, created: i64) -> Compare {
    Compare {
        key: key.clone(),
        range_end: Bytes::new(),
        result: CompareResult::Equal,
        operand: Operand::Create(created),
    }
}

/// Returns the range that reads the first key in the queue of `name`.
pub fn first(name: &[u8]) -> Range {
    first_of(prefix(name))
}

/// Returns `key` and `range_end` of all keys in the queue of `name`.
pub fn all(name: &[u8]) -> (Bytes, Bytes) {
    let prefix = prefix(name);
    let end = end(&prefix);
    (prefix, end)
}

/// Returns the first key from the result of [`first`].
pub fn holder(found: Vec<KeyValue>) -> Option<KeyValue> {
    found.into_iter().next()
}

fn prefix(name: &[u8]) -> Bytes {
    [name, b"/"].concat().into()
}

/// Returns the first key after all that begin with `prefix`, which ends with a slash.
fn end(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    end.into()
}

fn one(key: &Bytes) -> Range {
    Range { key: key.clone(), ..Range::default() }
}

fn first_of(prefix: Bytes) -> Range {
    Range {
        range_end: end(&prefix),
        key: prefix,
        limit: 1,
        sort_order: SortOrder::Ascend,
        sort_target: SortTarget::Create,
        ..Range::default()
    }
}
