//! Traces of calls, as a collector receives them.
//!
//! `OTELCOL` names a collector of OpenTelemetry (`.ci/collector` makes one), or it is in the path.

use std::sync::atomic::{AtomicBool, Ordering};

use harness::command::tool;
use harness::ports::free_address;
use harness::waiting;
use setstone::config::Traces;
use setstone::{Config, Node};
use setstone_proto::etcdserverpb::kv_client::KvClient;
use setstone_proto::etcdserverpb::{PutRequest, RangeRequest};
use setstone_proto::traces::any_value::Value;
use setstone_proto::traces::trace_service_server::{TraceService, TraceServiceServer};
use setstone_proto::traces::{ExportTraceServiceRequest, ExportTraceServiceResponse, Span};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

use crate::process;
use crate::support::{ClientPort as _, started};

/// Passes on the spans that it receives, each with the name of its service.
struct Collector(mpsc::UnboundedSender<(String, Span)>);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        for part in request.into_inner().resource_spans {
            let service = text_of("service.name", &part.resource.unwrap().attributes);
            for span in part.scope_spans.into_iter().flat_map(|scope| scope.spans) {
                self.0.send((service.clone(), span)).unwrap();
            }
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

fn text_of(key: &str, attributes: &[setstone_proto::traces::KeyValue]) -> String {
    let found = attributes.iter().find(|attribute| attribute.key == key);
    match found.and_then(|attribute| attribute.value.clone()?.value) {
        Some(Value::StringValue(text)) => text,
        other => panic!("{key} is {other:?}"),
    }
}

/// Starts a collector. Returns its address, and the spans.
async fn collector() -> (String, mpsc::UnboundedReceiver<(String, Span)>) {
    let (spans, received) = mpsc::unbounded_channel();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = tonic::transport::Server::builder().add_service(TraceServiceServer::new(Collector(spans)));
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    (address, received)
}

async fn traced(collector: &str, per_million: u32) -> (Node, KvClient<tonic::transport::Channel>) {
    let traces =
        Traces { collector: collector.into(), service: "shop".into(), instance: String::new(), per_million };
    let node = started(Config { traces: Some(traces), ..Config::in_memory("traced") }).await;
    let client = KvClient::new(crate::support::channel(node.addresses().client).await);
    (node, client)
}

fn within<T>(parent: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("traceparent", parent.parse().unwrap());
    request
}

#[tokio::test]
async fn calls_continue_the_traces_of_their_callers() {
    let (address, mut spans) = collector().await;
    let (node, mut client) = traced(&address, 0).await;
    let parent = |sampled| format!("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-0{sampled}");
    let put = || PutRequest { key: "k".into(), ..PutRequest::default() };
    let range = |key: &'static str| RangeRequest { key: key.into(), ..RangeRequest::default() };
    client.range(range("k")).await.unwrap();
    client.range(within(&parent(0), range("k"))).await.unwrap();
    client.put(within(&parent(1), put())).await.unwrap();
    client.range(within(&parent(1), range(""))).await.unwrap_err();
    // A stop sends what waits.
    node.shutdown().await;

    let (service, span) = spans.recv().await.unwrap();
    assert_eq!(
        (service.as_str(), span.name.as_str()),
        ("shop", "etcdserverpb.KV/Put"),
        "the first two are not sampled"
    );
    assert_eq!(span.trace_id, 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736_u128.to_be_bytes()[..]);
    assert_eq!(span.parent_span_id, 0x00f0_67aa_0ba9_02b7_u64.to_be_bytes()[..]);
    assert_eq!(span.span_id.len(), 8);
    assert!(span.start_time_unix_nano < span.end_time_unix_nano);
    assert_eq!(text_of("rpc.response.status_code", &span.attributes), "OK");
    assert!(span.attributes.iter().any(|attribute| attribute.key == "setstone.disk_seconds"), "{span:?}");
    let (_, failed) = spans.recv().await.unwrap();
    assert_eq!(text_of("rpc.response.status_code", &failed.attributes), "INVALID_ARGUMENT");
    assert_eq!(failed.status, None, "the client's fault");
    assert_ne!(failed.span_id, span.span_id);
    assert!(spans.try_recv().is_err());
}

#[tokio::test]
async fn calls_without_a_trace_begin_one_at_the_given_rate() {
    let (address, mut spans) = collector().await;
    let (node, mut client) = traced(&address, 1_000_000).await;
    let range = || RangeRequest { key: "k".into(), ..RangeRequest::default() };
    client.range(range()).await.unwrap();
    client.range(range()).await.unwrap();
    let (one, other) = (spans.recv().await.unwrap().1, spans.recv().await.unwrap().1);
    assert!(one.parent_span_id.is_empty() && one.trace_id.len() == 16);
    assert_ne!(one.trace_id, other.trace_id);
    assert_eq!(metric(&node), 0);
    node.shutdown().await;
}

/// Returns how many spans were lost.
fn metric(node: &Node) -> u64 {
    crate::support::metric(node, "setstone_lost_spans_total") as u64
}

#[tokio::test]
async fn a_missing_collector_costs_only_the_spans() {
    let (node, mut client) = traced(&free_address().to_string(), 1_000_000).await;
    for _ in 0..3 {
        client.put(PutRequest { key: "k".into(), ..PutRequest::default() }).await.unwrap();
    }
    // The stop ends the retries.
    node.shutdown().await;
    waiting::eventually("the spans are lost", || metric(&node) == 3).await;
}

/// A collector that is unavailable for the first request.
struct Restarting(Collector, AtomicBool);

#[tonic::async_trait]
impl TraceService for Restarting {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        if self.1.swap(true, Ordering::Relaxed) {
            self.0.export(request).await
        } else {
            Err(Status::unavailable("it restarts"))
        }
    }
}

