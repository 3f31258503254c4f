//! The existing keys of a backup: what a restore into a running cluster writes.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::vec::IntoIter;

use bytes::Bytes;

use super::limit_items::limit_of_item;
use super::{BackupError, Content, counted_bytes};
use crate::proto::content::item::Item as Kind;
use crate::proto::content::{Head, Item};

/// Result of reading a whole content once. It holds eight bytes for each existing key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// What precedes the items. The size is that of the existing keys, as the quota counts it.
    pub head: Head,
    /// Number of existing keys.
    pub keys: u64,
    /// Number of leases.
    pub leases: u64,
    /// Number of users.
    pub users: u64,
    /// Number of limits of prefixes.
    pub limits: u64,
    /// Positions of the last changes of existing keys among all changes, in order.
    live: Vec<u64>,
}

/// Reads a content to its end, and so verifies it.
///
/// # Errors
/// Those of [`Content::next`].
pub fn survey(content: &mut dyn Content) -> Result<Survey, BackupError> {
    let mut survey = Survey { head: *content.head(), ..Survey::default() };
    let mut last: BTreeMap<Bytes, (u64, u64)> = BTreeMap::new();
    let mut changes = 0;
    while let Some(item) = content.next()? {
        let size = counted_bytes(&item);
        survey.limits += u64::from(limit_of_item(&item).is_some());
        match item.item {
            Some(Kind::Change(change)) => {
                if change.deleted {
                    last.remove(&change.key);
                } else if let Some(known) = last.get_mut(&change.key) {
                    *known = (changes, size);
                } else {
                    // Copied, because the key is a slice of a larger buffer.
                    last.insert(Bytes::copy_from_slice(&change.key), (changes, size));
                }
                changes += 1;
            }
            Some(Kind::Lease(_)) => survey.leases += 1,
            Some(Kind::User(_)) => survey.users += 1,
            Some(Kind::Role(_)) | None => {}
        }
    }
    survey.keys = last.len() as u64;
    survey.head.bytes = last.values().map(|(_, size)| size).sum();
    survey.live = last.into_values().map(|(position, _)| position).collect();
    survey.live.sort_unstable();
    Ok(survey)
}

impl Survey {
    /// Returns the leases, roles, users and existing keys of `content`: the surveyed one, opened again.
    pub fn select(self, content: Box<dyn Content>) -> impl Content {
        Selected { content, head: self.head, live: self.live.into_iter().peekable(), position: 0 }
    }
}

/// A content without changes that later ones have replaced.
#[derive(Debug)]
struct Selected {
    content: Box<dyn Content>,
    head: Head,
    live: Peekable<IntoIter<u64>>,
    /// Number of changes that were read.
    position: u64,
}

impl Content for Selected {
    fn head(&self) -> &Head {
        &self.head
    }

    fn next(&mut self) -> Result<Option<Item>, BackupError> {
        while let Some(item) = self.content.next()? {
            if !matches!(item.item, Some(Kind::Change(_))) {
                return Ok(Some(item));
            }
            self.position += 1;
            if self.live.next_if_eq(&(self.position - 1)).is_some() {
                return Ok(Some(item));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::content::{Change, Lease};

    #[derive(Clone, Debug)]
    struct Listed(Head, IntoIter<Item>);

    impl Content for Listed {
        fn head(&self) -> &Head {
            &self.0
        }

        fn next(&mut self) -> Result<Option<Item>, BackupError> {
            Ok(self.1.next())
        }
    }

    #[test]
    fn each_existing_key_comes_once_in_its_newest_form() {
        let change = |revision, key: &'static str, deleted| {
            let key = key.as_bytes().into();
            Item::from(Kind::Change(Change { revision, key, deleted, ..Change::default() }))
        };
        let lease = Item::from(Kind::Lease(Lease { id: 7, ttl: 60 }));
        let items = vec![
            lease.clone(),
            change(2, "a", false),
            change(3, "b", false),
            change(4, "a", false),
            change(5, "b", true),
            change(6, "c", false),
            change(7, "c", true),
            change(8, "c", false),
        ];
        let expected = vec![lease, change(4, "a", false), change(8, "c", false)];
        let content = Listed(Head { revision: 8, ..Head::default() }, items.into_iter());
        let found = survey(&mut content.clone()).unwrap();
        assert_eq!((found.keys, found.leases, found.users), (2, 1, 0));
        assert_eq!(found.head.bytes, expected.iter().map(counted_bytes).sum::<u64>());
        let mut selected = found.select(Box::new(content));
        assert_eq!(selected.head().revision, 8);
        let mut items = Vec::new();
        while let Some(item) = selected.next().unwrap() {
            items.push(item);
        }
        assert_eq!(items, expected);
    }
}
