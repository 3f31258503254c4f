//! `setstone get`: reads keys.

use std::io::{IsTerminal, Write};

use clap::{Args, ValueEnum};
use serde_json::json;

use crate::cli::Global;
use crate::cli::etcdctl::member::consistency;
use crate::cli::exit::{Exit, Failure};
use crate::cli::inputs::keys::Keys;
use crate::cli::printing::output::{self, counted, header_json, pair_json};
use crate::cli::printing::text::{Encoding, for_output, to_hex};
use crate::cli::printing::write_out::{Format, answers};
use crate::client::{Answer, Client, Consistency, KeyValue};
use crate::core::mvcc::command::{Range, RangeResult, SortOrder, SortTarget};

/// Read a key, a range of keys, or all keys with a prefix
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone get color
  setstone get --prefix /services/ --limit 10
  setstone get --prefix '' --keys-only          all keys
  setstone get a m                              keys from a up to, but not including, m
  setstone get color --rev 12 --json
  setstone get config --value-only > config.yaml        exactly what was written

Exits with 3 if no key is found.")]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    pub keys: Keys,
    /// Maximum number of keys to return; 0 means all
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    pub limit: i64,
    /// Revision to read at; 0 means the latest
    #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    pub rev: i64,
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
pub(in crate::cli) enum SortBy {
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
pub(in crate::cli) enum Order {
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

pub(in crate::cli) async fn run(
    arguments: Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let format = global.etcdctl_format();
    if arguments.wants_values() && (global.json || format.is_some_and(|format| format != Format::Simple)) {
        return Err(Failure::usage("--value-only prints no JSON and no fields; remove one of the options"));
    }
    let answer = global.client()?.get(arguments.request()?, arguments.consistency()).await?;
    match format {
        _ if arguments.wants_values() => {
            print_values(&answer.value.kvs, &arguments, std::io::stdout().is_terminal(), out)?;
        }
        Some(format) if !(arguments.count_only && format == Format::Simple) => {
            answers::range(&answer, arguments.hex).print(format, out)?;
        }
        _ => print(&answer, &arguments, global.json, out)?,
    }
    let is_found = answer.value.count > 0 || arguments.count_only || format.is_some();
    Ok(if is_found { Exit::Ok } else { Exit::NotFound })
}

/// Prints values. That of a single key has nothing after it, so that a file gets exactly what was written.
pub(in crate::cli) fn print_values(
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

pub(in crate::cli) fn print(
    answer: &Answer<RangeResult>,
    arguments: &Arguments,
    as_json: bool,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let encoding = Encoding::from_flag(arguments.hex);
    let result = &answer.value;
    if as_json {
        let mut document = range_json(result, encoding, !arguments.keys_only);
        if let Some(object) = document.as_object_mut() {
            object.insert("header".into(), header_json(&answer.header));
        }
        return output::print_json(out, &document);
    }
    if arguments.count_only {
        writeln!(out, "{}", result.count)?;
        return Ok(());
    }
    let is_escaped = |kv: &KeyValue| encoding.show(&kv.value).as_bytes() != &kv.value[..];
    match &result.kvs[..] {
        // A table would show line breaks and other bytes as escapes.
        [kv] if arguments.keys.is_single() && !arguments.hex && is_escaped(kv) => {
            print_range(result, encoding, false, out)?;
            out.write_all(&for_output(&kv.value, std::io::stdout().is_terminal()))?;
            if !kv.value.ends_with(b"\n") {
                writeln!(out)?;
            }
        }
        _ => print_range(result, encoding, !arguments.keys_only, out)?,
    }
    writeln!(out, "{}, revision {}", extent(result), answer.header.revision)?;
    Ok(())
}

/// Prints a table of the keys in a range. Prints nothing if there are none.
pub(super) fn print_range(
    result: &RangeResult,
    encoding: Encoding,
    with_values: bool,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    if !result.kvs.is_empty() {
        output::print_pairs(out, &result.kvs, encoding, with_values)?;
    }
    Ok(())
}

/// Describes how many of the keys in the range were returned.
pub(super) fn extent(result: &RangeResult) -> String {
    let returned = i64::try_from(result.kvs.len()).unwrap_or(i64::MAX);
    if returned < result.count {
        format!("{returned} of {}", counted(result.count, "key"))
    } else {
        counted(result.count, "key")
    }
}

/// Returns the result of a range request as JSON, without the header.
pub(super) fn range_json(result: &RangeResult, encoding: Encoding, with_values: bool) -> serde_json::Value {
    let kvs: Vec<_> = result.kvs.iter().map(|kv| pair_json(kv, encoding, with_values)).collect();
    json!({ "kvs": kvs, "more": result.more, "count": result.count })
}
