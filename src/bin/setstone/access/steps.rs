//! Decides which calls give a cluster the rights of a file, and in which order. Pure.
//!
//! etcd cannot narrow a permission if the role has another with the same first key. The command then fails, and names
//! it.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use setstone::client::Access;

use super::file::{Declared, at, fits_a_role, overlap};
use super::rights::{Keys, Limit, ROOT, Rights, access_name, union};
use crate::printing::output::counted;
use crate::printing::text::{self, Encoding};

/// The user who runs the command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    Named(String),
    /// A certificate or a token names it, so it may be any holder of the role `root`.
    Unnamed,
    /// Authentication is off.
    Anonymous,
}

/// One call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    AddRole(String),
    /// Sets the access of a role to keys, in place of the one that it has.
    Permit(String, Keys, Access),
    Forbid(String, Keys),
    DeleteRole(String),
    AddUser(String),
    ChangePassword(String),
    GrantRole {
        user: String,
        role: String,
    },
    RevokeRole {
        user: String,
        role: String,
    },
    DeleteUser(String),
    SetLimit(Bytes, Limit),
    RemoveLimit(Bytes),
}

impl Step {
    /// Returns whether only `--prune` takes this step.
    pub(super) fn prunes(&self) -> bool {
        matches!(self, Self::DeleteRole(_) | Self::DeleteUser(_) | Self::RemoveLimit(_))
    }

    pub(super) fn ends_signed_tokens(&self) -> bool {
        !matches!(self, Self::SetLimit(..) | Self::RemoveLimit(_))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |name: &String| text::name(name);
        match self {
            Self::AddRole(role) => write!(f, "role {}: add", name(role)),
            Self::Permit(role, keys, access) => {
                write!(f, "role {}: {} on {keys}", name(role), access_name(*access))
            }
            Self::Forbid(role, keys) => write!(f, "role {}: revoke {keys}", name(role)),
            Self::DeleteRole(role) => write!(f, "role {}: delete", name(role)),
            Self::AddUser(user) => write!(f, "user {}: add", name(user)),
            Self::ChangePassword(user) => write!(f, "user {}: change the password", name(user)),
            Self::GrantRole { user, role } => write!(f, "user {}: grant the role {}", name(user), name(role)),
            Self::RevokeRole { user, role } => {
                write!(f, "user {}: revoke the role {}", name(user), name(role))
            }
            Self::DeleteUser(user) => write!(f, "user {}: delete", name(user)),
            Self::SetLimit(prefix, limit) => {
                let set =
                    [(limit.keys, "key"), (limit.bytes, "byte")].into_iter().filter(|(most, _)| *most > 0);
                let set: Vec<_> =
                    set.map(|(most, unit)| counted(most.try_into().unwrap_or(i64::MAX), unit)).collect();
                write!(f, "limit {}: set to {}", Encoding::Text.show(prefix), set.join(" and "))?;
                if limit.name.is_empty() { Ok(()) } else { write!(f, ", with the name {}", limit.name) }
            }
            Self::RemoveLimit(prefix) => write!(f, "limit {}: remove", Encoding::Text.show(prefix)),
        }
    }
}

/// All that the steps depend on.
pub(super) struct Facts<'a> {
    pub declared: &'a Declared,
    pub present: &'a Rights,
    /// The users whose login with the password of the file has failed as wrong.
    pub wrong_passwords: &'a BTreeSet<String>,
    pub caller: &'a Caller,
    pub prune: bool,
}

