//! The task that owns this member's volume (`docs/design/space.md`). It measures and publishes the plan, keeps the reserve
//! file, reclaims space, and raises the alarm. These are three loops, so measuring waits for no step and no peer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use super::backups::Backups;
use super::core::Core;
use super::leadership::Leadership;
use super::log_keeper::LogKeeper;
use super::membership::Members;
use super::peers::Peers;
use super::reclaiming::{Reclaimer, StepRequest};
use super::space::free_space::FreeSpace;
use super::space::plan::{self, Settings, Usage};
use super::writes::Writes;
use crate::env::files::Space;
use crate::identity::NodeId;
use crate::limits::{DISK_LOOK_INTERVAL, DISK_LOOK_INTERVAL_NEAR};
use crate::mvcc::State;
use crate::mvcc::alarm::{Alarm, AlarmCommand, AlarmKind, Cause};
use crate::storage::engine::RoundCost;
use crate::supervisor::Task;

/// Time for one check of the free space. If the volume does not answer in this time, its free space counts as
/// unknown.
const DISK_LOOK_TIMEOUT: Duration = Duration::from_secs(10);

/// The parts that the task uses.
pub(super) struct VolumeParts {
    pub(super) core: Arc<Core>,
    pub(super) peers: Arc<Peers>,
    pub(super) free_space: Arc<FreeSpace>,
    pub(super) writes: Arc<Writes>,
    pub(super) log_keeper: Arc<LogKeeper>,
    pub(super) backups: Arc<Backups>,
    pub(super) members: Arc<Members>,
    pub(super) leadership: Arc<Leadership>,
}

/// The state of the task.
struct Owner {
    parts: VolumeParts,
    settings: Settings,
    /// Asked between two steps, because the engine may answer only after one.
    cost: Mutex<RoundCost>,
    /// The result of the last measurement.
    measured: Mutex<Result<(), String>>,
}

/// Runs until consensus ends. `requests` come from compaction.
pub(super) async fn run(
    parts: VolumeParts,
    settings: Settings,
    reclaimer: Reclaimer,
    requests: mpsc::Receiver<StepRequest>,
) {
    let owner = Owner { parts, settings, cost: Mutex::default(), measured: Mutex::new(Ok(())) };
    tokio::join!(owner.publish_plans(), owner.take_steps(reclaimer, requests), owner.keep_alarm());
}

impl Owner {
    async fn publish_plans(&self) {
        let (space, metrics) = (&self.parts.free_space, self.parts.core.metrics());
        let mut abandoned = None;
        loop {
            let before = space.plan();
            let plan = plan::plan(self.settings, &self.measure().await, &before, Instant::now());
            space.plan.send_replace(plan);
            let (free, needed) = plan.watched.unwrap_or_default();
            metrics.disk_free_bytes.set(i64::try_from(free).unwrap_or(i64::MAX));
            metrics.disk_needed_bytes.set(i64::try_from(needed).unwrap_or(i64::MAX));
            metrics.reserve_file_bytes.set(i64::try_from(space.reserve.length()).unwrap_or(i64::MAX));
            match plan.shortage {
                same if same == before.shortage => {}
                Some(shortage) => tracing::warn!(free, needed, "this member needs room: {shortage}"),
                None => tracing::info!(free, needed, "the volume has enough room again"),
            }
            // A single measurement may count files that are being removed.
            let open = (plan.exhausted > 1)
                .then(|| self.parts.core.machine().with_state(State::restoring))
                .flatten();
            if let Some((id, _)) = open.filter(|(id, _)| abandoned.replace(*id) != Some(*id)) {
                self.parts.backups.abandon_for_room(id);
            }
            let pause = if plan.is_near { DISK_LOOK_INTERVAL_NEAR } else { DISK_LOOK_INTERVAL };
            // No event announces that another program has taken or freed space.
            let _ = timeout(pause, space.reserve.measurement_requested()).await;
        }
    }

    /// Measures the volume. If that fails, its space is unknown.
    async fn measure(&self) -> Usage {
        let Self { parts, settings, .. } = self;
        let (space, machine, snapshots) = (&parts.free_space, parts.core.machine(), parts.core.snapshots());
        let (links, other_content) = (snapshots.links(), machine.other_content_bytes());
        let long_log = parts.core.log().bytes().saturating_sub(2 * settings.segment);
        let old_copy = if snapshots.is_linked() { 0 } else { snapshots.bytes() };
        let mut usage = Usage {
            proposed: space.proposed.load(Ordering::Relaxed),
            space: Space::UNKNOWN,
            reserve: space.reserve.length(),
            is_drawn: space.reserve.is_drawn(),
            store: machine.figures().stored_bytes,
            copying: other_content,
            // A snapshot in one file needs the room of a copy itself, so nothing can be reclaimed without that room.
            reclaimable: if links { long_log + old_copy } else { 0 },
            cost: *self.cost.lock(),
            newest_segment: parts.core.log().newest_segment_bytes(),
            links,
            is_held: snapshots.is_held(),
            is_compacting: machine.figures().is_compacting(),
            keeps_log_for_peer: parts.log_keeper.keeps_log_for_peer(),
            has_other_content: other_content > 0,
            restore_waits: space.restore_waits.swap(false, Ordering::Relaxed),
            has_refused_snapshot: snapshots.refused_index() > machine.applied().map(|id| id.index),
        };
        let (store, settings, unmeasured) = (Arc::clone(snapshots), *settings, usage);
        let measured = parts.core.blocking(move || {
            usage.space = store.files().reserve().space()?;
            // The files are listed only if their sizes can matter.
            if usage.space.free < settings.floor(usage.space.total) + usage.store + long_log + store.bytes() {
                usage.copying += store.files().copies_in_progress();
                usage.reclaimable += if links { store.files().unshared_bytes() } else { 0 };
                usage.reclaimable += store.replaced_copies_bytes();
            }
            std::io::Result::Ok(usage)
        });
        let measured = match timeout(DISK_LOOK_TIMEOUT, measured).await {
            Ok(Ok(measured)) => measured.map_err(|error| format!("the free space cannot be read: {error}")),
            Ok(Err(_)) | Err(_) => Err("the file system does not respond".into()),
        };
        *self.measured.lock() = measured.clone().map(drop);
        measured.unwrap_or(unmeasured)
    }

