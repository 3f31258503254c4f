//! Divides the process's file descriptors between the ports and storage.
//!
//! Every connection and every file is a descriptor. A member that cannot open a file must end, so connections
//! get only what storage can spare. The peer port and the admin port have fixed shares. Clients get the rest,
//! which shrinks while the store grows; the newest client connections are then closed.
//!
//! Connections from peers get an eighth, at most 4,096, and one address half of that. Connections to peers get half as
//! many. The admin port gets a sixteenth, at most 256. Storage gets 128 plus twice the open files, and clients at least
//! a thirty-second.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::io::{AsyncRead, ReadBuf};

use super::addresses::{Addresses, Visit};
use crate::env::{Listener, Stream};
use crate::limits::{self, PerAddress};
use crate::metrics::{Metrics, RefusedConnections};
use crate::transport::writes_through::writes_through;

/// Number of descriptors that no connection gets, beside those for the open files. They cover the runtime, the
/// listening sockets, DNS, the API server, object stores, and the files that storage opens within
/// [`DESCRIPTOR_CHECK_INTERVAL`].
const SPARE_DESCRIPTORS: usize = 128;
/// Interval in which a port closes the connections whose descriptors storage needs.
const DESCRIPTOR_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Number of open files that no store reaches. With files of 16 MiB, it would have a terabyte.
const MOST_OPEN_FILES: usize = 65_536;

/// Maximum number of descriptors of a member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DescriptorLimit(pub(crate) usize);

impl DescriptorLimit {
    fn peers(self) -> usize {
        (self.0 / 8).min(limits::PEER_CONNECTIONS)
    }

    fn admin(self) -> usize {
        (self.0 / 16).min(limits::ADMIN_CONNECTIONS)
    }

    /// Returns the number of client connections beside `files` open files. Storage may open each of them once
    /// more, for a snapshot or a backup. Some clients are always admitted, so that an operator can shrink the store.
    fn clients(self, files: usize) -> usize {
        let outgoing = self.peers() / 2;
        let reserved = self.peers() + outgoing + self.admin() + SPARE_DESCRIPTORS + 2 * files;
        self.0.saturating_sub(reserved).max(self.0 / 32)
    }

    /// Limits the connections of all peer ports together.
    pub(crate) fn limit_peers(self, listeners: &mut Vec<Box<dyn Listener>>, metrics: &Metrics) {
        if self.peers() < limits::PEER_CONNECTIONS {
            Share::new("peer", move || self.peers(), self.peers() / 2, metrics).limit(listeners);
        }
    }

    /// Limits the connections of all admin ports together. One address gets half, so that a probe can connect.
    pub(crate) fn limit_admin(self, listeners: &mut Vec<Box<dyn Listener>>, metrics: &Metrics) {
        if self.admin() < limits::ADMIN_CONNECTIONS * listeners.len() {
            Share::new("admin", move || self.admin(), self.admin() / 2, metrics).limit(listeners);
        }
    }

    /// Limits the connections of all client ports together. `files` returns the number of open files.
    pub(crate) fn limit_clients(
        self,
        listeners: &mut Vec<Box<dyn Listener>>,
        files: impl Fn() -> usize + Send + Sync + 'static,
        metrics: &Metrics,
    ) {
        // With the usual limit of a container, the ports' own limits are enough.
        if self.clients(MOST_OPEN_FILES) < limits::CLIENT_CONNECTIONS * listeners.len() {
            Share::new("client", move || self.clients(files()), usize::MAX, metrics).limit(listeners);
        }
    }
}

/// The descriptors of one kind of port.
struct Share {
    port: &'static str,
    /// Returns the present maximum number of connections.
    capacity: Box<dyn Fn() -> usize + Send + Sync>,
    addresses: Addresses,
    refused: RefusedConnections,
    has_warned: AtomicBool,
    open: Mutex<Open>,
}

/// The open connections, numbered in the order of their arrival.
#[derive(Default)]
struct Open {
    next: u64,
    connections: BTreeMap<u64, Arc<Eviction>>,
}

