//! Sockets, as traits. `tcp` has those of the operating system.

use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;
use std::path::Path;

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

/// One connection.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A bound port.
pub trait Listener: Debug + Send + Sync {
    /// Waits for the next connection. Returns it with the address of the peer.
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, SocketAddr)>>;
    /// Returns the local address that the port is bound to.
    fn local_address(&self) -> io::Result<SocketAddr>;
}

/// Opens sockets.
pub trait Network: Debug + Send + Sync {
    /// Connects to an address. The caller sets the deadline.
    fn connect(&self, to: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Stream>>>;
    /// Binds a port; port 0 selects a free one.
    fn bind(&self, at: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>>;
    /// Connects to a Unix socket. The caller sets the deadline.
    fn connect_socket<'a>(&'a self, _path: &'a Path) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(std::future::ready(Err(io::ErrorKind::Unsupported.into())))
    }
    /// Listens at a Unix socket.
    fn bind_socket<'a>(&'a self, _path: &'a Path) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(std::future::ready(Err(io::ErrorKind::Unsupported.into())))
    }
}
