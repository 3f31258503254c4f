//! Alarms: replicated faults of the cluster. All members apply the same commands while an alarm is raised.
//!
//! An alarm names one member and one kind, and has a cause:
//! * *Held*: raised by a client, or because the quota is used up. It stays until a client disarms it, as in
//!   etcd.
//! * *Disk*: raised by a voter whose volume is short, while no majority has room (`raft::volume`). The voter disarms it
//!   itself. A client may disarm it too, and so does the leader if the voter is unreachable. The voter raises it again if
//!   it is still needed. The alarm is removed together with its member.
//! * *Quarantine*: a CORRUPT alarm of the leader about a member whose store differs from that of a majority. Only that
//!   member stops serving, and no command is refused. A client may disarm it. It is removed together with its member.
//!
//! Clients do not see the cause, only whether an alarm is raised.

use std::collections::BTreeSet;

pub use setstone_types::mvcc::alarm::{Alarm, AlarmKind};

use crate::identity::NodeId;
use crate::limits;
use crate::refusal::Refusal;

/// Reason why an alarm is raised.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Cause {
    /// A client or the quota. The alarm stays until a client disarms it.
    #[default]
    Held = 0,
    /// The member's volume is nearly full. The member disarms the alarm itself.
    Disk = 1,
    /// The member's store differs from that of a majority of the voters.
    Quarantine = 2,
}

impl Cause {
    /// Returns the cause with this number.
    pub fn from_number(number: u32) -> Option<Self> {
        match number {
            0 => Some(Self::Held),
            1 => Some(Self::Disk),
            2 => Some(Self::Quarantine),
            _ => None,
        }
    }
}

/// Raises or disarms an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AlarmCommand {
    /// The alarm.
    pub alarm: Alarm,
    /// Cause of the alarm. A client disarms with cause *held*, which removes the alarm whatever its cause.
    pub cause: Cause,
    /// Whether the alarm is raised (true) or disarmed (false).
    pub raised: bool,
}

/// An alarm with its cause, as it is stored.
pub(crate) type StoredAlarm = (Alarm, Cause);

/// Records a change. A second change of the same alarm in the same entry cancels the first.
fn toggle(touched: &mut BTreeSet<StoredAlarm>, kept: StoredAlarm) {
    if !touched.remove(&kept) {
        touched.insert(kept);
    }
}

/// The raised alarms.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Alarms(BTreeSet<StoredAlarm>);

impl Alarms {
    /// Returns whether no alarm is raised.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether an alarm of this kind is raised.
    pub fn is_raised(&self, kind: AlarmKind) -> bool {
        self.0.iter().any(|(alarm, _)| alarm.kind == kind)
    }

    /// Returns whether a CORRUPT alarm stops all members.
    pub fn stop_all(&self) -> bool {
        self.0.iter().any(|(alarm, cause)| alarm.kind == AlarmKind::Corrupt && *cause != Cause::Quarantine)
    }

    /// Returns the members that are in quarantine.
    pub fn quarantined(&self) -> BTreeSet<NodeId> {
        self.0
            .iter()
            .filter(|(_, cause)| *cause == Cause::Quarantine)
            .map(|(alarm, _)| alarm.member)
            .collect()
    }

    /// Returns whether a raised alarm has an effect on `member`. The quarantine of another one has none.
    pub fn affects(&self, alarm: Alarm, member: NodeId) -> bool {
        alarm.member == member
            || !self.0.contains(&(alarm, Cause::Quarantine))
            || self.0.contains(&(alarm, Cause::Held))
    }

    /// Returns the members whose volumes are nearly full.
    pub fn full_volumes(&self) -> Vec<NodeId> {
        self.0.iter().filter(|(_, cause)| *cause == Cause::Disk).map(|(alarm, _)| alarm.member).collect()
    }

    /// Returns all alarms, ordered by kind and member.
    pub fn list(&self) -> Vec<Alarm> {
        let mut alarms: Vec<Alarm> = self.0.iter().map(|(alarm, _)| *alarm).collect();
        alarms.dedup();
        alarms
    }

    /// Applies a command and returns the alarm that was raised or disarmed. Changed items are added to `touched`.
    pub(crate) fn apply(
        &mut self,
        command: AlarmCommand,
        touched: &mut BTreeSet<StoredAlarm>,
    ) -> Result<Vec<Alarm>, Refusal> {
        let AlarmCommand { alarm, cause, raised } = command;
        if raised {
            if self.0.len() >= limits::ALARMS && !self.0.contains(&(alarm, cause)) {
                return Err(Refusal::TooManyAlarms);
            }
            if self.0.insert((alarm, cause)) {
                toggle(touched, (alarm, cause));
            }
            return Ok(vec![alarm]);
        }
        let causes: &[Cause] =
            if cause == Cause::Held { &[Cause::Held, Cause::Disk, Cause::Quarantine] } else { &[cause] };
        let mut lowered = Vec::new();
        for cause in causes {
            if self.0.remove(&(alarm, *cause)) {
                toggle(touched, (alarm, *cause));
                lowered = vec![alarm];
            }
        }
        Ok(lowered)
    }

    /// Removes the alarms about the volumes and stores of members that have left the cluster.
    pub(super) fn remove_former_members(
        &mut self,
        is_member: impl Fn(NodeId) -> bool,
        touched: &mut BTreeSet<StoredAlarm>,
    ) {
        let gone: Vec<StoredAlarm> = self
            .0
            .iter()
            .filter(|(alarm, cause)| *cause != Cause::Held && !is_member(alarm.member))
            .copied()
            .collect();
        for kept in gone {
            self.0.remove(&kept);
            toggle(touched, kept);
        }
    }

    /// Restores an alarm that was read from the engine.
    pub(crate) fn load(&mut self, kept: StoredAlarm) {
        self.0.insert(kept);
    }

    pub(crate) fn contains(&self, kept: &StoredAlarm) -> bool {
        self.0.contains(kept)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &StoredAlarm> {
        self.0.iter()
    }
}
