//! The limits of prefixes as items of a content ([`Limit::to_permission`]).

use bytes::Bytes;

use crate::core::mvcc::auth::Permission;
use crate::core::mvcc::prefix_limits::Limit;
use crate::core::proto::authpb;
use crate::core::proto::content::{Item, item};

/// Returns the item of a limit.
pub(crate) fn item_of_limit(limit: &Limit) -> Item {
    let Permission { access, key, range_end } = limit.to_permission();
    let key_permission = vec![authpb::Permission { perm_type: access as i32, key, range_end }];
    Item { item: Some(item::Item::Role(authpb::Role { name: Bytes::new(), key_permission })) }
}

/// Returns the limit that an item stands for.
pub(super) fn limit_of_item(item: &Item) -> Option<Limit> {
    let Some(item::Item::Role(authpb::Role { name, key_permission })) = &item.item else { return None };
    let ([], [permission]) = (&name[..], &key_permission[..]) else { return None };
    Limit::from_permission(&permission.key, &permission.range_end)
}
