//! Which history continues which, and which one a restore takes. Pure.
//!
//! The timelines of a cluster form a tree. A history is chosen only if it contains the last change of all others.
//!
//! A timeline has all changes of its leader's term, also those before the entry that begins it.
//!
//! Only changes of keys count. Between histories with the same keys, the heir wins, and then the newer users. A backup
//! without its label is used only if no other is left.
//!
//! Uploads from below level 4 have no timeline records or labels, and count as timeline 0. Their chains are ordered by
//! time and their parts by term, so a copy cannot be told from the original, and a time inside an outage gives the
//! state before it.
//!
//! A deposed leader has applied nothing beyond its successor's fork, so its late uploads still belong to the
//! successor's history. An heir records where its parent's history ends before its first upload, so later uploads of
//! the parent are a fork too.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;
use std::time::Duration;

use super::at::Only;
use super::catalog::Catalog;
use super::names::{Chain, Part, time};
use super::notes::{Branch, Heir, Note, Point};
use crate::identity::ClusterId;
use crate::mvcc::Revision;
use crate::mvcc::timeline::GENERATION;

/// Difference between the clocks of two clusters, up to which one still counts as the successor of the other. Only the
/// descents of version 0.2 need it, because they name no revision.
const CLOCK_SKEW: Duration = Duration::from_mins(1);

/// A branch in its tree.
#[derive(Clone, Copy, Debug, Default)]
struct Node {
    parent: u64,
    start: i64,
    fork: i64,
    users: u64,
    /// Highest revision that its history has in the folder.
    reach: Option<i64>,
}

/// The revisions that a branch has uploaded itself.
#[derive(Clone, Copy, Debug, Default)]
struct Uploaded {
    lowest: Option<i64>,
    highest: Option<i64>,
    has_pieces: bool,
}

/// A history with those that it has replaced: the highest revision of each branch in them.
pub(super) struct Past(BTreeMap<Branch, i64>);

impl Past {
    /// Returns whether it has this change. Every history has what changed nothing.
    pub(super) fn contains(&self, change: Option<Point>) -> bool {
        change.is_none_or(|point| self.0.get(&point.branch).is_some_and(|last| point.revision <= *last))
    }

    pub(super) fn clusters(&self) -> BTreeSet<ClusterId> {
        self.0.keys().map(|branch| branch.cluster).collect()
    }
}

/// The histories in a folder.
pub struct Lineage<'a> {
    pub(super) catalog: &'a Catalog,
    nodes: BTreeMap<Branch, Node>,
    heirs: Vec<Heir>,
}

fn uploaded(catalog: &Catalog) -> BTreeMap<Branch, Uploaded> {
    let mut all = BTreeMap::<Branch, Uploaded>::new();
    let mut add = |point: Point, is_piece: bool| {
        let own = all.entry(point.branch).or_default();
        own.lowest = Some(own.lowest.map_or(point.revision, |lowest| lowest.min(point.revision)));
        (own.highest, own.has_pieces) = (own.highest.max(Some(point.revision)), own.has_pieces || is_piece);
    };
    // Before the first timeline, revisions may have gone back. The newest chain is the history then, as in `History`.
    let early = catalog.parts.iter().filter(|part| part.branch().timeline == 0);
    let newest: BTreeMap<ClusterId, Chain> = early.map(|part| (part.chain.cluster, part.chain)).collect();
    let counts =
        |part: &Part| part.branch().timeline != 0 || newest.get(&part.chain.cluster) == Some(&part.chain);
    catalog
        .parts
        .iter()
        .filter(|part| counts(part))
        .for_each(|part| add(part.branch().at(part.revision), true));
    let ends = catalog.ends().zip(catalog.last_pieces());
    ends.filter(|(part, _)| counts(part)).for_each(|(_, (point, _))| add(point, true));
    let mut labelled = BTreeMap::new();
    for (point, _) in catalog.uploads().filter(|(point, _)| point.branch.timeline != 0) {
        let highest = labelled.entry(point.branch.cluster).or_insert(point.revision);
        *highest = point.revision.max(*highest);
    }
    for name in &catalog.backups {
        // A backup that has lost its label is no fork, as long as a timeline has got as far.
        let is_stray = labelled.get(&name.cluster).is_some_and(|highest| name.revision <= *highest);
        let is_replaced = newest.get(&name.cluster).is_some_and(|chain| !chain.precedes(name));
        if catalog.labels.contains_key(name) || !is_stray && !is_replaced {
            add(catalog.branch_of(name).at(name.revision), false);
        }
    }
    all
}

