//! `setstone ls`: lists one level of keys.
//!
//! It fetches no values, skips the content of large folders, and makes at most one call per entry, plus one. Among
//! small folders it reads pages of up to 4,096 keys, because etcd counts all remaining keys of the prefix for each
//! call.

use std::io::Write;

use bytes::Bytes;
use clap::Args;
use serde_json::Map;
use setstone::client::{KeyValue, Range, prefix_end};

use super::prefix_read;
use super::reader::Reader;
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::progress::Working;
use crate::printing::text::{Encoding, write_json};
use crate::printing::write_out::Format;

/// Number of keys that a call asks for, per entry of the page before it. Pages grow among keys and small folders,
/// and shrink in a large folder.
const KEYS_PER_ENTRY: i64 = 16;
/// Maximum number of keys in a page. With keys of 100 bytes, it has about 0.5 MiB.
const PAGE_KEYS: i64 = 4_096;
/// Number of pages that the remaining keys fill, among small folders. etcd counts all remaining keys for each call,
/// which costs about as much as sending this fraction of them.
const PAGES_OF_REST: i64 = 32;

/// List one level of keys, like the files and folders of a directory
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Keys that have the separator after PREFIX appear as one folder, which ends with the separator.
Exits with 0 also if no key matches. --json prints revision and entries, each with folder, and key or key_hex.

Examples:
  setstone ls
  setstone ls /registry/
  setstone ls user: --separator : --json")]
pub(crate) struct Arguments {
    /// Start of the keys. To look into a folder, include its last separator
    prefix: Option<String>,
    /// Text that ends the name of a folder; / by default
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    separator: Option<String>,
    /// Revision to read at; 0 means the latest
    #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    rev: i64,
    /// Read the prefix and the separator, and print keys, as hexadecimal digits
    #[arg(long)]
    hex: bool,
}

/// A key, or the common start of the keys in a folder.
#[derive(Debug, PartialEq, Eq)]
struct Entry {
    key: Bytes,
    is_folder: bool,
}

/// The level that is listed. Its separator is not empty.
struct Level {
    prefix: Bytes,
    separator: Bytes,
}

impl Level {
    fn entries(&self, page: &[KeyValue]) -> Vec<Entry> {
        let (start, width) = (self.prefix.len(), self.separator.len());
        let entry = |kv: &KeyValue| {
            let found = kv.key.windows(width).skip(start).position(|part| self.separator == part);
            let end = found.map_or(kv.key.len(), |at| start + at + width);
            Entry { key: kv.key.slice(..end), is_folder: found.is_some() }
        };
        let mut entries: Vec<_> = page.iter().map(entry).collect();
        entries.dedup();
        entries
    }

    /// Returns the first key and the limit of the page after these entries, unless no key can follow them.
    fn next_page(&self, entries: &[Entry]) -> Option<(Bytes, i64)> {
        let last = entries.last()?;
        let key = if last.is_folder { prefix_end(&last.key) } else { [&last.key[..], b"\0"].concat().into() };
        // The end of a folder of 0xff bytes is outside of the prefix, or wraps around.
        let follows = key > last.key && key.starts_with(&self.prefix);
        follows.then_some((key, PAGE_KEYS.min(KEYS_PER_ENTRY * entries.len() as i64)))
    }
}

/// Returns the smallest limit for the next page, after `listed` entries that cover `passed` keys. If each call passes a
/// share of the `remaining` keys, etcd does not count them again for every small folder. A large folder is such a share
/// by itself.
fn smallest_page(listed: i64, passed: i64, remaining: i64) -> i64 {
    let share = PAGE_KEYS.min(remaining / PAGES_OF_REST);
    let folders_are_small = passed < share.saturating_mul(listed);
    if folders_are_small { share } else { 0 }
}

pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    const JSON_START: &str = "{\"entries\":[";
    let (encoding, json) = (Encoding::from_flag(arguments.hex), global.format() == Format::Json);
    let separator = arguments.separator.as_deref().map(|text| encoding.decode(text)).transpose()?;
    let level = Level {
        prefix: encoding.decode(arguments.prefix.as_deref().unwrap_or_default())?,
        separator: separator.unwrap_or(Bytes::from_static(b"/")),
    };
    let mut reader = Reader::new(global)?;
    let working = Working::on("listing the keys");
    let mut out = working.above(out);
    let mut range =
        Range { keys_only: true, limit: KEYS_PER_ENTRY, ..prefix_read::range(&level.prefix, arguments.rev) };
    let mut listed = 0;
    let mut all_keys = None;
    loop {
        let answer = reader.get(range.clone()).await;
        let answer = answer.map_err(|error| prefix_read::failure(error, range.revision, listed))?;
        if range.revision == 0 {
            range.revision = answer.header.revision;
        }
        let remaining = answer.value.count;
        let passed = all_keys.get_or_insert(remaining).saturating_sub(remaining);
        let smallest = smallest_page(listed, passed, remaining);
        let (entries, mut text) = (level.entries(&answer.value.kvs), Vec::new());
        for entry in &entries {
            if json {
                let mut object = Map::new();
                encoding.put_json(&mut object, "key", &entry.key);
                object.insert("folder".into(), entry.is_folder.into());
                write!(text, "{}", if listed == 0 { JSON_START } else { "," })?;
                write_json(&mut text, &object)?;
            } else {
                writeln!(text, "{}", encoding.show(&entry.key))?;
            }
            listed += 1;
        }
        out.write_all(&text)?;
        working.count("listing the keys", listed);
        let Some((key, limit)) = level.next_page(&entries).filter(|_| answer.value.more) else { break };
        range.key = key;
        range.limit = limit.max(smallest);
    }
    working.end();
    if json {
        writeln!(out, "{}],\"revision\":{}}}", if listed == 0 { JSON_START } else { "" }, range.revision)?;
    }
    out.flush()?;
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_of_any_size_give_each_entry_once() {
        let mut keys = vec![Vec::new()];
        for at in 0..85 {
            keys.extend([0, b'/', b'0', 0xff].map(|byte| [&keys[at][..], &[byte]].concat()));
        }
        let prefixes = keys[..21].to_vec();
        keys.sort();
        for prefix in &prefixes {
            let below = keys[1..].iter().filter(|key| key.starts_with(prefix));
            let all: Vec<_> =
                below.map(|key| KeyValue { key: key.clone().into(), ..KeyValue::default() }).collect();
            for (separator, size) in
                prefixes[1..].iter().flat_map(|separator| [(separator, 1), (separator, 7)])
            {
                let level = Level { prefix: prefix.clone().into(), separator: separator.clone().into() };
                let (mut found, mut next) = (Vec::new(), Some((Bytes::new(), 0)));
                while let Some((from, _)) = next {
                    let page: Vec<_> = all.iter().filter(|kv| kv.key >= from).take(size).cloned().collect();
                    let entries = level.entries(&page);
                    next = level.next_page(&entries);
                    found.extend(entries);
                    assert!(found.len() <= all.len());
                }
                assert_eq!(found, level.entries(&all), "{prefix:?} {separator:?}");
            }
        }
    }
}
