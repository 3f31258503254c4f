//! Events of a watch as changes to repeat. Pure.

use prost::Message as _;

use crate::client::content::{Change, Item, item};
use crate::client::{EventKind, WatchEvent};
use crate::limits;

/// Splits events into batches of complete revisions. The events begin with the first one of a revision, and are all
/// that happened.
pub(super) fn batches(events: Vec<WatchEvent>) -> Vec<Vec<Change>> {
    let mut batches: Vec<Vec<Change>> = Vec::new();
    let mut bytes = 0;
    let mut events = events.into_iter().peekable();
    while let Some(first) = events.next() {
        let revision = first.kv.mod_revision;
        let rest = std::iter::from_fn(|| events.next_if(|event| event.kv.mod_revision == revision));
        // etcd delivers the changes of a transaction in their order.
        let numbered = std::iter::once(first).chain(rest).zip(0..);
        let changes: Vec<Change> = numbered.map(|(event, sub)| change(event, sub)).collect();
        let size: usize = changes.iter().map(Change::encoded_len).sum();
        match batches.last_mut() {
            Some(batch)
                if bytes + size <= limits::RESTORE_PIECE_BYTES
                    && batch.len() + changes.len() <= limits::RESTORE_PIECE_ITEMS =>
            {
                bytes += size;
                batch.extend(changes);
            }
            _ => {
                bytes = size;
                batches.push(changes);
            }
        }
    }
    batches
}

fn change(event: WatchEvent, sub: i64) -> Change {
    let (kv, deleted) = (event.kv, event.kind == EventKind::Delete);
    let change = Change { revision: kv.mod_revision, sub, deleted, key: kv.key, ..Change::default() };
    if deleted {
        return change;
    }
    Change {
        create_revision: kv.create_revision,
        version: kv.version,
        lease: kv.lease,
        value: kv.value,
        ..change
    }
}

/// Returns an item with a change.
pub(super) fn item(change: Change) -> Item {
    Item::from(item::Item::Change(change))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::KeyValue;

    fn event(mod_revision: i64, size: usize) -> WatchEvent {
        let kv = KeyValue { mod_revision, value: vec![0; size].into(), ..KeyValue::default() };
        WatchEvent { kind: EventKind::Put, kv, previous: None }
    }

    #[test]
    fn a_revision_is_never_split_and_its_changes_are_numbered() {
        let large = limits::RESTORE_PIECE_BYTES * 2 / 3;
        let events =
            vec![event(5, 1), event(5, 1), event(6, 1), event(7, large), event(7, large), event(8, 9)];
        let revisions = |batch: &Vec<Change>| batch.iter().map(|c| (c.revision, c.sub)).collect::<Vec<_>>();
        let found: Vec<_> = batches(events).iter().map(revisions).collect();
        assert_eq!(found, [vec![(5, 0), (5, 1), (6, 0)], vec![(7, 0), (7, 1)], vec![(8, 0)]]);
        let many = (0..=limits::RESTORE_PIECE_ITEMS as i64).map(|revision| event(revision, 0)).collect();
        assert_eq!(batches(many).iter().map(Vec::len).collect::<Vec<_>>(), [limits::RESTORE_PIECE_ITEMS, 1]);
        assert!(batches(Vec::new()).is_empty());
    }
}
