//! Codec of the items of a content (`setstone.content.v1`).

use bytes::Bytes;

use super::error::CodecError;
use crate::backups::snapshot::bare_change;
use crate::backups::{item_of_limit, limit_of_item};
use crate::mvcc::Revision;
use crate::mvcc::auth::{Access, Permission, User};
use crate::mvcc::restore::{Change, RestoreItem};
use crate::proto::content::item::Item as Kind;
use crate::proto::{authpb, content};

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
        Kind::Change(change) => RestoreItem::Change(change_from_content(change)),
    })
}

pub(super) fn change_from_content(change: content::Change) -> Change {
    let content::Change { revision, sub, deleted, create_revision: create, version, lease, key, value } =
        change;
    Change { revision: Revision::new(revision, sub), tombstone: deleted, create, version, lease, key, value }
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
        RestoreItem::Change(change) => Kind::Change(bare_change(change)),
    };
    content::Item::from(kind)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mvcc::prefix_limits::{Amount, Limit};
    use crate::mvcc::restore::digest;

    #[test]
    fn a_limit_keeps_its_released_bytes_and_digest() {
        let most = Amount { keys: 2, bytes: 259 };
        let with = |name: &str| RestoreItem::Limit(Limit { prefix: "a/".into(), most, name: name.into() });
        let limit = with("");
        assert_eq!(item_to_content(with("pay")).item, item_to_content(limit.clone()).item);
        assert_eq!(digest(7, &with("pay")), digest(7, &limit));
        assert_eq!(item_from_content(item_to_content(with("pay"))).unwrap(), with("pay"));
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
