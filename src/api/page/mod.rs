//! The web pages at `/`: `pods` on the admin port, `keys` on the client port. Each is one HTML document, made of
//! the files beside this one. It loads nothing else, and asks only the port that it came from.
//!
//! Only a browser gets a page: a GET that names `text/html` in `Accept`. All other requests get the answer that
//! they got before there were pages, which is etcd's.
//!
//! After a token has expired, the keys page hides everything at its next call. The open key and the edit return only if
//! the same user logs in again. Without authentication, the page polls what no watch reports: the time left of a lease,
//! compactions, and the usage of up to 10,000 keys.
//!
//! The keys page is drawn from one model (`keys/model.js`), which one connection to the JSON gateway keeps current
//! (`keys/live.js`). The pods page requests `/pods`, which asks the pods on the peer port, and so needs no leader.

use std::sync::LazyLock;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::header::{
    ACCEPT, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, VARY,
    X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};

use super::web::http::{PortKind, plain};
use crate::sha256::Sha256;
use crate::transport::AnswerBody;

/// The page of the admin port.
static PODS: LazyLock<Page> = LazyLock::new(|| {
    Page::new(
        include_str!("pods.html"),
        &[include_str!("common.css"), include_str!("pods.css")],
        &[
            include_str!("common.js"),
            include_str!("pods/cluster.js"),
            include_str!("pods/manual.js"),
            include_str!("pods/problems.js"),
            include_str!("pods/table.js"),
            include_str!("pods/main.js"),
        ],
    )
});

/// The page of the client port.
static KEYS: LazyLock<Page> = LazyLock::new(|| {
    Page::new(
        include_str!("keys.html"),
        &[include_str!("common.css"), include_str!("keys.css")],
        &[
            include_str!("common.js"),
            include_str!("keys/bytes.js"),
            include_str!("keys/diff.js"),
            include_str!("keys/draft.js"),
            include_str!("keys/calls.js"),
            include_str!("keys/places.js"),
            include_str!("keys/model.js"),
            include_str!("keys/jobs.js"),
            include_str!("keys/live.js"),
            include_str!("keys/tree.js"),
            include_str!("keys/search.js"),
            include_str!("keys/entry.js"),
            include_str!("keys/editor.js"),
            include_str!("keys/shapes.js"),
            include_str!("keys/draw_keys.js"),
            include_str!("keys/draw_usage.js"),
            include_str!("keys/draw_history.js"),
            include_str!("keys/draw_editor.js"),
            include_str!("keys/draw_entry.js"),
            include_str!("keys/draw.js"),
            include_str!("keys/main.js"),
        ],
    )
});

/// Declares pages of the manual by their paths in the repository.
macro_rules! manual {
    ($($path:literal)*) => { &[$(($path, include_str!(concat!("../../../", $path)))),*] };
}

/// The pages of the manual that problems refer to. The pods page gets them at `/?manual=PATH`, so its links work
/// without another site, and describe this version.
const MANUAL: &[(&str, &str)] = manual! {
    "docs/disasters.md" "docs/encryption.md" "docs/errors.md" "docs/operating.md" "docs/reference/kubernetes.md"
    "docs/securing.md" "docs/zones.md" "k8s/README.md"
};

/// Tags of the elements that take the styles and the scripts. They are empty in the files.
const STYLE: &str = "<style>";
const SCRIPT: &str = "<script type=\"module\">";

/// A document, and the policy that permits its own style and script and no others.
struct Page {
    text: Bytes,
    policy: String,
}

impl Page {
    /// Puts the styles and the scripts into `html`.
    fn new(html: &str, styles: &[&str], scripts: &[&str]) -> Self {
        let (style, script) = (styles.concat(), scripts.concat());
        let text = html.replacen(STYLE, &format!("{STYLE}{style}"), 1).replacen(
            SCRIPT,
            &format!("{SCRIPT}{script}"),
            1,
        );
        let digest = |text: &str| BASE64_STANDARD.encode(Sha256::digest(text));
        let policy = format!(
            "default-src 'none'; script-src 'sha256-{}'; style-src 'sha256-{}'; connect-src 'self'; \
             base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
             trusted-types 'none'",
            digest(&script),
            digest(&style)
        );
        Self { text: text.into(), policy }
    }

