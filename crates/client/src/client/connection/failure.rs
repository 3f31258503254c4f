//! Converts a gRPC status to an [`Error`], and decides whether a failed write may have taken effect.
//!
//! The rule for writes is that of etcd's own client, seen from the side of safety. A write counts as not
//! executed only if it never left this process, or if the server refused it with a code or reason that says so.
//! The outcome of any other failed write is unknown.

use std::error::Error as _;

use tonic::{Code, ConnectError, Status, TimeoutExpired};

use crate::error::reason::REASON_TRAILER;
use crate::error::{Error, Reason};
use crate::transport::tls;

/// Effect of a request on the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// None. It can be repeated.
    Read,
    /// A change. Repeating it may apply it twice.
    Write,
}

/// Converts the status of a failed call.
pub(crate) fn from_status(status: &Status, kind: Kind, endpoint: &str) -> Error {
    if has_cause::<TimeoutExpired>(status) || kind == Kind::Read && is_silent(status) {
        return timed_out(kind);
    }
    // tonic's text for a body that is no gRPC. A member's admin port answers so.
    if status.message().ends_with("while receiving response with status: 404 Not Found") {
        let text = format!("{endpoint}: the server answers with HTTP's 404, so this is no client port");
        return Error::Remote { code: Code::Unimplemented as i32, text, outcome_unknown: false };
    }
    let sent =
        !has_cause::<ConnectError>(status) && !was_unprocessed(status) && !was_certificate_refused(status);
    // A status that a server has sent has no cause. The code of a broken connection depends on the layer that noticed it.
    let is_broken = kind == Kind::Read && status.source().is_some() && !has_foreign_answer(status);
    let code = if sent && !is_broken { status.code() } else { Code::Unavailable };
    let text = match status.message() {
        _ if has_foreign_answer(status) => format!(
            "{endpoint}: the server does not answer in HTTP/2; if its port uses TLS, use https://{endpoint}"
        ),
        "" => format!("the member returned {code:?} without a message"),
        message if sent => message.to_owned(),
        _ => format!("{endpoint}: {}", root_cause(status)),
    };
    let outcome_unknown = kind == Kind::Write && sent && !reason(status).is_without_effect(code);
    Error::Remote { code: code as i32, text, outcome_unknown }
}

/// Returns the reason that a member has sent. etcd and 0.8.0 send only a text.
fn reason(status: &Status) -> Reason {
    match status.metadata().get(REASON_TRAILER) {
        Some(name) => Reason::from_name(name.to_str().unwrap_or_default()),
        None => Reason::of_text(status.message()),
    }
}

/// Returns whether the server has answered no ping. An etcd that has never had a quorum does not.
fn is_silent(status: &Status) -> bool {
    causes(status).any(|error| error.downcast_ref().is_some_and(hyper::Error::is_timeout))
}

/// Returns the error of a call whose deadline passed in this process.
pub(crate) fn timed_out(kind: Kind) -> Error {
    match kind {
        Kind::Read => Error::TimedOut,
        Kind::Write => Error::OutcomeUnknown("the member did not answer before the deadline".into()),
    }
}

/// Returns the error of a malformed answer. `what` describes the defect.
pub(crate) fn malformed(what: &str, kind: Kind) -> Error {
    Error::Remote {
        code: Code::Internal as i32,
        text: format!("the answer is malformed: {what}"),
        outcome_unknown: kind == Kind::Write,
    }
}

fn causes(status: &Status) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    std::iter::successors(status.source(), |&error| error.source())
}

/// Returns whether an error of this type is among the causes. A [`ConnectError`] means that the request never
/// left this process.
fn has_cause<E: std::error::Error + 'static>(status: &Status) -> bool {
    causes(status).any(<dyn std::error::Error>::is::<E>)
}

/// Returns whether no server processed the request, because its connection was being closed, for example by a
/// server that stops. There are two cases:
///
/// * The request still waited for the connection. Only such requests are "canceled" for hyper.
/// * The request was sent after the last one that the server announced to process (RFC 9113, section 6.8).
///   Only such requests fail with the server's GOAWAY itself.
fn was_unprocessed(status: &Status) -> bool {
    let unsent = |error: &hyper::Error| error.is_canceled();
    let goaway = |error: &h2::Error| {
        error.is_go_away() && error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR)
    };
    causes(status)
        .any(|error| error.downcast_ref().is_some_and(unsent) || error.downcast_ref().is_some_and(goaway))
}

