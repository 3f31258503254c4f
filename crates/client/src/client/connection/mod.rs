//! One endpoint: one HTTP/2 connection, opened on first use and reopened when it breaks. Each call is one
//! attempt.

// From bottom to top:
// * `endpoint`: parses the text of an endpoint
// * `failure`: converts a gRPC status to an `Error`
// * `wire`: converts values to messages and back
// * `credentials`: authentication
// * this file, and the other ones by subject: the attempts of calls

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Response, Status as GrpcStatus, Streaming};

mod calls;
pub(crate) mod credentials;
mod details;
mod downgrade;
pub(crate) mod endpoint;
pub(crate) mod failure;
mod maintenance;
mod members;
mod metrics;
pub(crate) mod wire;

use self::credentials::{Bearer, Credentials};
use self::failure::Kind;
use crate::client::keys::key_queues::KeyQueues;
use crate::client::streams::starting::Starting;
use crate::client::{
    Answer, Consistency, Endpoint, EventInfo, LeaseGranted, LeaseLife, MemberInfo, Status, StoreHash,
};
use crate::env::random::SystemRandom;
use crate::env::{Env, Random};
use crate::error::Error;
use crate::limits;
use crate::mvcc::KeyValue;
use crate::mvcc::command::{Compact, DeleteRange, Deleted, Put, Range, RangeResult, Txn, TxnResult};
use crate::proto::client::members_client::MembersClient;
use crate::proto::client::{EventsRequest, ResizeRequest};
use crate::proto::etcdserverpb::cluster_client::ClusterClient;
use crate::proto::etcdserverpb::kv_client::KvClient;
use crate::proto::etcdserverpb::lease_client::LeaseClient;
use crate::proto::etcdserverpb::maintenance_client::MaintenanceClient;
use crate::proto::etcdserverpb::watch_client::WatchClient;
use crate::proto::etcdserverpb::{
    HashKvRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest, MemberListRequest, RangeStreamResponse, StatusRequest,
    TxnResponse, WatchRequest, WatchResponse,
};
use crate::proto::nested::Deep;
use crate::proto::v3lockpb::lock_client::LockClient;
use crate::proto::v3lockpb::{LockRequest, UnlockRequest};
use crate::transport::{self, tls::Connector};

/// Time for the Rust client to connect to one endpoint. It leaves time to try others before
/// `limits::CALLER_TIMEOUT`.
const CALLER_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Flow-control window of one stream of the client, in bytes. A large range arrives without waiting for round
/// trips.
const CALLER_STREAM_WINDOW: u32 = 2 << 20;
/// Flow-control window of one connection of the client, in bytes.
const CALLER_CONNECTION_WINDOW: u32 = 8 << 20;

/// Options of a remote client: timeouts, credentials and TLS.
#[derive(Clone, Debug)]
pub struct Options {
    /// Time for one call, retries included. The default is 8 s.
    pub timeout: Duration,
    /// Time to open one connection. The default is 2 s.
    pub connect_timeout: Duration,
    /// How connections are opened.
    pub dial: Dial,
    /// User and password. `None` calls without a user, which works while authentication is disabled.
    pub credentials: Option<Credentials>,
    /// TLS settings. With [`Dial::System`], they apply to endpoints with `https://` and to those without a
    /// scheme.
    ///
    /// If this is `None`, endpoints with `https://` must have a certificate that an authority of the
    /// operating system has signed.
    pub tls: Option<Connector>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            timeout: limits::CALLER_TIMEOUT,
            connect_timeout: CALLER_CONNECT_TIMEOUT,
            dial: Dial::System,
            credentials: None,
            tls: None,
        }
    }
}

/// How connections are opened.
#[derive(Clone, Default)]
pub enum Dial {
    /// By the operating system, which also resolves names.
    #[default]
    System,
    /// Through an [`Env`], which can be simulated.
    #[doc(hidden)]
    Env(Env),
}

impl Dial {
    /// Returns the source of the pauses between attempts. A simulation must be able to repeat them.
    pub(super) fn random(&self) -> Arc<dyn Random> {
        match self {
            Self::System => Arc::new(SystemRandom),
            Self::Env(env) => Arc::clone(&env.random),
        }
    }
}

