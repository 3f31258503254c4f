//! `setstone snapshot`: saves a snapshot of one member's store; lists, verifies and restores saved ones.

mod check;
mod doubt;
mod encryption;
mod forms;
mod list;
mod offline;

use std::io::{IsTerminal as _, Write};
use std::path::PathBuf;
use std::time::Instant;

use clap::{Args, Subcommand};
use serde_json::json;
use setstone::Error;
use setstone::client::{Client, Connection, Snapshot};
use setstone::internal::error::Reason;
use setstone_backups::folder::{self, Only, Saved};
use setstone_backups::place::{Fetched, Place, PlaceError, Places, Spool, Upload};
use setstone_env::clock::SystemClock;
use setstone_env::files::Open;
use setstone_env::{Clock as _, Files as _};
use setstone_types::limits;

use self::doubt::Doubt;
use self::encryption::FormOption;
use super::restore;
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::inputs::saved::{KeyOption, Moment};
use crate::printing::output::{self, header_json};
use crate::printing::progress::Working;

/// Save a backup of a member's store; list, verify or restore backups
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone --endpoints 10.0.0.7:2379 snapshot save backup.db
  setstone snapshot save s3://backups/setstone/monday.db
  setstone snapshot save - | gzip > backup.db.gz
  setstone snapshot save backup.age --backup-key-file backup.key
  setstone snapshot save --data-dir /var/lib/setstone backup.db
  setstone snapshot status backup.db
  setstone snapshot status s3://backups/setstone --compare --max-age 1m
  setstone snapshot list s3://backups/setstone
  setstone snapshot export s3://backups/setstone noon.db --at 2026-01-31T12:00:00Z
  setstone snapshot restore backup.db

`save` needs exactly one endpoint. A backup gets its name only when it is complete and verified. An
interrupted download cannot be resumed, because the store has changed: start it again. With --data-dir it
reads the files of a stopped member, changes none of them, and keeps temporary files in TMPDIR.

With --backup-key-file or SETSTONE_BACKUP_KEY_FILE, `save` encrypts unless you add --plain, and `export`
needs --plain or --encrypt. `list` warns of uploads that the keys do not open, and exits with 0. With --json, each
upload has its form, and opens, which is true, false, or null if that is unknown.

Object stores take their settings from the usual variables, such as AWS_ACCESS_KEY_ID, AWS_REGION and
AWS_ENDPOINT.")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Clone, Debug, Subcommand)]
// The help shows these comments as they are.
#[allow(clippy::doc_markdown, rustdoc::bare_urls)]
enum Command {
    /// Save a snapshot of the member at the endpoint, or of a stopped one
    Save {
        /// A file, - for standard output, s3://BUCKET/NAME, gs://BUCKET/NAME or az://CONTAINER/NAME. An existing
        /// backup is replaced. A folder gets a new file, with the time in its name
        #[arg(value_name = "WHERE")]
        place: Place,
        /// Read the data directory of a stopped member instead of asking a running one
        #[arg(long, value_name = "DIR")]
        data_dir: Option<PathBuf>,
        /// If the directory is damaged, save what is left, and list the keys that could not be saved
        #[arg(long, requires = "data_dir")]
        salvage: bool,
        /// Save what the member has, even if it may lack acknowledged writes: without a quorum, or at a standby that lags
        #[arg(long, conflicts_with = "data_dir")]
        allow_unconfirmed: bool,
        #[command(flatten)]
        form: FormOption,
        #[command(flatten)]
        keys: KeyOption,
    },
    /// Verify a saved snapshot, and show its content
    Status {
        /// A backup or a folder with backups: a path, - for standard input, https://…, s3://BUCKET/NAME,
        /// gs://BUCKET/NAME or az://CONTAINER/NAME
        #[arg(value_name = "WHERE")]
        place: Place,
        #[command(flatten)]
        moment: Moment,
        #[command(flatten)]
        keys: KeyOption,
        #[command(flatten)]
        checks: check::Checks,
    },
    /// Write one state of a folder of backups as a file in etcd's format
    Export {
        /// A directory, s3://BUCKET/FOLDER, gs://BUCKET/FOLDER or az://CONTAINER/FOLDER
        #[arg(value_name = "FOLDER")]
        folder: Place,
        /// A file, - for standard output, s3://BUCKET/NAME, gs://BUCKET/NAME or az://CONTAINER/NAME. An existing
        /// one is replaced. A folder gets a new file, with the time in its name
        #[arg(value_name = "WHERE")]
        place: Place,
        #[command(flatten)]
        form: FormOption,
        #[command(flatten)]
        moment: Moment,
        #[command(flatten)]
        keys: KeyOption,
    },
    /// List the backups in a folder, whether they are encrypted, and the times that can be restored
    List {
        /// A directory, s3://BUCKET/FOLDER, gs://BUCKET/FOLDER or az://CONTAINER/FOLDER
        #[arg(value_name = "WHERE")]
        folder: Place,
        #[command(flatten)]
        keys: KeyOption,
    },
    /// Give up one of several histories in a folder, so that restores take another one. Nothing is removed
    Abandon {
        /// A directory, s3://BUCKET/FOLDER, gs://BUCKET/FOLDER or az://CONTAINER/FOLDER
        #[arg(value_name = "FOLDER")]
        folder: Place,
        /// A cluster or one of its histories, as `snapshot list` names it
        #[arg(value_name = "ID")]
        history: Only,
    },
    /// Replace all keys, leases and users of a running cluster by those of a backup
    #[command(after_help = restore::HELP)]
    Restore(restore::Arguments),
}

