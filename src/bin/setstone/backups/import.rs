//! `setstone import`: writes the keys of a file that `setstone export` has printed.
//!
//! * `parser`: the keys and values in the text
//! * `staged`: the checked keys, in a temporary file

mod parser;
mod staged;
#[cfg(test)]
mod tests;

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use futures::TryStreamExt as _;
use setstone_types::limits::REQUEST_BYTES_MAX;

use self::parser::Parser;
use self::staged::Staged;
use super::restore_keys::{self, Origin, Saved, Wish};
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::progress::Working;

/// Maximum size of one object in the file, in bytes. JSON needs up to six bytes for each byte of a request.
const OBJECT_BYTES: usize = 6 * REQUEST_BYTES_MAX;

/// Write the keys of a file that `export` has printed
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
The whole file is checked first. If a line is bad or repeats a key, nothing is written. Then the missing keys are
created by ordinary writes. That is not atomic, deletes nothing, and can be run again.

Examples:
  setstone import app.jsonl --dry-run
  setstone import app.jsonl --overwrite --yes
  setstone export /app/ | setstone --endpoints other:2379 import -")]
pub(crate) struct Arguments {
    /// File with a JSON object for each key, or - for standard input
    file: PathBuf,
    /// Import only the keys that start with this
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<std::ffi::OsString>,
    /// Also give existing keys the value in the file, and detach them from their leases
    #[arg(long)]
    overwrite: bool,
    /// Only say what would change
    #[arg(long)]
    dry_run: bool,
    /// Overwrite without a question
    #[arg(long)]
    yes: bool,
}

pub(crate) async fn run(arguments: Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let Arguments { file, prefix, overwrite, dry_run, yes } = arguments;
    let wish =
        Wish { prefix: prefix.unwrap_or_default().into_encoded_bytes().into(), overwrite, dry_run, yes };
    let client = global.client()?;
    let (name, staged) = if file == Path::new("-") {
        ("standard input".to_owned(), stage(io::stdin()))
    } else {
        (file.display().to_string(), std::fs::File::open(&file).and_then(stage))
    };
    let staged = staged
        .map_err(|error| Failure::new(Exit::Failed, format!("nothing was imported from {name}: {error}")))?;
    let portions = futures::stream::iter(staged.pairs())
        .try_filter(|pair| std::future::ready(pair.key.starts_with(&wish.prefix)))
        .map_ok(|pair| vec![Saved { key: pair.key.into(), value: pair.value.into(), lease: 0 }])
        .map_err(Failure::from);
    restore_keys::restore(portions, Origin::File, &client, &wish, global, out).await
}

/// Reads and checks the whole input.
pub(crate) fn stage(input: impl Read) -> io::Result<Staged> {
    let working = Working::on("checking the keys");
    let mut parser = Parser::new(input, OBJECT_BYTES);
    let mut count = 0;
    Staged::new(std::iter::from_fn(|| {
        working.count("checking the keys", count);
        count += 1;
        parser.next_pair().transpose()
    }))
}
