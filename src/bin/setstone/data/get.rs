//! `setstone get`: reads keys.

use std::io::{IsTerminal, Write};

use clap::{Args, ValueEnum};
use serde_json::json;
use setstone::client::{Answer, Client, Consistency, KeyValue};
use setstone_backups::folder::At;
use setstone_client::internal::pages::Remaining;
use setstone_mvcc::command::{Range, RangeResult, SortOrder, SortTarget};

use super::prefix_read;
use crate::Global;
use crate::etcdctl::member::consistency;
use crate::exit::{Exit, Failure};
use crate::inputs::keys::Keys;
use crate::inputs::times;
use crate::printing::output::{counted, header_json};
use crate::printing::pairs::{self, pair_json};
use crate::printing::text::{Encoding, for_output, to_hex, write_json};
use crate::printing::write_out::{Format, answers};

/// Number of pairs in the first call for a list. They decide the widths of its columns. Further ones are streamed.
const FIRST_PAIRS: i64 = 1_000;

/// Read a key, a range of keys, or all keys with a prefix
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone get color
  setstone get --prefix /services/ --limit 10
  setstone get --prefix '' --keys-only          all keys
  setstone get a m                              keys from a up to, but not including, m
  setstone get color --rev 12 --json
  setstone get color --at '1 hour ago'
  setstone get config --value-only > config.yaml        exactly what was written

A long list shows one revision. It is printed while it arrives, unless it is sorted, filtered or
serializable. Exits with 3 if no key is found.")]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub keys: Keys,
    /// Maximum number of keys to return; 0 means all
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    pub limit: i64,
    /// Revision to read at; 0 means the latest
    #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    pub rev: i64,
    /// Time to read at, such as 2026-01-31T06:00:00Z or '10 minutes ago'
    #[arg(long, value_name = "TIME", conflicts_with = "rev")]
    pub at: Option<At>,
    /// Field to sort by
    #[arg(long, value_enum, ignore_case = true, default_value_t = SortBy::Key)]
    pub sort_by: SortBy,
    /// Sort order
    #[arg(long, value_enum, ignore_case = true, default_value_t = Order::Ascend)]
    pub order: Order,
    /// Omit the values
    #[arg(long)]
    pub keys_only: bool,
    /// Print only the number of keys
    #[arg(long, conflicts_with_all = ["keys_only", "value_only"])]
    pub count_only: bool,
    /// Print only the value, byte for byte. Of a range, print each value with a newline after it
    #[arg(long, conflicts_with = "keys_only")]
    pub value_only: bool,
    /// Read from one member without a quorum. The result may be stale
    #[arg(long)]
    pub serializable: bool,
    /// Read and print keys and values as hexadecimal digits
    #[arg(long)]
    pub hex: bool,
    #[command(flatten)]
    etcdctl: EtcdctlFlags,
}

// Flags of etcdctl. `setstone help etcdctl` lists them.
#[derive(Args, Clone, Debug)]
struct EtcdctlFlags {
    /// Print only the values, each with a newline after it
    #[arg(long, hide = true, conflicts_with_all = ["keys_only", "count_only"])]
    print_value_only: bool,
    /// l for a linearizable read, s for a serializable one
    #[arg(long, hide = true, value_name = "l|s", value_parser = consistency)]
    consistency: Option<Consistency>,
    #[arg(long, hide = true, value_name = "REVISION", default_value_t = 0)]
    min_mod_rev: i64,
    #[arg(long, hide = true, value_name = "REVISION", default_value_t = 0)]
    max_mod_rev: i64,
    #[arg(long, hide = true, value_name = "REVISION", default_value_t = 0)]
    min_create_rev: i64,
    #[arg(long, hide = true, value_name = "REVISION", default_value_t = 0)]
    max_create_rev: i64,
    /// Accepted without effect: the answer is the same
    #[arg(long = "stream", hide = true)]
    _stream: bool,
}

/// Field to sort by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum SortBy {
    /// The key
    Key,
    /// The number of writes since the key was created
    Version,
    /// The revision that created the key
    Create,
    /// The revision that last changed the key
    Modify,
    /// The value
    Value,
}

/// Sort order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Order {
    /// Lowest first
    Ascend,
    /// Highest first
    Descend,
}

