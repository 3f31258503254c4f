//! The full backups and the pieces of one history within its cluster, in order. Pure.
//!
//! A [`History`] takes from the catalog what belongs to one timeline and its ancestors: chains, each a list of
//! [`UsedPart`]s, and [`FullBackup`]s, each with the chain that continues it. A [`RestorePath`] is one of those backups
//! with the pieces after it. `docs/design/changes.md` defines chains, parts and pieces.
//!
//! A backup is continued by the newest chain that began before it, so one chain can continue many backups.

use std::collections::BTreeMap;

use super::catalog::{Catalog, Undecided};
use super::lineage::Lineage;
use super::names::{Chain, Part, PieceName, time};
use super::notes::{Branch, Label, Point};
use crate::limits;
use crate::place::name::Name;

/// A part, with the bounds of those of its pieces that belong to the history. Its leader may have uploaded more: after it
/// was deposed, or after its volumes were copied.
#[derive(Clone, Copy, Debug)]
pub(super) struct UsedPart {
    pub(super) part: Part,
    /// Number of the piece with which the next part begins.
    end_number: u64,
    /// Last revision of its timeline that belongs to the history.
    last_revision: i64,
}

/// A full backup of the history.
#[derive(Clone, Copy, Debug)]
pub(super) struct FullBackup {
    pub(super) name: Name,
    pub(super) label: Label,
    /// Index in [`History::chains`] of the chain that continues it.
    pub(super) chain: Option<usize>,
}

/// The uploads that lead to a state: a full backup, and the pieces that continue it without a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RestorePath {
    pub(super) backup: Name,
    pub(super) label: Label,
    /// From the first piece that reaches the backup's revision. A restore reads only [`RestorePath::needed`].
    pub(super) pieces: Vec<PieceName>,
    /// The next piece of the chain, if one before it is missing.
    pub(super) after_gap: Option<PieceName>,
}

impl RestorePath {
    /// Returns a backup without pieces.
    pub(super) fn of(backup: &FullBackup) -> Self {
        Self { backup: backup.name, label: backup.label, pieces: Vec::new(), after_gap: None }
    }

    pub(super) fn revision(&self) -> i64 {
        self.pieces.last().map_or(self.backup.revision, |piece| piece.to)
    }

    pub(super) fn millis(&self) -> u64 {
        self.pieces.last().map_or(self.backup.millis(), |piece| piece.millis)
    }

    /// Returns the pieces that a restore reads. If a leader had taken over before the backup, the backup has all that
    /// earlier leaders uploaded. Their pieces may need a key that was given up, and retention removes them.
    pub(super) fn needed(&self) -> &[PieceName] {
        let (backup, timeline) = (self.backup, self.label.timeline);
        let takes_over = |[before, first]: &[PieceName; 2]| {
            let is_new_leader = before.part.term != first.part.term;
            let began_before_backup = first.part.term <= timeline
                && first.from <= backup.revision
                && first.millis <= backup.millis();
            is_new_leader && began_before_backup
        };
        self.pieces.split_at(self.pieces.array_windows().rposition(takes_over).map_or(0, |at| at + 1)).1
    }

    /// Returns the refusal of anything after the path, if a piece is missing there.
    pub(super) fn missing(&self) -> Option<String> {
        let next = self.after_gap?;
        let number = self.pieces.last().map_or(next.number.saturating_sub(1), |last| last.number + 1);
        Some(format!("piece {number:012} is missing before {next}. {}", self.last_reachable()))
    }

    pub(super) fn last_reachable(&self) -> String {
        last_reachable(self.millis(), self.revision())
    }
}

pub(super) fn last_reachable(millis: u64, revision: i64) -> String {
    format!("The last reachable time is {}, at revision {revision}", time(millis))
}

/// The uploads of one timeline and its ancestors, within their cluster.
pub struct History<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) branch: Branch,
    /// The last revision of each of its timelines.
    pub(super) timelines: BTreeMap<u64, i64>,
    /// The parts of each chain, oldest first. No chain is empty.
    pub(super) chains: Vec<Vec<UsedPart>>,
    /// Oldest first: by chain, and then by revision.
    pub(super) backups: Vec<FullBackup>,
}

