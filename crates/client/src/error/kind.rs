//! The kind of an error, which is the same for an embedded and a remote store.

use tonic::Code;

use super::{Error, Reason};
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
            Self::Remote { code, .. } => of_status(Code::from_i32(*code), Reason::of(self)),
        }
    }
}

fn of_status(code: Code, reason: Reason) -> ErrorKind {
    match reason {
        Reason::LimitExceeded => return ErrorKind::LimitExceeded,
        Reason::Refused(refusal) => return Error::Refused(refusal).kind(),
        Reason::Busy | Reason::InboundBusy => return ErrorKind::Unavailable,
        _ => {}
    }
    match code {
        // gRPC has the last two for a message that is too large.
        Code::InvalidArgument | Code::OutOfRange | Code::ResourceExhausted => ErrorKind::Invalid,
        // etcd has the last three for a read that a lost leader has ended.
        Code::Unavailable | Code::DeadlineExceeded | Code::Unknown | Code::Cancelled | Code::Internal => {
            ErrorKind::Unavailable
        }
        _ => ErrorKind::Other,
    }
}
