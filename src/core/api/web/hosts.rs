//! `--host-whitelist`. A web page can make its own name resolve to a member (DNS rebinding), and then call it from the
//! visitor's browser. Its requests still name the page's host.

use std::sync::Arc;

use http::header::HOST;
use http::uri::Authority;
use http::{Request, Response, StatusCode};

use crate::core::transport::AnswerBody;

/// The hosts that a request may name. Without any, it may name all.
#[derive(Clone, Debug, Default)]
pub(in crate::core::api) struct Hosts(Arc<[String]>);

impl Hosts {
    pub(in crate::core::api) fn new(hosts: &[String]) -> Self {
        Self(hosts.into())
    }

    /// Returns the response to a request that names another host, or none.
    pub(in crate::core::api) fn refusal<B>(&self, request: &Request<B>) -> Option<Response<AnswerBody>> {
        if self.0.is_empty() {
            return None;
        }
        let of_header = || Authority::try_from(request.headers().get(HOST)?.as_bytes()).ok();
        let authority = request.uri().authority().cloned().or_else(of_header);
        let host = authority.as_ref().map_or("", Authority::host).trim_matches(['[', ']']);
        let is_listed =
            self.0.iter().any(|listed| listed.trim_matches(['[', ']']).eq_ignore_ascii_case(host));
        let text = || format!("the host {host:?} is not allowed; add it to --host-whitelist, or use TLS");
        (!is_listed).then(|| super::http::error(StatusCode::MISDIRECTED_REQUEST, &text()))
    }
}
