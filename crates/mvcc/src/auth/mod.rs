//! Users, roles, permissions on ranges of keys, and their checks. The module is pure: it hashes no passwords
//! and stores no tokens.
//!
//! The rules, the order in which they are evaluated, and the set of idempotent commands are those of etcd's
//! `server/auth/store.go`. A refused command changes nothing. A command that changes something raises the
//! auth revision by one, except for enabling, as in etcd.
//!
//! Invariants:
//! * While authentication is enabled, the user `root` exists and has the role `root`.
//! * The roles of a user are sorted by name, and the permissions of a role by their first keys.
//! * The keys that a user may read and write are computed when users or roles change, not when a request is
//!   checked.
//!
//! Modules:
//! * `values`: users, roles, permissions, and the sender of a request
//! * `command`: commands that change them
//! * `replace`: taking those of a followed store
//! * `ranges`: sets of keys, as merged ranges
//! * `check`: permission checks of one user and one range
//! * `stored`: encoding in the engine

mod check;
mod command;
mod ranges;
mod replace;
mod stored;
#[cfg(test)]
mod tests;
mod values;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

pub use self::command::AuthEvent;
pub(super) use self::command::TouchedAuth;
pub use self::command::{AuthCommand, ROOT_USER_LEVEL};
use self::ranges::KeySet;
pub use self::replace::Accounts;
pub(super) use self::stored::{Item, Pieces, read as read_item};
pub use self::values::LOCKED;
pub use self::values::{Access, By, Permission, Principal, ROOT, User};
use super::refusal::Refusal;

/// Auth revision of a store without any change: etcd's value.
const FIRST_REVISION: u64 = 1;

/// Users, roles and their permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Auth {
    enabled: bool,
    revision: u64,
    users: BTreeMap<String, User>,
    roles: BTreeMap<String, Vec<Permission>>,
    /// Effective permissions of each user, computed from its roles.
    allowed: BTreeMap<String, Allowed>,
}

/// Keys that a user may read and write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Allowed {
    read: KeySet,
    write: KeySet,
}

impl Default for Auth {
    fn default() -> Self {
        Self {
            enabled: false,
            revision: FIRST_REVISION,
            users: BTreeMap::new(),
            roles: BTreeMap::new(),
            allowed: BTreeMap::new(),
        }
    }
}

impl Auth {
    /// Returns whether authentication is enabled, so that requests are checked.
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Returns the auth revision: the number of changes to users, roles and permissions, counted from 1.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the user with this name.
    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name)
    }

    /// Returns the names of all users, sorted.
    pub fn users(&self) -> impl Iterator<Item = &str> {
        self.users.keys().map(String::as_str)
    }

    /// Returns the permissions of a role, ordered by their first keys. The role `root` may do everything,
    /// whatever its list contains.
    pub fn role(&self, name: &str) -> Option<&[Permission]> {
        self.roles.get(name).map(Vec::as_slice)
    }

    /// Returns the names of all roles, sorted.
    pub fn roles(&self) -> impl Iterator<Item = &str> {
        self.roles.keys().map(String::as_str)
    }

    /// Returns the password hash of `user`, and the auth revision at which it is valid. The hash is `None` if
    /// the user does not exist or has no password.
    ///
    /// # Errors
    /// [`Refusal::AuthDisabled`] if authentication is disabled.
    pub fn password_of(&self, user: &str) -> Result<(Option<Bytes>, u64), Refusal> {
        if !self.enabled {
            return Err(Refusal::AuthDisabled);
        }
        let hash = self.users.get(user).and_then(|user| user.password.clone());
        Ok((hash, self.revision))
    }

    /// Recomputes the effective permissions of the users that `of` selects.
    fn update_allowed(&mut self, of: impl Fn(&str, &User) -> bool) {
        for (name, user) in &self.users {
            if of(name, user) {
                let allowed = allowed(user, &self.roles);
                self.allowed.insert(name.clone(), allowed);
            }
        }
        let users = &self.users;
        self.allowed.retain(|name, _| users.contains_key(name));
    }
}

fn allowed(user: &User, roles: &BTreeMap<String, Vec<Permission>>) -> Allowed {
    let permissions = || user.roles.iter().filter_map(|role| roles.get(role)).flatten();
    let of = |may: fn(Access) -> bool| KeySet::of(permissions().filter(|one| may(one.access)));
    Allowed { read: of(values::reads), write: of(values::writes) }
}

/// Roles of a user.
type Roles = BTreeSet<String>;
