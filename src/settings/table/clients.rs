//! What clients may ask for, and what the member reports about it.

use crate::config::{Traces, duration};
use crate::limits;
use crate::settings::draft::Draft;
use crate::settings::setting::Setting;
use crate::settings::values::{
    boolean, bytes, choice, list, log_filter, number, path, put, some, time_or_never,
};

const TRACING: &str = "use --enable-distributed-tracing and the flags --distributed-tracing-…";

pub(super) const LIMITS: &[Setting] = &[
    Setting::new("max-txn-ops", "N", |d, text| put(&mut d.config.requests.txn_operations, number(text)))
        .help("Maximum number of conditions in a transaction, and of operations in each of its branches, at most 1048576")
        .by_default("128"),
    Setting::new("max-request-bytes", "BYTES", |d, text| put(&mut d.config.requests.request_bytes, bytes(text)))
        .help("Maximum size of a write, at most 64MiB")
        .by_default("1.5 MiB"),
    Setting::new("max-concurrent-streams", "N", concurrent_streams)
        .help("Maximum number of concurrent requests on one client connection. The default is also the upper limit, and what 0 means")
        .by_default("262144"),
    Setting::new("max-connections-per-address", "N", |d, text| put(&mut d.config.per_address.connections, number(text)))
        .help("Maximum number of open connections from one client, that is from one IPv4 address or one IPv6 /64 network")
        .by_default("16384"),
    Setting::new("max-requests-per-address", "N", |d, text| put(&mut d.config.per_address.requests_per_second, number(text)))
        .help("Maximum number of requests and new connections per second from one client address. The member refuses the rest. 0 means no limit")
        .by_default("0"),
    Setting::new("max-bytes-per-address", "BYTES", |d, text| put(&mut d.config.per_address.bytes_per_second, bytes(text)))
        .help("Maximum number of bytes per second that the member reads from one client address. 0 means no limit")
        .by_default("0"),
    Setting::new("max-open-files", "N", |d, text| some(&mut d.config.internal.max_open_files, number(text)))
        .help("Maximum number of file descriptors for connections and files together, at least 256. By default it is the limit of the process"),
    Setting::new("memory-budget", "BYTES", |d, text| some(&mut d.config.internal.memory_budget, memory_budget(text)))
        .help("Memory for the requests, answers and watchers of all clients, at least 16MiB. By default it is a quarter of the container's memory limit, or 1GiB without one"),
    Setting::new("serve-when-slow", "", |d, text| put(&mut d.config.internal.serve_when_slow, boolean(text)))
        .help("Keep clients while this member's disk is far slower than those of the others, because they know no other member")
        .in_etcd("serve-when-slow", "true"),
    Setting::new("allow-stale-reads", "", |d, text| put(&mut d.config.internal.allows_stale_reads, boolean(text)))
        .help("While the cluster is a standby, answer linearizable reads with its own data, which may be old. A client that also writes to the primary can then take a lock that is held"),
    Setting::new("watch-progress-notify-interval", "TIME", |d, text| put(&mut d.config.tuning.watch_progress_interval, duration::parse(text)))
        .help("Interval between progress notifications to an idle watcher, at least 100ms")
        .by_default("10m"),
];

pub(super) const REPORTS: &[Setting] = &[
    Setting::new("log", "FILTER", |d, text| put(&mut d.process.log, log_filter(text)))
        .help("Log level (error, warn, info or debug), or levels by module, such as setstone=debug,warn. Of openraft, only errors are logged unless the filter names it")
        .by_default("info")
        .not_in_etcd("use --log-level")
        .of_process(),
    Setting::new("log-format", "text|json", |d, text| put(&mut d.process.logs_json, choice(text, "a log format", &[("text", false), ("json", true)])))
        .help("Format of the log, which goes to standard error")
        .by_default("text")
        .not_in_etcd("use etcd's --log-format or ETCD_LOG_FORMAT")
        .of_process(),
    Setting::new("warning-unary-request-duration", "TIME", |d, text| put(&mut d.config.slow_requests.request, duration::parse(text)))
        .help("Time from which on a request is slow. The log then names it, with the stages in which it spent the time")
        .by_default("100ms")
        .in_etcd("warning-unary-request-duration", "300ms"),
    Setting::new("warning-apply-duration", "TIME", |d, text| put(&mut d.config.slow_requests.apply, time_or_never(text)))
        .help("Time for applying a request from which on the log names it, as etcd's does")
        .by_default("never")
        .in_etcd("warning-apply-duration", "100ms"),
    Setting::new("audit-log", "FILE|stdout", |d, text| some(&mut d.config.internal.audit_log, path(text)))
        .help("Write a line of JSON for each write, login, denial and administrative call that this member gets. The file may be rotated at any time"),
    Setting::new("audit-prefixes", "LIST", audit_prefixes)
        .help("With --audit-log: log calls on keys only if a key has one of these prefixes, separated by commas"),
    Setting::new("trace-collector", "HOST:PORT", trace_collector)
        .help("OpenTelemetry collector that gets traces of calls, by OTLP over gRPC without TLS")
        .not_in_etcd(TRACING),
    Setting::new("trace-sampling-rate", "N", trace_sampling_rate)
        .help("With --trace-collector: number of calls out of a million that begin a trace. Calls that belong to a trace of their caller follow the caller's decision")
        .by_default("0")
        .not_in_etcd(TRACING),
];

fn concurrent_streams(draft: &mut Draft, text: &str) -> Result<(), String> {
    let count = number(text).map(|count| if count == 0 { limits::STREAMS_PER_CONNECTION } else { count });
    put(&mut draft.config.requests.concurrent_streams, count)
}

fn memory_budget(text: &str) -> Result<usize, String> {
    let (size, least) = (bytes(text)?, limits::MEMORY_BUDGET_MIN_BYTES);
    if size < least { Err(format!("too small; use at least {}MiB", least >> 20)) } else { Ok(size) }
}

fn audit_prefixes(draft: &mut Draft, text: &str) -> Result<(), String> {
    if draft.config.internal.audit_log.is_none() {
        draft.warnings.push("audit-prefixes has no effect without audit-log".into());
    }
    put(&mut draft.config.internal.audit_prefixes, Ok(list(text)))
}

fn trace_collector(draft: &mut Draft, text: &str) -> Result<(), String> {
    let (collector, service, instance) = (text.to_owned(), "setstone".into(), draft.config.name.clone());
    some(&mut draft.config.traces, Ok(Traces { collector, service, instance, per_million: 0 }))
}

fn trace_sampling_rate(draft: &mut Draft, text: &str) -> Result<(), String> {
    let per_million = number(text)?;
    match &mut draft.config.traces {
        Some(traces) => traces.per_million = per_million,
        None => draft.warnings.push("trace-sampling-rate has no effect without trace-collector".into()),
    }
    Ok(())
}
