//! The output of a restore of keys. Keys are printed as they come, so a list of any length needs no memory.

use std::collections::BTreeMap;
use std::io::Write;

use serde_json::{Map, Value};

use super::plan::{Outcome, Saved};
use super::{Origin, Wish};
use crate::exit::{Exit, Failure};
use crate::printing::output::{self, counted};
use crate::printing::text::{Encoding, write_json};

const OUTCOMES: [Outcome; 7] = [
    Outcome::Created,
    Outcome::Overwritten,
    Outcome::Identical,
    Outcome::Kept,
    Outcome::LeaseEnded,
    Outcome::TooLarge,
    Outcome::Denied,
];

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
    }
}

pub(super) struct Report<'a> {
    wish: &'a Wish,
    origin: Origin,
    json: bool,
    out: &'a mut dyn Write,
    counts: BTreeMap<Outcome, i64>,
    has_listed: bool,
}

impl<'a> Report<'a> {
    pub(super) fn new(wish: &'a Wish, origin: Origin, json: bool, out: &'a mut dyn Write) -> Self {
        Self { wish, origin, json, out, counts: BTreeMap::new(), has_listed: false }
    }

    /// Counts a key. Lists it if it could not be written, and in a dry run if it is not identical.
    pub(super) fn add(&mut self, saved: &Saved, outcome: Outcome) -> Result<(), Failure> {
        *self.counts.entry(outcome).or_default() += 1;
        let is_listed = match outcome {
            Outcome::Identical => false,
            Outcome::Created | Outcome::Overwritten | Outcome::Kept => self.wish.dry_run,
            Outcome::LeaseEnded | Outcome::TooLarge | Outcome::Denied => true,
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
            let summary = self.summary();
            writeln!(self.out, "{summary}")?;
        }
        result.map(|()| Exit::Ok).map_err(|failure| match self.written() {
            written if written == 0 || self.wish.dry_run => failure,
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
        let too_large = if self.wish.overwrite {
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
            Origin::File => ("import", "Imported"),
        }
    }

    fn summary(&self) -> String {
        let prefix = Encoding::Text.show(&self.wish.prefix);
        let selection = match self.origin {
            Origin::Revision(revision) if self.counts.is_empty() => {
                return format!(
                    "No key had the prefix \"{prefix}\" at revision {revision}; nothing was changed"
                );
            }
            Origin::Revision(revision) => format!(" with the prefix \"{prefix}\" from revision {revision}"),
            Origin::File if prefix.is_empty() => String::new(),
            Origin::File => format!(" with the prefix \"{prefix}\""),
        };
        if self.counts.is_empty() {
            return format!("The file has no key{selection}; nothing was changed");
        }
        let (verb, done) = self.verbs();
        let hint = format!("\n--overwrite also {verb}s keys that differ");
        let counts: Vec<_> =
            self.counts.iter().map(|(outcome, count)| format!("{count} {}", names(*outcome).1)).collect();
        format!(
            "{} {} of {}{selection}: {}{}",
            if self.wish.dry_run { format!("Would {verb}") } else { done.to_owned() },
            self.written(),
            counted(self.counts.values().sum(), "key"),
            counts.join(", "),
            if self.count(Outcome::Kept) > 0 { hint.as_str() } else { "" },
        )
    }

    fn print_json(&mut self, complete: bool) -> Result<(), Failure> {
        let mut fields = Map::new();
        Encoding::Text.put_json(&mut fields, "prefix", &self.wish.prefix);
        if let Origin::Revision(revision) = self.origin {
            fields.insert("from_revision".into(), revision.into());
        }
        fields.insert("dry_run".into(), self.wish.dry_run.into());
        fields.insert("complete".into(), complete.into());
        fields
            .extend(OUTCOMES.map(|outcome| (names(outcome).0.to_owned(), Value::from(self.count(outcome)))));
        write!(self.out, "{}]", if self.has_listed { "" } else { JSON_START })?;
        for (name, value) in fields {
            write!(self.out, ",\"{name}\":")?;
            write_json(self.out, &value)?;
        }
        Ok(writeln!(self.out, "}}")?)
    }
}