pub(crate) async fn run(arguments: Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    match arguments.command {
        Command::Save { place, data_dir, salvage, allow_unconfirmed, form, keys } => {
            // Scripts for etcdctl expect a file that etcd reads, from any member that sends one.
            let is_etcdctl = global.etcdctl.is_etcdctl;
            let has_key = if is_etcdctl { keys.backup_key_file.is_some() } else { keys.file().is_some() };
            let encrypts = form.chosen(&place)?.unwrap_or(has_key);
            let (places, place) = (keys.places(), place.with_encryption(encrypts));
            let place = folder::manual_file(&places, &place, SystemClock.unix_millis(), form.plain).await?;
            let mut messages = std::io::stderr();
            if !encrypts && !form.plain && keys.file().is_some() {
                let warning = "warning: this backup is plain text, although SETSTONE_BACKUP_KEY_FILE is set; add --encrypt";
                // A closed standard error must not cost the backup.
                writeln!(messages, "{warning}").ok();
            }
            let out = messages_beside(&place, out, &mut messages)?;
            match data_dir {
                Some(root) => offline::save(&root, salvage, &places, &place, global, out).await,
                None => save(&places, &place, allow_unconfirmed || is_etcdctl, global, out).await,
            }
        }
        Command::Status { place, moment, keys, checks } => {
            check::status(&keys.places(), &place, moment, checks, global, out).await
        }
        Command::Export { folder, place, form, moment, keys } => {
            let place = place.with_encryption(form.for_export(&place, keys.file().is_some())?);
            let (places, mut messages) = (keys.places(), std::io::stderr());
            let place = folder::manual_file(&places, &place, SystemClock.unix_millis(), form.plain).await?;
            let out = messages_beside(&place, out, &mut messages)?;
            export(&moment.fetch(&places, &folder).await?, &places, &place, global, out).await
        }
        Command::List { folder, keys } => list::list(keys.places(), &folder, global, out).await,
        Command::Abandon { folder, history } => list::abandon(&folder, history, global, out).await,
        Command::Restore(arguments) => Box::pin(restore::run(&arguments, global, out)).await,
    }
}

/// Returns where messages go while a backup is written to `place`, which may be standard output.
fn messages_beside<'a>(
    place: &Place,
    out: &'a mut dyn Write,
    errors: &'a mut dyn Write,
) -> Result<&'a mut dyn Write, Failure> {
    if place.is_standard() && std::io::stdout().is_terminal() {
        return Err(Failure::usage("a snapshot is not for a terminal; redirect standard output"));
    }
    Ok(if place.is_standard() { errors } else { out })
}

/// Returns a state as one file, with its revision.
fn exported(saved: &Saved) -> Result<(i64, Fetched), Failure> {
    let _working = Working::on("joining backup and changes");
    let (head, file) =
        saved.export(&Spool::temporary()).map_err(|error| Failure::backup(saved.path(), &error))?;
    Ok((head.revision, file))
}

