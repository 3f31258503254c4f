//! Carries out the leader's plan: examines the cluster, makes at most one change, and examines it again. Runs
//! on every member and acts only on the leader.
//!
//! After a change it waits up to a second for the commit of its event, because the next change may remove it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tokio_util::sync::CancellationToken;

use super::journal::Journal;
use super::size::Size;
use crate::identity::{NodeId, OrdinalRange};
use crate::limits;
use crate::membership::change_rules::explain::{self, Ages};
use crate::membership::change_rules::plan::next_step;
use crate::membership::change_rules::preference::LeaderPreference;
use crate::membership::change_rules::steadiness::Steadiness;
use crate::membership::change_rules::survival::Survey;
use crate::membership::ports::local::{Lead, Local};
use crate::membership::values::facts::Desired;
use crate::membership::values::leading::{Leading, Rules};
use crate::metrics::Metrics;
use crate::supervisor::Duty;

/// Number of consecutive checks that a member outside the desired size must leave unanswered before it is
/// removed: two seconds.
const REMOVAL_LOOKS: u32 = 8;
/// Time for which a request to retire stays valid. A member repeats it five times per second.
const RETIRE_MEMORY: Duration = Duration::from_secs(5);

/// Members that asked to be retired, with the time of their last request. An entry expires when the member
/// stops asking, because it restarted or is gone.
#[derive(Default)]
pub struct Retiring {
    asked: Mutex<BTreeMap<NodeId, Instant>>,
    news: Notify,
}

impl Retiring {
    /// Records a member's request. The caller has checked that it is a member, which bounds the number of
    /// entries.
    pub(in crate::membership) fn ask(&self, id: NodeId) {
        if self.asked.lock().insert(id, Instant::now()).is_none() {
            self.news.notify_one();
        }
    }

    fn now(&self) -> BTreeSet<NodeId> {
        let mut asked = self.asked.lock();
        asked.retain(|_, at| at.elapsed() < RETIRE_MEMORY);
        asked.keys().copied().collect()
    }
}

/// Number of consecutive checks in which each member outside the desired range did not answer.
#[derive(Default)]
struct SilentMembers(BTreeMap<NodeId, u32>);

impl SilentMembers {
    /// Makes one check. It counts only for members outside a known range.
    fn look(&mut self, view: &Leading) {
        let counts = |id: &NodeId| view.desired.excludes(id.ordinal());
        let silent = |id: &NodeId| counts(id) && !view.answering.contains(id);
        self.0.retain(|id, _| view.members.contains(id) && silent(id));
        for id in view.members.iter().filter(|id| silent(id)) {
            let looks = self.0.entry(*id).or_default();
            *looks = looks.saturating_add(1);
        }
    }

    fn beyond_limit(&self) -> BTreeSet<NodeId> {
        let long = self.0.iter().filter(|(_, looks)| **looks >= REMOVAL_LOOKS);
        long.map(|(id, _)| *id).collect()
    }
}

/// Time at which this leader first saw each learner.
#[derive(Default)]
struct LearnerAges(BTreeMap<NodeId, Instant>);

impl LearnerAges {
    fn look(&mut self, view: &Leading) -> Ages {
        let learner = |id: &NodeId| !view.configs.iter().any(|voters| voters.contains(id));
        self.0.retain(|id, _| view.members.contains(id) && learner(id));
        for id in view.members.iter().filter(|id| learner(id)) {
            self.0.entry(*id).or_insert_with(Instant::now);
        }
        self.0.iter().map(|(id, since)| (*id, since.elapsed())).collect()
    }
}

/// Inputs of the leader's plan besides the report of consensus.
#[derive(Clone)]
pub(crate) struct Outlook {
    /// Returns the latest report about the desired size.
    pub(crate) size: Arc<dyn Fn() -> Size + Send + Sync>,
    /// Maximum number of voters.
    pub(crate) max_voters: usize,
    /// Rules for members that are added and removed by hand; `None` in a `StatefulSet`.
    pub(crate) rules: Option<Rules>,
}

impl Outlook {
    pub(in crate::membership) fn desired(&self) -> Desired {
        (self.size)().desired
    }

    /// Returns the leader's view; `None` if this member does not lead.
    pub(in crate::membership) fn of(&self, lead: &dyn Lead) -> Option<Leading> {
        let desired = self.desired();
        Some(Leading { desired, max_voters: self.max_voters, rules: self.rules, ..lead.leading()? })
    }
}

/// Task that carries out the leader's plan.
pub(crate) struct Reconciler {
    /// Consensus, where this member leads.
    pub(crate) lead: Arc<dyn Lead>,
    /// Provides the size in the applied state.
    pub(crate) local: Arc<dyn Local>,
    /// Inputs of the plan.
    pub(crate) outlook: Outlook,
    /// Silence after which a vote moves to a spare; zero if none does.
    pub(crate) move_after: Duration,
    pub(crate) survey: watch::Receiver<Survey>,
    pub(crate) preference: LeaderPreference,
    /// Returns the current term. Leadership can leave and return between two looks.
    pub(crate) term: Box<dyn Fn() -> u64 + Send + Sync>,
    /// Returns whether the membership is still that of the first bootstrap.
    pub(crate) is_first_membership: Box<dyn Fn() -> bool + Send + Sync>,
    /// Members that asked to be retired.
    pub(crate) retiring: Arc<Retiring>,
    /// Receives an event for each change.
    pub(crate) journal: Journal,
    /// Receives what this leader sees and waits for, as lines for people. Empty on a follower.
    pub(crate) seen: watch::Sender<Vec<String>>,
    /// Metrics of this member.
    pub(crate) metrics: Metrics,
}

