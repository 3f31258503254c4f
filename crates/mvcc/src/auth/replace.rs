//! Replaces all users and roles by those of a followed store.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::super::refusal::Refusal;
use super::values::is_valid;
use super::{Auth, AuthEvent, Permission, ROOT, TouchedAuth, User};
use crate::limits;

/// The users and roles of a store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Accounts {
    pub enabled: bool,
    pub revision: u64,
    pub users: BTreeMap<String, User>,
    pub roles: BTreeMap<String, Vec<Permission>>,
}

impl Accounts {
    /// Checks that commands could have led to these users and roles.
    pub(in super::super) fn check(&self) -> Result<(), Refusal> {
        let is_name = |name: &String| (1..=limits::AUTH_NAME_BYTES).contains(&name.len());
        let is_user = |user: &User| {
            user.password.as_ref().is_none_or(|hash| hash.len() <= limits::AUTH_NAME_BYTES)
                && user.roles.len() <= limits::ROLES_OF_USER
                && user.roles.iter().all(|role| role == ROOT || self.roles.contains_key(role))
        };
        let is_role = |all: &Vec<Permission>| {
            all.iter().map(|one| one.key.len() + one.range_end.len()).sum::<usize>() <= limits::ROLE_BYTES
                && all.iter().all(is_valid)
                && all.is_sorted_by_key(|one| &one.key)
        };
        let is_sound = self.users.len() <= limits::USERS
            && self.roles.len() <= limits::ROLES
            && i64::try_from(self.revision).is_ok()
            && self.users.keys().chain(self.roles.keys()).all(is_name)
            && self.users.values().all(is_user)
            && self.roles.values().all(is_role)
            && (!self.enabled || self.users.get(ROOT).is_some_and(User::is_root));
        if is_sound { Ok(()) } else { Err(Refusal::RestoreDamaged) }
    }

    /// Returns a copy that does not keep a log entry in memory.
    fn detached(&self) -> Self {
        let mut copy = self.clone();
        let keys = copy.roles.values_mut().flatten().flat_map(|one| [&mut one.key, &mut one.range_end]);
        for bytes in keys.chain(copy.users.values_mut().filter_map(|user| user.password.as_mut())) {
            *bytes = Bytes::copy_from_slice(bytes);
        }
        copy
    }
}

impl Auth {
    /// Takes checked accounts, and returns which tokens end. With `keeps_own`, a store with authentication keeps that
    /// and its `root`, if the followed one has none.
    pub(in super::super) fn replace(
        &mut self,
        theirs: &Accounts,
        keeps_own: bool,
        touched: &mut TouchedAuth,
    ) -> Vec<AuthEvent> {
        let Accounts { enabled, revision, mut users, mut roles } = theirs.detached();
        if let Some(root) = self.users.get(ROOT).filter(|_| keeps_own && self.enabled && !enabled) {
            users.insert(ROOT.into(), User { password: root.password.clone(), roles: [ROOT.into()].into() });
            roles.entry(ROOT.into()).or_default();
        }
        let enabled = enabled || keeps_own && self.enabled;
        if (enabled, &users, &roles) == (self.enabled, &self.users, &self.roles) {
            return Vec::new();
        }
        for name in
            self.users.keys().chain(users.keys()).filter(|name| self.users.get(*name) != users.get(*name))
        {
            touched.user(name, self.user(name));
        }
        for name in
            self.roles.keys().chain(roles.keys()).filter(|name| self.roles.get(*name) != roles.get(*name))
        {
            touched.role(name, self.role(name));
        }
        let ended = self
            .users
            .iter()
            .filter(|(name, user)| users.get(*name).is_none_or(|now| now.password != user.password));
        let events = if enabled {
            ended.map(|(name, _)| AuthEvent::Forget(name.clone())).collect()
        } else {
            vec![AuthEvent::ForgetAll]
        };
        (self.enabled, self.users, self.roles) = (enabled, users, roles);
        (self.revision, touched.status) = (revision.max(self.revision.saturating_add(1)), true);
        self.update_allowed(|_, _| true);
        events
    }
}
