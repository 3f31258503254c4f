//! Clusters whose members are processes.
//!
//! A [`Cluster`] has members with etcd's command line: etcd itself, or `setstone etcd`. Members of `setstone serve`
//! share only a list of peers, so [`start_peers`] returns them as they are. For pods, tests use the playground.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tempfile::TempDir;

use crate::blocking::{block_on, until};
use crate::etcd::{Member, initial_cluster};
use crate::web::{Reply, request, try_ask};

/// Client port of a member with its own address.
pub const CLIENT_PORT: u16 = 2379;
/// Peer port of such a member.
pub const PEER_PORT: u16 = 2380;
/// Admin port of such a member.
pub const ADMIN_PORT: u16 = 2381;
/// Timeout for a question about a member's state.
const ANSWER: Duration = Duration::from_secs(3);

/// A list of members, whose processes and files end with this value.
pub struct Cluster {
    members: Vec<Member>,
    program: Vec<String>,
    /// Without a network, the members have free ports of 127.0.0.1.
    network: Option<Network>,
    root: TempDir,
}

impl Cluster {
    /// Prepares members on free ports. `program` includes the arguments before the flags.
    pub fn new(program: &[impl AsRef<str>], names: &[&str]) -> Self {
        let program = program.iter().map(|word| word.as_ref().to_owned()).collect();
        let root = tempfile::tempdir().unwrap();
        let mut cluster = Self { members: Vec::new(), program, network: None, root };
        for name in names {
            cluster.add(name);
        }
        cluster
    }

    /// Starts three members as on three machines: each has its own address, and etcd's usual ports. They log
    /// only warnings.
    pub fn on_three_hosts(program: &[impl AsRef<str>]) -> Self {
        let mut cluster = Self::three_hosts(program);
        cluster.start_stopped("new");
        cluster
    }

    /// The same with members that a [`crate::firewall::Firewall`] tells apart by their index.
    pub fn behind_firewalls(program: &[impl AsRef<str>]) -> Self {
        let mut cluster = Self::three_hosts(program);
        for (index, member) in cluster.iter_mut().enumerate() {
            member.program.splice(..0, crate::firewall::as_member(index));
        }
        cluster.start_stopped("new");
        cluster
    }

    fn three_hosts(program: &[impl AsRef<str>]) -> Self {
        let mut cluster = Self::new(program, &[]);
        cluster.program.push("--log-level=warn".into());
        cluster.network = Some(Network::reserve());
        for name in ["m0", "m1", "m2"] {
            cluster.add(name);
        }
        cluster
    }

    /// Prepares another member. The test adds it to the membership.
    pub fn add(&mut self, name: &str) -> &Member {
        let program: Vec<&str> = self.program.iter().map(String::as_str).collect();
        let mut member = Member::new(&program, self.root.path(), name);
        if let Some(network) = &self.network {
            let host = network.host(self.members.len());
            member.client = (host, CLIENT_PORT).into();
            member.peer = (host, PEER_PORT).into();
            member.program.push(format!("--listen-metrics-urls=http://{host}:{ADMIN_PORT}"));
        }
        self.members.push(member);
        self.members.last().unwrap()
    }

    /// Returns the directory with the data and the logs of all members.
    pub fn root(&self) -> &Path {
        self.root.path()
    }

    /// Returns the flag `--initial-cluster` with all members.
    pub fn initial(&self) -> String {
        initial_cluster(&self.members)
    }

    /// Returns the client addresses, separated by commas.
    pub fn endpoints(&self) -> String {
        comma_separated(self.iter().map(|member| member.client))
    }

    /// Starts or restarts all members with these flags, and waits until each logs that it is ready.
    pub async fn start_all(&mut self, flags: &[&str]) {
        self.iter_mut().for_each(|member| member.spawn(flags));
        for member in &mut self.members {
            member.serves().await;
        }
    }

    /// Starts the members that have no process, and does not wait. `state` is their `--initial-cluster-state`.
    pub fn spawn_stopped(&mut self, state: &str) {
        let initial = self.initial();
        for member in self.iter_mut().filter(|member| member.process.is_none()) {
            member.spawn(&[&initial, "--initial-cluster-state", state]);
        }
    }

