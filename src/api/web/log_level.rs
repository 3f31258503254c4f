//! The log level of the process, on the admin port: `/config/local/log`, as in older versions of etcd.
//!
//! The admin port has no authentication, so only processes on the member's machine, or in its pod, may change the
//! level. A sidecar is such a process, but it passes on the requests of other pods.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use bytes::Bytes;
use http::header::ALLOW;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body::Body;
use http_body_util::{BodyExt as _, Limited};
use serde::Deserialize;

use super::http::{JSON, error, plain};
use crate::api::context::Context;
use crate::audit::{Action, Audit, Subject};
use crate::config::duration;
use crate::env::log_filter::LogFilter;
use crate::limits;
use crate::transport::AnswerBody;
use crate::transport::unread::Answers;

/// Maximum size of a request for another log level, in bytes.
const LOG_LEVEL_BYTES: usize = 4 << 10;

/// Path of the log level.
pub(in crate::api) const PATH: &str = "/config/local/log";

const NOT_LOCAL: &str = "only processes on the member's machine, or in its pod, may change the log level, and not through a proxy";

/// Beginnings of the names of headers that proxies add: the standard ones, Envoy's and Linkerd's.
const PROXY_HEADERS: [&str; 6] = ["forwarded", "via", "x-forwarded-", "x-real-ip", "x-envoy-", "l5d-"];

/// Returns whether a connection from this address is from a process on this machine. `own` is the listener's address.
///
/// Linux gives connections to every loopback address the source 127.0.0.1. Another one was chosen on purpose, as
/// Istio's sidecar chooses 127.0.0.6 for the connections of other pods.
pub(in crate::api) fn is_local(from: IpAddr, own: Option<IpAddr>) -> bool {
    let from = from.to_canonical();
    from == Ipv4Addr::LOCALHOST || from == Ipv6Addr::LOCALHOST || Some(from) == own
}

fn is_forwarded(headers: &HeaderMap) -> bool {
    headers.keys().any(|name| PROXY_HEADERS.iter().any(|start| name.as_str().starts_with(start)))
}

/// The body of a change.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    #[serde(rename = "Level", alias = "level")]
    level: String,
    /// Time after which the member returns to its own level.
    #[serde(rename = "For", alias = "for", default)]
    time: Option<String>,
}

/// Answers a request for the log level, or changes it. `is_local` tells whether the client is on this machine.
pub(in crate::api) async fn answer<B>(
    api: &Context,
    answers: &Answers,
    request: Request<B>,
    is_local: bool,
) -> Response<AnswerBody>
where
    B: Body<Data = Bytes>,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let Some(filter) = LogFilter::of_process() else {
        return error(StatusCode::NOT_FOUND, "the log belongs to the program that embeds this member");
    };
    let address = answers.visitor().map_or("", |visitor| &visitor.address);
    match *request.method() {
        Method::GET => {
            let text = serde_json::json!({ "Level": filter.now() }).to_string() + "\n";
            plain(StatusCode::OK, JSON, text)
        }
        Method::PUT if !is_local || is_forwarded(request.headers()) => {
            log(api.audit.as_ref(), address, Err(NOT_LOCAL), &Subject::default());
            error(StatusCode::FORBIDDEN, NOT_LOCAL)
        }
        Method::PUT => {
            let body = Limited::new(request.into_body(), LOG_LEVEL_BYTES).collect();
            let body = match tokio::time::timeout(limits::REQUEST_BODY_TIMEOUT, body).await {
                Ok(Ok(body)) => body.to_bytes(),
                Ok(Err(reason)) => return error(StatusCode::BAD_REQUEST, &format!("Invalid body: {reason}")),
                Err(_) => return error(StatusCode::REQUEST_TIMEOUT, "the request did not arrive in time"),
            };
            match change(api, address, filter, &body) {
                Ok(()) => {
                    let mut response = plain(StatusCode::NO_CONTENT, JSON, Bytes::new());
                    response.headers_mut().clear();
                    response
                }
                Err(reason) => error(StatusCode::BAD_REQUEST, &reason),
            }
        }
        _ => {
            let mut response = error(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, PUT"));
            response
        }
    }
}

