//! A proxy for gRPC on a free port, which disturbs the calls that a test chooses.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt as _;
use http::{Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, BodyStream, Empty, Full, StreamBody};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;
use tonic::Code;

type Body = UnsyncBoxBody<Bytes, hyper::Error>;
type Rule = Box<dyn FnMut(&str, &[u8]) -> Act + Send>;

/// Methods whose requests are streams.
const STREAMS: [&str; 3] = ["Watch", "Restore", "LeaseKeepAlive"];
/// Length of the prefix of a gRPC message.
const PREFIX: usize = 5;

/// What the proxy does with a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// Forwards it.
    Pass,
    /// Answers with this status, and does not forward it.
    Fail(Code, &'static str),
    /// Closes the connection, as a killed server does.
    Break,
    /// Forwards it, and only the first message of the answer.
    Stall,
    /// Forwards it, and answers that the server is not reachable.
    LoseAnswer,
}

/// The proxy. It ends with this value.
pub struct Proxy {
    pub address: String,
    shared: Arc<Shared>,
    _task: AbortOnDropHandle<()>,
}

struct Shared {
    server: Mutex<SocketAddr>,
    client: Client<HttpConnector, Body>,
    rule: Mutex<Rule>,
}

impl Proxy {
    /// Starts a proxy that forwards every call to `server`.
    pub async fn start(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        let client = Client::builder(TokioExecutor::new()).http2_only(true).build(connector);
        let shared = Arc::new(Shared {
            server: Mutex::new(server),
            client,
            rule: Mutex::new(Box::new(|_, _| Act::Pass)),
        });
        let served = shared.clone();
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(served.clone(), stream));
            }
        });
        Self { address, shared, _task: AbortOnDropHandle::new(task) }
    }

    /// Forwards the next calls to another server.
    pub fn redirect(&self, server: SocketAddr) {
        *self.shared.server.lock() = server;
    }

    /// Sets the rule for the next calls. It gets the name of the method, and the request unless that is a stream.
    pub fn set(&self, rule: impl FnMut(&str, &[u8]) -> Act + Send + 'static) {
        *self.shared.rule.lock() = Box::new(rule);
    }
}

async fn serve(shared: Arc<Shared>, stream: TcpStream) {
    stream.set_nodelay(true).unwrap();
    let breaks = Arc::new(Notify::new());
    let service = hyper::service::service_fn(|request| call(shared.clone(), request, breaks.clone()));
    let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    tokio::select! {
        _ = server.serve_connection(TokioIo::new(stream), service) => {}
        () = breaks.notified() => {}
    }
}

async fn call(
    shared: Arc<Shared>,
    request: Request<Incoming>,
    breaks: Arc<Notify>,
) -> Result<Response<Body>, hyper::Error> {
    let (mut parts, body) = request.into_parts();
    let path = parts.uri.path().to_owned();
    let method = path.rsplit('/').next().unwrap();
    let (message, body) = if STREAMS.contains(&method) {
        (Bytes::new(), body.boxed_unsync())
    } else {
        let message = body.collect().await?.to_bytes();
        (message.clone(), Full::new(message).map_err(|never| match never {}).boxed_unsync())
    };
    let act = (shared.rule.lock())(method, message.get(PREFIX..).unwrap_or_default());
    parts.uri = format!("http://{}{path}", shared.server.lock()).parse().unwrap();
    let forward = async {
        match shared.client.request(Request::from_parts(parts, body)).await {
            Ok(response) => response.map(http_body_util::BodyExt::boxed_unsync),
            Err(_) => status(Code::Unavailable, "the server is not reachable"),
        }
    };
    Ok(match act {
        Act::Pass => forward.await,
        Act::Fail(code, text) => status(code, text),
        Act::LoseAnswer => {
            let _ = forward.await.collect().await;
            status(Code::Unavailable, "the server is not reachable")
        }
        Act::Break => {
            breaks.notify_one();
            std::future::pending().await
        }
        Act::Stall => forward.await.map(|body| {
            let mut frames = BodyStream::new(body);
            let first = async move { (frames.next().await, frames) };
            // The server's stream stays open.
            let stalled = futures::stream::once(first).flat_map(|(first, rest)| {
                futures::stream::iter(first).chain(rest.filter(|_| std::future::ready(false)))
            });
            StreamBody::new(stalled).boxed_unsync()
        }),
    })
}

fn status(code: Code, text: &str) -> Response<Body> {
    let response = tonic::Status::new(code, text).into_http::<()>();
    response.map(|()| Empty::new().map_err(|never| match never {}).boxed_unsync())
}
