//! etcd's Auth service.

use bytes::Bytes;
use tokio::time::Instant;
use tonic::Code;

use crate::api::calls::permission::{self, Caller};
use crate::api::context::Context;
use crate::api::credentials::passwords;
use crate::api::wire::{convert, texts};
use crate::limits;
use crate::mvcc::State;
use crate::mvcc::auth::{Access, Auth, AuthCommand, LOCKED, Permission, ROOT};
use crate::mvcc::command::{Command, Outcome, Refusal, Request};
use crate::proto::authpb;
use crate::proto::etcdserverpb as pb;
use crate::raft::partial::Written;
use crate::transport::{Failure, grpc};

/// Maximum number of password checks for one authentication. A check is repeated if the password has changed in
/// the meantime.
const AUTHENTICATE_ATTEMPTS: usize = 5;

/// Reads users and roles after this member has applied everything that was acknowledged before the call.
async fn look<T>(api: &Context, look: impl Fn(&Auth) -> T) -> Result<T, Failure> {
    api.store.barrier().await.map_err(|error| texts::failure(&error))?;
    look_here(api, look)
}

fn look_here<T>(api: &Context, look: impl Fn(&Auth) -> T) -> Result<T, Failure> {
    let mut seen = None;
    api.store.look(&mut |state| seen = Some(look(state.auth())));
    seen.ok_or_else(|| texts::NO_LEADER.into())
}

/// Proposes a command and returns the header of its response.
async fn propose(
    api: &Context,
    caller: &Caller,
    command: AuthCommand,
) -> Result<Option<pb::ResponseHeader>, Failure> {
    let command = Command::Auth(command);
    caller.account.note_command(&command);
    permission::check_change(api, caller).await?;
    let by = caller.identity(api).await?;
    let proposed = api.store.write(Request::of(by, command), None).await;
    let Written { reply, term, .. } = proposed.map_err(|error| texts::failure(&error))?;
    Ok(Some(api.header(reply.revision, term)))
}

/// Enables authentication.
pub(in crate::api) async fn enable(api: &Context, caller: &Caller) -> Result<Bytes, Failure> {
    let header = propose(api, caller, AuthCommand::Enable).await?;
    Ok(grpc::encode(&pb::AuthEnableResponse { header }))
}

/// Disables authentication.
pub(in crate::api) async fn disable(api: &Context, caller: &Caller) -> Result<Bytes, Failure> {
    let header = propose(api, caller, AuthCommand::Disable).await?;
    Ok(grpc::encode(&pb::AuthDisableResponse { header }))
}

/// Reports whether authentication is enabled, and the auth revision.
pub(in crate::api) async fn status(api: &Context) -> Result<Bytes, Failure> {
    let (enabled, auth_revision) = look(api, |auth| (auth.is_enabled(), auth.revision())).await?;
    Ok(grpc::encode(&pb::AuthStatusResponse { header: Some(api.header_now()), enabled, auth_revision }))
}

/// Returns a token if the password is right. An unknown user and a wrong password get the same error after
/// the same time, so that one call does not tell which users exist. etcd tells the caller that a user has
/// no password.
pub(in crate::api) async fn authenticate(
    api: &Context,
    caller: &Caller,
    request: pb::AuthenticateRequest,
) -> Result<Bytes, Failure> {
    let pb::AuthenticateRequest { name, password } = request;
    caller.account.note_text("name", &name);
    let authenticator = &api.auth;
    api.store.barrier().await.map_err(|error| texts::failure(&error))?;
    // The deadline begins with the first proposal, because a password may wait long for its check.
    let (mut verified, mut checks, mut deadline) = (None, 0, None);
    while deadline.is_none_or(|deadline| Instant::now() < deadline) {
        let (hash, revision) = look_here(api, |auth| auth.password_of(&name))?.map_err(texts::refusal)?;
        if hash.is_none() || hash != verified {
            if checks == AUTHENTICATE_ATTEMPTS {
                break;
            }
            // Invented names have one share together.
            let asker = caller.account.claiming(if hash.is_some() { &name } else { "" });
            if !authenticator.passwords.verify(asker, password.clone(), hash.clone()).await? {
                tracing::debug!(user = name, "a user failed to authenticate");
                return Err(texts::AUTH_FAILED.into());
            }
            (verified, checks) = (hash, checks + 1);
            // The check takes long, so users may have changed meanwhile.
            continue;
        }
        deadline.get_or_insert_with(|| Instant::now() + limits::REQUEST_TIMEOUT);
        let token = if authenticator.signed.is_some() { String::new() } else { authenticator.token() };
        let command = AuthCommand::Authenticate { name: name.clone(), token, revision };
        match api.store.write(Request::anonymous(Command::Auth(command)), None).await {
            // A change of users has overtaken the command, so the password may be another one now.
            Err(crate::error::Error::Refused(Refusal::AuthRevisionOld)) => {}
            Err(error) => return Err(texts::failure(&error)),
            Ok(Written { reply, term, .. }) => {
                let Outcome::Authenticated { token, revision } = reply.outcome else {
                    return Err(convert::unexpected());
                };
                caller.account.note_user(Some(&name));
                let token = match &authenticator.signed {
                    Some(signed) => signed.sign(api.store.origin().cluster, &name, revision)?,
                    None => token,
                };
                let header = Some(api.header(reply.revision, term));
                return Ok(grpc::encode(&pb::AuthenticateResponse { header, token }));
            }
        }
    }
    Err(texts::AUTH_OLD_REVISION.into())
}

