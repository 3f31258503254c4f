//! Sockets of the operating system.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use futures::future::BoxFuture;

use super::{Listener, Network, Stream};
use crate::{limits, unix_sockets};

/// Size of the accept queue of a port. `net.core.somaxconn`, 4096 by default, also limits it. The system does
/// not answer further connections, so the client system retries them.
const UNACCEPTED_CONNECTIONS: u32 = 4_096;

/// Sockets of the operating system. Those of TCP have `TCP_NODELAY` set.
///
/// `source` sets the source address of outgoing connections, so that a process that stands for a pod connects
/// from that pod's address.
#[derive(Debug, Default)]
pub struct Tcp {
    /// Source address of outgoing connections. By default the system selects it.
    pub source: Option<std::net::IpAddr>,
}

impl Network for Tcp {
    fn connect(&self, to: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            let socket = socket_for(to)?;
            if let Some(source) = self.source.filter(|source| source.is_ipv4() == to.is_ipv4()) {
                socket.bind(SocketAddr::new(source, 0))?;
            }
            let stream = socket.connect(to).await?;
            stream.set_nodelay(true)?;
            // A sandbox may lack the option. Pings then wait behind more data.
            #[cfg(target_os = "linux")]
            let _ = socket2::SockRef::from(&stream).set_tcp_notsent_lowat(limits::PEER_UNSENT_BYTES);
            Ok(Box::new(stream) as Box<dyn Stream>)
        })
    }

    fn bind(&self, at: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(async move { Ok(Box::new(TcpPort(listen(at)?)) as Box<dyn Listener>) })
    }

    fn connect_socket<'a>(&'a self, path: &'a Path) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(unix_sockets::connect(path))
    }

    fn bind_socket<'a>(&'a self, path: &'a Path) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(unix_sockets::bind(path))
    }
}

/// Binds a port with a backlog of `UNACCEPTED_CONNECTIONS`. tokio's default of 128 is smaller than
/// the number of clients that reconnect at once when a leader stops. The kernel then completes handshakes
/// that this process never sees, and resets those connections.
///
/// # Errors
/// Returns the system's error, for example if the address is in use or does not belong to this machine.
pub fn listen(at: SocketAddr) -> io::Result<tokio::net::TcpListener> {
    let is_everywhere = at.ip() == Ipv6Addr::UNSPECIFIED;
    let socket = match socket_for(at) {
        // The kernel has no IPv6.
        Err(_) if is_everywhere => return listen((Ipv4Addr::UNSPECIFIED, at.port()).into()),
        socket => socket?,
    };
    if is_everywhere {
        // Covers IPv4 too, whatever the system's default is.
        socket2::SockRef::from(&socket).set_only_v6(false)?;
    }
    // Allows a restart to bind the port while old connections are still in TIME_WAIT.
    socket.set_reuseaddr(true)?;
    socket.bind(at)?;
    socket.listen(UNACCEPTED_CONNECTIONS)
}

fn socket_for(address: SocketAddr) -> io::Result<tokio::net::TcpSocket> {
    if address.is_ipv4() { tokio::net::TcpSocket::new_v4() } else { tokio::net::TcpSocket::new_v6() }
}

/// Enables TCP keep-alive and, on Linux, closes the connection of a peer that stops reading. HTTP/1 responses
/// may stream for days and have no pings of their own.
fn probe_when_silent(stream: &tokio::net::TcpStream) -> io::Result<()> {
    let probes = socket2::TcpKeepalive::new().with_time(limits::TCP_PROBE_AFTER);
    let socket = socket2::SockRef::from(stream);
    // Keep-alive only detects a peer that is gone. One that is alive but reads nothing answers the probes.
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(limits::UNREAD_TIMEOUT))?;
    socket.set_tcp_keepalive(&probes)
}

/// Returns whether a socket option was refused because the peer has reset the connection, as macOS does. That is no
/// failure of the port, which would pause after one. The first read ends the connection.
fn is_already_reset(error: &io::Error) -> bool {
    cfg!(target_os = "macos")
        && matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::ConnectionReset)
}

#[derive(Debug)]
struct TcpPort(tokio::net::TcpListener);

impl Listener for TcpPort {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, SocketAddr)>> {
        Box::pin(async move {
            let (stream, mut from) = self.0.accept().await?;
            // A port for both families sees IPv4 addresses in the form of IPv6.
            from.set_ip(from.ip().to_canonical());
            match stream.set_nodelay(true).and_then(|()| probe_when_silent(&stream)) {
                Err(error) if !is_already_reset(&error) => Err(error),
                _ => Ok((Box::new(stream) as Box<dyn Stream>, from)),
            }
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

impl Drop for TcpPort {
    /// A process that another thread is starting has a copy of the descriptor until its `exec`. On Linux, a shutdown ends
    /// the listening of all copies, so that a restart can bind the port. macOS refuses it.
    fn drop(&mut self) {
        let _ = socket2::SockRef::from(&self.0).shutdown(std::net::Shutdown::Read);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use std::time::Duration;

    use super::*;

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_dropped_port_is_free_although_a_copy_of_its_descriptor_is_open() {
        // No connection of another test comes from this address and takes the port.
        let at = TcpPort(listen(([127, 0, 0, 77], 0).into()).unwrap()).local_address().unwrap();
        let port = TcpPort(listen(at).unwrap());
        let _inherited = socket2::SockRef::from(&port.0).try_clone().unwrap();
        assert_eq!(listen(at).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        drop(port);
        listen(at).unwrap();
    }

    #[tokio::test]
    async fn hundreds_of_clients_may_come_at_once() {
        let allowed = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
        let clients = allowed.trim().parse::<usize>().unwrap().min(512);
        let listener = listen(([127, 0, 0, 1], 0).into()).unwrap();
        let to = listener.local_addr().unwrap();
        let mut connected = Vec::new();
        // The listener accepts nothing meanwhile, as when the process gets no CPU time for a moment.
        for client in 0..clients {
            let stream = std::net::TcpStream::connect_timeout(&to, Duration::from_millis(500));
            connected.push(stream.unwrap_or_else(|error| panic!("client {client}: {error}")));
        }
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_ping_waits_behind_little_unsent_data() {
        use futures::FutureExt as _;
        use tokio::io::AsyncWriteExt as _;

        let listener = listen(([127, 0, 0, 1], 0).into()).unwrap();
        socket2::SockRef::from(&listener).set_recv_buffer_size(4_096).unwrap();
        let mut stream = Tcp::default().connect(listener.local_addr().unwrap()).await.unwrap();
        let (block, mut held) = (vec![0; 16 << 10], 0);
        // The peer reads nothing.
        while let Some(count) = tokio::task::unconstrained(stream.write(&block)).now_or_never() {
            held += count.unwrap();
        }
        assert!((1..3 * limits::PEER_UNSENT_BYTES as usize).contains(&held), "{held}");
    }

    #[tokio::test]
    async fn silent_peers_are_probed() {
        let listener = tokio::net::TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let stream = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let is_probed = || socket2::SockRef::from(&stream).keepalive().unwrap();
        assert!(!is_probed());
        probe_when_silent(&stream).unwrap();
        assert!(is_probed());
        #[cfg(target_os = "linux")]
        assert_eq!(socket2::SockRef::from(&stream).tcp_user_timeout().unwrap(), Some(limits::UNREAD_TIMEOUT));
    }
}
