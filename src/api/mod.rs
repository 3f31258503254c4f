//! etcd's v3 API. The only module that names the client protobufs, gRPC status codes and etcd's error texts.
//!
//! It sees the store as [`Gate`], membership changes as [`Operate`] and readiness as [`Probe`]; it
//! does not know openraft or the engine. `node` builds one [`Api`], which serves the client port and the
//! admin port.
//!
//! The modules from bottom to top. Each uses only those before it, and each folder's `mod.rs` lists its files.
//!
//! | Modules | Job |
//! |---|---|
//! | `wire` | etcd's messages, codes and texts |
//! | `credentials` | tokens and passwords |
//! | `telemetry` | load tables, slow requests and spans |
//! | `probe`, `queue`, `context` | readiness, the queues of locks and elections, and the rest of what calls share |
//! | `calls` | the steps of every call: its account, permission and refusal |
//! | `key_services`, `cluster_services` | the services |
//! | `web`, `page` | health, metrics and the log level over plain HTTP; the web pages at `/` |
//! | `methods` | dispatches each gRPC call to its service |
//! | `gateway` | the same calls as JSON |

pub(crate) mod calls;
pub(crate) mod cluster_services;
mod context;
pub(crate) mod credentials;
pub(crate) mod gateway;
mod key_services;
mod methods;
mod page;
pub mod probe;
mod queue;
mod telemetry;
mod web;
pub(crate) mod wire;

use std::sync::Arc;
use std::time::Duration;

use ::http::{Request, Response, StatusCode, Version};
use hyper::body::Incoming;
use hyper::service::service_fn;
use tokio_util::sync::CancellationToken;

use self::calls::cut_off::{self, is_from_grpc_library};
use self::calls::permission::CommonName;
pub(crate) use self::cluster_services::cluster::peer_urls;
use self::context::{Context, HandOverLeft};
pub use self::credentials::authenticator::Authenticator;
use self::credentials::paced_barrier;
use self::gateway::Gateway;
pub use self::probe::{Clause, Probe, Report};
use self::queue::Queues;
use self::telemetry::slow::SlowLog;
use self::web::hosts::Hosts;
use self::web::http::PortKind;
use self::web::{http, log_level};
use self::wire::header::Headers;
use self::wire::method_list::{MethodCounters, Unary};
use self::wire::texts;
pub use self::wire::version::SERVER_VERSION;
pub(crate) use self::wire::watch_encoding::ENCODE as WATCH_ENCODE;
use crate::audit::Audit;
use crate::budget::{Pool, Window};
use crate::config::Config;
use crate::dismissal::Dismissal;
use crate::env::{Clock, Listener};
use crate::error::Error;
use crate::limits;
use crate::limits::PerAddress;
use crate::membership::Operate;
use crate::metrics::{Metrics, RefusedRequest, running};
use crate::raft::Gate;
use crate::raft::access::Authentication;
use crate::traces::Tracer;
use crate::transport::addresses::{Addresses, Visit};
use crate::transport::held_settings::Dependents;
use crate::transport::phases::Phases;
use crate::transport::server::{Arrival, Client, Clients, Pings, serve};
use crate::transport::tls::Acceptor;
use crate::transport::unread::Answers;
use crate::transport::{Afterwards, AnswerBody, ConnectionLimit, Inbound, Port, Refusals, RequestBody, grpc};
use crate::watch::Hub;

/// The API of one member. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Api {
    context: Arc<Context>,
    gateway: Arc<Gateway>,
    /// Whether browsers get a web page at `/`.
    pub(crate) has_pages: bool,
    hosts: Hosts,
    /// See [`Internal::remote_needs_login`](crate::config::Internal::remote_needs_login).
    remote_needs_login: bool,
    pings: Pings,
}

/// What the API needs of its member.
pub(crate) struct Parts {
    pub(crate) store: Gate,
    pub(crate) hub: Hub,
    pub(crate) operator: Arc<dyn Operate>,
    pub(crate) probe: Arc<dyn Probe>,
    pub(crate) metrics: Metrics,
    pub(crate) authenticator: Authenticator,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) tracer: Option<Tracer>,
    pub(crate) audit: Option<Audit>,
    pub(crate) phases: Phases,
    pub(crate) hand_over_left: HandOverLeft,
}

/// TLS settings of a client port.
#[derive(Clone, Debug)]
pub struct ClientTls {
    /// Does the handshakes.
    pub acceptor: Acceptor,
    /// Whether the common name of a client's certificate is its user name.
    pub names_users: bool,
}

