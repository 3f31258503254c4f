//! Builds transactions that read like a sentence.
//!
//! ```no_run
//! # use setstone_client as setstone;
//! use setstone::client::txn::{delete, get, put, value, version, when};
//! use setstone::client::{Options, Remote};
//!
//! # async fn example() -> Result<(), setstone::Error> {
//! let store = Remote::new("127.0.0.1:2379", &Options::default())?;
//! let answer = when(value("job/7").is("waiting"))
//!     .and(version("workers/a").above(0))
//!     .then(put("job/7", "running"))
//!     .then(delete("queue/7"))
//!     .otherwise(get("job/7"))
//!     .run(&store)
//!     .await?;
//! println!("started: {}", answer.value.succeeded);
//! # Ok(())
//! # }
//! ```
//!
//! An operation can be another transaction:
//!
//! ```
//! # use setstone_client as setstone;
//! use setstone::client::txn::{created, put, value, when};
//!
//! let txn = when(value("job/7").is("waiting"))
//!     .then(put("job/7", "running"))
//!     .otherwise(when(created("job/7").is(0)).then(put("missing", "job/7")))
//!     .build();
//! assert_eq!(txn.failure.len(), 1);
//! ```

use bytes::Bytes;

use super::{Client, prefix_end};
use crate::client::Call;
use crate::mvcc::command::{Compare, CompareResult, DeleteRange, Operand, Put, Range, Txn, TxnOp, TxnResult};

/// A transaction under construction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use = "a transaction has no effect until it is run"]
pub struct Transaction(Txn);

/// Starts a transaction that runs its `then` operations if `condition` holds, and its `otherwise` operations
/// if not.
pub fn when(condition: Compare) -> Transaction {
    always().and(condition)
}

/// Starts a transaction without a condition. It runs its `then` operations.
pub fn always() -> Transaction {
    Transaction::default()
}

impl Transaction {
    /// Adds a condition. All conditions must hold.
    pub fn and(mut self, condition: Compare) -> Self {
        self.0.compares.push(condition);
        self
    }

    /// Adds an operation for the case that all conditions hold: a [`put`], a [`get`], a [`delete`] or another
    /// transaction. Operations run in the order in which they were added.
    pub fn then(mut self, operation: impl Into<TxnOp>) -> Self {
        self.0.success.push(operation.into());
        self
    }

    /// Adds an operation for the case that a condition does not hold.
    pub fn otherwise(mut self, operation: impl Into<TxnOp>) -> Self {
        self.0.failure.push(operation.into());
        self
    }

    /// Returns the transaction as a request for [`Client::txn`].
    pub fn build(self) -> Txn {
        self.0
    }

    /// Runs the transaction.
    pub fn run(self, client: &dyn Client) -> Call<'_, TxnResult> {
        client.txn(self.0)
    }
}

impl From<Transaction> for Txn {
    fn from(transaction: Transaction) -> Self {
        transaction.0
    }
}

impl From<Transaction> for TxnOp {
    fn from(transaction: Transaction) -> Self {
        Self::Txn(transaction.0)
    }
}

/// Writes a key. [`Put`] has more options.
pub fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Put {
    Put { key: bytes(key), value: bytes(value), ..Put::default() }
}

/// Reads a key. [`Range`] has more options.
pub fn get(key: impl AsRef<[u8]>) -> Range {
    Range { key: bytes(key), ..Range::default() }
}

/// Deletes a key. [`DeleteRange`] has more options.
pub fn delete(key: impl AsRef<[u8]>) -> DeleteRange {
    DeleteRange { key: bytes(key), ..DeleteRange::default() }
}

/// A number of a key that a condition can compare: its [`version`], [`created`] or [`modified`] revision, or
/// [`lease`]. It is 0 if the key does not exist.
#[derive(Clone, Debug)]
#[must_use]
pub struct Number {
    key: Bytes,
    range_end: Bytes,
    operand: fn(i64) -> Operand,
}

/// Number of writes since the key was created, or 0 if it does not exist.
pub fn version(key: impl AsRef<[u8]>) -> Number {
    Number { key: bytes(key), range_end: Bytes::new(), operand: Operand::Version }
}

/// Revision at which the key was created, or 0 if it does not exist.
pub fn created(key: impl AsRef<[u8]>) -> Number {
    Number { key: bytes(key), range_end: Bytes::new(), operand: Operand::Create }
}

/// Revision of the last write of the key, or 0 if it does not exist.
pub fn modified(key: impl AsRef<[u8]>) -> Number {
    Number { key: bytes(key), range_end: Bytes::new(), operand: Operand::Mod }
}

/// ID of the lease that the key is attached to, or 0 if there is none.
pub fn lease(key: impl AsRef<[u8]>) -> Number {
    Number { key: bytes(key), range_end: Bytes::new(), operand: Operand::Lease }
}

