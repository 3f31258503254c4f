//! Scenarios about leases, watches, locks, users, restores, and a store that follows another one.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;

use super::stage::{Checked, LASTING, MOMENT, Stage, advance, failed};
use crate::client::{Access, Client as _, Connection, Watch};
use crate::fault::Fault;
use crate::history::Action;
use crate::later::{Backup, Exchange};
use crate::limits::Threshold;
use crate::lock_check::{Holding, PREFIX};
use crate::permissions::{Taking, Warden};
use crate::row_check::RowAction;
use crate::setup::Setup;
use crate::watch_check::Watching;
use crate::watching::Observer;
use crate::workload::{Caller, patience};
use crate::{anonymous, locking, moving, rows};

/// Time to live of a lease that outlasts its script, in seconds.
const LONG_TTL: i64 = 60;
/// Time for which a client waits in the queue of a lock, unless it is to give up.
const LONG_WAIT: Duration = Duration::from_secs(10);

async fn grant(stage: &Stage, member: u16, lease: i64, ttl: i64) -> Checked {
    stage.caller.grant(member.into(), lease, ttl).await.map(drop).ok_or_else(|| format!("no lease {lease}"))
}

pub(super) async fn a_lease_is_abandoned(stage: &mut Stage) -> Checked {
    stage.write(0).await;
    grant(stage, 0, 1, 2).await
}

/// Lease 1 is renewed only at the old leader, lease 2 only at the others, and lease 3 outlasts the election.
pub(super) async fn a_leader_with_leases_is_cut_off(stage: &mut Stage) -> Checked {
    let [old, other, _] = stage.roles().await?;
    for (lease, ttl) in [(1, 2), (2, 2), (3, 8)] {
        grant(stage, old, lease, ttl).await?;
    }
    stage.partition(old).await;
    let renewer = Caller::new("renewer", stage.shared.clone(), &stage.place, Duration::from_millis(MOMENT));
    let is_over = Cell::new(false);
    let renew = async |member: u16, lease| {
        while !is_over.get() && renewer.keep_alive(member.into(), lease).await {
            advance(MOMENT).await;
        }
    };
    let rejoin = async {
        // Both leaders have seen a lease expire by then.
        advance(5_000).await;
        stage.heal().await;
        stage.write(old).await;
        // The old leader passes on what it has decided.
        advance(5 * MOMENT).await;
        is_over.set(true);
    };
    futures::join!(renew(old, 1), renew(other, 2), rejoin);
    Ok(())
}

pub(super) fn short_queue(setup: &mut Setup) {
    setup.plan.size = 1;
    setup.plan.tuning.watch_queue_bytes = 2_300;
}

/// The second change does not fit into the queue. The watcher asks for its progress before each change.
pub(super) async fn a_watcher_begins_in_the_past_and_falls_behind(stage: &mut Stage) -> Checked {
    stage.write_many(0, 3).await;
    let remote = Observer::new("w", stage.shared.clone(), &stage.place).map_err(failed)?.into_remote();
    let watch = Watch { key: "k".into(), range_end: "l".into(), start_revision: 2, ..Watch::default() };
    let mut watcher = remote.watch(watch.clone());
    let mut seen = Watching { name: "w".into(), watch, items: Vec::new(), must_reach: None };
    for keys in [0, 1, 10, 1] {
        if keys > 0 {
            let pairs = (0..keys).map(|_| stage.pair()).collect();
            seen.must_reach = Some(stage.call(0, Action::PutAll(pairs)).await.ok_or("a write failed")?);
        }
        for _ in 0..2 {
            while let Ok(Some(item)) = timeout(Duration::from_millis(MOMENT), watcher.next()).await {
                seen.items.push(item.map_err(failed)?);
            }
            watcher.ask_progress();
        }
        advance(MOMENT).await;
    }
    stage.shared.watchings.borrow_mut().push(seen);
    Ok(())
}

/// A client of the lock service.
struct Contender<'a> {
    stage: &'a Stage,
    member: &'a Connection,
    lease: i64,
}

impl<'a> Contender<'a> {
    async fn new(stage: &'a Stage, member: u16, lease: i64) -> Checked<Self> {
        grant(stage, member, lease, LONG_TTL).await?;
        Ok(Self { stage, member: stage.caller.member(member.into()).map_err(failed)?, lease })
    }

    async fn lock(&self, limit: Duration) -> Checked<Bytes> {
        let answer = self.member.lock(PREFIX.as_bytes(), self.lease, limit).await;
        answer.map(|answer| answer.value).map_err(failed)
    }

    /// Holds the lock for some time, checks its key, and releases it.
    async fn hold(&self, key: Bytes, millis: u64) -> Checked {
        let (shared, who, from) = (&self.stage.shared, format!("l{}", self.lease), self.stage.now());
        advance(millis).await;
        let token = locking::token(shared, self.member, &who, &key, || false).await.map_err(failed)?;
        let holding = |token| Holding { lock: PREFIX.into(), who, token, from, to: self.stage.now() };
        shared.holdings.borrow_mut().extend(token.map(holding));
        self.member.revoke(self.lease).await.map(drop).map_err(failed)
    }
}

