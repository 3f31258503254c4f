//! Whole members in the world of a story.

use std::net::SocketAddr;

use setstone_fakes::simulated_files::Crash;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use crate::client::{Connection, Dial, Options, Remote};
use crate::config::{self, AuthConfig, Config, Data, Internal};
use crate::limits;
use crate::node::Node;
use crate::status::MemberStatus;
use crate::world::{Host, PATIENCE, PEER_PORTS, World, dice};

const CLIENT_PORT: u16 = 2379;

/// Members with a fixed list of peers. The methods of [`World`] give them faults.
pub(crate) struct Cluster {
    pub(crate) world: World,
    /// The settings with which each member starts next. Its data is in `/data`.
    pub(crate) configs: Vec<Config>,
    nodes: Vec<Option<Node>>,
}

impl std::ops::Deref for Cluster {
    type Target = World;

    fn deref(&self) -> &World {
        &self.world
    }
}

impl Cluster {
    /// Prepares members, and starts none.
    pub(crate) fn new(size: u16) -> Self {
        let world = World::new(size, &dice());
        let peers: Vec<_> = world.hosts.iter().map(|host| host.address(PEER_PORTS[0]).to_string()).collect();
        let config = |(ordinal, host): (u16, &Host)| Config {
            data: Data::Directory("/data".into()),
            cluster: config::Cluster::Fixed { ordinal, peers: peers.clone() },
            listen_client: host.address(CLIENT_PORT),
            listen_peer: host.address(PEER_PORTS[0]),
            auth: AuthConfig { bcrypt_cost: limits::BCRYPT_COST_MIN, ..AuthConfig::default() },
            internal: Internal {
                peer_network_protected: true,
                has_reserve_file: false,
                open_small: Some(crate::world::journal::open),
                ..Internal::default()
            },
            ..Config::in_memory(&format!("member-{ordinal}"))
        };
        let configs = (0..).zip(&world.hosts).map(config).collect();
        Self { world, configs, nodes: (0..size).map(|_| None).collect() }
    }

    /// The same with etcd's kind of member list, to which members are added by hand.
    pub(crate) fn listed_as_in_etcd(size: u16) -> Self {
        let mut cluster = Self::new(size);
        let listed = |config: &Config| (config.name.clone(), config.listen_peer.to_string());
        let members: Vec<_> = cluster.configs.iter().map(listed).collect();
        for member in &mut cluster.configs {
            member.cluster = config::Cluster::Initial(config::InitialCluster {
                members: members.clone(),
                own: member.listen_peer.to_string(),
                existing: false,
                token: "t".into(),
                force_new: false,
                strict: false,
                max_learners: 1,
            });
        }
        cluster
    }

    /// Starts members with the default settings, and waits until they serve.
    pub(crate) async fn start(size: u16) -> Self {
        Self::with(size, |_| ()).await
    }

    /// Starts members with changed settings, and waits until they serve.
    pub(crate) async fn with(size: u16, change: impl Fn(&mut Config)) -> Self {
        let mut cluster = Self::new(size);
        cluster.configs.iter_mut().for_each(change);
        cluster.start_all().await;
        cluster
    }

    /// Starts the process of a member.
    pub(crate) async fn launch(&mut self, member: usize) {
        self.hosts[member].unplug(false);
        let started = Box::pin(Node::start_within(self.configs[member].clone(), self.hosts[member].env()));
        self.nodes[member] = Some(started.await.unwrap());
    }

    /// Waits until a member serves.
    pub(crate) async fn serves(&self, member: usize) {
        self.node(member).ready(Instant::now() + PATIENCE).await.unwrap();
    }

    /// Starts a member, and waits until it serves.
    pub(crate) async fn start_again(&mut self, member: usize) {
        self.launch(member).await;
        self.serves(member).await;
    }

    /// Starts all members, and waits until they serve.
    pub(crate) async fn start_all(&mut self) {
        for member in 0..self.nodes.len() {
            self.launch(member).await;
        }
        for member in 0..self.nodes.len() {
            self.serves(member).await;
        }
    }

    /// Stops a member in order, if it runs.
    pub(crate) async fn stop(&mut self, member: usize) {
        if let Some(node) = self.nodes[member].take() {
            node.shutdown().await;
        }
    }

    pub(crate) async fn stop_all(&mut self) {
        let nodes: Vec<_> = self.nodes.iter_mut().filter_map(Option::take).collect();
        futures::future::join_all(nodes.iter().map(Node::shutdown)).await;
    }

    pub(crate) async fn shutdown(mut self) {
        self.stop_all().await;
    }

    /// Cuts the power of a member. The seed decides which unsynced data survives.
    pub(crate) async fn crash(&mut self, member: usize) {
        self.kill(member).await;
        self.hosts[member].files.crash(Crash::Seeded(dice().next()));
    }

    /// Ends the process of a member at once. All that it has written survives.
    pub(crate) async fn kill(&mut self, member: usize) {
        self.hosts[member].unplug(true);
        self.hosts[member].files.stop_after(0);
        // The tasks share the story's runtime, so they must end by themselves. They reach no file and no peer.
        let hurry = CancellationToken::new();
        hurry.cancel();
        self.nodes[member].take().expect("the member runs").stop(&hurry).await;
        self.hosts[member].files.kill();
    }

    pub(crate) fn node(&self, member: usize) -> &Node {
        self.nodes[member].as_ref().expect("the member runs")
    }

    pub(crate) fn status(&self, member: usize) -> MemberStatus {
        MemberStatus::of(&self.node(member).health().status).unwrap()
    }

    /// Waits until exactly one member says that it leads, and returns it.
    pub(crate) async fn leader(&self) -> usize {
        self.leader_among(&(0..self.nodes.len()).collect::<Vec<_>>()).await
    }

    /// The same among some of the members.
    pub(crate) async fn leader_among(&self, members: &[usize]) -> usize {
        let leads = |member: &usize| {
            let status = self.nodes[*member].as_ref().map_or_default(|node| node.health().status);
            status["disk"]["node"].is_string() && status["consensus"]["leader"] == status["disk"]["node"]
        };
        let only =
            async || <[usize; 1]>::try_from(members.iter().copied().filter(leads).collect::<Vec<_>>()).ok();
        harness::waiting::until("a leader", only).await[0]
    }

    /// Returns the address of a member's client port.
    pub(crate) fn address(&self, member: usize) -> SocketAddr {
        self.configs[member].listen_client
    }

    /// Returns the options of a client in this world.
    pub(crate) fn options(&self) -> Options {
        Options { dial: Dial::Env(self.outside.env()), ..Options::default() }
    }

    /// Returns a new client of all members.
    pub(crate) fn client(&self) -> Remote {
        let addresses: Vec<_> = self.configs.iter().map(|config| config.listen_client.to_string()).collect();
        Remote::new(&addresses.join(","), &self.options()).unwrap()
    }

    /// Returns a client of one member, which repeats no call.
    pub(crate) fn connection(&self, member: usize) -> Connection {
        Connection::new(self.address(member).to_string().parse().unwrap(), &self.options())
    }

    /// Returns a channel to one member, for the generated clients.
    pub(crate) fn channel(&self, member: usize) -> Channel {
        self.outside.channel(self.address(member))
    }
}
