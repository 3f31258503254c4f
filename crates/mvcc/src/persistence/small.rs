//! Encoding of the small state: everything in the engine but the history. Each item is sealed (see
//! [`crate::records::sealed`]). Numbers are little-endian.

use bytes::Bytes;

use super::condition_item;
use crate::cluster_state::alarm::StoredAlarm;
use crate::cluster_state::cluster::{Added, Admission, ByHand, Mark, Standing};
use crate::cluster_state::conditions::Conditions;
use crate::cluster_state::event_log::ClusterEvent;
use crate::cluster_state::timeline::Timeline;
use crate::identity::{ClusterId, Level, MemberIds, NodeId, Ordinal, OrdinalRange};
use crate::key_index::prefix_limits::{Amount, Limit};
use crate::lease::{Granted, Lease};
use crate::records::area::Area;
use crate::records::layout;
use crate::records::sealed::{self, Damage, Kind};
use crate::restore::{RestoreHead, RestoreMode, Source};
use crate::state::{Progress, Restoring};
use crate::times::table::Row;
use crate::{Revision, auth};

/// Encodes the compacted revision. Like the functions below, it returns the key and the value of the item.
pub(crate) fn compacted(revision: i64) -> (Bytes, Bytes) {
    item(layout::COMPACTED, &[revision as u64])
}

pub(crate) fn progress(progress: &Progress) -> (Bytes, Bytes) {
    let Progress { done, target, cursor } = *progress;
    item(layout::PROGRESS, &[done as u64, target as u64, cursor.main as u64, cursor.sub as u64])
}

pub(crate) fn mark(node: NodeId, mark: &Mark) -> (Bytes, Bytes) {
    let Mark { boot, vote_term, vote_node, log_term, log_index } = *mark;
    item(&layout::mark_key(node), &[boot, vote_term, vote_node, log_term, log_index])
}

pub(crate) fn admission(ordinal: Ordinal, admission: &Admission) -> (Bytes, Bytes) {
    let Admission { id, nonce, standing } = *admission;
    item(&layout::admission_key(ordinal), &[id.0, nonce, standing as u64])
}

/// Encodes an alarm. Its key contains everything, so the value is empty.
pub(crate) fn alarm(kept: &StoredAlarm) -> (Bytes, Bytes) {
    item(&layout::alarm_key(kept), &[])
}

pub(crate) fn lease(id: i64, lease: &Lease) -> (Bytes, Bytes) {
    let Granted { index, position } = lease.granted;
    let numbers = [index, u64::from(position), lease.ttl as u64, lease.remaining as u64];
    item(&layout::lease_key(id), &numbers)
}

pub(crate) fn limit(limit: &Limit) -> (Bytes, Bytes) {
    sealed::item(
        &layout::limit_key(&limit.prefix),
        &[limit.most.keys, limit.most.bytes],
        limit.name.as_bytes(),
    )
}

pub(crate) fn desired(range: OrdinalRange) -> (Bytes, Bytes) {
    item(layout::DESIRED, &[u64::from(range.start), u64::from(range.size)])
}

pub(crate) fn level(level: Level) -> (Bytes, Bytes) {
    item(layout::LEVEL, &[u64::from(level.0)])
}

pub(crate) fn member_ids(ids: MemberIds) -> (Bytes, Bytes) {
    item(layout::MEMBER_IDS, &[ids.0])
}

pub(crate) fn timeline(timeline: Timeline) -> (Bytes, Bytes) {
    let Timeline { cluster, id, parent, term, start, fork, users } = timeline;
    item(layout::TIMELINE, &[cluster.0, id, parent, term, start as u64, fork as u64, users])
}

pub(crate) fn time(row: Row) -> (Bytes, Bytes) {
    item(&layout::time_key(row.first), &[row.from, row.to])
}

pub(crate) fn event(number: u64, event: &ClusterEvent) -> (Bytes, Bytes) {
    let ClusterEvent { id, at_millis, source, text } = event;
    let numbers = [*id, *at_millis, source.len() as u64];
    sealed::item(&layout::event_key(number), &numbers, format!("{source}{text}").as_bytes())
}

/// Encodes the area of the content, and the number of the restore that brought it.
pub(crate) fn area(area: Area, restored: u64) -> (Bytes, Bytes) {
    item(layout::AREA, &[area.0, restored])
}

pub(crate) fn following(source: Source) -> (Bytes, Bytes) {
    item(layout::FOLLOWING, &[source.cluster, source.auth_revision])
}

