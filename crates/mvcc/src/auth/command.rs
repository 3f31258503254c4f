//! Commands that change users, roles and permissions.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::super::records::tally::Tally;
use super::super::refusal::Refusal;
use super::super::reply::Outcome;
use super::values::{is_of, is_valid};
use super::{Auth, Permission, ROOT, Roles, User, stored};
use crate::identity::Level;
use crate::limits;

/// The first level with [`AuthCommand::EnableWithRoot`].
pub const ROOT_USER_LEVEL: Level = Level(6);

/// Change of users, roles or permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthCommand {
    /// Enables the checks of requests.
    Enable,
    /// Adds the user and the role `root`, and enables the checks. Refused if that user exists.
    EnableWithRoot {
        /// Hash of the password.
        password: Bytes,
    },
    /// Disables the checks of requests.
    Disable,
    /// Issues a token to a user whose password was verified.
    Authenticate {
        /// Name of the user.
        name: String,
        /// Random beginning of the token. Empty for a JWT, which is not issued through the log.
        token: String,
        /// Auth revision at which the password was verified.
        revision: u64,
    },
    /// Adds a user.
    UserAdd {
        /// Name of the user.
        name: String,
        /// Hash of the password; `None` for a user without a password.
        password: Option<Bytes>,
    },
    /// Deletes a user.
    UserDelete {
        /// Name of the user.
        name: String,
    },
    /// Changes the password of a user. A user without a password stays without one.
    UserChangePassword {
        /// Name of the user.
        name: String,
        /// Hash of the new password.
        password: Bytes,
    },
    /// Grants a role to a user.
    UserGrantRole {
        /// Name of the user.
        name: String,
        /// Name of the role.
        role: String,
    },
    /// Revokes a role from a user.
    UserRevokeRole {
        /// Name of the user.
        name: String,
        /// Name of the role.
        role: String,
    },
    /// Adds a role.
    RoleAdd {
        /// Name of the role.
        name: String,
    },
    /// Deletes a role, and revokes it from all users.
    RoleDelete {
        /// Name of the role.
        name: String,
    },
    /// Grants a permission to a role. It replaces the role's permission on exactly the same range.
    RoleGrantPermission {
        /// Name of the role.
        name: String,
        /// The permission.
        permission: Permission,
    },
    /// Revokes the permission that a role has on exactly this range.
    RoleRevokePermission {
        /// Name of the role.
        name: String,
        /// First key of the range.
        key: Bytes,
        /// End of the range, as in [`Permission::range_end`].
        range_end: Bytes,
    },
}

/// Event for the holders of tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthEvent {
    /// A token was issued.
    Issued {
        /// The token.
        token: String,
        /// Name of its user.
        user: String,
    },
    /// The tokens of this user are revoked.
    Forget(String),
    /// All tokens are revoked.
    ForgetAll,
}

/// Items that the running entry changes.
#[derive(Debug, Default)]
pub(in super::super) struct TouchedAuth {
    /// Whether the authentication status or the auth revision changed.
    pub(super) status: bool,
    /// Changed users, each with the number of engine items that it took before; 0 if it did not exist.
    pub(super) users: BTreeMap<String, u16>,
    pub(super) roles: BTreeMap<String, u16>,
    /// Tally of the changed users and roles, as they were before.
    pub(super) before: Tally,
}

impl TouchedAuth {
    /// Returns the items after a change of the authentication status alone.
    pub(in super::super) fn of_status() -> Self {
        Self { status: true, ..Self::default() }
    }

    /// Excludes the authentication status.
    pub(in super::super) fn forget_status(&mut self) {
        self.status = false;
    }

    /// Records the present size of a user before it changes. `user` is `None` if it does not exist.
    pub(super) fn user(&mut self, name: &str, user: Option<&User>) {
        self.users.entry(name.to_owned()).or_insert_with(|| {
            self.before += stored::tally_of_user(name, user);
            user.map_or(0, stored::items_of_user)
        });
    }

