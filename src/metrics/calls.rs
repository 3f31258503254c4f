//! Metrics of gRPC calls and of the requests behind them.
//!
//! The names and labels of calls are those of the gRPC library that etcd uses. The duration of a call is
//! measured once, and serves both `grpc_server_handling_seconds` and `etcd_server_request_duration_seconds`
//! for ranges.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use tokio::time::Instant;

use super::Metrics;
use super::timer::{Timer, TimerValues};

/// Names of the gRPC status codes, indexed by code.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];
const OK: usize = 0;
const CANCELED: i32 = 1;
const UNKNOWN: usize = 2;

/// Methods that wait for other clients, for hours if need be. They are not in `grpc_server_handling_seconds`,
/// because etcd's alerts take every slow unary call for a slow server.
const WAITING: [(&str, &str); 2] = [("v3lockpb.Lock", "Lock"), ("v3electionpb.Election", "Campaign")];

const fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

/// Bounds of `grpc_server_handling_seconds`, as in etcd.
const HANDLING: [Duration; 11] =
    [ms(5), ms(10), ms(25), ms(50), ms(100), ms(250), ms(500), ms(1000), ms(2500), ms(5000), ms(10_000)];
/// Bounds of `etcd_server_request_duration_seconds`, as in etcd.
const REQUEST: [Duration; 14] = [
    ms(1),
    ms(2),
    ms(4),
    ms(8),
    ms(16),
    ms(32),
    ms(64),
    ms(128),
    ms(256),
    ms(512),
    ms(1024),
    ms(2048),
    ms(4096),
    ms(8192),
];
/// The bounds of both.
const BOTH: [Duration; 25] = [
    ms(1),
    ms(2),
    ms(4),
    ms(5),
    ms(8),
    ms(10),
    ms(16),
    ms(25),
    ms(32),
    ms(50),
    ms(64),
    ms(100),
    ms(128),
    ms(250),
    ms(256),
    ms(500),
    ms(512),
    ms(1000),
    ms(1024),
    ms(2048),
    ms(2500),
    ms(4096),
    ms(5000),
    ms(8192),
    ms(10_000),
];

/// Counters of one gRPC method. Look them up once per method.
#[derive(Clone, Debug)]
pub struct MethodMetrics(Arc<Method>);

#[derive(Debug)]
struct Method {
    service: &'static str,
    name: &'static str,
    kind: &'static str,
    started: AtomicU64,
    /// Ended calls, indexed by status code.
    handled: [AtomicU64; CODES.len()],
    /// Messages of streams. A unary call has one of each, unless it fails.
    received: AtomicU64,
    sent: AtomicU64,
    durations: Durations,
}

/// Durations of successful and of failed requests.
#[derive(Debug)]
struct Durations {
    succeeded: Timer,
    failed: Timer,
}

impl Durations {
    fn new(bounds: &'static [Duration]) -> Self {
        Self { succeeded: Timer::new(bounds), failed: Timer::new(bounds) }
    }

    fn observe(&self, succeeded: bool, duration: Duration) {
        if succeeded { &self.succeeded } else { &self.failed }.observe(duration);
    }
}

