//! `setstone compact`: discards old revisions.

use std::io::Write;

use clap::Args;
use serde_json::json;
use setstone::client::Client;
use setstone_mvcc::command::Compact;

use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output::{self, header_json};
use crate::printing::write_out::answers::Shown;

/// Discard the history of all keys before a revision
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone compact 1200
  setstone compact 1200 --physical              waits until the old versions are removed from disk

Revision 1200 remains readable. Earlier revisions do not.")]
pub(crate) struct Arguments {
    /// Oldest revision that remains readable
    #[arg(value_parser = clap::value_parser!(i64).range(1..))]
    pub revision: i64,
    /// Wait until the old versions are removed from disk
    #[arg(long)]
    pub physical: bool,
}

pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let Arguments { revision, physical } = *arguments;
    let answer = global.client()?.compact(Compact { revision, physical }).await?;
    if let Some(format) = global.etcdctl_format() {
        let text = format!("compacted revision {revision}");
        Shown::new(&answer.header, &text, Vec::new()).print(format, out)?;
    } else if global.json {
        output::print_json(out, &json!({ "header": header_json(&answer.header), "compacted": revision }))?;
    } else {
        writeln!(out, "compacted up to revision {revision}; the store is at {}", answer.header.revision)?;
    }
    Ok(Exit::Ok)
}