async fn export(
    saved: &Saved,
    places: &Places,
    place: &Place,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let (revision, file) = exported(saved)?;
    let file = file.open(file.path(), Open::Read)?;
    let bytes = file.length()?;
    let mut upload = places.create(place, bytes).await?;
    let copy = async {
        let mut buffer = vec![0; limits::BACKUP_WRITE_BYTES];
        for offset in (0..bytes).step_by(buffer.len()) {
            let count = file.read_at(&mut buffer, offset)?;
            upload.write(buffer.get(..count).unwrap_or_default()).await?;
        }
        Ok::<_, Failure>(())
    };
    let working = Working::on("writing the backup");
    let copied = copy.await;
    upload.conclude(copied).await?;
    working.end();
    let place = place.with_encryption(false);
    if global.json {
        let time = saved.origin.map(|origin| folder::names::time(origin.millis));
        let document =
            json!({ "file": place.to_string(), "bytes": bytes, "revision": revision, "time": time });
        output::print_json(out, &document)?;
    } else {
        writeln!(out, "Snapshot saved at {place}\nRevision {revision}")?;
    }
    Ok(Exit::Ok)
}

async fn save(
    places: &Places,
    place: &Place,
    allow_unconfirmed: bool,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let endpoints = global.endpoint_list()?;
    let [endpoint] = &endpoints[..] else {
        let text =
            format!("a snapshot comes from one member, but --endpoints lists {}; name one", endpoints.len());
        return Err(Failure::usage(text));
    };
    let started = Instant::now();
    let member = Connection::new(endpoint.clone(), &global.options()?);
    let working = Working::on("waiting for the member");
    let unconfirmed = Doubt::about(&member).await;
    // If the member sends no snapshot at all, that error says more.
    let answer = member.snapshot().await.map_err(refused)?;
    working.end();
    if let Some(Doubt { reason, instead }) = unconfirmed.as_ref().filter(|_| !allow_unconfirmed) {
        let text = format!(
            "{endpoint} may lack the newest writes, so nothing was saved: {reason}. Save from {instead}, or add \
             --allow-unconfirmed to save what this member has"
        );
        return Err(Failure::new(Exit::Failed, text));
    }
    let mut snapshot = answer.value;
    let version = snapshot.version().to_owned();
    let mut upload = places.create(place, snapshot.remaining()).await?;
    let received = receive(&mut snapshot, &mut upload).await;
    let bytes = upload.conclude(received).await?;
    if let Some(Doubt { reason, instead }) = &unconfirmed {
        eprintln!(
            "Warning: the backup may lack the newest writes: {reason}. If you can, save from {instead}"
        );
    }
    let place = place.with_encryption(false);
    if global.json {
        let document = json!({
            "header": header_json(&answer.header),
            "file": place.to_string(),
            "bytes": bytes,
            "version": version,
            "confirmed": unconfirmed.is_none(),
            "seconds": started.elapsed().as_secs_f64(),
        });
        output::print_json(out, &document)?;
    } else {
        writeln!(out, "Snapshot saved at {place}")?;
        if !version.is_empty() {
            writeln!(out, "Server version {version}")?;
        }
    }
    Ok(Exit::Ok)
}

/// Returns the failure of a member that sends no snapshot. Without a leader it may refuse the login already, which does not
/// know what the user wants.
fn refused(error: Error) -> Failure {
    // Without a quorum, a login times out.
    let lacks_leader = matches!(Reason::of(&error), Reason::NoLeader | Reason::Starting | Reason::TimedOut);
    let mut failure = Failure::from(error);
    if lacks_leader {
        failure.text.push_str(
            ". If no majority comes back, stop this member and run `setstone snapshot save --data-dir`",
        );
    }
    failure
}

impl From<PlaceError> for Failure {
    fn from(error: PlaceError) -> Self {
        Self::new(Exit::Failed, error.to_string())
    }
}

/// Writes the snapshot to its place, and returns its size in bytes.
async fn receive(snapshot: &mut Snapshot, upload: &mut Upload) -> Result<u64, Failure> {
    let bar = output::progress_bar(snapshot.remaining());
    loop {
        match snapshot.next().await {
            Ok(Some(piece)) => upload.write(&piece).await?,
            Ok(None) => break,
            Err(error) => {
                bar.finish_and_clear();
                let text = format!(
                    "{error}; the download ended after {} bytes and cannot be resumed; nothing was saved, start it again",
                    snapshot.received()
                );
                return Err(Failure::new(Exit::Failed, text));
            }
        }
        bar.set_position(snapshot.received());
    }
    bar.finish_and_clear();
    Ok(snapshot.received())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_without_a_leader_names_the_other_way() {
        assert!(refused(Error::NoLeader).text.contains("snapshot save --data-dir"));
        assert!(!refused(Error::Stopped).text.contains("--data-dir"));
    }
}
