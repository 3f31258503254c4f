//! The status of a failed gRPC call, and the headers or trailers that carry it.

use std::borrow::Cow;
use std::fmt;

use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use setstone_client::internal::REASON_TRAILER;
use tonic::Code;
use tonic::metadata::MetadataMap;

use crate::error::Reason;

/// Header or trailer with the status code.
pub const STATUS: HeaderName = HeaderName::from_static("grpc-status");
/// Header or trailer with the status message.
pub const MESSAGE: HeaderName = HeaderName::from_static("grpc-message");

/// A failed call, as its client sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The status code.
    pub code: Code,
    /// The status message.
    pub text: Cow<'static, str>,
    /// What decisions depend on. The client gets it in a trailer.
    pub reason: Reason,
}

impl Failure {
    /// Creates a failure on which no decision depends.
    pub fn new(code: Code, text: impl Into<Cow<'static, str>>) -> Self {
        Self { code, text: text.into(), reason: Reason::Other }
    }

    /// Sets the reason.
    #[must_use]
    pub fn because(self, reason: Reason) -> Self {
        Self { reason, ..self }
    }

    /// Returns whether this member has refused the call because it cannot use a leader. Another member may carry it out.
    pub fn lacks_leader(&self) -> bool {
        self.reason == Reason::NoLeader
    }
}

impl From<Failure> for tonic::Status {
    fn from(failure: Failure) -> Self {
        let metadata = MetadataMap::from_headers(reason_trailer(failure.reason));
        Self::with_metadata(failure.code, failure.text, metadata)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({:?})", self.text, self.code)
    }
}

impl std::error::Error for Failure {}

/// Returns the trailers of a stream that failed.
pub fn trailers(failure: &Failure) -> HeaderMap {
    let mut trailers = reason_trailer(failure.reason);
    trailers.insert(STATUS, HeaderValue::from(failure.code as i32));
    if let Ok(text) = HeaderValue::from_str(&percent_encoded(&failure.text)) {
        trailers.insert(MESSAGE, text);
    }
    trailers
}

fn reason_trailer(reason: Reason) -> HeaderMap {
    // The names are ASCII.
    let value = HeaderValue::try_from(reason.name()).ok();
    value.map(|value| (HeaderName::from_static(REASON_TRAILER), value)).into_iter().collect()
}

/// Encodes a status message as the gRPC protocol requires: printable ASCII except the percent sign stays,
/// every other byte becomes `%XX`.
fn percent_encoded(text: &str) -> Cow<'_, str> {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
    utf8_percent_encode(text, ESCAPED).into()
}

/// Returns the trailers of a successful call.
pub(crate) fn ok() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(STATUS, HeaderValue::from_static("0"));
    trailers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_travels_in_a_trailer_also_through_tonic() {
        let failure = Failure::new(Code::Unavailable, "any words").because(Reason::NoLeader);
        let through_tonic = tonic::Status::from(failure.clone()).metadata().clone().into_headers();
        for headers in [trailers(&failure), through_tonic] {
            assert_eq!(headers.get("setstone-reason"), Some(&HeaderValue::from_static("no-leader")));
        }
    }
}