impl MethodMetrics {
    /// Counts a received call.
    pub fn started(&self) {
        self.0.started.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts an answered call with its status code. An unknown code counts as `Unknown`.
    pub fn handled(&self, code: i32) {
        let handled = &self.0.handled;
        let known = usize::try_from(code).ok().and_then(|code| handled.get(code));
        if let Some(count) = known.or_else(|| handled.get(UNKNOWN)) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Counts a message from the client. For streams only.
    pub fn received(&self) {
        self.0.received.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a message to the client. For streams only.
    pub fn sent(&self) {
        self.0.sent.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a received call, and its end when the result is dropped.
    pub fn start(&self) -> Call {
        self.started();
        Call { method: self.clone(), since: Instant::now(), code: CANCELED }
    }
}

/// A call in progress. It counts as canceled if it is dropped before [`Call::ends`].
#[derive(Debug)]
pub struct Call {
    method: MethodMetrics,
    since: Instant,
    code: i32,
}

impl Call {
    /// Counts a message to the client. For streams only.
    pub fn sent(&self) {
        self.method.sent();
    }

    /// Sets the status code with which the call ends.
    pub fn ends(&mut self, code: i32) {
        self.code = code;
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.method.handled(self.code);
        self.method.0.durations.observe(self.code == OK as i32, self.since.elapsed());
    }
}

impl Method {
    fn labels(&self) -> [(&'static str, &'static str); 3] {
        [("grpc_method", self.name), ("grpc_service", self.service), ("grpc_type", self.kind)]
    }

    /// Numbers of received and sent messages.
    fn messages(&self) -> (u64, u64) {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        match self.kind {
            "unary" => (read(&self.started), self.handled.first().map_or(0, read)),
            _ => (read(&self.received), read(&self.sent)),
        }
    }

    fn is_waiting(&self) -> bool {
        WAITING.contains(&(self.service, self.name))
    }
}

/// Generates [`RequestKind`] and the labels of its variants from one list.
macro_rules! request_kinds {
    ($($kind:ident)*) => {
        /// Kind of a request that writes, or of a read-only transaction. The names are etcd's.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(missing_docs)]
        pub enum RequestKind { $($kind),* }

        /// Values of the label `type`, indexed by [`RequestKind`].
        const KINDS: &[&str] = &[$(stringify!($kind)),*];
    };
}

request_kinds! {
    Put DeleteRange Txn ReadonlyTxn Compaction Alarm
    LeaseGrant LeaseRevoke LeaseCheckpoint
    AuthEnable AuthDisable
    AuthUserAdd AuthUserDelete AuthUserChangePassword AuthUserGrantRole AuthUserRevokeRole
    AuthRoleAdd AuthRoleDelete AuthRoleGrantPermission AuthRoleRevokePermission
}

/// A request in progress. It counts as failed if it is dropped before [`TimedRequest::ends`].
#[derive(Debug)]
pub struct TimedRequest<'a> {
    durations: Option<&'a Durations>,
    since: Instant,
    has_succeeded: bool,
}

impl TimedRequest<'_> {
    /// Sets whether the request succeeded.
    pub fn ends(&mut self, succeeded: bool) {
        self.has_succeeded = succeeded;
    }
}

impl Drop for TimedRequest<'_> {
    fn drop(&mut self) {
        if let Some(durations) = self.durations {
            durations.observe(self.has_succeeded, self.since.elapsed());
        }
    }
}

/// Versions of etcd's API that clients name, 3.0 to 3.9, and a place for all others.
const CLIENT_VERSIONS: usize = 11;

/// All calls and requests of a member.
#[derive(Debug)]
pub(super) struct Calls {
    methods: Mutex<Vec<MethodMetrics>>,
    /// Indexed by [`RequestKind`].
    requests: Vec<Durations>,
    /// Unary calls and streams, by the version that the client names.
    clients: [[AtomicU64; CLIENT_VERSIONS]; 2],
}

impl Calls {
    pub(super) fn new() -> Self {
        Self {
            methods: Mutex::default(),
            requests: KINDS.iter().map(|_| Durations::new(&REQUEST)).collect(),
            clients: Default::default(),
        }
    }
}

impl Metrics {
    /// Returns the counters of a gRPC method. `kind` is `unary`, `server_stream`, `client_stream` or
    /// `bidi_stream`.
    pub fn method(&self, service: &'static str, method: &'static str, kind: &'static str) -> MethodMetrics {
        let mut methods = self.calls.methods.lock();
        let is_same = |known: &&MethodMetrics| (known.0.service, known.0.name) == (service, method);
        if let Some(known) = methods.iter().find(is_same) {
            return known.clone();
        }
        let new = MethodMetrics(Arc::new(Method {
            service,
            name: method,
            kind,
            started: AtomicU64::default(),
            handled: Default::default(),
            received: AtomicU64::default(),
            sent: AtomicU64::default(),
            durations: Durations::new(&BOTH),
        }));
        methods.push(new.clone());
        new
    }

    /// Measures a request until the result is dropped. `None` measures nothing.
    pub fn request(&self, kind: Option<RequestKind>) -> TimedRequest<'_> {
        let durations = kind.and_then(|kind| self.calls.requests.get(kind as usize));
        TimedRequest { durations, since: Instant::now(), has_succeeded: false }
    }

