//! Raising the level of the cluster above the floor, after an upgrade. `peer_levels` knows what each peer reads.
//!
//! The leader records why the level does not rise yet, so that `setstone status` can show it at any member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::MutexGuard;
use tokio::time::Instant;

use super::Members;
use crate::error::Error;
use crate::identity::{Level, NodeId};
use crate::limits;
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::{Command, Request};
use crate::mvcc::conditions::{ConditionChange, HeldLevel};
use crate::raft::messages::peer_levels::TooOld;
use crate::supervisor::Rounds;

/// Time between two checks of the leader whether the level can rise.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// Least time between two events about the level. A member that comes and goes must not fill the event log.
const EVENT_PAUSE: Duration = Duration::from_secs(5);
/// Maximum size of a reason. It leaves room for the other words of its event, so that it is read back as it was written.
const REASON_BYTES: usize = limits::EVENT_BYTES - 64;

/// What the leader knows about one member, voter or not.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Reader {
    name: String,
    answers: bool,
    /// Shows a restart between two checks.
    boot: Option<u64>,
    /// `None` until the process of that boot has named its level.
    reads: Option<Level>,
}

impl Reader {
    /// Says why this member keeps the cluster at `level`, if it does.
    fn obstacle(&self, level: Level) -> Option<String> {
        let (name, boot) = (&self.name, self.boot.unwrap_or_default());
        match self.reads {
            _ if !self.answers => Some(format!("{name} does not answer")),
            // A member names its level only when it gets an entry. The boot makes this a new event after each restart,
            // and so an entry, also in an idle cluster.
            None => Some(format!("{name} (start {boot}) has not said which level it reads")),
            Some(reads) if reads <= level => Some(format!("{name} reads only {reads}")),
            Some(_) => None,
        }
    }
}

/// What a leader that reads more than its cluster uses knows at one check. The delay counts while this stays the same.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Readers {
    term: u64,
    /// Level of the cluster.
    level: Level,
    members: BTreeMap<NodeId, Reader>,
}

impl Readers {
    /// Returns the level to which the cluster can rise, or which members prevent that.
    fn next_level(&self) -> Result<Level, String> {
        let obstacles: Vec<_> = self.members.values().filter_map(|one| one.obstacle(self.level)).collect();
        let common = self.members.values().filter_map(|member| member.reads).min();
        common.filter(|_| obstacles.is_empty()).ok_or_else(|| obstacles.join("; "))
    }
}

/// The time for which the members have been as they are.
struct Delay {
    readers: Readers,
    since: Instant,
    /// Name of the member whose change started the delay again.
    cause: Option<String>,
}

impl Delay {
    /// Continues the delay of the check before, or starts it again.
    fn after(before: Option<Self>, readers: Readers, now: Instant) -> Self {
        let cause = match before.filter(|before| before.readers.term == readers.term) {
            Some(before) if before.readers == readers => return before,
            Some(before) => {
                let mut members = readers.members.iter();
                let changed = members.find(|(id, member)| before.readers.members.get(id) != Some(member));
                changed.map(|(_, member)| member.name.clone())
            }
            None => None,
        };
        Self { readers, since: now, cause }
    }

    /// Returns the level to which the cluster rises now, or why it does not.
    fn decide(&self, length: Duration, now: Instant) -> Result<Level, String> {
        let next = self.readers.next_level()?;
        if now.duration_since(self.since) >= length {
            return Ok(next);
        }
        let cause = self.cause.as_ref().map(|name| format!(", which started again when {name} came back"));
        Err(format!("{next} follows after --level-delay{}", cause.unwrap_or_default()))
    }
}

/// Raises the level while this member leads, after all members have answered and been able to read the higher one for
/// `length`, without a restart. Until then, an operator can take each of them back to the previous version.
pub(super) async fn run(members: Arc<Members>, length: Duration, rounds: Rounds) {
    let (mut delay, mut next_event) = (None, Instant::now());
    let duty = &rounds.duty;
    loop {
        rounds.wait().await;
        let (before, now) = (delay.take(), Instant::now());
        let Some(readers) = members.readers() else {
            duty.rests(INTERVAL);
            continue;
        };
        // A new leader has not heard from all members yet.
        let is_first = before.is_none();
        let delay = delay.insert(Delay::after(before, readers, now));
        match delay.decide(length, now) {
            Ok(level) => {
                if let Err(error) = members.raise_level(level).await {
                    tracing::debug!(%error, "the level was not raised; trying again");
                    duty.failed(&error);
                    continue;
                }
            }
            Err(reason) if !is_first && now >= next_event => {
                if members.tell_held_level(delay.readers.term, &reason).await {
                    next_event = now + EVENT_PAUSE;
                }
            }
            Err(_) => {}
        }
        duty.succeeded(INTERVAL);
    }
}

impl Members {
    /// Returns `None` if this member does not lead, is below the floor, reads no more than the cluster uses, or
    /// changes the membership.
    fn readers(&self) -> Option<Readers> {
        let level = Some(self.core.level())
            .filter(|level| self.core.is_at_floor() && *level < self.core.newest_level())?;
        let seen = self.members_seen().filter(|seen| seen.committed && seen.configs.len() == 1)?;
        let (membership, boots) = (self.core.membership()?, self.peers.boots().seen());
        let reader = |id: NodeId| {
            let name = membership.member(id).map(|member| &member.name).filter(|name| !name.is_empty());
            let boot = boots.get(&id).map(|(boot, _)| *boot);
            let levels = &self.peers.state().levels;
            Reader {
                name: name.map_or_else(|| id.to_string(), String::clone),
                answers: seen.answering.contains(&id),
                boot,
                reads: if id == self.core.id() {
                    Some(self.core.newest_level())
                } else {
                    levels.of(id, boot, level)
                },
            }
        };
        let members = seen.members.iter().map(|id| (*id, reader(*id))).collect();
        Some(Readers { term: self.core.leader_and_term().1, level, members })
    }