impl fmt::Debug for Dial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::System => "System",
            Self::Env(_) => "Env",
        })
    }
}

/// Connection that adds the caller's token to each call.
type Authorized = InterceptedService<transport::Ended, Bearer>;

/// Client of one member. It does not retry, so it shows the state of that member. [`Remote`](crate::client::Remote) is the client of
/// a whole cluster.
///
/// Cloning is cheap; clones share the connection.
#[derive(Clone)]
pub struct Connection {
    endpoint: Endpoint,
    pub(super) timeout: Duration,
    credentials: Option<Credentials>,
    starting: Starting,
    pub(super) queues: KeyQueues,
    pub(super) random: Arc<dyn Random>,
    channel: Authorized,
    kv: KvClient<Authorized>,
    lease: LeaseClient<Authorized>,
    cluster: ClusterClient<Authorized>,
    maintenance: MaintenanceClient<Authorized>,
    watch: WatchClient<Authorized>,
    lock: LockClient<Authorized>,
    own: MembersClient<Authorized>,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("endpoint", &self.endpoint)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}

impl Connection {
    /// Creates a client of one endpoint. Does not connect yet. Must be called inside a tokio runtime.
    pub fn new(endpoint: Endpoint, options: &Options) -> Self {
        Self::sharing(endpoint, options, Starting::default())
    }

    /// Creates a client of one endpoint whose calls wait for the watches in `starting`.
    pub(super) fn sharing(endpoint: Endpoint, options: &Options, starting: Starting) -> Self {
        let channel = match &options.dial {
            Dial::System => {
                let (uri, is_secure) = endpoint.for_client(options.tls.is_some());
                let builder = Channel::builder(uri)
                    .http2_keep_alive_interval(limits::CHANNEL_PING_INTERVAL)
                    .keep_alive_timeout(limits::CHANNEL_PING_TIMEOUT)
                    .initial_stream_window_size(CALLER_STREAM_WINDOW)
                    .initial_connection_window_size(CALLER_CONNECTION_WINDOW);
                let tls = is_secure.then(|| options.tls.clone().unwrap_or_else(Connector::of_system));
                let limit = options.connect_timeout;
                match (endpoint.socket(), tls) {
                    (Some(path), tls) => transport::over_socket(&builder, path, tls, limit),
                    (None, Some(tls)) => transport::over_tls(&builder, tls, limit),
                    (None, None) => builder.connect_timeout(limit).connect_lazy(),
                }
            }
            Dial::Env(env) => transport::channel(endpoint.uri(), env),
        };
        let credentials = options.credentials.clone();
        let channel = InterceptedService::new(transport::ended(channel), Bearer(credentials.clone()));
        Self {
            endpoint,
            timeout: options.timeout,
            credentials,
            starting,
            queues: KeyQueues::default().with_timeout(options.timeout),
            random: options.dial.random(),
            channel: channel.clone(),
            kv: KvClient::new(channel.clone()).max_decoding_message_size(limits::CALLER_ANSWER_BYTES),
            lease: LeaseClient::new(channel.clone()).max_decoding_message_size(limits::CALLER_ANSWER_BYTES),
            cluster: ClusterClient::new(channel.clone()),
            maintenance: MaintenanceClient::new(channel.clone()),
            watch: WatchClient::new(channel.clone()).max_decoding_message_size(limits::CALLER_ANSWER_BYTES),
            lock: LockClient::new(channel.clone()),
            own: MembersClient::new(channel),
        }
    }

    /// Opens a stream of watchers. `requests` are the messages to send.
    pub(super) async fn watch(
        mut self,
        requests: mpsc::Receiver<WatchRequest>,
        limit: Duration,
    ) -> Result<Streaming<WatchResponse>, Error> {
        let mut request = Request::new(ReceiverStream::new(requests));
        // A member that is partitioned from the leader then ends the stream instead of keeping it.
        request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        attempt(Kind::Read, limit, &self.endpoint, self.watch.watch(request)).await
    }

