//! `setstone history`: the revisions of a key that compaction has kept. It needs only etcd's API: a read at the compacted
//! revision, and a watch from there.

use std::collections::VecDeque;
use std::io::Write;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use serde_json::{Value, json};
use setstone::client::{EventKind, KeyValue, Range, Refusal, Watch, Watched};
use setstone::internal::embedded::cluster_calls::watch_now;
use setstone::{Error, ErrorKind};
use similar::TextDiff;

use super::reader::Reader;
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output;
use crate::printing::text::{self, Encoding};

/// Time between two questions whether the watch has delivered all.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);
/// Number of compactions that may overtake the command.
const ATTEMPTS: usize = 5;
/// Time for the differences of two values, after which they are correct but not minimal.
const DIFF_TIME: Duration = Duration::from_secs(1);

/// List the revisions of a key that are not compacted, deletions included
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone history /app/config
  setstone history /app/config --diff --last 3
  setstone get /app/config --rev 17             one of the values

The store knows neither the time nor the author of a revision. The audit log has both. Exits with 3 if the key has no
revision.")]
pub(crate) struct Arguments {
    /// The key
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key: String,
    /// Show how each value differs from the one before
    #[arg(long)]
    diff: bool,
    /// Show only the newest N revisions
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    last: Option<u32>,
    /// Read the key as hexadecimal digits
    #[arg(long)]
    hex: bool,
}

/// A change of the key.
struct Change {
    revision: i64,
    /// 0 for a deletion.
    version: i64,
    lease: i64,
    bytes: usize,
    /// Whether no earlier change is kept.
    is_oldest: bool,
    /// The value, and the one before; empty without `--diff`.
    values: [Bytes; 2],
}

/// The changes that were read so far.
struct Changes<'a> {
    arguments: &'a Arguments,
    kept: VecDeque<Change>,
}

impl Changes<'_> {
    fn add(&mut self, pair: &KeyValue) {
        let last = self.kept.back();
        // The watch repeats a change at the compacted revision.
        if last.is_some_and(|last| last.revision == pair.mod_revision && last.version == pair.version) {
            return;
        }
        let is_oldest = last.is_none();
        let before = last.map_or_default(|Change { values: [value, _], .. }| value.clone());
        let value = if self.arguments.diff { pair.value.clone() } else { Bytes::new() };
        let KeyValue { mod_revision: revision, version, lease, .. } = *pair;
        self.kept.push_back(Change {
            revision,
            version,
            lease,
            bytes: pair.value.len(),
            is_oldest,
            values: [value, before],
        });
        if self.arguments.last.is_some_and(|last| self.kept.len() > last as usize) {
            self.kept.pop_front();
        }
    }

    /// Reads the changes from the revision `from` on. Returns the compacted revision if that is above.
    async fn read(
        &mut self,
        reader: &mut Reader,
        key: &Bytes,
        from: i64,
        patience: Duration,
    ) -> Result<Option<i64>, Error> {
        self.kept.clear();
        let range = Range { key: key.clone(), revision: from, ..Range::default() };
        let until = match reader.get(range).await {
            Ok(answer) => {
                answer.value.kvs.iter().for_each(|pair| self.add(pair));
                answer.header.revision
            }
            // The watch names the compacted revision.
            Err(error) if error.kind() == ErrorKind::Refused(Refusal::Compacted) => i64::MAX,
            Err(error) => return Err(error),
        };
        let mut watcher =
            watch_now(&reader.client, Watch { key: key.clone(), start_revision: from, ..Watch::default() });
        let mut deadline = tokio::time::Instant::now() + patience;
        while tokio::time::Instant::now() < deadline {
            watcher.ask_progress();
            let Ok(item) = tokio::time::timeout(PROGRESS_INTERVAL, watcher.next()).await else { continue };
            match item.ok_or(Error::Stopped)?? {
                Watched::Events(events) => {
                    for event in events {
                        if event.kv.mod_revision > until {
                            return Ok(None);
                        }
                        let version = if event.kind == EventKind::Delete { 0 } else { event.kv.version };
                        self.add(&KeyValue { version, ..event.kv });
                    }
                    deadline = tokio::time::Instant::now() + patience;
                }
                Watched::Progress(revision) if revision >= until => return Ok(None),
                Watched::Compacted(revision) => return Ok(Some(revision)),
                // The member lags, and answers at once. Without a pause, the loop would flood it with questions.
                Watched::Progress(_) => tokio::time::sleep(PROGRESS_INTERVAL).await,
                Watched::Began(_) => {}
            }
        }
        Err(Error::TimedOut)
    }
}

pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let (mut reader, key) =
        (Reader::new(global)?, Encoding::from_flag(arguments.hex).decode(&arguments.key)?);
    let (mut changes, mut from) = (Changes { arguments, kept: VecDeque::new() }, 1);
    for _ in 0..ATTEMPTS {
        if let Some(compacted) = changes.read(&mut reader, &key, from, global.timeout).await? {
            from = compacted;
            continue;
        }
        if global.json {
            let revisions: Vec<_> =
                changes.kept.iter().map(|change| change.document(arguments.diff)).collect();
            output::print_json(
                out,
                &json!({ "compacted": (from > 1).then_some(from), "revisions": revisions }),
            )?;
        } else if changes.kept.is_empty() {
            return Err(Failure::new(Exit::NotFound, "the key has no revision that is not compacted"));
        } else {
            print(&changes, out)?;
        }
        return Ok(if changes.kept.is_empty() { Exit::NotFound } else { Exit::Ok });
    }
    Err(Failure::new(
        Exit::Failed,
        "the store was compacted again and again while the history was read; try again",
    ))
}

fn print(changes: &Changes<'_>, out: &mut dyn Write) -> std::io::Result<()> {
    if changes.arguments.diff {
        return changes.kept.iter().try_for_each(|change| {
            writeln!(out, "revision {}: {}", change.revision, change.kind())?;
            out.write_all(&text::for_output(change.diff().as_bytes(), true))
        });
    }
    let mut table = output::table(&["REVISION", "CHANGE", "VERSION", "SIZE", "LEASE"]);
    for change in &changes.kept {
        let mut row = vec![change.revision.to_string(), change.kind().into()];
        if change.version > 0 {
            row.extend([
                change.version.to_string(),
                output::size(change.bytes as u64),
                change.lease().unwrap_or_default(),
            ]);
        }
        table.add_row(row);
    }
    output::right_align(&mut table, &[0, 2, 3]);
    output::print_table(out, &table)
}

impl Change {
    fn kind(&self) -> &'static str {
        match self.version {
            0 => "deleted",
            1 => "created",
            _ => "changed",
        }
    }

    fn lease(&self) -> Option<String> {
        (self.lease != 0).then(|| format!("{:016x}", self.lease))
    }

    fn diff(&self) -> String {
        let [value, before] = &self.values;
        if self.is_oldest && self.version != 1 {
            return "the value before is compacted\n".into();
        }
        match (std::str::from_utf8(before), std::str::from_utf8(value)) {
            _ if value == before => String::new(),
            (Ok(before), Ok(value)) => {
                // Most values have no final newline, so the hint is shown only if that changes.
                let has_hint = !before.is_empty() && before.ends_with('\n') != value.ends_with('\n');
                let (before, value) = (lines(before), lines(value));
                let diff = TextDiff::configure().timeout(DIFF_TIME).diff_lines(&before, &value);
                diff.unified_diff().missing_newline_hint(has_hint).to_string()
            }
            _ => format!("binary values differ: {} bytes, then {}\n", before.len(), value.len()),
        }
    }

    fn document(&self, with_diff: bool) -> Value {
        json!({
            "revision": self.revision,
            "change": self.kind(),
            "version": self.version,
            "bytes": self.bytes,
            "lease": self.lease(),
            "diff": with_diff.then(|| self.diff()),
        })
    }
}

/// Returns a value as lines. JSON is often a single one, so it is broken after each comma.
fn lines(value: &str) -> String {
    if value.starts_with(['{', '[']) && !value.trim_end().contains('\n') {
        value.replace(',', ",\n")
    } else {
        value.into()
    }
}