impl<'a> Lineage<'a> {
    pub fn new(catalog: &'a Catalog) -> Self {
        let uploaded = uploaded(catalog);
        let named = uploaded.keys().chain(catalog.timelines.keys());
        let branches: BTreeSet<Branch> =
            named.flat_map(|own| [*own, Branch { timeline: 0, ..*own }]).collect();
        let mut lineage = Self { catalog, nodes: BTreeMap::new(), heirs: catalog.heirs.clone() };
        // A parent has a lower id, and so comes first.
        for branch in branches {
            let node = lineage.node(branch, uploaded.get(&branch).copied().unwrap_or_default());
            lineage.nodes.insert(branch, node);
        }
        lineage.heirs.extend(lineage.heirs_by_time());
        lineage
    }

    fn node(&self, branch: Branch, own: Uploaded) -> Node {
        if branch.timeline == 0 {
            return Node { start: Revision::EMPTY_STORE, reach: own.highest, ..Node::default() };
        }
        let lowest = own.lowest.unwrap_or_default();
        let (parent, start, fork, users) = match self.catalog.timelines.get(&branch) {
            Some(record) => {
                (Branch { timeline: record.parent, ..branch }, record.start, record.fork, record.users)
            }
            None => (branch, lowest, lowest, 0),
        };
        let parent = self.known(parent);
        let inherited = self.nodes.get(&parent).and_then(|parent| parent.reach).filter(|_| !own.has_pieces);
        let reach = own.highest.max(inherited.map(|reach| reach.min(fork)));
        Node { parent: parent.timeline, start, fork, users, reach }
    }

    /// Returns the branch. If the folder has lost all of it, returns the newest one of an earlier generation.
    fn known(&self, branch: Branch) -> Branch {
        if self.nodes.contains_key(&branch) {
            return branch;
        }
        let (root, generation) =
            (Branch { timeline: 0, ..branch }, branch.timeline / GENERATION * GENERATION);
        self.nodes
            .range(root..Branch { timeline: generation, ..branch })
            .next_back()
            .map_or(root, |(known, _)| *known)
    }

    /// Returns the heirs of which only a descent tells, as version 0.2 wrote it. Its parent must have stopped by then.
    fn heirs_by_time(&self) -> Vec<Heir> {
        let mut found = Vec::new();
        for descent in &self.catalog.descents {
            let is_noted =
                |heir: &Heir| (heir.cluster, heir.of.branch.cluster) == (descent.cluster, descent.parent);
            let latest = descent.millis.saturating_add(CLOCK_SKEW.as_millis() as u64);
            let went_on =
                |(point, millis): (Point, u64)| point.branch.cluster == descent.parent && millis > latest;
            if !self.heirs.iter().any(is_noted) && !self.catalog.uploads().any(went_on) {
                let tips = self.tips(Some(Only { cluster: descent.parent, timeline: None }));
                // The root leads on to earlier clusters, also if the parent's uploads are gone.
                let ends = tips.into_iter().chain([Branch { cluster: descent.parent, timeline: 0 }.at(0)]);
                found.extend(ends.map(|of| Heir { cluster: descent.cluster, start: 0, of }));
            }
        }
        found
    }

    /// Returns a point and its ancestors in the cluster, each with the last revision that belongs to its history.
    pub(super) fn ancestry(&self, point: Point) -> impl Iterator<Item = Point> {
        successors(Some(point), |Point { branch, revision }| {
            let Some(node) = self.nodes.get(branch) else {
                return (branch.timeline != 0).then(|| self.known(*branch).at(*revision));
            };
            let last = if *revision > node.start { node.fork } else { node.fork.min(*revision) };
            (branch.timeline != 0).then_some(Branch { timeline: node.parent, ..*branch }.at(last))
        })
    }

    pub(super) fn past(&self, point: Point) -> Past {
        let (mut past, mut clusters, mut open) = (BTreeMap::new(), BTreeSet::new(), vec![point]);
        while let Some(point) = open.pop() {
            if clusters.insert(point.branch.cluster) {
                open.extend(self.heirs_in(point.branch.cluster).map(|heir| heir.of));
            }
            for Point { branch, revision } in self.ancestry(point) {
                let last = past.entry(branch).or_insert(revision);
                *last = revision.max(*last);
            }
        }
        Past(past)
    }

