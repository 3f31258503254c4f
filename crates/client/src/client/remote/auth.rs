//! Manages users, roles and permissions. The calls need the role `root`.

use std::time::Duration;

use http::uri::PathAndQuery;
use prost::Message;
use tonic::Status as GrpcStatus;

use crate::client::connection::credentials::{self, Credentials};
use crate::client::connection::failure::Kind;
use crate::client::connection::{attempt, timed, wire};
use crate::client::{Answer, Call, Connection, Refusal, Remote};
use crate::error::Error;
pub use crate::mvcc::auth::{Access, Permission};
use crate::proto::authpb;
use crate::proto::etcdserverpb as pb;

/// State of authentication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AuthStatus {
    /// Whether the cluster checks users and permissions.
    pub enabled: bool,
    /// Revision of the users, roles and permissions. Each change raises it.
    pub revision: u64,
}

/// An answer with etcd's header.
trait Headed {
    fn header(&self) -> Option<&pb::ResponseHeader>;
}

/// Implements [`Headed`] for the answer of each method.
macro_rules! headed {
    ($($answer:ident)*) => {
        $(impl Headed for pb::$answer {
            fn header(&self) -> Option<&pb::ResponseHeader> {
                self.header.as_ref()
            }
        })*
    };
}

headed! {
    AuthEnableResponse AuthDisableResponse AuthStatusResponse AuthUserAddResponse AuthUserGetResponse AuthUserListResponse
    AuthUserDeleteResponse AuthUserChangePasswordResponse AuthUserGrantRoleResponse AuthUserRevokeRoleResponse AuthRoleAddResponse
    AuthRoleGetResponse AuthRoleListResponse AuthRoleDeleteResponse AuthRoleGrantPermissionResponse AuthRoleRevokePermissionResponse
}

impl Connection {
    /// Runs `call` with a token if there are credentials. If the cluster rejects the token, runs it once more
    /// with a new one.
    pub(crate) async fn with_token<T, F>(
        &self,
        limit: Duration,
        call: impl Fn(Self, Duration) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let deadline = tokio::time::Instant::now() + limit;
        let left = || deadline.saturating_duration_since(tokio::time::Instant::now());
        let mut again = true;
        // A loop rather than two calls, so that the compiler generates the code of `call` once.
        loop {
            let credentials = self.credentials();
            if let Some(credentials) = credentials {
                self.authenticate_if_needed(credentials, left()).await?;
            }
            let used = credentials.and_then(Credentials::token);
            match (call(self.clone(), left()).await, credentials) {
                (Err(error), Some(credentials))
                    if again && credentials::rejects_token(&error) && credentials.discard(used.as_ref()) =>
                {
                    tracing::debug!(%error, user = credentials.user(), "token rejected; authenticating again");
                    again = false;
                }
                // The user of a certificate has no token, but users may still change between the call and its entry.
                (Err(error), None) if again && error.is_remote_refusal(Refusal::AuthRevisionOld) => {
                    again = false;
                }
                (result, _) => return result,
            }
        }
    }

