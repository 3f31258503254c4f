//! Deletes the keys that a run has written.
//!
//! A key counts as written by the run if it has the form of the run's keys and was changed since the run began.
//! So a run that only reads deletes nothing, and neither does it delete other keys below the same prefix.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use setstone::Error;
use setstone::client::{
    Client, Connection, Consistency, DeleteRange, Endpoint, KeyValue, Options, Range, Remote, Txn, TxnOp,
};
use setstone_types::limits::TXN_OPERATIONS;

use super::options::Plan;
use super::payload::Payload;
use crate::advice;
use crate::printing::progress::Working;
use crate::signals::Signals;

/// Number of concurrent transactions.
const CONCURRENT: usize = 8;

/// Pause before the members are asked for their revision again.
const AGAIN: Duration = Duration::from_millis(100);

/// What to delete after a run.
pub(super) struct Cleanup {
    plan: Arc<Plan>,
    /// The store and its revision before the run. `None` if there is nothing to delete.
    before: Option<Result<(Remote, i64), Error>>,
}

impl Cleanup {
    /// Notes the state of the store before the run. Fails if no member answers in time: one that starts later would
    /// keep the keys.
    pub async fn prepare(plan: &Arc<Plan>, endpoints: &[Endpoint], options: &Options) -> Result<Self, Error> {
        let (mut before, began) = (None, Instant::now());
        while plan.writes() && !plan.keep && before.is_none() {
            match revision(plan, endpoints, options).await {
                Err(error) if error.is_retryable() && began.elapsed() >= options.timeout => {
                    return Err(error);
                }
                Err(error) if error.is_retryable() => tokio::time::sleep(AGAIN).await,
                // A user may be allowed to write, but not to read.
                answer => before = Some(answer),
            }
        }
        Ok(Self { plan: Arc::clone(plan), before })
    }

    /// Deletes the keys of the run. A signal ends the deletion.
    pub async fn run(self, signals: &mut Signals) {
        let Some(before) = self.before else { return };
        let deleted = async {
            let (store, before) = before?;
            delete(&store, &self.plan, before).await
        };
        let working = Working::on("deleting the keys of this run; --keep keeps them");
        let reason = tokio::select! {
            deleted = deleted => deleted.err().map(|error| advice::explain(&error)),
            signal = signals.next() => Some(signal.to_owned()),
        };
        working.end();
        if let Some(reason) = reason {
            eprintln!(
                "setstone: some keys that begin with {:?} were not deleted: {reason}",
                self.plan.key_prefix
            );
        }
    }
}

/// Returns a client and the revision of the store, from the first member that answers.
async fn revision(plan: &Plan, endpoints: &[Endpoint], options: &Options) -> Result<(Remote, i64), Error> {
    let mut failure = Error::TimedOut;
    let range = Range { key: Payload::new(plan).key(0), count_only: true, ..Range::default() };
    for endpoint in endpoints {
        let connection = Connection::new(endpoint.clone(), options);
        match connection.get(range.clone(), Consistency::Linearizable).await {
            Ok(answer) => {
                let random = Arc::new(setstone_env::random::SystemRandom);
                return Ok((
                    Remote::with_random(endpoints.to_vec(), options, random)?,
                    answer.header.revision,
                ));
            }
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

async fn delete(store: &Remote, plan: &Plan, before: i64) -> Result<(), Error> {
    let payload = Payload::new(plan);
    let end = [&payload.key(plan.key_space - 1)[..], b"\0"].concat();
    let range = Range { key: payload.key(0), range_end: end.into(), keys_only: true, ..Range::default() };
    let written = store.pages(range).pairs().filter(|pair| {
        let is_ours = pair.as_ref().map_or(true, |kv| is_written(kv, plan, before));
        std::future::ready(is_ours)
    });
    let delete = |kv: KeyValue| TxnOp::DeleteRange(DeleteRange { key: kv.key, ..DeleteRange::default() });
    let transactions = written.chunks(TXN_OPERATIONS).map(|pairs| {
        let operations: Result<Vec<TxnOp>, Error> = pairs.into_iter().map(|pair| pair.map(delete)).collect();
        async move { store.txn(Txn { success: operations?, ..Txn::default() }).await.map(drop) }
    });
    let mut done = std::pin::pin!(transactions.buffer_unordered(CONCURRENT));
    while let Some(result) = done.next().await {
        result?;
    }
    Ok(())
}

/// Returns whether the run has written a key.
fn is_written(kv: &KeyValue, plan: &Plan, before: i64) -> bool {
    let number = kv.key.strip_prefix(plan.key_prefix.as_bytes());
    kv.mod_revision > before
        && kv.key.len() == plan.key_size
        && number.is_some_and(|digits| digits.iter().all(u8::is_ascii_digit))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::options::Operation;

    #[test]
    fn only_keys_of_the_run_are_deleted() {
        let plan = Plan { key_prefix: "b/".into(), key_size: 6, ..Plan::of(Operation::Put) };
        let written = |key: &'static str, mod_revision| {
            is_written(&KeyValue { key: key.into(), mod_revision, ..KeyValue::default() }, &plan, 10)
        };
        assert!(written("b/0042", 11));
        for (key, revision) in
            [("b/0042", 10), ("b/004", 11), ("b/00421", 11), ("b/004x", 11), ("c/0042", 11)]
        {
            assert!(!written(key, revision), "{key} at {revision}");
        }
    }
}
