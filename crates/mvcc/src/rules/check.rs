//! Validation of a request independently of the state, before it is proposed. The client has the checks of the form;
//! this module adds that of the depth.

pub use setstone_types::mvcc::check::*;

use crate::command::{Txn, TxnOp};
use crate::limits;

/// Transactions are nested more deeply than [`limits::TXN_NESTING`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many nested transactions in txn request; the limit is {}", limits::TXN_NESTING)]
pub struct TooDeep;

/// Checks how deeply transactions are nested.
pub fn nesting(txn: &Txn) -> Result<(), TooDeep> {
    if nests_more_than(txn, limits::TXN_NESTING) { Err(TooDeep) } else { Ok(()) }
}

/// Returns whether more than `most` transactions are nested one in another, beside `txn`.
pub fn nests_more_than(txn: &Txn, most: usize) -> bool {
    let mut operations = txn.success.iter().chain(&txn.failure);
    operations.any(|op| matches!(op, TxnOp::Txn(nested) if most == 0 || nests_more_than(nested, most - 1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transactions_are_nested_up_to_the_limit() {
        let around = |inner| Txn { success: vec![TxnOp::Txn(inner)], ..Txn::default() };
        let deepest = (0..128).fold(Txn::default(), |inner, _| around(inner));
        assert_eq!(nesting(&deepest), Ok(()));
        assert_eq!(nesting(&around(deepest)), Err(TooDeep));
    }
}
