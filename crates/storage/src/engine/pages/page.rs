//! The form of a page: records in the order of their keys, one after the other.
//!
//! A record is the length of its key and that of its value (4 bytes each, little-endian), the key, and the value.

use std::ops::Bound;

use bytes::{BufMut, Bytes};

/// Length of a record besides its key and value, in bytes.
const LENGTHS: usize = 8;

/// Returns the length of a record in a page, in bytes.
pub(super) fn record_length(key: &[u8], value: &[u8]) -> usize {
    LENGTHS + key.len() + value.len()
}

/// Appends a record to the bytes of a page.
pub(super) fn push(page: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    page.put_u32_le(key.len() as u32);
    page.put_u32_le(value.len() as u32);
    page.put_slice(key);
    page.put_slice(value);
}

/// A page in memory. Its checksum was right, so its form is, too.
#[derive(Clone, Debug, Default)]
pub(super) struct Page(Bytes);

impl Page {
    pub(super) fn new(bytes: Bytes) -> Self {
        Self(bytes)
    }

    /// Returns the bytes.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns whether the first record has this key. A checksum alone accepts a page that belongs elsewhere.
    pub(super) fn begins_with(&self, first: &[u8]) -> bool {
        self.records().next().is_some_and(|(key, _)| key == first)
    }

    /// Returns the records in order.
    pub(super) fn records(&self) -> Records<'_> {
        Records { rest: &self.0 }
    }

    /// Returns the records in order, as slices that keep the page in memory.
    pub(super) fn slices(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        self.records().map(|(key, value)| (self.0.slice_ref(key), self.0.slice_ref(value)))
    }

    /// Returns the last record up to `end`.
    pub(super) fn floor(&self, end: Bound<&[u8]>) -> Option<(Bytes, Bytes)> {
        let is_within = |key: &[u8]| match end {
            Bound::Included(end) => key <= end,
            Bound::Excluded(end) => key < end,
            Bound::Unbounded => true,
        };
        let (key, value) = self.records().take_while(|(key, _)| is_within(key)).last()?;
        Some(self.owned(key, value))
    }

    /// Returns one of its records. A value that fills most of the page is a slice of it. Others are copies, which do not
    /// keep the page in memory.
    pub(super) fn owned(&self, key: &[u8], value: &[u8]) -> (Bytes, Bytes) {
        if value.len() > self.0.len() / 2 {
            return (Bytes::copy_from_slice(key), self.0.slice_ref(value));
        }
        copy(key, value)
    }
}

/// Returns a copy of a record.
pub(super) fn copy(key: &[u8], value: &[u8]) -> (Bytes, Bytes) {
    (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))
}

/// Iterator over the keys and values of a page.
pub(super) struct Records<'a> {
    rest: &'a [u8],
}

impl<'a> Iterator for Records<'a> {
    type Item = (&'a [u8], &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let (key_length, rest) = self.rest.split_first_chunk()?;
        let (value_length, rest) = rest.split_first_chunk()?;
        let (key, rest) = rest.split_at_checked(u32::from_le_bytes(*key_length) as usize)?;
        let (value, rest) = rest.split_at_checked(u32::from_le_bytes(*value_length) as usize)?;
        self.rest = rest;
        Some((key, value))
    }
}
