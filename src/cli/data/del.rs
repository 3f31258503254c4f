//! `setstone del`: deletes keys.

use std::io::Write;

use clap::Args;
use serde_json::json;

use crate::cli::Global;
use crate::cli::exit::{Exit, Failure};
use crate::cli::inputs::keys::Keys;
use crate::cli::printing::output::{self, counted, header_json, pair_json};
use crate::cli::printing::text::Encoding;
use crate::cli::printing::write_out::answers;
use crate::client::{Answer, Client};
use crate::core::mvcc::command::{DeleteRange, Deleted};

/// Delete a key, a range of keys, or all keys with a prefix
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone del color
  setstone del --prefix /services/ --prev-kv    also prints the deleted pairs
  setstone del a m                              keys from a up to, but not including, m

Exits with 0 even if there was nothing to delete.")]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    pub keys: Keys,
    /// Print the deleted keys and values
    #[arg(long)]
    pub prev_kv: bool,
    /// Read and print keys and values as hexadecimal digits
    #[arg(long)]
    pub hex: bool,
    /// Accepted without effect: two keys are always a range
    #[arg(long = "range", hide = true)]
    _range: bool,
}

impl Arguments {
    /// Returns the request for these arguments.
    pub fn request(&self) -> Result<DeleteRange, Failure> {
        let encoding = Encoding::from_flag(self.hex);
        let (key, range_end) = self.keys.span(encoding)?;
        Ok(DeleteRange { key, range_end, prev_kv: self.prev_kv })
    }
}

pub(in crate::cli) async fn run(
    arguments: Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let answer = global.client()?.delete(arguments.request()?).await?;
    if let Some(format) = global.etcdctl_format() {
        answers::deleted(&answer.header, &answer.value, arguments.hex).print(format, out)?;
        return Ok(Exit::Ok);
    }
    print(&answer, Encoding::from_flag(arguments.hex), global.json, out)?;
    Ok(Exit::Ok)
}

pub(in crate::cli) fn print(
    answer: &Answer<Deleted>,
    encoding: Encoding,
    as_json: bool,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    if as_json {
        let mut document = deleted_json(&answer.value, encoding);
        if let Some(object) = document.as_object_mut() {
            object.insert("header".into(), header_json(&answer.header));
        }
        return output::print_json(out, &document);
    }
    print_deleted(&answer.value, encoding, out)?;
    writeln!(out, "{} deleted, revision {}", counted(answer.value.deleted, "key"), answer.header.revision)?;
    Ok(())
}

/// Prints a table of the deleted pairs, if the request asked for them.
pub(super) fn print_deleted(
    deleted: &Deleted,
    encoding: Encoding,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    if !deleted.previous.is_empty() {
        output::print_pairs(out, &deleted.previous, encoding, true)?;
    }
    Ok(())
}

/// Returns the result of a deletion as JSON, without the header.
pub(super) fn deleted_json(deleted: &Deleted, encoding: Encoding) -> serde_json::Value {
    let previous: Vec<_> = deleted.previous.iter().map(|kv| pair_json(kv, encoding, true)).collect();
    json!({ "deleted": deleted.deleted, "prev_kvs": previous })
}
