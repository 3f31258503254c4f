//! HTTP client for HTTP/1 and HTTP/2, whose requests and answers may be streams.

use std::convert::Infallible;
use std::net::SocketAddr;

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;

use crate::blocking::PATIENCE;

/// Body of a request.
pub type Body = UnsyncBoxBody<Bytes, Infallible>;
/// Reason why a request got no whole answer.
pub type Error = Box<dyn std::error::Error + Send + Sync>;

/// Version of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// HTTP/1.1.
    Http1,
    /// HTTP/2 without TLS.
    Http2,
}

/// A whole answer.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Reply {
    /// Status code.
    pub status: u16,
    /// Content type, or an empty text.
    pub kind: String,
    /// Body as text.
    pub body: String,
}

/// An answer whose body is still arriving.
pub struct Answer {
    /// Status code.
    pub status: u16,
    /// All headers.
    pub headers: HeaderMap,
    body: Incoming,
    buffer: BytesMut,
    /// The task of the connection, which ends with this value.
    _task: JoinSet<hyper::Result<()>>,
}

/// A connection with HTTP/1.1, which ends when this value is dropped.
pub struct Connection(http1::SendRequest<Body>, JoinSet<hyper::Result<()>>);

impl Connection {
    /// Uses an open stream, which may have TLS.
    pub async fn over(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Self {
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.unwrap();
        Self(sender, JoinSet::from_iter([connection]))
    }

    async fn send(&mut self, mut request: Request<Body>) -> hyper::Result<Response<Incoming>> {
        request.headers_mut().entry("host").or_insert(HeaderValue::from_static("x"));
        self.0.ready().await?;
        self.0.send_request(request).await
    }

    /// Sends a request, and reads the whole answer. The host is `x` unless the request names one.
    pub async fn ask(&mut self, request: Request<Body>) -> Result<Reply, Error> {
        let exchange = async {
            let (head, body) = self.send(request).await?.into_parts();
            let kind = head.headers.get("content-type").map_or(Ok(""), HeaderValue::to_str)?.to_owned();
            let body = String::from_utf8(body.collect().await?.to_bytes().into())?;
            Ok(Reply { status: head.status.as_u16(), kind, body })
        };
        tokio::time::timeout(PATIENCE, exchange).await?
    }
}

/// Returns a request. `line` is the method and the path, as in `GET /health`.
pub fn request(line: &str, headers: &[(&str, &str)], body: &str) -> Request<Body> {
    let (method, path) = line.split_once(' ').unwrap();
    let request = Request::builder().method(method).uri(path);
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    request.body(whole(body.to_owned())).unwrap()
}

/// Sends the only request of a new connection, and reads the whole answer.
pub async fn try_ask(address: SocketAddr, mut request: Request<Body>) -> Result<Reply, Error> {
    request.headers_mut().insert("connection", HeaderValue::from_static("close"));
    Connection::over(TcpStream::connect(address).await?).await.ask(request).await
}

/// Like [`try_ask`], for a GET request.
pub async fn try_get(address: SocketAddr, path: &str) -> Result<Reply, Error> {
    try_ask(address, request(&format!("GET {path}"), &[], "")).await
}

/// Like [`try_ask`], for a port that must answer. `line` is the method and the path.
pub async fn ask(address: SocketAddr, line: &str, body: &str) -> Reply {
    try_ask(address, request(line, &[], body)).await.unwrap()
}

/// Like [`try_get`], for a port that must answer.
pub async fn get(address: SocketAddr, path: &str) -> Reply {
    try_get(address, path).await.unwrap()
}

/// Returns a body that is complete.
pub fn whole(text: impl Into<Bytes>) -> Body {
    Full::new(text.into()).boxed_unsync()
}

/// Returns a body that the test sends in pieces.
pub fn pieces() -> (mpsc::Sender<Bytes>, Body) {
    let (sender, receiver) = mpsc::channel::<Bytes>(16);
    let frames = ReceiverStream::new(receiver).map(|piece| Ok(Frame::data(piece)));
    (sender, StreamBody::new(frames).boxed_unsync())
}

/// Sends one request on a new connection, and returns when the head of the answer has arrived.
pub async fn send(address: SocketAddr, version: Version, mut request: Request<Body>) -> Answer {
    let stream = TcpStream::connect(address).await.unwrap();
    let (response, task) = match version {
        Version::Http1 => {
            let mut connection = Connection::over(stream).await;
            (connection.send(request).await, connection.1)
        }
        Version::Http2 => {
            *request.uri_mut() =
                format!("http://x{}", request.uri().path_and_query().unwrap()).parse().unwrap();
            let (mut sender, connection) =
                http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
            let task = JoinSet::from_iter([connection]);
            (sender.send_request(request).await, task)
        }
    };
    let (head, body) = response.unwrap().into_parts();
    Answer { status: head.status.as_u16(), headers: head.headers, body, buffer: BytesMut::new(), _task: task }
}

/// Sends JSON in a POST request over HTTP/1.
pub async fn post(address: SocketAddr, path: &str, json: impl Into<Bytes>) -> Answer {
    let request = Request::post(path).body(whole(json)).unwrap();
    send(address, Version::Http1, request).await
}

impl Reply {
    /// Returns the body as JSON.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

impl Answer {
    /// Returns the value of a header, or an empty text.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    /// Returns the next piece of the body.
    pub async fn piece(&mut self) -> Option<Bytes> {
        loop {
            match self.body.frame().await? {
                Ok(frame) => {
                    if let Ok(data) = frame.into_data() {
                        return Some(data);
                    }
                }
                Err(error) => panic!("the answer broke off: {error}"),
            }
        }
    }

    /// Returns the whole body.
    pub async fn text(&mut self) -> String {
        while let Some(piece) = self.piece().await {
            self.buffer.extend_from_slice(&piece);
        }
        String::from_utf8(self.buffer.split().to_vec()).unwrap()
    }

    /// Returns the next line of the body, without the line break.
    pub async fn line(&mut self) -> Option<String> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line = self.buffer.split_to(end + 1);
                return Some(String::from_utf8(line[..end].to_vec()).unwrap());
            }
            let Some(piece) = self.piece().await else {
                assert!(self.buffer.is_empty(), "the last line has no end: {:?}", self.buffer);
                return None;
            };
            self.buffer.extend_from_slice(&piece);
        }
    }

    /// Returns the next line as JSON.
    pub async fn json_line(&mut self) -> serde_json::Value {
        let line = tokio::time::timeout(std::time::Duration::from_secs(20), self.line()).await;
        serde_json::from_str(&line.expect("a line in time").expect("a line")).unwrap()
    }

    /// Returns the whole body as JSON.
    pub async fn json(&mut self) -> serde_json::Value {
        let text = self.text().await;
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text:?}"))
    }
}
