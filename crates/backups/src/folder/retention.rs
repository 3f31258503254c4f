//! Which uploads a cluster removes from its folder. Pure.
//!
//! A backup needs the pieces from its revision on. In an idle cluster old pieces end at that revision too,
//! but it does not need those of a leader whose successor had begun to upload before the backup.
//!
//! A long-term backup keeps parts only if no key has changed between it and the oldest part that stays. A restore would
//! continue it by that part, and miss the leases and users between them.

use std::time::Duration;

use super::audit::{Expected, Verdict, audit};
use super::calendar::{Calendar, ages};
use super::catalog::{Catalog, Undecided};
use super::history::{FullBackup, History};
use super::lineage::Lineage;
use super::names::Part;
use super::notes::{Branch, Note};
use crate::place::name::Name;

/// Number of a cluster's newest timelines whose records stay although no backup needs them. They show where a copy of
/// old volumes has forked, and fill half a page of a list.
const TIMELINES_KEPT: usize = 500;

/// Which backups stay: those that any rule keeps.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// Number of the newest ones. Backups that are closer together than `every` count as one.
    pub count: usize,
    /// Time in which every moment must stay reachable.
    pub age: Option<Duration>,
    pub every: Duration,
    /// The periods for which one backup stays, without its changes.
    pub calendar: Calendar,
}

/// The backups that neither their number nor their age keeps, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OldBackups {
    /// Those to remove.
    pub expired: Vec<Name>,
    /// Those that stay for their day, week or month.
    pub long_term: Vec<Name>,
}

impl Retention {
    /// Returns how many of the newest backups stay with their changes. `seconds` has their times, the newest backup first.
    pub(super) fn kept(&self, seconds: &[u64]) -> usize {
        let (mut counted, mut last) = (0, None::<u64>);
        let by_count = seconds.iter().position(|time| {
            // Members make their backups a little early or late.
            if last.is_none_or(|last| last.abs_diff(*time) >= self.every.as_secs() / 10 * 9) {
                (counted, last) = (counted + 1, Some(*time));
            }
            counted >= self.count
        });
        let by_age = ages(seconds).position(|age| self.age.is_none_or(|kept| age.least >= kept.as_secs()));
        by_count.zip(by_age).map_or(seconds.len(), |(count, age)| count.max(age) + 1)
    }
}

/// Returns the old backups, once `made` is verified; `None` if nothing may be removed, because a restore would
/// not give this history. Only those before `made` go, so there is a good one even if two members remove backups at once.
pub fn old_backups(
    catalog: &Catalog,
    own: Branch,
    made: &Name,
    retention: Retention,
) -> Result<Option<OldBackups>, Undecided> {
    if !matches!(
        audit(catalog, own, Expected { revision: made.revision, piece: None })?,
        Verdict::Sound { .. }
    ) {
        return Ok(None);
    }
    let history = History::whole(&Lineage::new(catalog), own)?;
    let names: Vec<Name> =
        history.backups.iter().rev().map(|backup| backup.name).skip_while(|name| name != made).collect();
    let seconds: Vec<u64> = names.iter().map(|name| name.seconds).collect();
    let long_term = retention.calendar.kept(&seconds);
    let mut old = OldBackups::default();
    for (at, name) in names.into_iter().enumerate().skip(retention.kept(&seconds)).rev() {
        let list = if long_term.contains(&at) { &mut old.long_term } else { &mut old.expired };
        list.push(name);
    }
    Ok(Some(old))
}

