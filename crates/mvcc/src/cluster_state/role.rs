//! The role of a cluster, and the steps that pass it on (`docs/design/standby.md`). This module contains the values;
//! `role_run` executes the steps.

use crate::identity::{ClusterId, Level};

/// The first level that records drills, failovers and the target of a move, and whose standbys refuse linearizable reads.
pub const PURPOSE_LEVEL: Level = Level(6);

/// What a cluster follows while it waits for the first snapshot of any source.
pub const NO_SOURCE: u64 = 0x5e75_7000_0000_0000;

/// The role of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    #[default]
    Primary,
    /// It follows a source.
    Standby,
    /// It keeps its data, because its source has lost some.
    Halted,
    /// It was a primary, and does not follow its successor yet.
    Demoted,
}

/// What a command, a call or a duty does, as far as the role matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Shows keys or leases to a client.
    Read,
    /// Changes the content, or keeps a lease alive.
    Write,
    /// Operates the cluster, or takes changes of its source.
    Operate,
}

impl Role {
    pub fn permits(self, work: Work) -> bool {
        match (self, work) {
            (Self::Primary, Work::Read | Work::Write | Work::Operate)
            | (Self::Standby | Self::Halted, Work::Read | Work::Operate)
            | (Self::Demoted, Work::Operate) => true,
            (Self::Standby | Self::Halted, Work::Write) | (Self::Demoted, Work::Read | Work::Write) => false,
        }
    }

    /// Returns the name for people.
    pub fn name(self) -> &'static str {
        match self {
            Self::Primary => "primary",
            Self::Standby => "standby",
            Self::Halted => "halted",
            Self::Demoted => "demoted",
        }
    }
}

/// How the cluster got its role. The content says which cluster it follows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Succession {
    /// Rises when the role, the source or the followed content is replaced. Each [`RoleChange`] names it, so one that
    /// arrives late has no effect.
    pub turn: u64,
    pub demotion: Option<Demotion>,
    /// The last promotion, also if the role has changed since.
    pub promotion: Option<Promotion>,
    /// Names the last portion. The next one must continue it, so only one follower delivers at a time.
    pub cursor: u64,
    /// Turn of the demoted source, if the store has all its changes.
    pub handover: Option<u64>,
    /// Id of the cluster whose place the source has taken; 0 for none.
    pub predecessor: u64,
    /// Whether the source had authentication when it last sent its users. The store then disables its own with it.
    pub source_has_auth: bool,
    /// Cluster and id of the last timeline whose content was discarded for that of a source.
    pub discarded: Option<(ClusterId, u64)>,
    pub obstacle: Option<Obstacle>,
    /// Whether `setstone migrate` fills the cluster. It outlasts loads, and ends with a promotion or a demotion.
    pub is_move_target: bool,
    /// Revision of the last failover that is known to have replaced the cluster; 0 for none.
    pub replaced_at: i64,
}

impl Succession {
    /// Returns whether a cluster with this role is open for a drill. It then works as a primary, but is none for others.
    pub fn is_drill(&self, role: Role) -> bool {
        role == Role::Primary && self.promotion.is_some_and(|it| it.purpose == Some(Purpose::Drill))
    }

    /// Returns the name of this role in the status.
    pub fn role_name(&self, role: Role) -> &'static str {
        if self.is_drill(role) { "drill" } else { role.name() }
    }
}

/// The successor of a demoted cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Demotion {
    pub primary: u64,
    /// For people; empty if it is unknown.
    pub address: String,
    /// The last turn in which the successor may open; `None` while it may not.
    pub seal: Option<u64>,
}

/// How a cluster was opened for writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Promotion {
    /// The turn that it ended.
    pub turn: u64,
    /// Id of the former source.
    pub from: u64,
    /// Revisions before and after it. They differ if it was forced.
    pub last_revision: i64,
    pub revision: i64,
    /// Time up to which the store had every write of its source, in seconds since 1970.
    pub synced: Option<i64>,
    /// Whether the store had everything.
    pub is_clean: bool,
    /// `None` unless it was forced, and its purpose was recorded.
    pub purpose: Option<Purpose>,
}

/// Why a cluster was opened without closing its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// For a test. The source stays the primary.
    Drill,
    /// To replace the source.
    Failover,
}

/// Why a follower copies nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Obstacle {
    /// Seconds since 1970.
    pub at: i64,
    /// Whether both clusters accept writes after a promotion.
    pub two_primaries: bool,
    /// For people.
    pub text: String,
}

/// A step that concerns the role. One whose condition does not hold changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoleChange {
    /// Closes the cluster. If it `halts`, it keeps its data until an operator discards that.
    Demote {
        primary: u64,
        address: String,
        halts: bool,
    },
    /// Allows the successor to open in this turn of its own.
    Seal(u64),
    /// Opens a standby that has this handover.
    Open(u64),
    /// Opens the cluster, at this revision or above.
    Force(i64),
    /// Does the same, and records why.
    ForceFor(Purpose, i64),
    /// Records that an open drill is a failover now.
    DrillToFailover,
    /// Sets [`Succession::is_move_target`].
    MoveTarget(bool),
    /// Sets [`Succession::replaced_at`].
    ReplacedAt(i64),
    /// Only ends the turn.
    Cancel,
    /// Undoes a demotion that has this seal.
    Reinstate(Option<u64>),
    Halt,
    /// Allows any source to replace the content.
    Discard,
    Report(Option<Obstacle>),
}

/// Names a cluster for people.
pub fn describe(cluster: u64, address: &str) -> String {
    let at = if address.is_empty() { "" } else { " at " };
    format!("the cluster {}{at}{address}", ClusterId(cluster))
}

impl RoleChange {
    /// Returns whether it needs [`PURPOSE_LEVEL`].
    pub fn records_purpose(&self) -> bool {
        match self {
            Self::ForceFor(..) | Self::DrillToFailover | Self::MoveTarget(_) | Self::ReplacedAt(_) => true,
            Self::Demote { .. }
            | Self::Seal(_)
            | Self::Open(_)
            | Self::Force(_)
            | Self::Cancel
            | Self::Reinstate(_)
            | Self::Halt
            | Self::Discard
            | Self::Report(_) => false,
        }
    }

    /// Returns the text of the event that tells people of this change.
    pub fn text(&self) -> Option<String> {
        Some(match self {
            Self::Demote { primary, address, .. } => {
                format!("the cluster was demoted in favour of {}", describe(*primary, address))
            }
            Self::Open(_) => "the cluster was promoted, with all changes of its source".into(),
            Self::Force(_) | Self::ForceFor(Purpose::Failover, _) => {
                "the cluster was promoted by force, and its revision has jumped".into()
            }
            Self::ForceFor(Purpose::Drill, _) => {
                "the cluster was opened for a drill, and its revision has jumped".into()
            }
            Self::DrillToFailover => "the drill has become a failover, so the cluster is the primary".into(),
            Self::Reinstate(_) => {
                "the cluster is the primary again, because its successor did not open".into()
            }
            Self::Halt => "the cluster has halted, and keeps its data".into(),
            Self::Discard => "an operator has given up the data of the cluster for that of its source".into(),
            Self::Seal(_) | Self::Cancel | Self::Report(_) | Self::MoveTarget(_) | Self::ReplacedAt(_) => {
                return None;
            }
        })
    }
}