/// Tells a connection that it must close.
#[derive(Default)]
struct Eviction {
    is_due: AtomicBool,
    reader: AtomicWaker,
}

impl Share {
    fn new(
        port: &'static str,
        capacity: impl Fn() -> usize + Send + Sync + 'static,
        per_address: usize,
        metrics: &Metrics,
    ) -> Arc<Self> {
        let per_address = PerAddress { connections: per_address, ..PerAddress::default() };
        Arc::new(Self {
            port,
            capacity: Box::new(capacity),
            addresses: Addresses::new(per_address, Counter::default()),
            refused: metrics.refused_connections(port),
            has_warned: AtomicBool::new(false),
            open: Mutex::default(),
        })
    }

    fn limit(self: Arc<Self>, listeners: &mut Vec<Box<dyn Listener>>) {
        let limited = |listener| Box::new(Limited { listener, share: self.clone() }) as Box<dyn Listener>;
        *listeners = std::mem::take(listeners).into_iter().map(limited).collect();
    }

    /// Returns `None` if the connection must be closed.
    fn admit(self: &Arc<Self>, stream: Box<dyn Stream>, from: IpAddr) -> Option<Box<dyn Stream>> {
        let Ok(visit) = self.addresses.admit(from) else {
            self.refused.address.inc();
            return None;
        };
        let mut open = self.open.lock();
        if open.connections.len() >= (self.capacity)() {
            self.count_refusal();
            return None;
        }
        let (number, eviction) = (open.next, Arc::<Eviction>::default());
        open.next += 1;
        open.connections.insert(number, eviction.clone());
        Some(Box::new(Counted { stream, share: self.clone(), number, eviction, _visit: visit }))
    }

    /// Closes the newest connections above the capacity.
    fn evict(&self) {
        let mut open = self.open.lock();
        while open.connections.len() > (self.capacity)()
            && let Some((_, eviction)) = open.connections.pop_last()
        {
            eviction.is_due.store(true, Ordering::Release);
            eviction.reader.wake();
            self.count_refusal();
        }
    }

    fn count_refusal(&self) {
        self.refused.full.inc();
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                port = self.port,
                connections = (self.capacity)(),
                "further connections are closed, to leave file descriptors for storage; raise the limit on open files"
            );
        }
    }
}

/// A port whose connections count against a share.
struct Limited {
    listener: Box<dyn Listener>,
    share: Arc<Share>,
}

impl std::fmt::Debug for Limited {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.listener.fmt(f)
    }
}

