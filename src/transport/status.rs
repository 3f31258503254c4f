//! The status of a failed gRPC call, and the headers or trailers that carry it.

use std::borrow::Cow;
use std::fmt;

use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tonic::Code;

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
    /// Whether this member has refused the call because it cannot use a leader. Another member may carry it out.
    pub lacks_leader: bool,
}

impl Failure {
    /// Creates a failure.
    pub fn new(code: Code, text: impl Into<Cow<'static, str>>) -> Self {
        Self { code, text: text.into(), lacks_leader: false }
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
    let mut trailers = HeaderMap::with_capacity(3);
    trailers.insert(STATUS, HeaderValue::from(failure.code as i32));
    if let Ok(text) = HeaderValue::from_str(&percent_encoded(&failure.text)) {
        trailers.insert(MESSAGE, text);
    }
    trailers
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
