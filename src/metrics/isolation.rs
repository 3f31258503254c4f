//! Metrics of the memory budget, and of a sick disk.

use prometheus_client::metrics::gauge::Gauge;

use super::Registrar;

/// What keeps one client or one member from harming others.
#[derive(Clone, Debug)]
pub(crate) struct IsolationMetrics {
    /// `setstone_disk_sick`: 1 while this member's disk hangs, or is far slower than those of a sound majority.
    pub(crate) disk_sick: Gauge,
    /// `setstone_memory_budget_bytes`: memory for the calls of all clients.
    pub(crate) budget_bytes: Gauge,
    /// `setstone_memory_budget_used_bytes`: the part of it that clients hold.
    pub(crate) budget_used_bytes: Gauge,
}

impl IsolationMetrics {
    pub(super) fn new(r: &mut Registrar) -> Self {
        Self {
            disk_sick: r.gauge(
                "setstone_disk_sick",
                "1 while the disk hangs, or is far slower than those of a sound majority",
            ),
            budget_bytes: r
                .gauge("setstone_memory_budget_bytes", "Memory for the calls of all clients, in bytes"),
            budget_used_bytes: r
                .gauge("setstone_memory_budget_used_bytes", "Memory that clients hold, in bytes"),
        }
    }
}
