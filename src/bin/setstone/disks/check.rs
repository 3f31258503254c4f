//! `setstone check`: verifies a data directory offline. It opens every file of it for reading only.

use std::fmt::Write as _;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, Subcommand};
use serde_json::{Map, Value, json};
use setstone::internal::identity::{DiskIdentity, DiskState, IdentityFile};
use setstone::internal::node::data_dir::{self, scratch};
use setstone::internal::raft::machine::{Machine, MachineError, content_check};
use setstone_env::Files;
use setstone_env::real_files::RealFiles;
use setstone_env::tasks::Threads;
use setstone_storage::check::{self, Report};
use setstone_storage::engine::{EngineError, offline, state};

use crate::Global;
use crate::etcdctl::{datascale, perf};
use crate::exit::{Exit, Failure};
use crate::printing::output;
use crate::printing::progress::Working;

/// Verify the data directory of a stopped member
#[derive(Args, Clone, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    disable_help_subcommand = true
)]
#[command(after_help = "\
Reads every record of the log, every snapshot, and the state, and changes nothing. A copy of the leases
and users is in TMPDIR or /dev/shm for a moment.

Example:
  setstone check /var/lib/setstone

Exits with 11 if a process uses the directory, and with 12 if the identity, the log or a snapshot is
damaged. A damaged state, or one that a kill left incomplete, loses no data while these are sound:
the next start rebuilds it.")]
pub(crate) struct Arguments {
    /// The data directory
    #[arg(required = true)]
    pub directory: Option<PathBuf>,
    #[command(subcommand)]
    etcdctl: Option<Check>,
}

/// Checks of etcdctl.
#[derive(Clone, Debug, Subcommand)]
enum Check {
    #[command(hide = true)]
    Perf(perf::Arguments),
    #[command(hide = true)]
    Datascale(datascale::Arguments),
}

pub(crate) fn run(arguments: &Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    match &arguments.etcdctl {
        Some(Check::Perf(arguments)) => return perf::run(arguments, global, out),
        Some(Check::Datascale(arguments)) => return datascale::run(arguments, global, out),
        None => {}
    }
    let files: Arc<dyn Files> = Arc::new(RealFiles);
    let root = arguments.directory.as_deref().unwrap_or(Path::new("."));
    let fail = |error: io::Error| Failure::new(Exit::Failed, format!("{}: {error}", root.display()));
    if !files.exists(root).map_err(fail)? {
        return Err(fail(io::ErrorKind::NotFound.into()));
    }
    let _lock = data_dir::lock(root).map_err(Failure::of_directory)?;
    let identity = IdentityFile::new(Arc::clone(&files), root).load();
    if matches!(identity, Ok(None)) && files.list(root).map_err(fail)?.iter().all(|name| name == "lock") {
        return print_blank(root, global.json, out);
    }
    let report = Working::during("verifying the data directory", || {
        check::check(&*files, root, Some(content_check), &mut |path| scan_state(&files, path, scratch()))
    });
    let findings = Findings { identity: identity.map_err(|error| error.to_string()), report };
    if global.json {
        output::print_json(out, &findings.json())?;
    } else {
        findings.print(out)?;
    }
    Ok(if findings.is_sound() { Exit::Ok } else { Exit::Disk })
}

fn print_blank(root: &Path, as_json: bool, out: &mut dyn Write) -> Result<Exit, Failure> {
    if as_json {
        output::print_json(out, &json!({ "sound": true, "blank": true }))?;
    } else {
        writeln!(out, "{} is blank: no member has ever used it", root.display())?;
    }
    Ok(Exit::Ok)
}

/// Scans the directory of the engine. Returns a description of the state, or of the damage.
fn scan_state(files: &Arc<dyn Files>, path: &Path, scratch: io::Result<PathBuf>) -> Result<String, String> {
    let unusable = |error: MachineError| error.describe_state(state::was_interrupted(&**files, path));
    let lacks_room = match scratch.map(|scratch| offline::open_state(files, &Threads, path, &scratch)) {
        Ok(Err(EngineError::Io(error))) if error.kind() == io::ErrorKind::StorageFull => error,
        Ok(Err(EngineError::Io(error))) if error.kind() == io::ErrorKind::PermissionDenied => {
            return Ok(format!("NOT checked: {error}"));
        }
        Err(error) => error,
        Ok(opened) => {
            let engine = opened.map_err(|error| unusable(error.into()))?;
            let machine = Machine::load(engine).map_err(unusable)?;
            let (revision, compacted) = machine.with_state(|state| (state.revision(), state.compacted()));
            let history =
                if compacted < 0 { "never compacted".into() } else { format!("compacted up to {compacted}") };
            return Ok(format!("revision {revision}, {history}"));
        }
    };
    let found = state::verify_history(&**files, path).map_err(|error| unusable(error.into()))?;
    Ok(format!(
        "{} pages of the history are sound, {} bytes; the rest was NOT checked, because TMPDIR takes no copy of it: \
         {lacks_room}",
        found.pages, found.bytes
    ))
}

