//! etcd's error texts and status codes, in one table.
//!
//! Clients match the texts literally (the Go client's `rpctypes`, Patroni, kube-apiserver), so no other
//! module makes them. The source is etcd's `api/v3rpc/rpctypes/error.go`.
//!
//! A write with an unknown outcome gets "request timed out". etcd uses this text in the same case, clients do
//! not retry after it by themselves, and it does not claim whether the write happened.

use setstone_client::internal::STARTING;
use tonic::Code;

use crate::error::{Error, Reason};
use crate::mvcc::check::Invalid;
use crate::mvcc::command::Refusal;
use crate::transport::Failure;

/// A status that etcd answers with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::struct_field_names, reason = "the fields are those of `Failure`")]
pub struct Text {
    /// The status code.
    pub code: Code,
    /// The status message.
    pub text: &'static str,
    reason: Reason,
}

impl Text {
    /// Creates a status.
    pub const fn new(code: Code, text: &'static str) -> Self {
        Self { code, text, reason: Reason::Other }
    }
}

impl From<Text> for Failure {
    fn from(text: Text) -> Self {
        Self::new(text.code, text.text).because(text.reason)
    }
}

macro_rules! texts {
    ($($(#[$doc:meta])* $name:ident = $code:ident $text:literal $(, $reason:ident $(($refusal:ident))?)?;)*) => {
        $($(#[$doc])* pub const $name: Text =
            Text { $(reason: Reason::$reason $((Refusal::$refusal))?,)? ..Text::new(Code::$code, concat!("etcdserver: ", $text)) };)*
        /// All texts of etcd's table.
        #[cfg(test)]
        pub const ALL: &[Text] = &[$($name),*];
    };
}

texts! {
    /// No key in a request, an operation or a compare.
    EMPTY_KEY = InvalidArgument "key is not provided";
    /// `ignore_value` or `ignore_lease` for a key that does not exist; also an operation without content.
    KEY_NOT_FOUND = InvalidArgument "key not found", Refused(KeyNotFound);
    /// `ignore_value` together with a value.
    VALUE_PROVIDED = InvalidArgument "value is provided";
    /// `ignore_lease` together with a lease.
    LEASE_PROVIDED = InvalidArgument "lease is provided";
    /// More than [`crate::limits::TXN_OPERATIONS`].
    TOO_MANY_OPERATIONS = InvalidArgument "too many operations in txn request", TooManyOperations;
    /// A key is put twice, or put and deleted.
    DUPLICATE_KEY = InvalidArgument "duplicate key given in txn request";
    /// Unknown sort order or target.
    INVALID_SORT_OPTION = InvalidArgument "invalid sort option";
    /// More than [`crate::limits::REQUEST_BYTES`].
    REQUEST_TOO_LARGE = InvalidArgument "request is too large", RequestTooLarge;
    /// A compare with an unknown target or result. etcd executes it as another compare; Setstone refuses it.
    INVALID_COMPARE = InvalidArgument "invalid compare in txn request";
    /// The revision was compacted.
    COMPACTED = OutOfRange "mvcc: required revision has been compacted", Refused(Compacted);
    /// The revision does not exist yet.
    FUTURE_REVISION = OutOfRange "mvcc: required revision is a future revision", Refused(FutureRevision);
    /// The disk is full, or the quota is reached.
    NO_SPACE = ResourceExhausted "mvcc: database space exceeded", Refused(NoSpace);
    /// A limit on waiting or unread work is reached.
    TOO_MANY_REQUESTS = ResourceExhausted "too many requests", Busy;
    /// The lease does not exist.
    LEASE_NOT_FOUND = NotFound "requested lease not found", Refused(LeaseNotFound);
    /// The lease exists already.
    LEASE_EXISTS = FailedPrecondition "lease already exists", Refused(LeaseExists);
    /// More than [`crate::mvcc::lease::MAX_TTL`].
    LEASE_TTL_TOO_LARGE = OutOfRange "too large lease TTL", Refused(LeaseTtlTooLarge);
    /// The member does not exist.
    MEMBER_NOT_FOUND = NotFound "member not found";
    /// The member is a voter already.
    MEMBER_NOT_LEARNER = FailedPrecondition "can only promote a learner member";
    /// The learner does not answer, or lags too far behind.
    LEARNER_NOT_READY = FailedPrecondition "can only promote a learner member which is in sync with leader";
    /// The remaining members could not commit anything.
    NOT_ENOUGH_STARTED = FailedPrecondition "re-configuration failed due to not enough started members";
    /// No peer URL is given, or one is invalid.
    MEMBER_BAD_URLS = InvalidArgument "given member URLs are invalid";
    /// Another member has this peer URL.
    PEER_URL_EXISTS = FailedPrecondition "Peer URLs already exists";
    /// The cluster has as many learners as it may have.
    TOO_MANY_LEARNERS = FailedPrecondition "too many learner members in cluster";
    /// Too few members answer for a membership change.
    UNHEALTHY = Unavailable "unhealthy cluster";
    /// Learners serve only a few methods.
    LEARNER_NOT_SUPPORTED = FailedPrecondition "rpc not supported for learner";
    /// Only the leader serves this method.
    NOT_LEADER = FailedPrecondition "not leader", NotLeader;
    /// The target of a leadership transfer is not a voter.
    BAD_TRANSFEREE = FailedPrecondition "bad leader transferee";
    /// The target of a leadership transfer did not take over in time.
    TRANSFER_TIMED_OUT = Unavailable "request timed out, leader transfer took too long";
    /// No leader is known.
    NO_LEADER = Unavailable "no leader", NoLeader;
    /// This member is stopping, or cannot serve any more.
    STOPPED = Unavailable "server stopped", Stopped;
    /// The deadline passed. A write may have happened.
    TIMED_OUT = Unavailable "request timed out", TimedOut;
    /// The target of a downgrade is not a version.
    WRONG_DOWNGRADE_FORMAT = InvalidArgument "wrong downgrade target version format";
    /// No downgrade to this version is possible.
    INVALID_DOWNGRADE_TARGET = InvalidArgument "invalid downgrade target version";
    /// Unknown action of a downgrade.
    UNKNOWN_METHOD = Unknown "unknown method";
    /// The user `root` does not exist.
    ROOT_USER_MISSING = FailedPrecondition "root user does not exist", Refused(RootUserMissing);
    /// The user `root` does not have the role `root`.
    ROOT_ROLE_MISSING = FailedPrecondition "root user does not have root role", Refused(RootRoleMissing);
    /// The user exists already.
    USER_EXISTS = FailedPrecondition "user name already exists", Refused(UserExists);
    /// The call names no user, or needs one and is not authenticated.
    USER_EMPTY = InvalidArgument "user name is empty", Refused(UserEmpty);
    /// The user does not exist.
    USER_NOT_FOUND = FailedPrecondition "user name not found", Refused(UserNotFound);
    /// The role exists already.
    ROLE_EXISTS = FailedPrecondition "role name already exists", Refused(RoleExists);
    /// The role does not exist.
    ROLE_NOT_FOUND = FailedPrecondition "role name not found", Refused(RoleNotFound);
    /// The call names no role.
    ROLE_EMPTY = InvalidArgument "role name is empty", Refused(RoleEmpty);
    /// User or password is wrong.
    AUTH_FAILED = InvalidArgument "authentication failed, invalid user ID or password", Refused(AuthFailed);
    /// The request to grant a permission has none.
    PERMISSION_NOT_GIVEN = InvalidArgument "permission not given";
    /// The user lacks the permission.
    PERMISSION_DENIED = PermissionDenied "permission denied", Refused(PermissionDenied);
    /// The user does not have the role.
    ROLE_NOT_GRANTED = FailedPrecondition "role is not granted to the user", Refused(RoleNotGranted);
    /// The role does not have exactly this permission.
    PERMISSION_NOT_GRANTED = FailedPrecondition "permission is not granted to the role", Refused(PermissionNotGranted);
    /// Authentication is not enabled.
    AUTH_NOT_ENABLED = FailedPrecondition "authentication is not enabled", Refused(AuthDisabled);
    /// The token is invalid or has expired.
    INVALID_AUTH_TOKEN = Unauthenticated "invalid auth token", InvalidToken;
    /// The change would remove what authentication needs.
    INVALID_AUTH_MANAGEMENT = InvalidArgument "invalid auth management", Refused(InvalidAuthManagement);
    /// Users or roles have changed since the token was made.
    AUTH_OLD_REVISION = InvalidArgument "revision of auth store is old", Refused(AuthRevisionOld);
    /// The members' states differ.
    CORRUPT = DataLoss "corrupt cluster", Refused(Corrupt);
}

/// The watcher was refused: its range contains no key. This is a reason in a response, not a status, so it
/// has no prefix.
pub const WATCH_EMPTY_RANGE: &str = "mvcc: watcher range is empty";
/// The watcher was refused: its stream already has one with this id.
pub const WATCH_DUPLICATE_ID: &str = "mvcc: duplicate watch ID provided on the WatchStream";

/// The election has no leader.
pub const ELECTION_NO_LEADER: Text = Text::new(Code::Unknown, "election: no leader");
/// The key does not, or no longer, belong to a candidate.
pub const ELECTION_NOT_LEADER: Text = Text::new(Code::Unknown, "election: not leader");
/// The request lacks the leader key.
pub const ELECTION_LEADER_MISSING: Text = Text::new(Code::Unknown, "\"leader\" field must be provided");
/// The key of a waiting call is gone: its lease has ended, or a client deleted it. etcd notices this for
/// locks only, and only when it is the key's turn.
pub const LOCK_SESSION_EXPIRED: Text = Text::new(Code::Unknown, "mutex: session is expired");
/// `RangeStream` does not sort.
pub const RANGE_STREAM_SORTED: &str = "RangeStream does not support custom sort orders";
/// `RangeStream` does not filter by revision.
pub const RANGE_STREAM_FILTERED: &str = "RangeStream does not support revision filters";
/// The watcher was refused or cancelled: the user lacks the permission. Written as Go prints a status.
pub const WATCH_PERMISSION_DENIED: &str =
    "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
/// Like [`WATCH_PERMISSION_DENIED`]: the token is invalid.
pub const WATCH_INVALID_AUTH_TOKEN: &str =
    "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
/// Like [`WATCH_PERMISSION_DENIED`]: users or roles have changed since the token was made.
pub const WATCH_AUTH_OLD_REVISION: &str =
    "rpc error: code = InvalidArgument desc = etcdserver: revision of auth store is old";
/// Like [`WATCH_PERMISSION_DENIED`]: the call is not authenticated.
pub const WATCH_USER_EMPTY: &str = "rpc error: code = InvalidArgument desc = etcdserver: user name is empty";

/// Returns the reason for refusing a watcher, from the failure that a unary call would get.
pub fn watch_denied(failure: &Failure) -> &'static str {
    match failure.reason {
        Reason::InvalidToken => WATCH_INVALID_AUTH_TOKEN,
        Reason::Refused(Refusal::AuthRevisionOld) => WATCH_AUTH_OLD_REVISION,
        Reason::Refused(Refusal::UserEmpty) => WATCH_USER_EMPTY,
        _ => WATCH_PERMISSION_DENIED,
    }
}

/// Returns the failure of a member that has not caught up since its start. etcd has no text for it, because it
/// accepts no connection in that time.
pub(in crate::api) fn starting(reason: &str) -> Failure {
    Failure::new(Code::Unavailable, format!("{STARTING}{reason}")).because(Reason::Starting)
}

/// Returns the failure for a malformed request.
pub fn invalid(invalid: Invalid) -> Failure {
    match invalid {
        Invalid::EmptyKey => EMPTY_KEY,
        Invalid::ValueProvided => VALUE_PROVIDED,
        Invalid::LeaseProvided => LEASE_PROVIDED,
        Invalid::TooManyOperations => TOO_MANY_OPERATIONS,
        Invalid::DuplicateKey => DUPLICATE_KEY,
        Invalid::EmptyOperation => KEY_NOT_FOUND,
        Invalid::SortOption => INVALID_SORT_OPTION,
    }
    .into()
}

/// Returns the failure for a command that the state machine refused. The command had no effect.
pub fn refusal(refusal: Refusal) -> Failure {
    match refusal {
        Refusal::KeyNotFound => KEY_NOT_FOUND,
        Refusal::LeaseNotFound => LEASE_NOT_FOUND,
        Refusal::Compacted => COMPACTED,
        Refusal::FutureRevision => FUTURE_REVISION,
        Refusal::LeaseExists => LEASE_EXISTS,
        Refusal::LeaseTtlTooLarge => LEASE_TTL_TOO_LARGE,
        Refusal::NoSpace => NO_SPACE,
        // etcd has neither limit.
        Refusal::TooManyLeases | Refusal::TooManyUsers => {
            return Failure::new(Code::ResourceExhausted, format!("etcdserver: {refusal}"))
                .because(Reason::Refused(refusal));
        }
        Refusal::Corrupt => CORRUPT,
        Refusal::TooManyAlarms => TOO_MANY_REQUESTS,
        Refusal::RestoreUnknown
        | Refusal::RestoreDamaged
        | Refusal::RestoreIncomplete
        | Refusal::NotEmpty
        | Refusal::Following
        | Refusal::NotFollowing
        | Refusal::NotContinued => {
            return Failure::new(Code::FailedPrecondition, format!("etcdserver: {refusal}"))
                .because(Reason::Refused(refusal));
        }
        Refusal::UserEmpty => USER_EMPTY,
        Refusal::AuthRevisionOld => AUTH_OLD_REVISION,
        Refusal::PermissionDenied => PERMISSION_DENIED,
        Refusal::UserNotFound => USER_NOT_FOUND,
        Refusal::UserExists => USER_EXISTS,
        Refusal::RoleEmpty => ROLE_EMPTY,
        Refusal::RoleNotFound => ROLE_NOT_FOUND,
        Refusal::RoleExists => ROLE_EXISTS,
        Refusal::RoleNotGranted => ROLE_NOT_GRANTED,
        Refusal::PermissionNotGranted => PERMISSION_NOT_GRANTED,
        Refusal::RootUserMissing => ROOT_USER_MISSING,
        Refusal::RootRoleMissing => ROOT_ROLE_MISSING,
        Refusal::InvalidAuthManagement => INVALID_AUTH_MANAGEMENT,
        Refusal::AuthDisabled => AUTH_NOT_ENABLED,
        Refusal::AuthFailed => AUTH_FAILED,
        // This member stops serving, and the client should try another one.
        Refusal::Unreadable => STOPPED,
    }
    .into()
}

/// Returns the failure for an error of the store.
pub fn failure(error: &Error) -> Failure {
    match error {
        Error::Refused(refused) => refusal(*refused),
        Error::Invalid(what) => Failure::new(Code::InvalidArgument, format!("etcdserver: {what}")),
        Error::LimitExceeded(_) => Failure::new(Code::ResourceExhausted, format!("etcdserver: {error}"))
            .because(Reason::LimitExceeded),
        Error::NoLeader | Error::NotServing(_) => NO_LEADER.into(),
        Error::TooManyRequests => TOO_MANY_REQUESTS.into(),
        Error::TimedOut | Error::OutcomeUnknown(_) => TIMED_OUT.into(),
        Error::Stopped | Error::Storage(_) | Error::Start(_) | Error::Disk(_) | Error::Locked(_) => {
            STOPPED.into()
        }
        Error::Remote { code, text, .. } => {
            Failure::new(Code::from(*code), text.clone()).because(Reason::of(error))
        }
        // `Error` is a type of the client's package, and not exhaustive. Clients do not repeat a write after this code.
        other => Failure::new(Code::Unknown, format!("etcdserver: {other}")),
    }
}

/// Returns the failure of a request with too many nested transactions. etcd has no such limit.
pub(crate) fn too_deep() -> Failure {
    failure(&Error::Invalid(crate::mvcc::check::TooDeep.to_string()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use super::*;

    /// Returns a failure with the reason that a client finds without the trailer.
    fn as_read(code: Code, text: &'static str) -> Failure {
        Failure::new(code, text).because(Reason::of_text(text))
    }

    #[test]
    fn a_client_finds_the_same_reason_in_the_text_and_in_the_trailer() {
        let refusals = (0..256).filter_map(Refusal::from_number).map(refusal);
        let others = [starting("etcdserver: no leader"), failure(&Error::LimitExceeded("a/".into()))];
        for failure in ALL.iter().copied().map(Failure::from).chain(refusals).chain(others) {
            assert_eq!(Reason::of_text(&failure.text), failure.reason, "{failure}");
        }
    }

    #[test]
    fn every_text_is_there_once() {
        let mut texts: Vec<_> = ALL.iter().map(|text| text.text).collect();
        texts.sort_unstable();
        texts.dedup();
        assert_eq!(texts.len(), ALL.len());
        assert!(ALL.iter().all(|text| text.text.starts_with("etcdserver: ")));
    }

    #[test]
    fn a_write_that_may_have_happened_is_never_called_undone() {
        let unknown = failure(&Error::OutcomeUnknown("the leader changed".into()));
        assert_eq!(unknown, TIMED_OUT.into());
        // These say that nothing was proposed; an unknown outcome must share no text with them.
        for error in
            [Error::NoLeader, Error::NotServing("joining".into()), Error::TooManyRequests, Error::Stopped]
        {
            assert_ne!(failure(&error).text, unknown.text, "{error}");
        }
    }

    #[test]
    fn failures_have_etcds_words() {
        for (error, code, text) in [
            (Error::NoLeader, Code::Unavailable, "etcdserver: no leader"),
            (Error::NotServing("joining".into()), Code::Unavailable, "etcdserver: no leader"),
            (Error::OutcomeUnknown("x".into()), Code::Unavailable, "etcdserver: request timed out"),
            (Error::TooManyRequests, Code::ResourceExhausted, "etcdserver: too many requests"),
            (Error::Stopped, Code::Unavailable, "etcdserver: server stopped"),
        ] {
            assert_eq!(failure(&error), as_read(code, text));
        }
    }

    #[test]
    fn an_error_has_the_same_kind_behind_the_wire() {
        let refusals: Vec<_> = (0..256).filter_map(Refusal::from_number).map(Error::Refused).collect();
        assert!(refusals.len() > 30);
        let others = [Error::Invalid("odd".into()), Error::NoLeader, Error::TooManyRequests, Error::Stopped];
        for error in refusals.into_iter().chain(others) {
            let Failure { code, text, .. } = failure(&error);
            let remote = Error::Remote { code: code.into(), text: text.into(), outcome_unknown: false };
            assert_eq!(remote.kind(), error.kind(), "{error}");
        }
    }

    #[test]
    fn what_the_state_machine_says_becomes_what_etcd_says() {
        let text = |r: Refusal| failure(&Error::Refused(r));
        assert_eq!(
            text(Refusal::Compacted),
            as_read(Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted")
        );
        assert_eq!(
            text(Refusal::TooManyLeases),
            as_read(Code::ResourceExhausted, "etcdserver: too many leases")
        );
        assert_eq!(text(Refusal::KeyNotFound).code, Code::InvalidArgument);
        assert_eq!(text(Refusal::LeaseNotFound).code, Code::NotFound);
        assert_eq!(
            failure(&Error::TooManyRequests),
            as_read(Code::ResourceExhausted, "etcdserver: too many requests")
        );
        let remote = Error::Remote { code: 9, text: "etcdserver: not leader".into(), outcome_unknown: false };
        assert_eq!(failure(&remote), as_read(Code::FailedPrecondition, "etcdserver: not leader"));
    }
}
