//! The StatefulSet controller by Kubernetes' rules, the readiness that it waits for, and the stop of a pod.

use std::rc::Rc;

use setstone::internal::env::owner::Seen;
use setstone::internal::membership::Look;
use setstone::internal::membership::{Desired, Verdict, readiness, verdict};
use setstone_types::identity::Ordinal;
use setstone_types::limits;

use super::model::Model;
use super::rules::missing;
use super::start::{Ears, Hearing};
use super::state::{Kept, PODS, Pod, World, keep, last_members};

impl World {
    /// Returns what the pod's probes evaluate.
    pub fn look(&self, model: &Model, at: usize) -> Rc<Look> {
        thread_local!(static KEPT: Kept<Look> = Kept::default());
        let print = self.print_of_hearing(model, at, Ears::default());
        keep(&KEPT, 1 << 18, print, || self.look_anew(model, at))
    }

    fn look_anew(&self, model: &Model, at: usize) -> Look {
        let Some(process) = self.process(at) else { return Look { draining: true, ..Look::default() } };
        let hearing = self.hearing(model, at, Ears::default());
        let Hearing { facts, disk, answers } = &*hearing;
        let other_knows = answers.described().any(|(_, _, described)| described.leader().is_some());
        let leader_known = if process.part { self.leader_heard(at).is_some() } else { other_knows };
        let outside = answers.described().any(|(_, _, described)| {
            let desired = described.consensus.as_ref().and_then(|view| view.desired);
            desired.is_some_and(|range| Desired::Known(range).excludes(facts.ordinal))
        });
        let members = last_members(&self.volume(at).log).cloned().unwrap_or_default();
        let own = self.volume(at).node;
        let older = |id: &setstone_types::identity::NodeId| id.ordinal() == own.ordinal() && *id < own;
        let patience =
            if process.waited >= 2 { limits::LEADERLESS_PATIENCE } else { std::time::Duration::ZERO };
        Look {
            storage_moves: true,
            storage_failure: None,
            loading: false,
            draining: self.pods[at].as_ref().is_some_and(|pod| pod.terminating),
            leader_known,
            leaderless_for: if leader_known { std::time::Duration::ZERO } else { patience },
            is_member: process.part && members.contains(own),
            older_member: members.ids().into_iter().find(older),
            applied_index: process.commit.into(),
            read_index: process.caught_up.then_some(process.commit.into()),
            retired: outside,
            needed: model.rules.needed(disk, answers, facts),
        }
    }

    /// Returns whether the pod is ready, and whether it serves.
    pub fn probes(&self, model: &Model, at: usize) -> (bool, bool) {
        if self.process(at).is_none() {
            return (false, false);
        }
        let look = self.look(model, at);
        let readiness = readiness(&look);
        let ready = readiness.ready && (look.leader_known || model.rules.ready_without_leader());
        (ready, readiness.serving)
    }

    /// Returns the pods that the controller would create and delete now.
    pub fn controller(&self, model: &Model) -> (Vec<usize>, Vec<usize>) {
        let size = usize::from(self.size);
        let missing = (0..size).filter(|at| self.pods[*at].is_none());
        let condemned =
            (size..PODS).rev().filter(|at| self.pods[*at].as_ref().is_some_and(|pod| !pod.terminating));
        if model.parallel {
            return (missing.collect(), condemned.collect());
        }
        let is_ready = |at: &usize| self.probes(model, *at).0;
        if let Some(first) = (0..size).find(|at| !is_ready(at)) {
            return (missing.filter(|at| *at == first).collect(), Vec::new());
        }
        // The highest pod is deleted first. If it is not ready, it is deleted only if all lower pods are
        // ready.
        let highest = (size..PODS).rev().find(|at| self.pods[*at].is_some());
        let lowest_sick = (0..PODS).find(|at| self.pods[*at].is_some() && !is_ready(at));
        let goes = highest.filter(|at| {
            self.pods[*at].as_ref().is_some_and(|pod| !pod.terminating)
                && (is_ready(at) || lowest_sick == Some(*at))
        });
        (Vec::new(), goes.into_iter().collect())
    }

    /// Returns the pod that a rollout replaces now: the highest with the old template, once all above it are ready. With
    /// `OrderedReady`, exactly the requested pods must exist, and be ready.
    pub fn outdated(&self, model: &Model) -> Option<usize> {
        self.replaced?;
        let size = usize::from(self.size);
        let is_ready = |at: usize| self.probes(model, at).0;
        let is_settled = || (0..size).all(is_ready) && self.pods[size..].iter().all(Option::is_none);
        let next = (0..size).rev().find(|at| !self.is_isolated(*at) || !is_ready(*at))?;
        let is_old = self.pods[next].as_ref().is_some_and(|pod| !pod.isolated && !pod.terminating);
        (is_old && (model.parallel || is_settled())).then_some(next)
    }

    /// Takes a rollout back. An operator deletes the pods that it has created.
    pub fn undo_rollout(&mut self) {
        self.replaced = None;
        for pod in &mut self.pods {
            pod.take_if(|pod| pod.isolated);
        }
    }

    /// Returns whether the minute of a lone voter runs.
    pub fn misses_pod(&self, model: &Model, at: usize) -> bool {
        let Hearing { facts, disk, answers } = &*self.hearing(model, at, Ears::default());
        self.probes(model, at).0 || missing(disk, answers, facts).cannot_do_without
    }

    pub fn create(&mut self, at: usize) {
        self.pods[at] = Some(Pod { isolated: self.replaced.is_some(), ..Pod::default() });
    }

    pub fn terminate(&mut self, at: usize) {
        match &mut self.pods[at] {
            Some(pod) if pod.process.is_some() => pod.terminating = true,
            pod => *pod = None,
        }
    }

    /// Stops a pod: it hands over leadership, reads its StatefulSet, and ends or asks to be removed.
    pub fn depart(&mut self, at: usize) {
        let Some(process) = self.process(at) else { return };
        if !process.part {
            return self.end(at);
        }
        if self.leads_alive(at) {
            let desired = self.desired();
            let before = self.volume(at).vote;
            self.hand_over(at, |id| !desired.excludes(id.ordinal()));
            if self.volume(at).vote != before {
                return;
            }
        }
        let seen = if self.api {
            Seen::Wants { start: 0, size: self.size, generation: 1 }
        } else {
            Seen::Unknown("no API server".into())
        };
        match verdict(&seen, at as Ordinal) {
            Verdict::Retire => {
                if let Some(process) = self.process_mut(at) {
                    process.retiring = true;
                }
            }
            Verdict::Restart | Verdict::Teardown | Verdict::Hibernation => self.end(at),
        }
    }
}
