//! What the script of a scenario can do. Times are simulated milliseconds, and the driver's deadline ends every wait.

use std::time::Duration;

use bytes::Bytes;

use crate::error::Error;
use crate::fault::Fault;
use crate::history::{Action, Outcome};
use crate::shared::Shared;
use crate::upkeep::Treatment;
use crate::workload::{Caller, patience};
use crate::world::Pod;

/// Duration of a fault that only [`Stage::heal`] ends.
pub(super) const LASTING: u64 = 3_600_000;
/// Time for a few messages and flushes. It is shorter than an election timeout.
pub(super) const MOMENT: u64 = 200;
/// Pause between two writes.
const PACE: u64 = 40;
/// Size of a value, in bytes.
const VALUE_BYTES: usize = 300;

/// The error says where a run has left its script.
pub(super) type Checked<T = ()> = Result<T, String>;

#[allow(clippy::needless_pass_by_value)] // For `map_err`.
pub(super) fn failed(error: Error) -> String {
    format!("a call failed: {error}")
}

/// Lets simulated time pass.
pub(super) async fn advance(millis: u64) {
    tokio::time::sleep(Duration::from_millis(millis)).await; // Simulated time.
}

pub(super) struct Stage {
    pub(super) shared: Shared,
    pub(super) place: Pod,
    pub(super) caller: Caller,
    /// A client that gives up after a [`MOMENT`].
    pub(super) hasty: Caller,
    /// Whether the audit begins while the faults of the script last.
    pub(super) leaves_faults: bool,
    written: u64,
}

impl Stage {
    pub(super) fn new(shared: &Shared, place: &Pod) -> Self {
        Self {
            shared: shared.clone(),
            place: place.clone(),
            caller: Caller::new("script", shared.clone(), place, patience()),
            hasty: Caller::new("hasty", shared.clone(), place, Duration::from_millis(MOMENT)),
            leaves_faults: false,
            written: 0,
        }
    }

    pub(super) fn now(&self) -> u64 {
        self.shared.now.millis()
    }

    pub(super) fn pod(&self, ordinal: u16) -> Checked<&Pod> {
        self.shared.pods.get(usize::from(ordinal)).ok_or_else(|| format!("there is no pod {ordinal}"))
    }

    /// Waits for the first step of time in which a condition holds.
    pub(super) async fn until(&self, what: &str, mut holds: impl FnMut() -> bool) {
        self.shared.waiting_for.replace(what.into());
        while !holds() {
            advance(1).await;
        }
    }

    async fn treat(&self, treatment: Treatment) {
        self.shared.treat(treatment);
        self.until("a step of the driver", || self.shared.treatments.borrow().is_empty()).await;
    }

    /// Begins a fault before any member takes another step.
    pub(super) async fn inject(&self, fault: Fault) {
        self.treat(Treatment::Inject(fault)).await;
    }

    pub(super) async fn power_off(&self, pods: &[u16]) {
        self.inject(Fault::PowerLoss { pods: pods.to_vec(), down: LASTING }).await;
    }

    pub(super) async fn partition(&self, pod: u16) {
        self.inject(Fault::Partition { pods: vec![pod], time: LASTING }).await;
    }

    pub(super) async fn stall_all_disks(&self) {
        for pod in 0..self.shared.plan.size {
            self.inject(Fault::StuckDisk { pod, time: LASTING }).await;
        }
    }

    /// Ends all faults.
    pub(super) async fn heal(&self) {
        self.treat(Treatment::Heal).await;
    }

    /// Returns a new key with a new value.
    pub(super) fn pair(&mut self) -> (Bytes, Bytes) {
        self.written += 1;
        (format!("k{}", self.written).into(), format!("{:<VALUE_BYTES$}", self.written).into())
    }

    /// Makes one call. Returns the revision of its answer, if it succeeds.
    pub(super) async fn call(&mut self, member: u16, action: Action) -> Option<i64> {
        let place = self.shared.operations.borrow().len();
        self.caller.call(member.into(), action).await;
        match self.shared.operations.borrow().get(place)?.outcome {
            Outcome::Done { revision, .. } => Some(revision),
            Outcome::Refused | Outcome::Unknown => None,
        }
    }

    /// Sends a write, and waits for its answer only for a moment.
    pub(super) async fn try_write(&mut self, member: u16) {
        let (key, value) = self.pair();
        self.hasty.call(member.into(), Action::Put(key, value)).await;
    }

    /// Writes through a member until that succeeds.
    pub(super) async fn write(&mut self, member: u16) {
        self.shared.waiting_for.replace(format!("a write through member {member}"));
        loop {
            let (key, value) = self.pair();
            if self.call(member, Action::Put(key, value)).await.is_some() {
                return;
            }
            self.caller.forget(member.into());
            advance(MOMENT).await;
        }
    }

    pub(super) async fn write_many(&mut self, member: u16, count: u64) {
        for _ in 0..count {
            self.write(member).await;
        }
    }

    /// Writes at a steady pace until a condition holds.
    pub(super) async fn write_until(&mut self, member: u16, holds: impl Fn(&Self) -> bool) {
        while !holds(self) {
            self.write(member).await;
            advance(PACE).await;
        }
    }

    pub(super) async fn write_for(&mut self, member: u16, millis: u64) {
        let end = self.now() + millis;
        self.write_until(member, |stage| stage.now() >= end).await;
    }

    /// Compacts all revisions that a member has. The checks need their states, so it reads these first.
    pub(super) async fn compact(&mut self, member: u16) -> Checked {
        let newest = self.caller.newest(member.into()).await.map_err(failed)?;
        for revision in 1..=newest {
            let state = self.caller.inspect(member.into(), revision).await.map_err(failed)?;
            self.shared.states.borrow_mut().insert(revision, state);
        }
        self.call(member, Action::Compact(newest)).await.map(drop).ok_or_else(|| "no compaction".into())
    }

    /// Waits until every member has taken a write. Returns the `N` members, the leader first.
    pub(super) async fn roles<const N: usize>(&mut self) -> Checked<[u16; N]> {
        let mut members: Vec<u16> = (0..self.shared.plan.size).collect();
        for member in &members {
            self.write(*member).await;
        }
        // The last write reaches the other members.
        advance(MOMENT).await;
        let leader = self.shared.invariants.borrow().leader();
        members.sort_by_key(|member| Some(*member) != leader);
        members.try_into().map_err(|_| format!("the script is for {N} pods"))
    }
}
