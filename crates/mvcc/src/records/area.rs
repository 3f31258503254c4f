//! Areas of the engine. An area holds one content: the history, the compacted revision, the leases, the users
//! and the roles. A restore builds the new content in an area of its own while the present one is in use. When
//! the restore ends, the state changes to the other area, and nothing is copied.
//!
//! The keys in area 0 are those that [`super::layout`] describes. A key in another area has two parts more in
//! front: a byte that tells history from small state, and the number of the area.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::history::{History, HistoryError};
use super::layout;
use crate::Changes;

/// Number of bytes before the key in any area but 0.
const PREFIX: usize = 9;

/// Number of an area. It is the index of the log entry that began the restore, so no number is used twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Area(pub(crate) u64);

impl Area {
    /// Area of a store whose content was never replaced.
    pub(crate) const FIRST: Self = Self(0);

    /// Returns a view of the engine that shows the keys of this area without their prefix.
    pub fn of(self, history: &dyn History) -> AreaHistory<'_> {
        AreaHistory { history, area: self }
    }

    /// Returns the beginning of all keys in this area. `kind` is the first byte of the key without the prefix.
    pub(crate) fn prefix(self, kind: u8) -> [u8; PREFIX] {
        let mut prefix = [0; PREFIX];
        if let Some((first, number)) = prefix.split_first_mut() {
            *first = if kind == layout::HISTORY { layout::AREA_HISTORY } else { layout::AREA_SMALL };
            number.copy_from_slice(&self.0.to_be_bytes());
        }
        prefix
    }

    /// Returns the key under which the engine stores a key of this area.
    pub(crate) fn stored(self, key: &[u8]) -> Bytes {
        if self == Self::FIRST {
            return Bytes::copy_from_slice(key);
        }
        [&self.prefix(key.first().copied().unwrap_or_default()), key].concat().into()
    }

    /// Moves keys and values of this area to where the engine stores them.
    pub(crate) fn place(self, changes: &mut Changes) {
        if self == Self::FIRST {
            return;
        }
        for key in changes.puts.iter_mut().map(|(key, _)| key).chain(&mut changes.deletes) {
            *key = self.stored(key);
        }
    }

    /// Returns the area of a stored key, and the key without its prefix.
    pub(crate) fn split(stored: &Bytes) -> (Self, Bytes) {
        match stored.split_first_chunk::<PREFIX>() {
            Some(([layout::AREA_HISTORY | layout::AREA_SMALL, number @ ..], _)) => {
                (Self(u64::from_be_bytes(*number)), stored.slice(PREFIX..))
            }
            _ => (Self::FIRST, stored.clone()),
        }
    }

    /// Returns the key without the prefix of this area, or `None` if it is stored elsewhere.
    pub fn strip(self, stored: &Bytes) -> Option<Bytes> {
        if self == Self::FIRST {
            return Some(stored.clone());
        }
        let key = stored.get(PREFIX..)?;
        (stored.get(..PREFIX)? == self.prefix(*key.first()?)).then(|| stored.slice(PREFIX..))
    }
}

/// Read access to the keys of one area.
#[derive(Clone, Copy)]
pub struct AreaHistory<'a> {
    history: &'a dyn History,
    area: Area,
}

impl History for AreaHistory<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, HistoryError> {
        if self.area == Area::FIRST {
            return self.history.get(key);
        }
        self.history.get(&self.area.stored(key))
    }

    fn floor(&self, key: &[u8]) -> Result<Option<(Bytes, Bytes)>, HistoryError> {
        if self.area == Area::FIRST {
            return self.history.floor(key);
        }
        let found = self.history.floor(&self.area.stored(key))?;
        Ok(found.and_then(|(key, value)| Some((self.area.strip(&key)?, value))))
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<(), HistoryError> {
        if self.area == Area::FIRST {
            return self.history.scan(from, to, visit);
        }
        let area = self.area;
        // A span that ends where another kind of keys begins ends with the area.
        let end = if to.first() == from.first() {
            area.stored(to)
        } else {
            let next = Area(area.0.saturating_add(1));
            Bytes::copy_from_slice(&next.prefix(from.first().copied().unwrap_or_default()))
        };
        self.history.scan(&area.stored(from), &end, &mut |key, value| match area.strip(&key) {
            Some(key) => visit(key, value),
            None => ControlFlow::Continue(()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::Memory;

    #[test]
    fn an_area_shows_its_own_keys_only() {
        let mut engine = Memory::default();
        for (area, value) in [(0, "zero"), (7, "seven"), (8, "eight")] {
            let put = |key: &'static str| {
                (Bytes::from_static(key.as_bytes()), Bytes::from_static(value.as_bytes()))
            };
            let mut changes = Changes { puts: vec![put("h1"), put("h3"), put("sl1")], deletes: Vec::new() };
            Area(area).place(&mut changes);
            engine.write(&changes);
        }
        assert_eq!(engine.0.len(), 9);
        for (area, expected) in [(0, "zero"), (7, "seven"), (8, "eight")] {
            let view = Area(area).of(&engine);
            assert_eq!(view.get(b"sl1").unwrap().unwrap(), expected);
            assert_eq!(view.get(b"h2").unwrap(), None);
            assert_eq!(view.floor(b"h2").unwrap().unwrap(), ("h1".into(), expected.into()));
            assert_eq!(view.floor(b"h0").unwrap(), None, "not the last one of the area before");
            for (from, to, keys) in
                [("h", "i", vec!["h1", "h3"]), ("h2", "h3", vec![]), ("s", "t", vec!["sl1"])]
            {
                let mut found = Vec::new();
                let mut visit = |key: Bytes, value: Bytes| {
                    assert_eq!(value, expected);
                    found.push(key);
                    ControlFlow::Continue(())
                };
                view.scan(from.as_bytes(), to.as_bytes(), &mut visit).unwrap();
                assert_eq!(found, keys, "{area} {from}");
            }
        }
    }
}
