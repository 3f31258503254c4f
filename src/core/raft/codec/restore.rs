//! Codec of the commands of a restore, and of the content that they carry (`setstone.content.v1`).

use bytes::Bytes;

use super::error::CodecError;
use super::{event_from_log, event_to_log};
use crate::core::backups::{item_of_limit, limit_of_item};
use crate::core::mvcc::Revision;
use crate::core::mvcc::auth::{Access, Permission, User};
use crate::core::mvcc::restore::{Change, Repeat, RestoreCommand, RestoreHead, RestoreItem, RestoreMode};
use crate::core::proto::authpb;
use crate::core::proto::content;
use crate::core::proto::content::item::Item as Kind;
use crate::core::proto::log;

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
        Log::Open(log::Open { revision, event }) => {
            let event = event_from_log(&event.ok_or(CodecError::Missing("event"))?);
            RestoreCommand::Open { revision, event }
        }
    })
}

pub(crate) fn repeat_to_content(repeat: Repeat) -> content::Repeat {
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

/// Decodes an item of a content.
pub(crate) fn item_from_content(item: content::Item) -> Result<RestoreItem, CodecError> {
    match limit_of_item(&item) {
        Some(limit) => Ok(RestoreItem::Limit(limit)),
        None => plain_item_from_content(item),
    }
}

/// Decodes an item as the kind that its message names.
pub(crate) fn plain_item_from_content(item: content::Item) -> Result<RestoreItem, CodecError> {
    Ok(match item.item.ok_or(CodecError::Missing("item"))? {
        Kind::Lease(content::Lease { id, ttl }) => RestoreItem::Lease { id, ttl },
        Kind::Role(authpb::Role { name, key_permission }) => {
            let permissions = key_permission.into_iter().map(permission_from).collect::<Result<_, _>>()?;
            RestoreItem::Role(text("the name of a role", &name)?, permissions)
        }
        Kind::User(authpb::User { name, password, roles, options }) => {
            let has_password = !options.is_some_and(|options| options.no_password);
            let user =
                User { password: has_password.then_some(password), roles: roles.into_iter().collect() };
            RestoreItem::User(text("the name of a user", &name)?, user)
        }
        Kind::Change(change) => RestoreItem::Change(Change {
            revision: Revision::new(change.revision, change.sub),
            tombstone: change.deleted,
            create: change.create_revision,
            version: change.version,
            lease: change.lease,
            key: change.key,
            value: change.value,
        }),
    })
}

fn permission_from(permission: authpb::Permission) -> Result<Permission, CodecError> {
    let authpb::Permission { perm_type, key, range_end } = permission;
    let number = u32::try_from(perm_type).unwrap_or(u32::MAX);
    let access = Access::from_number(number.into())
        .ok_or(CodecError::Unknown { what: "access of a permission", value: number })?;
    Ok(Permission { access, key, range_end })
}

fn text(what: &'static str, bytes: &Bytes) -> Result<String, CodecError> {
    String::from_utf8(bytes.to_vec()).map_err(|_| CodecError::Text(what))
}

/// Encodes an item of a content.
pub(crate) fn item_to_content(item: RestoreItem) -> content::Item {
    let kind = match item {
        RestoreItem::Limit(limit) => return item_of_limit(&limit),
        RestoreItem::Lease { id, ttl } => Kind::Lease(content::Lease { id, ttl }),
        RestoreItem::Role(name, permissions) => {
            let permission = |Permission { access, key, range_end }| authpb::Permission {
                perm_type: i32::from(access as u8),
                key,
                range_end,
            };
            let key_permission = permissions.into_iter().map(permission).collect();
            Kind::Role(authpb::Role { name: name.into(), key_permission })
        }
        RestoreItem::User(name, User { password, roles }) => {
            let options = Some(authpb::UserAddOptions { no_password: password.is_none() });
            let (password, roles) = (password.unwrap_or_default(), roles.into_iter().collect());
            Kind::User(authpb::User { name: name.into(), password, roles, options })
        }
        RestoreItem::Change(change) => Kind::Change(content::Change {
            revision: change.revision.main,
            sub: change.revision.sub,
            deleted: change.tombstone,
            create_revision: change.create,
            version: change.version,
            lease: change.lease,
            key: change.key,
            value: change.value,
        }),
    };
    content::Item { item: Some(kind) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::mvcc::prefix_limits::{Amount, Limit};
    use crate::core::mvcc::restore::digest;

    #[test]
    fn a_limit_keeps_its_released_bytes_and_digest() {
        let limit = RestoreItem::Limit(Limit { prefix: "a/".into(), most: Amount { keys: 2, bytes: 259 } });
        let range_end = Bytes::from_static(&[0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 1, 3]);
        let permission = Permission { access: Access::Read, key: "a/".into(), range_end };
        let released = RestoreItem::Role(String::new(), vec![permission.clone()]);
        assert_eq!(item_to_content(limit.clone()), item_to_content(released.clone()));
        assert_eq!(digest(7, &limit), digest(7, &released));
        assert_eq!(item_from_content(item_to_content(released)).unwrap(), limit);
        let named = RestoreItem::Role("reader".into(), vec![permission]);
        assert_eq!(item_from_content(item_to_content(named.clone())).unwrap(), named);
    }
}
