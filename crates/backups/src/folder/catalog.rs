//! What a folder holds, by the names in it. Pure.
//!
//! A month has millions of pieces. So a catalog knows those of some parts only, and a decision asks for the others.

use std::collections::BTreeMap;

use super::names::{Descent, Part, PieceName};
use super::notes::{Branch, FormNote, Heir, Label, Note, Point, RoleNote};
use crate::identity::ClusterId;
use crate::mvcc::timeline::Timeline;
use crate::place::Found;
use crate::place::name::Name;

/// Why a decision has no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Undecided {
    /// It needs the pieces of these parts.
    Unlisted(Vec<Part>),
    /// The folder does not have what is wanted. The text is a sentence about the folder.
    Refused(String),
}

impl Undecided {
    /// Makes a refusal a value, so that the decision can go on.
    pub(super) fn caught<T>(result: Result<T, Self>) -> Result<Result<T, String>, Self> {
        match result {
            Err(Self::Refused(why)) => Ok(Err(why)),
            other => other.map(Ok),
        }
    }
}

/// The names in a folder.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// Full backups that members made.
    pub backups: Vec<Name>,
    pub descents: Vec<Descent>,
    /// Sorted.
    pub parts: Vec<Part>,
    /// The pieces of some parts, by number. Decisions expect those of [`Catalog::ends`].
    pub listed: BTreeMap<Part, Vec<PieceName>>,
    pub timelines: BTreeMap<Branch, Timeline>,
    pub(super) labels: BTreeMap<Name, Label>,
    /// The newest note about the form of the uploads.
    pub(super) form: Option<FormNote>,
    pub(super) heirs: Vec<Heir>,
    pub(super) abandoned: Vec<Point>,
    pub(super) roles: Vec<RoleNote>,
    pub discarded: Vec<Branch>,
    /// All files except descents and notes.
    pub files: Vec<Found>,
}

impl Catalog {
    pub fn new(mut files: Vec<Found>, folders: &[String]) -> Self {
        let backups = files.iter().filter_map(|file| Name::parse(&file.name)).collect();
        let descents = files.iter().filter_map(|file| Descent::parse(&file.name)).collect();
        files.retain(|file| Descent::parse(&file.name).is_none());
        let mut parts: Vec<Part> = folders.iter().filter_map(|name| Part::parse(name)).collect();
        parts.sort_unstable();
        Self { backups, descents, parts, files, ..Self::default() }
    }

    pub fn add(&mut self, note: Note) {
        match note {
            Note::Timeline(timeline) => self.timelines.extend([(Branch::of(&timeline), timeline)]),
            Note::Label(name, label) => self.labels.extend([(name, label)]),
            Note::Form(form) => self.form = self.form.max(Some(form)),
            Note::Heir(heir) => self.heirs.push(heir),
            Note::Abandoned(point) => self.abandoned.push(point),
            Note::Role(role) => self.roles.push(role),
            Note::Discarded(branch) => self.discarded.push(branch),
        }
    }

    /// Returns the newest note about the role of a cluster.
    pub fn role_of(&self, cluster: ClusterId) -> Option<RoleNote> {
        self.roles.iter().filter(|note| note.branch.cluster == cluster).max().copied()
    }

    /// Returns the clusters that had only data of `source` when they last wrote to the folder.
    pub fn standbys_of(&self, source: u64) -> Vec<ClusterId> {
        let newest = self.roles.iter().filter(|note| self.role_of(note.branch.cluster) == Some(**note));
        newest
            .filter(|note| note.role.follows == source && !note.role.is_halted)
            .map(|note| note.branch.cluster)
            .collect()
    }

    /// Returns the parts after which a leader has stopped or paused. They show how far each history goes.
    pub fn ends(&self) -> impl Iterator<Item = Part> {
        self.parts.chunk_by(|before, next| next.continues(before)).filter_map(<[_]>::last).copied()
    }

    /// Asks for those of these parts that were not listed yet.
    pub(super) fn require(&self, parts: impl Iterator<Item = Part>) -> Result<(), Undecided> {
        let missing: Vec<Part> = parts.filter(|part| !self.listed.contains_key(part)).collect();
        if missing.is_empty() { Ok(()) } else { Err(Undecided::Unlisted(missing)) }
    }

    pub(super) fn pieces(&self, part: Part) -> Result<&[PieceName], Undecided> {
        self.listed.get(&part).map(Vec::as_slice).ok_or_else(|| Undecided::Unlisted(vec![part]))
    }

    pub(super) fn branch_of(&self, backup: &Name) -> Branch {
        Branch {
            cluster: backup.cluster,
            timeline: self.labels.get(backup).map_or(0, |label| label.timeline),
        }
    }

    /// Returns branch, revision and time of the last piece of each end.
    pub(super) fn last_pieces(&self) -> impl Iterator<Item = (Point, u64)> {
        self.ends().map(|part| match self.listed.get(&part).and_then(|pieces| pieces.last()) {
            Some(last) => (part.branch().at(last.to), last.millis),
            None => (part.branch().at(part.revision), 0),
        })
    }

    /// Returns branch, revision and time of the backups, and of the last piece of each end.
    pub(super) fn uploads(&self) -> impl Iterator<Item = (Point, u64)> {
        let backups = self.backups.iter().map(|name| (self.branch_of(name).at(name.revision), name.millis()));
        backups.chain(self.last_pieces())
    }

    /// Returns the highest revision that a cluster has uploaded, or any cluster; 0 if there is none.
    pub fn highest(&self, of: Option<ClusterId>) -> i64 {
        let own =
            self.uploads().filter(|(point, _)| of.is_none_or(|cluster| cluster == point.branch.cluster));
        own.map(|(point, _)| point.revision).max().unwrap_or(0)
    }

    /// Returns the highest revision that the folder knows a cluster to have had, also from a backup that was only begun.
    pub fn highest_reached(&self) -> i64 {
        let noted = self.roles.iter().map(|note| note.revision);
        self.labels.keys().map(|name| name.revision).chain(noted).fold(self.highest(None), i64::max)
    }

    /// Returns whether a cluster has left anything in the folder.
    pub fn knows(&self, cluster: ClusterId) -> bool {
        self.backups.iter().any(|name| name.cluster == cluster)
            || self.parts.iter().any(|part| part.chain.cluster == cluster)
            || self.descents.iter().any(|descent| descent.cluster == cluster)
    }

    /// Returns whether the folder says that one cluster has taken the place of another.
    pub fn descends(&self, cluster: ClusterId, parent: ClusterId) -> bool {
        self.descents.iter().any(|known| (known.cluster, known.parent) == (cluster, parent))
    }

    /// Returns whether the folder has a timeline that continues this one.
    pub fn is_continued(&self, branch: Branch) -> bool {
        self.timelines.values().any(|next| (next.cluster, next.parent) == (branch.cluster, branch.timeline))
    }
}
