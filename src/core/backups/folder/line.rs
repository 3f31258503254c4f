//! The full backups and the pieces of one history within its cluster, in order. Pure.

use std::collections::BTreeMap;

use super::catalog::{Catalog, Undecided};
use super::lineage::Lineage;
use super::names::{Chain, Part, PieceName, time};
use super::notes::{Branch, Label, Point};
use crate::core::backups::place::name::Name;
use crate::core::limits;

/// A part, as far as it belongs to the history.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) part: Part,
    /// Number of the piece with which the next part begins.
    end: u64,
    /// Last revision of its timeline that belongs to the history.
    last: i64,
}

/// A full backup.
#[derive(Clone, Copy, Debug)]
pub(super) struct Base {
    pub(super) name: Name,
    pub(super) label: Label,
    /// Index of the chain that continues it.
    pub(super) chain: Option<usize>,
}

/// A full backup, and the pieces that continue it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Stretch {
    pub(super) backup: Name,
    pub(super) label: Label,
    pub(super) pieces: Vec<PieceName>,
    /// The next piece of the chain, if one before it is missing.
    pub(super) stranded: Option<PieceName>,
}

impl Stretch {
    /// Returns a backup without pieces.
    pub(super) fn of(base: &Base) -> Self {
        Self { backup: base.name, label: base.label, pieces: Vec::new(), stranded: None }
    }

    pub(super) fn revision(&self) -> i64 {
        self.pieces.last().map_or(self.backup.revision, |piece| piece.to)
    }

    pub(super) fn millis(&self) -> u64 {
        self.pieces.last().map_or(self.backup.millis(), |piece| piece.millis)
    }

    /// Returns the pieces that a restore reads. If a leader had taken over before the backup, that has all that earlier
    /// leaders uploaded. Their pieces may need a key that was given up.
    pub(super) fn needed(&self) -> &[PieceName] {
        let (backup, timeline) = (self.backup, self.label.timeline);
        let takes_over = |[before, first]: &[PieceName; 2]| {
            before.part.term != first.part.term
                && first.part.term <= timeline
                && first.from <= backup.revision
                && first.millis <= backup.millis()
        };
        self.pieces.split_at(self.pieces.array_windows().rposition(takes_over).map_or(0, |at| at + 1)).1
    }

    /// Returns the refusal of anything after the stretch, if a piece is missing there.
    pub(super) fn missing(&self) -> Option<String> {
        let next = self.stranded?;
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

/// One history.
pub(crate) struct Line<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) branch: Branch,
    /// The last revision of each of its timelines.
    pub(super) timelines: BTreeMap<u64, i64>,
    /// The parts of each chain. None is empty.
    pub(super) chains: Vec<Vec<Step>>,
    pub(super) bases: Vec<Base>,
}

impl<'a> Line<'a> {
    /// Returns the history that ends at `end`.
    pub(crate) fn new(lineage: &Lineage<'a>, end: Point) -> Result<Self, Undecided> {
        let (catalog, branch) = (lineage.catalog, end.branch);
        let timelines = lineage.ancestry(end).map(|point| (point.branch.timeline, point.revision)).collect();
        let mut line = Self { catalog, branch, timelines, chains: Vec::new(), bases: Vec::new() };
        for parts in catalog.parts.chunk_by(|a, b| a.chain == b.chain) {
            let steps = line.steps(parts)?;
            line.chains.extend((!steps.is_empty()).then_some(steps));
        }
        // The parts were sorted by chain, which is the order in which one leader has begun them.
        line.chains.sort_by_key(|steps| steps.last().map(|step| step.part.branch()));
        line.bases = line.bases();
        Ok(line)
    }

    /// Returns the history of a branch to its end.
    pub(crate) fn whole(lineage: &Lineage<'a>, branch: Branch) -> Result<Self, Undecided> {
        Self::new(lineage, branch.at(i64::MAX))
    }

    /// Returns the last revision of a branch that belongs to the history, if `revision` does.
    fn last_of(&self, branch: Branch, revision: i64) -> Option<i64> {
        let last = self.timelines.get(&branch.timeline).copied();
        last.filter(|last| branch.cluster == self.branch.cluster && revision <= *last)
    }

    /// Orders the parts of a chain. Like a log of Raft, it is read backwards from the newest leader. That leaves out what
    /// a deposed leader has uploaded late.
    fn steps(&self, parts: &[Part]) -> Result<Vec<Step>, Undecided> {
        let step = |part: &Part| {
            Some(Step { part: *part, end: u64::MAX, last: self.last_of(part.branch(), part.revision)? })
        };
        let (mut rest, mut steps) = (parts.iter().filter_map(step).collect::<Vec<_>>(), Vec::<Step>::new());
        while let Some(newest) = rest.pop() {
            let Some(next) = steps.last().map(|step| step.part) else {
                steps.extend((!self.pieces(&newest)?.is_empty()).then_some(newest));
                continue;
            };
            if newest.part.number >= next.number {
                continue;
            }
            let mut found = Step { end: next.number, ..newest };
            if !next.continues(&newest.part) {
                let is_near = |step: &&Step| {
                    (1..=limits::PART_PIECES + 1).contains(&next.number.wrapping_sub(step.part.number))
                };
                for rival in [&newest].into_iter().chain(rest.iter().rev()).filter(is_near) {
                    let rival = Step { end: next.number, ..*rival };
                    if self
                        .pieces(&rival)?
                        .last()
                        .is_some_and(|last| (last.number + 1, last.to) == (next.number, next.revision))
                    {
                        found = rival;
                        break;
                    }
                }
                rest.truncate(rest.partition_point(|step| step.part < found.part));
            }
            steps.push(found);
        }
        steps.reverse();
        Ok(steps)
    }

