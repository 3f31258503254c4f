//! Makes the keys with a prefix equal to a source, by ordinary writes. `setstone snapshot restore --prefix` takes
//! them from a backup or from the history of the store. `setstone import` and `setstone cp` bring their own sources.
//!
//! The whole source is read and compared before the question, and before the first write.
//!
//! | File | Purpose |
//! |---|---|
//! | `options` | the flags that the commands share. Pure |
//! | `plan` | what to do with a key, and how many keys fit a request. Pure |
//! | `tape`, `sorted` | lists and sorted keys that need not fit into memory |
//! | `report` | the output |
//! | `writer` | the writes |
//! | `compare` | the reads that make the plan |

mod compare;
mod options;
mod plan;
mod report;
mod sorted;
mod tape;
mod writer;

use std::io::{self, IsTerminal as _, Write};

use bytes::Bytes;

pub(crate) use self::options::{Flags, KeyOptions, Origin, check_slashes};
pub(crate) use self::plan::{Saved, is_reserved};
pub(crate) use self::sorted::{Sorted, Sorter};
pub(crate) use self::writer::failure;
use setstone::client::content::item;
use setstone::client::{Client as _, Consistency, KeyValue, Range, Refusal, Remote, prefix_end};
use setstone::{Error, ErrorKind};
use setstone_backups::folder;

use self::compare::{Comparison, Plan};
use self::plan::{Outcome, Pruning};
use self::report::Report;
use self::writer::Writer;
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output::{self, counted};
use crate::printing::progress::Working;
use crate::printing::text::Encoding;
use crate::printing::write_out::Format;

/// The keys of the store that a command changes.
pub(crate) struct Target<'a> {
    pub client: Remote,
    options: &'a KeyOptions,
    global: &'a Global,
    /// With `--prune`, the revision of the store before the source was read.
    began: Option<i64>,
}

impl<'a> Target<'a> {
    /// Call this before the source is read: `--prune` spares the keys that are written from now on.
    pub(crate) async fn open(options: &'a KeyOptions, global: &'a Global) -> Result<Self, Failure> {
        let mut target = Self { client: global.client()?, options, global, began: None };
        if options.flags.prune {
            target.began = Some(target.probe(&options.prefix).await.map_err(failure)?);
        }
        Ok(target)
    }

    /// Returns the revision of the store. It needs permission only for the prefix.
    pub(crate) async fn probe(&self, prefix: &Bytes) -> Result<i64, Error> {
        let probe = Range { range_end: Bytes::new(), keys_only: true, ..range(prefix, 0) };
        Ok(self.client.get(probe, Consistency::Linearizable).await?.header.revision)
    }

    /// Reads the keys with a prefix at a revision, as a source.
    pub(crate) async fn read(
        &self,
        prefix: &Bytes,
        revision: i64,
        convert: impl Fn(&KeyValue) -> Saved,
        explain: impl Fn(Error) -> Failure,
    ) -> Result<Sorted, Failure> {
        let _working = Working::on("reading the keys");
        let mut sorter = Sorter::new();
        let mut pages = self.client.pages(range(prefix, revision));
        while let Some(page) = pages.next().await {
            for kv in page.map_err(&explain)?.kvs {
                sorter.push(convert(&kv))?;
            }
        }
        Ok(sorter.finish()?)
    }

    /// Brings back keys from a backup. It reads all of it first, so that a damaged one changes nothing.
    pub(super) async fn restore_backup(
        self,
        saved: &folder::Saved,
        out: &mut dyn Write,
    ) -> Result<Exit, Failure> {
        let working = Working::on("verifying the backup");
        let unreadable = |error| Failure::backup(saved.path(), &error);
        let mut content = saved.open().map_err(unreadable)?;
        let mut sorter = Sorter::new();
        while let Some(next) = content.next().map_err(unreadable)? {
            if let Some(item::Item::Change(change)) = next.item
                && change.key.starts_with(&self.options.prefix)
            {
                let pair = Saved::new(&change.key, &change.value, change.lease);
                sorter.push(Saved { is_deleted: change.deleted, ..pair })?;
            }
        }
        let changes = sorter.finish()?;
        working.end();
        self.write(|| plan::existing(changes.pairs()), Origin::Revision(content.head().revision), out).await
    }

    /// Brings back keys as they were at a revision that the store has not compacted.
    pub(super) async fn restore_history(self, revision: i64, out: &mut dyn Write) -> Result<Exit, Failure> {
        // A read takes 0 for the newest revision.
        if revision < 1 {
            return Err(Failure::usage(format!("there is no revision {revision}; the first one is 1")));
        }
        let convert = |kv: &KeyValue| Saved::new(&kv.key, &kv.value, kv.lease);
        let source =
            self.read(&self.options.prefix, revision, convert, |error| unreadable_history(error, revision));
        let source = source.await?;
        self.write(|| source.pairs(), Origin::Revision(revision), out).await
    }