/// Returns the parts of this history that none of its backups needs, oldest first. The `long_term` ones keep none.
pub fn old_parts(catalog: &Catalog, own: Branch, long_term: &[Name]) -> Result<Vec<Part>, Undecided> {
    let history = History::whole(&Lineage::new(catalog), own)?;
    // A chain that is newer than the backups is about to get its own.
    let Some(newest) = history.backups.last().and_then(|backup| backup.chain) else { return Ok(Vec::new()) };
    let mut old = Vec::new();
    for (index, parts) in history.chains.iter().enumerate().take(newest + 1) {
        let Some(last) = parts.last().map(|used| used.part) else { continue };
        let of_chain = history.backups.iter().filter(|backup| backup.chain == Some(index));
        let (bare, recent): (Vec<_>, Vec<_>) = of_chain.partition(|backup| long_term.contains(&backup.name));
        let mut needed = first_needed_by_any(&history, &recent)?;
        for backup in bare.into_iter().rev() {
            // A restore continues a backup by any part that begins at its revision. Without the parts between them,
            // it would miss their leases and users.
            let remaining = needed.or((index == newest).then_some(last));
            if remaining.is_some_and(|part| part.revision <= backup.name.revision) {
                needed = needed.into_iter().chain(first_needed(&history, backup)?).min();
            }
        }
        let is_unneeded = |part: &Part| match needed {
            Some(first) => *part < first,
            // In the newest chain, a leader may be writing the first piece of a later part.
            None => index < newest || *part <= last,
        };
        let unneeded = catalog.parts.iter().filter(|part| part.chain == last.chain && is_unneeded(part));
        // What a timeline has after a fork belongs to another history.
        old.extend(unneeded.filter(|part| {
            history.timelines.get(&part.branch().timeline).is_some_and(|last| end_of(catalog, part) <= *last)
        }));
    }
    Ok(old)
}

/// Returns the first part that any of these backups of one chain needs.
fn first_needed_by_any(history: &History<'_>, backups: &[&FullBackup]) -> Result<Option<Part>, Undecided> {
    let mut first = None::<Part>;
    for backup in backups {
        // This saves the lists of later parts: the backups are in the order of their revisions.
        if first.zip(history.parts_after(backup).first()).is_some_and(|(first, used)| first <= used.part) {
            break;
        }
        first = first.into_iter().chain(first_needed(history, backup)?).min();
    }
    Ok(first)
}

/// Returns the first part that a restore from this backup reads, or may read after further uploads.
fn first_needed(history: &History<'_>, backup: &FullBackup) -> Result<Option<Part>, Undecided> {
    let path = history.path(backup, backup.name.revision)?;
    if let Some(piece) = path.needed().first() {
        return Ok(Some(piece.part));
    }
    let parts = history.parts_after(backup);
    let ended_before_backup = |part: Part| {
        let was_succeeded = part.term < backup.label.timeline;
        was_succeeded && part.revision < backup.name.revision && path.after_gap.is_none()
    };
    Ok(match parts {
        [last] if ended_before_backup(last.part) => None,
        _ => parts.first().map(|used| used.part),
    })
}

/// Returns the last revision in a part.
fn end_of(catalog: &Catalog, part: &Part) -> i64 {
    let next = catalog
        .parts
        .get(catalog.parts.partition_point(|other| other <= part))
        .filter(|next| next.continues(part));
    let listed = || Some(catalog.listed.get(part)?.last()?.to);
    next.map(|next| next.revision).or_else(listed).unwrap_or(part.revision)
}

/// Returns the notes of this history that no upload needs any more.
pub fn old_notes(catalog: &Catalog, own: Branch) -> Result<Vec<Note>, Undecided> {
    let history = History::whole(&Lineage::new(catalog), own)?;
    let Some(newest) = history.backups.last().map(|backup| backup.label) else { return Ok(Vec::new()) };
    // A later label belongs to a backup that is being written.
    let labels = catalog.labels.iter().filter(|(name, label)| {
        name.cluster == own.cluster
            && history.timelines.contains_key(&label.timeline)
            && (label.timeline, label.index) < (newest.timeline, newest.index)
            && !catalog.backups.contains(name)
    });
    let used = catalog.uploads().map(|(point, _)| point.branch);
    let used = used
        .filter(|branch| branch.cluster == own.cluster && history.timelines.contains_key(&branch.timeline))
        .min();
    let timelines =
        history.timelines.keys().rev().skip(TIMELINES_KEPT).map(|id| Branch { timeline: *id, ..own });
    let timelines =
        timelines.filter(|branch| Some(*branch) < used).filter_map(|branch| catalog.timelines.get(&branch));
    let role = catalog.role_of(own.cluster);
    let roles = catalog.roles.iter().filter(|note| note.branch.cluster == own.cluster && Some(**note) < role);
    Ok(labels
        .map(|(name, label)| Note::Label(*name, *label))
        .chain(roles.copied().map(Note::Role))
        .chain(timelines.copied().map(Note::Timeline))
        .collect())
}
