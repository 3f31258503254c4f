//! `setstone snapshot restore`: replaces the content of a running cluster by that of a backup.

pub(crate) mod preview;

use std::io::{IsTerminal, Write};
use std::sync::Arc;

use clap::Args;
use futures::StreamExt as _;
use serde_json::json;
use setstone::Error;
use setstone::client::{Answer, Client, Connection, Consistency};
use setstone::internal::embedded::cluster_calls::leader;
use setstone_backups::folder::names::{Descent, time};
use setstone_backups::folder::{Folder, Saved};
use setstone_backups::place::{Place, PlaceError, Places};
use setstone_backups::{self as backups, Content, Survey};
use setstone_env::Clock as _;
use setstone_env::clock::SystemClock;
use setstone_env::tasks::Threads;
use setstone_types::identity::ClusterId;

use super::restore_keys::{Flags, KeyOptions, Target};
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::inputs::saved::{KeyOption, Moment};
use crate::inputs::times;
use crate::printing::output;
use crate::printing::progress::Working;

/// Help after the options.
pub(crate) const HELP: &str = "\
All members change at the same moment, and no member stops. Clients use the present content until then. If the
upload breaks off or the file is damaged, nothing changes.

With --prefix, only those keys come back, as ordinary writes, and all others stay. Keys that were created since
are reported, and --prune deletes them. A change that fits into one transaction is atomic. A larger one can be run again.
With --prefix, --json prints keys (each with key, lease and outcome), prefix, from_revision, dry_run, complete and atomic, and
the counts transactions, skipped, deleted, extra, spared, created, overwritten, identical, kept, lease_ended, too_large
and denied.

Examples:
  setstone --endpoints a:2379,b:2379,c:2379 snapshot restore backup.db
  setstone snapshot restore s3://backups/production --at 2026-01-31T06:00:00Z --dry-run
  setstone snapshot restore s3://backups/production --at 2026-01-31T06:00:00Z --prefix /app/
  setstone snapshot restore --at '1 hour ago' --prefix /app/       from the store's own history
  setstone snapshot restore s3://backups/production --at '1 hour ago' --prefix /app/ --overwrite --prune";

#[derive(Args, Clone, Debug)]
// The comments are clap's help, which is plain text.
#[allow(clippy::doc_markdown, rustdoc::bare_urls)]
pub(crate) struct Arguments {
    /// Backup that `save` wrote, a snapshot of etcd, or a folder with backups: a path, - for standard input, https://…,
    /// s3://BUCKET/NAME, gs://BUCKET/NAME or az://CONTAINER/NAME
    #[arg(value_name = "WHERE", required_unless_present = "prefix")]
    place: Option<Place>,
    #[command(flatten)]
    moment: Moment,
    #[command(flatten)]
    keys: KeyOption,
    /// Bring back only the missing keys that start with this. Without WHERE, from the store's own history at --at
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<std::ffi::OsString>,
    /// With --prefix: also give existing keys their saved value
    #[arg(long, requires = "prefix")]
    overwrite: bool,
    /// With --prefix: also delete the keys that did not exist then
    #[arg(long, requires = "prefix")]
    prune: bool,
    /// Only say what would change
    #[arg(long)]
    dry_run: bool,
    /// With --prefix and --dry-run: exit with 5 if a key is missing or differs, or if --prune would delete one
    #[arg(long, requires_all = ["prefix", "dry_run"])]
    check: bool,
    /// Replace the content without a question
    #[arg(long)]
    yes: bool,
    /// Flags of `etcdutl snapshot restore`, which get advice instead of the parser's guess
    #[arg(long, hide = true, aliases = ETCDUTL_FLAGS)]
    data_dir: Vec<std::ffi::OsString>,
    /// The switches that come with them
    #[arg(long, hide = true, alias = "mark-compacted")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    skip_hash_check: Vec<String>,
}

/// The flags that usually come with `--data-dir`.
const ETCDUTL_FLAGS: [&str; 5] =
    ["name", "bump-revision", "initial-cluster", "initial-cluster-token", "initial-advertise-peer-urls"];

pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    if !arguments.data_dir.is_empty() || !arguments.skip_hash_check.is_empty() {
        return Err(Failure::usage(
            "this command restores into a running cluster, and writes no data directory. To start a new cluster from \
             a backup, run `setstone serve --seed BACKUP`. For `setstone etcd` or etcd, `etcdutl snapshot restore` \
             writes a data directory",
        ));
    }
    let Arguments { overwrite, prune, dry_run, check, yes, .. } = *arguments;
    if let Some(prefix) = arguments.prefix.clone() {
        let flags = Flags { overwrite, prune, dry_run, check, yes };
        return restore_prefix(
            arguments,
            &KeyOptions::new(prefix.into_encoded_bytes().into(), flags)?,
            global,
            out,
        )
        .await;
    }
    let place = arguments.place.as_ref().ok_or_else(|| Failure::usage("name a backup"))?;
    let saved = arguments.moment.fetch(&arguments.keys.places(), place).await?;
    let unreadable = |error| Failure::backup(saved.path(), &error);
    // This reads everything first, so that a damaged backup changes nothing.
    let (survey, content) =
        Working::during("verifying the backup", || saved.for_rewrite()).map_err(unreadable)?;
    let store = global.client()?;
    let connection = leader(store.connections()).await?;
    if dry_run {
        return preview::run(&saved, &survey, content, global, out).await;
    }
    if !survey.head.auth_enabled && store.auth_status().await?.value.enabled {
        eprintln!(
            "The backup has no authentication. It stays on, and the user root keeps its present password."
        );
    }
    if !yes && !confirm(&survey, &connection).await? {
        return Err(Failure::new(Exit::Failed, "nothing was changed"));
    }
    let answer = upload(&connection, content).await?;
    if let Err(error) = note_descent(place, &saved, answer.header.cluster).await {
        eprintln!("Warning: the folder does not learn where this cluster's content comes from: {error}");
    }
    let document = json!({
        "file": saved.path().display().to_string(),
        "backup_revision": survey.head.revision,
        "backup_time": saved.origin.map(|origin| time(origin.millis)),
        "keys": survey.keys,
        "leases": survey.leases,
        "users": survey.users,
    });
    let text = format!(
        "Restored {} of revision {} from {}; the store is at revision {}",
        output::counted(i64::try_from(survey.keys).unwrap_or(i64::MAX), "key"),
        survey.head.revision,
        saved.path().display(),
        answer.header.revision,
    );
    output::print_answer(out, global, &answer, document, &text)?;
    Ok(Exit::Ok)
}

async fn restore_prefix(
    arguments: &Arguments,
    options: &KeyOptions,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    match (&arguments.place, arguments.moment.at) {
        (Some(place), _) => {
            if place.is_standard() {
                options.refuse_pruning_by_pipe()?;
            }
            let target = Target::open(options, global).await?;
            let saved = arguments.moment.fetch(&arguments.keys.places(), place).await?;
            target.restore_backup(&saved, out).await
        }
        (None, Some(at)) => {
            let target = Target::open(options, global).await?;
            let revision = times::revision_at(&target.client, at, Consistency::Linearizable).await?;
            target.restore_history(revision, out).await
        }
        (None, None) => Err(Failure::usage("name a backup, or a time or revision of the store with --at")),
    }
}

/// Records that the cluster has taken over from another one, if both make their backups to this folder.
async fn note_descent(place: &Place, saved: &Saved, cluster: ClusterId) -> Result<(), PlaceError> {
    let Some(origin) = saved.origin.filter(|origin| origin.cluster != cluster) else { return Ok(()) };
    let folder = Folder { places: Places::real(), place: place.clone() };
    if !folder.places.is_folder(place).await? {
        return Ok(());
    }
    let mut catalog = folder.catalog().await?;
    if catalog.knows(cluster) {
        let descent = Descent { cluster, millis: SystemClock.unix_millis(), parent: origin.cluster };
        folder.note_descent(&mut catalog, descent, 0).await?;
    }
    Ok(())
}

/// Replaces the content of the cluster, and shows the progress.
async fn upload(connection: &Connection, content: Box<dyn Content>) -> Result<Answer<()>, Error> {
    let head = *content.head();
    let bar = output::progress_bar(head.bytes);
    let items = backups::stream(content, Arc::new(Threads)).map(|portion| {
        let portion = portion.map_err(|error| Error::Invalid(error.to_string()))?;
        bar.inc(portion.iter().map(backups::counted_bytes).sum());
        Ok(portion)
    });
    let restored = connection.restore(head, None, std::pin::pin!(items)).await;
    bar.finish_and_clear();
    restored
}

/// Asks whether the content may be replaced.
async fn confirm(survey: &Survey, connection: &Connection) -> Result<bool, Failure> {
    if !std::io::stdin().is_terminal() {
        return Err(Failure::usage(
            "a restore replaces all keys, leases, users and limits; confirm it with --yes",
        ));
    }
    let revision = connection.status().await?.header.revision;
    let warning = format!(
        "This replaces all keys, leases, users and limits of the cluster at {}, which is at revision {revision}, \
         by the {} of a backup of revision {}.",
        connection.endpoint().authority(),
        output::counted(i64::try_from(survey.keys).unwrap_or(i64::MAX), "key"),
        survey.head.revision,
    );
    Ok(output::confirm(&warning)?)
}
