//! Scenarios about power losses, restarts, volumes, the first bootstrap, and the upkeep of a store.

use std::time::Duration;

use setstone_fakes::simulated_files::{Crash, SimulatedFiles};

use super::replication::short_log;
use super::stage::{Checked, MOMENT, Stage, advance};
use crate::audit::{FIND_OUT, MARKED};
use crate::config::AutoCompaction;
use crate::fault::{EngineBack, Fault, Part, Volume};
use crate::ground::millis;
use crate::invariants::Invariants;
use crate::later::Backup;
use crate::limits::Threshold;
use crate::plan::Mode;
use crate::setup::Setup;
use crate::world::Dice;
use crate::{damage, volumes};

/// The last write is in the memory of every member, and on no disk.
pub(super) async fn all_machines_lose_power(stage: &mut Stage) -> Checked {
    let members @ [leader, ..] = stage.roles::<3>().await?;
    stage.stall_all_disks().await;
    stage.try_write(leader).await;
    stage.power_off(&members).await;
    Ok(())
}

pub(super) fn small_pages(setup: &mut Setup) {
    setup.thresholds.set(Threshold::PageBytes, 128);
    setup.thresholds.set(Threshold::FramePages, 2);
    setup.thresholds.set(Threshold::PageFileBytes, 2_000);
    setup.thresholds.set(Threshold::EngineWriteBytes, 1);
}

pub(super) fn linked_snapshots(setup: &mut Setup) {
    setup.plan.size = 1;
    small_pages(setup);
    short_log(setup);
}

/// The log was cut, the engine comes back empty, and there is no peer.
pub(super) async fn only_the_snapshot_outlasts_a_power_loss(stage: &mut Stage) -> Checked {
    stage.write_many(0, 30).await;
    let written = stage.shared.invariants.borrow().newest_applied();
    stage.write_until(0, |stage| stage.shared.invariants.borrow().has_cut(0, written)).await;
    // This write makes the cut durable.
    stage.write(0).await;
    stage.power_off(&[0]).await;
    volumes::change_engine(stage.pod(0)?, EngineBack::Empty, false, &Dice::new(0));
    Ok(())
}

/// Returns when the running process of a pod has started.
fn started(stage: &Stage, pod: u16) -> Option<u64> {
    stage.shared.processes.borrow().get(&pod).map(|process| process.started)
}

/// It stops in order, and is killed, twice each. So the last entry that it has applied is mostly a put.
pub(super) async fn a_follower_restarts_under_load(stage: &mut Stage) -> Checked {
    let [leader, pod, _] = stage.roles().await?;
    for fault in [Fault::DeletePod { pod }, Fault::Kill { pods: vec![pod] }].iter().cycle().take(4) {
        stage.write_many(pod, 8).await;
        let before = started(stage, pod);
        stage.inject(fault.clone()).await;
        stage.write_until(leader, |stage| started(stage, pod) > before).await;
    }
    stage.write_many(pod, 8).await;
    Ok(())
}

/// A start writes the whole tree. No change follows it, so only its own end shows whether it is complete. The
/// store is compacted, because a start would miss any newer revision.
pub(super) async fn a_bit_flips_in_a_new_tree(stage: &mut Stage) -> Checked {
    let [leader, pod, _] = stage.roles().await?;
    stage.write_many(leader, 30).await;
    stage.compact(leader).await?;
    advance(millis(MARKED)).await;
    let kill = Fault::Kill { pods: vec![pod] };
    stage.inject(kill.clone()).await;
    stage.until("the start of a member", || stage.shared.reports.borrow().contains_key(&pod)).await;
    stage.inject(kill).await;
    damage::flip_in_tree(stage.pod(pod)?).map_err(|error| format!("no bit was flipped: {error}"))?;
    stage.write_many(pod, 8).await;
    Ok(())
}

/// The copy lacks writes that the marks cover.
pub(super) async fn a_volume_is_rolled_back(stage: &mut Stage) -> Checked {
    let [leader, pod, _] = stage.roles().await?;
    let copy = stage.pod(pod)?.files.copy();
    stage.inject(Fault::Kill { pods: vec![pod] }).await;
    stage.write_many(pod, 8).await;
    advance(millis(MARKED)).await;
    volumes::note_tampering(&stage.shared, pod);
    stage.power_off(&[pod]).await;
    stage.pod(pod)?.files.replace(&copy);
    stage.shared.must_wait.borrow_mut().insert(pod);
    // The next leader does not remember what the pod has acknowledged, so only the marks can tell.
    stage.inject(Fault::Kill { pods: vec![leader] }).await;
    Ok(())
}

pub(super) async fn two_volumes_are_exchanged(stage: &mut Stage) -> Checked {
    let [.., pod, other] = stage.roles::<5>().await?;
    stage.inject(Fault::Replace { pod, volume: Volume::Of(other) }).await;
    Ok(())
}

