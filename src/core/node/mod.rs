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
//! * `run`: the task that carries out the decisions of the starter
//! * `stop`: the steps of a stop

mod api_objects;
mod api_server;
mod audit;
mod auth;
mod builder;
pub(crate) mod data_dir;
mod dial;
mod disk;
mod etcd_peers;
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
mod quiet;
mod run;
mod seed;
mod service;
mod stop;
mod survey;
mod survivor;
mod threads;
mod tls;
mod traces;
mod watched;
mod world;

pub use crate::core::api::SERVER_VERSION as ETCD_VERSION;
pub use builder::Builder;
pub use data_dir::DataDir;
pub use handle::Node;
pub use service::AdminService;
pub(crate) use world::real as real_world;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::disk::LocalDisk;
use self::health::Health;
use self::neighbourhood::Neighbourhood;
use self::ports::Ports;
use self::tls::Secure;
use crate::client::{Local, Starting};
use crate::config::{Cluster, Data, MemberConfig, RequestLimits, SizeFrom};
use crate::core::api::{self, Api, Authenticator};
use crate::core::audit::Audit;
use crate::core::discovery::PeerChannels;
use crate::core::env::set_details::SetDetails;
use crate::core::env::{Env, run_blocking, simulated};
use crate::core::error::Error;
use crate::core::identity::Ordinal;
use crate::core::limits;
use crate::core::membership::{
    self, Journal, MembershipService, Operator, Outlook, Publisher, Reconciler, SizeKeeper, SizeSource,
    Starter, StarterConfig,
};
use crate::core::metrics::Metrics;
use crate::core::proto::peer::membership_server::MembershipServer;
use crate::core::raft::{Gate, Service};
use crate::core::storage::DataDirectory;
use crate::core::storage::directory::DirectoryError;
use crate::core::watch::Hub;

/// One run of a member, from the opening of its disk to its closing. A restart inside the process makes a new one.
struct Instance {
    gate: Gate,
    hub: Hub,
    health: Arc<Health>,
    disk: Arc<LocalDisk>,
    metrics: Metrics,
    config: MemberConfig,
    addresses: Addresses,
    tasks: TaskTracker,
    /// Cancelled when new client requests are rejected.
    refusing: CancellationToken,
    /// Cancelled when the peer and admin ports close and the starter ends.
    closing: CancellationToken,
    failed: watch::Receiver<Option<Error>>,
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
    uploads: Arc<OnceLock<crate::core::duties::Uploading>>,
    env: Env,
    audit: Option<Audit>,
    _etcd_peers: Option<tokio_util::task::AbortOnDropHandle<()>>,
}

