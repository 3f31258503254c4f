//! The StatefulSet controller: decides which pods to create and delete, and in which order.
//!
//! It follows Kubernetes' rules (`pkg/controller/statefulset/stateful_set_control.go`), so that the
//! playground and the simulator behave like a real cluster. Pure: each event returns actions, without time,
//! I/O or randomness, and the same events return the same actions. The caller carries out the actions in the
//! given order, and reports the results.
//!
//! Invariants, tested as properties:
//! * There are never two containers for one ordinal. The next container starts only after
//!   [`Event::ContainerExited`] of the previous one. The exception is a forced deletion, whose purpose is to
//!   break this guarantee.
//! * With [`PodManagement::OrderedReady`], no pod is created before all lower pods are ready. No pod is
//!   removed because of its ordinal before all higher pods are gone.
//! * Only [`WhenScaled::Delete`] deletes volumes. In all other cases, a recreated pod finds the data of its
//!   predecessor.
//!
//! Called by `driver` and by the simulator.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use super::pod::{AfterExit, BackOff, ContainerId, Pod, PodKey, Thresholds};
use crate::identity::Ordinal;

/// `spec.podManagementPolicy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum PodManagement {
    /// One pod after the other. Pods start in the order of their ordinals, each when the previous one is
    /// ready, and stop in reverse order.
    #[default]
    OrderedReady,
    /// All pods at once.
    Parallel,
}

/// `spec.persistentVolumeClaimRetentionPolicy.whenScaled`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum WhenScaled {
    /// Keep the volumes of pods that are removed by scaling down.
    #[default]
    Retain,
    /// Delete the volumes together with the pods.
    Delete,
}

/// Specification of a StatefulSet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spec {
    /// `spec.ordinals.start`: lowest ordinal.
    pub first: Ordinal,
    /// `spec.replicas`: desired number of pods.
    pub replicas: Ordinal,
    /// Order in which pods start and stop.
    pub management: PodManagement,
    /// Whether scaling down deletes volumes.
    pub when_scaled: WhenScaled,
    /// `terminationGracePeriodSeconds`: time from SIGTERM to SIGKILL.
    pub grace: Duration,
    /// Back-off between restarts of a container.
    pub back_off: BackOff,
    /// Numbers of probes that change the readiness.
    pub thresholds: Thresholds,
}

impl Spec {
    /// Returns a specification for `replicas` pods from ordinal 0 on, with Kubernetes' defaults.
    pub fn new(replicas: Ordinal) -> Self {
        Self {
            first: 0,
            replicas,
            management: PodManagement::default(),
            when_scaled: WhenScaled::default(),
            grace: Duration::from_secs(30),
            back_off: BackOff::default(),
            thresholds: Thresholds::default(),
        }
    }

    /// Returns the desired ordinals in ascending order.
    pub fn ordinals(&self) -> impl Iterator<Item = Ordinal> + use<> {
        let all: RangeInclusive<Ordinal> = self.first..=Ordinal::MAX;
        all.take(usize::from(self.replicas))
    }

    /// Returns whether a pod with this ordinal should exist.
    pub fn wants(&self, ordinal: Ordinal) -> bool {
        ordinal.checked_sub(self.first).is_some_and(|distance| distance < self.replicas)
    }
}

