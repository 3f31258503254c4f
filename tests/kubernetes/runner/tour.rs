//! Short versions of the daily operation of an installation. They check for lost data and
//! failed requests, not for times.

use std::time::Duration;

use super::bystander::unnoticed;
use super::pods::{first_install, prod, rollout};
use super::report::{ANYTHING, Allowed, Run};
use super::world::{Step, World};
use super::{scaling, volumes};

/// Timeout for a first install beside other groups on a busy machine.
const INSTALL: Duration = Duration::from_secs(120);
/// No request fails, if the client retries. Its latency does not matter.
const NO_FAILURES: Allowed = Allowed { gap: None, no_failures: true };

/// Timeout that only catches a hang.
const HANG: Duration = Duration::from_secs(300);

/// The tour for an unoptimized binary on a busy machine. Requests of the load may time out there, but no answer may
/// be wrong.
pub fn unoptimized(run: &mut Run) -> Step {
    first_install(run, "k8s/base", "tour: first install", HANG, &|_| ())?;
    run.world()?.start_load(None)?;
    run.row("tour: rollout to another image", ANYTHING, to_next_image)?;
    run.row("tour: delete PVC and pod of the leader", ANYTHING, |world| {
        volumes::lose_within(world, world.leader()?, HANG)
    })?;
    // One pod has a quorum only if the members have read the StatefulSet, so this also tests the Role.
    for size in [1, 3] {
        run.row(&format!("tour: scale to {size}"), ANYTHING, |world| {
            world.scale(size)?;
            world.settled(size.into(), HANG).map(|()| None)
        })?;
    }
    run.check()
}

/// Rolls the pods, which a client of the Service must not notice.
fn to_next_image(world: &World) -> Step<Option<Duration>> {
    unnoticed(world, &[format!("service={}:2379", world.service()?)], || {
        rollout(world, &["set", "image", "statefulset/setstone", "setstone=docker.io/setstone:next"])
    })
}

/// Pods that start one after another.
pub fn ordered(run: &mut Run) -> Step {
    first_install(run, "k8s/base", "tour: first install, base (OrderedReady)", INSTALL, &|_| ())?;
    run.world()?.start_load(None)?;
    for (from, to) in [(3, 5), (5, 3)] {
        run.row(&format!("tour: scale {from} to {to}"), ANYTHING, |world| scaling::step(world, to))?;
    }
    run.row("tour: delete PVC and pod of the leader", ANYTHING, |world| {
        volumes::lose(world, world.leader()?)
    })?;
    run.check()
}

/// Pods that start at once.
pub fn parallel(run: &mut Run) -> Step {
    prod(run, "tour: first install, prod (Parallel)", INSTALL)?;
    run.world()?.start_load(None)?;
    run.row("tour: rollout to another image", NO_FAILURES, to_next_image)?;
    run.check()
}
