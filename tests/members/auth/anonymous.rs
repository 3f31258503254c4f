//! A client without a valid user that calls every method of the descriptors: over gRPC, as JSON and over a websocket.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::LazyLock;

use bytes::{BufMut, Bytes};
use futures::future::{BoxFuture, join_all};
use futures::{FutureExt, SinkExt, StreamExt};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;
use tokio_util::task::AbortOnDropHandle;

use super::world::PATIENCE;

/// Fails if the connection does, as it does while a member is down.
type Connected<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The key that the calls name: `secret/`, which is also in the queue of the election `secret`.
pub const KEY: &str = "secret/";

#[derive(Clone, Copy, Debug)]
enum Transport {
    Grpc,
    Json,
    Websocket,
}

/// One method on one transport.
#[derive(Debug)]
pub struct Call {
    method: MethodDescriptor,
    transport: Transport,
    path: String,
}

static CALLS: LazyLock<Vec<Call>> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(setstone_proto::CLIENT_DESCRIPTORS).unwrap();
    let mut calls = Vec::new();
    for method in pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()) {
        let grpc = format!("/{}/{}", method.parent_service().full_name(), method.name());
        for (path, _) in setstone::internal::json_paths().filter(|(_, of)| *of == grpc) {
            for transport in [Transport::Json, Transport::Websocket] {
                calls.push(Call { method: method.clone(), transport, path: path.clone() });
            }
        }
        calls.push(Call { method, transport: Transport::Grpc, path: grpc });
    }
    assert!(calls.len() > 130, "{} calls", calls.len());
    calls
});

/// What a call got first.
#[derive(Debug)]
pub enum Outcome {
    /// A response.
    Served(Value),
    /// An error, or the end of a watcher, with its text.
    Failed(String),
    /// Nothing, because the connection failed.
    Disconnected,
}

impl Outcome {
    fn of(mut answer: Value) -> Self {
        let texts = ["/message", "/error/message", "/result/cancel_reason", "/cancelReason"];
        match texts.iter().find_map(|pointer| answer.pointer(pointer)?.as_str()) {
            Some(text) => Self::Failed(text.to_owned()),
            None => Self::Served(answer.get_mut("result").map(Value::take).unwrap_or(answer)),
        }
    }

    /// Returns whether the member could not answer, and did nothing.
    pub fn is_unavailable(&self) -> bool {
        let texts = ["no leader", "the member is starting", "request timed out", "server stopped"];
        match self {
            Self::Failed(said) => texts.iter().any(|text| said.contains(text)),
            Self::Served(_) => false,
            Self::Disconnected => true,
        }
    }
}

impl Call {
    pub fn name(&self) -> &str {
        self.method.name()
    }

    /// Returns whether this is the answer of a cluster with authentication.
    pub fn asks_for_a_user(&self, outcome: &Outcome) -> bool {
        match (self.name(), outcome) {
            ("AuthStatus", Outcome::Served(status)) => status["enabled"] == true,
            ("Authenticate", Outcome::Failed(text)) => text.contains("authentication failed"),
            // A member without a quorum cannot name the reason.
            ("Watch", Outcome::Failed(text)) if text.contains("permission denied") => true,
            (_, Outcome::Failed(text)) => text.contains("user name is empty"),
            (_, Outcome::Served(_) | Outcome::Disconnected) => false,
        }
    }

    /// Returns a request that passes the checks of its form.
    fn request(&self) -> Value {
        let (key, name) = ("c2VjcmV0Lw==", "c2VjcmV0");
        match self.name() {
            "Range" | "RangeStream" => json!({"key": key, "serializable": true}),
            "Put" | "DeleteRange" | "Unlock" => json!({"key": key}),
            "Txn" => json!({"success": [{"request_range": {"key": key, "serializable": true}}]}),
            "Watch" => json!({"create_request": {"key": key, "start_revision": 1}}),
            "Compact" => json!({"revision": 1}),
            "Lock" | "Campaign" | "Leader" | "Observe" => json!({"name": name}),
            "Proclaim" | "Resign" => json!({"leader": {"name": name, "key": key, "rev": 1}}),
            "Authenticate" => json!({"name": "nobody", "password": "wrong"}),
            "UserGet" | "UserAdd" | "RoleAdd" => json!({"name": "alice"}),
            "RoleGet" => json!({"role": "r"}),
            "RoleGrantPermission" => json!({"name": "r", "perm": {"key": key}}),
            "Alarm" => json!({"action": "ACTIVATE", "alarm": "NOSPACE"}),
            _ => json!({}),
        }
    }