impl<'a> History<'a> {
    /// Returns the history that ends at `end`.
    pub fn new(lineage: &Lineage<'a>, end: Point) -> Result<Self, Undecided> {
        let (catalog, branch) = (lineage.catalog, end.branch);
        let timelines = lineage.ancestry(end).map(|point| (point.branch.timeline, point.revision)).collect();
        let mut history = Self { catalog, branch, timelines, chains: Vec::new(), backups: Vec::new() };
        for all in catalog.parts.chunk_by(|a, b| a.chain == b.chain) {
            let parts = history.order_parts(all)?;
            history.chains.extend((!parts.is_empty()).then_some(parts));
        }
        // The parts were sorted by chain, which is the order in which one leader has begun them.
        history.chains.sort_by_key(|parts| parts.last().map(|used| used.part.branch()));
        history.backups = history.order_backups();
        Ok(history)
    }

    /// Returns the history of a branch to its end.
    pub fn whole(lineage: &Lineage<'a>, branch: Branch) -> Result<Self, Undecided> {
        Self::new(lineage, branch.at(i64::MAX))
    }

    /// Returns the last revision of a branch that belongs to the history, if `revision` does.
    fn last_of(&self, branch: Branch, revision: i64) -> Option<i64> {
        let last = self.timelines.get(&branch.timeline).copied();
        last.filter(|last| branch.cluster == self.branch.cluster && revision <= *last)
    }

    /// Orders the parts of a chain. Like a log of Raft, it is read backwards from the newest leader. That leaves out what
    /// a deposed leader has uploaded late.
    fn order_parts(&self, all: &[Part]) -> Result<Vec<UsedPart>, Undecided> {
        let used = |part: &Part| {
            Some(UsedPart {
                part: *part,
                end_number: u64::MAX,
                last_revision: self.last_of(part.branch(), part.revision)?,
            })
        };
        let mut rest: Vec<UsedPart> = all.iter().filter_map(used).collect();
        let mut parts = Vec::<UsedPart>::new();
        while let Some(newest) = rest.pop() {
            let Some(next) = parts.last().map(|used| used.part) else {
                parts.extend((!self.pieces(&newest)?.is_empty()).then_some(newest));
                continue;
            };
            let is_late = newest.part.number >= next.number;
            if is_late {
                continue;
            }
            let mut found = UsedPart { end_number: next.number, ..newest };
            if !next.continues(&newest.part) {
                let candidates = [&newest].into_iter().chain(rest.iter().rev());
                found = self.predecessor(next, candidates)?.unwrap_or(found);
                rest.truncate(rest.partition_point(|used| used.part < found.part));
            }
            parts.push(found);
        }
        parts.reverse();
        Ok(parts)
    }

