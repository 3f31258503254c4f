//! `setstone snapshot restore --prefix`: brings back the keys with a prefix by ordinary writes, from a backup or
//! from the history of the store. All other keys stay. `setstone import` writes its keys in the same way.
//!
//! | File | Purpose |
//! |---|---|
//! | `plan` | what to do with a key, and how many keys fit a request. Pure |
//! | `writer` | the reads and writes |
//! | `report` | the output |

mod plan;
mod report;
mod writer;

use std::io::{IsTerminal as _, Write};
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, TryStreamExt as _};

pub(super) use self::plan::Saved;
use setstone::client::content::{Item, item};
use setstone::client::{Client as _, Consistency, Range, Refusal, Remote, prefix_end};
use setstone::{Error, ErrorKind};
use setstone_backups as backups;
use setstone_env::tasks::Threads;

use self::report::Report;
use self::writer::Writer;
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output;
use crate::printing::progress::Working;
use crate::printing::text::Encoding;
use crate::printing::write_out::Format;

/// The options of the command.
#[derive(Clone, Debug)]
pub(crate) struct Wish {
    /// Prefix of the keys to bring back. An empty one selects all keys.
    pub prefix: Bytes,
    /// Whether existing keys get their saved value and lease, too.
    pub overwrite: bool,
    /// Whether to only list what would change.
    pub dry_run: bool,
    /// Whether to overwrite without a question.
    pub yes: bool,
}

/// Where the keys come from.
#[derive(Clone, Copy, Debug)]
pub(super) enum Origin {
    /// A backup or the history, at this revision.
    Revision(i64),
    /// An export, which has no revision.
    File,
}

/// Brings back keys from a verified content that has each existing key once, and no other change.
pub(super) async fn from_backup(
    content: Box<dyn backups::Content>,
    wish: &Wish,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let revision = content.head().revision;
    let portions = backups::stream(content, Arc::new(Threads))
        .map_ok(|items| items.into_iter().filter_map(|item| selected(item, &wish.prefix)).collect())
        .map_err(|error| Failure::new(Exit::of_backup(&error), error.to_string()));
    restore(portions, Origin::Revision(revision), &global.client()?, wish, global, out).await
}

/// Brings back keys as they were at a revision that the store has not compacted.
pub(super) async fn from_history(
    revision: i64,
    wish: &Wish,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    // A read takes 0 for the newest revision.
    if revision < 1 {
        return Err(Failure::usage(format!("there is no revision {revision}; the first one is 1")));
    }
    // The pages wait while keys are written. On a connection of their own, they hold up no answer.
    let options = global.options()?;
    let client = || Remote::new(&global.endpoints, &options);
    let key = if wish.prefix.is_empty() { Bytes::from_static(b"\0") } else { wish.prefix.clone() };
    let (reader, writer) = (client()?, client()?);
    // This read refuses a revision that the store lacks before the question is asked.
    let probe = Range { key: key.clone(), revision, keys_only: true, ..Range::default() };
    reader
        .get(probe, Consistency::Linearizable)
        .await
        .map_err(|error| unreadable_history(error, revision))?;
    let portions = reader
        .pages(Range { key, range_end: prefix_end(&wish.prefix), revision, ..Range::default() })
        .map_ok(|page| page.kvs.iter().map(|kv| Saved::new(&kv.key, &kv.value, kv.lease)).collect())
        .map_err(|error| unreadable_history(error, revision));
    restore(portions, Origin::Revision(revision), &writer, wish, global, out).await
}

fn selected(item: Item, prefix: &[u8]) -> Option<Saved> {
    let item::Item::Change(change) = item.item? else { return None };
    (!change.deleted && change.key.starts_with(prefix))
        .then(|| Saved::new(&change.key, &change.value, change.lease))
}

fn unreadable_history(error: Error, revision: i64) -> Failure {
    if error.kind() != ErrorKind::Refused(Refusal::Compacted) {
        return writer::failure(error);
    }
    let text = format!(
        "the store has compacted revision {revision}; take the keys from a backup: \
         `setstone snapshot restore FOLDER --at {revision} --prefix PREFIX`"
    );
    Failure::new(Exit::Failed, text)
}

/// Writes the saved keys, and reports the result, also that of a run that fails.
pub(super) async fn restore(
    portions: impl Stream<Item = Result<Vec<Saved>, Failure>>,
    origin: Origin,
    client: &Remote,
    wish: &Wish,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    if wish.overwrite && !wish.dry_run && !wish.yes && !confirm(wish, origin, global)? {
        return Err(Failure::new(Exit::Failed, "nothing was changed"));
    }
    let work = match origin {
        _ if wish.dry_run => "comparing the keys",
        Origin::Revision(_) => "restoring the keys",
        Origin::File => "importing the keys",
    };
    let (working, mut done) = (Working::on(work), 0);
    let portions = portions.inspect_ok(|portion| {
        working.count(work, done);
        done += portion.len() as i64;
    });
    let mut out = working.above(out);
    let mut report = Report::new(wish, origin, global.format() == Format::Json, &mut out);
    let result = Writer::new(client, wish, &mut report).restore(portions).await;
    working.end();
    report.finish(result)
}

/// Asks whether existing keys may be overwritten.
fn confirm(wish: &Wish, origin: Origin, global: &Global) -> Result<bool, Failure> {
    if !std::io::stdin().is_terminal() {
        return Err(Failure::usage(
            "--overwrite replaces the values of existing keys; confirm it with --yes",
        ));
    }
    let source = match origin {
        Origin::Revision(revision) => format!("of revision {revision}"),
        Origin::File => "in the file".to_owned(),
    };
    let warning = format!(
        "This sets the keys with the prefix \"{}\" of the cluster at {} to their values {source}, \
         also those that were written since.",
        Encoding::Text.show(&wish.prefix),
        global.endpoints,
    );
    Ok(output::confirm(&warning)?)
}
