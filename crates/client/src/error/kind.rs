//! The kind of an error, which is the same for an embedded and a remote store.

use tonic::Code;

use super::{Error, LIMIT_EXCEEDED};
use crate::mvcc::command::Refusal;

/// What an error means for the caller. [`Error::kind`] returns it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The store refused the request for this reason. Nothing changed.
    Refused(Refusal),
    /// The request or a value is invalid. Nothing changed, and a retry fails again.
    Invalid,
    /// The store has no leader, is starting, stopping, overloaded or unreachable. Nothing changed.
    Unavailable,
    /// The write may have taken effect, or may still do so.
    OutcomeUnknown,
    /// The task that writes has lost its place. Nothing changed.
    Fenced,
    /// Anything else, such as a member that cannot start. The text says what.
    Other,
    /// The write would exceed the limit of a prefix. Nothing changed.
    LimitExceeded,
}

impl Error {
    /// Returns what the error means, whether it comes from an embedded member, a remote one, or etcd.
    ///
    /// The limits on leases and users have the kind of [`Refusal::NoSpace`].
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::OutcomeUnknown(_) | Self::Remote { outcome_unknown: true, .. } => ErrorKind::OutcomeUnknown,
            Self::Refused(Refusal::TooManyLeases | Refusal::TooManyUsers) => {
                ErrorKind::Refused(Refusal::NoSpace)
            }
            Self::Refused(Refusal::TooManyAlarms | Refusal::Unreadable)
            | Self::NoLeader
            | Self::NotServing(_)
            | Self::TooManyRequests
            | Self::TimedOut
            | Self::Stopped
            | Self::Storage(_) => ErrorKind::Unavailable,
            Self::Refused(refusal) => ErrorKind::Refused(*refusal),
            Self::Invalid(_) => ErrorKind::Invalid,
            Self::Fenced => ErrorKind::Fenced,
            Self::LimitExceeded(_) => ErrorKind::LimitExceeded,
            Self::Start(_) | Self::Disk(_) | Self::Locked(_) => ErrorKind::Other,
            Self::Remote { code, text, .. } => of_status(Code::from_i32(*code), text),
        }
    }
}

fn of_status(code: Code, text: &str) -> ErrorKind {
    // First, because the text quotes a prefix.
    if text.strip_prefix("etcdserver: ").is_some_and(|reason| reason.starts_with(LIMIT_EXCEEDED)) {
        return ErrorKind::LimitExceeded;
    }
    // The reason of a cancelled watch has more words before etcd's text.
    let reason = text.rsplit_once("etcdserver: ").map_or(text, |(_, reason)| reason);
    let reason = reason.strip_prefix("mvcc: ").unwrap_or(reason);
    if let Some(refusal) = Refusal::ALL.into_iter().find(|refusal| refusal.to_string() == reason) {
        return Error::Refused(refusal).kind();
    }
    match code {
        Code::ResourceExhausted if reason.contains("too many requests") => ErrorKind::Unavailable,
        // gRPC has the last two for a message that is too large.
        Code::InvalidArgument | Code::OutOfRange | Code::ResourceExhausted => ErrorKind::Invalid,
        // The last three are those of a connection that broke during a read.
        Code::Unavailable | Code::DeadlineExceeded | Code::Unknown | Code::Cancelled | Code::Internal => {
            ErrorKind::Unavailable
        }
        _ => ErrorKind::Other,
    }
}