/// One client connection.
struct Connection {
    api: Api,
    port: PortKind,
    /// Counts the connection for its address.
    visit: Visit,
    /// Whether the client is on this machine, or in this pod.
    is_local: bool,
    /// The user name in the client's certificate, if certificates name users.
    common_name: Option<CommonName>,
    answers: Answers,
    /// Whether the client has come while the member dismisses its clients.
    is_dismissed: bool,
    /// See [`Client::dismissed`].
    dismissed: CancellationToken,
    afterwards: Afterwards,
}

impl Api {
    pub(crate) fn new(parts: Parts, config: &Config) -> Self {
        let Parts { store, hub, operator, probe, metrics, authenticator, clock, tracer, audit, .. } = parts;
        let quota_bytes = config.tuning.maintenance.quota();
        metrics.quota_bytes.set(quota_bytes);
        let addresses = Addresses::new(config.per_address, metrics.slowed_reads.clone());
        let dismissal = store.dismissal().clone();
        let stopping = dismissal.stopping();
        let context = Arc::new(Context {
            counters: MethodCounters::new(&metrics),
            queues: Queues::new(store.clone(), hub.clone(), dismissal.clone(), audit.clone()),
            lease_questions: Pool::giving(limits::LEASE_QUESTIONS_OF_TENANT),
            streams: methods::streams(Arc::clone(&probe)),
            headers: Headers::default(),
            store,
            hub,
            operator,
            probe,
            metrics,
            quota_bytes,
            compact_near_quota: config.internal.compact_near_quota,
            auth: authenticator,
            paced_barrier: paced_barrier::PacedBarrier::default(),
            requests: config.requests,
            slow: SlowLog::new(config.slow_requests, clock, stopping.clone()),
            tracer,
            audit,
            load: parking_lot::Mutex::default(),
            started: tokio::time::Instant::now(),
            compacts_near_quota: config.internal.compact_near_quota,
            replaces_etcd: config.internal.replaces_etcd,
            allows_stale_reads: config.internal.allows_stale_reads,
            inbound: Inbound::new(config.requests.request_bytes),
            addresses,
            dismissal,
            dependents: Dependents::new(config.internal.replaces_etcd),
            phases: parts.phases,
            hand_over_left: parts.hand_over_left,
            stopping,
        });
        let gateway = Arc::new(Gateway::new(&config.cors));
        Self {
            context,
            gateway,
            has_pages: config.pages,
            hosts: Hosts::new(&config.internal.hosts),
            remote_needs_login: config.internal.remote_needs_login,
            pings: config.internal.client_pings,
        }
    }

    /// Serves gRPC and HTTP to clients, over TLS if `tls` is given. Returns when
    /// [`Dismissal::stopping`] is cancelled and the requests in flight are done, or `drain` has passed.
    pub(crate) async fn serve_client(
        &self,
        listener: Box<dyn Listener>,
        tls: Option<ClientTls>,
        drain: Duration,
    ) {
        let metrics = &self.context.metrics;
        let names_users = tls.as_ref().is_some_and(|tls| tls.names_users);
        let port = Port {
            name: "client",
            connection_limit: ConnectionLimit::new(
                limits::CLIENT_CONNECTIONS,
                self.context.addresses.clone(),
                metrics.refused_connections("client"),
            ),
            streams: self.context.requests.concurrent_streams,
            tls: tls.map(|tls| tls.acceptor),
            refusals: Refusals::new("client", metrics),
            drain,
            open: metrics.client_connections.clone(),
            accepted: metrics.client_connections_accepted.clone(),
        };
        self.serve(listener, port, PortKind::Client, names_users, self.context.stopping.clone()).await;
        // Calls that waited for a lock or an election delete their keys.
        self.context.queues.drained(limits::STOP_STEP).await;
    }

    /// Serves probes, metrics and status until `stopping` is cancelled, over TLS if `tls` is given. The caller cancels it
    /// after the client port has stopped, so that probes are answered while that port drains.
    pub(crate) async fn serve_admin(
        &self,
        listener: Box<dyn Listener>,
        tls: Option<ClientTls>,
        stopping: CancellationToken,
        drain: Duration,
    ) {
        let metrics = &self.context.metrics;
        let connections = limits::ADMIN_CONNECTIONS_PER_ADDRESS;
        let per_address = PerAddress { connections, ..PerAddress::default() };
        let port = Port {
            name: "admin",
            connection_limit: ConnectionLimit::new(
                limits::ADMIN_CONNECTIONS,
                Addresses::new(per_address, metrics.slowed_reads.clone()),
                metrics.refused_connections("admin"),
            ),
            streams: limits::ADMIN_STREAMS,
            tls: tls.map(|tls| tls.acceptor),
            refusals: Refusals::new("admin", metrics),
            drain,
            open: prometheus_client::metrics::gauge::Gauge::default(),
            accepted: prometheus_client::metrics::counter::Counter::default(),
        };
        self.serve(listener, port, PortKind::Admin, false, stopping).await;
    }

