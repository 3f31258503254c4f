//! The small state of a snapshot, read without the history. Backups in another format are made from it.

use bytes::Bytes;

use super::small::{self, Item};
use crate::auth::{Auth, Pieces};
use crate::key_index::prefix_limits::Limit;
use crate::records::area::Area;
use crate::records::layout;
use crate::records::sealed::Damage;

/// What a snapshot holds beside keys and membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SavedState {
    /// Compacted revision; 0 if the store was never compacted.
    pub compacted: i64,
    /// Revision up to which dead changes were removed from the history.
    pub physically_compacted: i64,
    /// Ids of all leases with their times to live in seconds. As in etcd, ids are ordered as unsigned numbers.
    pub leases: Vec<(i64, i64)>,
    /// The prefix limits.
    pub limits: Vec<Limit>,
    /// Users, roles and permissions.
    pub auth: Auth,
}

/// Reads the small state from its items, in the order of their keys.
#[derive(Debug, Default)]
pub struct SavedStateReader {
    saved: SavedState,
    auth: Pieces,
}

impl SavedStateReader {
    /// Reads the present content in the items of a snapshot that are no records. Returns its area, too.
    pub fn of_snapshot(items: &[(Bytes, Bytes)]) -> Result<(Self, Area), Damage> {
        let named = items.iter().find(|(key, _)| key == layout::AREA);
        let area = match named.map(|(key, value)| small::read(key, value)).transpose()? {
            Some(Item::Area(area, _)) => area,
            _ => Area::FIRST,
        };
        let mut reader = Self::default();
        for (key, value) in items {
            if let Some(key) = area.strip(key).filter(|key| key.first() == Some(&layout::SMALL)) {
                reader.read(&key, value)?;
            }
        }
        Ok((reader, area))
    }

    /// Reads an item.
    ///
    /// # Errors
    /// Returns the damage of the item.
    pub fn read(&mut self, key: &[u8], value: &[u8]) -> Result<(), Damage> {
        match small::read(key, value)? {
            Item::Compacted(revision) => self.saved.compacted = revision,
            Item::Progress(progress) => self.saved.physically_compacted = progress.done,
            Item::Lease(id, lease) => self.saved.leases.push((id, lease.ttl)),
            Item::Limit(limit) => self.saved.limits.push(limit),
            Item::Auth(item) => self.auth.add(item),
            _ => {}
        }
        Ok(())
    }

    /// Returns the state after the last item.
    ///
    /// # Errors
    /// Returns the damage of a user or role of which a part is missing.
    pub fn finish(self) -> Result<SavedState, Damage> {
        let auth = self.auth.finish().map_err(|(_, damage)| damage)?;
        Ok(SavedState { auth, ..self.saved })
    }
}
