//! Why a call has failed. A member sends the reason in a trailer. For all other answers, this is the one place that reads texts.

use tonic::Code;

use super::{Error, LIMIT_EXCEEDED};
use crate::mvcc::command::Refusal;

/// The trailer with [`Reason::name`].
pub const REASON_TRAILER: &str = "setstone-reason";
/// Start of the text of [`Reason::Starting`].
pub const STARTING: &str = "etcdserver: the member is starting: ";
/// Start of the text of [`Reason::MessageTooLarge`], as gRPC for Go has it.
pub const MESSAGE_TOO_LARGE: &str = "grpc: received message larger than max";
/// The text of [`Reason::InboundBusy`].
pub const INBOUND_BUSY: &str = "too many large requests arrive at once; try again";

/// The reason of a failure, as far as a decision depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The state machine has refused the request.
    Refused(Refusal),
    /// The write would exceed the limit of a prefix.
    LimitExceeded,
    /// The member cannot use a leader. Another member may carry the call out.
    NoLeader,
    /// Only the leader serves the call.
    NotLeader,
    /// The member has not caught up since its start.
    Starting,
    /// The member stops. etcd also says so of requests that it has proposed.
    Stopped,
    /// The deadline has passed at the member. A write may have happened.
    TimedOut,
    /// Too many requests wait.
    Busy,
    /// Too many large requests are being received.
    InboundBusy,
    /// A proxy has no member to pass the call to.
    NoBackend,
    /// The token is invalid, or has expired.
    InvalidToken,
    /// A transaction has too many operations.
    TooManyOperations,
    /// The request exceeds the limit of the store.
    RequestTooLarge,
    /// The message exceeds the limit of the transport.
    MessageTooLarge,
    /// The server has refused the client's certificate, and has read no request.
    CertificateRefused,
    /// The client has refused the server's certificate.
    CertificateInvalid,
    /// Only one side uses TLS, or the handshake has failed in another way.
    TlsMismatch,
    /// No decision depends on it.
    Other,
}

/// The reasons that a member sends beside the refusals, with their names in the trailer. Never change a name.
const NAMES: [(Reason, &str); 13] = [
    (Reason::LimitExceeded, "limit-exceeded"),
    (Reason::NoLeader, "no-leader"),
    (Reason::NotLeader, "not-leader"),
    (Reason::Starting, "starting"),
    (Reason::Stopped, "stopped"),
    (Reason::TimedOut, "timed-out"),
    (Reason::Busy, "busy"),
    (Reason::InboundBusy, "inbound-busy"),
    (Reason::InvalidToken, "invalid-token"),
    (Reason::TooManyOperations, "too-many-operations"),
    (Reason::RequestTooLarge, "request-too-large"),
    (Reason::MessageTooLarge, "message-too-large"),
    (Reason::Other, "other"),
];

/// Whole texts of etcd (`api/v3rpc/rpctypes/error.go`, `client/v3/retry.go`) and of members. A text that only quotes one of
/// them has another reason.
const TEXTS: [(&str, Reason); 10] = [
    ("etcdserver: no leader", Reason::NoLeader),
    ("etcdserver: not leader", Reason::NotLeader),
    ("etcdserver: server stopped", Reason::Stopped),
    ("etcdserver: request timed out", Reason::TimedOut),
    ("etcdserver: too many requests", Reason::Busy),
    ("etcdserver: too many operations in txn request", Reason::TooManyOperations),
    ("etcdserver: request is too large", Reason::RequestTooLarge),
    ("there is no address available", Reason::NoBackend),
    ("there is no connection available", Reason::NoBackend),
    (INBOUND_BUSY, Reason::InboundBusy),
];

/// Words of the transports. h2 keeps only the text of an error of rustls, and [`Error::Remote`] only that of a cause.
const PHRASES: [(&str, Reason); 5] = [
    (MESSAGE_TOO_LARGE, Reason::MessageTooLarge),
    ("invalid peer certificate", Reason::CertificateInvalid),
    ("fatal alert", Reason::TlsMismatch),
    ("uses TLS", Reason::TlsMismatch),
    ("not use TLS", Reason::TlsMismatch),
];

/// rustls' names for the alerts of a server that rejects the client's certificate, or misses one. HTTP/2
/// keeps only the text of an error.
const CERTIFICATE_ALERTS: [&str; 8] = [
    "AccessDenied",
    "BadCertificate",
    "CertificateExpired",
    "CertificateRequired",
    "CertificateRevoked",
    "CertificateUnknown",
    "UnknownCA",
    "UnsupportedCertificate",
];

/// Returns whether an error text says that the server rejected the client's certificate. In TLS 1.3 this
/// arrives after the client's handshake, so requests may have been sent already. The server has read none of
/// them.
pub fn says_certificate_is_refused(text: &str) -> bool {
    text.split("received fatal alert: ")
        .skip(1)
        .any(|rest| CERTIFICATE_ALERTS.iter().any(|alert| rest.starts_with(alert)))
}

