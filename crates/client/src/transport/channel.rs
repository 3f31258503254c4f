//! gRPC channels of the client side, with sockets and names from an [`Env`].

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt as _;

use super::tls::Connector;
use crate::env::{Env, Lookup, Names, Network, Stream, unix_sockets};
use crate::limits;

/// Time for an outgoing connection to a server.
const CLIENT_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// HTTP/2 flow-control window of a connection that only makes short calls, in bytes.
const HTTP2_CONNECTION_WINDOW: u32 = 1 << 20;

/// Returns a channel to `uri` (`http://host:port`). It connects at the first call and again after each loss
/// of the connection, and resolves the name each time.
pub fn channel(uri: &Uri, env: &Env) -> Channel {
    let (network, names) = (Arc::clone(&env.network), Arc::clone(&env.names));
    let connector =
        tower::service_fn(move |uri: Uri| -> BoxFuture<'static, io::Result<TokioIo<Box<dyn Stream>>>> {
            let (network, names) = (Arc::clone(&network), Arc::clone(&names));
            Box::pin(async move {
                let connecting = connect(&uri, network.as_ref(), names.as_ref());
                within(CLIENT_CONNECT_TIMEOUT, connecting).await.map(TokioIo::new)
            })
        });
    Endpoint::from(uri.clone())
        .initial_stream_window_size(limits::HTTP2_STREAM_WINDOW)
        .initial_connection_window_size(HTTP2_CONNECTION_WINDOW)
        .http2_keep_alive_interval(limits::CHANNEL_PING_INTERVAL)
        .keep_alive_timeout(limits::CHANNEL_PING_TIMEOUT)
        .connect_with_connector_lazy(connector)
}

/// Returns a channel to `endpoint` over TLS. The operating system resolves the name and connects. The
/// server's certificate must be valid for that name. `limit` is the time for a connection.
pub fn over_tls(endpoint: &Endpoint, tls: Connector, limit: Duration) -> Channel {
    let mut system = HttpConnector::new();
    system.enforce_http(false);
    system.set_nodelay(true);
    endpoint.connect_with_connector_lazy(tower::service_fn(move |uri: Uri| {
        let (system, tls) = (system.clone(), tls.clone());
        within(limit, async move {
            let host = server_name(uri.host().unwrap_or_default()).to_owned();
            let stream = system.oneshot(uri).await.map_err(io::Error::other)?;
            tls.connect(Box::new(stream.into_inner()), &host).await.map(TokioIo::new)
        })
    }))
}

/// Returns a channel to `endpoint` through the Unix socket at `path`, over TLS if `tls` is given. `limit` is the time
/// for a connection.
pub fn over_socket(endpoint: &Endpoint, path: &Path, tls: Option<Connector>, limit: Duration) -> Channel {
    let path = path.to_owned();
    endpoint.connect_with_connector_lazy(tower::service_fn(move |uri: Uri| {
        let (path, tls) = (path.clone(), tls.clone());
        within(limit, async move {
            let stream = unix_sockets::connect(&path).await?;
            let Some(tls) = tls else { return Ok(TokioIo::new(stream)) };
            tls.connect(stream, server_name(uri.host().unwrap_or_default())).await.map(TokioIo::new)
        })
    }))
}

/// Limits the time for a connection. tonic's own limit for connectors like these hides that nothing was sent.
async fn within<T>(limit: Duration, connecting: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, format!("no connection within {limit:?}"));
    tokio::time::timeout(limit, connecting).await.map_err(late)?
}

/// Returns a URI's host in the form that certificates use: without brackets and without a final dot.
fn server_name(host: &str) -> &str {
    host.trim_start_matches('[').trim_end_matches(']').trim_end_matches('.')
}

/// Connects to the first address of the host that accepts.
async fn connect(uri: &Uri, network: &dyn Network, names: &dyn Names) -> io::Result<Box<dyn Stream>> {
    let wrong = |what: &str| io::Error::new(io::ErrorKind::InvalidInput, format!("{uri}: {what}"));
    let host = uri.host().ok_or_else(|| wrong("no host"))?;
    let port = uri.port_u16().ok_or_else(|| wrong("no port"))?;
    let mut last = None;
    for address in addresses(host, names).await? {
        match network.connect(SocketAddr::new(address, port)).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last = Some(error),
        }
    }
    Err(last.unwrap_or_else(|| wrong("no address")))
}

/// Returns the addresses of a host: the host itself if it is an address, the loopback addresses for
/// `localhost`, otherwise those in DNS.
async fn addresses(host: &str, names: &dyn Names) -> io::Result<Vec<IpAddr>> {
    if let Ok(address) = server_name(host).parse() {
        return Ok(vec![address]);
    }
    if host.eq_ignore_ascii_case("localhost") {
        return Ok(vec![IpAddr::from([127, 0, 0, 1]), IpAddr::from(std::net::Ipv6Addr::LOCALHOST)]);
    }
    match names.lookup(server_name(host)).await {
        Lookup::At(addresses) => Ok(addresses),
        Lookup::Absent => Err(io::Error::new(io::ErrorKind::NotFound, format!("{host} has no address"))),
        Lookup::Unknown(reason) => Err(io::Error::other(format!("{host} could not be looked up: {reason}"))),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use super::*;

    #[derive(Debug)]
    struct Zone;

    impl Names for Zone {
        fn lookup<'a>(&'a self, fqdn: &'a str) -> BoxFuture<'a, Lookup> {
            Box::pin(async move {
                match fqdn {
                    "a.example" => Lookup::At(vec![IpAddr::from([127, 0, 0, 7])]),
                    "b.example" => Lookup::Absent,
                    _ => Lookup::Unknown("refused".into()),
                }
            })
        }
    }

    #[tokio::test]
    async fn hosts_are_found() {
        assert_eq!(addresses("127.0.0.9", &Zone).await.unwrap(), [IpAddr::from([127, 0, 0, 9])]);
        assert_eq!(addresses("[::1]", &Zone).await.unwrap(), [IpAddr::from(std::net::Ipv6Addr::LOCALHOST)]);
        assert_eq!(addresses("a.example.", &Zone).await.unwrap(), [IpAddr::from([127, 0, 0, 7])]);
        assert_eq!(addresses("b.example", &Zone).await.unwrap_err().kind(), io::ErrorKind::NotFound);
        assert!(addresses("c.example", &Zone).await.unwrap_err().to_string().contains("refused"));
        assert!(addresses("LocalHost", &Zone).await.is_ok());
    }
}
