//! Comparison of the members' stores. If they differ, a CORRUPT alarm names the members that differ from the majority
//! of the voters. Either these go into quarantine, or all members refuse reads and writes of keys. Nothing is replaced,
//! because the majority may share a loss.
//!
//! * The leader compares the digests of the contents at one log entry (`docs/design/digest.md`).
//! * etcd's corruption check reads the stores: members with equal compacted revisions must have equal hashes at the
//!   same revision. If configured, a member compares its own store when it starts, and the leader compares all stores
//!   periodically.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use super::progress::Progress;
use crate::identity::{Membership, NodeId};
use crate::limits;
use crate::mvcc::alarm::{Alarm, AlarmCommand, AlarmKind, Cause};
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::{Command, Request};
use crate::raft::store::StoreHash;
use crate::raft::{Consensus, Core, Peers, Reads, Writes};
use crate::supervisor::Task;

/// Interval at which the leader compares the digests of the members. A comparison reads no record.
const DIGESTS_INTERVAL: Duration = Duration::from_secs(10);
/// Comparisons in a row in which digests must differ before an alarm that names no member is raised while a voter is
/// missing. That voter may be able to tell which member is wrong.
const DIGESTS_UNCLEAR_ROUNDS: u32 = 3;
/// Interval between attempts of the comparison at start, while no other member can be compared.
const RETRY: Duration = Duration::from_secs(1);
/// Maximum number of attempts of the comparison at start.
const ATTEMPTS: u32 = 10;

/// The parts that compare the stores.
#[derive(Clone)]
pub(crate) struct ComparisonParts {
    core: Arc<Core>,
    peers: Arc<Peers>,
    reads: Arc<Reads>,
    writes: Arc<Writes>,
}

impl From<&Consensus> for ComparisonParts {
    fn from(consensus: &Consensus) -> Self {
        let Consensus { core, peers, reads, writes, .. } = consensus.clone();
        Self { core, peers, reads, writes }
    }
}

/// Result of a comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Verdict {
    /// No two stores could be compared.
    NotCompared,
    /// The stores of this many members are equal, and no other one could be compared.
    Equal(usize),
    /// The stores of these members differ from that of the majority of the voters.
    Differ(Vec<NodeId>),
    /// The stores differ, and no majority of the voters has equal ones.
    Unclear {
        /// Whether every voter was compared.
        is_final: bool,
    },
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotCompared => f.write_str("no two members could be compared"),
            Self::Equal(members) => write!(f, "{members} members have equal stores"),
            Self::Differ(members) => {
                let names: Vec<String> = members.iter().map(ToString::to_string).collect();
                write!(f, "{} differ from the majority", names.join(", "))
            }
            Self::Unclear { .. } => f.write_str("no majority has equal stores"),
        }
    }
}

/// Compares what members have found about their stores at the same point. Those that are `quarantined` were not asked.
/// They count among the voters, and for no majority.
fn evaluate<T: PartialEq>(
    found: &BTreeMap<NodeId, T>,
    membership: &Membership,
    quarantined: &BTreeSet<NodeId>,
) -> Verdict {
    let mut sums = found.values();
    let Some(first) = sums.next().filter(|_| found.len() > 1) else { return Verdict::NotCompared };
    if sums.all(|sum| sum == first) {
        return Verdict::Equal(found.len());
    }
    let Some(right) = found.values().find(|sum| membership.has_quorum(|id| found.get(&id) == Some(*sum)))
    else {
        let is_final = membership.voters().all(|id| found.contains_key(&id) || quarantined.contains(&id));
        return Verdict::Unclear { is_final };
    };
    Verdict::Differ(found.iter().filter(|(_, sum)| *sum != right).map(|(id, _)| *id).collect())
}

/// Returns the cause of the alarm after a comparison of digests, from the number of `changes` that each member holds. A
/// member that holds more than the majority may be the only one that has lost nothing, so all must stop.
fn cause_of(verdict: &Verdict, changes: &BTreeMap<NodeId, u64>) -> Cause {
    let Verdict::Differ(named) = verdict else { return Cause::Held };
    let most = |are_named| {
        changes.iter().filter(|(id, _)| named.contains(id) == are_named).map(|(_, count)| *count).max()
    };
    if most(true) <= most(false) { Cause::Quarantine } else { Cause::Held }
}

