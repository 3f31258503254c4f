//! A single task that runs once per interval, or at a time of day.
//!
//! The key `.setstone/tasks/NAME`, beside the keys of the task's lock, has the Unix time in milliseconds at which the last
//! completed run was due. A lease could not keep the schedule, because a new leader may start it again.

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::clock::{now, since};
use super::failures;
use super::guard::Guard;
use super::singleton::{self, Completion, Fence, PeriodicRun, RERUN, lock_name, may_pass};
use crate::client::keys::prefix::Prefix;
use crate::client::keys::transact;
use crate::client::keys::update::{self, Write};
use crate::client::txn::put;
use crate::client::{Client, Keyspace, Short, Tx, Txn, TxnOp, TxnResult};
use crate::error::Error;
use crate::limits::CALLER_RETRY_MAX;

/// Time after which another instance takes over a periodic task from a dead one. It outlasts several elections.
const PERIODIC_TASK_TTL: Duration = Duration::from_secs(10);
/// Longest pause after a failed run of a periodic task. It bounds how late the run is after an outage.
const PERIODIC_BACKOFF: Duration = Duration::from_mins(5);
/// Interval at which a waiting periodic task reads the clock, which may be set while a timer runs.
const PERIODIC_CLOCK_CHECK: Duration = Duration::from_mins(1);
const MINUTE: i64 = 60_000;

/// When a task is due, in milliseconds.
#[derive(Clone, Copy)]
pub(crate) struct Schedule {
    interval: i64,
    /// A Unix time at which it is due; `None` if the first run sets the rhythm.
    anchor: Option<i64>,
}

/// What the instance that has the place does next.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// Runs the task for the interval that began at this time.
    Run(i64),
    Wait(Duration),
    /// Records this time without a run.
    Record(i64),
}

impl Schedule {
    pub(crate) fn every(name: &[u8], interval: Duration) -> Result<Self, Error> {
        match i64::try_from(interval.as_millis()).unwrap_or(i64::MAX) {
            0 => Err(invalid(name, "an interval of at least 1 ms")),
            interval => Ok(Self { interval, anchor: None }),
        }
    }

    pub(crate) fn daily(name: &[u8], hour: u8, minute: u8) -> Result<Self, Error> {
        if hour > 23 || minute > 59 {
            return Err(invalid(name, &format!("a time from 00:00 to 23:59, not {hour:02}:{minute:02}")));
        }
        // Unix time has no leap seconds.
        let minutes = i64::from(hour) * 60 + i64::from(minute);
        Ok(Self { interval: 24 * 60 * MINUTE, anchor: Some(minutes * MINUTE) })
    }

    fn step(self, last: Option<i64>, now: i64) -> Step {
        let Self { interval, anchor } = self;
        let Some(last) = last else {
            // Before the first run, so that its repetition is due at the same time.
            return Step::Record(if anchor.is_some() { now } else { now.saturating_sub(interval) });
        };
        // A clock that was far ahead must not stop the task until the others have caught up.
        if last.saturating_sub(now) > interval {
            return Step::Record(now);
        }
        let elapsed = anchor.map_or(0, |anchor| last.saturating_sub(anchor).rem_euclid(interval));
        match last.saturating_add(interval - elapsed) {
            next if next <= now => Step::Run(now - now.saturating_sub(next) % interval),
            next => Step::Wait(since(now, next)),
        }
    }

    /// Returns the pause after this many earlier failures of the same run.
    fn pause(self, failures: u32) -> Duration {
        let longest = since(0, self.interval).clamp(RERUN.1, PERIODIC_BACKOFF);
        RERUN.0.saturating_mul(2_u32.saturating_pow(failures)).min(longest)
    }
}

fn invalid(name: &[u8], need: &str) -> Error {
    Error::Invalid(format!("the task \"{}\" needs {need}", name.escape_ascii()))
}

