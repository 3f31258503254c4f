//! The network of a test cluster's members: ports that are bound in advance, and connections that can be paused.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

use crate::env::tcp::Tcp;
use crate::env::{Listener, Network, Stream};
use crate::error::Error;

/// Time for a restarted member to bind its ports again.
const REBIND_TIMEOUT: Duration = Duration::from_secs(5);

/// The operating system's network, with ports that were bound in advance.
#[derive(Debug, Default)]
pub(super) struct BoundPorts {
    system: Tcp,
    ports: Mutex<BTreeMap<SocketAddr, Box<dyn Listener>>>,
}

impl BoundPorts {
    /// Binds a free port, and keeps the listener until a member binds the port by number.
    pub(super) async fn bind_free_port(&self) -> Result<SocketAddr, Error> {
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
                        // No event announces that the port is free.
                        tokio::time::sleep(Duration::from_millis(20)).await;
                    }
                    result => return result,
                }
            }
        })
    }
}

/// Whether a member is paused. It has the tasks that wait during a pause.
#[derive(Clone, Debug, Default)]
pub(super) struct Pause(Arc<Mutex<Option<Vec<Waker>>>>);

impl Pause {
    pub(super) fn begin(&self) {
        self.0.lock().get_or_insert_default();
    }

    pub(super) fn end(&self) {
        let waiting = self.0.lock().take();
        waiting.into_iter().flatten().for_each(Waker::wake);
    }

    pub(super) fn lasts(&self) -> bool {
        self.0.lock().is_some()
    }

    fn poll_over(&self, cx: &Context<'_>) -> Poll<()> {
        let Some(waiting) = &mut *self.0.lock() else { return Poll::Ready(()) };
        if !waiting.iter().any(|waker| waker.will_wake(cx.waker())) {
            waiting.push(cx.waker().clone());
        }
        Poll::Pending
    }

    /// Returns a network, a port or a connection that passes nothing during this pause.
    pub(super) fn apply_to<T>(&self, inner: T) -> Pausable<T> {
        Pausable { inner, pause: self.clone() }
    }
}

#[derive(Debug)]
pub(super) struct Pausable<T> {
    inner: T,
    pause: Pause,
}

impl Network for Pausable<Arc<BoundPorts>> {
    fn connect(&self, to: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            poll_fn(|cx| self.pause.poll_over(cx)).await;
            Ok(Box::new(self.pause.apply_to(self.inner.connect(to).await?)) as Box<dyn Stream>)
        })
    }

    fn bind(&self, at: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(
            async move { Ok(Box::new(self.pause.apply_to(self.inner.bind(at).await?)) as Box<dyn Listener>) },
        )
    }
}

impl Listener for Pausable<Box<dyn Listener>> {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, SocketAddr)>> {
        Box::pin(async move {
            poll_fn(|cx| self.pause.poll_over(cx)).await;
            let (stream, from) = self.inner.accept().await?;
            Ok((Box::new(self.pause.apply_to(stream)) as Box<dyn Stream>, from))
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        self.inner.local_address()
    }
}

impl AsyncRead for Pausable<Box<dyn Stream>> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.pause.poll_over(cx));
        Pin::new(&mut self.inner).poll_read(cx, to)
    }
}

impl AsyncWrite for Pausable<Box<dyn Stream>> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.pause.poll_over(cx));
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.pause.poll_over(cx));
        Pin::new(&mut self.inner).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.pause.poll_over(cx));
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