/// Event for the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Reconcile. First event of a new StatefulSet.
    Sync,
    /// `kubectl scale`.
    Scale {
        /// The new `spec.replicas`.
        replicas: Ordinal,
    },
    /// `kubectl delete pod`. Ignored if there is no such pod, or if it is already terminating.
    DeletePod {
        /// Ordinal of the pod.
        ordinal: Ordinal,
    },
    /// `kubectl delete pod --all`.
    DeleteAllPods,
    /// `kubectl delete pod --force`: the pod object is removed at once. The process ends when its kubelet
    /// learns of the deletion.
    ForceDeletePod {
        /// Ordinal of the pod.
        ordinal: Ordinal,
        /// Time until the kubelet learns of the deletion, as on a node that is cut off. The process runs
        /// until then.
        linger: Duration,
    },
    /// `kubectl rollout restart`: replaces all current pods, one after the other, from the highest ordinal.
    RolloutRestart,
    /// `kill -9` for the process of a container. Ignored if no container runs.
    KillContainer {
        /// Ordinal of the pod.
        ordinal: Ordinal,
    },
    /// Remove all pods, from the highest ordinal, and create no more.
    TearDown,
    /// Like [`Event::TearDown`], but all at once and without a grace period.
    Hurry,
    /// The process of a container ended, or could not be started.
    ContainerExited {
        /// The container.
        container: ContainerId,
        /// Time from the start to the end of the process.
        ran_for: Duration,
        /// Exit code, signal or error, as text.
        how: String,
    },
    /// The wait of an [`Action::Wait`] is over.
    BackOffElapsed {
        /// Container that waited.
        container: ContainerId,
    },
    /// The time of an [`Action::Linger`] is over.
    LingerElapsed {
        /// Container that continued to run.
        container: ContainerId,
    },
    /// The grace period of an [`Action::Terminate`] is over.
    GraceElapsed {
        /// Container that should have ended.
        container: ContainerId,
    },
    /// A readiness probe of a container has a result.
    Probed {
        /// The container.
        container: ContainerId,
        /// Whether the response had a status code from 200 to 399.
        success: bool,
    },
}

/// Action for the caller. Actions must be carried out in the given order. Each is independent of the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Give the pod an address that no other pod has. Attach the volume of its ordinal, and create it if
    /// there is none. Publish the pod under the headless service, although it is not ready.
    CreatePod(PodKey),
    /// Start the process and the probes of a container.
    StartContainer(ContainerId),
    /// Report [`Event::BackOffElapsed`] after this time.
    Wait {
        /// Container to start after the wait.
        container: ContainerId,
        /// Length of the wait.
        wait: Duration,
    },
    /// The readiness of a pod has changed, and with it the endpoints of the client service.
    Ready {
        /// The pod.
        pod: PodKey,
        /// Whether the pod is ready now.
        ready: bool,
    },
    /// Send SIGTERM, and report [`Event::GraceElapsed`] after this time.
    Terminate {
        /// The container.
        container: ContainerId,
        /// Length of the grace period.
        grace: Duration,
    },
    /// Remove the names of a pod whose object is gone while its process still runs. Its address and volume
    /// stay in use until [`Action::RemovePod`].
    Forget(PodKey),
    /// Report [`Event::LingerElapsed`] after this time.
    Linger {
        /// The container.
        container: ContainerId,
        /// Length of the time.
        linger: Duration,
    },
    /// Send SIGKILL.
    Kill(ContainerId),
    /// The pod is gone: release its address and its names. Its volume is kept.
    RemovePod(PodKey),
    /// Delete the volume of this ordinal as soon as no process uses it.
    DeleteVolume(Ordinal),
}

/// StatefulSet: its specification and its existing pods.
#[derive(Clone, Debug)]
pub struct StatefulSet {
    spec: Spec,
    pods: BTreeMap<Ordinal, Pod>,
    /// Containers whose pods were deleted by force.
    orphans: BTreeMap<ContainerId, Orphan>,
    /// Ordinals whose volumes are deleted together with their pods.
    condemned: BTreeSet<Ordinal>,
    last_uid: u64,
    /// A rolling restart replaces the pods up to this uid.
    replaced_up_to: u64,
    ending: Ending,
}

/// State of a container without a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Orphan {
    /// Its kubelet has not learned of the deletion.
    Lingers,
    /// It has received SIGTERM.
    Terminates,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Ending {
    No,
    InOrder,
    AtOnce,
}

/// Result of a reconciliation step.
enum Progress {
    /// Something changed. Reconcile again.
    Made,
    /// Nothing to do before the next event.
    Waits,
}

impl StatefulSet {
    /// Creates a StatefulSet without pods. [`Event::Sync`] creates the first pods.
    pub fn new(spec: Spec) -> Self {
        Self {
            spec,
            pods: BTreeMap::new(),
            orphans: BTreeMap::new(),
            condemned: BTreeSet::new(),
            last_uid: 0,
            replaced_up_to: 0,
            ending: Ending::No,
        }
    }