    pub(super) fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_ref()
    }

    /// Returns the watches that have not begun yet.
    pub(super) fn starting(&self) -> &Starting {
        &self.starting
    }

    pub(super) fn channel(&self) -> Authorized {
        self.channel.clone()
    }

    /// Returns the same connection with another timeout for each call.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, queues: self.queues.with_timeout(timeout), ..self }
    }

    /// Returns the endpoint.
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    pub(super) async fn get_within(
        mut self,
        range: Range,
        consistency: Consistency,
        limit: Duration,
    ) -> Result<Answer<RangeResult>, Error> {
        let request = timed(wire::range(range, consistency), limit);
        let response = attempt(Kind::Read, limit, &self.endpoint, self.kv.range(request)).await?;
        let answer = wire::answer(response.header.as_ref(), ());
        Ok(Answer { header: answer.header, value: wire::range_result(response) })
    }

    /// Opens a stream that delivers a range in parts.
    pub(super) async fn range_stream(
        mut self,
        range: Range,
        limit: Duration,
    ) -> Result<Streaming<RangeStreamResponse>, Error> {
        // No deadline for the server: the duration depends on how fast the caller reads.
        let request = Request::new(wire::range(range, Consistency::Linearizable));
        attempt(Kind::Read, limit, &self.endpoint, self.kv.range_stream(request)).await
    }

    /// Waits in the lock service of this member until the lock is attached to `lease`. Returns the key of the
    /// lock.
    ///
    /// The lock is lost with the lease, and the wait ends if the member fails. [`Lock`](crate::client::Lock) handles
    /// both.
    ///
    /// # Errors
    /// Those of [`Client::txn`](crate::client::Client::txn). The outcome is unknown after `limit`. Repeat the call with the
    /// same lease at any member, or revoke the lease: the key may stay in the queue.
    pub async fn lock(&self, name: &[u8], lease: i64, limit: Duration) -> Result<Answer<Bytes>, Error> {
        let mut connection = self.clone();
        let request = timed(LockRequest { name: Bytes::copy_from_slice(name), lease }, limit);
        let call = connection.lock.lock(request);
        let response = attempt(Kind::Write, limit, &self.endpoint, call).await?;
        Ok(wire::answer(response.header.as_ref(), response.key))
    }

    /// Releases a lock that [`Connection::lock`] acquired.
    ///
    /// # Errors
    /// Those of [`Client::delete`](crate::client::Client::delete).
    pub async fn unlock(&self, key: Bytes) -> Result<Answer<()>, Error> {
        let mut connection = self.clone();
        let call = connection.lock.unlock(timed(UnlockRequest { key }, self.timeout));
        let response = attempt(Kind::Write, self.timeout, &self.endpoint, call).await?;
        Ok(wire::answer(response.header.as_ref(), ()))
    }

    pub(super) async fn put_within(
        mut self,
        put: Put,
        limit: Duration,
    ) -> Result<Answer<Option<KeyValue>>, Error> {
        let request = timed(wire::put(put), limit);
        let response = attempt(Kind::Write, limit, &self.endpoint, self.kv.put(request)).await?;
        Ok(wire::answer(response.header.as_ref(), response.prev_kv.map(wire::key_value)))
    }

    pub(super) async fn delete_within(
        mut self,
        delete: DeleteRange,
        limit: Duration,
    ) -> Result<Answer<Deleted>, Error> {
        let request = timed(wire::delete(delete), limit);
        let response = attempt(Kind::Write, limit, &self.endpoint, self.kv.delete_range(request)).await?;
        let answer = wire::answer(response.header.as_ref(), ());
        Ok(Answer { header: answer.header, value: wire::deleted(response) })
    }

    pub(super) async fn txn_within(self, txn: Txn, limit: Duration) -> Result<Answer<TxnResult>, Error> {
        // The generated client cannot decode the answer to deeply nested transactions.
        let response: Deep<TxnResponse> =
            self.call_within("/etcdserverpb.KV/Txn", Kind::Write, wire::txn(txn), limit).await?;
        let response = response.whole();
        let mut response =
            response.ok_or_else(|| failure::malformed("it is nested too deeply", Kind::Write))?;
        let answer = wire::answer(response.header.take().as_ref(), ());
        let value = wire::txn_result(response, answer.header.revision)?;
        Ok(Answer { header: answer.header, value })
    }

    pub(super) async fn compact_within(
        mut self,
        compact: Compact,
        limit: Duration,
    ) -> Result<Answer<()>, Error> {
        let request = timed(wire::compact(compact), limit);
        let response = attempt(Kind::Write, limit, &self.endpoint, self.kv.compact(request)).await?;
        Ok(wire::answer(response.header.as_ref(), ()))
    }

    pub(super) async fn status_within(mut self, limit: Duration) -> Result<Answer<Status>, Error> {
        let request = timed(StatusRequest {}, limit);
        let mut response =
            attempt(Kind::Read, limit, &self.endpoint, self.maintenance.status(request)).await?;
        let header = response.header.take();
        Ok(wire::answer(header.as_ref(), wire::status(response)))
    }

    pub(super) async fn grant_within(
        mut self,
        id: i64,
        ttl: i64,
        limit: Duration,
    ) -> Result<Answer<LeaseGranted>, Error> {
        let request = timed(LeaseGrantRequest { id, ttl }, limit);
        let response = attempt(Kind::Write, limit, &self.endpoint, self.lease.lease_grant(request)).await?;
        let granted = LeaseGranted { id: response.id, ttl: response.ttl };
        Ok(wire::answer(response.header.as_ref(), granted))
    }

    pub(super) async fn revoke_within(mut self, id: i64, limit: Duration) -> Result<Answer<()>, Error> {
        let request = timed(LeaseRevokeRequest { id }, limit);
        let response = attempt(Kind::Write, limit, &self.endpoint, self.lease.lease_revoke(request)).await?;
        Ok(wire::answer(response.header.as_ref(), ()))
    }

    /// Renews a lease once. Opens a stream for it, and returns its first answer or the error that ended it.
    pub(super) async fn keep_alive_within(self, id: i64, limit: Duration) -> Result<Answer<i64>, Error> {
        let response = self.keep_alives().ask(id, limit).await?;
        Ok(wire::answer(response.header.as_ref(), response.ttl))
    }

    /// Returns a stream of lease renewals to this member, for programs that manage many leases. For a single
    /// lease use [`KeptLease`](crate::client::KeptLease).
    pub fn keep_alives(&self) -> KeepAlives {
        KeepAlives { connection: self.clone(), stream: None }
    }

    pub(super) async fn time_to_live_within(
        mut self,
        id: i64,
        keys: bool,
        limit: Duration,
    ) -> Result<Answer<LeaseLife>, Error> {
        let call = self.lease.lease_time_to_live(timed(LeaseTimeToLiveRequest { id, keys }, limit));
        let response = attempt(Kind::Read, limit, &self.endpoint, call).await?;
        let life = LeaseLife { ttl: response.ttl, granted: response.granted_ttl, keys: response.keys };
        Ok(wire::answer(response.header.as_ref(), life))
    }

    pub(super) async fn leases_within(mut self, limit: Duration) -> Result<Answer<Vec<i64>>, Error> {
        let call = self.lease.lease_leases(timed(LeaseLeasesRequest {}, limit));
        let response = attempt(Kind::Read, limit, &self.endpoint, call).await?;
        let leases = response.leases.into_iter().map(|lease| lease.id).collect();
        Ok(wire::answer(response.header.as_ref(), leases))
    }

    pub(super) async fn members_within(mut self, limit: Duration) -> Result<Answer<Vec<MemberInfo>>, Error> {
        let request = timed(MemberListRequest { linearizable: true }, limit);
        let response = attempt(Kind::Read, limit, &self.endpoint, self.cluster.member_list(request)).await?;
        Ok(wire::answer(response.header.as_ref(), wire::members(response.members)))
    }

    pub(super) async fn resize_within(mut self, size: u16, limit: Duration) -> Result<Answer<()>, Error> {
        let request = timed(ResizeRequest { size: u32::from(size) }, limit);
        let response = attempt(Kind::Write, limit, &self.endpoint, self.own.resize(request)).await?;
        Ok(wire::answer(response.header.as_ref(), ()))
    }

    pub(super) async fn events_within(mut self, limit: Duration) -> Result<Answer<Vec<EventInfo>>, Error> {
        let request = timed(EventsRequest {}, limit);
        let response = attempt(Kind::Read, limit, &self.endpoint, self.own.events(request)).await?;
        let events = response.events.into_iter().map(wire::event).collect();
        Ok(wire::answer(response.header.as_ref(), events))
    }

    pub(super) async fn hash_within(
        mut self,
        revision: i64,
        limit: Duration,
    ) -> Result<Answer<StoreHash>, Error> {
        let request = timed(HashKvRequest { revision }, limit);
        let response = attempt(Kind::Read, limit, &self.endpoint, self.maintenance.hash_kv(request)).await?;
        let value = StoreHash {
            hash: response.hash,
            compact_revision: response.compact_revision,
            hash_revision: response.hash_revision,
        };
        Ok(wire::answer(response.header.as_ref(), value))
    }
}