impl Listener for Limited {
    /// A port waits here all the time, so this also closes what no longer fits.
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, SocketAddr)>> {
        Box::pin(async move {
            loop {
                self.share.evict();
                let accepted = tokio::time::timeout(DESCRIPTOR_CHECK_INTERVAL, self.listener.accept());
                let Ok(accepted) = accepted.await else { continue };
                let (stream, from) = accepted?;
                if let Some(stream) = self.share.admit(stream, from.ip()) {
                    return Ok((stream, from));
                }
            }
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        self.listener.local_address()
    }
}

/// A connection that counts until it is dropped or evicted.
struct Counted {
    stream: Box<dyn Stream>,
    share: Arc<Share>,
    number: u64,
    eviction: Arc<Eviction>,
    _visit: Visit,
}

impl AsyncRead for Counted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.eviction.reader.register(cx.waker());
        if self.eviction.is_due.load(Ordering::Acquire) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

writes_through!(Counted);

impl Drop for Counted {
    fn drop(&mut self) {
        self.share.open.lock().connections.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::indexing_slicing)]

    use std::sync::atomic::AtomicUsize;

    use futures::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, DuplexStream};
    use tokio::sync::mpsc;

    use super::*;

    /// A port whose connections the test makes.
    #[derive(Debug)]
    struct Queue(tokio::sync::Mutex<mpsc::Receiver<(DuplexStream, u8)>>);

    impl Listener for Queue {
        fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, SocketAddr)>> {
            Box::pin(async move {
                let (stream, host) = self.0.lock().await.recv().await.unwrap();
                Ok((Box::new(stream) as Box<dyn Stream>, ([127, 0, 0, host], 1).into()))
            })
        }

        fn local_address(&self) -> io::Result<SocketAddr> {
            Ok(([127, 0, 0, 1], 1).into())
        }
    }

    /// Returns a port, and a function that connects to it from a host.
    fn port() -> (Vec<Box<dyn Listener>>, impl Fn(u8) -> DuplexStream) {
        let (sender, receiver) = mpsc::channel(1);
        let connect = move |host| {
            let (near, far) = tokio::io::duplex(1);
            sender.try_send((far, host)).unwrap();
            near
        };
        (vec![Box::new(Queue(receiver.into()))], connect)
    }

    async fn accepted(port: &dyn Listener) -> Option<Box<dyn Stream>> {
        let accepted = tokio::time::timeout(DESCRIPTOR_CHECK_INTERVAL * 2, port.accept()).await;
        accepted.ok().map(|accepted| accepted.unwrap().0)
    }

    #[test]
    fn the_shares_leave_room_for_storage() {
        for limit in [limits::FEWEST_DESCRIPTORS, 1_024, 4_096, 65_536] {
            for files in [0, limit / 32, limit / 16] {
                let budget = DescriptorLimit(limit);
                let connections = budget.clients(files) + budget.peers() * 3 / 2 + budget.admin();
                assert!(connections + 2 * files + SPARE_DESCRIPTORS <= limit, "{limit} {files}");
            }
        }
        assert_eq!((DescriptorLimit(1_024).clients(10), DescriptorLimit(1_024).clients(1_000)), (620, 32));
    }

    #[tokio::test(start_paused = true)]
    async fn a_growing_store_takes_descriptors_from_the_newest_clients() {
        let (metrics, files) = (Metrics::new(), Arc::new(AtomicUsize::new(0)));
        let ((mut ports, connect), count) = (port(), files.clone());
        DescriptorLimit(1_024).limit_clients(&mut ports, move || count.load(Ordering::Relaxed), &metrics);
        let mut open = Vec::new();
        for _ in 0..=640 {
            let near = connect(1);
            open.extend(accepted(&*ports[0]).await.map(|far| (near, far)));
        }
        assert_eq!((open.len(), metrics.refused_connections("client").full.get()), (640, 1));

        let (_near, mut newest) = open.pop().unwrap();
        let waiting = tokio::spawn(async move { newest.read_u8().await });
        let growth = async {
            tokio::task::yield_now().await;
            files.store(100, Ordering::Relaxed);
        };
        assert!(tokio::join!(accepted(&*ports[0]), growth).0.is_none());
        assert_eq!(waiting.await.unwrap().unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
        for (place, (_, far)) in open.iter_mut().enumerate() {
            assert_eq!(far.read_u8().now_or_never().is_some(), place >= 440, "{place}");
        }

        open.swap_remove(0);
        let _near = connect(1);
        assert!(accepted(&*ports[0]).await.is_some(), "a closed connection makes room");
    }

    #[tokio::test(start_paused = true)]
    async fn one_address_cannot_keep_probes_and_peers_out() {
        type Limit = fn(DescriptorLimit, &mut Vec<Box<dyn Listener>>, &Metrics);
        for (limit, share) in
            [(DescriptorLimit::limit_admin as Limit, 64), (DescriptorLimit::limit_peers, 128)]
        {
            let (mut ports, connect) = port();
            limit(DescriptorLimit(1_024), &mut ports, &Metrics::new());
            let mut open = Vec::new();
            for (host, expected) in [(1, share / 2), (2, share), (3, share)] {
                for _ in 0..share {
                    connect(host);
                    open.extend(accepted(&*ports[0]).await);
                }
                assert_eq!(open.len(), expected);
            }
        }
    }
}
