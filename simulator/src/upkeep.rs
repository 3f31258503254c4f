//! Tests, after all other checks, of the maintenance that members do on their own: automatic compaction, writes
//! while a majority has room, the NOSPACE alarm while none has, which clears itself, and the CORRUPT alarm for a store that
//! differs from the rest.
//!
//! In some plans volumes also fill up while the clients call. [`super::upkeep_check`] then checks what no
//! client can see.

use std::convert::Infallible;
use std::time::Duration;

use setstone_fakes::noise;

use super::audit::{compare, newest_of, rejoins};
use super::fault::Fault;
use super::shared::Shared;
use super::workload::Caller;
use crate::client::{AlarmKind, Client as _, Compact, Kv};
use crate::error::Error;
use crate::limits;

/// Pause between two attempts, in simulated time. Each loop ends by its condition, or at the driver's deadline.
const AGAIN: Duration = Duration::from_millis(100);
/// Time between two looks at a running compaction.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);
/// Number of times that the volumes are filled before a refusal is due.
const FILLS: u32 = 5;
/// etcd's error messages for requests that an alarm refuses.
const NO_SPACE: &str = "database space exceeded";
const CORRUPT: &str = "corrupt cluster";
const COMPACTED: &str = "has been compacted";
/// Prefix of the keys whose deletion frees a full volume.
const BALLAST: &str = "ballast/";
const BALLAST_VALUE_BYTES: usize = 8 << 10;

/// What the audit or a script can request the driver to do to a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Treatment {
    /// Begins a fault.
    Inject(Fault),
    /// Ends all faults.
    Heal,
    /// Nearly fills the pod's volume.
    Fill(u16),
    /// Takes all free space of the pod's volume.
    Exhaust(u16),
    /// Frees the pod's volume again.
    Room(u16),
    /// Corrupts what the pod applies from now on.
    Spoil(u16),
    /// Gives the pod an empty volume, as an operator does.
    Replace(u16),
    /// Begins the faults that the plan has for restores.
    Trouble,
    /// Begins a calm phase, for which the liveness deadline counts anew.
    Calm,
    /// Notes that slow work advances, so the liveness deadline counts anew.
    Progress,
    /// Cuts the power of the pod's machine, until [`Treatment::PowerOn`].
    PowerOff(u16),
    /// Gives every machine power.
    PowerOn,
}

/// Runs the tests if the plan has them. The driver limits the time.
pub(super) async fn run(caller: &mut Caller, shared: &Shared, serving: &[u16], newest: i64) {
    if !shared.plan.upkeep {
        return;
    }
    if shared.plan.tuning.maintenance.auto_compaction.is_some() {
        compaction(caller, shared, serving, newest).await;
    }
    space(caller, shared, serving).await;
    if let Some(spoiled) = shared.plan.spoiled {
        corruption(caller, shared, serving, spoiled).await;
    }
}

/// Waits until every member has compacted the old revisions.
async fn compaction(caller: &Caller, shared: &Shared, serving: &[u16], newest: i64) {
    for member in serving {
        shared
            .waiting_for
            .replace(format!("automatic compaction of what is before revision {newest}, by member {member}"));
        loop {
            // Only the hash of the newest revision (0) tells how far the store is compacted now.
            match caller.hash(usize::from(*member), 0).await {
                Ok((compacted, _)) if compacted >= newest => break,
                _ => tokio::time::sleep(AGAIN).await,
            }
        }
    }
    shared.count("stores compacted by themselves");
}