/// Stream of lease renewals to one member. After an error, open a new one.
pub struct KeepAlives {
    connection: Connection,
    /// Opened with the first request, because etcd does not confirm the stream before it has received one.
    stream: Option<(mpsc::Sender<LeaseKeepAliveRequest>, Streaming<LeaseKeepAliveResponse>)>,
}

impl fmt::Debug for KeepAlives {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeepAlives").field("endpoint", self.connection.endpoint()).finish_non_exhaustive()
    }
}

impl KeepAlives {
    /// Renews a lease. Returns its new time to live in seconds, or 0 if the lease does not exist.
    ///
    /// # Errors
    /// Those of [`Client::keep_alive`](crate::client::Client::keep_alive).
    pub async fn keep_alive(&mut self, id: i64) -> Result<i64, Error> {
        let used = self.connection.credentials().and_then(Credentials::token);
        let answer = self.ask(id, self.connection.timeout).await;
        // So that the next stream logs in again.
        if let (Err(error), Some(credentials)) = (&answer, self.connection.credentials())
            && credentials::rejects_token(error)
        {
            credentials.discard(used.as_ref());
        }
        answer.map(|response| response.ttl)
    }

    async fn ask(&mut self, id: i64, limit: Duration) -> Result<LeaseKeepAliveResponse, Error> {
        let request = LeaseKeepAliveRequest { id };
        let Self { connection, stream } = self;
        if let Some(credentials) = connection.credentials.clone() {
            connection.authenticate_if_needed(&credentials, limit).await?;
        }
        let Connection { lease, endpoint, .. } = connection;
        let first = async {
            let answers = if let Some((requests, answers)) = stream {
                // An error means that the stream has ended. Its next message then contains the reason.
                let _ = requests.send(request).await;
                answers
            } else {
                let (requests, queue) = mpsc::channel(1);
                // Cannot fail: the queue is empty.
                let _ = requests.try_send(request);
                let opened = lease.lease_keep_alive(ReceiverStream::new(queue)).await?;
                &mut stream.insert((requests, opened.into_inner())).1
            };
            answers.message().await.map(Response::new)
        };
        let answer = attempt(Kind::Read, limit, endpoint, first).await?;
        answer.ok_or_else(|| {
            failure::malformed("the stream of lease renewals ended without an answer", Kind::Read)
        })
    }
}

/// Creates a request that carries the caller's deadline to the server.
pub(super) fn timed<T>(message: T, limit: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(limit);
    request
}

/// Makes one attempt. The client enforces the deadline too, because a server may ignore it.
pub(super) async fn attempt<T>(
    kind: Kind,
    limit: Duration,
    endpoint: &Endpoint,
    call: impl Future<Output = Result<Response<T>, GrpcStatus>>,
) -> Result<T, Error> {
    match tokio::time::timeout(limit, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(failure::from_status(&status, kind, endpoint.authority())),
        Err(_) => Err(failure::timed_out(kind)),
    }
}
