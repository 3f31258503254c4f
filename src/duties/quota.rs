//! Keeps the store below its quota, with `--compact-near-quota` (docs/design/quota.md). The leader compacts old
//! history and disarms the quota's alarm. A follower compacts only for a write that waits on it. Every member
//! defragments its own files. [`super::quota_plan`] decides.
//!
//! A survey that fails, or that another compaction overtakes, decides nothing.
//!
//! To find the live bytes and the revision at which to compact, a member scans its records in steps, and asks the key
//! index when each one dies. A store that only grows is scanned about five times on its way to the quota. A work queue
//! stops its pushes below the quota, where no write would trigger a compaction, so it asks for such a scan before it
//! refuses one.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::compactor;
use super::quota_plan::{Kept, Quota, Remedy, Situation, Step};
use crate::config::{AutoCompaction, Maintenance};
use crate::error::Error;
use crate::limits;
use crate::mvcc::alarm::{AlarmCommand, Cause};
use crate::mvcc::command::{Command, Compact, Refusal, Request};
use crate::mvcc::role::Role;
use crate::mvcc::{Measure, Survey};
use crate::raft::{Consensus, Core, FreeSpace, Peers, QuotaKeeper, Reads, StateKeeper, Writes};
use crate::supervisor::Task;

/// After a survey of the history that led to no compaction, the member pauses for this multiple of its duration. A
/// store that is full of live data then spends at most a fifth of the time on surveys.
const QUOTA_SURVEY_REST: u32 = 4;
/// Minimum time between two log lines about compactions. With a small quota there may be many in a second.
const QUOTA_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The parts that make room below the quota.
#[derive(Clone)]
pub(crate) struct QuotaParts {
    core: Arc<Core>,
    peers: Arc<Peers>,
    free_space: Arc<FreeSpace>,
    reads: Arc<Reads>,
    quota: Arc<QuotaKeeper>,
    writes: Arc<Writes>,
    state_keeper: Arc<StateKeeper>,
}

impl From<&Consensus> for QuotaParts {
    fn from(consensus: &Consensus) -> Self {
        let Consensus { core, peers, free_space, reads, quota, writes, state_keeper, .. } = consensus.clone();
        Self { core, peers, free_space, reads, quota, writes, state_keeper }
    }
}

/// Starts the tasks.
pub(super) fn start(parts: &QuotaParts, maintenance: &Maintenance) {
    // Without a quota there may still be an alarm from the time when there was one.
    let quota = Quota(u64::try_from(maintenance.quota()).unwrap_or(u64::MAX));
    parts.quota.room().headroom.enable(quota.0);
    let keeper = Keeper {
        parts: parts.clone(),
        quota,
        retention: maintenance.auto_compaction,
        next_survey: quota.next_survey(0, Kept::default()),
        live: 0,
        surveyed: None,
        logged: None,
        compactions: 0,
    };
    let surveys = survey_for_clients(parts.clone(), quota);
    parts.core.spawn(Task::Quota, async move {
        tokio::join!(keeper.run(), surveys);
    });
    parts.core.spawn(Task::Defragmentation, defragment(parts.clone(), quota));
}

/// Defragments while the cluster follows another one, for a member without the setting. An operator defragments a primary
/// at its alarm, but a standby raises none, and would be full at its promotion.
pub(super) async fn defragment_standby(parts: QuotaParts, quota: i64) {
    let (mut role, quota) =
        (parts.core.machine().watch_role(), Quota(u64::try_from(quota).unwrap_or(u64::MAX)));
    loop {
        parts.core.duty(Task::Defragmentation).rests(limits::DUTY_RETRY);
        let is_primary = role.borrow_and_update().0 == Role::Primary;
        tokio::select! {
            biased;
            _ = role.changed() => {}
            () = sleep(limits::DUTY_RETRY), if is_primary => {}
            () = defragment(parts.clone(), quota), if !is_primary => {}
        }
    }
}

struct Keeper {
    parts: QuotaParts,
    quota: Quota,
    retention: Option<AutoCompaction>,
    /// See [`Quota::next_survey`].
    next_survey: u64,
    /// Live bytes at the last survey.
    live: u64,
    /// Revision, compacted revision and presence of the alarm at the last survey.
    surveyed: Option<(i64, i64, bool)>,
    /// Time of the last log line about compactions.
    logged: Option<Instant>,
    /// Number of compactions since then.
    compactions: u64,
}

