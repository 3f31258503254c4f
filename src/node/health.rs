//! Readiness and liveness, with reasons. Collects the facts from which `raft::fitness` and `membership::probes::ready` decide.

mod arrivals;
mod lags;
pub(super) mod links;
mod report;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::arrivals::Arrivals;
use self::lags::Lags;
use self::links::Breaks;
use super::disk::LocalDisk;
use super::leaderless;
use super::pods::Pods;
use crate::api::{Clause, Probe, Report};
use crate::backups::place::Places;
use crate::config::{Cluster, Config};
use crate::identity::{Membership, NodeId, Ordinal};
use crate::limits;
use crate::membership::probes::ready::{self, Look};
use crate::membership::{Local as _, Readiness, Size, StartState, Step, Survey, readiness, survival};
use crate::raft::Gate;
use crate::raft::fitness::{KnownLeader, Observed, Reason, judge};
use crate::status::{self, Location, MemberStatus};
use crate::storage::Log;
use crate::supervisor::Supervisor;

/// Time for which a write may be pending before the disk counts as stuck, and the liveness probe fails.
const STORAGE_STUCK: Duration = Duration::from_secs(30);
/// Number of election steps without a leader during which calls that require one still wait.
const HAND_OVER_STEPS: u32 = 4;
/// Interval between evaluations of readiness. Changes of the leader and of the start decision trigger
/// additional ones. Each evaluation wakes an idle member.
const INTERVAL: Duration = Duration::from_millis(250);

/// The health of a member.
pub(super) struct Health {
    gate: Gate,
    disk: Arc<LocalDisk>,
    start: watch::Receiver<StartState>,
    /// Observations and pending steps of the scale loop; empty unless this member is the leader.
    scale: watch::Receiver<Vec<String>>,
    size: watch::Receiver<Size>,
    pods: Pods,
    /// The access to the folder of backups, with the member's keys.
    pub(super) places: Places,
    supervisor: Supervisor,
    /// The newest survey of the members; empty before the first.
    pub(super) survey: watch::Sender<Survey>,
    /// A hash of the user `root` that is known not to be that of `--root-password-file`.
    pub(super) other_root_hash: Mutex<Option<bytes::Bytes>>,
    arrivals: Mutex<Arrivals>,
    breaks: Mutex<Breaks>,
    lags: Mutex<Lags>,
    /// The zone in this member's settings.
    zone: Option<String>,
    preferred_leader_zones: Vec<String>,
    name: String,
    serving: watch::Sender<bool>,
    ready: watch::Sender<bool>,
    /// Cancelled when the member becomes unready for good.
    pub(super) draining: CancellationToken,
    inner: Mutex<Inner>,
}

struct Inner {
    /// Read index that was taken when this member joined or rejoined.
    read_index: Option<u64>,
    leaderless_since: Option<Instant>,
    flushes: Flushes,
    /// What the folder of backups has that this member lacks, while there is no leader.
    folder_note: Option<String>,
}

/// Detects a disk that does not complete a write.
#[derive(Default)]
struct Flushes {
    seen: u64,
    since: Option<Instant>,
}

impl Flushes {
    /// Returns whether entries are waiting for the disk and nothing has been flushed for
    /// `STORAGE_STUCK`.
    fn is_stuck(&mut self, log: &Log) -> bool {
        let waits = log.last().is_some_and(|last| last.index > *log.durable().borrow());
        let flushes = log.stats().flushes;
        if !waits || flushes != self.seen {
            self.seen = flushes;
            self.since = None;
            return false;
        }
        self.since.get_or_insert_with(Instant::now).elapsed() > STORAGE_STUCK
    }
}

/// Returns the zone in a member's settings.
fn configured_zone(config: &Config) -> Option<String> {
    let of_pod = match &config.cluster {
        Cluster::StatefulSet { pod, .. } => pod.zone.clone(),
        Cluster::Single | Cluster::Fixed { .. } | Cluster::Initial(_) => None,
    };
    config.internal.zone.clone().or(of_pod).filter(|zone| !zone.is_empty())
}

