//! The state that a time selects, and the times and revisions that can be restored. Pure.
//!
//! [`Times`] cuts the pieces of a history into [`Run`]s, each dated by one clock. `windows` tells for each run and each
//! full backup which of its times can be trusted. A time selects a piece of the run whose window covers it, and otherwise
//! a backup alone.
//!
//! Changes have an unknown time if the leader's process was new, it had paused for over 3 s, or its clock had jumped by
//! over 2 s. If the last piece of such changes is missing, `snapshot list` may show their time although a restore to it
//! fails. A state of unknown duration, such as a cluster's last one, is selected for 5 s, or until the next backup if
//! that has the same revision.
//!
//! A wrong clock that causes no contradiction shifts the times unnoticed, which is why members compare their clocks.

use std::collections::BTreeMap;

use setstone_mvcc::times::windows::{Claim, TOLERANCE, Window, windows};

use super::catalog::Undecided;
use super::history::{FullBackup, History, RestorePath, UsedPart};
use super::names::{PieceName, time};
use super::notes::Branch;
use crate::identity::ClusterId;
use crate::limits;

const ACCURACY: u64 = limits::TIME_ACCURACY.as_millis() as u64;

/// Times and revisions of a cluster that can all be restored: one row of `snapshot list`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RestorableRange {
    /// First and last time; `None` if a wrong clock has dated these revisions, so that no time selects them.
    pub millis: Option<(u64, u64)>,
    /// First and last revision.
    pub revisions: (i64, i64),
    pub cluster: ClusterId,
    /// The history, if a restore takes it only when it is named.
    pub branch: Option<Branch>,
}

/// Parts that one leader has uploaded while its clock ran steadily, and it looked at the store each second.
struct Run<'a> {
    history: &'a History<'a>,
    /// Index in [`History::chains`].
    chain: usize,
    parts: &'a [UsedPart],
    first: PieceName,
    last: PieceName,
    /// The times that select one of its pieces.
    window: Option<Window>,
}

impl Run<'_> {
    /// Returns whether a piece has changes of unknown time. They begin a run, and all their pieces have the time of the
    /// look that found them. Only the last one ends with the state at that time.
    fn is_untimed(&self, piece: &PieceName) -> bool {
        self.contains(piece) && self.first.from < self.first.to && piece.millis == self.first.millis
    }

    fn contains(&self, piece: &PieceName) -> bool {
        self.parts.iter().any(|used| used.part == piece.part)
    }

    /// Returns whether the chain has a gap right after a piece with changes of unknown time.
    fn has_incomplete_start(&self) -> Result<bool, Undecided> {
        let first = &self.first;
        if !self.is_untimed(first) {
            return Ok(false);
        }
        // If the run's last pieces are missing, only the next run shows it.
        let parts = self.history.chains.get(self.chain).into_iter().flatten();
        let mut last = first;
        for used in parts.skip_while(|used| used.part != first.part) {
            for piece in self.history.pieces(used)?.iter().filter(|piece| *piece != first) {
                if !piece.continues(last) {
                    return Ok(true);
                }
                if piece.millis != first.millis {
                    return Ok(false);
                }
                last = piece;
            }
        }
        Ok(false)
    }

    /// Returns the last piece up to a time, and the one after it. It lists only the parts of a bisection.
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

    /// Returns the path to the last piece up to a time, and the next piece if that may have changes from before the time.
    fn select(&self, millis: u64) -> Result<Option<(RestorePath, Option<PieceName>)>, Undecided> {
        let Some((piece, next)) = self.around(millis)? else { return Ok(None) };
        let next = next.filter(|_| millis > piece.millis);
        if next.is_some_and(|next| !next.continues(&piece)) {
            return Ok(None);
        }
        let leads_to_piece =
            |backup: &&FullBackup| backup.chain == Some(self.chain) && backup.name.revision <= piece.to;
        let backups = || self.history.backups.iter().filter(leads_to_piece);
        // A later backup of the same revision may have later users.
        let earlier =
            backups().rfind(|backup| backup.name.revision < piece.to || backup.name.millis() <= millis);
        let preferred = earlier.or_else(|| backups().next());
        // The newest backup may bridge a missing piece.
        for backup in [preferred, backups().next_back()].into_iter().flatten() {
            let mut path = self.history.path(backup, piece.to)?;
            path.pieces.retain(|kept| kept.number <= piece.number);
            match path.pieces.last().filter(|last| self.contains(last)) {
                Some(last) if *last == piece => return Ok(Some((path, next))),
                // A later piece of this look is missing. Its changes are newer than the look before, so within the
                // accuracy. That does not hold for changes of unknown time, but the window leaves those out.
                Some(last) if last.millis == millis => return Ok(Some((path, None))),
                _ => {}
            }
        }
        Ok(None)
    }
}

