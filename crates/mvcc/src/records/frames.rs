//! The compressed forms in which the values of a log entry have arrived. Commands hold raw values, and records store
//! these frames, so no member compresses a value a second time.

use std::collections::BTreeMap;

use bytes::Bytes;

/// Raw values with their frames, by the address of the value. Apply passes values on without a copy, and an address is
/// not used again while its value is here.
#[derive(Debug, Default)]
pub struct Frames {
    by_address: BTreeMap<usize, (Bytes, Bytes)>,
    raw_bytes: usize,
    saved_bytes: usize,
}

impl Frames {
    /// Notes that `raw` was decompressed from `frame`, which is shorter.
    pub fn add(&mut self, raw: Bytes, frame: Bytes) {
        self.raw_bytes += raw.len();
        self.saved_bytes += raw.len().saturating_sub(frame.len());
        self.by_address.insert(raw.as_ptr().addr(), (raw, frame));
    }

    /// Returns the frame from which this very value came.
    pub(crate) fn of(&self, value: &Bytes) -> Option<&Bytes> {
        let (raw, frame) = self.by_address.get(&value.as_ptr().addr())?;
        (raw.len() == value.len()).then_some(frame)
    }

    /// Returns the length of all values in bytes.
    pub fn raw_bytes(&self) -> usize {
        self.raw_bytes
    }

    /// Returns by how many bytes the frames are shorter than the values.
    pub fn saved_bytes(&self) -> usize {
        self.saved_bytes
    }
}
