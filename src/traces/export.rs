//! Sends spans to the collector, in batches.

use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::Channel;

use super::retry;
use super::span::{Span, text};
use crate::config::Traces;
use crate::env::{Env, Random};
use crate::limits;
use crate::proto::traces::trace_service_client::TraceServiceClient;
use crate::proto::traces::{
    self as otlp, ExportTraceServiceRequest, InstrumentationScope, Resource, ResourceSpans, ScopeSpans,
};
use crate::transport::channel;

/// Number of spans in one request to the collector.
const TRACE_BATCH: usize = 512;
/// Time for which a span waits for others, so that they are sent together.
const TRACE_DELAY: Duration = Duration::from_secs(1);
/// Maximum time for a request to the collector.
const TRACE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after the first attempt within which a request is repeated. It covers a restart of the collector.
const TRACE_RETRY_TIME: Duration = Duration::from_mins(1);

/// Sends the spans of a member to the collector.
#[derive(Debug)]
pub struct Exporter {
    queue: mpsc::Receiver<Span>,
    collector: TraceServiceClient<Channel>,
    address: Uri,
    resource: Resource,
    lost: Counter,
    random: Arc<dyn Random>,
    /// Whether the log says that the collector takes no spans.
    is_failure_known: bool,
}

impl Exporter {
    pub(super) fn new(traces: &Traces, env: &Env, queue: mpsc::Receiver<Span>, lost: Counter) -> Self {
        let mut attributes = vec![text("service.name", traces.service.clone())];
        if !traces.instance.is_empty() {
            attributes.push(text("service.instance.id", traces.instance.clone()));
        }
        let resource = Resource { attributes };
        let address = traces.uri().unwrap_or_default();
        let collector = TraceServiceClient::new(channel(&address, env));
        Self {
            queue,
            collector,
            address,
            resource,
            lost,
            random: env.random.clone(),
            is_failure_known: false,
        }
    }

    /// Runs until `closing` is cancelled and the spans before that are sent, or lost.
    pub async fn run(mut self, closing: CancellationToken) {
        let mut batch = Vec::new();
        loop {
            let gathering = gather(&mut self.queue, &mut batch);
            let is_closing = closing.run_until_cancelled(gathering).await.is_none();
            if is_closing {
                self.queue.close();
                while let Ok(span) = self.queue.try_recv() {
                    batch.push(span);
                }
            }
            if !batch.is_empty() {
                self.deliver(std::mem::take(&mut batch), &closing).await;
            }
            if is_closing || (self.queue.is_closed() && self.queue.is_empty()) {
                return;
            }
        }
    }

    /// Sends a batch, and repeats that after failures that may pass. `closing` ends a pause, and allows one more attempt.
    async fn deliver(&mut self, batch: Vec<Span>, closing: &CancellationToken) {
        let (count, began) = (batch.len() as u64, Instant::now());
        let spans: Vec<_> = batch.into_iter().map(Span::encoded).collect();
        for retries in 0.. {
            let is_last = closing.is_cancelled();
            let limit = if is_last { limits::STOP_STEP } else { TRACE_TIMEOUT };
            let Err(status) = self.send(spans.clone(), limit).await else { return };
            let left = TRACE_RETRY_TIME.saturating_sub(began.elapsed());
            let pause = retry::pause(&status, retries, self.random.next_u64());
            let Some(pause) = pause.filter(|pause| !is_last && *pause <= left) else {
                return self.count_lost(count, status.message());
            };
            closing.run_until_cancelled(sleep(pause)).await;
        }
    }

    /// Makes one attempt. Spans that the collector rejects in a successful answer are lost: OTLP forbids to repeat them.
    async fn send(&mut self, spans: Vec<otlp::Span>, limit: Duration) -> Result<(), Status> {
        let scope =
            InstrumentationScope { name: "setstone".into(), version: env!("CARGO_PKG_VERSION").into() };
        let scope_spans = vec![ScopeSpans { scope: Some(scope), spans }];
        let resource_spans = vec![ResourceSpans { resource: Some(self.resource.clone()), scope_spans }];
        let sent = self.collector.export(ExportTraceServiceRequest { resource_spans });
        let late = |_| Status::deadline_exceeded(format!("no answer within {limit:?}"));
        let answer = timeout(limit, sent).await.map_err(late)??;
        let rejected = answer.into_inner().partial_success.unwrap_or_default();
        self.count_lost(rejected.rejected_spans.try_into().unwrap_or(0), &rejected.error_message);
        Ok(())
    }

    fn count_lost(&mut self, lost: u64, reason: &str) {
        self.lost.inc_by(lost);
        if lost > 0 && !self.is_failure_known {
            tracing::warn!(collector = %crate::error::without_passwords(&self.address.to_string()), reason, "the collector does not take all traces");
        }
        self.is_failure_known = lost > 0;
    }
}

/// Fills `batch`: waits for a first span, and then a short time for others.
async fn gather(queue: &mut mpsc::Receiver<Span>, batch: &mut Vec<Span>) {
    let Some(first) = queue.recv().await else { return };
    batch.push(first);
    let deadline = Instant::now() + TRACE_DELAY;
    while batch.len() < TRACE_BATCH {
        match timeout_at(deadline, queue.recv()).await {
            Ok(Some(span)) => batch.push(span),
            Ok(None) | Err(_) => return,
        }
    }
}