/// Returns the hash to store: the client's own, or that of the password that it sent.
async fn hash(api: &Context, password: String, hashed: &str) -> Result<Bytes, Failure> {
    if password.is_empty() && !hashed.is_empty() {
        return passwords::decode_hash(hashed);
    }
    api.auth.passwords.hash(password).await
}

/// Adds a user. If the request has a hash and no password, the hash is stored; etcd takes such a request for
/// one with the empty password.
pub(in crate::api) async fn user_add(
    api: &Context,
    caller: &Caller,
    request: pb::AuthUserAddRequest,
) -> Result<Bytes, Failure> {
    let pb::AuthUserAddRequest { name, password, options, hashed_password } = request;
    let has_none = options.is_some_and(|options| options.no_password);
    // Checked before the hash is computed, which is expensive.
    if name.is_empty() {
        return Err(texts::USER_EMPTY.into());
    }
    let password = if has_none { None } else { Some(hash(api, password, &hashed_password).await?) };
    let header = propose(api, caller, AuthCommand::UserAdd { name, password }).await?;
    Ok(grpc::encode(&pb::AuthUserAddResponse { header }))
}

/// Lists the roles of a user.
pub(in crate::api) async fn user_get(
    api: &Context,
    caller: &Caller,
    request: pb::AuthUserGetRequest,
) -> Result<Bytes, Failure> {
    let name = request.name;
    let roles = |state: &State| state.auth().user(&name).map(|user| user.roles.iter().cloned().collect());
    let roles =
        permission::read(api, caller, |state, by| state.auth().may_see_user(by, &name), roles).await?;
    let roles = roles.ok_or(texts::USER_NOT_FOUND)?;
    Ok(grpc::encode(&pb::AuthUserGetResponse { header: Some(api.header_now()), roles }))
}

/// Lists all users.
pub(in crate::api) async fn user_list(api: &Context, caller: &Caller) -> Result<Bytes, Failure> {
    let users = |state: &State| state.auth().users().map(str::to_owned).collect();
    let users = permission::read(api, caller, |state, by| state.auth().may_administer(by), users).await?;
    Ok(grpc::encode(&pb::AuthUserListResponse { header: Some(api.header_now()), users }))
}

/// Removes a user.
pub(in crate::api) async fn user_delete(
    api: &Context,
    caller: &Caller,
    request: pb::AuthUserDeleteRequest,
) -> Result<Bytes, Failure> {
    let header = propose(api, caller, AuthCommand::UserDelete { name: request.name }).await?;
    Ok(grpc::encode(&pb::AuthUserDeleteResponse { header }))
}

/// Changes a user's password, which invalidates its tokens. The empty password locks the account.
pub(in crate::api) async fn user_change_password(
    api: &Context,
    caller: &Caller,
    request: pb::AuthUserChangePasswordRequest,
) -> Result<Bytes, Failure> {
    let pb::AuthUserChangePasswordRequest { name, password, hashed_password } = request;
    let locks = password.is_empty() && hashed_password.is_empty();
    let password = if locks { LOCKED } else { hash(api, password, &hashed_password).await? };
    let header = propose(api, caller, AuthCommand::UserChangePassword { name, password }).await?;
    Ok(grpc::encode(&pb::AuthUserChangePasswordResponse { header }))
}

/// Grants a role to a user.
pub(in crate::api) async fn user_grant_role(
    api: &Context,
    caller: &Caller,
    request: pb::AuthUserGrantRoleRequest,
) -> Result<Bytes, Failure> {
    let command = AuthCommand::UserGrantRole { name: request.user, role: request.role };
    let header = propose(api, caller, command).await?;
    Ok(grpc::encode(&pb::AuthUserGrantRoleResponse { header }))
}

