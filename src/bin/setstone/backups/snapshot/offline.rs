//! `setstone snapshot save --data-dir`: a backup from the data directory of a stopped member.

use std::io::Write;
use std::path::Path;
use std::time::Instant;

use serde_json::{Map, Value, json};
use setstone::Error;
use setstone::internal::node::data_dir::{self, Reading};
use setstone::internal::raft::backup_offline::{Loss, Saved};
use setstone_backups::place::{Place, Places};

use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output;
use crate::printing::progress::Working;
use crate::printing::text::Encoding;

pub(super) async fn save(
    root: &Path,
    salvage: bool,
    places: &Places,
    place: &Place,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let started = Instant::now();
    let working = Working::on("reading the data directory");
    let mut reading = Reading::of(root, salvage).await.map_err(|error| match error {
        Error::Disk(why) if salvage => Failure::new(Exit::Disk, format!("{why}. Nothing can be saved")),
        Error::Disk(why) => {
            Failure::new(Exit::Disk, format!("{why}. Nothing was saved; --salvage saves what is left"))
        }
        error => Failure::of_directory(error),
    })?;
    let Saved { backup, cluster, loss } = &mut reading.saved;
    let bytes = data_dir::write::<Failure>(backup, places, place).await?;
    working.end();
    let place = place.with_encryption(false);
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
