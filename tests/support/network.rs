//! The network of a member in this process, which a test can disturb.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use setstone_env::tcp::Tcp;
use setstone_env::{Listener, Network, Stream};
use tokio::io::{AsyncRead, ReadBuf};

/// The readers that wait while a port is held; `None` while it is not.
type Hold = Arc<Mutex<Option<Vec<Waker>>>>;

/// Real sockets, with a peer port that can be held, and addresses that can lead to other ones.
#[derive(Debug)]
pub struct FaultyNetwork {
    tcp: Tcp,
    peer_port: SocketAddr,
    hold: Hold,
    /// A new connection to one of these keys goes to its value.
    pub detours: Mutex<BTreeMap<SocketAddr, SocketAddr>>,
    /// Number of connections that took a detour.
    pub detours_taken: AtomicUsize,
}

impl FaultyNetwork {
    pub fn new(peer_port: SocketAddr) -> Self {
        Self {
            tcp: Tcp::default(),
            peer_port,
            hold: Hold::default(),
            detours: Mutex::default(),
            detours_taken: AtomicUsize::new(0),
        }
    }

    /// Stops reading what other members send to the peer port. The member's own calls to them go on.
    pub fn hold(&self) {
        self.hold.lock().get_or_insert_default();
    }

    pub fn release(&self) {
        let waiting = self.hold.lock().take();
        waiting.into_iter().flatten().for_each(Waker::wake);
    }
}

impl Network for FaultyNetwork {
    fn connect(&self, to: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Stream>>> {
        let detour = self.detours.lock().get(&to).copied();
        self.detours_taken.fetch_add(usize::from(detour.is_some()), Ordering::Relaxed);
        self.tcp.connect(detour.unwrap_or(to))
    }

    fn bind(&self, at: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let listener = self.tcp.bind(at).await?;
            Ok(if at == self.peer_port { Box::new(Held(listener, self.hold.clone())) } else { listener })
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