    /// Records the present size of a role before it changes, like [`TouchedAuth::user`].
    pub(super) fn role(&mut self, name: &str, role: Option<&[Permission]>) {
        self.roles.entry(name.to_owned()).or_insert_with(|| {
            self.before += stored::tally_of_role(name, role);
            role.map_or(0, stored::items_of_role)
        });
    }
}

/// Result of a command.
pub(in super::super) struct Done {
    pub(in super::super) outcome: Outcome,
    pub(in super::super) event: Option<AuthEvent>,
}

impl From<Option<AuthEvent>> for Done {
    fn from(event: Option<AuthEvent>) -> Self {
        Self { outcome: Outcome::Auth, event }
    }
}

impl Auth {
    /// Applies a command of the log entry `index`. The caller has checked the permission.
    pub(in super::super) fn apply(
        &mut self,
        command: &AuthCommand,
        index: u64,
        touched: &mut TouchedAuth,
    ) -> Result<Done, Refusal> {
        let event = match command {
            AuthCommand::Enable => self.enable(touched)?,
            AuthCommand::EnableWithRoot { password } => self.enable_with_root(password, touched)?,
            AuthCommand::Disable => self.disable(touched),
            AuthCommand::Authenticate { name, token, revision } => {
                return self.authenticate(name, token, *revision, index);
            }
            AuthCommand::UserAdd { name, password } => self.user_add(name, password.as_ref(), touched)?,
            AuthCommand::UserDelete { name } => self.user_delete(name, touched)?,
            AuthCommand::UserChangePassword { name, password } => {
                self.user_change(name, password, touched)?
            }
            AuthCommand::UserGrantRole { name, role } => self.user_grant(name, role, touched)?,
            AuthCommand::UserRevokeRole { name, role } => self.user_revoke(name, role, touched)?,
            AuthCommand::RoleAdd { name } => self.role_add(name, touched)?,
            AuthCommand::RoleDelete { name } => self.role_delete(name, touched)?,
            AuthCommand::RoleGrantPermission { name, permission } => {
                self.role_grant(name, permission, touched)?
            }
            AuthCommand::RoleRevokePermission { name, key, range_end } => {
                self.role_revoke(name, key, range_end, touched)?
            }
        };
        Ok(event.into())
    }

    /// Sets the status that a restored content had, and the auth revision.
    ///
    /// # Errors
    /// As for [`AuthCommand::Enable`].
    pub(in super::super) fn restored(&mut self, enabled: bool, revision: u64) -> Result<(), Refusal> {
        if enabled {
            self.enable(&mut TouchedAuth::default())?;
        }
        self.revision = revision;
        Ok(())
    }

    /// Raises the auth revision after a change.
    fn changed(&mut self, touched: &mut TouchedAuth) {
        self.revision = self.revision.saturating_add(1);
        touched.status = true;
    }

    fn enable(&mut self, touched: &mut TouchedAuth) -> Result<Option<AuthEvent>, Refusal> {
        if self.enabled {
            return Ok(None);
        }
        let root = self.users.get(ROOT).ok_or(Refusal::RootUserMissing)?;
        if !root.is_root() {
            return Err(Refusal::RootRoleMissing);
        }
        self.enabled = true;
        touched.status = true;
        Ok(None)
    }

    fn enable_with_root(
        &mut self,
        password: &Bytes,
        touched: &mut TouchedAuth,
    ) -> Result<Option<AuthEvent>, Refusal> {
        // Only this step can be refused, so a refusal changes nothing.
        self.user_add(ROOT, Some(password), touched)?;
        if !self.roles.contains_key(ROOT) && self.roles.len() < limits::ROLES {
            self.role_add(ROOT, touched)?;
        }
        self.user_grant(ROOT, ROOT, touched)?;
        self.enable(touched)
    }

    fn disable(&mut self, touched: &mut TouchedAuth) -> Option<AuthEvent> {
        if !self.enabled {
            return None;
        }
        self.enabled = false;
        self.changed(touched);
        Some(AuthEvent::ForgetAll)
    }

