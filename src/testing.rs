//! Clusters for the tests of programs that use Setstone. Not for production.
//!
//! [`TestCluster`] runs complete nodes in this process, with real sockets on the loopback interface. They
//! find each other through a fixed list. Their data is in memory, where it survives [`TestCluster::stop`], or
//! in a directory of the caller. All ports are bound before the first member starts, so no other process can
//! take one.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::client::{Options, Remote};
use crate::config::{AuthConfig, Cluster, Config, Data};
use crate::env::network::Tcp;
use crate::env::{Env, Listener, Network, Stream};
use crate::error::Error;
use crate::limits;
use crate::node::{self, Node};

/// Time for a member to start serving.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for a restarted member to bind its ports again.
const REBIND_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of members. Tests need three or five.
const MEMBERS: u16 = 9;
/// Settings that must differ between the members, or that the cluster's own calls rely on.
const OWN_SETTINGS: [&str; 7] =
    ["data-dir", "listen-client", "listen-peer", "memory", "name", "ordinal", "peers"];

/// A cluster in this process. [`TestCluster::shutdown`] stops it in an orderly way; dropping it stops it at
/// once.
///
/// ```no_run
/// use setstone::client::Kv;
/// use setstone::testing::TestCluster;
///
/// # async fn test() -> Result<(), setstone::Error> {
/// let mut cluster = TestCluster::start(3).await?;
/// let client = cluster.client();
/// client.put("k", "v").await?;
/// cluster.stop(0).await;
/// assert!(client.get("k").await?.is_some());
/// cluster.start_again(0).await?;
/// cluster.shutdown().await;
/// # Ok(())
/// # }
/// ```
pub struct TestCluster {
    members: Vec<Member>,
    client: Remote,
}

struct Member {
    config: Config,
    env: Env,
    node: Option<Node>,
}

impl TestCluster {
    /// Starts `count` members with their data in memory, and waits until all of them serve.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `count` is 0 or above 9. Otherwise those of [`Node::start`] and [`Node::ready`].
    pub async fn start(count: u16) -> Result<Self, Error> {
        Self::with(count, |_| Data::Memory, Ok).await
    }

    /// Starts a cluster like [`TestCluster::start`], whose members resemble those of [`Node::builder`]: they compact their
    /// history, and record the remaining time of leases. Each gets these settings, as by [`Builder::set`](crate::Builder::set).
    ///
    /// ```no_run
    /// # async fn test() -> Result<(), setstone::Error> {
    /// let mut cluster = setstone::testing::TestCluster::start_with(3, &[("max-txn-ops", "512")]).await?;
    /// cluster.kill(0).await;
    /// cluster.lose_disk(0).await?;
    /// cluster.start_again(0).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`TestCluster::start`]. [`Error::Start`] for an invalid setting, and for one that the cluster chooses itself:
    /// the names, ports, peers and directories.
    pub async fn start_with(count: u16, settings: &[(&str, &str)]) -> Result<Self, Error> {
        if let Some((name, _)) = settings.iter().find(|(name, _)| OWN_SETTINGS.contains(name)) {
            return Err(Error::Start(format!(
                "a test cluster chooses the setting {name:?} itself; remove it"
            )));
        }
        let builder =
            settings.iter().fold(Node::builder(), |builder, (name, value)| builder.set(name, *value));
        Self::with(count, |_| Data::Memory, |config| builder.clone().config(config).into_config()).await
    }

    /// Starts a cluster like [`TestCluster::start`], with the data on disk. Each member uses the directory
    /// below `root` that has its name.
    ///
    /// # Errors
    /// Those of [`TestCluster::start`].
    pub async fn start_in(root: &Path, count: u16) -> Result<Self, Error> {
        Self::with(count, |name| Data::Directory(root.join(name)), Ok).await
    }

    async fn with(
        count: u16,
        data: impl Fn(&str) -> Data,
        finish: impl Fn(Config) -> Result<Config, Error>,
    ) -> Result<Self, Error> {
        if count == 0 || count > MEMBERS {
            return Err(Error::Invalid(format!("cannot start {count} members; use 1 to {MEMBERS}")));
        }
        let network = Arc::new(BoundPorts::default());
        let mut ports = Vec::new();
        for _ in 0..count {
            ports.push((network.bind_free_port().await?, network.bind_free_port().await?));
        }
        let peers: Vec<_> = ports.iter().map(|(_, peer)| peer.to_string()).collect();
        let endpoints: Vec<_> = ports.iter().map(|(client, _)| client.to_string()).collect();
        let client = Remote::new(&endpoints.join(","), &Options::default())?;
        let mut members = Vec::new();
        for (ordinal, (client, peer)) in (0..).zip(ports) {
            let name = format!("member-{ordinal}");
            let config = Config {
                data: data(&name),
                cluster: Cluster::Fixed { ordinal, peers: peers.clone() },
                listen_client: client,
                listen_peer: peer,
                // Test passwords need no protection, so hashing them is as cheap as possible.
                auth: AuthConfig { bcrypt_cost: limits::BCRYPT_COST_MIN, ..AuthConfig::default() },
                internal: crate::config::Internal {
                    has_reserve_file: false,
                    ..crate::config::Internal::default()
                },
                ..Config::in_memory(&name)
            };
            let config = finish(config)?;
            let env = Env { network: network.clone(), ..node::real_world(&config)? };
            members.push(Member { config, env, node: None });
        }
        let mut cluster = Self { members, client };
        for member in &mut cluster.members {
            member.start().await?;
        }
        for member in &cluster.members {
            member.ready().await?;
        }
        Ok(cluster)
    }