/// Returns the hashes that cover the same revisions as `mine`.
fn comparable(mine: StoreHash, hashes: &BTreeMap<NodeId, StoreHash>) -> BTreeMap<NodeId, u32> {
    let covers = |hash: &StoreHash| (hash.compact_revision, hash.hash_revision);
    let same = hashes.iter().filter(|(_, hash)| covers(hash) == covers(&mine));
    same.map(|(id, hash)| (*id, hash.hash)).collect()
}

/// Returns the newest of the log entries for which the most members have a digest, and these digests.
fn at_one_entry<T: Copy>(recent: &BTreeMap<NodeId, BTreeMap<u64, T>>) -> (u64, BTreeMap<NodeId, T>) {
    let mut by_index: BTreeMap<u64, BTreeMap<NodeId, T>> = BTreeMap::new();
    for (member, digests) in recent {
        for (index, digest) in digests {
            by_index.entry(*index).or_default().insert(*member, *digest);
        }
    }
    by_index.into_iter().max_by_key(|(index, digests)| (digests.len(), *index)).unwrap_or_default()
}

/// Counts the comparisons in a row whose verdict a missing voter could have changed.
#[derive(Debug, Default)]
struct UnclearRounds(u32);

impl UnclearRounds {
    /// Returns whether the verdict is to be acted upon now.
    fn is_due(&mut self, verdict: &Verdict) -> bool {
        match verdict {
            Verdict::Unclear { is_final: false } => self.0 += 1,
            Verdict::NotCompared => return false,
            Verdict::Equal(_) | Verdict::Differ(_) | Verdict::Unclear { is_final: true } => self.0 = 0,
        }
        self.0 %= DIGESTS_UNCLEAR_ROUNDS;
        self.0 == 0
    }
}

/// Compares the digests periodically while this member leads.
pub(crate) async fn digests_periodically(parts: ComparisonParts) {
    let (duty, mut unclear) = (parts.core.duty(Task::Digests), UnclearRounds::default());
    duty.rests(DIGESTS_INTERVAL);
    loop {
        // A store that differs causes no event, so the comparison is periodic.
        tokio::time::sleep(DIGESTS_INTERVAL).await;
        let (verdict, cause) = compare_digests(&parts).await;
        if verdict != Verdict::NotCompared {
            duty.succeeded(DIGESTS_INTERVAL);
        } else if parts.core.machine().figures().is_compacting() {
            // There is no new digest until the records are removed.
            duty.rests(DIGESTS_INTERVAL);
        } else if compares_digests(&parts) && has_other_voters(&parts) {
            duty.failed(&verdict);
        } else {
            duty.rests(DIGESTS_INTERVAL);
        }
        if unclear.is_due(&verdict) {
            raise_alarm(&parts, &verdict, cause).await;
        }
    }
}

/// Returns whether this member leads, and no alarm has stopped all members.
fn compares_digests(parts: &ComparisonParts) -> bool {
    parts.core.is_leader() && !parts.core.machine().is_corrupt()
}

/// Returns whether a comparison must be possible. A learner may still lack the store.
fn has_other_voters(parts: &ComparisonParts) -> bool {
    parts.core.membership().is_some_and(|membership| membership.voters().any(|id| id != parts.core.id()))
}

