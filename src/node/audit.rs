//! Opens the audit log, and closes it when the member stops.

use std::io;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use crate::audit::Audit;
use crate::config::Config;
use crate::env::log_file::LogFile;
use crate::env::{Env, run_blocking};
use crate::error::StartError;
use crate::metrics::Metrics;

/// Time between two writes to the sink, so that a busy member makes few.
const AUDIT_PAUSE: Duration = Duration::from_millis(20);
/// Time for which a member that stops waits for its sink.
const AUDIT_STOP: Duration = Duration::from_millis(500);

/// An audit log with the thread that writes it. Dropping this ends the thread.
pub(super) struct Auditing {
    pub(super) audit: Audit,
    written: BoxFuture<'static, ()>,
}

impl Auditing {
    /// Opens the log, if the configuration names one.
    pub(super) async fn start(
        config: &Config,
        env: &Env,
        metrics: &Metrics,
    ) -> Result<Option<Self>, StartError> {
        let Some(path) = config.internal.audit_log.clone() else { return Ok(None) };
        let name = path.display().to_string();
        let failed =
            |error: io::Error| StartError::Setting(format!("the audit log {name} cannot be opened: {error}"));
        let file = run_blocking(&*env.tasks, move || LogFile::open(&path, AUDIT_PAUSE)).await;
        let file = Box::new(file.flatten().map_err(failed)?);
        let (audit, writer) = Audit::new(file, &config.internal.audit_prefixes, env.clock.clone(), metrics);
        Ok(Some(Self { audit, written: env.tasks.drive("audit", writer) }))
    }

    /// Waits for `closing`, and then for the last lines.
    pub(super) async fn run(mut self, closing: CancellationToken) {
        closing.run_until_cancelled(self.audit.clone().review_losses()).await;
        self.audit.close();
        if tokio::time::timeout(AUDIT_STOP, &mut self.written).await.is_err() {
            tracing::warn!("the sink of the audit log is blocked, so its last lines are lost");
        }
    }
}

impl Drop for Auditing {
    fn drop(&mut self) {
        self.audit.close();
    }
}
