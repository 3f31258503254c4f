//! Layout of the keys in the engine: one flat key space, divided by the first byte.
//!
//! | Key | Value |
//! |---|---|
//! | `h` main (8 bytes) sub (4) | a history record that starts at this revision, or a large entry's head |
//! | `h` main (8) sub (4) part (4) | part 1, 2, … of the large entry whose head has the same revision |
//! | `i` area (8) key | the history record `key` of another area than 0 (`area.rs`) |
//! | `r` … | data of `raft`: applied index, membership |
//! | `sa` ordinal (2) | the newest admission of an ordinal |
//! | `sb` | the newest timeline of uploads |
//! | `sc` | the compacted revision |
//! | `sd` | the desired range of ordinals |
//! | `sv` | the level of the cluster, once it is above the first |
//! | `se` number (8) | an event of the event log |
//! | `sk` kind (1) cause (1) node id (8) | an alarm |
//! | `sf` | the store that this one follows |
//! | `sh` ordinal (2) | an ordinal that was added or dismissed by hand |
//! | `si` | the random number of the member ids, from level 5 on |
//! | `sl` lease id (8) | a lease, without its keys |
//! | `sm` node id (8) | the mark of one member |
//! | `sn` | the area of the present content |
//! | `so` | the conditions, from level 5 on |
//! | `sp` | progress of physical compaction |
//! | `sq` prefix | the limit of a prefix |
//! | `sr` part (2) name | a role with its permissions, split into parts |
//! | `st` | whether authentication is enabled, and the auth revision |
//! | `su` part (2) name | a user with the names of its roles, split into parts |
//! | `sw` revision (8) | when the revisions from this one on were written, from level 7 on |
//! | `sx` | a restore that has not ended |
//! | `t` area (8) key | the small state `key` of another area than 0 |
//!
//! Numbers are big-endian, so that keys sort by revision, and the parts of a large entry follow its head. A
//! large entry has a record of its own. The record that contains a revision is therefore always the greatest
//! one that is not above it.
//!
//! A snapshot consists of [`crate::State::history_spans`] and [`crate::State::small_state`].

use crate::Revision;
use crate::cluster_state::alarm::{Alarm, AlarmKind, Cause, StoredAlarm};
use crate::identity::{NodeId, Ordinal};

/// First byte of history records.
pub const HISTORY: u8 = b'h';
/// First byte of history records in any area but 0.
pub const AREA_HISTORY: u8 = b'i';
/// First byte of small state in any area but 0.
pub(super) const AREA_SMALL: u8 = b't';
/// First byte of the data that `raft` stores beside the state. This module neither reads nor writes it.
pub const RAFT: u8 = b'r';
/// First byte of the small state: everything but the history.
pub const SMALL: u8 = b's';

/// Key of the compacted revision.
pub(crate) const COMPACTED: &[u8] = b"sc";
/// Key of the progress of physical compaction.
pub(crate) const PROGRESS: &[u8] = b"sp";
/// Key of the desired range of ordinals.
pub(crate) const DESIRED: &[u8] = b"sd";
/// Key of the cluster's level.
pub(crate) const LEVEL: &[u8] = b"sv";
/// Key of the random number of the member ids.
pub(crate) const MEMBER_IDS: &[u8] = b"si";
/// Key of the newest timeline.
pub(crate) const TIMELINE: &[u8] = b"sb";
/// Key of the conditions.
pub(crate) const CONDITIONS: &[u8] = b"so";
/// Prefix of the key of an admission.
pub(super) const ADMISSION: &[u8] = b"sa";
/// Prefix of the key of an event.
pub(super) const EVENT: &[u8] = b"se";
/// Prefix of the key of an alarm.
pub(super) const ALARM: &[u8] = b"sk";
/// Prefix of the key of an ordinal that was added or dismissed by hand.
pub(super) const BY_HAND: &[u8] = b"sh";
/// Prefix of the key of a lease.
pub(super) const LEASE: &[u8] = b"sl";
/// Prefix of the key of a limit.
pub(crate) const LIMIT: &[u8] = b"sq";
/// Prefix of the key of a mark.
pub(super) const MARK: &[u8] = b"sm";

/// Prefix of the key of a row of times.
const TIME: &[u8] = b"sw";

/// Key of the area of the present content.
pub(crate) const AREA: &[u8] = b"sn";
/// Key of a restore that has not ended.
pub(crate) const RESTORE: &[u8] = b"sx";

/// Key of the store that this one follows.
pub(crate) const FOLLOWING: &[u8] = b"sf";

/// Key of the authentication status.
pub(crate) const AUTH: &[u8] = b"st";
/// Prefix of the key of a role.
pub(crate) const ROLE: &[u8] = b"sr";
/// Prefix of the key of a user.
pub(crate) const USER: &[u8] = b"su";

/// Length of the key of a record, in bytes.
pub(super) const RECORD_KEY: usize = 13;
/// Length of the key of a part of a large entry, in bytes.
pub(super) const PART_KEY: usize = 17;

/// Returns the span `[from, to)` of the history up to and including main revision `revision`.
pub fn history_span(revision: i64) -> (Vec<u8>, Vec<u8>) {
    (vec![HISTORY], record_key(Revision::new(revision.saturating_add(1), 0)).to_vec())
}

/// Returns the spans `[from, to)` of the small state that belongs to the content, and not to the cluster.
pub(crate) fn content_spans() -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    [COMPACTED, FOLLOWING, LEASE, PROGRESS, LIMIT, ROLE, AUTH, USER].into_iter().map(|begin| {
        let mut end = begin.to_vec();
        if let Some(last) = end.last_mut() {
            *last += 1;
        }
        (begin.to_vec(), end)
    })
}

