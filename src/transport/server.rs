//! A port: accepts connections, owns their tasks, and stops them in order.
//!
//! Invariants:
//!
//! * No task outlives `serve`.
//! * No more connections are open than [`Port::connection_limit`] admits.
//! * A connection that sends nothing, or stops in the middle of a request, is closed within a deadline.
//! * A connection that is idle between requests stays open, except over HTTP/1 on the admin port.
//! * Until the member has started, an HTTP/2 connection gets no settings before its first request. While the
//!   member is cut off, it gets them late or not at all.

use std::fmt;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use http_body::Body;
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::HttpService;
use hyper_util::rt::{TokioIo, TokioTimer};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::addresses::Visit;
use super::authority::Tolerant;
use super::calls::{Calls, ConnectionTurn};
use super::connection_limit::ConnectionLimit;
use super::first_bytes::{Protocol, Rewound, protocol_of};
use super::gathered::Gathered;
use super::header_timeout::HeaderTimer;
use super::held_settings::{self, Dependents, with_first_request};
use super::phases::{GoAway, Phases, Reconnection};
use super::tls::{Acceptor, Certificate};
use super::wrong_protocol::{self, HAS_NO_TLS};
use super::{Afterwards, Refusal, Refusals};
use crate::budget::{Budget, Share};
use crate::dismissal::{Dismissal, Ending};
use crate::env::observer;
use crate::env::{Listener, Stream};
use crate::limits;

/// Maximum size of the answers that wait on one HTTP/2 stream for a client that does not read, in bytes.
const HTTP2_SEND_BUFFER: usize = 256 << 10;
/// Pause after the system failed to accept a connection, for example because no file descriptors are left.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// HTTP/2 flow-control window of a client's connection, in bytes. h2 closes a connection whose unread small frames,
/// at 256 bytes each, exceed half of its window (`DataFrameBudget`). This fits a stream's window of renewals.
const CLIENT_CONNECTION_WINDOW: u32 = 16 << 20;
/// Time for the first bytes of a new connection when the port stops. A client that has sent a request is told that it was
/// not carried out.
const FIRST_BYTES_AT_STOP: Duration = Duration::from_millis(100);

/// Name of the port that closes idle HTTP/1 connections. It admits few, and probes must always find room.
const ADMIN: &str = "admin";

/// Settings and counters of a port.
#[derive(Clone, Debug)]
pub struct Port {
    /// Name in logs.
    pub name: &'static str,
    /// Limits on connections. Others are closed at once.
    pub connection_limit: ConnectionLimit,
    /// Maximum number of open requests on one HTTP/2 connection. HTTP/2 refuses more.
    pub streams: u32,
    /// TLS, which every connection must use; `None` for a port without TLS.
    pub tls: Option<Acceptor>,
    /// Counts connections that are refused after they were accepted.
    pub refusals: Refusals,
    /// Time for requests in flight to finish after the port has stopped.
    pub drain: Duration,
    /// Number of open connections.
    pub open: Gauge,
    /// Number of accepted connections.
    pub accepted: Counter,
}

/// A new connection, for which a service is made.
#[derive(Debug)]
pub struct Arrival {
    /// The client's address.
    pub from: SocketAddr,
    /// Counts the connection for its address.
    pub visit: Visit,
    /// The client's certificate.
    pub certificate: Option<Certificate>,
    /// Takes the protocol that follows HTTP/1.
    pub afterwards: Afterwards,
}

/// What the clients of a port share with those of the member's other ports.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clients {
    pub(crate) budget: Budget,
    pub(crate) dismissal: Dismissal,
    pub(crate) dependents: Dependents,
    pub(crate) phases: Phases,
    pub(crate) pings: Pings,
}

/// HTTP/2 pings, which detect a client that has vanished. As in etcd, there are none if either time is zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pings {
    /// Silence after which the client gets a ping.
    pub interval: Duration,
    /// Time for its answer. Then the connection is closed.
    pub timeout: Duration,
}

impl Default for Pings {
    fn default() -> Self {
        Self { interval: limits::CLIENT_PING_INTERVAL, timeout: limits::CLIENT_PING_TIMEOUT }
    }
}

impl Pings {
    /// Returns the interval in effect, which is at least a second, as in gRPC's own servers.
    pub fn period(self) -> Option<Duration> {
        (!self.interval.is_zero() && !self.timeout.is_zero())
            .then(|| self.interval.max(Duration::from_secs(1)))
    }
}