/// The log still has all entries, so the member may keep the id that it got for its empty volume.
pub(super) async fn a_replaced_volume_gets_a_harmless_fault(stage: &mut Stage) -> Checked {
    let [_, pod, _] = stage.roles().await?;
    stage.inject(Fault::Replace { pod, volume: Volume::Nothing }).await;
    stage.write_many(pod, 8).await;
    stage.inject(Fault::BitFlip { pod, part: Part::Snapshot }).await;
    Ok(())
}

/// The audit gives up on a pod whose disk counts as damaged. It must still read the history, or the write looks lost.
pub(super) async fn every_member_is_late_for_the_audit(stage: &mut Stage) -> Checked {
    stage.write(0).await;
    volumes::note_tampering(&stage.shared, 0);
    stage.inject(Fault::PowerLoss { pods: vec![0], down: millis(FIND_OUT) + 5_000 }).await;
    stage.leaves_faults = true;
    Ok(())
}

pub(super) fn lone_founder(setup: &mut Setup) {
    (setup.plan.size, setup.plan.mode, setup.plan.probe) = (1, Mode::Fixed, 20);
    setup.crash = Some(Crash::KeepAll);
}

/// Each round begins with a blank volume, and its power fails one operation later. The last one has founded the cluster.
pub(super) async fn power_fails_at_each_step_of_a_first_bootstrap(stage: &mut Stage) -> Checked {
    let (shared, files) = (&stage.shared, &stage.pod(0)?.files);
    let has_applied = || shared.invariants.borrow().has_applied(0);
    for operations in 1.. {
        stage.power_off(&[0]).await;
        files.replace(&SimulatedFiles::new(operations));
        shared.invariants.replace(Invariants::of(1));
        stage.heal().await;
        stage.inject(Fault::PowerLossInWrite { pod: 0, operations }).await;
        stage.until("a power loss", || files.stopped() || has_applied()).await;
        if has_applied() {
            return if operations > 1 { Ok(()) } else { Err("the power never failed".into()) };
        }
        stage.until("the end of the process", || !files.stopped()).await;
        stage.heal().await;
        stage.until(&format!("a cluster after {operations} operations"), has_applied).await;
    }
    Ok(())
}

pub(super) fn from_a_backup(setup: &mut Setup) {
    setup.plan.backup = Some(Backup::Seed);
}

/// Pod 0 loses power when pod 1 is prepared. Pod 1 stays up, and needs the snapshot of the next attempt.
pub(super) async fn a_first_bootstrap_takes_two_attempts(stage: &mut Stage) -> Checked {
    let files = stage.pod(1)?.files.clone();
    let cluster = || volumes::identity(&files).map(|identity| identity.cluster);
    stage.until("a prepared disk", || cluster().is_some()).await;
    let first = cluster();
    stage.power_off(&[0]).await;
    stage.heal().await;
    stage.roles::<3>().await?;
    if cluster() == first { Err("the first attempt has founded the cluster".into()) } else { Ok(()) }
}

/// The changes in the backup count as acknowledged writes.
pub(super) async fn a_cluster_starts_from_a_backup(stage: &mut Stage) -> Checked {
    stage.roles::<3>().await.map(drop)
}

const RETENTION: Duration = Duration::from_secs(2);

pub(super) fn upkeep(setup: &mut Setup) {
    (setup.plan.size, setup.plan.upkeep) = (1, true);
    setup.plan.tuning.maintenance.disk_reserve_bytes = 16 << 10;
    setup.plan.tuning.maintenance.auto_compaction = Some(AutoCompaction::Periodic(RETENTION));
}

/// There are young revisions at the first compaction. The audit does the rest.
pub(super) async fn a_store_ages_and_its_volume_fills(stage: &mut Stage) -> Checked {
    stage.write(0).await;
    stage.write_for(0, millis(RETENTION) + 5 * MOMENT).await;
    Ok(())
}

pub(super) fn watched_volumes(setup: &mut Setup) {
    setup.plan.upkeep = true;
    setup.plan.tuning.maintenance.disk_reserve_bytes = 16 << 10;
}

pub(super) fn five_watched_volumes(setup: &mut Setup) {
    setup.plan.size = 5;
    watched_volumes(setup);
}

/// The audit fills the volumes.
pub(super) async fn three_voters_write_while_two_have_room(stage: &mut Stage) -> Checked {
    stage.roles::<3>().await.map(drop)
}

/// The audit fills the volumes.
pub(super) async fn five_voters_write_while_three_have_room(stage: &mut Stage) -> Checked {
    stage.roles::<5>().await.map(drop)
}

pub(super) fn spoiled_store(setup: &mut Setup) {
    (setup.plan.upkeep, setup.plan.spoiled) = (true, Some(1));
    setup.plan.tuning.maintenance.disk_reserve_bytes = 16 << 10;
    setup.plan.tuning.maintenance.corrupt_check_interval = Some(Duration::from_secs(1));
}

/// The audit spoils the store.
pub(super) async fn one_store_differs(stage: &mut Stage) -> Checked {
    stage.roles::<3>().await.map(drop)
}