/// Returns the key of the row of times that begins at a revision.
pub(crate) fn time_key(first: i64) -> Vec<u8> {
    [TIME, &first.to_be_bytes()].concat()
}

/// Returns the revision in the key of a row of times.
pub(crate) fn time_revision(key: &[u8]) -> Option<i64> {
    Some(i64::from_be_bytes(key.strip_prefix(TIME)?.try_into().ok()?))
}

/// Returns the span `[from, to)` of the small state.
pub fn small_span() -> (Vec<u8>, Vec<u8>) {
    (vec![SMALL], vec![SMALL + 1])
}

/// Returns whether an item holds what clients have stored. The others hold what members note about
/// themselves, and change at every start.
pub fn is_content(key: &[u8]) -> bool {
    if let [AREA_SMALL, _, _, _, _, _, _, _, _, key @ ..] = key {
        return is_content(key);
    }
    matches!(key.first(), Some(&(HISTORY | AREA_HISTORY)))
        || [COMPACTED, LEASE, LIMIT, ALARM, AUTH, ROLE, USER].iter().any(|content| key.starts_with(content))
}

pub(crate) fn record_key(revision: Revision) -> [u8; RECORD_KEY] {
    let main = u64::try_from(revision.main).unwrap_or(0);
    let sub = u32::try_from(revision.sub).unwrap_or(u32::MAX);
    let number = u128::from(HISTORY) << 96 | u128::from(main) << 32 | u128::from(sub);
    let [_, _, _, key @ ..] = number.to_be_bytes();
    key
}

pub(crate) fn part_key(head: Revision, part: u32) -> [u8; PART_KEY] {
    let mut key = [0; PART_KEY];
    if let Some(begin) = key.first_chunk_mut() {
        *begin = record_key(head);
    }
    if let Some(end) = key.last_chunk_mut() {
        *end = part.to_be_bytes();
    }
    key
}

pub(crate) fn mark_key(node: NodeId) -> Vec<u8> {
    [MARK, &node.0.to_be_bytes()].concat()
}

pub(crate) fn mark_node(key: &[u8]) -> Option<NodeId> {
    let id = key.strip_prefix(MARK)?;
    Some(NodeId(u64::from_be_bytes(id.try_into().ok()?)))
}

pub(crate) fn alarm_key((alarm, cause): &StoredAlarm) -> Vec<u8> {
    [ALARM, &[alarm.kind as u8, *cause as u8], &alarm.member.0.to_be_bytes()].concat()
}

pub(crate) fn alarm(key: &[u8]) -> Option<StoredAlarm> {
    let ([kind, cause], member) = key.strip_prefix(ALARM)?.split_first_chunk()?;
    let kind = AlarmKind::from_number(u32::from(*kind))?;
    let cause = Cause::from_number(u32::from(*cause))?;
    Some((Alarm { kind, member: NodeId(u64::from_be_bytes(member.try_into().ok()?)) }, cause))
}

pub(crate) fn lease_key(id: i64) -> Vec<u8> {
    [LEASE, &id.to_be_bytes()].concat()
}

pub(crate) fn limit_key(prefix: &[u8]) -> Vec<u8> {
    [LIMIT, prefix].concat()
}

pub(crate) fn lease_id(key: &[u8]) -> Option<i64> {
    Some(i64::from_be_bytes(key.strip_prefix(LEASE)?.try_into().ok()?))
}

/// Returns the key of one part of a user or role. `begin` is [`USER`] or [`ROLE`].
pub(crate) fn part_of(begin: &[u8], part: u16, name: &str) -> Vec<u8> {
    [begin, &part.to_be_bytes(), name.as_bytes()].concat()
}

/// Returns the part number and the name in the key of a part of a user or role.
pub(crate) fn parse_part_of<'a>(begin: &[u8], key: &'a [u8]) -> Option<(u16, &'a [u8])> {
    let (part, name) = key.strip_prefix(begin)?.split_first_chunk::<2>()?;
    Some((u16::from_be_bytes(*part), name))
}

pub(crate) fn admission_key(ordinal: Ordinal) -> Vec<u8> {
    [ADMISSION, &ordinal.to_be_bytes()].concat()
}

pub(crate) fn admission_ordinal(key: &[u8]) -> Option<Ordinal> {
    Some(Ordinal::from_be_bytes(key.strip_prefix(ADMISSION)?.try_into().ok()?))
}

pub(crate) fn by_hand_key(ordinal: Ordinal) -> Vec<u8> {
    [BY_HAND, &ordinal.to_be_bytes()].concat()
}

pub(crate) fn by_hand_ordinal(key: &[u8]) -> Option<Ordinal> {
    Some(Ordinal::from_be_bytes(key.strip_prefix(BY_HAND)?.try_into().ok()?))
}

pub(crate) fn event_key(number: u64) -> Vec<u8> {
    [EVENT, &number.to_be_bytes()].concat()
}

pub(crate) fn event_number(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(key.strip_prefix(EVENT)?.try_into().ok()?))
}

/// Returns the revision in a history key, and the part number if the key is that of a part.
pub(crate) fn parse_history_key(key: &[u8]) -> Option<(Revision, Option<u32>)> {
    let rest = key.strip_prefix(&[HISTORY])?;
    let (main, rest) = rest.split_first_chunk::<8>()?;
    let (sub, rest) = rest.split_first_chunk::<4>()?;
    let main = i64::try_from(u64::from_be_bytes(*main)).ok()?;
    let revision = Revision::new(main, i64::from(u32::from_be_bytes(*sub)));
    if rest.is_empty() {
        return Some((revision, None));
    }
    let part = u32::from_be_bytes(rest.try_into().ok()?);
    Some((revision, Some(part)))
}