    fn heirs_in(&self, cluster: ClusterId) -> impl Iterator<Item = &Heir> {
        self.heirs.iter().filter(move |heir| heir.cluster == cluster)
    }

    /// Returns the last change of keys within the cluster of a history, or its beginning.
    fn own_change(&self, point: Point) -> Point {
        let has_changed = |point: &Point| {
            point.branch.timeline == 0
                || self.nodes.get(&point.branch).is_some_and(|node| point.revision > node.start)
        };
        self.ancestry(point).find(has_changed).unwrap_or(point)
    }

    /// Returns the last change of keys in a history; `None` if the store has always been empty.
    pub(super) fn last_change(&self, point: Point) -> Option<Point> {
        let mut change = self.own_change(point);
        // Heirs may form a circle.
        for _ in 0..self.heirs.len() {
            match self.heirs_in(change.branch.cluster).collect::<Vec<_>>()[..] {
                [heir] if change.branch.timeline == 0 && change.revision <= heir.start => {
                    change = self.own_change(heir.of);
                }
                _ => break,
            }
        }
        (change.revision > Revision::EMPTY_STORE).then_some(change)
    }

    /// Returns the ends of the histories that no timeline continues in full.
    pub(super) fn tips(&self, only: Option<Only>) -> Vec<Point> {
        let reach = |branch: Branch| self.nodes.get(&branch).and_then(|node| node.reach);
        let continued =
            self.nodes.iter().filter(|(branch, _)| branch.timeline != 0).filter_map(|(branch, node)| {
                let parent = Branch { timeline: node.parent, ..*branch };
                (reach(parent) <= node.reach.min(Some(node.fork))).then_some(parent)
            });
        let continued: BTreeSet<Branch> = continued.collect();
        let is_meant = |tip: &Point| match only {
            None => true,
            Some(Only { cluster, timeline: None }) => tip.branch.cluster == cluster,
            Some(Only { cluster, timeline: Some(timeline) }) => self.ancestry(*tip).any(|point| {
                point.branch == Branch { cluster, timeline } && Some(point.revision) >= reach(point.branch)
            }),
        };
        let open = self.nodes.iter().filter(|(branch, _)| !continued.contains(branch));
        open.filter_map(|(branch, node)| Some(branch.at(node.reach?))).filter(is_meant).collect()
    }

    /// Returns the last part of each history, which another cluster may be writing.
    pub fn open_parts(&self) -> Vec<Part> {
        let last = |tip: Point| self.catalog.ends().filter(|part| part.branch() == tip.branch).last();
        self.tips(None).into_iter().filter_map(last).collect()
    }

    /// Returns whether a history takes no part in the choice: an operator has given it up, or it is that of an heir
    /// which has neither changed anything nor made its first backup.
    fn is_void(&self, tip: Point) -> bool {
        let cluster = tip.branch.cluster;
        [self.own_change(tip), tip].iter().any(|point| self.catalog.abandoned.contains(point))
            || self.catalog.discarded.iter().any(|last| last.cluster == cluster && tip.branch <= *last)
            || self.last_change(tip).is_none_or(|change| change.branch.cluster != cluster)
                && !self.catalog.backups.iter().any(|name| name.cluster == cluster)
    }

    /// Returns the histories from which a restore may take the newest state, the best one first. They belong to one
    /// cluster and have the same keys. Returns none if the folder has no such upload.
    ///
    /// # Errors
    /// A sentence that lists the histories, if none contains all changes.
    pub(super) fn chosen(&self, only: Option<Only>) -> Result<Vec<Point>, String> {
        let mut tips = self.tips(only);
        if !tips.iter().all(|tip| self.is_void(*tip)) {
            tips.retain(|tip| !self.is_void(*tip));
        }
        let changes: Vec<_> = tips.iter().map(|tip| self.last_change(*tip)).collect();
        let pasts = tips.iter().map(|tip| (*tip, self.past(*tip)));
        let whole = pasts.filter(|(_, past)| changes.iter().all(|change| past.contains(*change)));
        let mut whole: Vec<_> = whole.map(|(tip, past)| (tip, past.clusters())).collect();
        whole.sort_by_key(|(tip, clusters)| {
            let users = self.nodes.get(&tip.branch).map(|node| node.users);
            Reverse((clusters.len(), tip.revision, users, tip.branch))
        });
        match whole.first() {
            None if tips.is_empty() => Ok(Vec::new()),
            None => Err(self.describe(&self.distinct(tips))),
            // Two heirs that changed nothing may have started from different moments.
            Some((_, clusters)) if whole.iter().any(|(tip, _)| !clusters.contains(&tip.branch.cluster)) => {
                Err(self.describe(&tips))
            }
            Some((best, _)) => Ok(whole
                .iter()
                .map(|(tip, _)| *tip)
                .filter(|tip| tip.branch.cluster == best.branch.cluster)
                .collect()),
        }
    }

