//! Final test of some clusters: all volumes are restored from older copies, as from a backup.
//!
//! Copies that were all made at one moment are what a power loss of all machines leaves. Then every pod must
//! serve again, and hold everything that was acknowledged by that moment.
//!
//! If some copies are older than the rest by more than the marks take to be written (see
//! `docs/design/identity.md`), their pods find that they lack data. If the rest is a majority, these pods
//! join it with new ids. Otherwise no pod serves, and the pods name the command that helps. What was
//! acknowledged after the copies were made is lost with the volumes.

use std::time::Duration;

use tokio::time::Instant;

use super::audit::{self, MARKED};
use super::disaster::{all_pods_serve, follow_advice};
use super::history::State;
use super::later::Restore;
use super::shared::{Phase, Shared};
use super::workload::{Caller, is_compacted};

/// Pause between two attempts.
const AGAIN: Duration = Duration::from_millis(100);
/// Number of writes after the copies, which the restore undoes.
const LAST_WRITES: u16 = 3;

/// Runs the test if the plan has it. The driver limits the time.
pub(super) async fn run(caller: &mut Caller, shared: &Shared) {
    let Some(restore) = &shared.plan.restored else { return };
    shared.waiting_for.replace("copies of all volumes".into());
    let (size, mut others) = (usize::from(shared.plan.size), usize::from(shared.plan.size));
    let (at, held) = match restore {
        Restore::AtOnce(_) => {
            let at = shared.copied_at.get();
            (at, shared.states.borrow().get(&at).cloned())
        }
        Restore::Older(older) => {
            others -= older.len();
            let (held, at) = copied_apart(caller, shared).await;
            (at, Some(held))
        }
    };
    for number in 0..LAST_WRITES {
        // The write may fail: the restore undoes it anyway.
        let _ = caller.touch(usize::from(number % shared.plan.size)).await;
    }
    pass(shared, Phase::Restore, Phase::Restored).await;
    if let Some(held) = held.as_ref().filter(|_| others * 2 <= size) {
        return follow_advice(caller, shared, at, held).await;
    }
    all_pods_serve(caller, shared).await;
    for member in 0..shared.plan.size {
        has(caller, shared, member, at, held.as_ref()).await;
    }
    let all: Vec<u16> = (0..shared.plan.size).collect();
    audit::compare(caller, shared, &all).await;
    shared.count("restored, and serving");
}

/// Requests a phase from the driver, and waits until it is done.
async fn pass(shared: &Shared, ask: Phase, done: Phase) {
    shared.phase.set(ask);
    while shared.phase.get() != done {
        tokio::time::sleep(AGAIN).await;
    }
}

/// Has the older copies made, and the rest once marks show what the older ones lack. Returns the state that
/// the newer copies hold, and its revision.
async fn copied_apart(caller: &mut Caller, shared: &Shared) -> (State, i64) {
    pass(shared, Phase::CopyOlder, Phase::CopiedOlder).await;
    let until = Instant::now() + shared.ground.stretched(MARKED);
    let mut member = 0;
    while Instant::now() < until {
        if caller.touch(member).await.is_err() {
            caller.forget(member);
        }
        member = (member + 1) % usize::from(shared.plan.size);
        tokio::time::sleep(AGAIN).await;
    }
    let mut held = None;
    for member in 0..usize::from(shared.plan.size) {
        // A member's disk holds everything that the member returns.
        held = Some(loop {
            match caller.everything(member).await {
                Ok(found) => break found,
                Err(_) => caller.forget(member),
            }
            tokio::time::sleep(AGAIN).await;
        });
    }
    pass(shared, Phase::CopyOthers, Phase::CopiedOthers).await;
    held.unwrap_or_default()
}

/// Checks that a member holds what was acknowledged when the volumes were copied, unless it was compacted.
async fn has(caller: &mut Caller, shared: &Shared, member: u16, at: i64, held: Option<&State>) {
    if at == 0 {
        return;
    }
    shared.waiting_for.replace(format!("what member {member} holds after all volumes were put back"));
    let newest = loop {
        match caller.newest(usize::from(member)).await {
            Ok(newest) => break newest,
            Err(_) => caller.forget(usize::from(member)),
        }
        tokio::time::sleep(AGAIN).await;
    };
    if newest < at {
        shared.complain(format!(
            "LOST: the volumes were copied at revision {at}, but member {member} is only at {newest}"
        ));
    }
    let state = loop {
        match caller.inspect(usize::from(member), at).await {
            Ok(state) => break state,
            Err(error) if is_compacted(&error) => return,
            Err(_) => caller.forget(usize::from(member)),
        }
        tokio::time::sleep(AGAIN).await;
    };
    if held.is_some_and(|held| *held != state) {
        shared.complain(format!(
            "LOST: revision {at} was {held:?} when the volumes were copied, but is {state:?} on member {member}"
        ));
    }
}
