//! Reads a piece as its bytes arrive. Pure.
//!
//! A piece has no maximum size: a revision is never split, and one may delete every key. So only one field is in memory
//! at a time, beside the leases, the users and the changed keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use prost::Message as _;
use setstone_types::crc;

use super::last_changes::LastChanges;
use super::names::PieceName;
use crate::mvcc::prefix_limits::{Amount, Limit};
use crate::proto::changes::{Limits, Moment, Piece, Rest, Users};
use crate::proto::content::{Change, Item};
use crate::wire::{self, Field};
use crate::{compression, limits};

/// First bytes of a piece. The digit is the version of the format.
pub(super) const MAGIC: &[u8] = b"setstone changes 1\n";
/// Length of the checksum at the end of a piece, in bytes.
const SUM_BYTES: usize = 4;
/// Tag of the field `changes` of a piece.
const CHANGES: u64 = 5;

/// A part of a piece that is read field by field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Within {
    Piece,
    Rest,
    /// The packed numbers of `Rest::ended`.
    Ended,
    Users,
    Limits,
}

impl Within {
    /// Returns the part that a field of this one begins. The tags are those of `changes.proto`.
    fn inner(self, field: Field) -> Option<Self> {
        match (self, field.tag, field.is_delimited) {
            (Self::Piece, 7, true) => Some(Self::Rest),
            (Self::Rest, 3, true) => Some(Self::Ended),
            (Self::Rest, 4, true) => Some(Self::Users),
            (Self::Rest, 5, true) => Some(Self::Limits),
            _ => None,
        }
    }
}

/// All roles and users. They stay encoded, which takes a fraction of the memory.
#[derive(Clone, Debug, Default)]
pub(super) struct EncodedUsers {
    pub(super) enabled: bool,
    pub(super) revision: u64,
    /// Each `Item` after its length.
    pub(super) items: Vec<u8>,
}

/// The leases, users and limits of a piece.
#[derive(Debug, Default)]
pub(super) struct Small {
    /// Times to live by id.
    pub(super) named: BTreeMap<i64, i64>,
    pub(super) is_whole: bool,
    pub(super) granted: BTreeMap<i64, i64>,
    pub(super) ended: BTreeSet<i64>,
    pub(super) users: Option<EncodedUsers>,
    pub(super) limits: Option<Vec<Limit>>,
}

/// What was read of a piece. None of it may be used unless [`Decoder::verify`] succeeds.
#[derive(Debug, Default)]
pub struct Decoder {
    /// The changes after the first of these revisions up to the second are kept.
    kept: (i64, i64),
    /// Those changes, as an encoded `Piece`. The caller takes them away.
    pub(super) changes: Vec<u8>,
    /// Mark of the revision before them.
    pub(super) mark: Option<u32>,
    /// The last one of them for each key.
    pub(super) last: LastChanges,
    /// If set, these changes are kept instead.
    only: Option<Arc<LastChanges>>,
    pub(super) small: Small,
    /// Whether the piece has the field `rest`, as only the last one of a batch does.
    pub(super) ends_batch: bool,
    /// The time whose moment is looked for, and the last moment up to it.
    until: u64,
    pub(super) moment: Option<Moment>,
    /// The fields that are no lists.
    head: Piece,
    /// Revisions of the first and of the last change.
    revisions: Option<(i64, i64)>,
    has_gap: bool,
    /// Bytes that were not decoded yet.
    waiting: BytesMut,
    /// Number and checksum of the bytes before them.
    offset: u64,
    sum: u32,
    /// The parts that have begun, with the offsets of their ends.
    open: Vec<(Within, u64)>,
    damage: Option<String>,
    /// Whether decoding has paused, because a few compressed bytes may hold many changes. It continues with the next call
    /// of [`Decoder::feed`], after the caller has taken `changes`.
    pub(super) is_paused: bool,
}

impl Decoder {
    /// Creates a decoder that keeps the changes after the revision `from` up to `to`.
    pub(super) fn keeping(from: i64, to: i64) -> Self {
        Self { kept: (from, to), ..Self::default() }
    }

    /// Creates a decoder that keeps these changes.
    pub(super) fn keeping_only(changes: Arc<LastChanges>) -> Self {
        Self { only: Some(changes), ..Self::default() }
    }

