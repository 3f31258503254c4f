//! Limits on the live keys and bytes of prefixes (`docs/design/sharing.md`). Only the limits are stored. The key index
//! counts their use.
//!
//! Setting a limit visits each key of the prefix once, so its entry runs like a large deletion.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use crate::identity::Level;
use crate::limits;
use crate::records::tally::Tally;

/// The first level at which a limit has a name.
pub const LIMIT_NAMES_LEVEL: Level = Level(7);

/// A number of keys, and the size of these keys with their raw values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    pub keys: u64,
    pub bytes: u64,
}

impl Amount {
    /// Returns the amount of a key with a value of this size; nothing if the key has no value.
    pub(crate) fn of(key: &[u8], size: Option<usize>) -> Self {
        size.map_or_else(Self::default, |size| Self { keys: 1, bytes: (key.len() + size) as u64 })
    }

    /// Returns the amount after `before`, which is a part of it, has become `after`.
    pub(crate) fn changed(self, before: Self, after: Self) -> Self {
        Self { keys: self.keys + after.keys - before.keys, bytes: self.bytes + after.bytes - before.bytes }
    }

    /// Returns both numbers as backups store them: the keys, then the bytes, each big-endian.
    pub fn encode(self) -> Bytes {
        [self.keys, self.bytes].map(u64::to_be_bytes).concat().into()
    }

    /// Reads the result of [`Amount::encode`]; `None` if the length is wrong.
    pub fn decode(encoded: &[u8]) -> Option<Self> {
        let (&[keys, bytes], []) = encoded.as_chunks() else { return None };
        Some(Self { keys: u64::from_be_bytes(keys), bytes: u64::from_be_bytes(bytes) })
    }
}

impl std::iter::Sum for Amount {
    fn sum<I: Iterator<Item = Self>>(amounts: I) -> Self {
        amounts.fold(Self::default(), |sum, one| sum.changed(Self::default(), one))
    }
}

/// The limit of a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limit {
    pub prefix: Bytes,
    /// The maximum. A number that is 0 has none.
    pub most: Amount,
    /// The label of its metrics; empty for none. Limits may share one. No digest includes it, so a standby that has
    /// dropped it still equals its source.
    pub name: String,
}

impl Limit {
    /// Returns a copy as a cluster at `level` stores it. Older members ignore the name in an entry, so all must drop it.
    pub(crate) fn at_level(&self, level: Level) -> Self {
        let name = if level >= LIMIT_NAMES_LEVEL { self.name.clone() } else { String::new() };
        // A slice would keep all of the log entry in memory.
        Self { prefix: Bytes::copy_from_slice(&self.prefix), most: self.most, name }
    }

    /// Checks the form of a limit.
    pub fn check(&self) -> Result<(), String> {
        let (length, most) = (self.prefix.len(), limits::LIMITED_PREFIX_BYTES);
        if !(1..=most).contains(&length) {
            return Err(format!("the prefix of a limit has {length} bytes; use 1 to {most}"));
        }
        if self.most == Amount::default() {
            return Err("a limit needs a number of bytes or keys above 0".into());
        }
        limits::check_limit_name(&self.name)
    }

    /// Returns the larger of the two fractions of the limit that `used` takes.
    pub fn fraction(&self, used: Amount) -> f64 {
        let of = |used: u64, most: u64| if most == 0 { 0.0 } else { used as f64 / most as f64 };
        of(used.keys, self.most.keys).max(of(used.bytes, self.most.bytes))
    }

    /// Returns why the use may not change from `used` to `after`. A number that does not grow is never too high.
    pub(crate) fn exceeded(&self, used: Amount, after: Amount) -> Option<String> {
        let numbers = [
            ("keys", self.most.keys, used.keys, after.keys),
            ("bytes", self.most.bytes, used.bytes, after.bytes),
        ];
        let (unit, most, used, after) =
            numbers.into_iter().find(|(_, most, used, after)| *most > 0 && after > most.max(used))?;
        let (prefix, more) = (self.prefix.escape_ascii(), after - used);
        Some(format!("\"{prefix}\" may have {most} {unit} and has {used}; the write would add {more}"))
    }

