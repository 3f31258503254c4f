//! The start of an instance: opens what it needs, connects its parts, serves its ports, loads its disk, and starts its tasks.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use super::audit::Auditing;
use super::auth::{self, RootPassword};
use super::disk::LocalDisk;
use super::drain::Drain;
use super::health::{self, Health};
use super::lead::Leader;
use super::neighbourhood::{self, Neighbourhood};
use super::ports::Ports;
use super::root_reset::{self, RootReset};
use super::root_user;
use super::survey::Surveyor;
use super::tls::Secure;
use super::{
    Addresses, Instance, Lasting, blocking, etcd_peers, initial, member_list, memory, pods, run, seed,
    watched,
};
use crate::api::{self, Api, Authenticator};
use crate::audit::Audit;
use crate::config::{Cluster, Config, Data, SizeFrom};
use crate::env::Env;
use crate::env::kubernetes::Kubernetes;
use crate::error::StartError;
use crate::limits;
use crate::membership::{
    Journal, JournalKeeper, LeaderPreference, MembershipService, Operator, Outlook, Own, Publisher,
    Reconciler, SizeKeeper, SizeSource, StartState, Starter, StarterConfig,
};
use crate::metrics::Metrics;
use crate::proto::peer::membership_server::MembershipServer;
use crate::raft::{Gate, Service};
use crate::storage::DataDirectory;
use crate::storage::directory::DirectoryError;
use crate::supervisor::{ShortDuty, Supervisor, Task, Ticker};
use crate::transport::phases::Phases;

/// What an instance is built on. Building it cannot fail any more.
struct Base {
    config: Config,
    env: Env,
    lasting: Lasting,
    supervisor: Supervisor,
    addresses: Addresses,
    place: Neighbourhood,
    gate: Gate,
    disk: Arc<LocalDisk>,
    source: SizeSource,
    root: Option<RootPassword>,
    audit: Option<Audit>,
    etcd_peers: Option<AbortOnDropHandle<()>>,
}

/// The parts of `membership`, connected to each other. None of them runs yet.
struct MembershipParts {
    starter: Starter,
    state: watch::Receiver<StartState>,
    operator: Arc<Operator>,
    journal_keeper: JournalKeeper,
    size_keeper: SizeKeeper,
    publisher: Publisher,
    reconciler: Reconciler,
}

impl Base {
    /// Connects the parts of `membership` and the health, which depend on each other.
    fn membership(&self) -> (MembershipParts, Health) {
        let Self { config, env, place, gate, disk, source, lasting: Lasting { metrics, .. }, .. } = self;
        let lead = Arc::new(Leader(gate.clone()));
        let (journal, journal_keeper) =
            Journal::new(&place.own.member_name, env.clock.clone(), env.random.clone(), lead.clone());
        let size_keeper = SizeKeeper {
            source: source.clone(),
            local: disk.clone(),
            lead: lead.clone(),
            size: watch::Sender::new(source.at_start()),
            hurry: Arc::default(),
            metrics: metrics.clone(),
        };
        let (ready, seen) = (watch::Sender::new(false), watch::Sender::default());
        let starting = self.starter_config(&size_keeper, &journal, ready.subscribe());
        let (outlook, retiring) = (starting.outlook.clone(), starting.retiring.clone());
        let (starter, state) = Starter::create(starting, disk.clone(), lead.clone());
        let sources = health::Sources {
            gate: gate.clone(),
            disk: disk.clone(),
            start: state.clone(),
            supervisor: self.supervisor.clone(),
            scale: seen.subscribe(),
            size: size_keeper.size.subscribe(),
            places: seed::places(config, &self.env)
                .with_upload_key_file(config.internal.backup_key_file.clone()),
            pods: pods::Pods::new(disk.clone(), state.clone(), place.channels.clone()),
        };
        let health = Health::new(sources, config, ready);
        let operator = Arc::new(Operator {
            local: disk.clone(),
            lead: lead.clone(),
            outlook: outlook.clone(),
            journal: journal.clone(),
            channels: place.channels.clone(),
        });
        let publisher = Publisher {
            operator: operator.clone(),
            local: disk.clone(),
            own: place.own.clone(),
            moves_by_hand: outlook.rules.is_some(),
        };
        let (zones, leader) = (config.internal.preferred_leader_zones.clone(), lead.clone());
        let reconciler = Reconciler {
            lead: lead.clone(),
            local: disk.clone(),
            outlook,
            move_after: config.internal.move_vote_after,
            survey: health.survey.subscribe(),
            preference: LeaderPreference::new(zones, config.internal.preferred_leader_delay),
            term: Box::new(move || leader.term()),
            is_first_membership: Box::new(move || lead.has_first_membership()),
            retiring,
            journal,
            seen,
            metrics: metrics.clone(),
        };
        (
            MembershipParts { starter, state, operator, journal_keeper, size_keeper, publisher, reconciler },
            health,
        )
    }