    /// Returns the first of these parts that has the piece right before `next`. The leader of `next` may not have seen the
    /// uploads of the leader before it.
    fn predecessor<'p>(
        &self,
        next: Part,
        candidates: impl Iterator<Item = &'p UsedPart>,
    ) -> Result<Option<UsedPart>, Undecided> {
        let is_near = |used: &&UsedPart| {
            (1..=limits::PART_PIECES + 1).contains(&next.number.wrapping_sub(used.part.number))
        };
        let precedes_next = |last: &PieceName| (last.number + 1, last.to) == (next.number, next.revision);
        for candidate in candidates.filter(is_near) {
            let candidate = UsedPart { end_number: next.number, ..*candidate };
            if self.pieces(&candidate)?.last().is_some_and(precedes_next) {
                return Ok(Some(candidate));
            }
        }
        Ok(None)
    }

    fn order_backups(&self) -> Vec<FullBackup> {
        let own = || self.catalog.backups.iter().filter(|name| name.cluster == self.branch.cluster);
        let belongs = |name: &&Name| self.last_of(self.catalog.branch_of(name), name.revision).is_some();
        let mut names: Vec<&Name> = own().filter(belongs).collect();
        if names.is_empty() {
            // They have lost their labels. A restore still compares their last change with the pieces.
            names.extend(own().filter(|name| !self.catalog.labels.contains_key(name)));
        }
        let backup = |name: &Name| {
            let continues = |parts: &Vec<UsedPart>| {
                parts.first().is_some_and(|used| self.is_continued(name, &used.part.chain))
            };
            let label = self.catalog.labels.get(name).copied().unwrap_or_default();
            FullBackup { name: *name, label, chain: self.chains.iter().rposition(continues) }
        };
        let mut backups: Vec<FullBackup> = names.into_iter().map(backup).collect();
        backups.sort_by_key(|FullBackup { name, label, chain }| {
            (*chain, name.revision, label.timeline, label.index, *name)
        });
        backups
    }

    /// Returns whether a chain can continue a backup. Before the first timeline, revisions may have gone back, and only
    /// the times in the names tell.
    fn is_continued(&self, backup: &Name, chain: &Chain) -> bool {
        let is_early = self.last_of(self.catalog.branch_of(backup), backup.revision).is_some()
            && !self.catalog.labels.contains_key(backup);
        if is_early { chain.precedes(backup) } else { chain.revision <= backup.revision }
    }

    /// Returns whether the history has a backup that this chain continues.
    pub fn has_backup_for(&self, chain: &Chain) -> bool {
        self.backups.iter().any(|backup| self.is_continued(&backup.name, chain))
    }

    pub fn newest_backup(&self) -> Option<Name> {
        self.backups.last().map(|backup| backup.name)
    }

    pub(super) fn pieces(&self, used: &UsedPart) -> Result<&'a [PieceName], Undecided> {
        let all = self.catalog.pieces(used.part)?;
        let belongs = |piece: &PieceName| piece.number < used.end_number && piece.to <= used.last_revision;
        Ok(all.split_at(all.partition_point(belongs)).0)
    }

    /// Returns the last piece of each chain, the newest chain first.
    fn last_pieces(&self) -> impl Iterator<Item = PieceName> {
        // Ordering the chain has listed them.
        self.chains.iter().rev().filter_map(|parts| self.pieces(parts.last()?).ok()?.last().copied())
    }

    pub fn last_piece(&self) -> Option<PieceName> {
        self.last_pieces().next()
    }

    /// Returns the parts that continue a backup.
    pub(super) fn parts_after(&self, backup: &FullBackup) -> &[UsedPart] {
        let parts = backup.chain.and_then(|chain| self.chains.get(chain)).map_or(&[][..], Vec::as_slice);
        // A piece that ends at the backup's revision may have later leases.
        let begun_before = parts.partition_point(|used| used.part.revision < backup.name.revision);
        parts.split_at(begun_before.saturating_sub(1)).1
    }

    /// Returns a backup with its pieces, at least up to the revision `until`.
    pub(super) fn path(&self, backup: &FullBackup, until: i64) -> Result<RestorePath, Undecided> {
        let parts = self.parts_after(backup).iter().take_while(|used| used.part.revision <= until);
        self.catalog.require(parts.clone().map(|used| used.part))?;
        let mut path = RestorePath::of(backup);
        for used in parts {
            for piece in self.pieces(used)?.iter().filter(|piece| piece.to >= backup.name.revision) {
                let begins_in_backup = piece.from <= backup.name.revision;
                let continues = path.pieces.last().map_or(begins_in_backup, |last| piece.continues(last));
                if !continues {
                    let backup_covers_gap = begins_in_backup && piece.millis <= backup.name.millis();
                    if !backup_covers_gap {
                        return Ok(RestorePath { after_gap: Some(*piece), ..path });
                    }
                    // The missing piece had only leases and users, which the backup has too.
                    path.pieces.clear();
                }
                path.pieces.push(*piece);
            }
        }
        Ok(path)
    }

    /// Returns the path to the newest state; `None` if the history has no backup.
    pub(super) fn newest(&self) -> Result<Option<RestorePath>, Undecided> {
        let Some(backup) = self.backups.last() else { return Ok(None) };
        let path = self.path(backup, i64::MAX)?;
        let later = self.chains.len() - backup.chain.map_or(0, |chain| chain + 1);
        // A chain whose first backup was still being written holds no more than the state before it.
        let unbased = self.last_pieces().take(later).find(|piece| piece.to != path.revision());
        let unbased =
            unbased.map(|piece| format!("no full backup precedes {piece}. {}", path.last_reachable()));
        match path.missing().or(unbased) {
            Some(why) => Err(Undecided::Refused(why)),
            None => Ok(Some(path)),
        }
    }

    /// Returns one upload of each writer that the newest state needs: the backup, and each timeline's first piece.
    pub fn one_upload_per_writer(&self) -> Result<Vec<String>, Undecided> {
        let Some(path) = self.newest()? else { return Ok(Vec::new()) };
        let firsts = path.needed().chunk_by(|a, b| a.part.term == b.part.term).filter_map(<[_]>::first);
        Ok([path.backup.to_string()].into_iter().chain(firsts.map(ToString::to_string)).collect())
    }

    /// Returns for each chain the last backup at or before a revision, the newest first.
    pub(super) fn backups_before(&self, revision: i64) -> Vec<&FullBackup> {
        let mut found: Vec<&FullBackup> =
            self.backups.iter().rev().filter(|backup| backup.name.revision <= revision).collect();
        found.dedup_by_key(|backup| backup.chain);
        found
    }
}
