//! `setstone cp`: copies the keys of one prefix to another.

use std::ffi::OsString;
use std::io::Write;

use bytes::Bytes;
use clap::Args;
use setstone::client::KeyValue;

use super::restore_keys::{Flags, KeyOptions, Origin, Saved, Target, check_slashes, failure, is_reserved};
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::text::Encoding;

/// Copy the keys with a prefix to another prefix
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
The source is read at one revision. Keys with a lease, and those below .setstone/, are skipped. A change that fits into
one transaction is atomic. A larger one can be run again if it is interrupted.

Examples:
  setstone cp /staging/pay/ /prod/pay/ --dry-run
  setstone cp /staging/pay/ /prod/pay/ --overwrite --prune")]
pub(crate) struct Arguments {
    /// Prefix of the keys to copy
    source: OsString,
    /// Prefix that replaces it in the copies
    target: OsString,
    #[command(flatten)]
    flags: Flags,
}

pub(crate) async fn run(arguments: Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let from = Bytes::from(arguments.source.into_encoded_bytes());
    let options = KeyOptions::new(arguments.target.into_encoded_bytes().into(), arguments.flags)?;
    let to = &options.prefix;
    let [shown_from, shown_to] = [&from, to].map(|prefix| Encoding::Text.show(prefix));
    if from.starts_with(to) || to.starts_with(&from) {
        return Err(Failure::usage(format!(
            "the prefixes \"{shown_from}\" and \"{shown_to}\" overlap; neither may start with the other"
        )));
    }
    check_slashes(&from, to)?;
    let target = Target::open(&options, global).await?;
    let revision = target.probe(&from).await.map_err(failure)?;
    let convert = |kv: &KeyValue| {
        let key = [to, kv.key.get(from.len()..).unwrap_or_default()].concat();
        // A copied lock would be held by a client that does not know it, and a copied job would run twice.
        if kv.lease != 0 || is_reserved(&kv.key) || is_reserved(&key) {
            Saved::skipped(key.into())
        } else {
            Saved::new(&key, &kv.value, 0)
        }
    };
    let source = target.read(&from, revision, convert, failure).await?;
    if source.pairs().next().is_none() {
        return Err(Failure::new(Exit::Failed, format!("no key has the prefix \"{shown_from}\"")));
    }
    target.write(|| source.pairs(), Origin::Prefix(revision), out).await
}