fn log(audit: Option<&Audit>, address: &str, result: Result<Option<i64>, &str>, subject: &Subject) {
    if let Some(audit) = audit {
        audit.log(Action { user: "", address, method: "SetLogLevel", result }, subject);
    }
}

/// Changes the level as `body` says. The texts are etcd's.
fn change(api: &Context, address: &str, filter: &'static LogFilter, body: &[u8]) -> Result<(), String> {
    let (level, time) = read(body)?;
    let invalid = |reason| format!("Invalid log level {level}: {reason}");
    let report = || {
        tracing::warn!(
            filter = level,
            returns_after = time.map(tracing::field::debug),
            "the log level was changed"
        );
    };
    filter.check(&level).map_err(invalid)?;
    // The new level may hide the line. If the present one does, the new one gets its chance.
    let is_reported = tracing::enabled!(tracing::Level::WARN);
    if is_reported {
        report();
    }
    let change = filter.change(&level).map_err(invalid)?;
    if !is_reported {
        report();
    }
    let subject = |level: &str| Subject::default().with_text("level", level);
    log(api.audit.as_ref(), address, Ok(None), &subject(&level));
    if let Some(time) = time {
        let (stopping, audit) = (api.stopping.clone(), api.audit.clone());
        tokio::spawn(async move {
            if tokio::time::timeout(time, stopping.cancelled()).await.is_err() && filter.restore(change) {
                tracing::warn!(level = filter.now(), "the log level is as before");
                log(audit.as_ref(), "", Ok(None), &subject(&filter.now()));
            }
        });
    }
    Ok(())
}

/// Returns the filter and its time. Levels are written as in etcd, in any case.
fn read(body: &[u8]) -> Result<(String, Option<Duration>), String> {
    let change: Change =
        serde_json::from_slice(body).map_err(|error| format!("Invalid json body: {error}"))?;
    let time = change.time.as_deref().map(duration::parse).transpose()?;
    if time.is_some_and(|time| time > limits::LOG_LEVEL_LONGEST) {
        return Err(format!("the log level can be changed for at most {:?}", limits::LOG_LEVEL_LONGEST));
    }
    let level = change.level.trim().to_ascii_lowercase();
    if level.is_empty() {
        return Err("Invalid log level: it is empty".into());
    }
    Ok((if level == "warning" { "warn".into() } else { level }, time))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_addresses_that_a_local_process_gets_are_local() {
        let local = |from: &str, own: &str| is_local(from.parse().unwrap(), own.parse().ok());
        for from in ["127.0.0.1", "::1", "::ffff:127.0.0.1", "10.0.0.5"] {
            assert!(local(from, "10.0.0.5"), "{from}");
        }
        for from in ["127.0.0.6", "::6", "::ffff:127.0.0.6", "10.0.0.5"] {
            assert!(!local(from, "0.0.0.0"), "{from}");
        }
    }

    #[test]
    fn a_body_has_a_level_and_perhaps_a_time() {
        assert_eq!(read(br#"{"Level":"DEBUG"}"#), Ok(("debug".into(), None)));
        let ten_minutes = Some(Duration::from_mins(10));
        assert_eq!(read(br#"{"level":"Warning","for":"10m"}"#), Ok(("warn".into(), ten_minutes)));
        for (body, reason) in [
            (&b"DEBUG"[..], "Invalid json body"),
            (br#"{"Level":" "}"#, "it is empty"),
            (br#"{"Level":"debug","For":"soon"}"#, "not a duration"),
            (br#"{"Level":"debug","For":"9999h"}"#, "at most"),
            (br#"{"Level":"debug","Until":"10m"}"#, "unknown field"),
        ] {
            assert!(read(body).unwrap_err().contains(reason), "{body:?}");
        }
    }
}
