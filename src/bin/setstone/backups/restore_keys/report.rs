//! The output of a restore of keys. Keys are printed as they come, so a list of any length needs no memory.

use std::collections::BTreeMap;
use std::io::Write;

use serde_json::Map;

use super::options::{KeyOptions, Origin};
use super::plan::{Outcome, Saved};
use crate::exit::{Exit, Failure};
use crate::printing::output::{self, counted};
use crate::printing::text::{Encoding, write_json};

/// The outcomes of the keys that the source gives.
const OF_SOURCE: [Outcome; 7] = [
    Outcome::Created,
    Outcome::Overwritten,
    Outcome::Identical,
    Outcome::Kept,
    Outcome::LeaseEnded,
    Outcome::TooLarge,
    Outcome::Denied,
];

const OTHERS: [Outcome; 4] = [Outcome::Skipped, Outcome::Deleted, Outcome::Extra, Outcome::Spared];

/// Number of keys that the summary names among those that the source lacks.
const NAMED_EXTRA_KEYS: usize = 3;

/// Start of the JSON document. The counts follow the list.
const JSON_START: &str = "{\"keys\":[";

/// Returns the name of an outcome in JSON, and its words for people.
fn names(outcome: Outcome) -> (&'static str, &'static str) {
    match outcome {
        Outcome::Created => ("created", "missing"),
        Outcome::Overwritten => ("overwritten", "different"),
        Outcome::Identical => ("identical", "identical"),
        Outcome::Kept => ("kept", "different and kept"),
        Outcome::LeaseEnded => ("lease_ended", "skipped because the lease has ended"),
        Outcome::TooLarge => ("too_large", "too large"),
        Outcome::Denied => ("denied", "not permitted"),
        Outcome::Skipped => ("skipped", "skipped"),
        Outcome::Deleted => ("deleted", "to delete"),
        Outcome::Extra => ("extra", "not in the source"),
        Outcome::Spared => ("spared", "not in the source, and spared"),
    }
}

pub(super) struct Report<'a> {
    options: &'a KeyOptions,
    origin: Origin,
    json: bool,
    out: &'a mut dyn Write,
    counts: BTreeMap<Outcome, i64>,
    has_listed: bool,
    transactions: i64,
    first_extra_keys: Vec<String>,
}

impl<'a> Report<'a> {
    pub(super) fn new(options: &'a KeyOptions, origin: Origin, json: bool, out: &'a mut dyn Write) -> Self {
        let counts = BTreeMap::new();
        Self {
            options,
            origin,
            json,
            out,
            counts,
            has_listed: false,
            transactions: 0,
            first_extra_keys: Vec::new(),
        }
    }

    pub(super) fn add_identical(&mut self, count: i64) {
        if count > 0 {
            self.counts.insert(Outcome::Identical, count);
        }
    }

    /// Counts a transaction that has succeeded, or that a dry run would send.
    pub(super) fn add_transaction(&mut self) {
        self.transactions += 1;
    }

    /// Counts a key. Lists it if it could not be written, and in a dry run if it is not identical.
    pub(super) fn add(&mut self, saved: &Saved, outcome: Outcome) -> Result<(), Failure> {
        *self.counts.entry(outcome).or_default() += 1;
        if outcome == Outcome::Extra && self.first_extra_keys.len() < NAMED_EXTRA_KEYS {
            self.first_extra_keys.push(Encoding::Text.show(&saved.key));
        }
        let is_listed = match outcome {
            Outcome::Identical => false,
            Outcome::LeaseEnded | Outcome::TooLarge | Outcome::Denied => true,
            _ => self.options.flags.dry_run,
        };
        if !is_listed {
            return Ok(());
        }
        let (name, words) = names(outcome);
        if self.json {
            let mut entry = Map::new();
            Encoding::Text.put_json(&mut entry, "key", &saved.key);
            entry.insert("lease".into(), output::id(saved.lease as u64).into());
            entry.insert("outcome".into(), name.into());
            write!(self.out, "{}", if self.has_listed { "," } else { JSON_START })?;
            write_json(self.out, &entry)?;
        } else {
            writeln!(self.out, "{words}: {}", Encoding::Text.show(&saved.key))?;
        }
        self.has_listed = true;
        Ok(())
    }

    /// Prints the counts, unless the run has failed before its first key, and returns the result of the command.
    pub(super) fn finish(mut self, result: Result<(), Failure>) -> Result<Exit, Failure> {
        if self.counts.is_empty() && result.is_err() {
            return result.map(|()| Exit::Ok);
        }
        let result = result.and_then(|()| self.check_refused());
        if self.json {
            self.print_json(result.is_ok())?;
        } else {
            // Without a key of the source, it would call the source empty.
            let has_summary = result.is_ok() || OF_SOURCE.iter().any(|outcome| self.count(*outcome) > 0);
            for line in has_summary.then(|| self.summary()).into_iter().chain(self.notes(result.is_ok())) {
                writeln!(self.out, "{line}")?;
            }
        }
        let changed = self.written() + self.count(Outcome::Deleted);
        let differs = changed + self.count(Outcome::Kept) > 0;
        let exit = if self.options.flags.check && differs { Exit::Differs } else { Exit::Ok };
        result.map(|()| exit).map_err(|failure| match changed {
            written if written == 0 || self.options.flags.dry_run => failure,
            written => {
                let text = format!(
                    "the {} is incomplete after {}, and can be run again: {failure}",
                    self.verbs().0,
                    counted(written, "written key")
                );
                Failure::new(failure.exit, text)
            }
        })
    }

    fn count(&self, outcome: Outcome) -> i64 {
        self.counts.get(&outcome).copied().unwrap_or(0)
    }

