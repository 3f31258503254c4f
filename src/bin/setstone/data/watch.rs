//! `setstone watch`: prints changes of keys as they happen.

use std::io::Write;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::task::{Context, Poll};

use clap::Args;
use futures::{Stream, StreamExt};
use serde_json::{Value, json};
use setstone::Error;
use setstone::client::{EventKind, KeyValue, Remote, Watch, WatchEvent, Watched, Watcher};
use setstone::internal::embedded::cluster_calls::watch_now;

use crate::Global;
use crate::exit::{Exit, Failure};
use crate::inputs::keys::Keys;
use crate::printing::output;
use crate::printing::pairs::pair_json;
use crate::printing::text::Encoding;
use crate::printing::write_out::answers;

/// Print changes of a key, a range of keys, or all keys with a prefix, until interrupted
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone watch color
  setstone watch --prefix /services/ --prev-kv
  setstone watch --prefix '' --rev 1 --json         all changes since the last compaction
  setstone watch a m --no-delete                    keys from a up to, but not including, m
  setstone watch color -- sh -c 'echo $ETCD_WATCH_KEY is $ETCD_WATCH_VALUE'
  setstone watch -i                                 reads lines such as: watch KEY -- COMMAND

For each change, the command prints PUT or DELETE, the previous key and value (with --prev-kv), the key,
and the value. With --json, it prints one JSON document per line. If the connection breaks, the watch
resumes through another member, without missing or repeating a change.

COMMAND runs once for each change, in order. It gets ETCD_WATCH_REVISION, and also ETCD_WATCH_EVENT_TYPE,
ETCD_WATCH_KEY and ETCD_WATCH_VALUE, which are in quotes as in etcdctl. If COMMAND fails, the watch fails.

With -i, several watches share one connection. An invalid line, or the end of a watch, is reported on
standard error and does not affect the other watches. The line `progress` requests a progress notification
for each watch. The end of standard input ends the command.

Exits with 1 if the requested revisions were compacted.")]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub keys: Option<Keys>,
    /// Read watches from standard input, one per line: watch [OPTIONS] KEY, or progress
    #[arg(short, long, conflicts_with_all = ["key", "prefix", "from_key", "rev", "prev_kv", "progress", "no_put", "no_delete",
        "max_events", "hex", "command"])]
    pub interactive: bool,
    /// First revision to watch; 0 means only new changes
    #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    pub rev: i64,
    /// Also print the key and value before each change
    #[arg(long)]
    pub prev_kv: bool,
    /// Print progress notifications: the revision up to which all changes were printed
    #[arg(long, visible_alias = "progress-notify")]
    pub progress: bool,
    /// Omit writes
    #[arg(long)]
    pub no_put: bool,
    /// Omit deletions
    #[arg(long)]
    pub no_delete: bool,
    /// Stop after this number of changes; 0 means never
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub max_events: u64,
    /// Read and print keys and values as hexadecimal digits
    #[arg(long)]
    pub hex: bool,
    /// Command to run for each change
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

impl Arguments {
    /// Returns the watch request for these arguments.
    pub(crate) fn request(&self) -> Result<Watch, Failure> {
        let encoding = Encoding::from_flag(self.hex);
        let keys =
            self.keys.as_ref().ok_or_else(|| Failure::usage("a key is missing; name the key to watch"))?;
        let (key, range_end) = keys.span(encoding)?;
        Ok(Watch {
            key,
            range_end,
            start_revision: self.rev,
            prev_kv: self.prev_kv,
            progress: self.progress,
            no_put: self.no_put,
            no_delete: self.no_delete,
        })
    }
}

/// Runs the command.
pub(crate) async fn run(arguments: Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let client = global.client()?;
    let mut watching = ActiveWatch::start(&client, arguments)?;
    while let Some(item) = watching.next().await {
        if watching.show(item?, global, out).await?.is_break() {
            break;
        }
    }
    Ok(Exit::Ok)
}

/// A watch and the format of its output.
pub(crate) struct ActiveWatch {
    watcher: Watcher,
    encoding: Encoding,
    /// Number of changes until the watch ends. 0 means that it does not end.
    left: u64,
    command: Vec<String>,
}

impl Stream for ActiveWatch {
    type Item = Result<Watched, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Pin::new(&mut self.watcher).poll_next(cx)
    }
}

