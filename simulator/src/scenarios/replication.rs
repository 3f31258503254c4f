//! Scenarios about the log, reads, and members that lose contact.

use futures::future::join_all;

use super::stage::{Checked, LASTING, MOMENT, Stage, advance};
use crate::calm::Phase;
use crate::fault::Fault;
use crate::ground::{Ground, Site, millis};
use crate::history::Action;
use crate::lasting;
use crate::limits::DNS_LOST;
use crate::limits::Threshold;
use crate::setup::Setup;

/// A member with the narrowest link that a cluster must bear.
const NARROW: Site = Site { round_trip: 0, flush: 0, rate: Some(500_000) };
/// Length of the queue of a narrow link, in milliseconds.
const QUEUE: u64 = 200;

/// Some bugs concern only every sixteenth entry, so the log gets several of these.
pub(super) async fn a_client_writes_and_compares(stage: &mut Stage) -> Checked {
    let [leader, ..] = stage.roles::<3>().await?;
    stage.write_many(leader, 50).await;
    let (key, value) = stage.pair();
    stage.call(leader, Action::Swap { key, expected: 2, value }).await.ok_or("the swap failed")?;
    Ok(())
}

/// A majority acknowledges a write that one member lacks on its disk, and that member gets a read.
pub(super) async fn one_disk_after_another_hangs(stage: &mut Stage) -> Checked {
    let [leader, follower, _] = stage.roles().await?;
    for pod in [follower, leader] {
        stage.inject(Fault::StuckDisk { pod, time: MOMENT }).await;
        stage.write(leader).await;
        stage.call(pod, Action::Read).await;
        advance(MOMENT).await;
    }
    Ok(())
}

/// The write is committed after its client has given up.
pub(super) async fn a_write_outlasts_its_client(stage: &mut Stage) -> Checked {
    let [leader, ..] = stage.roles::<3>().await?;
    stage.stall_all_disks().await;
    stage.try_write(leader).await;
    Ok(())
}

/// The old leader logs a write that is never committed, and gets a read after its successor has acknowledged a write.
pub(super) async fn clients_stay_with_a_deposed_leader(stage: &mut Stage) -> Checked {
    let [old, other, _] = stage.roles().await?;
    stage.partition(old).await;
    stage.try_write(old).await;
    stage.write(other).await;
    stage.hasty.call(old.into(), Action::Read).await;
    Ok(())
}

pub(super) fn short_log(setup: &mut Setup) {
    setup.plan.tuning.log_bytes_before_snapshot = 4 << 10;
    setup.plan.tuning.log_entries_kept = 0;
}

/// The store is compacted, because a member would notice a gap in the newer revisions.
pub(super) async fn a_follower_returns_after_the_log_was_cut(stage: &mut Stage) -> Checked {
    let [leader, away, _] = stage.roles().await?;
    stage.power_off(&[away]).await;
    stage.write_many(leader, 8).await;
    stage.compact(leader).await?;
    let lacked = stage.shared.invariants.borrow().newest_applied();
    stage.write_until(leader, |stage| stage.shared.invariants.borrow().has_cut(leader, lacked)).await;
    stage.heal().await;
    // The states are compared at every eighth entry.
    stage.write_many(away, 8).await;
    Ok(())
}

/// It is silent for longer than a member outside the desired range would be kept.
pub(super) async fn a_follower_is_away(stage: &mut Stage) -> Checked {
    let [_, away, _] = stage.roles().await?;
    stage.power_off(&[away]).await;
    advance(8_000).await;
    Ok(())
}

/// Only two of five members run. One of them also gets the messages for a third.
pub(super) async fn a_name_leads_to_another_member(stage: &mut Stage) -> Checked {
    let [leader, twice, away, one, other] = stage.roles().await?;
    stage.inject(Fault::StaleName { pod: away, at: twice, time: LASTING }).await;
    stage.power_off(&[away, one, other]).await;
    stage.try_write(leader).await;
    // The leader asks the name server again, and connects.
    advance(millis(3 * DNS_LOST)).await;
    Ok(())
}

/// Checks that members stop serving soon, and stay so beyond the quiet period of a leader without a quorum.
async fn stop_serving(stage: &Stage, members: &[u16]) {
    advance(3_000).await;
    for _ in 0..22_000 / MOMENT {
        let serves = |member: &&u16| stage.shared.reports.borrow().get(*member).is_some_and(|it| it.serving);
        if let Some(member) = members.iter().find(serves) {
            return stage.shared.complain(format!("QUORUM: pod {member} keeps serving without a majority"));
        }
        advance(MOMENT).await;
    }
}

