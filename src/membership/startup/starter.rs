//! Asks the peers, decides again with every answer, and founds the first cluster. One per process.
//!
//! The starter itself stores only the identities of a first bootstrap and of an admission, through [`Local`].
//! `node` watches [`StartState`] and does the rest: it starts, holds and releases consensus, and stores that
//! a disk is lost.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::asking::{Asking, Outcome};
use super::founding;
use super::joining;
use super::original;
use super::start_state::{StartState, Step, describe, log_state};
use crate::discovery::{Directory, PeerChannels};
use crate::env::Random;
use crate::identity::{ClusterId, NodeId, Request};
use crate::limits;
use crate::membership::peers::service::MembershipService;
use crate::membership::ports::founding::FoundingCheck;
use crate::membership::ports::local::{Lead, Local, PrepareGuard, PrepareLock, is_led};
use crate::membership::probes::needed::{KnownSet, Needed, missing};
use crate::membership::start_rules::claims;
use crate::membership::start_rules::evidence::peers_to_ask;
use crate::membership::start_rules::objections;
use crate::membership::start_rules::recovery::{self, Site};
use crate::membership::start_rules::start::decide;
use crate::membership::start_rules::wait::quorum_hint;
use crate::membership::tasks::journal::Journal;
use crate::membership::tasks::reconcile::{Outlook, Retiring};
use crate::membership::tasks::size::Size;
use crate::membership::values::action::{Action, Founder};
use crate::membership::values::answers::Answers;
use crate::membership::values::disk::{Disk, What};
use crate::membership::values::facts::{Desired, Facts};
use crate::membership::values::objection::{Objection, Obstacle};
use crate::membership::values::own::Own;
use crate::membership::values::text::list;

/// Pause between two attempts at a first bootstrap.
const BOOTSTRAP_RETRY: Duration = Duration::from_secs(1);
/// Pause between two requests for admission.
const ADMIT_RETRY: Duration = Duration::from_millis(500);

/// Configuration of the starter.
pub(crate) struct StarterConfig {
    /// This pod as its peers see it.
    pub(crate) own: Own,
    /// Number of pods at the first install; 1 for a single node.
    pub(crate) expected: u16,
    /// Ordinals of peers that the configuration names.
    pub(crate) named: std::collections::BTreeSet<crate::identity::Ordinal>,
    /// Desired size, and the other inputs of the leader's plan.
    pub(crate) outlook: Outlook,
    /// Wakes the task that reads the desired size.
    pub(crate) hurry: Arc<Notify>,
    /// Members that asked to be retired.
    pub(crate) retiring: Arc<Retiring>,
    /// Whether a pod that is alone may found a cluster (see [`Facts::may_found_alone`]).
    pub(crate) may_found_alone: bool,
    /// Whether this pod is ready, as its probe reports. `None` where readiness does not control the creation
    /// of pods.
    pub(crate) ready: Option<watch::Receiver<bool>>,
    /// Channels to the peers; `None` for a single node.
    pub(crate) channels: Option<PeerChannels>,
    /// Receives an event for each decision.
    pub(crate) journal: Journal,
    /// Source of random numbers for the id of a new cluster.
    pub(crate) random: Arc<dyn Random>,
}

/// Additions to the text of a decision.
#[derive(Default)]
struct Remarks {
    needed: Needed,
    /// Command with which a cluster continues after the loss of its majority.
    advice: Option<String>,
    /// Why the requested recovery is refused.
    refused: Option<String>,
}

/// Task that decides what this pod does at its start.
pub struct Starter {
    config: StarterConfig,
    own: Arc<Own>,
    site: Site,
    local: Arc<dyn Local>,
    lead: Arc<dyn Lead>,
    prepare_lock: Arc<PrepareLock>,
    wake: Arc<Notify>,
    state: watch::Sender<StartState>,
    set: KnownSet,
    takes_part: bool,
    /// The beginning of [`Facts::ready_for`].
    first_ready: Option<Instant>,
    no_attempt_before: Instant,
    /// The event for the admission of a lost disk. A failed attempt can leave the disk blank.
    lost: Option<String>,
    /// Why the last attempt to found or join a cluster failed.
    broke_off: Option<String>,
    /// Why this process must end: its member was removed by hand.
    removed: Option<String>,
    /// The request of an administrator, and when this process first read it.
    pending: Option<(Request, Instant)>,
    founding_check: Option<Arc<dyn FoundingCheck>>,
    /// Why this pod does not found the cluster although all founders have answered. Its peers show that too.
    objection: watch::Sender<Option<Objection>>,
}

