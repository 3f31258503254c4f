//! `setstone snapshot`: saves a snapshot of one member's store; lists, verifies and restores saved ones.

mod offline;

use std::io::{IsTerminal as _, Write};
use std::path::PathBuf;
use std::time::Instant;

use chrono::{DateTime, SecondsFormat};
use clap::{Args, Subcommand};
use serde_json::json;

use super::Global;
use super::exit::{Exit, Failure};
use super::output::{self, header_json};
use super::saved::Moment;
use super::{restore, snapshot_status};
use crate::client::{Client, Connection, Snapshot};
use crate::core::backups::folder::{self, Folder, Reach, Saved};
use crate::core::backups::place::name::Name;
use crate::core::backups::place::{Fetched, Found, Place, PlaceError, Places, Spool, Upload};
use crate::core::env::Files as _;
use crate::core::env::files::Open;
use crate::core::error::Error;
use crate::core::limits;

/// Save a snapshot of a member's store; list, verify or restore saved ones
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone --endpoints 10.0.0.7:2379 snapshot save backup.db
  setstone snapshot save s3://backups/setstone/monday.db
  setstone snapshot save - | gzip > backup.db.gz
  setstone snapshot save --data-dir /var/lib/setstone backup.db
  setstone snapshot status backup.db
  setstone snapshot list s3://backups/setstone
  setstone snapshot export s3://backups/setstone noon.db --at 2026-01-31T12:00:00Z
  setstone snapshot restore backup.db

`save` needs exactly one endpoint. A backup gets its name only when it is complete and verified. An
interrupted download cannot be resumed, because the store has changed: start it again. With --data-dir it
reads the files of a stopped member, changes none of them, and needs room for the backup in TMPDIR.

Object stores take their settings from the usual variables, such as AWS_ACCESS_KEY_ID, AWS_REGION and
AWS_ENDPOINT.")]
pub(super) struct Arguments {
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
        /// backup is replaced
        #[arg(value_name = "WHERE")]
        place: Place,
        /// Read the data directory of a stopped member instead of asking a running one
        #[arg(long, value_name = "DIR")]
        data_dir: Option<PathBuf>,
        /// If the directory is damaged, save what is left, and list the keys that could not be saved
        #[arg(long, requires = "data_dir")]
        salvage: bool,
    },
    /// Verify a saved snapshot, and show its content
    Status {
        /// A backup or a folder with backups: a path, - for standard input, https://…, s3://BUCKET/NAME,
        /// gs://BUCKET/NAME or az://CONTAINER/NAME
        #[arg(value_name = "WHERE")]
        place: Place,
        #[command(flatten)]
        moment: Moment,
    },
    /// Write one state of a folder of backups as a file in etcd's format
    Export {
        /// A directory, s3://BUCKET/FOLDER, gs://BUCKET/FOLDER or az://CONTAINER/FOLDER
        #[arg(value_name = "FOLDER")]
        folder: Place,
        /// A file, - for standard output, s3://BUCKET/NAME, gs://BUCKET/NAME or az://CONTAINER/NAME. An existing
        /// one is replaced
        #[arg(value_name = "WHERE")]
        place: Place,
        #[command(flatten)]
        moment: Moment,
    },
    /// List the backups in a folder, and the times that can be restored
    List {
        /// A directory, s3://BUCKET/FOLDER, gs://BUCKET/FOLDER or az://CONTAINER/FOLDER
        #[arg(value_name = "WHERE")]
        folder: Place,
    },
    /// Replace all keys, leases and users of a running cluster by those of a backup
    #[command(after_help = restore::HELP)]
    Restore(restore::Arguments),
}

