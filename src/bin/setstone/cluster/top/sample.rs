//! What a member's metrics say about the time between two scrapes. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

/// Cumulative numbers of a histogram by upper bound in microseconds; `u64::MAX` stands for infinity.
type Buckets = BTreeMap<u64, f64>;

/// The metrics of a member at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Scrape {
    requests: f64,
    latency: Buckets,
    flushes: Buckets,
    has_leader: bool,
    is_leader: bool,
    is_learner: bool,
    committed: f64,
    applied: f64,
    db_bytes: f64,
    follows: bool,
}

/// Load and state of a member.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Sample {
    pub(super) role: &'static str,
    pub(super) requests_per_second: f64,
    /// Median and 99th percentile of the latency. `None` if there were no requests.
    pub(super) p50: Option<Duration>,
    pub(super) p99: Option<Duration>,
    /// 99th percentile of the time to flush the log. `None` if nothing was written.
    pub(super) flush: Option<Duration>,
    pub(super) db_bytes: i64,
    /// Whether the store follows another one, and clients can only read.
    pub(super) follows: bool,
    /// Index of the last entry that the member knows to be committed, and that of the last applied one.
    pub(super) committed: u64,
    pub(super) applied: u64,
}

impl Scrape {
    /// Reads the text that a member serves at `/metrics`. `None` if it has none of the metrics.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut scrape = Self::default();
        let mut is_member = false;
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let Some((series, value)) = line.rsplit_once(' ') else { continue };
            let (name, labels) = series.split_once('{').unwrap_or((series, ""));
            let Ok(value) = value.parse::<f64>() else { continue };
            match name {
                "grpc_server_msg_received_total" => scrape.requests += value,
                "etcd_server_request_duration_seconds_bucket" => add(&mut scrape.latency, labels, value),
                "etcd_disk_wal_fsync_duration_seconds_bucket" => add(&mut scrape.flushes, labels, value),
                "etcd_server_has_leader" => {
                    is_member = true;
                    scrape.has_leader = value > 0.0;
                }
                "etcd_server_is_leader" => scrape.is_leader = value > 0.0,
                "etcd_server_is_learner" => scrape.is_learner = value > 0.0,
                "etcd_server_proposals_committed_total" => scrape.committed = value,
                "etcd_server_proposals_applied_total" => scrape.applied = value,
                "etcd_mvcc_db_total_size_in_bytes" => scrape.db_bytes = value,
                "setstone_follows" => scrape.follows = value > 0.0,
                _ => {}
            }
        }
        is_member.then_some(scrape)
    }

    /// Returns what happened since `before`, which was `time` ago. If the member has restarted in between, its
    /// counters began again, and everything counts since then.
    pub(super) fn since(&self, before: &Self, time: Duration) -> Sample {
        let has_restarted = self.requests < before.requests;
        let nothing = Self::default();
        let before = if has_restarted { &nothing } else { before };
        let latency = difference(&self.latency, &before.latency);
        Sample {
            role: self.role(),
            requests_per_second: (self.requests - before.requests) / time.as_secs_f64().max(0.001),
            p50: quantile(&latency, 0.5),
            p99: quantile(&latency, 0.99),
            flush: quantile(&difference(&self.flushes, &before.flushes), 0.99),
            db_bytes: self.db_bytes as i64,
            follows: self.follows,
            committed: self.committed as u64,
            applied: self.applied as u64,
        }
    }

    fn role(&self) -> &'static str {
        match self {
            Self { is_leader: true, .. } => "leader",
            Self { has_leader: false, .. } => "no leader",
            Self { is_learner: true, .. } => "learner",
            _ => "follower",
        }
    }
}

/// Adds a series to its bucket. Series that differ in other labels than the bound belong together.
fn add(buckets: &mut Buckets, labels: &str, value: f64) {
    let bound = labels.split_once("le=\"").and_then(|(_, rest)| rest.split_once('"'));
    let Some(Ok(seconds)) = bound.map(|(bound, _)| bound.parse::<f64>()) else { return };
    let micros = if seconds.is_finite() { (seconds * 1e6).round() as u64 } else { u64::MAX };
    *buckets.entry(micros).or_default() += value;
}

