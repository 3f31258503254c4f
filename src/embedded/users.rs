//! Users, roles and permissions through the embedded client. The methods are those of [`Remote`](super::Remote).

use bytes::Bytes;

use super::local::Local;
use super::store::{Effect, Embedded};
use crate::client::{Access, Answer, AuthStatus, Call, Permission, Refusal};
use crate::error::Error;
use crate::mvcc::auth::{Auth, AuthCommand, LOCKED, ROOT};
use crate::mvcc::command::Command;

impl Local {
    async fn change_auth(&self, command: AuthCommand) -> Result<Answer<()>, Error> {
        Ok(Answer { header: self.propose(Command::Auth(command)).await?.header, value: () })
    }

    async fn hash_password(&self, password: String) -> Result<Bytes, Error> {
        self.node()?.hash_password(password).await
    }
}

impl Embedded {
    fn change_auth(&self, command: AuthCommand) -> Call<'_, ()> {
        self.call(Effect::Write, |local| async move { local.change_auth(command).await })
    }

    /// Reads users and roles, with everything that was acknowledged before.
    fn read_auth<T: Send + 'static>(
        &self,
        look: impl Fn(&Auth) -> Result<T, Refusal> + Send + 'static,
    ) -> Call<'_, T> {
        self.call(Effect::Read, |local| async move {
            local.barrier().await?;
            let mut seen = None;
            local.store.look(&mut |state| seen = Some(look(state.auth())));
            Ok(local.local_answer(seen.ok_or(Error::NoLeader)??))
        })
    }

    /// Enables authentication for the clients of the client port. A user `root` with the role `root` must exist.
    pub fn auth_enable(&self) -> Call<'_, ()> {
        self.change_auth(AuthCommand::Enable)
    }

    /// Disables authentication. Users, roles and permissions remain.
    pub fn auth_disable(&self) -> Call<'_, ()> {
        self.change_auth(AuthCommand::Disable)
    }

    /// Returns whether authentication is enabled.
    pub fn auth_status(&self) -> Call<'_, AuthStatus> {
        self.read_auth(|auth| Ok(AuthStatus { enabled: auth.is_enabled(), revision: auth.revision() }))
    }

    /// Adds a user. A user without a password can authenticate only with a certificate.
    pub fn user_add(&self, name: &str, password: Option<&str>) -> Call<'_, ()> {
        let (name, password) = (name.to_owned(), password.map(str::to_owned));
        self.call(Effect::Write, |local| async move {
            let password = match password {
                Some(password) => Some(local.hash_password(password).await?),
                None => None,
            };
            local.change_auth(AuthCommand::UserAdd { name, password }).await
        })
    }

    /// Deletes a user.
    pub fn user_delete(&self, name: &str) -> Call<'_, ()> {
        self.change_auth(AuthCommand::UserDelete { name: name.into() })
    }

    /// Changes the password of a user. The empty password locks the account.
    pub fn user_change_password(&self, name: &str, password: &str) -> Call<'_, ()> {
        let (name, password) = (name.to_owned(), password.to_owned());
        self.call(Effect::Write, |local| async move {
            let password = if password.is_empty() { LOCKED } else { local.hash_password(password).await? };
            local.change_auth(AuthCommand::UserChangePassword { name, password }).await
        })
    }

    /// Returns the roles of a user, sorted.
    pub fn user_get(&self, name: &str) -> Call<'_, Vec<String>> {
        let name = name.to_owned();
        self.read_auth(move |auth| {
            Ok(auth.user(&name).ok_or(Refusal::UserNotFound)?.roles.iter().cloned().collect())
        })
    }

    /// Returns the names of all users, sorted.
    pub fn user_list(&self) -> Call<'_, Vec<String>> {
        self.read_auth(|auth| Ok(auth.users().map(str::to_owned).collect()))
    }

    /// Grants a role to a user.
    pub fn user_grant_role(&self, user: &str, role: &str) -> Call<'_, ()> {
        self.change_auth(AuthCommand::UserGrantRole { name: user.into(), role: role.into() })
    }

    /// Revokes a role from a user.
    pub fn user_revoke_role(&self, user: &str, role: &str) -> Call<'_, ()> {
        self.change_auth(AuthCommand::UserRevokeRole { name: user.into(), role: role.into() })
    }

    /// Adds a role.
    pub fn role_add(&self, name: &str) -> Call<'_, ()> {
        self.change_auth(AuthCommand::RoleAdd { name: name.into() })
    }

    /// Deletes a role, and revokes it from all users.
    pub fn role_delete(&self, name: &str) -> Call<'_, ()> {
        self.change_auth(AuthCommand::RoleDelete { name: name.into() })
    }

    /// Returns the permissions of a role, sorted by their first key. The role `root` has one permission for all keys.
    pub fn role_get(&self, name: &str) -> Call<'_, Vec<Permission>> {
        let name = name.to_owned();
        self.read_auth(move |auth| {
            let granted = auth.role(&name).ok_or(Refusal::RoleNotFound)?;
            let all = Permission {
                access: Access::ReadWrite,
                key: Bytes::new(),
                range_end: Bytes::from_static(b"\0"),
            };
            Ok(if name == ROOT { vec![all] } else { granted.to_vec() })
        })
    }

    /// Returns the names of all roles, sorted.
    pub fn role_list(&self) -> Call<'_, Vec<String>> {
        self.read_auth(|auth| Ok(auth.roles().map(str::to_owned).collect()))
    }

    /// Grants a permission to a role. It replaces an earlier permission on exactly the same range.
    pub fn role_grant_permission(&self, role: &str, permission: Permission) -> Call<'_, ()> {
        self.change_auth(AuthCommand::RoleGrantPermission { name: role.into(), permission })
    }

    /// Revokes the permission of a role on exactly this range.
    pub fn role_revoke_permission(&self, role: &str, key: Bytes, range_end: Bytes) -> Call<'_, ()> {
        self.change_auth(AuthCommand::RoleRevokePermission { name: role.into(), key, range_end })
    }
}
