//! TLS handshakes on the server side, with limits on their duration and number. Every failure is counted.

use std::net::SocketAddr;
use std::sync::Arc;
use std::{fmt, io};

use setstone_client::internal::tls::{allows, first_certificate};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::TlsAcceptor;

use super::{Certificate, Material, refusal};
use crate::env::Stream;
use crate::limits;
use crate::transport::first_bytes::{Protocol, protocol_of};
use crate::transport::wrong_protocol::{self, NEEDS_TLS};
use crate::transport::{Refusal, Refusals};

/// Accepts the TLS connections of one port. Cheap to clone; clones share the limit.
#[derive(Clone)]
pub struct Acceptor(Arc<Shared>);

struct Shared {
    material: Material,
    turns: Semaphore,
    refusals: Refusals,
}

/// A connection after its handshake.
pub struct Secured {
    /// The decrypted stream.
    pub stream: Box<dyn Stream>,
    /// The client's certificate; `None` if the port does not require one.
    pub certificate: Option<Certificate>,
}

impl fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acceptor").field("material", &self.0.material).finish_non_exhaustive()
    }
}

impl Acceptor {
    /// Creates an acceptor with this certificate material. `refusals` counts refused connections.
    pub fn new(material: Material, refusals: Refusals) -> Self {
        Self(Arc::new(Shared { material, turns: Semaphore::new(limits::TLS_HANDSHAKES), refusals }))
    }

    /// Does the handshake within [`limits::TLS_HANDSHAKE_TIMEOUT`]. Returns `None` if the connection is
    /// refused, which is counted.
    pub async fn accept(&self, stream: Box<dyn Stream>, from: SocketAddr) -> Option<Secured> {
        let deadline = Instant::now() + limits::TLS_HANDSHAKE_TIMEOUT;
        let refuse = |why, detail: &dyn fmt::Display| self.0.refusals.refuse(why, from, detail);
        let Ok(Ok(_turn)) = timeout_at(deadline, self.0.turns.acquire()).await else {
            refuse(Refusal::Busy, &"too many handshakes are in progress");
            return None;
        };
        let Some(config) = self.0.material.server() else {
            refuse(Refusal::Handshake, &"this port has no certificate");
            return None;
        };
        let (protocol, stream) = self.step(protocol_of(stream), deadline, from).await?;
        if protocol != Protocol::Tls {
            refuse(Refusal::PlainText, &NEEDS_TLS);
            wrong_protocol::answer(stream, NEEDS_TLS).await;
            return None;
        }
        // Boxed, so that the handshake does not enlarge the task of the connection.
        let handshake = Box::pin(TlsAcceptor::from(config).accept(stream));
        let stream = self.step(handshake, deadline, from).await?;
        let certificate = first_certificate(stream.get_ref().1.peer_certificates());
        if let Err(why) = allows(self.0.material.allowed(), certificate.as_ref()) {
            refuse(Refusal::WrongName, &why);
            return None;
        }
        Some(Secured { stream: Box::new(stream), certificate })
    }

    /// Runs a step of a handshake. If it fails or does not end in time, the connection is refused.
    async fn step<T>(
        &self,
        step: impl Future<Output = io::Result<T>>,
        deadline: Instant,
        from: SocketAddr,
    ) -> Option<T> {
        let refuse = |why, detail: &dyn fmt::Display| self.0.refusals.refuse(why, from, detail);
        match timeout_at(deadline, step).await {
            Ok(Ok(done)) => return Some(done),
            Ok(Err(error)) => refuse(refusal::reason(&error), &error),
            Err(_) => refuse(Refusal::Slow, &"the handshake took too long"),
        }
        None
    }

    /// Counts a connection that the caller refuses because of its certificate.
    pub fn refuse(&self, from: SocketAddr, why: &dyn fmt::Display) {
        self.0.refusals.refuse(Refusal::WrongName, from, why);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::super::tests::material;
    use super::*;
    use crate::metrics::Metrics;

    const FROM: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);

    fn acceptor(turns: usize) -> (Acceptor, Metrics, tempfile::TempDir) {
        let (directory, metrics) = (tempfile::tempdir().unwrap(), Metrics::new());
        let (material, refusals) = (material(directory.path()), Refusals::new("client", &metrics));
        let shared = Shared { material, turns: Semaphore::new(turns), refusals };
        (Acceptor(Arc::new(shared)), metrics, directory)
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_is_silent_is_cut_off() {
        for (turns, reason) in [(1, "handshake_slow"), (0, "handshakes_busy")] {
            let (acceptor, metrics, _directory) = acceptor(turns);
            let (_client, server) = tokio::io::duplex(64);
            let begin = Instant::now();
            assert!(acceptor.accept(Box::new(server), FROM).await.is_none());
            assert_eq!(begin.elapsed(), limits::TLS_HANDSHAKE_TIMEOUT);
            assert_eq!(metrics.refused_connection("client", reason).get(), 1, "{reason}");
            assert_eq!(acceptor.0.turns.available_permits(), turns);
        }
    }
}
