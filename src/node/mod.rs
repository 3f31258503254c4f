//! One member: creates its parts, owns their tasks, and starts and stops them in order. The composition root.
//!
//! Start (docs/design/start.md):
//!
//! 1. Lock the data directory and read the identity.
//! 2. Open the ports, which answer probes and the *describe* calls of peers.
//! 3. Open the log and the state, which may take long.
//! 4. Run the starter, which asks the peers about their disks. Consensus starts only when the start table
//!    allows it.
//!
//! Stop (docs/design/stop.md): become unready, drain, hand over leadership, finish the requests in flight,
//! stop consensus, close the log and the state.
//!
//! * `builder`: the settings of an embedded member
//! * `handle`: [`Node`], which the program holds; `service`: probes and metrics for the program's own server
//! * `life`: the instances of a member, one after the other; `threads`: the threads that run them; `quiet`: their log
//! * `world`: binds the production implementations of `env`; `api_server` reads the `StatefulSet` and its pods
//!   from Kubernetes, and `api_objects` interprets what it reads
//! * `disk`: this node's own disk; `data_dir`: what an operator does with it from outside
//! * `owner`: whose volume the data directory is
//! * `auth`: password hashing and tokens, from the configuration
//! * `protection`: whether the peer port is open to strangers
//! * `root_user`: closes an existing cluster with the root password, and notices when `root` has another one
//! * `root_reset`: a new password for `root`, through the data directory
//! * `dial`: connections to peers, for consensus
//! * `neighbourhood`: the place of this process among its peers; `initial`: in an initial cluster
//! * `etcd_peers`: reports peers that run etcd
//! * `lead`: consensus, as `membership` needs it on the leader
//! * `members`: changes of the members, and password hashes, for the embedded client
//! * `member_list`: the members as clients see them, before each has published its addresses
//! * `memory`: the size of the memory budget
//! * `tls`: certificates of the ports
//! * `health`: readiness and liveness, with reasons; `leaderless`: when the log warns that there is no leader
//! * `pods`: the reports of all pods, for the web page
//! * `survey`: where the members run, and which are well
//! * `ports`: the ports that the member listens on
//! * `traces`: traces of calls, for OpenTelemetry; `audit`: the audit log
//! * `watched`: the applied state, for watchers
//! * `seed`: the backup that a new cluster starts from
//! * `backup_rule`: whether a new cluster may start beside its backups; `founding`: the checks before a first bootstrap
//! * `run`: the task that carries out the decisions of the starter
//! * `start`, `stop`: the steps of a start and of a stop; `drain`: lets the clients go

mod api_objects;
mod api_server;
mod audit;
mod auth;
mod backup_rule;
mod builder;
pub mod data_dir;
mod dial;
mod disk;
mod drain;
mod etcd_peers;
mod founding;
mod handle;
mod health;
mod initial;
mod lead;
mod leaderless;
mod life;
mod member_list;
mod members;
mod memory;
mod neighbourhood;
mod owner;
mod pods;
mod ports;
mod protection;
mod quiet;
mod root_reset;
mod root_user;
mod run;
mod seed;
mod service;
mod start;
mod stop;
mod survey;
mod survivor;
mod threads;
mod tls;
mod traces;
mod watched;
mod world;

pub use crate::api::SERVER_VERSION as ETCD_VERSION;
pub use builder::Builder;
pub use data_dir::DataDir;
pub use handle::Node;
pub use service::AdminService;
pub(crate) use world::real as real_world;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use futures::FutureExt as _;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::disk::LocalDisk;
use self::health::Health;
use self::neighbourhood::Neighbourhood;
use crate::api::Api;
use crate::audit::Audit;
use crate::config::{Config, RequestLimits};
use crate::discovery::PeerChannels;
use crate::embedded::{Local, Starting};
use crate::env::{Env, run_blocking};
use crate::error::{Error, StartError};
use crate::identity::Ordinal;
use crate::limits;
use crate::membership::{Journal, Operator, SizeSource};
use crate::metrics::Metrics;
use crate::raft::Gate;
use crate::supervisor::{Supervisor, Task, Ticker};
use crate::watch::Hub;