/// A full backup, with the times that select it without pieces.
struct TimedBackup<'a> {
    history: &'a History<'a>,
    backup: &'a FullBackup,
    window: Option<Window>,
}

impl TimedBackup<'_> {
    /// Returns whether the pieces allow that this was the state at a time. Another member's clock has dated the backup.
    fn agrees_with_pieces(&self, millis: u64) -> Result<bool, Undecided> {
        let revision = self.backup.name.revision;
        let contradicts = |piece: &PieceName| {
            let was_outdated = piece.to > revision && piece.millis + ACCURACY < millis;
            let has_changes_of_backup = piece.from < piece.to && piece.to <= revision;
            let came_later = has_changes_of_backup && piece.millis > millis + ACCURACY;
            was_outdated || came_later
        };
        Ok(!self.history.path(self.backup, revision)?.pieces.iter().any(contradicts))
    }
}

/// The times of a history, and of those that it has replaced. Runs and backups are in the order of these histories.
pub(super) struct Times<'a> {
    runs: Vec<Run<'a>>,
    backups: Vec<TimedBackup<'a>>,
}

/// Returns the pieces of the first of these parts that has any.
fn first_filled<'a>(
    history: &History<'a>,
    parts: impl Iterator<Item = &'a UsedPart>,
) -> Result<&'a [PieceName], Undecided> {
    parts.map(|used| history.pieces(used)).find(|pieces| !matches!(pieces, Ok([]))).unwrap_or(Ok(&[]))
}

/// Returns whether the state after the last piece of a run lasted until the first piece of the next run.
fn lasts_until(last: &PieceName, first: &PieceName) -> bool {
    let continues = (last.part.chain.cluster, last.to) == (first.part.chain.cluster, first.from);
    let changes_no_key = first.from == first.to;
    let follows_soon = first.millis <= last.millis + ACCURACY;
    continues && (changes_no_key || follows_soon)
}