/// Runs one comparison of the digests, if that is this member's task.
async fn compare_digests(parts: &ComparisonParts) -> (Verdict, Cause) {
    let Some(membership) = parts.core.membership().filter(|_| compares_digests(parts)) else {
        return (Verdict::NotCompared, Cause::Held);
    };
    let quarantined = parts.core.machine().cluster().alarms.quarantined();
    let ask = |member: NodeId| async move { (member, parts.peers.digests_of(member).await) };
    let mut recent = BTreeMap::new();
    for (member, answer) in join_all(membership.ids().difference(&quarantined).copied().map(ask)).await {
        match answer {
            Ok(digests) => {
                recent.insert(member, digests);
            }
            Err(error) => tracing::debug!(%member, %error, "the member's digest was not compared"),
        }
    }
    let (index, digests) = at_one_entry(&recent);
    let verdict = evaluate(&digests, &membership, &quarantined);
    tracing::debug!(index, %verdict, "digests were compared");
    if matches!(verdict, Verdict::Differ(_) | Verdict::Unclear { .. }) {
        for (member, digest) in &digests {
            tracing::warn!(index, %member, %digest, "the digests differ; this is that of one member");
        }
    }
    let changes = digests.iter().map(|(member, digest)| (*member, digest.changes())).collect();
    let cause = cause_of(&verdict, &changes);
    (verdict, cause)
}

/// Compares the stores when the member starts.
pub(super) async fn at_start(parts: ComparisonParts) {
    for _ in 0..ATTEMPTS {
        // The barrier ensures that all writes acknowledged before the start are applied.
        if parts.reads.barrier().await.is_ok() {
            let verdict = compare(&parts).await;
            if verdict != Verdict::NotCompared {
                return raise_alarm(&parts, &verdict, Cause::Held).await;
            }
        }
        tokio::time::sleep(RETRY).await;
    }
    tracing::info!("the store was not compared at start, because no other member could be compared");
}

/// Compares the stores periodically while this member leads.
pub(super) async fn periodically(parts: ComparisonParts, interval: Duration, progress: Progress) {
    let duty = parts.core.duty(Task::Hashes);
    let check = || async {
        if !parts.core.is_leader() {
            return Ok(false);
        }
        let members = parts.core.membership().unwrap_or_default().ids().len() as u32;
        duty.begins_step((limits::CORRUPT_CHECK_TIMEOUT + parts.core.slowest_pass()) * members);
        let compacted = parts.core.machine().figures().compacted;
        let verdict = compare(&parts).await;
        if verdict == Verdict::NotCompared && has_other_voters(&parts) {
            tracing::warn!(
                "the stores were not compared, because no other member sent a hash of the same revisions"
            );
            // Compactions may follow each other faster than a large store is read. The digests cover that store.
            let was_overtaken = parts.core.machine().figures().compacted != compacted;
            return if was_overtaken { Ok(false) } else { Err(verdict.to_string()) };
        }
        raise_alarm(&parts, &verdict, Cause::Held).await;
        Ok(true)
    };
    progress.every(interval, |timers| &mut timers.compared, &duty, check).await;
}

/// Runs one comparison now, and raises the alarm if the stores differ.
#[cfg(test)]
pub(crate) async fn compare_now(consensus: &Consensus) {
    let parts = &consensus.into();
    raise_alarm(parts, &compare(parts).await, Cause::Held).await;
}

/// The same with the digests. Returns the verdict as text.
#[cfg(test)]
pub(crate) async fn compare_digests_now(consensus: &Consensus) -> String {
    let parts = &consensus.into();
    let (verdict, cause) = compare_digests(parts).await;
    raise_alarm(parts, &verdict, cause).await;
    verdict.to_string()
}

/// Runs one comparison of the hashes.
async fn compare(parts: &ComparisonParts) -> Verdict {
    let started = Instant::now();
    let mine = match parts.reads.hash_for_members(0).await {
        Ok(hash) => hash,
        Err(error) => {
            tracing::warn!(%error, "this member's store could not be read, so the stores were not compared");
            return Verdict::NotCompared;
        }
    };
    let me = parts.core.mine().node;
    let Some(membership) = parts.core.membership() else { return Verdict::NotCompared };
    let mut hashes = BTreeMap::from([(me, mine)]);
    for member in membership.ids().into_iter().filter(|id| *id != me) {
        match parts.peers.hash_of(member, mine.hash_revision).await {
            Ok(hash) => {
                hashes.insert(member, hash);
            }
            Err(error) => tracing::debug!(%member, %error, "the member's store was not compared"),
        }
    }
    let verdict = evaluate(&comparable(mine, &hashes), &membership, &BTreeSet::new());
    tracing::debug!(revision = mine.hash_revision, took = ?started.elapsed(), %verdict, "stores were compared");
    verdict
}

