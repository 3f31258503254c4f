//! Members that consist of consensus alone, in the world of a story.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use setstone_fakes::simulated_files::{Crash, SimulatedFiles};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::config::Tuning;
use crate::env::Env;
use crate::identity::{ClusterId, Level, NodeId};
use crate::metrics::Metrics;
use crate::mvcc::command::{Command, Put, Range, Request};
use crate::proto::peer::raft_client::RaftClient;
use crate::raft::messages::boots::Boots;
use crate::raft::types::EntryPayload;
use crate::raft::{Consensus, CoreSetup, Dial, Lane, Launch, Opened, PeerNode, Sender, Service, codec};
use crate::storage::engine::state::EngineKind;
use crate::storage::{DataDirectory, Log, log::Options};
use crate::world::{Dice, Host, World, dice};
pub(super) use crate::world::{
    Link, MOMENT, PATIENCE, PEER_PORTS, Reach, advance, apply, assert_took, soon, story, wait_for,
};

pub const CLUSTER: ClusterId = ClusterId(7);

// Each lane has a port, so that a test can give it a link of its own.
pub const DATA: u16 = PEER_PORTS[0];
pub const HEARTBEATS: u16 = PEER_PORTS[1];
pub const SNAPSHOTS: u16 = PEER_PORTS[2];

/// Returns the environment of a disk without a cluster.
pub fn env(files: SimulatedFiles) -> Env {
    Env { files: Arc::new(files), ..World::new(0, &Dice::new(0)).outside.env() }
}

/// The connections of one process.
pub struct Dialer {
    host: Host,
    channels: Mutex<BTreeMap<(NodeId, Lane), Channel>>,
    /// Refusals of misdirected messages: the addressee, and the member that refused.
    pub refusals: Mutex<Vec<(NodeId, NodeId)>>,
}

impl Dial for Dialer {
    fn channel(&self, to: NodeId, address: &str, lane: Lane) -> Channel {
        let mut address: SocketAddr = address.parse().unwrap();
        address.set_port(match lane {
            Lane::Data => DATA,
            Lane::Heartbeat => HEARTBEATS,
            Lane::Snapshot => SNAPSHOTS,
        });
        self.channels.lock().entry((to, lane)).or_insert_with(|| self.host.channel(address)).clone()
    }

    fn refused(&self, member: NodeId, _: &str, by: NodeId) {
        self.refusals.lock().push((member, by));
    }
}

/// The settings of a member.
#[derive(Clone)]
pub struct Setup {
    pub tuning: Tuning,
    /// Longest time of a flush of the log, in milliseconds. The shortest is three quarters of it.
    pub flush: u64,
    /// Highest level that the member reads. A lower one than the newest stands for an older version.
    pub newest_level: Level,
    /// A part of the paths of the calls that the member refuses.
    pub unknown_calls: Option<&'static str>,
    pub engine: EngineKind,
    pub may_compress: bool,
}

impl Setup {
    /// Makes the members watch the free space of their volumes.
    pub(crate) fn watching_volumes(mut self) -> Self {
        self.tuning.maintenance.disk_reserve_bytes = 1 << 20;
        self
    }
}

impl Default for Setup {
    fn default() -> Self {
        let mut tuning =
            Tuning { log_bytes_before_snapshot: 1 << 40, log_segment_bytes: 64 << 10, ..Tuning::default() };
        tuning.maintenance.disk_reserve_bytes = 0;
        Self {
            tuning,
            flush: 0,
            newest_level: Level::NEWEST,
            unknown_calls: None,
            engine: EngineKind::Memory,
            may_compress: false,
        }
    }
}

pub struct Member {
    pub id: NodeId,
    pub files: SimulatedFiles,
    pub consensus: Consensus,
    pub address: SocketAddr,
    pub metrics: Metrics,
    pub dialer: Arc<Dialer>,
    boot: u64,
    setup: Setup,
    server: JoinSet<()>,
}

pub fn root() -> &'static Path {
    Path::new("/data")
}

/// Opens the disk of a member, as a node does.
pub fn open_disk(env: &Env) -> Result<Opened, crate::raft::OpenError> {
    open_counted(env, EngineKind::Memory, &Metrics::default())
}

fn open_counted(env: &Env, engine: EngineKind, metrics: &Metrics) -> Result<Opened, crate::raft::OpenError> {
    let directory = DataDirectory::open(env.files.clone(), root()).unwrap();
    if !env.files.exists(&directory.log()).unwrap() {
        Log::create(env, &directory.log(), Options::default()).unwrap();
    }
    let options = Options { segment_bytes: 64 << 10, ..Options::default() };
    let opened = crate::raft::open(env, &directory, options, engine, CLUSTER.into(), metrics)
        .and_then(crate::raft::Opening::or_lost);
    drop(directory);
    opened
}