    fn authenticate(&self, name: &str, token: &str, revision: u64, index: u64) -> Result<Done, Refusal> {
        if !self.enabled {
            return Err(Refusal::AuthDisabled);
        }
        if revision != self.revision {
            // The password may have changed since it was verified.
            return Err(Refusal::AuthRevisionOld);
        }
        let user = self.users.get(name).ok_or(Refusal::AuthFailed)?;
        if user.password.is_none() {
            return Err(Refusal::AuthFailed);
        }
        let has_own = !token.is_empty();
        let token = if has_own { format!("{token}.{index}") } else { String::new() };
        let issued = AuthEvent::Issued { token: token.clone(), user: name.to_owned() };
        let outcome = Outcome::Authenticated { token, revision: self.revision };
        Ok(Done { outcome, event: has_own.then_some(issued) })
    }

    fn user_add(
        &mut self,
        name: &str,
        password: Option<&Bytes>,
        touched: &mut TouchedAuth,
    ) -> Result<Option<AuthEvent>, Refusal> {
        if name.is_empty() {
            return Err(Refusal::UserEmpty);
        }
        if self.users.contains_key(name) {
            return Err(Refusal::UserExists);
        }
        let hash = password.map_or(0, Bytes::len);
        let fits = name.len() <= limits::AUTH_NAME_BYTES && hash <= limits::AUTH_NAME_BYTES;
        if self.users.len() >= limits::USERS || !fits {
            return Err(Refusal::TooManyUsers);
        }
        // Copied, because the hash is a slice of its request.
        let password = password.map(|hash| Bytes::copy_from_slice(hash));
        touched.user(name, None);
        self.users.insert(name.to_owned(), User { password, roles: Roles::new() });
        self.user_changed(name, touched);
        Ok(None)
    }

    fn user_changed(&mut self, name: &str, touched: &mut TouchedAuth) {
        self.changed(touched);
        self.update_allowed(|user, _| user == name);
    }

    fn user_delete(&mut self, name: &str, touched: &mut TouchedAuth) -> Result<Option<AuthEvent>, Refusal> {
        if self.enabled && name == ROOT {
            return Err(Refusal::InvalidAuthManagement);
        }
        let user = self.users.remove(name).ok_or(Refusal::UserNotFound)?;
        touched.user(name, Some(&user));
        self.user_changed(name, touched);
        Ok(Some(AuthEvent::Forget(name.to_owned())))
    }

    fn user_change(
        &mut self,
        name: &str,
        password: &Bytes,
        touched: &mut TouchedAuth,
    ) -> Result<Option<AuthEvent>, Refusal> {
        let user = self.users.get_mut(name).ok_or(Refusal::UserNotFound)?;
        if password.len() > limits::AUTH_NAME_BYTES {
            return Err(Refusal::TooManyUsers);
        }
        touched.user(name, Some(user));
        if let Some(known) = &mut user.password {
            *known = Bytes::copy_from_slice(password);
        }
        self.changed(touched);
        Ok(Some(AuthEvent::Forget(name.to_owned())))
    }

    fn user_grant(
        &mut self,
        name: &str,
        role: &str,
        touched: &mut TouchedAuth,
    ) -> Result<Option<AuthEvent>, Refusal> {
        let user = self.users.get_mut(name).ok_or(Refusal::UserNotFound)?;
        if role != ROOT && !self.roles.contains_key(role) {
            return Err(Refusal::RoleNotFound);
        }
        if user.roles.contains(role) {
            return Ok(None);
        }
        let bytes = user.roles.iter().map(String::len).sum::<usize>() + role.len();
        if user.roles.len() >= limits::ROLES_OF_USER || bytes > limits::ROLE_BYTES {
            return Err(Refusal::TooManyUsers);
        }
        touched.user(name, Some(user));
        user.roles.insert(role.to_owned());
        self.user_changed(name, touched);
        Ok(None)
    }

