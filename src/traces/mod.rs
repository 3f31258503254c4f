//! Traces with OpenTelemetry: a span for each sampled unary call, which a collector receives.
//!
//! * `parent`: the trace that the caller belongs to
//! * `span`: a call that has ended, and its message
//! * `retry`: when a request to the collector is repeated
//! * `export`: sends spans to the collector

mod export;
mod parent;
mod retry;
mod span;

use std::fmt;
use std::sync::Arc;

use http::HeaderMap;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::mpsc;

pub use export::Exporter;
use parent::Parent;
pub use span::Call;
use span::Span;

use crate::config::Traces;
use crate::env::{Clock, Env, Random};

/// Number of spans that wait to be sent. Further ones are lost.
const TRACE_QUEUE: usize = 2048;

/// Decides which calls are traced, and takes their spans.
#[derive(Clone)]
pub struct Tracer {
    spans: mpsc::Sender<Span>,
    /// Spans that the queue had no room for, or the collector did not take.
    lost: Counter,
    /// Number of calls out of a million that begin a trace.
    per_million: u32,
    clock: Arc<dyn Clock>,
    random: Arc<dyn Random>,
}

/// The place of a call in a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Context {
    trace: [u8; 16],
    span: [u8; 8],
    parent: Option<[u8; 8]>,
}

impl Tracer {
    /// Returns the tracer of a member, and the task that sends its spans. Counts in `lost` the spans that do not
    /// reach the collector.
    pub fn new(traces: &Traces, env: &Env, lost: Counter) -> (Self, Exporter) {
        let (spans, queue) = mpsc::channel(TRACE_QUEUE);
        let exporter = Exporter::new(traces, env, queue, lost.clone());
        let (clock, random) = (env.clock.clone(), env.random.clone());
        (Self { spans, lost, per_million: traces.per_million, clock, random }, exporter)
    }

    /// Returns the place of a call in its trace; `None` if the trace is not sampled. The caller decides that, if it
    /// belongs to a trace.
    pub fn begin(&self, headers: &HeaderMap) -> Option<Context> {
        let parent = Parent::of(headers);
        let is_sampled = match parent {
            Some(parent) => parent.is_sampled,
            None => self.per_million > 0 && self.random.next_u64() % 1_000_000 < u64::from(self.per_million),
        };
        is_sampled.then(|| Context {
            trace: parent.map_or_else(|| self.new_trace(), |parent| parent.trace),
            span: (self.random.next_u64() | 1).to_be_bytes(),
            parent: parent.map(|parent| parent.span),
        })
    }

    /// Takes a call that has just ended. Never waits: if the queue is full, the span is lost.
    pub fn end(&self, context: Context, call: Call) {
        let span = Span { context, ended_unix_nanos: self.clock.unix_nanos(), call };
        if self.spans.try_send(span).is_err() {
            self.lost.inc();
        }
    }

    /// Returns a new ID. It is never zero, which stands for no trace.
    fn new_trace(&self) -> [u8; 16] {
        let (high, low) = (self.random.next_u64(), self.random.next_u64() | 1);
        (u128::from(high) << 64 | u128::from(low)).to_be_bytes()
    }
}

impl fmt::Debug for Tracer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tracer").field("per_million", &self.per_million).finish_non_exhaustive()
    }
}