#[tokio::test]
async fn spans_are_sent_again_when_the_collector_was_unavailable() {
    let (sender, mut spans) = mpsc::unbounded_channel();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let service = TraceServiceServer::new(Restarting(Collector(sender), AtomicBool::new(false)));
    let server = tonic::transport::Server::builder().add_service(service);
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    let (node, mut client) = traced(&address, 1_000_000).await;
    client.put(PutRequest { key: "k".into(), ..PutRequest::default() }).await.unwrap();
    let (_, span) = waiting::until("the span arrives", async || spans.try_recv().ok()).await;
    assert_eq!((span.name.as_str(), metric(&node)), ("etcdserverpb.KV/Put", 0));
    node.shutdown().await;
}

#[tokio::test]
#[ignore = "weekly traces: needs collector"]
async fn a_real_collector_understands_the_spans() {
    let address = free_address();
    let settings = format!(
        "yaml:{{receivers: {{otlp: {{protocols: {{grpc: {{endpoint: '{address}'}}}}}}}}, exporters: {{debug: {{verbosity: detailed}}}}, \
         service: {{telemetry: {{metrics: {{level: none}}}}, pipelines: {{traces: {{receivers: [otlp], exporters: [debug]}}}}}}}}"
    );
    let directory = tempfile::tempdir().unwrap();
    let mut collector =
        harness::Process::start_with_one_log(&mut tool("OTELCOL", "otelcol", &["--config", &settings]));
    collector.until("the collector listens", |_| std::net::TcpStream::connect(address).is_ok()).await;
    let address = address.to_string();
    let more = ["--trace-collector", &address, "--trace-sampling-rate", "1000000", "--name", "a"];
    let member = process::start(&directory.path().join("data"), &more).await;
    setstone::client::Kv::put(&member.remote(), "k", "v").await.unwrap();
    let parts = [
        "service.name: Str(setstone)",
        "service.instance.id: Str(a)",
        "etcdserverpb.KV/Put",
        "setstone.disk_seconds: Double(",
    ];
    collector
        .until("the span arrives", |collector| parts.iter().all(|part| collector.log().contains(part)))
        .await;
}