/// What all instances of a member share.
#[derive(Clone)]
struct Lasting {
    metrics: Metrics,
    watches: Starting,
    set: watch::Receiver<SetDetails>,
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
    async fn start(config: MemberConfig, env: Env, lasting: Lasting) -> Result<Self, Error> {
        let Lasting { metrics, watches, set } = lasting;
        // Take the lock first, so that a second process on the same data directory gets an error about the
        // directory, not about a port.
        let directory = lock_directory(&config, &env).await?;
        let secure = Secure::load(&config, &env, &metrics).await?;
        let etcd_peers = etcd_peers::watch(&config, &env, secure.connector(), directory.identity());
        let ports = Ports::bind(&config, &env).await?.within(config.max_open_files, &metrics);
        let addresses = ports.addresses()?;
        let authenticator = auth::authenticator(&config.auth, &env).await?;
        let auditing = audit::Auditing::start(&config, &env, &metrics).await?;
        let audit = auditing.as_ref().map(|auditing| auditing.audit.clone());
        let place = match &config.cluster {
            Cluster::Initial(cluster) => {
                initial::place(&config, cluster, &env, secure.connector(), &directory, addresses).await?
            }
            _ => neighbourhood::place(&config, &env, secure.connector(), addresses.client)?,
        };
        let gate = closed_gate(&place);
        let disk = open_disk(&config, &env, directory, &place, &metrics, &gate).await?;
        let (ready, ready_watch) = watch::channel(false);
        let source = size_source(&config, &env)?;
        metrics.follows_resize.set(i64::from(matches!(source, SizeSource::Setting)));
        let (size, size_watch) = watch::channel(source.at_start());
        let rules = initial::rules(&config);
        let outlook = Outlook { size: size_watch, max_voters: config.max_voters, rules };
        let (hurry, retiring) = (Arc::<Notify>::default(), Arc::<membership::Retiring>::default());
        let leader = Arc::new(lead::Leader(gate.clone()));
        let (journal, keeper) =
            Journal::new(&place.own.member_name, env.clock.clone(), env.random.clone(), leader.clone());
        let starter = StarterConfig {
            own: place.own.clone(),
            expected: place.expected,
            named: place.named,
            outlook: outlook.clone(),
            hurry: hurry.clone(),
            retiring: retiring.clone(),
            // Without a token nothing shows whether an empty volume is new.
            may_found_alone: config.size_from != SizeFrom::StatefulSet || env.owner.is_some(),
            // Only a StatefulSet creates pods depending on the readiness of earlier ones.
            ready: matches!(config.cluster, Cluster::StatefulSet { .. }).then_some(ready_watch),
            channels: place.channels.clone(),
            journal: journal.clone(),
            random: env.random.clone(),
        };
        let (starter, state) = Starter::new(starter, disk.clone(), leader.clone());
        let starter = starter.with_details(set.clone());
        let (name, started) = (config.name.clone(), state.clone());
        let (seen, scale) = watch::channel(Vec::new());
        let pods = pods::Pods::new(disk.clone(), started.clone(), place.channels.clone());
        let health = Health::new(gate.clone(), disk.clone(), started, scale, pods, name, ready);
        let health = health.serving_when_slow(config.serve_when_slow).with_details(set.clone());
        let health = Arc::new(health.in_zone(survey::configured_zone(&config)));
        let (failure, failed) = watch::channel(None);
        let budget = memory::budget(&config);
        let hub = watched::hub(budget, &config.tuning, env.random.clone(), metrics.clone());
        let runner = run::Runner {
            disk: disk.clone(),
            gate: gate.clone(),
            hub: hub.clone(),
            service: Service::new(),
            channels: place.channels.clone(),
            random: env.random.clone(),
            clock: env.clock.clone(),
            tuning: config.tuning.clone(),
            tasks: env.tasks.clone(),
            keeping: config.keeping,
            places: seed::places(&config, &env),
            uploads: Arc::default(),
            compact_near_quota: config.compact_near_quota,
            compresses: config.compresses,
            audit: audit.clone(),
            token_ttl: config.auth.token_ttl,
            root: auth::RootPassword::read(&config, &env).await?,
            metrics: metrics.clone(),
            state,
            failure,
        };
        let operator = Arc::new(Operator {
            local: disk.clone(),
            lead: leader.clone(),
            outlook: outlook.clone(),
            journal: journal.clone(),
            channels: place.channels.clone(),
        });
        let node = Self {
            gate,
            hub,
            health,
            disk,
            metrics,
            config,
            addresses,
            tasks: TaskTracker::new(),
            refusing: CancellationToken::new(),
            closing: CancellationToken::new(),
            failed,
            ordinal: place.ordinal,
            source: source.clone(),
            channels: place.channels,
            journal: journal.clone(),
            watches,
            calls: TaskTracker::new(),
            api: OnceLock::new(),
            operator: operator.clone(),
            uploads: runner.uploads.clone(),
            env: env.clone(),
            audit,
            _etcd_peers: etcd_peers,
        };
        if let Some(auditing) = auditing {
            node.tasks.spawn(auditing.run(node.closing.clone()));
        }
        secure.keep(&env, &node.tasks, &node.closing);
        node.serve(
            ports,
            &secure,
            authenticator,
            &starter.answerer().into_server(),
            &runner.service,
            operator.clone(),
        );
        let disk = node.disk.clone();
        let loaded = blocking(&env, move || disk.load()).await;
        if let Err(error) = loaded.and_then(|()| neighbourhood::check(&node.config, &*node.disk)) {
            node.abandon().await;
            return Err(error);
        }
        if let Some(place) = &node.config.seed {
            let quota = node.config.tuning.maintenance.quota();
            let seed =
                seed::Seed::new(place.clone(), &node.config, node.disk.volume().directory, &env, quota);
            node.disk.set_seed(seed.clone());
            node.tasks.spawn(seed.run(starter.wake(), node.closing.clone()));
        }
        node.compare_with_backups();
        node.tasks.spawn(simulated::stoppable(starter.run(node.closing.clone())));
        node.tasks.spawn(simulated::stoppable(runner.run(node.closing.clone())));
        node.tasks.spawn(remove_retired(
            env.clone(),
            node.disk.clone(),
            node.health.watch_serving(),
            node.closing.clone(),
        ));
        node.tasks.spawn(simulated::stoppable(keeper.run(node.closing.clone())));
        if let Some(limit) = node.config.memory_limit {
            node.tasks.spawn(memory::follow(node.hub.budget().clone(), limit, node.closing.clone()));
        }
        let publisher =
            Publisher { operator, local: node.disk.clone(), own: place.own, moves_by_hand: rules.is_some() };
        node.tasks
            .spawn(simulated::stoppable(node.closing.clone().run_until_cancelled_owned(publisher.run())));
        if let (Some(channels), Some(owner)) = (&node.channels, &env.owner) {
            let (book, owner, closing) = (channels.book().clone(), owner.clone(), node.closing.clone());
            let following = async move { book.follow(owner.as_ref(), closing).await };
            node.tasks.spawn(simulated::stoppable(following));
        }
        let local = node.disk.clone();
        let keeper = SizeKeeper { source, local: local.clone(), lead: leader.clone(), size, hurry };
        node.tasks.spawn(simulated::stoppable(keeper.run(node.closing.clone())));
        let metrics = node.metrics.clone();
        node.keep_membership(
            Reconciler { lead: leader, local, outlook, retiring, journal, seen, metrics },
            set,
        );
        Ok(node)
    }