/// Fills the volumes of a minority of the voters, and writes must succeed. With one more, every member must refuse writes
/// and serve reads, and accept writes again once there is room: after another program has made it, and after a compaction
/// of deleted keys.
async fn space(caller: &mut Caller, shared: &Shared, serving: &[u16]) {
    let mut voters = voters_in_order(caller, shared, serving).await;
    let up = voters.iter().filter(|pod| serving.contains(pod)).count();
    let Some(spare) = up.checked_sub(voters.len() / 2 + 1) else { return };
    let mut filled: Vec<u16> = voters.iter().copied().take(spare + 1).collect();
    let Some((&full, minority)) = filled.split_last() else { return };
    let treat = |pods: &[u16], treatment: fn(u16) -> Treatment| {
        for pod in pods {
            shared.treat(treatment(*pod));
        }
    };
    write_ballast(caller, shared, full).await;
    if !minority.is_empty() {
        treat(minority, Treatment::Fill);
        // No event shows that an alarm stays away. In this simulated time they measure and report, and the leader decides.
        tokio::time::sleep(shared.ground.stretched(3 * limits::DISK_LOOK_INTERVAL)).await;
        let with_room: Vec<u16> = serving.iter().copied().filter(|pod| !minority.contains(pod)).collect();
        all_members_write(caller, shared, &with_room, "while a majority has room").await;
        shared.count("short minorities beside which writes went on");
    }
    // A member may make room by cutting its log, and a learner may become a voter. The last attempt has the driver's deadline.
    for attempt in 1.. {
        // A voter that did not serve may be back, and count as having room.
        voters = voters_in_order(caller, shared, serving).await;
        voters.truncate(voters.len().div_ceil(2));
        filled.extend(&voters);
        treat(&voters, Treatment::Fill);
        let patience = if attempt < FILLS {
            shared.ground.stretched(3 * limits::DISK_LOOK_INTERVAL)
        } else {
            Duration::MAX
        };
        let refusals = all_members_refuse_writes(caller, shared, serving, full);
        if tokio::time::timeout(patience, refusals).await.is_ok() {
            break;
        }
    }
    treat(&filled, Treatment::Room);
    all_members_write(caller, shared, serving, "since there is room again").await;
    shared.count("volumes that filled, and had room again");
    if shared.plan.has_reserve_file() {
        // The members refill their reserves at their next look.
        tokio::time::sleep(2 * limits::DISK_LOOK_INTERVAL).await;
        treat(&voters, Treatment::Exhaust);
        // A member may end the alarm at once, by cutting its log.
        let refusals = all_members_refuse_writes(caller, shared, serving, full);
        if tokio::time::timeout(5 * limits::DISK_LOOK_INTERVAL, refusals).await.is_ok() {
            shared.count("full volumes whose alarm has lasted");
        }
        remove_ballast(caller, shared, full).await;
        tokio::select! {
            () = all_members_write(caller, shared, serving, "since the ballast was deleted and compacted") => {}
            never = note_shrinking(shared, full) => match never {},
        }
        treat(&filled, Treatment::Room);
        shared.count("full volumes that a compaction has freed");
    }
}

/// Returns the voters, the serving ones first. The seed decides their order.
async fn voters_in_order(caller: &Caller, shared: &Shared, serving: &[u16]) -> Vec<u16> {
    let Some(asked) = serving.first() else { return Vec::new() };
    shared.waiting_for.replace(format!("the list of members from member {asked}"));
    let list = async || caller.member(usize::from(*asked))?.members().await;
    let members = loop {
        match list().await {
            Ok(answer) => break answer.value,
            // Without a pause, simulated time would stand still.
            Err(_) => tokio::time::sleep(AGAIN).await,
        }
    };
    let mut voters: Vec<u16> =
        members.iter().filter(|one| !one.is_learner).map(|one| one.id.ordinal()).collect();
    let first = shared.plan.seed as usize % voters.len().max(1);
    voters.rotate_left(first);
    voters.sort_by_key(|pod| !serving.contains(pod));
    voters
}

/// Writes values that take more than the member needs free without them: its floor, and a copy of its store.
async fn write_ballast(caller: &Caller, shared: &Shared, member: u16) {
    shared.waiting_for.replace(format!("writes of ballast through member {member}"));
    let tuning = &shared.plan.tuning;
    let store = shared.reports.borrow().get(&member).map_or(0, |report| report.snapshot_bytes);
    let bytes = 2 * (store + tuning.maintenance.disk_reserve_bytes) + 4 * tuning.log_segment_bytes;
    for number in 0..bytes.div_ceil(BALLAST_VALUE_BYTES as u64) {
        let (key, value) = (format!("{BALLAST}{number}"), noise(number, BALLAST_VALUE_BYTES));
        let put = async || Kv::put(caller.member(member.into())?, key.clone(), value.clone()).await;
        while put().await.is_err() {
            tokio::time::sleep(AGAIN).await;
        }
    }
}

async fn remove_ballast(caller: &Caller, shared: &Shared, member: u16) {
    shared
        .waiting_for
        .replace(format!("a deletion and a compaction by member {member}, whose volume is full"));
    let remove = async || {
        let store = caller.member(member.into())?;
        Kv::delete_prefix(store, BALLAST).await?;
        store.compact(Compact { revision: caller.newest(member.into()).await?, physical: true }).await
    };
    while remove().await.is_err_and(|error| !says(&error, COMPACTED)) {
        tokio::time::sleep(AGAIN).await;
    }
}

/// Extends the deadline for as long as a member's store shrinks. With tiny steps on a slow disk, a compaction that makes
/// its own room takes many minutes.
async fn note_shrinking(shared: &Shared, member: u16) -> Infallible {
    let mut smallest = u64::MAX;
    loop {
        // No event announces a step of compaction, so this samples the reports, on simulated time.
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        let size = shared.reports.borrow().get(&member).and_then(|report| report.history_bytes);
        if let Some(size) = size.filter(|size| *size < smallest) {
            smallest = size;
            shared.treat(Treatment::Progress);
        }
    }
}

