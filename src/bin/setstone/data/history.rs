//! `setstone history`: the changes that compaction has kept. Apart from their times it needs only etcd's API: a read at
//! the compacted revision, and a watch from there.

mod change;

use std::collections::VecDeque;
use std::io::Write;
use std::time::Duration;

use clap::Args;
use setstone::client::{Consistency, EventKind, KeyValue, Range, Refusal, Watch, Watched};
use setstone::internal::embedded::cluster_calls::watch_now;
use setstone::{Error, ErrorKind};
use setstone_backups::folder::At;

use self::change::{Change, Listing};
use super::prefix_read;
use super::reader::Reader;
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::inputs::times::{self, Times};
use crate::printing::text::Encoding;

/// Time between two questions whether the watch has delivered all.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);
/// Number of compactions that may overtake the command.
const ATTEMPTS: usize = 5;

/// List the changes of a key or a prefix that are not compacted, with their times
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone history /app/config
  setstone history /app/config --diff --last 3
  setstone history --prefix /app/ --since 1h
  setstone get /app/config --rev 17             one of the values

Times are those of the leader's clock, in UTC. The audit log has the authors. Exits with 3 if there is no change.")]
pub(crate) struct Arguments {
    /// The key, or with --prefix the start of the keys
    key: String,
    /// List the changes of all keys that start with KEY
    #[arg(long)]
    prefix: bool,
    /// List only the changes from then on: an age such as 1h, a time such as 2026-01-31T06:00:00Z, or a revision
    #[arg(long, value_name = "AGE|TIME|REVISION", value_parser = times::parse_since)]
    since: Option<At>,
    /// Show how each value differs from the one before
    #[arg(long)]
    diff: bool,
    /// Show only the newest N changes
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    last: Option<u32>,
    /// Read and print keys as hexadecimal digits
    #[arg(long)]
    hex: bool,
}

/// The changes that were read so far.
struct Changes<'a> {
    arguments: &'a Arguments,
    /// The keys.
    range: Range,
    /// The first revision to list.
    since: i64,
    kept: VecDeque<Change>,
}

impl Changes<'_> {
    fn add(&mut self, pair: &KeyValue, before: Option<KeyValue>) {
        // The watch repeats a change at the compacted revision.
        let is_repeated = self.kept.back().is_some_and(|last| last.is(pair));
        if is_repeated || pair.mod_revision < self.since {
            return;
        }
        self.kept.push_back(Change::new(pair, before, self.arguments.diff));
        if self.arguments.last.is_some_and(|last| self.kept.len() > last as usize) {
            self.kept.pop_front();
        }
    }

    /// Reads the changes from the revision `from` on. Returns the compacted revision if that is above.
    async fn read(
        &mut self,
        reader: &mut Reader,
        from: i64,
        patience: Duration,
    ) -> Result<Option<i64>, Error> {
        self.kept.clear();
        let Range { key, range_end, .. } = self.range.clone();
        // A single key also shows the value that it had at the compacted revision. A prefix shows only changes.
        let first = Range { key: key.clone(), revision: from, ..Range::default() };
        let until = match reader.get(first).await {
            Ok(answer) => {
                if let (Some(pair), true) = (answer.value.kvs.first(), range_end.is_empty()) {
                    self.add(pair, None);
                }
                answer.header.revision
            }
            // The watch names the compacted revision.
            Err(error) if error.kind() == ErrorKind::Refused(Refusal::Compacted) => i64::MAX,
            Err(error) => return Err(error),
        };
        let watch =
            Watch { key, range_end, start_revision: from, prev_kv: self.arguments.diff, ..Watch::default() };
        let mut watcher = watch_now(&reader.client, watch);
        let mut deadline = tokio::time::Instant::now() + patience;
        while tokio::time::Instant::now() < deadline {
            watcher.ask_progress();
            let Ok(item) = tokio::time::timeout(PROGRESS_INTERVAL, watcher.next()).await else { continue };
            match item.ok_or(Error::Stopped)?? {
                Watched::Events(events) => {
                    for event in events {
                        if event.kv.mod_revision > until {
                            return Ok(None);
                        }
                        let version = if event.kind == EventKind::Delete { 0 } else { event.kv.version };
                        self.add(&KeyValue { version, ..event.kv }, event.previous);
                    }
                    deadline = tokio::time::Instant::now() + patience;
                }
                Watched::Progress(revision) if revision >= until => return Ok(None),
                Watched::Compacted(revision) => return Ok(Some(revision)),
                // The member lags, and answers at once. Without a pause, the loop would flood it with questions.
                Watched::Progress(_) => tokio::time::sleep(PROGRESS_INTERVAL).await,
                Watched::Began(_) => {}
            }
        }
        Err(Error::TimedOut)
    }

    /// Reads all wanted changes. Returns the compacted revision, if that has cut them short.
    async fn read_all(&mut self, reader: &mut Reader, patience: Duration) -> Result<Option<i64>, Failure> {
        // One revision earlier, because the first one may not exist yet.
        let (mut from, mut compacted) = ((self.since - 1).max(1), None);
        for _ in 0..ATTEMPTS {
            let Some(revision) = self.read(reader, from, patience).await? else { return Ok(compacted) };
            (from, compacted) = (revision, Some(revision));
        }
        let text = "the store was compacted again and again while the history was read; try again";
        Err(Failure::new(Exit::Failed, text))
    }
}

pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let encoding = Encoding::from_flag(arguments.hex);
    let key = encoding.decode(&arguments.key)?;
    let range = match (arguments.prefix, key.is_empty()) {
        (true, _) => prefix_read::range(&key, 0),
        (false, false) => Range { key, ..Range::default() },
        (false, true) => return Err(Failure::usage("the key is empty; for all keys, add --prefix")),
    };
    let mut reader = Reader::new(global)?;
    let since = match arguments.since {
        Some(since) => times::first_revision(&reader.client, since).await?,
        None => 1,
    };
    let mut changes = Changes { arguments, range, since, kept: VecDeque::new() };
    let compacted = changes.read_all(&mut reader, global.timeout).await?;
    if let (Some(At::Revision(_)), Some(compacted)) = (arguments.since, compacted.filter(|at| *at > since)) {
        eprintln!(
            "setstone: the history before revision {compacted} is compacted, so changes may be missing"
        );
    }
    let Some(first) = changes.kept.front().map(|change| change.revision).or(global.json.then_some(i64::MAX))
    else {
        let text = match (arguments.since, arguments.prefix) {
            (Some(_), _) => "the store has no change from then on",
            (None, true) => "the prefix has no change that is not compacted",
            (None, false) => "the key has no revision that is not compacted",
        };
        return Err(Failure::new(Exit::NotFound, text));
    };
    let times = Times::read(&reader.client, first, Consistency::Linearizable).await?;
    let listing =
        Listing { changes: &changes.kept, times: &times.spans, keys: arguments.prefix.then_some(encoding) };
    if global.json {
        listing.print_json(compacted, out)?;
    } else if arguments.diff {
        listing.print_differences(out)?;
    } else {
        listing.print_table(out)?;
    }
    if let Some(why) = times.obstacle.filter(|_| !global.json) {
        eprintln!("setstone: no times are known: {why}");
    }
    Ok(if changes.kept.is_empty() { Exit::NotFound } else { Exit::Ok })
}
