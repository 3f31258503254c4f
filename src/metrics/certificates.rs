//! Metrics of the certificates that the ports use.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use tokio::time::Instant;

use crate::status::{Certificate, UnusableCertificate};

/// Time before the end of a certificate at which its renewal is overdue. It outlasts a holiday. The alert
/// `SetstoneCertificateExpires` has the same numbers.
const CERTIFICATE_WARNING: Duration = Duration::from_hours(14 * 24);
/// For a short-lived certificate, that time is its life divided by this. cert-manager renews when a third is left.
const CERTIFICATE_WARNING_SHARE: u64 = 5;
/// Name of the metric with [`Validity::start`].
pub const START: &str = "setstone_certificate_start_time_seconds";
/// Name of the metric with [`Validity::expiry`].
pub const EXPIRY: &str = "setstone_certificate_expiry_time_seconds";

/// The dates of a certificate, in seconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Validity {
    pub start: u64,
    pub expiry: u64,
}

impl Validity {
    /// Returns a certificate with these dates, as the status has it at the time `now`.
    pub fn status(self, port: &str, usage: &str, now: u64) -> Certificate {
        Certificate {
            port: port.into(),
            usage: usage.into(),
            start: self.start,
            expiry: self.expiry,
            seconds_left: self.expiry.checked_sub(now),
            overdue: self.due() < now,
        }
    }

    /// Returns the time after which its renewal is overdue.
    pub fn due(self) -> u64 {
        let share = self.expiry.saturating_sub(self.start) / CERTIFICATE_WARNING_SHARE;
        self.expiry - share.min(CERTIFICATE_WARNING.as_secs())
    }
}

/// The certificates of one port, by the label `use`. The port replaces them when its files change.
pub(crate) type InUse = Arc<Mutex<Vec<(&'static str, Validity)>>>;

/// Since when, and why, the changed files of one port cannot be used.
pub(crate) type Unusable = Arc<Mutex<Option<(Instant, String)>>>;

/// The certificates of all ports. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Certificates(
    Arc<Mutex<BTreeMap<&'static str, InUse>>>,
    Arc<Mutex<BTreeMap<&'static str, Unusable>>>,
);

impl Certificates {
    /// Returns all certificates, as the status has them at the time `now`.
    pub(crate) fn status(&self, now: u64) -> Vec<Certificate> {
        let mut all = Vec::new();
        for (port, in_use) in &*self.0.lock() {
            all.extend(in_use.lock().iter().map(|(usage, dates)| dates.status(port, usage, now)));
        }
        all.sort_by(|one, other| (&one.port, &one.usage).cmp(&(&other.port, &other.usage)));
        all
    }

    /// Returns the ports whose files cannot be used.
    pub(crate) fn unusable(&self) -> Vec<UnusableCertificate> {
        let ports = self.1.lock();
        let unusable = ports.iter().filter_map(|(port, unusable)| {
            let (since, error) = unusable.lock().clone()?;
            Some(UnusableCertificate { port: (*port).into(), error, seconds: since.elapsed().as_secs() })
        });
        unusable.collect()
    }

    /// Reports the state of a port's files from now on.
    pub(crate) fn report_files(&self, port: &'static str, unusable: Unusable) {
        self.1.lock().insert(port, unusable);
    }

    /// Reports these certificates for a port, instead of earlier ones.
    pub(crate) fn report(&self, port: &'static str, in_use: InUse) {
        self.0.lock().insert(port, in_use);
    }
}

impl Collector for Certificates {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        // Read once, so that both dates belong to one certificate.
        let mut all = Vec::new();
        for (port, in_use) in &*self.0.lock() {
            all.extend(
                in_use.lock().iter().map(|(usage, dates)| ([("port", *port), ("use", *usage)], *dates)),
            );
        }
        let mut write = |name, help, date: fn(&Validity) -> u64| {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            all.iter().try_for_each(|(labels, dates)| {
                ConstGauge::new(date(dates)).encode(family.encode_family(labels)?)
            })
        };
        write(START, "Start of a certificate in use, in seconds since the Unix epoch", |dates| dates.start)?;
        write(EXPIRY, "End of a certificate in use, in seconds since the Unix epoch", |dates| dates.expiry)
    }
}
