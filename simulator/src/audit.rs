//! Final checks after healing: every member must serve, hold the same data and return the whole history. Pods
//! whose disk was replaced must wait and say for what.

use std::time::Duration;

use super::history::Action;
use super::shared::{Phase, Shared};
use super::watch_check::Watching;
use super::workload::{Caller, is_compacted};
use super::{disaster, restoring, upkeep};
use crate::playground::controller::PodManagement;

/// Pause between two attempts.
const AGAIN: Duration = Duration::from_millis(100);
/// Time after which the marks of the members cover the last write.
pub(super) const MARKED: Duration = Duration::from_millis(2_500);
/// Time after which all abandoned leases have ended: longer than any lease lives and any election takes.
const LEASES_END: Duration = Duration::from_secs(20);
/// Time within which a pod with a replaced disk decides what to wait for.
pub(super) const FIND_OUT: Duration = Duration::from_secs(30);

/// Checks every member, after the clients are done. The driver limits the time.
pub(super) async fn run(mut caller: Caller, shared: Shared) {
    while shared.now.millis() < shared.plan.heal {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let mut serving = settle(&mut caller, &shared).await;
    // All pods may wait for a lower one whose disk was replaced. The history can only be read once one serves.
    if serving.is_empty() && any_serves_soon(&shared).await {
        shared.count("clusters in which every member was late");
        serving = settle(&mut caller, &shared).await;
    }
    tokio::time::sleep(shared.ground.stretched(MARKED)).await;
    end_of_leases(&caller, &shared, &serving).await;
    shared.phase.set(Phase::Settled);
    while shared.phase.get() < Phase::RolledBack {
        if shared.phase.get() == Phase::Copied {
            write_on(&mut caller, &shared).await;
        }
        tokio::time::sleep(AGAIN).await;
    }
    let rolled_back = shared.may_wait.borrow().first().copied();
    let may_not = |member: &u16| rolled_back == Some(*member) || shared.must_wait.borrow().contains(member);
    let serving: Vec<u16> = serving.into_iter().filter(|member| !may_not(member)).collect();
    let newest = compare(&mut caller, &shared, &serving).await;
    read_history(&caller, &shared, &serving, newest).await;
    shared.settled.set(Some(newest));
    for member in (0..shared.plan.size).filter(|member| !serving.contains(member)) {
        if rolled_back == Some(member) && serves_the_same(&mut caller, &shared, member, &serving).await {
            shared.count("young rollbacks that took nothing away");
            continue;
        }
        shared.waiting_for.replace(format!("a word from member {member} about what it waits for"));
        if rejoins(&shared, member).await {
            shared.count("late, as another disk or as itself");
            caller.forget(usize::from(member));
            let all: Vec<u16> = serving.iter().copied().chain([member]).collect();
            compare(&mut caller, &shared, &all).await;
        } else {
            waits(&mut caller, &shared, member).await;
        }
    }
    let newest = end_history(&caller, &shared, &serving, newest).await;
    upkeep::run(&mut caller, &shared, &serving, newest).await;
    disaster::run(&mut caller, &shared, newest).await;
    restoring::run(&mut caller, &shared).await;
}

/// Waits for the watchers, and returns the last revision of the history. They may have seen a write of unknown outcome
/// that arrived after `newest`.
async fn end_history(caller: &Caller, shared: &Shared, serving: &[u16], newest: i64) -> i64 {
    shared.waiting_for.replace("watchers that have not seen everything".into());
    again(async || (shared.watching.get() == 0).then_some(())).await;
    let seen = shared.watchings.borrow().iter().map(Watching::reached).fold(newest, i64::max);
    if seen > newest {
        read_history(caller, shared, serving, seen).await;
    }
    seen
}

/// Checks that all leases end once no client keeps them alive.
async fn end_of_leases(caller: &Caller, shared: &Shared, serving: &[u16]) {
    let Some(member) = serving.first() else { return };
    shared.waiting_for.replace("the end of all leases".into());
    let deadline = tokio::time::Instant::now() + shared.ground.stretched(LEASES_END);
    loop {
        match caller.leases(usize::from(*member)).await {
            Ok(left) if left.is_empty() => return,
            Ok(left) if tokio::time::Instant::now() > deadline => {
                return shared.complain(format!(
                    "LATE: the leases {left:?} still exist, although no client keeps them alive"
                ));
            }
            _ => {}
        }
        tokio::time::sleep(AGAIN).await;
    }
}

/// Writes, through every member, what a young copy of a volume lacks. Returns less than a second after the
/// copy was made, with the acknowledged writes on the disks of all other members.
async fn write_on(caller: &mut Caller, shared: &Shared) {
    for member in 0..shared.plan.size {
        let put = Action::Put(b"audit".as_slice().into(), format!("late.{member}").into());
        let _ = tokio::time::timeout(AGAIN, caller.call(usize::from(member), put)).await;
    }
    // An acknowledged write is on a majority of the disks; a moment later it is on all.
    tokio::time::sleep(AGAIN).await;
    shared.phase.set(Phase::Written);
}

/// Checks a pod whose volume was rolled back to a young copy. If it serves, it must hold the same data as the
/// rest. It may instead report its disk as lost.
async fn serves_the_same(caller: &mut Caller, shared: &Shared, member: u16, serving: &[u16]) -> bool {
    let deadline = tokio::time::Instant::now() + shared.ground.stretched(FIND_OUT);
    while tokio::time::Instant::now() < deadline && !has_given_up(shared, member) {
        caller.forget(usize::from(member));
        if caller.newest(usize::from(member)).await.is_ok() {
            shared
                .waiting_for
                .replace(format!("the hash of member {member}, whose volume is a young old copy"));
            let all: Vec<u16> = serving.iter().copied().chain([member]).collect();
            compare(caller, shared, &all).await;
            return true;
        }
        tokio::time::sleep(AGAIN).await;
    }
    false
}

/// Writes through every member that must serve. Returns the members that do.
async fn settle(caller: &mut Caller, shared: &Shared) -> Vec<u16> {
    let mut serving = Vec::new();
    for member in 0..shared.plan.size {
        if shared.must_wait.borrow().contains(&member) {
            continue;
        }
        shared.waiting_for.replace(format!("a write through member {member}"));
        let patience = tokio::time::Instant::now() + shared.ground.stretched(FIND_OUT);
        let mut attempt = 0;
        loop {
            attempt += 1;
            let value = format!("audit.{member}.{attempt}");
            let put = Action::Put(b"audit".as_slice().into(), value.into());
            if caller.call(usize::from(member), put).await == Some(member) {
                serving.push(member);
                break;
            }
            caller.forget(usize::from(member));
            if need_not_serve(shared, member)
                && (has_given_up(shared, member) || tokio::time::Instant::now() > patience)
            {
                break;
            }
            tokio::time::sleep(AGAIN).await;
        }
    }
    serving
}

/// Returns whether a pod serves within [`FIND_OUT`].
async fn any_serves_soon(shared: &Shared) -> bool {
    let serves = async || shared.reports.borrow().values().any(|report| report.serving).then_some(());
    tokio::time::timeout(shared.ground.stretched(FIND_OUT), again(serves)).await.is_ok()
}

/// Returns whether a pod has a reason not to serve: its disk was replaced, or that of a pod which must be
/// ready before this one is created.
fn need_not_serve(shared: &Shared, member: u16) -> bool {
    if shared.plan.follows {
        return false;
    }
    let invariants = shared.invariants.borrow();
    let ordered = shared.plan.spec.management == PodManagement::OrderedReady;
    let absent = !shared.places.borrow().contains_key(&member);
    invariants.is_tampered(member)
        || (ordered && absent && (0..member).any(|lower| invariants.is_tampered(lower)))
}

/// Returns whether a pod does not exist, or has made a decision that it does not revise.
fn has_given_up(shared: &Shared, member: u16) -> bool {
    let reports = shared.reports.borrow();
    let last = ["refusing", "the disk is lost", "waiting to be admitted"];
    reports.get(&member).map_or(!shared.places.borrow().contains_key(&member), |report| {
        last.iter().any(|begin| report.decided.starts_with(begin))
    })
}

/// Checks that all members have equal stores. Returns the newest revision.
pub(super) async fn compare(caller: &mut Caller, shared: &Shared, serving: &[u16]) -> i64 {
    let mut newest = 0;
    for member in serving {
        shared.waiting_for.replace(format!("a linearizable read through member {member}"));
        newest = newest.max(newest_of(caller, usize::from(*member)).await);
    }
    // Clients no longer write, but a write of unknown outcome may still arrive. So all members hash the same
    // revision, and do so again if one has compacted it.
    shared.waiting_for.replace(format!("equal hashes at revision {newest}"));
    loop {
        let mut hashes = Vec::new();
        for member in serving {
            hashes.push(again(async || caller.hash(usize::from(*member), newest).await.ok()).await);
        }
        if hashes.windows(2).all(|pair| matches!(pair, [one, other] if one == other)) {
            shared.trace.add(&format!("hashes at revision {newest}: {hashes:x?}"));
            return newest;
        }
        if hashes.windows(2).all(|pair| matches!(pair, [one, other] if one.0 == other.0)) {
            shared.complain(format!("the members hold different stores at revision {newest}: {hashes:x?}"));
        }
        tokio::time::sleep(AGAIN).await;
    }
}

/// Reads the remaining history from one member and compares it with what was read before.
async fn read_history(caller: &Caller, shared: &Shared, serving: &[u16], newest: i64) {
    let Some(member) = serving.get(shared.plan.seed as usize % serving.len().max(1)) else { return };
    let member = usize::from(*member);
    let asked = shared
        .operations
        .borrow()
        .iter()
        .filter_map(|operation| match operation.action {
            Action::Compact(revision) => Some(revision),
            _ => None,
        })
        .max();
    let by_itself = shared.book.borrow().newest_compacted();
    for revision in asked.max(by_itself).unwrap_or(1)..=newest {
        shared.waiting_for.replace(format!("revision {revision} from member {member}"));
        let state = again(async || match caller.inspect(member, revision).await {
            // The archivist has read what members compact meanwhile.
            Err(error)
                if is_compacted(&error) && Some(revision) < shared.book.borrow().newest_compacted() =>
            {
                Some(None)
            }
            other => other.ok().map(Some),
        })
        .await;
        let Some(state) = state else { continue };
        let before = shared.states.borrow_mut().insert(revision, state.clone());
        if before.as_ref().is_some_and(|before| *before != state) {
            shared.complain(format!("revision {revision} was {before:?}, and is {state:?} now"));
        }
    }
    // The archivist stops at healing, but members continue to compact.
    let compacted = shared.book.borrow().newest_compacted().unwrap_or(1);
    let states = shared.states.borrow();
    if (1..compacted).any(|revision| !states.contains_key(&revision)) {
        shared.note_gap();
    }
}

/// Returns whether a pod that did not serve at first does now. It may serve with a new id, or with its old
/// one if its disk lost nothing or the pod only started late. It may also have to wait, or to refuse its
/// disk.
pub(super) async fn rejoins(shared: &Shared, member: u16) -> bool {
    let deadline = tokio::time::Instant::now() + shared.ground.stretched(FIND_OUT);
    while tokio::time::Instant::now() < deadline {
        if let Some(report) = shared.reports.borrow().get(&member) {
            let successor = report.node.is_some_and(|node| shared.invariants.borrow().is_successor(node));
            if report.serving && (successor || !shared.must_wait.borrow().contains(&member)) {
                return true;
            }
            if report.decided.starts_with("refusing") {
                return false;
            }
        }
        tokio::time::sleep(AGAIN).await;
    }
    false
}

/// Checks that a pod with a replaced disk does not serve, and says why, until it has joined with a new id.
async fn waits(caller: &mut Caller, shared: &Shared, member: u16) {
    let deadline = tokio::time::Instant::now() + shared.ground.stretched(FIND_OUT);
    loop {
        let report = shared.reports.borrow().get(&member).cloned();
        let says = |text: &str| {
            ["waiting", "refusing", "the disk is lost"].iter().any(|begin| text.starts_with(begin))
        };
        match report {
            Some(report) if !report.serving && says(&report.decided) => {
                shared.trace.add(&format!("pod {member} does not serve: {}", report.decided));
                shared.count("pods that wait and say for what");
                break;
            }
            None if !shared.places.borrow().contains_key(&member) => break,
            report if tokio::time::Instant::now() > deadline => {
                let what = if shared.must_wait.borrow().contains(&member) {
                    "has a disk that is not its own, and says"
                } else {
                    "neither serves nor says what it waits for, but"
                };
                shared.complain(format!("pod {member} {what} {report:?}"));
                return;
            }
            _ => {}
        }
        tokio::time::sleep(AGAIN).await;
    }
    caller.forget(usize::from(member));
    if caller.newest(usize::from(member)).await.is_ok() {
        shared.complain(format!("pod {member} says that it does not serve, and does"));
    }
}

/// Returns the newest revision that a member knows. Reconnects if another member answers, because the name
/// server's cache may hold its address.
pub(super) async fn newest_of(caller: &mut Caller, member: usize) -> i64 {
    loop {
        match caller.newest(member).await {
            Ok(revision) => return revision,
            Err(_) => caller.forget(member),
        }
        tokio::time::sleep(AGAIN).await;
    }
}

/// Repeats a request until it is answered.
async fn again<T>(ask: impl AsyncFn() -> Option<T>) -> T {
    loop {
        if let Some(answer) = ask().await {
            return answer;
        }
        tokio::time::sleep(AGAIN).await;
    }
}