/// The client of a new connection.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) share: Share,
    /// Whether it has come while the member dismisses its clients. Its connection ends after its first requests.
    pub(crate) is_dismissed: bool,
    /// Cancelled when the member ends all connections of this one's age.
    pub(crate) dismissed: CancellationToken,
    pub(crate) reconnection: Reconnection,
}

/// Any error, in the form that hyper uses.
type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// What all connections of a port share.
struct Shared {
    /// Whether an HTTP/1 connection may be idle between requests for any time.
    keeps_idle: bool,
    tasks: TaskTracker,
    /// Maximum number of open requests on one HTTP/2 connection.
    streams: u32,
    connection_limit: ConnectionLimit,
    tls: Option<Acceptor>,
    refusals: Refusals,
    clients: Clients,
    /// Cancelled when no new requests are accepted.
    stopping: CancellationToken,
    /// Cancelled when open connections must close.
    abort: CancellationToken,
}

/// Serves `listener` until `stopping` is cancelled. Then accepts no more connections, tells the open ones to
/// finish (GOAWAY), waits up to [`Port::drain`] for requests in flight, and drops the rest. `open` makes the
/// service of a new connection. Open connections are also told to finish when `clients` are dismissed.
pub(crate) async fn serve<O, S>(
    listener: Box<dyn Listener>,
    port: Port,
    clients: Clients,
    stopping: CancellationToken,
    open: O,
) where
    O: Fn(Arrival, Client) -> S + Send + Sync + 'static,
    S: HttpService<Incoming> + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Into<BoxError>,
    S::ResBody: Body<Data = Bytes> + Send + 'static,
    <S::ResBody as Body>::Error: Into<BoxError>,
{
    let tasks = TaskTracker::new();
    let shared = Arc::new(Shared {
        keeps_idle: port.name != ADMIN,
        tasks: tasks.clone(),
        streams: port.streams,
        connection_limit: port.connection_limit.clone(),
        tls: port.tls.clone(),
        refusals: port.refusals.clone(),
        clients,
        stopping: stopping.child_token(),
        abort: CancellationToken::new(),
    });
    // If the caller drops this future, the connections end too.
    let _end = (shared.stopping.clone().drop_guard(), shared.abort.clone().drop_guard());
    let open = Arc::new(open);
    let take = |stream: Box<dyn Stream>, from: SocketAddr| {
        let Some((slot, visit)) = port.connection_limit.admit(from.ip()) else { return };
        port.accepted.inc();
        let open_now = OpenConnection::new(&port.open, slot);
        let stream = visit.metered(stream);
        let (open, shared) = (Arc::clone(&open), Arc::clone(&shared));
        let served = async move {
            let open = |certificate, afterwards, client| {
                open(Arrival { from, visit, certificate, afterwards }, client)
            };
            connection(stream, from, open, shared, open_now).await;
        };
        tasks.spawn(observer::stoppable(served));
    };
    loop {
        let accepted = tokio::select! {
            biased;
            () = stopping.cancelled() => break,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, from)) => take(stream, from),
            Err(error) => {
                tracing::warn!(port = port.name, %error, "a connection could not be accepted");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
    // The system would reset the connections that wait here, and their clients could not know whether their first
    // requests were carried out.
    while let Some(Ok((stream, from))) = listener.accept().now_or_never() {
        take(stream, from);
    }
    drop(listener);
    tasks.close();
    if tokio::time::timeout(port.drain, tasks.wait()).await.is_err() {
        tracing::warn!(
            port = port.name,
            open = tasks.len(),
            "requests did not finish before the port's drain time-out and are dropped"
        );
        shared.abort.cancel();
        tasks.wait().await;
    }
}

fn http1_settings(timer: HeaderTimer, keeps_idle: bool) -> http1::Builder {
    let mut http1 = http1::Builder::new();
    if keeps_idle {
        http1.timer(timer);
    } else {
        http1.timer(TokioTimer::new());
    }
    http1.header_read_timeout(limits::CONNECTION_HEADER_TIMEOUT).max_buf_size(limits::HTTP1_BUFFER_BYTES);
    http1
}

fn http2_settings(calls: &Calls, streams: u32, pings: Pings) -> http2::Builder<Calls> {
    let mut http2 = http2::Builder::new(calls.clone());
    http2
        .timer(TokioTimer::new())
        .auto_date_header(false)
        .adaptive_window(false)
        .initial_stream_window_size(limits::HTTP2_STREAM_WINDOW)
        .initial_connection_window_size(CLIENT_CONNECTION_WINDOW)
        .max_pending_accept_reset_streams(limits::CANCELLED_CALLS)
        .max_local_error_reset_streams(limits::RESET_STREAMS)
        .max_concurrent_streams(streams)
        .max_send_buf_size(HTTP2_SEND_BUFFER)
        .max_header_list_size(limits::REQUEST_HEADER_BYTES)
        .keep_alive_interval(pings.period())
        .keep_alive_timeout(pings.timeout);
    http2
}

/// Counts a connection until it is dropped.
struct OpenConnection {
    open: Gauge,
    _slot: OwnedSemaphorePermit,
}

impl OpenConnection {
    fn new(open: &Gauge, slot: OwnedSemaphorePermit) -> Self {
        open.inc();
        Self { open: open.clone(), _slot: slot }
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.open.dec();
    }
}

/// Serves one connection from its first byte to its end. `open` makes its service.
async fn connection<S>(
    stream: Box<dyn Stream>,
    from: SocketAddr,
    open: impl FnOnce(Option<Certificate>, Afterwards, Client) -> S,
    shared: Arc<Shared>,
    _counted: OpenConnection,
) where
    S: HttpService<Incoming> + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Into<BoxError>,
    S::ResBody: Body<Data = Bytes> + Send + 'static,
    <S::ResBody as Body>::Error: Into<BoxError>,
{
    let stopped = async {
        shared.stopping.cancelled().await;
        tokio::time::sleep(FIRST_BYTES_AT_STOP).await;
    };
    let Clients { budget, dismissal, dependents, phases, .. } = &shared.clients;
    let admitted = async {
        let (protocol, mut stream, certificate) = shared.identify(stream, from).await?;
        // Taken before the wait, so that the connection ends if the partition settles meanwhile.
        let dismissed = dismissal.token_for(Ending::Connections);
        if protocol == Protocol::Http2 {
            Box::pin(held_settings::while_cut_off(&mut stream, dismissal, dependents)).await?;
        }
        Some((protocol, stream, certificate, dismissed))
    };
    let admitted = tokio::select! {
        biased;
        admitted = admitted => admitted,
        () = stopped => return,
    };
    let Some((protocol, mut stream, certificate, dismissed)) = admitted else { return };
    let (is_dismissed, share) = (dismissal.is_active(), budget.share());
    if is_dismissed && protocol == Protocol::Http2 {
        let Some(with_request) = Box::pin(with_first_request(stream)).await else { return };
        stream = with_request;
    }
    let (afterwards, go_away) =
        (Afterwards::default(), GoAway { requested: dismissed.child_token(), ..GoAway::default() });
    let reconnection = Reconnection::new(go_away.clone(), phases);
    let client = Client { share: share.clone(), is_dismissed, dismissed: dismissed.clone(), reconnection };
    let service = open(certificate, afterwards.clone(), client);
    // Boxed, so that the task of an idle connection is no larger than its protocol needs.
    match protocol {
        Protocol::Http2 => Box::pin(serve_http2(stream, service, &shared, share, &go_away)).await,
        Protocol::Http1 => {
            Box::pin(serve_http1(stream, service, &shared, &dismissed)).await;
            if let Some(next) = afterwards.take() {
                tokio::select! {
                    biased;
                    () = shared.abort.cancelled() => {}
                    () = next => {}
                }
            }
        }
        Protocol::Tls => {
            if shared.tls.is_some() {
                shared.refusals.refuse(Refusal::TlsOnPlainPort, from, &"the client started TLS within TLS");
                return;
            }
            shared.refusals.refuse(Refusal::TlsOnPlainPort, from, &HAS_NO_TLS);
            wrong_protocol::answer(stream, HAS_NO_TLS).await;
        }
    }
}

impl Shared {
    /// Returns the protocol of a new connection and the client's certificate, or `None` if the connection is
    /// refused. An HTTP/2 client that has sent no request waits here until the member has started, but at most
    /// [`limits::SETTINGS_WAIT`].
    async fn identify(
        &self,
        stream: Box<dyn Stream>,
        from: SocketAddr,
    ) -> Option<(Protocol, Rewound, Option<Certificate>)> {
        let (stream, certificate) = match &self.tls {
            Some(tls) => {
                let secured = Box::pin(tls.accept(stream, from)).await?;
                (secured.stream, secured.certificate)
            }
            None => (stream, None),
        };
        let first = tokio::time::timeout(limits::CONNECTION_HEADER_TIMEOUT, protocol_of(stream)).await;
        let Ok(first) = first else {
            self.connection_limit.was_silent();
            return None;
        };
        let (protocol, mut stream) = first.ok()?;
        if protocol == Protocol::Http2 {
            let started = &self.clients.phases.started;
            let may_be_served = started.run_until_cancelled(stream.wait_for_request());
            tokio::time::timeout(limits::SETTINGS_WAIT, may_be_served).await.ok()?.transpose().ok()?;
        }
        Some((protocol, stream, certificate))
    }
}

async fn serve_http2<S>(stream: Rewound, service: S, shared: &Shared, share: Share, go_away: &GoAway)
where
    S: HttpService<Incoming> + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Into<BoxError>,
    S::ResBody: Body<Data = Bytes> + Send + 'static,
    <S::ResBody as Body>::Error: Into<BoxError>,
{
    let written = Gathered::new(Tolerant::new(stream));
    let calls = Calls::new(&shared.tasks, share);
    let settings = http2_settings(&calls, shared.streams, shared.clients.pings);
    let connection = pin!(settings.serve_connection(TokioIo::new(written.clone()), service));
    let mut turn = ConnectionTurn::of(&calls);
    let run = |connection: Pin<&mut _>, cx: &mut Context<'_>| {
        let ended = turn.poll(connection, cx);
        written.pass_on(cx);
        ended
    };
    let is_over = go_away.requested.run_until_cancelled(shared.stopping.cancelled());
    let queued = go_away.queued.drop_guard_ref();
    let finish = |connection: Pin<&mut _>| {
        http2::Connection::graceful_shutdown(connection);
        drop(queued);
    };
    drive(connection, shared, is_over, run, finish).await;
    tokio::select! {
        () = shared.abort.cancelled() => {}
        () = written.linger() => {}
    }
}

