//! TCP proxy, which does for the playground what kube-proxy does for a Service. An edge.
//!
//! It accepts connections at one address and distributes them over a changing list of backends in turn. A
//! change of the list affects only new connections. Invariants: without backends, and until one of them has
//! opened its port, the proxy does not listen. So connections are refused at once, and a client knows that it
//! has sent nothing. The number of connections is limited. Called by `driver`.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, stream};
use tokio::io::copy_bidirectional;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use crate::env::tcp::listen;

/// Maximum number of connections through one proxy of a playground. Further ones wait in the accept queue of
/// the kernel.
const PLAYGROUND_PROXY_CONNECTIONS: usize = 32_768;
/// Timeout for a connection to a backend, which is on this machine.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Wait after a failed accept or bind, for example when no file descriptor is free.
const RETRY: Duration = Duration::from_millis(50);
/// Wait between two looks at backends that have not opened their ports yet.
const LOOK: Duration = Duration::from_millis(5);

/// Running proxy. Dropping it stops it, and closes all its connections.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    backends: watch::Sender<Vec<SocketAddr>>,
    _task: AbortOnDropHandle<()>,
}

impl Proxy {
    /// Starts a proxy without backends in the current tokio runtime.
    pub fn start(address: SocketAddr) -> Self {
        let (backends, changes) = watch::channel(Vec::new());
        let task = AbortOnDropHandle::new(tokio::spawn(serve(address, changes)));
        Self { address, backends, _task: task }
    }

    /// Returns the address for clients.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets the backends for new connections, which use them in turn.
    pub fn set_backends(&self, backends: Vec<SocketAddr>) {
        self.backends.send_if_modified(|present| {
            let changed = *present != backends;
            *present = backends;
            changed
        });
    }

    /// Makes the proxy check again that a backend listens. A new process may have the address of one that has ended.
    pub(super) fn look_again(&self) {
        self.backends.send_modify(|_| ());
    }
}