pub(super) async fn two_of_three_voters_die(stage: &mut Stage) -> Checked {
    let [leader, dead @ ..] = stage.roles::<3>().await?;
    stage.power_off(&dead).await;
    stop_serving(stage, &[leader]).await;
    Ok(())
}

/// The follower that is left still hears its leader.
pub(super) async fn three_of_five_voters_die(stage: &mut Stage) -> Checked {
    let [leader, follower, dead @ ..] = stage.roles::<5>().await?;
    stage.power_off(&dead).await;
    stop_serving(stage, &[leader, follower]).await;
    Ok(())
}

pub(super) async fn a_leader_is_cut_off_with_one_follower(stage: &mut Stage) -> Checked {
    let [leader, follower, other, ..] = stage.roles::<5>().await?;
    stage.inject(Fault::Partition { pods: vec![leader, follower], time: LASTING }).await;
    stop_serving(stage, &[leader, follower]).await;
    stage.write(other).await;
    Ok(())
}

/// Checks that members take writes from now on, and learn the outcome of each if they `must_know`.
async fn serve(stage: &Stage, members: [u16; 2], must_know: bool) {
    let until = stage.now() + 8_000;
    let write = |member: u16| lasting::write(&stage.shared, &stage.place, member.into(), must_know, until);
    join_all(members.map(write)).await;
}

pub(super) async fn the_leader_vanishes_under_a_write(stage: &mut Stage) -> Checked {
    let [leader, one, other] = stage.roles().await?;
    stage.partition(leader).await;
    serve(stage, [one, other], true).await;
    Ok(())
}

pub(super) async fn the_disk_of_the_leader_stays_stuck(stage: &mut Stage) -> Checked {
    let [pod, one, other] = stage.roles().await?;
    stage.inject(Fault::StuckDisk { pod, time: LASTING }).await;
    serve(stage, [one, other], false).await;
    Ok(())
}

pub(super) fn far_apart(setup: &mut Setup) {
    setup.ground = Ground::with(&[Site { round_trip: 400, ..Site::default() }; 3], QUEUE);
}

pub(super) async fn members_are_far_apart(stage: &mut Stage) -> Checked {
    stage.roles::<3>().await.map(drop)
}

pub(super) fn load_beside_a_narrow_link(setup: &mut Setup) {
    short_log(setup);
    setup.plan.tuning.log_segment_bytes = 64 << 10;
    setup.ground = Ground::with(&[Site::default(), Site::default(), NARROW], QUEUE);
    setup.calm = &[Phase::SlowFollower];
}

/// Makes sure that the member with the narrow link follows. The calm phase does the rest.
pub(super) async fn a_follower_cannot_keep_up(stage: &mut Stage) -> Checked {
    if let [2, other, _] = stage.roles().await? {
        stage.power_off(&[2]).await;
        stage.write(other).await;
    }
    Ok(())
}

pub(super) fn narrow_links(setup: &mut Setup) {
    setup.ground = Ground::with(&[Site { round_trip: 100, ..NARROW }; 3], QUEUE);
    setup.calm = &[Phase::CatchUp];
}

/// The calm phase writes the values.
pub(super) async fn large_values_pass_narrow_links(stage: &mut Stage) -> Checked {
    stage.roles::<3>().await.map(drop)
}

pub(super) fn small_chunks(setup: &mut Setup) {
    short_log(setup);
    setup.thresholds.set(Threshold::PageBytes, 300);
    setup.thresholds.set(Threshold::SnapshotChunkBytes, 200);
    setup.thresholds.set(Threshold::SkippedPages, 2);
}

/// The connections break until a transfer has resumed in the middle of the pages.
pub(super) async fn a_snapshot_passes_a_link_that_breaks(stage: &mut Stage) -> Checked {
    let [leader, away, _] = stage.roles().await?;
    while !Threshold::SkippedPages.was_crossed() {
        stage.power_off(&[away]).await;
        stage.write_many(leader, 30).await;
        let written = stage.shared.invariants.borrow().newest_applied();
        stage.write_until(leader, |stage| stage.shared.invariants.borrow().has_cut(leader, written)).await;
        stage.heal().await;
        stage.inject(Fault::Resets { pod: leader, permille: 20, time: 2_000 }).await;
        stage.write(away).await;
    }
    Ok(())
}

pub(super) fn one_slow_of_four(setup: &mut Setup) {
    let (near, slow) = (Site::default(), Site { round_trip: 400, flush: 600, ..Site::default() });
    setup.plan.size = 4;
    setup.ground = Ground::with(&[near, near, near, slow], QUEUE);
    setup.calm = &[Phase::DeadLeader];
}

/// In the calm phase, two candidates wait for the pre-vote of the slow voter.
pub(super) async fn an_election_needs_the_slow_voter(stage: &mut Stage) -> Checked {
    stage.write(0).await;
    Ok(())
}