    pub(crate) fn tally(&self) -> Tally {
        Tally::of(&[self.most.keys as i64, self.most.bytes as i64], &[&self.prefix])
    }

    fn tally_of_name(&self) -> Tally {
        Tally::of(&[], &[&self.prefix, self.name.as_bytes()])
    }
}

/// A change of the limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LimitCommand {
    /// Adds a limit, or replaces that of the same prefix.
    Set(Limit),
    /// Removes the limit of a prefix.
    Remove(Bytes),
}

/// The prefixes whose limits an entry has changed, each with whether it had one before.
pub(crate) type TouchedLimits = BTreeMap<Bytes, bool>;

/// All limits by their prefixes, each with its use. No prefix begins with another one.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct PrefixLimits {
    all: BTreeMap<Bytes, (Limit, Amount)>,
    tally: Tally,
    tally_of_names: Tally,
}

impl PrefixLimits {
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns the limits in the order of their prefixes, each with its use.
    pub fn iter(&self) -> impl Iterator<Item = &(Limit, Amount)> {
        self.all.values()
    }

    /// Returns the limit of exactly this prefix.
    pub fn get(&self, prefix: &[u8]) -> Option<&Limit> {
        self.all.get(prefix).map(|(limit, _)| limit)
    }

    /// Returns the limit that applies to a key.
    pub fn of_key(&self, key: &[u8]) -> Option<&(Limit, Amount)> {
        let (prefix, found) = self.all.range::<[u8], _>(up_to(key)).next_back()?;
        key.starts_with(prefix).then_some(found)
    }

    /// Returns the limits that apply to any key with this prefix.
    pub fn overlapping<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = &'a (Limit, Amount)> {
        let later = self.all.range::<[u8], _>((Bound::Excluded(prefix), Bound::Unbounded));
        let below = later.take_while(move |(other, _)| other.starts_with(prefix)).map(|(_, found)| found);
        self.of_key(prefix).into_iter().chain(below)
    }

    /// Returns the tally of the limits, without their use and their names.
    pub fn tally(&self) -> Tally {
        self.tally
    }

    /// Returns a tally that changes with any name.
    pub fn tally_of_names(&self) -> Tally {
        self.tally_of_names
    }

    /// Checks that a limit may be set.
    pub(crate) fn check_new(&self, new: &Limit) -> Result<(), String> {
        new.check()?;
        match self.overlapping(&new.prefix).next() {
            Some((other, _)) if other.prefix == new.prefix => Ok(()),
            Some((other, _)) => Err(format!(
                "limits do not nest, and \"{}\" has one; remove that first",
                other.prefix.escape_ascii()
            )),
            None if self.all.len() >= limits::LIMITED_PREFIXES => {
                Err(format!("{} prefixes have a limit, which is the maximum", self.all.len()))
            }
            None => Ok(()),
        }
    }

    /// Adds the limit of a prefix that has none.
    pub(crate) fn insert(&mut self, limit: Limit, used: Amount) {
        self.tally += limit.tally();
        self.tally_of_names += limit.tally_of_name();
        self.all.insert(limit.prefix.clone(), (limit, used));
    }

    /// Removes the limit of a prefix, and returns its use.
    pub(crate) fn remove(&mut self, prefix: &[u8]) -> Option<Amount> {
        let (limit, used) = self.all.remove(prefix)?;
        self.tally -= limit.tally();
        self.tally_of_names -= limit.tally_of_name();
        Some(used)
    }

    /// Counts a change of `key` from a value of one size to one of another.
    pub(super) fn count_change(&mut self, key: &[u8], before: Option<usize>, after: Option<usize>) {
        if let Some((prefix, (_, used))) = self.all.range_mut::<[u8], _>(up_to(key)).next_back()
            && key.starts_with(prefix)
        {
            *used = used.changed(Amount::of(key, before), Amount::of(key, after));
        }
    }
}

fn up_to(key: &[u8]) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (Bound::Unbounded, Bound::Included(key))
}