    /// Starts the leader's plan, and the survey that it relies on.
    fn keep_membership(&self, reconciler: Reconciler, set: watch::Receiver<SetDetails>) {
        let leader = lead::Leader(self.gate.clone());
        let exchanges = membership::Exchanges {
            move_after: self.config.move_vote_after,
            survey: self.health.survey.subscribe(),
            is_first_membership: Box::new(move || leader.has_first_membership()),
        };
        self.tasks.spawn(simulated::stoppable(reconciler.reconcile(exchanges, self.closing.clone())));
        let (gate, health, metrics) = (self.gate.clone(), self.health.clone(), self.metrics.clone());
        let surveyor = survey::Surveyor { gate, health, owner: self.env.owner.clone(), set, metrics };
        self.tasks
            .spawn(simulated::stoppable(self.closing.clone().run_until_cancelled_owned(surveyor.run())));
    }

    /// Serves the ports. Probes and peers get answers while the disk is still being opened.
    fn serve(
        &self,
        ports: Ports,
        secure: &Secure,
        authenticator: Authenticator,
        membership: &MembershipServer<MembershipService>,
        service: &Service,
        operator: Arc<Operator>,
    ) {
        let parts = api::Parts {
            store: Arc::new(self.gate.clone()),
            hub: self.hub.clone(),
            operator,
            probe: self.health.clone(),
            metrics: self.metrics.clone(),
            authenticator,
            clock: self.env.clock.clone(),
            tracer: self.tracer(),
            audit: self.audit.clone(),
            stopping: self.refusing.clone(),
        };
        let api = Api::new(parts, &self.config);
        self.health.bind_dismissal(api.dismissal());
        self.api.get_or_init(|| api.clone());
        let (tasks, closing) = (&self.tasks, &self.closing);
        let door = run::peer_door(&self.metrics);
        let services = run::PeerServices {
            raft: service.clone(),
            membership: membership.clone(),
            reports: pods::reporter(self.channels.as_ref(), self.health.clone()),
        };
        for listener in ports.peer {
            let peers =
                secure.peer.clone().zip(self.channels.as_ref().map(|channels| channels.book().clone()));
            let (door, services) = (door.clone(), services.clone());
            let (tasks, closing) = (tasks.clone(), closing.clone());
            self.tasks.spawn(run::serve_peers(listener, door, peers, services, tasks, closing));
        }
        for (listener, has_tls) in ports.admin.into_iter().zip(ports.admin_has_tls) {
            let (api, closing, tls) =
                (api.clone(), closing.clone(), secure.client.clone().filter(|_| has_tls));
            tasks.spawn(async move { api.serve_admin(listener, tls, closing, Duration::ZERO).await });
        }
        // No request takes longer. Clients that stay connected after that are not waited for.
        let drain = self.config.grace_period.min(limits::REQUEST_TIMEOUT + limits::STOP_STEP);
        for (listener, has_tls) in ports.client.into_iter().zip(ports.client_has_tls) {
            let (api, tls) = (api.clone(), secure.client.clone().filter(|_| has_tls));
            tasks.spawn(async move { api.serve_client(listener, tls, drain).await });
        }
        tasks.spawn(simulated::stoppable(self.health.clone().keep(closing.clone())));
    }

