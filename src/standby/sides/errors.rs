//! Which errors end a move. Pure.

use std::time::Duration;

use futures::future::LocalBoxFuture;
use tonic::Code;

use super::progress::Progress;
use crate::client::Refusal;
use crate::error::{Error, ErrorKind, Reason, shortened, without_passwords};

/// Pause after an error that may pass, and between two looks at what another process does.
pub const PAUSE: Duration = Duration::from_secs(1);

/// Why a command has failed.
#[derive(Debug)]
pub enum Failure {
    /// A call has failed.
    Call(Error),
    /// The text says why, and what is left behind.
    Failed(String),
    /// A step may have taken effect. The text says how to go on.
    Unknown(String),
}

impl Failure {
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Call(error) => error.is_outcome_unknown(),
            Self::Failed(_) => false,
            Self::Unknown(_) => true,
        }
    }

    /// Returns the message, without passwords.
    pub fn text(&self, progress: &Progress) -> String {
        let text = match self {
            Self::Call(error) => &progress.explain(error),
            Self::Failed(text) | Self::Unknown(text) => text,
        };
        shortened(&without_passwords(text))
    }
}

/// In this part, [`Error::Invalid`] carries a complete message, and does not mean the request of the user.
impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Invalid(text) => Self::Failed(text),
            error => Self::Call(error),
        }
    }
}

/// Waits for a signal, and returns the failure that it causes.
pub type Interrupt = LocalBoxFuture<'static, Failure>;

/// Returns a function that adds to an error what was tried.
pub fn cannot(what: &'static str) -> impl Fn(Error) -> Error {
    move |error| match error {
        Error::Invalid(_) => error,
        _ if may_pass(&error) => Error::NotServing(format!("cannot {what}: {error}")),
        _ => Error::Invalid(format!("cannot {what}: {error}")),
    }
}

/// Returns whether the server does not know the call.
pub(crate) fn is_unimplemented(error: &Error) -> bool {
    matches!(error, Error::Remote { code, .. } if *code == Code::Unimplemented as i32)
}

/// Returns whether the cluster has refused changes that only a snapshot can bring.
pub(crate) fn needs_snapshot(error: &Error) -> bool {
    error.is_remote_refusal(Refusal::NotContinued) || Reason::of(error) == Reason::MessageTooLarge
}

/// Returns whether the same call may succeed later. A move goes on for days, and outlives restarts on both sides.
///
/// Every call of a move can be repeated, so only a refusal is final. The client's [`Error::is_retryable`] is too
/// narrow: a connection that breaks has no single code, and etcd without a leader answers `Unknown` ("raft proposal
/// dropped"), `Canceled` and `DeadlineExceeded`, too.
pub(crate) fn may_pass(error: &Error) -> bool {
    let Error::Remote { code, .. } = error else {
        return error.is_retryable() || error.is_outcome_unknown();
    };
    match Code::from_i32(*code) {
        Code::Unavailable
        | Code::Unknown
        | Code::Cancelled
        | Code::DeadlineExceeded
        | Code::Internal
        | Code::Aborted => true,
        Code::ResourceExhausted => error.kind() != ErrorKind::Refused(Refusal::NoSpace),
        // The client gets a new token once for each call. A member that has just restarted may reject that one too.
        Code::Unauthenticated => Reason::of(error) == Reason::InvalidToken,
        Code::InvalidArgument => error.is_remote_refusal(Refusal::AuthRevisionOld),
        Code::DataLoss => error.is_outcome_unknown(),
        Code::Ok
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::FailedPrecondition
        | Code::OutOfRange
        | Code::Unimplemented => false,
    }
}

/// Returns whether an error leaves open that the cluster is lost. A server that disagrees about TLS has answered.
pub(crate) fn may_be_lost(error: &Error) -> bool {
    may_pass(error) && !Reason::of(error).is_tls()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_ends_a_move() {
        for (code, text, expected) in [
            (Code::Unknown, "transport error", true),
            (Code::Unknown, "raft proposal dropped", true),
            (Code::Cancelled, "etcdserver: request canceled", true),
            (Code::DeadlineExceeded, "context deadline exceeded", true),
            (Code::Internal, "h2 protocol error: error reading a body from connection", true),
            (Code::Unavailable, "etcdserver: leader changed", true),
            (Code::ResourceExhausted, "etcdserver: too many requests", true),
            (Code::Unauthenticated, "etcdserver: invalid auth token", true),
            (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded", false),
            (Code::PermissionDenied, "etcdserver: permission denied", false),
            (Code::InvalidArgument, "etcdserver: user name is empty", false),
            (Code::Unimplemented, "unknown service setstone.v1.Content", false),
            (Code::DataLoss, "etcdserver: corrupt cluster", false),
        ] {
            let error = Error::Remote { code: code as i32, text: text.into(), outcome_unknown: false };
            assert_eq!(may_pass(&error), expected, "{error}");
        }
        assert!(may_pass(&Error::TimedOut) && !may_pass(&Error::Invalid("x".into())));
    }
}