impl Arguments {
    /// Returns the request for these arguments.
    pub fn request(&self) -> Result<Range, Failure> {
        let encoding = Encoding::from_flag(self.hex);
        let (key, range_end) = self.keys.span(encoding)?;
        let sort_order = match (self.sort_by, self.order) {
            (SortBy::Key, Order::Ascend) => SortOrder::None,
            (_, Order::Ascend) => SortOrder::Ascend,
            (_, Order::Descend) => SortOrder::Descend,
        };
        let sort_target = match self.sort_by {
            SortBy::Key => SortTarget::Key,
            SortBy::Version => SortTarget::Version,
            SortBy::Create => SortTarget::Create,
            SortBy::Modify => SortTarget::Mod,
            SortBy::Value => SortTarget::Value,
        };
        Ok(Range {
            key,
            range_end,
            limit: self.limit,
            revision: self.rev,
            sort_order,
            sort_target,
            keys_only: self.keys_only,
            count_only: self.count_only,
            min_mod_revision: self.etcdctl.min_mod_rev,
            max_mod_revision: self.etcdctl.max_mod_rev,
            min_create_revision: self.etcdctl.min_create_rev,
            max_create_revision: self.etcdctl.max_create_rev,
        })
    }

    fn wants_values(&self) -> bool {
        self.value_only || self.etcdctl.print_value_only
    }

    fn consistency(&self) -> Consistency {
        match self.etcdctl.consistency {
            Some(chosen) if !self.serializable => chosen,
            None if !self.serializable => Consistency::Linearizable,
            _ => Consistency::Serializable,
        }
    }
}

pub(crate) async fn run(arguments: Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let format = global.etcdctl_format();
    if arguments.wants_values() && (global.json || format.is_some_and(|format| format != Format::Simple)) {
        return Err(Failure::usage("--value-only prints no JSON and no fields; remove one of the options"));
    }
    let (client, mut range) = (global.client()?, arguments.request()?);
    if let Some(at) = arguments.at {
        range.revision = times::revision_at(&client, at, arguments.consistency()).await?;
    }
    // A script for etcdctl may read slowly. It gets one answer, as from etcdctl, which no compaction can cut short.
    let in_pages = format.is_none()
        && !arguments.keys.is_single()
        && arguments.consistency() == Consistency::Linearizable
        && !(1..=FIRST_PAIRS).contains(&range.limit)
        && Remaining::new(range.clone()).is_ok();
    let limit = if in_pages { FIRST_PAIRS } else { range.limit };
    let answer = client.get(Range { limit, ..range.clone() }, arguments.consistency()).await?;
    let is_found = answer.value.count > 0 || arguments.count_only || format.is_some();
    let is_ours =
        |format: &Format| arguments.wants_values() || arguments.count_only && *format == Format::Simple;
    if let Some(format) = format.filter(|format| !is_ours(format)) {
        answers::print_range(answer, arguments.hex, format, out)?;
        return Ok(Exit::Ok);
    }
    let mut listing = Listing::begin(&answer, &arguments, global.json, out)?;
    if in_pages && let Some(rest) = rest(range, &answer) {
        let revision = rest.revision;
        let mut pages = client.pages(rest);
        while let Some(page) = pages.next().await {
            let page = page.map_err(|error| prefix_read::failure(error, revision, listing.printed))?;
            listing.add(&page.kvs, out)?;
        }
    }
    listing.end(&answer, in_pages, out)?;
    Ok(if is_found { Exit::Ok } else { Exit::NotFound })
}

/// Returns the part of `range` that follows its `first` pairs, at their revision.
fn rest(range: Range, first: &Answer<RangeResult>) -> Option<Range> {
    let revision = if range.revision > 0 { range.revision } else { first.header.revision };
    let mut remaining = Remaining::new(Range { revision, ..range }).ok()?;
    remaining.accept(first.value.kvs.clone(), first.value.more);
    remaining.next(0)
}

/// Prints values. That of a single key has nothing after it, so that a file gets exactly what was written.
pub(crate) fn print_values(
    kvs: &[KeyValue],
    arguments: &Arguments,
    is_terminal: bool,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let is_exact = arguments.value_only && arguments.keys.is_single() && !arguments.hex;
    for kv in kvs {
        match Encoding::from_flag(arguments.hex) {
            Encoding::Text => out.write_all(&for_output(&kv.value, is_terminal))?,
            Encoding::Hex => out.write_all(to_hex(&kv.value).as_bytes())?,
        }
        // On a terminal, the next prompt begins on a line of its own.
        if !is_exact || is_terminal && !kv.value.ends_with(b"\n") {
            out.write_all(b"\n")?;
        }
    }
    Ok(())
}

