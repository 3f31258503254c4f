//! Counters of refused connections and requests, by reason.

use std::sync::Arc;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;

use super::{Metrics, Registrar};

/// Labels for a port and the reason why a connection was closed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct ClosedLabels {
    port: &'static str,
    reason: &'static str,
}

/// Counters of the connections that one port closed before they sent a request. Look them up once per port.
#[derive(Clone, Debug, Default)]
pub struct RefusedConnections {
    /// `full`: the port has reached its maximum number of connections.
    pub full: Counter,
    /// `address`: the client's address has reached its maximum number of connections.
    pub address: Counter,
    /// `rate`: the client's address has exceeded its request rate.
    pub rate: Counter,
    /// `silent`: the first bytes did not arrive in time.
    pub silent: Counter,
}

/// Label for the reason why a request was refused.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RefusedLabels {
    reason: &'static str,
}

/// Reason why a request was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusedRequest {
    /// `unread`: the connection has too many unread answers.
    Unread,
    /// `rate`: the client's address has exceeded its request rate.
    Rate,
    /// `busy`: too many requests are waiting.
    Busy,
    /// `too_large`: the request exceeds the size limit.
    TooLarge,
    /// `unauthenticated`: the request has no user, or an invalid token or password.
    Unauthenticated,
    /// `permission`: the user does not have the permission.
    Permission,
}

/// Label values, indexed by [`RefusedRequest`].
const REFUSED_REQUESTS: [&str; 6] = ["unread", "rate", "busy", "too_large", "unauthenticated", "permission"];

/// Returns the counters, indexed by [`RefusedRequest`]. All of them exist from the start.
pub(super) fn requests(r: &mut Registrar) -> Arc<[Counter]> {
    let family: Family<RefusedLabels, Counter> =
        r.add("setstone_refused_requests", "Refused requests", Family::default());
    REFUSED_REQUESTS.iter().map(|reason| family.get_or_create_owned(&RefusedLabels { reason })).collect()
}

impl Metrics {
    /// Returns the counters for the port `client`, `peer` or `admin`.
    pub fn refused_connections(&self, port: &'static str) -> RefusedConnections {
        let counter = |reason| self.refused_connection(port, reason);
        RefusedConnections {
            full: counter("full"),
            address: counter("address"),
            rate: counter("rate"),
            silent: counter("silent"),
        }
    }

    /// Returns the counter for a port (`client`, `peer` or `admin`) and one reason.
    pub fn refused_connection(&self, port: &'static str, reason: &'static str) -> Counter {
        self.refused_connections.get_or_create_owned(&ClosedLabels { port, reason })
    }

    /// Counts a refused request.
    pub fn refused(&self, reason: RefusedRequest) {
        if let Some(counter) = self.refused_requests.get(reason as usize) {
            counter.inc();
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use super::*;

    #[test]
    fn refusals_are_counted_by_their_reason() {
        let metrics = Metrics::new();
        metrics.refused_connections("client").address.inc();
        metrics.refused_connections("peer").silent.inc();
        for reason in [RefusedRequest::Permission, RefusedRequest::Unread, RefusedRequest::Permission] {
            metrics.refused(reason);
        }
        let text = metrics.encode();
        for line in [
            "setstone_refused_connections_total{port=\"client\",reason=\"address\"} 1\n",
            "setstone_refused_connections_total{port=\"client\",reason=\"full\"} 0\n",
            "setstone_refused_connections_total{port=\"peer\",reason=\"silent\"} 1\n",
            "setstone_refused_requests_total{reason=\"permission\"} 2\n",
            "setstone_refused_requests_total{reason=\"unread\"} 1\n",
            "setstone_refused_requests_total{reason=\"busy\"} 0\n",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
    }
}