/// Runs `task` whenever it is due and this client holds the place.
pub(crate) async fn run<E: fmt::Display, F>(
    store: &Keyspace,
    name: &[u8],
    schedule: Schedule,
    task: impl FnMut(Fence) -> F,
) -> Result<(), Error>
where
    F: Future<Output = Result<(), E>>,
{
    // The schedule at the last failure of this instance, and its failures since the schedule has moved.
    let (task, failed) = (&Mutex::new(task), &Mutex::new((None, 0_u32)));
    let in_place = |fence: Fence| async move {
        let mut last = None;
        let Err(error) = keep(&fence, name, schedule, task, &mut last).await;
        let (then, count) = *failed.lock();
        let count = if then == last { count } else { 0 };
        *failed.lock() = (last, count.saturating_add(1));
        let pause = schedule.pause(count);
        tracing::warn!(task = %name.escape_ascii(), error, ?pause, "a periodic task has failed, and runs again");
        // In the place, so that all instances back off. Then the next one tries, because the fault may be this one's.
        sleep(pause).await;
        Ok(())
    };
    loop {
        singleton::run(store, name, PERIODIC_TASK_TTL, in_place).await?;
    }
}

/// Keeps the schedule until a run fails. `last` follows the stored time.
async fn keep<E: fmt::Display, F: Future<Output = Result<(), E>>>(
    fence: &Fence,
    name: &[u8],
    schedule: Schedule,
    task: &Mutex<impl FnMut(Fence) -> F>,
    last: &mut Option<i64>,
) -> Result<Infallible, String> {
    let (whole, prefix) = fence.store().flatten();
    let key = Bytes::from(lock_name(&[&prefix[..], name].concat()));
    let stored = whole.get(&key).await.map_err(|error| error.to_string())?;
    *last = stored.and_then(|pair| std::str::from_utf8(&pair.value).ok()?.parse().ok());
    loop {
        let time = match schedule.step(*last, now()) {
            Step::Wait(time) => {
                sleep(time.min(PERIODIC_CLOCK_CHECK)).await;
                continue;
            }
            Step::Record(time) => record(fence, &key, time).await?,
            Step::Run(due) => {
                let run = Arc::new(PeriodicRun { key: key.clone(), completion: Completion::Open.into() });
                let mut of_run = fence.clone();
                (of_run.due, of_run.run) = (due, Some(run.clone()));
                let result = failures::finish(failures::begin(|| task.lock()(of_run))).await;
                let completion = std::mem::replace(&mut *run.completion.lock(), Completion::Closed);
                match (completion, result) {
                    (Completion::Open, Ok(())) => record(fence, &key, due).await?,
                    (Completion::Closed, Ok(())) => return Err("its completion was not committed".into()),
                    (Completion::Open | Completion::Closed, Err(error)) => return Err(error),
                    (Completion::Committed, Ok(())) => due,
                    (Completion::Committed, Err(error)) => {
                        tracing::warn!(task = %name.escape_ascii(), error, "a periodic task has failed after its completion");
                        due
                    }
                }
            }
        };
        *last = Some(time);
    }
}

/// Writes the schedule, and returns `time`. Giving up would repeat the run, so the write outlasts a shutdown and the end of
/// the call, and tries until the place is lost.
async fn record(fence: &Fence, key: &Bytes, time: i64) -> Result<i64, String> {
    let lasting = Guard { ended: CancellationToken::new(), ..fence.guard.clone() };
    let (whole, key) = (fence.store().flatten().0.unfenced().guarded(lasting), key.clone());
    let writing = fence.guard.last_writes.spawn(async move {
        loop {
            // It has a condition, so that an attempt that arrives late cannot turn the schedule back.
            match update::run(&whole, key.clone(), |_| Ok(Write::Put(time.to_string().into()))).await {
                Err(error) if may_pass(&error) => sleep(CALLER_RETRY_MAX).await,
                written => return written,
            }
        }
    });
    writing.await.unwrap_or(Err(Error::Stopped)).map(|()| time).map_err(|error| error.to_string())
}