/// The sources of a member's health.
pub(super) struct Sources {
    pub(super) gate: Gate,
    pub(super) disk: Arc<LocalDisk>,
    pub(super) start: watch::Receiver<StartState>,
    pub(super) scale: watch::Receiver<Vec<String>>,
    pub(super) size: watch::Receiver<Size>,
    pub(super) pods: Pods,
    pub(super) places: Places,
    pub(super) supervisor: Supervisor,
}

impl Health {
    pub(super) fn new(sources: Sources, config: &Config, ready: watch::Sender<bool>) -> Self {
        let Sources { gate, disk, start, scale, size, pods, places, supervisor } = sources;
        let inner = Inner {
            read_index: None,
            leaderless_since: Some(Instant::now()),
            flushes: Flushes::default(),
            folder_note: None,
        };
        let serving = watch::Sender::new(false);
        Self {
            gate,
            disk,
            start,
            scale,
            size,
            survey: watch::Sender::default(),
            other_root_hash: Mutex::default(),
            arrivals: Mutex::default(),
            breaks: Mutex::default(),
            lags: Mutex::default(),
            zone: configured_zone(config),
            preferred_leader_zones: config.internal.preferred_leader_zones.clone(),
            pods,
            places,
            supervisor,
            name: config.name.clone(),
            serving,
            ready,
            draining: CancellationToken::new(),
            inner: Mutex::new(inner),
        }
    }

    /// Returns the status of this member, and of each other one that answers.
    pub(super) async fn statuses(&self, membership: &Membership) -> BTreeMap<Ordinal, MemberStatus> {
        let mut statuses = self.pods.statuses(membership).await;
        statuses.insert(self.gate.position().member.ordinal(), self.status_for_peers());
        statuses
    }

    /// Compares the members of the newest survey with the desired pods, and with those that were added by hand.
    pub(super) fn note_arrivals(&self, membership: &Membership) {
        // A member that does not serve may have an old membership.
        let is_serving = *self.serving.borrow();
        let size = if is_serving { self.size.borrow().clone() } else { Size::default() };
        let cluster = self.gate.consensus().filter(|_| is_serving).map(|it| it.core.machine().cluster());
        let added = cluster.iter().flat_map(|cluster| cluster.added()).map(|(ordinal, _)| ordinal).collect();
        let well = self.survey.borrow().well.clone();
        self.arrivals.lock().note(&size.desired, &added, &membership.ids(), &well, Instant::now());
    }

    /// Times the broken links of the newest survey, and the lags that the newest leader in `statuses` reports.
    pub(super) fn note_links(&self, statuses: &BTreeMap<Ordinal, MemberStatus>) {
        let now = Instant::now();
        self.breaks.lock().note(&self.survey.borrow().broken_links, now);
        let leaders = statuses.values().filter(|status| !status.followers.is_empty());
        match leaders.max_by_key(|status| status.consensus.term) {
            Some(leader) => self.lags.lock().note(&leader.followers, leader.consensus.committed_index, now),
            None => self.lags.lock().note(&[], 0, now),
        }
    }

    /// Returns what the cluster survives; `None` before the first survey.
    pub(super) fn survival(&self) -> Option<status::Survival> {
        let membership = self.gate.consensus()?.core.membership()?;
        let survey = self.survey.borrow();
        (!survey.locations.is_empty()).then(|| survival(&membership, &survey))
    }

    fn location(&self, ordinal: Ordinal) -> Location {
        let surveyed = self.survey.borrow().locations.get(&ordinal).cloned();
        surveyed.unwrap_or_else(|| Location { node: None, zone: self.zone.clone() })
    }

