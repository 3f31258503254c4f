//! The network of a story: ports, and the links that lead to them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use setstone_env::{Listener, Stream};
use tokio::sync::mpsc;

use super::connection::{Connection, Link, Reach, Wire};
use super::dice::Dice;

/// Number of connections that may wait at a port.
const BACKLOG: usize = 1_024;
/// Time after which TCP repeats the first packet of a connection.
const RETRANSMISSION: Duration = Duration::from_secs(1);

/// The host that connects, and the port that it means.
type Route = (IpAddr, SocketAddr);
/// A new connection, and where it comes from.
type Arrival = (Connection, SocketAddr);

/// All ports and links. Clones share them.
#[derive(Clone, Debug)]
pub(super) struct Net {
    state: Arc<Mutex<State>>,
    dice: Dice,
}

#[derive(Debug, Default)]
struct State {
    ports: BTreeMap<SocketAddr, mpsc::Sender<Arrival>>,
    links: BTreeMap<Route, Arc<Mutex<Link>>>,
    wires: Vec<(Route, Weak<Mutex<Wire>>)>,
    unplugged: BTreeSet<IpAddr>,
}

impl Net {
    pub(super) fn new(dice: Dice) -> Self {
        Self { state: Arc::default(), dice }
    }

    fn link(&self, route: Route) -> Arc<Mutex<Link>> {
        self.state.lock().links.entry(route).or_default().clone()
    }

    fn each_wire(&self, is_meant: impl Fn(Route) -> bool, act: fn(&mut Wire)) {
        let wires = &mut self.state.lock().wires;
        wires.retain(|(_, wire)| wire.strong_count() > 0);
        for wire in wires.iter().filter(|(route, _)| is_meant(*route)).filter_map(|(_, wire)| wire.upgrade())
        {
            act(&mut wire.lock());
        }
    }

    /// Reads or changes a link.
    pub(super) fn change<T>(&self, route: Route, change: impl FnOnce(&mut Link) -> T) -> T {
        let link = self.link(route);
        let result = change(&mut link.lock());
        let is_refused = link.lock().reach == Reach::Refused;
        self.each_wire(|other| other == route, if is_refused { Wire::reset } else { Wire::wake });
        result
    }

    /// Resets and refuses all connections from and to a host, or allows them again.
    pub(super) fn unplug(&self, host: IpAddr, is_unplugged: bool) {
        if is_unplugged {
            self.state.lock().unplugged.insert(host);
            self.each_wire(|(from, to)| from == host || to.ip() == host, Wire::reset);
        } else {
            self.state.lock().unplugged.remove(&host);
        }
    }

    pub(super) async fn connect(&self, from: IpAddr, to: SocketAddr) -> io::Result<Connection> {
        let shared = self.link((from, to));
        let Link { requests, answers, .. } = *shared.lock();
        // The round trip of TCP's handshake, in virtual time.
        tokio::time::sleep(requests.delay + answers.delay + Duration::from_millis(2)).await;
        while shared.lock().reach == Reach::Silent {
            tokio::time::sleep(RETRANSMISSION).await; // Virtual time, until TCP tries again.
        }
        let (state, mut link) = (&mut *self.state.lock(), shared.lock());
        let target = link.detour.unwrap_or(to);
        let is_open = link.reach == Reach::Open
            && ![from, target.ip()].iter().any(|host| state.unplugged.contains(host));
        let place = state.ports.get(&target).filter(|_| is_open).and_then(|port| port.try_reserve().ok());
        let (place, wire) = (place.ok_or(io::ErrorKind::ConnectionRefused)?, Arc::default());
        let [near, far] = Connection::pair(&wire, &shared, &self.dice);
        link.connections += 1;
        place.send((far, SocketAddr::new(from, link.connections as u16)));
        state.wires.push(((from, to), Arc::downgrade(&wire)));
        Ok(near)
    }

    pub(super) fn listen(&self, address: SocketAddr) -> io::Result<Port> {
        let ports = &mut self.state.lock().ports;
        if ports.get(&address).is_some_and(|port| !port.is_closed()) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let (sender, arrivals) = mpsc::channel(BACKLOG);
        ports.insert(address, sender);
        Ok(Port { address, arrivals: Mutex::new(arrivals) })
    }
}

/// A bound port. Dropping it frees the port.
#[derive(Debug)]
pub struct Port {
    address: SocketAddr,
    arrivals: Mutex<mpsc::Receiver<Arrival>>,
}

impl Port {
    /// Returns the new connections, as tonic's server takes them.
    pub fn incoming(self) -> impl futures::Stream<Item = io::Result<Connection>> + Unpin {
        let mut arrivals = self.arrivals.into_inner();
        futures::stream::poll_fn(move |cx| arrivals.poll_recv(cx).map(|arrival| Some(Ok(arrival?.0))))
    }
}

impl Listener for Port {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, SocketAddr)>> {
        Box::pin(async {
            let arrival = std::future::poll_fn(|cx| self.arrivals.lock().poll_recv(cx)).await;
            let (connection, from) = arrival.ok_or(io::ErrorKind::NetworkDown)?;
            Ok((Box::new(connection) as Box<dyn Stream>, from))
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}
