//! The times that select a state. Pure.
//!
//! Descent and revisions have put the uploads in order already. A time counts only where the times agree with that order.

use std::collections::BTreeMap;

use super::catalog::Undecided;
use super::history::{FullBackup, History, RestorePath, UsedPart};
use super::names::{PieceName, time};
use super::notes::Branch;
use crate::core::identity::ClusterId;
use crate::core::limits;

const ACCURACY: u64 = limits::TIME_ACCURACY.as_millis() as u64;
const STEP: u64 = limits::CLOCK_STEP.as_millis() as u64;

/// Times and revisions of a cluster that can all be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RestorableRange {
    /// `None` if a wrong clock has dated these revisions, so that no time selects them.
    pub(crate) millis: Option<(u64, u64)>,
    pub(crate) revisions: (i64, i64),
    pub(crate) cluster: ClusterId,
    /// The history, if a restore takes it only when it is named.
    pub(crate) branch: Option<Branch>,
}

/// The times of uploads between which one clock has run steadily.
#[derive(Clone, Copy, Debug)]
struct Dated {
    first: u64,
    last: u64,
    /// Whether the state before it lasted until its first time.
    is_joined: bool,
}

/// Returns for each of these, which are in the order of the history, the times that select a state of it.
///
/// If a later upload has an earlier time, one of two clocks was wrong, and the times between both select nothing. A time
/// in the future, or before all others, is the wrong one of the two.
fn windows(all: &[Dated], now: u64) -> Vec<Option<(u64, u64)>> {
    let has_passed = |millis: u64| millis <= now.saturating_add(STEP);
    let oldest = all.iter().map(|dated| dated.first).find(|first| has_passed(*first)).unwrap_or(0);
    let mut bounds: Vec<(u64, u64)> = all.iter().map(|dated| (dated.first, dated.last)).collect();
    let (mut latest, mut earliest) = (0, u64::MAX);
    for (dated, (from, _)) in all.iter().zip(&mut bounds) {
        *from = if latest > dated.first + STEP { latest } else { dated.first };
        latest = if has_passed(dated.last) { latest.max(dated.last) } else { latest };
    }
    for (dated, (_, to)) in all.iter().zip(&mut bounds).rev() {
        *to = if dated.last > earliest.saturating_add(STEP) { earliest } else { dated.last };
        earliest = if dated.last >= oldest { earliest.min(dated.first) } else { earliest };
    }
    let window = |(at, (dated, &(from, to))): (usize, (&Dated, &(u64, u64)))| {
        let next = all.get(at + 1).zip(bounds.get(at + 1)).filter(|(next, (first, last))| {
            next.is_joined && to == dated.last && *first == next.first && first <= last && has_passed(*first)
        });
        (from <= to).then(|| (from, next.map_or(to, |(next, _)| next.first.max(to))))
    };
    all.iter().zip(&bounds).enumerate().map(window).collect()
}

/// Parts that one leader has uploaded while its clock ran steadily, and it looked at the store each second.
struct Run<'a> {
    history: &'a History<'a>,
    chain: usize,
    parts: &'a [UsedPart],
    last: PieceName,
    window: Option<(u64, u64)>,
}

impl Run<'_> {
    /// Returns the last piece up to a time, and the one after it.
    fn around(&self, millis: u64) -> Result<Option<(PieceName, Option<PieceName>)>, Undecided> {
        let (mut parts, mut after) = (self.parts, None);
        while parts.len() > 1 {
            let (earlier, later) = parts.split_at(parts.len() / 2);
            match later.first().map_or(Ok(&[][..]), |used| self.history.pieces(used))?.first() {
                Some(first) if first.millis <= millis => parts = later,
                first => (parts, after) = (earlier, first.copied().or(after)),
            }
        }
        let pieces = parts.first().map_or(Ok(&[][..]), |used| self.history.pieces(used))?;
        let found = pieces.iter().enumerate().rfind(|(_, piece)| piece.millis <= millis);
        Ok(found.map(|(at, piece)| (*piece, pieces.get(at + 1).copied().or(after))))
    }

    /// Returns the way to the last piece up to a time, and the next piece if that may have changes from before the time.
    fn select(&self, millis: u64) -> Result<Option<(RestorePath, Option<PieceName>)>, Undecided> {
        let Some((piece, next)) = self.around(millis)? else { return Ok(None) };
        let next = next.filter(|_| millis > piece.millis);
        if next.is_some_and(|next| !next.continues(&piece)) {
            return Ok(None);
        }
        let backups = || {
            self.history
                .backups
                .iter()
                .filter(|backup| backup.chain == Some(self.chain) && backup.name.revision <= piece.to)
        };
        // A later backup of the same revision may have later users.
        let earlier =
            backups().rfind(|backup| backup.name.revision < piece.to || backup.name.millis() <= millis);
        for backup in [earlier.or_else(|| backups().next()), backups().next_back()].into_iter().flatten() {
            let mut path = self.history.path(backup, piece.to)?;
            path.pieces.retain(|kept| kept.number <= piece.number);
            match path.pieces.last() {
                Some(last) if *last == piece => return Ok(Some((path, next))),
                // Large changes of one moment are several pieces, of which a later one is missing.
                Some(last) if last.millis == millis => return Ok(Some((path, None))),
                _ => {}
            }
        }
        Ok(None)
    }
}