async fn all_members_refuse_writes(caller: &mut Caller, shared: &Shared, serving: &[u16], full: u16) {
    for member in serving.iter().map(|member| usize::from(*member)) {
        let refusal =
            format!("a refusal by member {member}, because the volume of member {full} is nearly full");
        shared.waiting_for.replace(refusal);
        while !caller.touch(member).await.is_err_and(|error| says(&error, NO_SPACE)) {
            tokio::time::sleep(AGAIN).await;
        }
        shared.waiting_for.replace(format!("a read from member {member}, while a volume is nearly full"));
        newest_of(caller, member).await;
    }
}

/// Corrupts the store of one member. The alarm must name it. With etcd's checks no member may serve keys, otherwise all
/// others must. All serve again once an operator has replaced the volume, and disarmed an alarm of etcd's checks.
async fn corruption(caller: &mut Caller, shared: &Shared, serving: &[u16], spoiled: u16) {
    let others: Vec<u16> = serving.iter().copied().filter(|member| *member != spoiled).collect();
    let Some(other) = others.first().map(|member| usize::from(*member)) else { return };
    shared.treat(Treatment::Spoil(spoiled));
    shared.waiting_for.replace("a write that one member spoils".into());
    while caller.touch(other).await.is_err() {
        tokio::time::sleep(AGAIN).await;
    }
    shared.waiting_for.replace(format!("the alarm CORRUPT about member {spoiled}"));
    let alarms = loop {
        match caller.alarms(other).await {
            Ok(alarms) if !alarms.is_empty() => break alarms,
            _ => tokio::time::sleep(AGAIN).await,
        }
    };
    let named: Vec<(AlarmKind, u16)> =
        alarms.iter().map(|alarm| (alarm.kind, alarm.member.ordinal())).collect();
    if named != [(AlarmKind::Corrupt, spoiled)] {
        return shared.complain(format!(
            "CORRUPT: the store of member {spoiled} is wrong, and the alarms are {alarms:?}"
        ));
    }
    let stops_all = shared.plan.tuning.maintenance.corrupt_check_interval.is_some();
    if stops_all {
        all_refuse(caller, shared, &others).await;
    } else {
        all_members_write(caller, shared, &others, "beside a member in quarantine").await;
        shared.waiting_for.replace(format!("a refusal by member {spoiled}, which is in quarantine"));
        while shared.reports.borrow().get(&spoiled).is_some_and(|report| report.serving) {
            tokio::time::sleep(AGAIN).await;
        }
        if caller.newest(usize::from(spoiled)).await.is_ok() {
            return shared.complain(format!("CORRUPT: member {spoiled} serves a read in quarantine"));
        }
        shared.count("members in quarantine");
    }
    shared.treat(Treatment::Replace(spoiled));
    shared.waiting_for.replace(format!("member {spoiled} with a new node id"));
    while !rejoins(shared, spoiled).await {
        tokio::time::sleep(AGAIN).await;
    }
    shared.waiting_for.replace("the end of the alarm CORRUPT".into());
    while !stops_all && !caller.alarms(other).await.is_ok_and(|alarms| alarms.is_empty()) {
        tokio::time::sleep(AGAIN).await;
    }
    for alarm in alarms.into_iter().filter(|_| stops_all) {
        while caller.disarm(other, alarm).await.is_err() {
            tokio::time::sleep(AGAIN).await;
        }
    }
    all_members_write(caller, shared, serving, "since CORRUPT was disarmed").await;
    compare(caller, shared, serving).await;
    shared.count("stores that were spoiled, found and replaced");
}

/// The digests may be first, and stop only the member that differs. etcd's check then stops the others.
async fn all_refuse(caller: &mut Caller, shared: &Shared, members: &[u16]) {
    for member in members.iter().map(|member| usize::from(*member)) {
        shared.waiting_for.replace(format!("a refusal by member {member}, because of CORRUPT"));
        while !caller.newest(member).await.is_err_and(|error| says(&error, CORRUPT)) {
            tokio::time::sleep(AGAIN).await;
        }
    }
}

async fn all_members_write(caller: &mut Caller, shared: &Shared, serving: &[u16], since: &str) {
    for member in serving.iter().map(|member| usize::from(*member)) {
        shared.waiting_for.replace(format!("a write through member {member}, {since}"));
        while caller.touch(member).await.is_err() {
            caller.forget(member);
            tokio::time::sleep(AGAIN).await;
        }
    }
}

fn says(error: &Error, text: &str) -> bool {
    error.to_string().contains(text)
}
