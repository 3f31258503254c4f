//! `setstone limit`: limits on the keys and bytes of a prefix.

use std::io::Write;

use clap::{ArgGroup, Args, Subcommand};
use comfy_table::Table;
use serde_json::{Map, Value, json};
use setstone::Error;
use setstone::client::Remote;
use setstone::internal::embedded::cluster_calls::{list_limits, prefix_limits};
use setstone::internal::settings::values;
use setstone_client::internal;
use setstone_proto::sharing::{Limit, LimitsResponse, RemoveLimitRequest, SetLimitRequest};
use setstone_types::limits;

use crate::Global;
use crate::advice::NAMES_NEED_LEVEL;
use crate::exit::{Exit, Failure};
use crate::printing::output;
use crate::printing::text::Encoding;

/// Limit the keys and bytes of a prefix
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone limit set /tenant-a/ --bytes 500MiB --keys 100000 --name tenant-a
  setstone limit list
  setstone limit remove /tenant-a/

A limit counts the live keys and their values. A write that would exceed it fails; one that does not grow the prefix is
always allowed. Limits do not nest. History is not counted, so leave --compact-near-quota on.")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Read and print prefixes as hexadecimal digits
    #[arg(long, global = true)]
    hex: bool,
}

#[derive(Clone, Debug, Subcommand)]
enum Command {
    /// Set the limit of a prefix. It replaces both numbers of an earlier one, and may be below the present use
    #[command(group(ArgGroup::new("most").args(["bytes", "keys"]).required(true).multiple(true)))]
    Set {
        /// The prefix, usually with its last slash
        prefix: String,
        /// Maximum size of the keys with their values, such as 500MiB
        #[arg(long, value_name = "BYTES", value_parser = size)]
        bytes: Option<u64>,
        /// Maximum number of keys
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
        keys: Option<u64>,
        /// Name that labels its metric and its alert. Without this option the present name stays, and '' removes it
        #[arg(long, value_name = "NAME", value_parser = name)]
        name: Option<String>,
    },
    /// List all limits with their use
    List,
    /// Remove the limit of a prefix
    Remove {
        /// The prefix, as it was set
        prefix: String,
    },
}

fn size(text: &str) -> Result<u64, String> {
    values::bytes(text).and_then(|size| if size == 0 { Err("use at least 1".into()) } else { Ok(size) })
}

fn name(text: &str) -> Result<String, String> {
    limits::check_limit_name(text).map(|()| text.to_owned())
}

pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let (client, encoding) = (global.client()?, Encoding::from_flag(arguments.hex));
    let answer: LimitsResponse = match &arguments.command {
        Command::Set { prefix, bytes, keys, name } => {
            // A member of 0.8.0 would set the limit, and ignore the name.
            if name.as_ref().is_some_and(|name| !name.is_empty()) && !list_limits(&client).await?.takes_names
            {
                return Err(Failure::new(Exit::Failed, format!("nothing was changed: {NAMES_NEED_LEVEL}")));
            }
            let (max_keys, max_bytes) = (keys.unwrap_or(0), bytes.unwrap_or(0));
            let request =
                SetLimitRequest { prefix: encoding.decode(prefix)?, max_keys, max_bytes, name: name.clone() };
            internal::call(&client, "/setstone.sharing.v1.Sharing/SetLimit", true, request).await?
        }
        Command::List => list_limits(&client).await?,
        Command::Remove { prefix } => {
            let request = RemoveLimitRequest { prefix: encoding.decode(prefix)? };
            internal::call(&client, "/setstone.sharing.v1.Sharing/RemoveLimit", true, request).await?
        }
    };
    if matches!(arguments.command, Command::Set { .. }) && !answer.compacts_near_quota {
        eprintln!(
            "Warning: a limit does not count history, so a client that rewrites its keys can still fill the store. Run \
             the members with --compact-near-quota."
        );
    }
    if global.json {
        output::print_json(out, &json!({ "limits": documents(&answer.limits, encoding) }))?;
    } else if matches!(arguments.command, Command::Remove { .. }) {
        writeln!(out, "Limit removed")?;
    } else {
        output::print_table(out, &table(&answer.limits, encoding))?;
    }
    Ok(Exit::Ok)
}

/// Returns the number of a cluster's limits.
pub(crate) async fn count(cluster: &Remote) -> Result<usize, Error> {
    Ok(prefix_limits(cluster).await?.map_or(0, |limits| limits.len()))
}

/// Returns the table of limits with their use.
pub(crate) fn table(limits: &[Limit], encoding: Encoding) -> Table {
    let mut table =
        output::table(&["USED", "KEYS", "MAX KEYS", "BYTES", "MAX BYTES", "NAME", "LIMITED PREFIX"]);
    for &Limit { ref prefix, max_keys, max_bytes, keys, bytes, ref name } in limits {
        let percent = |used: u64, most| used.saturating_mul(100).checked_div(most);
        let used = percent(keys, max_keys).max(percent(bytes, max_bytes)).unwrap_or(0);
        table.add_row([
            format!("{used} %"),
            keys.to_string(),
            if max_keys == 0 { "-".into() } else { max_keys.to_string() },
            output::size(bytes),
            if max_bytes == 0 { "-".into() } else { output::size(max_bytes) },
            if name.is_empty() { "-".into() } else { Encoding::Text.show(name.as_bytes()) },
            encoding.show(prefix),
        ]);
    }
    output::right_align(&mut table, &[0, 1, 2, 3, 4]);
    table
}

/// Returns the same for JSON. A maximum that is not set is null, and only a limit with a name has that field.
pub(crate) fn documents(limits: &[Limit], encoding: Encoding) -> Vec<Map<String, Value>> {
    let document = |limit: &Limit| {
        let [max_keys, max_bytes] = [limit.max_keys, limit.max_bytes].map(|most| (most > 0).then_some(most));
        let numbers = [
            ("keys", Some(limit.keys)),
            ("bytes", Some(limit.bytes)),
            ("max_keys", max_keys),
            ("max_bytes", max_bytes),
        ];
        let mut object: Map<_, _> =
            numbers.into_iter().map(|(name, number)| (name.into(), number.into())).collect();
        encoding.put_json(&mut object, "prefix", &limit.prefix);
        if !limit.name.is_empty() {
            object.insert("name".into(), limit.name.clone().into());
        }
        object
    };
    limits.iter().map(document).collect()
}