/// Raises the alarm if the stores differ.
async fn raise_alarm(parts: &ComparisonParts, verdict: &Verdict, cause: Cause) {
    let whose = match verdict {
        Verdict::NotCompared | Verdict::Equal(_) => return,
        Verdict::Differ(members) => members.clone(),
        // As in etcd, the alarm names no member then.
        Verdict::Unclear { .. } => vec![NodeId::default()],
    };
    let effect = if cause == Cause::Quarantine {
        "these serve no clients until their volumes are replaced"
    } else {
        "reads and writes of keys are refused until the CORRUPT alarm is disarmed"
    };
    tracing::error!(%verdict, "the members' stores differ; {effect}");
    let found = match verdict {
        Verdict::Differ(members) => {
            let names: Vec<_> = members.iter().map(|id| parts.core.name_of(*id)).collect();
            format!("the data of {} differs from that of the majority", names.join(", "))
        }
        _ => format!("the members' stores differ: {verdict}"),
    };
    for member in whose {
        let alarm = Alarm { kind: AlarmKind::Corrupt, member };
        let command = AlarmCommand { alarm, cause, raised: true };
        if let Err(error) = parts.writes.set_alarm(command).await {
            tracing::error!(%error, %member, "the CORRUPT alarm could not be raised");
            return;
        }
    }
    let event = parts.core.content_event(&format!("{found}; {effect}"));
    if let Err(error) =
        parts.writes.propose(Request::anonymous(Command::Cluster(ClusterCommand::Note(event)))).await
    {
        tracing::debug!(%error, "the event about the CORRUPT alarm was not recorded");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn id(ordinal: u16) -> NodeId {
        NodeId::new(ordinal, 1)
    }

    /// Compares the sums of the members 0, 1, …, of which the first `voters` vote. 0 stands for no answer.
    fn verdict(sums: &[u32], voters: u16) -> Verdict {
        let found = (0..).map(id).zip(sums.iter().copied()).filter(|(_, sum)| *sum != 0).collect();
        evaluate(
            &found,
            &Membership { configs: vec![(0..voters).map(id).collect()], members: Vec::new() },
            &BTreeSet::new(),
        )
    }

    #[test]
    fn equal_stores_are_equal_and_silent_members_say_nothing() {
        assert_eq!(verdict(&[7, 7, 0], 3), Verdict::Equal(2));
        assert_eq!(verdict(&[7, 7, 7], 3), Verdict::Equal(3));
    }

    #[test]
    fn a_store_without_another_one_is_not_equal() {
        assert_eq!(verdict(&[7], 1), Verdict::NotCompared);
        assert_eq!(verdict(&[7, 0, 0], 3), Verdict::NotCompared);
        assert_eq!(verdict(&[0, 0, 0], 3), Verdict::NotCompared);
    }

    #[test]
    fn what_cannot_be_compared_is_left_out() {
        let mine = StoreHash { hash: 7, compact_revision: 5, hash_revision: 9 };
        let (elsewhere, older) =
            (StoreHash { compact_revision: 4, ..mine }, StoreHash { hash_revision: 8, ..mine });
        let hashes = (0..).map(id).zip([mine, elsewhere, older, StoreHash { hash: 8, ..mine }]).collect();
        assert_eq!(comparable(mine, &hashes), BTreeMap::from([(id(0), 7), (id(3), 8)]));
    }

    #[test]
    fn whoever_differs_from_the_majority_is_named_this_member_too() {
        assert_eq!(verdict(&[7, 8, 7], 3), Verdict::Differ(vec![id(1)]));
        assert_eq!(verdict(&[7, 8, 8], 3), Verdict::Differ(vec![id(0)]));
        assert_eq!(verdict(&[7, 7, 7, 8, 9], 5), Verdict::Differ(vec![id(3), id(4)]));
    }

    #[test]
    fn without_a_majority_nobody_is_named() {
        assert_eq!(verdict(&[7, 8], 2), Verdict::Unclear { is_final: true });
        assert_eq!(
            verdict(&[7, 8, 0], 3),
            Verdict::Unclear { is_final: false },
            "one of three is no majority"
        );
        assert_eq!(verdict(&[7, 8, 9], 3), Verdict::Unclear { is_final: true });
    }

    /// A learner has the content of the leader, from its snapshot.
    #[test]
    fn learners_make_no_majority_and_prevent_none() {
        assert_eq!(verdict(&[7, 8, 8, 7, 7], 3), Verdict::Differ(vec![id(0), id(3), id(4)]));
        assert_eq!(verdict(&[7, 8, 7], 2), Verdict::Unclear { is_final: true });
        assert_eq!(verdict(&[7, 8], 1), Verdict::Differ(vec![id(1)]));
    }

    #[test]
    fn a_second_difference_is_judged_against_all_voters() {
        let beside_first = |sums: &[u32]| {
            let found = (1..).map(id).zip(sums.iter().copied()).filter(|(_, sum)| *sum != 0).collect();
            let configs = vec![(0..=sums.len() as u16).map(id).collect()];
            evaluate(&found, &Membership { configs, members: Vec::new() }, &BTreeSet::from([id(0)]))
        };
        assert_eq!(beside_first(&[7, 0]), Verdict::NotCompared, "a sound member may restart");
        assert_eq!(beside_first(&[7, 8]), Verdict::Unclear { is_final: true });
        assert_eq!(beside_first(&[7, 7, 7, 8]), Verdict::Differ(vec![id(4)]));
        assert_eq!(
            beside_first(&[7, 7, 8, 0]),
            Verdict::Unclear { is_final: false },
            "two of five are no majority"
        );
    }

    #[test]
    fn only_a_minority_that_holds_no_more_changes_goes_into_quarantine() {
        let cause =
            |verdict: &Verdict, changes: [u64; 3]| cause_of(verdict, &(0..).map(id).zip(changes).collect());
        let third = Verdict::Differ(vec![id(2)]);
        let causes = [8, 9, 10].map(|changes| cause(&third, [9, 9, changes]));
        assert_eq!(causes, [Cause::Quarantine, Cause::Quarantine, Cause::Held]);
        assert_eq!(cause(&Verdict::Unclear { is_final: true }, [9, 8, 7]), Cause::Held);
    }

    #[test]
    fn digests_are_compared_at_one_entry_only() {
        let at = |members: &[&[u64]]| {
            let digests = |indexes: &&[u64]| indexes.iter().map(|index| (*index, *index)).collect();
            let recent: BTreeMap<_, BTreeMap<u64, u64>> =
                (0..).map(id).zip(members.iter().map(digests)).collect();
            let (index, found) = at_one_entry(&recent);
            assert!(found.values().all(|digest| *digest == index));
            (index, found.len())
        };
        assert_eq!(at(&[&[128, 256, 300], &[128, 256, 300], &[256, 300]]), (300, 3));
        assert_eq!(at(&[&[128, 256, 301], &[128, 256, 301], &[128, 256, 300]]), (256, 3));
        assert_eq!(at(&[&[256, 300], &[256, 299], &[7]]), (256, 2));
        assert_eq!(at(&[&[300], &[299], &[]]).1, 1);
        assert_eq!(at(&[]).1, 0);
    }

    #[test]
    fn an_alarm_without_a_name_waits_for_a_missing_voter() {
        let (open, mut unclear) = (Verdict::Unclear { is_final: false }, UnclearRounds::default());
        let verdicts = [&open, &open, &Verdict::Equal(3), &open, &Verdict::NotCompared, &open, &open];
        let due = verdicts.map(|verdict| unclear.is_due(verdict));
        assert_eq!(due, [false, false, true, false, false, false, true]);
        assert!(unclear.is_due(&Verdict::Unclear { is_final: true }));
        assert!(unclear.is_due(&Verdict::Differ(vec![id(1)])));
    }
}
