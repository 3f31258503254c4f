//! What the headers of a request tell about its caller: a web page, or a program.

use http::header::{CONNECTION, ORIGIN, UPGRADE, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Version};

/// Returns the origin of the web page that has sent a request; `None` for a program.
///
/// Many websocket libraries send an `Origin` too. A page cannot change the `User-Agent` of a websocket, and that of every
/// browser has `Mozilla/`. It can change that of other requests, but cannot make them look like an upgrade.
pub(in crate::api) fn page_origin<B>(request: &Request<B>) -> Option<&HeaderValue> {
    let headers = request.headers();
    let names_browser = |agent: &HeaderValue| String::from_utf8_lossy(agent.as_bytes()).contains("Mozilla/");
    let is_browser =
        headers.get_all(USER_AGENT).iter().any(names_browser) || headers.contains_key("sec-fetch-site");
    headers.get(ORIGIN).filter(|_| is_browser || !is_upgrade(request))
}

/// Returns whether a request asks for an upgrade to a websocket.
pub(in crate::api) fn is_upgrade<B>(request: &Request<B>) -> bool {
    request.version() == Version::HTTP_11
        && lists(request.headers(), &CONNECTION, "upgrade")
        && lists(request.headers(), &UPGRADE, "websocket")
}

/// Returns whether a header is a list that contains `word`.
pub(in crate::api) fn lists(headers: &HeaderMap, name: &HeaderName, word: &str) -> bool {
    let values = headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|listed| listed.trim().eq_ignore_ascii_case(word))
}