impl Fence {
    /// Records this run of a periodic task as done, in one transaction with the writes of `body`, and returns the result of
    /// `body`. So these writes take effect once for each [due time](Fence::due). The transaction is like one of
    /// [`transact_owned`](crate::client::Kv::transact_owned), on [`Fence::store`].
    ///
    /// After the commit the run is not repeated, even if it then fails or is cut off. After an error it is repeated unless
    /// the store has the commit, even if it returns `Ok`.
    ///
    /// # Errors
    /// That of `body`, or those of [`Kv::transact`](crate::client::Kv::transact). [`Error::Invalid`] if the task is not
    /// periodic, or the run has called this before, or is over.
    pub fn complete<'a, R, F>(&'a self, body: impl FnOnce(Tx<'a>) -> F + Clone + Send + 'a) -> Short<'a, R>
    where
        R: Send + 'a,
        F: Future<Output = Result<R, Error>> + Send + 'a,
    {
        Box::pin(async move {
            let run = self.begin_completion()?;
            let (whole, prefix) = self.store().flatten();
            let (whole, prefix) = (&whole, &Prefix(prefix.into()));
            let body = move |tx: Tx<'a>| {
                // A transaction that writes nothing would not be committed.
                tx.attach(|writes| writes.insert(Bytes::new(), TxnOp::Txn(Txn::default())));
                body.clone()(tx)
            };
            // The schedule is outside the keyspace of the task.
            let commit = move |txn| -> Short<'_, TxnResult> {
                Box::pin(async move {
                    let mut txn = prefix.txn(txn)?;
                    txn.success.retain(|write| *write != TxnOp::Txn(Txn::default()));
                    txn.success.push(put(&run.key, self.due.to_string()).into());
                    Ok(prefix.txn_result(whole.txn(txn).await?.value))
                })
            };
            let result = transact::run_with(self.store(), body, commit).await?;
            *run.completion.lock() = Completion::Committed;
            Ok(result)
        })
    }

    fn begin_completion(&self) -> Result<&PeriodicRun, Error> {
        let Some(run) = self.run.as_deref() else {
            return Err(Error::Invalid(
                "only a run of a periodic task can be completed; use `store().transact`".into(),
            ));
        };
        let mut completion = run.completion.lock();
        if *completion != Completion::Open {
            return Err(Error::Invalid("this run is over, or has called `complete` before".into()));
        }
        *completion = Completion::Closed;
        Ok(run)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wait(millis: u64) -> Step {
        Step::Wait(Duration::from_millis(millis))
    }

    #[test]
    fn runs_keep_their_rhythm_and_a_wrong_clock_does_not_stop_them() {
        for (last, now, expected) in [
            (None, 1_007, Step::Record(907)),
            (Some(907), 1_009, Step::Run(1_007)),
            (Some(1_000), 1_099, wait(1)),
            (Some(1_000), 1_100, Step::Run(1_100)),
            (Some(1_000), 1_730, Step::Run(1_700)),
            (Some(1_000), 990, wait(110)),
            (Some(9_000), 990, Step::Record(990)),
        ] {
            assert_eq!(Schedule { interval: 100, anchor: None }.step(last, now), expected);
        }
        let once = Schedule::every(b"", Duration::MAX).unwrap();
        assert_eq!(once.step(Some(1_000 - i64::MAX), 1_007), Step::Run(1_000));
    }

    #[test]
    fn a_daily_task_waits_for_its_time_and_catches_up_once() {
        let at = |day: i64, hour: i64| (day * 24 + hour) * 60 * MINUTE;
        let hours = |hours: u64| wait(hours * 3_600_000);
        for (last, now, expected) in [
            (None, at(9, 5), Step::Record(at(9, 5))),
            (Some(at(9, 5)), at(9, 5), hours(22)),
            (Some(at(9, 1)), at(9, 1), hours(2)),
            (Some(at(9, 1)), at(9, 3), Step::Run(at(9, 3))),
            (Some(at(9, 3)), at(9, 3), hours(24)),
            (Some(at(9, 3)), at(9, 2), hours(25)),
            (Some(at(9, 3)), at(14, 2), Step::Run(at(13, 3))),
        ] {
            assert_eq!(Schedule::daily(b"", 3, 0).unwrap().step(last, now), expected);
        }
        assert!(Schedule::daily(b"", 24, 0).is_err() && Schedule::daily(b"", 0, 60).is_err());
    }

    #[test]
    fn the_longest_pause_after_failures_follows_the_interval() {
        for (interval, longest) in [(1, 10), (60, 60), (86_400, 300)] {
            let schedule = Schedule::every(b"", Duration::from_secs(interval)).unwrap();
            assert_eq!((schedule.pause(0), schedule.pause(u32::MAX).as_secs()), (RERUN.0, longest));
        }
    }
}