    /// Returns the specification.
    pub fn spec(&self) -> &Spec {
        &self.spec
    }

    /// Returns the existing pods by ordinal.
    pub fn pods(&self) -> &BTreeMap<Ordinal, Pod> {
        &self.pods
    }

    /// Returns whether the StatefulSet is being removed.
    pub fn is_ending(&self) -> bool {
        self.ending != Ending::No
    }

    /// Returns whether all pods are gone, and all processes of pods that were deleted by force.
    pub fn is_gone(&self) -> bool {
        self.pods.is_empty() && self.orphans.is_empty()
    }

    /// Returns whether exactly the desired pods exist, and all are ready.
    pub fn is_settled(&self) -> bool {
        self.pods.len() == usize::from(self.spec.replicas)
            && self.pods.iter().all(|(ordinal, pod)| self.spec.wants(*ordinal) && pod.is_ready())
    }

    /// Returns whether the last rolling restart has replaced all pods, and all are ready
    /// (`completeRollingUpdate`).
    pub fn is_rolled_out(&self) -> bool {
        self.is_settled() && self.pods.values().all(|pod| pod.key().uid > self.replaced_up_to)
    }

    /// Processes an event, and returns the resulting actions. Ignores events about pods and containers that
    /// are gone.
    pub fn step(&mut self, event: Event) -> Vec<Action> {
        let mut actions = Vec::new();
        match event {
            Event::Sync => {}
            Event::Scale { replicas } => self.spec.replicas = replicas,
            Event::DeletePod { ordinal } => self.delete(ordinal, &mut actions),
            Event::DeleteAllPods => {
                for ordinal in self.pods.keys().copied().collect::<Vec<_>>() {
                    self.delete(ordinal, &mut actions);
                }
            }
            Event::ForceDeletePod { ordinal, linger } => self.force_delete(ordinal, linger, &mut actions),
            Event::RolloutRestart => self.replaced_up_to = self.last_uid,
            Event::KillContainer { ordinal } => {
                actions.extend(self.pods.get(&ordinal).and_then(Pod::running).map(Action::Kill));
            }
            Event::TearDown => self.tear_down(&mut actions),
            Event::Hurry => self.hurry(&mut actions),
            Event::ContainerExited { container, ran_for, how } => {
                self.exited(container, ran_for, how, &mut actions);
            }
            Event::BackOffElapsed { container } => {
                if self.pod_mut(container.pod).is_some_and(|pod| pod.start(container)) {
                    actions.push(Action::StartContainer(container));
                }
            }
            Event::LingerElapsed { container } => self.stop_orphan(container, &mut actions),
            Event::GraceElapsed { container } => {
                let pod = self.pod_mut(container.pod).filter(|pod| pod.is_terminating());
                let runs = pod.and_then(|pod| pod.running()) == Some(container);
                if runs || self.orphans.get(&container) == Some(&Orphan::Terminates) {
                    actions.push(Action::Kill(container));
                }
            }
            Event::Probed { container, success } => {
                let thresholds = self.spec.thresholds;
                if let Some(pod) = self.pod_mut(container.pod)
                    && pod.probed(container, success, thresholds)
                {
                    actions.push(Action::Ready { pod: pod.key(), ready: pod.is_ready() });
                }
            }
        }
        while let Progress::Made = self.reconcile(&mut actions) {}
        actions
    }

    fn pod_mut(&mut self, key: PodKey) -> Option<&mut Pod> {
        self.pods.get_mut(&key.ordinal).filter(|pod| pod.key() == key)
    }

    fn tear_down(&mut self, actions: &mut Vec<Action>) {
        self.ending = self.ending.max(Ending::InOrder);
        for container in self.orphans.keys().copied().collect::<Vec<_>>() {
            self.stop_orphan(container, actions);
        }
    }

    fn hurry(&mut self, actions: &mut Vec<Action>) {
        self.ending = Ending::AtOnce;
        actions.extend(self.orphans.keys().copied().map(Action::Kill));
        let terminating = self.pods.values().filter(|pod| pod.is_terminating());
        actions.extend(terminating.filter_map(Pod::running).map(Action::Kill));
    }