    /// Requests a token if there is none yet.
    pub(crate) async fn authenticate_if_needed(
        &self,
        credentials: &Credentials,
        limit: Duration,
    ) -> Result<(), Error> {
        if credentials.token().is_some() {
            return Ok(());
        }
        let request = pb::AuthenticateRequest {
            name: credentials.user().to_owned(),
            password: credentials.password().to_owned(),
        };
        let path = PathAndQuery::from_static("/etcdserverpb.Auth/Authenticate");
        // Can be repeated: a second attempt only creates a second token.
        match self.unary::<_, pb::AuthenticateResponse>(path, request, Kind::Read, limit).await {
            Ok(response) => credentials.store(&response.token),
            // Authentication is disabled, so no token is needed. etcd's clients do the same.
            Err(error) if error.is_remote_refusal(Refusal::AuthDisabled) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Calls a unary method once.
    async fn unary<Q, A>(
        &self,
        path: PathAndQuery,
        request: Q,
        kind: Kind,
        limit: Duration,
    ) -> Result<A, Error>
    where
        Q: Message + Send + Sync + 'static,
        A: Message + Default + Send + Sync + 'static,
    {
        let mut grpc = tonic::client::Grpc::new(self.channel());
        let call = async move {
            grpc.ready().await.map_err(|error| GrpcStatus::from_error(error.into()))?;
            let codec = tonic_prost::ProstCodec::<Q, A>::default();
            grpc.unary(timed(request, limit), path, codec).await
        };
        attempt(kind, limit, self.endpoint(), call).await
    }
}

impl Remote {
    /// Calls a method of the Auth service at any endpoint.
    fn auth<Q, A, T>(
        &self,
        kind: Kind,
        method: &'static str,
        request: Q,
        value: impl Fn(A) -> T + Clone + Send + Sync + 'static,
    ) -> Call<'_, T>
    where
        Q: Message + Clone + Send + Sync + 'static,
        A: Headed + Message + Default + Send + Sync + 'static,
        T: Send + 'static,
    {
        let path = PathAndQuery::from_static(method);
        Box::pin(self.run(kind, move |on, limit| {
            let (path, request, value) = (path.clone(), request.clone(), value.clone());
            async move {
                let answered: A = on.unary(path, request, kind, limit).await?;
                let Answer { header, value: () } = wire::answer(answered.header(), ());
                Ok(Answer { header, value: value(answered) })
            }
        }))
    }

    /// Enables authentication. From then on every call needs a user with the required permission. A user
    /// `root` with the role `root` must exist.
    pub fn auth_enable(&self) -> Call<'_, ()> {
        let request = pb::AuthEnableRequest {};
        self.auth(Kind::Write, "/etcdserverpb.Auth/AuthEnable", request, |_: pb::AuthEnableResponse| ())
    }

    /// Disables authentication. Users, roles and permissions remain.
    pub fn auth_disable(&self) -> Call<'_, ()> {
        let request = pb::AuthDisableRequest {};
        self.auth(Kind::Write, "/etcdserverpb.Auth/AuthDisable", request, |_: pb::AuthDisableResponse| ())
    }

