//! Sends spans to the collector, in batches.

use std::time::Duration;

use http::Uri;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use super::span::{Span, text};
use crate::config::Traces;
use crate::env::Env;
use crate::limits;
use crate::proto::traces::trace_service_client::TraceServiceClient;
use crate::proto::traces::{
    ExportTraceServiceRequest, InstrumentationScope, Resource, ResourceSpans, ScopeSpans,
};
use crate::transport::channel;

/// Sends the spans of a member to the collector.
#[derive(Debug)]
pub struct Exporter {
    queue: mpsc::Receiver<Span>,
    collector: TraceServiceClient<Channel>,
    address: Uri,
    resource: Resource,
    lost: Counter,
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
        Self { queue, collector, address, resource, lost, is_failure_known: false }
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
            let limit = if is_closing { limits::STOP_STEP } else { limits::TRACE_TIMEOUT };
            if !batch.is_empty() {
                self.send(std::mem::take(&mut batch), limit).await;
            }
            if is_closing || (self.queue.is_closed() && self.queue.is_empty()) {
                return;
            }
        }
    }

    async fn send(&mut self, batch: Vec<Span>, limit: Duration) {
        let count = batch.len() as u64;
        let scope =
            InstrumentationScope { name: "setstone".into(), version: env!("CARGO_PKG_VERSION").into() };
        let spans = batch.into_iter().map(Span::encoded).collect();
        let scope_spans = vec![ScopeSpans { scope: Some(scope), spans }];
        let resource_spans = vec![ResourceSpans { resource: Some(self.resource.clone()), scope_spans }];
        let sent = self.collector.export(ExportTraceServiceRequest { resource_spans });
        let (lost, reason) = match timeout(limit, sent).await {
            Ok(Ok(answer)) => {
                let rejected = answer.into_inner().partial_success.unwrap_or_default();
                (rejected.rejected_spans.try_into().unwrap_or(0), rejected.error_message)
            }
            Ok(Err(status)) => (count, status.message().to_owned()),
            Err(_) => (count, format!("no answer within {limit:?}")),
        };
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
    let deadline = Instant::now() + limits::TRACE_DELAY;
    while batch.len() < limits::TRACE_BATCH {
        match timeout_at(deadline, queue.recv()).await {
            Ok(Some(span)) => batch.push(span),
            Ok(None) | Err(_) => return,
        }
    }
}
