//! Parses the text of an endpoint: `host:port`, with or without `http://` or `https://`, or the path of a Unix
//! socket with `unix://` or `unixs://`.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use http::Uri;

use crate::error::urls_without_passwords;

/// Address at which a member serves clients.
///
/// ```
/// # use setstone_client as setstone;
/// use setstone::client::Endpoint;
///
/// let endpoint: Endpoint = "https://setstone-0.example:2379".parse()?;
/// assert_eq!(endpoint.authority(), "setstone-0.example:2379");
/// # Ok::<(), setstone::client::EndpointError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    uri: Uri,
    scheme: Scheme,
    /// The URL of a Unix socket. `uri` then has the name that its certificate must contain.
    socket: Option<String>,
}

/// Scheme that the text specifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scheme {
    /// None.
    Unspecified,
    /// Plain HTTP.
    Http,
    /// HTTP over TLS.
    Https,
}

/// Error for a text that is not an endpoint.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("endpoint {text:?}: {reason}")]
pub struct EndpointError {
    /// The text, without a password.
    pub text: String,
    /// What is wrong with it.
    pub reason: &'static str,
}

const HAS_USER: &str = "has a user; use only host:port";

impl Endpoint {
    /// Returns the endpoint as `http://host:port` or `https://host:port`. A Unix socket has neither host nor
    /// port; see [`Endpoint::socket`].
    pub fn uri(&self) -> &Uri {
        &self.uri
    }

    /// Returns the URI for a client, and whether it uses TLS. Without a scheme in the text, a client with TLS
    /// settings uses TLS, as etcd's clients do.
    #[doc(hidden)]
    pub fn for_client(&self, has_tls: bool) -> (Uri, bool) {
        let is_secure = self.scheme == Scheme::Https || self.scheme == Scheme::Unspecified && has_tls;
        let scheme = if is_secure { http::uri::Scheme::HTTPS } else { http::uri::Scheme::HTTP };
        let mut parts = self.uri.clone().into_parts();
        parts.scheme = Some(scheme);
        (Uri::from_parts(parts).unwrap_or_else(|_| self.uri.clone()), is_secure)
    }

    /// Returns the path, if this is a Unix socket.
    pub fn socket(&self) -> Option<&Path> {
        self.socket.as_deref()?.split_once("://").map(|(_, path)| Path::new(path))
    }

    /// Returns the host and the port, separated by a colon, or the URL of a Unix socket.
    pub fn authority(&self) -> &str {
        if let Some(socket) = &self.socket {
            return socket;
        }
        self.uri.authority().map_or("", http::uri::Authority::as_str)
    }

    /// Parses a list of endpoints, separated by commas.
    ///
    /// # Errors
    /// [`EndpointError`] if the list is empty or one of its items is not an endpoint.
    pub fn list(text: &str) -> Result<Vec<Self>, EndpointError> {
        let list: Vec<Self> = text
            .split(',')
            .map(str::trim)
            .filter(|item| !item.is_empty())
            .map(str::parse)
            .collect::<Result<_, _>>()
            .map_err(|error| match urls_without_passwords(text) {
                // A comma in a password has split it, and the error has a part of it.
                hidden if hidden != text => EndpointError { text: hidden, reason: HAS_USER },
                _ => error,
            })?;
        if list.is_empty() {
            return Err(EndpointError { text: text.into(), reason: "the list is empty" });
        }
        Ok(list)
    }
}

impl FromStr for Endpoint {
    type Err = EndpointError;

    fn from_str(text: &str) -> Result<Self, EndpointError> {
        let fail = |reason| EndpointError { text: urls_without_passwords(text), reason };
        if text.starts_with("unix:") || text.starts_with("unixs:") {
            return socket(text).ok_or_else(|| fail("is not unix://PATH or unixs://PATH"));
        }
        let (scheme, rest) = match text.split_once("://") {
            Some(("http", rest)) => (Scheme::Http, rest),
            Some(("https", rest)) => (Scheme::Https, rest),
            Some(_) => return Err(fail("the scheme is not http, https, unix or unixs")),
            None => (Scheme::Unspecified, text),
        };
        let rest = rest.strip_suffix('/').unwrap_or(rest);
        let begin = if scheme == Scheme::Https { "https" } else { "http" };
        let uri: Uri = format!("{begin}://{rest}/").parse().map_err(|_| fail("is not host:port"))?;
        if uri.path() != "/" || uri.query().is_some() {
            return Err(fail("has a path; use only host:port"));
        }
        match uri.authority() {
            None => Err(fail("has no host")),
            Some(authority) if authority.as_str().contains('@') => Err(fail(HAS_USER)),
            Some(authority) if authority.host().is_empty() => Err(fail("has no host")),
            Some(authority) if authority.port_u16().unwrap_or(0) == 0 => {
                Err(fail("has no port from 1 to 65535"))
            }
            Some(_) => Ok(Self { uri, scheme, socket: None }),
        }
    }
}