    fn written(&self) -> i64 {
        self.count(Outcome::Created) + self.count(Outcome::Overwritten)
    }

    /// Fails if the store has refused keys.
    fn check_refused(&self) -> Result<(), Failure> {
        let too_large = if self.options.flags.overwrite {
            "raise --max-request-bytes of the members"
        } else {
            "raise --max-request-bytes of the members, or use --overwrite, whose requests are a few bytes smaller"
        };
        let denied = "use --user with a user who may write all keys that have the same lease";
        let texts: Vec<_> = [(Outcome::TooLarge, too_large), (Outcome::Denied, denied)]
            .into_iter()
            .filter(|(outcome, _)| self.count(*outcome) > 0)
            .map(|(outcome, advice)| {
                format!("{} {} ({advice})", counted(self.count(outcome), "key"), names(outcome).1)
            })
            .collect();
        if texts.is_empty() { Ok(()) } else { Err(Failure::new(Exit::Failed, texts.join("; "))) }
    }

    /// Returns the verb for the work, and its past tense at the start of a sentence.
    fn verbs(&self) -> (&'static str, &'static str) {
        match self.origin {
            Origin::Revision(_) => ("restore", "Restored"),
            Origin::Prefix(_) => ("copy", "Copied"),
            Origin::File | Origin::Directory => ("import", "Imported"),
        }
    }

    /// Returns the line about the keys of the source.
    fn summary(&self) -> String {
        let prefix = Encoding::Text.show(&self.options.prefix);
        let total: i64 = OF_SOURCE.iter().map(|outcome| self.count(*outcome)).sum();
        let selection = match self.origin {
            Origin::Revision(revision) => format!(" with the prefix \"{prefix}\" from revision {revision}"),
            Origin::Prefix(revision) => format!(" to \"{prefix}\" from revision {revision}"),
            Origin::File | Origin::Directory if prefix.is_empty() => String::new(),
            Origin::File | Origin::Directory => format!(" with the prefix \"{prefix}\""),
        };
        let (verb, done) = self.verbs();
        if total == 0 && self.transactions == 0 {
            let nothing = match self.origin {
                Origin::Revision(revision) => {
                    format!("No key had the prefix \"{prefix}\" at revision {revision}")
                }
                Origin::Prefix(_) => "The source has no key to copy".into(),
                Origin::File => "The file has no key".into(),
                Origin::Directory => "The directory has no file to import".into(),
            };
            return format!("{nothing}; nothing was changed");
        }
        let occurring = OF_SOURCE.into_iter().filter(|outcome| self.count(*outcome) > 0);
        let counts: Vec<_> = occurring.map(|one| format!("{} {}", self.count(one), names(one).1)).collect();
        format!(
            "{} {} of {}{selection}: {}",
            if self.options.flags.dry_run { format!("Would {verb}") } else { done.to_owned() },
            self.written(),
            counted(total, "key"),
            counts.join(", "),
        )
    }

    /// Returns the lines about all other keys, and about the transactions.
    fn notes(&self, complete: bool) -> Vec<String> {
        let dry_run = self.options.flags.dry_run;
        let note = |outcome| {
            let count = self.count(outcome);
            let keys = counted(count, "key");
            let line = match outcome {
                Outcome::Skipped if self.origin == Origin::Directory => {
                    format!("Skipped {}", counted(count, "hidden name"))
                }
                Outcome::Skipped => format!("Skipped {keys} with a lease or below .setstone/"),
                Outcome::Deleted if dry_run => format!("Would delete {keys} that the source lacks"),
                Outcome::Deleted => format!("Deleted {keys} that the source lacks"),
                Outcome::Extra => {
                    let more = if count > NAMED_EXTRA_KEYS as i64 { ", …" } else { "" };
                    let named = self.first_extra_keys.join(", ");
                    format!("Left {keys} that the source lacks, which --prune deletes: {named}{more}")
                }
                Outcome::Spared => {
                    format!(
                        "Spared {keys} that the source lacks: leased, hidden, below .setstone/, or just written"
                    )
                }
                _ => "--overwrite also replaces the keys that differ".into(),
            };
            (count > 0).then_some(line)
        };
        let mut notes: Vec<_> = [Outcome::Kept].into_iter().chain(OTHERS).filter_map(note).collect();
        let transactions = counted(self.transactions, "transaction");
        notes.extend(match (self.transactions, dry_run) {
            _ if !complete => None,
            (0, _) => None,
            (1, false) => Some("The change was atomic".into()),
            (1, true) => Some("The change would be atomic".into()),
            (_, false) => Some(format!("The change was not atomic: it took {transactions}")),
            (_, true) => Some(format!("The change would not be atomic: it takes {transactions}")),
        });
        notes
    }

    fn print_json(&mut self, complete: bool) -> Result<(), Failure> {
        let mut fields = Map::new();
        Encoding::Text.put_json(&mut fields, "prefix", &self.options.prefix);
        if let Origin::Revision(revision) | Origin::Prefix(revision) = self.origin {
            fields.insert("from_revision".into(), revision.into());
        }
        fields.insert("dry_run".into(), self.options.flags.dry_run.into());
        fields.insert("complete".into(), complete.into());
        fields.insert("atomic".into(), (complete && self.transactions <= 1).into());
        fields.insert("transactions".into(), self.transactions.into());
        for outcome in OF_SOURCE.into_iter().chain(OTHERS) {
            fields.insert(names(outcome).0.into(), self.count(outcome).into());
        }
        write!(self.out, "{}]", if self.has_listed { "" } else { JSON_START })?;
        for (name, value) in fields {
            write!(self.out, ",\"{name}\":")?;
            write_json(self.out, &value)?;
        }
        Ok(writeln!(self.out, "}}")?)
    }
}
