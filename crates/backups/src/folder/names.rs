//! Names of what members upload beside full backups. As with [`Name`], a list of names is enough for all decisions.

use std::fmt;

use chrono::{DateTime, NaiveDateTime, SecondsFormat, Utc};

use super::notes::Branch;
use crate::identity::ClusterId;
use crate::limits;
use crate::mvcc::timeline::GENERATION;
use crate::place::name::Name;

/// Time in UTC, to the millisecond.
const TIME: &str = "%Y%m%dT%H%M%S%.3fZ";

/// The changes of one cluster without a gap, from a revision on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Chain {
    pub cluster: ClusterId,
    /// Time of its start, and above that of the chain before it. All times are in milliseconds since the Unix epoch.
    pub millis: u64,
    /// Revision of the store at its start.
    pub revision: i64,
}

/// A subfolder with consecutive pieces of one leader, for example
/// `setstone-5f2a9c0d11e04b7a-20260131T060000.250Z-r4711-t3482910576-n1000-r9200.changes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Part {
    pub chain: Chain,
    /// Timeline of the leader; before level 4, its term.
    pub term: u64,
    /// Number of its first piece.
    pub number: u64,
    /// Revision before its first piece.
    pub revision: i64,
}

/// One upload, for example `000000001002-20260131T061642.031Z-r9214-r9230.piece`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PieceName {
    pub part: Part,
    /// Position in the chain, from 0.
    pub number: u64,
    /// All that it holds was applied before this time.
    pub millis: u64,
    /// Revision before it.
    pub from: i64,
    /// Revision after it.
    pub to: i64,
}

/// An empty file which says that a cluster took over the content of another one, for example
/// `setstone-5f2a9c0d11e04b7a-20260131T060000.250Z-from-0c41d7e9a2b35f68.descent`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Descent {
    pub cluster: ClusterId,
    pub millis: u64,
    pub parent: ClusterId,
}

impl Chain {
    /// Returns whether the chain began before this full backup was made.
    pub fn precedes(&self, backup: &Name) -> bool {
        backup.cluster == self.cluster && self.millis <= backup.millis() && self.revision <= backup.revision
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { chain, term, number, revision } = self;
        let (cluster, time, first) = (chain.cluster, utc(chain.millis).format(TIME), chain.revision);
        write!(f, "setstone-{cluster}-{time}-r{first}-t{term}-n{number}-r{revision}.changes")
    }
}

impl Part {
    pub fn branch(&self) -> Branch {
        Branch { cluster: self.chain.cluster, timeline: if self.term < GENERATION { 0 } else { self.term } }
    }

    /// Returns whether the same leader began this part only because `before` was full.
    pub(super) fn continues(&self, before: &Self) -> bool {
        (self.chain, self.term) == (before.chain, before.term)
            && self.number.checked_sub(before.number) == Some(limits::PART_PIECES)
    }

    pub fn parse(text: &str) -> Option<Self> {
        let mut words = text.strip_prefix("setstone-")?.strip_suffix(".changes")?.split('-');
        let (cluster, millis) = (cluster(words.next()?)?, millis(words.next()?)?);
        let chain = Chain { cluster, millis, revision: after("r", words.next()?)? };
        let (term, number) = (after("t", words.next()?)?, after("n", words.next()?)?);
        let part = Self { chain, term, number, revision: after("r", words.next()?)? };
        (part.to_string() == text).then_some(part)
    }
}

/// The subfolder and the name in it.
impl fmt::Display for PieceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { part, number, millis, from, to } = self;
        write!(f, "{part}/{number:012}-{}-r{from}-r{to}.piece", utc(*millis).format(TIME))
    }
}

impl PieceName {
    /// Returns whether no piece is missing between `before` and this one.
    pub(super) fn continues(&self, before: &Self) -> bool {
        (before.part.chain, before.number + 1, before.to) == (self.part.chain, self.number, self.from)
    }

    /// Parses a name in a subfolder.
    pub fn parse(part: Part, text: &str) -> Option<Self> {
        let mut words = text.strip_suffix(".piece")?.split('-');
        let (number, millis) = (words.next()?.parse().ok()?, millis(words.next()?)?);
        let (from, to) = (after("r", words.next()?)?, after("r", words.next()?)?);
        let name = Self { part, number, millis, from, to };
        (name.to_string() == format!("{part}/{text}") && from <= to && number < u64::MAX).then_some(name)
    }
}

impl fmt::Display for Descent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = utc(self.millis).format(TIME);
        write!(f, "setstone-{}-{time}-from-{}.descent", self.cluster, self.parent)
    }
}

impl Descent {
    pub fn parse(text: &str) -> Option<Self> {
        let (own, parent) = text.strip_prefix("setstone-")?.strip_suffix(".descent")?.split_once("-from-")?;
        let (own, time) = own.split_once('-')?;
        let descent = Self { cluster: cluster(own)?, millis: millis(time)?, parent: cluster(parent)? };
        (descent.to_string() == text).then_some(descent)
    }
}

/// Formats a time as RFC 3339, which `--at` reads.
pub fn time(millis: u64) -> String {
    utc(millis).to_rfc3339_opts(SecondsFormat::Millis, true)
}

fn utc(millis: u64) -> DateTime<Utc> {
    i64::try_from(millis).ok().and_then(DateTime::from_timestamp_millis).unwrap_or_default()
}

fn millis(word: &str) -> Option<u64> {
    NaiveDateTime::parse_from_str(word, TIME).ok()?.and_utc().timestamp_millis().try_into().ok()
}

pub(super) fn cluster(word: &str) -> Option<ClusterId> {
    u64::from_str_radix(word, 16).ok().map(ClusterId)
}

pub(super) fn after<T: std::str::FromStr>(letter: &str, word: &str) -> Option<T> {
    word.strip_prefix(letter)?.parse().ok()
}
