//! Digest of the content (`docs/design/digest.md`). Apply keeps it up, and whatever reads a whole state computes it
//! again. So a loss is noticed even if every item that is left is sound.
//!
//! The tally of the history covers the changes that the engine holds: apply adds them, and physical compaction
//! subtracts them. Once that has caught up, the digest depends on the logical content alone.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;

use crate::State;
use crate::auth::{Auth, Pieces};
use crate::cluster_state::alarm::AlarmKind;
use crate::cluster_state::cluster::Touched;
use crate::limits;
use crate::persistence::load::{HistoryReader, Reason};
use crate::persistence::small::{self, Item};
use crate::records::area::Area;
use crate::records::layout;
use crate::records::tally::Tally;
use crate::state::NEVER;

/// Digest of a content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest {
    /// Number of existing keys.
    keys: u64,
    pub(crate) history: Tally,
    /// The history of a restore that has not ended.
    staged: Tally,
    pub(crate) small: SmallDigest,
}

/// Digest of the content beside the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SmallDigest {
    compacted: i64,
    leases: Tally,
    /// Users, roles, the status of authentication, and the limits of prefixes.
    auth: Tally,
}

/// A content is not the one that was applied. This is proof of damage.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    /// A part has other items.
    #[error(
        "the content does not match its digest: of {part} there are {found}, but {expected} were written"
    )]
    Items { part: &'static str, expected: Tally, found: Tally },
    /// A number differs.
    #[error("the content does not match its digest: {name} is {found}, but should be {expected}")]
    Number { name: &'static str, expected: i64, found: i64 },
    /// An item is damaged, so there is no digest to compare.
    #[error("an item of the content is damaged: {0}")]
    Damaged(#[from] Reason),
    /// The engine could not be read.
    #[error("a part of the content cannot be read")]
    Unreadable,
}

pub(super) fn check_items(part: &'static str, expected: Tally, found: Tally) -> Result<(), Mismatch> {
    if expected == found { Ok(()) } else { Err(Mismatch::Items { part, expected, found }) }
}

fn check_number(name: &'static str, expected: i64, found: i64) -> Result<(), Mismatch> {
    if expected == found { Ok(()) } else { Err(Mismatch::Number { name, expected, found }) }
}

impl SmallDigest {
    pub(crate) fn check(&self, found: &Self) -> Result<(), Mismatch> {
        check_number("the compacted revision", self.compacted, found.compacted)?;
        check_items("the leases", self.leases, found.leases)?;
        check_items("the users, roles and their settings", self.auth, found.auth)
    }
}

impl Digest {
    /// Checks that `found` is this digest.
    pub fn check(&self, found: &Self) -> Result<(), Mismatch> {
        check_items("the changes of keys", self.history, found.history)?;
        check_items("the changes of an open restore", self.staged, found.staged)?;
        check_number("the number of keys", self.keys as i64, found.keys as i64)?;
        self.small.check(&found.small)
    }

    /// Returns the number of existing keys.
    pub fn keys(&self) -> u64 {
        self.keys
    }

    /// Returns the number of changes in the history.
    pub fn changes(&self) -> u64 {
        self.history.count
    }

    /// Returns the digest of the same content without an open restore.
    #[must_use]
    pub fn without_restore(self) -> Self {
        Self { staged: Tally::default(), ..self }
    }

    /// Returns the numbers that are stored and sent.
    pub fn numbers(&self) -> Vec<u64> {
        let Self { keys, history, staged, small: SmallDigest { compacted, leases, auth } } = *self;
        let mut numbers = Vec::with_capacity(10);
        numbers.extend([keys, compacted as u64]);
        numbers.extend([history, staged, leases, auth].iter().flat_map(|tally| [tally.count, tally.sum]));
        numbers
    }

    /// Returns the digest with these [`numbers`](Self::numbers); `None` if they are too few or too many.
    pub fn from_numbers(numbers: &[u64]) -> Option<Self> {
        let (&[[keys, compacted], history, staged, leases, auth], []) = numbers.as_chunks() else {
            return None;
        };
        let [history, staged, leases, auth] =
            [history, staged, leases, auth].map(|[count, sum]| Tally { count, sum });
        Some(Self { keys, history, staged, small: SmallDigest { compacted: compacted as i64, leases, auth } })
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { keys, history, staged, small: SmallDigest { compacted, leases, auth } } = self;
        write!(f, "keys {keys}, compacted at {compacted}, changes {history}, leases {leases}, ")?;
        write!(f, "users, roles and settings {auth}, changes of an open restore {staged}")
    }
}

impl State {
    /// Returns the digest of what the engine holds.
    pub fn digest(&self) -> Digest {
        let mut auth = self.auth_tally;
        auth += self.auth.status_tally();
        auth += self.limits().tally();
        Digest {
            keys: self.index.live() as u64,
            history: self.history_tally,
            staged: self.staged.as_ref().map_or_else(Tally::default, |staged| staged.content.history_tally),
            small: SmallDigest { compacted: self.compacted, leases: self.leases.tally(), auth },
        }
    }

    /// Returns the digest of the logical content, which is equal on all members at the same log entry. Returns
    /// `None` while physical compaction has dead changes to remove.
    pub fn logical_digest(&self) -> Option<Digest> {
        (self.progress.done >= self.compacted).then(|| self.digest())
    }

    /// Keeps the logical digest after the log entry `index`, if that is one of the entries at which all members do.
    pub(crate) fn keep_digest(&mut self, index: u64, touched: &Touched) {
        if touched.alarms.iter().any(|(alarm, _)| alarm.kind == AlarmKind::Corrupt) {
            // A difference that was reported and mended must not raise the alarm again.
            self.kept_digests.clear();
        } else if index.is_multiple_of(limits::DIGEST_EVERY_ENTRIES)
            && let Some(digest) = self.logical_digest()
        {
            if self.kept_digests.len() >= limits::DIGESTS_KEPT {
                self.kept_digests.pop_front();
            }
            self.kept_digests.push_back((index, digest.numbers()));
        }
    }

    /// Returns the kept digests, each with the index of its log entry.
    pub fn kept_digests(&self) -> impl Iterator<Item = (u64, Digest)> {
        self.kept_digests.iter().filter_map(|(index, numbers)| Some((*index, Digest::from_numbers(numbers)?)))
    }

    /// Takes the tally of the history from the stored digest, after [`State::load_after`] has read only its end.
    pub fn resume_digest(&mut self, stored: &Digest) {
        self.history_tally = stored.history;
    }
}

/// Computes a [`SmallDigest`] from the items of one area.
#[derive(Debug, Default)]
pub(crate) struct SmallReader {
    compacted: Option<i64>,
    leases: Tally,
    limits: Tally,
    auth: Pieces,
}

impl SmallReader {
    pub(crate) fn add(&mut self, item: Item) {
        match item {
            Item::Compacted(revision) => self.compacted = Some(revision),
            Item::Lease(id, lease) => self.leases += Tally::of_lease(id, lease.ttl),
            Item::Limit(limit) => self.limits += limit.tally(),
            Item::Auth(item) => self.auth.add(item),
            _ => {}
        }
    }

    pub(crate) fn finish(self) -> Result<SmallDigest, Reason> {
        let found: Auth = self.auth.finish().map_err(|(_, damage)| damage)?;
        let mut auth = found.tally();
        auth += found.status_tally();
        auth += self.limits;
        Ok(SmallDigest { compacted: self.compacted.unwrap_or(NEVER), leases: self.leases, auth })
    }
}

/// Computes the digest again from the items of a snapshot, in the order of their keys. It needs no key index.
#[derive(Debug, Default)]
pub struct DigestReader {
    records: HistoryReader,
    history: BTreeMap<Area, Tally>,
    small: BTreeMap<Area, SmallReader>,
    present: Area,
    staged: Option<Area>,
    /// The first damage of an item.
    damage: Option<Reason>,
}

impl DigestReader {
    /// Reads the next item.
    pub fn read(&mut self, key: &Bytes, value: &Bytes) {
        if self.damage.is_none() {
            self.damage = self.try_read(key, value).err();
        }
    }

    fn try_read(&mut self, key: &Bytes, value: &Bytes) -> Result<(), Reason> {
        let (area, key) = Area::split(key);
        match key.first() {
            Some(&layout::RAFT) => {}
            Some(&layout::HISTORY) => {
                let tally = self.history.entry(area).or_default();
                self.records.read_stored(&key, value, &mut |stored| {
                    *tally += Tally::of_stored(&stored);
                    Ok(())
                })?;
            }
            _ => match small::read(&key, value)? {
                Item::Area(area, _) => self.present = area,
                Item::Restoring(restoring) => self.staged = Some(restoring.area),
                item => self.small.entry(area).or_default().add(item),
            },
        }
        Ok(())
    }

    /// Checks, after the last item, that the items have the digest `expected`.
    pub fn check(mut self, expected: &Digest) -> Result<(), Mismatch> {
        if let Some(damage) = self.damage {
            return Err(damage.into());
        }
        self.records.finish().map_err(|(_, damage)| Reason::from(damage))?;
        let tally = |area: Option<Area>| area.and_then(|area| self.history.get(&area).copied());
        expected.check(&Digest {
            // It follows from the history.
            keys: expected.keys,
            history: tally(Some(self.present)).unwrap_or_default(),
            staged: tally(self.staged).unwrap_or_default(),
            small: self.small.remove(&self.present).unwrap_or_default().finish()?,
        })
    }
}
