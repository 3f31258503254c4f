//! Compares saved keys with the store, and writes them. It needs permission only for these keys.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use setstone::client::txn::{created, get};
use setstone::client::{self, Client, Consistency, Range, Refusal, Txn};
use setstone::{Error, ErrorKind};

use super::Wish;
use super::plan::{BatchLimits, Outcome, Present, Saved};
use super::report::Report;
use crate::exit::{Exit, Failure};

/// Number of existing keys, or of leases, that are read at the same time. So many values are in memory.
const RESTORE_KEYS_READS: usize = 16;

/// A key to write, and its outcome if the write succeeds.
type Planned<'a> = (&'a Saved, Outcome);

pub(super) struct Writer<'a, 'o> {
    client: &'a dyn Client,
    wish: &'a Wish,
    report: &'a mut Report<'o>,
    limits: BatchLimits,
}

impl<'a, 'o> Writer<'a, 'o> {
    pub(super) fn new(client: &'a dyn Client, wish: &'a Wish, report: &'a mut Report<'o>) -> Self {
        Self { client, wish, report, limits: BatchLimits::default() }
    }

    /// Restores all keys. Only one portion and one batch are in memory.
    pub(super) async fn restore(
        mut self,
        portions: impl Stream<Item = Result<Vec<Saved>, Failure>>,
    ) -> Result<(), Failure> {
        let mut portions = std::pin::pin!(portions);
        let mut batch = Vec::new();
        while let Some(portion) = portions.try_next().await? {
            for saved in portion {
                if self.limits.fitting(batch.iter().chain([&saved])) <= batch.len() {
                    self.restore_batch(&std::mem::take(&mut batch)).await?;
                }
                batch.push(saved);
            }
        }
        self.restore_batch(&batch).await
    }

    async fn restore_batch(&mut self, batch: &[Saved]) -> Result<(), Failure> {
        let present = self.compare(batch).await.map_err(failure)?;
        let outcomes = present.into_iter().map(|present| Outcome::of(present, self.wish.overwrite));
        let planned: Vec<Planned<'_>> = batch.iter().zip(outcomes).collect();
        let ended = self.ended_leases(&planned).await.map_err(failure)?;
        let mut writes = Vec::new();
        for (saved, outcome) in planned {
            if outcome.is_write() && ended.contains(&saved.lease) {
                self.report.add(saved, Outcome::LeaseEnded)?;
            } else if outcome.is_write() && !self.wish.dry_run {
                writes.push((saved, outcome));
            } else {
                self.report.add(saved, outcome)?;
            }
        }
        self.write(&writes).await
    }

    /// Returns the state of each key. Values are read one by one, because the present ones may be of any size.
    async fn compare(&mut self, batch: &[Saved]) -> Result<Vec<Present>, Error> {
        let (client, existing) = (self.client, &self.existing(batch).await?);
        let compare = async |saved: &Saved| -> Result<Present, Error> {
            if !existing.contains(&saved.key) {
                return Ok(Present::Missing);
            }
            Ok(match client.get(get(&saved.key), Consistency::Linearizable).await?.value.kvs.first() {
                None => Present::Missing,
                Some(kv) if kv.value == saved.value && kv.lease == saved.lease => Present::Identical,
                Some(_) => Present::Different,
            })
        };
        futures::stream::iter(batch).map(compare).buffered(RESTORE_KEYS_READS).try_collect().await
    }

    /// Returns those of the keys that exist.
    async fn existing(&mut self, mut rest: &[Saved]) -> Result<BTreeSet<Bytes>, Error> {
        let mut existing = BTreeSet::new();
        while !rest.is_empty() {
            let (batch, after) = rest.split_at(self.limits.fitting(rest));
            let success = batch.iter().map(|saved| Range { keys_only: true, ..get(&saved.key) }.into());
            match self.client.txn(Txn { success: success.collect(), ..Txn::default() }).await {
                Ok(answer) => {
                    for outcome in answer.value.outcomes {
                        if let client::Outcome::Range(found) = outcome {
                            existing.extend(found.kvs.into_iter().map(|kv| kv.key));
                        }
                    }
                    rest = after;
                }
                Err(error) if self.limits.lower(&error, batch) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(existing)
    }

    /// Returns the leases of planned writes that do not exist any more.
    async fn ended_leases(&self, planned: &[Planned<'_>]) -> Result<BTreeSet<i64>, Error> {
        let writes = planned.iter().filter(|(saved, outcome)| outcome.is_write() && saved.lease != 0);
        let leases: BTreeSet<_> = writes.map(|(saved, _)| saved.lease).collect();
        let client = self.client;
        futures::stream::iter(leases)
            .map(|id| async move { client.time_to_live(id, false).await.map(|life| (id, life.value.ttl)) })
            .buffered(RESTORE_KEYS_READS)
            .try_filter_map(|(id, ttl)| std::future::ready(Ok((ttl < 0).then_some(id))))
            .try_collect()
            .await
    }

    /// Writes keys in transactions. One that fails because of a key is halved until that key is alone.
    async fn write(&mut self, mut rest: &[Planned<'_>]) -> Result<(), Failure> {
        let mut most = rest.len();
        while !rest.is_empty() {
            let count = self.limits.fitting(rest.iter().take(most).map(|(saved, _)| *saved));
            let (batch, after) = rest.split_at(count);
            let keys = || batch.iter().map(|(saved, _)| *saved);
            let instead = match self.put(keys()).await {
                Ok(true) => None,
                Ok(false) => Some(Outcome::Kept),
                Err(error) if self.limits.lower(&error, keys()) => continue,
                Err(error) => {
                    let outcome = Outcome::of_refusal(&error, keys().any(|saved| saved.lease != 0));
                    Some(outcome.ok_or_else(|| failure(error))?)
                }
            };
            if instead.is_some() && count > 1 {
                most = count / 2;
                continue;
            }
            for (saved, outcome) in batch {
                self.report.add(saved, instead.unwrap_or(*outcome))?;
            }
            (rest, most) = (after, most.saturating_mul(2));
        }
        Ok(())
    }

    /// Writes all keys or none. Returns false if another client has created one that must not be overwritten.
    async fn put(&self, keys: impl ExactSizeIterator<Item = &Saved>) -> Result<bool, Error> {
        let (mut txn, is_single) = (Txn::default(), keys.len() == 1);
        for saved in keys {
            if !self.wish.overwrite {
                txn.compares.push(created(&saved.key).is(0));
            } else if is_single {
                // A value that just fitted into a put does not fit into a transaction.
                return self.client.put(saved.put()).await.map(|_| true);
            }
            txn.success.push(saved.put().into());
        }
        Ok(self.client.txn(txn).await?.value.succeeded)
    }
}

/// Converts the error of a read or a write.
pub(super) fn failure(error: Error) -> Failure {
    if error.kind() == ErrorKind::Refused(Refusal::PermissionDenied) {
        let text =
            "permission denied; use --user with a user who may read and write the keys with the prefix";
        return Failure::new(Exit::Failed, text);
    }
    error.into()
}
