//! Traces of calls, for OpenTelemetry.

use std::sync::Arc;

use super::Instance;
use crate::env::system_names::SystemNames;
use crate::supervisor::Task;
use crate::traces::Tracer;

impl Instance {
    /// Starts to trace calls, if the configuration names a collector.
    pub(super) fn tracer(&self) -> Option<Tracer> {
        let traces = self.config.traces.as_ref()?;
        let mut env = self.env.clone();
        // A pod looks up only full names, and the collector may have any name that the system finds.
        if self.config.dns_server.is_none() {
            env.names = Arc::new(SystemNames::default());
        }
        let (tracer, exporter) = Tracer::new(traces, &env, self.metrics.lost_spans.clone());
        self.spawn(Task::Traces, exporter.run(self.closing.clone()));
        Some(tracer)
    }
}