    /// Like [`Self::spawn_stopped`], and waits until all members answer a read.
    pub fn start_stopped(&mut self, state: &str) {
        self.spawn_stopped(state);
        for member in &self.members {
            until(&format!("{} serves", member.name), || post(member, "/v3/kv/range", r#"{"key":"AA=="}"#));
        }
    }

    /// Waits until a member reports that it is the leader, and returns its index.
    pub fn leader(&self) -> usize {
        until("a leader", || self.iter().position(|member| member.process.is_some() && leads(member)))
    }

    /// Kills the leader's process. Returns the leader's index.
    pub fn kill_leader(&mut self) -> usize {
        let leader = self.leader();
        self.members[leader].kill();
        leader
    }

    /// Returns the process ids of the members that have a process.
    pub fn process_ids(&self) -> Vec<u32> {
        self.iter().filter_map(|member| Some(member.process.as_ref()?.id())).collect()
    }

    /// Returns whether any member has panicked, even if it continued.
    pub fn has_panicked(&self) -> bool {
        let errors = self.iter().filter_map(|member| Some(member.process.as_ref()?.log()));
        self.iter().map(Member::said).chain(errors).any(|text| text.contains("panicked at"))
    }
}

impl Deref for Cluster {
    type Target = Vec<Member>;

    fn deref(&self) -> &Vec<Member> {
        &self.members
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Vec<Member> {
        &mut self.members
    }
}

/// Starts a command of `setstone serve` as one of these peers, and does not wait.
pub fn spawn_peer(serve: &mut Command, ordinal: usize, peers: &[SocketAddr]) -> crate::Member {
    let peers = comma_separated(peers.iter().copied());
    crate::Member::spawn(serve.args(["--ordinal", &ordinal.to_string(), "--peers", &peers]))
}

/// Starts the first `COUNT` of these peers, and waits until they are ready. `serve` returns the command of an ordinal.
pub async fn start_peers<const COUNT: usize>(
    peers: &[SocketAddr],
    serve: impl Fn(usize) -> Command,
) -> [crate::Member; COUNT] {
    let mut members = std::array::from_fn(|ordinal| spawn_peer(&mut serve(ordinal), ordinal, peers));
    for member in &mut members {
        crate::Member::serves(member).await;
    }
    members
}

fn comma_separated(addresses: impl Iterator<Item = SocketAddr>) -> String {
    addresses.map(|address| address.to_string()).collect::<Vec<_>>().join(",")
}

/// Makes a JSON call, and returns the answer if it is a success.
fn post(member: &Member, path: &str, body: &str) -> Option<Reply> {
    let address = member.client;
    let call = try_ask(address, request(&format!("POST {path}"), &[("host", &address.to_string())], body));
    let reply = block_on(async { tokio::time::timeout(ANSWER, call).await }).ok()?.ok()?;
    (reply.status == 200).then_some(reply)
}

fn leads(member: &Member) -> bool {
    let status = post(member, "/v3/maintenance/status", "{}").map(|reply| reply.json());
    status.is_some_and(|status| {
        status["leader"].is_string() && status["leader"] == status["header"]["member_id"]
    })
}

/// A network 127.x.y.0/24 that no other cluster uses.
struct Network {
    first: Ipv4Addr,
    /// Only one process can bind this socket.
    _reservation: UdpSocket,
}

impl Network {
    fn reserve() -> Self {
        /// From 127.1.0.0 up to 127.64.0.0, where those of the playground begin.
        const NETWORKS: u32 = 63 << 8;
        static NEXT: AtomicU32 = AtomicU32::new(0);
        until("a free loopback network", || {
            let number = (std::process::id() + NEXT.fetch_add(1, Ordering::Relaxed)) % NETWORKS;
            let first = Ipv4Addr::from_bits(Ipv4Addr::new(127, 1, 0, 1).to_bits() + (number << 8));
            let reservation = UdpSocket::bind((first, CLIENT_PORT)).ok()?;
            // A test that was killed may have left its members behind.
            TcpListener::bind((first, CLIENT_PORT)).ok()?;
            Some(Self { first, _reservation: reservation })
        })
    }

    fn host(&self, index: usize) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.first.to_bits() + index as u32)
    }
}
