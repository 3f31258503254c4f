//! `setstone import`: writes the keys of a file that `setstone export` has printed, or the files of a directory.
//!
//! * `parser`: the keys and values in the text
//! * `directory`: those in a directory

mod directory;
mod parser;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args;
use setstone_types::limits::REQUEST_BYTES_MAX;

use self::parser::Parser;
use super::restore_keys::{Flags, KeyOptions, Origin, Saved, Sorted, Sorter, Target, check_slashes};
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::progress::Working;
use crate::printing::text::Encoding;

/// Maximum size of one object in the file, in bytes. JSON needs up to six bytes for each byte of a request.
const OBJECT_BYTES: usize = 6 * REQUEST_BYTES_MAX;

/// Write the keys of a file that `export` has printed, or the files of a directory
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
The whole source is checked first. If a line is bad or repeats a key, nothing is written. Then the missing keys are
created by ordinary writes. A change that fits into one transaction is atomic. A larger one can be run again if it is
interrupted.

Each object needs a key and a value as strings, and may have no other field. Objects may be in any order, indented, or
in an array. The file may have CRLF and empty lines, and is UTF-8, or UTF-16 with a byte order mark.

In a directory, each file is a key, and its bytes are the value. Hidden files are skipped. Links must stay within the
directory.

Examples:
  setstone import app.jsonl --dry-run
  setstone import app.jsonl --overwrite --yes
  setstone import config/ --to /staging/pay/ --overwrite --prune
  setstone export /app/ | setstone --endpoints other:2379 import -")]
pub(crate) struct Arguments {
    /// File with a JSON object for each key, - for standard input, or a directory
    source: PathBuf,
    /// Import only the keys that start with this. Fails if none does
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<OsString>,
    /// Put this before each key, in place of --prefix. A directory needs it
    #[arg(long, value_name = "PREFIX")]
    to: Option<OsString>,
    #[command(flatten)]
    flags: Flags,
}

pub(crate) async fn run(arguments: Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let Arguments { source: path, prefix, to, flags } = arguments;
    let is_standard = path == Path::new("-");
    let origin = if !is_standard && path.is_dir() { Origin::Directory } else { Origin::File };
    let from = Bytes::from(prefix.unwrap_or_default().into_encoded_bytes());
    let to = to.map(|to| Bytes::from(to.into_encoded_bytes()));
    if origin == Origin::Directory && !to.as_ref().is_some_and(|to| to.is_empty() || to.ends_with(b"/")) {
        return Err(Failure::usage(
            "a directory needs --to with a prefix that ends with /, such as --to /app/",
        ));
    }
    let options = KeyOptions::new(to.unwrap_or_else(|| from.clone()), flags)?;
    check_slashes(&from, &options.prefix)?;
    if is_standard || path.metadata().is_ok_and(|about| !about.is_file() && !about.is_dir()) {
        options.refuse_pruning_by_pipe()?;
    }
    let target = Target::open(&options, global).await?;
    let name = if is_standard { "standard input".to_owned() } else { path.display().to_string() };
    let refused = |error| Failure::new(Exit::Failed, format!("nothing was imported from {name}: {error}"));
    let sorted = match origin {
        Origin::Directory => directory::read(&path),
        _ if is_standard => stage(io::stdin()),
        _ => std::fs::File::open(&path).and_then(stage),
    };
    let sorted = sorted.map_err(refused)?;
    let source = || {
        sorted
            .pairs()
            .filter_map(|pair| pair.and_then(|pair| moved(pair, &from, &options.prefix)).transpose())
    };
    if !from.is_empty() && source().next().is_none() {
        return Err(refused(io::Error::other(format!(
            "no key has the prefix \"{}\"",
            Encoding::Text.show(&from)
        ))));
    }
    target.write(source, origin, out).await
}

/// Replaces the prefix of a key. Returns `None` for a key that does not have it.
fn moved(pair: Saved, from: &[u8], to: &[u8]) -> io::Result<Option<Saved>> {
    let Some(rest) = pair.key.strip_prefix(from) else { return Ok(None) };
    if to.is_empty() && rest.is_empty() {
        let key = Encoding::Text.show(&pair.key);
        return Err(io::Error::other(format!("an empty --to leaves nothing of the key \"{key}\"")));
    }
    if from.is_empty() && to.ends_with(b"/") && rest.starts_with(b"/") {
        let key = Encoding::Text.show(&pair.key);
        return Err(io::Error::other(format!(
            "--to would put two slashes into the key \"{key}\"; add --prefix with the prefix that it replaces"
        )));
    }
    Ok(Some(Saved { key: [to, rest].concat().into(), ..pair }))
}

/// Reads and checks the whole input. A pipe can be read only once, and a file may change after its check.
pub(crate) fn stage(input: impl Read) -> io::Result<Sorted> {
    let working = Working::on("checking the keys");
    let mut parser = Parser::new(input, OBJECT_BYTES);
    let mut sorter = Sorter::new();
    for count in 0.. {
        working.count("checking the keys", count);
        let Some(pair) = parser.next_pair()? else { break };
        sorter.push(Saved { line: pair.line, ..Saved::new(&pair.key, &pair.value, 0) })?;
    }
    let sorted = sorter.finish()?;
    refuse_repeats(&sorted)?;
    Ok(sorted)
}

/// Fails with the first line that repeats a key.
fn refuse_repeats(sorted: &Sorted) -> io::Result<()> {
    let mut previous = Saved::default();
    let mut first_repeat: Option<(Saved, u64)> = None;
    for pair in sorted.pairs() {
        let pair = pair?;
        if pair.key == previous.key && first_repeat.as_ref().is_none_or(|(repeat, _)| pair.line < repeat.line)
        {
            first_repeat = Some((pair.clone(), previous.line));
        }
        previous = pair;
    }
    let Some((repeat, earlier)) = first_repeat else { return Ok(()) };
    let key = Encoding::Text.show(&repeat.key);
    Err(io::Error::other(format!("line {}: the key \"{key}\" is already on line {earlier}", repeat.line)))
}