    /// Adjusts the reserve file, and takes the steps that the plan or compaction asks for.
    async fn take_steps(&self, mut reclaimer: Reclaimer, mut requests: mpsc::Receiver<StepRequest>) {
        let (parts, space) = (&self.parts, &self.parts.free_space);
        let duty = parts.core.duty(Task::Space);
        let mut request: Option<StepRequest> = None;
        loop {
            let engine = parts.core.machine().engine().clone();
            // These calls fail only if the member stops.
            *self.cost.lock() = parts.core.blocking(move || engine.round_cost()).await.unwrap_or_default();
            let (plan, reserve) = (space.next_plan().await, space.reserve.clone());
            let resized =
                parts.core.blocking(move || reserve.resize(plan.reserve, plan.kept_from_snapshot)).await;
            let resized = resized
                .unwrap_or(Ok(()))
                .map_err(|error| format!("the reserve file cannot be allocated: {error}"));
            duty.ended(&self.measured.lock().clone().and(resized), DISK_LOOK_INTERVAL);
            let has_freed = match (&request, plan.step) {
                (Some(_), _) => reclaimer.take(plan.step_for_compaction, true).await,
                (None, Some(step)) => reclaimer.take(step, false).await,
                (None, None) => false,
            };
            // Compaction is gone if the member stops.
            let _ = request.take().map(|request| request.send(has_freed));
            let pause = async {
                if !has_freed {
                    sleep(DISK_LOOK_INTERVAL_NEAR).await;
                    let due = space.wait_for(|plan| plan.step.is_some());
                    let _ = timeout(DISK_LOOK_INTERVAL.saturating_sub(DISK_LOOK_INTERVAL_NEAR), due).await;
                }
            };
            tokio::select! {
                biased;
                Some(next) = requests.recv() => request = Some(next),
                () = pause => {}
            }
        }
    }

    /// Tells the other voters while this one is short, and once afterwards. Keeps the alarms of volumes current.
    async fn keep_alarm(&self) {
        let (parts, space) = (&self.parts, &self.parts.free_space);
        let (mine, alarms) = (parts.core.id(), || parts.core.machine().full_volumes());
        let mut was_short = false;
        space.next_plan().await;
        loop {
            let mut others: BTreeSet<NodeId> =
                parts.core.raft().metrics().borrow_watched().membership_config.voter_ids().collect();
            let (is_voter, has_shortage) = (others.remove(&mine), space.is_short());
            let is_short = is_voter && has_shortage;
            let told = others.into_iter().filter(|_| is_short || was_short);
            let report = join_all(told.map(|id| parts.leadership.ask_condition(id)));
            let decide = async {
                if !is_short && alarms().contains(&mine) {
                    self.set_alarm(mine, false).await;
                }
                self.decide_alarms().await;
            };
            tokio::join!(report, decide);
            was_short = is_short;
            // Other voters and clients change the alarms too.
            let raised = alarms();
            let changed =
                space.wait_for(|plan| plan.shortage.is_some() != has_shortage || alarms() != raised);
            let _ = timeout(DISK_LOOK_INTERVAL, changed).await;
        }
    }

    /// On the leader: keeps the alarms of the short voters raised while no majority has room. A short voter cannot do that
    /// itself, because it may apply no entries, or miss a peer that the leader reaches.
    async fn decide_alarms(&self) {
        let (parts, space) = (&self.parts, &self.parts.free_space);
        let Some(seen) = parts.members.members_seen() else { return };
        let short = space.short_members();
        let stops_writes = space.stops_writes(parts.peers.liveness());
        let raised: BTreeSet<NodeId> = parts.core.machine().full_volumes().into_iter().collect();
        for member in &short | &raised {
            let answers = seen.answering.contains(&member);
            // A member that answers and has reported nothing disarms its own alarm.
            let is_needed = answers && (stops_writes || !short.contains(&member));
            if is_needed != raised.contains(&member) {
                self.set_alarm(member, is_needed).await;
            }
        }
    }

    async fn set_alarm(&self, member: NodeId, raised: bool) {
        let alarm = Alarm { kind: AlarmKind::NoSpace, member };
        match self.parts.writes.set_alarm(AlarmCommand { alarm, cause: Cause::Disk, raised }).await {
            Ok(_) if raised => {
                self.parts.writes.tell_no_space(format!(
                    "the volume of {} is short of room; the alarm NOSPACE is raised until a majority has room",
                    self.parts.core.name_of(member)
                ));
            }
            Ok(_) => {}
            Err(error) => {
                tracing::debug!(%error, %member, "the NOSPACE alarm was not changed; this will be retried");
            }
        }
    }
}