pub(super) async fn run(arguments: Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    match arguments.command {
        Command::Save { place, data_dir, salvage } => {
            let mut messages = std::io::stderr();
            let out = messages_beside(&place, out, &mut messages)?;
            match data_dir {
                Some(root) => offline::save(&root, salvage, &place, global, out).await,
                None => save(&place, global, out).await,
            }
        }
        Command::Status { place, moment } => {
            let saved = moment.fetch(&place).await?;
            match saved.file() {
                Some(file) => snapshot_status::run(file, global, out),
                None => snapshot_status::run(&exported(&saved)?.1, global, out),
            }
        }
        Command::Export { folder, place, moment } => {
            let mut messages = std::io::stderr();
            let out = messages_beside(&place, out, &mut messages)?;
            export(&moment.fetch(&folder).await?, &place, global, out).await
        }
        Command::List { folder } => list(&folder, global, out).await,
        Command::Restore(arguments) => restore::run(&arguments, global, out).await,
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
    let (head, file) =
        saved.export(&Spool::temporary()).map_err(|error| Failure::backup(saved.path(), &error))?;
    Ok((head.revision, file))
}

async fn export(saved: &Saved, place: &Place, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let (revision, file) = exported(saved)?;
    let file = file.open(file.path(), Open::Read)?;
    let bytes = file.length()?;
    let mut upload = Places::real().create(place, bytes).await?;
    let copy = async {
        let mut buffer = vec![0; limits::BACKUP_WRITE_BYTES];
        for offset in (0..bytes).step_by(buffer.len()) {
            let count = file.read_at(&mut buffer, offset)?;
            upload.write(buffer.get(..count).unwrap_or_default()).await?;
        }
        Ok::<_, Failure>(())
    };
    let copied = copy.await;
    upload.conclude(copied).await?;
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

async fn save(place: &Place, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let endpoints = global.endpoint_list()?;
    let [endpoint] = &endpoints[..] else {
        let text =
            format!("a snapshot comes from one member, but --endpoints lists {}; name one", endpoints.len());
        return Err(Failure::usage(text));
    };
    let started = Instant::now();
    let answer = Connection::new(endpoint.clone(), &global.options()?).snapshot().await.map_err(refused)?;
    let mut snapshot = answer.value;
    let version = snapshot.version().to_owned();
    let mut upload = Places::real().create(place, snapshot.remaining()).await?;
    let received = receive(&mut snapshot, &mut upload).await;
    let bytes = upload.conclude(received).await?;
    if global.json {
        let document = json!({
            "header": header_json(&answer.header),
            "file": place.to_string(),
            "bytes": bytes,
            "version": version,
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
    let mut failure = Failure::from(error);
    if failure.text.contains("no leader") && !failure.text.contains("--data-dir") {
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

async fn list(folder: &Place, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let catalog = Folder { places: Places::real(), place: folder.clone() }.catalog().await?;
    print_list(&catalog.files, &folder::reachable(&catalog), global.json, out)?;
    Ok(Exit::Ok)
}

/// Prints backups, oldest first. The name tells time and revision of those that members made by themselves.
fn print_list(
    found: &[Found],
    reachable: &[Reach],
    as_json: bool,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let mut rows: Vec<(u64, Option<i64>, &Found)> = found
        .iter()
        .map(|found| match Name::parse(&found.name) {
            Some(name) => (name.millis(), Some(name.revision), found),
            None => (found.modified_millis, None, found),
        })
        .collect();
    rows.sort_by_key(|(millis, ..)| *millis);
    if as_json {
        let rows: Vec<_> = rows
            .iter()
            .map(|(millis, revision, found)| {
                json!({ "name": found.name, "time": time(*millis), "size": found.bytes, "revision": revision })
            })
            .collect();
        let reach = |Reach { millis, revisions, cluster }: &Reach| {
            json!({
                "cluster": cluster.to_string(),
                "from": folder::names::time(millis.0),
                "to": folder::names::time(millis.1),
                "from_revision": revisions.0,
                "to_revision": revisions.1,
            })
        };
        let reachable: Vec<_> = reachable.iter().map(reach).collect();
        return output::print_json(out, &json!({ "backups": rows, "reachable": reachable }));
    }
    let mut table = output::table(&["NAME", "TIME", "SIZE", "REVISION"]);
    for (millis, revision, found) in rows {
        table.add_row([
            found.name.clone(),
            time(millis),
            output::bytes(i64::try_from(found.bytes).unwrap_or(i64::MAX)),
            revision.map(|revision| revision.to_string()).unwrap_or_default(),
        ]);
    }
    output::right_align(&mut table, &[2, 3]);
    output::print_fitted(out, table, output::list_width())?;
    // Without changes, the first table says it all.
    if reachable
        .iter()
        .any(|reach| reach.millis.0 != reach.millis.1 || reach.revisions.0 != reach.revisions.1)
    {
        let mut table = output::table(&["CLUSTER", "REACHABLE FROM", "TO", "REVISIONS"]);
        for Reach { millis, revisions, cluster } in reachable {
            let [from, to] = [millis.0, millis.1].map(folder::names::time);
            table.add_row([cluster.to_string(), from, to, format!("{} to {}", revisions.0, revisions.1)]);
        }
        writeln!(out)?;
        output::print_fitted(out, table, output::list_width())?;
    }
    Ok(())
}

/// Formats a time as RFC 3339.
fn time(unix_millis: u64) -> String {
    let stamp = i64::try_from(unix_millis).ok().and_then(DateTime::from_timestamp_millis);
    stamp.unwrap_or_default().to_rfc3339_opts(SecondsFormat::Secs, true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_without_a_leader_names_the_other_way() {
        assert!(refused(Error::NoLeader).text.contains("snapshot save --data-dir"));
        assert!(!refused(Error::Stopped).text.contains("--data-dir"));
    }

    #[test]
    fn a_list_goes_by_time_and_shows_what_is_known() {
        let made = "setstone-5f2a9c0d11e04b7a-20260131T060000Z-r4711-m2.snapshot";
        let found = |name: &str, modified_millis| Found { name: name.into(), bytes: 2_048, modified_millis };
        // The copy was made later than the backup.
        let list = [found("by-hand.db", 1_769_839_201_000), found(made, 1_769_999_999_000)];
        let mut out = Vec::new();
        print_list(&list, &[], true, &mut out).unwrap();
        let document: serde_json::Value = serde_json::from_slice(&out).unwrap();
        let expected = json!({ "backups": [
            { "name": made, "time": "2026-01-31T06:00:00Z", "size": 2_048, "revision": 4_711 },
            { "name": "by-hand.db", "time": "2026-01-31T06:00:01Z", "size": 2_048, "revision": null },
        ], "reachable": [] });
        assert_eq!(document, expected);
        let mut out = Vec::new();
        print_list(&list, &[], false, &mut out).unwrap();
        let table = String::from_utf8(out).unwrap();
        assert!(table.contains("2026-01-31T06:00:01Z") && table.contains("4711"), "{table}");
    }
}