    /// Returns whether authentication is enabled.
    pub fn auth_status(&self) -> Call<'_, AuthStatus> {
        let value = |answer: pb::AuthStatusResponse| AuthStatus {
            enabled: answer.enabled,
            revision: answer.auth_revision,
        };
        self.auth(Kind::Read, "/etcdserverpb.Auth/AuthStatus", pb::AuthStatusRequest {}, value)
    }

    /// Adds a user. A user without a password can authenticate only with a certificate.
    pub fn user_add(&self, name: &str, password: Option<&str>) -> Call<'_, ()> {
        let options = password.is_none().then_some(authpb::UserAddOptions { no_password: true });
        let request = pb::AuthUserAddRequest {
            name: name.into(),
            password: password.unwrap_or_default().into(),
            options,
            hashed_password: String::new(),
        };
        self.auth(Kind::Write, "/etcdserverpb.Auth/UserAdd", request, |_: pb::AuthUserAddResponse| ())
    }

    /// Deletes a user.
    pub fn user_delete(&self, name: &str) -> Call<'_, ()> {
        let request = pb::AuthUserDeleteRequest { name: name.into() };
        self.auth(Kind::Write, "/etcdserverpb.Auth/UserDelete", request, |_: pb::AuthUserDeleteResponse| ())
    }

    /// Changes the password of a user. The empty password locks the account.
    pub fn user_change_password(&self, name: &str, password: &str) -> Call<'_, ()> {
        let request = pb::AuthUserChangePasswordRequest {
            name: name.into(),
            password: password.into(),
            hashed_password: String::new(),
        };
        let value = |_: pb::AuthUserChangePasswordResponse| ();
        self.auth(Kind::Write, "/etcdserverpb.Auth/UserChangePassword", request, value)
    }

    /// Returns the roles of a user, sorted.
    pub fn user_get(&self, name: &str) -> Call<'_, Vec<String>> {
        let request = pb::AuthUserGetRequest { name: name.into() };
        self.auth(Kind::Read, "/etcdserverpb.Auth/UserGet", request, |answer: pb::AuthUserGetResponse| {
            answer.roles
        })
    }

    /// Returns the names of all users, sorted.
    pub fn user_list(&self) -> Call<'_, Vec<String>> {
        let value = |answer: pb::AuthUserListResponse| answer.users;
        self.auth(Kind::Read, "/etcdserverpb.Auth/UserList", pb::AuthUserListRequest {}, value)
    }

    /// Grants a role to a user.
    pub fn user_grant_role(&self, user: &str, role: &str) -> Call<'_, ()> {
        let request = pb::AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
        let value = |_: pb::AuthUserGrantRoleResponse| ();
        self.auth(Kind::Write, "/etcdserverpb.Auth/UserGrantRole", request, value)
    }

    /// Revokes a role from a user.
    pub fn user_revoke_role(&self, user: &str, role: &str) -> Call<'_, ()> {
        let request = pb::AuthUserRevokeRoleRequest { name: user.into(), role: role.into() };
        let value = |_: pb::AuthUserRevokeRoleResponse| ();
        self.auth(Kind::Write, "/etcdserverpb.Auth/UserRevokeRole", request, value)
    }

    /// Adds a role.
    pub fn role_add(&self, name: &str) -> Call<'_, ()> {
        let request = pb::AuthRoleAddRequest { name: name.into() };
        self.auth(Kind::Write, "/etcdserverpb.Auth/RoleAdd", request, |_: pb::AuthRoleAddResponse| ())
    }

    /// Deletes a role, and revokes it from all users.
    pub fn role_delete(&self, name: &str) -> Call<'_, ()> {
        let request = pb::AuthRoleDeleteRequest { role: name.into() };
        self.auth(Kind::Write, "/etcdserverpb.Auth/RoleDelete", request, |_: pb::AuthRoleDeleteResponse| ())
    }

    /// Returns the permissions of a role, sorted by their first key. The role `root` has one permission for
    /// all keys.
    pub fn role_get(&self, name: &str) -> Call<'_, Vec<Permission>> {
        let request = pb::AuthRoleGetRequest { role: name.into() };
        self.auth(Kind::Read, "/etcdserverpb.Auth/RoleGet", request, |answer: pb::AuthRoleGetResponse| {
            // Skips kinds of permissions that this version does not know, so that they are not mistaken for
            // others.
            let known = |one: authpb::Permission| {
                let access = Access::from_number(u64::try_from(one.perm_type).ok()?)?;
                Some(Permission { access, key: one.key, range_end: one.range_end })
            };
            answer.perm.into_iter().filter_map(known).collect()
        })
    }

    /// Returns the names of all roles, sorted.
    pub fn role_list(&self) -> Call<'_, Vec<String>> {
        let value = |answer: pb::AuthRoleListResponse| answer.roles;
        self.auth(Kind::Read, "/etcdserverpb.Auth/RoleList", pb::AuthRoleListRequest {}, value)
    }

    /// Grants a permission to a role. It replaces an earlier permission on exactly the same range.
    pub fn role_grant_permission(&self, role: &str, permission: Permission) -> Call<'_, ()> {
        let Permission { access, key, range_end } = permission;
        let perm = authpb::Permission { perm_type: i32::from(access as u8), key, range_end };
        let request = pb::AuthRoleGrantPermissionRequest { name: role.into(), perm: Some(perm) };
        let value = |_: pb::AuthRoleGrantPermissionResponse| ();
        self.auth(Kind::Write, "/etcdserverpb.Auth/RoleGrantPermission", request, value)
    }

    /// Revokes the permission of a role on exactly this range.
    pub fn role_revoke_permission(
        &self,
        role: &str,
        key: bytes::Bytes,
        range_end: bytes::Bytes,
    ) -> Call<'_, ()> {
        let request = pb::AuthRoleRevokePermissionRequest { role: role.into(), key, range_end };
        let value = |_: pb::AuthRoleRevokePermissionResponse| ();
        self.auth(Kind::Write, "/etcdserverpb.Auth/RoleRevokePermission", request, value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Options;

    #[tokio::test]
    async fn a_call_without_a_token_is_repeated_once_if_users_have_changed() -> Result<(), Error> {
        let text = "etcdserver: revision of auth store is old".into();
        let old = Error::Remote { code: tonic::Code::InvalidArgument as i32, text, outcome_unknown: false };
        let calls = std::cell::Cell::new(0);
        let call = |_, _| {
            calls.update(|calls| calls + 1);
            std::future::ready(Err::<(), _>(old.clone()))
        };
        for connection in Remote::new("127.0.0.1:1", &Options::default())?.connections() {
            assert_eq!(connection.with_token(Duration::from_secs(1), call).await, Err(old.clone()));
        }
        assert_eq!(calls.get(), 2);
        Ok(())
    }
}