impl Starter {
    /// Creates the starter of this disk, and the state that `node` watches. Does nothing before
    /// [`Starter::run`].
    pub(crate) fn create(
        config: StarterConfig,
        local: Arc<dyn Local>,
        lead: Arc<dyn Lead>,
    ) -> (Self, watch::Receiver<StartState>) {
        let (state, watched) = watch::channel(StartState::new());
        let own = Arc::new(config.own.clone());
        let site = match config.channels.as_ref().map(|channels| channels.book().directory()) {
            Some(Directory::Pods(_)) => Site::Pod,
            Some(Directory::Fixed { .. } | Directory::Members { .. }) | None => {
                Site::Machine(local.directory())
            }
        };
        let starter = Self {
            own,
            site,
            local,
            lead,
            prepare_lock: Arc::default(),
            wake: Arc::default(),
            state,
            set: KnownSet::default(),
            takes_part: false,
            first_ready: None,
            no_attempt_before: Instant::now(),
            lost: None,
            broke_off: None,
            removed: None,
            pending: None,
            founding_check: None,
            objection: watch::Sender::new(None),
            config,
        };
        (starter, watched)
    }

    /// Returns the service that answers peers. The caller must serve it before [`Starter::run`] and for the
    /// life of the process.
    pub(crate) fn answerer(&self) -> MembershipService {
        MembershipService {
            own: Arc::clone(&self.own),
            local: Arc::clone(&self.local),
            lead: Arc::clone(&self.lead),
            outlook: self.config.outlook.clone(),
            hurry: Arc::clone(&self.config.hurry),
            retiring: Arc::clone(&self.config.retiring),
            prepare_lock: Arc::clone(&self.prepare_lock),
            book: self.config.channels.as_ref().map(|channels| Arc::clone(channels.book())),
            wake: Arc::clone(&self.wake),
            journal: self.config.journal.clone(),
            objection: self.objection.subscribe(),
        }
    }

    /// Sets what must allow a first bootstrap, beside the peers and the `StatefulSet`.
    pub(crate) fn set_founding_check(&mut self, check: Arc<dyn FoundingCheck>) {
        self.founding_check = Some(check);
    }

    /// Returns the signal that makes the starter decide again at once.
    pub(crate) fn wake(&self) -> Arc<Notify> {
        Arc::clone(&self.wake)
    }

    /// Asks and decides until `cancel`.
    pub async fn run(mut self, cancel: CancellationToken) {
        if cancel.run_until_cancelled(self.outwait_original()).await.is_none() {
            return;
        }
        let mut asking =
            Asking::new(Arc::clone(&self.own), Arc::clone(&self.local), self.config.channels.clone());
        let mut questions: FuturesUnordered<BoxFuture<'static, Outcome>> = FuturesUnordered::new();
        if self.config.ready.is_none() {
            self.first_ready = Some(Instant::now());
        }
        loop {
            let next = self.look(&mut asking).await;
            let interval = self.interval(&asking);
            for question in asking.due(Instant::now(), interval) {
                questions.push(question);
            }
            let wake = asking.next_due().map_or(next, |due| due.min(next));
            tokio::select! {
                () = cancel.cancelled() => return,
                () = sleep_until(wake) => {}
                () = self.wake.notified() => asking.retry_now(),
                Some(outcome) = questions.next() => asking.take(outcome, Instant::now()),
            }
        }
    }

    /// Waits while another process answers at this member's peer address with its node id.
    async fn outwait_original(&self) {
        let Some(channels) = &self.config.channels else { return };
        let disk = self.local.disk();
        let facts = self.facts(&(self.config.outlook.size)(), Instant::now(), None);
        if !disk.has_identity() || peers_to_ask(&disk, &Answers::default(), &facts).is_empty() {
            return;
        }
        while let Some(address) = original::find(&self.own, &disk, channels).await {
            self.publish(Step::Wait, original::wait(&address, &disk), Remarks::default(), Answers::default());
            sleep(limits::HELLO_INTERVAL).await;
        }
    }

