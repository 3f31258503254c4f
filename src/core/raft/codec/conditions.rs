//! Changes of the conditions as messages.

use super::error::CodecError;
use crate::core::mvcc::cluster::ClusterEvent;
use crate::core::mvcc::conditions::{ConditionChange, Contact, Failing, HeldLevel, Standby, Uploads};
use crate::core::proto::log::condition::Change as Log;
use crate::core::proto::{log, status};

pub(super) fn to_log(change: &ConditionChange) -> Log {
    match change.clone() {
        ConditionChange::Adopt => Log::Adopt(log::Blank {}),
        ConditionChange::Fails(uploads, Failing { member, since, reported, after, reason }) => {
            Log::Fails(log::Failing { uploads: uploads as u32, member, since, reported, after, reason })
        }
        ConditionChange::Works(uploads) => Log::Works(uploads as u32),
        ConditionChange::BackupsOff => Log::BackupsOff(log::Blank {}),
        ConditionChange::HoldLevel(HeldLevel { term, reason }) => {
            Log::HoldLevel(log::HeldLevel { term, reason })
        }
        ConditionChange::Standby { source, found } => {
            Log::Standby(status::StandbyRequest { source, found: Some(found.into()) })
        }
    }
}

/// Cuts texts as those of events are, so that the record stays small.
pub(super) fn from_log(change: Option<Log>) -> Result<ConditionChange, CodecError> {
    let kind =
        |value: u32| Uploads::from_number(value.into()).ok_or(CodecError::Unknown { what: "uploads", value });
    let cut = |text: String| ClusterEvent::cut(&text);
    Ok(match change.ok_or(CodecError::Missing("change of a condition"))? {
        Log::Adopt(_) => ConditionChange::Adopt,
        Log::Fails(log::Failing { uploads, member, since, reported, after, reason }) => {
            let failing = Failing { member: cut(member), since, reported, after, reason: cut(reason) };
            ConditionChange::Fails(kind(uploads)?, failing)
        }
        Log::Works(uploads) => ConditionChange::Works(kind(uploads)?),
        Log::BackupsOff(_) => ConditionChange::BackupsOff,
        Log::HoldLevel(log::HeldLevel { term, reason }) => {
            ConditionChange::HoldLevel(HeldLevel { term, reason: cut(reason) })
        }
        Log::Standby(status::StandbyRequest { source, found }) => {
            ConditionChange::Standby { source, found: found.ok_or(CodecError::Missing("findings"))?.into() }
        }
    })
}

impl From<Standby> for status::Findings {
    fn from(Standby { synced, contact, is_foreign, is_halted, is_outdated }: Standby) -> Self {
        let contact = contact.map(|Contact { at, behind }| status::Contact { at, behind });
        Self { synced, contact, foreign: is_foreign, halted: is_halted, outdated: is_outdated }
    }
}

impl From<status::Findings> for Standby {
    fn from(status::Findings { synced, contact, foreign, halted, outdated }: status::Findings) -> Self {
        let contact = contact.map(|status::Contact { at, behind }| Contact { at, behind });
        Self { synced, contact, is_foreign: foreign, is_halted: halted, is_outdated: outdated }
    }
}
