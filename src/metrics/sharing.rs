//! Metrics of the limits of prefixes, and of the audit log. None names a key or a user.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

use super::Registrar;

/// What clients that share a cluster cause.
#[derive(Clone, Debug)]
pub(crate) struct SharingMetrics {
    /// `setstone_prefix_limit_used_ratio`: the highest use of any limit, where 1 is the limit.
    pub(crate) limit_used: Gauge<f64, AtomicU64>,
    /// `setstone_prefix_limit_refusals_total`: writes that a limit refused. All members count each.
    pub(crate) limit_refusals: Counter,
    /// `setstone_audit_lost_lines_total`: lines that did not reach the audit log.
    pub(crate) audit_lost_lines: Counter,
    /// For the status: why the audit log loses lines, or has just lost some.
    pub(crate) audit_loss: Arc<Mutex<Option<String>>>,
}

impl SharingMetrics {
    pub(super) fn new(r: &mut Registrar) -> Self {
        let help = "Highest use of the limit of any prefix, where 1 is the limit; 0 without limits";
        Self {
            limit_used: r.add("setstone_prefix_limit_used_ratio", help, Gauge::default()),
            limit_refusals: r.counter(
                "setstone_prefix_limit_refusals",
                "Writes in the cluster that the limit of a prefix refused",
            ),
            audit_loss: Arc::default(),
            audit_lost_lines: r
                .counter("setstone_audit_lost_lines", "Lines that did not reach the audit log"),
        }
    }
}