    fn exited(&mut self, container: ContainerId, ran_for: Duration, how: String, actions: &mut Vec<Action>) {
        if self.orphans.remove(&container).is_some() {
            actions.push(Action::RemovePod(container.pod));
            return;
        }
        let back_off = self.spec.back_off;
        let Some(pod) = self.pod_mut(container.pod) else { return };
        let was_ready = pod.is_ready();
        let after = pod.exited(container, ran_for, how, back_off);
        if was_ready && !pod.is_ready() {
            actions.push(Action::Ready { pod: container.pod, ready: false });
        }
        match after {
            AfterExit::Nothing => {}
            AfterExit::Gone => self.remove(container.pod, actions),
            AfterExit::Again(next, Duration::ZERO) => {
                if pod.start(next) {
                    actions.push(Action::StartContainer(next));
                }
            }
            AfterExit::Again(next, wait) => actions.push(Action::Wait { container: next, wait }),
        }
    }

    fn create(&mut self, ordinal: Ordinal, actions: &mut Vec<Action>) {
        self.last_uid += 1;
        let pod = Pod::new(PodKey { ordinal, uid: self.last_uid });
        actions.push(Action::CreatePod(pod.key()));
        actions.extend(pod.running().map(Action::StartContainer));
        self.pods.insert(ordinal, pod);
    }

    fn delete(&mut self, ordinal: Ordinal, actions: &mut Vec<Action>) {
        let at_once = self.ending == Ending::AtOnce;
        let grace = self.spec.grace;
        let Some(pod) = self.pods.get_mut(&ordinal).filter(|pod| !pod.is_terminating()) else { return };
        let key = pod.key();
        if pod.is_ready() {
            actions.push(Action::Ready { pod: key, ready: false });
        }
        pod.terminate();
        match pod.running() {
            Some(container) if at_once => actions.push(Action::Kill(container)),
            Some(container) => actions.push(Action::Terminate { container, grace }),
            None => self.remove(key, actions),
        }
    }

    fn remove(&mut self, key: PodKey, actions: &mut Vec<Action>) {
        self.pods.remove(&key.ordinal);
        actions.push(Action::RemovePod(key));
        self.delete_condemned_volume(key.ordinal, actions);
    }

    fn delete_condemned_volume(&mut self, ordinal: Ordinal, actions: &mut Vec<Action>) {
        if self.condemned.remove(&ordinal) {
            actions.push(Action::DeleteVolume(ordinal));
        }
    }

    /// Deletes a pod by force. Its kubelet sends SIGTERM and grants a grace period when it learns of the
    /// deletion.
    fn force_delete(&mut self, ordinal: Ordinal, linger: Duration, actions: &mut Vec<Action>) {
        let Some(pod) = self.pods.get(&ordinal) else { return };
        let (key, was_ready, terminating) = (pod.key(), pod.is_ready(), pod.is_terminating());
        if was_ready {
            actions.push(Action::Ready { pod: key, ready: false });
        }
        let Some(container) = pod.running() else {
            self.remove(key, actions);
            return;
        };
        self.pods.remove(&ordinal);
        actions.push(Action::Forget(key));
        self.delete_condemned_volume(ordinal, actions);
        if terminating {
            // The container has already received SIGTERM, and its grace period is running.
            self.orphans.insert(container, Orphan::Terminates);
            return;
        }
        self.orphans.insert(container, Orphan::Lingers);
        if linger.is_zero() {
            self.stop_orphan(container, actions);
        } else {
            actions.push(Action::Linger { container, linger });
        }
    }

    /// Sends SIGTERM to a container without a pod, unless it has already received it.
    fn stop_orphan(&mut self, container: ContainerId, actions: &mut Vec<Action>) {
        if let Some(orphan) = self.orphans.get_mut(&container).filter(|orphan| **orphan == Orphan::Lingers) {
            *orphan = Orphan::Terminates;
            actions.push(Action::Terminate { container, grace: self.spec.grace });
        }
    }

