//! Labels that name a member.
//!
//! A member counts by node id, because its traffic with peers begins before it knows the member ids of the cluster.

use crate::identity::{MemberIds, NodeId};

/// etcd's labels whose values are member ids.
const LABELS: [&str; 5] = ["server_id=", "Local=", "Remote=", "To=", "From="];

/// Replaces the node ids in encoded metrics. Leaves their series out while the member ids are unknown.
pub(crate) fn with_member_ids(text: String, ids: Option<MemberIds>) -> String {
    if ids.is_some_and(|ids| !ids.are_own()) {
        return text;
    }
    text.split_inclusive('\n').filter_map(|line| relabel(line, ids)).collect()
}

fn relabel(line: &str, ids: Option<MemberIds>) -> Option<String> {
    let mut before = "";
    let parts = line.split('"').map(|part| {
        let label = std::mem::replace(&mut before, part).rsplit(['{', ',']).next().unwrap_or_default();
        match u64::from_str_radix(part, 16) {
            Ok(node) if LABELS.contains(&label) => Some(format!("{:x}", ids?.member(NodeId(node)))),
            _ => Some(part.to_owned()),
        }
    });
    Some(parts.collect::<Option<Vec<_>>>()?.join("\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ids_change_and_unknown_ids_are_not_shown() {
        let text = |id: u64| format!("a{{le=\"1\",To=\"{id:x}\"}} 1\nb{{ordinal=\"1\"}} 1\n");
        assert_eq!(with_member_ids(text(1), Some(MemberIds(7))), text(MemberIds(7).member(NodeId(1))));
        assert_eq!(with_member_ids(text(1), Some(MemberIds::default())), text(1));
        assert_eq!(with_member_ids(text(1), None), "b{ordinal=\"1\"} 1\n");
    }
}
