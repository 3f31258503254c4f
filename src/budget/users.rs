//! The users that have connections. All connections of one share its turns and its memory.
//!
//! Without authentication, the name in a certificate is known only while it is connected.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// Number of accounts of memory that a connection or a user has.
pub(super) const ACCOUNTS: usize = 5;

/// A user, or the name in a certificate.
#[derive(Debug)]
pub(crate) struct User {
    pub(crate) name: String,
    /// Its number in the fair queues.
    pub(super) id: u64,
    /// The memory of all its connections in each account, in bytes.
    pub(super) held: [AtomicUsize; ACCOUNTS],
    all: Arc<Population>,
}

#[derive(Debug, Default)]
struct Population {
    /// Number of users that have connections.
    connected: AtomicUsize,
    /// Whether the cluster has several users beside `root`.
    has_tenants: AtomicBool,
}

impl User {
    /// Whether no other user has a connection, or must be expected.
    pub(super) fn is_alone(&self) -> bool {
        self.all.connected.load(SeqCst) == 1 && !self.expects_tenants()
    }

    /// Whether the cluster has several users beside `root`.
    pub(super) fn expects_tenants(&self) -> bool {
        self.all.has_tenants.load(SeqCst)
    }
}

impl Drop for User {
    fn drop(&mut self) {
        self.all.connected.fetch_sub(1, SeqCst);
    }
}

/// The users by their names.
#[derive(Debug, Default)]
pub(super) struct Users {
    known: Mutex<BTreeMap<String, Weak<User>>>,
    all: Arc<Population>,
}

impl Users {
    pub(super) fn expect_tenants(&self, has_tenants: bool) {
        // Every call comes here, and a store would take the cache line from the other cores.
        if self.all.has_tenants.load(SeqCst) != has_tenants {
            self.all.has_tenants.store(has_tenants, SeqCst);
        }
    }

    /// Returns the user of this name. A new one gets the number that `id` returns.
    pub(super) fn named(&self, name: &str, id: impl FnOnce() -> u64) -> Arc<User> {
        let mut known = self.known.lock();
        if let Some(user) = known.get(name).and_then(Weak::upgrade) {
            return user;
        }
        if known.len() > 2 * self.all.connected.fetch_add(1, SeqCst) + 64 {
            known.retain(|_, user| user.strong_count() > 0);
        }
        let user =
            Arc::new(User { name: name.into(), id: id(), held: Default::default(), all: self.all.clone() });
        known.insert(name.into(), Arc::downgrade(&user));
        user
    }
}
