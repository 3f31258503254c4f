//! Client of a cluster with several endpoints. It spreads requests over them, and uses another one when one
//! fails.

// From bottom to top:
// * `retry`: whether, where and when to retry (pure)
// * `mixed_clusters`: detects endpoints of different clusters (pure)
// * this file: attempts at several endpoints
// * `watch`, `pages`: watches and large ranges of a cluster, which resume after a lost connection
// * `calls`: `Client` for one endpoint and for several
// * `auth`: users, roles and permissions
// * `restore`: uploads a backup that replaces the content of a store
// * `follow`: repeats the changes of another store

pub(crate) mod auth;
pub(crate) mod calls;
pub(crate) mod follow;
pub(crate) mod mixed_clusters;
pub(crate) mod pages;
pub(crate) mod restore;
pub(crate) mod retry;
pub(crate) mod watch;

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use self::mixed_clusters::MixedClusters;
use crate::client::connection::failure::{self, Kind};
use crate::client::keys::key_queues::KeyQueues;
use crate::client::streams::starting::Starting;
use crate::client::{Answer, Call, Connection, Consistency, Endpoint, MemberInfo, Options};
use crate::env::Random;
use crate::error::{Error, Reason};
use crate::identity::{ClusterId, NodeId};
use crate::limits;

/// A write is not repeated in the last twentieth of its time.
const LAST_ATTEMPT_SHARE: u32 = 20;

/// Client of a cluster, given by a list of endpoints.
///
/// It connects when the first request needs it, and spreads requests over the endpoints. When an endpoint
/// fails, it repeats the request at another one if that is safe (see [`client`](crate::client#retries)).
/// Cloning is cheap; clones share the connections.
///
/// All endpoints must belong to one cluster, so do not list a primary together with its standby. The client logs a
/// warning if their answers come from different clusters.
///
/// ```no_run
/// # use setstone_client as setstone;
/// use std::time::Duration;
/// use setstone::client::{Credentials, Kv, Options, Remote};
///
/// # async fn example() -> Result<(), setstone::Error> {
/// let options = Options {
///     timeout: Duration::from_secs(3),
///     credentials: Some(Credentials::new("alice", "secret")),
///     ..Options::default()
/// };
/// let store = Remote::new("setstone-0.example:2379,setstone-1.example:2379", &options)?;
/// println!("{:?}", store.get("greeting").await?);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Remote(Arc<Shared>, Arc<KeyQueues>);

struct Shared {
    connections: Vec<Connection>,
    /// By endpoint: the time until which the other endpoints are preferred, because it failed.
    blamed_until: Mutex<Vec<Option<Instant>>>,
    /// Endpoint at which the search for the next request starts.
    next: AtomicUsize,
    timeout: Duration,
    random: Arc<dyn Random>,
    /// The watches that have not begun yet. All connections share them.
    starting: Starting,
    clusters: Mutex<MixedClusters>,
}

impl fmt::Debug for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Remote").field("connections", &self.0.connections).finish_non_exhaustive()
    }
}

impl Remote {
    /// Creates a client of the cluster at `endpoints`, a list that [`Endpoint::list`] can parse. Does not
    /// connect yet. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the list is empty, too long or malformed.
    pub fn new(endpoints: &str, options: &Options) -> Result<Self, Error> {
        let endpoints = Endpoint::list(endpoints).map_err(|error| Error::Invalid(error.to_string()))?;
        Self::with_random(endpoints, options, options.dial.random())
    }

    /// Creates a client like [`Remote::new`], with a given source of randomness. It determines the first
    /// endpoint and the pauses between attempts.
    ///
    /// # Errors
    /// [`Error::Invalid`] if there is no endpoint or more than [`limits::CALLER_ENDPOINTS`].
    pub fn with_random(
        endpoints: Vec<Endpoint>,
        options: &Options,
        random: Arc<dyn Random>,
    ) -> Result<Self, Error> {
        if endpoints.is_empty() || endpoints.len() > limits::CALLER_ENDPOINTS {
            let most = limits::CALLER_ENDPOINTS;
            return Err(Error::Invalid(format!("got {} endpoints; use 1 to {most}", endpoints.len())));
        }
        let start = random.next_u64() as usize % endpoints.len();
        let starting = Starting::default();
        let connect = |endpoint| Connection::sharing(endpoint, options, starting.clone());
        let shared = Shared {
            blamed_until: Mutex::new(vec![None; endpoints.len()]),
            connections: endpoints.into_iter().map(connect).collect(),
            next: AtomicUsize::new(start),
            timeout: options.timeout,
            random,
            starting,
            clusters: Mutex::default(),
        };
        Ok(Self(Arc::new(shared), Arc::new(KeyQueues::default().with_timeout(options.timeout))))
    }

