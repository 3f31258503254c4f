//! Members on disk at fixed addresses, which a test can keep from hearing their leader.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures::future::{BoxFuture, join_all};
use harness::ports::free_address;
use parking_lot::Mutex;
use setstone::config::{Cluster, Data, Tokens};
use setstone::env::clock::SystemClock;
use setstone::env::network::Tcp;
use setstone::env::random::SystemRandom;
use setstone::env::real_files::RealFiles;
use setstone::env::system_names::SystemNames;
use setstone::env::tasks::Threads;
use setstone::env::{Env, Listener, Network, Stream};
use setstone::{Config, Error, Node, limits};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::Instant;

use super::world::{PATIENCE, config};

/// The readers that wait while a port is held; `None` while it is not.
type Hold = Arc<Mutex<Option<Vec<Waker>>>>;

/// A network in which nothing is read from the connections to one port while it is held.
#[derive(Debug)]
struct HeldNetwork {
    tcp: Tcp,
    port: SocketAddr,
    hold: Hold,
}

impl Network for HeldNetwork {
    fn connect(&self, to: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Stream>>> {
        self.tcp.connect(to)
    }

    fn bind(&self, at: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let listener = self.tcp.bind(at).await?;
            Ok(if at == self.port { Box::new(Held(listener, self.hold.clone())) } else { listener })
        })
    }
}

#[derive(Debug)]
struct Held<T>(T, Hold);

impl Listener for Held<Box<dyn Listener>> {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, SocketAddr)>> {
        Box::pin(async move {
            let (stream, from) = self.0.accept().await?;
            let (reader, writer) = tokio::io::split(stream);
            Ok((Box::new(tokio::io::join(Held(reader, self.1.clone()), writer)) as Box<dyn Stream>, from))
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        self.0.local_address()
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for Held<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(waiting) = &mut *self.1.lock() {
            waiting.push(cx.waker().clone());
            return Poll::Pending;
        }
        Pin::new(&mut self.0).poll_read(cx, to)
    }
}

/// One member, running or not.
pub struct Member {
    pub config: Config,
    pub directory: PathBuf,
    hold: Hold,
    node: Option<Node>,
}

impl Member {
    /// Returns the members of a cluster. None of them runs yet.
    pub fn cluster(root: &Path, count: u16) -> Vec<Self> {
        let peers: Vec<SocketAddr> = (0..count).map(|_| free_address()).collect();
        let member = |(ordinal, peer): (u16, &SocketAddr)| {
            let name = format!("member-{ordinal}");
            let directory = root.join(&name);
            let config = Config {
                name,
                data: Data::Directory(directory.clone()),
                cluster: Cluster::Fixed { ordinal, peers: peers.iter().map(ToString::to_string).collect() },
                listen_client: free_address(),
                listen_peer: *peer,
                ..config(Tokens::Simple, limits::TOKEN_TTL)
            };
            Self { config, directory, hold: Hold::default(), node: None }
        };
        (0..).zip(&peers).map(member).collect()
    }

    pub fn address(&self) -> SocketAddr {
        self.config.listen_client
    }

    pub fn node(&self) -> &Node {
        self.node.as_ref().unwrap()
    }

    /// Stops reading what other members send to the peer port. The member's own calls to them go on.
    pub fn hold(&self) {
        self.hold.lock().get_or_insert_default();
    }

    pub fn release(&self) {
        let waiting = self.hold.lock().take();
        waiting.into_iter().flatten().for_each(Waker::wake);
    }

    pub async fn start(&mut self) {
        let network =
            HeldNetwork { tcp: Tcp::default(), port: self.config.listen_peer, hold: self.hold.clone() };
        let env = Env {
            clock: Arc::new(SystemClock),
            random: Arc::new(SystemRandom),
            files: Arc::new(RealFiles),
            network: Arc::new(network),
            names: Arc::new(SystemNames::default()),
            tasks: Arc::new(Threads),
            owner: None,
        };
        self.node = Some(Node::start_in(self.config.clone(), env).await.unwrap());
    }

    /// Waits until the member serves. Restarts it if it ends because its disk must change, as a kubelet does.
    pub async fn serves(&mut self) {
        let deadline = Instant::now() + 2 * PATIENCE;
        while let Err(error) = self.node().ready(deadline).await {
            assert!(matches!(error, Error::Disk(_)), "{error}");
            self.stop().await;
            self.start().await;
        }
    }

    pub async fn stop(&mut self) {
        if let Some(node) = self.node.take() {
            node.shutdown().await;
        }
    }
}

/// Starts members, and waits until all of them serve.
pub async fn start_all(members: &mut [Member]) {
    join_all(members.iter_mut().map(Member::start)).await;
    join_all(members.iter_mut().map(Member::serves)).await;
}

pub async fn stop_all(members: &mut [Member]) {
    join_all(members.iter_mut().map(Member::stop)).await;
}
