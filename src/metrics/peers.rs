//! Metrics of the traffic between members, with etcd's names and labels.

use std::collections::BTreeSet;
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use tokio::time::Instant;

use super::plain::Plain;
use super::{Metrics, PeerLabel, Registrar};

/// Label for the peer that sent something.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
#[allow(non_snake_case)]
pub(super) struct SenderLabel {
    /// ID of the peer, in hexadecimal.
    From: String,
}

/// The traffic with one peer. Look it up once per connection.
#[derive(Clone, Debug)]
pub struct PeerTraffic {
    /// `etcd_network_peer_sent_bytes_total{To}`: bytes of the messages to the peer.
    pub sent: Counter,
    /// `etcd_network_peer_received_bytes_total{From}`: bytes of the messages from the peer.
    pub received: Counter,
    /// `etcd_network_peer_received_failures_total{From}`: messages from the peer that were cut off, malformed
    /// or refused.
    pub failures: Counter,
}

/// Transfers of snapshots in one direction.
#[derive(Clone, Debug)]
struct Transfers<L: Clone + Eq + Hash> {
    successes: Family<L, Plain>,
    failures: Family<L, Plain>,
    in_flight: Family<L, Gauge>,
    seconds: Family<L, Histogram, fn() -> Histogram>,
}

/// Buckets from 0.1 to 51 seconds, as in etcd.
fn transfer_seconds() -> Histogram {
    Histogram::new(exponential_buckets(0.1, 2.0, 10))
}

impl<L: Clone + Eq + Hash + EncodeLabelSet + std::fmt::Debug + Send + Sync + 'static> Transfers<L> {
    /// `name` is `etcd_network_snapshot_send` or `etcd_network_snapshot_receive`.
    fn new(r: &mut Registrar, name: &str) -> Self {
        let seconds: fn() -> Histogram = transfer_seconds;
        Self {
            successes: r.add(&format!("{name}_success"), "Complete snapshot transfers", Family::default()),
            failures: r.add(&format!("{name}_failures"), "Failed snapshot transfers", Family::default()),
            in_flight: r.add(
                &format!("{name}_inflights_total"),
                "Snapshot transfers in progress",
                Family::default(),
            ),
            seconds: r.add(
                &format!("{name}_total_duration_seconds"),
                "Duration of complete snapshot transfers, in seconds",
                Family::new_with_constructor(seconds),
            ),
        }
    }

    fn remove(&self, label: &L) {
        self.successes.remove(label);
        self.failures.remove(label);
        self.in_flight.remove(label);
        self.seconds.remove(label);
    }

    fn begin(&self, label: &L) -> Transfer {
        let in_flight = self.in_flight.get_or_create_owned(label);
        in_flight.inc();
        Transfer {
            success: self.successes.get_or_create_owned(label),
            failure: self.failures.get_or_create_owned(label),
            seconds: self.seconds.get_or_create_owned(label),
            in_flight,
            since: Instant::now(),
            is_complete: false,
        }
    }
}

/// A transfer of a snapshot in progress. It counts as failed if it is dropped before
/// [`Transfer::complete`].
#[derive(Debug)]
pub struct Transfer {
    success: Plain,
    failure: Plain,
    seconds: Histogram,
    in_flight: Gauge,
    since: Instant,
    is_complete: bool,
}

impl Transfer {
    /// Counts the transfer as complete.
    pub fn complete(mut self) {
        self.is_complete = true;
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.in_flight.dec();
        if self.is_complete {
            self.success.0.inc();
            self.seconds.observe(self.since.elapsed().as_secs_f64());
        } else {
            self.failure.0.inc();
        }
    }
}

/// Everything that is counted by peer, except the round trips and failures that [`Metrics`] has as fields.
#[derive(Clone, Debug)]
pub(super) struct Peers {
    /// The peers that have series.
    ids: Arc<Mutex<BTreeSet<u64>>>,
    sent: Family<PeerLabel, Counter>,
    received: Family<SenderLabel, Counter>,
    failures: Family<SenderLabel, Counter>,
    sent_snapshots: Transfers<PeerLabel>,
    received_snapshots: Transfers<SenderLabel>,
}

impl Peers {
    pub(super) fn new(r: &mut Registrar) -> Self {
        Self {
            ids: Arc::default(),
            sent: r.add("etcd_network_peer_sent_bytes", "Bytes of messages to a peer", Family::default()),
            received: r.add(
                "etcd_network_peer_received_bytes",
                "Bytes of messages from a peer",
                Family::default(),
            ),
            failures: r.add(
                "etcd_network_peer_received_failures",
                "Messages from a peer that were cut off, malformed or refused",
                Family::default(),
            ),
            sent_snapshots: Transfers::new(r, "etcd_network_snapshot_send"),
            received_snapshots: Transfers::new(r, "etcd_network_snapshot_receive"),
        }
    }
}

impl Metrics {
    /// Removes all series of the peers that have left the cluster.
    pub(crate) fn forget_peers(&self, has_left: impl Fn(u64) -> bool) {
        let peers = &self.peers;
        for id in peers.ids.lock().extract_if(.., |id| has_left(*id)) {
            let (to, from) = (PeerLabel { To: format!("{id:x}") }, SenderLabel { From: format!("{id:x}") });
            self.peer_round_trip_seconds.remove(&to);
            self.peer_send_failures.remove(&to);
            peers.sent.remove(&to);
            peers.sent_snapshots.remove(&to);
            peers.received.remove(&from);
            peers.failures.remove(&from);
            peers.received_snapshots.remove(&from);
        }
    }

    /// Returns the counters of the traffic with the peer `id`.
    pub fn peer_traffic(&self, id: u64) -> PeerTraffic {
        self.peers.ids.lock().insert(id);
        let sender = SenderLabel { From: format!("{id:x}") };
        PeerTraffic {
            sent: self.peers.sent.get_or_create_owned(&PeerLabel { To: format!("{id:x}") }),
            received: self.peers.received.get_or_create_owned(&sender),
            failures: self.peers.failures.get_or_create_owned(&sender),
        }
    }

    /// Counts and measures a snapshot that is sent to the peer `id`.
    pub fn sending_snapshot(&self, id: u64) -> Transfer {
        self.peers.ids.lock().insert(id);
        self.peers.sent_snapshots.begin(&PeerLabel { To: format!("{id:x}") })
    }

    /// Counts and measures a snapshot that the peer `id` sends.
    pub fn receiving_snapshot(&self, id: u64) -> Transfer {
        self.peers.ids.lock().insert(id);
        self.peers.received_snapshots.begin(&SenderLabel { From: format!("{id:x}") })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_that_breaks_off_has_failed() {
        let metrics = Metrics::new();
        metrics.sending_snapshot(0xab).complete();
        drop(metrics.sending_snapshot(0xab));
        let running = metrics.receiving_snapshot(0xcd);
        let text = metrics.encode();
        for line in [
            "etcd_network_snapshot_send_success{To=\"ab\"} 1\n",
            "etcd_network_snapshot_send_failures{To=\"ab\"} 1\n",
            "etcd_network_snapshot_send_inflights_total{To=\"ab\"} 0\n",
            "etcd_network_snapshot_send_total_duration_seconds_count{To=\"ab\"} 1\n",
            "etcd_network_snapshot_receive_inflights_total{From=\"cd\"} 1\n",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
        drop(running);
    }
}