    /// Returns those histories that have changes which no other one has.
    fn distinct(&self, tips: Vec<Point>) -> Vec<Point> {
        let mut kept: Vec<(Point, Past)> = Vec::new();
        for tip in tips {
            if !kept.iter().any(|(_, past)| past.contains(self.last_change(tip))) {
                let past = self.past(tip);
                kept.retain(|(other, _)| !past.contains(self.last_change(*other)));
                kept.push((tip, past));
            }
        }
        kept.into_iter().map(|(tip, _)| tip).collect()
    }

    fn describe(&self, tips: &[Point]) -> String {
        let show = |Point { branch, revision }: &Point| {
            let times =
                self.catalog.uploads().filter(|(point, _)| point.branch == *branch).map(|(_, millis)| millis);
            let until = times.max().map(|millis| format!("until {}, ", time(millis)));
            format!("{branch} ({}revision {revision})", until.unwrap_or_default())
        };
        format!(
            "it has histories that do not descend from each other: {}. Take one with `setstone snapshot restore FOLDER \
             --from-cluster HISTORY` or --seed-cluster. Give up those that are not needed with `setstone snapshot abandon`",
            tips.iter().map(show).collect::<Vec<_>>().join(", ")
        )
    }

    /// Returns the histories of the clusters from which a history descends, oldest first.
    pub(super) fn earlier(&self, tip: Point) -> Vec<Point> {
        let (mut clusters, mut open) = (BTreeSet::from([tip.branch.cluster]), vec![tip.branch.cluster]);
        let (past, mut found) = (self.past(tip), Vec::new());
        while let Some(cluster) = open.pop() {
            let descents = self.catalog.descents.iter().filter(|descent| descent.cluster == cluster);
            for cluster in descents.map(|descent| descent.parent).filter(|parent| clusters.insert(*parent)) {
                open.push(cluster);
                let chosen = self.chosen(Some(Only { cluster, timeline: None })).unwrap_or_default();
                found.extend(chosen.first().copied().filter(|end| past.contains(self.last_change(*end))));
            }
        }
        found.sort_by_cached_key(|end| (self.past(*end).clusters().len(), end.revision));
        found
    }

    /// Returns the notes which say that `cluster` takes the place of all that `parent` has uploaded until now.
    pub(super) fn inheritance(&self, cluster: ClusterId, start: i64, parent: ClusterId) -> Vec<Note> {
        let ends = self.distinct(self.tips(Some(Only { cluster: parent, timeline: None })));
        ends.into_iter().map(|of| Note::Heir(Heir { cluster, start, of })).collect()
    }

    /// Returns the notes which give up a history.
    ///
    /// # Errors
    /// A sentence about the folder, if that would have no effect or leave nothing.
    pub fn abandonment(&self, only: Only) -> Result<Vec<Note>, String> {
        let (meant, mut others) = (self.tips(Some(only)), self.tips(None));
        others.retain(|tip| !meant.contains(tip) && !self.is_void(*tip));
        if meant.is_empty() {
            return Err(format!(
                "it has no history {only}; `setstone snapshot list` shows those that it has"
            ));
        }
        if others.is_empty() {
            return Err(format!("it has no other history than {only}"));
        }
        let changes = meant.iter().map(|tip| self.own_change(*tip));
        let own = changes.filter(|change| others.iter().all(|other| self.own_change(*other) != *change));
        let mut notes: Vec<Note> = own.map(Note::Abandoned).collect();
        if notes.is_empty() {
            // A history with the same keys can be taken for its users.
            let taken = self.chosen(None).ok().and_then(|tips| tips.first().copied());
            notes.extend(
                taken.filter(|tip| meant.contains(tip) && self.own_change(*tip) != *tip).map(Note::Abandoned),
            );
        }
        if notes.is_empty() {
            Err(format!("{only} has changed nothing in it, and yields already"))
        } else {
            Ok(notes)
        }
    }
}
