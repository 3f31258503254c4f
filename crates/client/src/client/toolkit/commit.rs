//! Commits the transaction with which a caller completes or fails a job, and finds out an unknown outcome.

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::claim::{Claim, may_repeat};
use super::layout::{Entry, nested, ranges};
use super::worker::Workers;
use crate::client::txn::get;
use crate::client::{Client, Range, Txn, TxnResult};
use crate::error::{Error, ErrorKind};
use crate::limits::{CALLER_RETRY_MAX, CALLER_TIMEOUT};

/// The attempts to end one claim.
pub(super) struct Commit<'a> {
    claim: &'a Claim,
    deletes_job: bool,
    /// The error of an attempt that may still take effect.
    doubt: Mutex<Option<Error>>,
}

impl<'a> Commit<'a> {
    pub(super) fn of_completion(claim: &'a Claim) -> Self {
        Self { claim, deletes_job: true, doubt: Mutex::default() }
    }

    pub(super) fn of_failure(claim: &'a Claim) -> Self {
        Self { claim, deletes_job: false, doubt: Mutex::default() }
    }

    /// Runs a transaction that also writes the ticket `to`. If a prefix limit refuses that, it drops the reason.
    pub(super) async fn run_with_ticket(
        &self,
        txn: Txn,
        to: Entry,
        reason: &str,
    ) -> Result<TxnResult, Error> {
        let with = |reason: &str| {
            let mut txn = txn.clone();
            txn.success.extend(self.claim.workers.layout.put_with_reason(to, reason));
            txn
        };
        match self.run(with(reason)).await {
            Err(error) if error.kind() == ErrorKind::LimitExceeded => self.run(with("")).await,
            result => result,
        }
    }

    /// Runs a transaction if the claim holds, and repeats it until its outcome is known.
    pub(super) async fn run(&self, txn: Txn) -> Result<TxnResult, Error> {
        let Claim { ref workers, from, lease, born, token, .. } = *self.claim;
        let Workers { store, layout, ttl, .. } = &**workers;
        let job = Range { keys_only: true, ..get(layout.job(&from.ticket.id())) };
        let fenced = workers.when_holds(lease, born, token).then(txn);
        let fenced = fenced.otherwise(get(layout.worker(lease))).otherwise(job).build();
        // The attempt in doubt may be that of another run of the closure, whose result is gone.
        let (began, is_only_run) = (Instant::now(), self.doubt.lock().is_none());
        let failed = loop {
            let error = match Client::txn(store, fenced.clone()).await {
                Ok(answer) if answer.value.succeeded => return nested(answer.value),
                Ok(answer) => break answer.value,
                Err(error) => error,
            };
            if error.is_outcome_unknown() {
                *self.doubt.lock() = Some(error.clone());
            }
            if !may_repeat(&error) || began.elapsed() >= ttl.saturating_add(CALLER_TIMEOUT) {
                return Err(self.doubt.lock().take().unwrap_or(error));
            }
            sleep(CALLER_RETRY_MAX).await;
        };
        let revision = failed.revision;
        let [worker, job] = ranges(failed)?;
        let Some(doubt) = self.doubt.lock().take().filter(|_| job.is_empty() || !self.deletes_job) else {
            return Err(Error::Fenced);
        };
        // While a worker lives, no other one can get its job, and no caller has removed it.
        if is_only_run && worker.first().is_some_and(|worker| worker.mod_revision == born) {
            return Ok(TxnResult { succeeded: true, revision, outcomes: Vec::new() });
        }
        Err(doubt)
    }
}
