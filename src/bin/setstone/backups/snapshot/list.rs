//! `setstone snapshot list` and `abandon`: the backups and the histories in a folder.

use std::io::Write;

use chrono::{DateTime, SecondsFormat};
use serde_json::json;
use setstone_backups::folder::{self, Catalog, Folder, Lineage, Only, RestorableRange};
use setstone_backups::place::name::Name;
use setstone_backups::place::{Found, Place, Places};
use setstone_env::Clock as _;
use setstone_env::clock::SystemClock;

use super::forms::{Changes, Forms};
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output;
use crate::printing::progress::Working;

/// Gives up a history. It writes a note, and removes nothing.
pub(super) async fn abandon(
    place: &Place,
    history: Only,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let folder = Folder { places: Places::real(), place: place.clone() };
    let notes = Lineage::new(&folder.catalog().await?).abandonment(history);
    let mut written = Vec::new();
    for note in notes.map_err(|why| Failure::new(Exit::Failed, format!("{place}: {why}")))? {
        folder.note(&note).await?;
        written.push(folder.at(&note).to_string());
    }
    if global.json {
        output::print_json(out, &json!({ "abandoned": history.to_string(), "files": written }))?;
    } else {
        let files = written.join(" and ");
        writeln!(out, "Restores pass over {history}, unless it changes again. To undo this, remove {files}")?;
    }
    Ok(Exit::Ok)
}

pub(super) async fn list(
    places: Places,
    folder: &Place,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let (folder, now) = (Folder { places, place: folder.clone() }, SystemClock.unix_millis());
    let working = Working::on("listing the folder");
    let mut catalog = folder.catalog().await?;
    let (reachable, refusal) = folder.decide(&mut catalog, |catalog| folder::reachable(catalog, now)).await?;
    let forms = Forms::read(&folder, &catalog).await;
    working.end();
    if let Some(error) = folder.places.key_error() {
        return Err(Failure::new(Exit::Failed, error));
    }
    print_list(&catalog, &forms, &reachable, global.json, out)?;
    if let Some(error) = forms.error {
        eprintln!("Warning: the form of some uploads is unknown: {error}");
    }
    if let Some(error) = forms.refusal {
        eprintln!("Warning: the given keys cannot open the uploads that are locked, such as {error}");
    }
    if let Some(why) = refusal {
        eprintln!("Warning: the newest state of the folder cannot be restored: {why}");
    }
    Ok(Exit::Ok)
}

/// Prints backups, oldest first. The name tells time and revision of those that members made by themselves.
fn print_list(
    catalog: &Catalog,
    forms: &Forms,
    reachable: &[RestorableRange],
    as_json: bool,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let mut rows: Vec<(u64, Option<i64>, &Found)> = catalog
        .files
        .iter()
        .map(|found| match Name::parse(&found.name) {
            Some(name) => (name.millis(), Some(name.revision), found),
            None => (found.modified_millis, None, found),
        })
        .collect();
    rows.sort_by_key(|(millis, ..)| *millis);
    let changes = forms.changes(catalog);
    if as_json {
        let rows: Vec<_> = rows
            .iter()
            .map(|(millis, revision, found)| {
                json!({
                    "name": found.name,
                    "time": time(*millis),
                    "size": found.bytes,
                    "revision": revision,
                    "form": forms.of(&found.name).name(),
                    "opens": forms.of(&found.name).opens(),
                })
            })
            .collect();
        let reach = |RestorableRange { millis, revisions, cluster, branch }: &RestorableRange| {
            json!({
                "cluster": cluster.to_string(),
                "history": branch.map(|branch| branch.to_string()),
                "from": millis.map(|(from, _)| folder::names::time(from)),
                "to": millis.map(|(_, to)| folder::names::time(to)),
                "from_revision": revisions.0,
                "to_revision": revisions.1,
            })
        };
        let reachable: Vec<_> = reachable.iter().map(reach).collect();
        let changes: Vec<_> = changes.iter().map(changes_json).collect();
        return output::print_json(
            out,
            &json!({ "backups": rows, "changes": changes, "reachable": reachable }),
        );
    }
    let mut table = output::table(&["NAME", "TIME", "SIZE", "REVISION", "FORM"]);
    for (millis, revision, found) in rows {
        table.add_row([
            found.name.clone(),
            time(millis),
            output::bytes(i64::try_from(found.bytes).unwrap_or(i64::MAX)),
            revision.map_or_default(|revision| revision.to_string()),
            forms.of(&found.name).label().into(),
        ]);
    }
    output::right_align(&mut table, &[2, 3]);
    output::print_fitted(out, table, output::list_width())?;
    print_changes(changes, out)?;
    // Without changes, the first table says it all.
    if reachable.iter().any(|reach| {
        reach.millis.is_none_or(|(from, to)| from != to)
            || reach.branch.is_some()
            || reach.revisions.0 != reach.revisions.1
    }) {
        let mut table = output::table(&["CLUSTER", "REACHABLE FROM", "TO", "REVISIONS"]);
        for RestorableRange { millis, revisions, cluster, branch } in reachable {
            let [from, to] =
                millis.map_or(["-".into(), "-".into()], |(from, to)| [from, to].map(folder::names::time));
            let history = branch.map_or(cluster.to_string(), |branch| branch.to_string());
            table.add_row([history, from, to, format!("{} to {}", revisions.0, revisions.1)]);
        }
        writeln!(out)?;
        output::print_fitted(out, table, output::list_width())?;
    }
    Ok(())
}

