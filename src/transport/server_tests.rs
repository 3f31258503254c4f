#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use std::convert::Infallible;

use harness::waiting::eventually;
use http::Response;
use http_body_util::Full;
use hyper::service::service_fn;
use prometheus_client::metrics::counter::Counter;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;
use crate::env::Network as _;
use crate::env::tcp::Tcp;
use crate::limits::PerAddress;
use crate::metrics::Metrics;
use crate::transport::addresses::Addresses;

/// HTTP/2's preface, and an empty frame of settings.
const HELLO: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// A frame of settings that acknowledges the server's, and a ping.
const MORE: &[u8] = b"\0\0\0\x04\x01\0\0\0\0\0\0\x08\x06\0\0\0\0\0whatever";
const GOAWAY: u8 = 7;

fn port() -> Port {
    let (metrics, addresses) =
        (Metrics::default(), Addresses::new(PerAddress::default(), Counter::default()));
    Port {
        name: "test",
        connection_limit: ConnectionLimit::new(10, addresses, metrics.refused_connections("test")),
        streams: 10,
        tls: None,
        refusals: Refusals::new("test", &metrics),
        drain: Duration::from_secs(5),
        open: Gauge::default(),
        accepted: Counter::default(),
    }
}

/// Returns the types of the frames in what a server has sent.
fn frames(mut sent: &[u8]) -> Vec<u8> {
    let mut types = Vec::new();
    while let [a, b, c, kind, rest @ ..] = sent {
        types.push(*kind);
        let length = u32::from_be_bytes([0, *a, *b, *c]) as usize;
        sent = rest.get(5 + length..).unwrap_or_default();
    }
    types
}

/// A client whose connection is reset cannot know whether its first request was carried out.
#[tokio::test]
async fn a_port_that_stops_says_goodbye_to_whoever_waits_there() {
    let listener = Tcp { source: None }.bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let mut client = TcpStream::connect(listener.local_address().unwrap()).await.unwrap();
    client.write_all(HELLO).await.unwrap();
    let stopping = CancellationToken::new();
    stopping.cancel();
    let service =
        |_, _| service_fn(|_| async { Ok::<_, Infallible>(Response::new(Full::<Bytes>::default())) });
    let served = tokio::spawn(serve(listener, port(), Clients::default(), stopping, service));
    let mut sent = Vec::new();
    // What the server does not read must not reset the connection either.
    while client.read_buf(&mut sent).await.expect("the connection was reset") > 0 {
        let _ = client.write_all(MORE).await;
    }
    assert!(frames(&sent).contains(&GOAWAY), "{:?}", frames(&sent));
    drop(client);
    served.await.unwrap();
}

#[tokio::test]
async fn connections_are_bounded_and_a_closed_one_makes_room() {
    let listener = Tcp { source: None }.bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let address = listener.local_address().unwrap();
    let refused = Metrics::default().refused_connections("test");
    let addresses = Addresses::new(PerAddress::default(), Counter::default());
    let port = Port {
        connection_limit: ConnectionLimit::new(2, addresses, refused.clone()),
        drain: Duration::ZERO,
        ..port()
    };
    let (open, stopping) = (port.open.clone(), CancellationToken::new());
    let service =
        |_, _| service_fn(|_| async { Ok::<_, Infallible>(Response::new(Full::<Bytes>::default())) });
    let served = tokio::spawn(serve(listener, port, Clients::default(), stopping.clone(), service));
    let first = TcpStream::connect(address).await.unwrap();
    let _second = TcpStream::connect(address).await.unwrap();
    eventually("two are open", || open.get() == 2).await;
    let mut third = TcpStream::connect(address).await.unwrap();
    assert!(matches!(third.read(&mut [0]).await, Ok(0) | Err(_)), "closed at once");
    assert_eq!((open.get(), refused.full.get()), (2, 1));
    drop(first);
    eventually("one has left", || open.get() == 1).await;
    assert_eq!(harness::web::get(address, "/").await.status, 200);
    stopping.cancel();
    served.await.unwrap();
    assert_eq!(open.get(), 0);
}

/// A port with one connection in memory, so that a paused clock advances only when both ends wait.
#[derive(Debug)]
struct OneConnection(parking_lot::Mutex<Option<tokio::io::DuplexStream>>);

impl Listener for OneConnection {
    fn accept(&self) -> futures::future::BoxFuture<'_, std::io::Result<(Box<dyn Stream>, SocketAddr)>> {
        Box::pin(async move {
            let stream = self.0.lock().take();
            let Some(stream) = stream else { return std::future::pending().await };
            Ok((Box::new(stream) as Box<dyn Stream>, self.local_address()?))
        })
    }

    fn local_address(&self) -> std::io::Result<SocketAddr> {
        Ok(([127, 0, 0, 1], 1).into())
    }
}

/// Returns a connection to a new port, which stops when the guard is dropped.
fn connected(name: &'static str) -> (tokio::io::DuplexStream, tokio_util::sync::DropGuard) {
    let (client, server) = tokio::io::duplex(4_096);
    let (listener, stopping) = (Box::new(OneConnection(Some(server).into())), CancellationToken::new());
    let service =
        |_, _| service_fn(|_| async { Ok::<_, Infallible>(Response::new(Full::<Bytes>::default())) });
    tokio::spawn(serve(listener, Port { name, ..port() }, Clients::default(), stopping.clone(), service));
    (client, stopping.drop_guard())
}

async fn get(client: &mut tokio::io::DuplexStream) {
    client.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
    let mut answer = Vec::new();
    while !answer.ends_with(b"\r\n\r\n") {
        answer.push(client.read_u8().await.unwrap());
    }
    assert!(answer.starts_with(b"HTTP/1.1 200"));
}

/// Returns whether the server closes the connection within `time`.
async fn is_closed_within(time: Duration, client: &mut tokio::io::DuplexStream) -> bool {
    tokio::time::timeout(time, client.read_to_end(&mut Vec::new())).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn an_idle_http1_connection_stays_open_and_slow_headers_close_it() {
    let (mut client, _port) = connected("client");
    for _ in 0..2 {
        get(&mut client).await;
        assert!(!is_closed_within(Duration::from_hours(24), &mut client).await);
    }
    // Further bytes do not extend the deadline.
    for (part, is_closed) in [(b"GE", false), (b"T ", false), (b"/a", true)] {
        client.write_all(part).await.unwrap();
        let time = limits::CONNECTION_HEADER_TIMEOUT * 2 / 5;
        assert_eq!(is_closed_within(time, &mut client).await, is_closed);
    }
}

#[tokio::test(start_paused = true)]
async fn the_admin_port_closes_an_idle_http1_connection() {
    let (mut client, _port) = connected(ADMIN);
    get(&mut client).await;
    assert!(is_closed_within(Duration::from_hours(24), &mut client).await);
}

#[tokio::test(start_paused = true)]
async fn what_does_not_finish_is_dropped_after_the_deadline() {
    let (mut client, server) = tokio::io::duplex(4_096);
    let (listener, stopping) = (Box::new(OneConnection(Some(server).into())), CancellationToken::new());
    let service = |_, _| service_fn(|_| std::future::pending::<Result<Response<Full<Bytes>>, Infallible>>());
    let served = tokio::spawn(serve(listener, port(), Clients::default(), stopping.clone(), service));
    client.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
    assert!(!is_closed_within(port().drain * 2, &mut client).await);
    stopping.cancel();
    assert!(!is_closed_within(port().drain * 9 / 10, &mut client).await);
    assert!(is_closed_within(port().drain / 5, &mut client).await);
    served.await.unwrap();
}
