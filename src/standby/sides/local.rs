//! What the command uses of the machine on which it runs.

use std::sync::Arc;

use crate::backups::place::{Places, Spool};
use crate::env::{Clock, Random, Tasks, run_blocking};
use crate::error::Error;

/// Temporary files, threads, the time and randomness.
#[derive(Clone, Debug)]
pub struct Local {
    pub spool: Spool,
    pub tasks: Arc<dyn Tasks>,
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Random>,
}

impl Local {
    /// Returns the seconds since 1970.
    pub fn now(&self) -> i64 {
        i64::try_from(self.clock.unix_millis() / 1_000).unwrap_or(0)
    }

    pub fn places(&self) -> Places {
        Places::new(self.spool.files.clone(), self.tasks.clone())
    }

    /// Runs a job that must not delay signals and deadlines.
    pub async fn blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        run_blocking(&*self.tasks, job).await.map_err(|_| Error::Stopped)?
    }
}