impl Number {
    /// Compares every key that starts with this key. The condition holds only if it holds for all of them.
    pub fn of_prefix(mut self) -> Self {
        self.range_end = prefix_end(&self.key);
        self
    }

    /// Holds if the number is equal to `number`.
    pub fn is(self, number: i64) -> Compare {
        self.compare(CompareResult::Equal, number)
    }

    /// Holds if the number differs from `number`.
    pub fn is_not(self, number: i64) -> Compare {
        self.compare(CompareResult::NotEqual, number)
    }

    /// Holds if the number is greater than `number`.
    pub fn above(self, number: i64) -> Compare {
        self.compare(CompareResult::Greater, number)
    }

    /// Holds if the number is less than `number`.
    pub fn below(self, number: i64) -> Compare {
        self.compare(CompareResult::Less, number)
    }

    fn compare(self, result: CompareResult, number: i64) -> Compare {
        Compare { operand: (self.operand)(number), key: self.key, range_end: self.range_end, result }
    }
}

/// The value of a key, for a condition. As in etcd, no comparison holds if the key does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Value {
    key: Bytes,
    range_end: Bytes,
}

/// Value of a key.
pub fn value(key: impl AsRef<[u8]>) -> Value {
    Value { key: bytes(key), range_end: Bytes::new() }
}

impl Value {
    /// Compares every key that starts with this key. The condition holds only if it holds for all of them.
    pub fn of_prefix(mut self) -> Self {
        self.range_end = prefix_end(&self.key);
        self
    }

    /// Holds if the value is equal to `value`.
    pub fn is(self, value: impl AsRef<[u8]>) -> Compare {
        self.compare(CompareResult::Equal, value)
    }

    /// Holds if the key exists and its value differs from `value`.
    pub fn is_not(self, value: impl AsRef<[u8]>) -> Compare {
        self.compare(CompareResult::NotEqual, value)
    }

    /// Holds if the value sorts after `value`, byte by byte.
    pub fn above(self, value: impl AsRef<[u8]>) -> Compare {
        self.compare(CompareResult::Greater, value)
    }

    /// Holds if the value sorts before `value`, byte by byte.
    pub fn below(self, value: impl AsRef<[u8]>) -> Compare {
        self.compare(CompareResult::Less, value)
    }

    fn compare(self, result: CompareResult, value: impl AsRef<[u8]>) -> Compare {
        Compare { key: self.key, range_end: self.range_end, result, operand: Operand::Value(bytes(value)) }
    }
}

/// Holds if the key exists.
pub fn exists(key: impl AsRef<[u8]>) -> Compare {
    version(key).above(0)
}

/// Holds if the key does not exist.
pub fn missing(key: impl AsRef<[u8]>) -> Compare {
    version(key).is(0)
}

pub(super) fn bytes(of: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(of.as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_says_what_the_long_form_says() {
        let inner = when(missing("b")).then(put("b", "1"));
        let txn = when(value("a").is("x"))
            .and(version("a").above(3))
            .and(created("p/").of_prefix().below(9))
            .then(put("a", "y"))
            .then(delete("b"))
            .otherwise(get("a"))
            .otherwise(inner)
            .build();
        let compare = |key: &'static str, end: &'static str, result, operand| Compare {
            key: key.into(),
            range_end: end.into(),
            result,
            operand,
        };
        let nested = Txn {
            compares: vec![compare("b", "", CompareResult::Equal, Operand::Version(0))],
            success: vec![TxnOp::Put(Put { key: "b".into(), value: "1".into(), ..Put::default() })],
            failure: Vec::new(),
        };
        let expected = Txn {
            compares: vec![
                compare("a", "", CompareResult::Equal, Operand::Value("x".into())),
                compare("a", "", CompareResult::Greater, Operand::Version(3)),
                compare("p/", "p0", CompareResult::Less, Operand::Create(9)),
            ],
            success: vec![
                TxnOp::Put(Put { key: "a".into(), value: "y".into(), ..Put::default() }),
                TxnOp::DeleteRange(DeleteRange { key: "b".into(), ..DeleteRange::default() }),
            ],
            failure: vec![TxnOp::Range(Range { key: "a".into(), ..Range::default() }), TxnOp::Txn(nested)],
        };
        assert_eq!(txn, expected);
        assert_eq!(modified("k").is_not(2).result, CompareResult::NotEqual);
        assert_eq!(lease("k").is(2).operand, Operand::Lease(2));
        assert_eq!(exists("k"), version("k").above(0));
        assert_eq!(value("k").of_prefix().range_end, "l");
        assert!(always().build().compares.is_empty());
    }
}
