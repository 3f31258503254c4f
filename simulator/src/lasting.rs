//! Plans in which a fault on a minority lasts. Meanwhile the other members must serve, and keep a renewed lease.
//!
//! Each of them completes a write within four election timeouts plus half a request timeout. A power loss, a partition
//! or a stuck disk causes no unknown outcome.

use std::time::Duration;

use futures::future::join_all;
use setstone_types::hash::mix;

use super::fault::Fault;
use super::history::{Action, Outcome};
use super::plan::Plan;
use super::shared::Shared;
use super::workload::Caller;
use super::world::{Dice, Pod};
use crate::client::Client as _;
use crate::config::Tuning;
use crate::limits;
use crate::playground::controller::{PodManagement, Spec};

/// Time at which the fault begins, and for which it lasts, in milliseconds.
const BEGIN: u64 = 10_000;
const LASTS: u64 = 25_000;
/// The lease that is renewed, and its time to live in seconds.
const LEASE: i64 = 999_999;
const TTL: i64 = 6;
/// Pause between two calls, in milliseconds.
const PAUSE: u64 = 200;

/// Returns whether a seed has such a plan.
pub(super) fn has(seed: u64) -> bool {
    seed % 8 == 7
}

/// Returns the number of pods, the fault, and the pods that it concerns.
fn choose(seed: u64) -> (u16, Fault, Vec<u16>) {
    let dice = Dice::new(mix(seed) ^ 0x6c61_7374);
    let size = if dice.chance(60) { 3 } else { 5 };
    // The first pod mostly leads.
    let pod = if dice.chance(70) { 0 } else { dice.below(u64::from(size)) as u16 };
    let (other, time) = ((pod + 1) % size, LASTS);
    let pods = if size == 5 && dice.chance(50) { vec![pod, other] } else { vec![pod] };
    let fault = match dice.below(16) {
        0..=2 => Fault::StuckDisk { pod, time },
        3 => Fault::SlowDisk { pod, latency: dice.within(200, 5_000), time },
        4 => Fault::PowerLoss { pods: pods.clone(), down: time },
        5 => Fault::Partition { pods: pods.clone(), time },
        6 => Fault::Flapping { pods: pods.clone(), period: dice.within(50, 900), time },
        7 => Fault::Paused { pod, time },
        8 => Fault::Stopped { pod, time },
        9 => Fault::FullDisk { pod, bytes: 0, time },
        10 => Fault::FailedSync { pod, after: 0 },
        11 => Fault::SlowPod { pod, latency: dice.within(20, 400), time },
        12 => Fault::Resets { pod, permille: dice.within(1, 100), time },
        13 => return (size, Fault::Cut { one: pod, other, time }, vec![pod, other]),
        14 => return (size, Fault::OneWay { from: pod, to: other, time }, vec![pod, other]),
        _ => return (size, Fault::Stall { one: pod, other, time }, vec![pod, other]),
    };
    (size, fault, pods)
}

/// Returns the plan with the lasting fault in place of all others.
pub(super) fn plan(plan: Plan) -> Plan {
    let (size, fault, _) = choose(plan.seed);
    let plan = plan.undisturbed();
    Plan {
        size,
        spec: Spec { replicas: size, management: PodManagement::Parallel, ..plan.spec },
        names_cached: 0,
        faults: vec![(BEGIN, fault)],
        heal: BEGIN + LASTS,
        pause: plan.pause.max(100),
        // A member that gets a snapshot cannot learn what became of its writes.
        tuning: Tuning { log_entries_kept: 100, ..plan.tuning },
        ..plan
    }
}

/// Writes at each sound member, and renews a lease, while the fault lasts.
pub(super) async fn witness(shared: &Shared, place: &Pod) {
    let (size, fault, faulty) = choose(shared.plan.seed);
    let sound: Vec<usize> = (0..size).filter(|pod| !faulty.contains(pod)).map(usize::from).collect();
    // Simulated time: the calls begin two seconds, on fast ground, before the fault.
    tokio::time::sleep(Duration::from_millis(
        shared.ground.moment(BEGIN - 2_000).saturating_sub(shared.now.millis()),
    ))
    .await;
    // These take a member out at one stroke, so a write that was on its way can be sent again.
    let is_clean =
        matches!(fault, Fault::StuckDisk { .. } | Fault::PowerLoss { .. } | Fault::Partition { .. });
    // On slow ground a call may reach its deadline before the next leader serves.
    let must_know = is_clean && allowance(shared) < limits::REQUEST_TIMEOUT / 2;
    let writers = sound.iter().map(|member| write(shared, place, *member, must_know, shared.plan.heal));
    let is_link = matches!(fault, Fault::Cut { .. } | Fault::OneWay { .. } | Fault::Stall { .. });
    let ends = faulty.iter().filter(|_| is_link).map(|pod| holds_no_write(shared, place, usize::from(*pod)));
    futures::future::join3(join_all(writers), join_all(ends), renew(shared, place, &sound)).await;
}