async fn serve(address: SocketAddr, mut backends: watch::Receiver<Vec<SocketAddr>>) {
    let permits = Arc::new(Semaphore::new(PLAYGROUND_PROXY_CONNECTIONS));
    let mut connections = JoinSet::new();
    let mut turn = 0usize;
    loop {
        // The listener exists only within this loop, so there is none without backends.
        if backends.wait_for(|list| !list.is_empty()).await.is_err() {
            return;
        }
        if !any_listens(&backends).await {
            // Nothing announces that another process has opened its port.
            tokio::time::sleep(LOOK).await;
            continue;
        }
        let listener = match listen(address) {
            Ok(listener) => listener,
            Err(error) => {
                tracing::warn!(%address, %error, "the proxy cannot listen; retrying");
                tokio::time::sleep(RETRY).await;
                continue;
            }
        };
        loop {
            let Ok(permit) = Arc::clone(&permits).acquire_owned().await else { return };
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                changed = backends.changed() => match changed {
                    Ok(()) if any_listens(&backends).await => continue,
                    Ok(()) => break,
                    Err(_) => return,
                },
            };
            while connections.try_join_next().is_some() {}
            match accepted {
                Ok((client, _)) => {
                    let backend = next(&backends.borrow(), &mut turn);
                    connections.spawn(async move {
                        let _permit = permit;
                        if let Err(error) = forward(client, backend).await {
                            tracing::debug!(%address, %error, "a connection through the proxy failed");
                        }
                    });
                }
                Err(error) => {
                    tracing::warn!(%address, %error, "the proxy cannot accept a connection; retrying");
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
    }
}

async fn any_listens(backends: &watch::Receiver<Vec<SocketAddr>>) -> bool {
    let backends = backends.borrow().clone();
    stream::iter(backends).any(|backend| connect(backend).map(|connected| connected.is_ok())).await
}

async fn connect(backend: SocketAddr) -> io::Result<TcpStream> {
    tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(backend)).await?
}

fn next(backends: &[SocketAddr], turn: &mut usize) -> Option<SocketAddr> {
    *turn = turn.wrapping_add(1);
    let at = turn.checked_rem(backends.len())?;
    backends.get(at).copied()
}

/// Forwards one connection until both sides have closed it. If the backend cannot be reached, resets the
/// client's connection, which is as close as a proxy can get to a refused connection.
async fn forward(mut client: TcpStream, backend: Option<SocketAddr>) -> io::Result<()> {
    let connected = match backend {
        None => Err(io::ErrorKind::ConnectionRefused.into()),
        Some(backend) => connect(backend).await,
    };
    let mut server = match connected {
        Ok(server) => server,
        Err(error) => {
            client.set_zero_linger()?;
            return Err(error);
        }
    };
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let copied = copy_bidirectional(&mut client, &mut server).await;
    if copied.is_err() {
        // One side was reset. Reset the other side, too, because a normal close would signal a complete
        // stream.
        client.set_zero_linger()?;
        server.set_zero_linger()?;
    }
    copied.map(|_| ())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Starts a server that sends its name, and then returns everything that the client has sent, when the
    /// client closes its side.
    async fn backend(name: &'static str) -> (SocketAddr, AbortOnDropHandle<()>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let task = tokio::spawn(async move {
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                tokio::spawn(async move {
                    stream.write_all(name.as_bytes()).await?;
                    let mut told = Vec::new();
                    stream.read_to_end(&mut told).await?;
                    stream.write_all(&told).await
                });
            }
        });
        (address, AbortOnDropHandle::new(task))
    }

    /// Returns a free address without a listener.
    async fn free() -> SocketAddr {
        TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap()
    }

    /// Connects to the proxy. Retries until a deadline.
    async fn connect(address: SocketAddr) -> TcpStream {
        tokio::time::timeout(Duration::from_secs(10), async {
            loop {
                if let Ok(stream) = TcpStream::connect(address).await {
                    return stream;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
        .await
        .unwrap()
    }

    async fn refused(address: SocketAddr) {
        tokio::time::timeout(Duration::from_secs(10), async {
            while TcpStream::connect(address).await.is_ok() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
        .await
        .unwrap();
        let error = TcpStream::connect(address).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }

    async fn greeting(stream: &mut TcpStream) -> String {
        let mut name = [0u8; 1];
        stream.read_exact(&mut name).await.unwrap();
        String::from_utf8(name.to_vec()).unwrap()
    }

    #[tokio::test]
    async fn without_a_backend_connections_are_refused_and_with_one_they_go_there() {
        let (a, _a) = backend("a").await;
        let proxy = Proxy::start(free().await);
        refused(proxy.address()).await;
        proxy.set_backends(vec![a]);
        let mut old = connect(proxy.address()).await;
        assert_eq!(greeting(&mut old).await, "a");
        proxy.set_backends(vec![]);
        refused(proxy.address()).await;
        // Existing connections remain open, even when one side is closed.
        old.write_all(b"still here").await.unwrap();
        old.shutdown().await.unwrap();
        let mut rest = String::new();
        old.read_to_string(&mut rest).await.unwrap();
        assert_eq!(rest, "still here");
        proxy.set_backends(vec![a]);
        assert_eq!(greeting(&mut connect(proxy.address()).await).await, "a");
    }

    #[tokio::test]
    async fn connections_take_turns_and_follow_a_change() {
        let ((a, _a), (b, _b)) = (backend("a").await, backend("b").await);
        let proxy = Proxy::start(free().await);
        proxy.set_backends(vec![a, b]);
        let mut seen = Vec::new();
        for _ in 0..4 {
            seen.push(greeting(&mut connect(proxy.address()).await).await);
        }
        seen.sort();
        assert_eq!(seen, ["a", "a", "b", "b"]);
        proxy.set_backends(vec![b]);
        for _ in 0..3 {
            assert_eq!(greeting(&mut connect(proxy.address()).await).await, "b");
        }
    }

    #[tokio::test]
    async fn a_backend_that_has_gone_resets_the_client_and_a_dropped_proxy_ends_all() {
        let (gone, server) = backend("g").await;
        let proxy = Proxy::start(free().await);
        proxy.set_backends(vec![gone]);
        assert_eq!(greeting(&mut connect(proxy.address()).await).await, "g");
        drop(server);
        refused(gone).await;
        let mut stream = connect(proxy.address()).await;
        let error = stream.read_u8().await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);

        let (a, _a) = backend("a").await;
        proxy.set_backends(vec![a]);
        let address = proxy.address();
        let mut stream = connect(address).await;
        assert_eq!(greeting(&mut stream).await, "a");
        drop(proxy);
        assert!(stream.read_u8().await.is_err());
        refused(address).await;
    }
}