/// Returns whether the server's bytes are no HTTP/2. The first ones of an HTTP/1.1 answer or a TLS alert look
/// like the length of a frame that is far too large.
fn has_foreign_answer(status: &Status) -> bool {
    let is_foreign =
        |error: &h2::Error| error.is_library() && error.reason() == Some(h2::Reason::FRAME_SIZE_ERROR);
    causes(status).any(|error| error.downcast_ref().is_some_and(is_foreign))
}

/// Returns whether the server closed the connection because of the client's certificate, before it processed
/// any request.
fn was_certificate_refused(status: &Status) -> bool {
    causes(status).any(|error| tls::says_certificate_is_refused(&error.to_string()))
}

/// Returns the innermost cause. The outer text of a connection error is only "tcp connect error".
fn root_cause(status: &Status) -> String {
    causes(status).last().map_or_else(|| status.message().to_owned(), ToString::to_string)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unknown(code: Code, text: &str, kind: Kind) -> bool {
        from_status(&Status::new(code, text), kind, "a:1").is_outcome_unknown()
    }

    #[test]
    fn a_read_is_never_of_unknown_outcome() {
        for code in 0..=16 {
            assert!(!unknown(Code::from_i32(code), "x", Kind::Read), "{code}");
        }
    }

    #[test]
    fn a_write_is_of_unknown_outcome_unless_the_server_says_that_it_is_not() {
        for (code, text, expected) in [
            (Code::Unavailable, "etcdserver: request timed out", true),
            (Code::Unavailable, "etcdserver: leader changed", true),
            (Code::Unavailable, "etcdserver: server stopped", true),
            (Code::Unavailable, "", true),
            (Code::DeadlineExceeded, "context deadline exceeded", true),
            (Code::Cancelled, "x", true),
            (Code::Unknown, "x", true),
            (Code::Internal, "x", true),
            (Code::DataLoss, "x", true),
            (Code::Aborted, "x", true),
            (Code::DataLoss, "etcdserver: corrupt cluster", false),
            (Code::Unavailable, "etcdserver: no leader", false),
            (Code::Unavailable, "there is no connection available", false),
            (Code::Unavailable, "outcome unknown: the member is stopping; nothing was proposed", true),
            (Code::ResourceExhausted, "etcdserver: too many requests", false),
            (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded", false),
            (Code::InvalidArgument, "etcdserver: key is not provided", false),
            (Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted", false),
        ] {
            assert_eq!(unknown(code, text, Kind::Write), expected, "{code:?} {text}");
        }
    }

    #[test]
    fn the_trailer_overrules_the_text() {
        for (text, name, expected) in [
            ("a more helpful text", "no-leader", false),
            ("etcdserver: no leader", "timed-out", true),
            ("etcdserver: no leader", "of-a-later-version", true),
        ] {
            let mut status = Status::unavailable(text);
            status.metadata_mut().insert(REASON_TRAILER, name.parse().unwrap());
            assert_eq!(from_status(&status, Kind::Write, "a:1").is_outcome_unknown(), expected, "{name}");
        }
    }

    #[test]
    fn a_read_is_repeated_after_a_broken_connection_whatever_its_text() {
        use crate::client::remote::retry::is_safe;
        let broken = || Status::from_error(Box::new(std::io::Error::other("new words")));
        assert!(is_safe(&from_status(&broken(), Kind::Read, "a:1"), Kind::Read));
        assert!(from_status(&broken(), Kind::Write, "a:1").is_outcome_unknown());
        assert!(!is_safe(&from_status(&Status::unknown("transport error"), Kind::Read, "a:1"), Kind::Read));
    }

    #[tokio::test]
    async fn a_write_that_waited_for_a_connection_which_was_closed_was_not_executed() {
        use http_body_util::Empty;
        use hyper_util::rt::{TokioExecutor, TokioIo};
        let (near, far) = tokio::io::duplex(1 << 10);
        let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(near));
        let (mut requests, connection) = handshake.await.unwrap();
        let waiting = requests.send_request(http::Request::new(Empty::<bytes::Bytes>::new()));
        drop((connection, far));
        let status = Status::from_error(Box::new(waiting.await.unwrap_err()));
        assert_eq!(status.code(), Code::Cancelled);
        let error = from_status(&status, Kind::Write, "a:1");
        assert!(!error.is_outcome_unknown(), "{error}");
        assert!(crate::client::remote::retry::is_safe(&error, Kind::Write), "{error}");
    }

    #[tokio::test]
    async fn a_write_that_came_after_the_servers_farewell_was_not_executed_and_one_before_it_may_have_been() {
        use http_body_util::Empty;
        use hyper_util::rt::{TokioExecutor, TokioIo};
        for looked_at in [false, true] {
            let (near, far) = tokio::io::duplex(1 << 10);
            let (handshake, server) = tokio::join!(
                hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(near)),
                h2::server::handshake(far)
            );
            let ((mut requests, connection), mut server) = (handshake.unwrap(), server.unwrap());
            tokio::spawn(connection);
            let request = http::Request::get("http://a/").body(Empty::<bytes::Bytes>::new()).unwrap();
            let waiting = tokio::spawn(requests.send_request(request));
            if looked_at {
                let _request = server.accept().await.unwrap().unwrap();
                drop(server);
            } else {
                server.abrupt_shutdown(h2::Reason::NO_ERROR);
                while server.accept().await.is_some() {}
            }
            let status = Status::from_error(Box::new(waiting.await.unwrap().unwrap_err()));
            let error = from_status(&status, Kind::Write, "a:1");
            assert_eq!(error.is_outcome_unknown(), looked_at, "{error}");
        }
    }

    #[tokio::test]
    async fn a_server_that_answers_otherwise_is_named() {
        use http_body_util::Empty;
        use hyper_util::rt::{TokioExecutor, TokioIo};
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        /// Type of the frame that begins a request.
        const HEADERS: u8 = 1;
        for answer in [&b"HTTP/1.1 400 Bad Request\r\n\r\n"[..], &[0x15, 3, 1, 0, 2, 2, 70, 0, 0]] {
            let (near, mut far) = tokio::io::duplex(1 << 10);
            let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(near));
            let (mut requests, connection) = handshake.await.unwrap();
            tokio::spawn(connection);
            let request = http::Request::get("http://a/").body(Empty::<bytes::Bytes>::new()).unwrap();
            let waiting = tokio::spawn(requests.send_request(request));
            let mut received = [0; 24];
            far.read_exact(&mut received).await.unwrap();
            while received[3] != HEADERS {
                far.read_exact(&mut received[..9]).await.unwrap();
                let length = u32::from_be_bytes([0, received[0], received[1], received[2]]);
                far.read_exact(&mut vec![0; length as usize]).await.unwrap();
            }
            far.write_all(answer).await.unwrap();
            let status = Status::from_error(Box::new(waiting.await.unwrap().unwrap_err()));
            let error = from_status(&status, Kind::Read, "a:1");
            assert!(!crate::client::remote::retry::is_safe(&error, Kind::Read), "{error}");
            assert!(error.to_string().contains("if its port uses TLS, use https://a:1"), "{error}");
        }
    }

    #[test]
    fn a_deadline_that_passed_here_is_no_answer_of_the_server() {
        let expired = || Status::from_error(Box::new(TimeoutExpired(())));
        assert_eq!(from_status(&expired(), Kind::Read, "a:1"), Error::TimedOut);
        assert!(from_status(&expired(), Kind::Write, "a:1").is_outcome_unknown());
    }

    #[test]
    fn a_request_that_never_left_was_not_executed_and_says_why() {
        let io = std::io::Error::new(std::io::ErrorKind::ConnectionRefused, "connection refused");
        let status = Status::from_error(Box::new(ConnectError(Box::new(io))));
        let error = from_status(&status, Kind::Write, "a:1");
        assert!(!error.is_outcome_unknown());
        assert_eq!(error.to_string(), "a:1: connection refused (Unavailable)");
    }
}