    /// Decides once and carries out the decision. Returns the latest time for the next decision.
    async fn look(&mut self, asking: &mut Asking) -> Instant {
        let now = Instant::now();
        let led = is_led(self.local.as_ref());
        let request = self.request(led, asking, now);
        let size = (self.config.outlook.size)();
        self.set.update(&size, now);
        let facts = self.facts(&size, now, request.as_ref());
        let prepare_lock = Arc::clone(&self.prepare_lock);
        // Held from reading the disk until the decision is published, so that the disk takes no identity in
        // between.
        let mut guard = prepare_lock.hold().await;
        let disk = self.local.disk();
        asking.select_peers(&disk, &facts, now);
        let answers = asking.answers(now);
        // Only the lowest pod founds the cluster. The others go on naming it.
        let is_lowest = answers.pods.values().all(|asked| asked.ordinal >= facts.ordinal);
        let is_requested = is_lowest && request == Some(Request::Bootstrap {});
        let (action, objection) = match &self.removed {
            Some(reason) => (Action::Stop { reason: reason.clone() }, None),
            // A process that has closed the lock founds no cluster.
            None if guard.is_closed() => (decide(&disk, &answers, &facts), None),
            None => self.decide_or_object(&disk, &answers, &facts, &size, asking, is_requested),
        };
        self.objection.send_replace(objection.filter(|_| is_lowest));
        let is_ready = self.config.ready.as_ref().is_some_and(|ready| *ready.borrow());
        if self.first_ready.is_none() && (is_ready || missing(&disk, &answers, &facts).cannot_do_without) {
            self.first_ready = Some(now);
        }
        asking.ask_service(matches!(action, Action::Wait { ask_service: true, .. }));
        let step = self.step(&action, &disk, &mut guard);
        let remarks = self.remarks(&disk, &answers, &facts, led);
        self.publish(step, action.clone(), remarks, answers.clone());
        drop(guard);
        if self.state.borrow().step == Step::Wait && now >= self.no_attempt_before {
            match &action {
                Action::Bootstrap { coordinator, founders } if *coordinator == self.own.ordinal => {
                    self.found(asking, &disk, founders, &answers, action.clone()).await;
                }
                Action::Join { cluster, leader } | Action::Rejoin { cluster, leader } => {
                    self.join(asking, *cluster, *leader, &answers).await;
                    if self.takes_part {
                        return now;
                    }
                }
                _ => {}
            }
        }
        // Nothing announces a request or the loss of the leader.
        now + self.interval(asking).min(limits::HELLO_INTERVAL_LEADERLESS)
    }

    /// Applies the start table, unless the lowest founder objects to the first bootstrap. Returns that objection too.
    /// `is_requested` tells whether an operator has run `setstone bootstrap` for this pod.
    fn decide_or_object(
        &self,
        disk: &Disk,
        answers: &Answers,
        facts: &Facts,
        size: &Size,
        asking: &Asking,
        is_requested: bool,
    ) -> (Action, Option<Objection>) {
        let claims = size.volumes.as_ref().map(|volumes| &volumes.claims);
        let of_claims = claims::objection(disk, answers, facts, claims).filter(|_| !is_requested);
        let of_table = decide(disk, answers, facts);
        let if_requested = self.facts(size, Instant::now(), Some(&Request::Bootstrap {}));
        let objection = match decide(disk, answers, &if_requested) {
            Action::Bootstrap { coordinator, .. } if coordinator == self.own.ordinal => {
                self.own_objection(answers, of_claims.iter().chain([&of_table]), is_requested)
            }
            Action::Bootstrap { coordinator, .. } => asking.objection_of(coordinator),
            _ => None,
        };
        let action = of_claims.unwrap_or(of_table);
        let ask_service = matches!(action, Action::Wait { ask_service: true, .. });
        (objection.clone().map_or(action, |objection| objections::wait(objection, ask_service)), objection)
    }

