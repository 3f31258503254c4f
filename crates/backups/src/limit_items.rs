//! The one conversion between prefix limits and the items of a content. The released message has no kind for a limit, so it
//! travels as a role without a name, as `proto/setstone/content.proto` describes.

use bytes::Bytes;

use crate::mvcc::prefix_limits::{Amount, Limit};
use crate::proto::authpb;
use crate::proto::content::{Item, item};

/// Returns the item of a limit.
pub fn item_of_limit(limit: &Limit) -> Item {
    let (key, range_end) = (limit.prefix.clone(), limit.most.encode());
    let key_permission = vec![authpb::Permission { key, range_end, ..authpb::Permission::default() }];
    let role = item::Item::Role(authpb::Role { name: Bytes::new(), key_permission });
    Item { limit_name: limit.name.clone(), ..role.into() }
}

/// Returns the limit that an item stands for.
pub fn limit_of_item(item: &Item) -> Option<Limit> {
    let Some(item::Item::Role(authpb::Role { name, key_permission })) = &item.item else { return None };
    let ([], [permission]) = (&name[..], &key_permission[..]) else { return None };
    // Copied, because the key is a slice of a larger buffer.
    Some(Limit {
        prefix: Bytes::copy_from_slice(&permission.key),
        most: Amount::decode(&permission.range_end)?,
        name: item.limit_name.clone(),
    })
}