impl Facts<'_> {
    /// Returns the calls, or the reason why the file does not fit the cluster.
    ///
    /// Rights are added before others are taken, so one that both the cluster and the file give is never missing.
    pub(super) fn steps(&self) -> Result<Vec<Step>, String> {
        let pruned = if self.prune { self.unlisted() } else { Vec::new() };
        self.check_users(&pruned)?;
        self.check_limits(&pruned)?;
        self.check_roles()?;
        let (deleted_roles, mut steps): (Vec<_>, Vec<_>) =
            pruned.into_iter().partition(|step| matches!(step, Step::DeleteRole(_)));
        let (own_password, passwords): (Vec<_>, Vec<_>) =
            self.wrong_passwords.iter().cloned().partition(|user| self.is_caller(user));
        let (early, late) = self.revocations();
        // Users lose access before a role gains a permission, unless they would then miss a right that they keep.
        steps.extend(passwords.into_iter().map(Step::ChangePassword));
        steps.extend(early);
        self.widen_roles(&mut steps);
        self.widen_users(&mut steps);
        steps.extend(late);
        self.narrow_roles(&mut steps);
        steps.extend(deleted_roles);
        for (prefix, limit) in &self.declared.rights.limits {
            if self.present.limits.get(prefix) != Some(limit) {
                steps.push(Step::SetLimit(prefix.clone(), limit.clone()));
            }
        }
        // This ends the caller's login.
        steps.extend(own_password.into_iter().map(Step::ChangePassword));
        Ok(steps)
    }

    /// Returns the steps that `--prune` adds.
    pub(super) fn unlisted(&self) -> Vec<Step> {
        let wanted = &self.declared.rights;
        let mut steps = Vec::new();
        let mut spared_roles = BTreeSet::from([ROOT]);
        for (user, roles) in self.present.users.iter().filter(|(user, _)| !wanted.users.contains_key(*user)) {
            if user == ROOT || roles.contains(ROOT) || self.is_caller(user) {
                spared_roles.extend(roles.iter().map(String::as_str));
            } else if !wanted.users.is_empty() {
                steps.push(Step::DeleteUser(user.clone()));
            }
        }
        if !wanted.roles.is_empty() {
            let is_unlisted =
                |role: &&String| !wanted.roles.contains_key(*role) && !spared_roles.contains(role.as_str());
            steps.extend(self.present.roles.keys().filter(is_unlisted).cloned().map(Step::DeleteRole));
        }
        if !wanted.limits.is_empty() {
            let unlisted = self.present.limits.keys().filter(|prefix| !wanted.limits.contains_key(*prefix));
            steps.extend(unlisted.cloned().map(Step::RemoveLimit));
        }
        steps
    }

    fn is_caller(&self, user: &str) -> bool {
        matches!(self.caller, Caller::Named(name) if name == user)
    }

    fn check_users(&self, pruned: &[Step]) -> Result<(), String> {
        let wanted = &self.declared.rights;
        for (user, roles) in &wanted.users {
            let refusal = |reason| Err(at(self.declared.user_lines.get(user).copied().unwrap_or(0), reason));
            for role in roles.iter().filter(|role| *role != ROOT && !wanted.roles.contains_key(*role)) {
                let shown = text::name(role);
                if !self.present.roles.contains_key(role) {
                    return refusal(format!("the role {shown} is neither in the file nor in the cluster"));
                }
                if pruned.contains(&Step::DeleteRole(role.clone())) {
                    return refusal(format!("--prune would delete the role {shown}; list it under `roles`"));
                }
            }
            let Some(held) = self.present.users.get(user) else { continue };
            let Some(lost) = held.difference(roles).next() else { continue };
            let loss = format!("this takes the role {} from {}", text::name(lost), text::name(user));
            if self.is_caller(user) {
                return refusal(format!("{loss}, who runs the command; run it as another user"));
            }
            if *self.caller == Caller::Unnamed && held.contains(ROOT) {
                return refusal(format!("{loss}, who may be running the command; log in with --user"));
            }
        }
        Ok(())
    }

    /// Refuses a role that could not have its old and its new permissions at once.
    fn check_roles(&self) -> Result<(), String> {
        for (role, wanted) in &self.declared.rights.roles {
            let held = self.present.roles.get(role).into_iter().flat_map(|held| held.keys());
            let both: BTreeSet<&Keys> = held.chain(wanted.keys()).collect();
            if self.gains(role).next().is_some() && !fits_a_role(both.iter().copied()) {
                return Err(format!(
                    "the role {} has no room for its new permissions beside its old ones; put them into a new role",
                    text::name(role)
                ));
            }
        }
        Ok(())
    }

    fn check_limits(&self, pruned: &[Step]) -> Result<(), String> {
        let lines = &self.declared.limit_lines;
        for other in self.present.limits.keys().filter(|prefix| !lines.contains_key(*prefix)) {
            if let Some((_, line)) = lines.iter().find(|(prefix, _)| overlap(prefix, other))
                && !pruned.contains(&Step::RemoveLimit(other.clone()))
            {
                let other = Encoding::Text.show(other);
                return Err(at(
                    *line,
                    format!("this overlaps the cluster's limit of {other}; remove that, or use --prune"),
                ));
            }
        }
        Ok(())
    }

    /// Returns the roles that users lose: first of those who gain nothing, and then of the others.
    fn revocations(&self) -> (Vec<Step>, Vec<Step>) {
        let mut early = Vec::new();
        let mut late = Vec::new();
        for (user, roles) in &self.declared.rights.users {
            let Some(held) = self.present.users.get(user) else { continue };
            let gains = roles.iter().any(|role| !held.contains(role) || self.gains(role).next().is_some());
            let lost = held
                .difference(roles)
                .map(|role| Step::RevokeRole { user: user.clone(), role: role.clone() });
            if gains { late.extend(lost) } else { early.extend(lost) }
        }
        (early, late)
    }

    fn access(&self, role: &str, keys: &Keys) -> Option<Access> {
        self.present.roles.get(role)?.get(keys).copied()
    }

    /// Returns the steps that add the file's permissions to those that a role has.
    fn gains(&self, role: &str) -> impl Iterator<Item = Step> {
        self.declared.rights.roles.get(role).into_iter().flatten().filter_map(move |(keys, wanted)| {
            let held = self.access(role, keys);
            let both = union(held.unwrap_or(*wanted), *wanted);
            (held != Some(both)).then(|| Step::Permit(role.into(), keys.clone(), both))
        })
    }

    fn widen_roles(&self, steps: &mut Vec<Step>) {
        for role in self.declared.rights.roles.keys() {
            if !self.present.roles.contains_key(role) {
                steps.push(Step::AddRole(role.clone()));
            }
            steps.extend(self.gains(role));
        }
    }

    fn widen_users(&self, steps: &mut Vec<Step>) {
        for (user, roles) in &self.declared.rights.users {
            let held = self.present.users.get(user);
            if held.is_none() {
                steps.push(Step::AddUser(user.clone()));
            }
            let gained = roles.iter().filter(|role| !held.is_some_and(|held| held.contains(*role)));
            steps.extend(gained.map(|role| Step::GrantRole { user: user.clone(), role: role.clone() }));
        }
    }

    fn narrow_roles(&self, steps: &mut Vec<Step>) {
        for (role, permissions) in &self.declared.rights.roles {
            for (keys, held) in self.present.roles.get(role).into_iter().flatten() {
                match permissions.get(keys) {
                    None => steps.push(Step::Forbid(role.clone(), keys.clone())),
                    Some(wanted) if union(*held, *wanted) != *wanted => {
                        steps.push(Step::Permit(role.clone(), keys.clone(), *wanted));
                    }
                    Some(_) => {}
                }
            }
        }
    }
}
