//! `setstone du`: what fills the store.
//!
//! The result is not of one revision: under load, each key is counted as it is when the command reaches it.

use std::io::Write;

use clap::Args;
use serde_json::{Map, Value, json};
use setstone_client::internal;
use setstone_proto::sharing::{UsageRequest, UsageResponse, UsageRow};
use setstone_types::limits;

use super::limit;
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output;
use crate::printing::text::Encoding;

/// Show what fills the store: keys, live bytes and history by prefix, largest first
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone du                                   the first segment of all keys
  setstone du /registry/ --depth 2              resources of Kubernetes, by namespace
  setstone du /registry/events/ --keys          the largest keys
  setstone du --keys --rewritten                the keys with the most revisions

Sizes are those of keys and values as clients wrote them. HISTORY is what a compaction would free. A user sees only the
keys that it may read.")]
pub(crate) struct Arguments {
    /// Count only the keys that begin with this
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    /// Number of segments after the prefix that name a row
    #[arg(long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u32).range(1..))]
    depth: u32,
    /// What ends a segment
    #[arg(long, value_name = "TEXT", default_value = "/", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    separator: String,
    /// List single keys instead of segments
    #[arg(long, conflicts_with_all = ["depth", "separator"])]
    keys: bool,
    /// Sort by the number of revisions instead of the size
    #[arg(long)]
    rewritten: bool,
    /// Number of rows, at most 1000. One more row has the sum of the rest
    #[arg(long, value_name = "N", default_value_t = limits::USAGE_ROWS as u32)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=limits::USAGE_ROWS_MAX as i64))]
    rows: u32,
    /// Read the prefix, and print names, as hexadecimal digits
    #[arg(long)]
    hex: bool,
}

pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let encoding = Encoding::from_flag(arguments.hex);
    let request = UsageRequest {
        prefix: encoding.decode(&arguments.prefix)?,
        separator: arguments.separator.clone().into(),
        depth: if arguments.keys { 0 } else { arguments.depth },
        by_revisions: arguments.rewritten,
        rows: arguments.rows,
    };
    let usage =
        internal::call(&global.client()?, "/setstone.sharing.v1.Sharing/Usage", false, request).await?;
    if global.json {
        output::print_json(out, &document(&usage, encoding))?;
    } else {
        print(&usage, encoding, out)?;
    }
    Ok(Exit::Ok)
}

fn numbers(row: &UsageRow) -> [u64; 4] {
    [row.keys, row.live_bytes, row.history_bytes, row.revisions]
}

fn print(usage: &UsageResponse, encoding: Encoding, out: &mut dyn Write) -> Result<(), Failure> {
    let mut table = output::table(&["KEYS", "LIVE", "HISTORY", "REVISIONS", "NAME"]);
    let mut add = |[keys, live, history, revisions]: [u64; 4], name: String| {
        table.add_row([
            keys.to_string(),
            output::size(live),
            output::size(history),
            revisions.to_string(),
            name,
        ]);
    };
    let total = usage.total.as_ref().map_or_default(numbers);
    let mut rest = total;
    for row in &usage.rows {
        add(numbers(row), encoding.show(&row.name));
        rest.iter_mut().zip(numbers(row)).for_each(|(rest, number)| *rest = rest.saturating_sub(number));
    }
    let more = usage.all_rows.saturating_sub(usage.rows.len() as u64);
    if more > 0 {
        add(rest, format!("({more} more)"));
    }
    add(total, "(total)".into());
    output::right_align(&mut table, &[0, 1, 2, 3]);
    output::print_table(out, &table)?;
    if !usage.limits.is_empty() {
        writeln!(out)?;
        output::print_table(out, &limit::table(&usage.limits, encoding))?;
    }
    Ok(())
}

fn document(usage: &UsageResponse, encoding: Encoding) -> Value {
    let fields = |row: &UsageRow| -> Map<String, Value> {
        let names = ["keys", "live_bytes", "history_bytes", "revisions"];
        names.map(String::from).into_iter().zip(numbers(row).map(Value::from)).collect()
    };
    let row = |row: &UsageRow| {
        let mut object = fields(row);
        encoding.put_json(&mut object, if row.is_prefix { "prefix" } else { "key" }, &row.name);
        object
    };
    json!({
        "revision": usage.header.map(|header| header.revision),
        "rows": usage.rows.iter().map(row).collect::<Vec<_>>(),
        "all_rows": usage.all_rows,
        "total": usage.total.as_ref().map(fields),
        "limits": limit::documents(&usage.limits, encoding),
    })
}
