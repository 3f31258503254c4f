//! Metrics of the changes that the leader uploads between full backups.

use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

use super::Registrar;
use crate::status::BackupTimes;

/// What a total loss would cost.
#[derive(Clone, Debug)]
pub(crate) struct ChangeMetrics {
    /// `setstone_backup_lag_seconds`: age of the oldest write that the folder cannot bring back; 0 on followers.
    pub(crate) lag: Gauge,
    /// `setstone_backup_gaps_total`: chains that this member could not continue.
    pub(crate) gaps: Counter,
    /// `setstone_backup_folder_unusable`: 1 on a leader whose newest upload is not what a restore would give.
    pub(crate) unusable: Gauge,
    /// `setstone_clock_difference_seconds`: largest difference between the clocks of the leader and a follower.
    pub(crate) clock_difference: Gauge,
    /// Why this member could not remove old uploads after the newest backup. The status shows it.
    pub(crate) removal_error: Arc<Mutex<Option<String>>>,
    /// Why this member uploads nothing, if it has no key file and its folder is encrypted. The status shows it.
    pub(crate) missing_key: Arc<Mutex<Option<String>>>,
    /// What this member knows of the full backups; `None` if it makes none. The status shows it.
    pub(crate) times: Arc<Mutex<Option<BackupTimes>>>,
}

impl ChangeMetrics {
    pub(super) fn new(r: &mut Registrar) -> Self {
        Self {
            lag: r.gauge(
                "setstone_backup_lag_seconds",
                "Age of the oldest write that a restore would not bring back, in seconds; 0 on members that do not upload",
            ),
            gaps: r.counter("setstone_backup_gaps", "Chains of uploaded changes that ended with a gap"),
            unusable: r.gauge(
                "setstone_backup_folder_unusable",
                "1 on the leader while a restore from the folder of backups would not give its newest upload",
            ),
            clock_difference: r.gauge(
                "setstone_clock_difference_seconds",
                "Largest difference between this member's clock and that of its leader or followers, in whole seconds",
            ),
            removal_error: Arc::default(),
            missing_key: Arc::default(),
            times: Arc::default(),
        }
    }
}