impl<'a> Times<'a> {
    /// `histories` are in the order of their descent.
    pub(super) fn new(histories: &'a [History<'a>], now: u64) -> Result<Self, Undecided> {
        Ok(Self { runs: Self::runs(histories, now)?, backups: Self::backups(histories, now) })
    }

    fn runs(histories: &'a [History<'a>], now: u64) -> Result<Vec<Run<'a>>, Undecided> {
        let mut runs = Vec::<Run<'a>>::new();
        let mut claims = Vec::new();
        for history in histories {
            let groups = history.chains.iter().enumerate().flat_map(|(chain, parts)| {
                parts
                    .chunk_by(|before, next| next.part.continues(&before.part))
                    .map(move |parts| (chain, parts))
            });
            history.catalog.require(groups.clone().filter_map(|(_, parts)| Some(parts.first()?.part)))?;
            for (chain, parts) in groups {
                let first = first_filled(history, parts.iter())?.first();
                let last = first_filled(history, parts.iter().rev())?.last();
                let Some((first, last)) = first.zip(last) else { continue };
                let follows_without_gap = runs.last().is_some_and(|before| lasts_until(&before.last, first));
                claims.push(Claim {
                    times: Window { from: first.millis, to: last.millis },
                    follows_without_gap,
                });
                runs.push(Run { history, chain, parts, first: *first, last: *last, window: None });
            }
        }
        for ((run, claim), window) in runs.iter_mut().zip(&claims).zip(windows(&claims, now)) {
            let earliest = claim.times.from + u64::from(run.has_incomplete_start()?);
            let window = window.map(|window| Window { from: window.from.max(earliest), ..window });
            run.window = window.filter(|window| !window.is_empty());
        }
        Ok(runs)
    }

    fn backups(histories: &'a [History<'a>], now: u64) -> Vec<TimedBackup<'a>> {
        let all = || {
            histories.iter().flat_map(|history| history.backups.iter().map(move |backup| (history, backup)))
        };
        let mut before = None;
        let claim = |(history, FullBackup { name, .. }): (&History<'_>, &FullBackup)| {
            let state = (name.cluster, name.revision);
            let has_same_keys = before.replace(state) == Some(state);
            // If there are pieces, they tell how long a state lasted.
            let follows_without_gap = has_same_keys && history.chains.is_empty();
            Claim { times: Window { from: name.millis(), to: name.millis() }, follows_without_gap }
        };
        let windows = windows(&all().map(claim).collect::<Vec<_>>(), now);
        all()
            .zip(windows)
            .map(|((history, backup), window)| TimedBackup { history, backup, window })
            .collect()
    }

    /// Returns the path to the state at a time, and a further piece of which some changes may belong to it.
    pub(super) fn select(&self, millis: u64) -> Result<(RestorePath, Option<PieceName>), Undecided> {
        let mut later_branch = None;
        for run in self.runs.iter().rev() {
            let is_last_of_history = later_branch.replace(run.history.branch) != Some(run.history.branch);
            let Some(window) = run.window else { continue };
            // Nothing tells how long the last state of a cluster has lasted.
            let has_open_end = is_last_of_history && window.to == run.last.millis;
            if window.covers(millis, if has_open_end { ACCURACY } else { 0 })
                && let Some(found) = run.select(millis)?
            {
                return Ok(found);
            }
        }
        match self.select_backup(millis)? {
            Some(path) => Ok((path, None)),
            None => Err(Undecided::Refused(self.nearest(millis)?)),
        }
    }

    /// Returns the full backup that alone is the state at a time.
    pub(super) fn select_backup(&self, millis: u64) -> Result<Option<RestorePath>, Undecided> {
        // The name is up to a second later than the content.
        let covers = |timed: &&TimedBackup<'_>| {
            timed.window.is_some_and(|window| window.covers(millis, ACCURACY - 1_000))
        };
        match self.backups.iter().rfind(covers) {
            Some(timed) if timed.agrees_with_pieces(millis)? => Ok(Some(RestorePath::of(timed.backup))),
            _ => Ok(None),
        }
    }

    /// Returns whether a piece has changes of unknown time.
    pub(super) fn is_untimed(&self, piece: &PieceName) -> bool {
        self.runs.iter().any(|run| run.is_untimed(piece))
    }

    /// Returns the refusal of a time, with the nearest ones that select a state.
    fn nearest(&self, millis: u64) -> Result<String, Undecided> {
        let began = |window: Option<Window>| window.is_some_and(|window| window.from <= millis);
        let mut near = self.backups.iter().rposition(|timed| began(timed.window));
        if let Some(run) = self.runs.iter().rfind(|run| began(run.window)) {
            let revision = run.around(millis)?.map_or(run.last.to, |(piece, _)| piece.to);
            let is_before = |timed: &TimedBackup<'_>| {
                timed.history.branch == run.history.branch && timed.backup.name.revision <= revision
            };
            near = near.max(self.backups.iter().rposition(is_before));
        }
        // The pieces of other backups are not listed for this.
        let near = near.unwrap_or(0);
        let times: Vec<_> =
            self.ranges(near.saturating_sub(1)..near + 2)?.iter().filter_map(|range| range.millis).collect();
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
    pub(super) fn ranges(
        &self,
        positions: std::ops::Range<usize>,
    ) -> Result<Vec<RestorableRange>, Undecided> {
        let run_of_part: BTreeMap<_, _> =
            self.runs.iter().flat_map(|run| run.parts.iter().map(move |used| (used.part, run))).collect();
        let mut found = Vec::new();
        // The last piece that `found` covers.
        let mut done = None::<PieceName>;
        for (at, TimedBackup { history, backup, window }) in
            self.backups.iter().enumerate().filter(|(at, _)| positions.contains(at))
        {
            let has_same_chain = |next: &&TimedBackup<'_>| {
                (next.history.branch, next.backup.chain) == (history.branch, backup.chain)
            };
            let next = self.backups.get(at + 1).filter(has_same_chain);
            let mut pieces =
                history.path(backup, next.map_or(i64::MAX, |next| next.backup.name.revision))?.pieces;
            let revision = backup.name.revision;
            let alone = RestorableRange {
                millis: window.map(|window| (window.from, window.to)),
                revisions: (revision, revision),
                cluster: backup.name.cluster,
                branch: None,
            };
            if pieces.is_empty() {
                join(&mut found, alone);
            }
            pieces.retain(|piece| {
                done.is_none_or(|done| done.part.chain != piece.part.chain || done.number <= piece.number)
            });
            let is_one_run = |before: &PieceName, next: &PieceName| {
                next.part == before.part || next.part.continues(&before.part)
            };
            for group in pieces.chunk_by(is_one_run) {
                let Some((first, last)) = group.first().zip(group.last()) else { continue };
                let millis = run_of_part.get(&first.part).and_then(|run| {
                    let window = run.window?;
                    let from = window.from.max(first.millis);
                    let to = if *last == run.last { window.to } else { window.to.min(last.millis) };
                    (from <= to).then_some((from, to))
                });
                let revisions = (first.from.max(revision), last.to);
                join(&mut found, RestorableRange { millis, revisions, ..alone });
                done = Some(*last);
            }
        }
        Ok(found)
    }
}

/// Adds a range, and merges it with the last one if nothing lies between them.
fn join(found: &mut Vec<RestorableRange>, next: RestorableRange) {
    let touches = |last: &&mut RestorableRange| {
        let times_touch = match (last.millis, next.millis) {
            (Some((first, to)), Some((from, later))) => {
                // A clock that is slightly behind may date the next range wholly before the last one.
                (first.saturating_sub(TOLERANCE)..=to).contains(&from) && later >= first
            }
            (one, other) => one == other,
        };
        let revisions_touch = (last.revisions.0..=last.revisions.1).contains(&next.revisions.0);
        last.cluster == next.cluster && times_touch && revisions_touch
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