/// Reads the URL of a Unix socket as etcd's clients do. `unix` uses TLS if the client has TLS settings.
fn socket(text: &str) -> Option<Endpoint> {
    let (scheme, path) = text.split_once(':')?;
    let kind = match scheme {
        "unix" => Scheme::Unspecified,
        "unixs" => Scheme::Https,
        _ => return None,
    };
    let path = path.strip_prefix("//").unwrap_or(path);
    let file = Path::new(path).file_name()?.to_str()?;
    let name = file.split_once(':').map_or(file, |(name, _)| name);
    // A file can have a name that no certificate and no URI can contain.
    let uri = format!("http://{name}/").parse().unwrap_or_else(|_| Uri::from_static("http://localhost/"));
    Some(Endpoint { uri, scheme: kind, socket: Some(format!("{scheme}://{path}")) })
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.authority())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn host_and_port_with_or_without_scheme() {
        for text in ["a:1", "http://a:1", "http://a:1/", " a:1, ", "[::1]:1", "10.0.0.1:2379"] {
            let list = Endpoint::list(text).unwrap();
            assert_eq!(list.len(), 1, "{text}");
            assert!(list.first().unwrap().authority().ends_with(char::is_numeric), "{text}");
        }
        assert_eq!(Endpoint::list("a:1,b:2").unwrap().len(), 2);
        assert_eq!(Endpoint::list("http://a:1/").unwrap().first().unwrap().to_string(), "a:1");
    }

    #[test]
    fn tls_is_used_where_the_text_says_so_or_nothing() {
        for (text, has_tls, uri, is_secure) in [
            ("a:1", false, "http://a:1/", false),
            ("a:1", true, "https://a:1/", true),
            ("http://a:1", true, "http://a:1/", false),
            ("https://a:1", false, "https://a:1/", true),
        ] {
            let endpoint: Endpoint = text.parse().unwrap();
            assert_eq!(endpoint.for_client(has_tls), (uri.parse().unwrap(), is_secure), "{text}");
        }
    }

    #[test]
    fn unix_sockets_are_written_as_for_etcd() {
        for (text, path, name, is_secure) in [
            ("unix://client.sock:1", "client.sock:1", "client.sock", false),
            ("unix:///run/etcd.sock", "/run/etcd.sock", "etcd.sock", false),
            ("unixs:/run/a b", "/run/a b", "localhost", true),
        ] {
            let endpoint: Endpoint = text.parse().unwrap();
            assert_eq!(endpoint.socket(), Some(Path::new(path)));
            let (uri, secure) = endpoint.for_client(false);
            assert_eq!((uri.host(), secure), (Some(name), is_secure), "{text}");
            assert!(endpoint.to_string().ends_with(path) && endpoint.for_client(true).1);
        }
        let host: Endpoint = "unix.example:1".parse().unwrap();
        assert_eq!(host.socket(), None);
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (text, reason) in [
            ("", "the list is empty"),
            (" , ", "the list is empty"),
            ("a", "has no port from 1 to 65535"),
            ("a:0", "has no port from 1 to 65535"),
            ("a:99999", "has no port from 1 to 65535"),
            (":2379", "has no host"),
            ("https://a", "has no port from 1 to 65535"),
            ("ftp://a:1", "the scheme is not http, https, unix or unixs"),
            ("unix://", "is not unix://PATH or unixs://PATH"),
            ("a:1/v3", "has a path; use only host:port"),
            ("a:1?x", "has a path; use only host:port"),
            ("u@a:1", "has a user; use only host:port"),
            ("a b:1", "is not host:port"),
        ] {
            assert_eq!(Endpoint::list(text).unwrap_err().reason, reason, "{text:?}");
        }
        assert_eq!(
            Endpoint::list("a:1,b").unwrap_err().to_string(),
            "endpoint \"b\": has no port from 1 to 65535"
        );
    }
}
