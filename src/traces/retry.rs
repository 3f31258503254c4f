//! When a request to the collector is repeated, as OTLP prescribes for gRPC. Pure.

use std::error::Error as _;
use std::time::Duration;

use prost::Message;
use tonic::{Code, Status};

/// Longest pause before the first repetition of a request to the collector. It doubles with each further one.
const TRACE_RETRY_FIRST: Duration = Duration::from_secs(1);
/// Maximum of that pause, unless the collector asks for a longer one.
const TRACE_RETRY_MAX: Duration = Duration::from_secs(30);
/// Name of the detail with which a collector throttles its clients.
const RETRY_INFO: &str = "/google.rpc.RetryInfo";

/// The details of a `google.rpc.Status`.
#[derive(Message)]
struct Details {
    #[prost(message, repeated, tag = "3")]
    details: Vec<Detail>,
}

/// `google.protobuf.Any`.
#[derive(Message)]
struct Detail {
    #[prost(string, tag = "1")]
    type_url: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Message)]
struct RetryInfo {
    #[prost(message, optional, tag = "1")]
    retry_delay: Option<Delay>,
}

/// `google.protobuf.Duration`.
#[derive(Message)]
struct Delay {
    #[prost(int64, tag = "1")]
    seconds: i64,
    #[prost(int32, tag = "2")]
    nanos: i32,
}

/// Returns the pause that the collector asks for.
fn requested_pause(status: &Status) -> Option<Duration> {
    let details = Details::decode(status.details()).ok()?.details;
    let info = details.iter().find(|detail| detail.type_url.ends_with(RETRY_INFO))?;
    let Delay { seconds, nanos } =
        RetryInfo::decode(info.value.as_slice()).ok()?.retry_delay.unwrap_or_default();
    Some(Duration::new(seconds.try_into().ok()?, nanos.try_into().ok()?))
}

/// Returns the pause before the next attempt, or `None` if the request must not be repeated. `retries` is the number
/// of pauses so far. `random` spreads the attempts of the members.
pub(super) fn pause(status: &Status, retries: u32, random: u64) -> Option<Duration> {
    let requested = requested_pause(status);
    let may_pass = match status.code() {
        Code::Cancelled
        | Code::DeadlineExceeded
        | Code::Aborted
        | Code::OutOfRange
        | Code::Unavailable
        | Code::DataLoss => true,
        Code::ResourceExhausted => requested.is_some(),
        // tonic reports a broken connection with various codes. A status from the collector has no source.
        _ => status.source().is_some(),
    };
    let longest = TRACE_RETRY_FIRST.saturating_mul(2_u32.saturating_pow(retries)).min(TRACE_RETRY_MAX);
    let backoff = longest * (500 + (random % 501) as u32) / 1_000;
    may_pass.then(|| backoff.max(requested.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failures_that_may_pass_are_repeated() {
        let is_repeated = |code: &i32| pause(&Status::new(Code::from(*code), ""), 0, 0).is_some();
        assert_eq!((1..=16).filter(is_repeated).collect::<Vec<_>>(), [1, 4, 10, 11, 14, 15]);
        let broken = Status::from_error(Box::new(std::io::Error::other("the connection was reset")));
        assert!(pause(&broken, 0, 0).is_some());
    }

    #[test]
    fn pauses_grow_up_to_a_limit() {
        let millis = |retries, random| pause(&Status::unavailable(""), retries, random).unwrap().as_millis();
        assert_eq!(
            [0, 1, 2, 5, 99].map(|retries| millis(retries, 500)),
            [1_000, 2_000, 4_000, 30_000, 30_000]
        );
        assert_eq!(millis(2, 0), 2_000);
    }

    #[test]
    fn a_collector_may_ask_for_a_pause() {
        let value = RetryInfo { retry_delay: Some(Delay { seconds: 7, nanos: 5 }) }.encode_to_vec();
        let details = vec![Detail { type_url: format!("type.googleapis.com{RETRY_INFO}"), value }];
        let details = Details { details }.encode_to_vec();
        let with = |code| pause(&Status::with_details(code, "", details.clone().into()), 0, 0);
        assert_eq!(with(Code::ResourceExhausted), Some(Duration::new(7, 5)));
        assert_eq!(with(Code::Unavailable), Some(Duration::new(7, 5)));
        assert_eq!(with(Code::InvalidArgument), None);
    }
}