    /// Stops what a failed start has already started.
    async fn abandon(&self) {
        self.cancel();
        self.tasks.close();
        self.tasks.wait().await;
        self.disk.release();
    }

    /// Tells all tasks to end.
    fn cancel(&self) {
        self.refusing.cancel();
        self.hub.close();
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
            calls: self.calls.clone(),
            refusing: self.refusing.clone(),
            audit: self.audit.clone(),
            ..Local::new(Arc::new(self.gate.clone()), self.hub.clone())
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
            error = self.failed() => Err(error),
        }
    }

    /// Waits until the member has failed, and returns the error.
    async fn failed(&self) -> Error {
        let mut failed = self.failed.clone();
        match failed.wait_for(Option::is_some).await {
            Ok(error) => error.clone().unwrap_or(Error::Stopped),
            Err(_) => Error::Stopped,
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

/// Returns the store of a member whose disk is not open yet.
fn closed_gate(place: &Neighbourhood) -> Gate {
    let (gate, own) = (Gate::new("the disk is being opened"), place.own.clone());
    let directory = place.channels.as_ref().map(|channels| channels.book().directory().clone());
    gate.correct_members(move |member| member_list::correct(member, &own, directory.as_ref()));
    gate
}

/// Deletes retired directories once this member serves. Only then is their successor complete.
async fn remove_retired(
    env: Env,
    disk: Arc<LocalDisk>,
    mut serving: watch::Receiver<bool>,
    closing: CancellationToken,
) {
    let serves = tokio::select! {
        serves = serving.wait_for(|serving| *serving) => serves.is_ok(),
        () = closing.cancelled() => false,
    };
    if serves {
        env.tasks.blocking(Box::new(move || disk.remove_retired())).await;
    }
}

fn size_source(config: &MemberConfig, env: &Env) -> Result<SizeSource, Error> {
    Ok(match (config.size_from, &env.owner) {
        (SizeFrom::Fixed, _) => SizeSource::Fixed,
        (SizeFrom::Setting, _) => SizeSource::Setting,
        (SizeFrom::StatefulSet, Some(owner)) => SizeSource::Owner(owner.clone()),
        // The pod has no service account token.
        (SizeFrom::StatefulSet, None) if matches!(config.cluster, Cluster::StatefulSet { .. }) => {
            SizeSource::Setting
        }
        (SizeFrom::StatefulSet, None) => {
            return Err(Error::Start(
                "the desired size comes from the StatefulSet, but this process is not in one".into(),
            ));
        }
    })
}

async fn lock_directory(config: &MemberConfig, env: &Env) -> Result<DataDirectory, Error> {
    let root = match &config.data {
        Data::Memory => "/memory".into(),
        Data::Directory(root) => root.clone(),
    };
    let files = env.files.clone();
    blocking(env, move || {
        DataDirectory::open(files, &root).map_err(|error| match error {
            DirectoryError::Locked { .. } => Error::Locked(error.to_string()),
            _ => Error::Disk(error.to_string()),
        })
    })
    .await
}

async fn open_disk(
    config: &MemberConfig,
    env: &Env,
    directory: DataDirectory,
    place: &Neighbourhood,
    metrics: &Metrics,
    gate: &Gate,
) -> Result<Arc<LocalDisk>, Error> {
    let (world, config, ordinal) = (env.clone(), config.clone(), place.ordinal);
    let (metrics, gate) = (metrics.clone(), gate.clone());
    blocking(env, move || LocalDisk::open(&world, &config, directory, ordinal, metrics, gate))
        .await
        .map(Arc::new)
}

/// Runs a blocking part of the start.
async fn blocking<T: Send + 'static>(
    env: &Env,
    job: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    run_blocking(&*env.tasks, job)
        .await
        .map_err(|_| Error::Start("a blocking part of the start ended without a result".into()))?
}