/// Serves the ports of a member, until the result is dropped.
fn serve(host: &Host, consensus: &Consensus, unknown_calls: Option<&'static str>) -> JoinSet<()> {
    let service = Service::new();
    service.set(consensus.clone());
    let forget = tower::util::MapRequestLayer::new(move |mut request: http::Request<tonic::body::Body>| {
        if let Some(unknown) = unknown_calls {
            *request.uri_mut() = request.uri().to_string().replace(unknown, "Unknown").parse().unwrap();
        }
        request
    });
    let incoming = futures::stream::select_all(PEER_PORTS.map(|port| host.listen(port).unwrap().incoming()));
    let router = tonic::transport::Server::builder().layer(forget).add_routes(service.into_routes());
    let served = router.serve_with_incoming(incoming);
    JoinSet::from_iter([async { served.await.unwrap() }])
}

impl Member {
    async fn start(id: NodeId, mut host: Host, boot: u64, setup: Setup) -> Self {
        host.unplug(false);
        host.tasks.flush = setup.flush;
        let (env, metrics) = (host.env(), Metrics::default());
        let opened = open_counted(&env, setup.engine, &metrics).unwrap();
        let dialer =
            Arc::new(Dialer { host: host.clone(), channels: Mutex::default(), refusals: Mutex::default() });
        let launch = Launch {
            core: CoreSetup {
                mine: Sender { cluster: CLUSTER, node: id, boot, boot_random: boot },
                log: opened.log.clone(),
                machine: opened.machine.clone(),
                snapshots: opened.snapshots.clone(),
                random: env.random,
                clock: env.clock,
                newest_level: setup.newest_level,
                metrics: metrics.clone(),
                supervisor: crate::supervisor::Supervisor::default(),
            },
            committed: opened.committed,
            dial: dialer.clone(),
            boots: Boots::default(),
            tuning: setup.tuning.clone(),
            codec: setup.may_compress.then_some(crate::compression::Codec::Lz4),
            audit: None,
            clients: crate::raft::Clients::default(),
        };
        let consensus = Consensus::launch(launch).await.unwrap();
        let server = serve(&host, &consensus, setup.unknown_calls);
        Self {
            id,
            address: host.address(DATA),
            files: host.files,
            consensus,
            metrics,
            dialer,
            boot,
            setup,
            server,
        }
    }

    /// Stops the member cleanly. None of its tasks and connections remain.
    pub async fn stop(&mut self) {
        soon(self.consensus.shutdown()).await;
        self.dialer.host.unplug(true);
        self.server.shutdown().await;
    }

    /// Cuts the power. `keep` tells which unsynced data survives.
    pub async fn crash(&mut self, keep: Crash) {
        self.dialer.host.unplug(true);
        self.files.stop_after(0);
        self.stop().await;
        self.files.crash(keep);
    }

    pub async fn crash_and_restart(&mut self, keep: Crash) {
        self.crash(keep).await;
        self.restart().await;
    }

    /// Starts the member again, at the same address.
    pub async fn restart(&mut self) {
        *self =
            Box::pin(Self::start(self.id, self.dialer.host.clone(), self.boot + 1, self.setup.clone())).await;
    }

    /// Stops the member cleanly, and starts it again with other settings.
    pub async fn restart_with(&mut self, setup: Setup) {
        self.stop().await;
        self.start_with(setup).await;
    }

    /// Starts a stopped member with other settings.
    pub async fn start_with(&mut self, setup: Setup) {
        self.setup = setup;
        self.restart().await;
    }

    /// Returns a client of the member's peer service.
    pub fn client(&self) -> RaftClient<Channel> {
        RaftClient::new(self.dialer.host.channel(self.address))
    }

    pub fn lacks_tasks(&self) -> bool {
        self.consensus.core.task_owner().1.is_empty()
    }
}

/// Returns the members of a cluster on all hosts of `world`.
pub fn nodes(world: &World) -> BTreeMap<NodeId, PeerNode> {
    let node = |(ordinal, host): (u16, &Host)| {
        let (name, peer_address) = (format!("test-{ordinal}"), host.address(DATA).to_string());
        (NodeId::new(ordinal, 1), PeerNode { name, peer_address, client_urls: Vec::new() })
    };
    (0..).zip(&world.hosts).map(node).collect()
}

pub(super) struct Cluster {
    pub members: Vec<Member>,
    world: World,
}

