//! `--host-whitelist`. A web page can make its own name resolve to a member (DNS rebinding), and then call it from the
//! visitor's browser. Its requests still name the page's host.

use std::net::IpAddr;
use std::sync::Arc;

use http::header::HOST;
use http::uri::Authority;
use http::{Request, Response, StatusCode};

use super::callers::page_origin;
use crate::transport::AnswerBody;

/// The hosts that a request may name.
#[derive(Clone, Debug)]
pub(in crate::api) enum Hosts {
    Any,
    /// Any, but a web page must log in, or name a host that no name server decides about.
    Unlisted,
    Listed(Arc<[String]>),
}

impl Hosts {
    pub(in crate::api) fn new(hosts: &[String]) -> Self {
        match hosts {
            [] => Self::Unlisted,
            _ if hosts.iter().any(|host| host == "*") => Self::Any,
            _ => Self::Listed(hosts.into()),
        }
    }

    /// Returns the response to a request that names another host, or none. `requires_login` is false while that is unknown.
    pub(in crate::api) fn refusal<B>(
        &self,
        request: &Request<B>,
        requires_login: bool,
    ) -> Option<Response<AnswerBody>> {
        let of_header = || Authority::try_from(request.headers().get(HOST)?.as_bytes()).ok();
        let authority = request.uri().authority().cloned().or_else(of_header);
        let host = authority.as_ref().map_or("", Authority::host).trim_matches(['[', ']']);
        let is_allowed = match self {
            Self::Any => true,
            Self::Unlisted => {
                let is_fixed = host.parse::<IpAddr>().is_ok() || host.eq_ignore_ascii_case("localhost");
                is_fixed || requires_login || page_origin(request).is_none()
            }
            Self::Listed(hosts) => {
                hosts.iter().any(|listed| listed.trim_matches(['[', ']']).eq_ignore_ascii_case(host))
            }
        };
        let text = || format!("the host {host:?} is not allowed; add it to --host-whitelist, or use TLS");
        (!is_allowed).then(|| super::http::error(StatusCode::MISDIRECTED_REQUEST, &text()))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use http::header::ORIGIN;

    use super::*;

    #[test]
    fn a_page_of_an_open_store_must_use_an_address_localhost_or_a_listed_name() {
        let passes = |listed: &[&str], host: &str, is_page: bool, requires_login| {
            let hosts = Hosts::new(&listed.iter().map(ToString::to_string).collect::<Vec<_>>());
            let request = Request::post("/").header(HOST, host);
            let request = if is_page { request.header(ORIGIN, format!("http://{host}")) } else { request };
            hosts.refusal(&request.body(()).unwrap(), requires_login).is_none()
        };
        for host in ["10.0.0.1:2379", "[::1]:2379", "LocalHost:2379", "localhost"] {
            assert!(passes(&[], host, true, false), "{host}");
        }
        for host in ["store.example:2379", "localhost.example", "127.0.0.1.example", ""] {
            assert!(!passes(&[], host, true, false), "{host}");
            assert!(passes(&[], host, false, false) && passes(&[], host, true, true), "{host}");
            assert!(passes(&["a", "*"], host, true, false), "{host}");
            assert!(!passes(&["other"], host, false, true), "{host}");
        }
        assert!(passes(&["store.example"], "Store.Example:2379", true, false));
    }
}