/// Result of the check.
struct Findings {
    identity: Result<Option<DiskIdentity>, String>,
    report: Report,
}

/// Part of the directory, with a description of its content or of the damage.
type Line = (&'static str, Result<String, String>);

impl Findings {
    /// Returns whether the disk can be used as its identity says. A member without a log is damaged. A disk
    /// that is marked as lost is sound: it is in the state that it reports.
    fn is_sound(&self) -> bool {
        self.identity.as_ref().is_ok_and(Option::is_some) && self.report.is_sound()
    }

    fn lines(&self) -> Vec<Line> {
        let mut lines = vec![("identity", self.identity_line())];
        lines.push((
            "log",
            match &self.report.log {
                Err(error) => Err(error.to_string()),
                Ok(log) => Ok(log_line(log)),
            },
        ));
        match &self.report.snapshots {
            Err(error) => lines.push(("snapshots", Err(error.to_string()))),
            Ok(all) if all.is_empty() => lines.push(("snapshots", Ok("none".into()))),
            Ok(all) => lines.extend(all.iter().map(|one| {
                let line = match &one.content {
                    Err(error) => Err(error.to_string()),
                    Ok(found) => Ok(format!("{}: {} pairs, {} bytes", one.id, found.pairs, found.length)),
                };
                ("snapshot", line)
            })),
        }
        if let Some(damage) = &self.report.gap {
            lines.push(("gap", Err(damage.to_string())));
        }
        let state = match &self.report.state {
            None => Ok("none; the next start builds it".into()),
            Some(Ok(text)) => Ok(text.clone()),
            Some(Err(text)) if self.report.gap.is_some() => {
                Err(format!("{text}, and no sound snapshot can rebuild it"))
            }
            Some(Err(text)) => Ok(format!("{text}; the next start rebuilds it")),
        };
        lines.push(("state", state));
        lines
    }

    fn identity_line(&self) -> Result<String, String> {
        let Some(identity) = self.identity.as_ref().map_err(Clone::clone)? else {
            return Err("missing, but the directory is not blank".into());
        };
        let state = match &identity.state {
            DiskState::Prepared { .. } => "prepared for a first bootstrap".to_owned(),
            DiskState::Joining { .. } => "joining".to_owned(),
            DiskState::Member => "member".to_owned(),
            DiskState::Lost { reason, .. } => format!("lost: {reason}"),
        };
        Ok(format!(
            "{state}; cluster {}, node {}, ordinal {}, boot {}",
            identity.cluster, identity.node_id, identity.ordinal, identity.boot
        ))
    }

    fn print(&self, out: &mut dyn Write) -> Result<(), Failure> {
        let mut table = output::table(&["PART", "SOUND", "WHAT"]);
        for (part, line) in self.lines() {
            match line {
                Ok(text) => table.add_row([part, "yes", &text]),
                Err(text) => table.add_row([part, "NO", &text]),
            };
        }
        output::print_wrapped(out, &table, output::list_width())?;
        Ok(())
    }

    fn json(&self) -> Value {
        let parts: Vec<Value> = self
            .lines()
            .into_iter()
            .map(|(part, line)| {
                let mut object = Map::new();
                object.insert("part".into(), part.into());
                object.insert("sound".into(), line.is_ok().into());
                object.insert("what".into(), line.unwrap_or_else(|text| text).into());
                Value::Object(object)
            })
            .collect();
        json!({ "sound": self.is_sound(), "blank": false, "parts": parts })
    }
}

fn counted(count: u64, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

fn log_line(log: &check::LogReport) -> String {
    let mut text = match &log.first_last {
        Some((first, last)) => {
            format!("{}, {first} to {}", counted(log.entries, "entry", "entries"), last.index)
        }
        None => "no entries".to_owned(),
    };
    let _ = write!(text, "; {}, {} bytes", counted(log.segments, "segment", "segments"), log.bytes);
    if let Some(purged) = &log.purged {
        let _ = write!(text, "; purged up to {purged}");
    }
    if let Some(torn) = &log.torn {
        let _ = write!(text, "; ends with {} bytes of a write that was never acknowledged", torn.bytes);
    }
    text
}

#[cfg(test)]
#[path = "check_tests.rs"]
mod tests;