    pub(super) fn queues(&self) -> &KeyQueues {
        &self.1
    }

    /// Creates a client of a single endpoint.
    pub(super) fn of(connection: Connection, timeout: Duration) -> Self {
        let queues = Arc::new(connection.queues.clone());
        let shared = Shared {
            starting: connection.starting().clone(),
            random: Arc::clone(&connection.random),
            connections: vec![connection],
            blamed_until: Mutex::new(vec![None]),
            next: AtomicUsize::new(0),
            timeout,
            clusters: Mutex::default(),
        };
        Self(Arc::new(shared), queues)
    }

    /// Returns one connection per endpoint, in the order of the list.
    pub fn connections(&self) -> &[Connection] {
        &self.0.connections
    }

    /// Repeats `call` until it succeeds, fails for good, or the deadline passes.
    pub(super) async fn run<T, F>(
        &self,
        kind: Kind,
        call: impl Fn(Connection, Duration) -> F,
    ) -> Result<Answer<T>, Error>
    where
        F: Future<Output = Result<Answer<T>, Error>>,
    {
        self.run_until(Instant::now() + self.0.timeout, kind, call).await
    }

    /// Runs a call about keys like [`Remote::run`], after the watches that this client called before have begun.
    /// They then deliver what the call changes, and every change that it does not read.
    pub(super) async fn run_in_order<T, F>(
        &self,
        kind: Kind,
        call: impl Fn(Connection, Duration) -> F,
    ) -> Result<Answer<T>, Error>
    where
        F: Future<Output = Result<Answer<T>, Error>>,
    {
        let deadline = Instant::now() + self.0.timeout;
        self.0.starting.wait(deadline).await?;
        self.run_until(deadline, kind, call).await
    }

