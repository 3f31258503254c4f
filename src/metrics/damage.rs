//! Metrics of damage to a member's own data.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

use super::Registrar;

/// What the scrub has done and found.
#[derive(Clone, Debug)]
pub(crate) struct DamageMetrics {
    /// `setstone_state_damaged`: 1 while the state is known to be damaged, and not repaired.
    pub(crate) damaged: Gauge,
    /// `setstone_damage_found_total`: times that the state or the snapshot was found damaged.
    pub(crate) found: Counter,
    /// `setstone_scrub_rounds_total`: rounds of the scrub that found everything sound.
    pub(crate) scrub_rounds: Counter,
}

impl DamageMetrics {
    pub(super) fn new(r: &mut Registrar) -> Self {
        Self {
            damaged: r.gauge(
                "setstone_state_damaged",
                "1 while the state is known to be damaged, and not repaired",
            ),
            found: r
                .counter("setstone_damage_found", "Times that the state or the snapshot was found damaged"),
            scrub_rounds: r.counter(
                "setstone_scrub_rounds",
                "Complete checks of the member's own data that found no damage",
            ),
        }
    }
}