/// Checks that a member at a broken link takes a write or refuses it at once, in the second half of the fault.
async fn holds_no_write(shared: &Shared, place: &Pod, member: usize) {
    let mut caller = Caller::new(&format!("end{member}"), shared.clone(), place, 2 * limits::REQUEST_TIMEOUT);
    let settled = shared.ground.moment(BEGIN + LASTS / 2);
    // Simulated time: until then, the member may not have noticed the fault.
    tokio::time::sleep(Duration::from_millis(settled.saturating_sub(shared.now.millis()))).await;
    for number in 0.. {
        let begin = shared.now.millis();
        if begin >= shared.plan.heal {
            return shared.count("members that held no write at a broken link");
        }
        caller.call(member, Action::Put("k0".into(), format!("end{member}.{number}").into())).await;
        let time = Duration::from_millis(shared.now.millis() - begin);
        if time > limits::REQUEST_TIMEOUT / 2 + allowance(shared) {
            return shared.complain(format!("UNAVAILABLE: member {member} held a write for {time:?}"));
        }
        // The interval between writes, in simulated time.
        tokio::time::sleep(Duration::from_millis(PAUSE)).await;
    }
}

/// Returns what slow ground adds to the time without service.
fn allowance(shared: &Shared) -> Duration {
    let bounds = shared.ground.bounds(&shared.plan);
    Duration::from_millis(if shared.ground.is_fast() { 0 } else { bounds.hang + bounds.failover })
}

/// Checks that a member never goes without a successful write for long, up to the time `until`. `must_know`: it learns
/// every outcome.
pub(super) async fn write(shared: &Shared, place: &Pod, member: usize, must_know: bool, until: u64) {
    let mut caller =
        Caller::new(&format!("sound{member}"), shared.clone(), place, 2 * limits::REQUEST_TIMEOUT);
    let bound = 4 * shared.plan.tuning.election_max + limits::REQUEST_TIMEOUT / 2 + allowance(shared);
    let (mut served, mut number) = (shared.now.millis(), 0);
    while shared.now.millis() < until {
        number += 1;
        let call = shared.operations.borrow().len();
        caller.call(member, Action::Put("k0".into(), format!("sound{member}.{number}").into())).await;
        let outcome = shared.operations.borrow().get(call).map(|operation| operation.outcome.clone());
        let now = shared.now.millis();
        if Duration::from_millis(now - served) > bound {
            return shared.complain(format!(
                "UNAVAILABLE: sound member {member} took no write from {served} to {now}"
            ));
        }
        match outcome {
            Some(Outcome::Done { .. }) => served = now,
            Some(Outcome::Unknown) if must_know => {
                return shared.complain(format!(
                    "UNKNOWN: sound member {member} did not learn the outcome of a write"
                ));
            }
            _ => {}
        }
        // Writes are paced, except around the begin of the fault, so that one is on its way then.
        if now.abs_diff(shared.ground.moment(BEGIN)) > PAUSE || served < now {
            tokio::time::sleep(Duration::from_millis(PAUSE)).await;
        }
    }
    shared.count("members that served beside a lasting fault");
}

async fn renew(shared: &Shared, place: &Pod, sound: &[usize]) {
    let caller = Caller::new("renewer", shared.clone(), place, Duration::from_secs(1));
    let Some(Ok(first)) = sound.first().map(|member| caller.member(*member)) else { return };
    let ttl = TTL + i64::try_from(allowance(shared).as_secs()).unwrap_or_default();
    if let Err(error) = first.grant(LEASE, ttl).await {
        return shared.complain(format!("UNAVAILABLE: no lease was granted before the fault: {error}"));
    }
    for member in sound.iter().cycle().take_while(|_| shared.now.millis() < shared.plan.heal) {
        if !caller.keep_alive(*member, LEASE).await {
            return shared
                .complain("UNAVAILABLE: a lease that was renewed at sound members has expired".into());
        }
        // The interval between renewals, in simulated time.
        tokio::time::sleep(Duration::from_millis(2 * PAUSE)).await;
    }
    // The audit expects only short leases. If this fails, the lease expires.
    let _ = first.revoke(LEASE).await;
}
