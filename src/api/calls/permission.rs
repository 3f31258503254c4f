//! Authentication and permissions: who calls, and whether the caller may. Every method asks before it
//! answers.
//!
//! A member that has not caught up since its start does not know the users (`Authentication::Unknown`). It
//! admits no call: the call waits until the member has caught up, or fails.
//!
//! `permission_rules` has the tables of what each method needs. Permissions for keys are checked by the method with
//! `check`, once it has the request. Every call gets its user from a `Claim`, which alone judges tokens.
//!
//! Users may change between a check and what it permits, so the check is tied to the state that the call uses:
//!
//! | Call | Checked |
//! |---|---|
//! | a command with its user | again when it is applied ([`crate::mvcc::auth`]) |
//! | a change of users or of the cluster | after a read index: `check_change` |
//! | a restore | at its start, and after a read index before its last step |
//! | a read of keys | before the read, and after it if users have changed: `Permit::confirm` |
//! | a read of users or roles | under the same lock: `read` |
//! | any other read, and each part of a stream | before the read and after it |
//!
//! A change of users ends every signed token. Simple tokens and certificates outlast it, so a call that the change
//! overtakes is checked against the new users, and a write is proposed again: `repeat_if_overtaken`.
//!
//! Checks use the state that this member has applied. Another member may have confirmed more already: a
//! permission, or that authentication is disabled. So before a member refuses a caller, it catches up and
//! checks once more. etcd refuses at once, and its clients must try again.
//!
//! Commands that members issue themselves carry a special identity, which no token can claim.

use std::borrow::Cow;
use std::sync::Arc;

use futures::FutureExt as _;
use http::{Extensions, HeaderMap};
use tokio::time::Instant;

use super::account::Account;
pub(in crate::api) use super::permission_rules::{Rule, only_shows, rule, rule_of_stream};
use crate::api::context::Context;
use crate::api::wire::texts;
use crate::error::{Error, Reason};
use crate::limits;
use crate::mvcc::State;
use crate::mvcc::auth::{By, Principal};
use crate::mvcc::command::Refusal;
use crate::raft::access::{AccessState, Authentication};
use crate::transport::Failure;

/// Common name of the client's certificate, if certificates name users. The server of a TLS connection adds
/// it to the extensions of each request.
#[derive(Clone, Debug)]
pub struct CommonName(pub String);

/// Credentials of a caller, from the headers of its call. Created for each call, and kept for as long as a
/// stream lasts.
#[derive(Clone, Debug)]
pub(in crate::api) struct Caller {
    token: Option<String>,
    common_name: Option<String>,
    /// Whether the call comes from one of gRPC's own libraries.
    pub(in crate::api) is_library: bool,
    pub(in crate::api) account: Arc<Account>,
}

impl Caller {
    /// Reads the credentials of a call, whether or not authentication is enabled.
    pub(in crate::api) fn of<B>(request: &http::Request<B>, account: Arc<Account>) -> Self {
        let (token, common_name) = Self::credentials(request.headers(), request.extensions());
        Self { token, common_name, is_library: super::cut_off::is_from_grpc_library(request), account }
    }

    fn credentials(headers: &HeaderMap, extensions: &Extensions) -> (Option<String>, Option<String>) {
        let token = headers.get("token").or_else(|| headers.get("authorization"));
        let token = token.map(|value| match String::from_utf8_lossy(value.as_bytes()) {
            Cow::Borrowed(text) => text.strip_prefix("Bearer ").unwrap_or(text).to_owned(),
            // Not a token that this cluster made.
            Cow::Owned(text) => text,
        });
        // The certificate of a gateway does not name the user who calls through it.
        let is_gateway = headers.contains_key("grpcgateway-accept");
        let common_name = extensions.get::<CommonName>().filter(|_| !is_gateway);
        (token, common_name.map(|CommonName(name)| name.clone()))
    }

    /// Returns the authenticated user, or [`Principal::ANONYMOUS`] if authentication is disabled or the call has
    /// no credentials.
    ///
    /// # Errors
    /// If the token is invalid or outdated, or this member does not know the users yet.
    pub(in crate::api) async fn identity(&self, api: &Context) -> Result<Principal, Failure> {
        self.claim(api).await?.accept()
    }

    /// Notes the user of a call before its check, if that takes no wait.
    pub(in crate::api) fn identify(&self, api: &Context) {
        if self.account.user().is_none() {
            drop(self.claim(api).now_or_never());
        }
    }