async fn serve_http1<S>(stream: Rewound, service: S, shared: &Shared, dismissed: &CancellationToken)
where
    S: HttpService<Incoming> + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Into<BoxError>,
    S::ResBody: Body<Data = Bytes> + Send + 'static,
    <S::ResBody as Body>::Error: Into<BoxError>,
{
    let timer = HeaderTimer::default();
    let (stream, settings) = (timer.observe(stream), http1_settings(timer, shared.keeps_idle));
    let connection = pin!(settings.serve_connection(TokioIo::new(stream), service).with_upgrades());
    let is_over = async {
        dismissed.run_until_cancelled(shared.stopping.cancelled()).await;
        // Only a response can announce the end. An unfit member does not wait for a request that it would fail.
        if !shared.clients.dismissal.is_active() {
            shared.clients.phases.closing.run_until_cancelled(tokio::time::sleep(limits::HTTP1_NOTICE)).await;
        }
    };
    drive(connection, shared, is_over, Future::poll, http1::UpgradeableConnection::graceful_shutdown).await;
}

/// Runs a connection to its end. Tells it to finish when `is_over` completes.
async fn drive<C>(
    mut connection: Pin<&mut C>,
    shared: &Shared,
    is_over: impl Future,
    mut run: impl FnMut(Pin<&mut C>, &mut Context<'_>) -> Poll<C::Output>,
    finish: impl FnOnce(Pin<&mut C>),
) where
    C: Future<Output = Result<(), hyper::Error>>,
{
    let ended = tokio::select! {
        // The connection comes first: hyper drops one that is to finish before its handshake, and says no goodbye.
        biased;
        ended = poll_fn(|cx| run(connection.as_mut(), cx)) => ended,
        _ = is_over => {
            finish(connection.as_mut());
            tokio::select! {
                ended = poll_fn(|cx| run(connection.as_mut(), cx)) => ended,
                () = shared.abort.cancelled() => return,
            }
        }
    };
    log_end(ended);
}

/// Logged for debugging only, because the client causes it.
fn log_end(ended: Result<(), hyper::Error>) {
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection ended with an error");
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").finish_non_exhaustive()
    }
}

#[cfg(test)]
#[path = "server_tests.rs"]
mod tests;
