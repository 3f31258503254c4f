//! One pod, as its kubelet sees it: its container, its readiness, and its restarts.
//!
//! A StatefulSet's guarantees depend on these rules: a pod that crashes keeps its name, address and volume,
//! and waits longer before each restart. Pure: durations are arguments, and nothing here reads a clock.
//!
//! Invariants: a pod has at most one container, and it is ready only while its container runs and the pod is
//! not terminating. Called by `controller`.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::identity::Ordinal;

/// Identity of a pod object. The ordinal determines its name, and the uid distinguishes it from earlier pods
/// with the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PodKey {
    /// Ordinal in the StatefulSet.
    pub ordinal: Ordinal,
    /// Number of the pod among all pods that the StatefulSet has created. Never reused.
    pub uid: u64,
}

/// One container of a pod. After a crash, the next attempt is a new container in the same pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ContainerId {
    /// Pod of the container.
    pub pod: PodKey,
    /// Number of the attempt, from 0. It equals the number of restarts.
    pub attempt: u32,
}

impl fmt::Display for ContainerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.pod.ordinal, self.pod.uid, self.attempt)
    }
}

/// Status of a pod, as `kubectl get pods` shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The StatefulSet has not created the pod yet. `kubectl` would not list it.
    Absent,
    /// The pod waits for its volume.
    ContainerCreating,
    /// The container of the pod runs.
    Running,
    /// The container has ended, and the next one waits for the end of the back-off.
    CrashLoopBackOff,
    /// The pod was deleted, and its container has not ended yet.
    Terminating,
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Absent => "Absent",
            Self::ContainerCreating => "ContainerCreating",
            Self::Running => "Running",
            Self::CrashLoopBackOff => "CrashLoopBackOff",
            Self::Terminating => "Terminating",
        })
    }
}

/// Back-off between restarts of a container, with the kubelet's rules.
///
/// The first restart happens at once. The next one waits for `initial`, and each further one twice as long,
/// up to `max`. The sequence starts again after a container has run for longer than `reset_after`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackOff {
    /// First wait that is not zero.
    pub initial: Duration,
    /// Longest wait.
    pub max: Duration,
    /// Running time after which the sequence starts again.
    pub reset_after: Duration,
}

/// The kubelet's values.
impl Default for BackOff {
    fn default() -> Self {
        Self {
            initial: Duration::from_secs(10),
            max: Duration::from_mins(5),
            reset_after: Duration::from_mins(10),
        }
    }
}

impl BackOff {
    /// Returns the wait after a container that ran for `ran_for`, and the value for `last` in the next call.
    pub fn after(&self, last: Option<Duration>, ran_for: Duration) -> (Duration, Duration) {
        match last.filter(|_| ran_for <= self.reset_after) {
            None => (Duration::ZERO, self.initial),
            Some(wait) => (wait, wait.saturating_mul(2).min(self.max)),
        }
    }
}

/// Numbers of consecutive probes that change the readiness of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Thresholds {
    /// Successful probes after which the pod is ready.
    pub success: u32,
    /// Failed probes after which the pod is not ready.
    pub failure: u32,
}

/// The defaults of Kubernetes.
impl Default for Thresholds {
    fn default() -> Self {
        Self { success: 1, failure: 3 }
    }
}

/// State of the pod's container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Container {
    Running(ContainerId),
    Waiting(ContainerId),
}

/// A pod that exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pod {
    key: PodKey,
    container: Container,
    terminating: bool,
    ready: bool,
    successes: u32,
    failures: u32,
    next_wait: Option<Duration>,
    last_exit: Option<String>,
}

/// Consequence of the end of a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AfterExit {
    /// None: the message was about an earlier container.
    Nothing,
    /// The pod was terminating, and is gone now.
    Gone,
    /// Start this container after this wait.
    Again(ContainerId, Duration),
}

impl Pod {
    /// Creates a pod whose first container is starting.
    pub(super) fn new(key: PodKey) -> Self {
        Self {
            key,
            container: Container::Running(ContainerId { pod: key, attempt: 0 }),
            terminating: false,
            ready: false,
            successes: 0,
            failures: 0,
            next_wait: None,
            last_exit: None,
        }
    }

    /// Returns the identity of the pod.
    pub fn key(&self) -> PodKey {
        self.key
    }

    /// Returns whether the pod is ready: its probes succeed, and it is not terminating.
    pub fn is_ready(&self) -> bool {
        self.ready
    }

    /// Returns whether the pod was deleted.
    pub fn is_terminating(&self) -> bool {
        self.terminating
    }

    /// Returns the running container.
    pub fn running(&self) -> Option<ContainerId> {
        match self.container {
            Container::Running(id) => Some(id),
            Container::Waiting(_) => None,
        }
    }

    /// Returns the status to show.
    pub fn phase(&self) -> Phase {
        match self.container {
            _ if self.terminating => Phase::Terminating,
            Container::Running(_) => Phase::Running,
            Container::Waiting(_) => Phase::CrashLoopBackOff,
        }
    }

    /// Returns the number of restarts. A container that waits for its back-off does not count yet.
    pub fn restarts(&self) -> u32 {
        match self.container {
            Container::Running(id) => id.attempt,
            Container::Waiting(id) => id.attempt.saturating_sub(1),
        }
    }

    /// Returns how the last container ended, as text.
    pub fn last_exit(&self) -> Option<&str> {
        self.last_exit.as_deref()
    }

    /// Records the result of a probe. Returns whether the readiness changed.
    pub(super) fn probed(&mut self, container: ContainerId, success: bool, thresholds: Thresholds) -> bool {
        if self.terminating || self.running() != Some(container) {
            return false;
        }
        let before = self.ready;
        if success {
            self.failures = 0;
            self.successes = self.successes.saturating_add(1);
            self.ready |= self.successes >= thresholds.success;
        } else {
            self.successes = 0;
            self.failures = self.failures.saturating_add(1);
            self.ready &= self.failures < thresholds.failure;
        }
        self.ready != before
    }

    /// Records the end of a container.
    pub(super) fn exited(
        &mut self,
        container: ContainerId,
        ran_for: Duration,
        how: String,
        back_off: BackOff,
    ) -> AfterExit {
        if self.running() != Some(container) {
            return AfterExit::Nothing;
        }
        self.last_exit = Some(how);
        self.not_ready();
        if self.terminating {
            return AfterExit::Gone;
        }
        let (wait, next) = back_off.after(self.next_wait, ran_for);
        self.next_wait = Some(next);
        let again = ContainerId { attempt: container.attempt.saturating_add(1), ..container };
        self.container = Container::Waiting(again);
        AfterExit::Again(again, wait)
    }

    /// Ends the back-off. Returns whether the container is to be started now.
    pub(super) fn start(&mut self, container: ContainerId) -> bool {
        if self.terminating || self.container != Container::Waiting(container) {
            return false;
        }
        self.container = Container::Running(container);
        true
    }

    /// Deletes the pod, which is not ready any more.
    pub(super) fn terminate(&mut self) {
        self.terminating = true;
        self.not_ready();
    }

    fn not_ready(&mut self) {
        self.ready = false;
        self.successes = 0;
        self.failures = 0;
    }
}