    /// Answers as the admin port does, for the server of a program that embeds the member.
    pub(crate) async fn answer_admin(&self, request: &Request<()>) -> Response<AnswerBody> {
        if let Some(page) = self.has_pages.then(|| page::answer(PortKind::Admin, request)).flatten() {
            return page;
        }
        let answers = Answers::of(self.context.hub.budget().share());
        http::answer(&self.context, PortKind::Admin, &answers, request).await
    }

    /// Returns the hash of a password, for the embedded client.
    pub(crate) async fn hash_password(&self, password: String) -> Result<bytes::Bytes, Error> {
        let hashed = self.context.auth.passwords.hash(password).await;
        hashed.map_err(|failure| match failure.code {
            tonic::Code::ResourceExhausted => Error::TooManyRequests,
            _ => Error::Invalid(failure.text.into_owned()),
        })
    }

    async fn serve(
        &self,
        listener: Box<dyn Listener>,
        port: Port,
        kind: PortKind,
        names_users: bool,
        stopping: CancellationToken,
    ) {
        let is_checked = kind == PortKind::Client && port.tls.is_none();
        let api = if is_checked { self.clone() } else { Self { hosts: Hosts::Any, ..self.clone() } };
        let own = listener.local_address().ok().map(|own| own.ip());
        let open = move |Arrival { from, visit, certificate, afterwards }, client| {
            let Client { share, is_dismissed, dismissed, reconnection } = client;
            let name = certificate.map(|certificate| certificate.common_name());
            let certified = name.clone().filter(|name| !name.is_empty());
            let common_name = name.filter(|_| names_users).map(CommonName);
            let answers = Answers::of_visitor(share, from, certified, reconnection);
            let api = api.clone();
            let is_local = log_level::is_local(from.ip(), own);
            let connection = Connection {
                api,
                port: kind,
                visit,
                is_local,
                common_name,
                answers,
                is_dismissed,
                dismissed,
                afterwards,
            };
            let connection = Arc::new(connection);
            service_fn(move |request| running::serve(from, Arc::clone(&connection).call(request)))
        };
        let (dismissal, phases, pings) = match kind {
            PortKind::Client => (self.context.dismissal.clone(), self.context.phases.clone(), self.pings),
            PortKind::Admin => (Dismissal::default(), Phases::default(), Pings::default()),
        };
        let (budget, dependents) = (self.context.hub.budget().clone(), self.context.dependents.clone());
        let clients = Clients { budget, dismissal, dependents, phases, pings };
        serve(listener, port, clients, stopping, open).await;
    }
}

impl Connection {
    /// Answers one request, or resets its stream. gRPC is checked first, because most requests are gRPC.
    async fn call(
        self: Arc<Self>,
        mut request: Request<Incoming>,
    ) -> Result<Response<AnswerBody>, h2::Error> {
        let api = &self.api.context;
        if let Some(refusal) = self.refusal(&request) {
            return Ok(refusal);
        }
        if self.port != PortKind::Client || !grpc::is_grpc(&request) {
            // Boxed, because these requests are rare and would enlarge the future of every gRPC call.
            return Ok(Box::pin(self.call_plain(request)).await);
        }
        // As in etcd, a certificate identifies the user of gRPC calls only. A JSON call needs a token.
        if let Some(name) = &self.common_name {
            request.extensions_mut().insert(name.clone());
        }
        let is_library = is_from_grpc_library(&request);
        // A proxy, or grpc-js before 1.13, has not waited for the settings.
        if is_library && !api.store.is_caught_up() {
            api.wait_for_short_start().await;
        }
        let partition = api.dismissal.partition();
        // A client that has connected although balancers avoid this member may have no other.
        let is_stranded = partition.is_some_and(|it| it.is_settled) && !self.dismissed.is_cancelled();
        let is_repeated = is_library && !(is_stranded && cut_off::is_watch_with_leader(&request));
        // A block, because the response would enlarge the future if it outlived the last wait.
        let connection = {
            let response = methods::call(api, &self.answers, request.map(RequestBody::Wire)).await;
            let must_move =
                cut_off::lacks_leader(&response) && (partition.is_some() || api.dismissal.is_cut_off());
            let Some(visitor) = self.answers.visitor().filter(|_| must_move) else { return Ok(response) };
            if !is_repeated {
                cut_off::end_connection(api, &visitor.reconnection);
                return Ok(response);
            }
            &visitor.reconnection
        };
        Err(Box::pin(cut_off::refuse_stream(connection)).await)
    }