/// The output of `get` in one of its own formats, while the pairs arrive.
pub(crate) struct Listing<'a> {
    arguments: &'a Arguments,
    form: Form,
    /// Number of pairs so far.
    printed: i64,
}

enum Form {
    Values,
    Json,
    Count,
    Table(pairs::Table),
}

impl<'a> Listing<'a> {
    /// Prints what precedes the pairs, and those of the first answer.
    pub(crate) fn begin(
        first: &Answer<RangeResult>,
        arguments: &'a Arguments,
        as_json: bool,
        out: &mut dyn Write,
    ) -> Result<Self, Failure> {
        let encoding = Encoding::from_flag(arguments.hex);
        // A table would show line breaks and other bytes as escapes.
        let is_below = |kv: &&KeyValue| {
            arguments.keys.is_single()
                && !arguments.hex
                && encoding.show(&kv.value).as_bytes() != &kv.value[..]
        };
        let mut below = None;
        let form = if arguments.wants_values() {
            Form::Values
        } else if as_json {
            write!(
                out,
                r#"{{"count":{},"header":{},"kvs":["#,
                first.value.count,
                header_json(&first.header)
            )?;
            Form::Json
        } else if arguments.count_only {
            Form::Count
        } else {
            below = first.value.kvs.first().filter(is_below);
            Form::Table(pairs::Table::new(encoding, !arguments.keys_only && below.is_none()))
        };
        let mut listing = Self { arguments, form, printed: 0 };
        listing.add(&first.value.kvs, out)?;
        if let Some(kv) = below {
            out.write_all(&for_output(&kv.value, std::io::stdout().is_terminal()))?;
            if !kv.value.ends_with(b"\n") {
                writeln!(out)?;
            }
        }
        Ok(listing)
    }

    fn add(&mut self, kvs: &[KeyValue], out: &mut dyn Write) -> Result<(), Failure> {
        match &mut self.form {
            Form::Values => print_values(kvs, self.arguments, std::io::stdout().is_terminal(), out)?,
            Form::Json => {
                let (encoding, mut text) = (Encoding::from_flag(self.arguments.hex), Vec::new());
                for (number, kv) in (self.printed..).zip(kvs) {
                    text.clear();
                    text.extend((number > 0).then_some(b','));
                    write_json(&mut text, &pair_json(kv, encoding, !self.arguments.keys_only))?;
                    out.write_all(&text)?;
                }
            }
            Form::Count => {}
            Form::Table(table) => table.print(out, kvs)?,
        }
        self.printed += kvs.len() as i64;
        Ok(())
    }

    /// Prints what follows the pairs. `in_pages` says that the first answer had a limit of its own.
    pub(crate) fn end(
        self,
        first: &Answer<RangeResult>,
        in_pages: bool,
        out: &mut dyn Write,
    ) -> Result<(), Failure> {
        let RangeResult { count, more, .. } = first.value;
        match self.form {
            Form::Values => {}
            Form::Json => {
                writeln!(out, r#"],"more":{}}}"#, if in_pages { self.printed < count } else { more })?;
            }
            Form::Count => writeln!(out, "{count}")?,
            Form::Table(_) => {
                writeln!(out, "{}, revision {}", extent(self.printed, count), first.header.revision)?;
            }
        }
        Ok(())
    }
}

/// Describes how many of the `count` keys in a range were returned.
pub(super) fn extent(returned: i64, count: i64) -> String {
    if returned < count { format!("{returned} of {}", counted(count, "key")) } else { counted(count, "key") }
}

/// Returns the result of a range request as JSON, without the header.
pub(super) fn range_json(result: &RangeResult, encoding: Encoding, with_values: bool) -> serde_json::Value {
    let kvs: Vec<_> = result.kvs.iter().map(|kv| pair_json(kv, encoding, with_values)).collect();
    json!({ "kvs": kvs, "more": result.more, "count": result.count })
}