    fn starter_config(
        &self,
        size_keeper: &SizeKeeper,
        journal: &Journal,
        ready: watch::Receiver<bool>,
    ) -> StarterConfig {
        let (Self { config, place, .. }, size) = (self, size_keeper.size.subscribe());
        StarterConfig {
            own: Own {
                has_root_password: config.root_password_file.is_some(),
                has_backup_folder: config.tuning.maintenance.backups.is_some(),
                ..place.own.clone()
            },
            expected: place.expected,
            named: place.named.clone(),
            outlook: Outlook {
                size: Arc::new(move || size.borrow().clone()),
                max_voters: config.max_voters,
                rules: initial::rules(config),
            },
            hurry: size_keeper.hurry.clone(),
            retiring: Arc::default(),
            // Without a token nothing shows whether an empty volume is new.
            may_found_alone: !matches!(self.source, SizeSource::NoToken),
            // Only a StatefulSet creates pods depending on the readiness of earlier ones.
            ready: matches!(config.cluster, Cluster::StatefulSet { .. }).then_some(ready),
            channels: place.channels.clone(),
            journal: journal.clone(),
            random: self.env.random.clone(),
        }
    }

    /// Returns the instance, and the tasks that it runs once its disk is loaded.
    fn build(self) -> (Instance, MembershipParts, run::Runner) {
        let (membership, health) = self.membership();
        let Self {
            config,
            env,
            lasting,
            supervisor,
            addresses,
            place,
            gate,
            disk,
            source,
            root,
            audit,
            etcd_peers,
        } = self;
        let Lasting { metrics, watches } = lasting;
        let (failure, failed) = watch::channel(None);
        let hub = watched::hub(memory::budget(&config), &config.tuning, env.random.clone(), metrics.clone());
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
            keeping: config.internal.keeping,
            compares_clocks: config.internal.compares_clocks,
            starts_as_standby: config.internal.seeding.is_standby,
            places: health.places.clone(),
            uploads: Arc::default(),
            compact_near_quota: config.internal.compact_near_quota,
            history_memory: config.internal.history_memory,
            codec: config.internal.codec,
            audit: audit.clone(),
            token_ttl: config.auth.token_ttl,
            root: root.map(Arc::new),
            survey: health.survey.subscribe(),
            metrics: metrics.clone(),
            state: membership.state.clone(),
            supervisor: supervisor.clone(),
            clients: crate::raft::Clients {
                dismissal: gate.dismissal().clone(),
                started: gate.started(),
                stay_when_slow: config.internal.serve_when_slow,
            },
            failure,
        };
        let (ticker, ticking) = Ticker::new(supervisor.clone());
        let instance = Instance {
            refusing: gate.dismissal().stopping(),
            gate,
            hub,
            health: Arc::new(health),
            disk,
            metrics,
            config,
            addresses,
            supervisor,
            ticker,
            tasks: TaskTracker::new(),
            closing: CancellationToken::new(),
            failed,
            ordinal: place.ordinal,
            source,
            channels: place.channels,
            journal: membership.operator.journal.clone(),
            watches,
            calls: TaskTracker::new(),
            api: OnceLock::new(),
            operator: membership.operator.clone(),
            uploads: runner.uploads.clone(),
            env,
            audit,
            _etcd_peers: etcd_peers,
        };
        instance.spawn(Task::Ticker, instance.closing.clone().run_until_cancelled_owned(ticking));
        (instance, membership, runner)
    }
}