    /// Counts a call by the version of etcd's API that the client names in its metadata.
    pub fn client_request(&self, is_stream: bool, version: Option<&[u8]>) {
        let place = match version {
            Some([b'3', b'.', minor @ b'0'..=b'9']) => usize::from(minor - b'0'),
            _ => CLIENT_VERSIONS - 1,
        };
        let [unary, streams] = &self.calls.clients;
        if let Some(count) = if is_stream { streams } else { unary }.get(place) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Writes a counter of a family.
fn write_counter<const N: usize>(
    family: &mut MetricEncoder<'_>,
    labels: &[(&'static str, &str); N],
    value: u64,
) -> fmt::Result {
    ConstCounter::new(value).encode(family.encode_family(labels)?)
}

/// Writes a histogram of a family, unless it is empty.
fn write_histogram<const N: usize>(
    family: &mut MetricEncoder<'_>,
    labels: &[(&'static str, &str); N],
    reading: &TimerValues,
) -> fmt::Result {
    if reading.count == 0 {
        return Ok(());
    }
    let mut histogram = family.encode_family(labels)?;
    histogram.encode_histogram::<NoLabelSet>(reading.sum, reading.count, &reading.buckets, None)
}

impl Calls {
    fn write_messages(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let methods = self.methods.lock();
        let (name, help) = ("grpc_server_started", "Received gRPC calls");
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for MethodMetrics(method) in &*methods {
            write_counter(&mut family, &method.labels(), method.started.load(Ordering::Relaxed))?;
        }
        let (name, help) = ("grpc_server_handled", "Answered gRPC calls, by status code");
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for MethodMetrics(method) in &*methods {
            let [name, service, kind] = method.labels();
            for (code, count) in CODES.iter().zip(&method.handled) {
                let labels = [("grpc_code", *code), name, service, kind];
                write_counter(&mut family, &labels, count.load(Ordering::Relaxed))?;
            }
        }
        let (name, help) = ("grpc_server_msg_received", "Messages received in gRPC calls");
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for MethodMetrics(method) in &*methods {
            write_counter(&mut family, &method.labels(), method.messages().0)?;
        }
        let (name, help) = ("grpc_server_msg_sent", "Messages sent in gRPC calls");
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for MethodMetrics(method) in &*methods {
            write_counter(&mut family, &method.labels(), method.messages().1)?;
        }
        Ok(())
    }

    fn write_durations(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let methods = self.methods.lock();
        let (name, help) = ("grpc_server_handling_seconds", "Duration of gRPC calls, in seconds");
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
        for MethodMetrics(method) in methods.iter().filter(|method| !method.0.is_waiting()) {
            let Durations { succeeded, failed } = &method.durations;
            write_histogram(
                &mut family,
                &method.labels(),
                &TimerValues::of(&[succeeded, failed], &HANDLING),
            )?;
        }
        let (name, help) = ("etcd_server_request_duration_seconds", "Duration of requests, in seconds");
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
        let is_range = |method: &&MethodMetrics| method.0.name == "Range";
        let ranges = methods.iter().find(is_range).map(|method| ("Range", &method.0.durations));
        for (kind, durations) in KINDS.iter().copied().zip(&self.requests).chain(ranges) {
            for (success, timer) in [("true", &durations.succeeded), ("false", &durations.failed)] {
                let labels = [("success", success), ("type", kind)];
                write_histogram(&mut family, &labels, &TimerValues::of(&[timer], &REQUEST))?;
            }
        }
        Ok(())
    }

    fn write_clients(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let (name, help) =
            ("etcd_server_client_requests", "gRPC calls, by the version that the client names");
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (kind, counts) in ["unary", "stream"].into_iter().zip(&self.clients) {
            for (minor, count) in counts.iter().enumerate() {
                let count = count.load(Ordering::Relaxed);
                let version =
                    if minor < CLIENT_VERSIONS - 1 { format!("3.{minor}") } else { "unknown".into() };
                if count > 0 {
                    let labels = [("client_api_version", version.as_str()), ("type", kind)];
                    write_counter(&mut family, &labels, count)?;
                }
            }
        }
        Ok(())
    }
}

impl Collector for Calls {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.write_messages(&mut encoder)?;
        self.write_durations(&mut encoder)?;
        self.write_clients(&mut encoder)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use super::*;

    fn value(text: &str, series: &str) -> Option<f64> {
        text.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok())
    }

    #[test]
    fn calls_are_counted_by_method_and_code() {
        let metrics = Metrics::new();
        let put = metrics.method("etcdserverpb.KV", "Put", "unary");
        put.started();
        put.handled(0);
        put.handled(14);
        put.handled(99);
        put.handled(-1);
        let text = metrics.encode();
        let count = |code: &str| {
            let labels = "grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"";
            value(&text, &format!("grpc_server_handled_total{{grpc_code=\"{code}\",{labels}}}"))
        };
        assert_eq!(count("OK"), Some(1.0));
        assert_eq!(count("Unavailable"), Some(1.0));
        assert_eq!(count("Unknown"), Some(2.0), "codes that gRPC does not have");
        assert_eq!(count("NotFound"), Some(0.0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_is_measured_to_its_end() {
        let metrics = Metrics::new();
        let range = metrics.method("etcdserverpb.KV", "Range", "unary");
        let mut call = range.start();
        tokio::time::advance(ms(30)).await;
        call.ends(0);
        drop(call);
        drop(range.start());
        let watch = metrics.method("etcdserverpb.Watch", "Watch", "bidi_stream");
        let stream = watch.start();
        watch.received();
        stream.sent();
        stream.sent();
        let text = metrics.encode();
        let labels = "grpc_method=\"Range\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"";
        for (series, expected) in [
            (format!("grpc_server_started_total{{{labels}}}"), 2.0),
            (format!("grpc_server_handled_total{{grpc_code=\"Canceled\",{labels}}}"), 1.0),
            (format!("grpc_server_msg_received_total{{{labels}}}"), 2.0),
            (format!("grpc_server_msg_sent_total{{{labels}}}"), 1.0),
            (format!("grpc_server_handling_seconds_bucket{{{labels},le=\"0.025\"}}"), 1.0),
            (format!("grpc_server_handling_seconds_bucket{{{labels},le=\"0.05\"}}"), 2.0),
            (format!("grpc_server_handling_seconds_count{{{labels}}}"), 2.0),
            ("etcd_server_request_duration_seconds_sum{success=\"true\",type=\"Range\"}".into(), 0.03),
            ("etcd_server_request_duration_seconds_count{success=\"false\",type=\"Range\"}".into(), 1.0),
        ] {
            assert_eq!(value(&text, &series), Some(expected), "{series} in\n{text}");
        }
        let labels = "grpc_method=\"Watch\",grpc_service=\"etcdserverpb.Watch\",grpc_type=\"bidi_stream\"";
        assert_eq!(value(&text, &format!("grpc_server_msg_received_total{{{labels}}}")), Some(1.0));
        assert_eq!(value(&text, &format!("grpc_server_msg_sent_total{{{labels}}}")), Some(2.0));
    }

    #[tokio::test(start_paused = true)]
    async fn requests_that_wait_for_other_clients_do_not_look_slow() {
        let metrics = Metrics::new();
        let lock = metrics.method("v3lockpb.Lock", "Lock", "unary").start();
        tokio::time::advance(ms(60_000)).await;
        drop(lock);
        let text = metrics.encode();
        assert!(text.contains("grpc_server_started_total{grpc_method=\"Lock\""));
        assert!(!text.contains("grpc_server_handling_seconds_count{grpc_method=\"Lock\""), "{text}");
    }

    #[test]
    fn a_request_that_is_given_up_has_failed() {
        let metrics = Metrics::new();
        metrics.request(Some(RequestKind::Put)).ends(true);
        drop(metrics.request(Some(RequestKind::Txn)));
        let text = metrics.encode();
        let count =
            |labels: &str| value(&text, &format!("etcd_server_request_duration_seconds_count{{{labels}}}"));
        assert_eq!(count("success=\"true\",type=\"Put\""), Some(1.0));
        assert_eq!(count("success=\"false\",type=\"Txn\""), Some(1.0));
        assert_eq!(count("success=\"true\",type=\"Txn\""), None);
    }

    #[test]
    fn clients_are_counted_by_the_version_they_name() {
        let metrics = Metrics::new();
        for version in [Some(&b"3.6"[..]), Some(b"3.6"), Some(b"4.1"), Some(b"3.10"), None] {
            metrics.client_request(false, version);
        }
        metrics.client_request(true, Some(b"3.5"));
        let text = metrics.encode();
        let count = |version: &str, kind: &str| {
            let labels = format!("client_api_version=\"{version}\",type=\"{kind}\"");
            value(&text, &format!("etcd_server_client_requests_total{{{labels}}}"))
        };
        assert_eq!((count("3.6", "unary"), count("unknown", "unary")), (Some(2.0), Some(3.0)));
        assert_eq!(count("3.5", "stream"), Some(1.0));
    }
}