    /// Writes the keys of a source, which are sorted and distinct. Reports the result, also that of a run that fails.
    pub(crate) async fn write<I: Iterator<Item = io::Result<Saved>>>(
        self,
        source: impl Fn() -> I,
        origin: Origin,
        out: &mut dyn Write,
    ) -> Result<Exit, Failure> {
        let flags = self.options.flags;
        let asks = (flags.overwrite || flags.prune) && !flags.dry_run && !flags.yes;
        if asks && !io::stdin().is_terminal() {
            let effect = if flags.prune { "--prune deletes" } else { "--overwrite replaces the values of" };
            return Err(Failure::usage(format!("{effect} existing keys; confirm it with --yes")));
        }
        let mut plan = self.compare(source(), origin).await?;
        if let Some(question) = self.question(&plan, origin).filter(|_| asks) {
            if !output::confirm(&question)? {
                return Err(Failure::new(Exit::Failed, "nothing was changed"));
            }
            // Clients have written while the question waited. That adds no deletion, because their keys are spared.
            drop(plan);
            plan = self.compare(source(), origin).await?;
        }
        let work = match origin {
            _ if flags.dry_run => compare::WORK,
            Origin::Revision(_) => "restoring the keys",
            Origin::Prefix(_) => "copying the keys",
            Origin::File | Origin::Directory => "importing the keys",
        };
        let working = Working::on(work);
        let mut out = working.above(out);
        let mut report = Report::new(self.options, origin, self.global.format() == Format::Json, &mut out);
        report.add_identical(plan.count(Outcome::Identical));
        let changes = plan.changes().zip(0..).map(|(change, done)| {
            if done % 100 == 0 {
                working.count(work, done);
            }
            change
        });
        let result = Writer::new(&self.client, flags, &mut report).run(changes).await;
        working.end();
        report.finish(result)
    }

    async fn compare(
        &self,
        source: impl Iterator<Item = io::Result<Saved>>,
        origin: Origin,
    ) -> Result<Plan, Failure> {
        let KeyOptions { prefix, flags } = self.options;
        let comparison = Comparison::new(&self.client, flags.overwrite);
        // An import without a prefix says nothing about other keys, which its user may not be permitted to read.
        if prefix.is_empty() && matches!(origin, Origin::File | Origin::Directory) {
            return comparison.by_key(source).await;
        }
        let pruning = Pruning { prefix, origin, began: self.began };
        let plan = comparison.with_range(source, range(prefix, 0), &pruning).await?;
        if flags.prune && plan.source_keys == 0 {
            let text = format!(
                "{} has no key for \"{}\", and --prune refuses an empty source; to delete all keys, use `setstone del \
                 --prefix`",
                origin.name(),
                Encoding::Text.show(prefix)
            );
            return Err(Failure::new(Exit::Failed, text));
        }
        Ok(plan)
    }

    /// Returns the question whether existing keys may be overwritten and deleted, if the plan has any.
    fn question(&self, plan: &Plan, origin: Origin) -> Option<String> {
        let effects: Vec<_> = [("overwrites", Outcome::Overwritten), ("deletes", Outcome::Deleted)]
            .into_iter()
            .filter(|(_, outcome)| plan.count(*outcome) > 0)
            .map(|(verb, outcome)| format!("{verb} {}", counted(plan.count(outcome), "key")))
            .collect();
        if effects.is_empty() {
            return None;
        }
        Some(format!(
            "This {} with the prefix \"{}\" of the cluster at {}, to match {}.",
            effects.join(" and "),
            Encoding::Text.show(&self.options.prefix),
            self.global.endpoints,
            origin.name(),
        ))
    }
}

/// Returns the range of all keys with a prefix, which may be empty.
fn range(prefix: &Bytes, revision: i64) -> Range {
    let key = if prefix.is_empty() { Bytes::from_static(b"\0") } else { prefix.clone() };
    Range { key, range_end: prefix_end(prefix), revision, ..Range::default() }
}

fn unreadable_history(error: Error, revision: i64) -> Failure {
    if error.kind() != ErrorKind::Refused(Refusal::Compacted) {
        return failure(error);
    }
    let text = format!(
        "the store has compacted revision {revision}; take the keys from a backup: \
         `setstone snapshot restore FOLDER --at {revision} --prefix PREFIX`"
    );
    Failure::new(Exit::Failed, text)
}
