//! Metrics of a cluster that follows another one. They are 0 in all other clusters.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::gauge::Gauge;

use super::Registrar;
use crate::status::Lag;

/// What a loss of the source would cost.
#[derive(Clone, Debug)]
pub(crate) struct StandbyMetrics {
    /// Age of the newest state of the source that the store has; infinite if that is unknown.
    seconds: Gauge<f64, AtomicU64>,
    /// Revisions of the source that the store lacks; not a number if that is unknown.
    revisions: Gauge<f64, AtomicU64>,
    /// 1 while the store refuses its source.
    halted: Gauge,
}

impl StandbyMetrics {
    pub(super) fn new(r: &mut Registrar) -> Self {
        let seconds = "Age of the newest state of the followed store that this one has; infinite if unknown, 0 in a primary";
        let revisions =
            "Revisions of the followed store that this one lacks; NaN after 10 s without its answer";
        Self {
            seconds: r.add("setstone_standby_lag_seconds", seconds, Gauge::default()),
            revisions: r.add("setstone_standby_lag_revisions", revisions, Gauge::default()),
            halted: r.gauge(
                "setstone_standby_halted",
                "1 while the followed store does not continue the history of this one, and after a demotion",
            ),
        }
    }

    /// Sets all three. A store that follows no other one has no lag.
    #[allow(clippy::cast_precision_loss)] // Both are far below 2^53.
    pub(crate) fn set(&self, lag: Option<Lag>) {
        let Lag { seconds, revisions, halted } =
            lag.unwrap_or(Lag { seconds: Some(0), revisions: Some(0), halted: false });
        self.seconds.set(seconds.map_or(f64::INFINITY, |seconds| seconds as f64));
        self.revisions.set(revisions.map_or(f64::NAN, |revisions| revisions as f64));
        self.halted.set(halted.into());
    }
}
