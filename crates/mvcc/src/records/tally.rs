//! Sums of checksums, from which the digest of the content is made ([`crate::checks::digest`]). Items can be added and
//! removed in any order.
//!
//! Tallies are stored, and members of different versions compare them. The functions here must never change.
//!
//! A change costs 60 ns with a value of 16 bytes, 90 ns with 256 bytes, and 250 ns with 4 KiB (`Tally::of_change` in a
//! loop, keys of 40 bytes, `opt-level=2`, AMD EPYC).

use std::fmt;

use super::record::{Entry, Stored};

/// Number of some items, and the sum of their checksums.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub(crate) count: u64,
    pub(crate) sum: u64,
}

impl Tally {
    /// Returns the tally of one item with these numbers and byte strings.
    pub(crate) fn of(numbers: &[i64], strings: &[&[u8]]) -> Self {
        let crc = strings.iter().fold(0, |crc, string| setstone_types::crc::crc32c_append(crc, string));
        Self::of_checksum(numbers, strings.iter().map(|string| string.len()), crc)
    }

    /// The same for strings with these lengths and this CRC32C.
    fn of_checksum(numbers: &[i64], lengths: impl IntoIterator<Item = usize>, crc: u32) -> Self {
        let lengths = lengths.into_iter().map(|length| length as u64);
        let numbers = numbers.iter().map(|number| *number as u64).chain(lengths);
        Self { count: 1, sum: numbers.fold(u64::from(crc), |sum, number| mix(sum) ^ number) }.mixed()
    }

    /// Returns the tally of one change, over the fields that a record stores.
    pub(crate) fn of_change(entry: &Entry) -> Self {
        Self::of_fields(entry, entry.value.len(), entry.checksum())
    }

    /// Returns the same as [`Self::of_change`], and decompresses nothing.
    pub(crate) fn of_stored(stored: &Stored) -> Self {
        Self::of_fields(&stored.entry, stored.value_length(), stored.checksum())
    }

    fn of_fields(entry: &Entry, value_length: usize, crc: u32) -> Self {
        let Entry { revision, tombstone, create, version, lease, ref key, .. } = *entry;
        let lengths = [key.len(), value_length];
        if tombstone {
            Self::of_checksum(&[revision.main, revision.sub], lengths, crc)
        } else {
            Self::of_checksum(&[revision.main, revision.sub, create, version, lease], lengths, crc)
        }
    }

    /// Returns the tally of one lease. Its remaining time and the position of its grant are no content.
    pub(crate) fn of_lease(id: i64, ttl: i64) -> Self {
        Self::of(&[id, ttl], &[])
    }

    fn mixed(self) -> Self {
        Self { sum: mix(self.sum), ..self }
    }
}

/// One step of `SplitMix64`, a permutation. A CRC is linear: without this, two values that change places could
/// leave the sum as it is.
fn mix(number: u64) -> u64 {
    let number = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

impl std::ops::AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.count = self.count.wrapping_add(other.count);
        self.sum = self.sum.wrapping_add(other.sum);
    }
}

impl std::ops::SubAssign for Tally {
    fn sub_assign(&mut self, other: Self) {
        self.count = self.count.wrapping_sub(other.count);
        self.sum = self.sum.wrapping_sub(other.sum);
    }
}

impl std::iter::Sum for Tally {
    fn sum<I: Iterator<Item = Self>>(tallies: I) -> Self {
        let mut all = Self::default();
        tallies.for_each(|one| all += one);
        all
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with the sum {:016x}", self.count, self.sum)
    }
}