pub(super) async fn a_waiter_leaves_the_middle_of_a_queue(stage: &mut Stage) -> Checked {
    stage.write(0).await;
    let first = Contender::new(stage, 0, 1).await?;
    let (middle, last) = (Contender::new(stage, 0, 2).await?, Contender::new(stage, 0, 3).await?);
    let key = first.lock(LONG_WAIT).await?;
    let leave = async {
        middle.lock(Duration::from_millis(2 * MOMENT)).await.err().ok_or("a held lock was granted")?;
        middle.member.revoke(middle.lease).await.map(drop).map_err(failed)
    };
    let wait = async {
        advance(MOMENT).await;
        last.hold(last.lock(LONG_WAIT).await?, MOMENT).await
    };
    futures::try_join!(first.hold(key, 5 * MOMENT), leave, wait).map(drop)
}

/// A client gives up at one member, and gets the lock from another. Only then the first member withdraws its call.
pub(super) async fn a_lock_call_ends_after_its_repetition(stage: &mut Stage) -> Checked {
    let [leader, late, _] = stage.roles().await?;
    let (holder, first) = (Contender::new(stage, leader, 1).await?, Contender::new(stage, late, 2).await?);
    let repeated = Contender { member: holder.member, ..first };
    let key = holder.lock(LONG_WAIT).await?;
    let stall = async {
        advance(MOMENT).await;
        stage.inject(Fault::Stall { one: leader, other: late, time: LASTING }).await;
    };
    tokio::select! {
        answer = first.lock(LONG_WAIT) => return Err(format!("a call for a held lock ended: {answer:?}")),
        () = stall => {}
    }
    holder.hold(key, 0).await?;
    let key = repeated.lock(LONG_WAIT).await?;
    stage.heal().await;
    repeated.hold(key, 5 * MOMENT).await
}

pub(super) fn users(setup: &mut Setup) {
    setup.plan.has_users = true;
}

/// One user may only read. Another one writes at a member that has not applied the revocation of its right.
pub(super) async fn users_write_without_the_right(stage: &mut Stage) -> Checked {
    let [leader, lags, _] = stage.roles().await?;
    let warden = Warden::new(stage.shared.clone(), &stage.place, Some(leader)).map_err(failed)?;
    warden.enable().await;
    let reader = warden.give(1, Access::Read).await.ok_or("a user was not added")?;
    warden.write_everywhere(&reader, "first").await;
    let writer = warden.give(2, Access::ReadWrite).await.ok_or("a user was not added")?;
    advance(MOMENT).await;
    warden.write_everywhere(&writer, "first").await;
    stage.inject(Fault::StuckDisk { pod: lags, time: MOMENT }).await;
    warden.take(&writer, Taking::RoleOfUser).await;
    Ok(())
}

/// It starts again, and cannot catch up because it does not reach the leader. The client without a user calls it.
pub(super) async fn a_member_has_missed_the_first_user(stage: &mut Stage) -> Checked {
    let [leader, pod, _] = stage.roles().await?;
    stage.power_off(&[pod]).await;
    Warden::new(stage.shared.clone(), &stage.place, Some(leader)).map_err(failed)?.enable().await;
    stage.heal().await;
    stage.inject(Fault::Cut { one: leader, other: pod, time: LASTING }).await;
    // A start waits for a silent peer for two seconds.
    let end = stage.now() + 6_000;
    while stage.now() < end {
        anonymous::call_once(&stage.shared, &stage.place, pod).await;
        advance(MOMENT).await;
    }
    Ok(())
}

pub(super) fn restores(setup: &mut Setup) {
    setup.plan.watchers = 1;
    setup.plan.backup = Some(Backup::Restore(Exchange { faults: Vec::new(), millis: 1_000 }));
}

/// The restores follow the audit. The first one is always cancelled in its middle.
pub(super) async fn a_restore_is_cancelled_and_repeated(stage: &mut Stage) -> Checked {
    stage.roles::<3>().await.map(drop)
}

/// A client writes, and tries to renew a lease for longer than that lives. Then the cluster is opened.
pub(super) async fn clients_call_a_store_that_follows(stage: &mut Stage) -> Checked {
    let (key, value) = stage.pair();
    let mut caller = Caller::new("early", stage.shared.clone(), &stage.place, patience());
    let meanwhile = async |lease, ttl: i64| {
        caller.call(0, Action::Put(key, value)).await;
        for _ in 0..ttl.unsigned_abs() * 1_000 / MOMENT {
            caller.keep_alive(0, lease).await;
            advance(MOMENT).await;
        }
    };
    moving::follow_while(&stage.shared, &stage.place, meanwhile).await.map_err(failed)
}

pub(super) fn small_blocks(setup: &mut Setup) {
    setup.plan.size = 1;
    setup.thresholds.set(Threshold::BlockKeys, 2);
}

/// Compaction removes the first blocks of the index, so the next deletion begins below all blocks.
pub(super) async fn the_lowest_keys_are_deleted_twice(stage: &mut Stage) -> Checked {
    let call = async |stage: &Stage, row, action| {
        rows::call(&stage.shared, &stage.caller, 0, row, action).await.then_some(()).ok_or("a call failed")
    };
    stage.write(0).await;
    call(stage, 0..8, RowAction::Put("v".into())).await?;
    call(stage, 0..4, RowAction::Delete).await?;
    stage.write(0).await;
    stage.compact(0).await?;
    advance(10 * MOMENT).await;
    Ok(call(stage, 0..6, RowAction::Delete).await?)
}