    fn response(&self) -> Response<AnswerBody> {
        let mut response = Response::new(AnswerBody::Plain(self.text.clone()));
        let headers = response.headers_mut();
        for (name, value) in [
            (CONTENT_TYPE, "text/html; charset=utf-8"),
            (X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (X_FRAME_OPTIONS, "DENY"),
            (REFERRER_POLICY, "no-referrer"),
            (CACHE_CONTROL, "no-store"),
            (VARY, "accept"),
        ] {
            headers.insert(name, HeaderValue::from_static(value));
        }
        if let Ok(policy) = HeaderValue::from_str(&self.policy) {
            headers.insert(CONTENT_SECURITY_POLICY, policy);
        }
        response
    }
}

/// Returns the page, if a browser asks this port for one.
pub(super) fn answer<B>(port: PortKind, request: &Request<B>) -> Option<Response<AnswerBody>> {
    if request.method() != Method::GET || request.uri().path() != "/" {
        return None;
    }
    let asked = request.uri().query().and_then(|query| query.strip_prefix("manual="));
    if let Some(text) = asked.filter(|_| port == PortKind::Admin).and_then(manual) {
        return Some(plain(StatusCode::OK, "text/plain; charset=utf-8", text));
    }
    wants_html(request.headers()).then(|| match port {
        PortKind::Admin => PODS.response(),
        PortKind::Client => KEYS.response(),
    })
}

/// Returns a page of the manual, or for an empty path the list of them.
fn manual(asked: &str) -> Option<Bytes> {
    if asked.is_empty() {
        return Some(MANUAL.iter().map(|(path, _)| *path).collect::<Vec<_>>().join("\n").into());
    }
    MANUAL.iter().find(|(path, _)| *path == asked).map(|(_, text)| Bytes::from(*text))
}

/// Returns whether the client asks for HTML by name. `*/*`, which most programs send, does not.
fn wants_html(headers: &HeaderMap) -> bool {
    let accepted = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
    accepted
        .flat_map(|value| value.split(','))
        .any(|kind| kind.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case("text/html"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use super::*;

    const BROWSER: &str = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";

    fn ask(port: PortKind, method: &str, uri: &str, accept: &str) -> Option<Response<AnswerBody>> {
        let request = Request::builder().method(method).uri(uri).header(ACCEPT, accept);
        answer(port, &request.body(()).unwrap())
    }

    #[test]
    fn only_a_browser_gets_a_page() {
        assert!(ask(PortKind::Admin, "GET", "/", BROWSER).is_some());
        assert!(ask(PortKind::Client, "GET", "/", BROWSER).is_some());
        assert!(ask(PortKind::Admin, "GET", "/?x", "Text/HTML;q=0.5").is_some());
        for (method, uri, accept) in [
            ("GET", "/", "*/*"),
            ("GET", "/", "application/json"),
            ("GET", "/", "text/*"),
            ("POST", "/", BROWSER),
            ("HEAD", "/", BROWSER),
            ("GET", "/status", BROWSER),
        ] {
            assert!(ask(PortKind::Admin, method, uri, accept).is_none(), "{method} {uri} {accept}");
        }
    }

    #[test]
    fn the_admin_port_has_the_sections_that_problems_refer_to() {
        assert!(ask(PortKind::Admin, "GET", "/?manual=docs/errors.md", "*/*").is_some());
        assert!(ask(PortKind::Admin, "GET", "/?manual=Cargo.toml", "*/*").is_none());
        assert!(ask(PortKind::Client, "GET", "/?manual=docs/errors.md", "*/*").is_none());
        for step in crate::problems::Code::ALL.iter().map(|code| code.at("", "").next_step) {
            let Some((before, after)) = step.split_once(".md") else { continue };
            let path = format!("{}.md", before.rsplit([' ', '(']).next().unwrap());
            // The page links only what has a folder.
            if path.contains('/') {
                let (_, text) = MANUAL.iter().find(|(known, _)| *known == path).expect(&step);
                let section = after.strip_prefix(", \"").and_then(|rest| rest.split('"').next());
                assert!(section.is_none_or(|title| text.contains(&format!("# {title}\n"))), "{step}");
            }
        }
    }

    /// A `</script>` in the source would end the element, and its digest would not match.
    #[test]
    fn the_policy_permits_exactly_the_pages_own_style_and_script() {
        for page in [&*PODS, &*KEYS] {
            let text = std::str::from_utf8(&page.text).unwrap();
            for (tag, end, directive) in
                [(SCRIPT, "</script>", "script-src"), (STYLE, "</style>", "style-src")]
            {
                let parts: Vec<&str> = text.split(tag).collect();
                assert_eq!(parts.len(), 2, "{tag}");
                let inside = parts[1].split(end).next().unwrap();
                let digest = BASE64_STANDARD.encode(Sha256::digest(inside));
                assert!(
                    inside.len() > 100 && page.policy.contains(&format!("{directive} 'sha256-{digest}'"))
                );
            }
            for foreign in
                ["http://", "https://", "src=", "@import", "url(", "innerHTML", " style=", "onclick="]
            {
                assert!(!text.contains(foreign), "the page has {foreign}");
            }
        }
    }
}
