//! The permissions of a role of etcd, as a list that Setstone accepts and that has the same effect. Pure.

use std::collections::BTreeMap;

use crate::mvcc::auth::Access;
use crate::proto::authpb::Permission;

/// Returns the permissions with one for each range, and without those that allow nothing.
///
/// etcd can hold several permissions on one range, and allows what any of them allows; here the last one would replace
/// the others. Older versions also store ranges without a key in them, which are refused today.
pub(super) fn with_same_effect(permissions: Vec<Permission>) -> Vec<Permission> {
    let mut merged: Vec<Permission> = Vec::new();
    let mut places = BTreeMap::new();
    for permission in permissions.into_iter().filter(has_keys) {
        let range = (permission.key.clone(), permission.range_end.clone());
        let place = *places.entry(range).or_insert(merged.len());
        match merged.get_mut(place) {
            Some(known) if known.perm_type != permission.perm_type => {
                known.perm_type = i32::from(Access::ReadWrite as u8);
            }
            Some(_) => {}
            None => merged.push(permission),
        }
    }
    merged
}

/// Returns whether a permission allows anything. etcd sorts an empty key behind all others, and ignores an unknown kind
/// of access.
fn has_keys(Permission { perm_type, key, range_end }: &Permission) -> bool {
    let is_known = u64::try_from(*perm_type).ok().and_then(Access::from_number).is_some();
    is_known && !key.is_empty() && (range_end.is_empty() || range_end.as_ref() == [0] || key < range_end)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(all: &[(i32, &'static str, &'static str)]) -> Vec<Permission> {
        let one = |&(perm_type, key, range_end): &(i32, &'static str, &'static str)| Permission {
            perm_type,
            key: key.into(),
            range_end: range_end.into(),
        };
        all.iter().map(one).collect()
    }

    #[test]
    fn permissions_on_one_range_add_up_and_empty_ones_go() {
        // 0 reads, 1 writes, 2 does both.
        let usual = list(&[(0, "a", ""), (1, "a", "b"), (2, "c", "\0")]);
        assert_eq!(with_same_effect(usual.clone()), usual);
        for (first, second, both) in [(0, 1, 2), (2, 0, 2), (1, 2, 2), (0, 0, 0), (0, 9, 0), (-1, 1, 1)] {
            let stored = list(&[(0, "a", ""), (first, "a", "b"), (second, "a", "b")]);
            assert_eq!(with_same_effect(stored), list(&[(0, "a", ""), (both, "a", "b")]));
        }
        assert_eq!(with_same_effect(list(&[(2, "z", "a"), (2, "a", "a"), (2, "", "a"), (2, "", "\0")])), []);
    }
}
