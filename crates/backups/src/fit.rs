//! Whether a content fits into a store with a quota (docs/design/restore.md). A seed and a restore decide by the same
//! measure, which no store exceeds that was filled under the same quota.
//!
//! A key that a restore rewrites takes up to 10 bytes more, so a nearly full store of tiny keys can then be above its
//! quota.

use super::Content;
use crate::limits;
use crate::proto::content::Item;
use crate::proto::content::item::Item as Kind;

/// Least size of a stored put beside its key and value, in bytes: one for each field (`mvcc::records::record`).
const PUT_BYTES: usize = 7;

/// Returns the bytes of an item that count towards the quota. They depend neither on the format of the file nor on
/// revisions. Only puts count, because a full store still takes deletions, users and roles, and with
/// `--compact-near-quota` any number of leases.
pub fn counted_bytes(item: &Item) -> u64 {
    match &item.item {
        Some(Kind::Change(put)) if !put.deleted => (PUT_BYTES + put.key.len() + put.value.len()) as u64,
        Some(Kind::Change(_) | Kind::Lease(_) | Kind::Role(_) | Kind::User(_)) | None => 0,
    }
}

/// Refuses a content with this sum of [`counted_bytes`] if it is too large for a quota in bytes.
pub fn check_quota(bytes: u64, quota: u64) -> Result<(), String> {
    if bytes <= quota.saturating_add(quota / limits::RESTORE_QUOTA_EXCESS) {
        return Ok(());
    }
    Err(format!(
        "the backup has at least {bytes} bytes of keys and values, and the quota is {quota}: restart the members \
         with a higher --quota-backend-bytes"
    ))
}

/// Reads all of a content once. `quota` is in bytes, and negative if there is none.
pub fn check_fit(content: &mut dyn Content, quota: i64) -> Result<(), String> {
    let mut bytes = 0;
    while let Some(item) = content.next().map_err(|error| error.to_string())? {
        bytes += counted_bytes(&item);
    }
    u64::try_from(quota).map_or(Ok(()), |quota| check_quota(bytes, quota))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BackupError;
    use crate::proto::content::{Change, Head, Lease};

    #[derive(Debug)]
    struct Listed(Head, Vec<Kind>);

    impl Content for Listed {
        fn head(&self) -> &Head {
            &self.0
        }

        fn next(&mut self) -> Result<Option<Item>, BackupError> {
            Ok(self.1.pop().map(Item::from))
        }
    }

    #[test]
    fn the_puts_decide_and_not_the_size_of_the_file() {
        let fits = |bytes, value: usize, quota| {
            let put = Change { key: "key".into(), value: vec![0; value].into(), ..Change::default() };
            let deletion = Change { key: "key".into(), deleted: true, ..Change::default() };
            let items = vec![Kind::Change(deletion), Kind::Change(put), Kind::Lease(Lease { id: 1, ttl: 9 })];
            check_fit(&mut Listed(Head { bytes, ..Head::default() }, items), quota)
        };
        assert_eq!(fits(u64::MAX, 990, 800), Ok(()));
        assert!(fits(0, 991, 800).is_err_and(|why| why.contains("1001") && why.contains("--quota-backend")));
        assert_eq!(fits(0, 991, -1), Ok(()));
        assert_eq!(check_quota(u64::MAX, u64::MAX), Ok(()));
    }
}