    fn bases(&self) -> Vec<Base> {
        let own = || self.catalog.backups.iter().filter(|name| name.cluster == self.branch.cluster);
        let belongs = |name: &&Name| self.last_of(self.catalog.branch_of(name), name.revision).is_some();
        let mut names: Vec<&Name> = own().filter(belongs).collect();
        if names.is_empty() {
            // They have lost their labels. A restore still compares their last change with the pieces.
            names.extend(own().filter(|name| !self.catalog.labels.contains_key(name)));
        }
        let base = |name: &Name| {
            let continues = |steps: &Vec<Step>| {
                steps.first().is_some_and(|step| self.is_continued(name, &step.part.chain))
            };
            let label = self.catalog.labels.get(name).copied().unwrap_or_default();
            Base { name: *name, label, chain: self.chains.iter().rposition(continues) }
        };
        let mut bases: Vec<Base> = names.into_iter().map(base).collect();
        bases.sort_by_key(|Base { name, label, chain }| {
            (*chain, name.revision, label.timeline, label.index, *name)
        });
        bases
    }

    /// Returns whether a chain can continue a backup. Before the first timeline, revisions may have gone back, and only
    /// the times in the names tell.
    fn is_continued(&self, backup: &Name, chain: &Chain) -> bool {
        let is_early = self.last_of(self.catalog.branch_of(backup), backup.revision).is_some()
            && !self.catalog.labels.contains_key(backup);
        if is_early { chain.precedes(backup) } else { chain.revision <= backup.revision }
    }

    /// Returns whether the history has a backup that this chain continues.
    pub(crate) fn has_backup_for(&self, chain: &Chain) -> bool {
        self.bases.iter().any(|base| self.is_continued(&base.name, chain))
    }

    pub(crate) fn newest_backup(&self) -> Option<Name> {
        self.bases.last().map(|base| base.name)
    }

    pub(super) fn pieces(&self, step: &Step) -> Result<&'a [PieceName], Undecided> {
        let all = self.catalog.pieces(step.part)?;
        Ok(all.split_at(all.partition_point(|piece| piece.number < step.end && piece.to <= step.last)).0)
    }

    /// Returns the last piece of each chain, the newest chain first.
    fn last_pieces(&self) -> impl Iterator<Item = PieceName> {
        // Ordering the chain has listed them.
        self.chains.iter().rev().filter_map(|steps| self.pieces(steps.last()?).ok()?.last().copied())
    }

    pub(crate) fn last_piece(&self) -> Option<PieceName> {
        self.last_pieces().next()
    }

    /// Returns the parts that continue a backup.
    pub(super) fn steps_after(&self, base: &Base) -> &[Step] {
        let steps = base.chain.and_then(|chain| self.chains.get(chain)).map_or(&[][..], Vec::as_slice);
        // A piece that ends at the backup's revision may have later leases.
        steps
            .split_at(steps.partition_point(|step| step.part.revision < base.name.revision).saturating_sub(1))
            .1
    }

    /// Returns a backup with its pieces, at least up to the revision `until`.
    pub(super) fn stretch(&self, base: &Base, until: i64) -> Result<Stretch, Undecided> {
        let (backup, steps) =
            (base.name, self.steps_after(base).iter().take_while(|step| step.part.revision <= until));
        self.catalog.require(steps.clone().map(|step| step.part))?;
        let mut stretch = Stretch::of(base);
        for step in steps {
            for piece in self.pieces(step)?.iter().filter(|piece| piece.to >= backup.revision) {
                if !stretch.pieces.last().map_or(piece.from <= backup.revision, |last| piece.continues(last))
                {
                    if piece.from > backup.revision || piece.millis > backup.millis() {
                        return Ok(Stretch { stranded: Some(*piece), ..stretch });
                    }
                    // The missing piece had only leases and users, which the backup has too.
                    stretch.pieces.clear();
                }
                stretch.pieces.push(*piece);
            }
        }
        Ok(stretch)
    }

    /// Returns the way to the newest state; `None` if the history has no backup.
    pub(super) fn newest(&self) -> Result<Option<Stretch>, Undecided> {
        let Some(base) = self.bases.last() else { return Ok(None) };
        let stretch = self.stretch(base, i64::MAX)?;
        let later = self.chains.len() - base.chain.map_or(0, |chain| chain + 1);
        // A chain whose first backup was still being written holds no more than the state before it.
        let unbased = self.last_pieces().take(later).find(|piece| piece.to != stretch.revision());
        let unbased =
            unbased.map(|piece| format!("no full backup precedes {piece}. {}", stretch.last_reachable()));
        match stretch.missing().or(unbased) {
            Some(why) => Err(Undecided::Refused(why)),
            None => Ok(Some(stretch)),
        }
    }

    /// Returns one upload of each writer that the newest state needs: the backup, and each leader's first piece.
    pub(crate) fn one_upload_per_writer(&self) -> Result<Vec<String>, Undecided> {
        let Some(stretch) = self.newest()? else { return Ok(Vec::new()) };
        let firsts = stretch.needed().chunk_by(|a, b| a.part.term == b.part.term).filter_map(<[_]>::first);
        Ok([stretch.backup.to_string()].into_iter().chain(firsts.map(ToString::to_string)).collect())
    }

    /// Returns for each chain the last backup at or before a revision, the newest first.
    pub(super) fn bases_before(&self, revision: i64) -> Vec<&Base> {
        let mut found: Vec<&Base> =
            self.bases.iter().rev().filter(|base| base.name.revision <= revision).collect();
        found.dedup_by_key(|base| base.chain);
        found
    }
}
