//! What fills the store: keys, live bytes and history, by the next segments of the keys. A walk reads only the key index,
//! in bounded steps, and sees each key as it is at that step.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use setstone_types::mvcc::prefix_end;

use crate::State;
use crate::key_index::index::Span;
use crate::key_index::prefix_limits::Amount;
use crate::key_index::versions::Versions;
use crate::limits;
use crate::refusal::Refusal;

/// Number of revisions, and of bytes of a key, that take a step as long as one further key.
const REVISIONS_PER_KEY: usize = 16;
const BYTES_PER_KEY: usize = 256;

/// What to list.
#[derive(Clone, Debug)]
pub struct UsageQuery {
    pub prefix: Bytes,
    /// What ends a segment; not empty.
    pub separator: Bytes,
    /// Number of segments after the prefix that name a row; 0 for a row for each key.
    pub depth: usize,
    /// Whether the rows with the most revisions come first, instead of the largest.
    pub by_revisions: bool,
    /// Maximum number of rows.
    pub rows: usize,
}

/// What some keys take. Bytes are those of keys and raw values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Number of existing keys.
    pub keys: u64,
    pub live_bytes: u64,
    /// Size of the older values and the deletions that are not compacted.
    pub history_bytes: u64,
    /// Number of changes that are not compacted, the present values included.
    pub revisions: u64,
}

impl Usage {
    fn of(key: &[u8], versions: &Versions, compacted: i64) -> Self {
        let Amount { keys, bytes: live_bytes } = Amount::of(key, versions.live_size());
        let add = |(count, bytes), size: usize| (count + 1, bytes + (key.len() + size) as u64);
        let (revisions, bytes) = versions.kept_sizes(compacted).fold((0, 0), add);
        Self { keys, live_bytes, history_bytes: bytes - live_bytes, revisions }
    }

    fn add(&mut self, other: Self) {
        self.keys += other.keys;
        self.live_bytes += other.live_bytes;
        self.history_bytes += other.history_bytes;
        self.revisions += other.revisions;
    }
}

/// One key, or the keys that share their segments.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsageRow {
    pub name: Vec<u8>,
    /// Whether the row has all keys that begin with its name.
    pub is_prefix: bool,
    pub usage: Usage,
}

/// The result of a walk.
#[derive(Debug, Default)]
pub struct UsageReport {
    /// The first rows in the order of the query. Their names are cut to [`limits::USAGE_NAME_BYTES`].
    pub rows: Vec<UsageRow>,
    /// Number of all rows, and their sum.
    pub all_rows: u64,
    pub total: Usage,
}

/// A walk through the keys of a query. The keys of a row are neighbours, so only the row at the cursor is open.
#[derive(Debug)]
pub struct UsageWalk {
    query: UsageQuery,
    cursor: Bytes,
    open: UsageRow,
    /// The complete rows that rank highest, by their weight and then their position.
    best: BTreeMap<(Reverse<u64>, u64), UsageRow>,
    report: UsageReport,
}

/// Returns the length of the first `depth` segments of a text, with their separators; `None` if it has fewer. A segment
/// is not empty, so `/registry/` is one.
pub fn segments_length(text: &[u8], separator: &[u8], depth: usize) -> Option<usize> {
    let mut rest = text;
    for _ in 0..depth {
        while let Some(after) = rest.strip_prefix(separator) {
            rest = after;
        }
        let at = match separator {
            [byte] => rest.iter().position(|other| other == byte),
            _ => rest.windows(separator.len()).position(|window| window == separator),
        };
        rest = rest.get(at? + separator.len()..)?;
    }
    Some(text.len() - rest.len())
}

impl UsageWalk {
    pub fn new(query: UsageQuery) -> Self {
        let (cursor, report) = (query.prefix.clone(), UsageReport::default());
        Self { query, cursor, open: UsageRow::default(), best: BTreeMap::new(), report }
    }

    fn add(&mut self, key: &[u8], usage: Usage) {
        if !(self.open.is_prefix && key.starts_with(&self.open.name)) {
            self.close_row();
            let UsageQuery { prefix, separator, depth, .. } = &self.query;
            let rest = key.get(prefix.len()..).filter(|_| *depth > 0);
            let segments = rest.and_then(|rest| segments_length(rest, separator, *depth));
            let name = segments.and_then(|length| key.get(..prefix.len() + length));
            self.open.is_prefix = name.is_some();
            name.unwrap_or(key).clone_into(&mut self.open.name);
        }
        self.open.usage.add(usage);
    }

    fn close_row(&mut self) {
        let usage = std::mem::take(&mut self.open.usage);
        if usage.revisions == 0 {
            return;
        }
        self.report.total.add(usage);
        self.report.all_rows += 1;
        let weight =
            if self.query.by_revisions { usage.revisions } else { usage.live_bytes + usage.history_bytes };
        let rank = (Reverse(weight), self.report.all_rows);
        if self.best.len() >= self.query.rows {
            let Some(last) = self.best.last_entry().filter(|last| rank < *last.key()) else { return };
            last.remove();
        }
        let name = self.open.name.get(..limits::USAGE_NAME_BYTES).unwrap_or(&self.open.name).to_vec();
        self.best.insert(rank, UsageRow { name, is_prefix: self.open.is_prefix, usage });
    }

    /// Returns the result after the last step.
    pub fn finish(mut self) -> UsageReport {
        self.close_row();
        UsageReport { rows: self.best.into_values().collect(), ..self.report }
    }
}

impl State {
    /// Continues a walk over about `keys` keys. Returns whether it is complete. It counts only the keys that `user` may
    /// read; `None` stands for the member itself.
    pub fn usage_step(&self, walk: &mut UsageWalk, user: Option<&str>, keys: usize) -> Result<bool, Refusal> {
        self.check_readable()?;
        let (cursor, end) = (walk.cursor.clone(), prefix_end(&walk.query.prefix));
        let may_read =
            |key: &[u8], end: &[u8]| user.map_or(Ok(()), |user| self.auth.may_go_on_reading(user, key, end));
        let sees_all = match may_read(&cursor, &end) {
            Err(Refusal::PermissionDenied) => false,
            result => result.map(|()| true)?,
        };
        let mut work = 0;
        for (key, versions) in self.index.entries(Span::new(&cursor, &end)) {
            if work >= keys {
                walk.cursor = Bytes::copy_from_slice(key);
                return Ok(false);
            }
            work += 1 + key.len() / BYTES_PER_KEY;
            if sees_all || may_read(key, &[]).is_ok() {
                let usage = Usage::of(key, versions, self.compacted);
                work += usage.revisions as usize / REVISIONS_PER_KEY;
                walk.add(key, usage);
            }
        }
        Ok(true)
    }
}
