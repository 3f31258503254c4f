//! Codec of the commands of a restore.

use super::error::CodecError;
use super::items::{item_from_content, item_to_content};
use super::standby::{portion_from_wire, portion_to_wire, role_from_wire, role_to_wire};
use super::{event_from_log, event_to_log};
use crate::mvcc::restore::{Repeat, RestoreCommand, RestoreHead, RestoreItem, RestoreMode};
use crate::proto::{content, log};

pub(super) fn restore_to_log(command: RestoreCommand) -> log::RestoreCommand {
    use log::restore_command::Command as Log;
    let command = match command {
        RestoreCommand::Begin { id, mode, head } => {
            let RestoreHead { revision, compacted, auth_enabled, auth_revision } = head;
            let head = content::Head { revision, compacted, auth_enabled, auth_revision, bytes: 0 };
            let follow = if let RestoreMode::Follow(cluster) = mode { cluster } else { 0 };
            let exact = mode != RestoreMode::Rewrite;
            Log::Begin(log::RestoreBegin { id, exact, head: Some(head), follow })
        }
        RestoreCommand::Piece { id, number, items } => {
            let items = items.into_iter().map(item_to_content).collect();
            Log::Piece(log::RestorePiece { id, number, items })
        }
        RestoreCommand::End { id, pieces, digest, event } => {
            let event = Some(event_to_log(&event, 0));
            Log::End(log::RestoreEnd { id, pieces, digest, event })
        }
        RestoreCommand::Abandon { id, pieces } => Log::Abandon(log::RestoreAbandon { id, pieces }),
        RestoreCommand::Repeat(repeat) => Log::Repeat(repeat_to_content(repeat)),
        RestoreCommand::Portion(portion) => Log::Portion(portion_to_wire(*portion).into()),
        RestoreCommand::Role { turn, change, event } => {
            let event = event.map(|event| event_to_log(&event, 0));
            Log::Role(log::ChangeRole { change: Some(role_to_wire(turn, *change)), event }.into())
        }
        RestoreCommand::Open { revision, event } => {
            Log::Open(log::Open { revision, event: Some(event_to_log(&event, 0)) })
        }
    };
    log::RestoreCommand { command: Some(command) }
}

pub(super) fn restore_from_log(command: log::RestoreCommand) -> Result<RestoreCommand, CodecError> {
    use log::restore_command::Command as Log;
    Ok(match command.command.ok_or(CodecError::Missing("restore command"))? {
        Log::Begin(log::RestoreBegin { id, exact, head, follow }) => {
            let head = head_from_content(&head.ok_or(CodecError::Missing("head"))?);
            RestoreCommand::Begin { id, mode: RestoreMode::new(exact, follow), head }
        }
        Log::Piece(log::RestorePiece { id, number, items }) => {
            let items = items.into_iter().map(item_from_content).collect::<Result<_, _>>()?;
            RestoreCommand::Piece { id, number, items }
        }
        Log::End(log::RestoreEnd { id, pieces, digest, event }) => {
            let event = event_from_log(&event.ok_or(CodecError::Missing("event"))?);
            RestoreCommand::End { id, pieces, digest, event }
        }
        Log::Abandon(log::RestoreAbandon { id, pieces }) => RestoreCommand::Abandon { id, pieces },
        Log::Repeat(repeat) => RestoreCommand::Repeat(repeat_from_content(repeat)?),
        Log::Portion(portion) => RestoreCommand::Portion(portion_from_wire(*portion)?.into()),
        Log::Role(role) => {
            let (turn, change) = role_from_wire(role.change.unwrap_or_default())?;
            RestoreCommand::Role {
                turn,
                change: change.into(),
                event: role.event.as_ref().map(event_from_log),
            }
        }
        Log::Open(log::Open { revision, event }) => {
            let event = event_from_log(&event.ok_or(CodecError::Missing("event"))?);
            RestoreCommand::Open { revision, event }
        }
    })
}

fn repeat_to_content(repeat: Repeat) -> content::Repeat {
    let Repeat { source, leases, changes, ended_leases, compacted } = repeat;
    let leases = leases.into_iter().map(|(id, ttl)| RestoreItem::Lease { id, ttl });
    let items = leases.chain(changes.into_iter().map(RestoreItem::Change)).map(item_to_content).collect();
    content::Repeat { source, items, ended_leases, compacted }
}

/// Decodes changes of a followed store.
pub(crate) fn repeat_from_content(repeat: content::Repeat) -> Result<Repeat, CodecError> {
    let content::Repeat { source, items, ended_leases, compacted } = repeat;
    let mut repeat = Repeat { source, ended_leases, compacted, ..Repeat::default() };
    for item in items {
        match item_from_content(item)? {
            RestoreItem::Lease { id, ttl } => {
                repeat.leases.insert(id, ttl);
            }
            RestoreItem::Change(change) => repeat.changes.push(change),
            RestoreItem::Limit(_) | RestoreItem::Role(..) | RestoreItem::User(..) => {
                return Err(CodecError::Missing("lease or change"));
            }
        }
    }
    Ok(repeat)
}

/// Decodes what precedes the items of a content.
pub(crate) fn head_from_content(head: &content::Head) -> RestoreHead {
    let content::Head { revision, compacted, auth_enabled, auth_revision, .. } = *head;
    RestoreHead { revision, compacted, auth_enabled, auth_revision }
}