impl Reason {
    /// Returns the reason of an error of an embedded member, a remote one, or etcd.
    pub fn of(error: &Error) -> Self {
        match error {
            Error::Refused(refusal) => Self::Refused(*refusal),
            Error::LimitExceeded(_) => Self::LimitExceeded,
            Error::NoLeader => Self::NoLeader,
            Error::TooManyRequests => Self::Busy,
            Error::Stopped => Self::Stopped,
            Error::TimedOut => Self::TimedOut,
            Error::Remote { text, .. } => Self::of_text(text),
            // A copier quotes the error of a connection in it.
            Error::NotServing(text) => Self::of_transport(text),
            Error::Invalid(_)
            | Error::OutcomeUnknown(_)
            | Error::Storage(_)
            | Error::Start(_)
            | Error::Disk(_)
            | Error::Locked(_)
            | Error::Fenced => Self::Other,
        }
    }

    /// Returns the reason of a status message, or of the text with which a watcher was cancelled.
    pub fn of_text(text: &str) -> Self {
        // These come first, because they quote a prefix or another error.
        if text.strip_prefix("etcdserver: ").is_some_and(|rest| rest.starts_with(LIMIT_EXCEEDED)) {
            return Self::LimitExceeded;
        }
        if text.starts_with(STARTING) {
            return Self::Starting;
        }
        // A cancelled watcher, a standby and a demoted cluster have more words before etcd's text.
        let end = text.rsplit_once("etcdserver: ").map_or(text, |(_, end)| end);
        let end = end.strip_prefix("mvcc: ").unwrap_or(end);
        let refusal = || Refusal::ALL.into_iter().find(|refusal| refusal.to_string() == end);
        (TEXTS.iter().find(|(known, _)| *known == text).map(|(_, reason)| *reason))
            .or_else(|| (end == "invalid auth token").then_some(Self::InvalidToken))
            .or_else(|| refusal().map(Self::Refused))
            .unwrap_or_else(|| Self::of_transport(text))
    }

    fn of_transport(text: &str) -> Self {
        if says_certificate_is_refused(text) {
            return Self::CertificateRefused;
        }
        PHRASES.iter().find(|(words, _)| text.contains(words)).map_or(Self::Other, |(_, reason)| *reason)
    }

    /// Returns the value of the trailer. That of a refusal is its number in the log.
    pub fn name(self) -> String {
        match self {
            Self::Refused(refusal) => (refusal as u32).to_string(),
            _ => NAMES.iter().find(|(reason, _)| *reason == self).map_or("other", |(_, name)| name).into(),
        }
    }

    /// Returns the reason in a trailer. One of a later version is [`Self::Other`].
    pub(crate) fn from_name(name: &str) -> Self {
        let refusal = name.parse().ok().and_then(Refusal::from_number).map(Self::Refused);
        let named = NAMES.iter().find(|(_, known)| *known == name).map(|(reason, _)| *reason);
        refusal.or(named).unwrap_or(Self::Other)
    }

    /// Returns whether a write that a server has failed with this reason and `code` has certainly had no effect.
    pub(crate) fn is_without_effect(self, code: Code) -> bool {
        let is_refusal = matches!(
            code,
            Code::InvalidArgument
                | Code::NotFound
                | Code::AlreadyExists
                | Code::PermissionDenied
                | Code::FailedPrecondition
                | Code::OutOfRange
                | Code::Unimplemented
                | Code::Unauthenticated
                | Code::ResourceExhausted
        );
        is_refusal
            || matches!(self, Self::NoLeader | Self::Busy | Self::NoBackend | Self::Refused(Refusal::Corrupt))
    }

    /// Returns whether a server has answered, but disagrees about TLS.
    pub fn is_tls(self) -> bool {
        matches!(self, Self::CertificateRefused | Self::CertificateInvalid | Self::TlsMismatch)
    }

    /// Returns whether the call was not executed, and may succeed with a new token. etcd finds the user empty if
    /// authentication was disabled when the client asked for a token.
    pub(crate) fn rejects_token(self) -> bool {
        matches!(self, Self::InvalidToken | Self::Refused(Refusal::AuthRevisionOld | Refusal::UserEmpty))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_of_a_member_survives_its_trailer() {
        for reason in NAMES.map(|(reason, _)| reason).into_iter().chain(Refusal::ALL.map(Reason::Refused)) {
            assert_eq!(Reason::from_name(&reason.name()), reason);
        }
        assert_eq!(["9999", "of-a-later-version", ""].map(Reason::from_name), [Reason::Other; 3]);
    }

    #[test]
    fn a_quoted_text_decides_nothing() {
        for (text, reason) in [
            ("etcdserver: outcome unknown: etcdserver: no leader", Reason::Other),
            ("etcdserver: outcome unknown: no leader is known; nothing was proposed", Reason::Other),
            ("etcdserver: prefix limit exceeded: \"etcdserver: key not found", Reason::LimitExceeded),
            ("etcdserver: the member is starting: etcdserver: permission denied", Reason::Starting),
        ] {
            assert_eq!(Reason::of_text(text), reason, "{text}");
        }
    }
}