impl Keeper {
    async fn run(mut self) {
        let mut applied = self.parts.core.machine().watch_applied();
        let duty = self.parts.core.duty(Task::Quota);
        loop {
            applied.mark_unchanged();
            let checked = self.check().await;
            let report = |pause: &Option<_>| duty.succeeded(pause.unwrap_or(limits::QUOTA_CHECK_INTERVAL));
            let pause = checked.inspect(report).unwrap_or_else(|error| {
                duty.failed(&error);
                tracing::debug!(%error, "no room was made below the quota; this will be retried");
                Some(limits::QUOTA_CHECK_INTERVAL)
            });
            sleep(pause.unwrap_or_default().max(limits::QUOTA_CHECK_PAUSE)).await;
            if pause.is_none() {
                tokio::select! {
                    Ok(()) = applied.changed() => {}
                    () = self.parts.quota.room().headroom.requested() => {}
                    () = sleep(limits::QUOTA_CHECK_INTERVAL) => {}
                }
            }
        }
    }

    /// Returns the time until the next check; `None` if that can wait for a change.
    async fn check(&mut self) -> Result<Option<Duration>, Error> {
        let machine = self.parts.core.machine();
        let (figures, wanted) = (machine.figures(), self.parts.quota.room().headroom.take_wanted());
        if !machine.is_settled() {
            return Ok(None);
        }
        if figures.is_compacting() {
            // The size says nothing until the records are removed. That may have paused for a snapshot or a read.
            machine.resume_compaction();
            return Ok(Some(Duration::ZERO));
        }
        let now = self.situation(wanted);
        if now.used < self.live {
            // Keys were deleted and compacted since the last survey, so its figures no longer hold.
            (self.live, self.next_survey) = (0, self.quota.next_survey(0, Kept::default()));
        }
        let state = (figures.revision, figures.compacted, now.has_alarm);
        match self.quota.step(now, self.next_survey, self.surveyed != Some(state)) {
            Step::Wait => Ok(None),
            Step::Disarm => self.disarm().await.map(|()| Some(limits::QUOTA_CHECK_INTERVAL)),
            // Only the source decides about compactions.
            Step::Survey if machine.follows() => Ok(None),
            Step::Survey => {
                self.parts.core.duty(Task::Quota).begins_step(self.parts.core.slowest_pass());
                let started = Instant::now();
                let Some(survey) = machine.survey(Measure::Quota).await? else {
                    return Ok(Some(Duration::ZERO));
                };
                let rest = started.elapsed() * QUOTA_SURVEY_REST;
                let has_compacted = self.act(Situation { used: survey.used(), ..now }, &survey).await?;
                self.surveyed = Some(state);
                Ok(Some(if has_compacted { Duration::ZERO } else { rest }))
            }
        }
    }

    fn situation(&self, wanted: u64) -> Situation {
        Situation {
            used: self.parts.core.machine().figures().history_bytes,
            wanted,
            leads: self.parts.core.is_leader(),
            has_alarm: !self.parts.quota.quota_alarms().is_empty(),
        }
    }

    /// Acts on a survey. Returns whether the store was compacted.
    async fn act(&mut self, now: Situation, survey: &Survey) -> Result<bool, Error> {
        let (live, headroom) = (survey.live(), &self.parts.quota.room().headroom);
        self.live = live;
        let uncovered =
            survey.freed_at(compactor::uncovered(&self.parts.core, &self.parts.peers, self.retention));
        let kept = Kept { live, retained: now.used.saturating_sub(uncovered) };
        let compaction = match self.quota.remedy(now, kept) {
            Remedy::Free(bytes) => survey.revision_that_frees(bytes).map(|revision| (revision, bytes)),
            Remedy::Nothing => None,
            Remedy::Refuse => {
                headroom.set_most(survey.revision(), self.quota.room(live));
                None
            }
            Remedy::Raise => {
                self.parts.writes.raise_for_quota().await;
                None
            }
        };
        let Some((revision, bytes)) = compaction else {
            // The write that has waited meanwhile asks again if this does not refuse it.
            headroom.take_wanted();
            self.next_survey = self.quota.next_survey(now.used, kept);
            return Ok(false);
        };
        let request = Request::anonymous(Command::Compact(Compact { revision, physical: false }));
        match self.parts.writes.propose(request).await {
            Ok(_) => self.log_compaction(revision, now.used, live),
            // A client, automatic compaction or another member came first.
            Err(Error::Refused(Refusal::Compacted)) => {}
            Err(error) => return Err(error),
        }
        self.next_survey = self.quota.next_survey(now.used - bytes, kept);
        Ok(true)
    }

