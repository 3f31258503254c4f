//! Decides whether, where and when to repeat a request. Pure.
//!
//! Reads are repeated when a member is unavailable. Writes are repeated only if nothing was proposed (as in
//! etcd's `client/v3/retry.go`). A refusal is a final answer and is never repeated.

use std::time::Duration;

use tonic::Code;

use crate::client::connection::failure::Kind;
use crate::error::{Error, Reason};
use crate::limits::{CALLER_RETRY_MAX, CALLER_RETRY_MIN};
use crate::mvcc::command::Refusal;

/// Returns whether the same request can be repeated safely and with a chance of success.
pub(crate) fn is_safe(error: &Error, kind: Kind) -> bool {
    match error {
        Error::Remote { outcome_unknown: true, .. } | Error::Storage(_) => false,
        Error::Remote { code, .. } => {
            *code == Code::Unavailable as i32
                || matches!(Reason::of(error), Reason::Busy | Reason::InboundBusy)
        }
        // One member was too slow for a read. Another one may be faster.
        Error::TimedOut => kind == Kind::Read,
        _ => error.is_retryable(),
    }
}

/// Returns whether a remote cluster has refused a call because it is not the primary. For the owner of a lease, that
/// means a switchover: the lease lives on, and the same address soon leads to the new primary.
pub(crate) fn is_switchover(error: &Error) -> bool {
    error.is_remote_refusal(Refusal::Following)
}

/// Returns whether the error is a fault of the endpoint, so that the client prefers other endpoints for a
/// while.
pub(crate) fn is_endpoint_fault(error: &Error) -> bool {
    match error {
        Error::Remote { code, .. } => {
            matches!(
                Code::from_i32(*code),
                Code::Unavailable | Code::Unknown | Code::Cancelled | Code::Internal | Code::DeadlineExceeded
            )
        }
        Error::TimedOut | Error::OutcomeUnknown(_) => true,
        _ => false,
    }
}

/// Returns the error to report for a retry that had little time. Its timeout says less than the `earlier` failure, such
/// as a refused handshake. An unknown outcome stays unknown.
pub(crate) fn with_earlier_cause(error: Error, earlier: &Error) -> Error {
    match error {
        Error::TimedOut => earlier.clone(),
        Error::OutcomeUnknown(why) => {
            Error::OutcomeUnknown(format!("{why} (an earlier attempt failed: {earlier})"))
        }
        error => error,
    }
}

/// Returns the error to report for two attempts. One about TLS stays, because other attempts may only find a member down, or
/// its connection closed.
pub(crate) fn more_telling(earlier: Error, later: Error) -> Error {
    if Reason::of(&earlier).is_tls() { earlier } else { later }
}

/// Returns the pause before a retry; `attempt` is 1 for the first one. There is no pause until every endpoint
/// was tried once. After that the pause doubles each time, and `random` spreads it over its upper half.
pub(crate) fn pause(attempt: u32, endpoints: usize, random: u64) -> Duration {
    let Some(round) = (attempt as usize).checked_sub(endpoints) else { return Duration::ZERO };
    let full = CALLER_RETRY_MIN.saturating_mul(1 << round.min(16)).min(CALLER_RETRY_MAX);
    let half = full / 2;
    half + half.mul_f64((random % 1_000) as f64 / 1_000.0)
}

/// Returns the endpoint to use: the first one from `start` on, in a circle, that has not failed recently, or
/// `start` if all have. `blamed` has one item per endpoint and is not empty.
pub(crate) fn choose(start: usize, blamed: &[bool]) -> usize {
    let count = blamed.len().max(1);
    (0..count)
        .map(|step| (start + step) % count)
        .find(|index| blamed.get(*index) == Some(&false))
        .unwrap_or(start % count)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remote(code: Code, text: &str, outcome_unknown: bool) -> Error {
        Error::Remote { code: code as i32, text: text.into(), outcome_unknown }
    }

    #[test]
    fn only_what_is_safe_is_repeated() {
        use Kind::{Read, Write};
        for (error, kind, expected) in [
            (remote(Code::Unavailable, "etcdserver: leader changed", false), Read, true),
            (remote(Code::Unavailable, "etcdserver: leader changed", true), Write, false),
            (remote(Code::Unavailable, "etcdserver: no leader", false), Write, true),
            (remote(Code::ResourceExhausted, "etcdserver: too many requests", false), Write, true),
            (
                remote(Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded", false),
                Write,
                false,
            ),
            (remote(Code::Unknown, "panic", false), Read, false),
            (remote(Code::InvalidArgument, "x", false), Read, false),
            (remote(Code::DeadlineExceeded, "x", false), Read, false),
            (Error::TimedOut, Read, true),
            (Error::OutcomeUnknown("x".into()), Write, false),
            (Error::Invalid("x".into()), Read, false),
            (Error::NoLeader, Write, true),
            (Error::Storage("x".into()), Write, false),
        ] {
            assert_eq!(is_safe(&error, kind), expected, "{error:?} {kind:?}");
        }
    }

    #[test]
    fn a_member_that_is_down_hides_no_wrong_certificate() {
        let down = remote(Code::Unavailable, "b:1: connection refused", false);
        let untrusted = remote(Code::Unavailable, "a:1: invalid peer certificate: UnknownIssuer", false);
        assert_eq!(more_telling(untrusted.clone(), down.clone()), untrusted);
        assert_eq!(more_telling(down, untrusted.clone()), untrusted);
    }

    #[test]
    fn every_endpoint_is_tried_before_anyone_waits() {
        assert_eq!(pause(1, 3, 7), Duration::ZERO);
        assert_eq!(pause(2, 3, 7), Duration::ZERO);
        assert!(pause(3, 3, 0) >= CALLER_RETRY_MIN / 2);
        assert!(pause(1, 1, 0) > Duration::ZERO);
        for attempt in 1..200 {
            for random in [0, 999, u64::MAX] {
                assert!(pause(attempt, 1, random) <= CALLER_RETRY_MAX);
            }
        }
    }

    #[test]
    fn blamed_endpoints_come_last() {
        assert_eq!(choose(1, &[false, false, false]), 1);
        assert_eq!(choose(1, &[false, true, false]), 2);
        assert_eq!(choose(2, &[false, true, true]), 0);
        assert_eq!(choose(2, &[true, true, true]), 2);
        assert_eq!(choose(7, &[true, false]), 1);
        assert_eq!(choose(0, &[]), 0);
    }
}
