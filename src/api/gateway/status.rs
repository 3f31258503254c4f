//! Failures as HTTP responses: grpc-gateway's status codes, with code and text as JSON.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderValue, Response, StatusCode};
use serde_json::{Map, Value};
use tonic::Code;

use crate::transport::{AnswerBody, Failure};

/// Content type of all answers of the gateway.
pub(super) const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// How a failure is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// As the whole body: for a call with one response.
    Bare,
    /// As `{"error":…}` and a line end: for a streaming call.
    Line,
}

/// Returns the HTTP status for a gRPC code.
pub(super) fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        // 499 is nginx's code for a request that the client closed; the `http` crate has no name for it.
        Code::Cancelled => StatusCode::from_u16(499).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// Returns the failure as JSON.
pub(super) fn text(failure: &Failure, form: Form) -> Bytes {
    let mut status = Map::new();
    status.insert("code".into(), Value::from(failure.code as i32));
    // As in every message, an empty field is omitted.
    if !failure.text.is_empty() {
        status.insert("message".into(), Value::from(failure.text.as_ref()));
    }
    let status = Value::Object(status);
    match form {
        Form::Bare => status.to_string().into(),
        Form::Line => format!("{{\"error\":{status}}}\n").into(),
    }
}

/// Returns the response to a call that failed before its first message.
pub(super) fn response(failure: &Failure, form: Form) -> Response<AnswerBody> {
    let mut response = Response::new(AnswerBody::Plain(text(failure, form)));
    *response.status_mut() = http_status(failure.code);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, JSON);
    if failure.code == Code::Unauthenticated
        && form == Form::Bare
        && let Ok(text) = HeaderValue::from_str(&failure.text)
    {
        headers.insert(WWW_AUTHENTICATE, text);
    }
    response
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use super::*;

    #[test]
    fn every_code_has_the_status_of_grpc_gateway() {
        let statuses: Vec<u16> = (0..=16).map(|code| http_status(Code::from(code)).as_u16()).collect();
        assert_eq!(
            statuses,
            [200, 499, 500, 400, 504, 404, 409, 403, 429, 400, 409, 400, 501, 500, 503, 500, 401]
        );
    }

    #[test]
    fn failures_are_json() {
        let failure = Failure::new(Code::Unknown, "\"leader\" field\nmust be provided");
        let bare: Value = serde_json::from_slice(&text(&failure, Form::Bare)).unwrap();
        assert_eq!(bare, serde_json::json!({"code": 2, "message": "\"leader\" field\nmust be provided"}));
        let line = text(&failure, Form::Line);
        assert_eq!(std::str::from_utf8(&line).unwrap().matches('\n').count(), 1);
        let line: Value = serde_json::from_slice(&line).unwrap();
        assert_eq!(line, serde_json::json!({ "error": bare }));
        assert_eq!(text(&Failure::new(Code::NotFound, ""), Form::Bare), r#"{"code":5}"#);
    }

    #[test]
    fn who_is_not_known_is_told_to_authenticate() {
        let failure = Failure::new(Code::Unauthenticated, "etcdserver: invalid auth token");
        let response = response(&failure, Form::Bare);
        assert_eq!(response.status(), StatusCode::UNAUTHORIZED);
        assert_eq!(response.headers()[WWW_AUTHENTICATE], "etcdserver: invalid auth token");
    }
}