    /// Returns whether the credentials stay valid when other users change.
    pub(in crate::api) fn outlasts_changes(&self, api: &Context) -> bool {
        if self.token.is_some() { api.auth.signed.is_none() } else { self.common_name.is_some() }
    }

    /// Checks the user `by` of this caller as [`check_here`] does. If users have changed since `by` was determined, and
    /// the credentials outlast that, it checks against the present users, and returns `by` with their auth revision.
    pub(in crate::api) fn check_now(
        &self,
        api: &Context,
        by: Principal,
        may: impl Fn(&State, By<'_>) -> Result<(), Refusal>,
    ) -> Result<Principal, Failure> {
        match check_here(api, &by, &may) {
            Err(failure) if is_overtaken(&failure) => self.check_again(api, by, may),
            checked => checked.map(|()| by),
        }
    }

    /// Checks the user `by` of this caller after a change of users.
    fn check_again(
        &self,
        api: &Context,
        by: Principal,
        may: impl Fn(&State, By<'_>) -> Result<(), Refusal>,
    ) -> Result<Principal, Failure> {
        if !self.outlasts_changes(api) {
            return Err(texts::AUTH_OLD_REVISION.into());
        }
        let present = |state: &State| state.auth().revision();
        let revision =
            read_here(api, &by, |state, by| may(state, By { revision: present(state), ..by }), present)?;
        // A new password ends the token under the lock of the state. So a token that exists now was valid in the check.
        match &self.token {
            Some(token) if api.store.access().and_then(|access| access.user_of(token)).is_none() => {
                Err(texts::INVALID_AUTH_TOKEN.into())
            }
            Some(_) | None => Ok(Principal { revision, ..by }),
        }
    }

    async fn claim(&self, api: &Context) -> Result<Claim, Failure> {
        let access = match api.store.authentication() {
            Authentication::Unknown => return Err(users_unknown()),
            Authentication::Disabled => {
                api.hub.budget().expect_tenants(false);
                self.account.note_user(None);
                return Ok(Claim::ANONYMOUS);
            }
            Authentication::Enabled(access) => access,
        };
        api.hub.budget().expect_tenants(access.has_tenants());
        // Read before the token is checked: if users change in between, the result counts as outdated.
        let revision = access.revision();
        let identity = match (&self.token, &self.common_name) {
            (Some(token), _) => match &api.auth.signed {
                Some(signed) => signed.verify(api.store.origin().cluster, token),
                None => Some(Principal { user: user_of_simple_token(api, access, token).await?, revision }),
            }
            .filter(|identity| !identity.user.is_empty())
            .ok_or(texts::INVALID_AUTH_TOKEN)?,
            (None, Some(name)) if !name.is_empty() => Principal { user: name.clone(), revision },
            (None, _) => return Ok(Claim::ANONYMOUS),
        };
        self.account.note_user(Some(&identity.user));
        Ok(Claim { is_outdated: identity.revision < revision, identity })
    }
}

/// The user that authentic credentials name.
struct Claim {
    identity: Principal,
    /// Whether the token was signed before the last change of users. Its password or its user may be gone.
    is_outdated: bool,
}

impl Claim {
    const ANONYMOUS: Self = Self { identity: Principal::ANONYMOUS, is_outdated: false };

    /// Returns the user, unless the token is outdated. etcd refuses such a token only for keys. The error is that of
    /// an expired token, after which every client that can log in again does so.
    fn accept(self) -> Result<Principal, Failure> {
        if self.is_outdated { Err(texts::INVALID_AUTH_TOKEN.into()) } else { Ok(self.identity) }
    }

    /// Accepts the claim if `may` permits the call. `may` comes first, so that what etcd refuses has etcd's error.
    fn accept_if(
        self,
        api: &Context,
        caller: &Caller,
        may: impl Fn(&State, By<'_>) -> Result<(), Refusal>,
    ) -> Result<Principal, Failure> {
        Self { identity: caller.check_now(api, self.identity, may)?, ..self }.accept()
    }
}

/// Returns the failure of a call while this member does not know the users. Clients take etcd's text to mean that
/// nothing was proposed, and try another member.
fn users_unknown() -> Failure {
    texts::NO_LEADER.into()
}

/// Waits until this member knows the users of the cluster, at most for the time of one request.
pub(in crate::api) async fn wait_until_known(api: &Context) -> Result<(), Failure> {
    match api.store.authentication() {
        Authentication::Disabled | Authentication::Enabled(_) => Ok(()),
        Authentication::Unknown => api.store.barrier().await.map_err(not_caught_up),
    }
}

/// Returns the failure of a member that could not catch up to check a caller. Nothing was proposed.
fn not_caught_up(error: Error) -> Failure {
    match error {
        Error::TimedOut => users_unknown(),
        error => texts::failure(&error),
    }
}

/// Returns the user of a simple token. The token names the log entry that made it. This member may not have applied
/// that entry yet, or the token is from another cluster, whose log is longer. A read index tells which.
async fn user_of_simple_token(api: &Context, access: &AccessState, token: &str) -> Result<String, Failure> {
    if let Some(user) = access.user_of(token) {
        return Ok(user);
    }
    let index = token.rsplit_once('.').and_then(|(_, index)| index.parse().ok());
    let index = index.ok_or(texts::INVALID_AUTH_TOKEN)?;
    // Boxed, because it would enlarge the future of every call.
    Box::pin(async move {
        tokio::select! {
            biased;
            () = api.store.applied(index) => Ok(()),
            caught_up = api.paced_barrier.wait(&api.store) => match caught_up {
                // After a refused token, etcd's Go client logs in at another member, and repeats even a write.
                Err(_) if api.has_dismissed_for_disk() => Ok(()),
                caught_up => caught_up.map_err(not_caught_up),
            },
        }
    })
    .await?;
    Ok(access.user_of(token).ok_or(texts::INVALID_AUTH_TOKEN)?)
}

/// Checks that a caller satisfies the rule of its method. For [`Rule::ByMethod`] the method checks.
pub(in crate::api) async fn admit(api: &Context, rule: Rule, caller: &Caller) -> Result<(), Failure> {
    if let Authentication::Unknown = api.store.authentication() {
        return Err(users_unknown());
    }
    match rule {
        Rule::Unchecked | Rule::ByMethod => {}
        Rule::ValidToken => {
            caller.identity(api).await?;
        }
        Rule::User => {
            check(api, caller, |state, by| state.auth().is_somebody(by)).await?;
        }
        Rule::Root => {
            check(api, caller, |state, by| state.auth().may_administer(by)).await?;
        }
    }
    Ok(())
}

/// Checks with `may` whether the caller may make its call, and returns the user. Before it refuses, this
/// member catches up and checks again.
pub(in crate::api) async fn check(
    api: &Context,
    caller: &Caller,
    may: impl Fn(&State, By<'_>) -> Result<(), Refusal>,
) -> Result<Principal, Failure> {
    if let Some(busy) = api.store.busy() {
        busy.await;
    }
    // If authentication is disabled now and enabled later, this caller counts as unauthenticated: a command is
    // refused when it is applied, a read before it is answered.
    if let Ok(identity) = caller.claim(api).await?.accept_if(api, caller, &may) {
        return Ok(identity);
    }
    // A member that cannot catch up must not refuse: in the meantime, the permission may have been granted, or
    // authentication disabled.
    api.store.barrier().await.map_err(|error| texts::failure(&error))?;
    caller.claim(api).await?.accept_if(api, caller, may)
}

/// Returns whether a call was refused, without any effect, because users changed after its check.
fn is_overtaken(failure: &Failure) -> bool {
    failure.reason == Reason::Refused(Refusal::AuthRevisionOld)
}

/// Runs `attempt`, which checks the caller and proposes a command. Repeats it while changes of users overtake the
/// command, for the time of one request.
pub(in crate::api) async fn repeat_if_overtaken<T, F>(
    api: &Context,
    caller: &Caller,
    attempt: impl Fn() -> F,
) -> Result<T, Failure>
where
    F: Future<Output = Result<T, Failure>>,
{
    let deadline = Instant::now() + limits::REQUEST_TIMEOUT;
    let revision = || api.store.access().map(AccessState::revision);
    loop {
        let before = revision();
        match attempt().await {
            Err(failure)
                if is_overtaken(&failure) && caller.outlasts_changes(api) && Instant::now() < deadline => {}
            result => return result,
        }
        // Until this member has applied the change, every further attempt would be refused too.
        if revision() == before {
            api.store.barrier().await.map_err(not_caught_up)?;
        }
    }
}

/// Checks that the caller may administer the cluster, against the cluster's newest users. For changes whose token
/// is not checked when they are applied: a member that lags must not pass them on by the users that it last saw.
pub(in crate::api) async fn check_change(api: &Context, caller: &Caller) -> Result<(), Failure> {
    api.store.barrier().await.map_err(|error| texts::failure(&error))?;
    admit(api, Rule::Root, caller).await
}

/// Checks with `may` whether `identity` may make a call, as far as this member knows.
pub(in crate::api) fn check_here(
    api: &Context,
    identity: &Principal,
    may: impl Fn(&State, By<'_>) -> Result<(), Refusal>,
) -> Result<(), Failure> {
    match api.store.authentication() {
        Authentication::Unknown => Err(users_unknown()),
        Authentication::Disabled => Ok(()),
        Authentication::Enabled(_) => read_here(api, identity, may, |_| ()),
    }
}

/// Returns what `look` sees in a state in which `may` permits the call. The state includes everything that was
/// acknowledged before the call.
pub(in crate::api) async fn read<T>(
    api: &Context,
    caller: &Caller,
    may: impl Fn(&State, By<'_>) -> Result<(), Refusal>,
    look: impl Fn(&State) -> T,
) -> Result<T, Failure> {
    api.store.barrier().await.map_err(|error| texts::failure(&error))?;
    read_here(api, &caller.identity(api).await?, may, look)
}

fn read_here<T>(
    api: &Context,
    identity: &Principal,
    may: impl Fn(&State, By<'_>) -> Result<(), Refusal>,
    look: impl Fn(&State) -> T,
) -> Result<T, Failure> {
    // Refused if the state cannot be read.
    let mut answer = Err(Refusal::PermissionDenied);
    api.store.look(&mut |state| answer = may(state, identity.by()).map(|()| look(state)));
    answer.map_err(texts::refusal)
}

/// Permission for a read that has yet to happen.
#[must_use = "confirm the permit after the read"]
pub(in crate::api) struct Permit {
    by: Principal,
}

impl Permit {
    /// Checks a read as [`check`] does.
    pub(in crate::api) async fn ask(
        api: &Context,
        caller: &Caller,
        may: impl Fn(&State, By<'_>) -> Result<(), Refusal>,
    ) -> Result<Self, Failure> {
        Ok(Self { by: check(api, caller, may).await? })
    }

    /// Checks that what was read may be returned: users are unchanged, or `may` still permits the read.
    pub(in crate::api) fn confirm(
        self,
        api: &Context,
        caller: &Caller,
        may: impl Fn(&State, By<'_>) -> Result<(), Refusal>,
    ) -> Result<(), Failure> {
        match api.store.authentication() {
            Authentication::Unknown => Err(users_unknown()),
            Authentication::Disabled => Ok(()),
            Authentication::Enabled(access) if access.revision() == self.by.revision => Ok(()),
            Authentication::Enabled(_) if self.by == Principal::ANONYMOUS => Err(texts::USER_EMPTY.into()),
            Authentication::Enabled(_) => caller.check_again(api, self.by, may).map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn a_call_says_who_calls_by_a_token_or_by_a_certificate() {
        let of = |headers: &[(&'static str, &'static str)], name: Option<&str>| {
            let mut map = HeaderMap::new();
            for (header, value) in headers {
                map.insert(*header, HeaderValue::from_static(value));
            }
            let mut extensions = Extensions::new();
            if let Some(name) = name {
                extensions.insert(CommonName(name.into()));
            }
            Caller::credentials(&map, &extensions)
        };
        let token = |text: &str| (Some(text.to_owned()), None);
        assert_eq!(of(&[], None), (None, None));
        assert_eq!(of(&[("token", "a.1")], None), token("a.1"));
        assert_eq!(of(&[("token", "Bearer a.1")], None), token("a.1"));
        assert_eq!(of(&[("authorization", "Bearer a.1")], None), token("a.1"));
        assert_eq!(of(&[("authorization", "bearer a.1")], None), token("bearer a.1"));
        // As in etcd, what its own clients send comes first.
        assert_eq!(of(&[("authorization", "b.2"), ("token", "a.1")], None), token("a.1"));
        assert_eq!(of(&[], Some("alice")), (None, Some("alice".into())));
        assert_eq!(of(&[("token", "a.1")], Some("alice")), (Some("a.1".into()), Some("alice".into())));
        // The certificate is the gateway's.
        assert_eq!(of(&[("grpcgateway-accept", "*/*")], Some("gateway")), (None, None));
    }
}