/// Encodes a restore that has not ended.
pub(crate) fn restoring(restoring: &Restoring) -> (Bytes, Bytes) {
    let Restoring { id, area, mode, head, target, pieces, digest } = *restoring;
    let RestoreHead { revision, compacted, auth_enabled, auth_revision } = head;
    let (is_exact, follow) = match mode {
        RestoreMode::Rewrite => (false, 0),
        RestoreMode::Exact => (true, 0),
        RestoreMode::Follow(cluster) => (true, cluster),
    };
    let numbers = [
        id,
        area.0,
        u64::from(is_exact),
        revision as u64,
        compacted as u64,
        u64::from(auth_enabled),
        auth_revision,
        target as u64,
        pieces,
        u64::from(digest),
        follow,
    ];
    item(layout::RESTORE, &numbers)
}

/// Encodes an ordinal that was added or dismissed by hand. Peer URLs contain no spaces, so a space separates
/// them.
pub(crate) fn by_hand(ordinal: Ordinal, by_hand: &ByHand) -> (Bytes, Bytes) {
    let (numbers, urls) = match by_hand {
        ByHand::Dismissed => ([0, 0], String::new()),
        ByHand::Added(Added { peer_urls, learner }) => ([1, u64::from(*learner)], peer_urls.join(" ")),
    };
    sealed::item(&layout::by_hand_key(ordinal), &numbers, urls.as_bytes())
}

fn item(key: &[u8], numbers: &[u64]) -> (Bytes, Bytes) {
    sealed::item(key, numbers, &[])
}

/// A decoded item.
#[derive(Debug)]
pub(crate) enum Item {
    Compacted(i64),
    Progress(Progress),
    Mark(NodeId, Mark),
    Admission(Ordinal, Admission),
    Desired(OrdinalRange),
    Level(Level),
    MemberIds(MemberIds),
    Event(u64, ClusterEvent),
    Lease(i64, Lease),
    Limit(Limit),
    Alarm(StoredAlarm),
    Auth(auth::Item),
    ByHand(Ordinal, ByHand),
    Area(Area, u64),
    Restoring(Restoring),
    Following(Source),
    Timeline(Timeline),
    Time(Row),
    Conditions(Box<Conditions>),
}

pub(crate) fn read(key: &[u8], value: &[u8]) -> Result<Item, Damage> {
    let (kind, body) = sealed::open(key, value)?;
    if kind != Kind::Small {
        return Err(Damage::Kind(kind as u8));
    }
    if key == layout::COMPACTED {
        let [revision] = numbers(body)?;
        return Ok(Item::Compacted(revision as i64));
    }
    if key == layout::PROGRESS {
        let [done, target, main, sub] = numbers(body)?;
        let cursor = Revision::new(main as i64, sub as i64);
        return Ok(Item::Progress(Progress { done: done as i64, target: target as i64, cursor }));
    }
    if key == layout::DESIRED {
        let [start, size] = numbers(body)?.map(u16::try_from);
        let number = |number: Result<u16, _>| number.map_err(|_| Damage::Number);
        return Ok(Item::Desired(OrdinalRange { start: number(start)?, size: number(size)? }));
    }
    if key == layout::LEVEL {
        let [level] = numbers(body)?;
        return Ok(Item::Level(Level(u32::try_from(level).map_err(|_| Damage::Number)?)));
    }
    if key == layout::MEMBER_IDS {
        let [random] = numbers(body)?;
        return Ok(Item::MemberIds(MemberIds(random)));
    }
    if key == layout::AREA {
        let [area, restored] = numbers(body)?;
        return Ok(Item::Area(Area(area), restored));
    }
    if key == layout::FOLLOWING {
        let [cluster, auth_revision] = numbers(body)?;
        return Ok(Item::Following(Source { cluster, auth_revision }));
    }
    if key == layout::TIMELINE {
        return Ok(Item::Timeline(read_timeline(body)?));
    }
    if key == layout::RESTORE {
        return Ok(Item::Restoring(read_restoring(body)?));
    }
    if key == layout::CONDITIONS {
        return Ok(Item::Conditions(condition_item::read(body)?.into()));
    }
    read_one_of_many(key, body)
}