impl Instance {
    pub(super) async fn start(
        config: Config,
        mut env: Env,
        kubernetes: Option<Arc<dyn Kubernetes>>,
        lasting: Lasting,
    ) -> Result<Self, StartError> {
        let (metrics, supervisor) = (&lasting.metrics, Supervisor::default());
        env.tasks = supervisor.threads(env.tasks);
        // Take the lock first, so that a second process on the same data directory gets an error about the
        // directory, not about a port.
        let directory = lock_directory(&config, &env).await?;
        if config.internal.has_reserve_file && matches!(config.data, Data::Directory(_)) {
            directory.reserve().enable();
        }
        let secure = Secure::load(&config, &env, metrics).await?;
        let etcd_peers = etcd_peers::watch(&config, &env, secure.connector(), directory.identity());
        let ports = Ports::bind(&config, &env).await?.within(config.internal.max_open_files, metrics);
        let addresses = ports.addresses()?;
        let authenticator = auth::authenticator(&config.auth, &env).await?;
        let auditing = Auditing::start(&config, &env, metrics).await?;
        let audit = auditing.as_ref().map(|auditing| auditing.audit.clone());
        let place = match &config.cluster {
            Cluster::Initial(cluster) => {
                initial::place(&config, cluster, &env, secure.connector(), &directory, addresses).await?
            }
            _ => neighbourhood::place(&config, &env, secure.connector(), addresses.client)?,
        };
        let gate = closed_gate(&place);
        let disk = open_disk(&config, &env, directory, &place, metrics, &gate).await?;
        let source = size_source(&config, kubernetes.clone())?;
        metrics.follows_resize.set(matches!(source, SizeSource::Setting | SizeSource::NoToken).into());
        let root = RootPassword::read(&config, &env).await?;

        let base = Base {
            config,
            env,
            lasting,
            supervisor,
            addresses,
            place,
            gate,
            disk,
            source,
            root,
            audit,
            etcd_peers,
        };
        let (node, membership, runner) = base.build();
        if let Some(auditing) = auditing {
            node.spawn(Task::Audit, auditing.run(node.closing.clone()));
        }
        secure.keep(&node);
        let answerer = membership.starter.answerer().into_server();
        node.serve(ports, &secure, authenticator, &answerer, &runner.service);
        if let Err(error) = node.load_disk().await {
            node.abandon().await;
            return Err(error);
        }
        node.start_tasks(membership, runner, kubernetes);
        Ok(node)
    }

    /// Opens the log and the state, and checks the settings against them.
    async fn load_disk(&self) -> Result<(), StartError> {
        let disk = self.disk.clone();
        blocking(&self.env, move || Ok(disk.load()?)).await?;
        neighbourhood::check(&self.config, &*self.disk)
    }

