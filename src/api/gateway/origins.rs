//! Origins of web pages that may call the gateway and read answers: etcd's `--cors`.
//!
//! The headers of CORS only keep a page from reading an answer. A browser opens a websocket, and sends a POST with
//! plain text, without asking the server first. So the gateway refuses the calls of other pages itself.

use std::collections::BTreeSet;

use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, HOST, ORIGIN,
};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Request};

use crate::api::web::callers::page_origin;

/// Stands for every origin.
const ANY: &str = "*";

/// Origins that are permitted beside the member's own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Origins(BTreeSet<String>);

impl Origins {
    /// Creates the set. `*` permits all origins.
    pub(super) fn new(origins: &[String]) -> Self {
        Self(origins.iter().cloned().collect())
    }

    /// Returns the origin that may read the answer to a request with these headers.
    pub(super) fn allowed(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        if self.0.contains(ANY) {
            return Some(HeaderValue::from_static(ANY));
        }
        let origin = headers.get(ORIGIN)?;
        origin.to_str().is_ok_and(|text| self.0.contains(text)).then(|| origin.clone())
    }

    /// Returns whether a request may call the gateway: it comes from no web page, from the member's own, or from
    /// a permitted one.
    pub(super) fn may_call<B>(&self, request: &Request<B>) -> bool {
        let Some(origin) = page_origin(request) else { return true };
        self.allowed(request.headers()).is_some() || is_own(origin, request)
    }
}

/// Returns whether the page at `origin` was served by the address that `request` is sent to.
fn is_own<B>(origin: &HeaderValue, request: &Request<B>) -> bool {
    // Only the browser sets this header, and it stays true behind a proxy that changes the host. Browsers omit it
    // without TLS, except for their own machine.
    if let Some(site) = request.headers().get("sec-fetch-site") {
        return site == "same-origin";
    }
    let host = request.headers().get(HOST).and_then(|host| host.to_str().ok());
    let host = request.uri().authority().map(Authority::as_str).or(host);
    let page = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
    host.zip(page).is_some_and(|(host, (_, page))| host.eq_ignore_ascii_case(page))
}

/// Adds the headers that permit a browser to read the answer. The values are etcd's.
pub(super) fn allow(origin: HeaderValue, headers: &mut HeaderMap) {
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE"));
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(
        ACCESS_CONTROL_ALLOW_HEADERS,
        HeaderValue::from_static("accept, content-type, authorization"),
    );
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use super::*;

    #[test]
    fn origins_are_allowed_as_etcd_does() {
        let from = |origin: &'static str| HeaderMap::from_iter([(ORIGIN, HeaderValue::from_static(origin))]);
        let one = Origins::new(&["https://a.example".into()]);
        let all = Origins::new(&["https://a.example".into(), "*".into()]);
        assert_eq!(all.allowed(&HeaderMap::new()).unwrap(), "*");
        assert_eq!(all.allowed(&from("https://b.example")).unwrap(), "*");
        assert_eq!(Origins::default().allowed(&from("https://a.example")), None);
        assert_eq!(one.allowed(&from("https://a.example")).unwrap(), "https://a.example");
        for other in ["https://a.example.evil", "http://a.example", "null", ""] {
            assert_eq!(one.allowed(&from(other)), None, "{other}");
        }
        assert_eq!(one.allowed(&HeaderMap::new()), None);
    }

    #[test]
    fn programs_and_the_own_page_may_call_whatever_is_listed() {
        let one = Origins::new(&["https://a.example".into()]);
        for (uri, headers, may) in [
            ("/", &[("host", "m:2379")][..], true),
            ("/", &[("host", "m:2379"), ("origin", "https://a.example")], true),
            ("/", &[("host", "m:2379"), ("origin", "http://m:2379")], true),
            ("https://m:2379/", &[("origin", "https://m:2379")], true),
            ("/", &[("host", "inner"), ("origin", "https://proxy"), ("sec-fetch-site", "same-origin")], true),
            ("/", &[("host", "m"), ("origin", "http://m"), ("sec-fetch-site", "cross-site")], false),
            ("/", &[("host", "m:2379"), ("origin", "http://m:8080")], false),
            ("/", &[("host", "m:2379"), ("origin", "null")], false),
            ("/", &[("origin", "https://b.example")], false),
        ] {
            let request =
                headers.iter().fold(Request::post(uri), |all, (name, value)| all.header(*name, *value));
            let request = request.body(()).unwrap();
            assert_eq!(one.may_call(&request), may, "{headers:?}");
            assert!(Origins::new(&["*".into()]).may_call(&request), "{headers:?}");
            let is_listed = headers.contains(&("origin", "https://a.example"));
            assert_eq!(Origins::default().may_call(&request), may && !is_listed, "{headers:?}");
        }
    }
}