/// Decodes an item whose key has an id or a name after its prefix.
fn read_one_of_many(key: &[u8], body: &[u8]) -> Result<Item, Damage> {
    if let Some(ordinal) = layout::admission_ordinal(key) {
        let [id, nonce, standing] = numbers(body)?;
        let standing = Standing::from_number(standing).ok_or(Damage::Number)?;
        return Ok(Item::Admission(ordinal, Admission { id: NodeId(id), nonce, standing }));
    }
    if let Some(number) = layout::event_number(key) {
        return Ok(Item::Event(number, read_event(body)?));
    }
    if let Some(first) = layout::time_revision(key) {
        let [from, to] = numbers(body)?;
        return if from <= to { Ok(Item::Time(Row { first, from, to })) } else { Err(Damage::Number) };
    }
    if let Some(id) = layout::lease_id(key) {
        return Ok(Item::Lease(id, read_lease(body)?));
    }
    if let Some(prefix) = key.strip_prefix(layout::LIMIT) {
        return Ok(Item::Limit(read_limit(prefix, body)?));
    }
    if let Some(kept) = layout::alarm(key) {
        let [] = numbers::<0>(body)?;
        return Ok(Item::Alarm(kept));
    }
    if let Some(item) = auth::read_item(key, body) {
        return Ok(Item::Auth(item?));
    }
    if let Some(ordinal) = layout::by_hand_ordinal(key) {
        return Ok(Item::ByHand(ordinal, read_by_hand(body)?));
    }
    let node = layout::mark_node(key).ok_or(Damage::Key)?;
    let [boot, vote_term, vote_node, log_term, log_index] = numbers(body)?;
    Ok(Item::Mark(node, Mark { boot, vote_term, vote_node, log_term, log_index }))
}

fn read_lease(body: &[u8]) -> Result<Lease, Damage> {
    let [index, position, ttl, remaining] = numbers(body)?;
    let granted = Granted { index, position: u32::try_from(position).map_err(|_| Damage::Number)? };
    let seconds = |number: u64| i64::try_from(number).map_err(|_| Damage::Number);
    Ok(Lease::new(granted, seconds(ttl)?, seconds(remaining)?))
}

fn read_limit(prefix: &[u8], body: &[u8]) -> Result<Limit, Damage> {
    let (head, name) = body.split_first_chunk::<16>().ok_or(Damage::Truncated)?;
    let [keys, bytes] = numbers(head)?;
    let name = std::str::from_utf8(name).map_err(|_| Damage::Text)?.to_owned();
    Ok(Limit { prefix: Bytes::copy_from_slice(prefix), most: Amount { keys, bytes }, name })
}

fn read_timeline(body: &[u8]) -> Result<Timeline, Damage> {
    let [cluster, id, parent, term, start, fork, users] = numbers(body)?;
    Ok(Timeline {
        cluster: ClusterId(cluster),
        id,
        parent,
        term,
        start: start as i64,
        fork: fork as i64,
        users,
    })
}

fn read_restoring(body: &[u8]) -> Result<Restoring, Damage> {
    let [id, area, exact, revision, compacted, enabled, auth_revision, target, pieces, digest, follow] =
        numbers(body)?;
    let flag = |number| match number {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(Damage::Number),
    };
    let auth_enabled = flag(enabled)?;
    Ok(Restoring {
        id,
        area: Area(area),
        mode: RestoreMode::new(flag(exact)?, follow),
        head: RestoreHead {
            revision: revision as i64,
            compacted: compacted as i64,
            auth_enabled,
            auth_revision,
        },
        target: target as i64,
        pieces,
        digest: u32::try_from(digest).map_err(|_| Damage::Number)?,
    })
}

fn read_by_hand(body: &[u8]) -> Result<ByHand, Damage> {
    let (head, urls) = body.split_first_chunk::<16>().ok_or(Damage::Truncated)?;
    match numbers(head)? {
        [0, 0] => Ok(ByHand::Dismissed),
        [1, learner @ (0 | 1)] => {
            let urls = std::str::from_utf8(urls).map_err(|_| Damage::Text)?;
            let peer_urls = urls.split_whitespace().map(str::to_owned).collect();
            Ok(ByHand::Added(Added { peer_urls, learner: learner == 1 }))
        }
        _ => Err(Damage::Number),
    }
}

fn read_event(body: &[u8]) -> Result<ClusterEvent, Damage> {
    let (head, texts) = body.split_first_chunk::<24>().ok_or(Damage::Truncated)?;
    let [id, at_millis, source_length] = numbers(head)?;
    let texts = std::str::from_utf8(texts).map_err(|_| Damage::Text)?;
    let source_length = usize::try_from(source_length).map_err(|_| Damage::Number)?;
    let (source, text) = texts.split_at_checked(source_length).ok_or(Damage::Number)?;
    Ok(ClusterEvent { id, at_millis, source: source.to_owned(), text: text.to_owned() })
}

fn numbers<const N: usize>(body: &[u8]) -> Result<[u64; N], Damage> {
    let (words, rest) = body.as_chunks::<8>();
    if words.len() != N || !rest.is_empty() {
        return Err(Damage::Truncated);
    }
    let mut numbers = [0; N];
    for (number, word) in numbers.iter_mut().zip(words) {
        *number = u64::from_le_bytes(*word);
    }
    Ok(numbers)
}