    pub(super) fn leaderless_for(&self) -> Duration {
        self.inner.lock().leaderless_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Returns the time for which the lack of a leader may still be a hand-over.
    pub(super) fn hand_over_left(&self) -> Duration {
        let started = self.gate.consensus().filter(|_| self.gate.is_caught_up());
        let step = started.map_or(Duration::ZERO, |consensus| consensus.peers.times().election_step);
        (step * HAND_OVER_STEPS).min(limits::HANDOVER_TIMEOUT).saturating_sub(self.leaderless_for())
    }

    pub(super) fn set_folder_note(&self, note: Option<String>) {
        self.inner.lock().folder_note = note;
    }

    /// Makes the member unready from now on.
    pub(super) fn drain(&self) {
        self.draining.cancel();
        self.evaluate();
    }

    pub(super) fn watch_serving(&self) -> watch::Receiver<bool> {
        self.serving.subscribe()
    }

    /// Returns the start decision and the command that would help. A damaged disk needs its repair first.
    fn decision(&self, start: &StartState) -> (String, Option<String>) {
        match self.disk.awaited_repair().filter(|_| start.step == Step::Release) {
            Some(awaited) => (awaited.text, awaited.hint),
            None => (start.text.clone(), start.hint.clone()),
        }
    }

    /// Warns if the member has waited long for a leader. Opening its disk and loading a seed do not count.
    fn warn_without_leader(&self, warnings: &mut leaderless::Warnings) {
        let is_founding =
            matches!(self.start.borrow().step, Step::Initialise(_)) && self.gate.consensus().is_none();
        let waited = self.leaderless_for();
        if warnings.is_due(!waited.is_zero() && !is_founding && !self.disk.is_loading(), Instant::now()) {
            let start = self.start.borrow().clone();
            let (state, hint) = self.decision(&start);
            let unreached = self.connection_errors(&start).join("; ");
            // The others may serve while this member cannot connect, so a recovery is not the next step.
            let hint = hint.filter(|_| unreached.is_empty());
            let hint = self.gate.dismissal().is_cut_off().then(|| leaderless::CUT_OFF_STEP.into()).or(hint);
            tracing::warn!(
                state,
                unreached,
                "this member has had no leader for {} s, and serves no writes: {}",
                waited.as_secs(),
                hint.as_deref().unwrap_or(leaderless::NEXT_STEP)
            );
        }
    }

    /// Returns the start decision and the failing clauses, for display.
    pub(super) fn explanation(&self) -> String {
        let (start, _) = self.decision(&self.start.borrow());
        let failing: Vec<String> = self
            .evaluate()
            .clauses
            .iter()
            .filter(|clause| !clause.holds && clause.name != ready::NEXT_POD_NEEDED)
            .map(|clause| format!("{}: {}", clause.name, clause.detail))
            .collect();
        format!("{start}; {}", failing.join("; "))
    }

    /// Evaluates readiness until `cancel`, and takes the read index that readiness requires.
    pub(super) async fn keep(self: Arc<Self>, cancel: CancellationToken) {
        let mut ticks = tokio::time::interval(INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut start = self.start.clone();
        let mut faults = self.gate.dismissal().subscribe();
        let (mut leader, mut warnings) = (None, leaderless::Warnings::default());
        loop {
            tokio::select! {
                _ = ticks.tick() => {}
                Ok(()) = start.changed() => {}
                () = self.leader_changed(leader) => {}
                Ok(()) = faults.changed() => {}
                () = cancel.cancelled() => return,
            }
            leader = self.gate.consensus().and_then(|consensus| consensus.core.leader());
            self.evaluate();
            self.warn_without_leader(&mut warnings);
            let wanted = self.inner.lock().read_index.is_none();
            if let (true, Some(consensus)) = (wanted, self.gate.consensus())
                && let Ok(index) = consensus.reads.read_index().await
            {
                self.inner.lock().read_index = Some(index);
                self.evaluate();
            }
        }
    }

    async fn leader_changed(&self, leader: Option<NodeId>) {
        let changed = match self.gate.consensus() {
            Some(consensus) => consensus.core.wait_for_leader_change(leader).await,
            None => false,
        };
        if !changed {
            // There is no leader any more, or not yet. The interval continues to trigger evaluations.
            std::future::pending::<()>().await;
        }
    }

    /// Returns the observations for the judge. Before consensus runs, the start decision knows the leader.
    fn observe(&self, start: &StartState) -> Observed {
        let before_consensus = || Observed {
            leader: if start.leader_known { KnownLeader::WithQuorum } else { KnownLeader::None },
            waits_for_space: self.disk.reserve().waited().is_some(),
            ..Observed::default()
        };
        self.gate.consensus().map_or_else(before_consensus, |consensus| consensus.leadership.observe())
    }

    /// Joins the verdict on the member with the rules for its pod, and notifies subscribers of a change.
    fn evaluate(&self) -> Readiness {
        let start = self.start.borrow().clone();
        let observed = self.observe(&start);
        let verdict = judge(&observed);
        let mut readiness = readiness(&self.gather(&start, observed.leader == KnownLeader::WithQuorum));
        readiness.ready &= verdict.unready.is_empty();
        readiness.serving &= verdict.not_serving.is_empty();
        // The rules for the pod have that clause already, with the time.
        let reasons = verdict.not_serving.into_iter().filter(|reason| reason.clause != "leader known");
        let failing = |Reason { clause, detail }| ready::Clause { name: clause, holds: false, detail };
        readiness.clauses.extend(reasons.map(failing));
        let changed = |value: bool| move |current: &mut bool| std::mem::replace(current, value) != value;
        if readiness.serving && !*self.serving.borrow() {
            self.supervisor.excuse_duties();
        }
        self.serving.send_if_modified(changed(readiness.serving));
        self.ready.send_if_modified(changed(readiness.ready));
        readiness
    }

    fn gather(&self, start: &StartState, leader_known: bool) -> Look {
        let mut inner = self.inner.lock();
        let consensus = self.gate.consensus();
        let position = consensus.map_or_default(|consensus| consensus.reads.position());
        if leader_known {
            inner.leaderless_since = None;
        }
        let leaderless_for = if leader_known {
            Duration::ZERO
        } else {
            inner.leaderless_since.get_or_insert_with(Instant::now).elapsed()
        };
        let membership = consensus.and_then(|consensus| consensus.core.membership()).unwrap_or_default();
        let older = |id: &NodeId| {
            id.ordinal() == position.member.ordinal() && id.incarnation() < position.member.incarnation()
        };
        if self.disk.reserve().waited().is_some() {
            // A restart would make no room.
            inner.flushes = Flushes::default();
        }
        Look {
            storage_moves: self.disk.opened().is_none_or(|opened| !inner.flushes.is_stuck(&opened.log)),
            storage_failure: position.failure.clone().filter(|_| consensus.is_some()),
            loading: self.disk.is_loading(),
            draining: self.draining.is_cancelled(),
            leader_known,
            leaderless_for,
            is_member: consensus.is_some() && membership.contains(position.member),
            older_member: membership.ids().into_iter().find(older),
            applied_index: position.applied_index,
            // Below the floor, the entry that raises the level is still to come.
            read_index: inner
                .read_index
                .filter(|_| consensus.is_some_and(|consensus| consensus.core.is_at_floor())),
            retired: start.outside,
            needed: start.needed.clone(),
        }
    }

    /// Returns the connection errors of the peers that do not answer.
    fn connection_errors(&self, start: &StartState) -> Vec<String> {
        let Some(book) = self.pods.book() else { return Vec::new() };
        let silent = start.answers.pods.iter().filter(|(_, asked)| asked.described().is_none());
        silent.filter_map(|(name, _)| book.trouble(&book.directory().find(name)?)).collect()
    }
}

impl Probe for Health {
    fn serving(&self) -> watch::Receiver<bool> {
        self.watch_serving()
    }

    fn pods(&self) -> BoxFuture<'_, serde_json::Value> {
        Box::pin(self.pods.reports(|| self.report().status))
    }

    fn report(&self) -> Report {
        let readiness = self.evaluate();
        Report {
            live: readiness.live,
            ready: readiness.ready,
            serving: readiness.serving,
            status: serde_json::to_value(self.status(&readiness)).unwrap_or_default(),
            clauses: readiness
                .clauses
                .into_iter()
                .map(|clause| Clause { name: clause.name, holds: clause.holds, detail: clause.detail })
                .collect(),
        }
    }
}