fn difference(now: &Buckets, before: &Buckets) -> Buckets {
    now.iter().map(|(bound, count)| (*bound, count - before.get(bound).unwrap_or(&0.0))).collect()
}

/// Returns a quantile of a histogram as Prometheus does: linear within a bucket, and at most the highest bound.
fn quantile(buckets: &Buckets, quantile: f64) -> Option<Duration> {
    let total = *buckets.last_key_value()?.1;
    let rank = quantile * total;
    let (mut lower, mut below) = (0, 0.0);
    for (upper, count) in buckets {
        if total > 0.0 && *count >= rank {
            let part = (rank - below) / (count - below).max(f64::MIN_POSITIVE);
            let width = if *upper == u64::MAX { 0 } else { upper - lower };
            return Some(Duration::from_micros(lower + (width as f64 * part) as u64));
        }
        (lower, below) = (*upper, *count);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "\
# HELP etcd_server_has_leader Whether there is one.
etcd_server_has_leader 1
etcd_server_is_leader 0
etcd_server_proposals_committed_total 12
etcd_server_proposals_applied_total 10
etcd_mvcc_db_total_size_in_bytes 4096
setstone_follows 1
grpc_server_msg_received_total{grpc_method=\"Put\"} 6
grpc_server_msg_received_total{grpc_method=\"Range\"} 4
etcd_server_request_duration_seconds_bucket{le=\"0.001\",type=\"Put\"} 5
etcd_server_request_duration_seconds_bucket{type=\"Range\",le=\"0.001\"} 0
etcd_server_request_duration_seconds_bucket{le=\"0.002\",type=\"Put\"} 6
etcd_server_request_duration_seconds_bucket{le=\"0.002\",type=\"Range\"} 4
etcd_server_request_duration_seconds_bucket{le=\"+Inf\",type=\"Put\"} 6
etcd_server_request_duration_seconds_bucket{le=\"+Inf\",type=\"Range\"} 4
";

    #[test]
    fn a_sample_is_the_difference_of_two_scrapes() {
        let scrape = Scrape::parse(TEXT).unwrap();
        let sample = scrape.since(&Scrape::default(), Duration::from_secs(2));
        let expected = Sample {
            role: "follower",
            requests_per_second: 5.0,
            p50: Some(Duration::from_millis(1)),
            p99: Some(Duration::from_micros(1_980)),
            flush: None,
            db_bytes: 4096,
            follows: true,
            committed: 12,
            applied: 10,
        };
        assert_eq!(sample, expected);
        let idle = scrape.since(&scrape, Duration::from_secs(2));
        assert_eq!((idle.requests_per_second, idle.p50, idle.p99), (0.0, None, None));
        let before = Scrape { requests: 1e6, ..scrape.clone() };
        assert_eq!(scrape.since(&before, Duration::from_secs(2)), expected, "the member has restarted");
    }

    #[test]
    fn what_is_above_all_bounds_takes_at_least_the_highest() {
        let buckets = Buckets::from([(1_000, 1.0), (2_000, 1.0), (u64::MAX, 9.0)]);
        assert_eq!(quantile(&buckets, 0.99), Some(Duration::from_millis(2)));
        assert_eq!(quantile(&Buckets::new(), 0.5), None);
    }

    #[test]
    fn a_role_is_told_from_the_metrics() {
        let role = |text: &str| Scrape::parse(text).map(|scrape| scrape.role());
        assert_eq!(role("etcd_server_has_leader 1\netcd_server_is_leader 1"), Some("leader"));
        assert_eq!(role("etcd_server_has_leader 1\netcd_server_is_learner 1"), Some("learner"));
        assert_eq!(role("etcd_server_has_leader 0\n"), Some("no leader"));
        assert_eq!(role("<html> 404 </html>"), None);
    }
}
