//! Who makes the next backup, when, and which old ones it removes. Pure.
//!
//! The members do not talk about it. Each knows its place in an order that all of them see alike, with the leader
//! at the end, and the names in the folder tell when the last backup was made. If a member does not make one in
//! its turn, the next member does. Two members that see different orders make two backups, which does no harm.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::core::backups::folder::names::{Chain, Part};
use crate::core::backups::place::name::Name;
use crate::core::identity::NodeId;
use crate::core::limits;

/// Returns the place of a member in the order; `None` if it is no member.
pub(super) fn rank(me: NodeId, members: &BTreeSet<NodeId>, leader: NodeId) -> Option<u32> {
    let mut order: Vec<NodeId> = members.iter().copied().collect();
    order.sort_by_key(|id| (*id == leader, *id));
    order.iter().position(|id| *id == me).map(|at| at as u32)
}

/// Returns the time that each member gives the one before it.
pub(super) fn patience(every: Duration) -> Duration {
    (every / 12).clamp(limits::BACKUP_PATIENCE_MIN, limits::BACKUP_PATIENCE_MAX)
}

/// Returns the time of the newest backup of a cluster. A time far in the future comes from a wrong clock, and must
/// not stop the backups.
pub(super) fn newest(names: &[Name], now: u64, every: Duration) -> Option<u64> {
    names.iter().map(|name| name.seconds).filter(|time| time.saturating_sub(now) <= every.as_secs() / 2).max()
}

/// Returns the time until a member makes a backup. All times are in seconds since the Unix epoch. `started` is when
/// the member began to look: after a pause of the whole cluster, the order counts from there.
pub(super) fn until_turn(
    every: Duration,
    rank: u32,
    started: u64,
    newest: Option<u64>,
    now: u64,
) -> Duration {
    let due = newest.map_or(started, |newest| started.max(newest.saturating_add(every.as_secs())));
    let turn = due.saturating_add((patience(every) * rank).as_secs());
    Duration::from_secs(turn.saturating_sub(now))
}

/// Which backups stay: those that either rule keeps.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retention {
    /// Number of the newest ones.
    pub(super) count: usize,
    /// Time in which every moment must stay reachable.
    pub(super) age: Option<Duration>,
}

/// Returns the backups to remove, once `made` is verified. Only a verified backup allows a removal, and it stays. So
/// there is always a good one, even if two members remove backups at the same time.
pub(super) fn surplus(mut names: Vec<Name>, made: &Name, retention: Retention) -> Vec<Name> {
    names.retain(|name| name.cluster == made.cluster);
    names.sort_by_key(|name| std::cmp::Reverse((name.seconds, name.revision, name.member)));
    // The beginning of that time needs the backup before it.
    let recent = retention.age.map_or(0, |age| {
        1 + names.partition_point(|name| name.seconds > made.seconds.saturating_sub(age.as_secs()))
    });
    names.into_iter().skip(retention.count.max(recent)).filter(|name| name != made).collect()
}

