//! Credentials of a caller, and the token that the cluster issued for them.
//!
//! The client requests a token when the first call needs one. It requests another one when the cluster
//! rejects the token: the token was unused for too long, the member restarted, or users have changed. A
//! rejected call was not executed, so the client repeats it once, even if it writes.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

use crate::error::{Error, Reason};

/// Metadata key in which etcd's clients send tokens.
const TOKEN: &str = "token";

/// Name and password of a user, or a token that was issued elsewhere. Clones share the token, so several
/// clients with the same credentials authenticate once.
#[derive(Clone)]
pub struct Credentials(Arc<Inner>);

struct Inner {
    user: String,
    password: String,
    /// Whether name and password can get a token.
    has_login: bool,
    token: Mutex<Option<MetadataValue<Ascii>>>,
}

/// Omits the password.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("user", &self.0.user).finish_non_exhaustive()
    }
}

impl Credentials {
    /// Creates the credentials of a user.
    pub fn new(user: impl Into<String>, password: impl Into<String>) -> Self {
        let (user, password) = (user.into(), password.into());
        Self(Arc::new(Inner { user, password, has_login: true, token: Mutex::new(None) }))
    }

    /// Creates credentials from a token, such as a JWT that is signed with the key of the cluster. They end with
    /// the token, because nothing can get another one.
    ///
    /// # Errors
    /// [`Error::Invalid`] if no token contains such characters.
    pub fn from_token(token: &str) -> Result<Self, Error> {
        let value = token.parse().map_err(|_| Error::Invalid("the token has invalid characters".into()))?;
        let (user, password) = (String::new(), String::new());
        Ok(Self(Arc::new(Inner { user, password, has_login: false, token: Mutex::new(Some(value)) })))
    }

    /// Returns the same user for another cluster, which issues its own tokens.
    #[must_use]
    pub fn without_token(&self) -> Self {
        Self::new(self.user(), self.password())
    }

    pub(crate) fn user(&self) -> &str {
        &self.0.user
    }

    pub(crate) fn password(&self) -> &str {
        &self.0.password
    }

    /// Returns the token, if there is one.
    pub(crate) fn token(&self) -> Option<MetadataValue<Ascii>> {
        self.0.token.lock().clone()
    }

    /// Stores a new token.
    pub(crate) fn store(&self, token: &str) -> Result<(), Error> {
        let value = token
            .parse()
            .map_err(|_| Error::Invalid("the member returned a token with invalid characters".into()))?;
        *self.0.token.lock() = Some(value);
        Ok(())
    }

    /// Discards a token that the cluster rejected, unless another one has replaced it. Returns whether the
    /// caller can get another token.
    pub(crate) fn discard(&self, token: Option<&MetadataValue<Ascii>>) -> bool {
        let mut known = self.0.token.lock();
        if self.0.has_login && known.as_ref() == token {
            *known = None;
        }
        self.0.has_login
    }
}

/// Returns whether the cluster rejected the token. The call was not executed, and may succeed with a new
/// token.
pub(crate) fn rejects_token(error: &Error) -> bool {
    matches!(error, Error::Remote { .. }) && Reason::of(error).rejects_token()
}

/// Adds the token to every call.
#[derive(Clone, Debug)]
pub(crate) struct Bearer(pub(crate) Option<Credentials>);

impl Interceptor for Bearer {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = self.0.as_ref().and_then(Credentials::token) {
            request.metadata_mut().insert(TOKEN, token);
        }
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn passwords_and_tokens_are_not_shown() {
        let credentials = Credentials::new("alice", "secret-1");
        credentials.store("secret-2").unwrap();
        let shown = format!("{credentials:?} {:?}", Bearer(Some(credentials.clone())));
        assert!(shown.contains("alice") && !shown.contains("secret"), "{shown}");
    }

    #[test]
    fn a_token_that_was_replaced_is_not_forgotten() {
        let credentials = Credentials::new("alice", "x");
        credentials.store("one").unwrap();
        let one = credentials.token();
        credentials.clone().store("two").unwrap();
        credentials.discard(one.as_ref());
        assert_eq!(credentials.token().unwrap(), "two");
        credentials.discard(credentials.token().as_ref());
        assert_eq!(credentials.token(), None);
        assert!(credentials.store("\n").is_err());
    }

    #[test]
    fn a_token_from_elsewhere_is_kept_and_cannot_be_renewed() {
        let credentials = Credentials::from_token("a.b.c").unwrap();
        assert!(!credentials.discard(credentials.token().as_ref()));
        assert_eq!(credentials.token().unwrap(), "a.b.c");
        assert!(!format!("{credentials:?}").contains("a.b.c"));
        assert!(Credentials::from_token("a\nb").is_err());
    }

    #[test]
    fn only_what_another_token_may_cure_is_tried_again() {
        let refused = |code: Code, text: &str| Error::Remote {
            code: code as i32,
            text: text.into(),
            outcome_unknown: false,
        };
        for (error, void) in [
            (refused(Code::Unauthenticated, "etcdserver: invalid auth token"), true),
            (refused(Code::InvalidArgument, "etcdserver: revision of auth store is old"), true),
            (refused(Code::InvalidArgument, "etcdserver: user name is empty"), true),
            (refused(Code::PermissionDenied, "etcdserver: permission denied"), false),
            (refused(Code::InvalidArgument, "etcdserver: key is not provided"), false),
            (Error::NoLeader, false),
        ] {
            assert_eq!(rejects_token(&error), void, "{error}");
        }
        assert!(
            Reason::of_text("rpc error: code = Unauthenticated desc = etcdserver: invalid auth token")
                .rejects_token()
        );
        assert!(
            !Reason::of_text("rpc error: code = PermissionDenied desc = etcdserver: permission denied")
                .rejects_token()
        );
    }
}
