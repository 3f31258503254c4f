//! Compares all keys of a source with the store, and writes nothing. The result is the plan.

use std::collections::BTreeMap;
use std::io;

use futures::{StreamExt as _, TryStreamExt as _};
use setstone::client::txn::get;
use setstone::client::{Client, Consistency, KeyValue, Range};

use super::plan::{BatchLimits, Change, Outcome, Pruning, RESTORE_KEYS_READS, Saved};
use super::tape::Tape;
use super::writer::{failure, revisions};
use crate::exit::Failure;
use crate::printing::progress::Working;

pub(super) const WORK: &str = "comparing the keys";

/// What is to happen to each key.
pub(super) struct Plan {
    /// The keys that stay as they are, without the identical ones.
    left: Tape<Change>,
    deletions: Tape<Change>,
    puts: Tape<Change>,
    counts: BTreeMap<Outcome, i64>,
    /// Number of keys in the source, without those that it skips.
    pub source_keys: i64,
}

impl Plan {
    pub(super) fn count(&self, outcome: Outcome) -> i64 {
        self.counts.get(&outcome).copied().unwrap_or(0)
    }

    /// Returns the keys that are not identical. Deletions precede puts, because they make room below a prefix limit.
    pub(super) fn changes(self) -> impl Iterator<Item = io::Result<Change>> {
        self.left.records().chain(self.deletions.records()).chain(self.puts.records())
    }

    fn add(&mut self, mut saved: Saved, outcome: Outcome, revision: i64) -> io::Result<()> {
        *self.counts.entry(outcome).or_default() += 1;
        if !outcome.is_write() {
            saved.value.clear();
        }
        let change = Change { saved, outcome: outcome.into(), revision };
        match outcome {
            Outcome::Identical => Ok(()),
            Outcome::Deleted => self.deletions.push(&change),
            Outcome::Created | Outcome::Overwritten => self.puts.push(&change),
            _ => self.left.push(&change),
        }
    }
}

pub(super) struct Comparison<'a> {
    client: &'a dyn Client,
    overwrite: bool,
    working: Working,
    plan: Plan,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(client: &'a dyn Client, overwrite: bool) -> Self {
        let plan = Plan {
            left: Tape::new(),
            deletions: Tape::new(),
            puts: Tape::new(),
            counts: BTreeMap::new(),
            source_keys: 0,
        };
        Self { client, overwrite, working: Working::on(WORK), plan }
    }

    /// Merges the sorted source with the keys of `range`, and so also finds those that the source lacks.
    pub(super) async fn with_range(
        mut self,
        source: impl Iterator<Item = io::Result<Saved>>,
        range: Range,
        pruning: &Pruning<'_>,
    ) -> Result<Plan, Failure> {
        let mut source = source.peekable();
        let mut pages = self.client.pages(range);
        while let Some(page) = pages.next().await {
            for kv in page.map_err(failure)?.kvs {
                let is_before =
                    |next: &io::Result<Saved>| !next.as_ref().is_ok_and(|next| next.key >= kv.key);
                while let Some(saved) = source.next_if(is_before) {
                    self.add(saved?, None)?;
                }
                match source.next_if(|next| next.as_ref().is_ok_and(|next| next.key == kv.key)) {
                    Some(saved) => self.add(saved?, Some(&kv))?,
                    None => {
                        self.plan.add(
                            Saved::new(&kv.key, b"", kv.lease),
                            pruning.of(&kv),
                            kv.mod_revision,
                        )?;
                    }
                }
            }
        }
        for saved in source {
            self.add(saved?, None)?;
        }
        Ok(self.plan)
    }

    /// Looks up each key of the source, and so needs permission only for these keys.
    pub(super) async fn by_key(
        mut self,
        source: impl Iterator<Item = io::Result<Saved>>,
    ) -> Result<Plan, Failure> {
        let mut limits = BatchLimits::default();
        let mut batch = Vec::new();
        for saved in source {
            let saved = saved?;
            if limits.fitting(batch.iter().chain([&saved])) <= batch.len() {
                self.look_up(std::mem::take(&mut batch), &mut limits).await?;
            }
            batch.push(saved);
        }
        self.look_up(batch, &mut limits).await?;
        Ok(self.plan)
    }

    /// Reads values one by one, because the present ones may be of any size.
    async fn look_up(&mut self, batch: Vec<Saved>, limits: &mut BatchLimits) -> Result<(), Failure> {
        let client = self.client;
        let keys: Vec<_> = batch.iter().filter(|saved| !saved.is_skipped).collect();
        let existing = &revisions(client, limits, &keys).await.map_err(failure)?;
        let read = async |saved: Saved| {
            if !existing.contains_key(&saved.key) {
                return Ok((saved, None));
            }
            let answer = client.get(get(&saved.key), Consistency::Linearizable).await;
            answer.map(|answer| (saved, answer.value.kvs.into_iter().next())).map_err(failure)
        };
        let mut found = std::pin::pin!(futures::stream::iter(batch).map(read).buffered(RESTORE_KEYS_READS));
        while let Some((saved, present)) = found.try_next().await? {
            self.add(saved, present.as_ref())?;
        }
        Ok(())
    }

    fn add(&mut self, saved: Saved, present: Option<&KeyValue>) -> io::Result<()> {
        if self.plan.source_keys % 1_000 == 0 {
            self.working.count(WORK, self.plan.source_keys);
        }
        self.plan.source_keys += i64::from(!saved.is_skipped);
        let outcome = Outcome::of(&saved, present, self.overwrite);
        self.plan.add(saved, outcome, 0)
    }
}