fn changes_json(Changes { first, last, form }: &Changes) -> serde_json::Value {
    json!({
        "name": first.part.to_string(),
        "from": folder::names::time(first.millis),
        "to": folder::names::time(last.millis),
        "form": form.name(),
        "opens": form.opens(),
    })
}

/// Prints one row for the parts of each form.
fn print_changes(mut changes: Vec<Changes>, out: &mut dyn Write) -> std::io::Result<()> {
    if changes.is_empty() {
        return Ok(());
    }
    changes.sort_by_key(|part| part.form);
    let mut table = output::table(&["CHANGES", "PARTS", "OLDEST", "NEWEST"]);
    for parts in changes.chunk_by(|one, next| one.form == next.form) {
        let Some(Changes { first, form, .. }) = parts.first() else { continue };
        let newest = parts.iter().map(|part| part.last.millis).max().unwrap_or_default();
        table.add_row([form.label().into(), parts.len().to_string(), time(first.millis), time(newest)]);
    }
    output::right_align(&mut table, &[1]);
    writeln!(out)?;
    output::print_fitted(out, table, output::list_width())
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
    fn a_list_goes_by_time_and_shows_what_is_known() {
        let made = "setstone-5f2a9c0d11e04b7a-20260131T060000Z-r4711-m2.snapshot";
        let found = |name: &str, modified_millis| Found { name: name.into(), bytes: 2_048, modified_millis };
        // The copy was made later than the backup.
        let list =
            Catalog::new(vec![found("by-hand.db", 1_769_839_201_000), found(made, 1_769_999_999_000)], &[]);
        let mut out = Vec::new();
        print_list(&list, &Forms::default(), &[], true, &mut out).unwrap();
        let document: serde_json::Value = serde_json::from_slice(&out).unwrap();
        let expected = json!({ "backups": [
            { "name": made, "time": "2026-01-31T06:00:00Z", "size": 2_048, "revision": 4_711, "form": "unknown", "opens": null },
            { "name": "by-hand.db", "time": "2026-01-31T06:00:01Z", "size": 2_048, "revision": null, "form": "unknown", "opens": null },
        ], "changes": [], "reachable": [] });
        assert_eq!(document, expected);
        let mut out = Vec::new();
        print_list(&list, &Forms::default(), &[], false, &mut out).unwrap();
        let table = String::from_utf8(out).unwrap();
        assert!(table.contains("2026-01-31T06:00:01Z") && table.contains("4711"), "{table}");
    }
}
