//! Which full backup and which pieces lead to the newest state, to a time or to a revision. Pure.

use super::at::{At, Only, Wanted};
use super::catalog::{Catalog, Undecided};
use super::history::{History, RestorePath};
use super::lineage::Lineage;
use super::names::PieceName;
use super::notes::Point;
use super::times::{RestorableRange, Times};

/// What is to be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Choice {
    pub(super) path: RestorePath,
    /// Revision of the result. It may be inside the last piece.
    pub(super) revision: i64,
    /// The piece after those, if it may have changes from before the wanted time. Only its content tells.
    pub(super) next: Option<PieceName>,
    /// The piece that a time has selected, if its changes are of unknown time. Only its content tells whether it has the
    /// last of them.
    pub(super) untimed: Option<PieceName>,
    /// The full backup that the same time selects if that piece does not.
    pub(super) instead: Option<RestorePath>,
    /// The end of the chosen history. A cluster that takes the result replaces its cluster.
    pub(super) tip: Point,
}

/// Returns the histories of the clusters that this one has replaced, oldest first, and then its own.
fn histories<'a>(
    lineage: &Lineage<'a>,
    tip: Point,
    only: Option<Only>,
) -> Result<Vec<History<'a>>, Undecided> {
    let earlier = if only.is_none() { lineage.earlier(tip) } else { Vec::new() };
    earlier.into_iter().chain([tip]).map(|end| History::whole(lineage, end.branch)).collect()
}

/// Returns the end of the history that a restore takes: of those with the same keys, the best one whose newest state
/// is complete.
fn chosen_tip(lineage: &Lineage<'_>, only: Option<Only>) -> Result<Point, Undecided> {
    let tips = lineage.chosen(only).map_err(Undecided::Refused)?;
    for tip in tips.iter().filter(|_| tips.len() > 1) {
        if let Ok(Some(_)) = Undecided::caught(History::whole(lineage, tip.branch)?.newest())? {
            return Ok(*tip);
        }
    }
    let of = || only.map_or_default(|only| format!(" of the cluster {only}"));
    tips.first().copied().ok_or_else(|| Undecided::Refused(format!("it has no full backup{}", of())))
}

/// Chooses among the uploads of members. No older state takes the place of the wanted one.
pub(super) fn choose(lineage: &Lineage<'_>, wanted: Wanted, now: u64) -> Result<Choice, Undecided> {
    let tip = chosen_tip(lineage, wanted.only)?;
    let why = match choose_in(lineage, tip, wanted, now) {
        Err(Undecided::Refused(why)) if wanted.at.is_some() => why,
        chosen => return chosen,
    };
    // A history that was given up, as after a drill of a standby, keeps its uploads.
    for Point { branch, .. } in lineage.tips(wanted.only).into_iter().rev().filter(|other| *other != tip) {
        let name = Only { cluster: branch.cluster, timeline: Some(branch.timeline) };
        let named = Wanted { only: Some(name), ..wanted };
        let found = chosen_tip(lineage, named.only).and_then(|other| choose_in(lineage, other, named, now));
        if Undecided::caught(found)?.is_ok() {
            return Err(Undecided::Refused(format!(
                "{why}. Another history has that state: take it with --from-cluster {name}, or in a seed with --seed-cluster"
            )));
        }
    }
    Err(Undecided::Refused(why))
}

fn choose_in(lineage: &Lineage<'_>, tip: Point, wanted: Wanted, now: u64) -> Result<Choice, Undecided> {
    let whole = |path: RestorePath, next| Choice {
        revision: path.revision(),
        path,
        next,
        untimed: None,
        instead: None,
        tip,
    };
    if wanted.at.is_none()
        && let Some(path) = History::whole(lineage, tip.branch)?.newest()?
    {
        return Ok(whole(path, None));
    }
    let histories = histories(lineage, tip, wanted.only)?;
    match wanted.at {
        Some(At::Revision(revision)) => {
            Ok(Choice { revision, ..whole(by_revision(&histories, revision)?, None) })
        }
        Some(at) => {
            let (times, millis) = (Times::new(&histories, now)?, at.millis(now).unwrap_or(now));
            let (path, next) = times.select(millis)?;
            let untimed = path.pieces.last().copied().filter(|last| times.is_untimed(last));
            let instead = if untimed.is_some() { times.select_backup(millis)? } else { None };
            Ok(Choice { untimed, instead, ..whole(path, next) })
        }
        None => {
            let before = histories.iter().rev().find_map(|history| Some((history, history.backups.last()?)));
            let before = before.map(|(history, backup)| history.path(backup, i64::MAX)).transpose()?;
            let before = before.map_or_default(|path| format!(". {}", path.last_reachable()));
            Err(Undecided::Refused(format!("no full backup precedes the changes of {}{before}", tip.branch)))
        }
    }
}

fn by_revision(histories: &[History<'_>], revision: i64) -> Result<RestorePath, Undecided> {
    let mut refusal = None;
    for history in histories.iter().rev() {
        for backup in history.backups_before(revision) {
            let mut path = history.path(backup, revision)?;
            if revision <= path.revision() {
                path.pieces.retain(|piece| piece.from < revision || piece.to == revision);
                return Ok(path);
            }
            let absent = || format!("it does not have revision {revision}. {}", path.last_reachable());
            // Retention leaves long-term backups without their changes, and removes whole parts.
            let is_bare = path.pieces.is_empty()
                && path.after_gap.is_some_and(|next| next.number == next.part.number)
                && history.newest_backup() != Some(backup.name);
            refusal.get_or_insert_with(|| path.missing().filter(|_| !is_bare).unwrap_or_else(absent));
        }
    }
    let early =
        || format!("its backups begin after revision {revision}; `setstone snapshot list` shows them");
    Err(Undecided::Refused(refusal.unwrap_or_else(early)))
}

/// Returns what can be restored, by time, and why the newest state cannot be. Needs the pieces of all parts.
pub fn reachable(catalog: &Catalog, now: u64) -> Result<(Vec<RestorableRange>, Option<String>), Undecided> {
    catalog.require(catalog.parts.iter().copied())?;
    let lineage = Lineage::new(catalog);
    let newest = Undecided::caught(choose(&lineage, Wanted::default(), now))?;
    let chosen = Undecided::caught(chosen_tip(&lineage, None))?.ok();
    let histories = chosen.map_or(Ok(Vec::new()), |tip| histories(&lineage, tip, None))?;
    let mut found = Times::new(&histories, now)?.ranges(0..usize::MAX)?;
    let past = chosen.map(|tip| lineage.past(tip));
    for tip in lineage.tips(None) {
        let is_shown = histories.iter().any(|history| history.branch.cluster == tip.branch.cluster)
            && past.as_ref().is_some_and(|past| past.contains(lineage.last_change(tip)));
        if !is_shown {
            let own = Times::new(&[History::whole(&lineage, tip.branch)?], now)?.ranges(0..usize::MAX)?;
            found.extend(own.into_iter().map(|range| RestorableRange { branch: Some(tip.branch), ..range }));
        }
    }
    found.sort_unstable();
    Ok((found, newest.err().filter(|_| catalog.uploads().next().is_some())))
}