    fn user_revoke(
        &mut self,
        name: &str,
        role: &str,
        touched: &mut TouchedAuth,
    ) -> Result<Option<AuthEvent>, Refusal> {
        if self.enabled && name == ROOT && role == ROOT {
            return Err(Refusal::InvalidAuthManagement);
        }
        let user = self.users.get_mut(name).ok_or(Refusal::UserNotFound)?;
        if !user.roles.contains(role) {
            return Err(Refusal::RoleNotGranted);
        }
        touched.user(name, Some(user));
        user.roles.remove(role);
        self.user_changed(name, touched);
        Ok(None)
    }

    fn role_add(&mut self, name: &str, touched: &mut TouchedAuth) -> Result<Option<AuthEvent>, Refusal> {
        if name.is_empty() {
            return Err(Refusal::RoleEmpty);
        }
        if self.roles.contains_key(name) {
            return Err(Refusal::RoleExists);
        }
        if self.roles.len() >= limits::ROLES || name.len() > limits::AUTH_NAME_BYTES {
            return Err(Refusal::TooManyUsers);
        }
        self.roles.insert(name.to_owned(), Vec::new());
        self.changed(touched);
        touched.role(name, None);
        Ok(None)
    }

    fn role_delete(&mut self, name: &str, touched: &mut TouchedAuth) -> Result<Option<AuthEvent>, Refusal> {
        if self.enabled && name == ROOT {
            return Err(Refusal::InvalidAuthManagement);
        }
        let role = self.roles.remove(name).ok_or(Refusal::RoleNotFound)?;
        touched.role(name, Some(&role));
        let mut had = BTreeSet::new();
        for (user, known) in &mut self.users {
            if known.roles.contains(name) {
                touched.user(user, Some(known));
                known.roles.remove(name);
                had.insert(user.clone());
            }
        }
        self.changed(touched);
        self.update_allowed(|user, _| had.contains(user));
        Ok(None)
    }

    fn role_grant(
        &mut self,
        name: &str,
        permission: &Permission,
        touched: &mut TouchedAuth,
    ) -> Result<Option<AuthEvent>, Refusal> {
        if !is_valid(permission) {
            return Err(Refusal::InvalidAuthManagement);
        }
        let permissions = self.roles.get_mut(name).ok_or(Refusal::RoleNotFound)?;
        let Permission { access, key, range_end } = permission;
        if let Some(place) = permissions.iter().position(|known| is_of(known, key, range_end)) {
            touched.role(name, Some(permissions));
            if let Some(known) = permissions.get_mut(place) {
                known.access = *access;
            }
        } else {
            let bytes = |one: &Permission| one.key.len() + one.range_end.len();
            let all = permissions.iter().map(bytes).sum::<usize>() + bytes(permission);
            if permissions.len() >= limits::PERMISSIONS_OF_ROLE || all > limits::ROLE_BYTES {
                return Err(Refusal::TooManyUsers);
            }
            touched.role(name, Some(permissions));
            let place = permissions.partition_point(|known| known.key <= *key);
            let (key, range_end) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(range_end));
            permissions.insert(place, Permission { access: *access, key, range_end });
        }
        self.role_changed(name, touched);
        Ok(None)
    }

    fn role_revoke(
        &mut self,
        name: &str,
        key: &[u8],
        range_end: &[u8],
        touched: &mut TouchedAuth,
    ) -> Result<Option<AuthEvent>, Refusal> {
        let permissions = self.roles.get_mut(name).ok_or(Refusal::RoleNotFound)?;
        if !permissions.iter().any(|known| is_of(known, key, range_end)) {
            return Err(Refusal::PermissionNotGranted);
        }
        touched.role(name, Some(permissions));
        permissions.retain(|known| !is_of(known, key, range_end));
        self.role_changed(name, touched);
        Ok(None)
    }

    /// Raises the auth revision, and updates the permissions of all users that have the role.
    fn role_changed(&mut self, name: &str, touched: &mut TouchedAuth) {
        self.changed(touched);
        self.update_allowed(|_, user| user.roles.contains(name));
    }
}