    async fn run_until<T, F>(
        &self,
        deadline: Instant,
        kind: Kind,
        call: impl Fn(Connection, Duration) -> F,
    ) -> Result<Answer<T>, Error>
    where
        F: Future<Output = Result<Answer<T>, Error>>,
    {
        let mut attempt = 0;
        let mut last = failure::timed_out(kind);
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            // A write that the deadline cuts off would turn a known failure into an unknown outcome.
            let is_late = kind == Kind::Write && attempt > 0 && left < self.0.timeout / LAST_ATTEMPT_SHARE;
            if left.is_zero() || is_late {
                return Err(last);
            }
            let Some((index, connection)) = self.choose() else { return Err(last) };
            let error = match connection.with_token(self.attempt_limit(kind, left), &call).await {
                Ok(answer) => {
                    self.blame(index, None);
                    self.note_cluster(index, answer.header.cluster);
                    return Ok(answer);
                }
                Err(error) => error,
            };
            let blamed = retry::is_endpoint_fault(&error).then(|| Instant::now() + limits::CALLER_BLAME);
            self.blame(index, blamed);
            let is_safe = retry::is_safe(&error, kind);
            // A late retry may not even have had the time for a handshake.
            let is_short = attempt > 0 && left < self.0.timeout / 2;
            let error = if is_short { retry::with_earlier_cause(error, &last) } else { error };
            if !is_safe {
                return Err(error);
            }
            attempt += 1;
            let pause = retry::pause(attempt, self.0.connections.len(), self.0.random.next_u64());
            tracing::debug!(%error, attempt, ?pause, "request failed; retrying");
            last = retry::more_telling(last, error);
            tokio::time::sleep(pause.min(deadline.saturating_duration_since(Instant::now()))).await;
        }
    }

    /// Warns if the answers show that the endpoints belong to different clusters.
    fn note_cluster(&self, index: usize, cluster: ClusterId) {
        let Some(other) = self.0.clusters.lock().note(index, cluster) else { return };
        let name = |index: usize| self.0.connections.get(index).map_or("", |to| to.endpoint().authority());
        tracing::warn!("{}", mixed_clusters::warning(name(index), name(other)));
    }

    /// Returns the time for one attempt. A read can be repeated at another endpoint if a member does not
    /// answer, so one attempt does not get all the time that is left. A write cannot.
    fn attempt_limit(&self, kind: Kind, left: Duration) -> Duration {
        match kind {
            Kind::Read if self.0.connections.len() > 1 => {
                left.min((left / 2).max(limits::CALLER_ATTEMPT_MIN))
            }
            _ => left,
        }
    }

    /// Returns the credentials of the caller.
    pub(super) fn credentials(&self) -> Option<&crate::client::Credentials> {
        self.0.connections.first().and_then(Connection::credentials)
    }

    /// Returns the watches that have not begun yet.
    pub(super) fn starting(&self) -> &Starting {
        &self.0.starting
    }

    /// Returns the time for one call, retries included.
    pub(super) fn timeout(&self) -> Duration {
        self.0.timeout
    }

    /// Returns the pause before an attempt.
    pub(super) fn pause(&self, attempt: u32) -> Duration {
        retry::pause(attempt, self.0.connections.len(), self.0.random.next_u64())
    }

    /// Chooses the endpoint for the next attempt.
    pub(super) fn choose(&self) -> Option<(usize, Connection)> {
        let now = Instant::now();
        let start = self.0.next.fetch_add(1, Ordering::Relaxed);
        let blamed: Vec<bool> =
            self.0.blamed_until.lock().iter().map(|until| until.is_some_and(|until| until > now)).collect();
        let index = retry::choose(start % blamed.len().max(1), &blamed);
        self.0.connections.get(index).map(|connection| (index, connection.clone()))
    }

    /// Marks an endpoint as failed until a given time, or as healthy.
    pub(super) fn blame(&self, index: usize, until: Option<Instant>) {
        if let Some(slot) = self.0.blamed_until.lock().get_mut(index) {
            *slot = until;
        }
    }
}

impl Remote {
    /// Removes a member from the cluster. Returns the remaining members.
    ///
    /// If the members follow a desired size, and the size includes the pod, the pod joins again as a new
    /// member. If a first attempt has already removed the member, a retry fails because the member does not
    /// exist.
    pub fn remove_member(&self, id: NodeId) -> Call<'_, Vec<MemberInfo>> {
        Box::pin(self.run(Kind::Write, move |on, limit| on.remove_member_within(id, limit)))
    }

    /// Promotes a learner to a voter. Returns all members.
    pub fn promote_member(&self, id: NodeId) -> Call<'_, Vec<MemberInfo>> {
        Box::pin(self.run(Kind::Write, move |on, limit| on.promote_member_within(id, limit)))
    }

    /// Transfers leadership to a voter.
    pub async fn move_leader(&self, to: NodeId) -> Result<Answer<()>, Error> {
        let mut answer = Err(Error::NoLeader);
        for connection in self.connections() {
            answer = connection.move_leader(to).await;
            // Only the leader accepts the request, so the other endpoints are tried.
            let elsewhere = answer.as_ref().is_err_and(|error| {
                !matches!(error, Error::Remote { .. }) || Reason::of(error) == Reason::NotLeader
            });
            if !elsewhere {
                break;
            }
        }
        answer
    }

    /// Returns the members. Without a quorum, the list may be stale.
    pub fn members_with(&self, consistency: Consistency) -> Call<'_, Vec<MemberInfo>> {
        Box::pin(self.run(Kind::Read, move |on, limit| on.members_with_within(consistency, limit)))
    }

    /// Changes the peer URLs of a member. Returns all members.
    pub fn update_member(&self, id: NodeId, peer_urls: Vec<String>) -> Call<'_, Vec<MemberInfo>> {
        let update = move |on: Connection, limit| on.update_member_within(id, peer_urls.clone(), limit);
        Box::pin(self.run(Kind::Write, update))
    }
}