/// Returns the parts that continue none of the `kept` backups, oldest first. `made` is the newest backup.
pub(super) fn surplus_parts(parts: &[Part], kept: &[Name], made: &Name) -> Vec<Part> {
    let chains: BTreeSet<Chain> = parts.iter().map(|part| part.chain).collect();
    let continued: Vec<_> =
        kept.iter().map(|name| (Chain::of(name, chains.iter().copied()), name.revision)).collect();
    let is_surplus = |part: &&Part| {
        let own = continued.iter().filter(|(chain, _)| *chain == Some(part.chain));
        let Some(needed) = own.map(|(_, revision)| *revision).min() else {
            // A chain that is newer than the backup is about to get its own.
            return chains.iter().any(|newer| *newer > part.chain && newer.precedes(made));
        };
        let is_next =
            |next: &Part| next.chain == part.chain && next.number > part.number && next.term >= part.term;
        parts.iter().any(|next| is_next(next) && next.revision < needed)
    };
    parts.iter().filter(|part| part.chain.cluster == made.cluster).filter(is_surplus).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::identity::ClusterId;

    const HOUR: u64 = 3_600;
    const EVERY: Duration = Duration::from_hours(6);

    fn name(cluster: u64, hour: u64) -> Name {
        Name { cluster: ClusterId(cluster), seconds: hour * HOUR, revision: 1, member: 0 }
    }

    #[test]
    fn the_leader_comes_last_and_strangers_never() {
        let members = BTreeSet::from([NodeId(1), NodeId(2), NodeId(3)]);
        let of = |leader| [1, 2, 3, 4].map(|id| rank(NodeId(id), &members, NodeId(leader)));
        assert_eq!(of(1), [Some(2), Some(0), Some(1), None]);
        assert_eq!(of(3), [Some(0), Some(1), Some(2), None]);
        assert_eq!(rank(NodeId(1), &BTreeSet::from([NodeId(1)]), NodeId(1)), Some(0), "it is alone");
    }

    #[test]
    fn each_member_gives_the_one_before_it_some_time() {
        let half = Duration::from_mins(30);
        let wait = |rank, started, newest, now| until_turn(EVERY, rank, started * HOUR, newest, now * HOUR);
        assert_eq!(patience(EVERY), half);
        assert_eq!(wait(0, 10, None, 10), Duration::ZERO, "there is no backup yet");
        assert_eq!(wait(2, 10, None, 10), 2 * half);
        assert_eq!(wait(0, 0, Some(10 * HOUR), 12), Duration::from_hours(4));
        assert_eq!(wait(1, 0, Some(10 * HOUR), 12), Duration::from_hours(4) + half);
        assert_eq!(
            wait(1, 12, Some(10 * HOUR), 12),
            Duration::from_hours(4) + half,
            "a restart changes nothing"
        );
        assert_eq!(wait(1, 99, Some(10 * HOUR), 99), half, "all members were down for long");
        assert_eq!(wait(0, 0, Some(10 * HOUR), 99), Duration::ZERO);
    }

    #[test]
    fn a_clock_that_was_wrong_stops_nothing() {
        let names = [name(1, 10), name(1, 13), name(1, 50_000)];
        assert_eq!(newest(&names, 12 * HOUR, EVERY), Some(13 * HOUR), "a clock that is a little ahead");
        assert_eq!(newest(&names, 9 * HOUR, EVERY), Some(10 * HOUR));
        assert_eq!(newest(&[], 0, EVERY), None);
    }

    #[test]
    fn the_oldest_of_the_cluster_are_removed() {
        let names = || vec![name(1, 3), name(2, 1), name(1, 1), name(1, 4), name(1, 2)];
        let count = |count| Retention { count, age: None };
        assert_eq!(surplus(names(), &name(1, 4), count(2)), [name(1, 2), name(1, 1)]);
        assert_eq!(surplus(names(), &name(1, 4), count(4)), []);
        assert_eq!(
            surplus(names(), &name(1, 1), count(1)),
            [name(1, 3), name(1, 2)],
            "the verified one stays"
        );
        let age = |count, minutes| Retention { count, age: Some(Duration::from_mins(minutes)) };
        assert_eq!(surplus(names(), &name(1, 4), age(1, 60)), [name(1, 2), name(1, 1)]);
        assert_eq!(surplus(names(), &name(1, 4), age(1, 61)), [name(1, 1)], "hour 2 leads to 2:59");
        assert_eq!(surplus(names(), &name(1, 4), age(3, 1)), [name(1, 1)], "either rule keeps a backup");
    }

    #[test]
    fn changes_go_only_when_no_kept_backup_needs_them() {
        let chain = |cluster, hour, revision| Chain {
            cluster: ClusterId(cluster),
            millis: hour * HOUR * 1_000,
            revision,
        };
        let part = |chain, number, revision| Part { chain, term: 1, number, revision };
        let backup = |hour, revision| Name { revision, ..name(1, hour) };
        let (old, new, newest) = (chain(1, 1, 10), chain(1, 10, 500), chain(1, 30, 900));
        let parts = [
            part(old, 0, 10),
            part(old, 1_000, 200),
            part(new, 0, 500),
            part(new, 1_000, 600),
            part(new, 2_000, 700),
            part(newest, 0, 900),
            part(chain(2, 0, 1), 0, 1),
        ];
        let gone = |kept: &[Name]| surplus_parts(&parts, kept, kept.last().unwrap());
        assert_eq!(gone(&[backup(1, 10), backup(10, 500)]), []);
        assert_eq!(gone(&[backup(5, 201), backup(10, 500)]), parts[..1]);
        assert_eq!(gone(&[backup(20, 600)]), parts[..2], "the piece that ends at 600 may have later leases");
        assert_eq!(gone(&[backup(20, 601), backup(25, 800)]), parts[..3]);
        assert_eq!(gone(&[backup(31, 950)]), parts[..5]);
    }
}
