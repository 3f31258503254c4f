//! All metrics, with their units and meaning.
//!
//! Metrics that etcd's dashboards and alerts use have etcd's names. The names of all others start with
//! `setstone_`.
//!
//! `node` creates the struct once and clones it into every part; clones share their values. An increment
//! costs one atomic operation, because labeled metrics on a hot path are looked up only once, at the start.
//!
//! * `calls`: gRPC calls and the requests behind them; `timer` measures them without a lock
//! * `store`: operations on keys and leases
//! * `peers`: traffic between members
//! * `cluster`: members, and what the leader waits for
//! * `lineage`: the id of the cluster, and those that it has replaced
//! * `member_labels`: the ids of members in labels
//! * `refused`: refused connections and requests
//! * `process`: what the operating system counts
//! * `certificates`: the dates of the certificates in use
//! * `changes`: uploads between full backups
//! * `sharing`: limits of prefixes, and the audit log
//! * `problems`: the problems in the status
//! * `standby`: the lag behind a followed store
//! * `survival`: the locations of the members, and what the cluster survives
//! * `plain`: counters whose names do not end with `_total`
//! * `running`: the request that a task serves, and where its time goes

mod calls;
#[allow(missing_docs)]
pub mod certificates;
mod changes;
mod cluster;
mod damage;
#[cfg(test)]
mod documentation_tests;
mod isolation;
mod lineage;
mod member_labels;
mod peers;
mod plain;
mod problems;
mod process;
mod refused;
pub mod running;
mod sharing;
pub(crate) mod standby;
mod store;
mod survival;
mod timer;

use std::sync::Arc;

