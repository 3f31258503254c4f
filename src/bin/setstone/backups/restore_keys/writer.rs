//! Carries out a plan. It needs permission only for its keys.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use setstone::client::txn::{delete, get, modified};
use setstone::client::{self, Client, Range, Refusal, Txn};
use setstone::{Error, ErrorKind};

use super::options::Flags;
use super::plan::{BatchLimits, Change, Outcome, RESTORE_KEYS_READS, Saved};
use super::report::Report;
use crate::exit::{Exit, Failure};

pub(super) struct Writer<'a, 'o> {
    client: &'a dyn Client,
    flags: Flags,
    report: &'a mut Report<'o>,
    limits: BatchLimits,
}

fn keys<'a>(changes: impl IntoIterator<Item = &'a Change>) -> impl Iterator<Item = &'a Saved> {
    changes.into_iter().map(|change| &change.saved)
}

impl<'a, 'o> Writer<'a, 'o> {
    pub(super) fn new(client: &'a dyn Client, flags: Flags, report: &'a mut Report<'o>) -> Self {
        Self { client, flags, report, limits: BatchLimits::default() }
    }

    /// Makes all changes, in as few transactions as possible. Only one batch is in memory.
    pub(super) async fn run(
        mut self,
        changes: impl Iterator<Item = io::Result<Change>>,
    ) -> Result<(), Failure> {
        let mut batch = Vec::new();
        // The leases of so many of the first keys in the batch exist.
        let mut checked = 0;
        for change in changes {
            let change = change?;
            if !change.outcome().is_write() {
                self.report.add(&change.saved, change.outcome())?;
                continue;
            }
            batch.push(change);
            if self.limits.fitting(keys(&batch)) < batch.len() {
                self.drop_ended_leases(&mut batch, checked).await?;
                let count = self.limits.fitting(keys(&batch));
                if count < batch.len() {
                    self.write(batch.drain(..count).collect()).await?;
                }
                checked = batch.len();
            }
        }
        self.drop_ended_leases(&mut batch, checked).await?;
        self.write(batch.into()).await
    }

    /// Removes the keys after the first `checked` whose leases do not exist any more.
    async fn drop_ended_leases(&mut self, batch: &mut Vec<Change>, checked: usize) -> Result<(), Failure> {
        let leases: BTreeSet<_> = keys(&*batch).skip(checked).map(|saved| saved.lease).collect();
        let client = self.client;
        let ended: BTreeSet<_> = futures::stream::iter(leases.into_iter().filter(|id| *id != 0))
            .map(|id| async move { client.time_to_live(id, false).await.map(|life| (id, life.value.ttl)) })
            .buffered(RESTORE_KEYS_READS)
            .try_filter_map(|(id, ttl)| std::future::ready(Ok((ttl < 0).then_some(id))))
            .try_collect()
            .await
            .map_err(failure)?;
        for change in batch.extract_if(.., |change| ended.contains(&change.saved.lease)) {
            self.report.add(&change.saved, Outcome::LeaseEnded)?;
        }
        Ok(())
    }

    /// Writes keys in transactions. One that is refused because of a key is halved until that key is alone.
    async fn write(&mut self, mut rest: VecDeque<Change>) -> Result<(), Failure> {
        let mut most = rest.len();
        while !rest.is_empty() {
            let count = self.limits.fitting(keys(&rest).take(most));
            let sent = if self.flags.dry_run { Ok(true) } else { self.send(rest.range(..count)).await };
            let instead = match sent {
                Ok(true) => None,
                Ok(false) if count > 1 && self.drop_changed(&mut rest).await? => continue,
                Ok(false) => rest.front().map(|change| change.outcome().when_overtaken()),
                Err(error) if self.limits.lower(&error, keys(rest.range(..count))) => continue,
                Err(error) => {
                    let has_lease = keys(rest.range(..count)).any(|saved| saved.lease != 0);
                    Some(Outcome::of_refusal(&error, has_lease).ok_or_else(|| failure(error))?)
                }
            };
            if instead.is_some() && count > 1 {
                most = count / 2;
                continue;
            }
            if instead.is_none() {
                self.report.add_transaction();
            }
            for change in rest.drain(..count) {
                self.report.add(&change.saved, instead.unwrap_or(change.outcome()))?;
            }
            most = most.saturating_mul(2);
        }
        Ok(())
    }

    /// Removes the keys that another client has written since the comparison, so that the others stay in one
    /// transaction. Returns whether there was one.
    async fn drop_changed(&mut self, rest: &mut VecDeque<Change>) -> Result<bool, Failure> {
        let all: Vec<_> = keys(&*rest).collect();
        let present = revisions(self.client, &mut self.limits, &all).await.map_err(failure)?;
        let before = rest.len();
        for change in std::mem::take(rest) {
            let revision = present.get(&change.saved.key).copied().unwrap_or(0);
            if change.guard(self.flags.overwrite).is_some_and(|expected| expected != revision) {
                self.report.add(&change.saved, change.outcome().when_overtaken())?;
            } else {
                rest.push_back(change);
            }
        }
        Ok(rest.len() < before)
    }

    /// Makes all changes or none. Returns false if another client has written a key that must then stay.
    async fn send(&self, changes: impl ExactSizeIterator<Item = &Change>) -> Result<bool, Error> {
        let mut txn = Txn::default();
        let is_single = changes.len() == 1;
        for change in changes {
            let saved = &change.saved;
            match change.guard(self.flags.overwrite) {
                Some(revision) => txn.compares.push(modified(&saved.key).is(revision)),
                // A value that just fitted into a put does not fit into a transaction.
                None if is_single => return self.client.put(saved.put()).await.map(|_| true),
                None => {}
            }
            let is_deleted = change.outcome() == Outcome::Deleted;
            txn.success.push(if is_deleted { delete(&saved.key).into() } else { saved.put().into() });
        }
        Ok(self.client.txn(txn).await?.value.succeeded)
    }
}

/// Returns those of the keys that exist, each with the revision of its last write.
pub(super) async fn revisions(
    client: &dyn Client,
    limits: &mut BatchLimits,
    mut rest: &[&Saved],
) -> Result<BTreeMap<Bytes, i64>, Error> {
    let mut existing = BTreeMap::new();
    while !rest.is_empty() {
        let (batch, after) = rest.split_at(limits.fitting(rest.iter().copied()));
        let success = batch.iter().map(|saved| Range { keys_only: true, ..get(&saved.key) }.into());
        match client.txn(Txn { success: success.collect(), ..Txn::default() }).await {
            Ok(answer) => {
                for outcome in answer.value.outcomes {
                    if let client::Outcome::Range(found) = outcome {
                        existing.extend(found.kvs.into_iter().map(|kv| (kv.key, kv.mod_revision)));
                    }
                }
                rest = after;
            }
            Err(error) if limits.lower(&error, batch.iter().copied()) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(existing)
}

/// Converts the error of a read or a write.
pub(crate) fn failure(error: Error) -> Failure {
    if error.kind() == ErrorKind::Refused(Refusal::PermissionDenied) {
        let text =
            "permission denied; use --user with a user who may read and write the keys with the prefix";
        return Failure::new(Exit::Failed, text);
    }
    error.into()
}
