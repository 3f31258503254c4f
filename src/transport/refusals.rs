//! Connections that are refused before their first request: counted by reason, and logged now and then.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::metrics::Metrics;

/// Minimum interval between log messages about refused connections, for each reason.
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Reason for refusing a connection before its first request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Refusal {
    /// The client sent no certificate, and the port requires one.
    NoCertificate,
    /// No trusted authority has signed the client's certificate.
    UnknownAuthority,
    /// The client's certificate has expired, or is not valid yet.
    Expired,
    /// The client's certificate was revoked.
    Revoked,
    /// The client's certificate is valid, but its name may not connect to this port.
    WrongName,
    /// The client does not speak TLS.
    PlainText,
    /// The client speaks TLS to a port without TLS.
    TlsOnPlainPort,
    /// Client and server have no version of TLS or no cipher suite in common.
    Version,
    /// The client rejected this member's certificate.
    NotTrusted,
    /// The handshake took too long.
    Slow,
    /// Too many handshakes were in progress.
    Busy,
    /// The handshake failed for another reason.
    Handshake,
}

impl Refusal {
    /// Returns the reason's label in the metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::NoCertificate => "no_certificate",
            Self::UnknownAuthority => "unknown_authority",
            Self::Expired => "expired",
            Self::Revoked => "revoked",
            Self::WrongName => "wrong_name",
            Self::PlainText => "plain_text",
            Self::TlsOnPlainPort => "tls_on_plain_port",
            Self::Version => "tls_version",
            Self::NotTrusted => "not_trusted",
            Self::Slow => "handshake_slow",
            Self::Busy => "handshakes_busy",
            Self::Handshake => "handshake",
        }
    }
}

/// Refused connections of one port. Cheap to clone.
#[derive(Clone)]
pub struct Refusals {
    port: &'static str,
    metrics: Metrics,
    /// When each reason was last logged as a warning, so that a client that keeps trying does not fill the
    /// log.
    last_logged: Arc<Mutex<BTreeMap<Refusal, Instant>>>,
}

impl fmt::Debug for Refusals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Refusals").field("port", &self.port).finish_non_exhaustive()
    }
}

impl Refusals {
    /// Creates the counters of the port with this name.
    pub fn new(port: &'static str, metrics: &Metrics) -> Self {
        Self { port, metrics: metrics.clone(), last_logged: Arc::default() }
    }

    /// Counts and logs a refused connection. `detail` explains it to people.
    pub fn refuse(&self, why: Refusal, from: SocketAddr, detail: &dyn fmt::Display) {
        let reason = why.label();
        self.metrics.refused_connection(self.port, reason).inc();
        let now = Instant::now();
        let mut last_logged = self.last_logged.lock();
        let is_new = last_logged.get(&why).is_none_or(|last| now - *last >= REFUSAL_LOG_INTERVAL);
        if is_new {
            last_logged.insert(why, now);
            tracing::warn!(port = self.port, %from, reason, %detail, "a connection is refused");
        } else {
            tracing::debug!(port = self.port, %from, reason, %detail, "a connection is refused");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_is_counted() {
        let metrics = Metrics::new();
        let (from, refusals) = (SocketAddr::from(([10, 0, 0, 1], 7)), Refusals::new("client", &metrics));
        for why in [Refusal::Expired, Refusal::Expired, Refusal::PlainText] {
            refusals.clone().refuse(why, from, &"x");
        }
        let text = metrics.encode();
        for (reason, count) in [("expired", 2), ("plain_text", 1)] {
            let line = format!(
                "setstone_refused_connections_total{{port=\"client\",reason=\"{reason}\"}} {count}\n"
            );
            assert!(text.contains(&line), "{text}");
        }
    }
}