    /// The level to which this leader can raise the cluster; `None` if it does not lead, if a member does not answer,
    /// or if there is no higher one.
    fn next_level(&self) -> Option<Level> {
        self.readers()?.next_level().ok()
    }

    /// Records why the level does not rise, unless that is known. Returns whether it tried.
    async fn tell_held_level(&self, term: u64, reason: &str) -> bool {
        let reason = reason.get(..reason.floor_char_boundary(REASON_BYTES)).unwrap_or_default();
        if self.core.machine().conditions().level_held_back(term) == Some(reason) {
            return false;
        }
        tracing::info!(reason, "the level of the cluster is held back");
        self.writes
            .change_condition(ConditionChange::HoldLevel(HeldLevel { term, reason: reason.into() }), true)
            .await;
        true
    }

    /// Raises the level of the cluster. No member is admitted at the same time, because it might read less.
    async fn raise_level(&self, level: Level) -> Result<(), Error> {
        let _alone = self.admitting.lock().await;
        if self.next_level() != Some(level) {
            return Ok(());
        }
        let event = self
            .core
            .content_event(&format!("all members read {level}, and older versions cannot join any more"));
        let command = Command::Cluster(ClusterCommand::RaiseLevel { level, event });
        let deadline = Instant::now() + limits::REQUEST_TIMEOUT;
        self.writes.propose_until(Request::anonymous(command), deadline).await?;
        tracing::info!(%level, "the level of the cluster was raised");
        Ok(())
    }

    /// Returns a guard that keeps the level of the cluster as it is while the caller admits a member that
    /// reads up to `reads`.
    ///
    /// # Errors
    /// [`TooOld`] if that is below the level of the cluster, or below the floor.
    pub(crate) async fn admitting(&self, reads: Level) -> Result<MutexGuard<'_, ()>, TooOld> {
        let alone = self.admitting.lock().await;
        TooOld::check(reads, self.core.level()).map(|()| alone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTH: Duration = Duration::from_secs(3);
    const SECOND: NodeId = NodeId::new(1, 1);

    /// Two members that answer and read level 3, in a cluster at level 1. `change` applies to the second one.
    fn readers(change: impl FnOnce(&mut Reader)) -> Readers {
        let sound =
            |name: &str| Reader { name: name.into(), answers: true, boot: Some(1), reads: Some(Level(3)) };
        let mut second = sound("b");
        change(&mut second);
        Readers {
            term: 1,
            level: Level(1),
            members: [(NodeId::new(0, 1), sound("a")), (SECOND, second)].into(),
        }
    }

    /// Returns the decision after one check a second.
    fn after(checks: impl IntoIterator<Item = Readers>) -> Option<Result<Level, String>> {
        let (mut delay, mut now) = (None, Instant::now());
        for readers in checks {
            now += INTERVAL;
            delay = Some(Delay::after(delay, readers, now));
        }
        Some(delay?.decide(LENGTH, now))
    }

    #[test]
    fn the_next_level_is_the_lowest_that_all_read_while_all_answer() {
        assert_eq!(readers(|_| {}).next_level(), Ok(Level(3)));
        assert_eq!(readers(|b| b.reads = Some(Level(2))).next_level(), Ok(Level(2)));
        assert_eq!(readers(|b| b.reads = Some(Level(1))).next_level(), Err("b reads only level 1".into()));
        assert_eq!(readers(|b| b.answers = false).next_level(), Err("b does not answer".into()));
    }

    #[test]
    fn each_process_that_has_not_named_its_level_is_a_new_reason() {
        for boot in [1, 2] {
            let reason = readers(|b| (b.reads, b.boot) = (None, Some(boot))).next_level();
            assert_eq!(reason, Err(format!("b (start {boot}) has not said which level it reads")));
        }
    }

    #[test]
    fn the_delay_starts_again_after_a_silence_a_restart_a_new_member_and_an_election() {
        let same = |readers: Readers, count| std::iter::repeat_n(readers, count);
        let sound = readers(|_| {});
        let waits = "level 3 follows after --level-delay";
        let again = format!("{waits}, which started again when b came back");
        let mut alone = sound.clone();
        alone.members.remove(&SECOND);
        for (before, reason) in [
            (readers(|b| b.answers = false), &*again),
            (readers(|b| b.boot = Some(0)), &again),
            (alone, &again),
            (Readers { term: 0, ..sound.clone() }, waits),
        ] {
            let checks = |count| same(before.clone(), 9).chain(same(sound.clone(), count));
            assert_eq!(after(checks(3)), Some(Err(reason.into())), "{before:?}");
            assert_eq!(after(checks(4)), Some(Ok(Level(3))), "{before:?}");
        }
        let crash_loop = (0..99).map(|check| readers(|b| b.boot = Some(check / 3)));
        assert_eq!(after(crash_loop), Some(Err(again)));
    }

    #[test]
    fn without_a_delay_the_level_rises_at_once_but_only_while_all_answer() {
        let now = Instant::now();
        let decide = |readers| Delay::after(None, readers, now).decide(Duration::ZERO, now);
        assert_eq!(decide(readers(|_| {})), Ok(Level(3)));
        assert_eq!(decide(readers(|b| b.answers = false)), Err("b does not answer".into()));
    }
}