    /// Returns the answer to a request that this member does not take now.
    fn refusal(&self, request: &Request<Incoming>) -> Option<Response<AnswerBody>> {
        let api = &self.api.context;
        if !self.visit.request() {
            api.metrics.refused(RefusedRequest::Rate);
            return Some(refuse(request, StatusCode::TOO_MANY_REQUESTS, texts::TOO_MANY_REQUESTS));
        }
        if !self.answers.share().has_memory(Window::Calls) {
            api.metrics.refused(RefusedRequest::Busy);
            return Some(refuse(request, StatusCode::TOO_MANY_REQUESTS, texts::TOO_MANY_REQUESTS));
        }
        if self.api.remote_needs_login && !self.is_local && is_call(request) {
            match api.store.authentication() {
                Authentication::Enabled(_) => {}
                Authentication::Disabled => {
                    return Some(refuse(request, StatusCode::FORBIDDEN, NOT_FOR_OTHERS));
                }
                Authentication::Unknown => {
                    return Some(refuse(request, StatusCode::SERVICE_UNAVAILABLE, texts::NO_LEADER));
                }
            }
        }
        // Clients know from this error that the call was not carried out.
        (self.is_dismissed && needs_the_store(request))
            .then(|| refuse(request, StatusCode::SERVICE_UNAVAILABLE, texts::NO_LEADER))
    }

    /// Answers a request that is no gRPC call of a client.
    async fn call_plain(&self, request: Request<Incoming>) -> Response<AnswerBody> {
        let api = &self.api.context;
        let requires_login = matches!(api.store.authentication(), Authentication::Enabled(_));
        if let Some(refusal) = self.api.hosts.refusal(&request, requires_login) {
            refusal
        } else if let Some(page) = self.api.has_pages.then(|| page::answer(self.port, &request)).flatten() {
            page
        } else if self.port == PortKind::Client {
            self.call_gateway(request).await
        } else if request.uri().path() == log_level::PATH {
            log_level::answer(api, &self.answers, request, self.is_local).await
        } else {
            http::answer(api, self.port, &self.answers, &request).await
        }
    }

    async fn call_gateway(&self, request: Request<Incoming>) -> Response<AnswerBody> {
        let (Api { gateway, context, .. }, is_http1) = (&self.api, request.version() < Version::HTTP_2);
        let mut response = gateway::answer(gateway, context, &self.answers, &self.afterwards, request).await;
        if let Some(visitor) = self.answers.visitor() {
            if response.status().is_server_error() {
                cut_off::end_connection(context, &visitor.reconnection);
            }
            if is_http1 {
                visitor.reconnection.announce(&mut response);
            }
        }
        response
    }
}

/// The answer to other machines while a root password has not closed the store.
const NOT_FOR_OTHERS: texts::Text = texts::Text::new(
    tonic::Code::FailedPrecondition,
    "authentication is off, so this member serves only its own machine; enable it, or set --listen-client",
);

/// Returns whether a request is a call of the API, and no probe or page.
fn is_call<B>(request: &Request<B>) -> bool {
    let path = request.uri().path();
    if grpc::is_grpc(request) { !path.starts_with("/grpc.") } else { path.starts_with("/v3") }
}

/// Returns whether a request is a call of the API, and not one that describes this member.
fn needs_the_store<B>(request: &Request<B>) -> bool {
    let path = request.uri().path();
    let describes_member = if grpc::is_grpc(request) {
        matches!(
            Unary::of_path(path),
            Some(Unary::Status | Unary::Version | Unary::Events | Unary::Load | Unary::Member)
        )
    } else {
        path.ends_with("/maintenance/status")
    };
    is_call(request) && !describes_member
}

/// Refuses a request before its method is called.
fn refuse<B>(request: &Request<B>, status: StatusCode, reason: texts::Text) -> Response<AnswerBody> {
    if grpc::is_grpc(request) { grpc::failure(&reason.into()) } else { http::error(status, reason.text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each call moves its future several times before it runs. A future that is passed to an async function is in it
    /// twice.
    #[test]
    fn the_future_of_a_call_is_small() {
        fn size_of_answer<A, B, F: Future>(_: impl Fn(A, B) -> F) -> usize {
            size_of::<F>()
        }
        let size = size_of_answer(Connection::call);
        assert!(size < 3_000, "{size} bytes");
    }
}