impl std::ops::Deref for Cluster {
    type Target = World;

    fn deref(&self) -> &World {
        &self.world
    }
}

impl Cluster {
    pub async fn start(size: u16) -> Self {
        Self::with(size, Setup::default()).await
    }

    /// Returns before the first election.
    pub async fn found(size: u16, setup: Setup) -> Self {
        let cluster = Self::on_disks(World::new(size, &dice()), |_| setup.clone()).await;
        let nodes = nodes(&cluster.world);
        dice()
            .pick(&cluster.members)
            .unwrap()
            .consensus
            .core
            .raft()
            .initialize(crate::raft::types::nodes(nodes))
            .await
            .unwrap();
        cluster
    }

    /// Starts a member on each disk of `world`, whatever that holds.
    pub async fn on_disks(world: World, setup: impl Fn(usize) -> Setup) -> Self {
        let mut members = Vec::new();
        for (id, host) in nodes(&world).into_keys().zip(&world.hosts) {
            members.push(Box::pin(Member::start(id, host.clone(), 1, setup(members.len()))).await);
        }
        Self { members, world }
    }

    pub async fn with(size: u16, setup: Setup) -> Self {
        let cluster = Self::found(size, setup).await;
        cluster.leader().await;
        // A majority is enough for a leader. But a member without the first entries does not even know that it votes.
        let has_entries = |member: &Member| member.consensus.core.is_at_floor();
        wait_for("the first entries", || cluster.members.iter().all(has_entries).then_some(())).await;
        advance(MOMENT).await;
        cluster
    }

    /// Returns the leader and the two followers of three members.
    pub async fn roles(&self) -> [usize; 3] {
        let leader = self.leader().await;
        [0, 1, 2].map(|next| (leader + next) % 3)
    }

    /// Waits until a majority agrees on a leader, and returns its index.
    pub async fn leader(&self) -> usize {
        self.leader_among(&(0..self.members.len()).collect::<Vec<_>>()).await
    }

    pub async fn leader_among(&self, these: &[usize]) -> usize {
        wait_for("a leader", || {
            these.iter().copied().find(|candidate| {
                let id = Some(self.members[*candidate].id);
                these.iter().filter(|member| self.members[**member].consensus.core.leader() == id).count() * 2
                    > these.len()
                    && self.members[*candidate].consensus.core.is_leader()
            })
        })
        .await
    }

    /// Makes the connections from one member to a port of another lead to a third member.
    pub fn misdirect(&self, from: usize, to: usize, port: u16, third: usize) {
        self.link(from, to, port, |link| link.detour = Some(self.members[third].address));
        self.reset(from, to, port);
    }

    /// Waits until the stores of all members are equal, and returns their revision.
    pub async fn converge(&self) -> i64 {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let mut hashes = Vec::new();
            for member in &self.members {
                hashes.push(member.consensus.reads.hash(0).await.ok());
            }
            if let Some(first) = hashes[0]
                && hashes.iter().all(|hash| *hash == Some(first))
            {
                return first.hash_revision;
            }
            assert!(Instant::now() < deadline, "members differ: {hashes:?}");
            advance(Duration::from_millis(20)).await;
        }
    }

    pub async fn stop(mut self) {
        for member in &mut self.members {
            member.stop().await;
        }
    }
}

pub fn put(key: &str, value: &str) -> Request {
    let put = Put {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Bytes::copy_from_slice(value.as_bytes()),
        ..Put::default()
    };
    Request::anonymous(Command::Put(put))
}

pub fn get(key: &str) -> Range {
    Range { key: Bytes::copy_from_slice(key.as_bytes()), ..Range::default() }
}

/// Returns the commands in a member's log, each with the index of its entry.
pub fn logged(consensus: &Consensus) -> Vec<(u64, Command)> {
    let mut commands = Vec::new();
    let first = consensus.core.log().first_last().map_or(0, |(first, _)| first);
    for entry in consensus.core.log().read(first..u64::MAX, usize::MAX).unwrap() {
        if let EntryPayload::Normal(batch) = codec::decode_payload(entry.payload).unwrap() {
            let requests = codec::decode_batch(&batch).unwrap().requests;
            commands.extend(requests.into_iter().map(|request| (entry.id.index, request.command)));
        }
    }
    commands
}

/// Returns the value of a key in the local state of a member.
pub async fn value(member: &Member, key: &str) -> Option<String> {
    let found = member.consensus.reads.range(get(key)).await.unwrap().result;
    found.kvs.first().map(|kv| String::from_utf8(kv.value.to_vec()).unwrap())
}