    fn log_compaction(&mut self, revision: i64, used: u64, live: u64) {
        self.compactions += 1;
        if self.logged.is_none_or(|at| at.elapsed() >= QUOTA_LOG_INTERVAL) {
            let (quota, compactions) = (self.quota.0, std::mem::take(&mut self.compactions));
            tracing::info!(revision, used, live, quota, compactions, "compacted old history near the quota");
            self.logged = Some(Instant::now());
        }
    }

    async fn disarm(&self) -> Result<(), Error> {
        // The state of a new or deposed leader may be old.
        self.parts.reads.barrier().await?;
        let now = self.situation(0);
        if !self.parts.core.machine().is_settled() || self.quota.step(now, u64::MAX, false) != Step::Disarm {
            return Ok(());
        }
        for alarm in self.parts.quota.quota_alarms() {
            self.parts.writes.set_alarm(AlarmCommand { alarm, cause: Cause::Held, raised: false }).await?;
            tracing::info!(
                member = %alarm.member,
                used = now.used,
                "the store has room below its quota again; the alarm NOSPACE is disarmed"
            );
        }
        Ok(())
    }
}

/// Surveys the history for work queues that would refuse a push. It is apart from the [`Keeper`], so that its pauses
/// delay no compaction.
async fn survey_for_clients(parts: QuotaParts, quota: Quota) {
    let (machine, headroom) = (parts.core.machine(), &parts.quota.room().headroom);
    let mut surveyed = None;
    loop {
        headroom.capacity_wanted.notified().await;
        let (started, figures) = (Instant::now(), machine.figures());
        if !machine.is_settled() || surveyed == Some((figures.revision, figures.compacted)) {
            continue;
        }
        match machine.survey(Measure::Quota).await {
            Ok(Some(survey)) => {
                let bytes = survey.used().saturating_add(quota.room(survey.live()));
                headroom.set_capacity(survey.revision(), figures.compacted, bytes);
                surveyed = Some((survey.revision(), figures.compacted));
            }
            Ok(None) => {}
            Err(error) => tracing::debug!(%error, "the history was not surveyed for a client"),
        }
        sleep(started.elapsed() * QUOTA_SURVEY_REST).await;
    }
}

/// Keeps this member's files near the quota. The engine by itself gives back a file only when half of it is dead.
/// Also notes for how long a standby stays full in spite of that.
async fn defragment(parts: QuotaParts, quota: Quota) {
    let machine = parts.core.machine();
    let sizes = || {
        let files = machine.engine().size_on_disk().ok()?;
        Some((files, files.saturating_sub(machine.figures().stored_bytes)))
    };
    // The part of the files that is not in use, and that the last defragmentation did not give back.
    let mut overhead = 0;
    let (duty, mut retry) = (parts.core.duty(Task::Defragmentation), None);
    loop {
        if retry.is_none() {
            duty.rests(limits::QUOTA_CHECK_INTERVAL);
        }
        sleep(limits::QUOTA_CHECK_INTERVAL).await;
        parts.quota.note_standby_excess();
        if !machine.is_settled() || machine.figures().is_compacting() {
            continue;
        }
        let Some((files, unused)) = sizes() else { continue };
        overhead = unused.min(overhead);
        if !quota.should_defragment(files, unused - overhead) {
            retry = None;
            continue;
        }
        // Repeated attempts must not take the last space from the log.
        if retry.is_some_and(|at| Instant::now() < at || parts.free_space.is_short()) {
            continue;
        }
        duty.begins_step(parts.core.slowest_pass());
        let done = parts.state_keeper.defragment().await;
        duty.ended(&done, limits::QUOTA_CHECK_INTERVAL);
        retry = done.is_err().then(|| Instant::now() + limits::DUTY_RETRY);
        if let Err(error) = done {
            tracing::warn!(%error, "the store was not defragmented; this will be retried");
        } else {
            tracing::debug!(files, unused, "defragmented the store near the quota");
            overhead = sizes().map_or(unused, |(_, unused)| unused);
        }
    }
}
