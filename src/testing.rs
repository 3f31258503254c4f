//! Clusters for the tests of programs that use Setstone. Not for production.
//!
//! [`TestCluster`] runs complete nodes in this process, with real sockets on the loopback interface. They
//! find each other through a fixed list. Their data is in memory, where it survives [`TestCluster::stop`], or
//! in a directory of the caller. All ports are bound before the first member starts, so no other process can
//! take one.

mod network;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{select_ok, try_join_all};
use tokio::time::{Instant, sleep, timeout};

use self::network::{BoundPorts, Pause};
use crate::client::{Client, Consistency, Options, Remote, txn};
use crate::config::{AuthConfig, Cluster, Config, Data};
use crate::env::Env;
use crate::error::Error;
use crate::limits;
use crate::node::{self, Node};

/// Time for a member to start serving.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of members. Tests need three or five.
const MEMBERS: u16 = 9;
/// Settings that must differ between the members, or that the cluster's own calls rely on.
const OWN_SETTINGS: [&str; 6] = ["listen-client", "listen-peer", "memory", "name", "ordinal", "peers"];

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
    pause: Pause,
    /// Whether it has served since its data was last deleted.
    has_data: bool,
    /// Whether it has served since its last start.
    has_served: bool,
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
    /// The data is in memory, unless the setting `data-dir` names a directory. Each member then uses the one below it that has
    /// its name.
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
    /// the names, ports and peers.
    pub async fn start_with(count: u16, settings: &[(&str, &str)]) -> Result<Self, Error> {
        if let Some((name, _)) = settings.iter().find(|(name, _)| OWN_SETTINGS.contains(name)) {
            return Err(Error::Start(format!(
                "a test cluster chooses the setting {name:?} itself; remove it"
            )));
        }
        let (mut builder, mut root) = (Node::builder(), None);
        for (name, value) in settings {
            match *name {
                "data-dir" => root = Some(Path::new(value)),
                name => builder = builder.set(name, *value),
            }
        }
        let data = |name: &str| root.map_or(Data::Memory, |root| Data::Directory(root.join(name)));
        Self::with(count, data, |config| builder.clone().config(config).into_config()).await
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
            let pause = Pause::default();
            let env =
                Env { network: Arc::new(pause.apply_to(network.clone())), ..node::real_world(&config)? };
            members.push(Member { config, env, node: None, pause, has_data: false, has_served: false });
        }
        let mut cluster = Self { members, client };
        for member in &mut cluster.members {
            member.start().await?;
        }
        cluster.ready().await?;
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

    /// Waits until a member that is not paused leads with a quorum, and returns its index.
    ///
    /// # Errors
    /// [`Error::NoLeader`] after 30 seconds, or at once if no such member runs.
    pub async fn leader(&self) -> Result<usize, Error> {
        let active = self.members.iter().enumerate().filter(|(_, member)| member.is_active());
        let waits: Vec<_> = active
            .map(|(index, member)| Box::pin(async move { member.leads().await.map(|()| index) }))
            .collect();
        if waits.is_empty() {
            return Err(Error::NoLeader);
        }
        Ok(timeout(START_TIMEOUT, select_ok(waits)).await.map_err(|_| Error::NoLeader)??.0)
    }

    /// Pauses a member: it neither sends nor receives, but its connections stay open. So its peers and remote clients see a
    /// frozen process. Its timers and the tasks of the test keep running, and its embedded client acts like that of a member
    /// that is cut off. Does nothing if the member is stopped.
    pub fn pause(&self, index: usize) {
        if let Some(member) = self.members.get(index).filter(|member| member.node.is_some()) {
            member.pause.begin();
        }
    }

    /// Ends a [pause](TestCluster::pause). What was sent meanwhile then arrives.
    pub fn resume(&self, index: usize) {
        if let Some(member) = self.members.get(index) {
            member.pause.end();
        }
    }

    /// Stops a member in an orderly way, and keeps its data. Ends its pause first. Does nothing if the member is already stopped.
    pub async fn stop(&mut self, index: usize) {
        self.resume(index);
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
        self.resume(index);
    }

    /// Kills a member if it runs, and deletes its data. After [`TestCluster::start_again`] its peers refill it, if a
    /// majority of the members still has its data.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the member does not exist. [`Error::Storage`] if its directory cannot be deleted.
    pub async fn lose_disk(&mut self, index: usize) -> Result<(), Error> {
        self.kill(index).await;
        let Some(Member { config, env, has_data, .. }) = self.members.get_mut(index) else {
            return Err(Error::Invalid(format!("member {index} does not exist")));
        };
        *has_data = false;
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

    /// Restarts a stopped member with its previous addresses and data. If a majority of the members then runs with its data, or
    /// all members run, it waits until this member serves, and those that were started before it. Otherwise it returns at once, so that the test can start
    /// the next one.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the member does not exist or is running. Otherwise those of [`Node::start`] and
    /// [`Node::ready`].
    pub async fn start_again(&mut self, index: usize) -> Result<(), Error> {
        let Some(member) = self.members.get_mut(index).filter(|member| member.node.is_none()) else {
            return Err(Error::Invalid(format!("member {index} does not exist or is running")));
        };
        member.start().await?;
        let active = || self.members.iter().filter(|member| member.is_active());
        let has_quorum = 2 * active().filter(|member| member.has_data).count() > self.size();
        if has_quorum || active().count() == self.size() { self.ready().await } else { Ok(()) }
    }

    async fn ready(&mut self) -> Result<(), Error> {
        let starting = self.members.iter_mut().filter(|member| member.is_active() && !member.has_served);
        try_join_all(starting.map(Member::ready)).await.map(drop)
    }

    /// Stops all members in an orderly way, the last one first.
    pub async fn shutdown(mut self) {
        self.members.iter().for_each(|member| member.pause.end());
        for index in (0..self.members.len()).rev() {
            self.stop(index).await;
        }
    }
}

impl Member {
    async fn start(&mut self) -> Result<(), Error> {
        self.has_served = false;
        self.node = Some(Node::start_within(self.config.clone(), self.env.clone()).await?);
        Ok(())
    }

    fn is_active(&self) -> bool {
        self.node.is_some() && !self.pause.lasts()
    }

    async fn ready(&mut self) -> Result<(), Error> {
        self.node.as_ref().ok_or(Error::Stopped)?.ready(Instant::now() + START_TIMEOUT).await?;
        (self.has_data, self.has_served) = (true, true);
        Ok(())
    }

    /// Waits until this member leads.
    async fn leads(&self) -> Result<(), Error> {
        let store = self.node.as_ref().ok_or(Error::Stopped)?.client();
        let believes = async || {
            store.status().await.is_ok_and(|status| status.value.leader == Some(status.header.member))
        };
        // A member that was paused may not know yet that it is deposed. A linearizable read tells it.
        while !(believes().await
            && store.get(txn::get("leader"), Consistency::Linearizable).await.is_ok()
            && believes().await)
        {
            sleep(limits::HEARTBEAT).await;
        }
        Ok(())
    }
}
