//! The changes that `setstone history` lists, as a table, as differences and as JSON.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::time::Duration;

use bytes::Bytes;
use serde::ser::{Serialize, SerializeMap as _, Serializer};
use setstone::client::KeyValue;
use setstone::internal::problems::date;
use setstone_backups::folder::names::time;
use setstone_mvcc::times::spans::{Spans, When};
use similar::TextDiff;

use crate::printing::output;
use crate::printing::text::{self, Encoding};

/// Time for the differences of two values, after which they are correct but not minimal.
const DIFF_TIME: Duration = Duration::from_secs(1);

/// A change of a key.
pub(super) struct Change {
    pub revision: i64,
    key: Box<[u8]>,
    /// 0 for a deletion.
    version: i64,
    lease: i64,
    bytes: usize,
    /// Only with `--diff`.
    diff: Option<String>,
}

impl Change {
    /// `before` is the key's previous pair, if the store has it.
    pub(super) fn new(pair: &KeyValue, before: Option<KeyValue>, with_diff: bool) -> Self {
        let KeyValue { mod_revision: revision, version, lease, .. } = *pair;
        let before = before.map(|before| before.value).or((version == 1).then(Bytes::new));
        let diff = with_diff.then(|| diff(before.as_deref(), &pair.value));
        Self { revision, key: pair.key[..].into(), version, lease, bytes: pair.value.len(), diff }
    }

    /// Returns whether this change has written `pair`.
    pub(super) fn is(&self, pair: &KeyValue) -> bool {
        (self.revision, self.version, &*self.key) == (pair.mod_revision, pair.version, &pair.key[..])
    }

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
}

/// Changes with their times.
pub(super) struct Listing<'a> {
    pub changes: &'a VecDeque<Change>,
    pub times: &'a Spans,
    /// How keys are shown; `None` if all changes are of one key.
    pub keys: Option<Encoding>,
}

impl Listing<'_> {
    fn time(&self, change: &Change) -> String {
        match self.times.when(change.revision) {
            When::Unknown => "unknown".into(),
            When::Until(to) => format!("before {}", date(to.div_ceil(1_000))),
            when @ When::Between(from, _) if when.is_exact() => date(from / 1_000),
            When::Between(from, to) => format!("{} to {}", date(from / 1_000), date(to.div_ceil(1_000))),
        }
    }

    fn cells(&self, change: &Change) -> [String; 7] {
        let of_put = |cell: String| if change.version > 0 { cell } else { String::new() };
        [
            change.revision.to_string(),
            self.time(change),
            change.kind().into(),
            of_put(change.version.to_string()),
            of_put(output::size(change.bytes as u64)),
            change.lease().unwrap_or_default(),
            self.keys.map_or_default(|keys| keys.show(&change.key)),
        ]
    }

    /// Prints line by line, because a prefix may have millions of changes.
    pub(super) fn print_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let key = if self.keys.is_some() { "KEY" } else { "" };
        let head = ["REVISION", "TIME", "CHANGE", "VERSION", "SIZE", "LEASE", key].map(String::from);
        let rows =
            || std::iter::once(head.clone()).chain(self.changes.iter().map(|change| self.cells(change)));
        let mut widths = [0; 6];
        for row in rows() {
            widths.iter_mut().zip(row).for_each(|(width, cell)| *width = cell.len().max(*width));
        }
        let [revisions, times, kinds, versions, sizes, leases] = widths;
        let mut out = io::BufWriter::new(out);
        for [revision, time, kind, version, size, lease, key] in rows() {
            let line = format!(
                "{revision:>revisions$}  {time:times$}  {kind:kinds$}  {version:>versions$}  {size:>sizes$}  \
                 {lease:leases$}  {key}"
            );
            writeln!(out, "{}", if key.is_empty() { line.trim_end() } else { &line })?;
        }
        out.flush()
    }

    pub(super) fn print_differences(&self, out: &mut dyn Write) -> io::Result<()> {
        self.changes.iter().try_for_each(|change| {
            let key = self.keys.map_or_default(|keys| format!(" {}", keys.show(&change.key)));
            writeln!(out, "revision {}: {}{key} ({})", change.revision, change.kind(), self.time(change))?;
            out.write_all(&text::for_output(change.diff.as_deref().unwrap_or_default().as_bytes(), true))
        })
    }

    pub(super) fn print_json(&self, compacted: Option<i64>, out: &mut dyn Write) -> io::Result<()> {
        #[derive(serde::Serialize)]
        struct Document<'a> {
            compacted: Option<i64>,
            revisions: Vec<Row<'a>>,
        }
        let revisions = self.changes.iter().map(|change| Row(self, change)).collect();
        let mut out = io::BufWriter::new(out);
        text::write_json(&mut out, &Document { compacted, revisions })?;
        writeln!(out)?;
        out.flush()
    }
}

/// A change as JSON.
struct Row<'a>(&'a Listing<'a>, &'a Change);

impl Serialize for Row<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (Self(listing, change), mut object) = (self, serializer.serialize_map(None)?);
        let when = listing.times.when(change.revision);
        object.serialize_entry("revision", &change.revision)?;
        if let Some(keys) = listing.keys {
            keys.write_json(&mut object, "key", &change.key)?;
        }
        let exact = when.start().filter(|_| when.is_exact());
        object.serialize_entry("time", &exact.map(|millis| date(millis / 1_000)))?;
        object.serialize_entry("earliest", &when.start().map(time))?;
        object.serialize_entry("latest", &when.end().map(time))?;
        object.serialize_entry("change", change.kind())?;
        object.serialize_entry("version", &change.version)?;
        object.serialize_entry("bytes", &change.bytes)?;
        object.serialize_entry("lease", &change.lease())?;
        object.serialize_entry("diff", &change.diff)?;
        object.end()
    }
}

fn diff(before: Option<&[u8]>, value: &[u8]) -> String {
    let Some(before) = before else { return "the value before is compacted\n".into() };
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

/// Returns a value as lines. JSON is often a single one, so it is broken after each comma.
fn lines(value: &str) -> String {
    if value.starts_with(['{', '[']) && !value.trim_end().contains('\n') {
        value.replace(',', ",\n")
    } else {
        value.into()
    }
}
