//! The empty files in the subfolder `lineage`. Their names tell which uploads belong to one history.
//!
//! | Name | Tells |
//! |---|---|
//! | `lineage/….timeline` | a timeline, its parent, and the revision at which it forks |
//! | `lineage/….label` | a full backup's timeline, and the store that the cluster was following |
//! | `lineage/….encrypted`, `….plain` | whether uploads are encrypted |
//! | `lineage/….heir` | where a parent cluster's history ended when another took over |
//! | `lineage/….abandoned` | a history that an administrator has given up |
//! | `lineage/….role` | a change of the cluster's role |
//! | `lineage/….discarded` | the last timeline before `standby reload` replaced the content |

use std::fmt;

use super::names::{after, cluster};
use crate::identity::ClusterId;
use crate::mvcc::timeline::{GENERATION, Timeline};
use crate::place::name::Name;

/// Name of the subfolder. Version 0.2 ignores it.
pub(super) const FOLDER: &str = "lineage";

/// A timeline by its name, for example `5f2a9c0d11e04b7a-t3482910576`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Branch {
    pub cluster: ClusterId,
    /// 0 for all that the cluster has uploaded before its first timeline.
    pub timeline: u64,
}

/// The history of a branch up to a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Point {
    pub branch: Branch,
    pub revision: i64,
}

/// What the name of a full backup does not tell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Label {
    pub timeline: u64,
    /// Index of a log entry that the backup includes. It orders the backups of one revision.
    pub index: u64,
    /// Id of the cluster that the store follows; 0 if it follows none.
    pub follows: u64,
}

/// A cluster that has taken the place of another one's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heir {
    pub cluster: ClusterId,
    /// Revision up to which it has changed nothing.
    pub start: i64,
    /// The end of that history at the time.
    pub of: Point,
}

/// The role that a cluster has had since a revision. Of several, the highest is the newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoleNote {
    pub branch: Branch,
    pub turn: u64,
    pub role: SavedRole,
    pub revision: i64,
}

/// The role with which a cluster starts from a folder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SavedRole {
    /// Id of the cluster that it follows; 0 for a primary.
    pub follows: u64,
    pub is_demoted: bool,
    pub is_halted: bool,
}

/// Whether members encrypt their uploads. Of several, the highest is the newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FormNote {
    /// Number of the change of form, from 1.
    pub turn: u64,
    pub is_encrypted: bool,
}

/// A file in the subfolder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Note {
    Timeline(Timeline),
    Label(Name, Label),
    Form(FormNote),
    Heir(Heir),
    /// An operator has given up the history whose last change this is.
    Abandoned(Point),
    Role(RoleNote),
    /// The cluster has discarded the content of this timeline and all earlier ones, for that of its source.
    Discarded(Branch),
}

impl Branch {
    pub fn of(timeline: &Timeline) -> Self {
        Self { cluster: timeline.cluster, timeline: timeline.id }
    }

    pub fn at(self, revision: i64) -> Point {
        Point { branch: self, revision }
    }
}

impl fmt::Display for Branch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-t{}", self.cluster, self.timeline)
    }
}

/// The subfolder and the name in it.
impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Timeline(timeline @ Timeline { parent, term, start, fork, users, .. }) => {
                let own = Branch::of(&timeline);
                write!(f, "{FOLDER}/{own}-term{term}-r{start}-u{users}-from-t{parent}-r{fork}.timeline")
            }
            Self::Label(name, Label { timeline, index, follows }) => {
                write!(f, "{FOLDER}/{name}.t{timeline}-i{index}-{}.label", ClusterId(follows))
            }
            Self::Form(FormNote { turn, is_encrypted }) => {
                write!(f, "{FOLDER}/n{turn}.{}", if is_encrypted { "encrypted" } else { "plain" })
            }
            Self::Heir(Heir { cluster, start, of }) => {
                write!(f, "{FOLDER}/{cluster}-r{start}-of-{}-r{}.heir", of.branch, of.revision)
            }
            Self::Role(RoleNote { branch, turn, role, revision }) => {
                let [demoted, halted] = [role.is_demoted, role.is_halted].map(u8::from);
                write!(
                    f,
                    "{FOLDER}/{branch}-r{revision}-n{turn}-{}-d{demoted}-h{halted}.role",
                    ClusterId(role.follows)
                )
            }
            Self::Discarded(branch) => write!(f, "{FOLDER}/{branch}.discarded"),
            Self::Abandoned(Point { branch, revision }) => {
                write!(f, "{FOLDER}/{branch}-r{revision}.abandoned")
            }
        }
    }
}

impl Note {
    /// Parses a name in the subfolder.
    pub fn parse(text: &str) -> Option<Self> {
        let (rest, kind) = text.rsplit_once('.')?;
        let (backup, rest) = rest.rsplit_once('.').unwrap_or(("", rest));
        let point = |id, timeline, revision| {
            Some(Branch { cluster: cluster(id)?, timeline: after("t", timeline)? }.at(after("r", revision)?))
        };
        let note = match (kind, &rest.split('-').collect::<Vec<_>>()[..]) {
            ("timeline", &[id, timeline, term, start, users, "from", parent, fork]) => {
                let (own, parent) = (point(id, timeline, start)?, point(id, parent, fork)?);
                // So no timeline descends from itself.
                (parent.branch.timeline / GENERATION < own.branch.timeline / GENERATION).then_some(())?;
                Self::Timeline(Timeline {
                    cluster: own.branch.cluster,
                    id: own.branch.timeline,
                    parent: parent.branch.timeline,
                    term: after("term", term)?,
                    start: own.revision,
                    fork: parent.revision,
                    users: after("u", users)?,
                })
            }
            ("label", &[timeline, index, follows]) => {
                let timeline = after("t", timeline).filter(|id| *id >= GENERATION)?;
                Self::Label(
                    Name::parse(backup)?,
                    Label { timeline, index: after("i", index)?, follows: cluster(follows)?.0 },
                )
            }
            ("encrypted" | "plain", &[turn]) => {
                Self::Form(FormNote { turn: after("n", turn)?, is_encrypted: kind == "encrypted" })
            }
            ("heir", &[id, start, "of", parent, timeline, revision]) => Self::Heir(Heir {
                cluster: cluster(id)?,
                start: after("r", start)?,
                of: point(parent, timeline, revision)?,
            }),
            ("abandoned", &[id, timeline, revision]) => Self::Abandoned(point(id, timeline, revision)?),
            ("role", &[id, timeline, revision, turn, follows, demoted, halted]) => {
                let Point { branch, revision } = point(id, timeline, revision)?;
                let role = SavedRole {
                    follows: cluster(follows)?.0,
                    is_demoted: demoted == "d1",
                    is_halted: halted == "h1",
                };
                Self::Role(RoleNote { branch, turn: after("n", turn)?, role, revision })
            }
            ("discarded", &[id, timeline]) => {
                Self::Discarded(Branch { cluster: cluster(id)?, timeline: after("t", timeline)? })
            }
            _ => return None,
        };
        (note.to_string() == format!("{FOLDER}/{text}")).then_some(note)
    }
}