    /// Creates a decoder that looks for the last moment up to a time.
    pub(super) fn until(millis: u64) -> Self {
        Self { until: millis, ..Self::default() }
    }

    /// Decodes the next bytes. Returns false if the piece is damaged, so that the rest need not be read.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> bool {
        self.waiting.extend_from_slice(bytes);
        self.is_paused = false;
        while self.damage.is_none() {
            match self.step() {
                Ok(true) if !self.is_paused => {}
                Ok(_) => return true,
                Err(damage) => self.damage = Some(damage),
            }
        }
        false
    }

    /// Checks that the bytes so far are the piece of this name, and returns its fields that are no lists. The error
    /// continues a sentence about it.
    pub(super) fn verify(&self, name: &PieceName) -> Result<Piece, String> {
        match &self.damage {
            Some(_) if self.offset == 0 => {
                return Err("is damaged, or has a format that this version does not read".into());
            }
            Some(damage) => return Err(format!("is damaged: {damage}")),
            None => {}
        }
        if self.offset == 0 || !self.open.is_empty() || *self.waiting != self.sum.to_le_bytes() {
            return Err("is damaged: it is incomplete, or its checksum is wrong".into());
        }
        if self.head.name != name.to_string() {
            return Err(format!(
                "is foreign: it was uploaded as {:?}",
                setstone_client::internal::shortened(&self.head.name)
            ));
        }
        if self.has_gap || self.revisions != (name.from < name.to).then(|| (name.from + 1, name.to)) {
            return Err("is damaged: it lacks some of its revisions".into());
        }
        Ok(self.head.clone())
    }

    /// Decodes the next field, or the start of a part. Returns false if it needs more bytes.
    fn step(&mut self) -> Result<bool, String> {
        while self.open.pop_if(|(_, end)| *end == self.offset).is_some() {}
        let (within, end) = self.open.last().copied().unwrap_or((Within::Piece, u64::MAX));
        let ready = self.waiting.get(..self.waiting.len().saturating_sub(SUM_BYTES)).unwrap_or_default();
        if self.offset == 0 {
            return match ready.get(..MAGIC.len()) {
                None => Ok(false),
                Some(MAGIC) => self.take(MAGIC.len(), end).map(|_| true),
                Some(_) => Err("it is no piece".into()),
            };
        }
        if within == Within::Ended {
            let Some((id, length)) = wire::varint(ready)? else { return Ok(false) };
            self.small.ended.insert(id as i64);
            return self.take(length, end).map(|_| true);
        }
        let Some(field) = wire::field(ready)? else { return Ok(false) };
        if let Some(inner) = within.inner(field) {
            self.take(field.head_bytes, end)?;
            self.open.push((inner, self.end_after(field.body_bytes, end)?));
            self.ends_batch |= inner == Within::Rest;
            if inner == Within::Users {
                self.small.users.get_or_insert_default();
            } else if inner == Within::Limits {
                self.small.limits.get_or_insert_default();
            }
            return Ok(true);
        }
        let (bytes, limit) = (field.body_bytes, limits::PIECE_FIELD_BYTES);
        if bytes > limit as u64 {
            return Err(format!("a field claims to have {bytes} bytes; the limit is {limit}"));
        }
        let length = field.head_bytes + bytes as usize;
        if ready.len() < length {
            return Ok(false);
        }
        let bytes = self.take(length, end)?;
        match within {
            Within::Piece => self.of_piece(&bytes),
            Within::Rest | Within::Ended => self.of_rest(bytes),
            Within::Users => self.of_users(field, bytes),
            Within::Limits => self.of_limits(bytes),
        }
        .map(|()| true)
    }

    /// Returns the offset after `length` further bytes, which must not be after `end`.
    fn end_after(&self, length: u64, end: u64) -> Result<u64, String> {
        let after = self.offset.checked_add(length).filter(|after| *after <= end);
        after.ok_or_else(|| "a field exceeds its message".into())
    }

    fn take(&mut self, length: usize, end: u64) -> Result<Bytes, String> {
        self.offset = self.end_after(length as u64, end)?;
        let bytes = self.waiting.split_to(length).freeze();
        self.sum = crc::crc32c_append(self.sum, &bytes);
        Ok(bytes)
    }

    fn of_piece(&mut self, field: &Bytes) -> Result<(), String> {
        self.head.merge(field.clone()).map_err(|error| error.to_string())?;
        self.small.named.extend(self.head.named.pop().map(|lease| (lease.id, lease.ttl)));
        self.moment = self.head.moments.pop().filter(|moment| moment.millis <= self.until).or(self.moment);
        if let Some(frame) = self.head.compressed.pop() {
            return self.of_portion(&frame);
        }
        let Some(change) = self.head.changes.pop() else { return Ok(()) };
        let revision = change.revision;
        let (first, last) = self.revisions.unwrap_or((revision, revision));
        self.has_gap |= revision != last && Some(revision) != last.checked_add(1);
        self.revisions = Some((first, revision));
        let (from, to) = self.kept;
        if revision == from {
            self.mark = add_to_mark(self.mark, &change);
        } else if from < revision && revision <= to {
            self.last.add(&change);
            self.changes.extend_from_slice(field);
        } else if self.only.as_ref().is_some_and(|only| only.contains(&change)) {
            self.changes.extend_from_slice(field);
        }
        Ok(())
    }

    fn of_portion(&mut self, frame: &[u8]) -> Result<(), String> {
        let raw = compression::decompress(frame, limits::PIECE_FIELD_BYTES);
        let mut raw = raw.ok_or("compressed changes are unreadable, or exceed the limit")?;
        while !raw.is_empty() {
            let field = wire::field(&raw)?.filter(|field| field.tag == CHANGES);
            let length =
                field.and_then(|field| usize::try_from(field.body_bytes).ok()?.checked_add(field.head_bytes));
            let length = length.filter(|length| *length <= raw.len());
            self.of_piece(
                &raw.split_to(length.ok_or("a compressed portion holds something else than changes")?),
            )?;
        }
        self.is_paused = self.changes.len() >= limits::BACKUP_WRITE_BYTES;
        Ok(())
    }

    fn of_rest(&mut self, field: Bytes) -> Result<(), String> {
        let Rest { is_whole, granted, ended, .. } = Rest::decode(field).map_err(|error| error.to_string())?;
        self.small.is_whole |= is_whole;
        self.small.granted.extend(granted.iter().map(|lease| (lease.id, lease.ttl)));
        self.small.ended.extend(ended);
        Ok(())
    }

    fn of_limits(&mut self, field: Bytes) -> Result<(), String> {
        let all = self.small.limits.get_or_insert_default();
        for read in Limits::decode(field).map_err(|error| error.to_string())?.limits {
            let most = Amount { keys: read.keys, bytes: read.bytes };
            let limit = Limit { prefix: Bytes::copy_from_slice(&read.prefix), most, name: read.name };
            limit.check()?;
            all.push(limit);
        }
        let most = limits::LIMITED_PREFIXES;
        if all.len() > most { Err(format!("it has more than {most} limits of prefixes")) } else { Ok(()) }
    }

    fn of_users(&mut self, field: Field, bytes: Bytes) -> Result<(), String> {
        let users = self.small.users.get_or_insert_default();
        if field.tag == 3 && field.is_delimited {
            let item = bytes.slice(field.head_bytes..);
            wire::check_grants(&item, 1)?;
            Item::decode(item).map_err(|error| error.to_string())?;
            users.items.extend_from_slice(&bytes.slice(field.key_bytes..));
            return Ok(());
        }
        let Users { enabled, revision, .. } = Users::decode(bytes).map_err(|error| error.to_string())?;
        (users.enabled, users.revision) = (users.enabled || enabled, users.revision.max(revision));
        Ok(())
    }
}

/// Continues the checksum of the changes of one revision.
#[allow(clippy::unnecessary_wraps)] // It is a step of a fold.
pub(super) fn add_to_mark(mark: Option<u32>, change: &Change) -> Option<u32> {
    let numbers = [change.create_revision, change.version, change.lease, change.key.len() as i64];
    let fields = [numbers.map(i64::to_le_bytes).as_flattened(), &change.key, &change.value]
        .into_iter()
        .fold(mark.unwrap_or(0), crc::crc32c_append);
    Some(fields)
}
