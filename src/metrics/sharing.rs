//! Metrics of the limits of prefixes, and of the audit log. None names a key or a user.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::ConstGauge;

use super::Registrar;

/// What clients that share a cluster cause.
#[derive(Clone, Debug)]
pub(crate) struct SharingMetrics {
    /// `setstone_prefix_limit_used_ratio`.
    pub(crate) limit_used: Arc<LimitUse>,
    /// `setstone_prefix_limit_refusals_total`: writes that a limit refused. All members count each.
    pub(crate) limit_refusals: Counter,
    /// `setstone_audit_lost_lines_total`: lines that did not reach the audit log.
    pub(crate) audit_lost_lines: Counter,
    /// For the status: why the audit log loses lines, or has just lost some.
    pub(crate) audit_loss: Arc<Mutex<Option<String>>>,
}

impl SharingMetrics {
    pub(super) fn new(r: &mut Registrar) -> Self {
        let limit_used = Arc::<LimitUse>::default();
        r.0.register_collector(Box::new(limit_used.clone()));
        Self {
            limit_used,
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

/// The highest use of the limits with each name, where 1 is the limit. The empty name stands for those without one.
#[derive(Debug, Default)]
pub(crate) struct LimitUse(Mutex<BTreeMap<String, f64>>);

impl LimitUse {
    /// Takes the name and the use of each limit. The series of other names end.
    pub(crate) fn set<'a>(&self, limits: impl IntoIterator<Item = (&'a str, f64)>) {
        let mut highest = BTreeMap::<String, f64>::new();
        for (name, used) in limits {
            let known = highest.entry(name.to_owned()).or_default();
            *known = known.max(used);
        }
        *self.0.lock() = highest;
    }
}

impl Collector for LimitUse {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut named = self.0.lock().clone();
        let unnamed = named.remove("").unwrap_or_default();
        let help = "Highest use of the prefix limits with this name, where 1 is the limit. The series without a label is \
                    for those without a name, and is 0 if there are none";
        let mut family =
            encoder.encode_descriptor("setstone_prefix_limit_used_ratio", help, None, MetricType::Gauge)?;
        for (name, used) in named {
            ConstGauge::new(used).encode(family.encode_family(&[("limit", name)])?)?;
        }
        ConstGauge::new(unnamed).encode(family)
    }
}