impl Reconciler {
    /// Runs until `cancel`. After a failed change it plans again from the current view.
    pub(crate) async fn run(mut self, duty: Duty, cancel: CancellationToken) {
        let mut looks = interval(limits::RECONCILE_INTERVAL);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut silent = SilentMembers::default();
        let mut learners = LearnerAges::default();
        let mut steadiness = Steadiness::new(self.move_after);
        let mut logged = None;
        loop {
            tokio::select! {
                _ = looks.tick() => {}
                () = self.retiring.news.notified() => {}
                () = cancel.cancelled() => return,
            }
            // Before the view is taken: nothing may be awaited between a plan and its change.
            if self.lead.leading().is_some() && cancel.run_until_cancelled(self.record()).await.is_none() {
                return;
            }
            let Some(view) = self.look(&mut silent) else {
                learners = LearnerAges::default();
                steadiness.interrupt();
                self.publish(Vec::new());
                self.metrics.set_leader_waits(&[]);
                duty.rests(limits::RECONCILE_INTERVAL);
                continue;
            };
            let ages = learners.look(&view);
            let mut observed = steadiness.look(&view, &self.survey.borrow(), Instant::now());
            observed.is_first_membership = (self.is_first_membership)();
            let mut step = next_step(&view, &observed);
            self.publish(explain::view(&view, step.as_ref().map(|(change, _)| change)));
            self.metrics.set_leader_waits(&explain::waits(&view));
            let is_survey_new = self.note_survey(&view);
            // An older survey would not show that the successor has begun to stop.
            if step.is_none() && is_survey_new {
                let due = self.preference.take_due(&view, &observed, Instant::now());
                step = due.map(|(change, text)| (change, Some(text)));
            }
            let Some((change, text)) = step else {
                duty.succeeded(limits::RECONCILE_INTERVAL);
                continue;
            };
            let text = text.unwrap_or_else(|| explain::change(&view, &change, &ages));
            let changing = timeout(limits::MEMBERSHIP_CHANGE_TIMEOUT, self.lead.change(change.clone()));
            let Some(outcome) = cancel.run_until_cancelled(changing).await else { return };
            match outcome {
                Ok(Ok(())) => {
                    duty.succeeded(limits::RECONCILE_INTERVAL);
                    self.metrics.learners_promoted.0.inc_by(explain::promotions(&view, &change) as u64);
                    tracing::info!("{text}");
                    cancel.run_until_cancelled(self.journal.tell_change(&text)).await;
                }
                Ok(Err(reason)) => {
                    if logged.as_ref() != Some(&reason) {
                        tracing::warn!(wanted = text, reason, "the membership was not changed; trying again");
                    }
                    duty.failed(&reason);
                    logged = Some(reason);
                }
                Err(_) => tracing::warn!(wanted = text, "the change of the membership is not committed yet"),
            }
        }
    }

    /// Passes a look to the preference. Returns whether a survey has ended since the last one.
    fn note_survey(&mut self, view: &Leading) -> bool {
        let term = (self.term)();
        let survey = self.survey.borrow_and_update();
        self.preference.look(view, &survey, term, Instant::now());
        survey.has_changed()
    }

    fn publish(&self, lines: Vec<String>) {
        self.seen.send_if_modified(|seen| {
            let changed = *seen != lines;
            *seen = lines;
            changed
        });
    }

    fn look(&self, silent: &mut SilentMembers) -> Option<Leading> {
        let Some(mut view) = self.outlook.of(self.lead.as_ref()) else {
            *silent = SilentMembers::default();
            return None;
        };
        silent.look(&view);
        view.leaving = &self.retiring.now() | &silent.beyond_limit();
        Some(view)
    }

    /// Records the size of the `StatefulSet` in the replicated state, for a start at which it cannot be read.
    /// A size from `setstone members resize` is there already, and may be newer than the one that this task
    /// has read.
    async fn record(&self) {
        let Size { desired, generation, .. } = (self.outlook.size)();
        let is_news = |range: &OrdinalRange| generation.is_some() && self.local.recorded() != Some(*range);
        let Some(range) = desired.range().filter(is_news) else { return };
        let before = self.local.recorded();
        if let Err(reason) = self.lead.record(range).await {
            tracing::debug!(reason, "the desired size was not recorded; trying again");
            return;
        }
        self.journal.tell(&explain::resize(before, range));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_looks_in_a_row_count() {
        let id = |ordinal| NodeId::new(ordinal, 1);
        let mut view = Leading { members: [id(0), id(1)].into(), ..Leading::default() };
        view.desired = Desired::Known(OrdinalRange { start: 0, size: 1 });
        let mut silent = SilentMembers::default();
        let looks = |silent: &mut SilentMembers, view: &Leading, times| {
            for _ in 0..times {
                silent.look(view);
            }
            silent.beyond_limit()
        };
        assert_eq!(looks(&mut silent, &view, REMOVAL_LOOKS - 1), [].into());
        view.answering.insert(id(1));
        assert_eq!(looks(&mut silent, &view, 1), [].into(), "it answered");
        view.answering.remove(&id(1));
        assert_eq!(looks(&mut silent, &view, REMOVAL_LOOKS), [id(1)].into());
        view.desired = Desired::Unknown("no answer".into());
        assert_eq!(looks(&mut silent, &view, 1), [].into(), "nobody is outside now");
    }
}
