//! What a folder holds, by the names in it. Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::names::{Chain, Descent, Part, PieceName, time};
use crate::core::backups::place::Found;
use crate::core::backups::place::name::Name;
use crate::core::identity::ClusterId;
use crate::core::limits;

/// The names in a folder.
#[derive(Clone, Debug, Default)]
pub(crate) struct Catalog {
    /// Full backups that members made.
    pub(crate) backups: Vec<Name>,
    pub(crate) descents: Vec<Descent>,
    /// Sorted.
    pub(crate) parts: Vec<Part>,
    /// The pieces of each chain, as runs without a missing piece. Empty until the parts were listed.
    pub(super) runs: BTreeMap<Chain, Vec<Vec<PieceName>>>,
    /// All files except descents.
    pub(crate) files: Vec<Found>,
}

impl Catalog {
    pub(crate) fn new(mut files: Vec<Found>, folders: &[String]) -> Self {
        let backups = files.iter().filter_map(|file| Name::parse(&file.name)).collect();
        let descents = files.iter().filter_map(|file| Descent::parse(&file.name)).collect();
        files.retain(|file| Descent::parse(&file.name).is_none());
        let mut parts: Vec<Part> = folders.iter().filter_map(|name| Part::parse(name)).collect();
        parts.sort_unstable();
        Self { backups, descents, parts, runs: BTreeMap::new(), files }
    }

    pub(super) fn set_pieces(&mut self, mut pieces: Vec<PieceName>) {
        pieces.sort_unstable();
        let chains = pieces.chunk_by(|a, b| a.part.chain == b.part.chain);
        self.runs = chains.filter_map(|all| Some((all.first()?.part.chain, runs(all.to_vec())))).collect();
    }

    /// Returns cluster, time and revision of every upload.
    fn uploads(&self) -> impl Iterator<Item = (ClusterId, u64, i64)> {
        let backups = self.backups.iter().map(|name| (name.cluster, name.millis(), name.revision));
        let pieces = self.runs.values().flatten().flatten();
        backups.chain(pieces.map(|piece| (piece.part.chain.cluster, piece.millis, piece.to)))
    }

    /// Returns the highest revision of any upload; 0 if there is none.
    pub(super) fn highest(&self) -> i64 {
        self.uploads().map(|(_, _, revision)| revision).max().unwrap_or(0)
    }

    /// Returns time and revision of the newest upload of each cluster.
    pub(super) fn clusters(&self) -> BTreeMap<ClusterId, (u64, i64)> {
        let mut clusters = BTreeMap::new();
        for (cluster, millis, revision) in self.uploads() {
            let newest = clusters.entry(cluster).or_insert((millis, revision));
            *newest = (millis, revision).max(*newest);
        }
        clusters
    }

    /// Returns whether a cluster has left anything in the folder.
    pub(crate) fn knows(&self, cluster: ClusterId) -> bool {
        self.backups.iter().any(|name| name.cluster == cluster)
            || self.parts.iter().any(|part| part.chain.cluster == cluster)
            || self.descents.iter().any(|descent| descent.cluster == cluster)
    }

    /// Returns the clusters with uploads, each before the one that descends from it.
    ///
    /// # Errors
    /// A list of the clusters, if there is no such order.
    pub(super) fn lineage(&self) -> Result<Vec<ClusterId>, String> {
        let clusters = self.clusters();
        let mut order: Vec<_> = clusters.keys().map(|id| (self.ancestors(*id, &clusters), *id)).collect();
        order.sort_by_key(|(ancestors, id)| (ancestors.len(), clusters.get(id).copied()));
        if order.is_sorted_by(|(_, earlier), (ancestors, _)| ancestors.contains(earlier)) {
            return Ok(order.into_iter().map(|(_, id)| id).collect());
        }
        let show = |(id, (millis, revision))| format!("{id} (until {}, revision {revision})", time(millis));
        Err(clusters.into_iter().map(show).collect::<Vec<_>>().join(", "))
    }

    fn ancestors(&self, of: ClusterId, clusters: &BTreeMap<ClusterId, (u64, i64)>) -> BTreeSet<ClusterId> {
        // A parent that went on afterwards was copied, not replaced.
        let has_ended = |descent: &&Descent| {
            let latest = descent.millis.saturating_add(limits::CLOCK_SKEW.as_millis() as u64);
            clusters.get(&descent.parent).is_none_or(|(millis, _)| *millis <= latest)
        };
        let (mut found, mut open) = (BTreeSet::new(), vec![of]);
        while let Some(cluster) = open.pop() {
            let own = self.descents.iter().filter(|descent| descent.cluster == cluster).filter(has_ended);
            open.extend(own.map(|descent| descent.parent).filter(|parent| found.insert(*parent)));
        }
        found
    }
}

/// Orders the pieces of a chain. Like a log of Raft, it is read backwards from the end of the newest term. That leaves
/// out what a deposed leader has uploaded late.
fn runs(mut pieces: Vec<PieceName>) -> Vec<Vec<PieceName>> {
    let Some(mut next) = pieces.iter().copied().max_by_key(|piece| (piece.part.term, piece.number, piece.to))
    else {
        return Vec::new();
    };
    pieces.retain(|piece| piece.number < next.number);
    pieces.sort_unstable_by_key(|piece| Reverse((piece.number, piece.part.term, piece.to)));
    let (mut runs, mut run) = (Vec::new(), vec![next]);
    for rivals in pieces.chunk_by(|a, b| a.number == b.number) {
        let linked = rivals.iter().find(|piece| piece.number + 1 == next.number && piece.to == next.from);
        let Some(piece) = linked.or_else(|| rivals.iter().find(|piece| piece.to <= next.from)) else {
            continue;
        };
        if linked.is_none() {
            runs.push(std::mem::take(&mut run));
        }
        run.push(*piece);
        next = *piece;
    }
    runs.push(run);
    runs.into_iter().rev().map(|run| run.into_iter().rev().collect()).collect()
}