impl ActiveWatch {
    /// Starts the watch for the arguments.
    pub(crate) fn start(client: &Remote, arguments: Arguments) -> Result<Self, Failure> {
        Ok(Self {
            watcher: watch_now(client, arguments.request()?),
            encoding: Encoding::from_flag(arguments.hex),
            left: arguments.max_events,
            command: arguments.command,
        })
    }

    /// Requests a progress notification, see [`Watcher::ask_progress`].
    pub(super) fn request_progress(&self) {
        self.watcher.ask_progress();
    }

    /// Prints a message of the watch, and runs the command for each change. Returns `Break` after the last
    /// requested change.
    pub(crate) async fn show(
        &mut self,
        item: Watched,
        global: &Global,
        out: &mut dyn Write,
    ) -> Result<ControlFlow<()>, Failure> {
        match item {
            Watched::Began(_) => {}
            Watched::Events(events) => {
                for event in events {
                    if let Some(format) = global.etcdctl_format() {
                        let hex = self.encoding == Encoding::Hex;
                        answers::event(&event, hex).print(format, out)?;
                    } else if global.json {
                        output::print_json(out, &event_json(&event, self.encoding))?;
                    } else {
                        print_event(out, &event, self.encoding)?;
                    }
                    if let Some((program, words)) = self.command.split_first() {
                        out.flush()?;
                        run_command(&event, self.encoding, program, words).await?;
                    }
                    if self.left == 1 {
                        return Ok(ControlFlow::Break(()));
                    }
                    self.left = self.left.saturating_sub(1);
                }
            }
            Watched::Progress(revision) if global.json => {
                output::print_json(out, &json!({ "progress": revision }))?;
            }
            Watched::Progress(revision) => writeln!(out, "progress notify: {revision}")?,
            Watched::Compacted(revision) => {
                let text = format!(
                    "revisions before {revision} were compacted; read the keys again, and watch from the revision of that read"
                );
                return Err(Failure::new(Exit::Failed, text));
            }
        }
        // Flush, so that a reader of a pipe sees the lines at once.
        out.flush()?;
        Ok(ControlFlow::Continue(()))
    }
}

/// Runs the command for one change, with etcdctl's environment variables, and waits for its end.
async fn run_command(
    event: &WatchEvent,
    encoding: Encoding,
    program: &str,
    words: &[String],
) -> Result<(), Failure> {
    let quoted = |bytes: &[u8]| match encoding {
        Encoding::Text => format!("{:?}", String::from_utf8_lossy(bytes)),
        Encoding::Hex => format!("{:?}", encoding.show(bytes)),
    };
    let ended = tokio::process::Command::new(program)
        .args(words)
        .env("ETCD_WATCH_REVISION", event.kv.mod_revision.to_string())
        .env("ETCD_WATCH_EVENT_TYPE", format!("{:?}", kind(event)))
        .env("ETCD_WATCH_KEY", quoted(&event.kv.key))
        .env("ETCD_WATCH_VALUE", quoted(&event.kv.value))
        // If the wait is cancelled, the command ends too.
        .kill_on_drop(true)
        .status()
        .await;
    let what = match ended {
        Ok(status) if status.success() => return Ok(()),
        Ok(status) => status.to_string(),
        Err(error) => error.to_string(),
    };
    Err(Failure::new(Exit::Failed, format!("{program}: {what}")))
}

fn kind(event: &WatchEvent) -> &'static str {
    match event.kind {
        EventKind::Put => "PUT",
        EventKind::Delete => "DELETE",
    }
}

fn event_json(event: &WatchEvent, encoding: Encoding) -> Value {
    let mut document =
        json!({ "type": kind(event), "kv": pair_json(&event.kv, encoding, event.kind == EventKind::Put) });
    if let (Some(previous), Some(fields)) = (&event.previous, document.as_object_mut()) {
        fields.insert("prev_kv".into(), json!(pair_json(previous, encoding, true)));
    }
    document
}

/// Prints a change as etcdctl does.
fn print_event(out: &mut dyn Write, event: &WatchEvent, encoding: Encoding) -> Result<(), Failure> {
    writeln!(out, "{}", kind(event))?;
    let mut pair = |pair: &KeyValue| -> std::io::Result<()> {
        writeln!(out, "{}", encoding.show(&pair.key))?;
        writeln!(out, "{}", encoding.show(&pair.value))
    };
    if let Some(previous) = &event.previous {
        pair(previous)?;
    }
    pair(&event.kv)?;
    Ok(())
}