    /// Starts the tasks that need a loaded disk.
    fn start_tasks(
        &self,
        membership: MembershipParts,
        runner: run::Runner,
        kubernetes: Option<Arc<dyn Kubernetes>>,
    ) {
        let MembershipParts { mut starter, journal_keeper, size_keeper, publisher, reconciler, .. } =
            membership;
        let Self { config, env, disk, supervisor, .. } = self;
        let closing = || self.closing.clone();
        if let Some(place) = &config.seed {
            let quota = config.tuning.maintenance.quota();
            let seed = seed::Seed::new(place.clone(), config, disk.volume().directory, env, quota);
            disk.set_seed(seed.clone());
            self.spawn(Task::Seed, seed.run(starter.wake(), closing()));
        }
        self.guard_founding(&mut starter);
        self.compare_with_backups();
        self.start_root_duties(runner.root.clone());
        self.spawn(Task::Starter, starter.run(closing()));
        self.spawn(Task::Runner, runner.run(Drain::of(self), closing()));
        self.spawn(
            Task::Job,
            remove_retired(env.clone(), disk.clone(), self.health.watch_serving(), closing()),
        );
        self.spawn(Task::Events, journal_keeper.run(closing()));
        if let Some(limit) = config.internal.memory_limit {
            let follow =
                |rounds| memory::follow(self.hub.budget().clone(), memory::Sizes::of(config), limit, rounds);
            self.ticker.add(ShortDuty::MemoryLimit, limits::MEMORY_LIMIT_INTERVAL, follow);
        }
        self.spawn(Task::Publisher, closing().run_until_cancelled_owned(publisher.run()));
        if let (Some(channels), Some(kubernetes)) = (&self.channels, kubernetes.clone()) {
            let (book, closing) = (channels.book().clone(), closing());
            self.spawn(Task::PodAddresses, async move { book.follow_pods(&*kubernetes, closing).await });
        }
        if !matches!(self.source, SizeSource::Fixed) {
            self.spawn(Task::Size, size_keeper.run(supervisor.duty(Task::Size), closing()));
        }
        self.spawn(Task::Membership, reconciler.run(supervisor.duty(Task::Membership), closing()));
        let (gate, health, metrics) = (self.gate.clone(), self.health.clone(), self.metrics.clone());
        let surveyor = Surveyor { gate, health, kubernetes, metrics, duty: supervisor.duty(Task::Survey) };
        self.spawn(Task::Survey, closing().run_until_cancelled_owned(surveyor.run()));
    }

    /// Starts the duties that compare and reset the password of `root`.
    fn start_root_duties(&self, file: Option<Arc<RootPassword>>) {
        let (env, gate) = (self.env.clone(), self.gate.clone());
        if let Data::Directory(directory) = &self.config.data {
            let (env, gate, audit) = (env.clone(), gate.clone(), self.audit.clone());
            let reset = RootReset { env, directory: directory.clone(), gate, audit };
            self.ticker.add(ShortDuty::RootReset, root_reset::INTERVAL, |rounds| reset.run(rounds));
        }
        if let Some(file) = file {
            let compare = |rounds| root_user::compare(file, env, gate, self.health.clone(), rounds);
            self.ticker.add(ShortDuty::RootPassword, root_user::COMPARISON_INTERVAL, compare);
        }
    }