/// Revokes a role from a user.
pub(in crate::api) async fn user_revoke_role(
    api: &Context,
    caller: &Caller,
    request: pb::AuthUserRevokeRoleRequest,
) -> Result<Bytes, Failure> {
    let command = AuthCommand::UserRevokeRole { name: request.name, role: request.role };
    let header = propose(api, caller, command).await?;
    Ok(grpc::encode(&pb::AuthUserRevokeRoleResponse { header }))
}

/// Adds a role.
pub(in crate::api) async fn role_add(
    api: &Context,
    caller: &Caller,
    request: pb::AuthRoleAddRequest,
) -> Result<Bytes, Failure> {
    let header = propose(api, caller, AuthCommand::RoleAdd { name: request.name }).await?;
    Ok(grpc::encode(&pb::AuthRoleAddResponse { header }))
}

/// Lists the permissions of a role.
pub(in crate::api) async fn role_get(
    api: &Context,
    caller: &Caller,
    request: pb::AuthRoleGetRequest,
) -> Result<Bytes, Failure> {
    let role = request.role;
    let granted = |state: &State| state.auth().role(&role).map(<[_]>::to_vec);
    let permissions =
        permission::read(api, caller, |state, by| state.auth().may_see_role(by, &role), granted).await?;
    let permissions = permissions.ok_or(texts::ROLE_NOT_FOUND)?;
    let perm = if role == ROOT {
        // The role `root` may do everything, whatever is granted to it.
        vec![authpb::Permission {
            perm_type: authpb::permission::Type::Readwrite.into(),
            key: Bytes::new(),
            range_end: Bytes::from_static(b"\0"),
        }]
    } else {
        permissions.into_iter().map(to_wire).collect()
    };
    Ok(grpc::encode(&pb::AuthRoleGetResponse { header: Some(api.header_now()), perm }))
}

fn to_wire(permission: Permission) -> authpb::Permission {
    use authpb::permission::Type;
    let Permission { access, key, range_end } = permission;
    let perm_type = match access {
        Access::Read => Type::Read,
        Access::Write => Type::Write,
        Access::ReadWrite => Type::Readwrite,
    };
    authpb::Permission { perm_type: perm_type.into(), key, range_end }
}

/// Lists all roles.
pub(in crate::api) async fn role_list(api: &Context, caller: &Caller) -> Result<Bytes, Failure> {
    let roles = |state: &State| state.auth().roles().map(str::to_owned).collect();
    let roles = permission::read(api, caller, |state, by| state.auth().may_administer(by), roles).await?;
    Ok(grpc::encode(&pb::AuthRoleListResponse { header: Some(api.header_now()), roles }))
}

/// Removes a role.
pub(in crate::api) async fn role_delete(
    api: &Context,
    caller: &Caller,
    request: pb::AuthRoleDeleteRequest,
) -> Result<Bytes, Failure> {
    let header = propose(api, caller, AuthCommand::RoleDelete { name: request.role }).await?;
    Ok(grpc::encode(&pb::AuthRoleDeleteResponse { header }))
}

/// Grants a permission to a role.
pub(in crate::api) async fn role_grant_permission(
    api: &Context,
    caller: &Caller,
    request: pb::AuthRoleGrantPermissionRequest,
) -> Result<Bytes, Failure> {
    let authpb::Permission { perm_type, key, range_end } = request.perm.ok_or(texts::PERMISSION_NOT_GIVEN)?;
    let access = u64::try_from(perm_type).ok().and_then(Access::from_number).ok_or_else(|| {
        Failure::new(Code::InvalidArgument, format!("etcdserver: unknown permission type {perm_type}"))
    })?;
    let permission = Permission { access, key, range_end };
    let command = AuthCommand::RoleGrantPermission { name: request.name, permission };
    let header = propose(api, caller, command).await?;
    Ok(grpc::encode(&pb::AuthRoleGrantPermissionResponse { header }))
}

/// Revokes a role's permission for exactly this range.
pub(in crate::api) async fn role_revoke_permission(
    api: &Context,
    caller: &Caller,
    request: pb::AuthRoleRevokePermissionRequest,
) -> Result<Bytes, Failure> {
    let pb::AuthRoleRevokePermissionRequest { role, key, range_end } = request;
    let header =
        propose(api, caller, AuthCommand::RoleRevokePermission { name: role, key, range_end }).await?;
    Ok(grpc::encode(&pb::AuthRoleRevokePermissionResponse { header }))
}
