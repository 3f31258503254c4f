//! Keys that expire, written in a transaction.

use std::time::Duration;

use crate::client::Tx;
use crate::client::txn::bytes;

/// Further writes of a transaction. A later write of the same key replaces the value and its expiry.
pub trait TxExt {
    /// Writes a key that the cluster deletes after `ttl`, like [`Kv::put_with_ttl`](crate::client::Kv::put_with_ttl).
    ///
    /// The client grants a lease for the key just before the commit, and revokes it if the transaction fails. A cluster of
    /// Setstone holds a million leases. For more keys than that, share leases with [`TxExt::put_with_lease`].
    fn put_with_ttl(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, ttl: Duration);

    /// Writes a key that the cluster deletes when `lease` ends. The transaction fails if the lease does not exist.
    fn put_with_lease(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, lease: i64);
}

impl TxExt for Tx<'_> {
    fn put_with_ttl(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, ttl: Duration) {
        self.write_with_ttl(bytes(key), bytes(value), ttl);
    }

    fn put_with_lease(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, lease: i64) {
        self.write_with_lease(bytes(key), bytes(value), lease);
    }
}