use prometheus_client::encoding::{EncodeLabelSet, prometheus_text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;

use calls::Calls;
pub use calls::{Call, MethodMetrics, RequestKind};
use cluster::Cluster;
pub use cluster::{ClusterView, LeaderWait};
pub(crate) use member_labels::with_member_ids;
pub use peers::PeerTraffic;
use peers::Peers;
use plain::Plain;
use refused::ClosedLabels;
pub use refused::{RefusedConnections, RefusedRequest};
pub use store::StoreMetrics;

/// Media type of the text that [`Metrics::encode`] returns.
pub const CONTENT_TYPE: &str = prometheus_text::CONTENT_TYPE;

/// Label for the peer of a measurement.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
#[allow(non_snake_case)]
pub struct PeerLabel {
    /// ID of the peer, in hexadecimal. The spelling is etcd's.
    pub To: String,
}

/// All metrics of a node. Cloning is cheap; clones share their values.
#[derive(Clone, Debug)]
pub struct Metrics {
    registry: Arc<Registry>,
    calls: Arc<Calls>,
    cluster: Arc<Cluster>,
    pub(crate) survival: Arc<survival::SurvivalMetrics>,
    /// `setstone_leader_waits{reason}`: what the leader waits for, by [`LeaderWait`].
    leader_waits: Arc<[Gauge]>,
    peers: Peers,
    pub(crate) certificates: certificates::Certificates,
    /// The ids of the cluster.
    pub(crate) lineage: Arc<lineage::LineageMetrics>,
    /// The problems in the status.
    pub(crate) problems: Arc<problems::ProblemMetrics>,
    pub(crate) changes: changes::ChangeMetrics,
    /// `setstone_follows_resize`: whether `setstone members resize` sets the desired size.
    pub(crate) follows_resize: Gauge,
    pub(crate) stateful_set_unreadable: Gauge,
    pub(crate) damage: damage::DamageMetrics,
    pub(crate) isolation: isolation::IsolationMetrics,
    pub(crate) sharing: sharing::SharingMetrics,
    pub(crate) standby: standby::StandbyMetrics,
    /// `setstone_refused_connections_total{port,reason}`: connections closed before they sent a request.
    refused_connections: Family<ClosedLabels, Counter>,
    /// `setstone_refused_requests_total{reason}`: refused requests, by [`RefusedRequest`].
    refused_requests: Arc<[Counter]>,

    /// `etcd_server_has_leader`: 1 if the member knows a leader.
    pub has_leader: Gauge,
    /// `etcd_server_is_leader`: 1 if the member is the leader.
    pub is_leader: Gauge,
    /// `etcd_server_is_learner`: 1 if the member is a learner, which does not vote.
    pub is_learner: Gauge,
    /// `etcd_server_leader_changes_seen_total`: leaders seen since the start.
    pub leader_changes: Counter,
    /// `etcd_server_proposals_committed_total`: index of the last committed entry. A gauge in etcd too.
    pub proposals_committed: Gauge,
    /// `etcd_server_proposals_applied_total`: index of the last applied entry. A gauge in etcd too.
    pub proposals_applied: Gauge,
    /// `etcd_server_proposals_pending`: requests that this member has proposed and not answered yet.
    pub proposals_pending: Gauge,
    /// `etcd_server_proposals_failed_total`: requests that failed or have an unknown outcome after this
    /// member proposed them.
    pub proposals_failed: Counter,
    /// `etcd_server_slow_read_indexes_total`: read-index rounds that took longer than an election timeout.
    pub slow_read_indexes: Counter,
    /// `etcd_server_read_indexes_failed_total`: failed read-index rounds.
    pub read_indexes_failed: Counter,
    /// `etcd_server_health_success`, also with `_total`: successful health checks.
    pub health_success: Counter,
    /// `etcd_server_health_failures`, also with `_total`: failed health checks.
    pub health_failures: Counter,
    /// Operations on keys and leases, and the upkeep of the store.
    pub store: StoreMetrics,
    /// `etcd_debugging_server_lease_expired_total`, also `etcd_server_lease_expired_total`: leases that this member expired as the leader.
    pub leases_expired: Counter,
    /// `etcd_server_learner_promote_successes`: learners to which this member gave a vote as the leader.
    pub learners_promoted: Plain,
    /// `setstone_leases`: granted leases.
    pub leases: Gauge,
    /// `setstone_lease_keys`: keys that are attached to leases.
    pub lease_keys: Gauge,
    /// `etcd_server_quota_backend_bytes`: quota of the store, in bytes.
    pub quota_bytes: Gauge,
    /// `etcd_mvcc_db_total_size_in_bytes`: size of the storage engine on disk, in bytes.
    pub db_bytes: Gauge,
    /// `etcd_mvcc_db_total_size_in_use_in_bytes`: part of that size that holds data, in bytes.
    pub db_bytes_in_use: Gauge,
    /// `etcd_debugging_mvcc_keys_total`: keys in the store.
    pub keys: Gauge,
    /// `etcd_debugging_mvcc_current_revision`: revision of the store.
    pub revision: Gauge,
    /// `etcd_debugging_mvcc_compact_revision`: last compacted revision.
    pub compacted_revision: Gauge,
    /// `setstone_follows`: 1 while the store follows another one, and clients can only read.
    pub follows: Gauge,
    /// `etcd_debugging_mvcc_watch_stream_total`: open streams of watchers. A gauge in etcd too.
    pub watch_streams: Gauge,
    /// `etcd_debugging_mvcc_watcher_total`: watchers. A gauge in etcd too.
    pub watchers: Gauge,
    /// `etcd_debugging_mvcc_slow_watcher_total`: watchers that read the history, because they lag or started
    /// at an old revision. A gauge in etcd too.
    pub slow_watchers: Gauge,
    /// `etcd_debugging_mvcc_events_total`: events sent to watchers, counted once per watcher.
    pub watch_events_sent: Counter,
    /// `setstone_watch_events_shared_total`: events that had at least one watcher when they were applied.
    /// Each is encoded once.
    pub watch_events_shared: Counter,
    /// `setstone_watch_streams_fallen_behind_total`: number of times that a stream of watchers did not accept
    /// its events in time, and had to read the history.
    pub watch_streams_fallen_behind: Counter,
    /// `etcd_disk_wal_fsync_duration_seconds`: duration of an fdatasync of the log, in seconds.
    pub fsync_seconds: Histogram,
    /// `etcd_disk_backend_commit_duration_seconds`: time to write an applied entry to the storage engine, in
    /// seconds.
    pub engine_commit_seconds: Histogram,
    /// `etcd_network_peer_round_trip_time_seconds{To}`: time until a peer answered a heartbeat, in seconds.
    pub peer_round_trip_seconds: Family<PeerLabel, Histogram, fn() -> Histogram>,
    /// `etcd_network_peer_sent_failures_total{To}`: messages to a peer that could not be sent.
    pub peer_send_failures: Family<PeerLabel, Counter>,
    /// `etcd_network_client_grpc_received_bytes_total`: bytes of gRPC requests received from clients.
    pub client_bytes_received: Counter,
    /// `etcd_network_client_grpc_sent_bytes_total`: bytes of gRPC answers to clients.
    pub client_bytes_sent: Counter,
    /// `etcd_snap_db_save_total_duration_seconds`, also `etcd_debugging_snap_save_total_duration_seconds`: time to create a snapshot, in seconds.
    pub snapshot_save_seconds: Histogram,

    /// `setstone_apply_duration_seconds`: time to apply one log entry, in seconds.
    pub apply_seconds: Histogram,
    /// `setstone_batch_requests`: requests in one log entry.
    pub batch_requests: Histogram,
    /// `setstone_log_bytes`: size of the log on disk, in bytes.
    pub log_bytes: Gauge,
    /// `setstone_snapshot_bytes`: size of the newest snapshot, in bytes.
    pub snapshot_bytes: Gauge,
    /// `setstone_snapshots_made_total`: snapshots created.
    pub snapshots_made: Counter,
    /// `setstone_snapshots_sent_total`: complete snapshots sent to peers.
    pub snapshots_sent: Counter,
    /// `setstone_snapshots_received_total`: complete snapshots received from peers.
    pub snapshots_received: Counter,
    /// `setstone_state_rebuild_seconds`: duration of the last rebuild of the storage engine, in seconds; 0 if
    /// there was none.
    pub state_rebuild_seconds: Gauge<f64, std::sync::atomic::AtomicU64>,
    /// `setstone_disk_free_bytes`: free space on the data volume with the reserve file, in bytes; 0 if the check is disabled.
    pub disk_free_bytes: Gauge,
    /// `setstone_disk_needed_bytes`: free space below which this member is short, in bytes; 0 if it does not check.
    pub(crate) disk_needed_bytes: Gauge,
    /// `setstone_reserve_file_bytes`: length of the reserve file, in bytes.
    pub(crate) reserve_file_bytes: Gauge,
    /// `setstone_backup_time_seconds`: time of the newest backup that the members made by themselves, in seconds
    /// since the Unix epoch, as far as this member knows; 0 if there is none.
    pub backup_time: Gauge,
    /// `setstone_backup_bytes`: size of that backup, in bytes.
    pub backup_bytes: Gauge,
    /// `setstone_backup_interval_seconds`: interval between two backups, in seconds; 0 if there are none.
    pub backup_interval: Gauge,
    /// `setstone_backup_failures_total`: backups that this member could not make, or old ones that it could not
    /// remove.
    pub backup_failures: Counter,
    /// `setstone_ready`: 1 if the member is ready.
    pub ready: Gauge,
    /// `setstone_needs_operator`: 1 while the member waits, and `setstone status` names a command that helps.
    pub needs_operator: Gauge,
    /// `setstone_client_connections`: open connections on the client port.
    pub client_connections: Gauge,
    /// `setstone_client_connections_total`: connections accepted on the client port.
    pub client_connections_accepted: Counter,
    /// `setstone_slowed_reads_total`: number of times that the member delayed reading from an address,
    /// because it had sent more than its limit per second.
    pub slowed_reads: Counter,
    /// `setstone_lost_spans_total`: spans of traces that did not reach the collector.
    pub lost_spans: Counter,
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

/// Buckets from 64 microseconds to 4 seconds: from the fdatasync of a fast disk to one that would cause an
/// election.
fn disk_seconds() -> Histogram {
    Histogram::new(exponential_buckets(0.000_064, 2.0, 17))
}

/// Buckets from 100 microseconds to 3 seconds, as for etcd's round trips.
fn network_seconds() -> Histogram {
    Histogram::new(exponential_buckets(0.000_1, 2.0, 16))
}

/// Buckets from 8 microseconds to half a second.
fn apply_seconds() -> Histogram {
    Histogram::new(exponential_buckets(0.000_008, 2.0, 17))
}

/// Registers metrics.
struct Registrar(Registry);

impl Registrar {
    fn add<M: prometheus_client::registry::Metric + Clone>(
        &mut self,
        name: &str,
        help: &str,
        metric: M,
    ) -> M {
        self.0.register(name, help, metric.clone());
        metric
    }

    fn counter(&mut self, name: &str, help: &str) -> Counter {
        self.add(name, help, Counter::default())
    }

    /// Registers a counter under its name in etcd, and under the name with `_total` that it had first here.
    fn counter_with_both_names(&mut self, name: &str, help: &str) -> Counter {
        let counter = self.counter(name, help);
        self.add(name, help, Plain(counter.clone()));
        counter
    }

    /// Registers a metric under another name too.
    fn also<M: prometheus_client::registry::Metric + Clone>(
        &mut self,
        (name, other): (&str, &str),
        help: &str,
        metric: M,
    ) -> M {
        self.0.register(other, help, metric.clone());
        self.add(name, help, metric)
    }

    fn gauge(&mut self, name: &str, help: &str) -> Gauge {
        self.add(name, help, Gauge::default())
    }
}

impl Metrics {
    /// Creates a new registry with every metric at zero.
    pub fn new() -> Self {
        let mut r = Registrar(Registry::default());
        r.0.register(
            "setstone_build",
            "Version of Setstone",
            Info::new(vec![("version", env!("CARGO_PKG_VERSION"))]),
        );
        let round_trip: fn() -> Histogram = network_seconds;
        let (calls, cluster) = (Arc::new(Calls::new()), Arc::<Cluster>::default());
        r.0.register_collector(Box::new(calls.clone()));
        r.0.register_collector(Box::new(cluster.clone()));
        let survival = Arc::<survival::SurvivalMetrics>::default();
        r.0.register_collector(Box::new(survival.clone()));
        r.0.register_collector(Box::new(process::Process));
        let problems = Arc::<problems::ProblemMetrics>::default();
        r.0.register_collector(Box::new(problems.clone()));
        let lineage = Arc::<lineage::LineageMetrics>::default();
        r.0.register_collector(Box::new(lineage.clone()));
        let certificates = certificates::Certificates::default();
        r.0.register_collector(Box::new(certificates.clone()));
        Self {
            calls,
            certificates,
            lineage,
            problems,
            cluster,
            survival,
            leader_waits: cluster::leader_waits(&mut r),
            peers: Peers::new(&mut r),
            store: StoreMetrics::new(&mut r),
            has_leader: r.gauge("etcd_server_has_leader", "1 if the member knows a leader"),
            is_leader: r.gauge("etcd_server_is_leader", "1 if the member is the leader"),
            is_learner: r.gauge("etcd_server_is_learner", "1 if the member is a learner"),
            leader_changes: r.counter("etcd_server_leader_changes_seen", "Leaders seen since the start"),
            proposals_committed: r
                .gauge("etcd_server_proposals_committed_total", "Index of the last committed entry"),
            proposals_applied: r
                .gauge("etcd_server_proposals_applied_total", "Index of the last applied entry"),
            proposals_pending: r
                .gauge("etcd_server_proposals_pending", "Proposed requests without an answer"),
            proposals_failed: r.counter(
                "etcd_server_proposals_failed",
                "Requests that failed after this member proposed them",
            ),
            slow_read_indexes: r.counter(
                "etcd_server_slow_read_indexes",
                "Read-index rounds longer than an election timeout",
            ),
            read_indexes_failed: r.counter("etcd_server_read_indexes_failed", "Failed read-index rounds"),
            health_success: r
                .counter_with_both_names("etcd_server_health_success", "Successful health checks"),
            health_failures: r.counter_with_both_names("etcd_server_health_failures", "Failed health checks"),
            leases_expired: r.also(
                ("etcd_debugging_server_lease_expired", "etcd_server_lease_expired"),
                "Leases that this member expired as the leader",
                Counter::default(),
            ),
            learners_promoted: r.add(
                "etcd_server_learner_promote_successes",
                "Learners to which this member gave a vote as the leader",
                Plain::default(),
            ),
            leases: r.gauge("setstone_leases", "Granted leases"),
            lease_keys: r.gauge("setstone_lease_keys", "Keys attached to leases"),
            quota_bytes: r.gauge("etcd_server_quota_backend_bytes", "Quota of the store, in bytes"),
            db_bytes: r
                .gauge("etcd_mvcc_db_total_size_in_bytes", "Size of the storage engine on disk, in bytes"),
            db_bytes_in_use: r.gauge(
                "etcd_mvcc_db_total_size_in_use_in_bytes",
                "Part of the size on disk that holds data, in bytes",
            ),
            keys: r.gauge("etcd_debugging_mvcc_keys_total", "Keys in the store"),
            revision: r.gauge("etcd_debugging_mvcc_current_revision", "Revision of the store"),
            compacted_revision: r.gauge("etcd_debugging_mvcc_compact_revision", "Last compacted revision"),
            follows: r.gauge(
                "setstone_follows",
                "1 in a standby, in a demoted cluster, and during a move from etcd",
            ),
            watch_streams: r.gauge("etcd_debugging_mvcc_watch_stream_total", "Open streams of watchers"),
            watchers: r.gauge("etcd_debugging_mvcc_watcher_total", "Watchers"),
            slow_watchers: r
                .gauge("etcd_debugging_mvcc_slow_watcher_total", "Watchers that read the history"),
            watch_events_sent: r.counter("etcd_debugging_mvcc_events", "Events sent to watchers"),
            watch_events_shared: r.counter(
                "setstone_watch_events_shared",
                "Events with at least one watcher when they were applied",
            ),
            watch_streams_fallen_behind: r.counter(
                "setstone_watch_streams_fallen_behind",
                "Times that a stream of watchers did not accept its events in time",
            ),
            fsync_seconds: r.add(
                "etcd_disk_wal_fsync_duration_seconds",
                "Duration of an fdatasync of the log, in seconds",
                disk_seconds(),
            ),
            engine_commit_seconds: r.add(
                "etcd_disk_backend_commit_duration_seconds",
                "Time to write an applied entry to the storage engine, in seconds",
                disk_seconds(),
            ),
            peer_round_trip_seconds: r.add(
                "etcd_network_peer_round_trip_time_seconds",
                "Time until a peer answered a heartbeat, in seconds",
                Family::new_with_constructor(round_trip),
            ),
            peer_send_failures: r.add(
                "etcd_network_peer_sent_failures",
                "Messages to a peer that could not be sent",
                Family::default(),
            ),
            client_bytes_received: r
                .counter("etcd_network_client_grpc_received_bytes", "Bytes of gRPC requests from clients"),
            client_bytes_sent: r
                .counter("etcd_network_client_grpc_sent_bytes", "Bytes of gRPC answers to clients"),
            snapshot_save_seconds: r.also(
                (
                    "etcd_snap_db_save_total_duration_seconds",
                    "etcd_debugging_snap_save_total_duration_seconds",
                ),
                "Time to create a snapshot, in seconds",
                Histogram::new(exponential_buckets(0.01, 2.0, 14)),
            ),
            apply_seconds: r.add(
                "setstone_apply_duration_seconds",
                "Time to apply a log entry, in seconds",
                apply_seconds(),
            ),
            batch_requests: r.add(
                "setstone_batch_requests",
                "Requests in one log entry",
                Histogram::new(exponential_buckets(1.0, 2.0, 11)),
            ),
            log_bytes: r.gauge("setstone_log_bytes", "Size of the log on disk, in bytes"),
            snapshot_bytes: r.gauge("setstone_snapshot_bytes", "Size of the newest snapshot, in bytes"),
            snapshots_made: r.counter("setstone_snapshots_made", "Snapshots created"),
            damage: damage::DamageMetrics::new(&mut r),
            changes: changes::ChangeMetrics::new(&mut r),
            follows_resize: r.gauge(
                "setstone_follows_resize",
                "Whether `setstone members resize` sets the desired number of pods",
            ),
            stateful_set_unreadable: r
                .gauge("setstone_stateful_set_unreadable", "1 if this pod cannot read its StatefulSet, and so does not follow scaling"),
            isolation: isolation::IsolationMetrics::new(&mut r),
            sharing: sharing::SharingMetrics::new(&mut r),
            standby: standby::StandbyMetrics::new(&mut r),
            snapshots_sent: r.counter("setstone_snapshots_sent", "Snapshots sent to peers"),
            snapshots_received: r.counter("setstone_snapshots_received", "Snapshots received from peers"),
            state_rebuild_seconds: r.add(
                "setstone_state_rebuild_seconds",
                "Duration of the last rebuild of the storage engine, in seconds",
                Gauge::default(),
            ),
            disk_free_bytes: r.gauge(
                "setstone_disk_free_bytes",
                "Free space on the data volume with the reserve file, in bytes; 0 if unknown, or with --disk-reserve 0",
            ),
            reserve_file_bytes: r.gauge(
                "setstone_reserve_file_bytes",
                "Space that the reserve file holds for a full volume, in bytes",
            ),
            disk_needed_bytes: r.gauge(
                "setstone_disk_needed_bytes",
                "Free space below which the member reports volume_short, in bytes; 0 if unknown, or with --disk-reserve 0",
            ),
            backup_time: r.gauge(
                "setstone_backup_time_seconds",
                "Time of the newest automatic backup, in seconds since the Unix epoch; 0 if there is none",
            ),
            backup_bytes: r.gauge("setstone_backup_bytes", "Size of the newest automatic backup, in bytes"),
            backup_interval: r.gauge(
                "setstone_backup_interval_seconds",
                "Interval between two automatic backups, in seconds; 0 if they are disabled",
            ),
            backup_failures: r.counter(
                "setstone_backup_failures",
                "Automatic backups that failed, or old ones that could not be removed, unless the folder has refused that",
            ),
            ready: r.gauge("setstone_ready", "1 if the member is ready"),
            needs_operator: r.gauge(
                "setstone_needs_operator",
                "1 while the member waits, and `setstone status` names a command that helps; also briefly in a normal start",
            ),
            client_connections: r.gauge("setstone_client_connections", "Open connections on the client port"),
            client_connections_accepted: r
                .counter("setstone_client_connections", "Connections accepted on the client port"),
            refused_connections: r.add(
                "setstone_refused_connections",
                "Connections closed before they sent a request",
                Family::default(),
            ),
            refused_requests: refused::requests(&mut r),
            slowed_reads: r.counter(
                "setstone_slowed_reads",
                "Times that reading was delayed because an address exceeded its limit",
            ),
            lost_spans: r.counter("setstone_lost_spans", "Spans of traces that did not reach the collector"),
            registry: Arc::new(r.0),
        }
    }

    /// Returns all metrics in the Prometheus text format 0.0.4 (`CONTENT_TYPE`).
    pub fn encode(&self) -> String {
        let mut text = String::new();
        // Writing into a String cannot fail.
        let _ = prometheus_text::encode(&mut text, &self.registry);
        plain::typed(&text)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use super::*;

    #[test]
    fn the_names_that_dashboards_read_are_there_with_their_types() {
        let metrics = Metrics::new();
        let round_trip = metrics.peer_round_trip_seconds.get_or_create_owned(&PeerLabel { To: "1".into() });
        round_trip.observe(0.001);
        let text = metrics.encode();
        for (name, kind) in [
            ("etcd_server_has_leader", "gauge"),
            ("etcd_server_health_success", "counter"),
            ("etcd_server_health_failures", "counter"),
            ("etcd_server_learner_promote_successes", "counter"),
            ("etcd_server_leader_changes_seen_total", "counter"),
            ("etcd_mvcc_db_total_size_in_bytes", "gauge"),
            ("etcd_mvcc_db_total_size_in_use_in_bytes", "gauge"),
            ("etcd_server_quota_backend_bytes", "gauge"),
            ("etcd_disk_wal_fsync_duration_seconds", "histogram"),
            ("etcd_disk_backend_commit_duration_seconds", "histogram"),
            ("etcd_network_peer_round_trip_time_seconds", "histogram"),
            ("etcd_server_proposals_committed_total", "gauge"),
            ("etcd_server_proposals_applied_total", "gauge"),
            ("etcd_server_proposals_pending", "gauge"),
            ("etcd_server_proposals_failed_total", "counter"),
            ("etcd_server_slow_read_indexes_total", "counter"),
            ("etcd_server_lease_expired_total", "counter"),
            ("etcd_debugging_mvcc_slow_watcher_total", "gauge"),
            ("etcd_debugging_mvcc_keys_total", "gauge"),
        ] {
            assert!(text.contains(&format!("# TYPE {name} {kind}\n")), "{name} is no {kind} in\n{text}");
            assert!(text.contains(&format!("# HELP {name} ")), "{name} has no help in\n{text}");
        }
        assert!(!text.contains("# EOF") && !text.contains("# UNIT"));
    }

    #[test]
    fn clones_share_their_numbers() {
        let metrics = Metrics::new();
        metrics.clone().proposals_failed.inc();
        assert!(metrics.encode().contains("etcd_server_proposals_failed_total 1\n"));
    }

    #[test]
    fn no_name_is_announced_twice() {
        let text = Metrics::new().encode();
        let mut names: Vec<_> = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")).collect();
        let all = names.len();
        names.sort_unstable();
        names.dedup_by_key(|line| line.split(' ').next());
        assert_eq!(names.len(), all);
    }
}
