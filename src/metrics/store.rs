//! Metrics of the operations that a member executes on its store, with etcd's names.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

use super::Registrar;

/// Operations on keys and leases, and the upkeep of the store.
#[derive(Clone, Debug)]
pub struct StoreMetrics {
    /// `etcd_mvcc_range_total`: ranges that clients read, also in transactions.
    pub ranges: Counter,
    /// `etcd_mvcc_put_total`: applied puts.
    pub puts: Counter,
    /// `etcd_mvcc_delete_total`: applied deletions of ranges.
    pub deletes: Counter,
    /// `etcd_mvcc_txn_total`: transactions with more than one operation.
    pub txns: Counter,
    /// `etcd_debugging_mvcc_total_put_size_in_bytes`: bytes of keys and values in applied puts.
    pub put_bytes: Gauge,
    /// `etcd_debugging_lease_granted_total`: applied grants of leases.
    pub leases_granted: Counter,
    /// `etcd_debugging_lease_revoked_total`: leases that were revoked or expired.
    pub leases_revoked: Counter,
    /// `etcd_debugging_lease_renewed_total`: renewals, counted by the leader.
    pub leases_renewed: Counter,
    /// `etcd_debugging_lease_ttl_total`: times to live of granted leases, in seconds.
    pub lease_seconds: Histogram,
    /// `etcd_server_slow_apply_total`: log entries that took more than 100 ms to apply.
    pub slow_applies: Counter,
    /// `etcd_mvcc_hash_duration_seconds`: time to hash the whole store, in seconds.
    pub hash_seconds: Histogram,
    /// `etcd_mvcc_hash_rev_duration_seconds`: time to hash the store at a revision, in seconds.
    pub hash_revision_seconds: Histogram,
    /// `etcd_disk_backend_defrag_duration_seconds`: duration of defragmentations, in seconds.
    pub defragment_seconds: Histogram,
    /// `etcd_disk_defrag_inflight`: defragmentations in progress.
    pub defragmenting: Gauge,
    /// `etcd_disk_backend_snapshot_duration_seconds`: time in which a client fetched a snapshot, in seconds.
    pub backup_seconds: Histogram,
    /// `etcd_debugging_mvcc_db_compaction_keys_total`: records that compaction removed.
    pub compacted_records: Counter,
    /// `etcd_debugging_mvcc_db_compaction_total_duration_milliseconds`: duration of compactions.
    pub compaction_millis: Histogram,
    /// `etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds`: duration of the single steps of
    /// compactions, in which writes wait.
    pub compaction_step_millis: Histogram,
    /// `etcd_debugging_mvcc_db_compaction_last`: end of the last compaction, in seconds since 1970.
    pub last_compaction: Gauge,
    /// `etcd_server_snapshot_apply_in_progress_total`: 1 while a snapshot of the leader replaces the state.
    pub installing_snapshot: Gauge,
    /// `etcd_disk_wal_write_bytes_total`: bytes written to the log, with padding.
    pub log_written_bytes: Gauge,
}

/// Buckets from 10 milliseconds to 3 minutes, for work on the whole store.
fn long_seconds() -> Histogram {
    Histogram::new(exponential_buckets(0.01, 2.0, 15))
}

impl StoreMetrics {
    pub(super) fn new(r: &mut Registrar) -> Self {
        let lease_seconds = Histogram::new(exponential_buckets(1.0, 2.0, 24));
        Self {
            ranges: r.counter("etcd_mvcc_range", "Ranges that clients read, also in transactions"),
            puts: r.counter("etcd_mvcc_put", "Applied puts"),
            deletes: r.counter("etcd_mvcc_delete", "Applied deletions of ranges"),
            txns: r.counter("etcd_mvcc_txn", "Transactions with more than one operation"),
            put_bytes: r.gauge(
                "etcd_debugging_mvcc_total_put_size_in_bytes",
                "Bytes of keys and values in applied puts",
            ),
            leases_granted: r.counter("etcd_debugging_lease_granted", "Applied grants of leases"),
            leases_revoked: r.counter("etcd_debugging_lease_revoked", "Leases that were revoked or expired"),
            leases_renewed: r.counter("etcd_debugging_lease_renewed", "Renewals, counted by the leader"),
            lease_seconds: r.add(
                "etcd_debugging_lease_ttl_total",
                "Times to live of granted leases, in seconds",
                lease_seconds,
            ),
            slow_applies: r
                .counter("etcd_server_slow_apply", "Log entries that took more than 100 ms to apply"),
            hash_seconds: r.add(
                "etcd_mvcc_hash_duration_seconds",
                "Time to hash the whole store, in seconds",
                long_seconds(),
            ),
            hash_revision_seconds: r.add(
                "etcd_mvcc_hash_rev_duration_seconds",
                "Time to hash the store at a revision, in seconds",
                long_seconds(),
            ),
            defragment_seconds: r.add(
                "etcd_disk_backend_defrag_duration_seconds",
                "Duration of defragmentations, in seconds",
                Histogram::new(exponential_buckets(0.1, 2.0, 13)),
            ),
            defragmenting: r.gauge("etcd_disk_defrag_inflight", "Defragmentations in progress"),
            backup_seconds: r.add(
                "etcd_disk_backend_snapshot_duration_seconds",
                "Time in which a client fetched a snapshot, in seconds",
                Histogram::new(exponential_buckets(0.01, 2.0, 17)),
            ),
            compacted_records: r
                .counter("etcd_debugging_mvcc_db_compaction_keys", "Records that compaction removed"),
            compaction_millis: r.add(
                "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
                "Duration of compactions, in milliseconds",
                Histogram::new(exponential_buckets(100.0, 2.0, 14)),
            ),
            compaction_step_millis: r.add(
                "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
                "Duration of the steps of compactions, in which writes wait, in milliseconds",
                Histogram::new(exponential_buckets(1.0, 2.0, 13)),
            ),
            last_compaction: r.gauge(
                "etcd_debugging_mvcc_db_compaction_last",
                "End of the last compaction, in seconds since 1970",
            ),
            installing_snapshot: r.gauge(
                "etcd_server_snapshot_apply_in_progress_total",
                "1 while a snapshot of the leader replaces the state",
            ),
            log_written_bytes: r
                .gauge("etcd_disk_wal_write_bytes_total", "Bytes written to the log, with padding"),
        }
    }
}