    /// Returns all that this pod, the lowest founder, objects to. `waits` are its actions without an operator's request.
    fn own_objection<'a>(
        &self,
        answers: &Answers,
        waits: impl Iterator<Item = &'a Action>,
        is_requested: bool,
    ) -> Option<Objection> {
        let mut obstacles = objections::lacking_settings(&self.own, answers);
        obstacles.extend(waits.filter_map(objections::lacking_request));
        obstacles.extend(self.founding_check.iter().flat_map(|check| check.obstacles()));
        let command = self.local.directory().and(objections::command(&self.own, &self.site));
        let joined = |obstacles| objections::joined(obstacles, is_requested, command.as_deref());
        // The seed is fetched last, so that it is not older than the operator's decision.
        joined(obstacles)
            .or_else(|| joined(vec![Obstacle::Firm(self.founding_check.as_ref()?.missing_seed()?)]))
    }

    /// Returns the step of `node` that carries out an action. Closes the lock if this process is about to
    /// take part.
    fn step(&mut self, action: &Action, disk: &Disk, guard: &mut PrepareGuard<'_>) -> Step {
        match action {
            Action::Refuse { .. } => Step::Refuse,
            Action::BecomeLost { .. } => Step::BecomeLost,
            Action::Stop { .. } => Step::Stop,
            Action::HoldResume { .. } => {
                guard.close();
                Step::Hold
            }
            Action::Release => {
                guard.close();
                if !std::mem::replace(&mut self.takes_part, true) {
                    self.config.journal.tell(if disk.boot.number > 1 { "restarted" } else { "started" });
                }
                // `Initialise` stays the newest step: `node` may not have seen it yet.
                match self.state.borrow().step.clone() {
                    initialise @ Step::Initialise(_) => initialise,
                    _ => Step::Release,
                }
            }
            Action::Bootstrap { .. } if guard.is_closed() => Step::Stop,
            Action::Recover { .. } => {
                guard.close();
                let mut own = self.own.member();
                // Outside a `StatefulSet` a member can have moved since its command line was written.
                if let (Some(_), Some(known)) =
                    (self.config.outlook.rules, disk.membership.member(disk.node_id))
                {
                    own.peer_address.clone_from(&known.peer_address);
                }
                Step::Recover(own)
            }
            Action::Rejoin { .. } | Action::Join { .. } | Action::Bootstrap { .. } | Action::Wait { .. } => {
                Step::Wait
            }
        }
    }

    /// Makes one attempt to be admitted.
    async fn join(&mut self, asking: &Asking, cluster: ClusterId, leader: NodeId, answers: &Answers) {
        let name =
            answers.pods.iter().find(|(_, asked)| asked.ordinal == leader.ordinal()).map(|(name, _)| name);
        let peer = name.and_then(|name| Some((name.clone(), asking.peer(name)?)));
        let (Some(leader), Some(channels)) = (peer, &self.config.channels) else { return };
        let attempt = joining::Attempt { own: &self.own, cluster, leader, answers };
        if let What::Lost { reason } = self.local.disk().what {
            self.lost = Some(format!("joined again, because the disk was lost: {reason}"));
        }
        match attempt.join(self.local.as_ref(), channels).await {
            Ok(node_id) => {
                tracing::info!(%cluster, %node_id, "admitted");
                self.config
                    .journal
                    .tell(self.lost.take().as_deref().unwrap_or("joined with an empty volume"));
                self.prepare_lock.hold().await.close();
                self.takes_part = true;
                self.broke_off = None;
            }
            Err(joining::NotAdmitted::Never(reason)) => {
                self.removed =
                    Some(format!("the member has been permanently removed from the cluster: {reason}"));
            }
            Err(joining::NotAdmitted::Retry(reason)) => {
                if self.broke_off.as_ref() != Some(&reason) {
                    tracing::info!(%cluster, reason, "not admitted yet; asking again");
                }
                self.broke_off = Some(reason);
                self.no_attempt_before = Instant::now() + ADMIT_RETRY;
            }
        }
    }

    /// Returns the time between two questions to the same pod.
    fn interval(&self, asking: &Asking) -> Duration {
        match self.takes_part {
            true if is_led(self.local.as_ref()) && !asking.lacks_member() => limits::HELLO_INTERVAL_RUNNING,
            true => limits::HELLO_INTERVAL_LEADERLESS,
            false => limits::HELLO_INTERVAL,
        }
    }

    /// Makes one attempt at a first bootstrap. After a failure the next attempt uses a new cluster id.
    async fn found(
        &mut self,
        asking: &Asking,
        disk: &Disk,
        founders: &[Founder],
        answers: &Answers,
        action: Action,
    ) {
        let attempt =
            founding::Attempt::new(&self.own, disk, founders, answers, asking, self.config.random.as_ref());
        let founded =
            attempt.prepare_all(&self.prepare_lock, self.local.as_ref(), self.config.channels.as_ref()).await;
        match founded {
            Ok((prepared, level)) => {
                let mut guard = self.prepare_lock.hold().await;
                if self.local.disk().cluster != prepared.cluster || guard.is_closed() {
                    tracing::warn!(cluster = %prepared.cluster, "another pod bootstraps a cluster too; trying again");
                    self.no_attempt_before = Instant::now() + BOOTSTRAP_RETRY;
                    return;
                }
                guard.close();
                self.takes_part = true;
                self.local.set_founders_level(level);
                tracing::info!(cluster = %prepared.cluster, cluster_level = level.0, voters = founders.len(), "bootstrapping a cluster");
                let names: Vec<_> =
                    founders.iter().map(|founder| recovery::pod_name(&founder.name)).collect();
                self.config.journal.tell(&format!(
                    "bootstrapped cluster {} with {}",
                    prepared.cluster,
                    list(&names)
                ));
                self.publish(Step::Initialise(prepared), action, Remarks::default(), answers.clone());
            }
            Err(reason) => {
                if self.broke_off.as_ref() != Some(&reason) {
                    tracing::warn!(reason, "the first bootstrap failed; trying again");
                }
                self.broke_off = Some(reason);
                self.no_attempt_before = Instant::now() + BOOTSTRAP_RETRY;
            }
        }
    }

    /// Returns the request of an administrator. Deletes it if the cluster has a leader: it is not needed
    /// then, and must not take effect later. A peer's answer from before the request only delays it.
    fn request(&mut self, led: bool, asking: &Asking, now: Instant) -> Option<Request> {
        let before = self.pending.take();
        let request = self.local.request()?;
        let since = before.filter(|(before, _)| *before == request).map_or(now, |(_, since)| since);
        if led || asking.has_seen_leader(since) {
            self.local.drop_request("the cluster had a leader");
            return None;
        }
        self.pending = Some((request.clone(), since));
        Some(request)
    }

    fn remarks(&self, disk: &Disk, answers: &Answers, facts: &Facts, led: bool) -> Remarks {
        let asked = facts.recovery.as_ref().filter(|asked| !recovery::is_done(asked, disk));
        let advice = || {
            if let Some(swap) = recovery::misplaced(disk, answers, facts) {
                return Some(swap);
            }
            let cures =
                [quorum_hint(disk, answers, facts), recovery::advice(disk, answers, facts, &self.site)];
            cures.into_iter().flatten().reduce(|scale, recover| format!("{scale}. Until then, {recover}"))
        };
        Remarks {
            needed: self.set.needed(disk, answers, facts),
            advice: if led { None } else { advice() },
            refused: asked.and_then(|asked| recovery::may_recover(asked, disk, answers).err()),
        }
    }

    fn facts(&self, size: &Size, now: Instant, request: Option<&Request>) -> Facts {
        let (requested, shows_new_volume) = (size.requested(), size.shows_new_volume());
        let is_allowed = matches!(request, Some(Request::Bootstrap {}));
        let expected = match self.config.expected {
            0 if is_allowed => requested.map_or(0, |range| range.size),
            0 => size.founders().max(self.local.recorded().map_or(0, |range| range.size)),
            given => given,
        };
        let mut desired = size.desired.clone();
        // If the size cannot be read, a disk with data uses the last recorded one.
        if let (Desired::Unknown(_), Some(recorded)) = (&desired, self.local.recorded()) {
            desired = Desired::Known(recorded);
        }
        Facts {
            ordinal: self.own.ordinal,
            name: self.own.name.clone(),
            expected,
            desired,
            requested,
            may_found_alone: is_allowed || self.config.may_found_alone && shows_new_volume,
            recovery: match request {
                Some(Request::Recover(recovery)) => Some(recovery.clone()),
                Some(Request::Bootstrap {}) | None => None,
            },
            named: self.config.named.clone(),
            takes_part: self.takes_part,
            ready_for: self.first_ready.map(|ready| now.duration_since(ready)),
        }
    }

    fn publish(&self, step: Step, action: Action, remarks: Remarks, answers: Answers) {
        let (mut text, hint) = describe(&step, &action, self.own.ordinal);
        let Remarks { needed, advice, refused } = remarks;
        let hint = advice.or(hint);
        if let Some(reason) = refused {
            text = format!("{text}; the requested recovery is refused: {reason}");
        }
        let attempted =
            matches!(action, Action::Bootstrap { .. } | Action::Join { .. } | Action::Rejoin { .. });
        if let (Step::Wait, true, Some(reason)) = (&step, attempted, &self.broke_off) {
            text = format!("{text}; the last attempt failed: {reason}");
        }
        let news = self.state.borrow().text != text;
        if news {
            log_state(&step, &text, hint.as_deref());
            if step == Step::BecomeLost {
                self.config.journal.tell(&text);
            }
        }
        let leader_known = answers.described().any(|(_, _, described)| described.leader().is_some());
        let outside = answers.described().any(|(_, _, described)| {
            let desired = described.consensus.as_ref().and_then(|view| view.desired);
            desired.is_some_and(|range| Desired::Known(range).excludes(self.own.ordinal))
        });
        // A new pod can start before the leader has read the size that requests it.
        let outside = outside && !self.set.may_request(self.own.ordinal);
        self.state.send_if_modified(|state| {
            let next = StartState { step, action, text, hint, needed, leader_known, outside, answers };
            let changed = *state != next;
            *state = next;
            changed
        });
    }
}

#[cfg(test)]
#[path = "starter_tests.rs"]
pub(in crate::membership) mod tests;
