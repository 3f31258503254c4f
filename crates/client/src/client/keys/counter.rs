//! Counters. The steps that wait for the same key share one commit, and each gets its own sum.
//!
//! The commit is a task of its own, so that a caller that is cancelled or no longer polled holds up no other. It ends by
//! the deadlines of its first step. If it has certainly written nothing by then, the later steps join another one.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::key_queues::{Deadlines, join_batch, runtime_of};
use super::steps::{Batch, Step, Terms};
use super::typed;
use super::update::{self, Write};
use crate::client::coordination::clock::whole_seconds;
use crate::client::{Client, KeyValue};
use crate::error::{Error, ErrorKind};

/// Adds `amount` to a counter, and returns the sum. A counter without a lease gets one for `window`.
pub(crate) async fn increment<C: Client + ?Sized>(
    store: &C,
    key: Bytes,
    amount: i64,
    window: Option<Duration>,
) -> Result<i64, Error> {
    // As its lease has it. A caller may pass the time until the end of the minute, which differs in each step.
    let window = window.map(|window| Duration::from_secs(whole_seconds(window).unsigned_abs()));
    let deadlines = Deadlines::of(store);
    let Some(owned) = store.to_keyspace() else {
        // No task can borrow a client that a program has implemented.
        let (step, receipt) = Step::new(amount, deadlines.turn);
        commit(store, key, &Batch::new(Terms { window, ..Terms::default() }, step), deadlines).await;
        return Ok(receipt.wait(deadlines.end).await?.0);
    };
    loop {
        let (step, receipt) = Step::new(amount, deadlines.turn);
        if let Some(batch) = join_batch(store, &key, Terms { fences: owned.fences(), window }, step) {
            let (owned, key) = (owned.clone(), key.clone());
            runtime_of(store).spawn(async move { commit(&owned, key, &batch, deadlines).await });
        }
        match receipt.wait(deadlines.end).await {
            Err(Error::TimedOut) if Instant::now() < deadlines.turn => {}
            counted => return counted.inspect(|(_, revision)| owned.note(*revision)).map(|(sum, _)| sum),
        }
    }
}

/// Writes the sum of the steps, and answers each. A step that the counter cannot take fails alone.
async fn commit<C: Client + ?Sized>(store: &C, key: Bytes, batch: &Batch, deadlines: Deadlines) {
    let (mut steps, mut sums) = (Vec::new(), Vec::new());
    let add = |old: Option<&KeyValue>| {
        // Only now, so that the steps which have come during the read take part.
        steps.extend(batch.close().into_iter().filter(Step::take));
        let mut total = None;
        let add_step = |step: &Step| {
            let value = total.as_ref().or(old.map(|old| &old.value));
            typed::add(&key, value, step.amount).inspect(|sum| total = Some(sum.to_string().into()))
        };
        sums = steps.iter().map(add_step).collect();
        Ok(total.map_or(Write::Nothing, Write::Put))
    };
    let written = update::run_until(store, key.clone(), batch.terms.window, deadlines, add).await;
    let (mut sums, now) = (sums.into_iter(), Instant::now());
    let is_out_of_time =
        now >= deadlines.turn && written.as_ref().is_err_and(|error| error.kind() == ErrorKind::Unavailable);
    // The batch is still open if the turn or the read has failed.
    for step in steps.into_iter().chain(batch.close()) {
        let sum = sums.next().unwrap_or(Err(Error::TimedOut));
        let written = if is_out_of_time && now < step.until { Err(Error::TimedOut) } else { written.clone() };
        drop(step.reply.send(written.and_then(|revision| Ok((sum?, revision)))));
    }
}
