//! Whether a restore from a folder gives the newest upload of a cluster. Pure.

use std::collections::BTreeSet;

use super::at::Wanted;
use super::catalog::{Catalog, Undecided};
use super::choice::choose;
use super::history::History;
use super::lineage::Lineage;
use super::names::PieceName;
use super::notes::Branch;

/// What a cluster knows to have uploaded.
#[derive(Clone, Copy, Debug, Default)]
pub struct Expected {
    pub revision: i64,
    pub piece: Option<PieceName>,
}

/// What a restore would do. The texts are sentences about the folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It gives the newest upload, which has this revision.
    Sound {
        revision: i64,
        /// Revision of the full backup that it reads.
        backup: i64,
        /// Whether the folder also has a copy of this cluster with the same keys.
        has_twin: bool,
    },
    /// It finds no full backup of this cluster.
    NoBackup,
    /// The cluster's own uploads are incomplete. A new full backup mends that.
    Broken(String),
    /// It refuses to choose, or gives another history. That needs an operator.
    Foreign(String),
    /// It cannot decrypt an upload. Names do not tell that, so [`audit`] never finds it.
    Undecryptable(String),
}

/// Asks the code that restores about the history of `own`.
pub fn audit(catalog: &Catalog, own: Branch, expected: Expected) -> Result<Verdict, Undecided> {
    let lineage = Lineage::new(catalog);
    let history = History::whole(&lineage, own)?;
    let path = match Undecided::caught(history.newest())? {
        Ok(Some(path)) => path,
        Ok(None) => return Ok(Verdict::NoBackup),
        Err(why) => return Ok(Verdict::Broken(why)),
    };
    let (revision, backup) = (path.revision(), path.backup.revision);
    let is_left_out = |piece: PieceName| piece.to >= backup && !path.pieces.contains(&piece);
    if revision < expected.revision || expected.piece.is_some_and(is_left_out) {
        return Ok(Verdict::Broken(format!("its newest uploads are missing. {}", path.last_reachable())));
    }
    let choice = match Undecided::caught(choose(&lineage, Wanted::default(), 0))? {
        Ok(choice) => choice,
        Err(why) => return Ok(Verdict::Foreign(why)),
    };
    let (tip, has_own_keys) =
        (choice.tip.branch, lineage.past(own.at(i64::MAX)).contains(lineage.last_change(choice.tip)));
    // The users at the beginning of each timeline that is not in this cluster's history.
    let copied = lineage
        .ancestry(choice.tip)
        .take_while(|point| !history.timelines.contains_key(&point.branch.timeline));
    let users: BTreeSet<u64> =
        copied.filter_map(|point| Some(catalog.timelines.get(&point.branch)?.users)).collect();
    if tip.cluster == own.cluster && has_own_keys && choice.revision >= revision && users.len() <= 1 {
        let has_twin = lineage.chosen(None).is_ok_and(|tips| tips.len() > 1);
        return Ok(Verdict::Sound { revision, backup, has_twin });
    }
    Ok(Verdict::Foreign(format!(
        "it would give the history of another cluster, or of other volumes of this one: {tip}, at revision {}. If this \
         cluster has lost that data, `setstone snapshot restore FOLDER --from-cluster {tip}` brings it back. Only if \
         that history is not needed, stop its uploads and give it up with `setstone snapshot abandon`",
        choice.revision
    )))
}