    /// Sends the request. Returns the wait for its answer.
    async fn send(
        &'static self,
        to: SocketAddr,
        token: Option<&str>,
    ) -> Connected<BoxFuture<'static, Connected<Outcome>>> {
        let request =
            token.iter().fold(http::Request::builder(), |to, token| to.header("authorization", *token));
        let stream = TokioIo::new(TcpStream::connect(to).await?);
        if let Transport::Grpc = self.transport {
            let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
            let connection = AbortOnDropHandle::new(tokio::spawn(connection));
            let message = DynamicMessage::deserialize(self.method.input(), self.request()).unwrap();
            let mut body = vec![0];
            body.put_u32(message.encoded_len() as u32);
            body.extend(message.encode_to_vec());
            let request = request.method("POST").uri(format!("http://{to}{}", self.path));
            let request = request.header("content-type", "application/grpc");
            let response = sender.send_request(request.body(Full::new(Bytes::from(body))).unwrap());
            return Ok(Box::pin(async move {
                let _connection = (sender, connection);
                self.grpc_outcome(response.await?).await
            }));
        }
        let (mut sender, connection) = http1::handshake(stream).await?;
        let connection = AbortOnDropHandle::new(tokio::spawn(connection.with_upgrades()));
        let request = request.uri(&self.path).header("host", "member");
        let text = self.request().to_string();
        if let Transport::Json = self.transport {
            let response = sender.send_request(request.method("POST").body(Full::from(text)).unwrap());
            return Ok(Box::pin(async move {
                let _connection = (sender, connection);
                json_outcome(response.await?).await
            }));
        }
        let request = token
            .iter()
            .fold(request, |to, token| to.header("sec-websocket-protocol", format!("Bearer, {token}")))
            .header("connection", "Upgrade")
            .header("upgrade", "websocket")
            .header("sec-websocket-version", "13")
            .header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==");
        let response = sender.send_request(request.body(Full::<Bytes>::default()).unwrap()).await?;
        let upgraded = TokioIo::new(hyper::upgrade::on(response).await?);
        let mut socket = WebSocketStream::from_raw_socket(upgraded, Role::Client, None).await;
        socket.send(Message::text(text)).await?;
        Ok(Box::pin(async move {
            loop {
                if let Message::Text(line) = socket.next().await.ok_or("closed")?? {
                    return Ok(Outcome::of(serde_json::from_str(&line).unwrap()));
                }
            }
        }))
    }

    async fn grpc_outcome(&self, response: http::Response<hyper::body::Incoming>) -> Connected<Outcome> {
        let (head, mut body) = response.into_parts();
        let (mut status, mut data) = (tonic::Status::from_header_map(&head.headers), Vec::new());
        while status.is_none() {
            match body.frame().await.ok_or("closed")??.into_data() {
                Ok(piece) => data.extend(piece),
                Err(frame) => status = frame.trailers_ref().and_then(tonic::Status::from_header_map),
            }
            let Some(([_, length @ ..], rest)) = data.split_first_chunk::<5>() else { continue };
            if let Some(message) = rest.get(..u32::from_be_bytes(*length) as usize) {
                let message = DynamicMessage::decode(self.method.output(), message).unwrap();
                return Ok(Outcome::of(serde_json::to_value(message).unwrap()));
            }
        }
        Ok(Outcome::Failed(status.unwrap().message().to_owned()))
    }
}

async fn json_outcome(response: http::Response<hyper::body::Incoming>) -> Connected<Outcome> {
    let (mut body, mut data) = (response.into_body(), Vec::new());
    loop {
        data.extend(body.frame().await.ok_or("closed")??.into_data().unwrap_or_default());
        if let Some(Ok(first)) = serde_json::Deserializer::from_slice(&data).into_iter().next() {
            return Ok(Outcome::of(first));
        }
    }
}

/// Calls that were sent.
pub struct Round(Vec<(&'static Call, BoxFuture<'static, Outcome>)>);

impl Round {
    /// Sends every call that is `wanted`, each on a connection of its own.
    pub async fn send(to: SocketAddr, wanted: impl Fn(&Call) -> bool) -> Self {
        Self::send_with(to, None, wanted).await
    }

    /// Sends every call that is `wanted` with a token.
    pub async fn send_with(to: SocketAddr, token: Option<&str>, wanted: impl Fn(&Call) -> bool) -> Self {
        let calls: Vec<&'static Call> = CALLS.iter().filter(|call| wanted(call)).collect();
        let sent = calls.into_iter().map(|call| {
            call.send(to, token).map(move |sent| {
                let outcome = async move { sent?.await };
                (call, outcome.map(|outcome| outcome.unwrap_or(Outcome::Disconnected)).boxed())
            })
        });
        Self(join_all(sent.collect::<Vec<_>>()).await)
    }

    /// Waits for all answers.
    pub async fn outcomes(self) -> Vec<(&'static Call, Outcome)> {
        let (calls, answers): (Vec<_>, Vec<_>) = self.0.into_iter().unzip();
        let outcomes =
            tokio::time::timeout(PATIENCE, join_all(answers)).await.expect("a call is never answered");
        calls.into_iter().zip(outcomes).collect()
    }

    /// Asserts that no call passed the check of its user. Returns whether all were asked for one.
    pub async fn assert_refused(self) -> bool {
        let mut outcomes = self.outcomes().await;
        outcomes.retain(|(call, outcome)| !call.asks_for_a_user(outcome));
        let passed = outcomes.iter().filter(|(_, outcome)| !outcome.is_unavailable());
        let passed: Vec<_> = passed
            .map(|(call, outcome)| format!("{} {:?}: {outcome:.200?}", call.path, call.transport))
            .collect();
        assert!(passed.is_empty(), "calls without a user passed:\n{}", passed.join("\n"));
        outcomes.is_empty()
    }
}

/// Calls every method again and again, until all of them ask for a user. Panics if one passes without.
pub async fn call_until_all_ask_for_a_user(to: SocketAddr) {
    let mut looks = harness::waiting::Looks::within(3 * PATIENCE);
    while !Round::send(to, |_| true).await.assert_refused().await {
        looks.next("every method asks for a user").await;
    }
}
