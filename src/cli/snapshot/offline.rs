//! `setstone snapshot save --data-dir`: a backup from the data directory of a stopped member.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use serde_json::{Map, Value, json};

use crate::cli::exit::{Exit, Failure};
use crate::cli::text::Encoding;
use crate::cli::{Global, check, output};
use crate::core::backups::place::{Place, Places, Upload};
use crate::core::env::real_files::RealFiles;
use crate::core::env::tasks::Threads;
use crate::core::env::{Files as _, run_blocking};
use crate::core::raft::backup::Backup;
use crate::core::raft::backup_offline::{Loss, OfflineError, Saved, Stopped};

/// A temporary directory, which is removed when this is dropped.
struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        // It is private, and the outcome of the command matters more.
        let _ = RealFiles.remove_dir_all(&self.0);
    }
}

pub(super) async fn save(
    root: &Path,
    salvage: bool,
    place: &Place,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let started = Instant::now();
    let failed = |exit, why: &dyn std::fmt::Display| Failure::new(exit, format!("{}: {why}", root.display()));
    RealFiles.list(root).map_err(|error| failed(Exit::Failed, &error))?;
    let _lock = check::lock_stopped(root)?;
    let no_scratch = |error| Failure::new(Exit::Failed, format!("TMPDIR takes no temporary files: {error}"));
    let scratch = Scratch(check::scratch().map_err(no_scratch)?);
    let stopped = Stopped {
        files: Arc::new(RealFiles),
        tasks: Arc::new(Threads),
        root: root.to_owned(),
        scratch: scratch.0.clone(),
    };
    let made = run_blocking(&Threads, move || stopped.save(salvage)).await?;
    let Saved { mut backup, cluster, loss } = made.map_err(|error| match error {
        OfflineError::Damaged(why) if salvage => failed(Exit::Disk, &format!("nothing can be saved: {why}")),
        OfflineError::Damaged(why) => {
            failed(Exit::Disk, &format!("{why}. Nothing was saved; --salvage saves what is left"))
        }
        OfflineError::Failed(why) => failed(Exit::Failed, &why),
    })?;
    let mut upload = Places::real().create(place, backup.padded()).await?;
    let copied = copy(&mut backup, &mut upload).await;
    let bytes = upload.conclude(copied).await?;
    if global.json {
        let document = json!({
            "file": place.to_string(),
            "bytes": bytes,
            "cluster_id": output::id(cluster.0),
            "revision": backup.revision(),
            "seconds": started.elapsed().as_secs_f64(),
            "complete": loss.is_none(),
            "loss": loss.as_ref().map(loss_json),
        });
        output::print_json(out, &document)?;
    } else {
        writeln!(out, "Snapshot saved at {place}\nRevision {}", backup.revision())?;
        loss.iter().try_for_each(|loss| print_loss(loss, out))?;
    }
    Ok(Exit::Ok)
}

/// Writes the backup to its place, and returns its size in bytes.
async fn copy(backup: &mut Backup, upload: &mut Upload) -> Result<u64, Failure> {
    let mut bytes = 0;
    while let Some(piece) = backup.next().await? {
        upload.write(&piece.blob).await?;
        bytes += piece.blob.len() as u64;
    }
    Ok(bytes)
}

fn loss_json(loss: &Loss) -> Value {
    let key = |key: &bytes::Bytes| {
        let mut object = Map::new();
        Encoding::Text.put_json(&mut object, "key", key);
        Value::Object(object)
    };
    let revisions = loss.revisions.iter().map(|span| json!({ "first": span.start(), "last": span.end() }));
    json!({
        "keys": loss.keys.iter().map(key).collect::<Vec<_>>(),
        "unnamed_keys": loss.unnamed_keys,
        "damaged_revisions": revisions.collect::<Vec<_>>(),
        "log": loss.log,
    })
}

fn print_loss(loss: &Loss, out: &mut dyn Write) -> std::io::Result<()> {
    writeln!(out, "The backup is NOT complete.")?;
    if let Some(why) = &loss.log {
        writeln!(out, "The newest writes may be missing: {why}")?;
    }
    for span in &loss.revisions {
        writeln!(out, "Damaged: changes between the revisions {} and {}", span.start(), span.end())?;
    }
    if !loss.revisions.is_empty() {
        writeln!(
            out,
            "A key that was last changed there, and is not listed, may be as it was before that change."
        )?;
    }
    match loss.unnamed_keys {
        Some(0) => {}
        Some(count) => writeln!(out, "Keys that are missing, and whose names cannot be read: {count}")?,
        None => writeln!(out, "Keys whose names cannot be read may be missing.")?,
    }
    if !loss.keys.is_empty() {
        writeln!(out, "Keys that could not be saved:")?;
    }
    loss.keys.iter().try_for_each(|key| writeln!(out, "  {}", Encoding::Text.show(key)))
}