/// The times of a history, and of those that it has replaced.
pub(super) struct Times<'a> {
    runs: Vec<Run<'a>>,
    /// All backups in order, each with the times that select it alone.
    backups: Vec<DatedBackup<'a>>,
}

struct DatedBackup<'a> {
    history: &'a History<'a>,
    backup: &'a FullBackup,
    window: Option<(u64, u64)>,
}

impl DatedBackup<'_> {
    /// Returns whether the pieces allow that this was the state at a time. Another member's clock has dated the backup.
    fn agrees_with_pieces(&self, millis: u64) -> Result<bool, Undecided> {
        let revision = self.backup.name.revision;
        let contradicts = |piece: &PieceName| {
            piece.to > revision && piece.millis + ACCURACY < millis
                || piece.from < piece.to && piece.to <= revision && piece.millis > millis + ACCURACY
        };
        Ok(!self.history.path(self.backup, revision)?.pieces.iter().any(contradicts))
    }
}

/// Returns the pieces of the first of these parts that has any.
fn first_filled<'a>(
    history: &History<'a>,
    parts: impl Iterator<Item = &'a UsedPart>,
) -> Result<&'a [PieceName], Undecided> {
    parts.map(|used| history.pieces(used)).find(|pieces| !matches!(pieces, Ok([]))).unwrap_or(Ok(&[]))
}

