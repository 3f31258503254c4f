//! Metrics of the changes that the leader uploads between full backups.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

use super::Registrar;

/// What a total loss would cost.
#[derive(Clone, Debug)]
pub(crate) struct ChangeMetrics {
    /// `setstone_backup_lag_seconds`: age of the oldest write that the folder cannot bring back; 0 on followers.
    pub(crate) lag: Gauge,
    /// `setstone_backup_gaps_total`: chains that this member could not continue.
    pub(crate) gaps: Counter,
}

impl ChangeMetrics {
    pub(super) fn new(r: &mut Registrar) -> Self {
        Self {
            lag: r.gauge(
                "setstone_backup_lag_seconds",
                "Age of the oldest write that is not uploaded, in seconds; 0 on members that do not upload",
            ),
            gaps: r.counter("setstone_backup_gaps", "Chains of uploaded changes that ended with a gap"),
        }
    }
}
