//! gRPC metadata from the headers of an HTTP request. Like grpc-gateway, this passes on `authorization` and
//! headers with the prefix `Grpc-Metadata-`; also `token`, etcd's own name. Also reads the client's time-out.

use std::time::Duration;

use http::{HeaderMap, HeaderName};
use tonic::Code;

use crate::api::wire::deadline;
use crate::transport::Failure;

/// Prefix of headers that are meant for the gRPC method.
const PREFIX: &str = "grpc-metadata-";

/// Returns the metadata for the call.
pub(super) fn of(headers: &HeaderMap) -> HeaderMap {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        let passed = match name.as_str() {
            "authorization" | "token" => Some(name.clone()),
            name => name
                .strip_prefix(PREFIX)
                .filter(|rest| !is_reserved(rest))
                .and_then(|rest| HeaderName::try_from(rest).ok()),
        };
        if let Some(passed) = passed.filter(|_| value.to_str().is_ok()) {
            metadata.append(passed, value.clone());
        }
    }
    metadata
}

/// Returns whether gRPC itself uses a header. Clients must not set these.
fn is_reserved(name: &str) -> bool {
    name.starts_with("grpc-") || matches!(name, "content-type" | "te")
}

/// Returns the client's time-out, or `None` if it has none.
pub(super) fn timeout(headers: &HeaderMap) -> Result<Option<Duration>, Failure> {
    let Some(value) = headers.get(deadline::HEADER) else { return Ok(None) };
    let wrong = || {
        let shown = String::from_utf8_lossy(value.as_bytes()).chars().take(32).collect::<String>();
        Failure::new(Code::InvalidArgument, format!("invalid grpc-timeout: {shown}"))
    };
    value.to_str().ok().and_then(deadline::parse).map(Some).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use http::HeaderValue;

    use super::*;

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        pairs
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)))
            .collect()
    }

    #[test]
    fn what_is_meant_for_the_method_is_passed_on_and_nothing_else() {
        let given = headers(&[
            ("authorization", "Bearer x"),
            ("token", "y"),
            ("grpc-metadata-hasleader", "true"),
            ("grpc-metadata-content-type", "text/html"),
            ("grpc-metadata-grpc-encoding", "gzip"),
            ("grpc-metadata-", "empty"),
            ("cookie", "z"),
            ("host", "h"),
        ]);
        let expected = headers(&[("authorization", "Bearer x"), ("token", "y"), ("hasleader", "true")]);
        assert_eq!(of(&given), expected);
    }

    #[test]
    fn timeouts_are_read() {
        let read = |text: &'static str| timeout(&headers(&[("grpc-timeout", text)]));
        assert_eq!(timeout(&HeaderMap::new()).unwrap(), None);
        for (text, expected) in [
            ("1H", Duration::from_hours(1)),
            ("2M", Duration::from_mins(2)),
            ("3S", Duration::from_secs(3)),
            ("4m", Duration::from_millis(4)),
            ("5u", Duration::from_micros(5)),
            ("99999999n", Duration::from_nanos(99_999_999)),
        ] {
            assert_eq!(read(text).unwrap(), Some(expected), "{text}");
        }
        for text in ["", "S", "1", "-1S", "1s", "1.5S", "+1S", "999999999S"] {
            assert_eq!(read(text).unwrap_err().code, Code::InvalidArgument, "{text}");
        }
    }
}
