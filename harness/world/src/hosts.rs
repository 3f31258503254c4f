//! The machines of a story, and their faults.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use setstone_env::clock::SystemClock;
use setstone_env::{Env, Listener, Lookup, Names, Network, Stream};
use setstone_fakes::simulated_files::SimulatedFiles;
use tonic::transport::{Channel, Endpoint};

use super::connection::{Link, Reach};
use super::dice::Dice;
use super::network::{Net, Port};
use super::tasks::SimulatedTasks;

/// The ports between members. A whole member has the first; tests of consensus have one for each lane.
pub const PEER_PORTS: [u16; 3] = [2380, 2381, 2382];

/// A machine: what outlives the processes of a member.
#[derive(Clone, Debug)]
pub struct Host {
    pub ip: IpAddr,
    pub files: SimulatedFiles,
    pub tasks: SimulatedTasks,
    net: Net,
    dice: Dice,
}

impl Host {
    /// Returns the environment of a process on this host.
    pub fn env(&self) -> Env {
        Env {
            // In a story, `os_clock` makes it show virtual time.
            clock: Arc::new(SystemClock),
            random: Arc::new(Dice::new(self.dice.next())),
            files: Arc::new(self.files.clone()),
            network: Arc::new(self.clone()),
            names: Arc::new(self.clone()),
            tasks: Arc::new(self.tasks.clone()),
        }
    }

    pub fn address(&self, port: u16) -> SocketAddr {
        SocketAddr::new(self.ip, port)
    }

    pub fn listen(&self, port: u16) -> io::Result<Port> {
        self.net.listen(self.address(port))
    }

    /// Returns a gRPC channel from this host, which connects at its first call.
    pub fn channel(&self, to: SocketAddr) -> Channel {
        let (net, from) = (self.net.clone(), self.ip);
        let connect = tower::service_fn(move |_: http::Uri| {
            let net = net.clone();
            async move { net.connect(from, to).await.map(TokioIo::new) }
        });
        Endpoint::from_shared(format!("http://{to}")).unwrap().connect_with_connector_lazy(connect)
    }

    /// Resets and refuses all connections of this host, as the end of its process does; or allows them again.
    pub fn unplug(&self, is_unplugged: bool) {
        self.net.unplug(self.ip, is_unplugged);
    }
}

impl Network for Host {
    fn connect(&self, to: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Stream>>> {
        Box::pin(async move { Ok(Box::new(self.net.connect(self.ip, to).await?) as Box<dyn Stream>) })
    }

    fn bind(&self, at: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(async move { Ok(Box::new(self.listen(at.port())?) as Box<dyn Listener>) })
    }
}

impl Names for Host {
    fn lookup<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Lookup> {
        Box::pin(std::future::ready(Lookup::Unknown("a story has no name server".into())))
    }
}

/// The hosts of a cluster, by the ordinals of their members.
pub struct World {
    pub hosts: Vec<Host>,
    /// The host of the clients. No fault between the members affects it.
    pub outside: Host,
}

impl World {
    pub fn new(size: u16, dice: &Dice) -> Self {
        let net = Net::new(Dice::new(dice.next()));
        let host = |subnet: u8, ordinal: u16| {
            let files = SimulatedFiles::new(dice.next());
            Host {
                ip: IpAddr::from([10, 0, subnet, 1 + ordinal as u8]),
                tasks: SimulatedTasks::new(files.clone(), Dice::new(dice.next())),
                files,
                net: net.clone(),
                dice: Dice::new(dice.next()),
            }
        };
        Self { hosts: (0..size).map(|ordinal| host(0, ordinal)).collect(), outside: host(1, 0) }
    }

    /// Returns all members but one.
    pub fn others(&self, member: usize) -> Vec<usize> {
        (0..self.hosts.len()).filter(|other| *other != member).collect()
    }

    /// Reads or changes the link from one member to a port of another.
    pub fn link<T>(&self, from: usize, to: usize, port: u16, change: impl FnOnce(&mut Link) -> T) -> T {
        self.outside.net.change((self.hosts[from].ip, self.hosts[to].address(port)), change)
    }

    /// Reads or changes the link from the clients to a port.
    pub fn client_link<T>(&self, to: SocketAddr, change: impl FnOnce(&mut Link) -> T) -> T {
        self.outside.net.change((self.outside.ip, to), change)
    }

    /// Changes the links from all other members to these ports of `member`.
    pub fn links_to(&self, member: usize, ports: &[u16], change: impl Fn(&mut Link)) {
        for from in self.others(member) {
            for port in ports {
                self.link(from, member, *port, &change);
            }
        }
    }

    /// Returns the number of packets that the members have sent each other.
    pub fn packets(&self) -> usize {
        let pairs =
            (0..self.hosts.len()).flat_map(|from| self.others(from).into_iter().map(move |to| (from, to)));
        let links =
            pairs.flat_map(|(from, to)| PEER_PORTS.map(|port| self.link(from, to, port, |link| *link)));
        links.map(|link| link.requests.packets + link.answers.packets).sum()
    }

    /// Resets the open connections from one member to a port of another.
    pub fn reset(&self, from: usize, to: usize, port: u16) {
        let reach = self.link(from, to, port, |link| std::mem::replace(&mut link.reach, Reach::Refused));
        self.link(from, to, port, |link| link.reach = reach);
    }

    /// Decides whether the connections that one member opens reach the peer ports of another.
    pub fn set_peer_reach(&self, from: usize, to: usize, reach: Reach) {
        for port in PEER_PORTS {
            self.link(from, to, port, |link| link.reach = reach);
        }
    }

    fn set_reach(&self, member: usize, reach: Reach) {
        for (from, to) in self.others(member).into_iter().flat_map(|other| [(member, other), (other, member)])
        {
            self.set_peer_reach(from, to, reach);
        }
    }

    /// Lets no packet pass between a member and its peers. Only timeouts tell them of that.
    pub fn partition(&self, member: usize) {
        self.set_reach(member, Reach::Silent);
    }

    /// Resets and refuses the connections between a member and its peers.
    pub fn isolate(&self, member: usize) {
        self.set_reach(member, Reach::Refused);
    }

    /// Ends the partition or the isolation of a member.
    pub fn rejoin(&self, member: usize) {
        self.set_reach(member, Reach::Open);
    }

    /// Makes all blocking work of a member hang.
    pub fn stall_disk(&self, member: usize) {
        self.hosts[member].tasks.stuck.store(true, Ordering::Relaxed);
    }

    /// Makes only the writes to a member's log hang.
    pub fn stall_log(&self, member: usize) {
        self.hosts[member].tasks.log_stuck.store(true, Ordering::Relaxed);
    }

    /// Ends every stall.
    pub fn resume_disks(&self) {
        for stuck in self.hosts.iter().flat_map(|host| [&host.tasks.stuck, &host.tasks.log_stuck]) {
            stuck.store(false, Ordering::Relaxed);
        }
    }
}
