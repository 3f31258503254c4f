//! Changes of the conditions as messages.

use super::error::CodecError;
use crate::mvcc::cluster::ClusterEvent;
use crate::mvcc::conditions::{
    ConditionChange, Contact, Failing, HeldLevel, Standby, StandbyPosition, Uploads,
};
use crate::proto::log::condition::Change as Log;
use crate::proto::{log, status};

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
            Log::Standby(status::StandbyRequest { source, found: Some(findings_to_wire(found)) })
        }
        ConditionChange::Position(cluster, StandbyPosition { revision, reported }) => {
            Log::Position(log::StandbyPosition { cluster, revision, reported })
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
        Log::Standby(status::StandbyRequest { source, found }) => ConditionChange::Standby {
            source,
            found: findings_from_wire(found.ok_or(CodecError::Missing("findings"))?),
        },
        Log::Position(log::StandbyPosition { cluster, revision, reported }) => {
            ConditionChange::Position(cluster, StandbyPosition { revision, reported })
        }
    })
}

pub(crate) fn findings_to_wire(
    Standby { synced, contact, is_foreign, is_halted, is_outdated }: Standby,
) -> status::Findings {
    let contact = contact.map(|Contact { at, behind }| status::Contact { at, behind });
    status::Findings { synced, contact, foreign: is_foreign, halted: is_halted, outdated: is_outdated }
}

pub(crate) fn findings_from_wire(
    status::Findings { synced, contact, foreign, halted, outdated }: status::Findings,
) -> Standby {
    let contact = contact.map(|status::Contact { at, behind }| Contact { at, behind });
    Standby { synced, contact, is_foreign: foreign, is_halted: halted, is_outdated: outdated }
}
