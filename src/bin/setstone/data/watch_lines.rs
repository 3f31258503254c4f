//! `setstone watch --interactive`: reads watches from standard input, one per line.

use std::io::{self, Write};

use clap::{Parser, Subcommand};
use tokio::sync::mpsc;
use tokio_stream::{StreamExt, StreamMap};

use super::txn_script::first_line;
use super::watch::{ActiveWatch, Arguments};
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::inputs::words::{Dialect, as_text};

/// Maximum number of lines that wait to be processed.
const LINES: usize = 16;

/// Maximum length of a line, in bytes.
const LINE: usize = 1 << 20;

/// Maximum number of concurrent watches. Each has its own stream, and a member may be configured to allow few
/// streams per connection.
const WATCHES: usize = 100;

#[derive(Debug, Parser)]
#[command(no_binary_name = true, disable_help_flag = true, disable_help_subcommand = true)]
struct Line {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Start a watch.
    Watch(Arguments),
    /// Request progress notifications for all watches.
    Progress,
}

/// Runs the watches until standard input ends.
pub(crate) async fn run(global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let client = global.client()?;
    let mut lines = read_lines();
    let mut watches = StreamMap::new();
    let mut number = 0_u64;
    loop {
        tokio::select! {
            line = lines.recv() => match line.transpose()?.map(|line| parse(&line, global.dialect())) {
                None => return Ok(Exit::Ok),
                Some(Ok(None)) => {}
                Some(Ok(Some(Action::Progress))) => watches.values().for_each(ActiveWatch::request_progress),
                Some(Ok(Some(Action::Watch(_)))) if watches.len() == WATCHES => {
                    report(&format!("there are already {WATCHES} watches, which is the maximum"));
                }
                Some(Ok(Some(Action::Watch(arguments)))) => match ActiveWatch::start(&client, arguments) {
                    Ok(watching) => {
                        number += 1;
                        watches.insert(number, watching);
                    }
                    Err(failure) => report(&failure.text),
                },
                Some(Err(reason)) => report(&reason),
            },
            Some((number, item)) = watches.next(), if !watches.is_empty() => {
                let watching = watches.iter_mut().find(|(known, _)| *known == number);
                let shown = match (watching, item) {
                    (Some((_, watching)), Ok(item)) => watching.show(item, global, out).await,
                    (_, Err(error)) => Err(error.into()),
                    (None, Ok(_)) => continue,
                };
                match shown {
                    Ok(flow) if flow.is_continue() => continue,
                    Ok(_) => {}
                    Err(failure) if failure.text.is_empty() => return Err(failure),
                    Err(failure) => report(&format!("a watch ended: {failure}")),
                }
                watches.remove(&number);
            }
        }
    }
}

fn report(text: &str) {
    eprintln!("setstone: {}", setstone::internal::error::shortened(text));
}

/// Parses a line. Returns `None` if it is empty.
fn parse(line: &str, dialect: Dialect) -> Result<Option<Action>, String> {
    let line = line.trim();
    let wrong = |reason: &str| format!("{line:?}: {reason}");
    let words = dialect.split(line).and_then(|words| as_text(&words)).map_err(|reason| wrong(&reason))?;
    if words.is_empty() {
        return Ok(None);
    }
    match Line::try_parse_from(words).map_err(|error| wrong(&first_line(&error)))?.action {
        Action::Watch(arguments) if arguments.interactive => {
            Err(wrong("remove --interactive; it is already active"))
        }
        action => Ok(Some(action)),
    }
}

/// Reads standard input on its own thread. A blocking read of a terminal cannot be cancelled, and would keep
/// the runtime from shutting down.
fn read_lines() -> mpsc::Receiver<io::Result<String>> {
    let (lines, receiver) = mpsc::channel(LINES);
    std::thread::spawn(move || {
        loop {
            let line = crate::printing::text::read_line(LINE);
            let last = line.is_err();
            if line.as_ref().is_ok_and(String::is_empty) || lines.blocking_send(line).is_err() || last {
                return;
            }
        }
    });
    receiver
}
