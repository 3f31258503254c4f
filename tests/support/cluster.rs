//! Clusters in the test's process, with real sockets and files.
//!
//! [`setstone::testing::TestCluster`] is enough for a test that only stops and restarts members. [`Members`] is for
//! one that changes their settings, looks at them before they serve, or disturbs their disks or networks.
//!
//! ```ignore
//! let mut members = Members::new(3).started().await;
//! members[2].stop().await;
//! members[2].config.tuning.log_entries_kept = 1;
//! members[2].network.hold();
//! members[2].start().await;
//! ```

use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::join_all;
use harness::ports::free_address;
use harness::waiting::DEADLINE;
use setstone::client::Embedded;
use setstone::config::{AuthConfig, Cluster, Data};
use setstone::{Config, Error, Node};
use setstone_env::clock::SystemClock;
use setstone_env::random::SystemRandom;
use setstone_env::system_names::SystemNames;
use setstone_env::tasks::Threads;
use setstone_env::tcp::Tcp;
use setstone_env::{Env, Files};
use setstone_fakes::simulated_files::SimulatedFiles;
use setstone_types::limits;
use tempfile::TempDir;
use tokio::time::Instant;

use super::network::FaultyNetwork;
use super::volume::Volume;

/// The members of one cluster, indexed by ordinal.
pub struct Members {
    all: Vec<Member>,
    /// Holds the volumes, and any other files of the test.
    pub root: TempDir,
}

impl Members {
    /// Prepares `count` members with their data on disk, and starts none.
    pub fn new(count: u16) -> Self {
        let root = tempfile::tempdir().unwrap();
        let peers: Vec<_> = (0..count).map(|_| free_address()).collect();
        let all = (0..count).map(|ordinal| Member::new(root.path(), ordinal, &peers)).collect();
        Self { all, root }
    }

    /// Like [`Self::new`], with the data in memory, where it survives a restart. The volumes stay unused.
    pub fn in_memory(count: u16) -> Self {
        let mut members = Self::new(count);
        for (member, seed) in members.iter_mut().zip(0..) {
            member.config.data = Data::Memory;
            member.env.files = Arc::new(SimulatedFiles::new(seed));
        }
        members
    }

    /// Starts all members, and waits until they serve.
    pub async fn started(mut self) -> Self {
        self.start_all().await;
        self.all_serve().await;
        self
    }

    pub async fn start_all(&mut self) {
        for member in &mut self.all {
            member.start().await;
        }
    }

    /// Waits until all running members serve.
    pub async fn all_serve(&self) {
        for member in self.iter().filter(|member| member.node.is_some()) {
            member.ready().await;
        }
    }

    pub async fn stop_all(&mut self) {
        join_all(self.iter_mut().map(Member::stop)).await;
    }
}

impl Deref for Members {
    type Target = [Member];

    fn deref(&self) -> &[Member] {
        &self.all
    }
}

impl DerefMut for Members {
    fn deref_mut(&mut self) -> &mut [Member] {
        &mut self.all
    }
}

/// One member, running or not. It keeps its addresses and its data across restarts.
pub struct Member {
    /// Settings of the next start.
    pub config: Config,
    /// Environment of the next start. It uses `volume` and `network`, unless the test replaces these parts.
    pub env: Env,
    pub volume: Volume,
    pub network: Arc<FaultyNetwork>,
    node: Option<Node>,
}

impl Member {
    fn new(root: &Path, ordinal: u16, peers: &[SocketAddr]) -> Self {
        let name = format!("member-{ordinal}");
        let volume = Volume::new(root.join(&name));
        let config = Config {
            data: Data::Directory(volume.root.clone()),
            cluster: Cluster::Fixed { ordinal, peers: peers.iter().map(ToString::to_string).collect() },
            listen_client: free_address(),
            listen_peer: peers[usize::from(ordinal)],
            auth: AuthConfig { bcrypt_cost: limits::BCRYPT_COST_MIN, ..AuthConfig::default() },
            ..Config::in_memory(&name)
        };
        let network = Arc::new(FaultyNetwork::new(config.listen_peer));
        let env = Env { network: network.clone(), ..env_with(volume.clone()) };
        Self { config, env, volume, network, node: None }
    }

    /// Starts the member, and does not wait until it serves.
    pub async fn start(&mut self) {
        self.try_start().await.unwrap();
    }

    pub async fn try_start(&mut self) -> Result<(), Error> {
        self.config.validate().unwrap();
        self.node =
            Some(Box::pin(setstone::internal::start_in(self.config.clone(), self.env.clone())).await?);
        Ok(())
    }

    /// Waits until the member serves. It may first have to rebuild its state.
    pub async fn ready(&self) {
        self.node().ready(Instant::now() + 2 * DEADLINE).await.unwrap();
    }

    /// Stops the member in an orderly way, if it runs.
    pub async fn stop(&mut self) {
        if let Some(node) = self.node.take() {
            node.shutdown().await;
        }
    }

    /// Ends the member without notice to its peers. Its disk and its ports stay in use for a moment.
    pub fn kill(&mut self) {
        self.node = None;
    }

    /// Returns the node of a running member.
    pub fn node(&self) -> &Node {
        self.node.as_ref().unwrap()
    }

    pub fn store(&self) -> Embedded {
        self.node().client()
    }

    /// Returns the address of the client port.
    pub fn address(&self) -> SocketAddr {
        self.config.listen_client
    }

    /// Returns why the member has ended, if it has.
    pub fn failure(&self) -> Option<Error> {
        self.node().failed().now_or_never()
    }

    pub fn metric(&self, series: &str) -> f64 {
        super::metric(self.node(), series)
    }
}

/// Returns the environment of this machine, with other files.
pub fn env_with(files: impl Files + 'static) -> Env {
    Env {
        clock: Arc::new(SystemClock),
        random: Arc::new(SystemRandom),
        files: Arc::new(files),
        network: Arc::new(Tcp::default()),
        names: Arc::new(SystemNames::default()),
        tasks: Arc::new(Threads),
    }
}
