//! What a member knows about free space: the plan for its own volume, and the voters that are short. The task `volume`
//! publishes the plan. Writes, copies and compaction read it, and wait for the next one.
//!
//! A voter of 0.8.0 counts as having room, and raises the alarm whenever its own volume is short.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::plan::{Plan, stops_writes};
use crate::error::Error;
use crate::identity::NodeId;
use crate::limits;
use crate::raft::peers::liveness::Liveness;
use crate::storage::Reserve;

/// Time for which a restore waits for room on the volume. It covers some checks, and the removal of a backup's copy.
const RESTORE_ROOM_PATIENCE: Duration = Duration::from_secs(3);

/// The free space of a member.
#[derive(Debug)]
pub(crate) struct FreeSpace {
    mine: NodeId,
    pub(in crate::raft) reserve: Reserve,
    pub(in crate::raft) plan: watch::Sender<Plan>,
    /// Number of bytes proposed since the start.
    pub(in crate::raft) proposed: AtomicU64,
    /// Whether a restore has waited for space since the last measurement.
    pub(in crate::raft) restore_waits: AtomicBool,
    /// The voters that have reported a shortage, each with the time at which its report expires.
    reports: Mutex<BTreeMap<NodeId, Instant>>,
}

impl FreeSpace {
    pub(in crate::raft) fn new(mine: NodeId, reserve: Reserve) -> Self {
        let plan = watch::Sender::new(Plan::initial(reserve.length()));
        Self {
            mine,
            reserve,
            plan,
            proposed: 0.into(),
            restore_waits: false.into(),
            reports: Mutex::default(),
        }
    }

    /// Returns the plan of the last measurement.
    pub(crate) fn plan(&self) -> Plan {
        *self.plan.borrow()
    }

    /// Returns whether this member is short of bytes or inodes. It waits for nothing.
    pub(crate) fn is_short(&self) -> bool {
        self.plan.borrow().shortage.is_some() || self.reserve.is_drawn()
    }

    /// Returns the voters that have reported that they are short, and this member if it is. It waits for nothing.
    pub(crate) fn short_members(&self) -> BTreeSet<NodeId> {
        let reports = self.reports.lock();
        let reported = reports.iter().filter(|(_, until)| Instant::now() < **until).map(|(id, _)| *id);
        reported.chain(self.is_short().then_some(self.mine)).collect()
    }

    /// Notes what a voter says about its volume. A short one repeats that before `lifetime` is over.
    pub(in crate::raft) fn note_report(&self, voter: NodeId, is_short: bool, lifetime: Duration) {
        let mut reports = self.reports.lock();
        reports.retain(|id, until| *id != voter && Instant::now() < *until);
        reports.extend(is_short.then(|| (voter, Instant::now() + lifetime)));
    }

    /// Returns whether this leader must refuse writes that grow the store, even before a short voter has raised the alarm.
    pub(in crate::raft) fn stops_writes(&self, liveness: &Liveness) -> bool {
        let short = self.short_members();
        !short.is_empty() && {
            // The voters have had no time to answer a new leader.
            let is_new = liveness.last_vote.within(liveness.election_max);
            let metrics = liveness.raft.metrics();
            let metrics = metrics.borrow_watched();
            let answers = |id| is_new || id == liveness.mine || liveness.answers(&metrics, id);
            stops_writes(metrics.membership_config.get_joint_config(), &short, answers)
        }
    }

    /// Returns whether writes have left no more of the reserve file than a round needs.
    pub(in crate::raft) fn is_reserve_spent(&self) -> bool {
        self.reserve.is_drawn() && self.reserve.length() < self.plan.borrow().round
    }

    /// Waits for a plan that `fits`.
    pub(in crate::raft) async fn wait_for(&self, fits: impl FnMut(&Plan) -> bool) -> Plan {
        // `self` has the sender, so the wait cannot fail.
        self.plan.subscribe().wait_for(fits).await.map_or_else(|_| self.plan(), |plan| *plan)
    }

    /// Returns the plan of a measurement that begins after this call. One proposed byte tells it from the earlier ones.
    pub(in crate::raft) async fn next_plan(&self) -> Plan {
        let proposed = self.proposed.fetch_add(1, Ordering::Relaxed) + 1;
        self.reserve.request_measurement();
        self.wait_for(|plan| plan.proposed >= proposed).await
    }

    /// Counts bytes that are about to be proposed. If they may need more than was free, waits for a measurement.
    pub(in crate::raft) async fn propose(&self, bytes: u64) {
        let proposed = self.proposed.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if proposed > self.plan.borrow().write_limit {
            self.reserve.request_measurement();
            self.wait_for(|plan| proposed <= plan.write_limit).await;
        }
    }

    /// Refuses a content of `bytes` stored bytes, if it does not fit beside the present one. The last measurement may have
    /// counted a copy that is being removed.
    pub(in crate::raft) async fn check_restore(&self, bytes: u64) -> Result<(), Error> {
        let fits = self.wait_for(|plan| plan.shortage.is_none() && bytes <= plan.restorable);
        let fits = timeout(RESTORE_ROOM_PATIENCE, fits).await;
        fits.map(drop).map_err(|_| no_room_to_restore(self.plan().restorable))
    }

    /// Waits until the volume can take a piece of `bytes` after `staged` stored bytes of a restore, and still has the
    /// space that other writes need.
    pub(in crate::raft) async fn check_piece(&self, bytes: u64, staged: u64) -> Result<(), Error> {
        let fits = self.wait_for(|plan| {
            self.restore_waits.fetch_or(!plan.takes_piece(bytes, staged), Ordering::Relaxed);
            plan.takes_piece(
                bytes + self.proposed.load(Ordering::Relaxed).saturating_sub(plan.proposed),
                staged,
            )
        });
        timeout(limits::RESTORE_RECLAIM_PATIENCE, fits)
            .await
            .map(drop)
            .map_err(|_| no_room_to_restore(staged))
    }
}

fn no_room_to_restore(most: u64) -> Error {
    Error::Invalid(format!(
        "the volume of this member has no room for more than {most} bytes of a backup beside the present content: both \
         are on it for a while, and the log"
    ))
}