    /// Returns a network client of the whole cluster. It uses another member when one is stopped.
    pub fn client(&self) -> Remote {
        self.client.clone()
    }

    /// Returns a member, or `None` if it is stopped or does not exist.
    pub fn node(&self, index: usize) -> Option<&Node> {
        self.members.get(index)?.node.as_ref()
    }

    /// Returns the number of members, including stopped ones.
    pub fn size(&self) -> usize {
        self.members.len()
    }

    /// Stops a member in an orderly way, and keeps its data. Does nothing if the member is already stopped.
    pub async fn stop(&mut self, index: usize) {
        if let Some(node) = self.members.get_mut(index).and_then(|member| member.node.take()) {
            node.shutdown().await;
        }
    }

    /// Ends a member at once, as if its process were killed, and keeps its data. It hands over neither the leadership, nor
    /// the single tasks and jobs of its embedded client. Does nothing if the member is already stopped.
    pub async fn kill(&mut self, index: usize) {
        if let Some(node) = self.members.get_mut(index).and_then(|member| member.node.take()) {
            node.kill().await;
        }
    }

    /// Kills a member if it runs, and deletes its data. After [`TestCluster::start_again`] its peers refill it, if a
    /// majority of the members still has its data.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the member does not exist. [`Error::Storage`] if its directory cannot be deleted.
    pub async fn lose_disk(&mut self, index: usize) -> Result<(), Error> {
        self.kill(index).await;
        let Some(Member { config, env, .. }) = self.members.get_mut(index) else {
            return Err(Error::Invalid(format!("member {index} does not exist")));
        };
        match &config.data {
            Data::Memory => env.files = node::real_world(config)?.files,
            Data::Directory(root) => match env.files.remove_dir_all(root) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(Error::Storage(format!("cannot delete {}: {error}", root.display())));
                }
                _ => {}
            },
        }
        Ok(())
    }

    /// Restarts a stopped member with its previous addresses and data, and waits until it serves. This needs
    /// a quorum of running members.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the member does not exist or is running. Otherwise those of [`Node::start`] and
    /// [`Node::ready`].
    pub async fn start_again(&mut self, index: usize) -> Result<(), Error> {
        let Some(member) = self.members.get_mut(index).filter(|member| member.node.is_none()) else {
            return Err(Error::Invalid(format!("member {index} does not exist or is running")));
        };
        member.start().await?;
        member.ready().await
    }

    /// Stops all members in an orderly way, the last one first.
    pub async fn shutdown(mut self) {
        for index in (0..self.members.len()).rev() {
            self.stop(index).await;
        }
    }
}

impl Member {
    async fn start(&mut self) -> Result<(), Error> {
        self.node = Some(Node::start_within(self.config.clone(), self.env.clone()).await?);
        Ok(())
    }

    async fn ready(&self) -> Result<(), Error> {
        match &self.node {
            Some(node) => node.ready(Instant::now() + START_TIMEOUT).await,
            None => Err(Error::Stopped),
        }
    }
}

/// The operating system's network, with ports that were bound in advance.
#[derive(Debug, Default)]
struct BoundPorts {
    system: Tcp,
    ports: Mutex<BTreeMap<SocketAddr, Box<dyn Listener>>>,
}

impl BoundPorts {
    /// Binds a free port, and keeps the listener until a member binds the port by number.
    async fn bind_free_port(&self) -> Result<SocketAddr, Error> {
        let bind_error = |error: io::Error| Error::Start(format!("cannot bind a port on 127.0.0.1: {error}"));
        let listener = self.system.bind(SocketAddr::from(([127, 0, 0, 1], 0))).await.map_err(bind_error)?;
        let address = listener.local_address().map_err(bind_error)?;
        self.ports.lock().insert(address, listener);
        Ok(address)
    }
}

impl Network for BoundPorts {
    fn connect(&self, to: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Stream>>> {
        self.system.connect(to)
    }

    fn bind(&self, at: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            if let Some(listener) = self.ports.lock().remove(&at) {
                return Ok(listener);
            }
            // A member that restarts. An outgoing connection of another process may use the port for a
            // moment.
            let deadline = Instant::now() + REBIND_TIMEOUT;
            loop {
                match self.system.bind(at).await {
                    Err(error) if error.kind() == io::ErrorKind::AddrInUse && Instant::now() < deadline => {
                        tokio::time::sleep(Duration::from_millis(20)).await;
                    }
                    result => return result,
                }
            }
        })
    }
}
