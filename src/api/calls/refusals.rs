//! Which failures count as refusals in the metrics, and their reasons.

use tonic::Code;

use crate::api::context::Context;
use crate::error::Reason;
use crate::metrics::RefusedRequest;
use crate::mvcc::command::Refusal;
use crate::transport::Failure;

/// Counts a failure if it is a refusal. `is_unread`: the connection has as many unread answers as it may
/// have.
pub(in crate::api) fn count(api: &Context, failure: &Failure, is_unread: bool) {
    if let Some(reason) = reason(failure, is_unread) {
        api.metrics.refused(reason);
    }
}

/// Returns whether a call failed for want of a user or a permission.
pub(super) fn is_denial(failure: &Failure) -> bool {
    use Refusal::{AuthFailed, AuthRevisionOld, PermissionDenied, UserEmpty, UserNotFound};
    matches!(
        failure.reason,
        Reason::InvalidToken
            | Reason::Refused(PermissionDenied | AuthFailed | UserEmpty | UserNotFound | AuthRevisionOld)
    )
}

/// Returns why a call was refused, or `None` if it failed for another reason.
fn reason(failure: &Failure, is_unread: bool) -> Option<RefusedRequest> {
    use Refusal::{AuthFailed, AuthRevisionOld, UserEmpty};
    match (failure.code, failure.reason) {
        (Code::PermissionDenied, _) => Some(RefusedRequest::Permission),
        (Code::Unauthenticated, _)
        | (Code::InvalidArgument, Reason::Refused(AuthFailed | UserEmpty | AuthRevisionOld)) => {
            Some(RefusedRequest::Unauthenticated)
        }
        (Code::InvalidArgument, Reason::RequestTooLarge) | (_, Reason::MessageTooLarge) => {
            Some(RefusedRequest::TooLarge)
        }
        (Code::ResourceExhausted, Reason::Busy) if is_unread => Some(RefusedRequest::Unread),
        (Code::ResourceExhausted, Reason::Busy | Reason::InboundBusy) => Some(RefusedRequest::Busy),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::wire::texts;

    #[test]
    fn refusals_are_told_from_other_failures() {
        let large = Failure::new(Code::ResourceExhausted, "3 vs. 2").because(Reason::MessageTooLarge);
        for (failure, expected) in [
            (texts::PERMISSION_DENIED.into(), Some(RefusedRequest::Permission)),
            (texts::INVALID_AUTH_TOKEN.into(), Some(RefusedRequest::Unauthenticated)),
            (texts::AUTH_FAILED.into(), Some(RefusedRequest::Unauthenticated)),
            (texts::USER_EMPTY.into(), Some(RefusedRequest::Unauthenticated)),
            (texts::AUTH_OLD_REVISION.into(), Some(RefusedRequest::Unauthenticated)),
            (texts::REQUEST_TOO_LARGE.into(), Some(RefusedRequest::TooLarge)),
            (large, Some(RefusedRequest::TooLarge)),
            (texts::TOO_MANY_REQUESTS.into(), Some(RefusedRequest::Busy)),
            // The store's own limits are no refusals of a client.
            (texts::NO_SPACE.into(), None),
            (texts::EMPTY_KEY.into(), None),
            (texts::NO_LEADER.into(), None),
        ] {
            assert_eq!(reason(&failure, false), expected, "{failure}");
        }
        assert_eq!(reason(&texts::TOO_MANY_REQUESTS.into(), true), Some(RefusedRequest::Unread));
    }
}
