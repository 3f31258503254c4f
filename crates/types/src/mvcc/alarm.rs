//! Alarms: faults of the cluster. All members refuse the same requests while an alarm is raised.

use std::fmt;

use crate::identity::NodeId;

/// Kind of an alarm. The numbers are etcd's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum AlarmKind {
    /// No space is left: commands that grow the store are refused.
    NoSpace = 1,
    /// The members' stores differ: all commands on keys and leases are refused.
    Corrupt = 2,
}

impl AlarmKind {
    /// Returns the kind with this number.
    pub fn from_number(number: u32) -> Option<Self> {
        match number {
            1 => Some(Self::NoSpace),
            2 => Some(Self::Corrupt),
            _ => None,
        }
    }

    /// Returns etcd's name of the kind.
    pub fn name(self) -> &'static str {
        match self {
            Self::NoSpace => "NOSPACE",
            Self::Corrupt => "CORRUPT",
        }
    }
}

/// An alarm, as clients see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Alarm {
    /// Kind of the alarm.
    pub kind: AlarmKind,
    /// Member that the alarm is about; 0 if a client named none, or if it is unknown.
    pub member: NodeId,
}

impl fmt::Display for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let refused = match self.kind {
            AlarmKind::NoSpace => "writes that grow the store are refused",
            AlarmKind::Corrupt => "reads and writes of keys and leases are refused",
        };
        write!(f, "{} of {}: {refused}", self.kind.name(), self.member)
    }
}
