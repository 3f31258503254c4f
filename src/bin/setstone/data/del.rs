//! `setstone del`: deletes keys.

use std::io::Write;

use clap::Args;
use serde_json::json;
use setstone::client::{Answer, Client};
use setstone_mvcc::command::{DeleteRange, Deleted};

use crate::Global;
use crate::exit::{Exit, Failure};
use crate::inputs::keys::Keys;
use crate::inputs::words::Dialect;
use crate::printing::output::{self, counted, header_json};
use crate::printing::pairs::{pair_json, print_pairs};
use crate::printing::text::Encoding;
use crate::printing::write_out::answers;

/// Delete a key, a range of keys, or all keys with a prefix
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone del color
  setstone del --prefix /services/ --prev-kv    also prints the deleted pairs
  setstone del --range a m                      keys from a up to, but not including, m

Exits with 0 even if there was nothing to delete.")]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub keys: Keys,
    /// Print the deleted keys and values
    #[arg(long)]
    pub prev_kv: bool,
    /// Read and print keys and values as hexadecimal digits
    #[arg(long)]
    pub hex: bool,
    /// Delete all keys from KEY up to the second key. Without it, a second key is refused
    #[arg(long)]
    range: bool,
}

impl Arguments {
    /// Returns the request for these arguments. Two keys look like a list, so only etcdctl reads them as a range by default.
    pub fn request(&self, dialect: Dialect) -> Result<DeleteRange, Failure> {
        if self.keys.range_end.is_some() && !self.range && dialect != Dialect::Etcdctl {
            return Err(Failure::usage(
                "two keys select all keys from the first up to the second; add --range to delete them all, or \
                 delete each key by itself",
            ));
        }
        let encoding = Encoding::from_flag(self.hex);
        let (key, range_end) = self.keys.span(encoding)?;
        Ok(DeleteRange { key, range_end, prev_kv: self.prev_kv })
    }
}

pub(crate) async fn run(arguments: Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let request = arguments.request(global.dialect())?;
    let answer = global.client()?.delete(request).await?;
    if let Some(format) = global.etcdctl_format() {
        answers::deleted(&answer.header, &answer.value, arguments.hex).print(format, out)?;
        return Ok(Exit::Ok);
    }
    print(&answer, Encoding::from_flag(arguments.hex), global.json, out)?;
    Ok(Exit::Ok)
}

pub(crate) fn print(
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
        print_pairs(out, &deleted.previous, encoding, true)?;
    }
    Ok(())
}

/// Returns the result of a deletion as JSON, without the header.
pub(super) fn deleted_json(deleted: &Deleted, encoding: Encoding) -> serde_json::Value {
    let previous: Vec<_> = deleted.previous.iter().map(|kv| pair_json(kv, encoding, true)).collect();
    json!({ "deleted": deleted.deleted, "prev_kvs": previous })
}