impl<'a> Times<'a> {
    /// `lines` are in the order of their descent.
    pub(super) fn new(histories: &'a [History<'a>], now: u64) -> Result<Self, Undecided> {
        let (mut runs, mut dates) = (Vec::<Run<'a>>::new(), Vec::new());
        for history in histories {
            let groups = history.chains.iter().enumerate().flat_map(|(chain, parts)| {
                parts
                    .chunk_by(|before, next| next.part.continues(&before.part))
                    .map(move |parts| (chain, parts))
            });
            history.catalog.require(groups.clone().filter_map(|(_, parts)| Some(parts.first()?.part)))?;
            for (chain, parts) in groups {
                let (first, last) = (
                    first_filled(history, parts.iter())?.first(),
                    first_filled(history, parts.iter().rev())?.last(),
                );
                let Some((first, last)) = first.zip(last) else { continue };
                let is_joined = runs.last().is_some_and(|Run { last: before, .. }| {
                    (before.part.chain.cluster, before.to) == (first.part.chain.cluster, first.from)
                        && (first.from == first.to || first.millis <= before.millis + ACCURACY)
                });
                dates.push(Dated { first: first.millis, last: last.millis, is_joined });
                runs.push(Run { history, chain, parts, last: *last, window: None });
            }
        }
        runs.iter_mut().zip(windows(&dates, now)).for_each(|(run, window)| run.window = window);
        Ok(Self { runs, backups: Self::backups(histories, now) })
    }

    fn backups(histories: &'a [History<'a>], now: u64) -> Vec<DatedBackup<'a>> {
        let all = || {
            histories.iter().flat_map(|history| history.backups.iter().map(move |backup| (history, backup)))
        };
        let mut before = None;
        let dated = |(history, FullBackup { name, .. }): (&History<'_>, &FullBackup)| {
            let state = (name.cluster, name.revision);
            let is_joined = before.replace(state) == Some(state) && history.chains.is_empty();
            Dated { first: name.millis(), last: name.millis(), is_joined }
        };
        let windows = windows(&all().map(dated).collect::<Vec<_>>(), now);
        all()
            .zip(windows)
            .map(|((history, backup), window)| DatedBackup { history, backup, window })
            .collect()
    }

    /// Returns the way to the state at a time, and a further piece of which some changes may belong to it.
    pub(super) fn select(&self, millis: u64) -> Result<(RestorePath, Option<PieceName>), Undecided> {
        let covers = |window: Option<(u64, u64)>, more| {
            window.is_some_and(|(from, to)| (from..=to + more).contains(&millis))
        };
        let mut after = None;
        for run in self.runs.iter().rev() {
            // Nothing tells how long the last state of a cluster has lasted.
            let is_last = after.replace(run.history.branch) != Some(run.history.branch);
            let more =
                if is_last && run.window.is_some_and(|(_, to)| to == run.last.millis) { ACCURACY } else { 0 };
            if covers(run.window, more)
                && let Some(found) = run.select(millis)?
            {
                return Ok(found);
            }
        }
        // The name is up to a second later than the content.
        match self.backups.iter().rfind(|backup| covers(backup.window, ACCURACY - 1_000)) {
            Some(backup) if backup.agrees_with_pieces(millis)? => Ok((RestorePath::of(backup.backup), None)),
            _ => Err(Undecided::Refused(self.nearest(millis)?)),
        }
    }

    /// Returns the refusal of a time, with the nearest ones that select a state.
    fn nearest(&self, millis: u64) -> Result<String, Undecided> {
        let began = |window: Option<(u64, u64)>| window.is_some_and(|(from, _)| from <= millis);
        let mut near = self.backups.iter().rposition(|backup| began(backup.window));
        if let Some(run) = self.runs.iter().rfind(|run| began(run.window)) {
            let revision = run.around(millis)?.map_or(run.last.to, |(piece, _)| piece.to);
            let is_before = |backup: &DatedBackup<'_>| {
                backup.history.branch == run.history.branch && backup.backup.name.revision <= revision
            };
            near = near.max(self.backups.iter().rposition(is_before));
        }
        // The pieces of other backups are not listed for this.
        let near = near.unwrap_or(0);
        let times: Vec<_> =
            self.reach(near.saturating_sub(1)..near + 2)?.iter().filter_map(|reach| reach.millis).collect();
        let before = times.iter().map(|(_, to)| *to).filter(|to| *to < millis).max();
        let after = times.iter().map(|(from, _)| *from).filter(|from| *from > millis).min();
        let nearest = match (before.map(time), after.map(time)) {
            (Some(before), Some(after)) => format!("The nearest reachable times are {before} and {after}"),
            (Some(before), None) => format!("The last reachable time is {before}"),
            (None, Some(after)) => format!("The first reachable time is {after}"),
            (None, None) => "Choose a revision; `setstone snapshot list` shows them".into(),
        };
        Ok(format!("it does not tell the state at {}. {nearest}", time(millis)))
    }

    /// Returns what can be restored from the backups at these positions, in the order of the history.
    pub(super) fn reach(&self, positions: std::ops::Range<usize>) -> Result<Vec<RestorableRange>, Undecided> {
        let runs = self.runs.iter().flat_map(|run| run.parts.iter().map(move |used| (used.part, run)));
        let (runs, mut found, mut done) = (runs.collect::<BTreeMap<_, _>>(), Vec::new(), None::<PieceName>);
        for (at, DatedBackup { history, backup, window }) in
            self.backups.iter().enumerate().filter(|(at, _)| positions.contains(at))
        {
            let next = self
                .backups
                .get(at + 1)
                .filter(|next| (next.history.branch, next.backup.chain) == (history.branch, backup.chain));
            let RestorePath { backup: name, mut pieces, .. } =
                history.path(backup, next.map_or(i64::MAX, |next| next.backup.name.revision))?;
            let alone = RestorableRange {
                millis: *window,
                revisions: (name.revision, name.revision),
                cluster: name.cluster,
                branch: None,
            };
            if pieces.is_empty() {
                join(&mut found, alone);
            }
            pieces.retain(|piece| {
                done.is_none_or(|done| done.part.chain != piece.part.chain || done.number <= piece.number)
            });
            for group in
                pieces.chunk_by(|before, next| next.part == before.part || next.part.continues(&before.part))
            {
                let Some((first, last)) = group.first().zip(group.last()) else { continue };
                let millis = runs.get(&first.part).and_then(|run| {
                    let (from, to) = run.window?;
                    Some((from.max(first.millis), if *last == run.last { to } else { to.min(last.millis) }))
                });
                let (millis, revisions) =
                    (millis.filter(|(from, to)| from <= to), (first.from.max(name.revision), last.to));
                join(&mut found, RestorableRange { millis, revisions, ..alone });
                done = Some(*last);
            }
        }
        Ok(found)
    }
}

/// Adds what can be restored, and makes it one with the last entry if nothing lies between them.
fn join(found: &mut Vec<RestorableRange>, next: RestorableRange) {
    let touches = |last: &&mut RestorableRange| {
        let in_time = match (last.millis, next.millis) {
            (Some((first, to)), Some((from, _))) => (first.saturating_sub(STEP)..=to).contains(&from),
            (one, other) => one == other,
        };
        in_time
            && last.cluster == next.cluster
            && (last.revisions.0..=last.revisions.1).contains(&next.revisions.0)
    };
    match found.last_mut().filter(touches) {
        Some(last) => {
            last.millis = last
                .millis
                .zip(next.millis)
                .map(|((first, to), (from, later))| (first.min(from), to.max(later)));
            last.revisions.1 = last.revisions.1.max(next.revisions.1);
        }
        None => found.push(next),
    }
}