/// One run of a member, from the opening of its disk to its closing. A restart inside the process makes a new one.
struct Instance {
    gate: Gate,
    hub: Hub,
    health: Arc<Health>,
    disk: Arc<LocalDisk>,
    metrics: Metrics,
    config: Config,
    addresses: Addresses,
    supervisor: Supervisor,
    /// Runs the short duties that do not need consensus.
    ticker: Ticker,
    tasks: TaskTracker,
    /// Cancelled when new client requests are rejected.
    refusing: CancellationToken,
    /// Cancelled when the peer and admin ports close and the starter ends.
    closing: CancellationToken,
    failed: watch::Receiver<Option<StartError>>,
    ordinal: Ordinal,
    /// Source of the desired size.
    source: SizeSource,
    channels: Option<PeerChannels>,
    journal: Journal,
    /// Watches of this node's clients that have not begun yet.
    watches: Starting,
    /// Calls of the embedded client that run on the member's own threads.
    calls: TaskTracker,
    /// Set when the ports begin to serve.
    api: OnceLock<Api>,
    operator: Arc<Operator>,
    /// Set when consensus starts, if the member makes backups.
    uploads: Arc<OnceLock<crate::uploads::Uploading>>,
    env: Env,
    audit: Option<Audit>,
    _etcd_peers: Option<tokio_util::task::AbortOnDropHandle<()>>,
}

/// What all instances of a member share.
#[derive(Clone)]
struct Lasting {
    metrics: Metrics,
    watches: Starting,
}

/// The bound ports of a node. If several are bound for one purpose, this is the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// Port for clients. `0.0.0.0:0` if the node has none ([`Config::serve_clients`](crate::Config::serve_clients)).
    pub client: SocketAddr,
    /// Port for members; `None` for a single node.
    pub peer: Option<SocketAddr>,
    /// Port for probes and metrics; `None` if it is not configured.
    pub admin: Option<SocketAddr>,
}

impl Instance {
    /// Starts a task, which must end when `closing` is cancelled.
    fn spawn(&self, task: Task, work: impl Future + Send + 'static) {
        self.supervisor.spawn(task, &self.tasks, work.map(drop).boxed());
    }

    /// Tells all tasks to end.
    fn cancel(&self) {
        self.refusing.cancel();
        self.hub.close();
        self.disk.reserve().end_waits();
        self.closing.cancel();
    }

    /// Returns a future that stops consensus and closes the disk. After a regular stop, it has no effect.
    fn close(&self) -> impl Future<Output = ()> + Send + use<> {
        let (gate, disk) = (self.gate.clone(), self.disk.clone());
        async move {
            if let Some(consensus) = gate.consensus() {
                consensus.shutdown().await;
            }
            disk.close().await;
        }
    }

    /// Returns the store for the embedded client.
    fn local(&self) -> Local {
        let services = members::Services { operator: self.operator.clone(), api: self.api.get().cloned() };
        let RequestLimits { txn_operations, request_bytes, .. } = self.config.requests;
        Local {
            starting: self.watches.clone(),
            failed: self.failed.clone(),
            node: Some(Arc::new(services)),
            limits: limits::PerRequest { txn_operations, request_bytes },
            quota: self.config.tuning.maintenance.quota(),
            compacts: self.config.internal.compact_near_quota,
            calls: self.calls.clone(),
            refusing: self.refusing.clone(),
            audit: self.audit.clone(),
            backup_key_file: self.config.internal.backup_key_file.clone(),
            ..Local::new(self.gate.clone(), self.hub.clone())
        }
    }

    /// Waits until the member serves, and the watches that were called during the start have begun.
    ///
    /// # Errors
    /// Returns [`Error::NotServing`] with the reasons at the deadline, or the error that ended the member.
    async fn ready(&self, deadline: Instant) -> Result<(), Error> {
        let mut serving = self.health.watch_serving();
        let ready = async {
            // The sender lives as long as the node, so waiting cannot fail.
            let _ = serving.wait_for(|serving| *serving).await;
            let _ = self.watches.wait(deadline).await;
        };
        tokio::select! {
            result = tokio::time::timeout_at(deadline, ready) => {
                result.map_err(|_| Error::NotServing(self.health.explanation()))
            }
            error = self.failed() => Err(error.into_public()),
        }
    }

    /// Waits until the member has failed, and returns the error.
    async fn failed(&self) -> StartError {
        let mut failed = self.failed.clone();
        match failed.wait_for(Option::is_some).await {
            Ok(error) => error.clone().unwrap_or(Error::Stopped.into()),
            Err(_) => Error::Stopped.into(),
        }
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        self.cancel();
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(self.close());
        }
    }
}

/// Runs a blocking part of the start.
async fn blocking<T: Send + 'static>(
    env: &Env,
    job: impl FnOnce() -> Result<T, StartError> + Send + 'static,
) -> Result<T, StartError> {
    run_blocking(&*env.tasks, job)
        .await
        .map_err(|_| Error::Start("a blocking part of the start ended without a result".into()))?
}
