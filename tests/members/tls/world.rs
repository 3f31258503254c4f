//! A single member with TLS, and helpers for its clients.

use std::net::SocketAddr;
use std::time::Duration;

use harness::certificates::{Authority, Wanted};
use harness::waiting::until;
use harness::web::{Connection, request};
use setstone::client::{ClientTls, Connector, Options, Remote};
use setstone::internal::transport::tls::{Identity, Tls};
use setstone::{Config, Node};
use tokio::net::TcpStream;

use crate::support::shelf::Shelf;
use crate::support::started;

/// An authority, and the certificate of a member's client port, for `localhost` and its address.
pub struct World {
    pub authority: Authority,
    pub shelf: Shelf,
}

impl World {
    pub fn new() -> Self {
        Self { authority: Authority::new("the authority"), shelf: Shelf::new() }
    }

    pub fn server(&self) -> (String, String) {
        self.authority.sign(&Wanted {
            common_name: "server",
            hosts: &["localhost", "127.0.0.1"],
            ..Wanted::default()
        })
    }

    /// Returns TLS settings for a client port that requires no client certificates.
    pub fn one_sided(&self) -> Tls {
        Tls::with(Identity::Files(self.shelf.keep("server", &self.server())))
    }

    /// Returns TLS settings for a client port that requires certificates of this authority.
    pub fn mutual(&self) -> Tls {
        let trusted_ca = Some(self.shelf.put("trusted.crt", &self.authority.pem));
        Tls { trusted_ca, demands_certificates: true, ..self.one_sided() }
    }

    /// Returns client settings with a certificate for this common name.
    pub fn user(&self, common_name: &str) -> ClientTls {
        let signed = self.authority.sign(&Wanted { common_name, serial: 77, ..Wanted::default() });
        self.shelf.client(common_name, &self.authority, Some(&signed))
    }

    /// Returns client settings without a certificate.
    pub fn nobody(&self) -> ClientTls {
        self.shelf.client("nobody", &self.authority, None)
    }
}

/// Starts a member in memory whose client port has these settings.
pub async fn alone(tls: Option<Tls>) -> Node {
    started(Config { client_tls: tls, ..Config::in_memory("alone") }).await
}

pub fn options(tls: Option<ClientTls>) -> Options {
    let tls = tls.map(|tls| Connector::new(tls).unwrap());
    Options { timeout: Duration::from_secs(10), tls, ..Options::default() }
}

/// Returns a client with a short timeout, for connections that are refused. Other clients would retry for
/// longer.
pub fn hasty(at: SocketAddr, tls: Option<ClientTls>) -> Remote {
    let options = Options { timeout: Duration::from_secs(1), ..options(tls) };
    Remote::new(&at.to_string(), &options).unwrap()
}

/// Returns a client that makes one attempt. With retries, the deadline may end the last one before it shows the reason.
pub fn once(at: SocketAddr, tls: Option<ClientTls>) -> setstone::client::Connection {
    setstone::client::Connection::new(at.to_string().parse().unwrap(), &options(tls))
}

/// Returns a client of one member.
pub fn remote(at: SocketAddr, tls: Option<ClientTls>) -> Remote {
    Remote::new(&at.to_string(), &options(tls)).unwrap()
}

pub async fn connected(at: SocketAddr) -> TcpStream {
    TcpStream::connect(at).await.unwrap()
}

/// Sends an HTTP request over TLS, and returns the body of the answer.
pub async fn https(at: SocketAddr, tls: ClientTls, line: &str, body: &str) -> String {
    let stream = Connector::new(tls).unwrap().connect(Box::new(connected(at).await), "localhost").await;
    Connection::over(stream.unwrap()).await.ask(request(line, &[], body)).await.unwrap().body
}

/// Returns the number of connections that a port has refused for a reason.
pub fn refused(node: &Node, port: &str, reason: &str) -> u64 {
    let series = format!("setstone_refused_connections_total{{port=\"{port}\",reason=\"{reason}\"}}");
    harness::metrics::value(&node.metrics().encode(), &series).unwrap_or(0.0) as u64
}

/// Waits until a port has refused more connections for a reason than `before`.
pub async fn is_refused(node: &Node, port: &str, reason: &str, before: u64) {
    until(&format!("{port} refuses for {reason}"), async || {
        (refused(node, port, reason) > before).then_some(())
    })
    .await;
}