    /// Serves the ports. Probes and peers get answers while the disk is still being opened.
    fn serve(
        &self,
        ports: Ports,
        secure: &Secure,
        authenticator: Authenticator,
        membership: &MembershipServer<MembershipService>,
        service: &Service,
    ) {
        let health = self.health.clone();
        let parts = api::Parts {
            store: self.gate.for_remote_clients(),
            hub: self.hub.clone(),
            operator: self.operator.clone(),
            probe: self.health.clone(),
            metrics: self.metrics.clone(),
            authenticator,
            clock: self.env.clock.clone(),
            tracer: self.tracer(),
            audit: self.audit.clone(),
            phases: Phases {
                started: self.gate.started(),
                draining: health.draining.clone(),
                closing: self.closing.clone(),
            },
            hand_over_left: Box::new(move || health.hand_over_left()),
        };
        let api = Api::new(parts, &self.config);
        self.api.get_or_init(|| api.clone());
        let (tasks, closing) = (&self.tasks, &self.closing);
        let (connection_limit, health) = (run::peer_connection_limit(&self.metrics), self.health.clone());
        let services = run::PeerServices {
            raft: service.clone(),
            membership: membership.clone(),
            reports: pods::reporter(self.channels.as_ref(), move || health.status_for_peers()),
        };
        for listener in ports.peer {
            let peers =
                secure.peer.clone().zip(self.channels.as_ref().map(|channels| channels.book().clone()));
            let (connection_limit, services) = (connection_limit.clone(), services.clone());
            let (tasks, closing) = (tasks.clone(), closing.clone());
            self.spawn(
                Task::PeerPort,
                run::serve_peers(listener, connection_limit, peers, services, tasks, closing),
            );
        }
        for (listener, has_tls) in ports.admin.into_iter().zip(ports.admin_has_tls) {
            let (api, closing, tls) =
                (api.clone(), closing.clone(), secure.client.clone().filter(|_| has_tls));
            self.spawn(Task::AdminPort, async move {
                api.serve_admin(listener, tls, closing, Duration::ZERO).await;
            });
        }
        // No request takes longer. Clients that stay connected after that are not waited for.
        let drain = self.config.grace_period.min(limits::REQUEST_TIMEOUT + limits::STOP_STEP);
        for (listener, has_tls) in ports.client.into_iter().zip(ports.client_has_tls) {
            let (api, tls) = (api.clone(), secure.client.clone().filter(|_| has_tls));
            self.spawn(Task::ClientPort, async move { api.serve_client(listener, tls, drain).await });
        }
        self.spawn(Task::Readiness, self.health.clone().keep(closing.clone()));
    }

    /// Stops what a failed start has already started.
    async fn abandon(&self) {
        self.cancel();
        self.tasks.close();
        self.tasks.wait().await;
        self.disk.release();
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

fn size_source(config: &Config, kubernetes: Option<Arc<dyn Kubernetes>>) -> Result<SizeSource, StartError> {
    Ok(match (config.size_from, kubernetes) {
        (SizeFrom::Fixed, _) => SizeSource::Fixed,
        (SizeFrom::Setting, _) => SizeSource::Setting,
        (SizeFrom::StatefulSet, Some(kubernetes)) => SizeSource::StatefulSet(kubernetes),
        (SizeFrom::StatefulSet, None) if matches!(config.cluster, Cluster::StatefulSet { .. }) => {
            SizeSource::NoToken
        }
        (SizeFrom::StatefulSet, None) => {
            return Err(StartError::Setting(
                "the desired size comes from the StatefulSet, but this process is not in one".into(),
            ));
        }
    })
}

async fn lock_directory(config: &Config, env: &Env) -> Result<DataDirectory, StartError> {
    let root = match &config.data {
        Data::Memory => "/memory".into(),
        Data::Directory(root) => root.clone(),
    };
    let files = env.files.clone();
    blocking(env, move || {
        DataDirectory::open(files, &root).map_err(|error| match error {
            DirectoryError::Locked { .. } => StartError::Locked(error.to_string()),
            DirectoryError::OfEtcd(_) | DirectoryError::Label(_) => StartError::Disk(error.to_string()),
            DirectoryError::ReadOnly(_)
            | DirectoryError::Full(_)
            | DirectoryError::Denied(_)
            | DirectoryError::Io { .. } => StartError::Unwritable(error.to_string()),
        })
    })
    .await
}

async fn open_disk(
    config: &Config,
    env: &Env,
    directory: DataDirectory,
    place: &Neighbourhood,
    metrics: &Metrics,
    gate: &Gate,
) -> Result<Arc<LocalDisk>, StartError> {
    let world = Env { files: directory.reserve().files(), ..env.clone() };
    let (config, ordinal) = (config.clone(), place.ordinal);
    let (metrics, gate) = (metrics.clone(), gate.clone());
    blocking(env, move || Ok(LocalDisk::open(&world, &config, directory, ordinal, metrics, gate)?))
        .await
        .map(Arc::new)
}
