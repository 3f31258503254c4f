//! A single task that runs once per interval.
//!
//! The key `.setstone/tasks/NAME`, beside the keys of the task's lock, has the Unix time in milliseconds at which the last
//! completed run was due. A lease could not keep the schedule, because a new leader may start it again.

use std::fmt;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;

use super::clock::{now, since};
use super::singleton::{Fence, lock_name, may_pass, run_until_ok};
use crate::client::Keyspace;
use crate::error::Error;
use crate::limits::{CALLER_RETRY_MAX, PERIODIC_TASK_TTL};

/// What the instance that has the place does next.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// Runs the task for the interval that began at this time.
    Run(i64),
    Wait(Duration),
    /// Records the present time. A clock that was far ahead must not stop the task until the others have caught up.
    Correct,
}

fn step(last: Option<i64>, interval: i64, now: i64) -> Step {
    let Some(last) = last else { return Step::Run(now) };
    match now.saturating_sub(last) {
        passed if passed >= interval => Step::Run(now - passed % interval),
        passed if passed < -interval => Step::Correct,
        _ => Step::Wait(since(now, last.saturating_add(interval))),
    }
}

/// Runs `task` whenever it is due and this client holds the place.
pub(crate) async fn run<E: fmt::Display, F>(
    store: &Keyspace,
    name: &[u8],
    interval: Duration,
    task: impl FnMut(Fence) -> F,
) -> Result<(), Error>
where
    F: Future<Output = Result<(), E>>,
{
    let interval = i64::try_from(interval.as_millis()).unwrap_or(i64::MAX);
    if interval == 0 {
        return Err(Error::Invalid(format!(
            "the task \"{}\" needs an interval of at least 1 ms",
            name.escape_ascii()
        )));
    }
    let task = &Mutex::new(task);
    let in_place = |fence: Fence| async move {
        let (whole, prefix) = fence.store().flatten();
        let key = lock_name(&[&prefix[..], name].concat());
        let stored = whole.get(&key).await.map_err(|error| error.to_string())?;
        let mut last = stored.and_then(|pair| std::str::from_utf8(&pair.value).ok()?.parse().ok());
        loop {
            let time = match step(last, interval, now()) {
                Step::Wait(time) => {
                    sleep(time).await;
                    continue;
                }
                Step::Correct => now(),
                Step::Run(due) => {
                    let running = task.lock()(fence.clone());
                    running.await.map_err(|error| error.to_string())?;
                    due
                }
            };
            record(&whole, &key, time).await.map_err(|error| error.to_string())?;
            last = Some(time);
        }
    };
    run_until_ok::<(), String, _>(store, name, PERIODIC_TASK_TTL, in_place).await
}

/// Writes the schedule. It tries until the place is lost, because giving up would repeat the run.
async fn record(whole: &Keyspace, key: &[u8], time: i64) -> Result<(), Error> {
    loop {
        match whole.put(key, time.to_string()).await {
            Err(error) if may_pass(&error) => sleep(CALLER_RETRY_MAX).await,
            written => return written.map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_keep_their_rhythm_and_a_wrong_clock_does_not_stop_them() {
        let wait = |millis| Step::Wait(Duration::from_millis(millis));
        for (last, now, expected) in [
            (None, 1_007, Step::Run(1_007)),
            (Some(1_000), 1_099, wait(1)),
            (Some(1_000), 1_100, Step::Run(1_100)),
            (Some(1_000), 1_730, Step::Run(1_700)),
            (Some(1_000), 990, wait(110)),
            (Some(9_000), 990, Step::Correct),
        ] {
            assert_eq!(step(last, 100, now), expected);
        }
    }
}