    fn reconcile(&mut self, actions: &mut Vec<Action>) -> Progress {
        match self.ending {
            Ending::No => {
                self.condemn_volumes();
                let progress = self.reconcile_wanted(actions).or_else(|| self.reconcile_condemned(actions));
                progress.unwrap_or_else(|| self.reconcile_outdated(actions))
            }
            Ending::InOrder => self.reconcile_ending(self.ordered(), actions),
            Ending::AtOnce => self.reconcile_ending(false, actions),
        }
    }

    fn ordered(&self) -> bool {
        self.spec.management == PodManagement::OrderedReady
    }

    /// Marks the volumes of surplus pods for deletion, if that is the policy. For a terminating pod, the
    /// decision from the start of its termination remains, because Kubernetes binds the claim to the pod at
    /// that time.
    fn condemn_volumes(&mut self) {
        if self.spec.when_scaled == WhenScaled::Retain {
            return;
        }
        for (ordinal, pod) in &self.pods {
            if !self.spec.wants(*ordinal) {
                self.condemned.insert(*ordinal);
            } else if !pod.is_terminating() {
                self.condemned.remove(ordinal);
            }
        }
    }

    /// Creates missing pods. Returns `None` if surplus pods can be processed next.
    fn reconcile_wanted(&mut self, actions: &mut Vec<Action>) -> Option<Progress> {
        let ordered = self.ordered();
        for ordinal in self.spec.ordinals() {
            match self.pods.get(&ordinal) {
                None => {
                    self.create(ordinal, actions);
                    if ordered {
                        return Some(Progress::Waits);
                    }
                }
                // A terminating pod is never ready. In both cases, the next pods must wait for this one.
                Some(pod) if ordered && !pod.is_ready() => return Some(Progress::Waits),
                Some(_) => {}
            }
        }
        None
    }

    /// Removes surplus pods from the highest ordinal. In order, a pod that is not ready blocks the removal,
    /// unless it is the lowest such pod (`processCondemned`). Returns `None` if the pods of a rolling restart
    /// can be processed next.
    fn reconcile_condemned(&mut self, actions: &mut Vec<Action>) -> Option<Progress> {
        let condemned: Vec<Ordinal> =
            self.pods.keys().copied().filter(|ordinal| !self.spec.wants(*ordinal)).collect();
        let first_unhealthy = self.pods.iter().find(|(_, pod)| !pod.is_ready()).map(|(ordinal, _)| *ordinal);
        for ordinal in condemned.into_iter().rev() {
            let Some(pod) = self.pods.get(&ordinal) else { continue };
            if !self.ordered() {
                self.delete(ordinal, actions);
                continue;
            }
            if pod.is_terminating() || (!pod.is_ready() && first_unhealthy != Some(ordinal)) {
                return Some(Progress::Waits);
            }
            self.delete(ordinal, actions);
            return Some(Progress::Made);
        }
        None
    }

    /// Replaces the pods that a rolling restart has not reached yet, from the highest ordinal. Replaces one
    /// pod at a time with either policy, and only while all higher pods are ready (the end of
    /// `updateStatefulSet`).
    fn reconcile_outdated(&mut self, actions: &mut Vec<Action>) -> Progress {
        let wanted: Vec<Ordinal> = self.spec.ordinals().collect();
        for ordinal in wanted.into_iter().rev() {
            let Some(pod) = self.pods.get(&ordinal) else { return Progress::Waits };
            if !pod.is_terminating() && pod.key().uid <= self.replaced_up_to {
                self.delete(ordinal, actions);
                return Progress::Made;
            }
            if !pod.is_ready() {
                return Progress::Waits;
            }
        }
        Progress::Waits
    }

    /// Removes all pods. Ignores their health, because an unhealthy pod would keep the playground from
    /// ending.
    fn reconcile_ending(&mut self, ordered: bool, actions: &mut Vec<Action>) -> Progress {
        let all: Vec<Ordinal> = self.pods.keys().rev().copied().collect();
        for ordinal in all {
            if ordered && self.pods.get(&ordinal).is_some_and(Pod::is_terminating) {
                return Progress::Waits;
            }
            self.delete(ordinal, actions);
            if ordered && self.pods.contains_key(&ordinal) {
                return Progress::Waits;
            }
        }
        Progress::Waits
    }
}
