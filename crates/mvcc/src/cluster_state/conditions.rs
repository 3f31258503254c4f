//! Conditions: what the cluster knows about itself, and must still know under the next leader. This module contains the
//! values. `migrations` reads the forms in which a store below level 5 has them.

use std::collections::BTreeMap;

use super::role::Succession;
use crate::identity::Level;
use crate::limits;

/// Age in seconds up to which a look at the source tells how many revisions a standby lacks. There is one each second.
const STANDBY_FRESH_SECONDS: i64 = 10;
/// The first level that records how far the standbys of a cluster have got.
pub const POSITIONS_LEVEL: Level = Level(6);

/// The conditions of a cluster. They are no part of the content, so neither backups nor digests have them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conditions {
    /// The failures of automatic backups that have not ended.
    pub failures: BTreeMap<Uploads, Failing>,
    pub held_level: Option<HeldLevel>,
    /// Describes the present content. It is reset when that is replaced, or opened for writes.
    pub standby: Standby,
    pub succession: Succession,
    /// How far the standbys of this cluster have got, by their cluster ids.
    pub positions: BTreeMap<u64, StandbyPosition>,
}

/// How far a standby has got, as its source knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StandbyPosition {
    /// Revision after which the standby needs the changes.
    pub revision: i64,
    /// Time of the report in milliseconds since 1970. It only paces the next report.
    pub reported: u64,
}

/// What can fail about automatic backups. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Uploads {
    Backups = 0,
    Changes = 1,
    /// A restore from the folder.
    Restore = 2,
    /// The setting of the age of backups.
    Retention = 3,
}

impl Uploads {
    pub const ALL: [Self; 4] = [Self::Backups, Self::Changes, Self::Restore, Self::Retention];

    pub fn from_number(number: u64) -> Option<Self> {
        Self::ALL.into_iter().find(|uploads| *uploads as u64 == number)
    }
}

/// A failure of automatic backups. Its times are milliseconds since 1970, by the clocks of the reporting members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Failing {
    /// Name of the member that has reported it last.
    pub member: String,
    /// Time of the first report with this `after`.
    pub since: u64,
    /// Time of the last report that changed more than the reason, or was an event.
    pub reported: u64,
    /// Revision after which changes wait for their upload, if that is known.
    pub after: Option<i64>,
    /// For people.
    pub reason: String,
}

/// Why the leader of a term does not raise the level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldLevel {
    pub term: u64,
    /// For people.
    pub reason: String,
}

/// What `setstone migrate` has found out about a store that follows (`docs/design/standby.md`). Times are seconds since
/// 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standby {
    /// Time up to which the store has every write of its source.
    pub synced: Option<i64>,
    /// The last answer of the source.
    pub contact: Option<Contact>,
    /// Whether another cluster answers in the place of the source.
    pub is_foreign: bool,
    /// Whether the source has lost a part of the store's history.
    pub is_halted: bool,
    /// Whether the store waits for another snapshot. It refuses one that is older than its revision, so no process may
    /// repeat changes meanwhile.
    pub is_outdated: bool,
}

/// An answer of the source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Contact {
    pub at: i64,
    /// Number of revisions that the store lacked at that time.
    pub behind: i64,
}

/// Change of the conditions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConditionChange {
    /// Only starts the record from the old forms, which every change does first.
    Adopt,
    Fails(Uploads, Failing),
    Works(Uploads),
    /// Ends the failures of all kinds.
    BackupsOff,
    HoldLevel(HeldLevel),
    /// Adds findings, if the store follows the cluster `source`.
    Standby {
        source: u64,
        found: Standby,
    },
    /// Records the position of the standby with this cluster id.
    Position(u64, StandbyPosition),
}

impl Conditions {
    pub(crate) fn apply(&mut self, change: &ConditionChange) {
        match change {
            ConditionChange::Adopt => {}
            ConditionChange::Fails(uploads, failing) => drop(self.failures.insert(*uploads, failing.clone())),
            ConditionChange::Works(uploads) => drop(self.failures.remove(uploads)),
            ConditionChange::BackupsOff => self.failures.clear(),
            ConditionChange::HoldLevel(held) => self.held_level = Some(held.clone()),
            ConditionChange::Standby { found, .. } => self.standby.add(*found),
            ConditionChange::Position(standby, position) => {
                self.positions.remove(standby);
                if self.positions.len() >= limits::STANDBY_POSITIONS
                    && let Some((&last, _)) = self.positions.iter().min_by_key(|(_, other)| other.revision)
                {
                    self.positions.remove(&last);
                }
                self.positions.insert(*standby, *position);
            }
        }
    }

    /// Returns why the leader of `term` does not raise the level. The reasons of earlier leaders do not count, because
    /// a leader of an older version would not correct them.
    pub fn level_held_back(&self, term: u64) -> Option<&str> {
        self.held_level.as_ref().filter(|held| held.term == term).map(|held| &*held.reason)
    }
}

/// How far a store is behind the one that it follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lag {
    /// Age of the newest state of the source that the store has; `None` if that is unknown.
    pub seconds: Option<i64>,
    /// Number of revisions that it lacks; `None` if the source has not answered lately.
    pub revisions: Option<i64>,
    /// Whether it refuses its source.
    pub halted: bool,
}

impl Standby {
    /// Adds later findings. An answer of the source ends `is_foreign`; only another content ends the other two.
    pub(crate) fn add(&mut self, found: Self) {
        *self = Self {
            synced: found.synced.or(self.synced),
            contact: found.contact.or(self.contact),
            is_foreign: found.is_foreign || self.is_foreign && found.contact.is_none(),
            is_halted: found.is_halted || self.is_halted,
            is_outdated: found.is_outdated || self.is_outdated,
        };
    }

    /// Returns the lag at the time `now`.
    pub fn lag(&self, now: i64) -> Lag {
        let age = |time| now.saturating_sub(time).max(0);
        let halted = self.is_foreign || self.is_halted;
        let fresh = self.contact.filter(|last| !halted && age(last.at) <= STANDBY_FRESH_SECONDS);
        Lag { seconds: self.synced.map(age), revisions: fresh.map(|last| last.behind), halted }
    }
}

impl Failing {
    /// Returns the failure as a sentence.
    pub fn text(&self, uploads: Uploads) -> String {
        let what = match uploads {
            Uploads::Backups => "automatic backups fail",
            Uploads::Changes => "uploads of changes fail",
            Uploads::Restore => "a restore from the folder of backups would not give the newest state",
            Uploads::Retention => "--backup-keep-for cannot take effect",
        };
        let after = self.after.map_or_default(|revision| format!("after revision {revision}: "));
        format!("{what}: {after}{}", self.reason)
    }
}

impl ConditionChange {
    /// Returns the text of the event that tells people of this change.
    pub fn text(&self) -> Option<String> {
        Some(match self {
            Self::Adopt | Self::Standby { .. } | Self::Position(..) => return None,
            Self::Fails(uploads, failing) => failing.text(*uploads),
            Self::Works(Uploads::Backups) => "automatic backups work again".into(),
            Self::Works(Uploads::Changes) => "uploads of changes work again".into(),
            Self::Works(Uploads::Restore) => {
                "a restore from the folder of backups gives the newest state again".into()
            }
            Self::Works(Uploads::Retention) => "backups are kept as the settings say again".into(),
            Self::BackupsOff => "automatic backups are switched off".into(),
            Self::HoldLevel(held) => format!("the level is held back: {}", held.reason),
        })
    }
}
